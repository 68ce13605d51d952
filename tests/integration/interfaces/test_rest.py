"""Kafka REST v3 with real clusters: every route, as Confluent's clients use it."""

import re
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import produce, rights, topics
from tests.support.equality import assert_becomes_equal
from tests.support.mirrored import StartEngine
from tests.support.rest import PROVIDER, Rest, basic, configs, jaas
from tests.support.waiting import wait_until

FILTERS = '{"groupFilters":[{"filterType":"INCLUDE","name":"b","patternType":"PREFIXED"}, {"name":"a"}]}'


def _source_topic(source: KafkaCluster, name: str) -> None:
    topics.create(source.bootstrap_servers, name, partitions=2)
    produce.write(source.bootstrap_servers, name, produce.random_bytes(10, partitions=2))


def _wait_for(rest: Rest, topic: str, status: str) -> None:
    def has_it() -> bool:
        return bool(rest(f"GET /links/dr/mirrors/{topic}").json.get("mirror_status") == status)

    wait_until(has_it, f"{topic} to be {status}")


def _change(rest: Rest, action: str, topic: str) -> Any:
    (result,) = rest.ok(f"POST /links/dr/mirrors:{action}", {"mirror_topic_names": [topic]})["data"]
    return result


def test_the_life_of_a_link_and_a_mirror_topic(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    engine = start_engine(settings={"limits": {"max_links": 1}})
    rest, name = Rest(engine.http_address, destination_cluster.cluster_id), f"west.{topic_name}"
    assert [one["cluster_id"] for one in rest.ok("GET /kafka/v3/clusters")["data"]] == [destination_cluster.cluster_id]
    assert rest.ok("GET ")["cluster_id"] == destination_cluster.cluster_id
    _source_topic(source_cluster, topic_name)

    written = {"cluster.link.prefix": "west.", "acl.sync.enable": "false", "consumer.offset.group.filters": FILTERS}
    written["bootstrap.servers"] = source_cluster.bootstrap_servers
    new = {
        "source_cluster_id": source_cluster.cluster_id,
        "configs": configs({**written, "connection.mode": "OUTBOUND"}),
    }
    rest.ok("POST /links?link_name=dr&validate_only=true", new, 201)
    assert "does not exist" in rest.ok("GET /links/dr", status=404)["message"]
    assert rest.ok("GET /links/dr/mirrors")["data"] == []
    rest.ok("POST /links/?link_name=dr", new, 201)
    rest.ok("POST /links?link_name=dr", new, 409)
    assert "TOO_MANY_LINKS" in rest.ok("POST /links?link_name=other", new, 400)["message"]
    assert rest.set_properties("dr") == written

    written["consumer.offset.sync.ms"] = "30000"
    rest.ok("PUT /links/dr/configs:alter", {"data": configs(written)}, 204)
    rest.ok("PUT /links/dr/configs/cluster.link.prefix", {"value": "other."}, 400)
    rest.ok("PUT /links/dr/configs/acl.sync.ms", {"value": "7000"}, 204)
    assert rest.ok("GET /links/dr/configs/acl.sync.ms")["value"] == "7000"
    rest.ok("DELETE /links/dr/configs/acl.sync.ms", status=204)
    rest.ok("GET /links/dr/configs/unknown", status=404)
    assert rest.set_properties("dr") == written

    mirror = {"source_topic_name": topic_name, "mirror_topic_name": name}
    rest.ok("POST /links/dr/mirrors", mirror, 201)
    rest.ok("POST /links/dr/mirrors", mirror, 409)
    engine.wait_until_caught_up(name, source_cluster)
    assert name in [one["topic_name"] for one in rest.ok("GET /topics")["data"]]
    (link,) = rest.ok("GET /links")["data"]
    assert (link["topic_names"], link["source_cluster_id"]) == ([name], source_cluster.cluster_id)
    assert re.fullmatch(r"[\w-]{22}", link["cluster_link_id"])
    assert len(rest.ok("GET /links/dr?include_tasks=true")["tasks"]) == 5
    ends = topics.log_ends(source_cluster.bootstrap_servers, topic_name)
    lags = [{"partition": index, "lag": 0, "last_source_fetch_offset": end} for index, end in sorted(ends.items())]
    assert [one["mirror_lags"] for one in rest.ok("GET /links/-/mirrors")["data"]] == [lags]
    assert _change(rest, "promote?validate_only=true", name)["mirror_lags"] == lags

    assert _change(rest, "pause", name)["error_code"] is None
    assert _change(rest, "pause", "missing")["error_code"] == 404
    assert [len(rest.ok(f"GET /links/dr/mirrors?mirror_status={one}")["data"]) for one in ("PAUSED", "ACTIVE")] == [
        1,
        0,
    ]
    _change(rest, "resume", name)
    _wait_for(rest, name, "ACTIVE")

    rest.ok("DELETE /links/dr?validate_only=true", status=403)
    rest.ok("DELETE /links/dr?force=true", status=403)
    rest.ok(f"DELETE /topics/{name}", status=204)
    rest.ok(f"GET /links/dr/mirrors/{name}", status=404)
    assert rest.ok(f"DELETE /topics/{engine.state_topic}", status=404)["error_code"] == 40403
    wait_until(lambda: not topics.exists(destination_cluster.bootstrap_servers, name), "the topic to be deleted")
    rest.ok("DELETE /links/dr", status=204)
    rest.ok("GET /links/dr", status=404)


@pytest.mark.nightly
def test_there_and_back_with_repeated_requests(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    engine, topic = start_engine(), topic_name
    here, there = (Rest(engine.http_address, one.cluster_id) for one in (destination_cluster, source_cluster))
    _source_topic(source_cluster, topic)
    there.ok("GET /links", status=404)
    values = {"bootstrap.servers": source_cluster.bootstrap_servers, "link.mode": "BIDIRECTIONAL"}
    here.ok(
        "POST /links?link_name=dr", {"remote_cluster_id": source_cluster.cluster_id, "configs": configs(values)}, 201
    )
    here.ok("POST /links/dr/mirrors", {"source_topic_name": topic}, 201)
    engine.wait_until_caught_up(topic, source_cluster)
    assert there.ok("GET /links/dr")["remote_cluster_id"] == destination_cluster.cluster_id
    assert there.ok("GET /links/-/mirrors")["data"] == []

    for _ in range(2):
        assert _change(here, "reverse-and-start-mirror", topic)["error_code"] is None
        _wait_for(there, topic, "ACTIVE")
        assert here.ok(f"GET /links/dr/mirrors/{topic}")["mirror_status"] == "STOPPED"
    assert engine.mirror(topic).stop == v1.MIRROR_TOPIC_STOP_UNSPECIFIED
    here.ok(f"DELETE /topics/{topic}", status=403)
    assert _change(here, "failover", topic)["error_code"] == 400

    _change(there, "reverse-and-pause-mirror", topic)
    _wait_for(here, topic, "PAUSED")
    _change(here, "promote", topic)
    _wait_for(here, topic, "STOPPED")
    assert "removed" in here.ok(f"DELETE /topics/{topic}", status=403)["message"]
    assert all(topics.exists(one.bootstrap_servers, topic) for one in (source_cluster, destination_cluster))

    produce.write(source_cluster.bootstrap_servers, topic, produce.random_bytes(3))
    assert _change(here, "truncate-and-restore", topic)["error_code"] == 400
    result = _change(there, "truncate-and-restore?include_partition_level_truncation_data=true", topic)
    assert result["messages_truncated"] == 3, result
    assert sum(one["messages_truncated"] for one in result["partition_level_truncation_data"]) == 3
    _wait_for(there, topic, "ACTIVE")
    topic_id = engine.mirror(topic).topic_id
    assert _change(there, "truncate-and-restore", topic)["error_code"] is None
    assert engine.mirror(topic).topic_id == topic_id
    assert_becomes_equal(destination_cluster, source_cluster, topic, raw=False)


@pytest.mark.nightly
def test_a_secured_source_and_a_failover_while_it_is_down(
    start_cluster: Any, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    secret, token = "s3cret-of-the-source", "token-of-terraform"
    source: KafkaCluster = start_cluster(users={"alice": secret})
    rights.grant(source.bootstrap_servers, "alice", rights.remote(topic_name))
    _source_topic(source, topic_name)
    known = [{"name": "terraform", "role": "admin", "sha256": hash_of(token)}]
    settings = {"api": {"tokens": known}, "http": {"rest_deletes_stopped_topics": True}}
    engine = start_engine(settings=settings, token=token, log_level="debug")
    address, cluster_id = engine.http_address, destination_cluster.cluster_id
    rest = Rest(address, cluster_id, Authorization=basic("terraform", token), User_Agent=PROVIDER)

    values = {"bootstrap.servers": source.sasl_bootstrap_servers, "security.protocol": "SASL_PLAINTEXT"}
    wrong = {"sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas("alice", f"{secret}-not")}
    login = {"sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas("alice", secret)}
    said = [rest.ok("POST /links?link_name=dr", {"configs": configs(values | wrong)}, 400)]
    rest.ok("POST /links?link_name=dr", {"configs": configs(values | login)}, 201)
    said.append(rest.ok("PUT /links/dr/configs:alter", {"data": configs(wrong)}, 400))
    rest.ok("PUT /links/dr/configs:alter", {"data": configs(login)}, 204)
    together = {"request.timeout.ms": "5000", "metadata.max.age.ms": "1000", "replica.fetch.wait.max.ms": "100"}
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: rest.ok(f"PUT /links/dr/configs/{name}", {"value": together[name]}, 204), together))
    assert rest.set_properties("dr") == {**values, **login, **together, "sasl.jaas.config": None}
    rest.ok("POST /links/dr/mirrors", {"source_topic_name": topic_name}, 201)
    engine.wait_until_caught_up(topic_name, source)

    source.nodes[0].kill()
    _wait_for(Rest(address, cluster_id, Authorization=f"Bearer {token}"), topic_name, "SOURCE_UNAVAILABLE")
    assert rest.ok(f"GET /links/dr/mirrors/{topic_name}")["mirror_status"] == "ACTIVE"
    _change(rest, "failover", topic_name)
    _wait_for(rest, topic_name, "STOPPED")
    rest.ok(f"DELETE /topics/{topic_name}", status=204)
    wait_until(lambda: not topics.exists(destination_cluster.bootstrap_servers, topic_name), "the deletion")

    with engine.api() as api:
        events = api.engine.ListEvents(v1.ListEventsRequest(link="dr"), timeout=30).events
    commands = {one.method for one in events if one.caller == 'the token "terraform"'}
    assert commands == {"CreateLink", "UpdateLink", "CreateMirrorTopic", "ChangeMirrorTopics"}
    assert secret not in f"{said} {events} {engine.log()}"
