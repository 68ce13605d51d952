"""One membership of a process in its engine, with everything that the process may write under it.

A process that has lost its session drops the whole `Session` and builds a new one. So no connection,
producer or cached state of the old member can act in the name of the new one.

While a session leads, it also has a `Leader`. The other parts look the leader up each time they need it,
because a session may become the leader at any moment.
"""

import asyncio
import logging
import os
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple
from uuid import uuid4

from clusterlink_engine import __version__
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.api.audit import current_caller
from clusterlink_engine.api.peers.service import Following
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.app.follower import FollowerRole, remove_dead_members
from clusterlink_engine.app.metrics import rendered_metrics
from clusterlink_engine.app.start_retries import StartRetries
from clusterlink_engine.base.aio import CallerTurns, Tasks
from clusterlink_engine.base.errors import Side, StateFencedError
from clusterlink_engine.checks.facts.certificates import OfProcess
from clusterlink_engine.coordination.assignment import ASSIGNMENT, SHARDS
from clusterlink_engine.coordination.group import Member, Membership
from clusterlink_engine.coordination.messages import WorkerReport
from clusterlink_engine.coordination.progress import ProgressKeeper
from clusterlink_engine.coordination.takeover_watch import TakeoverWatch
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.events.topic import EventTopic
from clusterlink_engine.leader.access import LeaderAccess
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.topic_watcher import TopicWatcher
from clusterlink_engine.model import reach
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import PartitionProgress
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.observability.build_info import MODULES
from clusterlink_engine.observability.exposition import Rendered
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
from clusterlink_engine.security.expiry import to_report
from clusterlink_engine.set_aside.topic import SetTopic
from clusterlink_engine.settings import Settings
from clusterlink_engine.state.provisioning import StateTopicProvisioner
from clusterlink_engine.state.records import Claim
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.state.topic import StateTopic
from clusterlink_engine.supervisor.process_identity import identity
from clusterlink_engine.wire.capabilities import ClusterRole
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata
from clusterlink_engine.wire.records.splitting import cut_compiled, splitter

log = logging.getLogger(__name__)

# Seconds to read and claim the state topic. Longer than a transaction that a dead process left open.
_STATE_SECONDS = 90.0

# Seconds to store that all shards were released, in addition to the time for draining.
RELEASE_SECONDS = 2.0


class Lasting(NamedTuple):
    """Parts of a process that outlast its sessions.

    Attributes:
        transport: Connections to the other processes.
        journal: Events that are not written yet.
        certificates: Certificates of the process.
        serve_as_leader: Makes the API execute its calls with a leader.
    """

    transport: PeerTransport
    journal: Journal
    certificates: OfProcess
    serve_as_leader: Callable[[Leader], None]


