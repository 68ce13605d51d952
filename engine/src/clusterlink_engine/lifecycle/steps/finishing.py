"""End the mirroring of a topic after a promote, failover or reverse: the steps of the phases FINISHING and RELEASING.

1. The engine stops fetching. Each partition waits for the responses to its writes. If one is in doubt, or an earlier
   owner may have left one, it waits for the grace period too. Nothing is written to fence a late batch, because a
   marker would make consumers skip records. See `lifecycle.status.late_records`.
2. The topic gets its own values of the settings that mirroring had overridden. In a drill, it also gets a mark.
3. After this is stored, the write guard is removed, and other clients can write to the topic. No process
   may look at the partitions from then on, because it would take their records for foreign writes.

A drill that becomes real passes RELEASING again. See `drill_ending`.

Each step gets one mirror topic, or a joint stop. A joint stop enters the next phase as a whole.
"""

import logging
from collections.abc import Collection, Sequence
from functools import partial

from clusterlink_engine.admin.destruction import OwnerChose
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.admin.topic_limits import HIDDEN_DEFAULTS
from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.base.errors import BrokerRefusedError, is_retriable
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.log_ends import copied_ends
from clusterlink_engine.lifecycle.steps.drill_ending import is_mark_applied, make_real
from clusterlink_engine.lifecycle.steps.drill_offsets import own_groups
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore
from clusterlink_engine.lifecycle.steps.leaderless_partitions import FILLERS_REMAIN
from clusterlink_engine.lifecycle.steps.reversal import Reversal
from clusterlink_engine.lifecycle.steps.side_change import note_side_change
from clusterlink_engine.lifecycle.steps.skipped_offsets import advance_ends
from clusterlink_engine.lifecycle.steps.storing import Change, store_steps
from clusterlink_engine.lifecycle.steps.wait_timers import WaitTimers
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model import failovers, transitions
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.owner_settings import only_repeating, unadapted
from clusterlink_engine.model.quotas import WRITE_QUOTA
from clusterlink_engine.model.seeding_settings import TEMPORARY
from clusterlink_engine.model.seeds import GapStage
from clusterlink_engine.model.setting_limits import is_harmless
from clusterlink_engine.model.states import MirrorError, MirrorWarning
from clusterlink_engine.model.topic_settings import (
    CLEANUP_POLICY,
    FORCED,
    RETENTION,
    drill_mark,
    longer_than_default,
    own_settings,
    synced_names,
)
from clusterlink_engine.wire.connection import MAX_THROTTLE_SECONDS
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

# Time limit for reaching the leaders of all partitions. If a broker dies, another replica becomes the leader sooner.
_LEADER_SECONDS = 15.0

# Time limit for the responses to the last writes. Their own time limits end earlier, also after a throttle time.
_RESPONSE_SECONDS = MAX_THROTTLE_SECONDS + 60.0

# Time limit for reading where the engine's batches end in failed partitions.
_READ_SECONDS = 1.0

# Time limit until each partition is assigned to an engine process. After a crash of the engine, its
# session must end first.
_OWNER_SECONDS = 60.0

# Time for which one attempt waits for the news that the partitions have finished.
_NEWS_SECONDS = 0.3


