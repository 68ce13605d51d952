"""Keep the test records of a drill out of a mirror whose source is a mirror itself.

The source gets its mark before a test application can write. So records that were fetched before a look that finds no mark
are from production. One look is enough for long, because all records of a mirror have the producer id of its link. A
response with another producer, or with a later log start, is dropped, and fetched again after the next look.
"""

from collections.abc import Callable
from math import inf
from time import monotonic

from clusterlink_engine.admin.drill_marks import marks_of
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.core.batch_header import CONTROL_BIT
from clusterlink_engine.model.topic_settings import has_drill_mark, is_mirror
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records import batch

# Time in which a normal topic cannot become a mirror and begin a drill. Meanwhile the topic config sync removes the gate.
_NORMAL_SECONDS = 5.0


class DrillGate:
    """Check of the responses for one cursor."""

    def __init__(self, cursor: Cursor, source: Cluster, tasks: Tasks, on_drill: Callable[[], None]) -> None:
        self._cursor, self._source, self._tasks, self._on_drill = cursor, source, tasks, on_drill
        self._log_start = self._log_end = 0  # Of the source, before the last look that found no mark.
        self._link_producer: int | None = None
        self._is_normal_until = 0.0
        self._is_looking = False

    def admits(self, response: FetchedPartition) -> bool:
        """Return whether a response is known to have no test data. Otherwise look at the source.

        Raises:
            TornBatchError: The records are damaged.
        """
        if monotonic() < self._is_normal_until:
            return True
        headers = [each.header for each in batch.split(response.records) if not each.header.attributes & CONTROL_BIT]
        producers = {header.producer_id for header in headers if header.last_offset >= self._log_end}
        if producers <= {self._link_producer} and response.log_start_offset <= self._log_start:
            return True
        if not self._is_looking:
            self._is_looking = True
            fetch = self._cursor.fetch
            fetch.retry.not_before = inf
            fetch.changed()
            producer = headers[-1].producer_id if headers and headers[-1].producer_id >= 0 else self._link_producer
            look = self._look(response.log_start_offset, response.high_watermark, producer)
            self._tasks.start(f"look for a drill of {self._cursor.core.name}", look)
        return False

    async def _look(self, log_start: int, log_end: int, producer: int | None) -> None:
        fetch, topic = self._cursor.fetch, self._cursor.source_topic
        try:
            # The leader has accepted the records, so it knows the mark. Another broker may not know it yet.
            marks = await marks_of(self._source, topic, fetch.leader)
        except KafkaError as error:
            fetch.back_off(f'It is unknown whether the source topic "{topic}" is in a drill. {error}')
            return
        finally:
            self._is_looking = False
        if has_drill_mark(marks):
            fetch.back_off(f'The source topic "{topic}" is in a drill, so its new records are not copied.')
            self._on_drill()
            return
        self._log_start, self._log_end = log_start, log_end
        if is_mirror(marks):
            self._link_producer = producer
        elif marks:
            self._is_normal_until = monotonic() + _NORMAL_SECONDS
        fetch.retry.not_before = 0.0
        fetch.ask_again()
