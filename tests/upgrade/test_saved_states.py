"""An engine goes on with the states of `states/`, on clusters that get the saved topics again."""

import json
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.cimpl import NewTopic

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.model.migrations import STATE_FORMAT
from clusterlink_engine.state import records
from clusterlink_proto import v1
from tests.support import cutover, groups, produce, reading, set_aside, topics
from tests.support.clusters import DESTINATION, SOURCE
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until
from tests.switchover import disaster
from tests.switchover.conftest import new_drill  # noqa: F401 - a fixture
from tests.switchover.drill import ROUTE, Drill
from tests.switchover.gateway import GatewayProcess
from tests.upgrade import saved

_PREFIX = "upgraded-"
_SECONDS = 60.0

# The recorded topics had no settings against a destination's defaults, because theirs were Kafka's.
_KEEPING = replace(DESTINATION, settings={})

# Where each mirror topic ends without any command. Those that were being deleted or detached are forgotten.
_HERE = ("creating", "created", "seeding", "seeded", "active", "clearing", "cleared", "releasing")
_AWAY = ("reversing", "turning", "reversed")
_RESTORED = ("restore-clearing", "restore-creating", "restoring", "restored")
_STOPPED = ("promoting", "sealing", "failing-over", "promoted", "failed-over")
_ENDS = {
    **dict.fromkeys([*_HERE, *_AWAY, *_RESTORED], "ACTIVE"),
    **dict.fromkeys(_STOPPED, "STOPPED"),
    "paused": "PAUSED",
    "reversed-paused": "PAUSED",
    "failed": "FAILED",
}


def _repeat(
    cluster: KafkaCluster, recorded: Mapping[str, Any], written_at: int = 1_700_000_000_000, *, is_aged: bool = False
) -> dict[str, str]:
    """Create the topics of a recorded cluster again; return their new ids, and the cluster's, by the recorded ones."""
    here, known = cluster.bootstrap_servers, recorded["topics"]
    client = topics.admin(here)
    for future in client.create_topics(
        [NewTopic(name, len(topic["ends"]), 1, config=topic.get("config", {})) for name, topic in known.items()]
    ).values():
        future.result(_SECONDS)
    for name in known if is_aged else ():
        cluster.age_topic(name, is_empty=True)  # The state remembers the leader epochs of the source.
    producer = Producer({"bootstrap.servers": here, "log_level": 0})
    for name, topic in known.items():
        for index, end in enumerate(topic["ends"]):
            for offset in range(end):
                producer.produce(name, b"%d" % offset, b"key", partition=index, timestamp=written_at + offset)
    assert producer.flush(_SECONDS) == 0
    for name, topic in known.items():
        if any(topic["starts"]):
            topics.delete_records(here, name, dict(enumerate(topic["starts"])))
    now = {recorded["cluster_id"]: cluster.cluster_id, recorded["servers"]: here}
    return now | {topic["id"]: saved.topic_id(cluster, name) for name, topic in known.items() if topic["id"]}


def _store(
    cluster: KafkaCluster, topic: str, policy: str, values: Iterable[tuple[str | None, Any]], now: Mapping[str, str]
) -> None:
    """Create a topic of the engine again, with today's ids and addresses in place of the recorded ones."""
    topics.create(cluster.bootstrap_servers, topic, config={"cleanup.policy": policy})
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    for key, value in values:
        text = json.dumps(value)
        for before, after in now.items():
            text = text.replace(before, after)
        producer.produce(topic, text, key)
    assert producer.flush(_SECONDS) == 0


def _states(engine: EngineProcess) -> dict[str, str]:
    response = engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(), timeout=_SECONDS)
    return {
        mirror.name.removeprefix(_PREFIX): v1.MirrorTopicState.Name(mirror.state).removeprefix("MIRROR_TOPIC_STATE_")
        for mirror in response.mirror_topics
    }


