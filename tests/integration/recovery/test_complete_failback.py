"""A failback takes along the topics that were created meanwhile, also to a primary that was built again."""

import pytest

from tests.support import clusters, groups, reading, topics
from tests.support.cutover import add_records, wait_for_state
from tests.support.waiting import wait_until

_ALL = ("--link", "dr", "--all", "--yes")


def _new_topic(cluster, name, records=20):
    topics.create(cluster.bootstrap_servers, name, is_empty=True)
    add_records(cluster, name, records)


def _link(engine, primary, *options):
    engine.run(
        *("link", "create", "dr", "--remote-bootstrap-server", primary.bootstrap_servers, "--mode", "BIDIRECTIONAL"),
        *("--config", "metadata.max.age.ms=500", "--config", "consumer.offset.sync.ms=1000", *options),
    )
    return engine


def _wait_for_mirror(engine, name):
    wait_until(lambda: name in engine.run("mirror", "list").stdout, f"a mirror topic for {name}")
    wait_for_state(engine, [name], "ACTIVE")


def _is_equal(one, other, name):
    return reading.keys_and_values(one.bootstrap_servers, name) == reading.keys_and_values(
        other.bootstrap_servers, name
    )


def test_topics_that_are_created_after_a_failover_return_with_their_groups(
    source_cluster, destination_cluster, start_engine, topic_name
):
    first, unrelated, new = (f"{topic_name}-{suffix}" for suffix in ("first", "unrelated", "new"))
    _new_topic(source_cluster, first)
    _new_topic(destination_cluster, unrelated)
    filters = ("--include-topics", f"{topic_name}-*", "--include-groups", f"{topic_name}*")
    engine = _link(
        start_engine(), source_cluster, *filters, "--config", "mirror.start.offset.spec=2001-01-01T00:00:00Z"
    )
    _wait_for_mirror(engine, first)
    engine.run("mirror", "failover", *_ALL)
    _new_topic(destination_cluster, new)
    groups.commit(destination_cluster.bootstrap_servers, topic_name, new, {0: 7})

    engine.run("mirror", "truncate-and-restore", *_ALL)
    _wait_for_mirror(engine, new)
    preview = engine.run("mirror", "reverse-and-start", *_ALL, "--dry-run", "--direction", "REMOTE_TO_LOCAL").stderr
    assert f"stay behind: {unrelated}." in preview
    assert f"clusterlink mirror create {unrelated} --link dr --direction LOCAL_TO_REMOTE" in preview
    assert not topics.exists(source_cluster.bootstrap_servers, unrelated)

    engine.run("mirror", "create", unrelated, "--link", "dr", "--direction", "LOCAL_TO_REMOTE")
    wait_for_state(engine, [unrelated], "ACTIVE")
    engine.run("mirror", "reverse-and-start", *_ALL, "--direction", "REMOTE_TO_LOCAL")
    assert all(_is_equal(source_cluster, destination_cluster, name) for name in (first, unrelated, new))
    assert groups.committed(source_cluster.bootstrap_servers, topic_name, new, 1) == {0: 7}


@pytest.mark.nightly
def test_local_topics_are_copied_only_while_the_local_cluster_is_active(
    source_cluster, destination_cluster, start_engine, topic_name
):
    a, b, early, active, late, again = (f"{topic_name}-{suffix}" for suffix in ("a", "b", "1", "2", "3", "4"))
    for name in (a, b):
        _new_topic(source_cluster, name)
    engine = _link(start_engine(), source_cluster, "--include-topics", f"{topic_name}-*")
    for name in (a, b):
        _wait_for_mirror(engine, name)
    engine.run("mirror", "reverse-and-start", a)
    _new_topic(destination_cluster, early)
    engine.run("mirror", "reverse-and-start", b)
    engine.kill()
    _new_topic(destination_cluster, active)
    engine.start()
    _wait_for_mirror(engine, active)

    engine.run("mirror", "reverse-and-start", *_ALL, "--direction", "REMOTE_TO_LOCAL")
    _new_topic(destination_cluster, late)
    engine.run("mirror", "reverse-and-start", *_ALL)
    _new_topic(destination_cluster, again)
    _wait_for_mirror(engine, again)
    assert not any(topics.exists(source_cluster.bootstrap_servers, name) for name in (early, late))


