"""An engine goes on with the state that an earlier version left behind.

`state_version_6.json` is the state topic of the engine of commit f1aec15, the last one that wrote version 6. That engine had a
mirror topic for each phase that it could leave behind. It was started with some functions replaced: for the mirror topic in
question they waited for ever, before or after the work of the original (creating or deleting the topic, blocking producers,
giving groups their offsets back). When all were where they should be, the process was killed. The file has these parts:

* `records`: the last value of each key of the state topic. Names of machines and processes are made up.
* `source`, `destination`: the addresses and ids of the two clusters, and their topics with id, log starts and log ends. Mirrors
  that are still copied are empty here, because only the engine can write what it takes for its own.

`state_version_10.json` was written by the engine of commit bfc934bc. Its route has moved running producers (idempotent and
transactional) and consumer groups (classic, static and KIP-848) to the local cluster. Then the engine was stopped. Reversed
mirrors end where they were reversed, and topics also have their settings. The file has two more parts:

* `earlier`: a value of the route and of one of its mirror topics for each phase that they went through.
* `events`: the events topic, in version 1.

`state_version_12.json` was written by the engine of commit 709aa223, and has the same parts except `earlier`. The link `dr`
has a synchronous route that is in sync. On `archive`, a former source keeps its retention. `back` is in the middle of a
failback: one former source is a mirror again, and the other one still has a record to discard.

`state_version_13.json` has the records and events of the engine of commit d2a9bcc9, with a diverged range and a failback that
waits. `tests/faults/test_rolling_upgrade.py` lets that engine write the same state again, and goes on with it.

`state_version_14.json` has the records and events of two engines of commit 7bcb20bb, by site. A group has moved from the
east to the west. The west also has an inbound link, whose failback has set three records aside that wait for
their replay. `tests/faults/test_rolling_upgrade.py` writes and continues this state too.
"""

import json
import time
from base64 import urlsafe_b64decode
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer, TopicCollection
from confluent_kafka.cimpl import NewTopic

from clusterlink_engine.devkit import ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.model import events
from clusterlink_engine.state import records
from clusterlink_proto import v1
from tests.support import cutover, groups, produce, reading, topics
from tests.support.clusters import DESTINATION, SOURCE
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until
from tests.switchover import disaster
from tests.switchover.conftest import new_drill  # noqa: F401 - a fixture
from tests.switchover.drill import ROUTE, Drill
from tests.switchover.gateway import GatewayProcess

_RECORDED = Path(__file__).with_name("state_version_6.json")
_WITH_ROUTE = Path(__file__).with_name("state_version_10.json")
_IN_FAILBACK = Path(__file__).with_name("state_version_12.json")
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


def _repeat(cluster: KafkaCluster, recorded: Mapping[str, Any], written_at: int = 1_700_000_000_000) -> dict[str, str]:
    """Create the topics of a recorded cluster again; return their new ids, and the cluster's, by the recorded ones."""
    here, known = cluster.bootstrap_servers, recorded["topics"]
    client = topics.admin(here)
    for future in client.create_topics(
        [NewTopic(name, len(topic["ends"]), 1, config=topic.get("config", {})) for name, topic in known.items()]
    ).values():
        future.result(_SECONDS)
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
    for name, future in client.describe_topics(TopicCollection(list(known))).items():
        if known[name]["id"]:
            now[known[name]["id"]] = urlsafe_b64decode(f"{future.result(_SECONDS).topic_id}==").hex()
    return now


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


def test_every_mirror_topic_of_version_6_ends_where_it_should(
    start_cluster: Callable[..., KafkaCluster], start_engine: Callable[..., EngineProcess]
) -> None:
    # Else a mirror that begins above 0 is SEEDING for a minute.
    settings = {"log.flush.start.offset.checkpoint.interval.ms": 1000}
    recorded = json.loads(_RECORDED.read_text())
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


def _leaves(value: Any, path: str = "") -> set[str]:
    """Return each plain value of a JSON document with its path."""
    if isinstance(value, dict | list):
        entries = value.items() if isinstance(value, dict) else enumerate(value)
        return {path}.union(*(_leaves(entry, f"{path}/{name}") for name, entry in entries))
    return {f"{path} = {value!r}"}


def test_every_record_and_event_of_version_10_is_read_whole() -> None:
    recorded = json.loads(_WITH_ROUTE.read_text())
    route = recorded["records"]["route/apps"]
    assert route["version"] == 10
    assert all((route["value"]["handovers"], *route["value"]["tables"].values()))
    _assert_read_whole(recorded)


def test_every_record_and_event_of_version_12_is_read_whole() -> None:
    recorded = json.loads(_IN_FAILBACK.read_text())
    assert recorded["records"]["route/apps"]["version"] == 12
    _assert_read_whole(recorded)


def test_every_record_and_event_of_version_13_is_read_whole() -> None:
    recorded = json.loads(Path(__file__).with_name("state_version_13.json").read_text())
    kinds = {key.partition("/")[0] for key, record in recorded["records"].items() if record["version"] == 13}
    assert kinds >= {"mirror", "operation"}
    assert recorded["records"]["mirror/orders"]["value"]["diverged"]
    _assert_read_whole(recorded)


def test_every_record_and_event_of_version_14_is_read_whole() -> None:
    sites = json.loads(Path(__file__).with_name("state_version_14.json").read_text())
    for site, other_site in (("east", "west"), ("west", "east")):
        stored = sites[site]["records"]
        assert stored["link/sites"]["version"] == 14
        (moving,) = stored["link/sites"]["value"]["consumer_offset_sync"]["group_filters"]
        assert moving["remote_prefix"] == f"{site}."
        assert stored[f"group/{other_site}.clicks/clicks"]["value"]["written"]
        _assert_read_whole(sites[site])

    west = sites["west"]["records"]
    assert west["link/link"]["value"]["connection_mode"] == "INBOUND"
    (key,) = (key for key in west if key.startswith("set/"))
    record_set = records.decode(key, json.dumps(west[key]).encode())
    assert record_set.to_replay == {0: ((20, 23),)}


def _assert_read_whole(recorded: Mapping[str, Any]) -> None:
    """Allow that a later version adds fields when it writes them again, but not that it drops or changes any."""
    for key, record in (*recorded["records"].items(), *recorded.get("earlier", ())):
        again = json.loads(records.encode(key, records.decode(key, json.dumps(record).encode())))
        assert not _leaves(record["value"]) - _leaves(again["value"]), key
    for stored in recorded["events"]:
        event = events.decode(json.dumps(stored).encode())
        assert event is not None, stored
        assert not _leaves(stored) - _leaves(json.loads(events.encode(event)))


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


@pytest.mark.slow
def test_the_route_of_version_10_is_served_and_switches_over(
    start_cluster: Callable[..., KafkaCluster],
    new_drill: Callable[..., Drill],  # noqa: F811 - a fixture
) -> None:
    recorded, topic = json.loads(_WITH_ROUTE.read_text()), "kept-orders"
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


def test_version_12_keeps_its_protection_and_its_retention_and_ends_its_failback(start_cluster, new_drill):  # noqa: F811
    drill = _continue(json.loads(_IN_FAILBACK.read_text()), start_cluster, new_drill)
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
