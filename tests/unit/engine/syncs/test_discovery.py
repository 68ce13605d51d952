"""Clusters that mirror everything from each other, with prefixes: no mirror topic is mirrored without end."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from typing import Any, cast

import pytest

from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.links import AutoCreateMirrorTopics, Link, RemoteCluster
from clusterlink_engine.model.topic_settings import FORCED, desired_settings, is_mirror
from clusterlink_engine.sync.discovery import AutoCreateMirror
from clusterlink_engine.sync.task import LEFT_ALONE

_EVERYTHING = AutoCreateMirrorTopics(enable=True, filters=(Filter(name="*"),))

_LIMIT = "message.timestamp.before.max.ms"


class _Cluster:
    """The topics of a cluster with the settings that they have themselves. Its policy refuses some settings."""

    side = "remote"

    def __init__(self, topic: str, refused: Collection[str]) -> None:
        self.topics: dict[str, dict[str, str]] = {topic: {}}
        self._refused = refused

    async def topic_names(self) -> list[str]:
        return sorted(self.topics)

    async def own_settings_of_each(self, topics: Collection[str]) -> tuple[dict[str, dict[str, str]], list[Any]]:
        return {name: self.topics[name] for name in topics}, []

    def mirror(self, name: str) -> None:
        self.topics[name] = {setting: value for setting, value in FORCED.items() if setting not in self._refused}


def _discovery(source: _Cluster, destination: _Cluster, prefix: str) -> AutoCreateMirror:
    """Return the discovery of the link that mirrors everything from one cluster to the other."""
    remote = RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c")
    link = Link(
        name="l",
        link_id="id",
        remote=remote,
        producer_id=1,
        topic_prefix=prefix,
        auto_create_mirror_topics=_EVERYTHING,
    )
    mirrored: set[str] = set()

    async def create(_: str, topic: str) -> None:
        await asyncio.sleep(0)
        mirrored.add(topic)
        destination.mirror(prefix + topic)

    return AutoCreateMirror(cast("Any", source), cast("Any", source), lambda: link, lambda: mirrored, create)


async def _settle(names: Sequence[str], refused: Collection[str]) -> tuple[list[_Cluster], list[AutoCreateMirror]]:
    """Let each cluster mirror everything from the one before it, in a ring, until none finds a new topic."""
    clusters = [_Cluster(f"{name}-orders", refused) for name in names]
    tasks = [_discovery(clusters[at - 1], cluster, f"{names[at - 1]}.") for at, cluster in enumerate(clusters)]
    count = 0
    while count != (count := sum(len(cluster.topics) for cluster in clusters)):
        assert count < 50, [sorted(cluster.topics) for cluster in clusters]
        for task in tasks:
            await task.work()
    return clusters, tasks


@pytest.mark.parametrize("names", ["ab", "abc"], ids=["two clusters", "three in a ring"])
@pytest.mark.parametrize(
    "refused",
    [(), ("max.message.bytes",), ("max.message.bytes", "compression.type", _LIMIT)],
    ids=["no policy", "a policy for sizes", "a policy for several settings"],
)
async def test_mirrors_are_recognized_whatever_a_policy_refuses(names: str, refused: Collection[str]) -> None:
    clusters, _ = await _settle(names, refused)
    for at, cluster in enumerate(clusters):
        assert set(cluster.topics) == {f"{names[at]}-orders", f"{names[at - 1]}.{names[at - 1]}-orders"}


@pytest.mark.parametrize("names", ["ab", "abc"], ids=["two clusters", "three in a ring"])
async def test_a_policy_that_refuses_all_settings_does_not_make_topics_without_end(names: str) -> None:
    """What comes round to a cluster for the second time is recognized by its name."""
    clusters, tasks = await _settle(names, FORCED)
    assert max(len(cluster.topics) for cluster in clusters) <= 2 * len(names)
    assert {error.code for task in tasks for error in await task.work()} == {LEFT_ALONE}


async def test_a_topic_whose_name_contains_the_prefix_within_a_word_is_mirrored() -> None:
    source, destination = _Cluster("orders", ()), _Cluster("other", ())
    source.topics |= {"status.orders": {}, "bus.orders": {}}
    assert await _discovery(source, destination, "us.").work() == []
    assert set(destination.topics) == {"other", "us.orders", "us.status.orders", "us.bus.orders"}


async def test_prefixes_that_end_with_a_letter_do_not_make_topics_without_end() -> None:
    one, two = _Cluster("orders", FORCED), _Cluster("bills", FORCED)
    tasks = [_discovery(one, two, "from1"), _discovery(two, one, "from2x")]
    for _ in range(10):
        for task in tasks:
            await task.work()
    assert len(one.topics) + len(two.topics) < 15


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        ({}, False),
        ({**FORCED, _LIMIT: "9223372036854775807"}, True),
        ({_LIMIT: FORCED[_LIMIT]}, True),
        # A tool that sets everything to its default.
        ({**dict.fromkeys(FORCED, "9223372036854775807"), "compression.type": "producer"}, False),
        # As versions without a mark made them.
        (
            {"compression.type": "producer", "max.message.bytes": "2147483647", "message.timestamp.type": "CreateTime"},
            True,
        ),
    ],
)
def test_is_mirror(own: Mapping[str, str], expected: bool) -> None:
    assert is_mirror(own) is expected


def test_a_promoted_copy_of_a_mirror_topic_is_a_normal_topic() -> None:
    """It gets the settings of its source, which is a mirror topic itself."""
    assert not is_mirror(desired_settings({**FORCED, "cleanup.policy": "delete"}, include=(), overrides={}))
