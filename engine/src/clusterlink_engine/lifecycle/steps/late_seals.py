"""Late seals: seal partitions that had no leader when their mirror topic was stopped.

The topic is a normal topic by then, so producers may already write to such a partition when it has a
leader again. The seal does not disturb them. It is a transaction marker in a new epoch, and takes one
offset that no consumer sees. From then on, the broker rejects late batches of an earlier owner of the
partition.

A cursor must not write such a seal, because it would take the records of the producers for foreign writes.
"""

import asyncio
import logging
from collections.abc import Collection
from dataclasses import dataclass

from clusterlink_engine.admin import destruction, own_producer, partitions, single_batches
from clusterlink_engine.admin.markers import offers_markers, write_marker
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError
from clusterlink_engine.coordination.assignment import ASSIGNMENT
from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.states import MirrorWarning, describe_unsealed
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.write_txn_markers import Marker
from clusterlink_engine.wire.records.batch import TornBatchError
from clusterlink_engine.wire.records.record import FILLER_KEY

log = logging.getLogger(__name__)

FILLERS_REMAIN = (
    "The mirror topic was failed over during its first copy. Consumers may see tombstones with the key "
    f"{FILLER_KEY.hex()} (hexadecimal), which do not exist at the source, until the log cleaner of the cluster removes them."
)

# Highest producer epoch, which is a signed 16-bit number in the protocol.
_LAST_EPOCH = 2**15 - 1


@dataclass(frozen=True, slots=True)
class _Partition:
    """Partition to seal, and its leader."""

    topic: str
    index: int
    leader: int


class LateSeals:
    """Step of STOPPED mirror topics with unsealed partitions."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker, self._processes = context

    async def write(self, mirror: MirrorTopic) -> str | None:
        """Seal the partitions that have a leader again. A leader that does not respond does not delay the others.

        Raises:
            KafkaError: The cluster does not respond.
        """
        await self._processes.wait_until_stopped(mirror.name)
        cluster = self._local_worker.flow(mirror).destination.cluster
        topic = await self._local_worker.flow(mirror).destination.topics.find(mirror.name)
        if topic is None or topic.topic_id != mirror.topic_id:
            await self._store(
                mirror, dict.fromkeys(mirror.stopping.unsealed, -1)
            )  # The topic was deleted or re-created.
            return None
        led = [
            _Partition(mirror.name, index, topic.partitions[index].leader)
            for index in mirror.stopping.unsealed
            if index in topic.partitions and topic.partitions[index].leader >= 0
        ]
        results = await asyncio.gather(
            *(self._seal(mirror, cluster, partition) for partition in led), return_exceptions=True
        )
        sealed: dict[int, int] = {}
        for partition, result in zip(led, results, strict=True):
            if isinstance(result, KafkaError):
                log.info("%s-%d is not sealed yet: %s", partition.topic, partition.index, result)
            elif isinstance(result, BaseException):
                raise result
            else:
                sealed[partition.index] = result
        await self._store(mirror, sealed)
        return describe_unsealed([index for index in mirror.stopping.unsealed if index not in sealed])

    async def _seal(self, mirror: MirrorTopic, cluster: Cluster, at: _Partition) -> int:
        """Write the seal of one partition, and return the end of the records that came from the source.

        Raises:
            KafkaError: The leader does not respond, or rejects a request. The seal may have been
                written nevertheless, but a second one is harmless.
        """
        key = (at.topic, at.index)
        end = (await partitions.log_ends(cluster, at.leader, [key]))[key]
        if end.error:
            raise broker_error(end.error, f"Reading the log end of {at.topic}-{at.index}", cluster.side)
        producer_id = self._state.links[mirror.link].producer_id_of(mirror.direction)
        known = (await own_producer.producer_states(cluster, at.leader, {key: producer_id}))[key]
        if isinstance(known, int):
            raise broker_error(known, f"Reading the producers of {at.topic}-{at.index}", cluster.side)
        # If the broker does not know the producer id, it was last used a day ago, or the log was
        # restored. No old batch can arrive in either case.
        epoch = min(known.epoch + 1, _LAST_EPOCH) if known is not None else 1
        assignment = self._state.allocations.get(ASSIGNMENT)
        generation = assignment.generation if assignment is not None else 0
        writers = self._state.writers_of(mirror)
        first = mirror.origin.start_offsets.get(at.index, 0)
        mirrored_until = await _end_of_writers(cluster, at, mirror.topic_id, writers, first, end.offset)
        try:
            if await offers_markers(cluster, at.leader):
                await write_marker(cluster, at.leader, Marker(producer_id, epoch, generation, (key,)))
        except BrokerRefusedError as error:
            # The engine may not write markers, so it fills gaps with empty transactions. These need no seal.
            if error.code != Code.CLUSTER_AUTHORIZATION_FAILED:
                raise
        await self._delete_fillers(mirror, cluster, at, end.offset)
        return mirrored_until

    async def _delete_fillers(self, mirror: MirrorTopic, cluster: Cluster, at: _Partition, log_end: int) -> None:
        """Delete the fillers at the start of a partition, which ended at `log_end` before its seal.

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

    async def _store(self, mirror: MirrorTopic, sealed: dict[int, int]) -> None:
        """Store that partitions need no seal any more, and which of them lack records.

        `sealed` contains the ends of their records from the source, or -1 if unknown.
        """
        if not sealed:
            return

        def change(stored: MirrorTopic) -> MirrorTopic:
            ends, warnings = dict(stored.end_offsets), dict(stored.warnings)
            for index, end in sorted(sealed.items()):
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
            left = tuple(index for index in stored.stopping.unsealed if index not in sealed)
            stopping = stored.stopping.model_copy(update={"unsealed": left})
            return stored.changed(end_offsets=ends, stopping=stopping, warnings=warnings)

        stored = await self._state.change(self._state.mirrors, mirror.name, change)
        if stored is not None and stored.warnings != mirror.warnings:
            log.warning("mirror topic %s: %s", mirror.name, " ".join(stored.warnings.values()))
        for index in sorted(sealed):
            log.info("%s-%d is sealed", mirror.name, index)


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
        return end  # Usually nothing else was written. A marker may be an earlier seal behind records of producers.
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
