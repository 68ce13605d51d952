"""Leader: the commands of users, and the loops that carry them out. They exist only in the process that leads."""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime

from clusterlink_engine import __version__
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import CallerTurns, FatalHandler, Tasks
from clusterlink_engine.base.errors import CutOffError, KafkaError
from clusterlink_engine.checks.accounts import Accounts
from clusterlink_engine.checks.certificate_watch import CertificateWatch
from clusterlink_engine.checks.copy_estimates import CopyEstimates
from clusterlink_engine.checks.descriptions import Descriptions
from clusterlink_engine.checks.drills import Drills
from clusterlink_engine.checks.facts.link.gathering import EngineSettings
from clusterlink_engine.checks.link_check import LinkCheck
from clusterlink_engine.checks.one_cluster_watch import OneClusterWatch
from clusterlink_engine.checks.permission_watch import PermissionWatch
from clusterlink_engine.checks.readiness import Readiness
from clusterlink_engine.checks.suggestions import Suggestions
from clusterlink_engine.checks.switchover import RouteChecks
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.group import Membership
from clusterlink_engine.coordination.messages import WorkerReport
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.events.reader import EventReader, Query
from clusterlink_engine.events.topic import EventTopic
from clusterlink_engine.lifecycle import diverged_ranges, older_sources
from clusterlink_engine.lifecycle.commands.attachment import Attachment
from clusterlink_engine.lifecycle.commands.bulk_changes import BulkChanges
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.commands.mirror_topics import MirrorTopics
from clusterlink_engine.lifecycle.commands.rebuild import Rebuilds
from clusterlink_engine.lifecycle.commands.remote_contact import RemoteContact
from clusterlink_engine.lifecycle.commands.repair import Repairs
from clusterlink_engine.lifecycle.commands.restore import Restores
from clusterlink_engine.lifecycle.commands.stopping import StopCommands
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.first_contacts import FirstContacts
from clusterlink_engine.lifecycle.landings import Landings
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.lost_tails import LostTails
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler
from clusterlink_engine.lifecycle.status.bootstraps import Bootstraps
from clusterlink_engine.lifecycle.status.continuations import Continuations
from clusterlink_engine.lifecycle.status.destroyed import DestructionHistory
from clusterlink_engine.lifecycle.status.event_recorder import EventRecorder
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.last_contacts import keep_last_contacts
from clusterlink_engine.lifecycle.status.overview import Overview
from clusterlink_engine.lifecycle.status.sizes import Sizes
from clusterlink_engine.lifecycle.status.source_owners import SourceOwners
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.lifecycle.status.writers import Writers
from clusterlink_engine.lifecycle.steps.adoption import Adoption
from clusterlink_engine.lifecycle.steps.creation import Creation
from clusterlink_engine.lifecycle.steps.stray_topics import StrayTopics
from clusterlink_engine.lifecycle.steps.table import all_steps
from clusterlink_engine.lifecycle.twin_topics import keep_recording_twins
from clusterlink_engine.lifecycle.verifications import Verifications
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.protection import Protection
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.operations.launch import Launch
from clusterlink_engine.operations.previews import Previews
from clusterlink_engine.operations.runner import Operations
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.routes.clusters import RouteClusters
from clusterlink_engine.routes.commands import Routes
from clusterlink_engine.routes.enrollment import Enrollment
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.routes.history import RouteHistory
from clusterlink_engine.routes.protection import look
from clusterlink_engine.routes.stage import RouteParts
from clusterlink_engine.routes.switchover import Switchovers
from clusterlink_engine.set_aside.sets import RecordSets
from clusterlink_engine.set_aside.topic import SetTopic
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

# Time to write the last events when the process stops.
_EVENTS_SECONDS = 2.0

# Events that a new leader looks at, to find out what its predecessor has not written.
_LATEST_EVENTS = 1_000


