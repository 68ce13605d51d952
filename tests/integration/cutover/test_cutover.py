"""A promote or reverse knows about the applications at the source. Real ones are in `tests/applications`."""

import time
from contextlib import suppress

import grpc
import pytest

from clusterlink_engine.state import records
from clusterlink_proto import v1
from tests.support import aging, cutover, groups, produce, reading, topics
from tests.support.cutover import RECORDS, add_records, as_json, commit, linked, wait_for_detail, wait_for_state
from tests.support.points import around, in_part
from tests.support.waiting import wait_until


def _accepts(cluster, topic):
    try:
        add_records(cluster, topic, 1)
    except AssertionError:
        return False
    return True


@pytest.mark.nightly(but="classic")
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_no_topic_is_stopped_while_a_group_works_off_records(
    source_cluster, destination_cluster, start_engine, topic_name, protocol
):
    """The output is promoted first and alone, as Terraform may do it."""
    inbox, output = names = [f"{topic_name}-in", f"{topic_name}-out"]
    engine = linked(source_cluster, start_engine(), topic_name, names)
    producer = cutover.transactional(source_cluster, topic_name)
    producer.begin_transaction()
    producer.produce(inbox, b"the last record, and a marker behind it")
    producer.commit_transaction(60)
    with groups.member(source_cluster.bootstrap_servers, topic_name, inbox, **{"group.protocol": protocol}) as member:
        commit(member, inbox, 40)
        engine.wait_until_caught_up(inbox, source_cluster)
        preview = engine.run("mirror", "promote", *names, "--dry-run").stderr
        assert f"{topic_name} has 62 records left; the operation waits for it" in preview
        assert "The last write to the source was" in preview
        engine.promote(output)
        wait_for_detail(engine, output, "it may be the writer of this topic")
        assert "In progress already" in engine.run("mirror", "promote", *names, "--timeout", "1", code=3).stderr
        commit(member, inbox, RECORDS)
        for name in names:
            wait_for_detail(
                engine, name, f'the group "{topic_name}" has members at the source and has not processed 2 records'
            )
        add_records(source_cluster, output, 7)
        commit(member, inbox, RECORDS + 1)
        wait_for_state(engine, names, "STOPPED")
    there = destination_cluster.bootstrap_servers
    assert groups.committed(there, topic_name, inbox, 1) == {0: RECORDS + 1}
    assert topics.log_ends(there, output) == {0: RECORDS + 7}
    assert not any(engine.mirror(name).warnings for name in names)
    assert "unchanged" in engine.run("mirror", "promote", *names).stdout
    assert not cutover.logged_errors(engine)


def test_only_the_flag_ends_the_wait_for_a_group(source_cluster, destination_cluster, start_engine, topic_name):
    stalled, uncopied = names = [f"{topic_name}-a", f"{topic_name}-b"]
    here, other_group = source_cluster.bootstrap_servers, f"other-{topic_name}"
    engine = linked(source_cluster, start_engine(), topic_name, names, mode=v1.LINK_MODE_BIDIRECTIONAL)
    with groups.member(here, topic_name, stalled) as member:
        commit(member, stalled, 40)
        engine.run("mirror", "reverse-and-start", stalled, "--no-wait")
        wait_for_detail(engine, stalled, f"has not processed 60 records of {stalled}. To go on anyway")
        assert not engine.mirror(stalled).producers_blocked
        engine.run("mirror", "reverse-and-start", stalled, "--ignore-groups", "--timeout", "60")
    assert groups.committed(destination_cluster.bootstrap_servers, topic_name, stalled, 1) == {0: 40}
    assert not engine.mirror(stalled).warnings

    groups.commit(here, other_group, uncopied, {0: 40})
    engine.promote(uncopied)
    wait_for_detail(engine, uncopied, f'"{other_group}". To copy them')
    engine.run("link", "update", "link", "--include-groups", other_group)
    wait_for_state(engine, [uncopied], "STOPPED")
    assert groups.committed(destination_cluster.bootstrap_servers, other_group, uncopied, 1) == {0: 40}


@pytest.mark.nightly
def test_a_producer_that_writes_now_and_then_loses_nothing(
    source_cluster, destination_cluster, start_engine, topic_name
):
    quiet, blocked = names = [f"{topic_name}-quiet", f"{topic_name}-blocked"]
    here, there = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    engine = linked(source_cluster, start_engine(), topic_name, names)
    limit = topics.settings(here, blocked)["max.message.bytes"]
    engine.run("mirror", "promote", quiet, "--quiet-for", "1h", "--no-wait")
    wait_for_detail(engine, quiet, "has to be quiet for 60 min")
    add_records(source_cluster, quiet, 1)
    engine.run("mirror", "promote", quiet, "--quiet-for", "2s", "--timeout", "60")
    assert topics.log_ends(there, quiet) == {0: RECORDS + 1}

    writer = produce.Writer(here, blocked, 1, b"a record that is too large for the block: %d")
    try:
        assert "stay blocked" in engine.run("mirror", "promote", blocked, "--block-producers", "--timeout", "60").stderr
        wait_until(lambda: writer.refused, "the producer to be refused")
    finally:
        writer.stop()
    assert topics.log_ends(there, blocked) == {0: RECORDS + len(writer.acknowledged)}
    engine.kill()
    engine.start()
    assert engine.mirror(blocked).producers_blocked
    assert (_accepts(source_cluster, blocked), _accepts(destination_cluster, blocked)) == (False, True)
    assert [
        one["name"] for one in as_json(engine, "mirror", "unblock-producers", "--link", "link", "--all")["results"]
    ] == [blocked]
    wait_until(lambda: _accepts(source_cluster, blocked), "the source to accept records")
    assert topics.settings(here, blocked)["max.message.bytes"] == limit
    assert "its producers were not blocked" in engine.run("mirror", "unblock-producers", blocked).stdout


