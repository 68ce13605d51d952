"""Coordinator of the engine processes, part of the leader: it assigns shards to them and takes shards back.

The leader stores what a process may write before it tells the process, so that the next leader
knows it. A shard moves only after its owner has released it, or cannot write any more. The latter is
the case when the owner has left the group, its lease has expired, and its transactional ids are
fenced.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime

from clusterlink_engine.admin.transactions import init_producer
from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import (
    ClusterlinkError,
    CutOffError,
    KafkaError,
    NotLeadingError,
    StateFencedError,
    is_retriable,
)
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.coordination.assignment import (
    ASSIGNMENT,
    SHARDS,
    MemberStatus,
    first_shard,
    next_assignment,
    planned_owners,
    shard_of,
)
from clusterlink_engine.coordination.engine_processes import EngineProcesses
from clusterlink_engine.coordination.group import Member, Membership
from clusterlink_engine.coordination.lost_processes import LostProcess, LostProcesses
from clusterlink_engine.coordination.members import MemberProcess, ThisProcess
from clusterlink_engine.coordination.messages import Command, ShardGrant, WorkerReport
from clusterlink_engine.coordination.shared_records import (
    SharedRecords,
    encoded,
    is_for_all,
    of_link,
    shard_of_progress,
)
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.model import reach
from clusterlink_engine.model.mirrors import PartitionProgress
from clusterlink_engine.model.shards import ShardAssignment, ShardOwner
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.replication.gap_strategy import transactional_ids
from clusterlink_engine.replication.lease import clock
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

# A process that has shards, is in the group, and sends no report for this time is removed from the
# group.
_SILENT_SECONDS = 10.0

# Longest time between two checks of the assignment.
_LOOK_SECONDS = 1.0


class Coordinator:
    """Assigns shards to all engine processes with the same state topic.

    Attributes:
        problem: Sentence about a problem that an operator must solve. None if there is none.
        processes: What the connected processes report.
    """

    def __init__(
        self,
        state: StateStore,
        local_worker: LocalWorker,
        membership: Membership,
        cluster: Cluster,
        *,
        about: WorkerReport,
        state_topic: str,
        initial: ShardAssignment,
    ) -> None:
        """Start with this process alone.

        Args:
            state: State store of this process, which leads.
            local_worker: Local worker of this process.
            membership: Membership of this process, which knows the other members.
            cluster: Local cluster.
            about: Description of this process.
            state_topic: Name of the state topic, from which transactional ids are derived.
            initial: Assignment to start with if none is stored.
        """
        self._state = state
        self._local_worker = local_worker
        self._membership = membership
        self._cluster = cluster
        self._state_topic = state_topic
        self._initial = initial
        self.problem: str | None = None
        self._self = ThisProcess(about, local_worker)
        self._members: dict[str, MemberProcess] = {self._self.member_id: self._self}
        self.processes = EngineProcesses(state, self._members, lambda: self._assignment)
        # Both on the clock of the lease: when a disconnected member was last heard from, and until
        # when a removed member may write.
        self._heard: dict[str, float] = {}
        self._expelled: dict[str, float] = {}
        self._awaited = set(self._assignment.workers)  # Processes of the former leader that have not joined yet.
        self._reach = reach.Reach()
        self._moved_at = clock()
        self._lost = LostProcesses()
        self._lost.start(self._assignment.workers, self._self.member_id, self._self.about, datetime.now(UTC))
        self._updating = asyncio.Lock()
        self._wake = asyncio.Event()
        self._shared = SharedRecords(state.everything())
        state.listeners.append(self._send_changes)
        local_worker.on_change = self._changed

    # Processes that are lost or cut off.

    def lost_processes(self) -> list[LostProcess]:
        """Return the engine processes that are gone without a shutdown and were not replaced."""
        hosts = {member.host for member in self.not_joined()}
        return [process for process in self._lost.gone(datetime.now(UTC)) if process.worker.host not in hosts]

    def not_joined(self) -> list[Member]:
        """Return the members of the group that say why they cannot connect to this process."""
        members = self._membership.group_view.members
        return [member for name, member in members.items() if member.problem and name not in self._members]

    def cut_off(self) -> list[reach.CutOff]:
        """Return for each host the links whose remote clusters another one reaches better."""
        self._self.refresh()
        return reach.differences(self._sights(), {name: member.about.host for name, member in self._members.items()})

    def reached_by_others(self) -> set[str]:
        """Return the links of which another process has last reported that it reaches all remote brokers."""
        others = (member.sights or {} for member in self._members.values() if member is not self._self)
        return {link for sights in others for link, sight in sights.items() if sight.reached and not sight.missed}

    @property
    def is_moving(self) -> bool:
        """Whether shards have moved so recently that their new owners may not have read their sources yet."""
        return clock() - self._moved_at < _SILENT_SECONDS

    def _sights(self) -> dict[str, reach.Sights]:
        return {name: member.sights for name, member in self._members.items() if member.sights is not None}

    def _changed(self) -> None:
        """Check conditions and the assignment again, because something has changed in this process."""
        self.processes.changed()
        self._wake.set()

    # Connections to other processes.

    def join(self, report: WorkerReport, send: Callable[[Command], None]) -> None:
        """Accept another process after its first report, and send it the state that it needs.

        Raises:
            NotLeadingError: This process does not know the other one as a member of the group.
        """
        if report.member_id not in self._membership.group_view.members or report.member_id == self._self.member_id:
            raise NotLeadingError("The leader does not know this member of the group yet.")
        member = self._members[report.member_id] = MemberProcess(report, send)
        member.update(report)
        member.applied = -1
        if report.member_id in self._awaited:
            # After a takeover, all processes join at once. The others may only be waiting for their turn.
            self._awaited.remove(report.member_id)
            self._heard.update(dict.fromkeys(self._awaited & self._heard.keys(), clock()))
        self._lost.join(report.member_id, member.about)
        own = {
            shard: ShardGrant(grant.generation, grant.settled)
            for shard, grant in self._assignment.grants.items()
            if grant.member_id == report.member_id
        }
        # The same command contains grants and records. So the process continues without a break with
        # the partitions that it got from an earlier leader.
        member.grants = own
        member.send(
            records=self._shared.snapshot(own, member.site),
            is_snapshot=True,
            grants=own,
            lanes=self._assignment.lanes,
            gap_producer_ids=self._assignment.gap_producer_ids,
        )
        member.gap_producer_ids_sent = self._assignment.gap_producer_ids
        log.info("the engine process with pid %d on %s has joined", report.pid, report.host)
        self._wake.set()

    def report(self, report: WorkerReport) -> None:
        """Process a report of a process that has joined."""
        member = self._members[report.member_id]
        if member.changes_assignment(report):
            self._wake.set()
        member.update(report)
        self.processes.changed()

    def disconnected(self, member_id: str, send: Callable[[Command], None]) -> None:
        """Note that the connection to a process broke. The process keeps its shards for now."""
        member = self._members.get(member_id)
        if member is not None and member.is_connected_by(send):
            del self._members[member_id]
            self._heard[member_id] = clock()
            if not member.leaving:
                self._lost.lose(member_id, member.about, datetime.now(UTC))
            self._wake.set()

    async def store(self, member_id: str, records: Sequence[PartitionProgress]) -> None:
        """Store the progress of partitions for the process that owns them.

        Raises:
            StateFencedError: The process does not own all of these partitions.
            StateError: Nothing was stored.
        """

        def check() -> None:
            for record in records:
                if self._owner_of(record) != member_id:
                    raise StateFencedError(f"The partition {record.name} belongs to another engine process.")

        # Ignore late records of topics that have been deleted.
        mirrors = self._state.mirrors
        present = [
            record
            for record in records
            if (mirror := mirrors.get(record.name.rpartition("/")[0])) and mirror.topic_id == record.topic_id
        ]
        if present:
            await self._state.write(*present, guard=check)

    def _owner_of(self, progress: PartitionProgress) -> str:
        first = first_shard(self._assignment.lanes, self._state.mirrors.get(progress.name.rpartition("/")[0]))
        grant = self._assignment.grants.get(first + shard_of_progress(progress.name))
        return grant.member_id if grant is not None else ""

    def _send_changes(self, changes: Mapping[str, Stored | None]) -> None:
        self._shared.put(changes)
        if not (others := [member for member in self._members.values() if member is not self._self]):
            return
        for_all = {key: value for key, value in changes.items() if is_for_all(key, value)}
        common = {
            site: encoded(of_link(for_all, site) if site else for_all) for site in {member.site for member in others}
        }
        grants, firsts = self._assignment.grants, range(0, SHARDS * (len(self._assignment.lanes) + 1), SHARDS)
        owned: defaultdict[str, dict[str, Stored]] = defaultdict(dict)
        for key, value in changes.items():
            if isinstance(value, PartitionProgress):
                # A reverse moves a partition to another lane, without a new grant.
                for grant in filter(None, (grants.get(first + shard_of_progress(value.name)) for first in firsts)):
                    owned[grant.member_id][key] = value
        for member in others:
            if records := {**common[member.site], **encoded(owned[member.member_id])}:
                member.send(records=records)

    # Assignment of shards.

    @property
    def _assignment(self) -> ShardAssignment:
        return self._state.allocations.get(ASSIGNMENT, self._initial)

    async def run(self, give_up: Callable[[CutOffError], None] = lambda _: None) -> None:
        """Keep the assignment up to date. After a refusal of the cluster, try again until its cause is repaired.

        `give_up` is called if another process should lead. Until this one stops, it still assigns the shards.
        """
        backoff = Backoff(0.1, 5.0)
        while True:
            self._wake.clear()
            if not self._self.leaving and (host := self._better_leader()):
                self._self.leaving = True
                give_up(CutOffError(f"The process on {host} reaches remote brokers that this one misses."))
            try:
                await self.update()
            except ClusterlinkError as error:
                if not isinstance(error, KafkaError) and not is_retriable(error):
                    raise
                log.warning("the assignment of shards cannot be updated: %s", error)
                await backoff.wait()
                continue
            backoff.reset()
            await wait_for(self._wake, _LOOK_SECONDS)

    def _better_leader(self) -> str:
        """Return the host of a process that reaches more, or nothing. The syncs and all commands run in the leader."""
        self._self.refresh()
        local = {name: sights for name, sights in self._sights().items() if not self._members[name].site}
        other = reach.better_leader(self._self.sights or {}, local)
        return other and self._members[other].about.host

    async def leave(self, timeout: float) -> None:
        """Release all shards of this process, and store that. Give up after `timeout` seconds."""
        self._self.leaving = True
        try:
            async with asyncio.timeout(timeout):
                while any(grant.member_id == self._self.member_id for grant in self._assignment.grants.values()):
                    await self.update()
                    await asyncio.sleep(0.01)
        except (TimeoutError, ClusterlinkError) as error:
            log.info(
                "some shards are not released, so the next leader waits until the lease of this process has expired: %s",
                error or "the time limit was reached",
            )

    async def update(self) -> None:
        """Take back and assign the shards that can move now.

        Raises:
            ClusterlinkError: The assignment could not be stored, or a dead process could not be
                fenced. No shard was assigned.
        """
        async with self._updating:
            await self._update()

    async def _update(self) -> None:
        self._self.refresh()
        gone = await self._gone()
        members = {name: member for name, member in self._members.items() if name not in gone}
        sights = {name: found for name, found in self._sights().items() if name in members}
        local = [name for name, member in members.items() if not (member.site or member.leaving)]
        cut_off = self._reach.cut_off(sights, local, clock())
        present = {name: self._status_of(member, sights, cut_off) for name, member in members.items()}
        self._check_generation(present.values())
        following = next_assignment(self._assignment, present, gone)
        if following != self._state.allocations.get(ASSIGNMENT):
            await self._state.write(following)
            self._moved_at = clock()
        for name in gone:
            self._expelled.pop(name, None)
            self._heard.pop(name, None)
            # Its connection can outlast its membership, for example if it has lost only the local cluster.
            if (member := self._members.pop(name, None)) is not None and not member.leaving:
                self._lost.lose(name, member.about, datetime.now(UTC))
        self._send_commands(present)

    def _check_generation(self, present: Iterable[MemberStatus]) -> None:
        """Report a problem if partitions remember a higher generation than the state."""
        remembered = max((process.outranked_by for process in present), default=0)
        if remembered > self._assignment.generation:
            self.problem = (
                "The state topic contains an older state, for example from a backup: mirror partitions remember generation "
                f"{remembered}, the state {self._assignment.generation}. Later changes are lost. Check each link and mirror "
                "topic: a topic that was promoted since then is a mirror topic again, and a deleted one may be created again."
            )
            log.error("%s", self.problem)

    def _status_of(
        self, member: MemberProcess, sights: Mapping[str, reach.Sights], cut_off: Iterable[tuple[str, str]]
    ) -> MemberStatus:
        owned = {shard for shard, grant in self._assignment.grants.items() if grant.member_id == member.member_id}
        released: set[int] = set()
        if member.applied >= member.grants_sent_in > 0:
            released = owned - member.grants.keys()
            for topic, index in member.partitions() if released else ():
                if (mirror := self._state.mirrors.get(topic)) is not None:
                    released.discard(first_shard(self._assignment.lanes, mirror) + shard_of(topic, index))
                else:  # Its lane is not known any more.
                    released = {shard for shard in released if shard % SHARDS != shard_of(topic, index)}
        links = self._state.links.keys() & {member.site} if member.site else self._state.links.keys()
        return MemberStatus(
            worker=member.about,
            claimed=member.claimed,
            released=released,
            undrained=member.undrained,
            leaving=member.leaving,
            outranked_by=member.outranked_by,
            site=member.site,
            cut_off=[link for name, link in cut_off if name == member.member_id],
            is_on_trial=not owned
            and member.sights is not None
            and ((not links and bool(member.site)) or reach.is_undecided(member.sights, links, sights)),
        )

    def _send_commands(self, present: Mapping[str, MemberStatus]) -> None:
        """Send each process its part of the assignment, if that has changed."""
        assignment = self._assignment
        plan = planned_owners(assignment, present)
        for name, member in self._members.items():
            worker = assignment.workers.get(name)
            if worker is None:
                if member.leaving and not member.said_goodbye:
                    member.said_goodbye = True
                    member.send(goodbye=True)
                continue
            grants = {
                shard: ShardGrant(grant.generation, grant.settled)
                for shard, grant in assignment.grants.items()
                if grant.member_id == name and plan.get(shard) == name
            }
            parts: dict[str, object] = {}
            if not member.has_slot:
                parts["slot"] = worker.slot
            if grants != member.grants or not member.grants_sent_in:
                parts["grants"], parts["lanes"] = grants, assignment.lanes
            if member is not self._self and (new := grants.keys() - member.grants.keys()):
                parts["records"] = self._shared.progress_in(new)
            if assignment.gap_producer_ids != member.gap_producer_ids_sent:
                parts["gap_producer_ids"] = assignment.gap_producer_ids
            if parts:
                member.has_slot, member.grants, member.gap_producer_ids_sent = True, grants, assignment.gap_producer_ids
                if "grants" in parts:
                    member.grants_sent_in = member.sent + 1
                member.send(**parts)

    async def _gone(self) -> set[str]:
        """Return the processes that cannot write any more, after fencing them. Remove silent processes from the group.

        Raises:
            NotLeadingError: This process itself is not in the group.
            KafkaError: A process could not be fenced.
        """
        gone: set[str] = set()
        alive = self._membership.group_view.members
        if self._self.member_id not in alive:
            # All other processes would look dead, and their shards would be assigned twice.
            raise NotLeadingError("This engine process is not in the group, so it does not know the other members.")
        for name, worker in self._assignment.workers.items():
            if name in alive and name not in self._expelled:
                if name not in self._members and clock() - self._heard.setdefault(name, clock()) > _SILENT_SECONDS:
                    await self._expel(name, worker, alive[name].session_seconds)
                continue
            if worker.expelled_for and clock() < self._expelled.setdefault(name, clock() + worker.expelled_for):
                continue  # Its last lease may still be valid.
            for transactional_id in transactional_ids(self._state_topic, worker.slot):
                await init_producer(self._cluster, transactional_id)
            await self._local_worker.fence_remote(worker.slot)
            log.info(
                "the engine process with pid %d on %s is gone, so its shards are reassigned", worker.pid, worker.host
            )
            gone.add(name)
        return gone

    async def _expel(self, name: str, worker: ShardOwner, session_seconds: float) -> None:
        """Remove a silent process from the group.

        Its lease may last for another session, whose length its own settings determine. That length
        is stored first. Otherwise the next leader would find the process missing in the group, and
        would not know how long to wait.

        Raises:
            ClusterlinkError: The process may still be in the group.
        """
        log.warning(
            "the engine process with pid %d on %s has not reported for %g s, so it is removed from the group",
            worker.pid,
            worker.host,
            _SILENT_SECONDS,
        )
        marked = worker.model_copy(update={"expelled_for": session_seconds})
        await self._state.write(
            self._assignment.model_copy(update={"workers": {**self._assignment.workers, name: marked}})
        )
        await self._membership.remove(name)
        self._expelled[name] = clock() + session_seconds
