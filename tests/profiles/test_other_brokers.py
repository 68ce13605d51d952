"""Clusters with ZooKeeper, and other programs that speak Kafka's protocol but offer fewer requests."""

from dataclasses import replace

import grpc
import pytest

from clusterlink_engine.wire.protocol.api_names import API_NAMES
from clusterlink_proto import v1
from tests.profiles.profile import LOCAL, REMOTE, Profile
from tests.profiles.proxy import limited
from tests.profiles.scenario import LINK, Scenario
from tests.support.zookeeper import ZooKeeperCluster

pytestmark = pytest.mark.nightly

_ZOOKEEPER = Profile(
    "ZooKeeper", "Three brokers of Kafka 3.9. Only the controller creates and deletes topics.", nodes=3
)

# The versions of Redpanda 24.3. Later releases offer more for reading, but Produce still ends at version 7.
_REDPANDA = Profile(
    "Redpanda",
    "The request versions of Redpanda 24.3: Produce 7, Fetch 11 and Metadata 8, so no topic ids.",
    side=REMOTE,
    versions={
        **{name: None for key, name in API_NAMES.items() if key >= 48 or name == "WriteTxnMarkers"},
        "Produce": 7,
        "Fetch": 11,
        "ListOffsets": 4,
        "Metadata": 8,
        "OffsetFetch": 7,
        "FindCoordinator": 3,
        "JoinGroup": 6,
        "SyncGroup": 3,
        "DescribeGroups": 4,
        "ListGroups": 2,
        "CreateTopics": 6,
        "DeleteTopics": 4,
    },
)

_EVENT_HUBS = Profile(
    "Azure Event Hubs",
    "Fetch 6 and Metadata 5.",
    side=REMOTE,
    versions={**_REDPANDA.versions, "Fetch": 6, "Metadata": 5},
)


def test_zookeeper_as_destination(source_cluster, start_engine, log_directory, topic_name, tried_profile):
    tried_profile(_ZOOKEEPER, "Works.")
    settings = {"log.initial.task.delay.ms": 1000, "log.flush.start.offset.checkpoint.interval.ms": 1000}
    with ZooKeeperCluster("3.9.2", _ZOOKEEPER.nodes, settings, name="profile", log_directory=log_directory) as cluster:
        Scenario(source_cluster, cluster, start_engine(cluster.bootstrap_servers), topic_name).run()


def test_redpanda_as_source(source_cluster, destination_cluster, start_engine, topic_name, tried_profile):
    tried_profile(_REDPANDA, "The profile passes. A reverse or restore is refused.")
    scenario = Scenario(source_cluster, destination_cluster, start_engine(), topic_name)
    with limited(source_cluster, _REDPANDA) as remote:
        scenario.run(remote)
        assert not [row for row in scenario.check().values() if row.status == v1.CHECK_STATUS_MISSING]
        update = v1.Link(name=LINK, mode=v1.LINK_MODE_BIDIRECTIONAL)
        scenario.engine.links.UpdateLink(v1.UpdateLinkRequest(link=update, update_mask={"paths": ["mode"]}), timeout=60)
        assert "cannot be the destination of a reverse or restore" in scenario.check()["Kafka version"].detail
        with pytest.raises(grpc.RpcError, match="cannot be the destination of a reverse or restore"):
            scenario.engine.restore(scenario.topic("plain"), validate_only=True)


def test_event_hubs_as_source_is_refused(source_cluster, start_engine, tried_profile):
    tried_profile(_EVENT_HUBS, "`link check` and `link create` refuse it, and name the missing requests.")
    engine = start_engine()
    with limited(source_cluster, _EVENT_HUBS) as remote:
        link = v1.Link(name=LINK, remote_cluster=v1.RemoteCluster(bootstrap_servers=[remote]))
        rows = engine.links.CheckNewLink(v1.CheckNewLinkRequest(link=link), timeout=60).checks
        with pytest.raises(grpc.RpcError) as raised:
            engine.create_link(LINK, remote)
    (row,) = (row for row in rows if row.status == v1.CHECK_STATUS_MISSING)
    assert raised.value.code() is grpc.StatusCode.FAILED_PRECONDITION
    assert row.detail == raised.value.details()
    assert row.detail == (
        "The remote cluster cannot be the source of a link, because it lacks these requests: Fetch 11 to 13 (it offers "
        "4 to 6), Metadata 7 to 12 (it offers 0 to 5). Use a cluster that is compatible with Kafka 2.4 or newer."
    )


@pytest.mark.parametrize("profile", [_REDPANDA, _EVENT_HUBS], ids=lambda profile: profile.name)
def test_a_destination_that_lacks_requests_is_refused(destination_cluster, start_engine, tried_profile, profile):
    tried_profile(replace(profile, side=LOCAL), "The engine does not start, and names the missing requests.")
    with limited(destination_cluster, profile) as local:
        engine = start_engine(local, wait=False)
        assert engine.wait() == 1
    said = engine.log()
    assert said.count("The local cluster cannot be the destination of a link") == 1, said
    assert "Produce 9 to 13 (it offers 0 to 7), DescribeProducers" in said
    assert "Kafka 2.8 or newer" in said
    assert "Traceback" not in said
