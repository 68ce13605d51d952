"""Topic config sync: copies the settings of source topics to their mirror topics."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_engine.admin.topic_admin import LastSettings, Settings, TopicAdmin, TopicSettings
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.owner_settings import SourceSettings
from clusterlink_engine.model.setting_damage import damage_of
from clusterlink_engine.model.setting_limits import MAX_BYTES, TIERED, is_tiered, tiering
from clusterlink_engine.model.states import SOURCE_IN_DRILL
from clusterlink_engine.model.topic_settings import (
    BLOCK,
    CLEANUP_POLICY,
    IN_SYNC,
    differing,
    has_drill_mark,
    has_policy,
    is_mirror,
    mirror_settings,
    retention_of,
)
from clusterlink_engine.sync.mirror_access import MirrorAccess
from clusterlink_engine.sync.setting_writer import SettingWriter
from clusterlink_engine.sync.task import (
    LEFT_ALONE,
    MirrorSyncTask,
    TaskError,
    task_error,
)
from clusterlink_engine.wire.error_codes import Code

# If a source topic is compacted for a shorter time than this, it was a mistake, and its mirror
# keeps all records.
_COMPACTED_SECONDS = 10.0

# Brokers learn of a changed setting with a delay, so a value that was read within this time is read
# again.
_KNOWN_SECONDS = 2.0

# Most seconds that each topic adds to the time between two slow runs.
_REST_PER_TOPIC = 0.01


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
        writer: Writer of its settings.
        compacted_at: Time at which the mirror becomes compacted like its source, or None if no
            change is pending.
        outdated: Previous values of the settings that the engine could not change in the last run.
        settled: State in the last run if there was nothing to do. Otherwise None.
        source: Settings of its source in the last run.
    """

    writer: SettingWriter
    compacted_at: float | None = None
    outdated: dict[str, str] = field(default_factory=dict)
    settled: _State | None = None
    source: TopicSettings | None = None