@pytest.mark.change
def test_every_mirror_topic_of_format_6_ends_where_it_should(
    start_cluster: Callable[..., KafkaCluster], start_engine: Callable[..., EngineProcess]
) -> None:
    # Else a mirror that begins above 0 is SEEDING for a minute.
    settings = {"log.flush.start.offset.checkpoint.interval.ms": 1000}
    recorded = saved.load("format_6")
    user = recorded["records"]["link/secured"]["value"]["remote"]["sasl"]["username"]
    source, destination = (
        start_cluster(users={user: "s"}, settings=settings, past=past) for past in (SOURCE, _KEEPING)
    )
    now = _repeat(source, recorded["source"]) | _repeat(destination, recorded["destination"])
    now[recorded["source"]["sasl_servers"]] = source.sasl_bootstrap_servers
    here = destination.bootstrap_servers
    _store(destination, "_state", "compact", recorded["records"].items(), now)

    engine = start_engine(here, state_topic="_state")
    wait_until(lambda: _states(engine) == _ENDS, "each mirror topic to be in its last state")
    for names, original, copy in ((_HERE, source, destination), ((*_AWAY, *_RESTORED), destination, source)):
        for name in names:
            assert_becomes_equal(original, copy, _PREFIX + name, raw=False)
    for name in _RESTORED[:-1]:
        group = f"group-{_PREFIX}{name}"
        assert groups.committed(source.bootstrap_servers, group, _PREFIX + name, 2) == {0: 12, 1: 7}
    exists = {name for name in ("deleting", "deleted", "detaching", "detached") if topics.exists(here, _PREFIX + name)}
    assert exists == {"detaching", "detached"}
    # The password of this link was encrypted by the earlier version.
    secured: v1.Link = engine.links.GetLink(v1.GetLinkRequest(name="secured"), timeout=_SECONDS)
    assert secured.state == v1.LINK_STATE_ACTIVE


def _continue(recorded, start_cluster, new_drill) -> Drill:  # noqa: F811
    """Start today's engine on recorded clusters with a route."""
    route = recorded["records"]["route/apps"]["value"]
    source, destination = start_cluster(), start_cluster(past=_KEEPING)
    written_at = int(time.time() - _SECONDS) * 1000  # One mirror topic has a retention of its own.
    now = _repeat(source, recorded["source"], written_at) | _repeat(destination, recorded["destination"], written_at)
    port = ports.free_ports(4).start  # For the bootstrap, the recorded broker id, and those of both clusters.
    gateway = now[route["advertise"]] = f"127.0.0.1:{port}"
    now[json.dumps(route["broker_ports"])] = json.dumps(dict.fromkeys(route["broker_ports"], port + 1))
    _store(destination, "_state", "compact", recorded["records"].items(), now)
    _store(destination, "_state-events", "delete", ((None, event) for event in recorded["events"]), now)

    drill = new_drill(source, destination, state_topic="_state")
    drill.bootstrap = gateway
    return drill


