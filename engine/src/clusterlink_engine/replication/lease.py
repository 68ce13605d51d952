"""Right of a process to write to mirror topics. It consists of a lease, which expires, and a generation."""

import asyncio
import time
from collections.abc import Callable
from typing import NamedTuple

from clusterlink_engine.base.aio import wait_for

# Longest time between two looks at a doubt. A lease can also expire while it is in doubt.
_LOOK_SECONDS = 0.1

# Only Linux has the first clock. On macOS, the second one also runs while the machine sleeps.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def clock() -> float:
    """Return the seconds since the machine started, including suspended time.

    So a lease also expires while the machine is suspended.
    """
    return time.clock_gettime(_CLOCK)


class Moment(NamedTuple):
    """One point in time on two clocks, in seconds.

    Attributes:
        running: Time since the machine started, as `clock` returns it.
        wall: Time of day.
    """

    running: float
    wall: float


def now() -> Moment:
    """Return the current time on both clocks."""
    return Moment(clock(), time.time())


class Lease:
    """Period in which the coordinator does not give the right to write to another process.

    The lease ends as soon as it has expired on one of the two clocks. A hypervisor can stop a virtual
    machine without any effect on the clocks of the guest. Afterwards, the time of day is corrected first,
    by the hypervisor's agent or by NTP.

    Until then, only news from outside can show that the process was replaced. They put the lease in
    doubt, and nothing is written before the coordinator has confirmed it.

    Attributes:
        has_news: Returns whether something has arrived that this process has not evaluated yet and that may
            come from a successor. Set by the part that watches for successors.
        doubted: Set when the coordinator has to confirm the lease. Cleared by the membership.
    """

    def __init__(self) -> None:
        """Start with an expired lease."""
        self.has_news: Callable[[], bool] = lambda: False
        self.doubted = asyncio.Event()
        self._until = Moment(0.0, 0.0)
        self._doubted_at: float | None = None  # On the clock of `clock`. None if there is no doubt.
        self._settled = asyncio.Event()
        self._is_revoked = False

    def extend(self, start: Moment, seconds: float) -> None:
        """Extend the lease to some seconds after `start`. `start` must be later than in the last call."""
        if not self._is_revoked:
            self._until = Moment(start.running + seconds, start.wall + seconds)
            self.confirm(start)

    def end(self) -> None:
        """End the lease."""
        self._until = Moment(0.0, 0.0)
        self._settled.set()

    def revoke(self) -> None:
        """End the lease for good. A response of the coordinator that is under way does not extend it."""
        self._is_revoked = True
        self.end()

    def is_valid(self) -> bool:
        """Return whether the lease is currently valid, as far as the clocks show."""
        until = self._until
        return clock() < until.running and time.time() < until.wall

    def doubt(self) -> None:
        """Write nothing until the coordinator has confirmed the lease."""
        self._doubted_at = clock()
        self._settled.clear()
        self.doubted.set()

    def confirm(self, start: Moment) -> None:
        """End a doubt, because the coordinator accepted a request that was sent at `start`, after the doubt arose."""
        if self._doubted_at is not None and start.running > self._doubted_at:
            self._doubted_at = None
            self._settled.set()

    @property
    def is_in_doubt(self) -> bool:
        """Whether another process may have replaced this one. To be checked directly before each request."""
        if self.has_news():
            self.doubt()
        return self._doubted_at is not None

    async def confirmed(self) -> bool:
        """Wait until there is no doubt, and return whether the lease is valid."""
        while self.is_in_doubt and self.is_valid():
            await wait_for(self._settled, _LOOK_SECONDS)
        return self.is_valid()


class WriteGrant:
    """Right of this process to write to mirror topics.

    Attributes:
        lease: Lease of the process. It is checked directly before each write.
        generation: Number that is higher than the generation of every earlier owner, and fits into an
            int32. Markers contain it as the coordinator epoch. It is raised in place if a partition
            remembers a higher one.
        settled: Whether no earlier request can be pending in a broker. This is the case if there was no
            earlier owner or it stopped cleanly, and no cursor has given up a request since then.
    """

    def __init__(self, lease: Lease, generation: int, *, settled: bool) -> None:
        """Create the grant.

        Args:
            lease: Lease of this process.
            generation: See the attribute.
            settled: Whether no request of an earlier owner can be pending in a broker.
        """
        self.lease = lease
        self.generation = generation
        self.settled = settled
        self._remembered = 0
        self._drained = True

    def saw(self, generation: int) -> None:
        """Register the generation of the last marker that a partition remembers."""
        self._remembered = max(self._remembered, generation)

    @property
    def outranked_by(self) -> int:
        """Highest generation that a partition remembers, if it is higher than the current one. Otherwise 0.

        This happens only if the state topic was reset, for example to an older copy. Brokers then refuse
        markers (TRANSACTION_COORDINATOR_FENCED) until the leader has granted a higher generation.
        """
        return self._remembered if self._remembered > self.generation else 0

    def gave_up(self) -> None:
        """Register that a cursor has given up a request whose response did not arrive."""
        self.settled = self._drained = False

    @property
    def is_drained(self) -> bool:
        """Whether the next owner can start without a grace period after this process has stopped writing."""
        return self._drained

    def is_valid(self) -> bool:
        """Return whether this process may currently write."""
        return self.lease.is_valid()
