"""Read offsets, sizes and samples of source topics. The number of requests does not grow with the topics."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from heapq import nlargest
from typing import NamedTuple

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.log_dirs import partition_sizes
from clusterlink_engine.admin.single_batches import LogOffset, fetch_one
from clusterlink_engine.admin.topic_offsets import OffsetReader
from clusterlink_engine.base.aio import all_of, now_ms, run_all
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.checks.facts.copy.density import density_of, mean
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.copy_cost import UNSAMPLED, Density, SourceLog
from clusterlink_engine.model.links import EARLIEST, LATEST
from clusterlink_engine.model.start_offsets import older_partitions
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, has_policy
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.records import batch

_TIERED = "remote.storage.enable"

_MAX_PARTITIONS = 50_000

# Number of the largest topics that are sampled, and also of the busiest. The others count as their average.
_SAMPLED_TOPICS = 32
_TOPICS_WITH_COMMIT_RATES = 128
_SAMPLE_BYTES, _SAMPLES_AT_ONCE = 64 * 1024, 8

# A broker returns a whole batch, even if it is larger than a sample.
_MAX_BYTES = 16 * 1024 * 1024

# Sample of a tiered log. Older offsets may be in remote storage, which is slow, and can cost money.
_LAST_OFFSETS = 200

# A round trip is the shortest of this many, because this process or the broker can be busy.
_PINGS = 3

# The rate of producers is their average over this time. If they began later, it is shorter, down to the second value.
_RATE_MS, _MIN_RATE_MS = 300_000, 10_000


@dataclass(slots=True)
class _Partition:
    """Offsets of a source partition. The copy begins at `first`, and the records of the last minutes at `recent`."""

    topic: TopicInfo
    index: int
    start: int
    first: int
    recent: int
    end: int


class _Sample(NamedTuple):
    density: Density
    timestamp: int


class SourceFacts:
    """What is known of source topics. It can be used at any time, also if a broker has not responded."""

    def __init__(
        self,
        cluster: Cluster,
        names: Collection[str],
        start: str,
        copied: Mapping[str, Mapping[int, int]],
        older: OlderTopics | None = None,
    ) -> None:
        """Set the topics. `copied` has the log ends of mirrors that continue, by the id of their source."""
        self._cluster, self._names, self._start, self._copied = cluster, names, start, copied
        self._at, self._older = now_ms(), older
        self._topics: dict[str, TopicInfo] = {}
        self._partitions: dict[str, list[_Partition]] = {}
        self._settings: Mapping[str, Mapping[str, str]] = {}
        self._sizes: dict[TopicPartition, int] = {}
        self._old: dict[str, _Sample] = {}
        self._new: dict[str, _Sample] = {}
        self._fetched = 0

    async def read(self, deadline: float) -> None:
        """Read what the cluster reveals until a time of the event loop.

        Raises:
            KafkaError: No broker responds.
        """
        self._topics = await self._cluster.topics(self._names)
        led: defaultdict[int, list[TopicPartition]] = defaultdict(list)
        count = 0
        for name, topic in self._topics.items():
            if (count := count + len(topic.partitions)) <= _MAX_PARTITIONS:
                for index, partition in topic.partitions.items():
                    led[partition.leader].append((name, index))
        led.pop(-1, None)
        reads = (read(*entry) for entry in led.items() for read in (self._read_offsets, self._read_sizes))
        # A broker that hangs must leave time for the samples of the others.
        with suppress(TimeoutError):
            async with asyncio.timeout((deadline - asyncio.get_running_loop().time()) * 2 / 3):
                await run_all([self._read_settings(), *reads])
        wanted = self._wanted_samples()
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                await run_all(self._read_samples(wanted) for _ in range(_SAMPLES_AT_ONCE))

    @property
    def topics(self) -> Collection[str]:
        """Names of the topics whose offsets are known."""
        return self._partitions.keys()

    @property
    def most_replicated(self) -> TopicInfo:
        """The one of these topics that has the most replicas."""
        return max((self._topics[name] for name in self._partitions), key=lambda topic: topic.replication_factor)

    def logs(self) -> Iterator[SourceLog]:
        """Yield the partitions whose offsets are known."""
        sampled = {name: sample.density for name, sample in (self._new | self._old).items()}
        usual = {
            kind: mean([density for name, density in sampled.items() if self._is_compacted(name) == kind]) or UNSAMPLED
            for kind in (False, True)
        }
        for name, partitions in self._partitions.items():
            is_compacted, new = self._is_compacted(name), self._new.get(name)
            for each in partitions:
                is_first, offsets = each.topic.topic_id not in self._copied, each.end - each.first
                yield SourceLog(
                    name,
                    offsets,
                    sampled.get(name, usual[is_compacted]),
                    head=each.first if is_first else 0,
                    bulk=offsets if is_compacted and is_first else 0,
                    size=self._size(each),
                    rate=self._rate(each, new),
                    new_density=new.density if new else usual[False],
                    leader=each.topic.partitions[each.index].leader,
                )

    def caveats(self) -> Iterator[str]:
        """Yield sentences about what is unknown."""
        whole = {name for name, some in self._partitions.items() if len(some) == len(some[0].topic.partitions)}
        if unread := sorted(set(self._names) - whole):
            yield f"Not counted, or only in part, because they do not exist or cannot be read: {some_of(unread)}."
        if unknown := sorted(self._partitions.keys() - self._settings.keys()):
            yield f"It is unknown whether these topics are compacted or tiered: {some_of(unknown)}."
        if not (self._old or self._new) and any(self._wanted_samples()):
            yield "No batch could be read, so their sizes are a guess, and transactions are not counted."

    def _is_compacted(self, name: str) -> bool:
        return has_policy(self._settings.get(name, {}), "compact")

    def _is_tiered(self, name: str) -> bool:
        return self._settings.get(name, {}).get(_TIERED) == "true"

    def _size(self, partition: _Partition) -> float | None:
        """Return the bytes to copy. A broker reports only the local part of a tiered log."""
        size = self._sizes.get((partition.topic.name, partition.index))
        if size is None or self._is_tiered(partition.topic.name):
            return None
        return max(size, 0) * (partition.end - partition.first) / max(partition.end - partition.start, 1)

    def _rate(self, partition: _Partition, sample: _Sample | None) -> float:
        age = self._at - sample.timestamp if sample else _RATE_MS
        if age < -_RATE_MS:
            return 0.0  # A record with a time in the future can be of any age.
        return (partition.end - partition.recent) * 1000 / min(max(age, _MIN_RATE_MS), _RATE_MS)

    async def _read_settings(self) -> None:
        with suppress(KafkaError):
            self._settings = await topic_settings(self._cluster, self._names, [CLEANUP_POLICY, _TIERED])

    async def _read_sizes(self, node: int, keys: Sequence[TopicPartition]) -> None:
        with suppress(KafkaError):
            self._sizes.update(await partition_sizes(self._cluster, node, keys) or {})

    async def _read_offsets(self, node: int, keys: Sequence[TopicPartition]) -> None:
        readers: list[OffsetReader] = [logs.log_starts, logs.high_watermarks, _since(self._at - _RATE_MS)]
        if self._start not in (EARLIEST, LATEST):
            readers.append(_since(int(datetime.fromisoformat(self._start).timestamp() * 1000)))
        try:
            starts, ends, recents, *timed = await all_of(read(self._cluster, node, keys) for read in readers)
        except KafkaError:
            return
        firsts = timed[0] if timed else ends if self._start == LATEST else starts
        topics = (self._topics[name] for name in {name for name, _ in keys})
        older = {
            each.name: older_partitions(self._older, each.name, each.topic_id, len(each.partitions)) for each in topics
        }
        firsts = {key: (firsts if key[1] < older[key[0]] else starts)[key] for key in keys}
        for key in keys:
            start, end, topic = starts[key].offset, ends[key].offset, self._topics[key[0]]
            if 0 <= start <= end and not (starts[key].error or ends[key].error or firsts[key].error):
                wanted = self._copied.get(topic.topic_id, {}).get(key[1], firsts[key].offset)
                first, recent = (end if at < 0 else min(max(at, start), end) for at in (wanted, recents[key].offset))
                self._partitions.setdefault(key[0], []).append(_Partition(topic, key[1], start, first, recent, end))

    def _wanted_samples(self) -> Iterator[tuple[_Partition, int, dict[str, _Sample]]]:
        """Yield where to take samples and where to keep them, the most important first."""
        topics = self._partitions.values()
        largest = nlargest(_SAMPLED_TOPICS, (max(some, key=_backlog) for some in topics), key=_backlog)
        busiest = nlargest(_SAMPLED_TOPICS, (max(some, key=_arrived) for some in topics), key=_arrived)
        for large, busy in zip(largest, busiest, strict=True):
            if _arrived(busy):
                yield busy, busy.recent, self._new
            if _backlog(large):
                back = _LAST_OFFSETS if self._is_tiered(large.topic.name) else max(_backlog(large) // 2, _LAST_OFFSETS)
                yield large, max(large.end - back, large.first), self._old

    async def _read_samples(self, wanted: Iterator[tuple[_Partition, int, dict[str, _Sample]]]) -> None:
        for partition, offset, samples in wanted:
            if self._fetched > _MAX_BYTES:
                return
            topic, index = partition.topic, partition.index
            with suppress(KafkaError, batch.TornBatchError):
                connection = await self._cluster.controlled(topic.partitions[index].leader, fetch.API_KEY)
                at = LogOffset(topic.name, topic.topic_id, index, offset)
                for found in (await fetch_one(connection, at, _SAMPLE_BYTES, fetch.READ_COMMITTED)).partitions:
                    self._fetched += len(found.records)
                    if not batch.is_old(found.records) and (first := batch.peek(found.records)):
                        whole = batch.split(found.records[: max(_SAMPLE_BYTES, first.size)])
                        if headers := [each.header for each in whole]:
                            density = density_of(offset, headers, found.aborted)
                            samples[topic.name] = _Sample(density, first.max_timestamp)


class CommitRates(SourceFacts):
    """How often producers end transactions in the busiest topics. It reads only offsets and recent samples."""

    def __init__(self, cluster: Cluster, names: Collection[str], least: float) -> None:
        """Set the topics. One that cannot have `least` commits a second in a partition is not sampled."""
        super().__init__(cluster, names, LATEST, {})
        self._least = least

    def rates(self) -> dict[str, float]:
        """Return the commits a second in the busiest partition of each sampled topic. Adjacent markers count once."""
        return {
            name: self._rate(max(self._partitions[name], key=_arrived), sample) * sample.density.gaps
            for name, sample in self._new.items()
        }

    async def _read_settings(self) -> None:
        """Read nothing."""

    async def _read_sizes(self, node: int, keys: Sequence[TopicPartition]) -> None:
        """Read nothing."""

    def _wanted_samples(self) -> Iterator[tuple[_Partition, int, dict[str, _Sample]]]:
        busiest = (max(some, key=_arrived) for some in self._partitions.values())
        for busy in nlargest(_TOPICS_WITH_COMMIT_RATES, busiest, key=_arrived):
            if _arrived(busy) * 1000 / _MIN_RATE_MS > self._least:
                yield busy, busy.recent, self._new


async def ping(cluster: Cluster) -> tuple[float, int]:
    """Return the round trip to a cluster in seconds, and the number of its brokers."""
    await cluster.capabilities()  # This connects.
    clock, times = asyncio.get_running_loop().time, []
    for _ in range(_PINGS):
        began = clock()
        metadata = await cluster.metadata([])
        times.append(clock() - began)
    return min(times), len(metadata.brokers)


def _since(timestamp: int) -> OffsetReader:
    return partial(logs.offsets_at, timestamp=timestamp)


def _backlog(partition: _Partition) -> int:
    return partition.end - partition.first


def _arrived(partition: _Partition) -> int:
    return partition.end - partition.recent
