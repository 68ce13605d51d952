"""A link that ends with an unexpected error starts again by itself. Before, it ended the engine with all of its links."""

import asyncio
from unittest.mock import Mock

import pytest

from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.coordination import worker as working
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.model.links import Direction, Link, RemoteCluster
from clusterlink_engine.replication.destination import Destination
from clusterlink_engine.replication.gap_strategy import GapProducers, GapStrategy
from clusterlink_engine.replication.lease import Lease
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.throttle import Bucket
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.runtime.link import LinkRuntime, Local
from clusterlink_engine.runtime.roles import Listeners
from clusterlink_engine.settings import Replication
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.view import View
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata
from clusterlink_engine.wire.records.splitting import splitter
from tests.fake_broker.broker import CLUSTER_ID, FakeBroker
from tests.support.waiting import until


def _link(name: str, broker: FakeBroker) -> Link:
    remote = RemoteCluster(bootstrap_servers=(broker.address,), cluster_id=CLUSTER_ID)
    return Link(name=name, link_id=name, remote=remote, producer_id=7, config={"metadata.max.age.ms": "1000"})


def _local(cluster: Cluster, tasks: Tasks) -> Local:
    settings, admin = Replication(), TopicAdmin(cluster)
    gaps = GapStrategy(cluster, settings, tasks, GapProducers(lambda: None), "state")
    return Local(
        end=ClusterHandle(cluster, admin, Topics(cluster, admin)),
        destination=Destination(cluster, settings, tasks, gaps, lambda _: None),
        gaps=gaps,
        budget=Budget(1 << 20),
        limit=Bucket(),
        splitter=splitter(compiled=True),
        settings=settings,
    )


async def _yes() -> bool:
    return True


async def test_an_unexpected_error_ends_only_its_link_and_for_a_while(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(working, "_PAUSE_SECONDS", 0.2)
    fatal: list[BaseException] = []
    seen: list[str] = []
    faults = {"bad": 1}

    def source_seen(link: str, _: Direction, __: Metadata) -> None:
        if faults.get(link):
            faults[link] -= 1
            raise KeyError("what no Kafka says")
        seen.append(link)

    tasks = Tasks(fatal.append)
    local = _local(cluster, tasks)
    listeners = Listeners(
        topics=Mock(source_seen=source_seen),
        leader=Mock(),
        retired=lambda _: None,
        may_write=_yes,
        watcher=Watcher(failed=lambda *_: None, memory_changed=lambda _: None, overtaken=lambda *_: None),
    )

    def make(link: Link) -> LinkRuntime:
        return LinkRuntime(link, lambda: worker.view, local, listeners, on_failure=worker.restart)

    worker = LocalWorker(make, Lease(), local.gaps, lambda _: None, tasks)
    async with FakeBroker() as broker:
        view = View()
        view.apply({key_of("link", name): _link(name, broker) for name in ("bad", "good")})
        worker.use(view)
        first, good = worker["bad"], worker["good"]
        await until(lambda: worker["bad"] is not first, "the link to be replaced")
        assert "starts again in" in str(worker["bad"].error)
        await until(lambda: {"bad", "good"} <= set(seen), "both links to work")
        assert worker["bad"].error is None
        assert worker["good"] is good
        assert not fatal
        assert "what no Kafka says" in caplog.text
        await worker.stop()
    await asyncio.gather(tasks.cancel(), return_exceptions=True)