class Finishing:
    """Steps of mirror topics in the phases FINISHING and RELEASING."""

    def __init__(self, context: LeaderContext, guard: WriteGuard, reversal: Reversal) -> None:
        self._state, self._local_worker, self._processes = context
        self._context = context
        self._guard = guard
        self._reversal = reversal
        self._groups = GroupRestore(context)
        self._timers = WaitTimers()

    async def finish(self, mirrors: Sequence[MirrorTopic]) -> str | None:
        """Wait until the partitions have finished, and give the topics their own settings.

        A partition without a leader does not delay the others, and is finished later. Settings that
        the cluster rejects are stored as a warning.

        Raises:
            KafkaError: The cluster of the mirror does not respond.
        """
        await self._processes.wait_until(lambda: not any(map(self._unfinished, mirrors)), _NEWS_SECONDS)
        unfinished = {mirror.name: self._unfinished(mirror) for mirror in mirrors}
        obstacles = [self._obstacle(mirror, unfinished[mirror.name]) for mirror in mirrors]
        if any(obstacles):
            return next(filter(None, obstacles))
        flow = self._local_worker.flow(mirrors[0])
        await flow.config_sync.settle()
        changes = await all_of(self._end_mirroring(mirror, unfinished[mirror.name]) for mirror in mirrors)
        await flow.offset_sync.settle()
        if mirrors[0].is_in_drill:  # A drill has no joint stop.
            if not (unfinished[mirrors[0].name] or await is_mark_applied(flow.destination, mirrors[0].name)):
                return "the brokers are applying the mark of the drill"
            changes = [await self._with_own_groups(mirrors[0], changes[0])]
        await note_side_change(self._state, mirrors[0].link, flow)
        await store_steps(self._state, list(zip(mirrors, changes, strict=True)))
        for mirror in mirrors:
            self._timers.reset(mirror.name, "owners", "responses", "leaders")
        return None

    async def release(self, mirrors: Sequence[MirrorTopic]) -> str | None:
        """Wait until no process looks at the topics and the write guard is removed. Then they are STOPPED or reversed.

        Raises:
            KafkaError: The direction cannot be reversed now, because a cluster does not respond.
        """
        for mirror in mirrors:
            await self._processes.wait_until_stopped(mirror.name)
        is_reverse = mirrors[0].is_being_reversed
        # After a reverse, producers must be able to write to this topic. So a reverse waits until the guard is removed.
        obstacles = [self._guard.lifting(mirror.name, give_up=not is_reverse) for mirror in mirrors]
        if any(obstacles):
            return next(filter(None, obstacles))
        if is_reverse:
            await self._reversal.switch_direction(mirrors)
            return None
        for mirror in mirrors:
            if mirror.stopping.ends_drill and (obstacle := await make_real(self._context, self._groups, mirror)):
                return obstacle
        changes = await all_of(map(self._skip_offsets, mirrors))
        stopped = await store_steps(self._state, list(zip(mirrors, changes, strict=True)))
        for mirror in (self._state.mirrors[name] for name in sorted(stopped & self._state.mirrors.keys())):
            log.info("mirror topic %s is a normal topic now (%s)", mirror.name, mirror.stop)
            if obstacle := self._guard.obstacle(mirror):
                log.warning("producers cannot write to the topic %s: %s", mirror.name, obstacle)
        return None

    async def _with_own_groups(self, mirror: MirrorTopic, change: Change) -> Change:
        """Add to the result of a step which groups read a topic before its drill."""
        cluster = self._local_worker.flow(mirror).destination.cluster
        present = await committed_offsets(cluster, mirror.name, with_undecided=False)
        groups = {"groups_before_drill": own_groups(mirror, self._state.groups, present)}
        return lambda stored: change(stored.changed(stopping=stored.stopping.model_copy(update=groups)))

    async def _skip_offsets(self, mirror: MirrorTopic) -> Change:
        """Skip the offsets that the user of a failover has asked for, and return the last transition."""
        problem = None
        if (skip := mirror.stopping.options.skip_offsets) and not mirror.stopping.ends_drill:
            may_retry = not self._timers.has_expired(mirror.name, "skip", _LEADER_SECONDS)
            wanted = failovers.after_source(mirror, skip, {})
            problem = await advance_ends(self._context, mirror, wanted, may_retry=may_retry)
            self._timers.reset(mirror.name, "skip")
        return partial(transitions.released, warnings={MirrorWarning.OFFSETS_NOT_SKIPPED: problem} if problem else {})

    def _obstacle(self, mirror: MirrorTopic, unfinished: Sequence[int]) -> str | None:
        """Return what a mirror topic with these unfinished partitions waits for. None if it does not wait for them."""
        if not unfinished:
            return None
        statuses = self._processes.statuses(mirror.name)
        owned = [statuses[index] for index in unfinished if index in statuses]
        awaited = [status for status in owned if status.awaits_responses and status.has_sink]
        if awaited and not self._timers.has_expired(mirror.name, "responses", _RESPONSE_SECONDS):
            self._timers.reset(mirror.name, "leaders")  # The grace period begins only when a request is given up.
            is_throttled = any(status.quota == WRITE_QUOTA for status in awaited)
            return f"its last writes wait for {'a quota of the brokers' if is_throttled else 'their responses'}"
        grace = self._local_worker.flow(mirror).replication.grace_seconds
        is_owned = len(owned) == len(unfinished)
        what, seconds = ("leaders", _LEADER_SECONDS + grace) if is_owned else ("owners", _OWNER_SECONDS)
        if not self._timers.has_expired(mirror.name, what, seconds):
            return "the partitions are finishing their last writes"
        if mirror.is_being_reversed:
            return f"{len(unfinished)} partitions of {mirror.name} reject writes; a failover would not wait for them"
        return None

    async def _end_mirroring(self, mirror: MirrorTopic, unfinished: Sequence[int]) -> Change:
        warnings = await self._restore_settings(mirror)
        if mirror.seed.seed_until or mirror.seed.stage is GapStage.FOLLOWING:
            warnings[MirrorWarning.FILLERS_MAY_REMAIN] = FILLERS_REMAIN
        ends = await self._ends(mirror)
        return partial(transitions.finished, ends=ends, leaderless=tuple(unfinished), warnings=warnings)

    def _unfinished(self, mirror: MirrorTopic) -> list[int]:
        """Return the partitions that have not finished. Failed ones are left out."""
        if not mirror.is_being_reversed and self._guard.is_stuck(mirror.name):
            return []  # The guard cannot be removed, so it also rejects late batches of the engine.
        statuses, failures = self._processes.statuses(mirror.name), self._state.failures(mirror)
        return [
            index
            for index in range(mirror.partition_count)
            if index not in failures and (index not in statuses or not statuses[index].is_finished)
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

    async def _retention_of_source(self, mirror: MirrorTopic, unchosen: Collection[str]) -> dict[str, str]:
        """Return the retention settings that a failed-over topic gets in place of shorter defaults of the local cluster."""
        if not unchosen or mirror.stop is not Verb.FAILOVER or mirror.direction is Direction.LOCAL_TO_REMOTE:
            return {}
        defaults = await self._local_worker.flow(mirror).destination.topics.default_settings()
        return longer_than_default(unchosen, mirror.remote_config, defaults)

    async def _defaults(self, mirror: MirrorTopic) -> dict[str, str]:
        """Return the defaults of the cluster, as far as they are known. A failover does not spend time on them."""
        end, read = self._local_worker.flow(mirror).destination, {}
        if mirror.stop is not Verb.FAILOVER:
            of_topic, of_example = await both(end.admin.defaults(mirror.name), end.topics.default_settings())
            read = {**of_topic, **of_example}
        # If the brokers have got another default since, the topic would have followed it as a source.
        return read | {name: value for name, value in mirror.origin.former_settings.defaults.items() if value}

    async def _change_settings(self, mirror: MirrorTopic) -> dict[str, BrokerRefusedError]:
        end = self._local_worker.flow(mirror).destination
        (present, explicit), defaults = await both(end.admin.settings_and_own(mirror.name), self._defaults(mirror))
        chosen = _chosen(mirror)
        if mirror.stop is not Verb.FAILOVER and HIDDEN_DEFAULTS.intersection(explicit).difference(defaults, chosen):
            defaults = {**await end.topics.limits.hidden_defaults(mirror.name), **defaults}
        following = {name: value for name, value in mirror.seed.seeded_settings.items() if name not in FORCED}
        # `desired` is only renewed while the source responds, and the user may have changed the mirror topic since.
        latest = {name: value for name, value in mirror.overrides.items() if name in FORCED}
        wanted = own_settings({**following, **mirror.desired, **latest, **self._unadapted(mirror)}, present)
        if mirror.seed.seeded_settings:
            wanted = dict.fromkeys(TEMPORARY & explicit.keys()) | wanted
        kept = await self._retention_of_source(mirror, [name for name in RETENTION if wanted.get(name, "") is None])
        wanted |= dict.fromkeys(only_repeating({**explicit, **wanted}, defaults, chosen))
        if mirror.is_in_drill:
            wanted |= drill_mark(present)
        changes = {name: value for name, value in (wanted | kept).items() if explicit.get(name) != value}
        refusals = await end.admin.alter_what_is_allowed(mirror.name, changes, OwnerChose(mirror, kept, defaults))
        # A cluster also rejects a setting that cannot be edited if the topic has the wanted value already.
        after = {**present, **{name: value for name, value in changes.items() if value and name not in refusals}}
        return {
            name: error
            for name, error in refusals.items()
            if name == CLEANUP_POLICY or not is_harmless(name, changes.get(name) or "", after)
        }

    def _unadapted(self, mirror: MirrorTopic) -> dict[str, str]:
        """Return the owner's values of the synchronized settings that mirroring has adapted."""
        if (source := mirror.stopping.source_settings) is None:
            return {}
        synced = synced_names(self._state.links[mirror.link].topic_config_sync.include)
        values = unadapted(source, mirror.origin.former_settings, mirror.replication_factor)
        return {name: value for name, value in values.items() if name in synced}

    def _known_ends(self, mirror: MirrorTopic) -> dict[int, int]:
        statuses = self._processes.statuses(mirror.name)
        read = {index: status.log_end for index, status in statuses.items() if status.log_end >= 0}
        return {**read, **mirror.end_offsets}

    async def _ends(self, mirror: MirrorTopic) -> dict[int, int]:
        """Return the end of the records that came from the source, by partition. Unknown ones are omitted."""
        # A restore must not take the records above the exact ones for common ones.
        ends = self._known_ends(mirror) | self._state.exact_ends(mirror)
        for index, failure in self._state.failures(mirror).items():
            if failure.error is MirrorError.FOREIGN_WRITE and index in mirror.end_offsets:
                ends[index] = mirror.end_offsets[index]  # It was known before a new cursor met the foreign records.
        if len(ends) == mirror.partition_count:
            return ends
        flow = self._local_worker.flow(mirror)
        topic = await flow.destination.topics.find(mirror.name)
        if topic is None:
            return ends
        # The log ends of unfinished partitions are read later.
        read = await flow.destination.topics.reachable_log_ends(topic)
        failed = {index: read[index] for index in self._state.failures(mirror) if index in read and index not in ends}
        copied = await copied_ends(self._state, flow.destination.cluster, {mirror.name: failed}, _READ_SECONDS)
        return read | copied.get(mirror.name, {}) | ends


def _chosen(mirror: MirrorTopic) -> set[str]:
    """Return the settings that a user has set for a mirror topic, or for its source."""
    source = mirror.stopping.source_settings
    at_source = source.explicit if source is not None else ()
    declared = mirror.config.keys() if mirror.direction is Direction.REMOTE_TO_LOCAL else set()
    # Leave out the settings that this topic did not have, because the engine has set them on the other topic.
    return {*at_source, *mirror.overrides}.difference(mirror.origin.former_settings.defaults) | declared