@pytest.mark.nightly
def test_topics_of_other_links_and_of_an_earlier_failover_are_not_copied(
    source_cluster, destination_cluster, start_engine, topic_name
):
    first, second, of_other, between, new = (f"{topic_name}-{suffix}" for suffix in ("a", "b", "1", "2", "3"))
    for name in (first, f"other-{topic_name}"):
        _new_topic(source_cluster, name)
    engine = _link(start_engine(), source_cluster, "--include-topics", f"{topic_name}-*")
    _wait_for_mirror(engine, first)
    engine.run("mirror", "failover", *_ALL)
    engine.run("mirror", "delete", first, "--yes")
    _new_topic(source_cluster, second)
    _wait_for_mirror(engine, second)
    _new_topic(destination_cluster, between)
    engine.create_link("other", source_cluster.bootstrap_servers)
    engine.run("mirror", "create", of_other, "--link", "other", "--source-topic", f"other-{topic_name}")

    engine.run("mirror", "reverse-and-start", *_ALL)
    engine.run("mirror", "failover", of_other, "--yes")
    engine.run("link", "delete", "other")
    _new_topic(destination_cluster, new)
    _wait_for_mirror(engine, new)
    assert not any(topics.exists(source_cluster.bootstrap_servers, name) for name in (of_other, between))


@pytest.mark.nightly
def test_filters_that_are_newer_than_the_reverse_copy_only_newer_topics(
    source_cluster, destination_cluster, start_engine, topic_name
):
    """Nothing is stored about the older topics, as after an upgrade."""
    first, older, newer = (f"{topic_name}-{suffix}" for suffix in ("first", "older", "newer"))
    _new_topic(source_cluster, first)
    engine = _link(start_engine(), source_cluster)
    engine.run("mirror", "create", first, "--link", "dr")
    engine.run("mirror", "reverse-and-start", first)
    _new_topic(destination_cluster, older)
    assert (
        "stay behind"
        in engine.run("mirror", "reverse-and-start", *_ALL, "--dry-run", "--direction", "REMOTE_TO_LOCAL").stderr
    )
    engine.run("link", "update", "dr", "--include-topics", f"{topic_name}-*")
    wait_until(lambda: "older topics" in engine.log(), "the older topics to be stored")
    _new_topic(destination_cluster, newer)
    _wait_for_mirror(engine, newer)
    assert not topics.exists(source_cluster.bootstrap_servers, older)


@pytest.mark.nightly
def test_a_primary_that_was_built_again_is_failed_back_to(start_cluster, destination_cluster, start_engine, topic_name):
    lost = start_cluster(past=clusters.DESTINATION)
    failed_over, declared, reversed_before = names = [f"{topic_name}-{suffix}" for suffix in "abc"]
    for name in names:
        _new_topic(lost, name)
    engine = _link(start_engine(), lost, "--include-topics", f"{topic_name}-*", "--include-groups", f"{topic_name}*")
    for name in names:
        _wait_for_mirror(engine, name)
        engine.wait_until_caught_up(name, lost)
    engine.run("mirror", "reverse-and-start", reversed_before)
    lost.nodes[0].kill()
    rebuilt = start_cluster(past=clusters.DESTINATION)
    topics.create(rebuilt.bootstrap_servers, declared, is_empty=True)
    update = ("link", "update", "dr", "--remote-bootstrap-server", rebuilt.bootstrap_servers)
    confirmation = ("--remote-cluster", rebuilt.cluster_id)
    assert f"--remote-cluster {rebuilt.cluster_id}" in engine.run(*update, code=1).stderr
    assert "mirror failover" in engine.run(*update, *confirmation, code=1).stderr

    engine.run("mirror", "failover", failed_over, declared, "--yes")
    add_records(destination_cluster, failed_over, 5)
    groups.commit(destination_cluster.bootstrap_servers, topic_name, failed_over, {0: 22})
    engine.run(*update, *confirmation)
    engine.run("mirror", "truncate-and-restore", *_ALL)
    engine.run("mirror", "rebuild", reversed_before, "--yes")
    wait_for_state(engine, names, "ACTIVE")
    engine.run("mirror", "reverse-and-start", *_ALL, "--direction", "REMOTE_TO_LOCAL")
    assert all(_is_equal(rebuilt, destination_cluster, name) for name in names)
    assert groups.committed(rebuilt.bootstrap_servers, topic_name, failed_over, 1) == {0: 22}
    add_records(rebuilt, failed_over, 5)
    engine.wait_until_caught_up(failed_over, rebuilt)
    engine.verify("dr", "--at-rest")
    wait_until(lambda: not engine.status().problems, "the next run of each task")


def test_a_rebuild_follows_a_source_that_was_created_again_before_the_mirror_has_failed(
    source_cluster, destination_cluster, start_engine, topic_name
):
    _new_topic(source_cluster, topic_name)
    engine = _link(start_engine(), source_cluster)
    engine.run("mirror", "create", topic_name, "--link", "dr", "--replication-factor", "1")
    assert "nothing is changed" in engine.run("mirror", "rebuild", topic_name, "--yes").stderr
    topics.delete(source_cluster.bootstrap_servers, topic_name)
    assert "does not exist on the remote" in engine.run("mirror", "rebuild", topic_name, "--yes", code=1).stderr
    _new_topic(source_cluster, topic_name, 3)
    assert engine.state(topic_name) != "FAILED"
    engine.run("mirror", "rebuild", topic_name, "--yes")
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert _is_equal(source_cluster, destination_cluster, topic_name)
