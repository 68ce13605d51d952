"""Commands for many mirror topics: each one has its own result, and one that fails does not affect the others."""

import json
import logging
import time
from collections import Counter

import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import produce, topics
from tests.support.engine import EngineProcess
from tests.support.mirrored import StartEngine
from tests.support.waiting import MAX_WAIT, wait_until

log = logging.getLogger(__name__)

_AUTOMATIC = {"metadata.max.age.ms": "1000"}


def _mirrored(source: KafkaCluster, engine: EngineProcess, prefix: str, count: int) -> list[str]:
    """Create topics at the source, each with one record, and mirror them. Return their names."""
    names = [f"{prefix}-{index:03}" for index in range(count)]
    topics.create_many(source.bootstrap_servers, names, partitions=2)
    produce.write_to_all(source.bootstrap_servers, names)
    select = v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name=prefix, pattern_type="PREFIXED")])
    engine.create_link("link", source.bootstrap_servers, auto_create_mirror_topics=select, config=_AUTOMATIC)

    def are_copied() -> bool:
        found = engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(link="link"), timeout=60).mirror_topics
        active = [mirror for mirror in found if mirror.state == v1.MIRROR_TOPIC_STATE_ACTIVE]
        return len(active) == count and all(_is_complete(mirror) for mirror in active)

    wait_until(are_copied, f"{count} topics to be mirrored", deadline=MAX_WAIT + count)
    return names


def _is_complete(mirror: v1.MirrorTopic) -> bool:
    return not mirror.lag.records and not mirror.lag.unknown_partitions


def _states(engine: EngineProcess) -> Counter[str]:
    listed = json.loads(engine.run("mirror", "list", "--link", "link", "-o", "json").stdout)["mirror_topics"]
    return Counter(mirror["state"] for mirror in listed)


def test_each_mirror_topic_has_its_own_result(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """One was stopped before, and one can never be complete, because another client has written to it."""
    engine = start_engine()
    names = _mirrored(source_cluster, engine, topic_name, 10)
    stopped, failed, *others = names
    engine.run("mirror", "promote", stopped)
    produce.write(destination_cluster.bootstrap_servers, failed, produce.varied(1))
    wait_until(lambda: engine.state(failed) == "FAILED", "the foreign write to be noticed")

    mistyped = engine.run("mirror", "promote", *names, "odrers", code=1)
    assert mistyped.stderr == 'clusterlink: There is no mirror topic "odrers".\n'
    every = ("--link", "link", "--all")
    assert "add --yes" in engine.run("mirror", "promote", *every, code=2).stderr
    assert _states(engine) == {"ACTIVE": 8, "FAILED": 1, "STOPPED": 1}

    engine.run("mirror", "pause", *others)
    assert _states(engine)["PAUSED"] == 8
    promoted = engine.run("mirror", "promote", *names, "-o", "json", code=1)
    results = json.loads(promoted.stdout)["results"]
    assert [result["name"] for result in results] == names
    assert {result["name"]: result["reason"] for result in results if result["reason"]} == {
        failed: "MIRROR_TOPIC_FAILED"
    }
    assert promoted.stderr.endswith("8 mirror topics promoted, 1 unchanged, 1 failed.\n")
    rest = engine.run("mirror", "failover", *every, "--yes")
    assert [line.split()[:3] for line in rest.stdout.splitlines()[1:]] == [[failed, "done", "STOPPED"]]
    assert "nothing" not in engine.run("mirror", "failover", *names).stderr
    assert _states(engine) == {"STOPPED": 10}
    produce.write(destination_cluster.bootstrap_servers, others[0], produce.varied(1))
    assert "10 mirror topics deleted." in engine.run("mirror", "delete", *every, "--yes").stderr
    assert _states(engine) == {}


@pytest.mark.nightly
def test_a_link_with_hundreds_of_mirror_topics_fails_over(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """The goal is 15 seconds for 300 mirror topics."""
    engine = start_engine()
    _mirrored(source_cluster, engine, topic_name, 300)
    began = time.monotonic()
    told = engine.run("mirror", "failover", "--link", "link", "--all", "--yes")
    log.warning("300 mirror topics were failed over in %.1f s", time.monotonic() - began)
    assert "300 mirror topics failed over. No records are missing as of" in told.stderr
    assert _states(engine) == {"STOPPED": 300}
