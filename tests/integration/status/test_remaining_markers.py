"""Readiness names the mirror topics with markers that are not from transactions, for as long as they have them."""

import secrets

import pytest

from clusterlink_proto import v1
from tests.support import clusters, cutover, produce, reading, sources, topics
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.change, pytest.mark.empty_topics]

_SETTING = "enable.auto.offset.store=false"


def _finding(engine):
    found = engine.links.GetLinkReadiness(v1.GetLinkReadinessRequest(link="link"), timeout=30)
    return next((finding for finding in found.findings if finding.code == "VISIBLE_MARKERS"), None)


def _wait_until_named(engine, *names, meanwhile=lambda: None):
    def are_named():
        meanwhile()
        finding = _finding(engine)
        assert sorted(finding.names if finding else ()) == sorted(names), finding
        return finding is None or finding.status == v1.READINESS_STATUS_WARNING

    wait_until(are_named, f"readiness to name {names}", pause=0.5)


def _add_key(bootstrap, topic):
    produce.write(bootstrap, topic, [produce.Record(secrets.token_hex(8).encode(), b"value")])


def _add_holes(bootstrap, topic):
    """Write one key six times, and wait until the cleaner has left only the last record."""
    produce.write(bootstrap, topic, [produce.Record(b"again", b"value")] * 6)

    def is_cleaned():
        _add_key(bootstrap, topic)
        return [key for key, _ in reading.keys_and_values(bootstrap, topic)].count(b"again") == 1

    wait_until(is_cleaned, "the cleaner of the source", pause=0.3)


def _formerly_compacted(bootstrap, topic):
    topics.create(bootstrap, topic, config=sources.COMPACTED)
    _add_holes(bootstrap, topic)
    topics.alter(bootstrap, topic, {"cleanup.policy": "delete"})


@pytest.mark.nightly(but="markers")
@pytest.mark.parametrize("gap_filling", ["markers", "transactions"])
def test_markers_in_holes_are_named_until_they_are_gone(
    source_cluster, start_cluster, start_engine, topic_name, gap_filling
):
    source = source_cluster.bootstrap_servers
    destination = start_cluster(settings={"log.cleaner.backoff.ms": 3_600_000}, past=clusters.DESTINATION)
    kinds = ("plain", "transactional", "compacted", "behind", "former", "overtaken")
    plain, transactional, compacted, behind, former, overtaken = names = [f"{topic_name}-{kind}" for kind in kinds]
    for name in (plain, transactional, compacted, behind, overtaken):
        topics.create(source, name, config=sources.COMPACTED if name in (compacted, behind) else {})
        _add_key(source, name)
    sources.write_transactions(source, transactional, partitions=1, rounds=6, seed=1)
    sources.abort(source, transactional, partitions=1, records=3)
    _formerly_compacted(source, former)
    engine = start_engine(destination.bootstrap_servers, settings={"replication": {"gap_filling": gap_filling}})
    engine.create_link("link", source)
    for name in names:
        engine.create_mirror("link", name, **({"retention_ms": 86_400_000} if name == overtaken else {}))
    for name in names:
        engine.wait_until_caught_up(name, source_cluster)
    _wait_until_named(engine, former)
    assert _SETTING in _finding(engine).text

    for name in (behind, overtaken):
        engine.pause(name)
        wait_until(lambda name=name: engine.state(name) == "PAUSED", "the pause")
    _add_holes(source, behind)
    cutover.add_records(source_cluster, overtaken, 10)
    topics.delete_records(source, overtaken, {0: 6})
    for name in (behind, overtaken):
        engine.resume(name)
    _wait_until_named(engine, former, behind, overtaken)
    engine.kill()
    engine.start()
    _wait_until_named(engine, former, behind, overtaken)
    assert _SETTING in engine.run("mirror", "failover", former, "--dry-run").stderr
    assert _SETTING not in engine.run("mirror", "failover", plain, "--dry-run").stderr

    topics.delete_records(source, former, topics.log_ends(source, former))
    topics.alter_broker(destination.bootstrap_servers, destination.nodes[0].node_id, {"log.cleaner.backoff.ms": "200"})
    _wait_until_named(engine, overtaken, meanwhile=lambda: _add_key(source, behind))
    assert not cutover.logged_errors(engine)


def test_markers_are_named_after_reverses_a_drill_and_a_failback(
    source_cluster, destination_cluster, start_engine, topic_name
):
    source, engine = source_cluster.bootstrap_servers, start_engine()
    plain, skipping, former = names = [f"{topic_name}-{kind}" for kind in ("plain", "skipping", "former")]
    for name in (plain, skipping):
        topics.create(source, name)
        _add_key(source, name)
    _formerly_compacted(source, former)
    engine.create_link("link", source, mode=v1.LINK_MODE_BIDIRECTIONAL)
    for name in names:
        engine.create_mirror("link", name)
        engine.wait_until_caught_up(name, source_cluster)
    _wait_until_named(engine, former)

    engine.run("failover", "link", "--drill", "--yes")
    engine.run("failover", "link", "--undo", "--yes")
    engine.wait_until_caught_up(former, source_cluster)
    _wait_until_named(engine, former)

    engine.run("mirror", "reverse-and-start", former)
    engine.wait_until_caught_up(former, destination_cluster)
    _wait_until_named(engine)  # The topic with the markers is the source now.
    engine.run("mirror", "reverse-and-start", former, "--direction", "REMOTE_TO_LOCAL")
    engine.wait_until_caught_up(former, source_cluster)
    _wait_until_named(engine, former)

    said = engine.run("mirror", "failover", skipping, "--skip-offsets", "5", "--yes")
    assert "enable.auto.offset.store=false" in said.stdout + said.stderr
    engine.run("mirror", "failover", plain, former, "--yes")
    engine.run("failback", "link", "--yes")
    _wait_until_named(engine, former, skipping)
    assert not cutover.logged_errors(engine)


@pytest.mark.nightly
def test_a_first_copy_on_a_cluster_that_cannot_clean_is_named(source_cluster, start_cluster, start_engine, topic_name):
    source = source_cluster.bootstrap_servers
    destination = start_cluster(settings={"log.cleaner.enable": False}, past=clusters.DESTINATION)
    topics.create(source, topic_name, config=sources.COMPACTED)
    _add_holes(source, topic_name)
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert "copied again" not in engine.log()
    _wait_until_named(engine, topic_name)
