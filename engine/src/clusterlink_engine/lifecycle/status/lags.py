"""Lag of all mirror topics, including paused and failed ones, which no process fetches."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.partitions import LogEnd
from clusterlink_engine.aio import now_ms
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.model.lag import SILENT_MS, PartitionLag, TopicLag, total
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, by_flow
from clusterlink_engine.replication.lag import Lag
from clusterlink_engine.replication.metadata import MetadataWatch
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.types import TopicPartition

_READ_SECONDS = 5.0

# Time that a caller waits for the lag of a mirror topic that was just paused.
_CALLER_SECONDS = 1.0

# Time for which the log ends count that a failover or its preview has asked for.
_ASKED_MS = 600_000

_Reader = Callable[[Cluster, int, Collection[TopicPartition]], Awaitable[Mapping[TopicPartition, LogEnd]]]


class AskedEnds(NamedTuple):
    """High watermarks of a source topic by partition, and the time of the request in milliseconds since 1970."""

    ends: Mapping[int, int]
    at: int


_NOT_ASKED = AskedEnds({}, 0)


class Lags:
    """Lag of mirror topics. It comes from the fetches, or from the log ends of both topics if nothing is fetched."""

    def __init__(self, view: View, local_worker: LocalWorker) -> None:
        self._view = view
        self._local_worker = local_worker
        # By mirror topic and its id: the lag of each partition, as it was read last.
        self._read: dict[tuple[str, str], dict[int, PartitionLag]] = {}
        self._samples: dict[tuple[str, str], dict[int, Lag]] = {}
        self._asked: dict[tuple[str, str], AskedEnds] = {}

    def of(self, mirror: MirrorTopic, statuses: Mapping[int, PartitionStatus]) -> dict[int, PartitionLag]:
        """Return the lag of each partition of a mirror topic. Partitions whose lag is unknown are missing."""
        found = dict(self._read.get(_key(mirror), {}))
        for index, status in statuses.items():
            lag = status.lag()
            if lag is not None and (index not in found or lag.heard_at >= found[index].heard_at):
                found[index] = lag
        asked = self.asked(mirror)
        for index, end in asked.ends.items():
            # A lower end in a clearly later fetch means that the source was truncated.
            if index in found and end > found[index].source_end and found[index].heard_at <= asked.at + SILENT_MS:
                found[index] = found[index]._replace(
                    source_end=end, behind_since=found[index].behind_since or asked.at, heard_at=asked.at
                )
        return found

    def total(self, mirror: MirrorTopic, known: Mapping[int, PartitionLag], now: int) -> TopicLag:
        """Add up the lags that `of` has returned."""
        lags = map(known.get, range(mirror.partition_count))
        return total(lags, now, source_is_mirror=self._local_worker.source_is_mirror(mirror))

    def asked(self, mirror: MirrorTopic) -> AskedEnds:
        """Return what `ask_sources` has found out lately."""
        return self._asked.get(_source_key(mirror), _NOT_ASKED)

    async def ask_sources(self, mirrors: Collection[MirrorTopic]) -> None:
        """Ask the sources once more for their log ends, for at most a second.

        The fetches do not show them while the engine has stopped fetching, because it cannot write.
        """

        async def ask(flow: ReplicationFlow, some: Collection[MirrorTopic]) -> None:
            sources = {mirror.source_topic: mirror.source_topic_id for mirror in some}
            asked_at = now_ms()
            ends = await _ends(flow.replication.watch, sources, logs.high_watermarks, _CALLER_SECONDS)
            for mirror in some:
                keys = ((mirror.source_topic, index) for index in range(mirror.partition_count))
                if found := {key[1]: ends[key] for key in keys if key in ends}:
                    self._asked[_source_key(mirror)] = AskedEnds(found, asked_at)

        flows = self._by_flow([mirror for mirror in mirrors if mirror.phase in MIRRORED])
        await asyncio.gather(
            self.look(mirrors), *(ask(flow, some) for flow, some in flows if flow.replication.watch.error is None)
        )

    def is_read(self, mirror: MirrorTopic) -> bool:
        """Return whether the log ends of a mirror topic are read, because some of its partitions are not fetched."""
        return _key(mirror) in self._read

    def paused(self) -> dict[tuple[str, int], PartitionLag]:
        """Return the lag of all paused partitions, by mirror topic and number."""
        return {
            (name, index): lag
            for (name, _), lags in self._read.items()
            if name in self._view.mirrors and self._is_paused(self._view.mirrors[name])
            for index, lag in lags.items()
        }

    async def run(self) -> None:
        """Read the log ends of topics that are not fetched, again and again."""
        while True:
            oldest = now_ms() - _ASKED_MS
            self._asked = {key: asked for key, asked in self._asked.items() if asked.at > oldest}
            idle = [mirror for mirror in self._view.mirrors.values() if self._is_idle(mirror)]
            for gone in self._read.keys() - set(map(_key, idle)):
                del self._read[gone]
                self._samples.pop(gone, None)
            await asyncio.gather(
                *(self._read_ends(flow, mirrors, _READ_SECONDS) for flow, mirrors in self._by_flow(idle))
            )
            await asyncio.sleep(_READ_SECONDS)

    async def look(self, mirrors: Iterable[MirrorTopic]) -> None:
        """Read the log ends of mirror topics that were just paused. Callers wait for this for at most a second."""
        unread = [mirror for mirror in mirrors if self._is_idle(mirror) and _key(mirror) not in self._read]
        self._read.update({_key(mirror): {} for mirror in unread})
        await asyncio.gather(
            *(
                self._read_ends(flow, some, _CALLER_SECONDS)
                for flow, some in self._by_flow(unread)
                if flow.replication.watch.error is None
            )
        )

    def _is_idle(self, mirror: MirrorTopic) -> bool:
        """Return whether a mirror topic has a source, but some of its partitions are not fetched."""
        return mirror.phase in MIRRORED and (self._is_paused(mirror) or bool(self._view.failures(mirror)))

    def _is_paused(self, mirror: MirrorTopic) -> bool:
        link = self._view.links.get(mirror.link)
        return mirror.paused or (link is not None and link.paused)

    def _by_flow(self, mirrors: Collection[MirrorTopic]) -> Iterator[tuple[ReplicationFlow, list[MirrorTopic]]]:
        for (link, direction), own in by_flow(mirrors).items():
            runtime = self._local_worker.find(link)
            flows = runtime.flows if runtime is not None else ()
            yield from ((flow, own) for flow in flows if flow.direction is direction)

    async def _read_ends(self, flow: ReplicationFlow, mirrors: Collection[MirrorTopic], seconds: float) -> None:
        sources = {mirror.source_topic: mirror.source_topic_id for mirror in mirrors}
        heard_at = now_ms()
        source_ends = await _ends(flow.replication.watch, sources, logs.high_watermarks, seconds)
        if not source_ends:
            return
        copies = {mirror.name: mirror.topic_id for mirror in mirrors}
        mirror_ends = await _ends(flow.replication.destination_watch, copies, logs.log_ends, seconds)
        for mirror in mirrors:
            known, samples = self._read.setdefault(_key(mirror), {}), self._samples.setdefault(_key(mirror), {})
            for index in range(mirror.partition_count):
                source_end = source_ends.get((mirror.source_topic, index))
                mirror_end = mirror_ends.get((mirror.name, index))
                if source_end is not None and mirror_end is not None:
                    lag = samples.setdefault(index, Lag())
                    lag.seen(heard_at, source_end)
                    first = mirror.origin.first_offsets.get(index, 0)
                    known[index] = PartitionLag(mirror_end, source_end, lag.since(mirror_end), heard_at, first)


async def _ends(
    watch: MetadataWatch, topic_ids: Mapping[str, str], read: _Reader, seconds: float
) -> dict[TopicPartition, int]:
    """Return the log ends of topics with these ids. Partitions whose leader does not return them in time are missing."""
    topics = watch.latest.topics if watch.latest is not None else {}
    by_leader: dict[int, list[TopicPartition]] = {}
    for name, topic_id in topic_ids.items():
        topic = topics.get(name)
        if topic is not None and not topic.error and topic.topic_id == topic_id:
            for index, partition in topic.partitions.items():
                if partition.leader >= 0:
                    by_leader.setdefault(partition.leader, []).append((name, index))
    ends: dict[TopicPartition, int] = {}

    async def ask(leader: int) -> None:
        # If a cluster does not respond, the state of the link shows why, and the lag shows its age.
        with suppress(KafkaError, TimeoutError):
            found = await asyncio.wait_for(read(watch.cluster, leader, by_leader[leader]), seconds)
            ends.update({partition: end.offset for partition, end in found.items() if not end.error})

    await asyncio.gather(*map(ask, by_leader))
    return ends


def _key(mirror: MirrorTopic) -> tuple[str, str]:
    return mirror.name, mirror.topic_id


def _source_key(mirror: MirrorTopic) -> tuple[str, str]:
    return mirror.name, mirror.source_topic_id
