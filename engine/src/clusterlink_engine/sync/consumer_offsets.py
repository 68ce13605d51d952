"""Consumer offset sync: copies the offsets and settings of consumer groups to the cluster of the mirror topics.

The offsets of each coordinator at the source take their own path: `source_offsets` reads them, `output_gate` waits
until the mirror topics have what the groups had written by then, and `offset_writer` commits them. A run leaves out
the parts on which an earlier run still works. So a coordinator that does not respond delays only its own groups.
"""

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from clusterlink_engine.admin.consumer_groups import SHARE, list_groups
from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.base.errors import KafkaError, StateUnavailableError
from clusterlink_engine.base.printable import command_line, some_of
from clusterlink_engine.model.filters import remote_prefixes
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.sync.frozen_offsets import FrozenOffsets
from clusterlink_engine.sync.group_settings import GroupSettingsSync
from clusterlink_engine.sync.moving_groups import MovingGroups, OtherSite
from clusterlink_engine.sync.offset_ages import OffsetAges
from clusterlink_engine.sync.offset_renewal import OffsetRenewal
from clusterlink_engine.sync.offset_writer import Mirrors, OffsetWriter
from clusterlink_engine.sync.output_gate import OutputGate, OutputLostError, OutputWait
from clusterlink_engine.sync.returned_offsets import Offered, ReturnedOffsets
from clusterlink_engine.sync.source_offsets import SourceOffsets, SourceOffsetSnapshot, group_prefix
from clusterlink_engine.sync.task import (
    NOTHING_SELECTED,
    OFFSETS_WAIT,
    OUTPUT_LEFT_BEHIND,
    MirrorSyncTask,
    TaskError,
    task_error,
)
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

# Time for which one run waits for mirror topics. Then it reports the wait, and the next run continues it.
_WAIT_SECONDS = 30.0

_UPKEEP_SECONDS = 1.0
_UPKEEP_RETRY_SECONDS = 10.0

Part = Callable[[], Awaitable[list[TaskError]]]
"""Part of a run. It returns its errors."""


@dataclass(frozen=True, slots=True)
class _Reading:
    """What a run has read of one coordinator at the source, until it is committed.

    Attributes:
        link: Link at that time.
        mirrors: Mirror topics for which it was read.
        snapshot: Offsets of the groups.
        moving: Those groups that move between two sites.
        other: What the other site has of them.
        offered: What it offers for them.
        wait: What has to arrive first.
        has_moved: Whether it has any offset that is not known to be safe to copy.
    """

    link: Link
    mirrors: Sequence[MirrorTopic]
    snapshot: SourceOffsetSnapshot
    moving: Collection[str]
    other: OtherSite | None
    offered: Offered | None
    wait: OutputWait
    has_moved: bool

    def applies_to(self, link: Link, mirrors: Sequence[MirrorTopic]) -> bool:
        """Return whether it selects the same groups as a link, and all its topics are still synchronized."""
        ids = {mirror.name: mirror.topic_id for mirror in mirrors}
        is_same = all(ids.get(each.name) == each.topic_id for each in self.mirrors)
        return is_same and link.consumer_offset_sync == self.link.consumer_offset_sync


