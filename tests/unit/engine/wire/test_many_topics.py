"""Mirror topics that are created at the same time share their requests to a cluster."""

import asyncio
from collections.abc import Collection, Mapping
from typing import Any, cast

import pytest

from clusterlink_engine.admin import partitions, topic_creation
from clusterlink_engine.admin.partitions import LogEnd
from clusterlink_engine.admin.topic_creation import NewTopic
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.errors import AlreadyExistsError, BrokerRefusedError, Side
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import PartitionInfo, TopicInfo
from clusterlink_engine.wire.protocol.types import TopicPartition

_EXISTING = "existing"


class _Cluster:
    """A cluster that knows a new topic only in the second response after its creation. It counts the requests."""

    side = Side.LOCAL

    def __init__(self) -> None:
        self.created: dict[str, NewTopic] = {_EXISTING: NewTopic(1, 1, {})}
        self.requests: list[Collection[str]] = []
        self.creations: list[list[int]] = []  # The numbers of partitions in each request.
        self._known = {_EXISTING}

    def ask_another(self) -> None:
        pass

    async def topics(self, names: Collection[str]) -> dict[str, TopicInfo]:
        self.requests.append(names)
        await asyncio.sleep(0)
        response = {
            name: TopicInfo(
                name, f"id of {name}", {i: PartitionInfo(1, 0, (1,)) for i in range(self.created[name].partitions)}, 0
            )
            for name in names
            if name in self._known
        }
        self._known |= set(names) & self.created.keys()
        return response


async def _create_topics(
    cluster: _Cluster, topics: Mapping[str, NewTopic], *, validate_only: bool = False
) -> dict[str, str | BrokerRefusedError]:
    cluster.requests.append(topics)
    cluster.creations.append([topic.partitions for topic in topics.values()])
    await asyncio.sleep(0)
    results = {
        name: broker_error(Code.TOPIC_ALREADY_EXISTS, "CreateTopics", Side.LOCAL)
        if name in cluster.created
        else f"id of {name}"
        for name in topics
    }
    cluster.created = {**topics, **cluster.created}
    return results


async def _log_ends(cluster: _Cluster, node: int, asked: Collection[TopicPartition]) -> dict[TopicPartition, LogEnd]:
    cluster.requests.append([name for name, _ in asked])
    await asyncio.sleep(0)
    return {key: LogEnd(key[1], 0) for key in asked}


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> _Cluster:
    monkeypatch.setattr(topic_creation, "create_topics", _create_topics)
    monkeypatch.setattr(partitions, "log_starts", _log_ends)
    monkeypatch.setattr(partitions, "log_ends", _log_ends)
    # The number of requests must not depend on how far apart a slow machine lets the timers of 1,000 tasks expire.
    monkeypatch.setattr(Delays, "next", lambda _: 0.0)
    return _Cluster()


def _mirror(name: str, partition_count: int = 1) -> MirrorTopic:
    return MirrorTopic(
        name=name,
        link="link",
        source_topic=name,
        source_topic_id="there",
        partition_count=partition_count,
        replication_factor=1,
        phase=Phase.CREATING,
    )


async def test_a_thousand_topics_need_a_few_requests(cluster: _Cluster) -> None:
    topics = Topics(cast("Any", cluster), cast("Any", None))

    async def create(name: str) -> dict[int, int]:
        assert await topics.find(name) is None
        found = await topics.create(_mirror(name, 2), {}, first=True)
        assert (found.topic_id, len(found.partitions)) == (f"id of {name}", 2)
        return await topics.log_starts(found)

    names = [f"topic-{number}" for number in range(1000)]
    assert await asyncio.gather(*map(create, names)) == [{0: 0, 1: 1}] * 1000
    assert set(cluster.created) == {_EXISTING, *names}
    # Each topic is in six requests: three that do not know it, its creation, its description, and its log starts.
    assert len(cluster.requests) == 6 * 1000 / 100
    assert max(map(len, cluster.requests)) <= 200, "a request blocks the connection for others"


async def test_an_error_of_one_topic_does_not_concern_the_others(cluster: _Cluster) -> None:
    topics = Topics(cast("Any", cluster), cast("Any", None))
    mirrors = [_mirror("new"), _mirror(_EXISTING), _mirror("newer")]
    results = await asyncio.gather(
        *(topics.create(mirror, {}, first=True) for mirror in mirrors), return_exceptions=True
    )
    assert isinstance(results[1], AlreadyExistsError)
    assert [result.name for result in results if isinstance(result, TopicInfo)] == ["new", "newer"]


async def test_the_controller_is_not_asked_for_too_many_partitions_at_once(cluster: _Cluster) -> None:
    """It rejects a request for more than 10,000."""
    topics = Topics(cast("Any", cluster), cast("Any", None))
    counts = [3000, 2000, 1, 9000, 4999, 1, 1]
    await asyncio.gather(
        *(topics.create(_mirror(f"topic-{n}", count), {}, first=True) for n, count in enumerate(counts))
    )
    assert cluster.creations == [[3000, 2000], [1], [9000], [4999, 1], [1]]
