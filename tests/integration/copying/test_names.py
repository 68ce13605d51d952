"""Regular expressions, long prefixes, and mirror topics with names of the user's choice, on real brokers."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from clusterlink_proto import v1
from tests.support import aging, cutover, groups, produce, topics
from tests.support.cutover import add_records, linked, wait_for_state
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until


def _names(engine):
    found = engine.mirror_topics.ListMirrorTopics(v1.ListMirrorTopicsRequest(), timeout=30).mirror_topics
    return {mirror.name for mirror in found}


def _regex(pattern, kind="INCLUDE"):
    return v1.Filter(name=pattern, pattern_type="REGEX", filter_type=kind)


def _wait_for_offset(cluster, group, topic, offset):
    def has_it():
        return groups.committed(cluster.bootstrap_servers, group, topic, 1) == {0: offset}

    wait_until(has_it, f"the offset {offset} of {group} on {topic}")


@pytest.mark.nightly
def test_patterns_select_topics_and_groups_behind_a_long_prefix(
    source_cluster, destination_cluster, start_engine, topic_name
):
    source, engine, prefix = source_cluster.bootstrap_servers, start_engine(), "p" * 150 + "."
    chosen, too_long = f"{topic_name}-1.eu", f"{topic_name}-{'9' * 60}.eu"
    for name in (chosen, too_long, f"{topic_name}-7.eu", f"{topic_name}-1.europe", f"my-{chosen}"):
        topics.create(source, name)
    add_records(source_cluster, chosen, 10)
    for group in (f"{topic_name}-1", f"{topic_name}-x"):
        groups.commit(source, group, chosen, {0: 4})
    filters = [_regex(rf"{topic_name}-\d+\.eu"), _regex(r".*7\.eu", "EXCLUDE")]
    engine.create_link(
        "link",
        source,
        topic_prefix=prefix,
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(enable=True, filters=filters),
        consumer_offset_sync=v1.ConsumerOffsetSync(
            enable=True, interval_ms=1000, group_prefix=True, group_filters=[_regex(rf"{topic_name}-\d")]
        ),
    )
    wait_until(lambda: "Use a shorter prefix" in engine.run("link", "task", "list", "link").stdout, "the error")
    assert _names(engine) == {prefix + chosen}
    assert_becomes_equal(source_cluster, destination_cluster, chosen, prefix + chosen)
    _wait_for_offset(destination_cluster, f"{prefix}{topic_name}-1", prefix + chosen, 4)
    assert not groups.committed(destination_cluster.bootstrap_servers, f"{prefix}{topic_name}-x", prefix + chosen, 1)
    assert "UNKNOWN" not in engine.run("link", "check", "link").stdout
    invalid = '{"groupFilters": [{"name": "(?!tmp).*", "patternType": "REGEX"}]}'
    refused = engine.run("link", "update", "link", "--config", f"consumer.offset.group.filters={invalid}", code=1)
    assert "RE2 has no look-around" in refused.stderr
    assert "re2.cc" not in engine.log()


def test_two_topics_swap_their_names(source_cluster, destination_cluster, start_engine, topic_name):
    """If any part took one name for the other, it would find a topic with other offsets."""
    source, one, other = source_cluster.bootstrap_servers, f"{topic_name}-a", f"{topic_name}-b"
    engine = linked(source_cluster, start_engine(), topic_name, [])
    for topic, name, count in ((one, other, 30), (other, one, 50)):
        topics.create(source, topic)
        add_records(source_cluster, topic, count)
        groups.commit(source, topic_name, topic, {0: aging.LOG_END + count - 10})
        engine.run("mirror", "create", name, "--source-topic", topic, "--link", "link")
    assert_becomes_equal(source_cluster, destination_cluster, one, other)
    assert_becomes_equal(source_cluster, destination_cluster, other, one)
    _wait_for_offset(destination_cluster, topic_name, other, aging.LOG_END + 20)
    _wait_for_offset(destination_cluster, topic_name, one, aging.LOG_END + 40)
    wait_for_state(engine, [one, other], "ACTIVE")
    engine.verify("link")

    groups.commit(source, topic_name, one, {0: aging.LOG_END + 25})
    engine.promote(other)
    engine.failover(one)
    wait_for_state(engine, [one, other], "STOPPED")
    assert groups.committed(destination_cluster.bootstrap_servers, topic_name, other, 1) == {0: aging.LOG_END + 25}
    add_records(destination_cluster, other, 1)
    assert topics.log_ends(destination_cluster.bootstrap_servers, other) == {0: aging.LOG_END + 31}
    assert not cutover.logged_errors(engine)


@pytest.mark.nightly
def test_only_the_renamed_topic_has_no_failback_and_its_former_source_is_watched(
    source_cluster, start_engine, topic_name
):
    same, original, copy = (f"{topic_name}-{name}" for name in ("same", "original", "copy"))
    engine = linked(source_cluster, start_engine(), topic_name, [same], mode=v1.LINK_MODE_BIDIRECTIONAL)
    topics.create(source_cluster.bootstrap_servers, original)
    add_records(source_cluster, original, 10)
    engine.create_mirror("link", original, name=copy)
    engine.wait_until_caught_up(copy, source_cluster)
    engine.stop()
    engine.start()
    assert engine.verify_by_engine("link").state == v1.VERIFICATION_STATE_EQUAL
    acls = ("--config", "acl.sync.enable=true", "--config", 'acl.filters={"aclFilters": [{}]}')
    assert copy in engine.run("link", "update", "link", *acls, code=1).stderr
    refused = engine.run("mirror", "reverse-and-start", copy, "--yes", code=1)
    assert "has another name than its source" in refused.stdout + refused.stderr
    engine.reverse(same)
    wait_until(lambda: engine.mirror(same).direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE, "the reverse")

    engine.failover(copy)
    wait_for_state(engine, [copy], "STOPPED")
    add_records(source_cluster, original, 7)
    wait_until(lambda: engine.mirror(copy).former_source.records == 7, "the records at the former source")
    with pytest.raises(grpc.RpcError, match="has another name than its source"):
        engine.restore(copy)
    assert topics.log_ends(source_cluster.bootstrap_servers, original) == {0: aging.LOG_END + 17}
    assert not cutover.logged_errors(engine)


@pytest.mark.nightly
def test_one_source_topic_gets_one_mirror_topic_also_from_the_filters(
    source_cluster, destination_cluster, start_engine, topic_name
):
    source, engine = source_cluster.bootstrap_servers, start_engine()
    engine.create_link("link", source, config={"metadata.max.age.ms": "1000"})
    topics.create(source, topic_name)
    produce.write(source, topic_name, produce.varied(20))
    with ThreadPoolExecutor(5) as pool:
        calls = [pool.submit(engine.create_mirror, "link", topic_name, name=f"{topic_name}-{n}") for n in range(5)]
    assert sum("can have only one" in str(call.exception()) for call in calls) == 4
    (name,) = _names(engine)
    engine.wait_until_caught_up(name, source_cluster)

    def wait_for_a_round(probe):
        topics.create(source, probe)
        wait_until(lambda: probe in _names(engine), f"{probe} to be mirrored")
        assert topic_name not in _names(engine)

    engine.run("link", "update", "link", "--include-topics", f"{topic_name}*")
    wait_for_a_round(f"{topic_name}-first")
    engine.delete_mirror(name, keep=True)
    wait_for_a_round(f"{topic_name}-second")
    produce.write(source, topic_name, produce.varied(20))
    engine.create_mirror("link", topic_name, name=name)
    assert_becomes_equal(source_cluster, destination_cluster, topic_name, name)
    engine.create_link("other", source)
    engine.create_mirror("other", topic_name, name=f"{topic_name}-again")
    assert_becomes_equal(source_cluster, destination_cluster, topic_name, f"{topic_name}-again")
