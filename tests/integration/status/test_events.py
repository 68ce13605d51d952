"""The history: who did what, what failed and what was lost, also after the leader has died."""

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import grpc
import pytest

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import aging, cutover, produce, rights, topics, ways
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]

# Each token is the name of its caller.
ADMIN, OPERATOR, VIEWER = "terraform", "oncall", "guest"
API = {
    "tokens": [
        {"name": name, "role": role, "sha256": hash_of(name)}
        for name, role in ((ADMIN, "admin"), (OPERATOR, "operator"), (VIEWER, "viewer"))
    ]
}


def events(engine: EngineProcess, **fields: Any) -> list[v1.Event]:
    """Return the events that the API returns."""
    with engine.api() as api:
        found: v1.ListEventsResponse = api.engine.ListEvents(v1.ListEventsRequest(**fields), timeout=60)
        return list(found.events)


def lines(engine: EngineProcess, *arguments: str) -> list[dict[str, Any]]:
    """Return the events as the command prints them."""
    found: list[dict[str, Any]] = json.loads(engine.run("events", "-o", "json", *arguments).stdout)
    return found


def test_the_story_of_a_failover(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Commands of two callers through two processes, a failure, and records that were lost. Then the leader dies."""
    monkeypatch.setenv("CLUSTERLINK_TOKEN", VIEWER)
    bootstrap = source_cluster.bootstrap_servers
    orders, payments = f"{topic_name}-orders", f"{topic_name}-payments"
    topics.create(bootstrap, orders, is_empty=True)  # The end of a seeding would be an event at an uncertain place.
    topics.create(bootstrap, payments)
    leader = start_engine(token=ADMIN, settings={"api": API})
    other = start_engine(token=OPERATOR, settings={"api": API}, state_topic=leader.state_topic)
    leader.create_link("dr", bootstrap)
    for name in (orders, payments):
        leader.create_mirror("dr", name)
    produce.write(bootstrap, orders, produce.varied(10))
    wait_until(lambda: leader.is_caught_up(orders, source_cluster), "the mirror topic to have all records")

    # The other process knows its caller, and the leader executes the command.
    other.pause(orders)
    produce.write(bootstrap, orders, produce.varied(25))
    wait_until(lambda: leader.mirror(orders).lag.records == 25, "the lag to be known")
    other.run("mirror", "failover", orders, "--yes", code=1)
    monkeypatch.setenv("CLUSTERLINK_TOKEN", OPERATOR)
    other.run("mirror", "failover", orders, "--yes")
    wait_until(lambda: leader.state(orders) == "STOPPED", "the failover to be complete")

    # Another client writes to a mirror topic.
    leader.wait_until_caught_up(payments, source_cluster)
    produce.write(destination_cluster.bootstrap_servers, payments, produce.varied(1))
    wait_until(lambda: leader.state(payments) == "FAILED", "the foreign write to be noticed")
    wait_until(
        lambda: "FOREIGN_WRITE" in [one.state for one in events(other, mirror_topic=payments)],
        "the failure to be an event",
    )

    def story(engine: EngineProcess) -> list[tuple[str, str, str, str]]:
        # The watch on the former source adds its events some seconds after the failover.
        later = ("FORMER_SOURCE_HAS_RECORDS", "SET_ASIDE")
        found = [one for one in lines(engine, "--mirror-topic", orders) if one["state"] not in later]
        return [(event["kind"], event["caller"], event["method"], event["state"]) for event in found]

    expected = [
        ("COMMAND", 'the token "terraform"', "CreateLink", "ACTIVE"),
        ("COMMAND", 'the token "terraform"', "CreateMirrorTopic", "ACTIVE"),
        ("COMMAND", 'the token "oncall"', "ChangeMirrorTopics", "PAUSED"),
        ("COMMAND", 'the token "guest"', "ChangeMirrorTopics", "PERMISSION_DENIED"),
        ("COMMAND", 'the token "oncall"', "ChangeMirrorTopics", "PENDING_STOPPED"),
        ("DATA_LOSS", "", "", "STOPPED"),
    ]
    assert story(other) == expected
    assert 'There is no link "rd". The links are: dr.' in other.run("events", "--link", "rd", code=1).stderr
    (last,) = [one for one in lines(other, "--mirror-topic", orders, "--limit", "3") if one["state"] == "STOPPED"]
    assert last["records_lost"] == 25
    assert "25 records of 1 partition are missing" in last["message"]

    leader.kill()
    wait_until(lambda: story(other) == expected, "the next leader to know the events")
    wait_until(lambda: "LEADING" in [event.state for event in events(other)], "the new leader to say so")


@pytest.mark.nightly
@pytest.mark.empty_topics  # Without DESCRIBE on the cluster, seeding takes a minute.
def test_without_permission_for_the_topic_events_stay_in_memory_until_it_is_granted(
    secured_clusters: tuple[KafkaCluster, KafkaCluster],
    start_cluster: Callable[..., KafkaCluster],
    start_engine: StartEngine,
    topic_name: str,
) -> None:
    """The source fails meanwhile, which is one event although several mirror topics get no records."""
    _, local = secured_clusters
    source, state_topic, mirrors = start_cluster(), f"_state-{topic_name}", [f"{topic_name}-{n}" for n in range(3)]
    for name in mirrors:
        topics.create(source.bootstrap_servers, name)
    granted = rights.local(topic_name, state_topic)
    for_events = [right for right in granted if right[1] == f"{state_topic}-events"]
    rights.grant(local.bootstrap_servers, "alice", [right for right in granted if right not in for_events])
    engine = start_engine(
        local.sasl_bootstrap_servers, state_topic=state_topic, settings=ways.plain_text("alice", "s").settings()
    )
    engine.create_link("dr", source.bootstrap_servers)
    for name in mirrors:
        engine.create_mirror("dr", name)

    def warnings() -> list[str]:
        with engine.api() as api:
            return [*api.engine.GetEngine(v1.GetEngineRequest(), timeout=30).warnings]

    wait_until(lambda: "TOPIC_AUTHORIZATION_FAILED" in " ".join(warnings()), "the engine to say what is missing")
    source.nodes[0].kill()
    wait_until(lambda: "UNAVAILABLE" in [event.state for event in events(engine)], "the failure to be an event")
    in_memory = events(engine)
    # The config sync reports its own error, whenever one of its runs meets the dead source.
    others = [event for event in in_memory if not event.message.startswith("TopicConfigsSync: ")]
    assert [event.method for event in others] == ["", "CreateLink", *["CreateMirrorTopic"] * 3, ""]
    assert others[-1].state == "UNAVAILABLE"
    assert "3 mirror topics of the link" in others[-1].message
    assert engine.log().count("events cannot be stored") == 1

    rights.grant(local.bootstrap_servers, "alice", for_events)
    wait_until(lambda: not warnings() and events(engine)[: len(in_memory)] == in_memory, "the events to be stored")
    settings = topics.settings(local.bootstrap_servers, f"{state_topic}-events")
    assert (settings["cleanup.policy"], settings["retention.ms"]) == ("delete", "7776000000")


def test_what_a_command_destroys_is_in_the_history_with_its_offsets(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = cutover.linked(source_cluster, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    offsets = f"It has the offsets {aging.LOG_START} to {cutover.RECORDS - 1} in partition 0."
    engine.run("mirror", "update", topic_name, "--retention", "20000d", "--yes")
    engine.run("mirror", "failover", topic_name, "--yes")
    cutover.add_records(source_cluster, topic_name, 7)
    engine.crash_at("delete_topic:1:after")
    with suppress(grpc.RpcError):
        engine.restore(topic_name, discard=True)
    engine.wait()
    engine.start()
    cutover.wait_for_state(engine, [topic_name], "ACTIVE")
    engine.run("mirror", "delete", topic_name, "--delete-topic", "--yes")
    events = cutover.as_json(engine, "events")
    shortened, restored, deleted = (one for one in events if one["state"] in ("RETENTION_SHORTENED", "DELETING_TOPIC"))
    assert offsets in shortened["message"]
    assert f"to {cutover.RECORDS + 6} in partition 0 (discarded from {cutover.RECORDS} on)" in restored["message"]
    assert (restored["kind"], restored["records_lost"]) == ("DATA_LOSS", 7)
    # It has kept its own retention.
    only_copy = "and may have records that no other topic has"
    assert deleted["message"] == f"The topic on the remote cluster is being deleted, {only_copy}. {offsets}"
    assert deleted["kind"] == "DATA_LOSS"