@dataclass(frozen=True, slots=True)
class Commands:
    """Commands for links and mirror topics."""

    links: Links
    mirror_topics: MirrorTopics
    bulk_changes: BulkChanges
    verifications: Verifications


class Status:
    """Observers of links and mirror topics. They change no cluster."""

    def __init__(self, context: LeaderContext, journal: Journal, local: Cluster) -> None:
        self._context = context
        self.writers = Writers()
        self.continuations = Continuations(context)
        self.lags = Lags(context, self.writers)
        self.former_sources = FormerSources(context.state, context.local_worker, journal.add, self.writers)
        self.source_owners = SourceOwners(context, self.continuations)
        self.recorder = EventRecorder(context.state, context.local_worker, journal.add)
        self.state_tracker = StateTracker(context, self.recorder)
        self.bootstraps = Bootstraps(context, local)
        self.overview = Overview(context, self.lags, self.state_tracker, self.former_sources, self.bootstraps)
        self.sizes = Sizes(context.state, local)

    def start(self, tasks: Tasks) -> None:
        """Start the loops."""
        tasks.start("states", self.state_tracker.run())
        tasks.start("lags", self.lags.run())
        tasks.start("storing last contacts", keep_last_contacts(self._context, self.lags))
        tasks.start("watching former sources", self.former_sources.run())
        tasks.start("watching the owners of former sources", self.source_owners.run())
        tasks.start("watching diverged ranges", diverged_ranges.forget_deleted(self._context))
        tasks.start("overview", self.overview.run())
        tasks.start("trying bootstrap servers", self.bootstraps.run())
        tasks.start("sizes", self.sizes.run())


class Routing:
    """Commands and loops of routes and their gateways."""

    def __init__(self, leader: "Leader", context: LeaderContext, tasks: Tasks) -> None:
        state, status = context.state, leader.status
        self._history = RouteHistory(state, leader.journal.add)
        state.listeners.append(self._history)
        self._clusters = RouteClusters(state, context.local_worker)
        self.gateways = Gateways(state)
        self.routes = Routes(state, self._clusters)
        self.enrollment = Enrollment(state, self.gateways)
        self.checks = RouteChecks(
            context, self.gateways, status.lags, status.state_tracker, leader.settings.local_cluster
        )
        self.parts = RouteParts(
            *context,
            self.gateways,
            leader.reconciler.waits_for,
            self.checks.newcomers,
            leader.commands.bulk_changes.stop_commands.source_now,
            status.lags,
            status.state_tracker.losses,
        )
        self.switchovers = Switchovers(self.parts, tasks)
        self.launch = Launch(state, self.enrollment, self._clusters, self.checks, self.switchovers, self.gateways)

    def protection(self, route: Route) -> Protection:
        """Return the state of a route's synchronous acknowledgements."""
        return look(self.parts, route)

    def start(self, tasks: Tasks) -> None:
        """Continue the unfinished switchovers, and start the loops."""
        tasks.start("watching the clusters of routes", self._clusters.run())
        self.switchovers.reconciler.start()
        own_ends = self.parts.local_worker.ends.send_to(self.parts.processes.mirror_ends.take)
        tasks.start("publishing the ends of mirror topics", own_ends)
        tasks.start("watching the gateways", self._history.watch(self.gateways, self.protection))


