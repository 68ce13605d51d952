"""Build an engine process, run it, and stop it in stages.

A `Process` contains the parts that every engine process has. While it leads, it also has a `Leader`.
The other parts look the leader up each time they need it, because a process may become the leader at
any moment.
"""

import asyncio
import logging
import os
import signal
import socket
from collections.abc import Sequence
from uuid import uuid4

from clusterlink_engine import __version__
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.api.audit import current_caller
from clusterlink_engine.api.calls import LeaseStatus
from clusterlink_engine.api.certificates import Certificates
from clusterlink_engine.api.listeners import is_taken
from clusterlink_engine.api.peers.service import Following, Peers
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.api.server import Server
from clusterlink_engine.app.follower import FollowerRole, remove_dead_members
from clusterlink_engine.app.metrics import metrics_text
from clusterlink_engine.app.start_retries import StartRetries
from clusterlink_engine.base.aio import CallerTurns, FatalHandler, Tasks
from clusterlink_engine.base.errors import CutOffError, Side
from clusterlink_engine.checks.facts.certificates import OfProcess
from clusterlink_engine.coordination.assignment import ASSIGNMENT, SHARDS
from clusterlink_engine.coordination.group import Member, Membership
from clusterlink_engine.coordination.messages import WorkerReport
from clusterlink_engine.coordination.progress import ProgressKeeper
from clusterlink_engine.coordination.takeover_watch import TakeoverWatch
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.events.topic import EventTopic
from clusterlink_engine.inbound.hub import Hub
from clusterlink_engine.leader.access import LeaderAccess
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.topic_watcher import TopicWatcher
from clusterlink_engine.model import reach
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import PartitionProgress
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.observability.build_info import MODULES
from clusterlink_engine.replication.destination import Destination
from clusterlink_engine.replication.gap_strategy import GapProducers, GapStrategy
from clusterlink_engine.replication.lease import Lease
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.replicator import DRAIN_SECONDS
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.throttle import Bucket
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.runtime.link import LinkRuntime, Local, is_mirrored
from clusterlink_engine.runtime.roles import Listeners
from clusterlink_engine.security import msk_iam
from clusterlink_engine.security.expiry import to_report
from clusterlink_engine.security.proxy import use_no_hub
from clusterlink_engine.set_aside.topic import SetTopic
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.provisioning import StateTopicProvisioner
from clusterlink_engine.state.records import Claim
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.state.topic import StateTopic
from clusterlink_engine.supervisor.child import Supervised
from clusterlink_engine.supervisor.process_identity import identity
from clusterlink_engine.web.server import listen_when_free
from clusterlink_engine.web.site import Site, web_server
from clusterlink_engine.wire import given_up
from clusterlink_engine.wire.capabilities import ClusterRole
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata
from clusterlink_engine.wire.records.splitting import cut_compiled, splitter

log = logging.getLogger(__name__)

# Seconds to read and claim the state topic. Longer than a transaction that a dead process left open.
_STATE_SECONDS = 90.0

# Seconds that calls in flight may take to finish when the engine stops.
_API_GRACE_SECONDS = 5.0

# Seconds to store that all shards were released, in addition to the time for draining.
_RELEASE_SECONDS = 2.0


async def serve(settings: Settings, supervised: Supervised | None = None) -> None:
    """Run the engine until SIGTERM or SIGINT. A leader that has given up the lead goes on as a follower.

    Args:
        settings: Settings of the engine.
        supervised: Connection to the supervisor, if this process is one of several workers. The process also ends when its
            supervisor ends.

    Raises:
        ClusterlinkError: The engine cannot start or must not continue. The text contains the reason.
    """
    signalled = asyncio.Event()
    while not signalled.is_set():
        try:
            await _run(settings, supervised, signalled)
        except CutOffError:
            if supervised is not None:  # Its supervisor starts it again.
                raise


async def _run(settings: Settings, supervised: Supervised | None, signalled: asyncio.Event) -> None:
    stop: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def end(error: BaseException | None = None) -> None:
        if error is None:
            signalled.set()
        if stop.done():
            return
        if error is None:
            stop.set_result(None)
        else:
            stop.set_exception(error)

    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, end)
    if supervised is not None:
        supervised.end_with(end)
    process = Process(settings, end, supervised)
    starting = asyncio.create_task(process.start(), name="start")
    stop.add_done_callback(lambda _: starting.cancel())  # has no effect once the process has started
    try:
        await starting
    except asyncio.CancelledError:
        return stop.result()
    try:
        await stop
    finally:
        await process.stop()


