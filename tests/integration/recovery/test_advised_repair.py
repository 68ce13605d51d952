"""The one command that `status` advises for a failed mirror topic makes it exact, with the offsets of its groups."""

import re
import shlex

import pytest

from clusterlink_proto import v1
from tests.support import groups, topics
from tests.support.cutover import RECORDS, add_records, linked, wait_for_state
from tests.support.produce import Writer
from tests.support.set_aside import aside, in_topic
from tests.support.waiting import wait_until

_HASTY = {"cluster.link.retry.timeout.ms": "2000", "metadata.max.age.ms": "200"}


def _paste_the_advice(engine, name):
    wait_until(lambda: engine.state(name) == "FAILED", "the failure")
    wait_until(lambda: "mirror repair" in engine.run("status", code=1).stdout, "the advice")
    for command in re.findall(r"Try: clusterlink (mirror repair .*)", engine.run("status", code=1).stdout):
        engine.run(*shlex.split(command), "--yes")


def _write(east, west, name):
    add_records(west, name, 3)


def _recreate_mirror(east, west, name):
    topics.delete(west.bootstrap_servers, name)
    topics.create(west.bootstrap_servers, name, partitions=2, is_empty=True)
    add_records(west, name, 3)


def _delete_mirror(east, west, name):
    topics.delete(west.bootstrap_servers, name)


def _recreate_source(east, west, name):
    topics.delete(east.bootstrap_servers, name)
    topics.create(east.bootstrap_servers, name, is_empty=True)
    add_records(east, name, 2 * RECORDS)


@pytest.mark.nightly(but="_write-delete")
@pytest.mark.parametrize(
    ("accident", "policy"),
    [
        (_write, "delete"),
        (_write, "compact"),
        (_recreate_mirror, "delete"),
        (_delete_mirror, "delete"),
        (_recreate_source, "delete"),
    ],
)
def test_the_advice_ends_exact(source_cluster, destination_cluster, start_engine, topic_name, accident, policy):
    east, west, name = source_cluster, destination_cluster, topic_name
    topics.create(east.bootstrap_servers, name, config={"cleanup.policy": policy}, is_empty=True)
    engine = linked(east, start_engine(), name, [name], config=_HASTY)
    billing, reader = f"{name}-billing", f"reader-of-{name}"
    groups.commit(east.bootstrap_servers, billing, name, {0: 5})
    wait_until(lambda: groups.offsets(west.bootstrap_servers, billing), "the copied offset")
    accident(east, west, name)
    if accident is _write:
        groups.commit(west.bootstrap_servers, reader, name, {0: RECORDS + 3})
    wait_until(lambda: engine.state(name) == "FAILED", "the failure")
    add_records(east, name, 20)
    groups.commit(east.bootstrap_servers, billing, name, {0: RECORDS + 2})
    only_here = in_topic(west, name) - in_topic(east, name)

    _paste_the_advice(engine, name)

    assert engine.state(name) == "ACTIVE"
    assert in_topic(west, name) == in_topic(east, name)
    assert groups.offsets(west.bootstrap_servers, billing) == {(name, 0): RECORDS + 2}
    assert aside(engine, west, name) == only_here
    if accident is _write:
        assert groups.offsets(west.bootstrap_servers, reader) == {(name, 0): RECORDS}


@pytest.mark.nightly
def test_the_advice_works_for_many_topics_while_production_goes_on(
    source_cluster, destination_cluster, start_engine, topic_name
):
    """The foreign records shift those in flight, and only one partition of each topic fails."""
    east, west, names = source_cluster, destination_cluster, [f"{topic_name}-{number}" for number in range(7)]
    for name in names:
        topics.create(east.bootstrap_servers, name, partitions=2, is_empty=True)
    engine = linked(east, start_engine(), topic_name, names)
    production = Writer(east.bootstrap_servers, names[0], 2, b"%d")
    try:
        for name in names:
            add_records(west, name, 1)
        wait_for_state(engine, names, "FAILED")
        wait_until(lambda: "--all" in engine.run("status", code=1).stdout, "one advice for all")
        _paste_the_advice(engine, names[0])
    finally:
        production.stop()
    for name in names:
        engine.wait_until_caught_up(name, east)
    engine.run("verify", "link")


@pytest.mark.nightly
@pytest.mark.parametrize("has_tail", [False, True])
def test_a_second_standby_after_a_failback(source_cluster, destination_cluster, start_engine, topic_name, has_tail):
    """It continues in place if it lacks the records that the failover has lost. Otherwise only those are set aside."""
    east, west, name, copy = source_cluster, destination_cluster, topic_name, f"second.{topic_name}"
    first = linked(east, start_engine(), name, [name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    second = start_engine()
    second.create_link("link", east.bootstrap_servers, topic_prefix="second.", config=_HASTY)
    second.create_mirror("link", name)
    wait_until(lambda: in_topic(west, copy) == in_topic(east, name), "the second copy")
    wait_until(lambda: second.state(copy) == "ACTIVE", "the end of its seeding")
    if not has_tail:
        second.pause(copy)
    first.run("failover", "link", "--yes")
    add_records(east, name, 7)
    add_records(west, name, 20)
    tail = in_topic(east, name) - in_topic(west, name) if has_tail else set()
    wait_until(lambda: tail <= in_topic(west, copy), "the tail")
    first.run("failback", "link", "--yes", "--unattended")
    second.resume(copy)
    topic_id = topics.topic_id(west.bootstrap_servers, copy)

    _paste_the_advice(second, copy)

    wait_until(lambda: in_topic(west, copy) == in_topic(east, name), "an exact copy")
    assert (topics.topic_id(west.bootstrap_servers, copy) != topic_id) is has_tail
    assert aside(second, west, copy) == tail
    assert second.state(copy) == "ACTIVE"
