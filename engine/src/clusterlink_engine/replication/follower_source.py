"""Fetch from a follower (KIP-392). It is trusted for records, and for nothing else.

A follower returns only committed records, and compares leader epochs as its leader does. But it learns everything a little
later, and applies retention and compaction by itself. So its log can seem truncated, or lack records. Whatever could
fail a partition or delete records of the mirror is therefore left to the leader.
"""

from collections.abc import Callable, Sequence

from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.core.batch_header import has_holes
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Throttle
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import name_of
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.records import batch


class FollowerSource(Source):
    """Fetch loop of one broker, for partitions that it does not lead."""

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        budget: Budget,
        throttle: Throttle,
        limits: FetchLimits,
        on_moved: Callable[[], None],
        *,
        rack: str,
        give_back: Callable[[Cursor, str], None],
    ) -> None:
        """Start without cursors. `give_back` moves a cursor to its leader, and gets the reason as a clause."""
        super().__init__(cluster, node, budget, throttle, limits, on_moved)
        self._rack = rack
        self._give_back = give_back

    def accepts(self, cursor: Cursor, batches: Sequence[batch.Batch]) -> bool:
        """Return whether the batches have no holes. Otherwise give the cursor back to its leader.

        A hole can be a tombstone that the leader still has. `DeletedKeys` reads the leader, so it would not miss the key.
        """
        if _is_complete(batches, cursor.core.fetch_offset):
            return True
        self._give_back(cursor, "it has compacted this part of its log")
        return False

    def _connection_failed(self, error: KafkaError) -> None:
        for cursor in list(self._cursors.values()):
            self._give_back(cursor, "it cannot be reached")
        super()._connection_failed(error)

    async def _confirmed_start(self, cursor: Cursor, log_start: int) -> int:  # noqa: ARG002 - `_screened` has used it
        return log_start

    def _screened(self, response: fetch.FetchResponse) -> fetch.FetchResponse:
        trusted = []
        for entry in response.partitions:
            asked = self._session.asked((entry.topic, entry.partition))
            if asked is None or not asked.owner.fetch.is_served_by(self):
                continue
            if doubt := self._doubt(entry):
                self._give_back(asked.owner, doubt)
            else:
                trusted.append(_with_known_ends(asked.owner, entry))
        return response._replace(partitions=trusted)

    def _doubt(self, entry: fetch.FetchedPartition) -> str:
        """Return why only the leader can judge a response, as a clause. Empty if it can be used."""
        if entry.error:
            return f"it responds with {name_of(entry.error)}"
        if entry.diverging is not None:
            return "its log is shorter, or has other leader epochs"
        if self._version < fetch.FLEXIBLE or batch.is_old(entry.records):
            return "it cannot compare leader epochs"
        return ""


def _is_complete(batches: Sequence[batch.Batch], offset: int) -> bool:
    """Return whether each offset from `offset` to the end of the batches has a record or a marker."""
    for each in batches:
        if each.header.base_offset > offset or has_holes(each.header):
            return False
        offset = each.header.last_offset + 1
    return True


def _with_known_ends(cursor: Cursor, entry: fetch.FetchedPartition) -> fetch.FetchedPartition:
    """Return a response whose log ends do not go back, and whose log start the leader has reached too."""
    read, core = cursor.fetch.follower, cursor.core
    assert read is not None  # noqa: S101 - it is set before the cursor is added
    read.high_watermark = entry.high_watermark
    read.last_stable = min(entry.last_stable_offset, entry.high_watermark)
    return entry._replace(
        log_start_offset=min(entry.log_start_offset, read.leader_start),
        high_watermark=max(entry.high_watermark, core.source_high_watermark),
        last_stable_offset=max(read.last_stable, core.source_last_stable),
    )