@pytest.mark.nightly
def test_the_route_of_format_10_is_served_and_switches_over(
    start_cluster: Callable[..., KafkaCluster],
    new_drill: Callable[..., Drill],  # noqa: F811 - a fixture
) -> None:
    recorded, topic = saved.load("format_10"), "kept-orders"
    route = recorded["records"]["route/apps"]["value"]
    drill = _continue(recorded, start_cluster, new_drill)
    source, gateway = drill.clusters["remote"], drill.bootstrap
    engine = drill.engine
    copied = ("kept-plain", "kept-renamed", "kept-archive-of.kept-retained")
    states = dict.fromkeys([*copied, *route["topics"]], "ACTIVE") | {"kept-promoted": "STOPPED"}
    wait_until(lambda: _states(engine) == states, "the mirror topics to continue")
    for name in copied:
        engine.wait_until_caught_up(name, source)
    with engine.api() as api:
        history = api.engine.ListEvents(v1.ListEventsRequest(), timeout=_SECONDS).events
    assert {event["message"] for event in recorded["events"]} <= {event.message for event in history}

    drill.gateways.append(GatewayProcess(ROUTE, "gateway-0", gateway, engine, drill.directory))
    drill.gateways[0].start()
    producer = Producer({"bootstrap.servers": gateway, "enable.idempotence": True, "log_level": 0})
    for generation, side in enumerate(("local", "remote"), route["generation"]):
        if side == "remote":
            drill.command(side)
        found = drill.route()
        assert (found["active"], found["phase"], found["generation"]) == (side.upper(), "READY", generation)
        assert producer.list_topics(timeout=_SECONDS).cluster_id == source.cluster_id
        producer.produce(topic, side, partition=0)
        assert producer.flush(_SECONDS) == 0
        drill.assert_sides_are_equal(topic)
    values = [value for *_, value in drill.records("remote", [topic])]
    assert [value for value in values if not value.isdigit()] == ["local", "remote"]
    assert len(values) == sum(recorded["destination"]["topics"][topic]["ends"]) + 2
    assert not cutover.logged_errors(engine)


@pytest.mark.change
def test_format_12_keeps_its_protection_and_its_retention_and_ends_its_failback(start_cluster, new_drill):  # noqa: F811
    drill = _continue(saved.load("format_12"), start_cluster, new_drill)
    engine, source, destination = drill.engine, drill.clusters["remote"], drill.clusters["local"]
    states = dict.fromkeys(("orders", "retained", "restored"), "ACTIVE") | {"failed-over": "STOPPED"}
    wait_until(lambda: _states(engine) == states, "the mirror topics to continue")

    drill.gateways.append(GatewayProcess(ROUTE, "gateway-0", drill.bootstrap, engine, drill.directory))
    drill.gateways[0].start()
    disaster.wait_until_in_sync(drill)
    produce.write(drill.bootstrap, "orders", produce.random_bytes(1, size=100))
    assert topics.log_ends(destination.bootstrap_servers, "orders") == {0: 21}

    topics.alter(destination.bootstrap_servers, "retained", {"delete.retention.ms": "777777"})
    kept = partial(topics.settings, source.bootstrap_servers, "retained")
    wait_until(lambda: kept()["delete.retention.ms"] == "777777", "a sync of the settings")
    assert kept()["retention.ms"] == str(30 * 86_400_000)

    # The former source has a record after the failover's offset, but `_repeat` has written the same one to both logs.
    assert "(failed-over) continues where it is" in engine.run("failback", "back", "--dry-run", "--verbose").stdout
    engine.run("failback", "back", "--yes")
    for name in ("restored", "failed-over"):
        assert engine.mirror(name).direction == v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
        cutover.add_records(source, name, 1)
        assert_becomes_equal(source, destination, name, raw=False)
        assert len(reading.visible(source.bootstrap_servers, name)) == 26
    assert not cutover.logged_errors(engine)


def _start_on(recorded, start_cluster, start_engine):
    source, destination = start_cluster(), start_cluster(past=_KEEPING)
    written_at = int(time.time() - _SECONDS) * 1000
    now = _repeat(source, recorded["source"], written_at, is_aged=True)
    now |= _repeat(destination, recorded["destination"], written_at)
    if recorded["set_aside"]:
        now |= _repeat_sets(destination, recorded, now)
    _store(destination, "_state", "compact", recorded["records"].items(), now)
    return start_engine(destination.bootstrap_servers, state_topic="_state"), source, destination


def _repeat_sets(cluster, recorded, now):
    """Create the set-aside topic again, and return its new id by the saved one."""
    name = "_state-set-aside"
    topics.create(cluster.bootstrap_servers, name)
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    for record in recorded["set_aside"]:
        headers = [(header, now.get(text, text)) for header, text in record["headers"]]
        producer.produce(name, record["value"], record["key"], headers=headers)
    assert producer.flush(_SECONDS) == 0
    kept_in = {record["value"]["kept_in"] for key, record in recorded["records"].items() if key.startswith("set/")}
    return dict.fromkeys(kept_in, saved.topic_id(cluster, name))


