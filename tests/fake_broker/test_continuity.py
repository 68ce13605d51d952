"""A source that reports no truncation is compared with the mirror after each interruption, and only then."""

import asyncio
from types import SimpleNamespace

import pytest
from kafka.protocol.consumer.fetch import FetchRequest

from clusterlink_engine.core.events import LogState, ProbeResult, Producer
from clusterlink_engine.replication import continuity
from clusterlink_engine.replication.continuity import Continuity
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Bucket, Throttle
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records import record
from clusterlink_engine.wire.records.record import FILLER_KEY
from tests.fake_broker.broker import FETCH, NODE, TOPIC, FakeBroker, Request, frame
from tests.fake_broker.mirroring import batch, cursor, fetch_response

_END = 3


def _at(offset: int, data: bytes | bytearray | memoryview) -> bytes:
    return offset.to_bytes(8, "big") + bytes(data)[8:]


_OTHER = _at(0, record.messages([(1, b"other")] * _END).view)


class Scene:
    """One broker that has both logs, and a cursor that has copied three records."""

    def __init__(self, broker: FakeBroker, cluster: Cluster) -> None:
        self.broker = broker
        self.source, self.mirror, self.error = bytes(batch(0)), bytes(batch(0)), 0
        broker.offered[FETCH] = (4, 11)
        broker.handlers[FETCH] = self._respond
        self.cursor = cursor(0)
        self.cursor.lost()
        self.cursor.probed(ProbeResult(_END, _END, 0, Producer(0, _END - 1), None, True))
        self.cursor.prober = SimpleNamespace(node=NODE, wake=lambda _: None)
        Source(cluster, NODE, Budget(1 << 20), Throttle(Bucket()), FetchLimits.of({}), lambda: None).add(self.cursor)
        self.continuity = Continuity(cluster, NODE, cluster)

    async def _respond(self, _: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        (topic,) = FetchRequest.decode(request.body, version=request.version).topics
        data = self.source if topic.topic == TOPIC else self.mirror
        writer.write(frame(request.correlation, fetch_response(request, lambda *_: data, error_code=self.error)[1:]))

    async def is_usable(self, records: bytes = b"more") -> bool:
        entry = FetchedPartition(TOPIC, 0, 0, 1000, 1000, 0, memoryview(records))
        return not await self.continuity.unproven([(self.cursor, entry)], 0.0)


@pytest.fixture
async def scene(broker: FakeBroker, cluster: Cluster) -> Scene:
    made = Scene(broker, cluster)
    await cluster.metadata([TOPIC])
    return made


async def test_the_same_log_is_compared_once(scene: Scene) -> None:
    assert await scene.is_usable()
    assert await scene.is_usable()
    assert scene.broker.count(FETCH) == 2


async def test_another_log_fails_the_partition_after_an_error(scene: Scene) -> None:
    assert await scene.is_usable()
    scene.source = _OTHER
    scene.continuity.interrupt([scene.cursor])
    assert not await scene.is_usable(b"")
    assert "Its record at offset 0 is not the one that was mirrored" in scene.cursor.core.failure.message


async def test_a_gap_in_fetching_is_an_interruption_when_records_follow(
    scene: Scene, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert await scene.is_usable()
    scene.source = _OTHER
    with monkeypatch.context() as patched:
        patched.setattr(continuity, "_GAP_SECONDS", -1.0)
        scene.continuity.left_out(scene.cursor)
        scene.continuity.included(scene.cursor)
    assert await scene.is_usable(b"")
    assert not await scene.is_usable()
    assert scene.cursor.core.log_state is LogState.FAILED


async def test_records_that_compaction_removed_prove_nothing(scene: Scene) -> None:
    scene.source = bytes(batch(50))
    assert await scene.is_usable()


async def test_fillers_are_not_compared(scene: Scene) -> None:
    scene.mirror = bytes(record.tombstones(0, _END, FILLER_KEY, 1).view)
    assert await scene.is_usable()


async def test_nothing_is_used_while_the_comparison_fails(scene: Scene) -> None:
    scene.error = Code.NOT_LEADER_OR_FOLLOWER
    assert not await scene.is_usable()
    assert scene.cursor.core.failure is None
    scene.error, scene.source = 0, _OTHER
    assert not await scene.is_usable()
    assert scene.cursor.core.log_state is LogState.FAILED
