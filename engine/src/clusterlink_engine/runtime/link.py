"""Runtime of one link: its remote cluster, replication flows and sync tasks."""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from math import inf

from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import ClusterUnavailableError, KafkaError, Side, WrongClusterError
from clusterlink_engine.model import repartition
from clusterlink_engine.model.acls import Acl
from clusterlink_engine.model.applications import is_of_streams
from clusterlink_engine.model.group_waits import keeps_earlier_offsets
from clusterlink_engine.model.links import Direction, Link, LinkMode, RemoteCluster
from clusterlink_engine.model.mirrors import MIRRORED, STARTING, MirrorTopic, Phase
from clusterlink_engine.model.properties import (
    CHAINED_WRITES,
    CLIENT_BUDGET_MS,
    CLIENTS_FIRST,
    MAX_BYTES_PER_SECOND,
    value_of,
    without_live,
)
from clusterlink_engine.model.protection import is_synchronous
from clusterlink_engine.model.states import LinkState, link_state
from clusterlink_engine.model.synced import SyncedAcls
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.destination import Destination
from clusterlink_engine.replication.gap_strategy import GapFillingMethod, GapStrategy
from clusterlink_engine.replication.lease import WriteGrant
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.replicator import DRAIN_SECONDS, Replicator
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.runtime.broker_probe import BrokerProbe
from clusterlink_engine.runtime.flow import ClusterHandle, ReplicationFlow
from clusterlink_engine.runtime.roles import Listeners
from clusterlink_engine.schemas.task import SchemaSyncTask
from clusterlink_engine.settings import Replication
from clusterlink_engine.state.view import View
from clusterlink_engine.sync.acls import AclSyncTask
from clusterlink_engine.sync.connector_outputs import ConnectorOutputs
from clusterlink_engine.sync.consumer_offsets import ConsumerOffsetSyncTask
from clusterlink_engine.sync.discovery import AutoCreateMirror, AutoCreateOutbound
from clusterlink_engine.sync.mirror_access import MirrorAccess
from clusterlink_engine.sync.offset_writer import Mirrors
from clusterlink_engine.sync.task import SyncTask
from clusterlink_engine.sync.topic_configs import TopicConfigSyncTask
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.records.splitting import Splitter

_PURGE_SECONDS = 5.0

_NO_CONTACT = "The engine has not reached the remote cluster yet. Run `clusterlink connect` at its site."


@dataclass(frozen=True, slots=True)
class Local:
    """Local cluster and the resources that all links of this process share.

    Attributes:
        end: Local cluster and the administration of its topics.
        destination: Writers to the local cluster.
        gaps: Strategy that fills gaps on the local cluster.
        budget: Memory for fetched records.
        limit: Read limit of this process.
        splitter: Function that splits fetched records into batches.
        settings: Settings of the replication.
        has_other_hosts: Whether processes on other machines can share the work.
        remote_servers: Bootstrap servers of the remote cluster at whose site the process runs, if they differ from the link's.
    """

    end: ClusterHandle
    destination: Destination
    gaps: GapStrategy
    budget: Budget
    limit: Bucket
    splitter: Splitter
    settings: Replication
    has_other_hosts: bool = False
    remote_servers: tuple[str, ...] = ()


def open_remote(remote: RemoteCluster, config: dict[str, str], max_seconds: float = inf) -> Cluster:
    """Return the remote cluster of a link, not contacted yet. Requests to it take at most `max_seconds`."""
    timeout = min(value_of(config, "request.timeout.ms") / 1000, max_seconds)
    return Cluster(
        Side.REMOTE, remote.bootstrap_servers, remote.security, cluster_id=remote.cluster_id, timeout=timeout
    )


def is_mirrored(view: View, direction: Direction, topic: str) -> bool:
    """Return whether a link of this direction writes to a topic, so that other clients do not."""
    mirror = view.mirrors.get(topic)
    return mirror is not None and mirror.direction is direction and mirror.phase is not Phase.STOPPED


def _essentials(link: Link) -> tuple[object, ...]:
    """Return what a runtime reads of its link only once."""
    return link.link_id, link.mode, link.remote, link.has_made_contact, without_live(link.config)


