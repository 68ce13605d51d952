"""Rounds of the consumer offset sync by themselves, on real clusters: how they follow each other, and what expires between."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import ExitStack, closing
from typing import Any
from unittest.mock import AsyncMock

import pytest
from confluent_kafka import Producer, TopicPartition

from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.links import ConsumerOffsetSync as Settings
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import SyncedGroup
from clusterlink_engine.security.connection import Security
from clusterlink_engine.sync import offset_writer
from clusterlink_engine.sync.consumer_offsets import ConsumerOffsetSyncTask
from clusterlink_engine.sync.offset_writer import Mirrors
from clusterlink_engine.sync.task import (
    CONSUMER_GROUP_IN_USE_ERROR,
    NOTHING_SELECTED,
    OFFSET_METADATA_TOO_LARGE,
    OFFSETS_UNDECIDED,
)
from clusterlink_engine.wire.cluster import Cluster
from tests.support import groups, topics
from tests.support.clusters import DESTINATION
from tests.support.waiting import wait_until_async

LOG_START, LOG_END = 10, 100


class GatedCluster(Cluster):
    """A cluster that is asked nothing while its gate is closed.

    Attributes:
        asked: Set when something was asked.
        gate: Open, if the test does not clear it.
    """

    def __init__(self, side: Side, bootstrap: str) -> None:
        super().__init__(side, [bootstrap], Security())
        self.asked = asyncio.Event()
        self.gate = asyncio.Event()
        self.gate.set()

    async def call(self, *arguments: Any, **options: Any) -> Any:
        self.asked.set()
        await self.gate.wait()
        return await super().call(*arguments, **options)


Client = Callable[[Side, str], Awaitable[GatedCluster]]


@pytest.fixture
async def connect() -> AsyncIterator[Client]:
    """Create clients of clusters, and close them in the end."""
    with ExitStack() as stack:

        async def connect(side: Side, bootstrap: str) -> GatedCluster:
            cluster = stack.enter_context(closing(GatedCluster(side, bootstrap)))
            await cluster.metadata([])
            return cluster

        yield connect


class Rounds:
    """The sync of all groups whose names begin with a topic's.

    Attributes:
        stored: What is in the state; a process that takes over begins with it.
        mirror: The mirror topic.
        meanwhile: Called while records are stored.
        task: The sync.
    """

    def __init__(self, remote: Cluster, local: Cluster, mirror: MirrorTopic, stored: dict[str, SyncedGroup]) -> None:
        self.stored = stored
        self.mirror = mirror
        prefix = Filter(name=mirror.name, pattern_type="PREFIXED")
        link = Link(
            name="link",
            link_id="id",
            remote=RemoteCluster(bootstrap_servers=("unused:1",), cluster_id=""),
            consumer_offset_sync=Settings(enable=True, group_filters=(prefix,)),
            producer_id=0,
        )
        mirrors = Mirrors(
            all=lambda: [mirror],
            following=lambda: {mirror.name},
            is_synced=lambda _: True,
            copying=lambda _: [0],
            logs=lambda _: {0: (LOG_START, LOG_END)},
            group=lambda topic, group: self.stored.get(f"{topic}/{group}"),
            store=self._store,
            groups=lambda: self.stored,
            forget=self._forget,
        )
        self.meanwhile: Callable[[], None] = lambda: None
        self.task = ConsumerOffsetSyncTask(remote, local, lambda: link, mirrors, AsyncMock(return_value=True))

    async def _store(self, groups: Sequence[SyncedGroup]) -> None:
        await asyncio.to_thread(self.meanwhile)
        self.stored.update((group.name, group) for group in groups)

    async def _forget(self, names: Sequence[str]) -> None:
        for name in names:
            del self.stored[name]


def _create_topics(here: str, there: str, name: str) -> None:
    """Create a source topic and its copy, and a first group at the destination, which needs that for its coordinators."""
    for bootstrap in (here, there):
        topics.create(bootstrap, name)
    groups.commit(there, f"{name}-first", name, {0: 0})


async def _rounds(remote: Cluster, local: Cluster, topic: str, stored: dict[str, SyncedGroup] | None = None) -> Rounds:
    source, mirror = [(await cluster.metadata([topic])).topics[topic].topic_id for cluster in (remote, local)]
    record = MirrorTopic(
        name=topic,
        link="link",
        source_topic=topic,
        source_topic_id=source,
        topic_id=mirror,
        partition_count=1,
        replication_factor=1,
        knows_groups=True,
    )
    return Rounds(remote, local, record, {} if stored is None else stored)


async def test_what_was_read_before_is_not_written_after_what_was_read_later(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, connect: Client, topic_name: str
) -> None:
    """The last sync of a promote comes while a round has read already, and not written."""
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    _create_topics(here, there, topic_name)
    groups.commit(here, topic_name, topic_name, {0: 20})
    local = await connect(Side.LOCAL, there)
    rounds = await _rounds(await connect(Side.REMOTE, here), local, topic_name)
    task, mirrors = rounds.task, [rounds.mirror]
    first_gate = local.gate
    first_gate.clear()
    round_ = asyncio.create_task(task.work())
    await asyncio.wait_for(local.asked.wait(), 30)
    groups.commit(here, topic_name, topic_name, {0: 25})
    local.gate = asyncio.Event()
    local.gate.set()  # for who comes later
    last = asyncio.create_task(task.sync(mirrors))
    await asyncio.wait({last}, timeout=30)
    first_gate.set()
    assert (await round_, await last) == ([], [])
    assert groups.committed(there, topic_name, topic_name, 1) == {0: 25}


async def test_what_a_group_commits_on_the_mirror_is_never_replaced(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, connect: Client, topic_name: str
) -> None:
    """Not behind the source, not after a restart of the engine, and not by a commit that was already decided."""
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    for bootstrap in (here, there):
        topics.create(bootstrap, topic_name)
    worker, follower = f"{topic_name}-worker", f"{topic_name}-follower"
    for group in (worker, follower):
        groups.commit(here, group, topic_name, {0: 20})
    remote, local = await connect(Side.REMOTE, here), await connect(Side.LOCAL, there)
    rounds = await _rounds(remote, local, topic_name)
    assert await rounds.task.work() == []
    groups.commit(there, worker, topic_name, {0: 30})
    for group in (worker, follower):
        groups.commit(here, group, topic_name, {0: 90})
    for successor in (rounds, await _rounds(remote, local, topic_name, rounds.stored)):
        errors = await successor.task.work()
        assert [(error.code, error.is_retriable) for error in errors] == [(CONSUMER_GROUP_IN_USE_ERROR, False)]
        assert "are 60 records behind the source" in errors[0].message
        assert errors[0].leaves_old_offsets
        assert groups.committed(there, worker, topic_name, 1) == {0: 30}
        assert groups.committed(there, follower, topic_name, 1) == {0: 90}
    groups.commit(there, worker, topic_name, {0: 20})  # reset to where the engine had put it, to read again
    assert "are 70 records behind the source" in (await rounds.task.work())[0].message
    assert groups.committed(there, worker, topic_name, 1) == {0: 20}
    # A group that is deleted there is synced again.
    groups.delete(there, worker)
    assert await rounds.task.work() == []
    assert groups.committed(there, worker, topic_name, 1) == {0: 90}

    groups.commit(here, worker, topic_name, {0: 95})
    late = await _rounds(remote, local, topic_name, rounds.stored)
    late.meanwhile = lambda: groups.commit(there, worker, topic_name, {0: 60})
    assert "are 35 records behind the source" in (await late.task.work())[0].message
    assert groups.committed(there, worker, topic_name, 1) == {0: 60}


async def test_the_nearest_offset_that_the_mirror_has_is_committed_without_metadata(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, connect: Client, topic_name: str
) -> None:
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    for bootstrap in (here, there):
        topics.create(bootstrap, topic_name)
    rounds = await _rounds(await connect(Side.REMOTE, here), await connect(Side.LOCAL, there), topic_name)
    assert [error.code for error in await rounds.task.work()] == [NOTHING_SELECTED]
    for offset, expected in ((5, (LOG_START, "")), (50, (50, "bits")), (500, (LOG_END, ""))):
        groups.commit(here, topic_name, topic_name, {0: offset}, "bits")
        assert await rounds.task.work() == []
        assert groups.committed(there, topic_name, topic_name, 1) == {0: expected[0]}
        assert groups.metadata(there, topic_name, topic_name, 1) == {0: (expected[1], None)}


async def test_offsets_of_a_source_topic_that_was_recreated_are_not_taken_for_those_of_the_old_one(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, connect: Client, topic_name: str
) -> None:
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    _create_topics(here, there, topic_name)
    groups.commit(here, topic_name, topic_name, {0: 80})
    rounds = await _rounds(await connect(Side.REMOTE, here), await connect(Side.LOCAL, there), topic_name)
    assert await rounds.task.work() == []
    topics.delete(here, topic_name)
    topics.create(here, topic_name)
    groups.commit(here, topic_name, topic_name, {0: 15})
    assert await rounds.task.work() == []
    assert groups.committed(there, topic_name, topic_name, 1) == {0: 80}


async def test_a_promote_waits_for_offsets_that_a_transaction_is_about_to_change(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, connect: Client, topic_name: str
) -> None:
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    _create_topics(here, there, topic_name)
    rounds = await _rounds(await connect(Side.REMOTE, here), await connect(Side.LOCAL, there), topic_name)
    producer = Producer({"bootstrap.servers": here, "transactional.id": topic_name, "log_level": 0})
    producer.init_transactions(60)
    groups.commit(here, topic_name, topic_name, {0: 20})
    with groups.member(here, topic_name, topic_name) as consumer:
        producer.begin_transaction()
        offsets = [TopicPartition(topic_name, 0, 70)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 60)
        assert await rounds.task.work() == []
        assert groups.committed(there, topic_name, topic_name, 1) == {0: 20}, "the last committed offset"
        assert [error.code for error in await rounds.task.sync_last(rounds.mirror)] == [OFFSETS_UNDECIDED]
        producer.commit_transaction(60)

    async def is_copied() -> bool:
        return not await rounds.task.sync_last(rounds.mirror)

    # The coordinator applies the offsets a moment later.
    await wait_until_async(is_copied, "the offsets of the transaction")
    assert groups.committed(there, topic_name, topic_name, 1) == {0: 70}


async def test_groups_with_members_are_committed_before_unused_ones(
    source_cluster, destination_cluster, connect, topic_name, monkeypatch
):
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    _create_topics(here, there, topic_name)
    unused, living = f"{topic_name}-a", f"{topic_name}-z"
    for group in (unused, living):
        groups.commit(here, group, topic_name, {0: 40})
    rounds = await _rounds(await connect(Side.REMOTE, here), await connect(Side.LOCAL, there), topic_name)
    commit = AsyncMock(wraps=offset_writer.commit_offsets)
    monkeypatch.setattr(offset_writer, "commit_offsets", commit)
    monkeypatch.setattr(offset_writer, "_CONNECTIONS", 1)
    with groups.member(here, living, topic_name):
        assert await rounds.task.work() == []
    assert [call.args[1] for call in commit.call_args_list] == [living, unused]


@pytest.mark.change
async def test_one_refused_group_delays_no_other(
    source_cluster: KafkaCluster, start_cluster: Callable[..., KafkaCluster], connect: Client, topic_name: str
) -> None:
    """Its metadata is longer than the destination allows, so its offset is committed without."""
    here = source_cluster.bootstrap_servers
    there = start_cluster(settings={"offset.metadata.max.bytes": 8}, past=DESTINATION).bootstrap_servers
    for bootstrap in (here, there):
        topics.create(bootstrap, topic_name)
    wordy, other = f"{topic_name}-a", f"{topic_name}-b"
    groups.commit(there, f"{topic_name}-first", topic_name, {0: 0})  # from then on there are coordinators
    groups.commit(here, wordy, topic_name, {0: 40}, "much too long")
    groups.commit(here, other, topic_name, {0: 40}, "short")
    rounds = await _rounds(await connect(Side.REMOTE, here), await connect(Side.LOCAL, there), topic_name)
    for is_retriable in (True, False):
        errors = await rounds.task.work()
        assert [(error.code, error.is_retriable) for error in errors] == [(OFFSET_METADATA_TOO_LARGE, is_retriable)]
        assert groups.metadata(there, other, topic_name, 1) == {0: ("short", None)}
    assert groups.metadata(there, wordy, topic_name, 1) == {0: ("", None)}
    assert groups.committed(there, wordy, topic_name, 1) == {0: 40}
