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
from itertools import compress

from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.log_tails import written_between
from clusterlink_engine.admin.partitions import high_watermarks, log_starts
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topic_offsets import OffsetReader
from clusterlink_engine.base.aio import all_of, both, wait_for
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.base.retries import Trouble
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.events.journal import Add
from clusterlink_engine.lifecycle.status.writers import Writers
from clusterlink_engine.model import spans
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.former_source import FormerSource, uncopied
from clusterlink_engine.model.lag import MAX_RECORDS
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, SourceAtFailover, by_flow
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.topic_settings import BLOCK, is_chained, is_mirror
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

EVENT_STATE = "FORMER_SOURCE_HAS_RECORDS"

# The delay between two reads grows with the number of topics, so that their CPU time stays small.
_PAUSE_SECONDS = 5.0
_PAUSE_SECONDS_PER_TOPIC = 0.02
_MAX_PAUSE_SECONDS = 30.0

# After a failover, an operator waits to see whether a producer has stopped.
_FAILOVER_PAUSE_SECONDS = 1.0

# A producer counts as running for this time after its last record, or for two reads if these take longer.
_RUNNING_SECONDS = 5.0

# Topics of which one read finds out whether they have grown by records, or only by the markers of transactions.
_MAX_INSPECTED = 20

_REQUEST_SECONDS = 5.0

# A former source counts as growing for this time after a log end has moved. It is longer than any delay.
_GROWING = timedelta(seconds=60)


_Offsets = Mapping[str, Mapping[int, int]]


@dataclass(slots=True)
class FormerSourceEnds:
    """Last knowledge of a former source.

    Attributes:
        ends: High watermarks by partition. Empty if the topic was deleted.
        starts: Log starts by partition. They are only read if it has records that are not here.
        successor_id: Id of the topic that has its name, if it was re-created. `ends` are those of that topic then.
        read_at: Time at which the last complete read began.
        error: Why the last read was not complete. Empty if it was.
        is_watched: Whether the last two reads were complete, so that a running producer would have been seen.
        grew_at: Time at which it was last seen to have a new record.
        since: See `FormerSource`.
        trouble: Failed reads, while they are a problem.
        is_open: Whether it was seen to accept records while the engine had left it blocked.
        drill_ends: Log ends of the topic that is in a drill, not of its source.
        secured: Offsets below which all its records that are not here are set aside.
        waiting: Offsets of those that still wait for a user.
        obstacle: See `FormerSource`.
    """

    ends: dict[int, int] = field(default_factory=dict)
    starts: dict[int, int] = field(default_factory=dict)
    successor_id: str = ""
    read_at: datetime | None = None
    error: str = ""
    is_watched: bool = False
    grew_at: datetime | None = None
    since: datetime | None = None
    trouble: Trouble | None = None
    is_open: bool = False
    drill_ends: Mapping[int, int] = field(default_factory=dict)
    secured: Mapping[int, int] = field(default_factory=dict)
    waiting: Spans = field(default_factory=dict)
    obstacle: str = ""

    def only_there(self, mirror: MirrorTopic) -> Spans:
        """Return the offsets that the former source has, and the topic of its mirror topic does not."""
        offsets = spans.below(self.ends) if self.successor_id else uncopied(mirror, self.ends)
        return spans.without(offsets, spans.below(self.starts))

    def unacknowledged(self, mirror: MirrorTopic) -> Spans:
        """Return those of them that no user has acknowledged, replayed or dropped."""
        acknowledged = mirror.stopping.acknowledged(self.successor_id)
        settled = {} if self.successor_id else mirror.stopping.settled_ends
        return spans.without(self.only_there(mirror), spans.below(acknowledged), spans.below(settled))

    def unsecured(self, mirror: MirrorTopic) -> Spans:
        """Return those of them that are not set aside. An acknowledgement gives no record up."""
        return spans.without(self.only_there(mirror), spans.below(self.secured))


