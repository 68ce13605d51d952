"""Destinations that restrict topic settings or requests. `link check` predicts the limits, and every mirror is exact."""

from dataclasses import replace

import grpc
import pytest

from clusterlink_proto import v1
from tests.profiles.profile import RESTART_RISK, Profile
from tests.profiles.scenario import KINDS, KINDS_WITH_SMALL_HOLES, LINK
from tests.profiles.tiered import tiered_settings
from tests.support import produce, sources, topics
from tests.support.compare import assert_mirrors
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_MIB = 1 << 20
_TIMESTAMPS = {f"message.timestamp.{name}" for name in ("type", "difference.max.ms", "before.max.ms", "after.max.ms")}
_BASIC = {"cleanup.policy", "max.message.bytes", "retention.bytes", "retention.ms", *_TIMESTAMPS}
_COMPACTION = {"delete.retention.ms", "max.compaction.lag.ms", "min.compaction.lag.ms"}

CONFLUENT_CLOUD = Profile(
    "Confluent Cloud",
    "Three replicas. Batches of up to 8 MiB, segments of at least 50 MiB and 4 hours. Changes of most other settings are "
    "ignored. `delete` cannot become `compact,delete`.",
    nodes=3,
    broker_settings={"compression.type": "producer"},  # The value of the service, which no topic can change.
    replication_factor=3,
    editable={*_BASIC, *_COMPACTION, "min.insync.replicas", "segment.bytes", "segment.ms"},
    ignores_others=True,
    lowest={"segment.bytes": 50 * _MIB, "segment.ms": 4 * 3600 * 1000},
    highest={"max.message.bytes": 8 * _MIB},
    forbidden_policy_changes={("delete", "compact,delete")},
)

MSK = Profile(
    "MSK Serverless",
    "Batches of up to 8 MiB. Only retention, timestamps and compression can be edited, and `cleanup.policy` only at "
    "creation.",
    editable={*_BASIC, "compression.type"} - {"message.timestamp.before.max.ms", "message.timestamp.after.max.ms"},
    highest={"max.message.bytes": 8 * _MIB},
    fixed={"cleanup.policy"},
)

MSK_EXPRESS = Profile(
    "MSK Express",
    "Three replicas. Only retention, compaction, timestamps, compression and the size of batches can be edited.",
    nodes=3,
    replication_factor=3,
    editable={*_BASIC, *_COMPACTION, "compression.type"},
)

NO_MARKERS = Profile(
    "no WriteTxnMarkers", "The cluster does not offer this request.", nodes=3, versions={"WriteTxnMarkers": None}
)

TIERED = Profile(
    "tiered storage", "Kafka's own rules for tiered topics, with a remote storage from which nothing is read."
)

_SLOW_GAPS, _POLICY = "fast copy of compacted topics", "changes of cleanup.policy"


def _warnings(scenario):
    """Return the rows of `link check` about limits. None of them may say that something does not work."""
    rows = scenario.check()
    rows.pop("super user", None)
    assert {row.status for row in rows.values()} <= {v1.CHECK_STATUS_WARNING}, rows
    return rows


@pytest.mark.parametrize("profile", [CONFLUENT_CLOUD, MSK], ids=["confluent-cloud", "msk"])
def test_restricted_settings(limited_destination, profile):
    scenario = limited_destination(profile)
    scenario.create_sources()
    scenario.create_link()
    rows = _warnings(scenario)
    assert rows.keys() == {"topic settings", _SLOW_GAPS, _POLICY}
    assert {row.needed_by for row in rows.values()} == {"settings of mirror topics"}  # A plan shows these.
    assert "segment.index.bytes=5000000" in rows["topic settings"].detail
    scenario.mirror()
    here = scenario.destination.bootstrap_servers
    assert topics.settings(here, scenario.topic("large"))["max.message.bytes"] == str(8 * _MIB)
    scenario.finish()


@pytest.mark.parametrize(
    "profile",
    [
        CONFLUENT_CLOUD.without_markers("Probably no WriteTxnMarkers."),
        # The value of the service, which no topic can change.
        replace(MSK, broker_settings={"min.insync.replicas": "2"}).without_markers("No WriteTxnMarkers."),
    ],
    ids=["confluent-cloud", "msk"],
)
def test_restricted_settings_without_markers(limited_destination, tried_profile, profile):
    first_copy = "The first copy of a compacted topic takes a transaction for each offset of its gaps."
    tried_profile(profile, f"The profile passes. {RESTART_RISK} {first_copy}")
    scenario = limited_destination(profile)
    scenario.create_sources(KINDS_WITH_SMALL_HOLES)
    scenario.create_link()
    assert any("a restart of a broker" in row.detail for row in _warnings(scenario).values())
    scenario.mirror()
    scenario.finish()


def test_msk_express(limited_destination, tried_profile):
    tried_profile(
        MSK_EXPRESS, "The profile passes. The first copy of a compacted topic fills its gaps offset by offset."
    )
    limited_destination(MSK_EXPRESS).run()


