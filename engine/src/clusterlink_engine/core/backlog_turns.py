"""Divide a rate among the partitions that have a backlog. They are fetched in turn.

Only the bytes by which a backlog shrinks count. What the source has received in the meantime is live traffic, and is
free. So a turn lasts until the partition is closer to its source than after its last turn, however low the rate is.

Every second turn goes to the smallest backlog, so a live partition that was delayed soon catches up. The other turns go
to the partition that has waited longest, so no backlog stops.
"""

from collections import OrderedDict
from heapq import heapify, heappop, heappush
from typing import Final

# Minimum size of a turn and of a fetch. A batch of the default maximum size fits into it.
TURN_BYTES: Final = 1024 * 1024

# Unused bytes are kept for this time. Clients wait behind a burst, so it is short.
_BURST_SECONDS: Final = 0.05


class _Backlog:
    """Backlog of a partition.

    Attributes:
        lag: Offsets that were missing before the turn.
        granted: Bytes by which the backlog may shrink in this turn. 0 between turns.
        left: Bytes that remain of them. They grow if the source has received more than was fetched.
        asked_at: Time at which the partition was last ready for a fetch.
    """

    __slots__ = ("asked_at", "granted", "lag", "left")

    def __init__(self, lag: int) -> None:
        self.lag = lag
        self.granted = 0
        self.left = 0
        self.asked_at = 0.0


class _Line:
    """Partitions that wait for a turn."""

    def __init__(self) -> None:
        self._tickets: OrderedDict[object, int] = OrderedDict()  # In the order of their arrival.
        self._by_lag: list[tuple[int, int, object]] = []  # A heap. Entries with an old ticket do not count.
        self._last_ticket = 0
        self._takes_smallest = False

    def __len__(self) -> int:
        return len(self._tickets)

    def add(self, partition: object, lag: int) -> None:
        """Add a partition that does not wait yet."""
        if len(self._by_lag) > 2 * len(self._tickets):
            self._by_lag = [entry for entry in self._by_lag if self._tickets.get(entry[2]) == entry[1]]
            heapify(self._by_lag)
        self._last_ticket += 1
        self._tickets[partition] = self._last_ticket
        heappush(self._by_lag, (lag, self._last_ticket, partition))

    def remove(self, partition: object) -> None:
        """Remove a partition if it waits."""
        self._tickets.pop(partition, None)

    def pop(self) -> object:
        """Remove and return the partition whose turn is next. One must wait."""
        self._takes_smallest = not self._takes_smallest
        while self._takes_smallest:
            _, ticket, partition = heappop(self._by_lag)
            if self._tickets.get(partition) == ticket:
                self.remove(partition)
                return partition
        return self._tickets.popitem(last=False)[0]


class BacklogTurns:
    """Turns of the partitions of one broker. A partition is any hashable object, and times are in seconds."""

    def __init__(self) -> None:
        self._backlogs: dict[object, _Backlog] = {}
        self._waiting = _Line()
        self._level = 0.0
        self._at = 0.0

    @property
    def is_used_up(self) -> bool:
        """Whether the rate made the last turns later or smaller."""
        return self._level < 1

    def has_asked(self, partition: object, since: float) -> bool:
        """Return whether a partition takes turns, and has been ready for a fetch since a time."""
        backlog = self._backlogs.get(partition)
        return backlog is not None and backlog.asked_at >= since

    def allowance(self, partition: object, lag: int, most: int, rate: float, now: float) -> int:
        """Return how many bytes of a partition may be fetched now, or 0 if it has to wait.

        Args:
            partition: Partition with a backlog.
            lag: Offsets that it has not fetched yet.
            most: Bytes that a fetch would request without a limit.
            rate: Bytes per second for all partitions.
            now: Current time.
        """
        backlog = self._backlogs.get(partition)
        if backlog is None:
            backlog = self._backlogs[partition] = _Backlog(lag)
            self._waiting.add(partition, lag)
        backlog.asked_at = now
        self._level = min(self._level + max(now - self._at, 0.0) * rate, rate * _BURST_SECONDS)
        self._at = now
        while self._waiting and self._level > 0:
            share = max(min(int(self._level / len(self._waiting)), most), TURN_BYTES)
            chosen = self._backlogs[self._waiting.pop()]
            chosen.granted = chosen.left = share
            self._level -= share
        return min(max(backlog.left, TURN_BYTES), most) if backlog.granted else 0

    def fetched(self, partition: object, size: int, offsets: int, lag: int) -> None:
        """Register that a response had `size` bytes for this number of offsets, and that `lag` offsets remain."""
        backlog = self._backlogs.get(partition)
        if backlog is None or not backlog.granted or offsets <= 0:
            return
        # Earlier responses of the turn can have had far fewer bytes for each offset.
        gained = min((backlog.lag - lag) * size // offsets, backlog.granted + size)
        backlog.left = backlog.granted - gained
        if backlog.left <= backlog.granted // 2:  # A response ends with a whole batch, so it is rarely full.
            self._level += backlog.left
            backlog.lag, backlog.granted = lag, 0
            self._waiting.add(partition, lag)

    def forget(self, partition: object) -> None:
        """Stop giving turns to a partition."""
        self._backlogs.pop(partition, None)
        self._waiting.remove(partition)
