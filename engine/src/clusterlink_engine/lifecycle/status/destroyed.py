"""Write into the history which offsets a topic has, before a command destroys records of it."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime

from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.printable import duration

# Neither a partition without a leader nor the events topic may keep a command from its work.
_TIMEOUT_SECONDS = 2.0

# So many fit into the message of an event.
_PARTITIONS_PER_EVENT = 25


class DestructionHistory:
    """Events about destroyed records. Each is written first, because a process that dies afterwards could not tell."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._told: dict[str, str] = {}  # Id of the last topic of each mirror topic, because steps are repeated.

    async def before_deletion(self, topics: Topics, mirror: MirrorTopic, topic_id: str) -> None:
        """Report the topic with this id, if it still exists.

        Raises:
            KafkaError: The cluster does not respond.
        """
        if self._told.get(mirror.name) != topic_id:
            # A restore that begins its copy again deletes only that copy.
            is_former_source = (
                mirror.is_restoring and mirror.before is not None and mirror.before.phase is Phase.STOPPED
            )
            shared = mirror.end_offsets if is_former_source else None
            was = mirror.before or mirror
            is_only_copy = not is_former_source and (was.phase is Phase.STOPPED or bool(was.own_retention))
            what = (
                "is being deleted, and may have records that no other topic has" if is_only_copy else "is being deleted"
            )
            await self._tell(topics, mirror, topic_id, "DELETING_TOPIC", what, shared, may_lose=is_only_copy)
            self._told[mirror.name] = topic_id

    async def before_retention(self, topics: Topics, mirror: MirrorTopic, retention_ms: int) -> None:
        """Report a mirror that gets a shorter retention. 0 stands for that of its source.

        Raises:
            KafkaError: The cluster does not respond.
        """
        limit = f"for {duration(retention_ms / 1000)}" if retention_ms else "as long as its source"
        await self._tell(
            topics, mirror, mirror.topic_id, "RETENTION_SHORTENED", f"keeps records only {limit} now", None
        )

    async def _tell(
        self,
        topics: Topics,
        mirror: MirrorTopic,
        topic_id: str,
        state: str,
        what: str,
        shared: Mapping[int, int] | None,
        *,
        may_lose: bool = False,
    ) -> None:
        """Write the events. `shared` are the ends of the records that the topic which is kept has, too."""
        topic = await topics.find(mirror.name)
        if topic is None or topic.topic_id != topic_id:
            return
        parts = [("Its offsets could not be read.", 0)]
        with suppress(KafkaError, TimeoutError):
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                parts = _offsets(await topics.log_starts(topic), await topics.log_ends(topic), shared)
        for text, lost in parts:
            event = Event(
                time=datetime.now(UTC),
                kind=EventKind.DATA_LOSS if lost or may_lose else EventKind.STATE,
                link=mirror.link,
                mirror_topics=(mirror.name,),
                state=state,
                message=f"The topic on the {topics.cluster.side} cluster {what}. {text}",
                records_lost=lost,
            )
            self._journal.add(event)
        await self._journal.write_now(_TIMEOUT_SECONDS)


def _offsets(
    starts: Mapping[int, int], ends: Mapping[int, int], shared: Mapping[int, int] | None
) -> list[tuple[str, int]]:
    """Return sentences about the offsets of the partitions, each with the number of those that are discarded."""
    ranges = []
    for index, end in sorted(ends.items()):
        if (start := starts[index]) < end:
            kept = end if shared is None else max(shared.get(index, 0), start)
            discarded = f" (discarded from {kept} on)" if kept < end else ""
            ranges.append((f"{start} to {end - 1} in partition {index}{discarded}", max(end - kept, 0)))
    chunks = [ranges[first : first + _PARTITIONS_PER_EVENT] for first in range(0, len(ranges), _PARTITIONS_PER_EVENT)]
    return [
        (f"It has the offsets {', '.join(text for text, _ in chunk)}.", sum(lost for _, lost in chunk))
        for chunk in chunks
    ] or [("It has no records.", 0)]
