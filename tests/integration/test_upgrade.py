"""An engine goes on with the state that an earlier version left behind.

`state_version_6.json` is the state topic of the engine of commit f1aec15, the last one that wrote version 6. That engine had a
mirror topic for each phase that it could leave behind. It was started with some functions replaced: for the mirror topic in
question they waited for ever, before or after the work of the original (creating or deleting the topic, blocking producers,
giving groups their offsets back). When all were where they should be, the process was killed. The file has these parts:

* `records`: the last value of each key of the state topic. Names of machines and processes are made up.
* `source`, `destination`: the addresses and ids of the two clusters, and their topics with id, log starts and log ends. Mirrors
  that are still copied are empty here, because only the engine can write what it takes for its own.
"""

import json
from base64 import urlsafe_b64decode
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from confluent_kafka import Producer, TopicCollection
from confluent_kafka.cimpl import NewTopic

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import groups, topics
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until

_RECORDED = Path(__file__).with_name("state_version_6.json")
_PREFIX = "upgraded-"
_SECONDS = 60.0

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


def _repeat(cluster: KafkaCluster, recorded: Mapping[str, Any]) -> dict[str, str]:
    """Create the topics of a recorded cluster again; return their new ids, and the cluster's, by the recorded ones."""
    here, known = cluster.bootstrap_servers, recorded["topics"]
    client = topics.admin(here)
    for future in client.create_topics(
        [NewTopic(name, len(topic["ends"]), 1) for name, topic in known.items()]
    ).values():
        future.result(_SECONDS)
    producer = Producer({"bootstrap.servers": here, "log_level": 0})
    for name, topic in known.items():
        for index, end in enumerate(topic["ends"]):
            for offset in range(end):
                producer.produce(name, b"%d" % offset, b"key", partition=index, timestamp=1_700_000_000_000 + offset)
    assert producer.flush(_SECONDS) == 0
    for name, topic in known.items():
        if any(topic["starts"]):
            topics.delete_records(here, name, dict(enumerate(topic["starts"])))
    now = {recorded["cluster_id"]: cluster.cluster_id, recorded["servers"]: here}
    for name, future in client.describe_topics(TopicCollection(list(known))).items():
        if known[name]["id"]:
            now[known[name]["id"]] = urlsafe_b64decode(f"{future.result(_SECONDS).topic_id}==").hex()
    return now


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
    source, destination = (start_cluster(users={user: "s"}, settings=settings) for _ in range(2))
    now = _repeat(source, recorded["source"]) | _repeat(destination, recorded["destination"])
    now[recorded["source"]["sasl_servers"]] = source.sasl_bootstrap_servers
    here = destination.bootstrap_servers
    topics.create(here, "_state", config={"cleanup.policy": "compact"})
    producer = Producer({"bootstrap.servers": here, "log_level": 0})
    for key, record in recorded["records"].items():
        text = json.dumps(record)
        for before, after in now.items():
            text = text.replace(before, after)
        producer.produce("_state", text, key)
    assert producer.flush(_SECONDS) == 0

    engine = start_engine(here, state_topic="_state")
    wait_until(lambda: _states(engine) == _ENDS, _SECONDS, "each mirror topic to be in its last state")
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
