"""Leader: the commands of users, and the loops that carry them out. They exist only in the process that leads."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime

from clusterlink_engine import __version__
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.aio import CallerTurns, FatalHandler, Tasks
from clusterlink_engine.checks.facts.link.gathering import EngineSettings
from clusterlink_engine.checks.link_check import LinkCheck
from clusterlink_engine.checks.permission_watch import PermissionWatch
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.group import Membership
from clusterlink_engine.coordination.messages import WorkerReport
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.events.reader import EventReader, Query
from clusterlink_engine.events.topic import EventTopic
from clusterlink_engine.lifecycle.commands.bulk_changes import BulkChanges
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.lifecycle.commands.restore import Restores
from clusterlink_engine.lifecycle.commands.stopping import StopCommands
from clusterlink_engine.lifecycle.commands.verifications import Verifications
from clusterlink_engine.lifecycle.readiness.report import Readiness
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler
from clusterlink_engine.lifecycle.status.chronicle import Chronicle
from clusterlink_engine.lifecycle.status.destroyed import DestructionHistory
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.overview import Overview
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.lifecycle.steps.creation import Creation
from clusterlink_engine.lifecycle.steps.table import all_steps
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.routes.checks import Checks
from clusterlink_engine.routes.clusters import RouteClusters
from clusterlink_engine.routes.commands import Routes
from clusterlink_engine.routes.enrollment import Enrollment
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.routes.history import RouteHistory
from clusterlink_engine.routes.launch import Launch
from clusterlink_engine.routes.switchover import Switchovers
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.store import StateStore

# Time to write the last events when the process stops.
_EVENTS_SECONDS = 2.0

# Events that a new leader looks at, to find out what its predecessor has not written.
_LATEST_EVENTS = 1_000


class Leader:
    """Parts of a process that exist only while it leads.

    Attributes:
        instance_id: Id of this leadership, as in the claim in the state topic.
        local: Connections to the local cluster.
        local_cluster_id: Its id.
        local_cluster: Its settings.
        limits: Limits that the commands enforce.
        local_worker: Links and partitions of this process.
        state: Only writer of the state topic.
        coordinator: Assigns shards to all engine processes.
        guard: Prevents writes of other clients to mirror topics.
        reconciler: Drives mirror topics from their stored phase to a stable one.
        links: Commands for links.
        mirror_topics: Commands for mirror topics, except those that stop mirroring.
        stop_commands: Promote, failover and reverse.
        bulk_changes: Commands for many mirror topics.
        restores: Truncate and restore.
        verifications: Verifications of mirror topics against their sources.
        lags: Lag of all mirror topics.
        former_sources: Records that only the former sources of STOPPED mirror topics have.
        state_tracker: Current states of links and mirror topics, with the times when they started.
        permissions: Checks of the permissions of links.
        readiness: Readiness of links for a failover.
        overview: Lag and throughput of all links and mirror topics, also of the last hour.
        routes: Commands for routes.
        gateways: Latest reports of the gateways.
        enrollment: Takes the calls of gateways.
        route_checks: Checks of routes and their clients.
        launch: Checks and starts switchovers.
        switchovers: Drives routes from their stored phase back to READY.
        journal: Takes new events.
        events: Reads the events of this engine.
        turns: Used by callers for work that takes long.
    """

    def __init__(
        self,
        settings: Settings,
        state: StateStore,
        local_worker: LocalWorker,
        topics: Topics,
        membership: Membership,
        journal: Journal,
        event_topic: EventTopic,
        turns: CallerTurns,
        *,
        about: WorkerReport,
        initial: ShardAssignment,
        instance_id: str,
        end: FatalHandler,
    ) -> None:
        """Build the parts. No loop runs before `start`.

        Args:
            settings: Settings of the engine.
            state: State store, claimed by this process.
            local_worker: Links and partitions of this process.
            topics: Topics of the local cluster.
            membership: Membership of this process in the group of engine processes.
            journal: Events of this process. It writes to `event_topic`.
            event_topic: Topic that contains the events.
            turns: Used by callers for work that takes long.
            about: Description of this process.
            initial: Assignment to start with if none is stored.
            instance_id: Id of this leadership.
            end: Called with an error after which the process must stop.
        """
        cluster = membership.cluster
        self.instance_id = instance_id
        self.local = cluster
        self.local_cluster_id = cluster.cluster_id
        self.local_cluster = settings.local_cluster
        self.limits = settings.limits
        self.state = state
        self.local_worker = local_worker
        self.journal = journal
        self.turns = turns
        journal.write_to(self._write_events)
        self._event_topic = event_topic
        self._process = f"The engine process {about.pid} on {about.host}"
        self.events = EventReader(journal, event_topic, instance_id)
        self._tasks = Tasks(end)
        self.coordinator = Coordinator(
            state, local_worker, membership, cluster, about=about, state_topic=settings.state.topic, initial=initial
        )
        self.guard = guard = WriteGuard(
            state,
            cluster,
            settings.state.topic,
            # The cluster would accept the ACLs, but they have no effect on IAM identities.
            is_on=settings.replication.write_guard == "auto" and not settings.local_cluster.uses_iam,
            may_write=membership.lease.confirmed,
        )
        engine_settings = EngineSettings(
            settings.local_cluster.bootstrap_servers,
            settings.local_cluster,
            settings.state.topic,
            settings.events_topic,
            lambda: not journal.problem,
            gap_filling=settings.replication.gap_filling,
            write_guard=lambda: guard.method,
        )
        destroyed = DestructionHistory(journal)
        creation = Creation(state, local_worker, self.coordinator, self._tasks, destroyed)
        steps = all_steps(state, local_worker, self.coordinator, guard, creation, destroyed)
        self.reconciler = MirrorTopicReconciler(state, steps, self._tasks)
        self.gateways = Gateways(state)
        self.links = Links(state, local_worker, self.coordinator, cluster, settings.limits, settings.state.topic)
        self.link_check = LinkCheck(engine_settings, state, self.gateways.clients)
        self.mirror_topics = MirrorTopics(
            state, local_worker, self.coordinator, topics, self.reconciler, creation, destroyed
        )
        self.lags = Lags(state, local_worker)
        self.former_sources = FormerSources(state, local_worker, journal.add)
        self.stop_commands = StopCommands(state, local_worker, self.coordinator, self.reconciler, self.lags)
        self.restores = Restores(state, local_worker)
        self.bulk_changes = BulkChanges(
            state, self.mirror_topics, self.stop_commands, self.restores, self.former_sources, turns, self._tasks
        )
        self.verifications = Verifications(state, self.coordinator, settings, journal.add, self._tasks)
        self._chronicle = Chronicle(state, local_worker, journal.add)
        self.state_tracker = StateTracker(state, local_worker, self.coordinator, self._chronicle)
        self.overview = Overview(
            state, local_worker, self.coordinator, self.lags, self.state_tracker, self.former_sources
        )
        self.permissions = PermissionWatch(self.link_check, state)
        self.readiness = Readiness(
            state,
            local_worker,
            self.coordinator,
            self.lags,
            self.permissions.missing_for_failback,
            turns=turns,
            tasks=self._tasks,
        )
        self._build_routes()

    def _build_routes(self) -> None:
        state, worker = self.state, self.local_worker
        self._route_history = RouteHistory(state, self.journal.add)
        state.listeners.append(self._route_history)
        self._route_clusters = RouteClusters(state, worker)
        self.routes = Routes(state, self._route_clusters)
        self.enrollment = Enrollment(state, self.gateways)
        self.route_checks = Checks(
            state,
            worker,
            self.coordinator,
            self.gateways,
            lags=self.lags,
            state_tracker=self.state_tracker,
            local_security=self.local_cluster,
        )
        self.switchovers = Switchovers(
            state, worker, self.coordinator, self.gateways, self._tasks, self.reconciler.waits_for
        )
        self.launch = Launch(state, self.enrollment, self._route_clusters, self.route_checks, self.switchovers)

    def start(self) -> None:
        """Continue all unfinished operations, and start the loops."""
        self._report("LEADING", f"{self._process} leads now. Its version is {__version__}.")
        self._tasks.start("catch up with the history", self._catch_up())
        self.reconciler.start()
        self._tasks.start("assigning shards", self.coordinator.run())
        self._tasks.start("states", self.state_tracker.run())
        self._tasks.start("lags", self.lags.run())
        self._tasks.start("watching former sources", self.former_sources.run())
        self._tasks.start("comparing the clusters of links", self.readiness.run())
        self._tasks.start("overview", self.overview.run())
        self._tasks.start("permissions", self.permissions.run())
        self._tasks.start("state topic", self.state.keep())
        self._tasks.start("guarding mirror topics with ACLs", self.guard.run())
        self._tasks.start("watching the clusters of routes", self._route_clusters.run())
        self._tasks.start("switchovers", self.switchovers.run())
        self._tasks.start("watching the gateways", self._route_history.watch(self.gateways))

    async def close(self) -> None:
        """Stop the loops. The next leader continues the unfinished operations."""
        self.reconciler.stop()
        await self._tasks.cancel()
        self._report("STOPPED", f"{self._process} stops leading.")
        await self.journal.flush(_EVENTS_SECONDS)
        self._event_topic.close()

    async def _catch_up(self) -> None:
        """Add the events that an earlier leader may not have written."""
        with suppress(KafkaError):  # Then they are missing in the history.
            found = await self.events.list(Query(lambda _: True, _LATEST_EVENTS))
            self._chronicle.catch_up(found.events)

    async def _write_events(self, events: Sequence[Event]) -> None:
        """Write events. Those of commands that another process has refused do not name the link yet."""
        complete = []
        for event in events:
            mirror = self.state.mirrors.get(event.mirror_topics[0]) if event.mirror_topics and not event.link else None
            complete.append(event.model_copy(update={"link": mirror.link}) if mirror is not None else event)
        await self._event_topic.write(complete)

    def _report(self, state: str, text: str) -> None:
        self.journal.add(Event(time=datetime.now(UTC), kind=EventKind.STATE, state=state, message=text))