@pytest.mark.nightly
def test_a_reverse_waits_for_a_slow_producer(source_cluster, destination_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    for number in range(6):
        add_records(source_cluster, topic_name, 1)
        if number == 3:
            engine.reverse(topic_name)
        time.sleep(3)  # The speed of the producer.
    wait_for_state(engine, [topic_name], "ACTIVE")
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == {0: RECORDS + 6}


def test_topics_stop_together_or_not_at_all(source_cluster, destination_cluster, start_engine, topic_name):
    first, held, last = names = [f"{topic_name}-{letter}" for letter in "abc"]
    engine = linked(source_cluster, start_engine(), topic_name, names, mode=v1.LINK_MODE_BIDIRECTIONAL)
    refused = engine.run("mirror", "promote", *names, "missing", "--together", "--dry-run", code=1).stdout
    assert 'were to stop together, and "missing" cannot' in " ".join(refused.split())
    producer = cutover.transactional(source_cluster, topic_name)
    producer.begin_transaction()
    producer.produce(held, b"x")
    producer.flush(30)

    engine.run("mirror", "promote", *names, "--together", "--no-wait")
    wait_for_detail(engine, first, f'it stops together with "{held}"')
    engine.cancel_promote(last)
    wait_for_state(engine, names, "ACTIVE")

    engine.run("mirror", "reverse-and-start", *names, "--together", "--no-wait")
    wait_for_detail(engine, last, f'it stops together with "{held}"')
    assert {engine.state(name) for name in names} == {"PENDING_SYNCHRONIZE"}
    producer.commit_transaction(60)
    wait_for_state(engine, names, "ACTIVE")
    assert {engine.mirror(name).direction for name in names} == {v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE}
    for name in names:
        add_records(destination_cluster, name, 5)
        engine.wait_until_caught_up(name, destination_cluster)
    assert not cutover.logged_errors(engine)


@pytest.mark.parametrize("point", in_part(around(*(f"write:{number}" for number in range(1, 8))), "write:4:after"))
def test_topics_that_are_reversed_together_never_have_different_phases(
    source_cluster, destination_cluster, start_engine, topic_name, point
):
    """The engine dies before or after each of its writes to the state."""
    names = [f"{topic_name}-{letter}" for letter in "abc"]
    engine = linked(source_cluster, start_engine(), topic_name, names, mode=v1.LINK_MODE_BIDIRECTIONAL)
    request = v1.ChangeMirrorTopicsRequest(
        action=v1.MIRROR_TOPIC_ACTION_REVERSE_AND_START,
        names=names,
        together=True,
        direction=v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE,
    )
    engine.crash_at(point)
    with suppress(grpc.RpcError):
        engine.mirror_topics.ChangeMirrorTopics(request, timeout=60)
    engine.wait()
    stored = dict(reading.keys_and_values(destination_cluster.bootstrap_servers, engine.state_topic))
    mirrors = [records.decode(f"mirror/{name}", stored[f"mirror/{name}".encode()]) for name in names]
    assert len({(mirror.phase, mirror.direction, mirror.joint_stop) for mirror in mirrors}) == 1
    engine.start()
    assert not any(result.reason for result in engine.mirror_topics.ChangeMirrorTopics(request, timeout=60).results)
    wait_for_state(engine, names, "ACTIVE")
    visible = aging.VISIBLE_RECORDS + RECORDS - aging.LOG_END
    for name in names:
        add_records(destination_cluster, name, 5)
        engine.wait_until_caught_up(name, destination_cluster)
        assert len(reading.visible(source_cluster.bootstrap_servers, name)) == visible + 5
        assert not engine.mirror(name).lag.source_is_mirror, "its source was the mirror, but this is not a chain"


@pytest.mark.nightly
def test_a_group_on_a_paused_input_holds_the_promote_of_its_output(source_cluster, start_engine, topic_name):
    inbox, output = names = [f"{topic_name}-in", f"{topic_name}-out"]
    engine = linked(source_cluster, start_engine(), topic_name, names)
    with groups.member(source_cluster.bootstrap_servers, topic_name, inbox) as member:
        cutover.commit(member, inbox, 40)
        engine.pause(inbox)
        add_records(source_cluster, output, 1)
        engine.promote(output)
        cutover.wait_for_detail(engine, output, topic_name + '"')
        cutover.commit(member, inbox, cutover.RECORDS)
        cutover.wait_for_state(engine, [output], "STOPPED")


@pytest.mark.nightly
def test_one_late_record_does_not_make_a_reverse_block_a_working_group(source_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    with groups.member(source_cluster.bootstrap_servers, topic_name, topic_name) as member:
        cutover.commit(member, topic_name, 10)
        engine.run("mirror", "reverse-and-start", topic_name, "--no-wait")
        cutover.wait_for_detail(engine, topic_name, "has not processed")
        add_records(source_cluster, topic_name, 1)
        cutover.wait_for_detail(engine, topic_name, "91 ")
        assert not engine.mirror(topic_name).producers_blocked
        cutover.commit(member, topic_name, cutover.RECORDS + 1)
        cutover.wait_for_state(engine, [topic_name], "ACTIVE")


@pytest.mark.nightly
def test_the_deletion_of_a_link_names_the_sources_that_stay_blocked(source_cluster, start_engine, topic_name):
    engine = linked(source_cluster, start_engine(), topic_name, [topic_name])
    engine.run("mirror", "promote", topic_name, "--block-producers")
    assert f"Producers of {topic_name} stay blocked" in engine.run("link", "delete", "link").stderr
    assert "still blocks producers" in engine.log()