@pytest.mark.change
@pytest.mark.parametrize("announced", [{}, {"max.message.bytes": "777777"}], ids=["no block", "half a block"])
def test_format_13_sets_aside_a_diverged_range_and_a_topic_that_it_was_about_to_delete(
    start_cluster, start_engine, announced
):
    recorded = saved.load("format_13_deletion")
    recorded["records"]["mirror/cleared"]["value"]["own_block"] = announced  # Format 14 has blocked with one setting.
    recorded["source"]["topics"]["kept"]["ends"] = [23]  # Only the engine can write the records that it has copied.
    engine, source, destination = _start_on(recorded, start_cluster, start_engine)
    cutover.wait_for_state(engine, ["cleared"], "ACTIVE")

    def offsets_set_aside(name):
        found = set_aside.with_places(destination, set_aside.topic_of(engine))
        return [each.offset for place, each in found if (place["topic"], place["cluster"]) == (name, source.cluster_id)]

    assert offsets_set_aside("cleared") == [20, 21, 22]
    history = [
        json.loads(each.value) for each in set_aside.in_topic(destination, "_state") if each.key == b"mirror/cleared"
    ]
    blocks = [each["value"]["replacement"]["own_block"] for each in history if each["version"] == STATE_FORMAT]
    assert {"max.message.bytes": "", "compression.type": "", **announced} in blocks
    wait_until(lambda: offsets_set_aside("kept") == [20, 21, 22], "the diverged range to be set aside")
    assert_becomes_equal(destination, source, "cleared", raw=False)
    assert not cutover.logged_errors(engine)


@pytest.mark.change
def test_format_14_replays_its_set(start_cluster, start_engine):
    engine, source, destination = _start_on(saved.load("format_14_set"), start_cluster, start_engine)
    engine.wait_until_caught_up("orders", source)
    engine.run("replay", "link", "--topic", "orders", "--yes")
    replayed = [(each.offset, each.value) for each in set_aside.replayed(source, "orders")]
    assert replayed == [(20, b"lost 0"), (21, b"lost 1"), (22, b"lost 2")]
    assert_becomes_equal(source, destination, "orders", raw=False)
    assert not cutover.logged_errors(engine)


@pytest.mark.change
def test_a_leader_that_dies_during_the_migration_leaves_the_rest_to_the_next(
    destination_cluster, log_directory, topic_name, request
):
    known = {
        "source_topic": "t",
        "source_topic_id": "1",
        "topic_id": "2",
        "remote_cluster_id": "c",
        "producer_ids": [7],
    }
    old = {
        f"detached/t{number}": {"version": 9, "value": {**known, "name": f"t{number}", "log_ends": {"0": number}}}
        for number in range(2500)
    }
    _store(destination_cluster, topic_name, "compact", old.items(), {})
    engine = EngineProcess(destination_cluster.bootstrap_servers, log_directory, state_topic=topic_name)
    request.addfinalizer(engine.close)

    def formats():
        stored = saved.records_of(destination_cluster, topic_name)
        for key, record in old.items():
            assert records.decode(key, json.dumps(stored[key]).encode()) == records.decode(
                key, json.dumps(record).encode()
            )
        return Counter(stored[key]["version"] for key in old)

    with suppress(RuntimeError):  # It may die before its API responds.
        engine.crash_at("commit:3")
    assert engine.wait() == -signal.SIGKILL
    assert formats() == {STATE_FORMAT: 1000, 9: 1500}
    engine.start()
    assert formats() == {STATE_FORMAT: 2500}
    assert "migrated 1,500 records" in engine.log()
