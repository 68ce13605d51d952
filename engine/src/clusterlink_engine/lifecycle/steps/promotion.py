"""Stop mirroring a topic by promote, failover or reverse: the steps of the phases PROMOTING, SEALING and RELEASING.

1. Promote and reverse wait until the mirror has all records of its source. Failover does not wait. A
   reverse also blocks the producers of the source, so that both topics are equal at the end.
2. The engine stops fetching and seals each partition. The seal is a marker in a new epoch that takes
   one more offset. From then on, the broker rejects late batches of an earlier owner.
3. The topic gets its own values of the settings that mirroring had overridden.
4. After this is stored, the write guard is removed, and other clients can write to the topic. No process
   may look at the partitions from then on, because it would take their records for foreign writes.
"""

import logging
from collections.abc import Mapping

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.topics import read_offsets
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import BrokerRefusedError, KafkaError, NotLeadingError, is_retriable
from clusterlink_engine.lifecycle.steps.late_seals import FILLERS_REMAIN
from clusterlink_engine.lifecycle.steps.reversal import Reversal
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.lifecycle.steps.wait_timers import WaitTimers
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model.resources import MirrorTopic, Phase
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.topic_settings import FORCED, own_settings
from clusterlink_engine.printable import counted, some_of
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.sync.task import task_error
from clusterlink_engine.wire.error_codes import name_of

log = logging.getLogger(__name__)

# Time limit for sealing all partitions. If a broker dies, another replica becomes the leader sooner.
_SEAL_SECONDS = 15.0

# Time after which the ends of the partitions that are sealed already are stored. Usually all are by then.
_SLOW_SEAL_SECONDS = 1.0

# Time limit until each partition is assigned to an engine process. After a crash of the engine, its
# session must end first.
_OWNER_SECONDS = 60.0

# Time for which a promote repeats the syncs of settings and offsets that a cluster rejects.
_SYNC_SECONDS = 10.0

_BLOCKING = "producers at the source are being blocked"

# Maximum number of errors of one kind that a warning quotes.
_MAX_QUOTED = 5

# A reverse blocks producers when the mirror lags by at most this number of offsets. While they write,
# the mirror may never have all records.
_BLOCK_OFFSETS = 10_000


