"""The two clusters of a story of recovery, and stand-ins for the calls that read them. Each topic has one partition."""

import asyncio
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_engine.admin import (
    consumer_groups,
    failback_notes,
    log_comparison,
    log_tails,
    own_producer,
    registries,
    topic_creation,
    write_pauses,
)
from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.drill_marks import sources_in_drill
from clusterlink_engine.admin.group_offsets import Committed
from clusterlink_engine.admin.open_transactions import sees_all_transactions
from clusterlink_engine.admin.partitions import high_watermarks, log_starts
from clusterlink_engine.admin.topic_admin import TopicAdmin, TopicSettings
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import ClusterUnavailableError
from clusterlink_engine.lifecycle import diverged_ranges
from clusterlink_engine.lifecycle.status import log_ends
from clusterlink_engine.lifecycle.status.group_activity import working_groups
from clusterlink_engine.lifecycle.steps.creation import require_creation
from clusterlink_engine.lifecycle.steps.final_block import require_block
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.silence import WriteTimes
from clusterlink_engine.replication.gap_strategy import may_fill_gaps
from clusterlink_engine.wire.metadata import PartitionInfo, TopicInfo

RECORD_BYTES = 1000

_ROUND_TRIP_SECONDS = 0.01
_SETTINGS = {"cleanup.policy": "delete", "retention.ms": "604800000", "max.message.bytes": "1048588"}


class Record(NamedTuple):
    number: int
    written_at: int
    is_transactional: bool = False


@dataclass
class Topic:
    """Topic with its log. A marker is None, and the entries below `start` count as deleted."""

    name: str
    topic_id: str
    settings: dict
    log: list = field(default_factory=list)
    start: int = 0
    written_at: int = 0
    offsets: dict = field(default_factory=dict)
    members: set = field(default_factory=set)
    has_open_transaction: bool = False

    @property
    def info(self):
        return TopicInfo(self.name, self.topic_id, {0: PartitionInfo(1, 0, (1,))}, 0)

    def records(self, spans=None):
        """Return the records that it still has, or only those at some offsets."""
        some = [(0, len(self.log))] if spans is None else spans.get(0, ())
        return [record for first, end in some for record in self.log[max(first, self.start) : end] if record]


class Cluster:
    """Stands for `Cluster`, `Topics` and `TopicAdmin` of one side.

    Attributes:
        calls: Number of the requests that it has got.
    """

    def __init__(self, side):
        self.side, self.cluster_id = side, side.value
        self.by_name = {}
        self.is_up = True
        self.calls = 0
        self._created = 0

    def create(self, name, settings=None):
        self._created += 1
        topic_id = f"{self.side}-{self._created}".encode().hex().ljust(32, "0")
        self.by_name[name] = Topic(name, topic_id, _SETTINGS | (settings or {}))
        return self.by_name[name]

    @property
    def error(self):
        text = f"The {self.side} cluster does not respond."
        return None if self.is_up else ClusterUnavailableError(text, side=self.side)

    async def ask(self, name=""):
        """Return a topic after a round trip, or None if it does not exist."""
        self.calls += 1
        await asyncio.sleep(_ROUND_TRIP_SECONDS)
        if self.error:
            raise self.error
        return self.by_name.get(name)

    async def capabilities(self):
        await self.ask()
        return self

    def refusal(self, _role):
        return ""

    async def topics(self, names):
        await self.ask()
        return {name: self.by_name[name].info for name in names if name in self.by_name}

    async def unchanged(self, ids):
        return [name for name, topic in (await self.topics(ids)).items() if topic.topic_id == ids[name]]

    async def find(self, name):
        return (await self.topics([name])).get(name)

    visible = described = find

    async def log_starts(self, topic):
        return {0: (await self.ask(topic.name)).start}

    async def log_ends(self, topic):
        return {0: len((await self.ask(topic.name)).log)}

    stable_ends = reachable_log_ends = log_ends

    async def log_ends_at(self, _node, topic):
        return await self.log_ends(topic)

    async def offsets_at(self, topic, _time):
        return await self.log_starts(topic)

    async def has_open_transaction(self, name):
        return (await self.ask(name)).has_open_transaction

    async def settings_and_own(self, name):
        return TopicSettings(dict((await self.ask(name)).settings), {})

    async def own_settings_of_each(self, _names):
        return {}, {}

    async def replication_factor(self, *_):
        return 1

    replicas_like = known_settings = replication_factor


