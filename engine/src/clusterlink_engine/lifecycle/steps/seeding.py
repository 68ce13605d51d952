"""Seed a new mirror topic with fillers, so that its offsets match those of the source.

Fillers are records that consumers must never see, so the engine removes them before the mirror topic is
ACTIVE. There are two kinds.

**Head.** If the log of the source does not start at offset 0, fillers take the offsets before its start.
Deleting records only moves the log start, which brokers write to disk once a minute. After a crash, the
fillers would be back. So the engine copies nothing before that time has passed, or the files of the head are
deleted. Deleting the files is faster, if the cluster allows the settings for it: fillers have the
timestamp 0, and the topic has a retention that is longer than the age of any record. Brokers then delete
the segments of the head as a whole. They check compacted topics every 15 seconds
(`log.cleaner.backoff.ms`), but others only every 5 minutes. So the cleanup policy is `compact,delete`.

**Gaps of a compacted topic.** Here fillers are tombstones with one reserved key. The log cleaner of the
mirror's cluster removes them, and their offsets remain gaps. Each replica is cleaned separately, and
the last filler is removed last:

1. Its segment must be closed.
2. The cleaner gives it a delete horizon (KIP-534).
3. The cleaner removes it, for which another segment must have been closed.

Only an append closes a segment. So copying stops some way before the end of the source, and continues
in small portions until the last filler is removed. See `tail_release`. If they stay,
`creation` copies the topic again with markers in all gaps.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping
from itertools import count

from clusterlink_engine.admin import single_batches
from clusterlink_engine.admin.brokers import TOPIC, described
from clusterlink_engine.admin.destruction import FirstCopy
from clusterlink_engine.admin.log_dirs import log_sizes, log_start_interval
from clusterlink_engine.admin.topic_admin import OWN, TopicAdmin
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterlinkError,
    ClusterTimeoutError,
    KafkaError,
    is_retriable,
)
from clusterlink_engine.base.retries import Backoff, Delays, Trouble
from clusterlink_engine.coordination.engine_processes import EngineProcesses
from clusterlink_engine.core.batch_header import DELETE_HORIZON_BIT
from clusterlink_engine.lifecycle.steps.tail_release import LIVE_TAIL, RESERVE, TailRelease
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.seeding_settings import (
    COMPACTED_SETTINGS,
    HEAD_SETTINGS,
    NEEDED_FOR_GAPS,
    NO_RETENTION,
    ROLL_AT_ONCE,
    trimmable,
)
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, differing, has_policy
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import PartitionInfo
from clusterlink_engine.wire.records.batch import TornBatchError
from clusterlink_engine.wire.records.record import FILLER_KEY

log = logging.getLogger(__name__)

# Interval at which a condition is checked.
_POLL_SECONDS = 0.1

# Interval at which the fillers in the gaps of a compacted topic are looked for.
_LOOK_SECONDS = 1.0
_POLLS_PER_LOOK = round(_LOOK_SECONDS / _POLL_SECONDS)

# Shortest time for which the cleaner may make no progress after the copy has reached the tail. It runs every 15 s by default. A
# large topic waits for as long as giving up would cost: its copy again, and markers at this rate.
_CLEANER_SECONDS = 90.0
_MARKERS_PER_SECOND = 10_000

_CLEANER_IS_LATE = (
    "seeding: the brokers have not removed all fillers yet. They do when their log cleaner runs, and may need a new record "
    "at the source for that. If they stay, the topic is copied again without fillers"
)

# A broker applies a setting shortly after it shows the new value.
_SETTING_SECONDS = 1.0

# Time limit until all brokers know a changed setting. They usually need milliseconds.
_KNOWN_SECONDS = 10.0

# A broker writes log starts to disk for the first time 30 seconds after its start, however short the interval is.
_FIRST_CHECKPOINT_SECONDS = 32.0


async def hasten_deletion(admin: TopicAdmin, mirror: MirrorTopic, present: Mapping[str, str]) -> None:
    """Give a new topic the settings with which brokers delete the files of its head, as far as the cluster allows.

    Raises:
        KafkaError: The cluster does not respond.
    """
    try:
        await admin.alter_what_is_allowed(mirror.name, differing(HEAD_SETTINGS, present), FirstCopy(mirror))
    except BrokerRefusedError as error:
        if is_retriable(error):
            raise
        log.warning("seeding of %s: %s", mirror.name, error)


class Seeding:
    """Seeding of one mirror topic.

    Attributes:
        waits_for: Sentence for operators about the reason why fillers are not removed yet. None
            while seeding makes progress.
        is_overdue: Whether the fillers have stayed for so long that another copy would be faster.
    """

    def __init__(
        self, name: str, cluster: Cluster, admin: TopicAdmin, state: StateStore, processes: EngineProcesses
    ) -> None:
        """Configure the seeding.

        Args:
            name: Name of a mirror topic in phase SEEDING.
            cluster: Destination cluster.
            admin: Topic administration of the destination cluster.
            state: State store.
            processes: Engine processes that mirror the partitions.
        """
        self.waits_for: str | None = None
        self.is_overdue = False
        self._name = name
        self._trouble = Trouble(5.0, topic=name, activity="seeding")
        self._last = state.mirrors[name]
        self._cluster = cluster
        self._admin = admin
        self._state = state
        self._processes = processes
        self._releases: defaultdict[int, TailRelease] = defaultdict(TailRelease)  # By partition.
        self._allows_keyless = False  # Whether the topic currently accepts records without keys.
        self._leaders: Mapping[int, PartitionInfo] = {}  # Of the partitions with a head, when they were last seen.
        self._on_disk_at = 0.0  # Time at which their log starts are on disk, on the clock of the event loop.

    async def run(self) -> None:
        """Return when all fillers are removed permanently. Errors are retried."""
        clock = asyncio.get_running_loop().time
        began_at = clock()
        if self._mirror.seed.has_head:
            await self._remove_heads()
        await self._copy_bulk()
        fillers = self._fillers()
        if fillers:
            await self._alter(ROLL_AT_ONCE)
            before, progress_at = dict.fromkeys(fillers, False), clock()
            timeout = max(_CLEANER_SECONDS, progress_at - began_at + _bulk_size(self._mirror) / _MARKERS_PER_SECOND)
            while remaining := await self._remaining(fillers, before):
                await self._allow_keyless(self._is_keyless_rejected())
                await self._release_portions(remaining)
                # `before` itself means that a replica could not be checked, which says nothing about its cleaner.
                if remaining is before or remaining != before or not self._waits_for_cleaner(remaining, clock()):
                    before, progress_at = remaining, clock()
                self.is_overdue = clock() - progress_at > timeout
                self.waits_for = _CLEANER_IS_LATE if clock() - progress_at > _CLEANER_SECONDS / 3 else None
                await asyncio.sleep(_LOOK_SECONDS)
        self.waits_for, self.is_overdue = None, False

    async def end(self, settings: Mapping[str, str]) -> None:
        """Apply the settings of a mirror topic, and wait until all its brokers use them.

        Raises:
            KafkaError: The cluster rejects the request, or does not respond.
        """
        changed = HEAD_SETTINGS.keys() | NEEDED_FOR_GAPS.keys()
        defaults = dict.fromkeys(changed - settings.keys() - {CLEANUP_POLICY, *NO_RETENTION})
        # Topic config sync reports the settings that the cluster rejects or ignores.
        refused = await self._admin.alter_what_is_allowed(self._name, {**defaults, **settings}, FirstCopy(self._mirror))
        restored = {name: settings[name] for name in changed & settings.keys() - refused.keys()}
        await self._wait_until_known(restored, may_be_ignored=True)

    # Heads.

    async def _remove_heads(self) -> None:
        """Wait until a crash of a broker cannot restore the fillers of any head, then start copying."""
        await self._wait_until(self._has_heads)
        backoff = Delays(0.5, 4.0)
        while not await self._are_heads_gone():
            await backoff.wait()
        seed = self._mirror.seed
        settings = COMPACTED_SETTINGS if seed.seed_until else {**NO_RETENTION, **trimmable(seed.seeded_settings)}
        await self._retry(lambda: self._alter_and_wait(settings))
        await self._retry(lambda: self._state.change(self._state.mirrors, self._name, _without_head))

    def _has_heads(self) -> bool:
        """Return whether the head of each partition is written, except for failed partitions."""
        statuses = self._working()
        return statuses is not None and all(map(_has_head, statuses.values()))

    async def _are_heads_gone(self) -> bool:
        """Return whether no replica has files of a head any more, or all have written the new log start to disk."""
        name, heads = self._name, self._mirror.origin.first_offsets.keys()
        try:
            metadata = await self._cluster.metadata([name])
            leaders = {index: metadata.topics[name].partitions[index] for index in heads}
            # A broker that is down gets the new log start when it comes back, before it can become a leader.
            replicas = {replica for each in leaders.values() for replica in each.replicas} & metadata.brokers.keys()
            if not await self._have_files(replicas):
                return True
            return await self._is_start_on_disk(leaders, replicas)
        except (KafkaError, KeyError) as error:
            log.warning("seeding of %s: %s", name, error)
            self._trouble.failed(error)
            self._leaders = {}  # A broker may have crashed.
            return False

    async def _have_files(self, replicas: Collection[int]) -> bool:
        """Return whether a replica may have files of a head. The engine may have no permission to find that out."""
        for replica in replicas:
            sizes = await log_sizes(self._cluster, replica, self._name, self._mirror.origin.first_offsets.keys())
            if sizes is None or any(sizes.values()):
                return True
        return False

    async def _is_start_on_disk(self, leaders: Mapping[int, PartitionInfo], replicas: Collection[int]) -> bool:
        """Return whether the heads have been deleted for so long that each replica has stored its log start."""
        clock = asyncio.get_running_loop().time
        # A leader that comes back after a crash has a new epoch, and may have the fillers again.
        if leaders != self._leaders or not self._has_heads():
            intervals = [await log_start_interval(self._cluster, replica) for replica in replicas]
            self._leaders, self._on_disk_at = leaders, clock() + max(_FIRST_CHECKPOINT_SECONDS, *intervals)
        return clock() > self._on_disk_at

    # Gaps of a compacted topic.

    async def _copy_bulk(self) -> None:
        """Wait until all partitions stand at their limits. Those without fillers follow the source until the others do."""
        granted: dict[int, int] = {}
        for turn in count():
            statuses = self._working() or {}
            if self._is_copied() and all(
                each.write_limit >= granted.get(index, -1) for index, each in statuses.items()
            ):
                return
            if self._is_keyless_rejected():
                await self._allow_keyless(True)
            if turn % _POLLS_PER_LOOK == 0:
                if any(each.bulk_until and not _is_at_limit(each) for each in statuses.values()):
                    granted |= {
                        index: each.source_last_stable for index, each in statuses.items() if not each.bulk_until
                    }
                self._processes.limit_writes({(self._name, index): end for index, end in granted.items()})
            await asyncio.sleep(_POLL_SECONDS)

    def _is_keyless_rejected(self) -> bool:
        """Return whether a record without a key was rejected. The source may have some from before it was compacted."""
        return any(
            status.write_error == Code.INVALID_RECORD for status in self._processes.statuses(self._name).values()
        )

    async def _allow_keyless(self, allowed: bool) -> None:
        """Make the topic accept records without keys. It is not cleaned during that time."""
        if allowed != self._allows_keyless:
            await self._alter({CLEANUP_POLICY: "delete" if allowed else COMPACTED_SETTINGS[CLEANUP_POLICY]})
            self._allows_keyless = allowed

    def _is_copied(self) -> bool:
        """Return whether each partition is copied up to its limit, if it has one."""
        statuses = self._working()
        return statuses is not None and all(_has_head(status) and _is_at_limit(status) for status in statuses.values())

    def _waits_for_cleaner(self, partitions: Collection[int], now: float) -> bool:
        """Return whether partitions are copied, apart from the portions that wait for the cleaner."""
        statuses, planned = self._working() or {}, self._mirror.seed.seed_until
        due = {index: planned.get(index, 0) + LIVE_TAIL - RESERVE for index in partitions}
        return all(
            index in statuses and (statuses[index].log_end >= end or self._releases[index].waits(now))
            for index, end in due.items()
        )

    def _fillers(self) -> dict[int, tuple[int, int]]:
        """Return the offsets at which each partition may have fillers: the last filler if it is known, else all offsets."""
        fillers: dict[int, tuple[int, int]] = {}
        for index, status in (self._working() or {}).items():
            if not status.bulk_until:
                continue
            if status.last_filler >= 0:
                fillers[index] = (status.last_filler, status.last_filler + 1)
            elif status.began_at > status.log_start:
                fillers[index] = (status.log_start, status.bulk_until)  # Written before a restart or a pause.
        return fillers

    async def _release_portions(self, remaining: Mapping[int, bool]) -> None:
        """Let partitions write their next portion, which may close a segment. `remaining` is what `_remaining` returned."""
        statuses = self._processes.statuses(self._name)
        waiting = {index: status for index, status in statuses.items() if index in remaining and status.waits_at >= 0}
        portions, clock = {}, asyncio.get_running_loop().time
        for index, timestamp in (await self._last_timestamps(waiting)).items():
            behind = waiting[index].source_last_stable - waiting[index].log_end
            release = self._releases[index]
            if release.is_due(has_horizon=remaining[index], behind=behind, now=clock(), timestamp=timestamp):
                portions[self._name, index] = waiting[index].waits_at
        self._processes.limit_writes(portions)

    async def _last_timestamps(self, statuses: Mapping[int, PartitionStatus]) -> dict[int, int]:
        """Return the newest timestamp in the last batch of the partitions that can be read."""
        name, found = self._name, {}
        by_leader: defaultdict[int, list[single_batches.LogOffset]] = defaultdict(list)
        try:
            partitions = (await self._cluster.metadata([name])).topics[name].partitions
            for index, status in statuses.items():
                at = single_batches.LogOffset(name, self._mirror.topic_id, index, status.log_end - 1)
                by_leader[partitions[index].leader].append(at)
            for leader, offsets in by_leader.items():
                found.update(await single_batches.batches_at(self._cluster, leader, offsets))
        except (KafkaError, KeyError) as error:
            log.warning("seeding of %s: %s", name, error)
        return {
            index: last.max_timestamp if last else -1 for (_, index), last in found.items() if not isinstance(last, int)
        }

    async def _remaining(self, fillers: Mapping[int, tuple[int, int]], before: dict[int, bool]) -> dict[int, bool]:
        """Return the partitions of which a replica still has fillers. If a replica cannot be checked, return `before`.

        The value is whether the log cleaners have given the fillers a delete horizon.
        """
        name, topic_id = self._name, self._mirror.topic_id
        remaining: dict[int, bool] = {}
        starts = {index: status.log_start for index, status in self._processes.statuses(name).items()}
        try:
            topic = (await self._cluster.metadata([name])).topics[name]
            for index, (first, end) in fillers.items():
                # The mirror follows the deletions of its source, which can take the fillers with them.
                at = single_batches.LogOffset(name, topic_id, index, max(first, starts.get(index, 0)))
                for replica in topic.partitions[index].replicas:
                    found = await single_batches.find_key(self._cluster, replica, at, end, FILLER_KEY)
                    if found is not None:
                        has_horizon = bool(found.attributes & DELETE_HORIZON_BIT)
                        remaining[index] = remaining.get(index, True) and has_horizon
        except (KafkaError, TornBatchError) as error:
            log.warning("seeding of %s: %s", name, error)
            self._trouble.failed(error)
            return before
        return remaining

    # Common functions.

    @property
    def _mirror(self) -> MirrorTopic:
        """The stored mirror topic. If it was deleted in the meantime, its last record."""
        self._last = self._state.mirrors.get(self._name, self._last)
        return self._last

    def _working(self) -> dict[int, PartitionStatus] | None:
        """Return the status of all partitions that have not failed. None while a partition is not mirrored."""
        mirror = self._mirror
        failures, statuses = self._state.failures(mirror), self._processes.statuses(self._name)
        working = {index: status for index, status in statuses.items() if not status.has_failed}
        missing = set(range(mirror.partition_count)) - failures.keys() - statuses.keys()
        return working if statuses and not missing else None

    @staticmethod
    async def _wait_until(condition: Callable[[], bool]) -> None:
        while not condition():  # noqa: ASYNC110 - the condition depends on partitions of several processes
            await asyncio.sleep(_POLL_SECONDS)

    async def _alter(self, settings: Mapping[str, str]) -> None:
        await self._retry(lambda: self._admin.alter(self._name, settings, FirstCopy(self._mirror)))
        await asyncio.sleep(_SETTING_SECONDS)

    async def _alter_and_wait(self, settings: Mapping[str, str]) -> None:
        """Apply settings. The cluster may reject those that the topic has anyway.

        It may also reject unlimited retention, unless that would delete keys which a compacted source keeps.
        """
        refused = await self._admin.alter_what_is_allowed(self._name, settings, FirstCopy(self._mirror))
        may_expire = has_policy(self._mirror.seed.seeded_settings, "delete")
        needed = {name: settings[name] for name in refused if not (may_expire and name in NO_RETENTION)}
        if needed:
            for name in differing(needed, (await self._admin.settings([self._name]))[self._name]):
                raise refused[name]
        await self._wait_until_known({name: value for name, value in settings.items() if name not in refused})

    async def _wait_until_known(self, settings: Mapping[str, str], *, may_be_ignored: bool = False) -> None:
        """Wait until each broker with a replica uses these settings.

        With `may_be_ignored`, a default of the cluster is accepted too, because it is not a value of the seeding.

        Raises:
            ClusterTimeoutError: A broker does not use them. Another client may have changed them.
        """
        if not settings:
            return
        backoff = Delays(_POLL_SECONDS, 1.0)
        try:
            async with asyncio.timeout(_KNOWN_SECONDS):
                while not await self._is_known(settings, may_be_ignored=may_be_ignored):
                    await backoff.wait()
        except TimeoutError:
            message = f'Some brokers do not use the new settings of the topic "{self._name}" yet; the engine retries.'
            raise ClusterTimeoutError(message, side=self._cluster.side) from None
        await asyncio.sleep(_SETTING_SECONDS)

    async def _is_known(self, settings: Mapping[str, str], *, may_be_ignored: bool) -> bool:
        """Return whether each available broker with a replica knows these settings of the topic."""
        try:
            metadata = await self._cluster.metadata([self._name])
            partitions = metadata.topics[self._name].partitions.values()
            replicas = {replica for partition in partitions for replica in partition.replicas}
            # Also check the broker that responds to general requests (-1). If it still returned an old value, that would
            # look like a change of another client.
            for node in (-1, *replicas & metadata.brokers.keys()):
                for result in await described(self._cluster, node, TOPIC, [self._name], settings.keys()):
                    found = {entry.name: entry.value for entry in result.configs if entry.value is not None}
                    own = {entry.name for entry in result.configs if entry.config_source == OWN}
                    wrong = differing(settings, found).keys()
                    if result.error_code or (wrong & own if may_be_ignored else wrong):
                        return False
        except (KafkaError, KeyError) as error:
            log.warning("seeding of %s: %s", self._name, error)
            return False
        return True

    async def _retry(self, change: Callable[[], Awaitable[object]]) -> None:
        """Change the topic or its record, and retry until that succeeds."""
        backoff = Backoff(0.2, 5.0, topic=self._name, activity="seeding")
        while True:
            try:
                await change()
            except ClusterlinkError as error:
                log.warning("seeding of %s: %s", self._name, error)
                self.waits_for = f"seeding: {error}"
                await backoff.wait()
            else:
                self.waits_for = None
                return


def _bulk_size(mirror: MirrorTopic) -> int:
    """Return the number of offsets whose gaps get fillers."""
    return sum(end - mirror.origin.first_offsets.get(index, 0) for index, end in mirror.seed.seed_until.items())


def _without_head(mirror: MirrorTopic) -> MirrorTopic:
    return mirror.changed(seed=mirror.seed.model_copy(update={"has_head": False}))


def _has_head(status: PartitionStatus) -> bool:
    return status.is_copying and not status.is_seeding


def _is_at_limit(status: PartitionStatus) -> bool:
    if status.write_limit < 0:
        return True
    if status.write_limit < status.bulk_until:
        return False  # Its process does not know yet that the head is deleted.
    return status.log_end >= status.write_limit or status.waits_at >= 0
