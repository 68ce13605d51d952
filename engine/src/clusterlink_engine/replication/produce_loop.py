"""Write batches over one connection. A produce request contains one batch of each cursor that is ready."""

import asyncio
import logging
from collections.abc import Callable, Iterable
from functools import partial
from time import monotonic

from clusterlink_engine.core.request_window import RequestWindow
from clusterlink_engine.replication.broker_writer import BrokerWriter, Sent
from clusterlink_engine.replication.clients_first import ClientsFirst
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.throttle import Quota, pause
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import produce

log = logging.getLogger(__name__)

# No more batches are added to a request of this size. Larger requests only increase the latency, and a
# broker accepts at most 100 MB by default.
_REQUEST_BYTES = 4 * 1024 * 1024

# Size of a request under a tight quota. It is small, because all partitions wait for the throttle time that it causes.
_THROTTLED_BYTES = 256 * 1024

# Requests are passed to the kernel together until they have this size, because a call costs as much as copying it.
_TOGETHER_BYTES = 128 * 1024

# Maximum size of a response, which can contain an error message for each refused record.
_MAX_RESPONSE_BYTES = 8 * 1024 * 1024

# No more batches are added to a request with so many fillers, which keep a thread of the broker busy for milliseconds.
_REQUEST_FILLERS = 50_000

# Weight of a filler in the rate of backlogs. It has less than a byte, but the broker checks each one.
_FILLER_WEIGHT = 8


class ProduceLoop(BrokerWriter):
    """Produce loop of one connection. `sink_cursors` always has all cursors of its sink.

    Attributes:
        bytes_in_flight: Size of the batches that wait for their response.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        timeout: float,
        on_moved: Callable[[], None],
        sink_cursors: Iterable[Cursor],
        clients: ClientsFirst,
        quota: Quota,
        round_trip: Callable[[], float],
    ) -> None:
        super().__init__(cluster, node, timeout, on_moved)
        self.bytes_in_flight = 0
        self._sink_cursors = sink_cursors
        self._clients = clients
        self._quota = quota
        self._round_trip = round_trip
        self._window = RequestWindow()
        self._responded_at = self._paced_until = 0.0

    def _possible_cursors(self) -> Iterable[Cursor]:
        return self._sink_cursors

    @property
    def waiting(self) -> int:
        """Number of cursors that are ready."""
        return len(self._ready)

    @property
    def load(self) -> int:
        """Number of cursors that are ready, and of requests in flight."""
        return len(self._ready) + (self._connection.pending if self._connection is not None else 0)

    def _may_send(self, connection: Connection) -> bool:
        now = monotonic()
        window = 1 if self._quota.is_tight else self._window.size(now)
        return connection.pending < window and self._paced_until <= now

    def _send(self, connection: Connection) -> None:
        """Send one large produce request, or as many small ones as the window allows."""
        size = 0
        try:
            while self._ready and size < _TOGETHER_BYTES and self._may_send(connection):
                size += self._add_request(connection)
        finally:
            connection.flush()

    def _add_request(self, connection: Connection) -> int:
        """Add one produce request to the output of the connection, and return the weight of its batches in bytes."""
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        sent: list[tuple[Cursor, int]] = []
        entries: list[produce.ProducePartition] = []
        size = fillers = 0
        most = _THROTTLED_BYTES if self._quota.is_tight else _REQUEST_BYTES
        while self._ready and size < most and fillers < _REQUEST_FILLERS:
            cursor = self._pop_ready()
            if not cursor.write.may_send:
                continue
            entry = cursor.write.next_batch()
            sent.append((cursor, cursor.write.generation))
            entries.append(entry)
            size += len(entry.batch)
            if count := cursor.write.last_fillers:
                size, fillers = size + count * _FILLER_WEIGHT, fillers + count
                self._pace(cursor, count * _FILLER_WEIGHT)
        if not entries:
            return 0
        entries.sort(key=lambda entry: entry.topic)
        body = produce.encode(version, entries, timeout_ms=int(self._timeout * 1000))
        # The broker responds after the timeout at the latest. The response needs some time to arrive.
        timeout = self._timeout + 5
        future = connection.send(
            produce.API_KEY, version, body, flexible=True, most=_MAX_RESPONSE_BYTES, timeout=timeout, flush=False
        )
        self.bytes_in_flight += size
        future.add_done_callback(partial(self._responded, connection, version, sent, size, monotonic()))
        for cursor, _ in sent:
            cursor.write.offer()
        return size

    def _pace(self, cursor: Cursor, weight: int) -> None:
        """Delay the next request for the broker's other clients. Fillers are not fetched, so the fetch loop cannot do that."""
        throttle, now = cursor.write.throttle, monotonic()
        budget = throttle.client_budget(cursor.topic) if throttle is not None else None
        if throttle is not None and budget is not None:
            self._paced_until = self._clients.pace(cursor, weight, budget, now)
            if self._paced_until > now:
                throttle.slowed(now)
                asyncio.get_running_loop().call_later(self._paced_until - now + 0.001, self._wake_if_needed)

    def _responded(
        self,
        connection: Connection,
        version: int,
        sent: Sent,
        size: int,
        sent_at: float,
        future: "asyncio.Future[memoryview]",
    ) -> None:
        """Pass the results in a response to the cursors."""
        self.bytes_in_flight -= size
        self._wake_if_needed()
        if future.cancelled() or future.exception() is not None:
            self._lose(sent)
            return
        try:
            throttle_ms, partitions = produce.decode(version, future.result(), len(sent))
            responses = {(response.topic, response.partition): response for response in partitions}
            by_id = version >= 13
            matched = [
                (cursor, generation, responses.get((cursor.topic_id if by_id else cursor.topic, cursor.index)))
                for cursor, generation in sent
            ]
        except Exception as error:
            log.warning("%s", connection.violated(f"sent an undecodable Produce response ({error!r})"))
            self._lose(sent)
            return
        if throttle_ms > 0:
            self._pause(pause(throttle_ms))
            self._quota.throttled(throttle_ms)
            connection.throttled(throttle_ms)
        previous_at, self._responded_at = self._responded_at, monotonic()
        if sent_at >= self._paused_until:  # A delay by a quota says nothing about the load.
            self._clients.responded(sent_at, previous_at, self._responded_at, size)
        if throttle_ms > 0 or any(response.error for response in partitions):
            self._window.reset()
        else:
            self._window.acknowledged(self._responded_at, self._round_trip())
        missing = [(cursor, generation) for cursor, generation, response in matched if response is None]
        if missing:
            log.warning(
                "%s",
                connection.violated(f"sent a Produce response without {len(missing)} of {len(sent)} partitions"),
            )
        elif self._backoff.has_failed:
            self._backoff.reset()
        for cursor, generation, response in matched:
            if response is not None and cursor.write.generation == generation:
                cursor.acknowledged(response)
        self._lose(missing)
