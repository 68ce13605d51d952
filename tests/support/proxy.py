"""Stands between a client and one Kafka broker, and makes the faults of a network.

It knows of the protocol only what it needs: frames with their length, the API key of a request, and the broker's own address in
the responses that tell it, which it replaces by its own.
"""

import asyncio
import random
import struct
import threading
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from types import TracebackType
from typing import Self

from clusterlink_engine.devkit import ports
from tests.support.listening import listening
from tests.support.waiting import MAX_WAIT

PRODUCE, FETCH, LIST_OFFSETS, METADATA, WRITE_MARKERS = 0, 1, 2, 3, 27
INIT_PRODUCER_ID, LOG_ENDS, END_TRANSACTION = 22, 23, 26

_SIZE = struct.Struct(">i")

# Responses what is sent instead of a response to an API key; both with their sizes before them.
Damaged = Callable[[random.Random, int, bytes], bytes]


class Proxy:
    """A proxy for one broker on loopback, in a thread of its own; a context manager.

    Broker and proxy have ports of five digits, so that an address can be replaced without a length that changes.

    Attributes:
        faults: How many faults it made.
        held: Number of requests that `stall` has kept back.
        responses: Number of the broker's responses, by API key.
        fetched: Bytes of its responses to fetches.
    """

    def __init__(self, port: int, seed: int, *, own_port: int = 0, others: Mapping[int, int] | None = None) -> None:
        """Describe it.

        Args:
            port: Of the broker.
            seed: Of the moments that are drawn.
            own_port: Where it listens; 0: a free one.
            others: Ports of the other brokers of the cluster, and of the proxies before them; they are replaced, too.
        """
        self.port = own_port or ports.free_port()
        self.faults = 0
        self.held = 0
        self.fetched = 0
        self.responses: Counter[int] = Counter()
        self._target = port
        self._replaced = {**(others or {}), port: self.port}
        self._stalled: frozenset[int] = frozenset()
        self._stalled_bytes = b""
        self._random = random.Random(seed)
        self._cut_request = self._cut_response = self._lose_response = 0.0
        self._keys: frozenset[int] = frozenset()
        self._delay = self._damage = 0.0
        self._metadata: dict[bytes, bytes] = {}  # the last response to each request
        self._is_stale = False
        self._damaged: Damaged = lambda _, __, frame: frame
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="proxy")
        self._ready = threading.Event()
        self._stop: asyncio.Event | None = None

    @property
    def bootstrap_servers(self) -> str:
        """The address that clients use."""
        return f"127.0.0.1:{self.port}"

    def make_faults(
        self,
        keys: frozenset[int],
        *,
        cut_request: float = 0,
        cut_response: float = 0,
        lose_response: float = 0,
        delay: float = 0,
    ) -> None:
        """Cause faults from now on.

        Args:
            keys: API keys that are hit.
            cut_request: Part of the requests in the middle of which the connection breaks.
            cut_response: Part of the responses in the middle of which it does.
            lose_response: Part of the responses after which it breaks before anything of them is sent: the broker has done it.
            delay: Seconds by which each response comes later, at most.
        """
        self._keys = keys
        self._cut_request, self._cut_response, self._lose_response, self._delay = (
            cut_request,
            cut_response,
            lose_response,
            delay,
        )

    def damage(self, part: float, damaged: Damaged) -> None:
        """Damages a part of all responses from now on."""
        self._damage, self._damaged = part, damaged

    def stall(self, keys: frozenset[int], containing: bytes = b"") -> None:
        """Keep requests of these API keys back from now on, and whatever comes after them on the same connection."""
        self._stalled_bytes, self._stalled = containing, keys

    def replay_metadata(self, is_stale: bool = True) -> None:
        """Respond to requests for metadata as before from now on, like a broker that hears nothing new from its controller."""
        self._is_stale = is_stale

    def heal(self) -> None:
        """Stop causing faults, and release everything that was delayed."""
        self.make_faults(frozenset())
        self._stalled = frozenset()
        self._damage = 0.0
        self._is_stale = False

    def __enter__(self) -> Self:
        self._thread.start()
        assert self._ready.wait(MAX_WAIT), "the proxy does not start"
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        assert self._stop is not None
        self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join()

    def _run(self) -> None:
        self._loop.run_until_complete(self._serve())
        self._loop.close()

    async def _serve(self) -> None:
        self._stop = asyncio.Event()
        async with listening(self._connect, self.port, limit=1 << 26):
            self._ready.set()
            await self._stop.wait()

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            back_reader, back_writer = await asyncio.open_connection("127.0.0.1", self._target, limit=1 << 26)
        except OSError:
            return
        asked: asyncio.Queue[tuple[int, bytes]] = asyncio.Queue()
        both = [
            asyncio.ensure_future(self._requests(reader, back_writer, asked)),
            asyncio.ensure_future(self._responses(back_reader, writer, asked)),
        ]
        try:
            await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
        finally:
            back_writer.transport.abort() if self._stop.is_set() else back_writer.close()
            for task in both:
                task.cancel()
            await asyncio.gather(*both, return_exceptions=True)

    async def _requests(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, asked: "asyncio.Queue[tuple[int, bytes]]"
    ) -> None:
        with suppress(OSError, asyncio.IncompleteReadError):
            while True:
                frame = await read_frame(reader)
                (key,) = struct.unpack_from(">h", frame, 4)
                is_held = key in self._stalled and self._stalled_bytes in frame
                self.held += is_held
                while is_held and key in self._stalled:  # noqa: ASYNC110 - another thread ends it
                    await asyncio.sleep(0.01)
                if self._happens(key, self._cut_request):
                    writer.write(frame[: self._random.randrange(1, len(frame))])
                    await writer.drain()
                    return
                asked.put_nowait((key, frame if key == METADATA else b""))
                writer.write(frame)
                await writer.drain()

    async def _responses(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, asked: "asyncio.Queue[tuple[int, bytes]]"
    ) -> None:
        with suppress(OSError, asyncio.IncompleteReadError):
            while True:
                frame = await read_frame(reader)
                key, request = await asked.get()
                self.responses[key] += 1
                self.fetched += len(frame) if key == FETCH else 0
                if key not in (PRODUCE, FETCH):
                    frame = self._with_own_addresses(frame)
                if key == METADATA:
                    frame = self._remembered(request, frame)
                if self._delay and key in self._keys:
                    await asyncio.sleep(self._random.uniform(0, self._delay))
                if self._happens(key, self._lose_response):
                    return
                if self._happens(key, self._cut_response):
                    writer.write(frame[: self._random.randrange(1, len(frame))])
                    await writer.drain()
                    return
                if self._random.random() < self._damage:
                    self.faults += 1
                    frame = self._damaged(self._random, key, frame)
                writer.write(frame)
                await writer.drain()

    def _with_own_addresses(self, frame: bytes) -> bytes:
        for theirs, ours in self._replaced.items():
            frame = frame.replace(b"127.0.0.1" + _SIZE.pack(theirs), b"127.0.0.1" + _SIZE.pack(ours))
        return frame

    def _remembered(self, request: bytes, response: bytes) -> bytes:
        """Return the response, or the last one to the same request while metadata are replayed."""
        what = (
            request[4:8] + request[12:]
        )  # without the size and the correlation id, which the response has behind its size
        if not self._is_stale or what not in self._metadata:
            self._metadata[what] = response[8:]
            return response
        old = self._metadata[what]
        self.faults += old != response[8:]
        return _SIZE.pack(4 + len(old)) + response[4:8] + old

    def _happens(self, key: int, part: float) -> bool:
        happens = key in self._keys and self._random.random() < part
        self.faults += happens
        return happens


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    head = await reader.readexactly(_SIZE.size)
    return head + await reader.readexactly(_SIZE.unpack(head)[0])


def acks_of(frame):
    """Return `acks` of a flexible Produce request without a transactional id."""
    (id_size,) = struct.unpack_from(">h", frame, 12)
    return struct.unpack_from(">h", frame, 14 + max(id_size, 0) + 2)[0]