class Process:
    """One engine process.

    Attributes:
        leader: Parts that exist only while this process leads. None before. A process that loses the
            leadership ends, so it never follows again.
    """

    def __init__(self, settings: Settings, end: FatalHandler, supervised: Supervised | None) -> None:
        """Build the process. No cluster or process is contacted before `start`."""
        self.leader: Leader | None = None
        self._leader_access = LeaderAccess(lambda: self.leader)
        self._settings = settings
        self._end = end
        self._supervised = supervised
        self._leads_now = asyncio.Event()
        self._leaving = False
        self._site = settings.remote_site.link
        self._listening = asyncio.Lock()
        self._tasks = Tasks(end)
        self._members = Tasks(end)
        msk_iam.allow_for_links(settings.limits.aws_role_arns)
        local, replication = settings.local_cluster, settings.replication
        self._cluster = Cluster(
            Side.LOCAL, local.bootstrap_servers, local, timeout=replication.request_timeout_ms / 1000
        )
        lease = Lease()
        self._state_topic = StateTopic(local, settings.state, end, lease.is_valid)
        admin = TopicAdmin(self._cluster)
        self._topics = Topics(self._cluster, admin, settings.state.topic)
        self._provisioner = StateTopicProvisioner(self._topics, admin, settings.state)
        self._retries = StartRetries(settings)
        self._journal = Journal()
        self._certificates = OfProcess(settings)
        self._turns = CallerTurns(current_caller)
        self._event_topic = EventTopic(self._topics, admin, settings, self._turns)
        self._set_topic = SetTopic(self._topics, admin, settings)

        # Mirroring.
        gaps = GapStrategy(
            self._cluster, replication, self._tasks, GapProducers(self._report_soon), settings.state.topic
        )
        self._local = Local(
            end=ClusterHandle(self._cluster, admin, self._topics),
            destination=Destination(self._cluster, replication, self._tasks, gaps, self._local_seen, self._is_own),
            gaps=gaps,
            budget=Budget(replication.buffer_bytes),
            limit=Bucket(),
            splitter=splitter(compiled=replication.record_code == "auto"),
            settings=replication,
            has_other_hosts=bool(settings.peers.listen),
            remote_servers=settings.remote_site.bootstrap_servers,
        )
        self._local_worker = LocalWorker(self._make_runtime, lease, gaps, self._limit, self._tasks)
        self._topic_watcher = TopicWatcher(self._local_worker, self._leader_access.state, self._tasks)
        self._progress = ProgressKeeper(lambda: self._local_worker.view, self._store_progress, self._tasks)

        # Other processes, and users.
        self._transport = PeerTransport(settings.api.peer_directory, settings.peers)
        self._membership = Membership(
            self._cluster,
            f"clusterlink-{settings.state.topic}",
            self._as_member,
            end,
            session_seconds=replication.session_ms / 1000,
            lease=lease,
            has_work=lambda: self._local_worker.has_grants,
            on_denied=self._retries.tell,
        )
        following = Following(self._local_worker, self._transport.open, self._about, lambda: self._leaving)
        self._follower = FollowerRole(self._membership, self._transport, following)
        self._journal.write_to(following.report_events)
        peers = Peers(lambda: self.leader.coordinator if self.leader is not None else None, self._journal.add)
        standing = LeaseStatus(self._why_no_lease, self._follower.other_hosts)
        self._server = Server(
            settings.api, self._transport, peers, self._follower.leader_place, self._journal, standing
        )
        site = Site(settings, self._server.calls.execute, self._metrics, self._is_ready, self._journal.add)
        self._web = web_server(settings, site.app)
        self._hub: Hub | None = None
        if settings.api.connector_listen and settings.api.tls is not None and not self._site:
            tls = Certificates(settings.api.tls.model_copy(update={"client_ca_file": None}), "api.tls")
            self._hub = Hub(settings.api.connector_listen, tls.server_context, lambda: self._local_worker.view.links)
        elif not self._site:
            use_no_hub()

    async def start(self) -> None:
        """Start the process. Return when it leads or follows the leader."""
        try:
            await self._start()
        except BaseException:
            await self._close()
            raise

    async def _start(self) -> None:
        if self._supervised is None and self._settings.http.listen:
            # Health checks need a response while the engine waits for the local cluster.
            self._tasks.start("listen for http", listen_when_free(self._web.start))
        if self._supervised is None:
            self._tasks.start("listen while waiting", self._listen_while_waiting())
        self._members.start("ending lost connections", given_up.watch(self._membership.lease.is_valid))
        self._tasks.start("watching the lease", self._server.calls.watch_lease())
        (await self._retries.repeat(self._cluster.capabilities)).require(ClusterRole.DESTINATION)
        if not self._site:
            await self._retries.repeat(self._provisioner.ensure)
        await self._server.start()
        if self._hub is not None:
            await self._hub.start()
        if not self._site:  # The state has the secrets of all links.
            records = await self._retries.repeat(lambda: self._state_topic.read(_STATE_SECONDS))
            await remove_dead_members(records, self._membership)
        self._members.start("membership in the group of engine processes", self._membership.run())
        takeover_watch = TakeoverWatch(self._cluster, self._settings.state.topic, self._membership.lease)
        self._members.start("watching the state topic", takeover_watch.run())
        group_view = await self._membership.change(self._membership.group_view)
        self._tasks.start("events", self._journal.run())
        self._local.destination.start()
        if not self._site:
            self._tasks.start("choosing how to fill gaps", self._local_worker.gaps.run())
        self._tasks.start("watching for silent sources", self._local_worker.watch_silent_sources())
        if self._supervised is not None:
            self._tasks.start("listen", self._listen_when_allowed(self._supervised))
        elif self._membership.leads:
            await self._listen()
        else:
            self._tasks.start("listen", self._listen_when_free())
        if self._membership.leads:
            await self._retries.repeat(self._lead)
        else:
            self._tasks.start("taking the lead", self._follower.run(group_view, self._lead))
        code = "compiled" if self._local.splitter is cut_compiled else "Python"
        log.info(
            "engine %s for cluster %s is running; record code: %s; modules: %s",
            __version__,
            self._cluster.cluster_id,
            code,
            MODULES,
        )
        if self._supervised is not None:
            handlers = {"leads": self._leads, "metrics": self._metrics, "ready": self._is_ready}
            self._tasks.start("supervisor", self._supervised.run(handlers, self._transport.socket))

    async def _listen_when_allowed(self, supervised: Supervised) -> None:
        """Listen when the supervisor allows it. Only one worker listens at a time. When it ends, another one takes over."""
        await supervised.may_listen.wait()
        await self._listen_when_free()

    async def _listen_when_free(self) -> None:
        await listen_when_free(self._listen, lambda: not self._server.address and is_taken(self._settings.api))

    async def _listen_while_waiting(self) -> None:
        """Listen as soon as the local cluster delays the start, so that `status` can say why."""
        await self._retries.has_failed.wait()
        await self._listen_when_free()

    async def _listen(self) -> None:
        async with self._listening:
            if not self._server.address:
                await self._server.listen()
                log.info("the API listens on %s", self._server.address)

    async def _lead(self) -> None:
        """Claim the state topic, and become the leader."""
        claim = Claim(
            instance_id=uuid4().hex,
            host=socket.gethostname(),
            pid=os.getpid(),
            version=__version__,
            process=identity(),
            member_id=self._membership.member_id,
        )
        # Get the topic id before reading the topic. Otherwise it would go unnoticed if the topic is re-created in between.
        topic_id = await self._retries.repeat(self._provisioner.ensure)
        records = await self._state_topic.open(claim, _STATE_SECONDS)
        state = StateStore(self._state_topic, self._provisioner, records, topic_id, self._end)
        # An engine of an earlier version owned all partitions, and may have left pending writes on some of them.
        former = self._state_topic.former_claim
        was_left = former is not None and not former.released
        self._local_worker.use(state, leads=True)
        leader = self.leader = Leader(
            self._settings,
            state,
            self._local_worker,
            self._topics,
            self._membership,
            self._journal,
            self._event_topic,
            self._set_topic,
            self._turns,
            about=self._about(),
            initial=ShardAssignment(
                name=ASSIGNMENT,
                generation=self._state_topic.claim_offset + 1,
                unsettled=tuple(range(SHARDS)) if was_left else (),
            ),
            instance_id=claim.instance_id,
            end=self._end,
        )
        self._server.lead(leader)
        leader.start()
        self._leads_now.set()
        log.info("this engine process leads")

    # Handlers of the supervisor and of the HTTP listener.

    async def _metrics(self) -> str:
        worker = self._supervised.number if self._supervised is not None else 0
        return await metrics_text(
            self.leader, self._local_worker, self._local, self._turns, worker, own=self._certificates
        )

    async def _is_ready(self) -> bool:
        # A rolling upgrade replaces the next process only when this one is ready. It gets no work before
        # the last process with the old version, or without `peers`, has stopped.
        is_at_work = self._local_worker.has_grants or self._follower.gets_no_work()
        return is_at_work and self._membership.lease.is_valid()

    def _why_no_lease(self) -> str:
        return self._membership.why_no_lease(self._retries.error)

    async def _leads(self) -> bool:
        return self._leads_now.is_set()

    # Functions that links call.

    def _make_runtime(self, link: Link) -> LinkRuntime:
        listeners = Listeners(
            topics=self._topic_watcher,
            leader=self._leader_access,
            retired=self._local_worker.retired,
            may_write=self._membership.lease.confirmed,
            watcher=Watcher(
                failed=self._progress.failed,
                memory_changed=self._progress.memory_changed,
                overtaken=self._progress.overtaken,
                warned=self._progress.warned,
                sealed=lambda _: self._local_worker.on_change(),
            ),
        )
        return LinkRuntime(
            link, lambda: self._local_worker.view, self._local, listeners, on_failure=self._local_worker.restart
        )

    async def _store_progress(self, records: Sequence[PartitionProgress]) -> None:
        if self.leader is not None:
            await self.leader.coordinator.store(self._membership.member_id, records)
        else:
            await self._follower.following.store(records)

    def _local_seen(self, metadata: Metadata) -> None:
        self._topic_watcher.mirror_seen(None, Direction.REMOTE_TO_LOCAL, metadata)

    def _is_own(self, topic: str) -> bool:
        return topic == self._settings.state.topic or is_mirrored(
            self._local_worker.view, Direction.REMOTE_TO_LOCAL, topic
        )

    def _limit(self, part: float) -> None:
        rate = self._settings.replication.max_bytes_per_second * part
        self._local.limit.set_rate(rate, asyncio.get_running_loop().time())

    # Reports to other processes.

    def _report_soon(self) -> None:
        self._local_worker.on_change()

    def _as_member(self) -> Member:
        misses = reach.misses(
            self._local_worker.sights(), has_looked=self._local_worker.has_grants or not self._local.has_other_hosts
        )
        # Without an address and shards, members of earlier versions choose a process at a remote site last.
        place = socket.gethostname(), os.getpid(), self._transport.socket, "" if self._site else self._transport.address
        return Member(*place, site=self._site, misses=misses, problem=self._follower.problem)

    def _about(self) -> WorkerReport:
        return WorkerReport(
            self._membership.member_id,
            socket.gethostname(),
            os.getpid(),
            identity(),
            certificates=to_report(self._certificates.current()),
            site=self._site,
            sights=self._local_worker.sights() if self._local.has_other_hosts else None,
        )

    # Stopping.

    async def stop(self) -> None:
        """Stop in stages, so that work in flight can finish."""
        log.info("stopping")
        if self.leader is not None:
            self.leader.events.close()
        # First reject new requests. Then write or drop the fetched records, wait for the responses, and store the progress.
        await self._server.refuse(_API_GRACE_SECONDS)
        has_lease = self._membership.lease.is_valid
        if has_lease():
            await self._release_shards(DRAIN_SECONDS + _RELEASE_SECONDS)
        await self._local_worker.stop(DRAIN_SECONDS if has_lease() else 0.0)
        await self._close()
        log.info("stopped")

    async def _release_shards(self, timeout: float) -> None:
        """Release all shards, so that other processes can continue at once."""
        self._leaving = True
        clock = asyncio.get_running_loop().time
        deadline = clock() + timeout
        if self.leader is None and self._local_worker.has_grants:
            # The leader takes the shards back. If it ends meanwhile, this process may become the leader.
            waiting = [
                asyncio.ensure_future(event.wait()) for event in (self._local_worker.said_goodbye, self._leads_now)
            ]
            done, pending = await asyncio.wait(waiting, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            for late in pending:
                late.cancel()
            if not done:
                log.info(
                    "no leader has taken back the shards of this process, so the next one waits for its lease to expire"
                )
        if self.leader is not None:
            await self.leader.coordinator.leave(deadline - clock())

    async def _close(self) -> None:
        if self.leader is not None:
            await self.leader.close()
        await self._tasks.cancel()  # If a failure is not stored yet, the next process detects it again.
        await self._members.cancel()
        await self._membership.leave()  # Now other processes may take over.
        await self._server.stop()
        await self._web.stop()
        if self._hub is not None:
            self._hub.close()
        await self._state_topic.close()  # Last, because the other parts may have stored their state until now.
        self._cluster.close()
