"""The acknowledged ends of synchronous mirror topics, on their way from each process through the leader to the gateways.

The regular reports of a process are too slow for this, because clients wait for each end.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from itertools import takewhile
from math import inf
from time import monotonic
from typing import NamedTuple
from uuid import uuid4

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.coordination.messages import Key
from clusterlink_engine.core.events import LogState
from clusterlink_engine.replication.cursor import Cursor

# Each version costs the leader one call of each gateway. It responds to at most this many calls per second.
_CALLS_PER_SECOND = 500


class CopiedEnd(NamedTuple):
    """Offset below which the in-sync replicas of a mirror partition have all records of its source."""

    topic: str
    partition: int
    topic_id: str
    end: int


class OwnEnds:
    """Ends of the partitions of this process."""

    def __init__(self) -> None:
        self._ends: dict[Key, CopiedEnd] = {}
        self._unsent: dict[Key, CopiedEnd] = {}
        self._news = asyncio.Event()

    def note(self, cursor: Cursor) -> None:
        """Take the end of a cursor. It stays once mirroring ends, so a failover fences also gateways that cannot hear of it."""
        core = cursor.core
        has_failed = core.log_state is LogState.FAILED  # Its source may have other records at the same offsets.
        # Only a fetch shows that the source still has the log that was copied.
        if has_failed or (
            core.log_state is LogState.COPYING and not core.is_finishing and core.source_high_watermark >= 0
        ):
            end = CopiedEnd(cursor.topic, cursor.index, cursor.topic_id, 0 if has_failed else core.log_end)
            if self._ends.get(cursor.key) != end:
                self._ends[cursor.key] = self._unsent[cursor.key] = end
                self._news.set()

    def forget(self, cursor: Cursor) -> None:
        """Leave a partition to its next owner."""
        self._ends.pop(cursor.key, None)

    async def send_to(self, send: Callable[[list[CopiedEnd]], Awaitable[None]]) -> None:
        """Send all ends to a new leader, and then each change. Run until cancelled, or until `send` fails."""
        self._unsent = dict(self._ends)
        while True:
            self._news.clear()
            unsent, self._unsent = self._unsent, {}
            await (send(list(unsent.values())) if unsent else self._news.wait())


class MirrorEnds:
    """Ends of all processes, in the leader. A number, the version, tells which of them a gateway has not got yet.

    Attributes:
        leader: Random id of this sequence of versions.
    """

    def __init__(self, gateways: Callable[[], int]) -> None:
        """Start without ends. `gateways` returns the number of those that watch."""
        self.leader, self.version = uuid4().hex, 0
        self._gateways = gateways
        self._ends: dict[Key, tuple[int, CopiedEnd]] = {}  # With their versions, the latest last.
        self._published = asyncio.Event()
        self._not_before, self._is_due = -inf, False

    async def take(self, ends: Iterable[CopiedEnd]) -> None:
        """Take changed ends. After a quiet time they are published at once."""
        for end in ends:
            _, known = self._ends.pop((end.topic, end.partition), (0, end))
            is_late = known.topic_id == end.topic_id and 0 < end.end < known.end  # It comes from a former owner.
            self._ends[end.topic, end.partition] = self.version + 1, known if is_late else end
        if (seconds := self._not_before - monotonic()) <= 0:
            self._publish()
        elif not self._is_due:
            self._is_due = True
            asyncio.get_running_loop().call_later(seconds, self._publish)

    def of(self, topic_ids: Mapping[str, str]) -> dict[str, dict[int, int]]:
        """Return the known ends of some mirror topics, by name and partition."""
        found: dict[str, dict[int, int]] = {}
        for end in self.after(0, topic_ids):
            found.setdefault(end.topic, {})[end.partition] = end.end
        return found

    def after(self, version: int, topic_ids: Mapping[str, str]) -> list[CopiedEnd]:
        """Return the ends of some mirror topics that have changed since a version."""
        changed = takewhile(lambda entry: entry[0] > version, reversed(self._ends.values()))
        return [end for _, end in changed if topic_ids.get(end.topic) == end.topic_id]

    async def wait_for(self, version: int, seconds: float) -> None:
        """Wait until a version exists, but not longer than `seconds`."""
        give_up_at = monotonic() + seconds
        while self.version < version and (left := give_up_at - monotonic()) > 0:
            await wait_for(self._published, left)

    def _publish(self) -> None:
        self.version, self._is_due = self.version + 1, False
        self._not_before = monotonic() + self._gateways() / _CALLS_PER_SECOND
        self._published.set()
        self._published = asyncio.Event()
