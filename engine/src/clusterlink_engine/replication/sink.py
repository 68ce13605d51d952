"""Write batches to one broker. A produce request contains one batch of each cursor that is ready."""

import asyncio
import logging
from collections.abc import Callable
from functools import partial

from clusterlink_engine.core.send_window import WINDOW
from clusterlink_engine.replication.broker_writer import BrokerWriter, Sent
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.memory_budget import BufferUsage
from clusterlink_engine.replication.throttle import pause
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import produce

log = logging.getLogger(__name__)

# No more batches are added to a request of this size. Larger requests only increase the latency, and a
# broker accepts at most 100 MB by default.
_REQUEST_BYTES = 4 * 1024 * 1024

# Maximum size of a response, which can contain an error message for each refused record.
_MOST_ANSWER_BYTES = 8 * 1024 * 1024


class Sink(BrokerWriter):
    """Produce loop of one connection to a broker.

    Attributes:
        held: Memory of the batches that wait for the broker or are in flight, on all connections.
    """

    def __init__(
        self, cluster: Cluster, node: int, timeout: float, on_moved: Callable[[], None], held: BufferUsage
    ) -> None:
        super().__init__(cluster, node, timeout, on_moved, most_pending=WINDOW)
        self.held = held

    def _send(self, connection: Connection) -> None:
        """Send one produce request."""
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        sent: list[tuple[Cursor, int]] = []
        entries: list[produce.ProducePartition] = []
        size = 0
        again: list[Cursor] = []
        while self._ready and size < _REQUEST_BYTES:
            cursor = self._pop_ready()
            if cursor.sink is not self or not cursor.may_send:
                continue
            entry = cursor.next()
            sent.append((cursor, cursor.generation))
            entries.append(entry)
            size += len(entry.batch)
            if cursor.may_send:
                again.append(cursor)
        for cursor in again:
            self._ready[cursor] = None
        if not entries:
            return
        entries.sort(key=lambda entry: entry.topic)
        body = produce.encode(version, entries, timeout_ms=int(self._timeout * 1000))
        # The broker responds after the timeout at the latest. The response needs some time to arrive.
        timeout = self._timeout + 5
        future = connection.send(
            produce.API_KEY, version, body, flexible=True, most=_MOST_ANSWER_BYTES, timeout=timeout
        )
        future.add_done_callback(partial(self._answered, connection, version, sent))

    def _answered(self, connection: Connection, version: int, sent: Sent, future: "asyncio.Future[memoryview]") -> None:
        self._wake.set()
        if future.cancelled() or future.exception() is not None:
            self._lose(sent)
            return
        try:
            throttle_ms, partitions = produce.decode(version, future.result(), len(sent))
            answers = {(answer.topic, answer.partition): answer for answer in partitions}
            by_id = version >= 13
            matched = [
                (cursor, generation, answers.get((cursor.topic_id if by_id else cursor.topic, cursor.index)))
                for cursor, generation in sent
            ]
        except Exception as error:
            log.warning("%s", connection.violated(f"sent an undecodable Produce response ({error!r})"))
            self._lose(sent)
            return
        self._pause(pause(throttle_ms))
        unanswered = [(cursor, generation) for cursor, generation, answer in matched if answer is None]
        if unanswered:
            missing = f"sent a Produce response without {len(unanswered)} of {len(sent)} partitions"
            log.warning("%s", connection.violated(missing))
        else:
            self._backoff.reset()
        for cursor, generation, answer in matched:
            if answer is not None and cursor.generation == generation:
                cursor.acknowledged(answer)
        self._lose(unanswered)
