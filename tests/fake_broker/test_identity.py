"""Two clusters with one cluster id, as copied compose files make them, and one cluster that is reached in two ways."""

import pytest

from clusterlink_engine.admin.cluster_identity import is_local_cluster
from clusterlink_engine.base.errors import ClusterUnavailableError, Side, is_retriable
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import API_VERSIONS, NODE, TOPIC, FakeBroker


@pytest.mark.parametrize(
    ("cluster_id", "topic_id", "expected"),
    [
        ("another", "ab" * 16, False),
        ("fake-cluster", "ab" * 16, False),  # the same id, but another topic of the same name
        ("fake-cluster", "0123456789abcdef" * 2, True),  # another listener of the same cluster
    ],
)
async def test_clusters_are_told_apart_by_their_topics(
    broker: FakeBroker, cluster: Cluster, cluster_id: str, topic_id: str, expected: bool
) -> None:
    async with FakeBroker() as other:
        other.cluster_id, other.topic_id = cluster_id, topic_id
        remote = Cluster(Side.REMOTE, [other.address], Security(), timeout=3.0)
        try:
            assert await is_local_cluster(cluster, remote, TOPIC) is expected
        finally:
            remote.close()


async def test_one_address_is_one_cluster(broker: FakeBroker, cluster: Cluster) -> None:
    remote = Cluster(Side.REMOTE, [broker.address], Security(), timeout=3.0)
    try:
        assert await is_local_cluster(cluster, remote, "_clusterlink")
    finally:
        remote.close()


async def test_nothing_is_claimed_of_a_cluster_that_shows_no_topic(cluster: Cluster) -> None:
    async with FakeBroker() as other:
        other.topic_error = 29  # TOPIC_AUTHORIZATION_FAILED
        remote = Cluster(Side.REMOTE, [other.address], Security(), timeout=3.0)
        try:
            assert await is_local_cluster(cluster, remote, TOPIC) is None
        finally:
            remote.close()


@pytest.mark.parametrize("newest", [4, 5])
async def test_an_address_that_leads_to_another_broker_is_noticed(
    broker: FakeBroker, cluster: Cluster, newest: int
) -> None:
    """By brokers of Kafka 4.4 and later."""
    broker.offered[API_VERSIONS] = (0, newest)
    await cluster.metadata([])
    (await cluster.open(NODE)).close()
    cluster._brokers = {NODE + 1: ("127.0.0.1", broker.port)}
    if newest < 5:
        (await cluster.open(NODE + 1)).close()
        return
    with pytest.raises(
        ClusterUnavailableError, match=f"{broker.address} is no longer broker 2 of the remote"
    ) as caught:
        await cluster.open(NODE + 1)
    assert is_retriable(caught.value)
