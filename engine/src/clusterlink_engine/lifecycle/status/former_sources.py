"""Watch the former sources of STOPPED mirror topics for records that are not here.

A cluster that returns after a failover can have records that were never copied, and its producers can write more.
Paused links are watched too, because users pause a link after a failover.

Only acknowledgements are stored. A new engine leader reads the log ends again.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.partitions import high_watermarks
from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.base.retries import Trouble
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.events.journal import Add
from clusterlink_engine.lifecycle.status.writers import Writers
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.lag import MAX_RECORDS
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, by_flow
from clusterlink_engine.model.topic_settings import BLOCK
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol.types import TopicPartition

log = logging.getLogger(__name__)

EVENT_STATE = "FORMER_SOURCE_HAS_RECORDS"

# The delay between two reads grows with the number of topics, so that their CPU time stays small.
_PAUSE_SECONDS, _PAUSE_SECONDS_PER_TOPIC, _MAX_PAUSE_SECONDS = 5.0, 0.02, 30.0

_REQUEST_SECONDS = 5.0

# A former source counts as growing for this time after a log end has moved. It is longer than any delay.
_GROWING = timedelta(seconds=60)


class FormerSource(NamedTuple):
    """Records that the former source of a STOPPED mirror topic has, and the topic itself does not.

    Attributes:
        records: Number of their offsets.
        unacknowledged: Number of those offsets that no user has acknowledged.
        is_growing: Whether the former source has received records in the last minute.
        since: Time at which this engine leader first saw such records, or new ones after an acknowledgement.
    """

    records: int
    unacknowledged: int
    is_growing: bool
    since: datetime


@dataclass(slots=True)
class FormerSourceEnds:
    """Last knowledge of a former source.

    Attributes:
        ends: High watermarks by partition. Empty if the topic was deleted or re-created.
        read_at: Time at which the last complete read began.
        error: Why the last read was not complete. Empty if it was.
        grew_at: Time at which a log end was last seen to move.
        since: See `FormerSource`.
        trouble: Failed reads, while they are a problem.
        is_open: Whether it was seen to accept records while the engine had left it blocked.
    """

    ends: dict[int, int] = field(default_factory=dict)
    read_at: datetime | None = None
    error: str = ""
    grew_at: datetime | None = None
    since: datetime | None = None
    trouble: Trouble | None = None
    is_open: bool = False


class FormerSources:
    """Watch of the former sources of all STOPPED mirror topics."""

    def __init__(self, view: View, local_worker: LocalWorker, add: Add, writers: Writers) -> None:
        """Start without any knowledge. `add` takes an event, and the message for several mirror topics."""
        self._view = view
        self._local_worker = local_worker
        self._add = add
        self._writers = writers
        self._readings: dict[tuple[str, str, str], FormerSourceEnds] = {}

    def of(self, mirror: MirrorTopic) -> FormerSource | None:
        """Return the records that only the former source has, or None if none are known."""
        reading = self.reading(mirror)
        if reading is None or reading.since is None or not (records := offsets_beyond(mirror, reading.ends, {})):
            return None
        is_growing = reading.grew_at is not None and datetime.now(UTC) - reading.grew_at < _GROWING
        return FormerSource(records, _unacknowledged(mirror, reading), is_growing, reading.since)

    def is_block_lifted(self, mirror: MirrorTopic) -> bool:
        """Return whether another client has lifted the block that a promote has left on the former source."""
        return _is_left_blocked(mirror) and (reading := self.reading(mirror)) is not None and reading.is_open

    def reading(self, mirror: MirrorTopic) -> FormerSourceEnds | None:
        """Return the last knowledge of a former source. None unless the mirror topic is STOPPED and was looked at."""
        return self._readings.get(_key(mirror)) if mirror.phase is Phase.STOPPED else None

    def all(self) -> Iterator[tuple[MirrorTopic, FormerSource]]:
        """Yield the mirror topics whose former sources have records that are not here."""
        for name, _, _ in self._readings:
            mirror = self._view.mirrors.get(name)
            if mirror is not None and (found := self.of(mirror)) is not None:
                yield mirror, found

    async def run(self) -> None:
        """Read the log ends of all former sources, again and again."""
        while True:
            stopped = [mirror for mirror in self._view.mirrors.values() if mirror.phase is Phase.STOPPED]
            for gone in self._readings.keys() - set(map(_key, stopped)):
                del self._readings[gone]
            await asyncio.gather(*(self._try_to_read(*flow, mirrors) for flow, mirrors in by_flow(stopped).items()))
            self._report_blindness(stopped)
            await asyncio.sleep(min(_PAUSE_SECONDS + _PAUSE_SECONDS_PER_TOPIC * len(stopped), _MAX_PAUSE_SECONDS))

    def _report_blindness(self, stopped: Collection[MirrorTopic]) -> None:
        """Report former sources that cannot be read, unless a user has paused their link, or it has a problem itself."""
        for mirror in stopped:
            reading, link = self._readings.get(_key(mirror)), self._view.links.get(mirror.link)
            runtime = self._local_worker.find(mirror.link)
            if reading is None or link is None or runtime is None:
                continue
            if reading.error and not link.paused and runtime.error is None:
                activity = "watching the former source"
                reading.trouble = reading.trouble or Trouble(_MAX_PAUSE_SECONDS, topic=mirror.name, activity=activity)
                reading.trouble.failed(reading.error)
            else:
                reading.trouble = None

    async def _try_to_read(self, link: str, direction: Direction, mirrors: Collection[MirrorTopic]) -> None:
        runtime = self._local_worker.find(link)
        if runtime is None:
            return
        try:
            if runtime.is_started:
                await self._read(runtime.flow(direction).source.cluster, mirrors)
                return
            error = str(runtime.error or "The link has not started yet.")
        except (KafkaError, TimeoutError) as failure:
            error = _explained(failure)
        except Exception:
            # A remote cluster may send data that no version of Kafka sends. Other links must continue.
            log.exception("unexpected error in the watch of the former sources of link %s", link)
            error = "Unexpected error in the engine; see its log for details."
        for mirror in mirrors:
            self._readings.setdefault(_key(mirror), FormerSourceEnds()).error = error

    async def _read(self, cluster: Cluster, mirrors: Collection[MirrorTopic]) -> None:
        asked_at = datetime.now(UTC)
        topics = await asyncio.wait_for(cluster.topics([mirror.source_topic for mirror in mirrors]), _REQUEST_SECONDS)
        same = {
            mirror.source_topic: topic
            for mirror in mirrors
            if (topic := topics.get(mirror.source_topic)) and not topic.error
            if topic.topic_id == mirror.source_topic_id
        }
        blocked = [
            mirror.source_topic for mirror in mirrors if _is_left_blocked(mirror) and mirror.source_topic in same
        ]
        (ends, errors), settings = await both(_log_ends(cluster, same.values()), _block_settings(cluster, blocked))
        for mirror in mirrors:
            reading, topic = (
                self._readings.setdefault(_key(mirror), FormerSourceEnds()),
                topics.get(mirror.source_topic),
            )
            if mirror.source_topic in same:
                reading.error = errors.get(mirror.source_topic, "")
                reading.is_open = (
                    settings[mirror.source_topic] != BLOCK if mirror.source_topic in settings else reading.is_open
                )
                self._note(self._view.mirrors.get(mirror.name, mirror), reading, ends[mirror.source_topic])
                reading.read_at = reading.read_at if reading.error else asked_at
            elif topic is not None and topic.error not in (Code.NONE, Code.UNKNOWN_TOPIC_OR_PARTITION):
                reading.error = str(broker_error(topic.error, f'Reading the topic "{topic.name}"', cluster.side))
            else:
                self._readings[_key(mirror)] = FormerSourceEnds(read_at=asked_at, is_open=True)

    def _note(self, mirror: MirrorTopic, reading: FormerSourceEnds, ends: Mapping[int, int]) -> None:
        """Take new log ends, and report an event if they are the first with unacknowledged records."""
        now, before = datetime.now(UTC), _unacknowledged(mirror, reading)
        unseen = 0 if reading.read_at else MAX_RECORDS  # After a complete read, an unseen partition is a new one.
        if any(end > reading.ends.get(index, unseen) for index, end in ends.items()):
            reading.grew_at = now
        self._writers.seen(mirror.source_topic, mirror.source_topic_id, ends)
        reading.ends = {**reading.ends, **ends}
        if reading.since is None and offsets_beyond(mirror, reading.ends, {}):
            reading.since = now
        if not before and (records := _unacknowledged(mirror, reading)) and mirror.phase is Phase.STOPPED:
            reading.since = now
            event = Event(
                time=now,
                kind=EventKind.DATA_LOSS,
                link=mirror.link,
                mirror_topics=(mirror.name,),
                state=EVENT_STATE,
                message=f"The former source has {counted(records, 'offset')} that this topic does not have.",
            )
            self._add(event, "The former sources of {topics} topics have records that are not here.")


def offsets_beyond(mirror: MirrorTopic, ends: Mapping[int, int], acknowledged: Mapping[int, int]) -> int:
    """Return how many offsets below the log ends of a former source were neither copied nor acknowledged.

    A partition that was added to the former source counts from its start. One whose copy has no known end is left out.
    """
    firsts = mirror.origin.first_offsets
    records = sum(
        max(end - max(mirror.end_offsets.get(index, 0), firsts.get(index, 0), acknowledged.get(index, 0)), 0)
        for index, end in ends.items()
        if index in mirror.end_offsets or index >= mirror.partition_count
    )
    return min(records, MAX_RECORDS)


def _is_left_blocked(mirror: MirrorTopic) -> bool:
    return bool(mirror.producer_block) and mirror.stopping.options.blocks_producers


async def _block_settings(cluster: Cluster, topics: Collection[str]) -> Mapping[str, Mapping[str, str]]:
    with suppress(KafkaError, TimeoutError):  # The last result counts.
        return await asyncio.wait_for(topic_settings(cluster, topics, BLOCK), _REQUEST_SECONDS) if topics else {}
    return {}


def _unacknowledged(mirror: MirrorTopic, reading: FormerSourceEnds) -> int:
    return offsets_beyond(mirror, reading.ends, mirror.stopping.acknowledged_ends)


async def _log_ends(
    cluster: Cluster, topics: Collection[TopicInfo]
) -> tuple[dict[str, dict[int, int]], dict[str, str]]:
    """Return the high watermarks by topic and partition, and by topic why some are missing. Ask each broker once."""
    ends: dict[str, dict[int, int]] = {topic.name: {} for topic in topics}
    errors: dict[str, str] = {}
    by_leader: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for topic in topics:
        for index, partition in topic.partitions.items():
            if partition.leader >= 0:
                by_leader[partition.leader].append((topic.name, index))
            else:
                errors[topic.name] = f"Partition {index} has no leader."

    async def ask(leader: int, partitions: Collection[TopicPartition]) -> None:
        try:
            found = await asyncio.wait_for(high_watermarks(cluster, leader, partitions), _REQUEST_SECONDS)
        except (KafkaError, TimeoutError) as failure:
            errors.update((name, _explained(failure)) for name, _ in partitions)
            return
        for name, index in partitions:
            if code := found[name, index].error:
                errors[name] = str(broker_error(code, f"Reading the log end of partition {index}", cluster.side))
            else:
                ends[name][index] = found[name, index].offset

    await asyncio.gather(*(ask(leader, partitions) for leader, partitions in by_leader.items()))
    return ends, errors


def _explained(failure: Exception) -> str:
    return str(failure) or f"Its cluster did not respond within {_REQUEST_SECONDS:g} s."


def _key(mirror: MirrorTopic) -> tuple[str, str, str]:
    return mirror.name, mirror.topic_id, mirror.source_topic_id
