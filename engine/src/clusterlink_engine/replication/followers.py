"""Choose the partitions that are read from a follower in the engine's own rack, and watch those followers.

Kafka's consumer lets the leader choose, and then stays with the follower for five minutes. That is not enough for a
mirror: a follower that has stopped replicating looks like an idle source, so the lag would show 0 while it grows. So the
engine chooses from the metadata, and keeps asking the leader for its log ends. In any doubt, it reads from the leader.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import count
from time import monotonic

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import quoted_name, some_of
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.cursor_parts import FollowerRead
from clusterlink_engine.replication.metadata import MetadataWatch
from clusterlink_engine.wire.error_codes import name_of
from clusterlink_engine.wire.metadata import NO_TOPIC_ID, Metadata

log = logging.getLogger(__name__)

# A follower has this time to get what its leader has. It normally learns the high watermark within half a second.
_CHECK_SECONDS = 2.0

# Time after which a follower or its leader counts as silent.
_SILENT_SECONDS = 5.0

# Time for which a partition stays with its leader after a doubt. A stopped follower leaves the in-sync replicas within 45 s.
_AVOID_SECONDS = 60.0

# No error shows that a follower is in sync again, so the metadata are read after so many checks.
_CHECKS_PER_REFRESH = 15


class Followers:
    """Reads from followers of one link and direction."""

    def __init__(
        self,
        rack: str,
        watch: MetadataWatch,
        cursors: Callable[[], Iterable[Cursor]],
        reassign: Callable[[Cursor, int], None],
    ) -> None:
        """Start with all cursors at their leaders. `reassign` gives a cursor to a broker after `fetch.follower` has changed."""
        self._rack = rack
        self._watch = watch
        self._cursors = cursors
        self._reassign = reassign
        self._has_warned = False

    def choice(self, cursor: Cursor, metadata: Metadata) -> int:
        """Return the follower that a cursor may read from now, or -1."""
        fetch = cursor.fetch
        if fetch.is_awaited or fetch.is_final or monotonic() < fetch.leader_until:
            return -1
        # The first response comes from the leader, because only it shows where the source's log starts and ends.
        if cursor.core.source_last_stable < 0 or cursor.source_topic_id == NO_TOPIC_ID:
            return -1
        partition = metadata.partition(cursor.source_topic, cursor.source_topic_id, cursor.index)
        if partition is None or partition.leader != fetch.leader:
            return -1
        return metadata.follower_in(self._rack, partition)

    def give_back(self, cursor: Cursor, reason: str) -> None:
        """Read a partition from its leader for a while. `reason` is a clause about the follower."""
        read = cursor.fetch.follower
        if read is None:
            return
        log.info("%s: reading from the leader instead of broker %d, because %s", cursor.core.name, read.node, reason)
        cursor.fetch.follower = None
        cursor.fetch.leader_until = monotonic() + _AVOID_SECONDS
        self._reassign(cursor, read.leader)

    async def run(self) -> None:
        """Move cursors to followers and back, until the task is cancelled."""
        for number in count(1):
            await asyncio.sleep(_CHECK_SECONDS)
            if number % _CHECKS_PER_REFRESH == 0:
                self._watch.refresh_soon()
            if (metadata := self._watch.latest) is None:
                continue
            self._warn_of_unknown_rack(metadata)
            by_leader: defaultdict[int, list[Cursor]] = defaultdict(list)
            for cursor in self._cursors():
                if cursor.fetch.follower is not None or self.choice(cursor, metadata) >= 0:
                    by_leader[cursor.fetch.leader].append(cursor)
            await all_of(self._check(leader, cursors) for leader, cursors in by_leader.items())

    def _warn_of_unknown_rack(self, metadata: Metadata) -> None:
        racks = sorted(set(metadata.racks.values()))
        if self._rack in racks or self._has_warned:
            return
        self._has_warned = True
        others = f"their racks are {some_of([*map(quoted_name, racks)])}" if racks else "none has a broker.rack"
        side = self._watch.cluster.side
        log.warning(
            "no %s broker is in the rack %s, so the leaders are read; %s", side, quoted_name(self._rack), others
        )

    async def _check(self, leader: int, cursors: Sequence[Cursor]) -> None:
        """Compare the followers of some partitions with their leader."""
        cluster = self._watch.cluster
        by_key = {(cursor.source_topic, cursor.index): cursor for cursor in cursors}
        try:
            async with asyncio.timeout(_SILENT_SECONDS):
                requests = logs.log_starts(cluster, leader, by_key), logs.high_watermarks(cluster, leader, by_key)
                starts, ends = await all_of(requests)
        except (KafkaError, TimeoutError):
            for cursor in cursors:
                self.give_back(cursor, "its leader does not respond")
            return
        for key, cursor in by_key.items():
            if cursor.fetch.leader != leader:
                continue  # It has moved or stopped meanwhile.
            if code := starts[key].error or ends[key].error:
                self.give_back(cursor, f"its leader responds with {name_of(code)}")
            else:
                self._leader_seen(cursor, starts[key].offset, ends[key].offset)

    def _leader_seen(self, cursor: Cursor, start: int, end: int) -> None:
        read = cursor.fetch.follower
        if read is None:
            self._begin(cursor, start, end)
        elif doubt := _doubt(cursor, read, end):
            self.give_back(cursor, doubt)
        else:
            if start != read.leader_start:
                cursor.fetch.ask_again()
            read.leader_start, read.leader_end = start, end

    def _begin(self, cursor: Cursor, start: int, end: int) -> None:
        metadata = self._watch.latest
        node = -1 if metadata is None else self.choice(cursor, metadata)
        if node >= 0 and not cursor.fetch.retry.error:
            cursor.fetch.follower = FollowerRead(node, cursor.fetch.leader, start, end, monotonic())
            self._reassign(cursor, node)


def _doubt(cursor: Cursor, read: FollowerRead, leader_end: int) -> str:
    """Return why a partition has to return to its leader, as a clause. Empty if it need not."""
    lag = cursor.fetch.lag
    if cursor.fetch.retry.error:
        return "its records are damaged"
    if leader_end < read.leader_end:
        return "the log of its leader has become shorter"
    has_never_responded = read.high_watermark < 0 and monotonic() - read.began_at > _SILENT_SECONDS
    if has_never_responded and cursor.core.may_fetch:
        return "it has not responded yet"
    if not lag.is_followed:
        return ""  # The mirror takes no records now, so nothing is known about the follower.
    if lag.overdue_ms(now_ms()) > _SILENT_SECONDS * 1000:
        return "it does not respond"
    has_nothing_left = cursor.core.fetch_offset >= read.last_stable >= 0
    return "it is behind its leader" if has_nothing_left and read.high_watermark < read.leader_end else ""
