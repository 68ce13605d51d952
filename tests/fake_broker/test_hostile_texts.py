"""Settings of a remote cluster whose values are no numbers, or numbers without an end: nothing of the engine ends by them."""

import asyncio
import time
from typing import Any

import pytest
from kafka.protocol.admin import DescribeConfigsRequest, DescribeConfigsResponse

from clusterlink_engine.admin.log_dirs import log_start_interval
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.setting_damage import damage_of
from clusterlink_engine.model.topic_settings import (
    ALWAYS,
    CONFIGURABLE,
    FORCED,
    allows,
    desired_settings,
    differing,
    mirror_settings,
    raised_to_legal,
)
from clusterlink_engine.replication.deleted_keys import DeletedKeys
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.sync.task import INTERNAL, SyncTask, TaskError
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import NODE, FakeBroker, Handler, Request, frame
from tests.fake_broker.mirroring import cursor
from tests.support.waiting import until

_DESCRIBE_CONFIGS = 32
_TEXTS = ["", "x", "9" * 5000, "-" + "9" * 5000, "9" * 400, "٣", "1e9", None]


def saying(value: str | None) -> Handler:
    """Return a broker's handler that gives every setting this value."""

    async def handle(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        asked = DescribeConfigsRequest.decode(request.body, version=request.version)
        result = DescribeConfigsResponse.DescribeConfigsResult
        results = [
            result(
                error_code=0,
                error_message=None,
                resource_type=entry.resource_type,
                resource_name=entry.resource_name,
                configs=[
                    result.DescribeConfigsResourceResult(
                        name=name,
                        value="compact" if name == "cleanup.policy" else value,
                        read_only=False,
                        config_source=1,
                        is_sensitive=False,
                        synonyms=[],
                        config_type=5,
                        documentation=None,
                    )
                    for name in entry.configuration_keys
                ],
            )
            for entry in asked.resources
        ]
        response = DescribeConfigsResponse(throttle_time_ms=0, results=results)
        writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=request.version))))

    return handle


class _Overlay:
    """View of an object in which some attributes are replaced. The methods of a compiled class cannot be replaced."""

    def __init__(self, original: object, **replaced: object) -> None:
        self._original = original
        vars(self).update(replaced)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)


@pytest.mark.parametrize("value", _TEXTS)
async def test_intervals_and_retention_are_made_of_any_text(
    broker: FakeBroker, cluster: Cluster, value: str | None
) -> None:
    broker.offered[_DESCRIBE_CONFIGS] = (4, 4)
    broker.handlers[_DESCRIBE_CONFIGS] = saying(value)
    await cluster.metadata([])
    assert await log_start_interval(cluster, NODE) == 62
    searched = cursor(0)
    lost = searched.core.lost_tombstones
    told: list[int | None] = []

    def know(_: int, retention: int | None) -> bool:
        told.append(retention)
        return False

    lost.resume()
    watched: Any = _Overlay(
        searched, core=_Overlay(searched.core, lost_tombstones=_Overlay(lost, update_settings=know))
    )
    await DeletedKeys(cluster, cluster, Throttle(Bucket()), asyncio.Lock()).search(watched, lambda _: None)
    assert told == [86_400_000 if value is None else 0]


@pytest.mark.parametrize("value", [text for text in _TEXTS if text is not None])
def test_settings_of_a_mirror_topic_are_made_of_any_text(value: str) -> None:
    names = ("min.insync.replicas", "segment.bytes", "delete.retention.ms", "min.compaction.lag.ms")
    source = {"cleanup.policy": "compact", **dict.fromkeys(names, value)}
    wanted = mirror_settings(source, known=source, include=(), overrides={}, replication_factor=3)
    assert wanted["min.insync.replicas"] == "2"
    assert not raised_to_legal(source, source)
    assert not allows(source, ["segment.bytes"])
    assert not damage_of("orders", source, {**source, "delete.retention.ms": "5"}, source)


def test_long_values_cost_nothing_and_are_not_kept() -> None:
    """A remote cluster can give every setting of every topic 32 KB, which would be in the state of each mirror topic."""
    value = ",".join(f"{number:x}" for number in range(7000))
    source = dict.fromkeys(sorted(ALWAYS | CONFIGURABLE), value)
    began = time.thread_time()
    wanted = mirror_settings(source, known=source, include=(), overrides={}, replication_factor=3)
    differing(source, dict.fromkeys(source, f"{value},"))
    assert time.thread_time() - began < 0.05
    assert wanted == {**FORCED, "min.insync.replicas": "2"}
    assert not desired_settings(source, include=(), overrides={})


class _Failing(SyncTask):
    """A sync that fails in a way that it should not."""

    name = "Failing"
    is_enabled = True
    interval_ms = 60_000

    async def work(self) -> list[TaskError]:
        raise KeyError("what no Kafka says")


async def test_a_sync_that_fails_unexpectedly_goes_on() -> None:
    """The engine would end with all of its links if the task ended."""
    remote = RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c")
    link = Link(name="eu", link_id="id", remote=remote, producer_id=7)
    sync = _Failing(lambda: link)
    task = asyncio.ensure_future(sync.run())
    sync.run_now()
    await until(lambda: sync.errors, "the first round")
    sync.run_now()
    await until(lambda: sync.rounds == 2, "the second round")
    assert not task.done()
    assert [error.code for error in sync.errors] == [INTERNAL]
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