class FormerSources:
    """Watch of the former sources of all STOPPED mirror topics."""

    def __init__(self, view: View, local_worker: LocalWorker, add: Add, writers: Writers) -> None:
        """Start without any knowledge. `add` takes an event, and the message for several mirror topics."""
        self._view = view
        self._local_worker = local_worker
        self._add = add
        self._writers = writers
        self._readings: dict[tuple[str, str, str], FormerSourceEnds] = {}
        self._pause_seconds = _PAUSE_SECONDS
        self._has_changed = asyncio.Event()
        view.listeners.append(self._notice)

    def _notice(self, changes: Mapping[str, object]) -> None:
        """Read at once after a failover."""
        stopped = (each for each in changes.values() if isinstance(each, MirrorTopic) and each.phase is Phase.STOPPED)
        if any(mirror.stop is Verb.FAILOVER and _key(mirror) not in self._readings for mirror in stopped):
            self._has_changed.set()

    def of(self, mirror: MirrorTopic) -> FormerSource | None:
        """Return the records that only the former source has, or None if none are known. In a drill they are production's."""
        reading = self.reading(mirror)
        if mirror.is_in_drill or reading is None or reading.since is None:
            return None
        if not (records := _count(reading.only_there(mirror))):
            return None
        unacknowledged = reading.unacknowledged(mirror)
        unsecured = spans.common(unacknowledged, reading.unsecured(mirror))
        unsettled = spans.union(unsecured, spans.common(unacknowledged, reading.waiting))
        source = FormerSource(
            records, _count(unsettled), False, reading.since, unsecured=_count(unsecured), obstacle=reading.obstacle
        )
        if reading.grew_at is None:
            return source
        age = datetime.now(UTC) - reading.grew_at
        is_recent = age.total_seconds() < max(_RUNNING_SECONDS, 2 * self._pause_seconds)
        return source._replace(
            is_growing=age < _GROWING,
            last_write_at=round(reading.grew_at.timestamp() * 1000),
            is_written=is_recent and not reading.error,
        )

    def uncopied(self, mirror: MirrorTopic) -> tuple[Spans, Spans]:
        """Return the uncopied offsets that a former source has and that are not secured, and those that it has deleted."""
        reading = self.reading(mirror)
        source = mirror.stopping.source_at_failover
        at_failover = uncopied(mirror, source.ends if source else {})
        if reading is None or reading.read_at is None:
            return at_failover, {}
        kept = reading.unsecured(mirror)
        is_gone = reading.successor_id or not reading.ends
        return kept, at_failover if is_gone else uncopied(mirror, reading.starts)

    def during_drill(self, mirror: MirrorTopic, now: int) -> SourceAtFailover:
        """Return what is known of the source of a drill, for a real failover at some time."""
        before = mirror.stopping.source_at_failover or SourceAtFailover()
        # The mirror has been behind since the drill began.
        lag_ms = now - before.failed_over_at + max(before.lag_ms, 0)
        reading = self.reading(mirror)
        drill_ends = dict(reading.drill_ends) if reading else {}
        known = before.model_copy(update={"failed_over_at": now, "lag_ms": lag_ms, "drill_ends": drill_ends})
        if reading is None or reading.read_at is None or reading.successor_id or not reading.ends:
            return known
        heard_at = round(reading.read_at.timestamp() * 1000)
        return known.model_copy(update={"ends": before.ends | reading.ends, "heard_at": heard_at})

    def note_drill(self, mirror: MirrorTopic, ends: Mapping[int, int]) -> None:
        """Remember up to which offsets a topic has test records."""
        self._readings.setdefault(_key(mirror), FormerSourceEnds()).drill_ends = ends

    def is_block_lifted(self, mirror: MirrorTopic) -> bool:
        """Return whether another client has lifted the block that a promote has left on the former source."""
        return _is_left_blocked(mirror) and (reading := self.reading(mirror)) is not None and reading.is_open

    def is_replaced(self, mirror: MirrorTopic) -> bool:
        """Return whether the former source is known to be deleted or re-created."""
        reading = self.reading(mirror)
        if reading is None:
            return False
        is_deleted = reading.read_at is not None and not reading.ends
        return is_deleted or bool(reading.successor_id)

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
            self._has_changed.clear()
            stopped = [mirror for mirror in self._view.mirrors.values() if mirror.phase is Phase.STOPPED]
            for gone in self._readings.keys() - set(map(_key, stopped)):
                del self._readings[gone]
            await asyncio.gather(*(self._try_to_read(*flow, mirrors) for flow, mirrors in by_flow(stopped).items()))
            self._report_blindness(stopped)
            has_failover = any(mirror.stop is Verb.FAILOVER for mirror in stopped)
            shortest = _FAILOVER_PAUSE_SECONDS if has_failover else _PAUSE_SECONDS
            self._pause_seconds = min(shortest + _PAUSE_SECONDS_PER_TOPIC * len(stopped), _MAX_PAUSE_SECONDS)
            await asyncio.sleep(_FAILOVER_PAUSE_SECONDS)
            await wait_for(self._has_changed, self._pause_seconds - _FAILOVER_PAUSE_SECONDS)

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
            reading = self._readings.setdefault(_key(mirror), FormerSourceEnds())
            reading.error = error
            reading.is_watched = False

    async def _read(self, cluster: Cluster, mirrors: Collection[MirrorTopic]) -> None:
        asked_at = datetime.now(UTC)
        topics = await asyncio.wait_for(cluster.topics([mirror.source_topic for mirror in mirrors]), _REQUEST_SECONDS)
        same = {
            mirror.source_topic: topic
            for mirror in mirrors
            if (topic := topics.get(mirror.source_topic)) and not topic.error
            if topic.topic_id == mirror.source_topic_id
        }
        others = [topic for name, topic in topics.items() if not topic.error and name not in same]
        chained = {mirror.source_topic for mirror in mirrors if is_chained(mirror.desired)}
        successors = await _successors(cluster, others, chained)
        blocked = [
            mirror.source_topic for mirror in mirrors if _is_left_blocked(mirror) and mirror.source_topic in same
        ]
        existing = same | successors
        (ends, errors), blocks = await both(
            _offsets(cluster, existing.values(), high_watermarks), _settings(cluster, blocked, BLOCK)
        )
        read = [mirror for mirror in mirrors if mirror.source_topic in ends]
        for mirror in read:
            successor = successors.get(mirror.source_topic)
            reading = self._readings.setdefault(_key(mirror), FormerSourceEnds())
            if successor and reading.successor_id != successor.topic_id:
                self._readings[_key(mirror)] = FormerSourceEnds(successor_id=successor.topic_id, is_open=True)
        written, _ = await both(
            self._written(cluster, read, existing, ends), self._read_starts(cluster, read, existing, ends)
        )
        for mirror in mirrors:
            name = mirror.source_topic
            topic = topics.get(name)
            reading = self._readings.setdefault(_key(mirror), FormerSourceEnds())
            if name in ends:
                was_complete = reading.read_at is not None and not reading.error
                if reading.error and name not in errors:  # A crash may have cut its logs.
                    reading.secured = {}
                reading.error = errors.get(name, "")
                reading.is_watched = was_complete and not reading.error
                reading.is_open = blocks[name] != BLOCK if name in blocks else reading.is_open
                reading.grew_at = datetime.now(UTC) if name in written else reading.grew_at
                self._note(self._view.mirrors.get(mirror.name, mirror), reading, ends[name])
                reading.read_at = reading.read_at if reading.error else asked_at
            elif topic is not None and topic.error not in (Code.NONE, Code.UNKNOWN_TOPIC_OR_PARTITION):
                reading.error = str(broker_error(topic.error, f'Reading the topic "{topic.name}"', cluster.side))
                reading.is_watched = False
            else:
                self._readings[_key(mirror)] = FormerSourceEnds(read_at=asked_at, is_open=True, is_watched=True)

    async def _written(
        self, cluster: Cluster, mirrors: Collection[MirrorTopic], topics: Mapping[str, TopicInfo], ends: _Offsets
    ) -> set[str]:
        """Return the former sources that have got records since the last read."""
        before: dict[str, Mapping[int, int]] = {}
        for mirror in mirrors:
            reading = self._readings[_key(mirror)]
            unseen = 0 if reading.read_at else MAX_RECORDS  # After a complete read, an unseen partition is a new one.
            has_grown = any(end > reading.ends.get(index, unseen) for index, end in ends[mirror.source_topic].items())
            if has_grown and not mirror.is_in_drill:
                before[mirror.source_topic] = reading.ends

        # A broker that has returned aborts the transactions of producers that have long left.
        async def has_only_markers(name: str) -> bool:
            with suppress(KafkaError, TimeoutError):
                inspection = written_between(cluster, topics[name], before[name], ends[name])
                return not await asyncio.wait_for(inspection, _REQUEST_SECONDS)
            return False

        inspected = list(before)[:_MAX_INSPECTED]
        verdicts = await all_of(map(has_only_markers, inspected))
        return before.keys() - compress(inspected, verdicts)

    async def _read_starts(
        self, cluster: Cluster, mirrors: Collection[MirrorTopic], topics: Mapping[str, TopicInfo], ends: _Offsets
    ) -> None:
        """Read the log starts of the former sources that have records which are not here."""
        readings = {
            mirror.source_topic: reading
            for mirror in mirrors
            if (reading := self._readings[_key(mirror)]).successor_id or uncopied(mirror, ends[mirror.source_topic])
        }
        starts, _ = await _offsets(cluster, [topics[name] for name in readings], log_starts)
        for name, reading in readings.items():
            reading.starts |= starts[name]

    def _note(self, mirror: MirrorTopic, reading: FormerSourceEnds, ends: Mapping[int, int]) -> None:
        """Take new log ends, and report an event if they are the first with unacknowledged records."""
        now = datetime.now(UTC)
        was_reported = reading.since is not None and bool(reading.unacknowledged(mirror))
        self._writers.seen(mirror.source_topic, reading.successor_id or mirror.source_topic_id, ends)
        reading.ends = {**reading.ends, **ends}
        if mirror.is_in_drill:
            return
        if reading.since is None and reading.only_there(mirror):
            reading.since = now
        if not was_reported and (records := _count(reading.unacknowledged(mirror))) and mirror.phase is Phase.STOPPED:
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


