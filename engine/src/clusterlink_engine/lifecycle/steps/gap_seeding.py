"""Copy a compacted topic for the first time, with fillers in its gaps, and have the log cleaner remove them.

Markers would be simpler, but a consumer of librdkafka that closes skips the records before a marker that it has fetched.
`wire.records.fillers` describes the fillers. One pass of the cleaner removes them, once their segment is closed:

1. FILLING. Each partition is copied up to the offset behind the last hole of its source (`core.closing_point`). Then
   one more batch is written while `segment.ms` is 1, which closes the segment.
2. FOLLOWING. The rest is copied into the open segment, so the cleaner leaves it as the source has it. Holes still get
   fillers, because the source may have been cleaned in the meantime.
3. CLEANING. The mirror works like any other, until no replica has a filler.

If fillers stay, `creation` copies the topic again. It uses markers only if no replica was cleaned, or for a third copy.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial

from clusterlink_engine.admin import log_gaps
from clusterlink_engine.admin.partitions import last_stable_offsets
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.admin.topic_offsets import read_offsets
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.lifecycle.steps.seeded_topic import POLL_SECONDS, SeededTopic, are_past_heads
from clusterlink_engine.lifecycle.steps.start_plan import source_is_gone, with_leaders
from clusterlink_engine.model.seeding_settings import CLEAN_AT_ONCE, COMPACTED_SETTINGS, ROLL_AT_ONCE, filling_settings
from clusterlink_engine.model.seeds import GapStage
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records.batch import TornBatchError

Statuses = Mapping[int, PartitionStatus]
ReplicaCheck = Callable[[Cluster, int, LogOffset], Awaitable[bool]]

# Bytes at the end of a source that are searched for its last hole, and so are read twice: of a topic, and at least of
# each partition.
_TOPIC_TAIL_BYTES = 8 << 20
_PARTITION_TAIL_BYTES = 1 << 20

MAX_SEARCHES = 128
"""Partitions that are searched at the same time. Each keeps a part of its tail in memory."""

# The first round of a stage can take hours. The second one copies what has happened at the source meanwhile.
_ROUNDS = 2

# Interval at which replicas are checked for fillers.
_LOOK_SECONDS = 1.0

# Shortest time for which the cleaner may make no progress. It runs every 15 s by default, but has one thread, which
# another topic can occupy for minutes.
_CLEANER_SECONDS = 300.0
_LATE_SECONDS = 30.0
_MARKERS_PER_SECOND = 10_000

_CLEANER_IS_LATE = (
    "seeding: the brokers have not removed all fillers yet. They do when their log cleaner runs, and may need a new record "
    "at the source for that. If they stay, the topic is copied again, possibly with markers"
)


class GapSeeding:
    """Seeding of the gaps of one mirror topic.

    Attributes:
        is_overdue: Whether the fillers have stayed for so long that another copy would be faster.
        may_succeed: Whether such a copy may succeed with fillers, because the cleaner works or was not to blame.
    """

    def __init__(self, topic: SeededTopic, source: Topics, searches: asyncio.Semaphore) -> None:
        """Configure the seeding. All topics share `searches`, which has MAX_SEARCHES places."""
        self.is_overdue = False
        self.may_succeed = False
        self._topic = topic
        self._source = source
        self._searches = searches
        self._allows_keyless: bool | None = None  # None while the choice of an earlier engine leader may hold.

    async def run(self) -> None:
        """Return when no replica has a filler in a gap. Errors are retried."""
        topic, began_at = self._topic, _now()
        if topic.mirror.seed.stage is GapStage.FILLING:
            # An earlier engine leader may have ended while it closed segments.
            await topic.apply(filling_settings(topic.mirror.seed.seeded_settings))
            await topic.store(stage=GapStage.FOLLOWING, seed_until=await self._fill_and_close())
        closed_until = topic.mirror.seed.seed_until
        if topic.mirror.seed.stage is GapStage.FOLLOWING:
            await self._catch_up()
            await topic.store(stage=GapStage.CLEANING, seed_until=self._with_late_fillers(closed_until))
        if topic.mirror.seed.stage is GapStage.CLEANING:
            statuses = await self._until(lambda statuses: not any(each.fills_holes for each in statuses.values()))
            fetched = {index: each.fetch_offset for index, each in statuses.items()}
            await self._until(partial(_have_reached, fetched))  # Their queues may still have fillers.
            await self._wait_for_cleaner(closed_until, copy_seconds=_now() - began_at)

    # FILLING.

    async def _fill_and_close(self) -> dict[int, int]:
        """Write the fillers, close their segments, and return the offsets at which they end."""
        await self._fill()
        ends = await self._topic.retry(self._fillers_ends)
        if not ends:
            return {}
        await self._close_segments(ends)
        # That can take long, and an idle source has no record left for it once the mirror has caught up.
        await self._fill()
        later = self._with_late_fillers(ends)
        await self._close_segments([index for index in later if later[index] != ends.get(index)])
        return later

    async def _fill(self) -> None:
        """Copy each partition up to the offset behind the last hole of its source."""
        for _ in range(_ROUNDS):
            before = self._topic.mirror.seed.seed_until
            await self._raise_limits()
            await self._until(self._are_at_limits)
            if self._topic.mirror.seed.seed_until == before:
                return

    async def _raise_limits(self) -> None:
        """Store the closing point of each partition. One whose source cannot be read does not delay the copy of others."""
        topic = self._topic
        searched: set[int] = set()
        while True:
            statuses = await self._until(are_past_heads)
            waiting = {index: status for index, status in statuses.items() if index not in searched}
            if not waiting:
                return
            points = await topic.retry(partial(self._closing_points, waiting))
            searched |= points.keys()
            raised = {index: point for index, point in points.items() if point > self._limit(index, waiting[index])}
            if raised:
                await topic.store(seed_until=topic.mirror.seed.seed_until | raised)
            if points.keys() != waiting.keys():
                topic.waits_for = f"seeding: {len(waiting) - len(points)} partitions of the source cannot be read"
                await asyncio.sleep(_LOOK_SECONDS)

    async def _closing_points(self, statuses: Statuses) -> dict[int, int]:
        """Return the closing points of those partitions whose sources can be read."""
        source, cluster = await self._source_topic(), self._source.cluster
        starts, ends = await both(self._source.log_starts(source), read_offsets(cluster, source, last_stable_offsets))
        max_bytes = max(_TOPIC_TAIL_BYTES // len(statuses), _PARTITION_TAIL_BYTES)

        points: dict[int, int] = {}

        async def search(index: int) -> None:
            limit = self._limit(index, statuses[index])
            start = LogOffset(source.name, source.topic_id, index, max(limit, starts[index]))
            leader = source.partitions[index].leader
            try:
                async with self._searches:
                    points[index] = await log_gaps.find_closing_point(cluster, leader, start, ends[index], max_bytes)
            except TornBatchError:
                points[index] = ends[index] - 1  # The copy reports the batch when it gets there.
            except KafkaError as error:
                self._topic.failed(error)

        await all_of(map(search, statuses.keys() & source.partitions.keys()))
        return points

    def _limit(self, index: int, status: PartitionStatus) -> int:
        return max(self._topic.mirror.write_limit(index) or 0, status.log_end)

    def _are_at_limits(self, statuses: Statuses) -> bool:
        limits = self._topic.mirror.seed.seed_until
        if any(each.bulk_until < limits.get(index, 0) for index, each in statuses.items()):
            return False  # Its process does not know the new limit yet.
        at_limits = all(each.log_end >= each.write_limit or each.waits_at >= 0 for each in statuses.values())
        return at_limits and are_past_heads(statuses)

    async def _fillers_ends(self) -> dict[int, int]:
        """Return the offset after the last batch with fillers, for the partitions that have any."""
        topic, statuses = self._topic, await self._until(are_past_heads)

        async def end_of(index: int) -> tuple[int, int]:
            status = statuses[index]
            if status.gap_fillers_end or not status.bulk_until or status.began_at <= status.log_start:
                return index, status.gap_fillers_end
            # An earlier owner has written up to `began_at`, before a restart or a pause.
            start = LogOffset(topic.name, topic.mirror.topic_id, index, status.log_start)
            leader = (await self._mirror_topic()).partitions[index].leader
            async with self._searches:
                return index, await log_gaps.find_fillers_end(topic.cluster, leader, start, status.began_at)

        return {index: end for index, end in await all_of(map(end_of, statuses)) if end}

    async def _close_segments(self, partitions: Collection[int]) -> None:
        """Let these partitions write one batch each, which begins a new segment on each replica.

        A follower decides by itself. It needs that batch in an append of its own, while the setting holds.
        """
        if not partitions:
            return
        topic = self._topic
        await self._wait_for_replicas(partitions)
        await topic.apply(ROLL_AT_ONCE)
        ends = {
            index: each.log_end for index, each in (await self._until(are_past_heads)).items() if index in partitions
        }

        def release(statuses: Statuses) -> bool:
            unmoved = {index: each for index, each in statuses.items() if index in ends and each.log_end <= ends[index]}
            portions = {(topic.name, index): each.waits_at for index, each in unmoved.items() if each.waits_at >= 0}
            topic.processes.limit_writes(portions)
            # A partition with nothing left to copy has closed its segment before a restart.
            return all(each.log_end >= each.source_last_stable >= 0 for each in unmoved.values())

        await self._until(release)
        await self._wait_for_replicas(partitions)
        await topic.apply({name: COMPACTED_SETTINGS[name] for name in ROLL_AT_ONCE})

    async def _wait_for_replicas(self, partitions: Collection[int]) -> None:
        """Wait until each replica of these partitions has all that was written."""
        statuses = await self._until(are_past_heads)
        ends = {index: statuses[index].log_end for index in partitions if index in statuses}
        while lagging := await self._topic.retry(partial(self._replicas_without, log_gaps.has_offset, ends)):
            self._topic.waits_for = f"seeding: waiting for the replicas on broker {min(min(lagging.values()))}"
            await asyncio.sleep(POLL_SECONDS)

    # FOLLOWING.

    async def _catch_up(self) -> None:
        for _ in range(_ROUNDS):
            ends = await self._topic.retry(self._source_ends)
            await self._until(partial(_have_reached, ends))

    async def _source_ends(self) -> dict[int, int]:
        return await read_offsets(self._source.cluster, await self._source_topic(), last_stable_offsets)

    def _with_late_fillers(self, ends: Mapping[int, int]) -> dict[int, int]:
        """Add the fillers that were written after the segments were closed."""
        written = {index: each.gap_fillers_end for index, each in (self._topic.working() or {}).items()}
        late = {index: end for index, end in written.items() if end > ends.get(index, 0)}
        return {**ends, **late}

    # CLEANING.

    async def _wait_for_cleaner(self, closed_until: Mapping[int, int], copy_seconds: float) -> None:
        """Wait until no replica has a filler. Those below `closed_until` are in closed segments."""
        topic, began_at = self._topic, _now()
        remaining = self._with_late_fillers(topic.mirror.seed.seed_until)
        if not remaining:
            return
        await topic.apply(CLEAN_AT_ONCE)
        has_late_fillers = self.may_succeed = remaining != closed_until
        # It waits for as long as giving up would cost. The topics of the engine share the cleaner, so all count.
        offsets = sum(mirror.seeded_offsets for mirror in topic.state.mirrors.values())
        timeout = max(_CLEANER_SECONDS, copy_seconds + offsets / _MARKERS_PER_SECOND)
        progress_at = began_at
        while remaining:
            await self._allow_keyless(self._is_keyless_rejected())
            looked_at = _now()
            replicas = await topic.retry(partial(self._replicas_without, log_gaps.is_cleaned, remaining))
            uncleaned = {index: remaining[index] for index in replicas}
            self.may_succeed |= sum(map(len, replicas.values())) < len(remaining) * topic.mirror.replication_factor
            progress_at += _now() - looked_at  # A replica that is down does not clean.
            is_paused = topic.working() is None  # No record can close a segment then.
            if uncleaned != remaining or is_paused:
                progress_at = _now()
            remaining = uncleaned
            is_late = _now() - progress_at > _LATE_SECONDS
            if remaining and (has_late_fillers or is_late):
                await topic.apply({"segment.ms": str(_segment_ms(_now() - began_at))})
            self.is_overdue = _now() - progress_at > timeout
            topic.waits_for = _CLEANER_IS_LATE if is_late else None
            await asyncio.sleep(_LOOK_SECONDS if remaining else 0)

    # Common functions.

    async def _replicas_without(self, check: ReplicaCheck, ends: Mapping[int, int]) -> dict[int, list[int]]:
        """Return the brokers whose replicas fail a check at the offset before `ends`, for the partitions that have any."""
        topic = self._topic
        mirror = await self._mirror_topic()
        statuses = topic.processes.statuses(topic.name)

        async def failing(index: int) -> list[int]:
            if index in statuses and statuses[index].log_start >= ends[index]:
                return []  # The mirror follows the deletions of its source.
            at = LogOffset(topic.name, mirror.topic_id, index, ends[index] - 1)
            replicas = mirror.partitions[index].replicas
            results = await all_of(check(topic.cluster, replica, at) for replica in replicas)
            return [replica for replica, passes in zip(replicas, results, strict=True) if not passes]

        results = await all_of(map(failing, ends))
        return {index: brokers for index, brokers in zip(ends, results, strict=True) if brokers}

    async def _until(self, condition: Callable[[Statuses], bool]) -> Statuses:
        """Wait until the partitions that have not failed meet a condition, and return their statuses."""
        while (statuses := self._topic.working()) is None or not condition(statuses):
            if self._is_keyless_rejected():
                await self._allow_keyless(True)
            await asyncio.sleep(POLL_SECONDS)
        return statuses

    def _is_keyless_rejected(self) -> bool:
        """Return whether a record without a key was rejected. The source may have some from before it was compacted."""
        statuses = self._topic.processes.statuses(self._topic.name)
        return any(status.write_error == Code.INVALID_RECORD for status in statuses.values())

    async def _allow_keyless(self, allowed: bool) -> None:
        """Make the topic accept records without keys. It is not cleaned during that time."""
        if allowed != self._allows_keyless:
            await self._topic.apply({CLEANUP_POLICY: "delete" if allowed else COMPACTED_SETTINGS[CLEANUP_POLICY]})
            self._allows_keyless = allowed

    async def _source_topic(self) -> TopicInfo:
        """Return the source topic, with the partitions that have a leader."""
        mirror = self._topic.mirror
        source = await self._source.described(mirror.source_topic)
        if source is None or source.topic_id != mirror.source_topic_id:
            raise source_is_gone(mirror)
        return with_leaders(source)

    async def _mirror_topic(self) -> TopicInfo:
        topic = self._topic
        found = (await topic.cluster.topics([topic.name])).get(topic.name)
        if found is None or len(found.partitions) < topic.mirror.partition_count:
            raise broker_error(Code.UNKNOWN_TOPIC_OR_PARTITION, f'Describing "{topic.name}"', topic.cluster.side)
        return found


def _segment_ms(seconds: float) -> int:
    """Return the `segment.ms` that closes a segment with fillers, after so many seconds of waiting.

    It doubles with the wait, because each segment takes memory maps, and a broker that runs out of them ends.
    """
    return 1000 << max(int(seconds).bit_length() - 2, 0)


def _have_reached(ends: Mapping[int, int], statuses: Statuses) -> bool:
    return all(each.log_end >= ends.get(index, 0) for index, each in statuses.items())


def _now() -> float:
    return asyncio.get_running_loop().time()
