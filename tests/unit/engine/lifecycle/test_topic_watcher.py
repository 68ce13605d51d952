"""What becomes of mirror topics when brokers describe their topics in another way than before."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any, cast

import pytest

from clusterlink_engine.base.errors import Side
from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.lifecycle import topic_watcher
from clusterlink_engine.model.links import Direction, Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import Metadata, PartitionInfo, TopicInfo
from tests.unit.engine.api.test_conversion import MIRROR

_MIRROR = MIRROR.model_copy(
    update={"name": "m", "phase": Phase.ACTIVE, "paused": False, "partition_count": 2, "replication_factor": 1}
)
_LINK = Link(
    name=_MIRROR.link, link_id="id", remote=RemoteCluster(bootstrap_servers=("a:1",), cluster_id="c"), producer_id=7
)


def described(topic_id: str, partitions: int = 2, replicas: int = 1, error: int = 0) -> TopicInfo:
    infos = {index: PartitionInfo(0, 0, tuple(range(replicas))) for index in range(partitions)}
    return TopicInfo("", topic_id, {} if error else infos, error)


class _Cluster:
    """A cluster of three brokers, of which each responses in turn."""

    def __init__(self) -> None:
        self.number = 0

    @property
    def last_responder(self) -> str:
        return f"broker-{self.number % 3}"

    def ask_another(self) -> None:
        self.number += 1


class _Scene:
    """One mirror topic with one partition at work, in a process that leads.

    Attributes:
        failures: Why the partition was failed.
        mirror: As stored.
        replicas: Replicas of each partition of the mirror topic when all moves are complete.
    """

    def __init__(self) -> None:
        self.failures: list[FailureReason] = []
        self.mirror = _MIRROR
        self.replicas = 1
        self.doubts: dict[str, str] = {}
        self.work: list[asyncio.Future[None]] = []
        self.refusal = int(Code.TOPIC_AUTHORIZATION_FAILED)  # of more partitions; 0 if they are added
        cluster = _Cluster()
        topics = SimpleNamespace(find=self._find, visible=self._find, after_moves=self._after_moves)
        end = SimpleNamespace(cluster=cluster, topics=topics, admin=SimpleNamespace(grow=self._grow))
        way = SimpleNamespace(source=end, destination=end)
        local_worker = SimpleNamespace(
            view=SimpleNamespace(mirrors={"m": self.mirror}, links={_LINK.name: _LINK}),
            find=lambda _: SimpleNamespace(flow=lambda _: way),
            flow=lambda _: way,
            cursors=lambda _: [SimpleNamespace(condemn=self.failures.append)],
            doubt=lambda _, which, why: self.doubts.update({which: why}),
        )
        self._mirrors = local_worker.view.mirrors
        tasks = SimpleNamespace(start=lambda _, work: self.work.append(asyncio.ensure_future(work)))
        state = cast(
            "Any",
            SimpleNamespace(
                mirrors=self._mirrors,
                change=self._change,
                warn=self._warn,
                locked=lambda *_: nullcontext(),
                mirrors_of=lambda _: [*self._mirrors.values()],
            ),
        )
        self.watch = topic_watcher.TopicWatcher(cast("Any", local_worker), lambda: state, cast("Any", tasks))

    async def _change(self, table: dict[str, MirrorTopic], name: str, how: Any) -> MirrorTopic:
        self.mirror = table[name] = how(table[name])
        return self.mirror

    async def _warn(self, name: str, warning: str, text: str) -> None:
        await self._change(self._mirrors, name, lambda mirror: mirror.model_copy(update={"warnings": {warning: text}}))

    async def _find(self, *_: object) -> TopicInfo:
        return described(self.mirror.topic_id, self.mirror.partition_count)

    async def _after_moves(self, _: str) -> TopicInfo:
        return described(self.mirror.topic_id, replicas=self.replicas)

    async def _grow(self, *_: object) -> None:
        if self.refusal:
            raise broker_error(self.refusal, "Adding partitions", Side.LOCAL)

    def see(self, which: str, topic: TopicInfo) -> None:
        """Let a broker describe the source topic, or the mirror topic."""
        brokers = {node: ("b", node) for node in range(3)}
        name = _MIRROR.source_topic if which == "source" else "m"
        metadata = Metadata("c", brokers, {name: topic})
        if which == "source":
            self.watch.source_seen(_LINK.name, Direction.REMOTE_TO_LOCAL, metadata)
        else:
            self.watch.mirror_seen(None, Direction.REMOTE_TO_LOCAL, metadata)


@pytest.fixture
async def scene(monkeypatch: pytest.MonkeyPatch) -> _Scene:
    monkeypatch.setattr(topic_watcher, "_CONFIRMATION_SECONDS", 0.0)
    return _Scene()


@pytest.mark.parametrize(("which", "known"), [("source", _MIRROR.source_topic_id), ("mirror", _MIRROR.topic_id)])
async def test_a_topic_that_is_described_with_an_error_has_not_changed(scene: _Scene, which: str, known: str) -> None:
    for _ in range(5):
        scene.see(which, described("0" * 32, error=Code.TOPIC_AUTHORIZATION_FAILED))
        assert "cannot be described: TOPIC_AUTHORIZATION_FAILED" in scene.doubts[which]
    scene.see(which, described(known))
    assert scene.doubts[which] == ""
    assert not scene.failures


@pytest.mark.parametrize(("which", "known"), [("source", _MIRROR.source_topic_id), ("mirror", _MIRROR.topic_id)])
async def test_one_broker_with_old_metadata_decides_nothing(scene: _Scene, which: str, known: str) -> None:
    for _ in range(5):
        scene.see(which, described("another"))
        assert "The mirror topic fails if this lasts for" in scene.doubts[which]
        scene.see(which, described(known))
    assert not scene.failures
    scene.see(which, described("another"))
    scene.see(which, described("another"))
    (failure,) = scene.failures
    assert "Its id is now another" in failure.message


async def test_the_number_of_replicas_is_followed(scene: _Scene) -> None:
    scene.replicas = 3
    scene.see("mirror", described(_MIRROR.topic_id, replicas=3))
    await asyncio.gather(*scene.work)
    assert scene.mirror.replication_factor == 3


async def test_a_replica_that_is_only_moved_does_not_count(scene: _Scene) -> None:
    """While it is copied, the metadata have the old and the new one."""
    scene.see("mirror", described(_MIRROR.topic_id, replicas=2))
    await asyncio.gather(*scene.work)
    assert scene.work
    assert scene.mirror.replication_factor == 1


async def test_partitions_that_cannot_be_added_are_told(scene: _Scene) -> None:
    """Half of the new records would be missing, on a mirror topic that is ACTIVE and has no lag."""
    for _ in range(2):
        scene.see("source", described(_MIRROR.source_topic_id, partitions=4))
        await asyncio.gather(*scene.work)
        (text,) = scene.mirror.warnings.values()
        assert "The source topic has 4 partitions, but the mirror topic has only 2" in text
        assert "TOPIC_AUTHORIZATION_FAILED" in text
    scene.refusal = 0
    scene.see("source", described(_MIRROR.source_topic_id, partitions=4))
    await asyncio.gather(*scene.work)
    assert scene.mirror.partition_count == 4
    assert not scene.mirror.warnings


async def test_a_remote_cluster_cannot_make_a_mirror_grow_without_end(
    scene: _Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the creation of mirror topics had a limit for the partitions of a link, so topics could grow after it."""
    monkeypatch.setattr(topic_watcher, "MAX_LINK_PARTITIONS", 4)
    scene.refusal = 0
    scene.see("source", described(_MIRROR.source_topic_id, partitions=5))
    await asyncio.gather(*scene.work)
    (text,) = scene.mirror.warnings.values()
    assert "The source topic has 5 partitions, but the mirror topic has only 2" in text
    assert text.endswith("only up to 4 partitions together. Add the partitions to the mirror topic yourself.")
    assert scene.mirror.partition_count == 2
    scene.see("source", described(_MIRROR.source_topic_id, partitions=4))
    await asyncio.gather(*scene.work)
    assert scene.mirror.partition_count == 4
