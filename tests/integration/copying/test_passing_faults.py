"""Permissions and settings that change for a moment: a mirror topic waits, says why, and goes on."""

from collections.abc import Callable

import grpc
import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import produce, rights, topics, ways
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_SYNC = v1.TopicConfigSync(interval_ms=1000)
_KEYLESS = [produce.Record(None, b"without a key")] * 3


@pytest.mark.change
def test_a_permission_that_is_missing_for_a_while_fails_no_mirror(
    secured_clusters: tuple[KafkaCluster, KafkaCluster], start_engine: StartEngine, topic_name: str
) -> None:
    """Also for longer than the link lets a source topic be missing: what may not be described has not changed."""
    source, destination = secured_clusters
    topics.create(source.bootstrap_servers, topic_name)
    produce.write(source.bootstrap_servers, topic_name, produce.varied(20))
    needed = rights.remote(topic_name)
    rights.grant(source.bootstrap_servers, "alice", needed)
    engine = start_engine(destination.bootstrap_servers, state_topic=f"_state-{topic_name}")
    config = {"cluster.link.retry.timeout.ms": "100", "metadata.max.age.ms": "100"}
    link = v1.Link(name="link", remote_cluster=ways.plain_text("alice", "s").remote(source), config=config)
    engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=30)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source)
    for right in needed:
        rights.take_away(source.bootstrap_servers, "alice", right)
    said = f'the source topic "{topic_name}" cannot be described: TOPIC_AUTHORIZATION_FAILED'
    wait_until(lambda: said in engine.mirror(topic_name).state_detail, "the mirror to say what is missing")
    produce.write(source.bootstrap_servers, topic_name, produce.varied(20))
    rights.grant(source.bootstrap_servers, "alice", needed)
    assert_becomes_equal(source, destination, topic_name)
    wait_until(lambda: engine.state(topic_name) == "ACTIVE", "the mirror to be ACTIVE")
    assert not engine.mirror(topic_name).state_detail


@pytest.mark.nightly
def test_batches_that_settings_refuse_are_taken_later(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """A limit that another client lowered, and records without keys in topics that became compacted."""
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    limited, paused, late = (f"{topic_name}-{kind}" for kind in ("limited", "paused", "late"))
    for topic in (limited, paused, late):
        topics.create(here, topic)
        produce.write(here, topic, produce.varied(20))
    engine = start_engine()
    engine.create_link("link", here, topic_config_sync=_SYNC)
    for topic in (limited, paused):
        engine.create_mirror("link", topic)
        engine.wait_until_caught_up(topic, source_cluster)
    engine.pause(paused)
    for topic in (paused, late):
        produce.write(here, topic, _KEYLESS)
        topics.alter(here, topic, {"cleanup.policy": "compact"})
    engine.resume(paused)
    engine.create_mirror("link", late)
    topics.alter(there, limited, {"max.message.bytes": "1000"})
    produce.write(here, limited, [produce.Record(b"k", b"x" * 5000)])
    for topic in (limited, paused, late):
        assert_becomes_equal(source_cluster, destination_cluster, topic)
    for topic in (paused, late):
        wait_until(
            lambda topic=topic: topics.settings(there, topic)["cleanup.policy"] == "compact",  # type: ignore[misc]
            f"{topic} to be compacted in the end",
        )
    engine.wait_until_caught_up(late, source_cluster)  # Its records can arrive while it is still SEEDING.
    assert {engine.state(topic) for topic in (limited, paused, late)} == {"ACTIVE"}


def test_a_topic_that_the_cluster_would_not_create_is_refused_when_it_is_planned(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The metric names of two topics would be the same; or there are fewer brokers than replicas."""
    dotted, present = f"eu.{topic_name}", f"eu_{topic_name}"
    topics.create(source_cluster.bootstrap_servers, dotted)
    topics.create(destination_cluster.bootstrap_servers, present)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers)

    def plan(**fields: int) -> str:
        mirror = v1.MirrorTopic(link="link", source_topic=dotted, **fields)  # type: ignore[arg-type]
        request = v1.CreateMirrorTopicRequest(mirror_topic=mirror, validate_only=True)
        with pytest.raises(grpc.RpcError) as caught:
            engine.mirror_topics.CreateMirrorTopic(request, timeout=30)
        assert caught.value.code() is grpc.StatusCode.FAILED_PRECONDITION
        return str(caught.value.details())

    assert present in plan()
    topics.delete(destination_cluster.bootstrap_servers, present)
    assert "INVALID_REPLICATION_FACTOR" in plan(replication_factor=3)


def test_what_another_client_changes_on_a_mirror_is_told(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """A tool that sets its own retention again and again; and a policy with which Kafka may have removed records."""
    there = destination_cluster.bootstrap_servers
    topics.create(source_cluster.bootstrap_servers, topic_name)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(20))
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers, topic_config_sync=_SYNC)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)

    def change(setting: str, value: str) -> None:
        before = topics.settings(there, topic_name)[setting]
        topics.alter(there, topic_name, {setting: value})
        wait_until(lambda: topics.settings(there, topic_name)[setting] == before, f"{setting} to be repaired")

    def errors() -> str:
        tasks = engine.links.GetLink(v1.GetLinkRequest(name="link"), timeout=30).tasks
        return " ".join(error.message for task in tasks for error in task.errors)

    # A change is attributed to another client only after the first sync.
    topics.alter(source_cluster.bootstrap_servers, topic_name, {"segment.bytes": "20971520"})
    wait_until(lambda: topics.settings(there, topic_name)["segment.bytes"] == "20971520", "the first sync")
    month = str(30 * 86_400_000)  # No record of the topic is that old.
    change("retention.ms", month)
    change("retention.ms", month)
    wait_until(lambda: "keeps changing retention.ms" in errors(), "the task to name the setting")
    assert engine.state(topic_name) == "ACTIVE"
    change("cleanup.policy", "compact")
    wait_until(lambda: engine.state(topic_name) == "DEGRADED", "the mirror to say that it may be incomplete")
    detail = engine.mirror(topic_name).state_detail
    assert 'cleanup.policy was "compact" instead of "delete"' in detail
    assert f"clusterlink mirror rebuild {topic_name}" in detail
