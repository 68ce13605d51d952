"""Engine processes as commands and steps see them: the status of their partitions, and waits until it changes."""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import reduce

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.retries import Stall, stalls
from clusterlink_engine.coordination.assignment import (
    SHARDS,
    first_shard,
    shard_of,
)
from clusterlink_engine.coordination.members import MemberProcess
from clusterlink_engine.coordination.messages import Key, Usage
from clusterlink_engine.coordination.mirror_ends import MirrorEnds
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.shards import ShardAssignment, ShardOwner
from clusterlink_engine.replication.status import (
    NOTHING,
    CopyStatus,
    Glance,
    PartitionStatus,
)
from clusterlink_engine.security.validity import Expiry
from clusterlink_engine.state.store import StateStore

# Longest time between two checks of a condition that a method waits for.
_POLL_SECONDS = 0.05

# Part of the time between two checks for each caller that waits. A check takes about a tenth of it.
_TURN_SECONDS = 0.0005


class EngineProcesses:
    """All engine processes that are connected to the leader, including its own.

    Attributes:
        mirror_ends: Ends of the partitions for which clients wait.
    """

    def __init__(
        self, state: StateStore, members: Mapping[str, MemberProcess], assignment: Callable[[], ShardAssignment]
    ) -> None:
        """Follow the members of the coordinator.

        Args:
            state: State store of this process, which leads.
            members: Connected processes by member id. The coordinator keeps them up to date.
            assignment: Returns the current assignment of shards.
        """
        self._state = state
        self._members = members
        self._assignment = assignment
        self.mirror_ends = MirrorEnds(
            lambda: sum(len(route.gateways) for route in state.routes.values() if route.is_synchronous)
        )
        self._news = asyncio.Event()
        self._waiting = 0  # Callers that wait for a condition.

    def statuses(self, topic: str) -> dict[int, PartitionStatus]:
        """Return the status of each partition of a mirror topic that a process has."""
        found: dict[int, PartitionStatus] = {}
        for member in self._members.values():
            found.update(member.statuses(topic))
        return found

    def glance(self, topic: str) -> Glance:
        """Return the summary of all partitions of a mirror topic."""
        return reduce(Glance.beside, (member.glance(topic) for member in self._members.values()), NOTHING)

    def copy_statuses(self, mirror: MirrorTopic, now: int) -> dict[str, CopyStatus]:
        """Return for each process, by member id, the sum of its partitions of a mirror topic.

        `now` is the current time in milliseconds since 1970.
        """
        return {name: member.copy_status(mirror, now) for name, member in self._members.items()}

    def usages(self) -> dict[str, Usage]:
        """Return the counters of each process, by member id."""
        return {name: member.usage() for name, member in self._members.items()}

    def stalls(self) -> list[Stall]:
        """Return what has been failing in any process for too long, the oldest first."""
        return sorted([*stalls(), *(stall for member in self._members.values() for stall in member.stalls)])

    def certificates(self) -> list[Expiry]:
        """Return the certificates that the other processes have reported."""
        return [expiry for member in self._members.values() for expiry in member.certificates]

    def with_shards(self) -> list[tuple[ShardOwner, int]]:
        """Return the engine processes, each with its number of shards. A shard counts once, in however many lanes."""
        assignment = self._assignment()
        shards = {(grant.member_id, shard % SHARDS) for shard, grant in assignment.grants.items()}
        counts = Counter(member for member, _ in shards)
        return [(worker, counts[member]) for member, worker in assignment.workers.items()]

    def remote_sites(self) -> set[str]:
        """Return the links at whose remote site a process works."""
        return {member.site for member in self._members.values()} - {""}

    async def wait_until_stopped(self, topic: str, unless: Callable[[MirrorTopic], bool] = lambda _: False) -> None:
        """Wait until no process writes to a mirror topic any more. The state must already say that it is stopped.

        The wait also ends if `unless` is true for its record.
        """
        waited_for = {member.member_id: member.sent for member in self._members.values()}
        while not self._is_stopped(topic, waited_for):
            if topic in self._state.mirrors and unless(self._state.mirrors[topic]):
                return
            await self._next_news()

    def _is_stopped(self, topic: str, waited_for: Mapping[str, int]) -> bool:
        mirror = self._state.mirrors.get(topic)
        count = mirror.partition_count if mirror is not None else 0
        first = first_shard(self._assignment().lanes, mirror)
        for shard in {first + shard_of(topic, index) for index in range(count)}:
            grant = self._assignment().grants.get(shard)
            if grant is not None and grant.member_id not in self._members:
                return False  # It is disconnected, and will come back or be removed from the group.
        # A failover must not wait for a process that is lost with the remote site.
        return all(
            member.applied >= waited_for.get(member.member_id, 0) and not member.statuses(topic)
            for member in self._members.values()
            if not member.site
            or mirror is None
            or (mirror.link, mirror.direction) == (member.site, Direction.LOCAL_TO_REMOTE)
        )

    async def wait_until_settled(self, mirror: MirrorTopic) -> None:
        """Wait until both logs of each partition of a mirror topic have been read, or its failure is stored."""
        while not self._is_settled(mirror.name):
            await self._next_news()

    def _is_settled(self, topic: str) -> bool:
        mirror = self._state.mirrors.get(topic)
        if mirror is None or mirror.paused or self._state.links[mirror.link].paused:
            return True
        settled = set(self._state.failures(mirror)).union(*(member.settled(topic) for member in self._members.values()))
        return settled.issuperset(range(mirror.partition_count))

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait for a condition on the status of partitions for at most this time, and return whether it is met."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not condition():
                    await self._next_news()
        return condition()

    def limit_writes(self, limits: Mapping[Key, int]) -> None:
        """Tell the owners of these partitions up to which offset they may be written while they are seeded."""
        for member in self._members.values():
            indexes = {topic: member.statuses(topic).keys() for topic in {topic for topic, _ in limits}}
            owned = {key: limits[key] for key in limits if key[1] in indexes[key[0]]}
            if owned:
                member.send(write_limits=owned)

    def changed(self) -> None:
        """Check the conditions of all waiting callers again, because a status may have changed."""
        self._news.set()

    async def _next_news(self) -> None:
        """Wait until a condition may have changed. If hundreds of callers wait, each one checks less often."""
        self._waiting += 1
        try:
            pause = self._waiting * _TURN_SECONDS
            self._news.clear()
            await wait_for(self._news, max(_POLL_SECONDS, pause))
            await asyncio.sleep(pause)
        finally:
            self._waiting -= 1