def responding(function):
    """Return a coroutine function that ignores its arguments. A story would create hundreds of slow `AsyncMock`s."""

    async def respond(*_, **__):
        return function()

    return respond


def returning(value):
    return responding(lambda: value)


async def read_log_starts(cluster, _node, partitions):
    await cluster.ask()
    return {key: _Offset(0, cluster.by_name[key[0]].start) for key in partitions}


async def read_settings(cluster, topics, names):
    await cluster.ask()
    settings = {topic: cluster.by_name[topic].settings for topic in topics}
    return {topic: {name: some[name] for name in names if name in some} for topic, some in settings.items()}


async def groups_at_work(cluster, _filters, topics):
    await cluster.ask()
    return {group: {} for topic in topics if topic in cluster.by_name for group in cluster.by_name[topic].members}


async def write_times(cluster, topic, *_):
    return [WriteTimes([record.written_at for record in (await cluster.ask(topic.name)).records()], True)]


def stand_ins(world):
    """Return the replacement of each function that would send a request to a broker."""

    async def find_common(own, source, _index, offsets, _ranges, **_):
        ours, theirs = [(await log.cluster.ask(log.topic.name)).log for log in (own, source)]
        low, _, high = offsets
        equal = [offset for offset in range(low, high) if ours[offset] and ours[offset] == theirs[offset]]
        end = equal[-1] + 1 if equal else low
        return Common(end, equal[-1] if equal else None, differs=end < high)

    async def offsets_of_groups(cluster, name, **_):
        topic = await cluster.ask(name)
        return {group: {0: Committed(offset, "")} for group, offset in (topic.offsets if topic else {}).items()}

    async def members(cluster, name):
        return dict.fromkeys((await cluster.ask(name)).members, True)

    async def written_between(cluster, topic, before, after):
        return bool((await cluster.ask(topic.name)).records({0: [(before.get(0, 0), after[0])]}))

    async def read_offsets(watch, topic_ids, read, _seconds):
        if not watch.cluster.is_up:
            return {}
        await watch.cluster.ask()
        topics = [topic for topic in watch.cluster.by_name.values() if topic_ids.get(topic.name) == topic.topic_id]
        return {topic.name: {0: topic.start if read is read_log_starts else len(topic.log)} for topic in topics}

    async def read_high_watermarks(cluster, _node, partitions):
        await cluster.ask()
        return {key: _Offset(0, len(cluster.by_name[key[0]].log)) for key in partitions}

    async def copied_ends(_view, _cluster, ends, *_):
        return ends

    async def only_markers_written(cluster, _node, partitions):
        await cluster.ask()
        return dict.fromkeys(partitions, own_producer.ProducerState(epoch=1, last_sequence=-1))

    async def unseen_registry(_cluster, name):
        return world.script.registry_doubts.get(name, "")

    async def group_before_range(context, mirror, **_):
        source = await context.local_worker.flow(mirror).source.cluster.ask(mirror.source_topic)
        end = mirror.diverged[0][-1].end
        behind = [group for group, offset in source.offsets.items() if offset < min(end, len(source.log))]
        return f'the group "{behind[0]}" has not passed offset {end} of {mirror.name}-0' if behind else None

    return {
        log_comparison.find_common: find_common,
        TopicAdmin: lambda cluster: cluster,
        committed_offsets: offsets_of_groups,
        consumer_groups.groups_with_members: members,
        log_tails.written_between: written_between,
        write_pauses.write_times: write_times,
        log_ends.read_offsets: read_offsets,
        log_ends.copied_ends: copied_ends,
        high_watermarks: read_high_watermarks,
        log_starts: read_log_starts,
        topic_settings: read_settings,
        working_groups: groups_at_work,
        registries.unseen_registry: unseen_registry,
        diverged_ranges.groups_before_range: group_before_range,
        registries.require_no_registry: returning(None),
        require_creation: returning(None),
        sources_in_drill: returning(set()),
        require_block: returning(None),
        failback_notes.read_notes: returning({}),
        topic_creation.settings_of_new: returning(_SETTINGS),
        sees_all_transactions: returning(True),
        may_fill_gaps: returning(True),
        own_producer.init_producer_id: returning(8),
        own_producer.producer_states: only_markers_written,  # So no story has a late batch.
    }


class _Offset(NamedTuple):
    error: int
    offset: int


def append(topic, numbers, *, is_transactional=False):
    """Write records as an application does."""
    topic.written_at = now_ms()
    records = [Record(number, topic.written_at, is_transactional) for number in numbers]
    topic.log += records
    return records
