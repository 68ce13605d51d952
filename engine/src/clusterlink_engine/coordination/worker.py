"""Local worker: the links and partitions that this process mirrors, kept in line with the state and its grants."""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from time import process_time

from clusterlink_engine.base.aio import Tasks, now_ms
from clusterlink_engine.base.errors import KafkaError, Side
from clusterlink_engine.coordination.assignment import first_shard, shard_of
from clusterlink_engine.coordination.messages import Command, Key, ShardGrant, Usage
from clusterlink_engine.coordination.mirror_ends import OwnEnds
from clusterlink_engine.coordination.partition_counts import PartitionCounts
from clusterlink_engine.coordination.shared_records import decoded
from clusterlink_engine.model.applications import has_connector_offsets
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, PartitionProgress, Phase
from clusterlink_engine.model.protection import is_synchronous
from clusterlink_engine.model.reach import Sights
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.topic_settings import is_chained
from clusterlink_engine.replication.connector_gate import ConnectorGate
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.drill_gate import DrillGate
from clusterlink_engine.replication.gap_strategy import GapStrategy
from clusterlink_engine.replication.lease import Lease, WriteGrant
from clusterlink_engine.replication.recent_batches import RecentBatches
from clusterlink_engine.replication.replicator import DRAIN_SECONDS
from clusterlink_engine.replication.status import PartitionStatus, status_of
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.runtime.link import LinkRuntime
from clusterlink_engine.schemas.task import SchemaSyncTask
from clusterlink_engine.state.view import View
from clusterlink_proto.operations.table import Verb

# Pause before a link starts again after an unexpected error, which will probably occur again.
_PAUSE_SECONDS = 10.0

# A source that has not responded for this time may be lost. A fetch normally waits for at most half a second.
_SILENCE_MS = 2000


