"""Sizes of the topics on the local cluster. Brokers are asked only while a caller wants to know them."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import suppress
from math import inf

from clusterlink_engine.admin.log_dirs import partition_sizes
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.types import TopicPartition

# Callers share a reading for this time, or for this multiple of the time that it took.
_FRESH_SECONDS, _FRESH_FACTOR = 4.0, 20

# An older reading is not returned. A reading is shared for at most half of this time.
_VALID_SECONDS = 60.0

# A broker that hangs must not delay the list of mirror topics, so a caller waits less than a reading may take.
_CALLER_SECONDS, _READ_SECONDS = 0.25, 5.0


class Sizes:
    """Latest sizes of all mirror topics."""

    def __init__(self, view: View, cluster: Cluster) -> None:
        self._view, self._cluster = view, cluster
        self._sizes: Mapping[str, int] = {}
        self._read_at = self._fresh_until = -inf
        self._is_wanted, self._is_read = asyncio.Event(), asyncio.Event()

    async def look(self) -> Mapping[str, int]:
        """Return the bytes of each topic by name. Unknown sizes are omitted."""
        clock = asyncio.get_running_loop().time
        if clock() >= self._fresh_until:
            self._is_read.clear()
            self._is_wanted.set()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_read.wait(), _CALLER_SECONDS)
        return self._sizes if clock() - self._read_at < _VALID_SECONDS else {}

    async def run(self) -> None:
        """Read the sizes whenever a caller needs new ones."""
        clock = asyncio.get_running_loop().time
        while True:
            await self._is_wanted.wait()
            began = clock()
            self._sizes = await read_sizes(self._cluster, list(self._view.mirrors), _READ_SECONDS)
            self._read_at = clock()
            shared = max(_FRESH_SECONDS, _FRESH_FACTOR * (self._read_at - began))
            self._fresh_until = self._read_at + min(shared, _VALID_SECONDS / 2)
            self._is_wanted.clear()
            self._is_read.set()


async def read_sizes(cluster: Cluster, names: Collection[str], seconds: float) -> dict[str, int]:
    """Return the bytes that the partition leaders have of each topic, with one request for each broker.

    A topic is omitted unless the sizes of all its partitions are known, because a part would look like the whole.
    """
    if not names:
        return {}
    deadline = asyncio.get_running_loop().time() + seconds
    try:
        topics = await asyncio.wait_for(cluster.topics(names), seconds)
    except (KafkaError, TimeoutError):
        return {}
    by_leader: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for name, topic in topics.items():
        for index, partition in topic.partitions.items():
            by_leader[partition.leader].append((name, index))
    logs: dict[TopicPartition, int] = {}

    async def ask(leader: int) -> None:
        with suppress(KafkaError, TimeoutError):
            async with asyncio.timeout_at(deadline):
                logs.update(await partition_sizes(cluster, leader, by_leader[leader]) or {})

    await asyncio.gather(*(ask(leader) for leader in by_leader if leader >= 0))
    return {
        name: sum(logs[name, index] for index in topic.partitions)
        for name, topic in topics.items()
        if topic.partitions and all((name, index) in logs for index in topic.partitions)
    }