class LinkRuntime:
    """One link in this process.

    Attributes:
        name: Name of the link.
        inbound: Flow from the remote cluster to the local one.
        outbound: Flow from the local cluster to the remote one. None unless the link is
            BIDIRECTIONAL.
        remote_gaps: Strategy that fills the gaps of that flow.
        probe: Tells which remote brokers this process reaches.
        acl_sync: ACL sync.
        schema_sync: Schema sync.
        discoveries: Tasks that create mirror topics automatically, one for each flow.
        throttle: Read limit of the link.
        is_started: Whether `start` was called.
    """

    def __init__(
        self,
        link: Link,
        view: Callable[[], View],
        local: Local,
        listeners: Listeners,
        *,
        on_failure: Callable[["LinkRuntime"], None],
    ) -> None:
        """Create the parts. No cluster is contacted before `start`.

        Args:
            link: Stored link.
            view: Returns the current view of the state.
            local: Local cluster and shared resources.
            listeners: Other parts of the process that the link calls.
            on_failure: Called with this runtime if one of its tasks has ended with an unexpected error, which
                data of the remote cluster can cause. The runtime must be replaced then.
        """
        self.name = link.name
        self.is_started = False
        self._link = link
        self._local = local
        self._view = view
        self._listeners = listeners
        self._tasks = Tasks(lambda _: on_failure(self), link.name)
        self._leads = False
        self.throttle = Throttle(local.limit, self._client_budget)
        servers = local.remote_servers or link.remote.bootstrap_servers
        cluster = open_remote(link.remote.model_copy(update={"bootstrap_servers": servers}), link.config)
        admin = TopicAdmin(cluster)
        self._remote = ClusterHandle(cluster, admin, Topics(cluster, admin))
        self._remote_destination: Destination | None = None
        self.remote_gaps: GapStrategy | None = None
        self.inbound = self._flow(Direction.REMOTE_TO_LOCAL, self._remote, local.end, local.destination, lambda: None)
        self.outbound = self._return_flow() if link.mode is LinkMode.BIDIRECTIONAL else None
        self.probe = BrokerProbe(self.inbound.replication.watch, lambda: self._now().paused)
        self.acl_sync = AclSyncTask(
            cluster,
            local.end.cluster,
            self._now,
            self._created_acls,
            self._store_acls,
            self._stopped_topics,
            listeners.may_write,
            listeners.leader.is_above_acls,
        )
        self.schema_sync = SchemaSyncTask(
            self._now, view, listeners.leader.store_of_link, listeners.may_write, lambda: local.end.cluster.cluster_id
        )
        inward, outward = (partial(listeners.leader.create_mirror, direction=direction) for direction in Direction)
        self.discoveries = [
            AutoCreateMirror(
                cluster, admin, self._now, self._known_sources, inward, self._detached_sources, local.end.cluster
            )
        ]
        if self.outbound is not None:
            self.discoveries.append(
                AutoCreateOutbound(local.end.cluster, local.end.admin, self._now, view, outward, listeners.leader.store)
            )
        self._directions: set[Direction] = set()  # Those in which topics were mirrored at the last `lead`.
        if not link.has_made_contact:
            self.refuse(ClusterUnavailableError(_NO_CONTACT, side=Side.REMOTE))

    def refuse(self, error: KafkaError) -> None:
        """Let every use of the remote cluster fail, because it has not passed the checks of a new link."""
        self._remote.cluster.refusal = error
        self.error = error

    def _return_flow(self) -> ReplicationFlow:
        producers, link_id = self._local.gaps.producers, self._link.link_id
        gaps = self.remote_gaps = GapStrategy(
            self._remote.cluster, self._local.settings, self._tasks, producers, link_id
        )
        seen = partial(self._listeners.topics.mirror_seen, self.name, Direction.LOCAL_TO_REMOTE)
        writers = Destination(
            self._remote.cluster,
            self._local.settings,
            self._tasks,
            gaps,
            seen,
            lambda topic: is_mirrored(self._view(), Direction.LOCAL_TO_REMOTE, topic),
        )
        self._remote_destination = writers

        def start_writing() -> None:
            writers.start()
            self._tasks.start(f"choosing how link {self.name} fills gaps", gaps.run())

        return self._flow(Direction.LOCAL_TO_REMOTE, self._local.end, self._remote, writers, start_writing)

    def _flow(
        self,
        direction: Direction,
        source: ClusterHandle,
        destination: ClusterHandle,
        writers: Destination,
        start_writing: Callable[[], None],
    ) -> ReplicationFlow:
        mirrors = partial(self._synced_mirrors, direction)
        listeners = self._listeners
        access = MirrorAccess(
            mirrors,
            partial(self._following, direction),
            listeners.topics.store_desired,
            listeners.topics.warn,
            listeners.leader.writing,
            destination.topics.replicas_now,
            destination.topics.limits.max_bytes,
        )
        synced = Mirrors(
            all=mirrors,
            following=lambda: {name for name in self._view().mirrors if self._following(direction, name)},
            is_synced=partial(self._takes_offsets, direction),
            copying=partial(self._copying, direction),
            logs=listeners.leader.logs,
            group=lambda topic, group: self._view().groups.get(f"{topic}/{group}"),
            store=listeners.leader.store,
            groups=lambda: self._view().groups,
            forget=listeners.leader.forget_groups,
            outputs=partial(self._outputs, direction),
            is_following=lambda topic: self._following(direction, topic) is not None,
            failed_over=partial(self._failed_over, direction),
            is_moving=self._is_moving,
            is_mirror=lambda topic: is_mirrored(self._view(), Direction.REMOTE_TO_LOCAL, topic),
        )
        return ReplicationFlow(
            direction,
            source,
            destination,
            replication=Replicator(
                self._link,
                source.cluster,
                destination=writers,
                producer_id=lambda: self._now().producer_id_of(direction),
                budget=self._local.budget,
                throttle=self.throttle,
                tasks=self._tasks,
                progress=lambda topic, topic_id, index: self._view().progress(topic, topic_id, index),
                on_metadata=partial(listeners.topics.source_seen, self.name, direction),
                on_retired=listeners.retired,
                watcher=listeners.watcher,
                splitter=self._local.splitter,
                merges=self._local.settings.merge_batches == "auto",
                rack=self._local.settings.rack,
            ),
            config_sync=TopicConfigSyncTask(source.admin, destination.admin, self._now, access),
            offset_sync=ConsumerOffsetSyncTask(
                source.cluster, destination.cluster, self._now, synced, listeners.may_write
            ),
            connector_outputs=ConnectorOutputs(source.cluster, destination.cluster, synced.outputs, synced.copying),
            start_writing=start_writing,
        )

    def _now(self) -> Link:
        return self._view().links.get(self.name, self._link)

    @property
    def flows(self) -> tuple[ReplicationFlow, ...]:
        """The flows of the link, one for each direction."""
        return (self.inbound,) if self.outbound is None else (self.inbound, self.outbound)

    def flow(self, direction: Direction) -> ReplicationFlow:
        """Return the flow of a direction. Only a BIDIRECTIONAL link has one to the remote cluster."""
        flow = self.inbound if direction is Direction.REMOTE_TO_LOCAL else self.outbound
        assert flow is not None, self.name  # noqa: S101 - commands that reverse a mirror topic check the mode
        return flow

    def is_outdated(self, link: Link) -> bool:
        """Return whether a link has changed so much that it needs a new runtime."""
        return _essentials(link) != _essentials(self._link)

    @property
    def written_paused_seconds(self) -> float:
        """Seconds that writes were throttled by quotas of the remote cluster."""
        return self._remote_destination.paused_seconds if self._remote_destination is not None else 0.0

    def limit(self, share: float) -> None:
        """Limit the reads of this process to a share, 0 to 1, of the current limit of the link."""
        rate = value_of(self._now().config, MAX_BYTES_PER_SECOND)
        self.throttle.limit.set_rate(rate * share, asyncio.get_running_loop().time())

    def _client_budget(self, topic: str) -> float | None:
        """Return the budget that a backlog of a mirror topic must keep, if any. None if applications wait for it."""
        mirror, config = self._view().mirrors.get(topic), self._now().config
        is_awaited = mirror is not None and (
            mirror.phase is Phase.PROMOTING or is_synchronous(mirror, self._view().routes)
        )
        return value_of(config, CLIENT_BUDGET_MS) / 1000 if value_of(config, CLIENTS_FIRST) and not is_awaited else None

    def start(self) -> None:
        """Start the flow to the local cluster. The other one starts when it has partitions."""
        self.is_started = True
        self.inbound.start()
        self._tasks.start(f"purging the repartition topics of link {self.name}", self._follow_purges())
        if self._local.has_other_hosts:
            self._tasks.start(f"probing the brokers of link {self.name}", self.probe.run())

    def mirror(self, mirror: MirrorTopic, grants: Mapping[int, WriteGrant]) -> None:
        """Mirror exactly these partitions of a topic, in its direction."""
        for flow in self.flows:
            if flow.direction is not mirror.direction:
                flow.replication.mirror(mirror, {})
            else:
                if grants:
                    flow.start()
                flow.replication.mirror(mirror, grants)
        self._keep_purged(mirror)

    async def _follow_purges(self) -> None:
        while True:
            await asyncio.sleep(_PURGE_SECONDS)
            for mirror in filter(None, map(self._view().mirrors.get, self.topics())):
                self._keep_purged(mirror)

    def _keep_purged(self, mirror: MirrorTopic) -> None:
        if is_of_streams(mirror.source_topic):
            offsets = repartition.kept_from(self._now(), mirror, self._view().groups)
            for cursor in self.cursors(mirror.name):
                cursor.keep_purged(offsets.get(cursor.index))

    def retire(self, topic: str) -> None:
        """Stop mirroring a topic."""
        for flow in self.flows:
            flow.replication.retire(topic)

    def topics(self) -> set[str]:
        """Return the mirror topics for which this process has cursors."""
        return {topic for flow in self.flows for topic in flow.replication.topics()}

    def cursors(self, topic: str) -> list[Cursor]:
        """Return the cursors of a mirror topic in this process, including those that are being stopped."""
        return [cursor for flow in self.flows for cursor in flow.replication.cursors(topic)]

    def lead(self) -> None:
        """Run the sync tasks and watch the topics, because this process leads. Call this again when mirror topics change."""
        mirrors = [mirror for mirror in self._view().mirrors_of(self.name) if mirror.phase in MIRRORED]
        for flow in self.flows:
            going = [mirror for mirror in mirrors if mirror.direction is flow.direction]
            flow.replication.watch.follow(self.name, (mirror.source_topic for mirror in going))
            writers = self._local.destination if flow is self.inbound else self._remote_destination
            if writers is not None:
                writers.watch.follow(self.name, (mirror.name for mirror in going))
        directions = {mirror.direction for mirror in mirrors}
        # A new link shows within seconds whether its filters select the right topics, and so does a failback.
        if not self._leads or Direction.LOCAL_TO_REMOTE in directions - self._directions:
            for discovery in self.discoveries:
                discovery.run_now()
        self._directions = directions
        if not self._leads:
            self._leads = True
            for task in self._all_syncs():
                self._tasks.start(f"{task.name} of link {self.name}", task.run())

    def _all_syncs(self) -> list[SyncTask]:
        return [
            *(task for flow in self.flows for task in flow.syncs),
            self.acl_sync,
            *self.discoveries,
            self.schema_sync,
        ]

    @property
    def syncs(self) -> dict[str, list[SyncTask]]:
        """All sync tasks by name. Some have one task for each direction."""
        found: dict[str, list[SyncTask]] = {}
        for task in self._all_syncs():
            found.setdefault(task.name, []).append(task)
        return found

    def run_syncs_now(self) -> None:
        """Start the next run of all sync tasks now, because something has changed."""
        for task in self._all_syncs():
            task.run_now()

    async def stop(self, timeout: float = DRAIN_SECONDS) -> None:
        """Stop the link. Wait up to `timeout` seconds for the responses to batches in flight."""
        await asyncio.gather(*(flow.replication.stop(timeout) for flow in self.flows))
        self._local.destination.watch.follow(self.name, ())
        await self._tasks.cancel()
        self._remote.cluster.close()

    @property
    def gap_filling(self) -> GapFillingMethod | None:
        """How gaps are filled on the local cluster. None while that is unknown."""
        return self._local.gaps.method

    @property
    def gap_writes(self) -> str:
        """Whether this process writes gaps in chains, and why."""
        if not value_of(self._link.config, CHAINED_WRITES):
            return f"each waits for the one before, because {CHAINED_WRITES} is 0"
        ways = [("local", self._local.gaps), ("remote", self.remote_gaps)]
        return "; ".join(f"{side} cluster: {gaps.chain_text}" for side, gaps in ways if gaps and gaps.method)

    @property
    def error(self) -> KafkaError | None:
        """Why the remote cluster cannot be used now. None if it can."""
        return self.inbound.replication.watch.error

    @error.setter
    def error(self, error: KafkaError) -> None:
        """Set why the remote cluster is not used before `start`."""
        self.inbound.replication.watch.error = error

    def link_state(self, link: Link) -> LinkState:
        """Return the current state of the link."""
        is_another = isinstance(self.error, WrongClusterError)
        return link_state(paused=link.paused, is_reachable=self.error is None, is_another_cluster=is_another)

    def _created_acls(self) -> tuple[Acl, ...]:
        stored = self._view().acls.get(self.name)
        return stored.acls if stored is not None else ()

    async def _store_acls(self, acls: Collection[Acl]) -> None:
        ordered = await asyncio.to_thread(sorted, acls, key=Acl.key)  # There can be thousands.
        await self._listeners.leader.store_of_link(self._link, SyncedAcls(name=self.name, acls=tuple(ordered)))

    def _stopped_topics(self) -> set[str]:
        """Return the local topics that were mirror topics of the remote cluster and are not any more."""
        view = self._view()
        detached = {
            name for name in view.detached if view.detached[name].remote_cluster_id == self._link.remote.cluster_id
        }
        former = {name for name, record in view.former.items() if record.link == self.name}
        return (
            detached
            | former
            | {
                mirror.name
                for mirror in view.mirrors_of(self.name)
                if mirror.direction is Direction.LOCAL_TO_REMOTE
                or mirror.phase in (Phase.FINISHING, Phase.RELEASING, Phase.STOPPED)
            }
        )

    def _known_sources(self) -> set[str]:
        """Return the source topics that are mirrored, or were until a user ended that. Those are not mirrored again."""
        return {mirror.source_topic for mirror in self._view().mirrors_of(self.name)} | self._detached_sources()

    def _detached_sources(self) -> set[str]:
        view, link = self._view(), self._link
        return {
            detached.source_topic
            for detached in view.detached.values()
            if not detached.with_link
            and detached.remote_cluster_id == link.remote.cluster_id
            and (detached.renamed_on == link.name or detached.name == link.topic_prefix + detached.source_topic)
        }

    def _synced_mirrors(self, direction: Direction) -> list[MirrorTopic]:
        return [mirror for mirror in self._view().mirrors_of(self.name) if self._is_synced(direction, mirror.name)]

    def _is_synced(self, direction: Direction, topic: str) -> bool:
        """Return whether settings and consumer offsets of a mirror topic follow its source.

        They do while any partition is mirrored. If all have failed, the source may be another topic by now.
        """
        view = self._view()
        link, mirror = view.links.get(self.name), self._following(direction, topic)
        return (
            link is not None
            and not link.paused
            and mirror is not None
            and not mirror.paused
            and not mirror.waits_for_source_drill
            and len(view.failures(mirror)) < mirror.partition_count
        )

    def _takes_offsets(self, direction: Direction, topic: str) -> bool:
        """Return whether the groups on a mirror topic still get the offsets of its source."""
        return self._is_synced(direction, topic) and not keeps_earlier_offsets(self._view().mirrors[topic])

    def _is_moving(self, group: str) -> bool:
        """Return whether the switchover of a route of this link looks after the offsets of a group."""
        routes = self._view().routes.values()
        return any(
            route.link == self.name and route.switchover and group in route.switchover.groups for route in routes
        )

    def _copying(self, direction: Direction, topic: str) -> Collection[int] | None:
        """Return the partitions of a mirror topic that are being copied, or None if it was really failed over."""
        view = self._view()
        mirror = view.mirrors.get(topic)
        if mirror is not None and mirror.is_failed_over:
            return None
        if mirror is None or not self._is_synced(direction, topic):
            return ()
        return set(range(mirror.partition_count)) - view.failures(mirror).keys()

    def _outputs(self, direction: Direction) -> list[MirrorTopic]:
        """Return the mirror topics of a direction whose sources production may write to."""
        return [
            mirror
            for mirror in self._view().mirrors_of(self.name)
            if mirror.direction is direction and (mirror.phase in (*STARTING, *MIRRORED) or mirror.is_in_drill)
        ]

    def _failed_over(self, direction: Direction) -> list[MirrorTopic]:
        mirrors = self._view().mirrors_of(self.name)
        return [mirror for mirror in mirrors if mirror.direction is direction and mirror.is_failed_over]

    def _following(self, direction: Direction, topic: str) -> MirrorTopic | None:
        """Return the record of a mirror topic while it follows its source in this direction, also if it is paused."""
        mirror = self._view().mirrors.get(topic)
        is_following = (
            mirror is not None
            and mirror.link == self.name
            and mirror.direction is direction
            and mirror.phase in (Phase.ACTIVE, Phase.PROMOTING)
        )
        return mirror if is_following else None
