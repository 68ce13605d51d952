"""`clusterlink failover` and `clusterlink failback` for applications without a gateway, with what `status` says meanwhile."""

import json

import pytest
from confluent_kafka import Consumer

from clusterlink_proto import v1
from tests.support import reading, topics
from tests.support.cutover import add_records, wait_for_state
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


def _mirrored(engine, source, names, *options):
    engine.run("link", "create", "dr", "--remote-bootstrap-server", source.bootstrap_servers, *options)
    for name in names:
        topics.create(source.bootstrap_servers, name, is_empty=True)
        add_records(source, name, 20)
        engine.run("mirror", "create", name, "--link", "dr")
    for name in names:
        engine.wait_until_caught_up(name, source)


def _status(engine, text, code):
    return wait_until(
        lambda: (shown := engine.run("status", "--verbose", code=code).stdout) and text in shown and shown, text
    )


def _directions(engine):
    found = json.loads(engine.run("mirror", "list", "-o", "json").stdout)["mirror_topics"]
    return [(each["state"], each["direction"]) for each in found]


def test_a_disaster_takes_two_commands(source_cluster, destination_cluster, start_engine, topic_name, tmp_path):
    engine, names = start_engine(), [f"{topic_name}-{suffix}" for suffix in "ab"]
    _mirrored(engine, source_cluster, names)
    assert "nothing to fail back" in engine.run("failback", "dr", "--verbose").stdout
    assert "Mirroring ends for 2 mirror topics" in engine.run("failover", "dr", "--dry-run", "--verbose").stdout
    assert "add --yes" in engine.run("failover", "dr", "--verbose", code=2).stderr
    assert _directions(engine) == [("ACTIVE", "REMOTE_TO_LOCAL")] * 2

    result = engine.run("failover", "dr", "--yes", "--verbose").stdout
    assert "clusterlink failback dr\n" in result
    assert engine.run("failover", "dr", "--verbose").stdout == result
    engine.run("link", "pause", "dr")
    shown = _status(engine, "Link dr protects nothing", 0)
    assert "Everything is healthy" not in shown
    assert "FAILED_OVER  link dr" in shown

    for name in names:
        add_records(source_cluster, name, 3)
        add_records(destination_cluster, name, 5)
    wait_until(lambda: [each.code for each in engine.status().problems] == ["RECORDS_WAITING"], "the sets")
    shown = _status(engine, "Set aside: 6 records of", 1)
    assert shown.startswith("1 problem,")
    assert "clusterlink replay dr" in shown
    assert "Runbook: docs/operations/runbooks/former-source-has-records.md" in shown
    assert "6 records that only the remote cluster has" in engine.run("failback", "dr", "--dry-run", "--verbose").stdout

    consumer = Consumer(
        {
            "bootstrap.servers": destination_cluster.bootstrap_servers,
            "group.id": topic_name,
            "auto.offset.reset": "earliest",
        }
    )
    try:
        consumer.subscribe(names[:1])
        wait_until(lambda: consumer.poll(0.2), "the consumer to work")
        stopped = engine.run("failback", "dr", "--yes", "--verbose", code=3).stdout
    finally:
        consumer.close()
    assert f'the consumers of the group "{topic_name}"' in stopped
    engine.run("set-aside", "save", "dr", str(tmp_path / "saved"))
    assert [len(path.read_text().splitlines()) for path in (tmp_path / "saved").iterdir()] == [3, 3]
    assert "clusterlink failback dr\n" in _status(engine, "REVERSED  link dr", 1)

    assert json.loads(engine.run("failback", "dr", "--yes", "-o", "json").stdout)["is_done"]
    assert _directions(engine) == [("ACTIVE", "REMOTE_TO_LOCAL")] * 2
    assert "Next:" not in _status(engine, "6 records are set aside.", 1)
    engine.run("set-aside", "drop", "dr", "--all", "--yes")
    _status(engine, "Everything is healthy.", 0)
    for name in names:
        add_records(source_cluster, name, 1)
        engine.wait_until_caught_up(name, source_cluster)
        assert len(reading.keys_and_values(destination_cluster.bootstrap_servers, name)) == 26


def test_a_repeated_reverse_changes_nothing(source_cluster, start_engine, topic_name):
    engine, names = start_engine(), [f"{topic_name}-{suffix}" for suffix in "ab"]
    _mirrored(engine, source_cluster, names, "--mode", "BIDIRECTIONAL")
    engine.run("mirror", "reverse-and-start", names[0])
    reverse = ("mirror", "reverse-and-start", "--link", "dr", "--all", "--yes")
    assert "to swap it back" in " ".join(engine.run(*reverse).stdout.split())
    assert _directions(engine) == [("ACTIVE", "LOCAL_TO_REMOTE")] * 2

    request = v1.ChangeMirrorTopicsRequest(action=v1.MIRROR_TOPIC_ACTION_REVERSE_AND_START, link="dr", all=True)
    assert [result.reason for result in engine.mirror_topics.ChangeMirrorTopics(request).results] == ["", ""]
    assert _directions(engine) == [("ACTIVE", "LOCAL_TO_REMOTE")] * 2
    engine.run(*reverse, "--direction", "REMOTE_TO_LOCAL")
    assert _directions(engine) == [("ACTIVE", "REMOTE_TO_LOCAL")] * 2


@pytest.mark.nightly
def test_a_failback_waits_for_its_cluster_and_survives_interruptions(
    start_cluster, destination_cluster, start_engine, topic_name
):
    source, engine = start_cluster(), start_engine()
    names = promoted, _, _ = [f"{topic_name}-{suffix}" for suffix in "abc"]
    own = f"{topic_name}-own"
    _mirrored(engine, source, names, "--mode", "BIDIRECTIONAL")
    topics.create(destination_cluster.bootstrap_servers, own)
    engine.run("mirror", "create", own, "--link", "dr", "--direction", "LOCAL_TO_REMOTE")
    wait_for_state(engine, [own], "ACTIVE")
    engine.run("mirror", "promote", promoted, "--yes")
    source.nodes[0].kill()
    engine.run("failover", "dr", "--yes")
    assert (
        "needs both clusters, so nothing was changed"
        in engine.run("failback", "dr", "--yes", "--verbose", code=1).stderr
    )

    source.nodes[0].start()
    engine.run("failback", "dr", "--yes", "--timeout", "1", code=3)
    engine.kill()
    engine.start()
    assert (
        f"Left as they are: 2 mirror topics ({promoted}, {own})"
        in engine.run("failback", "dr", "--yes", "--verbose").stdout
    )
    assert _directions(engine) == [
        ("STOPPED", "REMOTE_TO_LOCAL"),
        *[("ACTIVE", "REMOTE_TO_LOCAL")] * 2,
        ("ACTIVE", "LOCAL_TO_REMOTE"),
    ]
