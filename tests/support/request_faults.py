"""A proxy that breaks some types of request, and passes everything else to a real broker."""

import asyncio
import struct
from collections import Counter
from contextlib import suppress

from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.api_names import API_NAMES
from tests.support import topics
from tests.support.proxy import Proxy, read_frame
from tests.support.schemas import Codec

REFUSED, SILENT, NO_EFFECT = "refused", "silent", "no-effect"
BUSY = "busy"  # Only for the requests of transactions, which a client then repeats.

ERROR_NAME, _ERROR = "INVALID_REQUEST", 42
_ERRORS = {REFUSED: _ERROR, NO_EFFECT: Code.NONE, BUSY: Code.CONCURRENT_TRANSACTIONS}

_READS = (
    "Describe",
    "List",
    "Metadata",
    "Find",
    "ApiVersions",
    "OffsetFetch",
    "OffsetForLeaderEpoch",
    "ConsumerGroupDescribe",
    "Sasl",
    "Fetch",
)

# Later versions name topics by their ids, which the proxy does not know.
_PRODUCE_VERSION = 12


def faults_of(name):
    """Return the faults that make sense for a request. One that only reads has no effect that could be left out."""
    return (REFUSED, SILENT) if name.startswith(_READS) and name != "Fetch" else (REFUSED, SILENT, NO_EFFECT)


class FaultyProxy(Proxy):
    """Proxy for one broker.

    Attributes:
        seen: Number of requests by name.
    """

    def __init__(self, port, **others):
        super().__init__(port, 0, **others)
        self.seen = Counter()
        self._broken = {}
        self._faked = Counter()  # Records that were acknowledged and not appended, by partition.
        self._writers = set()

    def break_requests(self, name, fault, **others):
        self._broken = {name: fault, **others}

    def cut_connections(self):
        """Make the client send the requests of a new connection, too."""
        self.seen.clear()
        self._loop.call_soon_threadsafe(lambda: [writer.transport.abort() for writer in self._writers])

    def heal(self):
        self._broken = {}

    async def _connect(self, reader, writer):
        with suppress(OSError, asyncio.IncompleteReadError):
            broker_reader, broker = await asyncio.open_connection("127.0.0.1", self._target, limit=1 << 26)
            self._writers.add(writer)
            try:
                while True:
                    frame = await read_frame(reader)
                    if (response := await self._respond(frame, broker_reader, broker)) is None:
                        return
                    writer.write(struct.pack(">i", len(response)) + response)
            finally:
                self._writers.discard(writer)
                broker.transport.abort()

    async def _respond(self, frame, broker_reader, broker):
        """Return the response to a request, or None to close the connection."""
        key, version, _, id_size = struct.unpack_from(">hhih", frame, 4)
        name = API_NAMES.get(key, "")
        self.seen[name] += 1
        fault = self._broken.get(name, "")
        if name == "DescribeProducers":  # The engine reads the log end again.
            self._faked.clear()
        if fault == SILENT:
            while self._broken:  # noqa: ASYNC110 - another thread ends it
                await asyncio.sleep(0.2)
            return None
        if fault or name == "ApiVersions":
            codec = Codec(f"{name}Response", version)
            head = frame[8:12] + b"\0" * (codec.is_flexible and name != "ApiVersions")
        if fault and not name.startswith(_READS):
            request = Codec(f"{name}Request", version).decode(frame[14 + max(id_size, 0) + codec.is_flexible :])
            if invented := await self._invent(codec, name, request, fault):
                return head + codec.encode(invented)
            fault = ""
        broker.write(frame)
        response = (await read_frame(broker_reader))[4:]
        if key not in (0, 1):
            for theirs, ours in self._replaced.items():
                response = response.replace(*(b"127.0.0.1" + struct.pack(">i", port) for port in (theirs, ours)))
        if name == "Metadata":
            response = self._remembered(frame, struct.pack(">i", len(response)) + response)[4:]
        if not fault and (name != "ApiVersions" or response[4:6] != b"\0\0"):
            return response
        return head + codec.encode(_changed(codec.decode(response[len(head) :]), name, fault))

    async def _invent(self, codec, name, request, fault):
        response = codec.respond(request, _ERRORS[fault])
        if name == "Produce" and fault == NO_EFFECT:
            for asked, results in zip(request["TopicData"], response["Responses"], strict=True):
                topic = asked["Name"].decode()
                if topic.startswith("_"):  # No engine can survive a cluster that forgets its state topic.
                    return None
                ends = await asyncio.to_thread(topics.log_ends, f"127.0.0.1:{self._target}", topic)
                for batch, result in zip(asked["PartitionData"], results["PartitionResponses"], strict=True):
                    result["BaseOffset"] = ends[batch["Index"]] + self._faked[topic, batch["Index"]]
                    self._faked[topic, batch["Index"]] += struct.unpack_from(">i", batch["Records"], 23)[0] + 1
        return response


def _changed(response, name, fault):
    """Return the response of a broker to a request that only reads, as the fault changes it."""
    if fault == NO_EFFECT:
        return {**response, "Responses": []}
    for entry in response["ApiKeys"] if name == "ApiVersions" else ():
        entry["MaxVersion"] = (
            min(entry["MaxVersion"], _PRODUCE_VERSION) if entry["ApiKey"] == 0 else entry["MaxVersion"]
        )
    return _refused(response) if fault else response


def _refused(value):
    if isinstance(value, list):
        return list(map(_refused, value))
    if isinstance(value, dict):
        return {name: _ERROR if name.endswith("ErrorCode") else _refused(one) for name, one in value.items()}
    return value
