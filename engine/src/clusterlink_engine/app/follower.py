"""Follow the engine leader until this process must lead."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from clusterlink_engine.api.peers.service import Following
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.base.errors import ClusterlinkError, KafkaError, NotLeadingError, StateUnavailableError
from clusterlink_engine.base.retries import Backoff, Delays
from clusterlink_engine.coordination.group import GroupView, Member, Membership
from clusterlink_engine.model.shards import ShardAssignment
from clusterlink_engine.state.records import CLAIM_KEY, Claim
from clusterlink_engine.state.topic import Records
from clusterlink_engine.supervisor.process_identity import is_dead

log = logging.getLogger(__name__)

# Time in which the group notices that the leader has ended, and another process leads.
_HANDOVER_SECONDS = 5.0


class FollowerRole:
    """Role of a process while another one leads.

    Attributes:
        following: Connection to the leader, over which this process gets its work and reports.
        problem: Why that connection keeps failing. Empty if it does not.
    """

    def __init__(self, membership: Membership, transport: PeerTransport, following: Following) -> None:
        self._membership, self._transport, self.following = membership, transport, following
        self.problem = ""
        self._failing_since: float | None = None

    def leader_place(self) -> str:
        """Return the address of the leader. Empty if the leader is this process, unknown, or unreachable from here."""
        leader = self._other_leader()
        return self._transport.place_of(leader) if leader is not None else ""

    def gets_no_work(self) -> bool:
        """Return whether the leader refuses this process, or can never share work because only this one has `peers`."""
        if (place := self.leader_place()) and self.following.refused_by == place:
            return True
        return (leader := self._other_leader()) is not None and self._transport.is_without_peers(leader)

    def _other_leader(self) -> Member | None:
        group_view = self._membership.group_view
        return None if group_view.leader == self._membership.member_id else group_view.members.get(group_view.leader)

    def other_hosts(self) -> list[str]:
        """Return the addresses of the processes on other machines that can lead, as this one has last known them."""
        members = self._membership.group_view.members.values()
        return [
            member.remote for member in members if member.remote and self._transport.place_of(member) == member.remote
        ]

    def _note(self, problem: str) -> None:
        """Tell the other members when the connection to the leader has failed for some time."""
        now = asyncio.get_running_loop().time()
        self._failing_since = (self._failing_since or now) if problem else None
        if not problem:
            self.problem = ""
        elif not self.problem and now - (self._failing_since or now) >= _HANDOVER_SECONDS:
            log.warning("this engine process gets no work: %s", problem)
            self.problem = problem
            self._membership.describe_again()

    async def run(self, group_view: GroupView, lead: Callable[[], Awaitable[None]]) -> None:
        """Follow the leader. When this process must lead, try until the local cluster permits it."""
        backoff = Backoff(0.5, 5.0)
        while True:
            await self._follow_leader(group_view)
            try:
                return await lead()
            except (KafkaError, StateUnavailableError) as error:
                log.warning("this process must lead, but cannot yet: %s", error)
                backoff.failed(error)
            await backoff.wait()
            group_view = self._membership.group_view

    async def _follow_leader(self, group_view: GroupView) -> None:
        """Follow the leader until this process must lead."""
        backoff = Delays(0.1, 1.0)  # The leader reports a process that does not follow it.
        logged = ""
        while not self._membership.leads:
            place = self.leader_place()
            if not place:
                group_view = await self._wait_for_reachable_leader(group_view)
                continue
            following = asyncio.ensure_future(self.following.follow(place, lambda: self._note("")))
            moving = asyncio.ensure_future(self._membership.change(group_view))
            try:
                await asyncio.wait([following, moving], return_when=asyncio.FIRST_COMPLETED)
            finally:
                following.cancel()
                moving.cancel()
                ended, moved = await asyncio.gather(following, moving, return_exceptions=True)
            if isinstance(moved, GroupView):
                group_view = moved
            if isinstance(ended, NotLeadingError):
                self._membership.look_now()  # A leader that stops has left the group already.
                log.log(logging.DEBUG if logged == str(ended) else logging.INFO, "%s", ended)
                logged = str(ended)
                self._note("" if self.following.refused_by == place else logged)
            elif isinstance(ended, Exception):
                raise ended
            await backoff.wait()

    async def _wait_for_reachable_leader(self, group_view: GroupView) -> GroupView:
        """Wait until the group changes, and return the new view. Warn if that takes longer than the end of a leader."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_HANDOVER_SECONDS):
                return await self._membership.change(group_view)
        _warn_of_an_unreachable_leader(group_view)
        leader = self._other_leader()
        # If neither has `peers`, this process stands by on purpose.
        if leader is not None and (leader.remote or self._transport.address) and not self.problem:
            self.problem = f"{'The leader' if self._transport.address else 'It'} lacks the settings `peers`."
            self._membership.describe_again()
        return await self._membership.change(group_view)


def _warn_of_an_unreachable_leader(group_view: GroupView) -> None:
    leader = group_view.members.get(group_view.leader)
    if leader is not None:
        log.warning(
            "The leader on %s cannot be reached from here, so this engine process stands by. Processes on the same machine "
            "need the same `api.peer_directory`. Processes on different machines all need the `peers` settings.",
            leader.host,
        )


async def remove_dead_members(records: Records, membership: Membership) -> None:
    """Remove dead processes of this machine from the group, so that their shards can move before their sessions end."""
    dead = {
        name
        for stored in records.values()
        if isinstance(stored, ShardAssignment)
        for name, worker in stored.workers.items()
        if is_dead(worker.process)
    }
    claim = records.get(CLAIM_KEY)
    if isinstance(claim, Claim) and is_dead(claim.process):
        dead.add(claim.member_id)
    for member_id in dead - {""}:
        try:
            await membership.remove(member_id)
        except ClusterlinkError as error:
            log.info("the dead engine process %s stays in the group until its session ends: %s", member_id, error)
