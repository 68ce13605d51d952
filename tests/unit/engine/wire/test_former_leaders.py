"""A broker that is cut off from its cluster names itself as a leader that it is not any more."""

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from clusterlink_engine.core.memory import Memory
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.cursor_parts import Lookup
from clusterlink_engine.replication.destination import Destination
from clusterlink_engine.replication.replicator import Replicator
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.wire.metadata import Metadata, PartitionInfo, TopicInfo

_ID = "1" * 32


def described(leader: int, epoch: int, brokers: int = 3) -> Metadata:
    """Return a source with one partition."""
    topic = TopicInfo("orders", _ID, {0: PartitionInfo(leader, epoch, (1, 2, 3))}, 0)
    return Metadata("c", {node: ("host", node) for node in range(1, brokers + 1)}, {"orders": topic})


class _Cluster:
    """As much of a cluster as placing needs."""

    turns = None
    side = "remote"
    last_responder = "one"
    asked_another = 0

    def ask_another(self) -> None:
        self.asked_another += 1


class _Cursor:
    """As much of a cursor as placing needs: of a partition that was read in the leader epoch 6."""

    source_topic, source_topic_id, index = "orders", _ID, 0
    topic, topic_id, key = "orders", _ID, ("orders", 0)
    prober = None

    def __init__(self) -> None:
        self.fetch, self.write = (
            SimpleNamespace(source=None, follower=None),
            SimpleNamespace(queue=(), merging=SimpleNamespace()),
        )
        self.lookup = Lookup()
        self.core = Partition("orders-0", 7, memory=Memory(source_epochs=((5, 0), (6, 900), (-1, 950))))


def _ignore(*_: object) -> None: ...


class _Replication(Replicator):
    """Notes where the partition is read."""

    def __init__(self, cluster: _Cluster, cursor: Cursor) -> None:
        link = Link(
            name="eu", link_id="1", producer_id=7, remote=RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c")
        )
        anything = cast("Any", SimpleNamespace(cluster=None, search_turn=None))
        super().__init__(
            link,
            cast("Any", cluster),
            destination=anything,
            producer_id=lambda: 7,
            budget=anything,
            throttle=anything,
            tasks=anything,
            progress=cast("Any", None),
            on_retired=lambda _: None,
            on_metadata=lambda _: None,
            watcher=Watcher(failed=_ignore, memory_changed=_ignore, overtaken=_ignore),
            splitter=cast("Any", None),
            merges=True,
        )
        self._cursors = {"orders": {0: cursor}}
        self.read_at: list[int] = []

    def _move(self, cursor: Cursor, leader: int) -> None:
        self.read_at.append(leader)
        cursor.fetch.source = cast("Any", SimpleNamespace(node=leader))


def _refresh(cluster: _Cluster, replication: Replicator, metadata: Metadata, broker: str) -> None:
    cluster.last_responder = broker
    replication._refreshed(metadata)


def test_a_former_leader_is_not_read_before_another_broker_names_it() -> None:
    """Its log ends early, so the source would seem to have lost records, and the partition would be FAILED for good."""

    async def run() -> None:
        cluster = _Cluster()
        replication = _Replication(cluster, cast("Any", _Cursor()))
        _refresh(cluster, replication, described(2, 6), "two")
        for _ in range(3):
            _refresh(cluster, replication, described(1, 5), "one")
        assert (replication.read_at, cluster.asked_another) == ([2], 3)
        _refresh(cluster, replication, described(3, 7), "two")
        assert replication.read_at == [2, 3]
        _refresh(cluster, replication, described(1, 5), "one")
        assert replication.read_at == [2, 3]
        _refresh(cluster, replication, described(1, 5), "two")
        assert replication.read_at == [2, 3, 1]

    asyncio.run(run())


@pytest.mark.parametrize("epoch", [5, -1])
def test_the_only_broker_is_believed(epoch: int) -> None:
    async def run() -> None:
        cluster = _Cluster()
        replication = _Replication(cluster, cast("Any", _Cursor()))
        _refresh(cluster, replication, described(1, epoch, brokers=1), "one")
        assert (replication.read_at, cluster.asked_another) == ([1], 0)

    asyncio.run(run())


class _Destination(Destination):
    """Notes where the partition is written."""

    def __init__(self, cluster: _Cluster, cursor: Cursor) -> None:
        self.written_at: list[int] = []
        self.kept: set[int] = set()  # brokers whose loops were not ended the last time
        anything = cast("Any", SimpleNamespace(end_others=self._keep, min_free_disk_bytes=0, grace_ms=0))
        super().__init__(cast("Any", cluster), anything, anything, anything, lambda _: None)
        self._cursors = {cursor.key: cursor}

    def _keep(self, nodes: Iterable[int]) -> None:
        self.kept = set(nodes)

    def _assign(self, cursor: Cursor, leader: int) -> None:
        self.written_at.append(leader)
        cursor.prober = cast("Any", SimpleNamespace(node=leader))


def test_a_former_leader_is_not_written_to_before_another_broker_names_it() -> None:
    """Where its log ends, the mirror would seem to have lost records."""

    async def run() -> None:
        cluster = _Cluster()
        destination = _Destination(cluster, cast("Any", _Cursor()))
        for leader, epoch, broker in ((2, 6, "two"), (1, 5, "one"), (1, 5, "one"), (3, 7, "two"), (2, 6, "one")):
            cluster.last_responder = broker
            destination._refreshed(described(leader, epoch))
        assert (destination.written_at, cluster.asked_another) == ([2, 3], 3)
        cluster.last_responder = "three"
        destination._refreshed(described(2, 6))
        assert destination.written_at == [2, 3, 2]

    asyncio.run(run())


def test_the_loops_of_a_leader_go_on_while_a_broker_does_not_know_it() -> None:
    """Its partitions were left with it, so they would never be written again."""

    async def run() -> None:
        cluster = _Cluster()
        destination = _Destination(cluster, cast("Any", _Cursor()))
        destination._refreshed(described(3, 6))
        destination._refreshed(described(1, 5, brokers=2))
        assert (destination.written_at, destination.kept) == ([3], {1, 2, 3})
        destination._refreshed(described(2, 7, brokers=2))
        assert (destination.written_at, destination.kept) == ([3, 2], {1, 2})

    asyncio.run(run())


@pytest.mark.parametrize(
    ("topic_id", "index", "error", "denied"),
    [(_ID, 0, 0, False), (_ID, 1, 0, True), ("2" * 32, 0, 0, True), (_ID, 1, 3, True), (_ID, 1, 29, False)],
)
def test_metadata_deny_partitions_of_topics_that_are_gone(topic_id: str, index: int, error: int, denied: bool) -> None:
    """An error such as TOPIC_AUTHORIZATION_FAILED (29) does not say whether the topic exists."""
    metadata = described(leader=-1, epoch=1)
    metadata.topics["orders"] = replace(metadata.topics["orders"], error=error)
    assert metadata.denies("orders", topic_id, index) == denied
    assert not metadata.denies("payments", topic_id, index)
