"""Membership of an engine process in a Kafka consumer group, which decides who leads and how long each process may write.

All processes are members of one group. The member that the group coordinator chooses as group
leader names one process to lead the engine, and keeps that process while it is a member.

A member's lease starts when it *sends* a heartbeat that succeeds. The lease is shorter than the
session after which the coordinator removes the member. So a process that was removed from the group
cannot write, even if the process or its machine was suspended.
"""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing, suppress
from functools import partial
from typing import Any, NamedTuple

from clusterlink_engine.admin.group_membership import GROUP, GroupConnection, Joined, find_coordinator
from clusterlink_engine.base.aio import FatalHandler, wait_for
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError, StateFencedError, lacks_permission
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.replication.lease import Lease, Moment, now
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error

log = logging.getLogger(__name__)

_PROTOCOL_TYPE = "clusterlink"

_PROTOCOL = "leader-4"  # Format of the members' metadata.

# Seconds between the end of a lease and the time at which the coordinator may remove the member.
_MARGIN_SECONDS = 1.0

# Responses to a heartbeat after which the process joins again.
_REJOIN = frozenset({Code.ILLEGAL_GENERATION, Code.UNKNOWN_MEMBER_ID, Code.REBALANCE_IN_PROGRESS})

# A process that was suspended without noticing it, for example with its virtual machine, may learn only
# from its next heartbeat that it was replaced. So the time between two heartbeats is short.
_HEARTBEATS_PER_SESSION = 12

# While the coordinator does not respond, other brokers are asked this often whether it still is one, and for this long.
_ASK_AGAIN_SECONDS, _FIND_SECONDS = 1.0, 3.0


class Member(NamedTuple):
    """Description of a process for the other members of the group.

    Attributes:
        host: Name of its machine.
        pid: Process id on that machine.
        address: Socket at which processes of the same machine reach it.
        remote: Address `host:port` for other machines. Empty if there is none.
        leads: Whether it is the leader now.
        session_seconds: Length of its session. Its lease may last this long after the process was
            removed from the group.
        works: Whether it has shards. During an upgrade only processes with the leader's version do.
        site: Link at whose remote site it runs. Such a process never leads.
        misses: Result of `reach.misses`.
        problem: Why it cannot connect to the leader. Empty if it can, or stands by on purpose.
    """

    host: str
    pid: int
    address: str
    remote: str = ""
    leads: bool = False
    session_seconds: float = 0.0
    works: bool = False
    site: str = ""
    misses: int = 0
    problem: str = ""

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> "Member":
        """Return the member with these values. Fields of later versions are ignored."""
        return cls(**{name: value for name, value in values.items() if name in cls._fields})


class GroupView(NamedTuple):
    """The group as a member knows it.

    Attributes:
        leader: Member id of the leader. Empty before this process has joined, or if no member can lead.
        members: Descriptions of all members, by member id.
    """

    leader: str = ""
    members: Mapping[str, Member] = {}