class Promotion:
    """Steps of mirror topics in the phases PROMOTING, SEALING and RELEASING."""

    def __init__(
        self,
        state: StateStore,
        local_worker: LocalWorker,
        coordinator: Coordinator,
        guard: WriteGuard,
        reversal: Reversal,
    ) -> None:
        self._state = state
        self._local_worker = local_worker
        self._coordinator = coordinator
        self._guard = guard
        self._reversal = reversal
        self._timers = WaitTimers()
        # Errors of the last syncs before a promote, by mirror topic.
        self._refusals: dict[str, dict[MirrorWarning, str]] = {}

    # Phase PROMOTING: wait for all records.

    async def catch_up(self, mirror: MirrorTopic) -> str:
        """Start to seal the mirror topic if it has all records of its source. Otherwise return what is missing.

        Raises:
            KafkaError: A cluster does not respond, or rejects a request.
        """
        if self._state.failures(mirror):
            # A failed partition will never have all records. The state shows why, and a failover is still possible.
            await store_step(self._state, mirror, mirror.resumed())
            log.warning(
                "the promote or reverse of mirror topic %s was cancelled, because a partition has failed", mirror.name
            )
            return ""
        before = await self._source_ends(mirror)
        obstacle = await self._obstacle(mirror, before)
        if obstacle:
            await self._reversal.release_overdue_block(mirror)
            return obstacle
        refusals = self._refusals.pop(mirror.name, {})
        await store_step(self._state, mirror, {"phase": Phase.SEALING, "end_offsets": before}, warnings=refusals)
        return ""

    async def _obstacle(self, mirror: MirrorTopic, before: Mapping[int, int]) -> str:
        """Return what a mirror topic waits for. Empty if it has all records of its source, and no more can arrive.

        Args:
            mirror: Stored record of the mirror topic.
            before: Log ends of its source.
        """
        is_reverse = mirror.stop is not None and mirror.stop.is_reverse
        statuses, is_paused = self._coordinator.statuses(mirror.name), self._state.links[mirror.link].paused
        missing, count = (
            ("the link is paused", 0) if is_paused else missing_offsets(mirror.partition_count, statuses, before)
        )
        if missing and not (is_reverse and 0 < count <= _BLOCK_OFFSETS):
            return missing
        refusals, may_pass = await self._last_syncs(mirror)
        self._refusals[mirror.name] = refusals
        if not refusals:
            self._timers.reset(mirror.name, "syncs")
        elif may_pass and not self._timers.has_expired(mirror.name, "syncs", _SYNC_SECONDS):
            return next(iter(refusals.values()))
        if is_reverse and not await self._reversal.block_producers(mirror):
            return missing or _BLOCKING
        if missing:
            return missing
        if is_reverse and (unfinished := await self._reversal.open_transactions(mirror)):
            return unfinished
        # Records may have arrived during the syncs.
        after = await self._source_ends(mirror)
        is_quiet = not is_reverse or self._reversal.is_quiet(mirror, after)
        if after != before:
            return "producers are still writing to the source"
        return "" if is_quiet else _BLOCKING

    async def _last_syncs(self, mirror: MirrorTopic) -> tuple[dict[MirrorWarning, str], bool]:
        """Synchronize the settings of the topic and the offsets of consumer groups for the last time.

        Returns:
            The errors as one text for each kind, and whether a retry may help.
        """
        flow = self._local_worker.flow(mirror)
        refusals: dict[MirrorWarning, str] = {}
        may_pass = False
        for task, kind in (
            (flow.config_sync, MirrorWarning.SETTINGS_REFUSED),
            (flow.offset_sync, MirrorWarning.OFFSETS_REFUSED),
        ):
            if task.is_enabled:
                try:
                    errors = await task.sync_last(mirror)
                except KafkaError as error:
                    errors = [task_error(error)]
                may_pass = may_pass or any(error.is_retriable for error in errors)
                if errors:
                    refusals[kind] = " ".join(error.message for error in errors[:_MAX_QUOTED])
        return refusals, may_pass

    async def _source_ends(self, mirror: MirrorTopic) -> dict[int, int]:
        cluster = self._local_worker.flow(mirror).source.cluster
        topic = (await cluster.metadata([mirror.source_topic])).topics.get(mirror.source_topic)
        if topic is None or topic.error or topic.topic_id != mirror.source_topic_id:
            raise NotLeadingError(f'The source topic "{mirror.source_topic}" does not exist any more.')
        return await read_offsets(cluster, topic, logs.log_ends)

    # Phase SEALING: end the mirroring.

    async def seal(self, mirror: MirrorTopic) -> str:
        """Wait until the partitions are sealed, and give the topic its own settings.

        A partition that cannot be sealed does not delay the others, and is sealed later. Settings that
        the cluster rejects are stored as a warning.

        Raises:
            KafkaError: The cluster of the mirror does not respond.
        """
        is_reverse = mirror.stop is not None and mirror.stop.is_reverse
        # If the cluster refuses to remove the write guard, the guard also rejects late batches of the engine. So no seal is
        # necessary.
        is_guarded = not is_reverse and self._guard.is_stuck(mirror.name)
        unsealed = [] if is_guarded else self._unsealed(mirror)
        if unsealed:
            is_owned = self._coordinator.statuses(mirror.name).keys() >= set(unsealed)
            what, seconds = ("seals", _SEAL_SECONDS) if is_owned else ("owners", _OWNER_SECONDS)
            if not self._timers.has_expired(mirror.name, what, seconds):
                if self._timers.has_expired(mirror.name, "ends", _SLOW_SEAL_SECONDS):
                    await self._store_ends(mirror)
                return "the partitions are being sealed"
            if is_reverse:
                return f"{len(unsealed)} partitions reject writes; a failover would not wait for them"
        await self._local_worker.flow(mirror).config_sync.settle()
        warnings = await self._restore_settings(mirror)
        if mirror.seeded_settings and mirror.seed_until:
            warnings[MirrorWarning.FILLERS_MAY_REMAIN] = FILLERS_REMAIN
        await self._local_worker.flow(mirror).offset_sync.settle()
        ends = await self._ends(mirror)
        self._timers.reset(mirror.name, "seals", "owners", "ends", "syncs")
        sealed = {"phase": Phase.RELEASING, "end_offsets": ends, "unsealed": tuple(unsealed), "seeded_settings": {}}
        await store_step(self._state, mirror, sealed, warnings=warnings)
        return ""

    # Phase RELEASING: make the topic a normal topic, or reverse it.

    async def release(self, mirror: MirrorTopic) -> str:
        """Wait until no process looks at the topic and the write guard is removed. Then the topic is STOPPED or reversed.

        Raises:
            KafkaError: The direction cannot be reversed now, because a cluster does not respond.
        """
        await self._coordinator.wait_until_stopped(mirror.name)
        is_reverse = mirror.stop is not None and mirror.stop.is_reverse
        # After a reverse, producers must be able to write to this topic. So a reverse waits until the guard is removed.
        obstacle = self._guard.lifting(mirror.name, give_up=not is_reverse)
        if obstacle:
            return obstacle
        if is_reverse:
            await self._reversal.switch_direction(mirror)
            return ""
        await store_step(self._state, mirror, {"phase": Phase.STOPPED})
        log.info("mirror topic %s is a normal topic now (%s)", mirror.name, mirror.stop)
        if obstacle := self._guard.obstacle(mirror):
            log.warning("producers cannot write to the topic %s: %s", mirror.name, obstacle)
        return ""

    def _unsealed(self, mirror: MirrorTopic) -> list[int]:
        """Return the partitions that still need a seal. Failed ones do not."""
        statuses, failures = self._coordinator.statuses(mirror.name), self._state.failures(mirror)
        return [
            index
            for index in range(mirror.partition_count)
            if index not in failures and (index not in statuses or not statuses[index].is_sealed)
        ]

    async def _restore_settings(self, mirror: MirrorTopic) -> dict[MirrorWarning, str]:
        """Give the topic its own settings. Return a warning if the cluster rejects some of them.

        A mirror topic that was being seeded also gets the synchronized settings as of its creation.
        """
        try:
            refusals = await self._change_settings(mirror)
        except BrokerRefusedError as error:
            if is_retriable(error):
                raise
            refusals = dict.fromkeys(mirror.desired, error)
        if not refusals:
            return {}
        reasons = " ".join(dict.fromkeys(map(str, refusals.values())))
        text = (
            f"The cluster rejected the topic's own values of these settings: {', '.join(sorted(refusals))}. {reasons}"
        )
        return {MirrorWarning.SETTINGS_REFUSED: text}

    async def _change_settings(self, mirror: MirrorTopic) -> dict[str, BrokerRefusedError]:
        admin = self._local_worker.flow(mirror).destination.admin
        present, explicit = await admin.settings_and_own(mirror.name)
        following = {name: value for name, value in mirror.seeded_settings.items() if name not in FORCED}
        wanted = own_settings({**following, **mirror.desired}, present)
        changes = {name: value for name, value in wanted.items() if explicit.get(name) != value}
        return await admin.alter_what_is_allowed(mirror.name, changes)

    async def _store_ends(self, mirror: MirrorTopic) -> None:
        """Store the ends of the partitions that are sealed, while others are not.

        If a process dies now, the next one seals its partitions again, and their logs do not show where the first
        seal is.
        """
        sealed = {index for index, status in self._coordinator.statuses(mirror.name).items() if status.is_sealed}
        if sealed - mirror.end_offsets.keys():
            ends = {index: end for index, end in self._known_ends(mirror).items() if index in sealed}
            await store_step(self._state, mirror, {"end_offsets": {**ends, **mirror.end_offsets}})

    def _known_ends(self, mirror: MirrorTopic) -> dict[int, int]:
        statuses = self._coordinator.statuses(mirror.name)
        read = {index: status.log_end - status.is_sealed for index, status in statuses.items() if status.log_end >= 0}
        return {**read, **mirror.end_offsets}

    async def _ends(self, mirror: MirrorTopic) -> dict[int, int]:
        """Return the end of the records that came from the source, by partition. Unknown ones are omitted."""
        ends = self._known_ends(mirror)
        if len(ends) == mirror.partition_count:
            return ends
        topics = self._local_worker.flow(mirror).destination.topics
        topic = await topics.find(mirror.name)
        # The log ends of unsealed partitions are read later.
        return {**(await topics.reachable_log_ends(topic) if topic is not None else {}), **ends}