def _count(offsets: Spans) -> int:
    return min(spans.size(offsets), MAX_RECORDS)


def _is_left_blocked(mirror: MirrorTopic) -> bool:
    return bool(mirror.producer_block) and mirror.stopping.options.blocks_producers


async def _settings(
    cluster: Cluster, topics: Collection[str], names: Collection[str]
) -> Mapping[str, Mapping[str, str]]:
    with suppress(KafkaError, TimeoutError):  # The last result counts.
        return await asyncio.wait_for(topic_settings(cluster, topics, names), _REQUEST_SECONDS) if topics else {}
    return {}


async def _successors(
    cluster: Cluster, topics: Collection[TopicInfo], chained: Collection[str]
) -> dict[str, TopicInfo]:
    """Return those re-created topics that may have records which applications are owed.

    A mirror of another link has none, unless the former source was one too: then a link further up has copied it again.
    """
    settings: Mapping[str, Mapping[str, str]] = {}
    with suppress(KafkaError, TimeoutError):
        if topics:
            reading = TopicAdmin(cluster).own_settings_of_each([topic.name for topic in topics])
            settings, _ = await asyncio.wait_for(reading, _REQUEST_SECONDS)
    mirrors = {name for name, own in settings.items() if is_mirror(own) and name not in chained}
    return {topic.name: topic for topic in topics if topic.name not in mirrors}


async def _offsets(
    cluster: Cluster, topics: Collection[TopicInfo], read: OffsetReader
) -> tuple[dict[str, dict[int, int]], dict[str, str]]:
    """Return log starts or ends by topic and partition, and by topic why some are missing. Ask each broker once."""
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
            found = await asyncio.wait_for(read(cluster, leader, partitions), _REQUEST_SECONDS)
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