class Leader:
    """Parts of a process that exist only while it leads.

    Attributes:
        instance_id: Id of this leadership, as in the claim in the state topic.
        local: Connections to the local cluster.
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
        set_topic: SetTopic,
        turns: CallerTurns,
        *,
        about: WorkerReport,
        initial: ShardAssignment,
        instance_id: str,
        end: FatalHandler,
    ) -> None:
        """Build the parts. No loop runs before `start`.

        `topics` belongs to the local cluster, and `about` describes this process. `initial` is the assignment to start
        with if none is stored. `end` is called with an error after which the process must stop.
        """
        self.instance_id, self.settings, self.local = instance_id, settings, membership.cluster
        self.state, self.local_worker, self.journal, self.turns = state, local_worker, journal, turns
        self.events = EventReader(journal, event_topic, instance_id)
        journal.write_to(self._write_events)
        self._event_topic, self._end, self.why_no_lease = event_topic, end, membership.why_no_lease
        self._process = f"The engine process {about.pid} on {about.host}"
        self._tasks = tasks = Tasks(end)

        self.coordinator = Coordinator(
            state, local_worker, membership, self.local, about=about, state_topic=settings.state.topic, initial=initial
        )
        self.guard = WriteGuard(
            state,
            self.local,
            settings.state.topic,
            # The cluster would accept the ACLs, but they have no effect on IAM identities.
            is_on=settings.replication.write_guard == "auto" and not settings.local_cluster.uses_iam,
            may_write=membership.lease.confirmed,
        )
        parts, destroyed = LeaderContext(state, local_worker, self.coordinator.processes), DestructionHistory(journal)
        verifications = Verifications(state, self.coordinator.processes, settings, journal.add, tasks)
        adoption = Adoption(parts, verifications)
        self.status = Status(parts, journal, self.local)
        self.sets = RecordSets(state, set_topic, journal)
        self.last_copies = LastCopies(parts, self.sets)
        self._lost_tails = LostTails(
            parts,
            self.last_copies,
            self.status.continuations,
            self.status.former_sources,
            self.status.source_owners,
            settings.set_aside.max_bytes,
        )
        creation = Creation(parts, tasks, StrayTopics(parts, self.status.continuations, self.last_copies))
        steps = all_steps(parts, self.guard, creation, adoption, destroyed, self.status.continuations, self.last_copies)
        self.reconciler = MirrorTopicReconciler(state, steps, tasks)
        attachment = Attachment(parts, self.status.continuations, adoption)
        mirror_topics = MirrorTopics(
            parts,
            topics,
            self.reconciler,
            creation,
            destroyed,
            self.status.writers,
            attachment,
            settings.set_aside_topic,
        )
        self.commands = self._commands(parts, mirror_topics, verifications)
        self.routing = Routing(self, parts, tasks)

        self.certificates = CertificateWatch(parts, settings, self.local, self.routing.gateways)
        self.sides = OneClusterWatch(state, self.local, settings.state.topic)
        engine_settings = EngineSettings(
            settings.local_cluster.bootstrap_servers,
            settings.local_cluster,
            settings.state.topic,
            settings.events_topic,
            settings.set_aside_topic,
            lambda: not self.journal.problem,
            gap_filling=settings.replication.gap_filling,
            write_guard=lambda: self.guard.method,
            certificates=self.certificates.beside,
        )
        self.link_check = LinkCheck(engine_settings, state, self.routing.gateways.clients)
        self.estimates = CopyEstimates(parts, settings)
        self.permissions = PermissionWatch(self.link_check, state)
        self.readiness = Readiness(
            parts,
            self.status.lags,
            self.permissions.missing_for_failback,
            settings.local_cluster,
            turns=turns,
            tasks=tasks,
            protection=self.routing.protection,
            certificates=self.certificates.facts,
            sides=self.sides.facts,
            set_aside_obstacle=set_topic.obstacle,
        )
        self.services = self._services(parts)
        self.operations = Operations(self.services, tasks)

    def _services(self, context: LeaderContext) -> LeaderServices:
        status, commands, launch = self.status, self.commands, self.routing.launch
        suggestions = Suggestions(self.state, status.former_sources, status.source_owners)
        descriptions = Descriptions(
            context, self.reconciler, self.guard, status.lags, status.state_tracker, status.overview, suggestions
        )
        accounts = Accounts(self.state, self.sets, status.former_sources)
        drills = Drills(context, self.last_copies, self.estimates, status.former_sources)
        return LeaderServices(
            self.state,
            commands.links,
            commands.bulk_changes,
            launch,
            descriptions,
            Previews(context, descriptions, status.lags, self.readiness, launch, accounts, drills, self.turns),
            self.estimates,
            status.lags,
            self.last_copies,
            status.overview,
            suggestions,
            accounts,
            drills,
            Landings(context, self.last_copies.sets),
            self._lost_tails,
            status.source_owners,
            self.settings.local_cluster.servers_for_clients,
        )

    def _commands(self, context: LeaderContext, mirror_topics: MirrorTopics, verifications: Verifications) -> Commands:
        settings, status, tasks = self.settings, self.status, self._tasks
        comparing = status.writers, status.continuations, self.last_copies
        changes = BulkChanges(
            self.state,
            mirror_topics,
            StopCommands(context, self.reconciler, status.lags, status.former_sources),
            Restores(context, *comparing),
            Repairs(context, *comparing, self.journal),
            Rebuilds(context, mirror_topics, *comparing, status.lags),
            status.former_sources,
            self.turns,
            tasks,
        )
        contact = RemoteContact(self.local, settings.state.topic)
        self._first_contacts = FirstContacts(context, contact, tasks)
        links = Links(context, self.local, settings.limits, contact)
        return Commands(links, mirror_topics, changes, verifications)

    def start(self) -> None:
        """Continue all unfinished operations, and start the loops."""
        self._report("LEADING", f"{self._process} leads now. Its version is {__version__}.")
        self._tasks.start("catch up with the history", self._catch_up())
        self.reconciler.start()
        self._tasks.start("assigning shards", self.coordinator.run(self._give_up))
        self.status.start(self._tasks)
        self._tasks.start("comparing the clusters of links", self.readiness.run())
        self._tasks.start("listing older source topics", older_sources.add_missing(self.state))
        self._tasks.start("first contacts of inbound links", self._first_contacts.run())
        self._tasks.start("repairing mirror topics", self.commands.bulk_changes.repairs.keep())
        self._tasks.start("comparing the sides of links", self.sides.run())
        self._tasks.start("finding twin topics", keep_recording_twins(self.services.previews.context))
        self._tasks.start("watching sets", self.sets.watch())
        self._tasks.start("setting lost records aside", self._lost_tails.run())
        self._tasks.start("watching replayed records", self.services.landings.run())
        self._tasks.start("watching drills", self.services.drills.run())
        self._tasks.start("permissions", self.permissions.run())
        self._tasks.start("state topic", self.state.keep())
        self._tasks.start("guarding mirror topics with ACLs", self.guard.run())
        self.routing.start(self._tasks)
        self.operations.start()

    async def close(self) -> None:
        """Stop the loops. The next leader continues the unfinished operations."""
        self.operations.reconciler.stop()
        self.reconciler.stop()
        self.routing.switchovers.reconciler.stop()
        await self._tasks.cancel()
        self._report("STOPPED", f"{self._process} stops leading.")
        await self.journal.flush(_EVENTS_SECONDS)
        self._event_topic.close()
        self.sets.topic.close()

    def _give_up(self, error: CutOffError) -> None:
        log.warning("this process gives up the lead: %s", error)
        self._end(error)

    async def _catch_up(self) -> None:
        """Add the events that an earlier leader may not have written."""
        with suppress(KafkaError):  # Then they are missing in the history.
            found = await self.events.list(Query(lambda _: True, _LATEST_EVENTS))
            self.status.recorder.catch_up(found.events)

    async def _write_events(self, events: Sequence[Event]) -> None:
        """Write events. Those of commands that another process has refused do not name the link yet."""
        complete = []
        for event in events:
            mirror = self.state.mirrors.get(event.mirror_topics[0]) if event.mirror_topics and not event.link else None
            complete.append(event.model_copy(update={"link": mirror.link}) if mirror is not None else event)
        await self._event_topic.write(complete)

    def _report(self, state: str, text: str) -> None:
        self.journal.add(Event(time=datetime.now(UTC), kind=EventKind.STATE, state=state, message=text))
