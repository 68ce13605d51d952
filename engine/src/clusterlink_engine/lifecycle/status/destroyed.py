"""Write into the history which offsets a topic has, before a command destroys records of it."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime

from clusterlink_engine.admin.destruction import OtherCopies, Requested
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import duration
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.model import spans
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.spans import Spans

# Neither a partition without a leader nor the events topic may keep a command from its work.
_TIMEOUT_SECONDS = 2.0

# So many fit into the message of an event.
_PARTITIONS_PER_EVENT = 25


class DestructionHistory:
    """Events about destroyed records. Each is written first, because a process that dies afterwards could not tell."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._told: dict[str, str] = {}  # Id of the last topic of each mirror topic, because steps are repeated.

    async def before_deletion(self, topics: Topics, mirror: MirrorTopic, reason: OtherCopies | Requested) -> None:
        """Report the topic of a mirror topic, or the one that it replaces, if it still exists.

        Raises:
            KafkaError: The cluster does not respond.
        """
        topic_id, was = mirror.topic_id or mirror.replacement.replaces, mirror.before or mirror
        if self._told.get(mirror.name) == topic_id:
            return
        lost: Spans = {}
        if isinstance(reason, OtherCopies):
            lost, may_lose = spans.without(reason.given_up, reason.elsewhere, reason.set_aside), False
        else:
            may_lose = was.phase is Phase.STOPPED or bool(was.own_retention) or mirror.phase is Phase.CLEARING
        what = "is being deleted, and may have records that no other topic has" if may_lose else "is being deleted"
        await self._tell(topics, mirror, topic_id, "DELETING_TOPIC", what, lost, may_lose=may_lose)
        self._told[mirror.name] = topic_id

    def not_deleted(self, mirror: MirrorTopic, error: Exception) -> None:
        """Report why a deletion was taken back. Its caller may not wait any more."""
        self._told.pop(mirror.name, None)
        event = Event(
            time=datetime.now(UTC),
            kind=EventKind.STATE,
            link=mirror.link,
            mirror_topics=(mirror.name,),
            state="TOPIC_NOT_DELETED",
            message=str(error),
        )
        self._journal.add(event)

    async def before_retention(self, topics: Topics, mirror: MirrorTopic, retention_ms: int) -> None:
        """Report a mirror that gets a shorter retention. 0 stands for that of its source.

        Raises:
            KafkaError: The cluster does not respond.
        """
        limit = f"for {duration(retention_ms / 1000)}" if retention_ms else "as long as its source"
        await self._tell(topics, mirror, mirror.topic_id, "RETENTION_SHORTENED", f"keeps records only {limit} now", {})

    async def _tell(
        self,
        topics: Topics,
        mirror: MirrorTopic,
        topic_id: str,
        state: str,
        what: str,
        lost: Spans,
        *,
        may_lose: bool = False,
    ) -> None:
        """Write the events. `lost` are the offsets of the last copies that are discarded."""
        topic = await topics.find(mirror.name)
        if topic is None or topic.topic_id != topic_id:
            return
        parts = [("Its offsets could not be read.", 0)]
        with suppress(KafkaError, TimeoutError):
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                parts = _offsets(await topics.log_starts(topic), await topics.log_ends(topic), lost)
        for text, count in parts:
            event = Event(
                time=datetime.now(UTC),
                kind=EventKind.DATA_LOSS if count or may_lose else EventKind.STATE,
                link=mirror.link,
                mirror_topics=(mirror.name,),
                state=state,
                message=f"The topic on the {topics.cluster.side} cluster {what}. {text}",
                records_lost=count,
            )
            self._journal.add(event)
        await self._journal.write_now(_TIMEOUT_SECONDS)


def _offsets(starts: Mapping[int, int], ends: Mapping[int, int], lost: Spans) -> list[tuple[str, int]]:
    """Return sentences about the offsets of the partitions, each with the number of those that are discarded."""
    ranges = []
    for index, end in sorted(ends.items()):
        if (start := starts[index]) < end:
            gone = spans.common({index: lost.get(index, ())}, {index: [(start, end)]})
            discarded = f" (discarded from {gone[index][0][0]} on)" if gone else ""
            ranges.append((f"{start} to {end - 1} in partition {index}{discarded}", spans.size(gone)))
    chunks = [ranges[first : first + _PARTITIONS_PER_EVENT] for first in range(0, len(ranges), _PARTITIONS_PER_EVENT)]
    return [
        (f"It has the offsets {', '.join(text for text, _ in chunk)}.", sum(count for _, count in chunk))
        for chunk in chunks
    ] or [("It has no records.", 0)]
