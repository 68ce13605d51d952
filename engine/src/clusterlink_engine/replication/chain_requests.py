"""The requests of a chain.

A broker handles the requests of a connection one after another. For each segment, it gets:

1. Each batch, in a Produce with acks=0. If it refuses one, it closes the connection, and drops what follows.
2. A WriteTxnMarkers without markers. A quota can hold a connection for minutes after a batch. If the engine has given it up
   meanwhile, the broker cannot send this response, and drops the markers too.
3. The markers of the gap. Their response waits for the replicas, which covers the batches before them.
4. A Fetch that waits until the gap has the bytes of its markers. If they were refused, nothing follows. Otherwise its
   response shows where they are. That of a consumer would not wait above the high watermark.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

from clusterlink_engine.admin.single_batches import LogOffset, fetch_version
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import fetch, produce
from clusterlink_engine.wire.protocol import write_txn_markers as markers

_MARKER_BYTES: Final = 78
_MOST: Final = 2**31 - 1
_MAX_RESPONSE_BYTES: Final = 1024 * 1024
_NO_MARKERS: Final = markers.encode([])

NO_PARTITION: Final = _MOST
"""Index that no partition has."""

MAX_MARKERS_OF_GUARD: Final = _MOST // _MARKER_BYTES

Response = asyncio.Future[memoryview]


class ChainRequests:
    """Requests for one partition over one connection. They are sent with the next `Connection.flush`."""

    def __init__(self, connection: Connection, partition: LogOffset, timeout: float) -> None:
        """Choose the versions. Raise UnsupportedClusterError if the broker has none."""
        self.connection = connection
        self._at, self._timeout = partition, timeout
        self._produce = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        self._markers = choose_version(connection, markers.API_KEY, markers.LOWEST, markers.HIGHEST)
        self._fetch = fetch_version(connection, by_id=False)

    def batches(self, entries: Iterable[produce.ProducePartition]) -> None:
        """Add batches."""
        for entry in entries:
            body = produce.encode(self._produce, [entry], timeout_ms=int(self._timeout * 1000), acks=0)
            self.connection.post(produce.API_KEY, self._produce, body, flexible=True)

    def sign_of_life(self) -> Response:
        """Add the request that only needs a response."""
        return self._send(markers.API_KEY, self._markers, _NO_MARKERS, flexible=True)

    def markers(self, marker: markers.Marker, count: int) -> Response:
        """Add the markers of a gap."""
        return self._send(markers.API_KEY, self._markers, markers.encode([marker] * count), flexible=True)

    def guard(self, offset: int, count: int, wait_ms: int = _MOST) -> Response:
        """Add the Fetch that waits for some markers at an offset."""
        size, at = count * _MARKER_BYTES, self._at
        body = fetch.encode(
            self._fetch,
            [fetch.FetchPartition(at.topic, at.topic_id, at.partition, offset, min(size, _MAX_RESPONSE_BYTES))],
            max_wait_ms=wait_ms,
            min_bytes=size,
            max_bytes=size,
            isolation=fetch.READ_UNCOMMITTED,
            replica_id=fetch.UP_TO_LOG_END,
        )
        return self._send(fetch.API_KEY, self._fetch, body, flexible=self._fetch >= fetch.FLEXIBLE)

    def in_session(self, session: fetch.Session) -> Response:
        """Add a Fetch that reads nothing. It only opens, advances or ends a fetch session."""
        nothing = fetch.FetchPartition(self._at.topic, self._at.topic_id, NO_PARTITION, 0, 1)
        body = fetch.encode(self._fetch, [nothing], max_wait_ms=0, min_bytes=0, max_bytes=1, session=session)
        return self._send(fetch.API_KEY, self._fetch, body, flexible=self._fetch >= fetch.FLEXIBLE)

    def decode(self, response: memoryview) -> fetch.FetchResponse:
        """Decode the response to a Fetch. Raise ProtocolViolationError."""
        try:
            return fetch.decode(self._fetch, response, 1)
        except Exception as error:
            raise self.connection.violated(f"sent an undecodable Fetch response ({error!r})") from error

    def read(self, response: memoryview) -> tuple[int, memoryview]:
        """Return the error code and the records in the response to `guard`. Raise ProtocolViolationError."""
        found = self.decode(response)
        for entry in found.partitions:
            return entry.error, entry.records
        return found.error, response[:0]  # A quota leaves the response empty.

    def _send(self, key: int, version: int, body: bytes, *, flexible: bool) -> Response:
        most = fetch.largest_response(_MAX_RESPONSE_BYTES) if key == fetch.API_KEY else _MAX_RESPONSE_BYTES
        return self.connection.send(
            key, version, [body], flexible=flexible, most=most, timeout=self._timeout, flush=False
        )