def missing_offsets(
    partition_count: int, statuses: Mapping[int, PartitionStatus], source_ends: Mapping[int, int]
) -> tuple[str, int]:
    """Return a sentence about the offsets that a mirror topic lacks, and their number.

    The sentence is empty if it has all. The number is 0 as long as it is unknown.

    Args:
        partition_count: Number of partitions of the mirror topic.
        statuses: Status of each partition that a process has reported.
        source_ends: Log end of each partition of the source.
    """
    if len(source_ends) != partition_count:
        return "the mirror topic is getting the new partitions of its source", 0
    # How much of these is missing is not known yet.
    unread = [index for index in source_ends if index not in statuses or not statuses[index].is_copying]
    leaderless = [index for index in unread if index in statuses and not statuses[index].has_sink]
    if leaderless:
        partitions = some_of(sorted(leaderless), 1)
        return f"the cluster of the mirror topic has no available leader for partition {partitions}", 0
    rejected = {
        index: statuses[index].write_error for index in unread if index in statuses and statuses[index].write_error
    }
    if rejected:
        partitions = some_of(sorted(rejected), 1)
        why = name_of(rejected[min(rejected)])
        return f"the cluster of the mirror topic rejects the next batch of partition {partitions}: {why}", 0
    if unread:
        return f"the log end of {counted(len(unread), 'partition')} of the mirror topic is being read", 0
    lags = {index: end - statuses[index].log_end for index, end in source_ends.items()}
    behind = [index for index, lag in lags.items() if lag > 0]
    if not behind:
        return "", 0
    held = [index for index in behind if statuses[index].is_held]
    why = f", {len(held)} of which wait for an open transaction" if held else ""
    count = sum(lags[index] for index in behind)
    verb = "is" if count == 1 else "are"
    return f"{counted(count, 'offset')} {verb} missing in {counted(len(behind), 'partition')}{why}", count
