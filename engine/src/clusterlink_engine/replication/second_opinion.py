"""Check that a source without new records really has none. Its silence proves nothing.

A broker that is cut off from its cluster does not know that others lead its partitions now, and keeps reporting that
there is nothing new. So another broker is asked for the leaders from time to time, and each leader for its log ends.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from itertools import count

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.metadata import MetadataWatch
from clusterlink_engine.wire.metadata import Metadata

_INTERVAL_SECONDS = 10.0

# A broker that does not respond gives no opinion. If it matters, the fetch loop reports it.
_ASK_SECONDS = 5.0


class SecondOpinion:
    """Periodic check of the partitions of one link and direction."""

    def __init__(self, watch: MetadataWatch, cursors: Callable[[], Iterable[Cursor]]) -> None:
        self._watch = watch
        self._cursors = cursors
        # Log ends that a leader has reported, but no fetch had.
        self._unseen: dict[Cursor, int] = {}

    async def run(self) -> None:
        """Check until the task is cancelled."""
        for turn in count():
            await asyncio.sleep(_INTERVAL_SECONDS)
            self._report_unseen()
            by_leader: dict[int, list[Cursor]] = {}
            for cursor in self._cursors():
                if cursor.fetch.source is not None and cursor.fetch.lag.is_followed and not cursor.write.queue:
                    by_leader.setdefault(cursor.fetch.leader, []).append(cursor)
            if by_leader:
                ends = (self._read_ends(node, cursors) for node, cursors in by_leader.items())
                await asyncio.gather(self._compare_leaders(turn), *ends)

    def _report_unseen(self) -> None:
        unseen, self._unseen = self._unseen, {}
        for cursor, end in unseen.items():
            if cursor.fetch.lag.is_followed and cursor.core.source_high_watermark < end:
                name = f"{cursor.source_topic}-{cursor.index}"
                cursor.troubled(
                    "fetching from the source", f"Fetch returns nothing for {name}, although it ends at {end:,}."
                )
                cursor.fetch.ask_again()

    async def _read_ends(self, node: int, cursors: Iterable[Cursor]) -> None:
        by_key = {(cursor.source_topic, cursor.index): cursor for cursor in cursors}
        with suppress(KafkaError, TimeoutError):
            ends = await asyncio.wait_for(logs.high_watermarks(self._watch.cluster, node, by_key), _ASK_SECONDS)
            for key, cursor in by_key.items():
                if not ends[key].error and ends[key].offset > cursor.core.source_high_watermark:
                    self._unseen[cursor] = ends[key].offset

    async def _compare_leaders(self, turn: int) -> None:
        """Ask the next broker for the leaders, and use this broker from now on if it knows newer ones."""
        known, cluster = self._watch.latest, self._watch.cluster
        if known is None or len(known.brokers) < 2:
            return
        node = sorted(known.brokers)[turn % len(known.brokers)]
        with suppress(KafkaError, TimeoutError):
            async with asyncio.timeout(_ASK_SECONDS):
                if _has_newer_leader(await cluster.metadata_at(node, known.topics), known):
                    await cluster.prefer(node)
                    self._watch.refresh_soon()


def _has_newer_leader(other: Metadata, known: Metadata) -> bool:
    def epochs(metadata: Metadata) -> Mapping[tuple[str, str, int], int]:
        return {
            (name, topic.topic_id, index): partition.leader_epoch
            for name, topic in metadata.topics.items()
            for index, partition in topic.partitions.items()
        }

    before = epochs(known)
    return any(epoch > before.get(key, epoch) for key, epoch in epochs(other).items())