class ConsumerOffsetSyncTask(MirrorSyncTask):
    """Consumer offset sync of one link in one direction.

    Attributes:
        ages: Age of the copied offsets, on the clock of the event loop.
    """

    name = "ConsumerOffsetSync"
    overlap_seconds = 1.0

    def __init__(
        self,
        source: Cluster,
        destination: Cluster,
        link: Callable[[], Link],
        mirrors: Mirrors,
        may_write: Callable[[], Awaitable[bool]],
    ) -> None:
        """Configure the task.

        Args:
            source: Cluster from which offsets are read.
            destination: Cluster on which offsets are committed.
            link: Returns the current link.
            mirrors: Mirror topics of the direction.
            may_write: Returns whether this process is still the leader. Called directly before each request that writes.
        """
        super().__init__(link)
        self.ages = OffsetAges()
        self._side = source.side
        self._mirrors = mirrors
        self._source = SourceOffsets(source)
        self._gate = OutputGate(source, mirrors.copying, mirrors.logs)
        self._writer = OffsetWriter(destination, link, mirrors, self.ages, may_write)
        self._settings = GroupSettingsSync(source, destination, may_write)
        self._destination = destination
        self._moving = MovingGroups(self._source, destination, link, mirrors, self._writer, self.ages, may_write)
        self._returned = ReturnedOffsets(source, destination, mirrors.is_mirror, may_write)
        self._frozen = FrozenOffsets(destination, link, mirrors, may_write)
        self._renewal = OffsetRenewal(destination, mirrors, self._writer, self.is_gone, may_write)
        self._waiting: dict[int, _Reading] = {}  # By coordinator at the source.
        self._has_passed = False  # Whether offsets have passed a mirror topic that holds none.
        # Parts that are running, and the errors of each part when it last ended. A key begins with the coordinator at
        # the source, or with None.
        self._running: set[tuple[Hashable, ...]] = set()
        self._results: dict[tuple[Hashable, ...], list[TaskError]] = {}
        # By coordinator at the source: its selected groups, and their mirror topics by their names on the destination.
        self._selected: dict[int, Collection[str]] = {}
        self._topics: dict[int, dict[str, set[str]]] = {}
        self._surveyed: set[str] = set()  # Mirror topics of which a run has seen all groups.

    @property
    def is_enabled(self) -> bool:
        """Whether the link has enabled consumer offset sync."""
        return self._link().consumer_offset_sync.enable

    @property
    def interval_ms(self) -> int:
        """Interval between two runs in milliseconds."""
        return self._link().consumer_offset_sync.interval_ms

    @property
    def _has_two_sites(self) -> bool:
        return any(entry.remote_prefix for entry in self._link().consumer_offset_sync.group_filters)

    def is_idle(self, group: str, topic: str) -> bool:
        """Return whether one of the last runs has seen that a group does not work on the source of a mirror topic."""
        if not self._mirrors.is_synced(topic) or not self.ages.is_idle(group, topic):
            return False
        return (self.age(group, [topic]) or 0.0) <= 2 * self.interval_ms / 1000 + self.overlap_seconds

    def is_gone(self, group: str, topic: str) -> bool:
        """Return whether a group is known to have no offsets on the source of a mirror topic, or is not selected."""
        return topic in self._surveyed and not self.ages.knows(group, topic)

    def may_skip(self, group: str, topics: Collection[str]) -> bool:
        """Return whether a group may skip records of some mirror topics, or their results, after a failover."""
        return self._is_ahead(group, topics) or self.ages.skipped(group, topics) > 0

    def _is_ahead(self, group: str, topics: Collection[str]) -> bool:
        records = (self._mirrors.group(topic, group) for topic in topics)
        return any(record.is_ahead for record in records if record is not None)

    def age(self, group: str | None = None, topics: Collection[str] | None = None) -> float | None:
        """Return the age in seconds of the oldest copied offset of a group, or of all groups. None if it is unknown."""
        true_at = self.ages.true_at(group, self._mirrors.following() if topics is None else topics)
        return None if true_at is None else asyncio.get_running_loop().time() - true_at

    @property
    def _stuck_seconds(self) -> float:
        return super()._stuck_seconds + _WAIT_SECONDS

    def _success_time(self) -> float:
        return time.time() - (self.age(topics={mirror.name for mirror in self._mirrors.all()}) or 0.0)

    def turn(self, node: int) -> asyncio.Lock:
        """See `OffsetWriter.turn`."""
        return self._writer.turn(node)

    async def settle(self) -> None:
        """Wait until all commits that were sent are finished. A topic may then stop being a mirror topic.

        Raises:
            KafkaError: The other active site cannot be told that a drill begins.
        """
        await self._writer.settle()
        if self._has_two_sites:
            self._moving.has_drill |= self._frozen.is_in_drill
            await self._frozen.freeze()

    async def adopt(self, groups: Collection[str], mirrors: Sequence[MirrorTopic]) -> None:
        """Take groups back from a switchover. Otherwise the offsets that it has left would count as their own.

        Raises:
            ClusterlinkError: See `OffsetWriter.adopt`.
        """
        if groups and mirrors:
            await self._writer.adopt(groups, mirrors)

    # Periodic runs.

    async def run(self) -> None:
        """Run the task periodically, and do the work that needs no source also while the link is paused."""
        await both(super().run(), self._keep_up())

    async def _keep_up(self) -> None:
        while True:
            await asyncio.sleep(_UPKEEP_SECONDS)
            try:
                await self.upkeep()
            except (KafkaError, StateUnavailableError) as error:
                log.info("cannot maintain the offsets of link %s: %s", self._link().name, error)
                await asyncio.sleep(_UPKEEP_RETRY_SECONDS)

    async def upkeep(self) -> None:
        """Do the work that is due, and that needs no source. It raises KafkaError and StateUnavailableError."""
        if self._has_passed and self._gate.holds_all(self._mirrors.outputs()):
            self._has_passed = False
            self.run_now()  # Previews name the groups until a run has checked them again.
        if self._has_two_sites:
            await self._frozen.tend()
        if self.is_enabled:
            await self._renewal.renew_if_due()

    async def work(self) -> list[TaskError] | None:
        """Synchronize the groups on all mirror topics."""
        mirrors = self._mirrors.all()
        if not mirrors and not self._has_two_sites:
            self._results.clear()
            self._waiting.clear()
            self._surveyed.intersection_update(self._mirrors.following())
            self.ages.keep(self._mirrors.following(), None, ())
            return []
        nodes: list[int] = []
        is_in_drill = self._has_two_sites and self._frozen.is_in_drill
        self._moving.has_drill |= is_in_drill

        async def find_brokers() -> list[TaskError]:
            nodes.extend(await self._source.coordinators())
            return []

        if not await self._once((None, "brokers"), find_brokers):
            return None
        if nodes:
            self._results = {key: errors for key, errors in self._results.items() if key[0] is None or key[0] in nodes}
            self._selected = {node: groups for node, groups in self._selected.items() if node in nodes}
            self._waiting = {node: reading for node, reading in self._waiting.items() if node in nodes}
            self._topics = {node: topics for node, topics in self._topics.items() if node in nodes}
            if not any(await all_of([self._copy(node, mirrors) for node in nodes])):
                return None
            await self._once((None, "local groups"), partial(self._sync_local_groups, nodes, mirrors))
            await self._once((None, "rest"), partial(self._finish, nodes, mirrors))
            if self._moving.has_drill and not (is_in_drill or self._waiting or self._running):
                self._moving.has_drill = self._frozen.is_in_drill  # This run has seen the last test commits.
        errors = dict.fromkeys(error for errors in (*self._results.values(), self._frozen.errors) for error in errors)
        return list(errors) if self._is_active else []

    async def _once(self, key: tuple[Hashable, ...], part: Part) -> bool:
        """Run a part and keep its errors, unless an earlier run still works on it. Return whether it ran."""
        if key in self._running:
            return False
        self._running.add(key)
        try:
            self._results[key] = await _errors_of(part)
        finally:
            self._running.discard(key)
        return True

    async def _copy(self, node: int, mirrors: Sequence[MirrorTopic]) -> bool:
        """Copy the groups of one coordinator. Return False if an earlier run still does."""
        link = self._link()
        parts: dict[tuple[Hashable, ...], Part] = {}

        async def prepare() -> list[TaskError]:
            self._topics.pop(node, None)
            snapshot = await self._source.read(node, link, mirrors, is_last=False)
            self._selected[node] = snapshot.types.keys()
            self._topics[node] = {name: {topic for topic, _ in offsets} for name, offsets in snapshot.offsets.items()}
            parts[node, "settings"] = partial(self._settings.sync, snapshot.types, group_prefix(link))
            parts[node, "skipped"] = partial(self._count_skipped, snapshot, mirrors)
            reading, unread = self._waiting.get(node), list[TaskError]()
            if reading is None or not reading.applies_to(link, mirrors):
                reading, unread = await self._reading_of(snapshot, link, mirrors)
            else:
                self._note_seen(snapshot)
            if held := await self._await_output(node, reading):
                parts[node, "renewed"] = partial(self._renew, snapshot)
                return [*snapshot.errors, *unread, held]
            if reading.snapshot is not snapshot:
                self.run_now()  # The newer offsets follow at once.
            if reading.offered is not None:
                parts[node, "returned"] = partial(self._take, reading.offered)
            writes, errors = await self._writes(
                reading.snapshot, reading.other, reading.moving, reading.mirrors, is_ahead=reading.wait.is_ahead
            )
            parts.update(((node, *key), part) for key, part in writes.items())
            return [*errors, *unread]

        if not await self._once((node,), prepare):
            return False
        for key in [key for key in self._results if key[0] == node and key != (node,) and key not in parts]:
            del self._results[key]
        await all_of([self._once(key, part) for key, part in parts.items()])
        return True

    async def _reading_of(
        self, snapshot: SourceOffsetSnapshot, link: Link, mirrors: Sequence[MirrorTopic]
    ) -> tuple[_Reading, list[TaskError]]:
        """Complete a snapshot with what else has to be read before the wait for its output."""
        moving = self._moving_among(snapshot)
        other, offered, unread = await self._read_other_site(moving, snapshot, mirrors)
        has_moved = self._note_seen(snapshot)
        has_moved |= offered is not None and offered.has_offers
        has_moved |= other is not None and _has_moved(snapshot, other)
        wait = OutputWait(self._mirrors.outputs() if has_moved else ())
        return _Reading(link, mirrors, snapshot, moving, other, offered, wait, has_moved), unread

    def _note_seen(self, snapshot: SourceOffsetSnapshot) -> bool:
        """Note the offsets of a snapshot, and return whether any of them is not known to be safe to copy."""
        has_moved = False
        for name, offsets in snapshot.offsets.items():
            is_copied = self.ages.seen(name, offsets, snapshot.read_at, has_members=name in snapshot.working)
            has_moved = has_moved or not is_copied or self._is_ahead(name, {topic for topic, _ in offsets})
        return has_moved

    async def _take(self, offered: Offered) -> list[TaskError]:
        async with self._frozen.lock:
            return await self._returned.take(offered)

    async def _renew(self, snapshot: SourceOffsetSnapshot) -> list[TaskError]:
        """Keep the groups of a snapshot from being without valid offsets while theirs wait."""
        groups = snapshot.offsets.keys() - snapshot.shared - self._moving_among(snapshot).keys()
        await self._renewal.renew({name: snapshot.offsets[name].keys() for name in groups})
        return []

    async def _read_other_site(
        self, moving: Mapping[str, str], snapshot: SourceOffsetSnapshot, mirrors: Sequence[MirrorTopic]
    ) -> tuple[OtherSite | None, Offered | None, list[TaskError]]:
        """Read what the groups that move between two sites need. Its failure must not stop the other groups."""
        if not moving:
            return None, None, []
        try:
            other = await self._moving.read(moving, snapshot.working, mirrors)
            return other, await self._returned.read(moving, snapshot.working), []
        except KafkaError as error:  # Their notes can be at any broker.
            return None, None, [task_error(error)]

    def _moving_among(self, snapshot: SourceOffsetSnapshot) -> dict[str, str]:
        """Return the groups of a snapshot that move between two sites, with their `remote_prefix`."""
        groups = [name for name, kind in snapshot.types.items() if kind != SHARE]
        return remote_prefixes(self._link().consumer_offset_sync.group_filters, groups)

    async def _writes(
        self,
        snapshot: SourceOffsetSnapshot,
        other: OtherSite | None,
        moving: Collection[str],
        mirrors: Sequence[MirrorTopic],
        *,
        is_ahead: bool = False,
        is_last: bool = False,
    ) -> tuple[dict[tuple[Hashable, ...], Part], list[TaskError]]:
        """Return the parts that commit the offsets of a snapshot at each coordinator, and the errors so far.

        `other` has the offsets of the groups that are `moving` between two sites.
        """
        by_node, refused = await self._writer.coordinators(snapshot.offsets.keys() - moving)
        errors = [*snapshot.errors, *refused]
        parts: dict[tuple[Hashable, ...], Part] = {
            (node,): partial(self._writer.write, node, names, snapshot, mirrors, is_ahead=is_ahead, is_last=is_last)
            for node, names in by_node.items()
        }
        if other is not None:
            by_node, refused = await self._writer.coordinators(other.snapshot.offsets)
            errors += [*other.snapshot.errors, *refused]
            for node, names in by_node.items():
                parts[node, "moving"] = partial(
                    self._moving.sync, node, names, other, is_ahead=is_ahead, is_last=is_last
                )
        return parts, errors

    async def _sync_local_groups(self, nodes: Collection[int], mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        """Offer the offsets of the groups that move between two sites, and that the other site does not have."""
        if not self._has_two_sites or not self._selected.keys() >= set(nodes):
            return []
        brokers = (await self._destination.metadata([])).brokers
        listed = [
            name for some in await all_of(list_groups(self._destination, node) for node in brokers) for name in some
        ]
        at_source = {name for groups in self._selected.values() for name in groups}
        local = remote_prefixes(self._link().consumer_offset_sync.group_filters, set(listed) - at_source)
        self._moving.keep({*local, *at_source})
        other = await self._moving.read(local, (), mirrors) if local else None
        if other is not None:  # A group that has offsets there by now has to wait for its output, in the next run.
            other.snapshot.offsets = {name: offsets for name, offsets in other.snapshot.offsets.items() if not offsets}
        parts, errors = await self._writes(SourceOffsetSnapshot(0.0), other, local, mirrors)
        return [*errors, *await _errors_of_all(list(parts.values()))]

    async def _await_output(self, node: int, reading: _Reading) -> TaskError | None:
        """Wait for some time until the offsets of a reading may be copied. Return why they may not."""
        self._waiting.pop(node, None)
        if not reading.has_moved:
            return None
        try:
            await self._gate.advance(reading.wait, min(self.interval_ms / 1000, _WAIT_SECONDS))
            if not reading.wait.behind:
                # Terraform and scripts fail over the topics of an application one by one.
                await self._gate.require_complete(self._mirrors.failed_over())
        except OutputLostError as lost:
            return _left_behind(str(lost), reading.link.name)
        if not reading.wait.behind:
            self._has_passed |= reading.wait.is_ahead
            return None
        self._waiting[node] = reading
        names = some_of([mirror.name for mirror in reading.wait.behind])
        text = f"Newer offsets are copied when these mirror topics have what the groups may have written: {names}."
        return TaskError(OFFSETS_WAIT, text)

    async def _count_skipped(self, snapshot: SourceOffsetSnapshot, mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        """Note which groups are below the start of a mirror topic, while its source still has these records."""
        used = {topic for offsets in snapshot.offsets.values() for topic, _ in offsets}
        starts = {(topic, index): log[0] for topic in used for index, log in self._mirrors.logs(topic).items()}
        below = {
            name: {key: value.offset for key, value in offsets.items() if value.offset < starts.get(key, 0)}
            for name, offsets in snapshot.offsets.items()
        }
        sources = {mirror.name: mirror.source_topic for mirror in mirrors}
        wanted = {(sources[topic], index) for offsets in below.values() for topic, index in offsets}
        there = await self._source.log_starts(wanted) if wanted else {}
        if there.keys() != wanted:
            return []  # The last result stays, because a source that is failing must not change it.
        for name, offsets in below.items():
            skipped = Counter({topic: 0 for topic, _ in snapshot.offsets[name]})
            for (topic, index), offset in offsets.items():
                first = max(offset, there[sources[topic], index])
                skipped[topic] += max(starts[topic, index] - first, 0)
            for topic, records in skipped.items():
                self.ages.skips(name, topic, records)
        return []

    def _has_failed(self, node: int) -> bool:
        """Return whether the last run may have missed groups of a coordinator."""
        return any(error.code not in (OFFSETS_WAIT, OUTPUT_LEFT_BEHIND) for error in self._results.get((node,), ()))

    async def _finish(self, nodes: Collection[int], mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        """Do what needs the groups of all coordinators."""
        names = {mirror.name for mirror in mirrors}
        selected = {name for groups in self._selected.values() for name in groups}
        errors = await self._source.unlisted(self._link(), selected)
        is_complete = self._topics.keys() >= set(nodes) and not errors and not any(map(self._has_failed, nodes))
        present = {name: topics for groups in self._topics.values() for name, topics in groups.items()}
        following = self._mirrors.following()
        self.ages.keep(following, present if is_complete else None, names)
        self._surveyed = self._surveyed.union(names if is_complete else ()).intersection(following)
        if is_complete and not selected and not self._link().consumer_offset_sync.selects_all:
            text = f"No consumer group of the {self._side} cluster matches the group filters."
            errors.append(TaskError(NOTHING_SELECTED, text, is_retriable=False))
        await self._writer.forget_unused(names)
        return errors

    # Last run before a promote or reverse.

    async def sync(self, mirrors: Sequence[MirrorTopic]) -> list[TaskError]:
        """Synchronize the groups on mirror topics that have all records of their sources.

        Returns:
            One error for each group and reason. A retry helps only if `is_retriable` is set.

        Raises:
            KafkaError: The source does not respond.
        """
        link, selected = self._link(), set[str]()
        prefix, is_ahead = group_prefix(link), not self._gate.holds_all(self._mirrors.outputs())

        async def copy(node: int) -> list[TaskError]:
            snapshot = await self._source.read(node, link, mirrors, is_last=True)
            selected.update(snapshot.types)
            if not snapshot.offsets:
                return snapshot.errors
            moving = self._moving_among(snapshot).keys() & snapshot.offsets.keys()
            other = await self._moving.read(moving, snapshot.working, mirrors) if moving else None
            writes, errors = await self._writes(snapshot, other, moving, mirrors, is_ahead=is_ahead, is_last=True)
            readers = {name: kind for name, kind in snapshot.types.items() if prefix + name in snapshot.offsets}
            settings = partial(self._settings.sync, readers, prefix, at_once=True)
            return [*errors, *await _errors_of_all([*writes.values(), settings])]

        errors = await _errors_of_all([partial(copy, node) for node in await self._source.coordinators()])
        return [*errors, *await self._source.unlisted(link, selected)]


def _left_behind(topic: str, link: str) -> TaskError:
    text = (
        f'Newer offsets are not copied, because "{topic}" was failed over without records that the groups may have '
        f"written. They follow when these are replayed or dropped: `{command_line('replay', [link])}`. If the groups "
        f"move too, fail over the other topics: `{command_line('failover', [link])}`."
    )
    return TaskError(OUTPUT_LEFT_BEHIND, text, is_retriable=False)


def _has_moved(snapshot: SourceOffsetSnapshot, other: OtherSite) -> bool:
    """Return whether a group has committed between both readings."""
    return any(offsets != snapshot.offsets.get(name, {}) for name, offsets in other.snapshot.offsets.items())


async def _errors_of(part: Part) -> list[TaskError]:
    try:
        return await part()
    except (KafkaError, StateUnavailableError) as error:
        return [task_error(error)]


async def _errors_of_all(parts: Sequence[Part]) -> list[TaskError]:
    return [error for errors in await all_of([_errors_of(part) for part in parts]) for error in errors]