class Session:
    """A process as one member of its engine.

    Attributes:
        ended: Gets the first error after which the session must stop.
        leader: Parts that exist only while this session leads. None before. A session that loses the
            leadership ends, so it never follows again.
        membership: Place in the group of the engine's processes.
        follower: Role while another process leads.
        retries: Waits for the local cluster.
    """

    def __init__(self, settings: Settings, lasting: Lasting, *, is_first: bool) -> None:
        """Build the session. No cluster or process is contacted before `prepare`."""
        self.ended: asyncio.Future[BaseException] = asyncio.get_running_loop().create_future()
        self.leader: Leader | None = None
        self._leader_access = LeaderAccess(lambda: self.leader)
        self._settings = settings
        self._transport = lasting.transport
        self._journal = lasting.journal
        self._lasting = lasting
        self._leads_now = asyncio.Event()
        self._leaving = False
        self._site = settings.remote_site.link
        self._tasks = Tasks(self.end)
        self._members = Tasks(self.end)
        self._heartbeats: asyncio.Task[None] | None = None
        local = settings.local_cluster
        replication = settings.replication
        self._cluster = Cluster(
            Side.LOCAL, local.bootstrap_servers, local, timeout=replication.request_timeout_ms / 1000
        )
        lease = Lease()
        self._state_topic = StateTopic(local, settings.state, self.end, lease.is_valid)
        admin = TopicAdmin(self._cluster)
        self._topics = Topics(self._cluster, admin, settings.state.topic)
        self._provisioner = StateTopicProvisioner(self._topics, admin, settings.state)
        self.retries = StartRetries(settings, gives_up=is_first)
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

        # Other processes.
        self.membership = Membership(
            self._cluster,
            f"clusterlink-{settings.state.topic}",
            self._as_member,
            self.end,
            session_seconds=replication.session_ms / 1000,
            lease=lease,
            has_work=lambda: self._local_worker.has_grants,
            on_denied=self.retries.tell,
        )
        following = Following(self._local_worker, self._transport.open, self._about, lambda: self._leaving)
        self.follower = FollowerRole(self.membership, self._transport, following)
        self._journal.write_to(following.report_events)

    def end(self, error: BaseException) -> None:
        """End the session. If another process may have replaced it, stop writing at once."""
        if isinstance(error, StateFencedError):
            if self._heartbeats is not None:
                self._heartbeats.cancel()  # They would join again.
            self.membership.lease.revoke()
        if not self.ended.done():
            self.ended.set_result(error)

    # Starting, in three steps.

    async def prepare(self) -> None:
        """Wait for the local cluster, and create the state topic."""
        (await self.retries.repeat(self._cluster.capabilities)).require(ClusterRole.DESTINATION)
        if not self._site:
            await self.retries.repeat(self._provisioner.ensure)

    async def join(self) -> None:
        """Become a member. The other processes must be able to reach this one by now."""
        if not self._site:  # The state has the secrets of all links.
            records = await self.retries.repeat(lambda: self._state_topic.read(_STATE_SECONDS))
            await remove_dead_members(records, self.membership)
        self._heartbeats = self._members.start("membership in the group of engine processes", self.membership.run())
        takeover_watch = TakeoverWatch(self._cluster, self._settings.state.topic, self.membership.lease)
        self._members.start("watching the state topic", takeover_watch.run())
        await self.membership.change(self.membership.group_view)

    async def take_role(self) -> None:
        """Begin to work. Return when this session leads or follows the leader."""
        self._tasks.start("events", self._journal.run())
        self._local.destination.start()
        if not self._site:
            self._tasks.start("choosing how to fill gaps", self._local_worker.gaps.run())
        self._tasks.start("watching for silent sources", self._local_worker.watch_silent_sources())
        if self.membership.leads:
            await self.retries.repeat(self._lead)
        else:
            self._tasks.start("taking the lead", self.follower.run(self.membership.group_view, self._lead))
        code = "compiled" if self._local.splitter is cut_compiled else "Python"
        log.info(
            "engine %s for cluster %s is running; record code: %s; modules: %s",
            __version__,
            self._cluster.cluster_id,
            code,
            MODULES,
        )

    async def _lead(self) -> None:
        """Claim the state topic, and become the leader."""
        claim = Claim(
            instance_id=uuid4().hex,
            host=socket.gethostname(),
            pid=os.getpid(),
            version=__version__,
            process=identity(),
            member_id=self.membership.member_id,
        )
        # Get the topic id before reading the topic. Otherwise it would go unnoticed if the topic is re-created in between.
        topic_id = await self.retries.repeat(self._provisioner.ensure)
        records = await self._state_topic.open(claim, _STATE_SECONDS)
        if self.ended.done():  # The API has resigned, and must not get this leader.
            return
        state = StateStore(self._state_topic, self._provisioner, records, topic_id, self.end)
        # If a former leader has left no assignment, it is unknown which partitions have its pending writes.
        was_left = self._state_topic.former_claim is not None
        self._local_worker.use(state, leads=True)
        leader = self.leader = Leader(
            self._settings,
            state,
            self._local_worker,
            self._topics,
            self.membership,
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
            end=self.end,
        )
        self._lasting.serve_as_leader(leader)
        leader.start()
        self._leads_now.set()
        log.info("this engine process leads")

    # What the process shows.

    async def metrics(self, worker: int) -> Rendered:
        """Return the metrics. `worker` is the number that the supervisor has assigned."""
        return await rendered_metrics(
            self.leader, self._local_worker, self._local, self._turns, worker, own=self._lasting.certificates
        )

    @property
    def is_ready(self) -> bool:
        """Whether a rolling upgrade may replace the next process."""
        # This process gets no work while the leader has another version, or lacks `peers`.
        is_at_work = self._local_worker.has_grants or self.follower.gets_no_work()
        return is_at_work and self.membership.lease.is_valid()

    @property
    def links(self) -> Mapping[str, Link] | None:
        """The links, or None until this session has learned them."""
        return self._local_worker.view.links if self._local_worker.has_view else None

    @property
    def local_processes(self) -> int:
        """Number of the engine's processes that are not at a remote site."""
        return sum(not member.site for member in self.membership.group_view.members.values())

    def why_no_lease(self) -> str:
        """Return why this session may not write, as a sentence. Empty if it may."""
        return self.membership.why_no_lease(self.retries.error)

    # Functions that links call.

    def _make_runtime(self, link: Link) -> LinkRuntime:
        listeners = Listeners(
            topics=self._topic_watcher,
            leader=self._leader_access,
            retired=self._local_worker.retired,
            may_write=self.membership.lease.confirmed,
            watcher=Watcher(
                failed=self._progress.failed,
                memory_changed=self._progress.memory_changed,
                overtaken=self._progress.overtaken,
                marker_sent=self._progress.marker_sent,
                warned=self._progress.warned,
                finished=lambda _: self._local_worker.on_change(),
            ),
        )
        return LinkRuntime(
            link, lambda: self._local_worker.view, self._local, listeners, on_failure=self._local_worker.restart
        )

    async def _store_progress(self, records: Sequence[PartitionProgress]) -> None:
        if self.leader is not None:
            await self.leader.coordinator.store(self.membership.member_id, records)
        else:
            await self.follower.following.store(records)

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
        # A process at a remote site never leads, so it names no address to which the others could relay calls.
        place = socket.gethostname(), os.getpid(), self._transport.socket, "" if self._site else self._transport.address
        return Member(*place, site=self._site, misses=misses, problem=self.follower.problem)

    def _about(self) -> WorkerReport:
        return WorkerReport(
            self.membership.member_id,
            socket.gethostname(),
            os.getpid(),
            identity(),
            certificates=to_report(self._lasting.certificates.current()),
            site=self._site,
            sights=self._local_worker.sights() if self._local.has_other_hosts else None,
        )

    # Stopping.

    async def stop(self) -> None:
        """Write or drop the fetched records, wait for the responses, store the progress, and leave."""
        has_lease = self.membership.lease.is_valid
        if has_lease():
            await self._release_shards(DRAIN_SECONDS + RELEASE_SECONDS)
        await self._local_worker.stop(DRAIN_SECONDS if has_lease() else 0.0)
        await self._close()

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
        await self.membership.leave()  # Now other processes may take over.
        await self._state_topic.close()  # Last, because the other parts may have stored their state until now.
        self._cluster.close()
