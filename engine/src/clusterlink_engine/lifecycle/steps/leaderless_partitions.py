"""Finish the partitions that had no leader when their mirror topic was stopped.

The engine stores where their records from the source end, warns if the log has come back shorter, and deletes fillers.

The topic is a normal topic by then, so producers may already write to such a partition when it has a
leader again. So a cursor cannot do this, because it would take the records of the producers for foreign writes.
"""

import asyncio
import logging
from collections.abc import Collection
from dataclasses import dataclass

from clusterlink_engine.admin import destruction, partitions, single_batches
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError
from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.states import MirrorWarning, describe_leaderless
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.records.batch import TornBatchError
from clusterlink_engine.wire.records.record import FILLER_KEY

log = logging.getLogger(__name__)

FILLERS_REMAIN = (
    "The mirror topic was failed over during its first copy. Until the log cleaner of the cluster removes them, consumers "
    "may see tombstones that the source does not have. A key whose next record was not copied may be deleted."
)


@dataclass(frozen=True, slots=True)
class _Partition:
    """Partition to finish, and its leader."""

    topic: str
    index: int
    leader: int


class LeaderlessPartitions:
    """Step of STOPPED mirror topics with partitions that had no leader."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker, self._processes = context

    async def finish(self, mirror: MirrorTopic) -> str | None:
        """Finish the partitions that have a leader again. A leader that does not respond does not delay the others.

        Raises:
            KafkaError: The cluster does not respond.
        """
        await self._processes.wait_until_stopped(mirror.name)
        cluster = self._local_worker.flow(mirror).destination.cluster
        topic = await self._local_worker.flow(mirror).destination.topics.find(mirror.name)
        if topic is None or topic.topic_id != mirror.topic_id:
            # The topic was deleted or re-created.
            await self._store(mirror, dict.fromkeys(mirror.stopping.leaderless, -1))
            return None
        led = [
            _Partition(mirror.name, index, topic.partitions[index].leader)
            for index in mirror.stopping.leaderless
            if index in topic.partitions and topic.partitions[index].leader >= 0
        ]
        results = await asyncio.gather(
            *(self._finish(mirror, cluster, partition) for partition in led), return_exceptions=True
        )
        finished: dict[int, int] = {}
        for partition, result in zip(led, results, strict=True):
            if isinstance(result, KafkaError):
                log.info("%s-%d is not finished yet: %s", partition.topic, partition.index, result)
            elif isinstance(result, BaseException):
                raise result
            else:
                finished[partition.index] = result
        await self._store(mirror, finished)
        return describe_leaderless([index for index in mirror.stopping.leaderless if index not in finished])

    async def _finish(self, mirror: MirrorTopic, cluster: Cluster, at: _Partition) -> int:
        """Delete the fillers of one partition, and return the end of the records that came from the source.

        Raises:
            KafkaError: The leader does not respond, or rejects a request.
        """
        key = (at.topic, at.index)
        end = (await partitions.log_ends(cluster, at.leader, [key]))[key]
        if end.error:
            raise broker_error(end.error, f"Reading the log end of {at.topic}-{at.index}", cluster.side)
        writers = self._state.writers_of(mirror)
        first = mirror.origin.start_offsets.get(at.index, 0)
        mirrored_until = await _end_of_writers(cluster, at, mirror.topic_id, writers, first, end.offset)
        await self._delete_fillers(mirror, cluster, at, end.offset)
        return mirrored_until

    async def _delete_fillers(self, mirror: MirrorTopic, cluster: Cluster, at: _Partition, log_end: int) -> None:
        """Delete the fillers at the start of a partition, which ends at `log_end`.

        There may be fewer fillers than planned, and records of producers behind them. The engine may have
        stopped before it had written all, or the log may have come back shorter.

        Raises:
            KafkaError: The leader does not respond, or rejects a request.
        """
        key = (at.topic, at.index)
        progress = self._state.progress(mirror.name, mirror.topic_id, at.index)
        (first, until), earlier_end = progress.fillers, progress.trimmed_to
        if until <= mirror.origin.first_offsets.get(at.index, 0):
            first, until, earlier_end = 0, mirror.origin.first_offsets.get(at.index, 0), 0
        until = min(until, log_end)
        start = (await partitions.log_starts(cluster, at.leader, [key]))[key]
        if start.error or start.offset >= until:
            return
        try:
            end = await _end_of_fillers(cluster, at, mirror.topic_id, max(min(first, until - 1), start.offset), until)
        except TornBatchError:
            return  # The records there cannot be read, so they are kept.
        end = end or min(earlier_end, log_end)  # None were written after the earlier ones, which end there.
        if end <= start.offset:
            return
        reason = destruction.Fillers(max(until, earlier_end))
        deleted = (await destruction.delete_records(cluster, at.leader, {key: (end, reason)}))[key]
        if isinstance(deleted, BrokerRefusedError):
            raise deleted
        if deleted.error == Code.POLICY_VIOLATION:  # The topic is compacted, so its log cleaner removes the fillers.
            await self._state.warn(mirror.name, MirrorWarning.FILLERS_MAY_REMAIN, FILLERS_REMAIN)
        elif deleted.error:
            raise broker_error(deleted.error, f"Deleting the fillers of {at.topic}-{at.index}", cluster.side)

    async def _store(self, mirror: MirrorTopic, finished: dict[int, int]) -> None:
        """Store that partitions are finished, and which of them lack records.

        `finished` contains the ends of their records from the source, or -1 if unknown.
        """
        if not finished:
            return

        def change(stored: MirrorTopic) -> MirrorTopic:
            ends, warnings = dict(stored.end_offsets), dict(stored.warnings)
            for index, end in sorted(finished.items()):
                if end < 0:
                    continue
                missing = ends.get(index, end) - end
                ends[index] = min(ends.get(index, end), end)
                if missing > 0:
                    text = (
                        f"Partition {index} had no leader when the mirror topic was stopped. When it had one again, its "
                        f"last {missing} offsets were missing."
                    )
                    earlier = warnings.get(MirrorWarning.RECORDS_MAY_BE_MISSING, "")
                    warnings[MirrorWarning.RECORDS_MAY_BE_MISSING] = f"{earlier} {text}".strip()
            left = tuple(index for index in stored.stopping.leaderless if index not in finished)
            stopping = stored.stopping.model_copy(update={"leaderless": left})
            return stored.changed(end_offsets=ends, stopping=stopping, warnings=warnings)

        stored = await self._state.change(self._state.mirrors, mirror.name, change)
        if stored is not None and stored.warnings != mirror.warnings:
            log.warning("mirror topic %s: %s", mirror.name, " ".join(stored.warnings.values()))
        for index in sorted(finished):
            log.info("%s-%d is finished", mirror.name, index)


async def _end_of_writers(
    cluster: Cluster, at: _Partition, topic_id: str, writers: Collection[int], first: int, log_end: int
) -> int:
    """Return the offset after the last batch of these producer ids. Other clients may have written behind it already.

    Args:
        cluster: Cluster of the partition.
        at: The partition.
        topic_id: Id of its topic.
        writers: Producer ids of the engine.
        first: Offset from which on no other client has written between the batches of the engine.
        log_end: End of the log.

    Raises:
        KafkaError: The leader does not respond, or rejects a request.
    """

    async def read(offset: int) -> BatchHeader | None:
        place = single_batches.LogOffset(at.topic, topic_id, at.index, offset)
        found = (await single_batches.batches_at(cluster, at.leader, [place]))[at.topic, at.index]
        if isinstance(found, int):
            raise broker_error(found, f"Reading a batch of {at.topic}-{at.index}", cluster.side)
        return found

    start = (await partitions.log_starts(cluster, at.leader, [(at.topic, at.index)]))[at.topic, at.index]
    if start.error:
        raise broker_error(start.error, f"Reading the log start of {at.topic}-{at.index}", cluster.side)
    first, end = max(first, start.offset), log_end
    if first >= end:
        return end
    last = await read(end - 1)
    if last is None:  # It is not replicated yet.
        raise broker_error(Code.LEADER_NOT_AVAILABLE, f"Reading the last batch of {at.topic}-{at.index}", cluster.side)
    if last.producer_id in writers and not last.attributes & CONTROL_BIT:
        return end  # Usually nothing else was written. A marker may lie behind records of producers.
    while first < end:
        middle = (first + end) // 2
        found = await read(middle)
        if found is not None and found.producer_id in writers:
            first = found.last_offset + 1
        else:
            end = min(middle, found.base_offset) if found is not None else middle
    return min(first, log_end)


async def _end_of_fillers(cluster: Cluster, at: _Partition, topic_id: str, first: int, until: int) -> int:
    """Return the offset after the last filler between two offsets. 0 if there is none.

    Raises:
        KafkaError: The leader does not respond, or rejects a request.
        TornBatchError: A batch is damaged.
    """

    async def has_filler(offset: int) -> bool:
        """Return whether there is a filler from an offset on."""
        place = single_batches.LogOffset(at.topic, topic_id, at.index, offset)
        return await single_batches.find_key(cluster, at.leader, place, until, FILLER_KEY) is not None

    if await has_filler(until - 1):
        return until  # Usually all were written.
    if not await has_filler(first):
        return 0
    end = until - 1
    while end - first > 1:
        middle = (first + end) // 2
        if await has_filler(middle):
            first = middle
        else:
            end = middle
    return end
