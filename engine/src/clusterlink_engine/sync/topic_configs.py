"""Topic config sync: copies the settings of source topics to their mirror topics."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_engine.admin.destruction import OwnerChose
from clusterlink_engine.admin.topic_admin import LastSettings, Settings, TopicAdmin
from clusterlink_engine.errors import BrokerRefusedError
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.seeding_settings import NO_RETENTION
from clusterlink_engine.model.setting_damage import damage_of
from clusterlink_engine.model.setting_limits import MAX_BYTES, TIERED, TUNING, is_harmless, is_tiered, tiering
from clusterlink_engine.model.topic_settings import (
    ALLOWING,
    BLOCK,
    CLEANUP_POLICY,
    FORCED,
    allows,
    differing,
    has_policy,
    is_mirror,
    mirror_settings,
    raised_to_legal,
    retention_of,
)
from clusterlink_engine.sync.contested import Contested
from clusterlink_engine.sync.task import (
    LEFT_ALONE,
    MISCONFIGURATION_ERROR,
    NO_EFFECT,
    POLICY_VIOLATION_ERROR,
    VALUE_ADJUSTED,
    MirrorSyncTask,
    TaskError,
    task_error,
)
from clusterlink_engine.wire.error_codes import Code, settings_behind

log = logging.getLogger(__name__)

# Delay before a rejected or ignored setting is tried again, because the policy of the destination may have
# changed. It is longer if no record depends on the setting.
_REFUSED_SECONDS = 30.0
_HARMLESS_SECONDS = 600.0

# Error codes that mean a limit of the cluster, and not a fault.
_LIMITS = (Code.POLICY_VIOLATION, Code.INVALID_CONFIG)

# If a source topic is compacted for a shorter time than this, it was a mistake, and its mirror
# keeps all records.
_COMPACTED_SECONDS = 10.0

# Brokers learn of a changed setting with a delay, so a value that was read within this time is read
# again.
_KNOWN_SECONDS = 2.0

_IN_SYNC = "min.insync.replicas"


class Writing(NamedTuple):
    """Progress of writing one partition of a mirror topic.

    Attributes:
        log_end: Log end offset of the mirror, or -1 if unknown.
        source_end: Log end offset of the source, or -1 if unknown.
        error: Kafka's error code if the next batch was rejected, otherwise 0.
    """

    log_end: int
    source_end: int
    error: int


@dataclass(frozen=True, slots=True)
class MirrorAccess:
    """Access to the mirror topics of one direction, and to what the engine knows of them.

    Attributes:
        mirrors: Returns the mirror topics to synchronize now.
        following: Returns the current record of a mirror topic, or None if it does not follow its source any more.
        store: Stores the settings that a mirror topic gets when it becomes a normal topic, and its `remote_config`.
        warn: Stores why records may be missing on a mirror topic.
        writing: Returns the write progress of the partitions of a mirror topic, without failed
            partitions.
        replicas: Returns the current number of replicas of a mirror topic, or 0 if unknown.
        max_bytes: Returns the highest `max.message.bytes` that a mirror topic can get, or 0 if it cannot be changed.
    """

    mirrors: Callable[[], Sequence[MirrorTopic]]
    following: Callable[[str], MirrorTopic | None]
    store: Callable[[MirrorTopic, Mapping[str, str]], Awaitable[None]]
    warn: Callable[[MirrorTopic, str], Awaitable[None]]
    writing: Callable[[str], Mapping[int, Writing]]
    replicas: Callable[[str], Awaitable[int]]
    max_bytes: Callable[[str], Awaitable[int]]


class _Refused(NamedTuple):
    """Value that the destination rejected. It is tried again at `again_at`, on the clock of the event loop."""

    value: str
    error: BrokerRefusedError
    again_at: float
    is_harmless: bool


class _Concession(NamedTuple):
    """Temporary settings of a mirror topic, until its partitions reach these offsets. Others caused rejected batches."""

    settings: Mapping[str, str]
    until: Mapping[int, int]


_NOTHING = _Concession({}, {})


class _State(NamedTuple):
    """Everything on which the settings of a mirror topic depend, except for rejected batches and its current replicas."""

    mirror: MirrorTopic
    link: Link
    source: Settings
    present: Settings


@dataclass(slots=True)
class _Memory:
    """Memory about a mirror topic between two runs.

    Attributes:
        applied: Settings that were applied.
        ignored: Those of them that the topic has not shown since.
        ignored_until: Time before which an ignored setting is not applied again, on the event loop's clock.
        refused: Settings that the destination rejected.
        ceiling: Highest `max.message.bytes` that the destination allows, or 0 if it has rejected none.
        contested: Settings that another client keeps changing.
        concession: See `_Concession`.
        changed_at: Time of the last change by the engine, or of its first look at the topic, on the
            event loop's clock.
        compacted_at: Time at which the mirror becomes compacted like its source, or None if no
            change is pending.
        outdated: Previous values of the settings that the engine could not change in the last run.
        settled: State in the last run if there was nothing to do. Otherwise None.
    """

    applied: dict[str, str] = field(default_factory=dict)
    ignored: set[str] = field(default_factory=set)
    ignored_until: dict[str, float] = field(default_factory=dict)
    refused: dict[str, _Refused] = field(default_factory=dict)
    ceiling: int = 0
    contested: Contested = field(default_factory=Contested)
    concession: _Concession = _NOTHING
    changed_at: float = field(default_factory=lambda: asyncio.get_running_loop().time())
    compacted_at: float | None = None
    outdated: dict[str, str] = field(default_factory=dict)
    settled: _State | None = None


class TopicConfigSync(MirrorSyncTask):
    """Topic config sync of one link in one direction.

    Attributes:
        restored: Number of settings that another client had changed and the engine restored. Set by
            `sync`.
    """

    name = "TopicConfigsSync"

    def __init__(
        self, source: TopicAdmin, destination: TopicAdmin, link: Callable[[], Link], access: MirrorAccess
    ) -> None:
        """Set the administration of both clusters. `link` returns the current link."""
        super().__init__(link)
        self._source = source
        self._destination = destination
        self._access = access
        self._writing = asyncio.Lock()
        self._memories: defaultdict[str, _Memory] = defaultdict(_Memory)
        self._urgent: set[str] = set()
        self._whole_due_at = 0.0
        self._theirs: LastSettings = LastSettings()
        self._ours: LastSettings = LastSettings()
        self._mirror_sources: set[tuple[str, str]] = set()  # Names and ids.
        self.restored = 0

    def source_is_mirror(self, mirror: MirrorTopic) -> bool:
        """Return whether the source of a mirror topic was itself a mirror topic when its settings were last read."""
        return (mirror.source_topic, mirror.source_topic_id) in self._mirror_sources

    @property
    def is_enabled(self) -> bool:
        """Always true, because mirroring depends on some settings."""
        return True

    @property
    def interval_ms(self) -> int:
        """Interval between two runs in milliseconds."""
        return self._link().topic_config_sync.interval_ms

    def run_now(self) -> None:
        """Check all mirror topics now."""
        self._whole_due_at = 0.0
        super().run_now()

    def run_now_for(self, mirror: str) -> None:
        """Check one mirror topic now, because something has changed for it. The others wait for the next run."""
        self._urgent.add(mirror)
        super().run_now()

    async def work(self) -> list[TaskError]:
        """Synchronize the settings of all mirror topics that are due.

        When many mirror topics start one after another, each one is read once, and not all of them
        each time.
        """
        urgent, self._urgent = self._urgent, set()
        mirrors, now = self._access.mirrors(), asyncio.get_running_loop().time()
        if now < self._whole_due_at:
            some = [mirror for mirror in mirrors if mirror.name in urgent]
            # The errors of the other mirror topics have not changed.
            return [*self.errors, *(await self.sync(some) if some else [])]
        self._whole_due_at = now + self.interval_ms / 1000
        for gone in self._memories.keys() - {mirror.name for mirror in mirrors}:
            del self._memories[gone]
        return await self.sync(mirrors) if mirrors else []

    async def sync(self, mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        """Synchronize the settings of mirror topics now, and return the errors. An error does not stop the others.

        Raises:
            KafkaError: A cluster does not respond.
            StateUnavailableError: The state topic is not writable at the moment.
        """
        names = [mirror.source_topic for mirror in mirrors]
        described, not_theirs = await self._source.settings_and_own_of_each(names, self._theirs)
        theirs = {name: settings.effective for name, settings in described.items()}
        for mirror in mirrors:
            # If the mirror topic was reversed during the request, its former source is its own mirror now.
            if mirror.source_topic in described and self._access.following(mirror.name) is not None:
                source = mirror.source_topic, mirror.source_topic_id
                self._mirror_sources.discard(source)
                if is_mirror(described[mirror.source_topic].own):
                    self._mirror_sources.add(source)
        read_at = asyncio.get_running_loop().time()
        ours, not_ours = await self._destination.settings_of_each([mirror.name for mirror in mirrors], self._ours)
        mirrors = [mirror for mirror in mirrors if mirror.source_topic in theirs and mirror.name in ours]
        errors = [task_error(error) for error in [*not_theirs, *not_ours]]
        errors += [
            _not_tiered(mirror)
            for mirror in mirrors
            if tiering(theirs[mirror.source_topic], mirror.overrides) and not is_tiered(ours[mirror.name])
        ]
        mirrors = [
            mirror for mirror in mirrors if not self._is_settled(mirror, theirs[mirror.source_topic], ours[mirror.name])
        ]
        # A topic that was deleted by mistake is often re-created within seconds, with the default settings. After a
        # failover, its retention would delete the only copy of the old records.
        sources = theirs.keys() & await self._source.unchanged(
            {mirror.source_topic: mirror.source_topic_id for mirror in mirrors}
        )
        copies = ours.keys() & await self._destination.unchanged({mirror.name: mirror.topic_id for mirror in mirrors})
        for mirror in mirrors:
            if mirror.source_topic in sources and mirror.name in copies:
                async with self._writing:
                    # Read the record again. A source that did not respond can respond after a failover, and the settings that
                    # block the producers of a source are stored before they are applied there.
                    now = self._access.following(mirror.name)
                    try:
                        if now is not None:
                            settings = theirs[mirror.source_topic], ours[mirror.name]
                            errors += await self._adjust(now, *settings, read_at)
                    except BrokerRefusedError as error:
                        errors.append(task_error(error))
        return errors

    def _is_settled(self, mirror: MirrorTopic, source: Settings, present: Settings) -> bool:
        """Return whether nothing has changed since a run in which there was nothing to do for a mirror topic."""
        is_same = self._memories[mirror.name].settled == (mirror, self._link(), source, present)
        return is_same and not any(each.error for each in self._access.writing(mirror.name).values())

    async def settle(self) -> None:
        """Wait until a change that has begun is finished. A topic that has stopped following gets no further one."""
        async with self._writing:
            pass

    async def _adjust(
        self, mirror: MirrorTopic, source: Settings, present: Settings, read_at: float
    ) -> list[TaskError]:
        """Synchronize the settings of one mirror topic, and return the errors.

        The present settings were read at `read_at`, on the event loop's clock.
        """
        memory, state = self._memories[mirror.name], _State(mirror, self._link(), source, present)
        memory.settled = None
        # Settings that block producers do not belong to the source itself. Another engine may reverse it, too. If the
        # source is lost at that moment, they must not be the last known ones.
        blocked = {name for name, value in BLOCK.items() if source.get(name) == value}
        source = {
            **source,
            **{name: mirror.desired[name] for name in blocked & mirror.desired.keys()},
            **mirror.producer_block,
        }
        # If the engine could not change a value, the old value does not come from another client.
        own = mirror.desired | {
            name: value
            for name, value in memory.outdated.items()
            if name in mirror.desired and present.get(name) == value
        }
        damage = damage_of(mirror.name, own, present, source)
        if damage and read_at - memory.changed_at < _KNOWN_SECONDS:
            await asyncio.sleep(_KNOWN_SECONDS)
            present = (await self._destination.settings_of_each([mirror.name]))[0].get(mirror.name, present)
            state = state._replace(present=present)
            damage = damage_of(mirror.name, own, present, source)
        if damage:
            await self._access.warn(mirror, damage)
        wanted = self._wanted(mirror, source, present)
        needs_replicas = _IN_SYNC in differing(wanted, present)
        if needs_replicas:
            # An operator may just have changed it together with the number of replicas.
            replicas = await self._access.replicas(mirror.name) or mirror.replication_factor
            wanted = self._wanted(mirror.model_copy(update={"replication_factor": replicas}), source, present)
        if is_tiered(present):  # Only a new topic becomes tiered, because that cannot be undone without losing records.
            wanted |= tiering(source, mirror.overrides)
        if MAX_BYTES in wanted and memory.ceiling and whole_number(source.get(MAX_BYTES)) <= memory.ceiling:
            wanted[MAX_BYTES] = str(memory.ceiling)
        wanted |= self._wait_to_compact(memory, wanted, present)
        wanted |= self._concede(mirror.name, memory, wanted)
        memory.outdated = {name: present[name] for name in differing(wanted, present) if name in present}
        try:
            await self._apply(mirror, memory, wanted, source, present)
            memory.outdated = {name: value for name, value in memory.outdated.items() if name in memory.refused}
        finally:
            # Store them after the settings are applied. Otherwise `damage_of` would mistake a
            # change of the source for a change by another client.
            include = self._link().topic_config_sync.include
            desired = mirror.desired_from(source, include)
            remembering = mirror.with_source_retention(retention_of(source))
            if desired != mirror.desired or remembering != mirror:
                await self._access.store(remembering, desired)
        errors = list(self._errors(mirror, memory, wanted, source, present))
        is_temporary = needs_replicas or memory.compacted_at is not None or memory.concession is not _NOTHING
        if not (errors or damage or is_temporary or differing(wanted, present)):
            memory.settled = state
        return errors

    def _wanted(self, mirror: MirrorTopic, source: Settings, present: Settings) -> dict[str, str]:
        return mirror_settings(
            source,
            known=present,
            include=self._link().topic_config_sync.include,
            overrides=mirror.overrides,
            replication_factor=mirror.replication_factor,
            retention=mirror.own_retention,
        )

    @staticmethod
    def _wait_to_compact(memory: _Memory, wanted: Mapping[str, str], present: Mapping[str, str]) -> Mapping[str, str]:
        """Return the present `cleanup.policy` until the source has been compacted for a while."""
        is_settled = has_policy(present, "compact") or has_policy(memory.applied, "compact")
        if is_settled or not has_policy(wanted, "compact"):
            memory.compacted_at = None
            return {}
        now = asyncio.get_running_loop().time()
        if memory.compacted_at is None:
            memory.compacted_at = now + _COMPACTED_SECONDS
        return {CLEANUP_POLICY: present[CLEANUP_POLICY]} if now < memory.compacted_at else {}

    def _concede(self, name: str, memory: _Memory, wanted: Mapping[str, str]) -> Mapping[str, str]:
        """Return settings with which the destination accepts rejected batches, until all older records are copied.

        A source topic that became compacted may still have records without keys. If its
        `segment.bytes` was lowered, it may have larger batches. The source keeps them, but a topic
        with the new settings rejects them.
        """
        writing = self._access.writing(name)
        behind = {cause for each in writing.values() for cause in settings_behind(each.error)}
        refusing = {cause: ALLOWING[cause] for cause in behind if not allows(wanted, [cause])}
        if refusing:
            until = {index: each.source_end for index, each in writing.items()}
            memory.concession = _Concession({**memory.concession.settings, **refusing}, until)
            log.info("%s has the settings %s until its older records are copied", name, refusing)
        elif all(each.log_end >= memory.concession.until.get(index, 0) for index, each in writing.items()):
            memory.concession = _NOTHING
        return memory.concession.settings

    async def _apply(
        self,
        mirror: MirrorTopic,
        memory: _Memory,
        wanted: Mapping[str, str],
        source: Mapping[str, str],
        present: Mapping[str, str],
    ) -> None:
        now = asyncio.get_running_loop().time()
        changes = differing(wanted, present)
        drifted = sorted(name for name, value in changes.items() if memory.applied.get(name) == value)
        memory.ignored = (memory.ignored & set(drifted)) | (changes.keys() - drifted)
        for name in drifted:
            memory.contested.changed(name, now)
        for name in self._resting(memory, memory.ignored.intersection(drifted), now):
            del changes[name]
        drifted = [name for name in drifted if name not in memory.ignored]
        still_refused = {
            name: refused
            for name, refused in memory.refused.items()
            if changes.get(name) == refused.value and now < refused.again_at
        }
        changes = {name: value for name, value in changes.items() if name not in still_refused}
        memory.changed_at = now if changes else memory.changed_at
        reason = OwnerChose(mirror, source)
        refusals = await self._destination.alter_what_is_allowed(mirror.name, changes, reason) if changes else {}
        if refusals:
            wanted = {**wanted, **await self._substitute(mirror, memory, refusals, source, present)}
        memory.refused = still_refused
        for name, error in refusals.items():
            is_demanded = name in mirror.overrides or name in memory.concession.settings
            harmless = error.code in _LIMITS and not is_demanded and is_harmless(name, wanted[name], present)
            again_at = now + (_HARMLESS_SECONDS if harmless else _REFUSED_SECONDS)
            memory.refused[name] = _Refused(wanted[name], error, again_at, harmless)
        memory.applied = {name: value for name, value in wanted.items() if name not in memory.refused}
        if drifted:
            self.restored += len(drifted)
            log.warning("another client changed %s of %s, which follow %s", drifted, mirror.name, mirror.source_topic)
        if changes:
            log.info("settings of %s follow %s: %s", mirror.name, mirror.source_topic, changes)

    @staticmethod
    def _resting(memory: _Memory, ignored: Collection[str], now: float) -> set[str]:
        """Return the settings that the destination has ignored repeatedly, and that are not due for another attempt."""
        resting = {name: until for name, until in memory.ignored_until.items() if name in ignored and now < until}
        due = memory.contested.now(now).keys() & set(ignored) - resting.keys()
        memory.ignored_until = resting | {
            name: now + (_HARMLESS_SECONDS if name in TUNING else _REFUSED_SECONDS) for name in due
        }
        return set(resting)

    async def _substitute(
        self,
        mirror: MirrorTopic,
        memory: _Memory,
        refusals: dict[str, BrokerRefusedError],
        source: Settings,
        present: Settings,
    ) -> dict[str, str]:
        """Apply the next best values of rejected settings that mirroring needs.

        Returns:
            The values that are good enough. Their errors are removed from `refusals`.
        """
        others = {name: source[name] for name in refusals if name in FORCED and name in source}
        if mirror.own_retention:  # That of the source could delete the only copy of records.
            others = {name: value for name, value in others.items() if name not in NO_RETENTION}
        if MAX_BYTES in others:
            memory.ceiling = await self._access.max_bytes(mirror.name) or whole_number(present.get(MAX_BYTES))
            others[MAX_BYTES] = str(memory.ceiling)
        changes, reason = differing(others, present), OwnerChose(mirror, source)
        rejected = await self._destination.alter_what_is_allowed(mirror.name, changes, reason) if changes else {}
        # A concession means that the source has a larger batch than its present limit allows.
        is_usable = MAX_BYTES in others.keys() - rejected.keys() - memory.concession.settings.keys()
        if is_usable and whole_number(source[MAX_BYTES]) <= memory.ceiling:
            del refusals[MAX_BYTES]
            return {MAX_BYTES: others[MAX_BYTES]}
        return {}

    def _errors(
        self,
        mirror: MirrorTopic,
        memory: _Memory,
        wanted: Mapping[str, str],
        source: Mapping[str, str],
        present: Mapping[str, str],
    ) -> Iterator[TaskError]:
        """Yield the problems with the settings of a mirror topic."""
        for name, refused in memory.refused.items():
            if refused.is_harmless and is_harmless(name, refused.value, present):
                yield _left_alone(mirror, name, refused.value, "does not allow")
                continue
            code = POLICY_VIOLATION_ERROR if refused.error.code == Code.POLICY_VIOLATION else MISCONFIGURATION_ERROR
            text = f'Cannot set {name}={refused.value} on the mirror topic "{mirror.name}": {refused.error}'
            if name == MAX_BYTES and memory.ceiling:
                text = (
                    f'The cluster allows at most {name}={memory.ceiling} for the mirror topic "{mirror.name}", and its '
                    f"source has {source.get(name)}. Mirroring stops at a larger batch. Raise the cluster's limit, or "
                    "lower the setting at the source."
                )
            yield TaskError(code, text, ends_with_mirroring=name in FORCED)
        for name, value in raised_to_legal(source, present).items():
            if wanted.get(name) == value:
                text = (
                    f'The mirror topic "{mirror.name}" has {name}={value}, because its cluster does not allow the '
                    "source's "
                    f"value {source[name]}. Change it at the source, or remove {name} from the link's "
                    "topic_config_sync."
                )
                yield TaskError(VALUE_ADJUSTED, text, is_retriable=False, ends_with_mirroring=True)
        for name, times in memory.contested.now(asyncio.get_running_loop().time()).items():
            if name in memory.ignored and name in TUNING and name not in mirror.overrides:
                yield _left_alone(mirror, name, wanted.get(name, ""), "ignores")
                continue
            if name in memory.ignored:
                text = (
                    f'The cluster ignores {name}={wanted.get(name)} on the mirror topic "{mirror.name}": '
                    "IncrementalAlterConfigs has no effect, or another client undoes it at once."
                )
                yield TaskError(NO_EFFECT, text, ends_with_mirroring=True)
                continue
            text = (
                f'Another client keeps changing {name} of the mirror topic "{mirror.name}": {times} times so far. '
                f"The engine sets it to {wanted.get(name)} each time, but records may be lost in between. Exclude "
                "mirror topics from the tool that manages topics there."
            )
            yield TaskError(MISCONFIGURATION_ERROR, text, ends_with_mirroring=True)


def _left_alone(mirror: MirrorTopic, name: str, value: str, verb: str) -> TaskError:
    text = (
        f'The cluster {verb} {name}={value} on the mirror topic "{mirror.name}". No records are lost because of that.'
    )
    return TaskError(LEFT_ALONE, text, is_retriable=False)


def _not_tiered(mirror: MirrorTopic) -> TaskError:
    text = (
        f'The source of the mirror topic "{mirror.name}" uses tiered storage, but the mirror does not, so its brokers need '
        f"disks for all records. Set {TIERED} in the config of the mirror topic: true if the cluster allows it, or false "
        "to accept this."
    )
    return TaskError(LEFT_ALONE, text, is_retriable=False)
