"""A cluster whose broker is too old, too new, another one than before, or talks nonsense."""

import asyncio
import struct

import pytest

from clusterlink_engine.base.errors import (
    ClusterUnavailableError,
    KafkaError,
    ProtocolViolationError,
    Side,
    WrongClusterError,
    is_retriable,
)
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import (
    API_VERSIONS,
    CLUSTER_ID,
    METADATA,
    NODE,
    TOPIC,
    TOPIC_ID,
    FakeBroker,
    responding,
    sending,
)


async def test_a_cluster_is_described(broker: FakeBroker, cluster: Cluster) -> None:
    found = await cluster.metadata([TOPIC])
    assert (found.cluster_id, found.brokers) == (CLUSTER_ID, {NODE: ("127.0.0.1", broker.port)})
    assert found.topics[TOPIC].topic_id == TOPIC_ID
    assert {index: info.leader for index, info in found.topics[TOPIC].partitions.items()} == {0: NODE, 1: NODE}


@pytest.mark.parametrize("others", [[], [1, 2]], ids=["alone", "cut off from two others"])
async def test_a_broker_with_two_names_is_one_witness(broker: FakeBroker, others: list[int]) -> None:
    """Kubernetes gives a broker several names. What one broker alone says would count as if two agreed."""
    broker.others = others
    cluster = Cluster(Side.REMOTE, [f"localhost:{broker.port}"], Security(), timeout=3.0)
    witnesses = set()
    for _ in range(30):
        await cluster.metadata([])
        witnesses.add(cluster.last_responder)
        cluster.ask_another()
        assert cluster.last_responder in witnesses  # the cluster may be asked again before what it said is judged
    cluster.close()
    assert witnesses - {""} == {broker.address}


@pytest.mark.parametrize("offered", [(0, 6), (13, 20), None])
async def test_no_common_version_is_said_with_both_ranges(
    broker: FakeBroker, cluster: Cluster, offered: tuple[int, int] | None
) -> None:
    del broker.offered[METADATA]
    if offered is not None:
        broker.offered[METADATA] = offered
    said = "Metadata," if offered is None else rf"Metadata 7 to 12 \(it offers {offered[0]} to {offered[1]}\)"
    with pytest.raises(ProtocolViolationError, match=f"remote cluster cannot be the source .*{said}.* Kafka 2.4"):
        await cluster.metadata([])


@pytest.mark.parametrize("body", [b"", b"\0\0\0", struct.pack(">hi", 35, 0), b"\xff" * 30])
async def test_a_broker_that_does_not_know_our_first_question_is_refused(
    broker: FakeBroker, cluster: Cluster, body: bytes
) -> None:
    """Among them the response of a broker before 2.4: version 0, with UNSUPPORTED_VERSION."""
    broker.handlers[API_VERSIONS] = responding(body)
    with pytest.raises(KafkaError, match=broker.address):
        await cluster.metadata([])


async def test_a_broker_that_requires_a_login(broker: FakeBroker, cluster: Cluster) -> None:
    """It closes the connection without a response, which does not tell users what is missing."""
    broker.handlers[METADATA] = sending(lambda _: b"", then_close=True)
    with pytest.raises(ClusterUnavailableError) as caught:
        await cluster.metadata([])
    assert f"{broker.address} closed the connection. If it requires a login, set the security protocol" in str(
        caught.value
    )


async def test_another_cluster_is_refused_for_good(broker: FakeBroker, cluster: Cluster) -> None:
    await cluster.metadata([])
    broker.cluster_id = "another"
    with pytest.raises(WrongClusterError, match=f"has the id another, but {CLUSTER_ID} was expected") as caught:
        await cluster.metadata([])
    assert not is_retriable(caught.value)


async def test_after_nonsense_the_next_question_has_a_new_connection(broker: FakeBroker, cluster: Cluster) -> None:
    good = broker.handlers[METADATA]
    broker.handlers[METADATA] = responding(b"\0\0\0")
    with pytest.raises(ProtocolViolationError, match=broker.address):
        await cluster.metadata([])
    broker.handlers[METADATA] = good
    assert (await cluster.metadata([])).cluster_id == CLUSTER_ID
    assert broker.opened == 2


async def test_many_callers_share_one_new_connection(broker: FakeBroker, cluster: Cluster) -> None:
    await asyncio.gather(*(cluster.capabilities() for _ in range(50)))
    assert broker.opened == 1


async def test_a_broker_that_is_not_in_the_metadata_is_unknown(cluster: Cluster) -> None:
    with pytest.raises(ClusterUnavailableError, match="Broker 7 of the remote cluster is unknown"):
        await cluster.open(7)