class LocalWorker:
    """Runs the links in this process, and mirrors the partitions of its shards.

    Attributes:
        view: The state as this process knows it.
        has_view: Whether the view comes from the state topic or a leader. Before, it is empty.
        leads: Whether this process is the leader. The leader also runs the sync tasks of all links.
        number: Number of the last command that was applied.
        on_change: Called when there may be something new to report. Set by the part that reports.
        said_goodbye: Set when the leader has allowed the process to end.
        ends: Ends of the partitions for which clients wait.
    """

    def __init__(
        self,
        make: Callable[[Link], LinkRuntime],
        lease: Lease,
        gaps: GapStrategy,
        limit: Callable[[float], None],
        tasks: Tasks,
    ) -> None:
        """Start without links and shards.

        Args:
            make: Creates the runtime of a link.
            lease: Write lease of this process.
            gaps: Strategy that fills gaps on the local cluster. It needs the slot of the process.
            limit: Called with this process's share, 0 to 1, of the engine's read limit.
            tasks: Owner of the background tasks.
        """
        self.view = View()
        self.leads = False
        self.number = 0
        self.on_change: Callable[[], None] = lambda: None
        self.said_goodbye = asyncio.Event()
        self.gaps = gaps
        self.ends = OwnEnds()
        self._make = make
        self._limit = limit
        self._lease = lease
        self._tasks = tasks
        self._runtimes: dict[str, LinkRuntime] = {}
        self._leaving: set[LinkRuntime] = set()
        self._grants: dict[int, WriteGrant] = {}
        self._former: dict[int, WriteGrant] = {}
        self._lanes: Sequence[str] = ()
        self._stopped = False
        self._counts = PartitionCounts()
        # The mirror topics whose metadata the leader watches, each with its link, direction and source topic.
        self._watched: dict[str, tuple[str, Direction, str]] = {}
        self._doubts: dict[str, dict[str, str]] = {}
        self._routed: set[tuple[object, ...]] = set()  # What matters of each route.
        self.use(self.view)
        self.has_view = False

    def __getitem__(self, link: str) -> LinkRuntime:
        return self._runtimes[link]

    def source_is_mirror(self, mirror: MirrorTopic) -> bool:
        """Return whether the source of a mirror topic is itself a mirror topic, as far as this process has seen."""
        runtime = self.find(mirror.link)
        flows = runtime.flows if runtime is not None else ()
        return any(flow.direction is mirror.direction and flow.config_sync.source_is_mirror(mirror) for flow in flows)

    def flow(self, mirror: MirrorTopic) -> ReplicationFlow:
        """Return the replication flow of a mirror topic, whose link must be running."""
        return self._runtimes[mirror.link].flow(mirror.direction)

    def find(self, link: str) -> LinkRuntime | None:
        """Return the runtime of a link, or None if it is not running."""
        return self._runtimes.get(link)

    def schema_sync(self, link: str) -> SchemaSyncTask | None:
        """Return the task that copies the schemas for the mirror topics of a link, or None if there is none."""
        stored = self.view.links.get(link)
        owner = self.view.schema_link(stored) if stored is not None else None
        runtime = self.find(owner.name) if owner is not None else None
        return runtime.schema_sync if runtime is not None else None

    async def fence_remote(self, slot: int) -> None:
        """End the empty transactions that a dead process has left on remote clusters."""
        links = {mirror.link for mirror in self.view.mirrors.values() if mirror.direction is Direction.LOCAL_TO_REMOTE}
        runtimes = [each for name, each in self._runtimes.items() if name in links]
        await asyncio.gather(*(each.remote_gaps.fence(slot) for each in runtimes if each.remote_gaps))

    @property
    def has_grants(self) -> bool:
        """Whether the process has any shards."""
        return bool(self._grants)

    @property
    def undrained(self) -> tuple[int, ...]:
        """Released shards whose brokers may still have pending writes."""
        return tuple(shard for shard, grant in sorted(self._former.items()) if not grant.is_drained)

    @property
    def outranked_by(self) -> int:
        """Highest generation that a partition remembers, if it is above the grants of the process; else 0."""
        return max((grant.outranked_by for grant in self._grants.values()), default=0)

    # Commands of the leader.

    def use(self, view: View, *, leads: bool = False) -> None:
        """Use another view, because this process has become the leader or follows a new one."""
        self.view.listeners[:] = []
        self.view = view
        self.has_view = True
        self.leads = leads
        view.listeners.append(self._changed)
        self._align()

    def apply(self, command: Command) -> None:
        """Apply a command. Parts that must wait for brokers continue in the background."""
        if command.slot is not None:
            self.gaps.producers.use_slot(command.slot)
        if command.gap_producer_ids is not None:
            self.gaps.producers.know(command.gap_producer_ids)
        if command.lanes is not None:
            self._lanes = command.lanes
        if command.grants is not None:
            self._grant(command.grants)
        if command.records is not None:
            records = decoded(command.records)
            if command.is_snapshot:
                view = View()
                view.apply(records)
                self.use(view)
            else:
                self.view.apply(records)
        if command.grants is not None and not command.is_snapshot:
            self._align()  # After the records, because they have the progress of the new partitions.
        for (topic, index), write_limit in (command.write_limits or {}).items():
            self._raise_limit(topic, index, write_limit)
        if command.goodbye:
            self.said_goodbye.set()
        self.number = command.number
        self.on_change()

    def _grant(self, grants: Mapping[int, ShardGrant]) -> None:
        for shard in self._grants.keys() - grants.keys():
            self._former[shard] = self._grants.pop(shard)
        for shard, (generation, settled) in grants.items():
            present = self._grants.get(shard)
            if present is not None:
                present.generation = generation  # Higher than before if an older state was restored.
            else:
                former = self._former.pop(shard, None)
                # An earlier leader may have taken the shard back without being able to store that.
                drained = former is None or former.is_drained
                self._grants[shard] = WriteGrant(self._lease, generation, settled=settled and drained)

    def _grant_of(self, mirror: MirrorTopic, index: int) -> WriteGrant | None:
        return self._grants.get(first_shard(self._lanes, mirror) + shard_of(mirror.name, index))

    def _raise_limit(self, topic: str, index: int, write_limit: int) -> None:
        for cursor in self.cursors(topic):
            if cursor.index == index and cursor.core.write_limit is not None:
                cursor.limit_writes(max(cursor.core.write_limit, write_limit))

    # Links and partitions.

    def _changed(self, changes: Mapping[str, Stored | None]) -> None:
        has_routes = any(key.startswith("route/") for key in changes)
        if any(key.startswith("link/") for key in changes) or (has_routes and self._routed != self._routes_now()):
            self._align()
            return
        links: set[str] = set()
        for key, value in changes.items():
            kind, _, name = key.partition("/")
            if isinstance(value, MirrorTopic):
                self._align_mirror(value)
            elif kind == "mirror":
                self._doubts.pop(name, None)
                self._counts.remove(name)
                for runtime in self._runtimes.values():
                    runtime.retire(name)
            elif isinstance(value, PartitionProgress) and value.failure is not None:
                self._count(self.view.mirrors.get(name.rpartition("/")[0]))
            if kind == "mirror":
                links |= self._watch(name)
        # This looks at all mirror topics, so it must not happen in each step of each one.
        for link in links if self.leads else ():
            self._lead(link)
        for runtime in self._runtimes.values() if self.leads and links else ():
            runtime.schema_sync.follow()  # It may copy the schemas of other links too.
        self._share_limits()

    def _routes_now(self) -> set[tuple[object, ...]]:
        return {
            (route.link, route.topics, route.acknowledge, frozenset(route.protected_topics.items()))
            for route in self.view.routes.values()
        }

    def _watch(self, name: str) -> set[str]:
        """Note whether the leader has to watch a mirror topic, and return the links for which that is a change."""
        before, mirror = self._watched.pop(name, None), self.view.mirrors.get(name)
        if mirror is not None and mirror.phase in MIRRORED:
            self._watched[name] = mirror.link, mirror.direction, mirror.source_topic
        now = self._watched.get(name)
        return {watched[0] for watched in (before, now) if watched is not None and before != now}

    def _align(self) -> None:
        """Start, replace and stop links and partitions as the view and the grants require."""
        if self._stopped:
            return
        self._routed = self._routes_now()
        for name in self._runtimes.keys() - self.view.links.keys():
            self._leave(self._runtimes.pop(name))
        for link in self.view.links.values():
            present = self._runtimes.get(link.name)
            if present is None:
                self._start(link)
            elif present.is_outdated(link):
                # Only one runtime works at a time, so the new one starts after the old one has stopped.
                self._leave(present, self._start(link, at_once=False))
        for link_name, runtime in self._runtimes.items():
            known = {mirror.name for mirror in self.view.mirrors_of(link_name)}
            for topic in runtime.topics():
                if topic not in known:
                    runtime.retire(topic)
            if self.leads:
                self._lead(link_name)
        self._counts, self._watched = PartitionCounts(), {}
        for mirror in self.view.mirrors.values():
            self._align_mirror(mirror)
            self._watch(mirror.name)
        self._share_limits()

    def _share_limits(self) -> None:
        """Set the read limits of each link and of the process, in proportion to its part of all partitions."""
        for link, runtime in self._runtimes.items():
            runtime.limit(self._counts.share(link))
        self._limit(self._counts.share())

    def _count(self, mirror: MirrorTopic | None) -> None:
        if mirror is not None:
            total = mirror.partition_count - len(self.view.failures(mirror)) if self._is_copied(mirror) else 0
            runtime = self._runtimes.get(mirror.link)
            own = len(runtime.cursors(mirror.name)) if runtime is not None else 0
            self._counts.put(mirror.name, mirror.link, own=own, total=total)

    def _is_copied(self, mirror: MirrorTopic) -> bool:
        """Return whether the partitions of a mirror topic are copied, in this process or another."""
        link = self.view.links.get(mirror.link)
        if mirror.phase is Phase.FINISHING:  # Even if the link or the mirror topic is paused.
            return True
        if mirror.waits_for_source_drill:
            return False
        return mirror.phase in MIRRORED and not mirror.paused and link is not None and not link.paused

    def _start(self, link: Link, *, at_once: bool = True) -> LinkRuntime:
        runtime = self._runtimes[link.name] = self._make(link)
        if at_once:
            runtime.start()
        return runtime

    def restart(self, runtime: LinkRuntime) -> None:
        """Replace a runtime that has failed unexpectedly. Otherwise one remote cluster could end all links.

        The successor reads the logs before it writes, as after a change of the link.
        """
        if self._stopped or self._runtimes.get(runtime.name) is not runtime:
            return  # It is being stopped already.
        successor = self._start(self.view.links[runtime.name], at_once=False)
        successor.error = KafkaError(
            f"The link had an unexpected error, and starts again in {_PAUSE_SECONDS:g} s. The engine's log has the "
            "details.",
            side=Side.REMOTE,
        )
        self._leave(runtime, successor, pause=_PAUSE_SECONDS)

    def _leave(self, runtime: LinkRuntime, successor: LinkRuntime | None = None, *, pause: float = 0.0) -> None:
        self._leaving.add(runtime)
        self._tasks.start(f"stop of link {runtime.name}", self._stop_runtime(runtime, successor, pause))

    async def _stop_runtime(self, runtime: LinkRuntime, successor: LinkRuntime | None, pause: float) -> None:
        await runtime.stop()
        self._leaving.discard(runtime)
        if successor is not None:
            await asyncio.sleep(pause)
            if self._runtimes.get(runtime.name) is successor and not self._stopped:
                successor.start()
                self._align()
        self.on_change()

    def _lead(self, link: str) -> None:
        runtime = self._runtimes.get(link)
        if runtime is not None and runtime.is_started:
            runtime.lead()

    def _align_mirror(self, mirror: MirrorTopic) -> None:
        self._doubts.pop(mirror.name, None)  # The next metadata repeats the reasons that still apply.
        runtime = self._runtimes.get(mirror.link)
        if runtime is not None and runtime.is_started:
            self._align_cursors(mirror, runtime)
        self._count(mirror)

    def _align_cursors(self, mirror: MirrorTopic, runtime: LinkRuntime) -> None:
        grants: dict[int, WriteGrant] = {}
        if self._is_copied(mirror):
            failures = self.view.failures(mirror)
            present = {cursor.index for cursor in runtime.cursors(mirror.name)}
            for index in range(mirror.partition_count):
                grant = self._grant_of(mirror, index)
                # A partition that fails while it is mirrored keeps its cursor, which shows its status.
                if grant is not None and (index not in failures or index in present):
                    grants[index] = grant
        runtime.mirror(mirror, grants)
        self._keep_drills_out(mirror, runtime)
        self._delay_connector_offsets(mirror, runtime)
        self._track_batches(mirror, runtime.cursors(mirror.name))
        self._track_ends(mirror, runtime.cursors(mirror.name))
        if grants:
            is_awaited = any(route.protects(mirror) for route in self.view.routes.values())
            runtime.flow(mirror.direction).replication.set_awaited(mirror.name, is_awaited=is_awaited)
        if mirror.phase is Phase.FINISHING:
            for cursor in runtime.cursors(mirror.name):
                cursor.finish()
        for cursor in runtime.cursors(mirror.name):
            before, write_limit = cursor.core.write_limit, mirror.write_limit(cursor.index)
            if cursor.index not in grants:
                continue
            if mirror.phase is Phase.SEEDING:
                cursor.fill_gaps(mirror.seed.seed_until.get(cursor.index, 0), fills_holes=mirror.seed.fills_holes)
            if before is not None and (write_limit is None or write_limit > before):
                cursor.limit_writes(write_limit)  # Seeding has taken a step.
        if grants:
            runtime.flow(mirror.direction).config_sync.run_now_for(mirror.name)

    def _keep_drills_out(self, mirror: MirrorTopic, runtime: LinkRuntime) -> None:
        """Let the cursors of a topic whose source is a mirror check each response for the records of a drill."""
        for cursor in runtime.cursors(mirror.name):
            if not is_chained(mirror.desired):
                cursor.fetch.admits = None
            elif cursor.fetch.admits is None:
                flow = runtime.flow(mirror.direction)
                on_drill = partial(flow.config_sync.run_now_for, mirror.name)
                cursor.fetch.admits = DrillGate(cursor, flow.source.cluster, self._tasks, on_drill).admits

    def _delay_connector_offsets(self, mirror: MirrorTopic, runtime: LinkRuntime) -> None:
        for cursor in runtime.cursors(mirror.name) if has_connector_offsets(mirror.name) else ():
            if cursor.fetch.usable is None:
                outputs = runtime.flow(mirror.direction).connector_outputs
                cursor.fetch.usable = ConnectorGate(cursor, outputs, self._tasks).usable

    def _track_batches(self, mirror: MirrorTopic, cursors: list[Cursor]) -> None:
        """Let the cursors of a topic to which a route can fail over remember the last batches of its producers."""
        is_routed = any(route.covers(mirror) for route in self.view.routes.values())
        for cursor in cursors:
            if not is_routed or mirror.direction is not Direction.REMOTE_TO_LOCAL:
                cursor.fetch.recent = None
            elif cursor.fetch.recent is None:
                cursor.fetch.recent = RecentBatches(
                    self.view.progress(mirror.name, mirror.topic_id, cursor.index).last_batches
                )
            if mirror.stop is Verb.FAILOVER and not cursor.is_ending:
                cursor.store_recent_batches()

    def _track_ends(self, mirror: MirrorTopic, cursors: list[Cursor]) -> None:
        """Let the cursors of a synchronous route's topic tell each new end."""
        tells = mirror.phase in MIRRORED and is_synchronous(mirror, self.view.routes)
        for cursor in cursors:
            cursor.on_end = self.ends.note if tells else None
            if tells:
                self.ends.note(cursor)
            else:
                self.ends.forget(cursor)

    async def watch_silent_sources(self) -> None:
        """Store the last batches of routes' topics when their source falls silent, because this process may die too."""
        while True:
            await asyncio.sleep(_SILENCE_MS / 4000)
            silent_before = now_ms() - _SILENCE_MS
            for cursor in self._all_cursors() if self._routed else ():
                if cursor.fetch.lag.heard_at >= silent_before:
                    cursor.drop_stored_batches()
                elif not cursor.is_ending:
                    cursor.store_recent_batches()

    def retired(self, cursor: Cursor) -> None:
        """Continue after a cursor has stopped and has no more requests in flight."""
        self.ends.forget(cursor)
        mirror = self.view.mirrors.get(cursor.topic)
        if mirror is not None and not self._stopped:
            if self._grant_of(mirror, cursor.index):
                self._align_mirror(mirror)  # The partition may have been assigned to this process again.
            self._count(mirror)
            self._share_limits()
        self.on_change()

    # Status.

    def doubt(self, topic: str, which: str, why: str | None) -> None:
        """Set why the `source`, `mirror` or `partitions` of a mirror topic are in doubt now. None ends the doubt."""
        if why:
            self._doubts.setdefault(topic, {})[which] = why
        elif topic in self._doubts:
            self._doubts[topic].pop(which, None)

    def doubts(self, topic: str) -> str | None:
        """Return why the topics of a mirror topic are in doubt now. None if they are not."""
        return "; ".join(self._doubts.get(topic, {}).values()) or None

    def cursors(self, topic: str) -> list[Cursor]:
        """Return the cursors of a mirror topic, including those of links that are being stopped."""
        runtimes = [*self._runtimes.values(), *self._leaving]
        return [cursor for runtime in runtimes for cursor in runtime.cursors(topic)]

    def usage(self) -> Usage:
        """Return the counters of this process."""
        return Usage(process_time(), {name: link.throttle.waited_seconds for name, link in self._runtimes.items()})

    def sights(self) -> Sights:
        """Return which remote brokers this process reaches."""
        return {name: sight for name, runtime in self._runtimes.items() if (sight := runtime.probe.sight)}

    def statuses(self) -> dict[Key, PartitionStatus]:
        """Return the status of all partitions that the process has."""
        return {cursor.key: status_of(cursor) for cursor in self._all_cursors()}

    def written(self) -> dict[Key, tuple[int, int]]:
        """Return the records and bytes that this process has written to each partition that it has."""
        return {cursor.key: (cursor.write.written.records, cursor.write.written.size) for cursor in self._all_cursors()}

    def heard_at(self) -> dict[str, int]:
        """Return for each link when its source last responded, for the partition for which this is longest ago.

        The times are in milliseconds since 1970. Links of whose partitions none is asked for are omitted.
        """
        heard: dict[str, int] = {}
        for link, runtime in self._runtimes.items():
            times = (cursor.source_heard_at for topic in runtime.topics() for cursor in runtime.cursors(topic))
            if oldest := min(filter(None, times), default=0):
                heard[link] = oldest
        return heard

    def failed(self) -> list[Key]:
        """Return the permanently failed partitions in the shards of this process. STOPPED mirror topics are omitted."""
        return [
            (mirror.name, index)
            for mirror in self.view.mirrors.values()
            if mirror.phase is not Phase.STOPPED
            for index in self.view.failures(mirror)
            if self._grant_of(mirror, index)
        ]

    def partitions(self) -> set[Key]:
        """Return the partitions for which the process has cursors."""
        return {cursor.key for cursor in self._all_cursors()}

    def _all_cursors(self) -> Iterator[Cursor]:
        for runtime in [*self._leaving, *self._runtimes.values()]:
            for topic in runtime.topics():
                yield from runtime.cursors(topic)

    async def stop(self, timeout: float = DRAIN_SECONDS) -> None:
        """Stop all links. Wait up to `timeout` seconds for the responses to batches in flight."""
        self._stopped = True
        await asyncio.gather(*(runtime.stop(timeout) for runtime in self._runtimes.values()))