def test_a_source_above_the_ceiling_is_predicted_and_mirrored_as_far_as_possible(limited_destination):
    scenario = limited_destination(MSK)
    scenario.create_sources({"large": sources.large})
    scenario.create_link()
    assert scenario.check()["max.message.bytes"].status == v1.CHECK_STATUS_MISSING
    scenario.mirror()
    wait_until(lambda: f"at most max.message.bytes={8 * _MIB}" in str(scenario.engine.status()), "the problem")


def _compacted_head(cluster, topic):
    visible = sources.head(500)(cluster, topic)
    topics.alter(cluster.bootstrap_servers, topic, {"cleanup.policy": "compact"})
    return visible


def test_heads_stay_deleted_where_the_policy_is_fixed(limited_destination):
    """The engine dies while it seeds, and the only broker as soon as the mirrors are ACTIVE."""
    checkpoints = {"log.flush.start.offset.checkpoint.interval.ms": 35_000}
    scenario = limited_destination(replace(MSK, broker_settings=checkpoints))
    engine, here = scenario.engine, scenario.destination.bootstrap_servers
    scenario.create_sources({"head": KINDS["head"], "compacted": _compacted_head})
    scenario.create_link()
    for topic in scenario.visible:
        engine.create_mirror(LINK, topic)
    engine.kill()
    engine.start()
    for topic in scenario.visible:
        engine.wait_until_caught_up(topic, scenario.source)
    engine.stop()
    scenario.destination.nodes[0].kill()
    scenario.destination.nodes[0].start()
    for topic, visible in scenario.visible.items():
        assert_mirrors(scenario.source.bootstrap_servers, here, topic, raw=False, records=visible)
    engine.start()
    scenario.require_health()
    # It keeps the policy with which its head was deleted, so it must not get the retention of its source.
    compacted = scenario.topic("compacted")
    topics.alter(scenario.source.bootstrap_servers, compacted, {"retention.ms": "60000"})
    engine.promote(compacted)
    wait_until(lambda: engine.state(compacted) == "STOPPED", "the promote")
    assert topics.settings(here, compacted)["retention.ms"] == "-1"


def test_without_markers(limited_destination, tried_profile):
    tried_profile(NO_MARKERS, f"Works with empty transactions. {RESTART_RISK}")
    scenario = limited_destination(NO_MARKERS)
    scenario.create_sources()
    scenario.create_link()
    ((_, row),) = _warnings(scenario).items()
    assert ("does not offer WriteTxnMarkers" in row.detail, row.command) == (True, "")
    assert "a restart of a broker or a leader change can make partitions" in row.detail
    scenario.mirror()
    scenario.finish()


def _tiered(cluster, topic):
    config = {"remote.storage.enable": "true", "local.retention.bytes": str(1 << 40)}
    topics.create(cluster.bootstrap_servers, topic, config=config)
    produce.write(cluster.bootstrap_servers, topic, produce.varied(150))
    topics.delete_records(cluster.bootstrap_servers, topic, {0: 50})
    return 100


def test_tiered_storage(limited_destination, start_cluster, tried_profile):
    tried_profile(TIERED, "Works. A tiered source gives a tiered mirror, also if its log starts above 0.")
    scenario = limited_destination(replace(TIERED, broker_settings=tiered_settings()))
    scenario.source = start_cluster(settings=tiered_settings())
    scenario.create_sources({**KINDS, "tiered": _tiered})
    scenario.create_link()
    assert not _warnings(scenario)
    # Kafka tiers no compacted topic, and a dry run says so.
    mirror = v1.MirrorTopic(
        link=LINK, source_topic=scenario.topic("compacted"), config={"remote.storage.enable": "true"}
    )
    request = v1.CreateMirrorTopicRequest(mirror_topic=mirror, validate_only=True)
    with pytest.raises(grpc.RpcError, match="INVALID_CONFIG"):
        scenario.engine.mirror_topics.CreateMirrorTopic(request, timeout=60)
    scenario.mirror()
    scenario.finish()
    found = topics.settings(scenario.destination.bootstrap_servers, scenario.topic("tiered"))
    assert (found["remote.storage.enable"], found["local.retention.bytes"]) == ("true", str(1 << 40))


def test_a_tiered_source_on_a_cluster_without_tiered_storage(limited_destination, start_cluster):
    scenario = limited_destination(Profile("Apache Kafka", "none"))
    scenario.source = start_cluster(settings=tiered_settings())
    scenario.create_sources({"tiered": _tiered})
    scenario.create_link()
    assert _warnings(scenario).keys() == {"tiered storage"}
    scenario.mirror()
    request = v1.GetLinkRequest(name=LINK)
    wait_until(lambda: "uses tiered storage" in str(scenario.engine.links.GetLink(request, timeout=30)), "the note")
    scenario.finish()
