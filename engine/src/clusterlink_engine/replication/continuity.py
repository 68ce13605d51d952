"""Check that a source still has the log that was mirrored, where its responses cannot show that.

A current source reports a re-created topic by its id (KIP-516), and a truncated log by a diverging epoch (KIP-595). An
old one has neither, and messages of old formats have no epochs. Both events interrupt the fetching of a partition. So
after each interruption, the last copied batch is compared with the source's records at the same offsets.

The comparison follows the fetch, and precedes the use of its response. If the log is still the same then, it was the
same during the fetch. The batch is read from the mirror, so nothing has to be stored for the next process.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Iterable, Sequence
from time import monotonic

from clusterlink_engine.admin.single_batches import LogOffset, fetch_one
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.core import failures
from clusterlink_engine.core.batch_header import CONTROL_BIT, TIMESTAMP_TYPE_BIT
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records import batch, old_formats
from clusterlink_engine.wire.records.contents import Record, records_of
from clusterlink_engine.wire.records.record import FILLER_KEY

log = logging.getLogger(__name__)

# A partition that was not fetched for this time counts as interrupted. Its topic may have been deleted, re-created and
# filled beyond the fetch offset meanwhile.
_GAP_SECONDS = 2.0

# Partitions that are compared at the same time. Each holds one batch of both logs.
_AT_ONCE = 8

# Number of records at the end of a batch that are compared.
_COMPARED = 100

# Requests for a batch while the broker returns nothing because of a quota. The broker delays each next one itself.
_THROTTLED_ATTEMPTS = 5

# Batches of a mirror that are not as they were at the source: markers, and those whose timestamps its broker has set.
_NOT_COPIED = CONTROL_BIT | TIMESTAMP_TYPE_BIT


class Continuity:
    """Interruptions of the partitions that one source broker leads, and their comparisons."""

    def __init__(self, source: Cluster, node: int, destination: Cluster) -> None:
        """Start with all partitions interrupted.

        Args:
            source: Source cluster.
            node: Node id of the broker.
            destination: Cluster of the mirrors.
        """
        self._source, self._node, self._destination = source, node, destination
        # Partitions that were compared, and had the same leader without an error since. So they were not truncated.
        self._compared: set[Cursor] = set()
        # Those of them that were fetched without a gap, too.
        self._unbroken: set[Cursor] = set()
        self._left_at: dict[Cursor, float] = {}
        self._heard_at = 0.0

    def interrupt(self, cursors: Iterable[Cursor]) -> None:
        """Register an error of partitions, or that they have left this broker."""
        for cursor in cursors:
            self._compared.discard(cursor)
            self._unbroken.discard(cursor)
            self._left_at.pop(cursor, None)

    def left_out(self, cursor: Cursor) -> None:
        """Register that the next request does not include a partition."""
        if cursor in self._unbroken:
            self._left_at.setdefault(cursor, monotonic())

    def included(self, cursor: Cursor) -> None:
        """Register that the next request includes a partition."""
        now = monotonic()
        if now - self._left_at.pop(cursor, now) > _GAP_SECONDS:
            self._unbroken.discard(cursor)

    async def unproven(self, responses: Sequence[tuple[Cursor, FetchedPartition]], waited: float) -> set[Cursor]:
        """Compare the interrupted partitions of a response, and return those whose part of it must not be used.

        These have failed, or are fetched again later.

        Args:
            responses: Partitions without an error.
            waited: Seconds for which the broker has delayed its response, during which it would have reported an error.
        """
        if monotonic() - waited - self._heard_at > _GAP_SECONDS:
            self._unbroken.clear()
        due = [
            (cursor, entry)
            for cursor, entry in responses
            if cursor not in self._compared or (entry.records and cursor not in self._unbroken)
        ]
        reader, unproven = _Reader(), set()
        try:
            for start in range(0, len(due), _AT_ONCE):
                some = due[start : start + _AT_ONCE]
                results = await all_of(self._continues(reader, cursor, entry) for cursor, entry in some)
                unproven |= {cursor for (cursor, _), continues in zip(some, results, strict=True) if not continues}
        finally:
            reader.close()
        self._heard_at = monotonic()
        return unproven

    async def _continues(self, reader: "_Reader", cursor: Cursor, entry: FetchedPartition) -> bool:
        core, source = cursor.core, cursor.fetch.source
        if not core.may_fetch:
            return False  # The broker reports the partition again when its probe has ended.
        if cursor not in self._compared and core.fetch_offset > max(core.log_end, core.memory.fillers[1]):
            cursor.plan_again()  # The source may have lost records that are not on the mirror yet.
            return False
        try:
            offset = await self._first_difference(reader, cursor, entry.log_start_offset)
        except (KafkaError, batch.TornBatchError) as error:
            log.warning("%s: cannot compare the last batch with the source: %s", core.name, error)
            cursor.fetch.back_off(f"The last batch of {core.name} cannot be compared with the source: {error}")
            return False
        if offset is not None:
            cursor.condemn(failures.source_differs(core.name, offset))
            return False
        if cursor.fetch.source is source and source is not None and source.node == self._node:
            self._compared.add(cursor)
            self._unbroken.add(cursor)
        return True

    async def _first_difference(self, reader: "_Reader", cursor: Cursor, source_start: int) -> int | None:
        """Return the first offset in the last copied batch at which the source has something else, or None.

        A record that the source has deleted or compacted away proves nothing.
        """
        copied = await self._last_copied(reader, cursor, source_start)
        if not copied:
            return None
        at = LogOffset(cursor.source_topic, cursor.source_topic_id, cursor.index, max(copied))
        found = await reader.batch_at(self._source, self._node, at)
        if found is None:
            return None
        header = found.header
        if header.attributes & CONTROL_BIT:
            return header.base_offset if header.base_offset in copied else None
        records = await reader.records(found, min(copied), max(copied) + 1)
        return next((record.offset for record in records if copied.get(record.offset, record) != record), None)

    async def _last_copied(self, reader: "_Reader", cursor: Cursor, source_start: int) -> dict[int, Record]:
        """Return the last records that the mirror has from the source, by offset. Long gaps are skipped in leaps."""
        core = cursor.core
        first, end = max(source_start, core.log_start, core.memory.fillers[1], core.diverged_until), core.log_end
        node = cursor.prober.node if cursor.prober is not None else -1
        offset, leap = end, 1
        while offset > first:
            offset, leap = max(end - leap, first), leap * 2
            at = LogOffset(cursor.topic, cursor.topic_id, cursor.index, offset)
            found = await reader.batch_at(self._destination, node, at)
            if found is None or found.header.attributes & _NOT_COPIED:
                continue
            if copied := {
                record.offset: record for record in await reader.records(found, first, end) if _is_copy(record)
            }:
                return copied
        return {}


def _is_copy(record: Record) -> bool:
    """Return whether a record of a mirror is certainly from its source. The engine writes tombstones into holes."""
    return record.key != FILLER_KEY and (record.value is not None or record.key is None)


class _Reader:
    """Reader of single batches. It connects to each broker only once, so a broker that hangs delays it only once."""

    def __init__(self) -> None:
        self._connections: dict[tuple[Cluster, int], Connection | KafkaError] = {}
        self._connecting = asyncio.Lock()
        self._decoding = asyncio.Lock()  # One at a time, because a small batch can expand to much memory.

    def close(self) -> None:
        for connection in self._connections.values():
            if isinstance(connection, Connection):
                connection.close()

    async def batch_at(self, cluster: Cluster, node: int, at: LogOffset) -> batch.Batch | None:
        """Return the batch with an offset, or the next one. None if compaction has removed all of them.

        Raises:
            KafkaError: The broker did not return it.
            TornBatchError: It is damaged.
        """
        connection = await self._connection(cluster, node)
        code: int = Code.REQUEST_TIMED_OUT
        for _ in range(_THROTTLED_ATTEMPTS):
            response = await fetch_one(connection, at)
            entry = next(iter(response.partitions), None)
            if response.throttle_ms and not response.error and (entry is None or not (entry.error or entry.records)):
                continue
            if response.error or entry is None or entry.error or entry.high_watermark <= at.offset:
                code = response.error or (entry.error if entry is not None else 0) or Code.LEADER_NOT_AVAILABLE
                break
            records = entry.records
            if batch.is_old(records):
                async with self._decoding:
                    records = await asyncio.to_thread(old_formats.converted, records)
            return next((fetched for fetched in batch.split(records) if fetched.header.last_offset >= at.offset), None)
        raise broker_error(code, f"Fetch of {at.topic}-{at.partition} at offset {at.offset}", cluster.side)

    async def records(self, found: batch.Batch, first: int, end: int) -> Sequence[Record]:
        """Return the last records of a batch from the offset `first` to `end` (exclusive)."""
        async with self._decoding:
            return await asyncio.to_thread(
                lambda: deque((record for record in records_of(found) if first <= record.offset < end), _COMPARED)
            )

    async def _connection(self, cluster: Cluster, node: int) -> Connection:
        async with self._connecting:
            if (cluster, node) not in self._connections:
                try:
                    self._connections[cluster, node] = await cluster.open(node)
                except KafkaError as error:
                    self._connections[cluster, node] = error.again()
        found = self._connections[cluster, node]
        if isinstance(found, KafkaError):
            raise found.again()
        return found
