"""A cluster with as many groups, topics and offsets as it can name: the event loop has time for other links."""

import asyncio
import re
from types import SimpleNamespace
from typing import Any

import pytest
from kafka.protocol.admin import ListGroupsResponse
from kafka.protocol.consumer.group import OffsetFetchResponse

from clusterlink_engine.admin.group_offsets import Offsets
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.links import AutoCreateMirrorTopics, ConsumerOffsetSync, Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.sync import discovery, source_offsets
from clusterlink_engine.sync.discovery import AutoCreateMirror
from clusterlink_engine.sync.task import TOO_MANY, TaskError
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import TOPIC, TOPIC_ID, FakeBroker, Request, frame, responding
from tests.support.event_loop import longest_step

_OFFSET_FETCH, _LIST_GROUPS = 9, 16

# The rule is 50 ms. On a busy machine a step can take twice as long as it needs; the faults took seconds.
_MAX_SECONDS = 0.1

# Names are compared with as many filters as a link may have.
_FILTERS = (Filter(name="*"), *(Filter(name=f"x{number}", filter_type="EXCLUDE") for number in range(499)))


def _link(**fields: Any) -> Link:
    remote = RemoteCluster(bootstrap_servers=("unused:1",), cluster_id="")
    return Link(name="link", link_id="id", remote=remote, producer_id=0, **fields)


async def _read(cluster: Cluster, errors: list[TaskError]) -> dict[str, Offsets]:
    link = _link(consumer_offset_sync=ConsumerOffsetSync(enable=True, group_filters=_FILTERS))
    source = source_offsets.SourceOffsets(cluster)
    (node,) = await source.coordinators()
    snapshot = await source.read(node, link, [_mirror()], is_last=False)
    errors += snapshot.errors
    return snapshot.offsets


def _mirror() -> MirrorTopic:
    return MirrorTopic(
        name=TOPIC,
        link="link",
        source_topic=TOPIC,
        source_topic_id=TOPIC_ID,
        topic_id="",
        partition_count=1,
        replication_factor=1,
    )


def _offer_groups(broker: FakeBroker, count: int, *, digits: int = 1) -> None:
    """Have a broker list so many groups, each with an offset on the mirrored topic and one on another one."""
    listed = ListGroupsResponse.ListedGroup
    groups = [
        listed(
            group_id=f"group-{number:0{digits}}", protocol_type="consumer", group_state="Empty", group_type="classic"
        )
        for number in range(count)
    ]
    response = ListGroupsResponse(throttle_time_ms=0, error_code=0, groups=groups)
    group_class = OffsetFetchResponse.OffsetFetchResponseGroup
    topic_class = group_class.OffsetFetchResponseTopics
    partition = topic_class.OffsetFetchResponsePartitions(
        partition_index=0, committed_offset=1, committed_leader_epoch=-1, metadata="", error_code=0
    )
    offsets = [topic_class(name=name, partitions=[partition]) for name in (TOPIC, "another")]

    async def fetched(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        found = [
            group_class(group_id=name.decode(), topics=offsets, error_code=0)
            for name in re.findall(rb"group-\d+", request.body)
        ]
        body = OffsetFetchResponse(throttle_time_ms=0, groups=found).encode(version=8)
        writer.write(frame(request.correlation, b"\0" + bytes(body)))

    broker.offered |= {_LIST_GROUPS: (5, 5), _OFFSET_FETCH: (8, 8)}
    broker.handlers |= {_LIST_GROUPS: responding(b"\0" + bytes(response.encode(version=5))), _OFFSET_FETCH: fetched}


async def test_very_many_groups_do_not_keep_the_event_loop_busy(
    broker: FakeBroker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    _offer_groups(broker, 50_000)
    monkeypatch.setattr(source_offsets, "_MAX_GROUPS", 500)
    await cluster.metadata([])
    errors: list[TaskError] = []
    with longest_step() as longest:
        found = await asyncio.ensure_future(_read(cluster, errors))
    assert longest.seconds < _MAX_SECONDS
    assert [error.code for error in errors] == [TOO_MANY]
    assert len(found) == 500
    assert {key for offsets in found.values() for key in offsets} == {(TOPIC, 0)}


@pytest.mark.parametrize(("digits", "expected"), [(1, 300), (3000, 100)])
async def test_very_large_commits_are_not_all_kept(
    broker: FakeBroker, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, digits: int, expected: int
) -> None:
    """The name of a group counts, too: 20,000 of 32 KB each would be in the state."""
    _offer_groups(broker, 1000, digits=digits)
    monkeypatch.setattr(source_offsets, "_MAX_BYTES", 210 * source_offsets._EACH_BYTES)
    errors: list[TaskError] = []
    found = await _read(cluster, errors)
    assert [error.code for error in errors] == [TOO_MANY]
    assert len(found) == expected


async def test_very_many_topics_are_not_all_mirrored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(discovery, "_MAX_TOPICS", 10)
    names = [f"topic-{number}" for number in range(200_000)]
    created: list[str] = []

    async def topic_names() -> list[str]:
        return names

    async def own_settings_of_each(topics: list[str]) -> Any:
        return {topic: {} for topic in topics}, []

    async def create(_: str, topic: str) -> None:
        created.append(topic)

    link = _link(auto_create_mirror_topics=AutoCreateMirrorTopics(enable=True, filters=_FILTERS))
    remote: Any = SimpleNamespace(topic_names=topic_names, side="remote")
    admin: Any = SimpleNamespace(own_settings_of_each=own_settings_of_each)
    task = AutoCreateMirror(remote, admin, lambda: link, lambda: {"topic-0", "topic-1"}, create)
    with longest_step() as longest:
        errors = await asyncio.ensure_future(task.work())
    assert longest.seconds < _MAX_SECONDS
    assert created == names[2:10]
    assert [error.code for error in errors] == [TOO_MANY]