class Membership:
    """This process as a member of the group.

    Attributes:
        cluster: Local cluster.
        lease: Write lease of this process. It is valid only while the process is a member.
        group_view: The group as of the last rebalance.
        member_id: Id that the coordinator assigned. Empty before.
        error: Why the last request has failed. Empty after a successful heartbeat.
    """

    def __init__(
        self,
        cluster: Cluster,
        group: str,
        me: Callable[[], Member],
        on_lost: FatalHandler,
        *,
        session_seconds: float,
        lease: Lease,
        has_work: Callable[[], bool],
        on_denied: Callable[[KafkaError], None],
    ) -> None:
        """Configure the membership. The cluster is not contacted before `run`.

        Args:
            cluster: Local cluster.
            group: Group id, which all processes with the same state topic use.
            me: Returns the description of this process for the other members.
            on_lost: Called with an error if this process led or had shards, and was removed from
                the group.
            session_seconds: Time without a heartbeat after which a process is replaced.
            lease: Write lease of this process, which the membership extends and ends.
            has_work: Returns whether this process has shards.
            on_denied: Called with an error because of a missing permission, once until it changes. The membership
                continues to retry.
        """
        self.lease = lease
        self.group_view = GroupView()
        self.member_id = self.error = ""
        self._has_news = False  # Whether the other members should get a new description of this process.
        self.cluster = cluster
        self._has_work = has_work
        self._moved = asyncio.Event()
        self._group = group
        self._me = me
        self._session_seconds = session_seconds
        self._heartbeat_seconds = session_seconds / _HEARTBEATS_PER_SESSION
        self._extended_at = 0.0
        self._on_lost = on_lost
        self._on_denied = on_denied
        self._denied = ""  # Last error because of a missing permission. Empty after a successful heartbeat.
        self._joined: Joined | None = None

    async def remove(self, member_id: str) -> None:
        """Remove a dead process from the group, so that the others need not wait until its session ends.

        Raises:
            KafkaError: The cluster could not be asked.
        """
        await self._at_coordinator(lambda group: group.leave(member_id))

    @property
    def leads(self) -> bool:
        """Whether this process is the leader."""
        return bool(self.member_id) and self.group_view.leader == self.member_id

    def why_no_lease(self, earlier_error: str = "") -> str:
        """Return a sentence if the lease is not valid, or no member can lead. `earlier_error` is one from before the join."""
        if self.lease.is_valid():
            return (
                ""
                if self.group_view.leader
                else "Only processes at remote sites run. Start one near the local cluster."
            )
        error = self.error or ("" if self.member_id else earlier_error) or "Its heartbeats get no response."
        return f"The engine process on {self._me().host} cannot lead or copy, because it has lost the local cluster: {error}"

    async def change(self, seen: GroupView) -> GroupView:
        """Wait until the view of the group is no longer `seen`, and return the new one."""
        while self.group_view is seen:
            self._moved.clear()
            await self._moved.wait()
        return self.group_view

    def look_now(self) -> None:
        """Send the next heartbeat at once, because its response shows a change of the group."""
        self.lease.doubted.set()

    def describe_again(self) -> None:
        """Join again soon, because that is the only way to tell a leader something without a connection to it."""
        self._has_news = True

    async def leave(self) -> None:
        """End the lease and leave the group, so that other processes can take over at once. Errors are only logged."""
        self.lease.end()
        if self.member_id:
            try:
                await self.remove(self.member_id)
            except KafkaError as error:
                log.info("leaving the group %s: %s", self._group, error)

    async def run(self) -> None:
        """Stay a member until cancelled. After an error of the cluster, join again."""
        backoff = Backoff(0.1, 1.0)
        while True:
            try:
                await self._at_coordinator(lambda group: self._belong(group, backoff))
            except KafkaError as error:
                backoff.failed(error)
                self.error = str(error)
                if lacks_permission(error):
                    if str(error) != self._denied:
                        self._on_denied(error)
                    self._denied = str(error)
                else:
                    log.info("membership of the group %s: %s", self._group, error)
                if isinstance(error, BrokerRefusedError):
                    self._refused(error.code)
            await backoff.wait()

    async def _at_coordinator(self, work: Callable[[GroupConnection], Awaitable[None]]) -> None:
        """Do some work on a connection to the coordinator, and begin again if the group gets another one.

        A broker that hangs closes no connection, and its successor must be found before the session ends.
        """

        async def at(node: int) -> None:
            with closing(GroupConnection(await self.cluster.open(node), self._group, _PROTOCOL_TYPE)) as group:
                await work(group)

        node = await self._coordinator()
        working = asyncio.ensure_future(at(node))
        try:
            while not (await asyncio.wait([working], timeout=_ASK_AGAIN_SECONDS))[0]:
                if now().running - self._extended_at > _ASK_AGAIN_SECONDS + self._heartbeat_seconds:
                    with suppress(KafkaError, TimeoutError):
                        if (newer := await asyncio.wait_for(self._coordinator(), _FIND_SECONDS)) != node:
                            await _cancelled(working)
                            node, working = newer, asyncio.ensure_future(at(newer))
            working.result()
        finally:
            await _cancelled(working)

    async def _coordinator(self) -> int:
        node = await self.cluster.hedged(
            partial(find_coordinator, self.cluster, self._group, GROUP), _ASK_AGAIN_SECONDS
        )
        await self.cluster.metadata([])  # Its address may be new.
        return node

    async def _belong(self, group: GroupConnection, backoff: Backoff) -> None:
        """Join if necessary, and send heartbeats until the process must join again."""
        if self._joined is None:
            self._has_news = False
            me = self._me()._replace(session_seconds=self._session_seconds, leads=self.leads, works=self._has_work())
            joined = await group.join(
                self.member_id,
                {_PROTOCOL: json.dumps(me._asdict()).encode()},
                session_seconds=self._session_seconds,
                rebalance_seconds=self._session_seconds,
            )
            self.member_id = joined.member_id
            sent_at = now()
            assignment = await group.sync(joined, _assign(joined))
            self._joined = joined
            self._assigned(json.loads(assignment), sent_at)
        while self._joined is not None:
            self.lease.doubted.clear()
            sent_at = now()
            code = await group.heartbeat(self._joined)
            if code and code not in _REJOIN:
                raise broker_error(code, f'Heartbeat of the group "{self._group}"', self.cluster.side)
            backoff.reset()
            if code:
                if code == Code.REBALANCE_IN_PROGRESS:  # Only members get this response.
                    self.lease.confirm(sent_at)
                self._refused(code)
                return
            self._extend(sent_at)
            await wait_for(self.lease.doubted, self._heartbeat_seconds)
            if self._has_news:
                self._joined = None

    def _assigned(self, assignment: Mapping[str, Any], sent_at: Moment) -> None:
        self._extend(sent_at)
        members = {member_id: Member.from_json(about) for member_id, about in assignment["members"].items()}
        before = self.group_view.leader
        self.group_view = GroupView(assignment["leader"], members)
        if self.group_view.leader not in (self.member_id, before, ""):
            leader = members[self.group_view.leader]
            log.info("the engine process with pid %d on %s leads, and this one follows it", leader.pid, leader.host)
        self._moved.set()

    def _extend(self, sent_at: Moment) -> None:
        self._denied = self.error = ""
        self._extended_at = sent_at.running
        self.lease.extend(sent_at, self._session_seconds - _MARGIN_SECONDS)

    def _refused(self, code: int) -> None:
        """Prepare to join again after the coordinator has rejected a request. A removed member loses its lease."""
        if code in (Code.ILLEGAL_GENERATION, Code.UNKNOWN_MEMBER_ID):
            self._lose()
            self.member_id = "" if code == Code.UNKNOWN_MEMBER_ID else self.member_id
            self._joined = None
        elif code == Code.REBALANCE_IN_PROGRESS:
            self._joined = None

    def _lose(self) -> None:
        self.lease.end()
        led, self.group_view = self.leads, GroupView()
        if led or self._has_work():
            self._on_lost(
                StateFencedError(
                    "This engine process sent no heartbeat for longer than its session (`replication.session_ms`), so another "
                    "process may have replaced it."
                )
            )


async def _cancelled(task: asyncio.Future[None]) -> None:
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


def choose_leader(members: Mapping[str, Member]) -> str:
    """Return the member id of the process that leads the engine. Empty if all are at remote sites.

    The current leader stays. Otherwise a process that other machines can reach is preferred, because
    the others cannot follow a leader that they cannot reach. Then one that misses the fewest remote
    brokers is preferred, and then one with shards.
    During an upgrade it has the version of the former leader, so the other processes with shards can
    follow it. They would lose their shards under a leader of another version.
    """

    def rank(member_id: str) -> tuple[bool, bool, int, bool, str]:
        member = members[member_id]
        return not member.leads, not member.remote, member.misses, not member.works, member_id

    return min((name for name, member in members.items() if not member.site), key=rank, default="")


def _assign(joined: Joined) -> dict[str, bytes]:
    """Return the message for each member: the leader of the engine and all members. Only the group leader sends any."""
    if joined.leader != joined.member_id:
        return {}
    members = {member_id: Member.from_json(json.loads(about)) for member_id, about in joined.members.items()}
    leader = choose_leader(members)
    message = {"leader": leader, "members": {name: about._asdict() for name, about in members.items()}}
    return dict.fromkeys(members, json.dumps(message).encode())
