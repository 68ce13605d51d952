"""Read the records that a restore, undo or trim would discard, so that a user can save them."""

import asyncio
from collections.abc import Sequence
from contextlib import aclosing

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin import single_batches
from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.admin.topics import read_offsets
from clusterlink_engine.errors import FailedPreconditionError, InvalidArgumentError, ProtocolViolationError
from clusterlink_engine.lifecycle.status.continuations import Continuations
from clusterlink_engine.model.continuation import Use
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.replication.throttle import pause
from clusterlink_engine.wire.records.batch import Batch, TornBatchError
from clusterlink_engine.wire.records.contents import Record, records_of

# A response ends after the record with which it reaches this size.
_PAGE_BYTES = 1024 * 1024
_EACH_BYTES = 32


async def read_discarded(
    continuations: Continuations, mirror: MirrorTopic, partition: int, start: int, end: int, *, is_of_mirror: bool
) -> tuple[list[Record], int]:
    """Return the first committed records between two offsets, and the offset at which to continue.

    They are those of the former source, or with `is_of_mirror` those that an undo or a trim would discard.

    Raises:
        RequestError: These records would not be discarded, or a transaction is open.
        KafkaError: A cluster does not respond.
    """
    use = Use.RESTORE if not is_of_mirror else Use.UNDO if mirror.phase is Phase.STOPPED else Use.REPAIR
    pair = await continuations.of(mirror, use) if mirror.phase is Phase.STOPPED or is_of_mirror else None
    if pair is None or pair.own is None or pair.own.topic_id not in (mirror.source_topic_id, mirror.topic_id):
        raise FailedPreconditionError(
            f'No records of "{mirror.name}" would be discarded, because it is not STOPPED, or its former source is gone.',
            field="name",
            reason="MIRROR_TOPIC_NOT_STOPPED",
        )
    source, topic = pair.end, pair.own
    if partition not in topic.partitions or not 0 <= start <= end or not pair.found.lacks(partition, start, end):
        raise InvalidArgumentError(
            f"A restore would not discard the offsets from {start} to {end} of partition {partition}; use the values of "
            "TruncateAndRestoreMirrorTopic with `validate_only`.",
            field="offset",
        )
    if (await read_offsets(source.cluster, topic, logs.last_stable_offsets))[partition] < end:
        raise FailedPreconditionError(
            f"It is not known yet which records of {topic.name}-{partition} are committed, because a transaction "
            "has not ended. Try again after its transaction.timeout.ms.",
            field="name",
            reason="MIRROR_TOPIC_NOT_READY",
        )
    start = max(start, (await source.topics.log_starts(topic))[partition])
    at, page = single_batches.LogOffset(topic.name, topic.topic_id, partition, start), _Page(start, end)

    async def obey(_size: int, throttle_ms: int) -> None:
        await asyncio.sleep(pause(throttle_ms))

    try:
        async with aclosing(
            committed_batches(source.cluster, topic.partitions[partition].leader, at, end, obey)
        ) as portions:
            async for batches in portions:
                if await asyncio.to_thread(page.fill, batches):
                    return page.records, page.records[-1].offset + 1
    except TornBatchError as error:
        raise ProtocolViolationError(f"In {topic.name}-{partition}, {error}.", side=source.cluster.side) from error
    return page.records, end


class _Page:
    """Records of one response."""

    def __init__(self, start: int, end: int) -> None:
        self.records: list[Record] = []
        self._wanted = range(start, end)
        self._room = _PAGE_BYTES

    def fill(self, batches: Sequence[Batch]) -> bool:
        """Add the wanted records of batches, and return whether the page is full."""
        for record in (record for batch in batches for record in records_of(batch) if record.offset in self._wanted):
            self.records.append(record)
            parts = (record.key, record.value, *(part for header in record.headers for part in header))
            self._room -= sum(_EACH_BYTES + len(part or b"") for part in parts)
            if self._room <= 0:
                return True
        return False
