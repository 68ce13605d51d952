"""Read the records that a restore, undo or trim would delete, so that a user can save them without setting them aside."""

import asyncio
from collections.abc import Sequence
from contextlib import aclosing

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.topic_offsets import read_offsets
from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import Continuations
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.set_aside.reading import TopicLog, portions, torn
from clusterlink_engine.wire.records.batch import Batch, TornBatchError
from clusterlink_engine.wire.records.contents import Page, Record, records_of
from clusterlink_proto.operations.table import Verb


async def read_discarded(
    continuations: Continuations,
    last_copies: LastCopies,
    mirror: MirrorTopic,
    partition: int,
    start: int,
    end: int,
    *,
    is_of_mirror: bool,
) -> tuple[list[Record], int]:
    """Return the first committed records between two offsets, and the offset at which to continue.

    They are those of the former source, or with `is_of_mirror` those that an undo or a trim would discard.

    Raises:
        RequestError: These records would not be discarded, or a transaction is open.
        KafkaError: A cluster does not respond.
    """
    use = Verb.RESTORE if not is_of_mirror else Verb.UNDO if mirror.phase is Phase.STOPPED else Verb.REPAIR
    pair = await continuations.of(mirror, use) if mirror.phase is Phase.STOPPED or is_of_mirror else None
    if pair is None or pair.own is None:
        raise FailedPreconditionError(
            f'No records of "{mirror.name}" would be deleted, because it is not STOPPED, or its former source is gone.',
            field="name",
            reason="MIRROR_TOPIC_NOT_STOPPED",
        )
    source, topic = pair.site, pair.own
    if partition not in topic.partitions or not 0 <= start <= end or not pair.found.lacks(partition, start, end):
        raise InvalidArgumentError(
            f"A restore would not discard the offsets from {start} to {end} of partition {partition}; use the values of "
            "its preview.",
            field="offset",
        )
    if (await read_offsets(source.cluster, topic, logs.last_stable_offsets))[partition] < end:
        raise FailedPreconditionError(
            f"It is not known yet which records of {topic.name}-{partition} are committed, because a transaction "
            "has not ended. Try again after its transaction.timeout.ms.",
            field="name",
            reason="MIRROR_TOPIC_NOT_READY",
        )
    log_start = (await source.topics.log_starts(topic))[partition]
    records, read_to = await _read_page(TopicLog(source, topic), partition, max(start, log_start), end)
    last_copies.hand_out(topic.topic_id, {partition: [(start, read_to)]})
    return records, read_to


async def _read_page(log: TopicLog, partition: int, start: int, end: int) -> tuple[list[Record], int]:
    page = Page()

    def fill(batches: Sequence[Batch]) -> bool:
        return any(
            page.add(record) for batch in batches for record in records_of(batch) if start <= record.offset < end
        )

    try:
        async with aclosing(portions(log, partition, (start, end), end)) as found:
            async for portion in found:
                if await asyncio.to_thread(fill, portion.batches):
                    return page.records, page.records[-1].offset + 1
    except TornBatchError as error:
        raise torn(log, partition, error) from error
    return page.records, end