class TopicConfigSyncTask(MirrorSyncTask):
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
        self._memories: defaultdict[str, _Memory] = defaultdict(lambda: _Memory(SettingWriter(destination, access)))
        self._urgent: set[str] = set()
        self._whole_due_at = 0.0
        self._theirs: LastSettings = LastSettings()
        self._ours: LastSettings = LastSettings()
        self._mirror_sources: set[tuple[str, str]] = set()  # Names and ids.
        self.restored = 0

    def source_seen(self, mirror: MirrorTopic, settings: Mapping[str, str]) -> None:
        """Register the settings of the source of a mirror topic."""
        source = mirror.source_topic, mirror.source_topic_id
        self._mirror_sources.discard(source)
        if is_mirror(settings):
            self._mirror_sources.add(source)

    def source_is_mirror(self, mirror: MirrorTopic) -> bool:
        """Return whether the source of a mirror topic was itself a mirror topic when its settings were last read."""
        return (mirror.source_topic, mirror.source_topic_id) in self._mirror_sources

    def source_settings(self, mirror: MirrorTopic) -> SourceSettings | None:
        """Return what the last run has seen of the source of a mirror topic. None if this process has had no run."""
        seen = self._memories[mirror.name].source
        return SourceSettings.of(seen.effective, mirror.without_block(seen.own)) if seen else None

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
        errors = await self.sync(mirrors) if mirrors else []
        # While thousands of topics change, each response must be decoded again, and that must not use up the process.
        ended = asyncio.get_running_loop().time()
        self._whole_due_at = max(self._whole_due_at, now + min(5 * (ended - now), _REST_PER_TOPIC * len(mirrors)))
        return errors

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
                self.source_seen(mirror, described[mirror.source_topic].own)
                self._memories[mirror.name].source = described[mirror.source_topic]
        read_at = asyncio.get_running_loop().time()
        ours, not_ours = await self._destination.settings_of_each([mirror.name for mirror in mirrors], self._ours)
        mirrors = [mirror for mirror in mirrors if mirror.source_topic in theirs and mirror.name in ours]
        # A topic that is gone is a problem of its mirror topic, and not a second one of this task.
        errors = [
            task_error(error) for error in [*not_theirs, *not_ours] if error.code != Code.UNKNOWN_TOPIC_OR_PARTITION
        ]
        drilled = [mirror for mirror in mirrors if has_drill_mark(theirs[mirror.source_topic])]
        if drilled:  # A test may change their settings.
            errors += await self._stop_copying(drilled)
            mirrors = [mirror for mirror in mirrors if not has_drill_mark(theirs[mirror.source_topic])]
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

    async def _stop_copying(self, mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        """Store that the sources of mirror topics are in a drill. Return an error for each promote that has to wait."""
        following = [now for mirror in mirrors if (now := self._access.following(mirror.name)) is not None]
        active = [mirror for mirror in following if mirror.phase is Phase.ACTIVE]
        await all_of(self._access.store(mirror.changed(source_in_drill=True), mirror.desired) for mirror in active)
        return [
            TaskError(SOURCE_IN_DRILL, f'The source of the mirror topic "{mirror.name}" is in a drill.')
            for mirror in following
            if mirror.phase is not Phase.ACTIVE
        ]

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
        memory.settled, writer = None, memory.writer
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
        if damage and read_at - writer.changed_at < _KNOWN_SECONDS:
            await asyncio.sleep(_KNOWN_SECONDS)
            present = (await self._destination.settings_of_each([mirror.name]))[0].get(mirror.name, present)
            state = state._replace(present=present)
            damage = damage_of(mirror.name, own, present, source)
        if damage:
            await self._access.warn(mirror, damage)
        wanted = self._wanted(mirror, source, present)
        needs_replicas = IN_SYNC in differing(wanted, present)
        if needs_replicas:
            # An operator may just have changed it together with the number of replicas.
            replicas = await self._access.replicas(mirror.name) or mirror.replication_factor
            wanted = self._wanted(mirror.model_copy(update={"replication_factor": replicas}), source, present)
        if is_tiered(present):  # Only a new topic becomes tiered, because that cannot be undone without losing records.
            wanted |= tiering(source, mirror.overrides)
        if MAX_BYTES in wanted and writer.ceiling and whole_number(source.get(MAX_BYTES)) <= writer.ceiling:
            wanted[MAX_BYTES] = str(writer.ceiling)
        wanted |= self._wait_to_compact(memory, wanted, present)
        wanted |= writer.concede(mirror.name, wanted)
        memory.outdated = {name: present[name] for name in differing(wanted, present) if name in present}
        try:
            restored = await writer.apply(mirror, wanted, source, present)
            self.restored += restored
            memory.outdated = {name: value for name, value in memory.outdated.items() if name in writer.refused}
        finally:
            # Store them after the settings are applied. Otherwise `damage_of` would mistake a
            # change of the source for a change by another client.
            include = self._link().topic_config_sync.include
            desired = mirror.desired_from(source, include)
            remembering = mirror.with_source_retention(retention_of(source))
            if desired != mirror.desired or remembering != mirror:
                await self._access.store(remembering, desired)
        errors = list(writer.errors(mirror, wanted, source, present))
        is_temporary = needs_replicas or memory.compacted_at is not None or writer.is_conceding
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
        is_settled = has_policy(present, "compact") or has_policy(memory.writer.applied, "compact")
        if is_settled or not has_policy(wanted, "compact"):
            memory.compacted_at = None
            return {}
        now = asyncio.get_running_loop().time()
        if memory.compacted_at is None:
            memory.compacted_at = now + _COMPACTED_SECONDS
        return {CLEANUP_POLICY: present[CLEANUP_POLICY]} if now < memory.compacted_at else {}


def _not_tiered(mirror: MirrorTopic) -> TaskError:
    text = (
        f'The source of the mirror topic "{mirror.name}" uses tiered storage, but the mirror does not, so its brokers need '
        f"disks for all records. Set {TIERED} in the config of the mirror topic: true if the cluster allows it, or false "
        "to accept this."
    )
    return TaskError(LEFT_ALONE, text, is_retriable=False)
