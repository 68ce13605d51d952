"""Kafka Streams feeds itself through its internal topics, so it is the hardest application to move."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusterlink_proto import v1
from tests.applications.move import EXACT
from tests.applications.streams import Streams, StreamsProtocol
from tests.support import cutover, groups, topics
from tests.support.ranges import assert_differ_as_stored
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly

_LINES = 1500


def _working(move, *options):
    move.link(*options)
    move.work(_LINES, 0.1)
    move.assert_has_backlog()
    return move


def test_the_counts_are_wrong_if_a_promote_ignores_groups(new_move):
    """The comparison can fail: the offsets on the input are frozen, and the application goes on."""
    move = _working(new_move(Streams))
    # On a busy machine, a running application would end its backlog before the command starts.
    move.application.stop()
    move.application.feed(_LINES // 10)
    move.engine.run("mirror", "promote", move.application.input, "--ignore-groups")
    move.application.start(move.source)
    move.wait_for_share(1)
    move.run("promote", "--ignore-groups")
    move.application.stop()
    assert move.finish().repeated > 0


@pytest.mark.parametrize("order", ["at once", "input first", "output first"])
def test_topics_can_be_promoted_by_single_calls_as_terraform_makes_them(new_move, order):
    move = _working(new_move(Streams))
    names = move.application.topics[:: -1 if order == "output first" else 1]

    def promote(name):
        # Not a wait for a condition: the gap gives a topic the chance to be stopped alone.
        time.sleep(0 if order == "at once" else names.index(name))
        move.engine.promote(name)

    with ThreadPoolExecutor(len(names)) as callers:
        list(callers.map(promote, names))
    cutover.wait_for_state(move.engine, names, "STOPPED")
    move.application.stop()
    assert not move.warnings()
    assert move.finish() == EXACT


def test_a_reverse_lets_the_application_finish_before_it_blocks_producers(new_move):
    move = _working(new_move(Streams), "--mode", "BIDIRECTIONAL")
    move.run("reverse-and-start", "--together")
    move.application.stop()
    assert not move.warnings()
    assert move.finish() == EXACT
    for name in move.application.topics:
        move.engine.wait_until_caught_up(name, move.destination)


def _purging(move):
    move.application.settings["repartition.purge.interval.ms"] = 500
    move.link()
    return move


def _log_starts(cluster, topic):
    return topics.log_starts(cluster.bootstrap_servers, topic)


def test_records_that_are_purged_from_a_repartition_topic_are_not_lost(new_move):
    move = _purging(new_move(Streams))
    engine, repartition = move.engine, move.application.repartition
    move.work(300, 1)
    engine.wait_until_caught_up(repartition, move.source)
    engine.run("mirror", "pause", repartition)
    ends = topics.log_ends(move.destination.bootstrap_servers, repartition)
    move.work(600, 1)
    wait_until(
        lambda: all(start > ends[index] for index, start in _log_starts(move.source, repartition).items()),
        "Streams to purge records that the mirror lacks",
    )
    engine.run("mirror", "resume", repartition)
    wait_until(lambda: engine.log().count("Kafka Streams has purged") >= len(ends), "the engine to notice")
    move.work(_LINES, 0.45)

    assert not any(partition.offsets_lost for partition in engine.mirror(repartition).partitions)
    losses = [line for line in engine.metrics().splitlines() if line.startswith("clusterlink_mirror_offsets_lost")]
    # The gauge of recent losses has series only for mirror topics that have some.
    assert {line.partition("{")[0] for line in losses} == {"clusterlink_mirror_offsets_lost_total"}
    assert {float(line.split()[-1]) for line in losses} == {0}
    move.run("promote")
    with engine.api() as api:
        events = api.engine.ListEvents(v1.ListEventsRequest(), timeout=60).events
    assert events
    assert not [event for event in events if event.records_lost]
    move.application.stop()
    assert not move.warnings()
    assert move.finish() == EXACT


def test_an_application_with_the_streams_protocol_runs_during_a_promote(new_move):
    move = _working(new_move(StreamsProtocol))
    move.run("promote")
    move.application.stop()
    assert not move.warnings()
    assert move.finish() == EXACT


def test_the_counts_are_exact_across_a_failback_in_place(new_move):
    move = _working(new_move(Streams), "--mode", "BIDIRECTIONAL")
    application, engine = move.application, move.engine

    def ids():
        return {
            name: {engine.mirror(name).topic_id, engine.mirror(name).source_topic_id} for name in application.topics
        }

    application.stop()
    for name in application.topics:
        engine.wait_until_caught_up(name, move.source)
    offsets = groups.offsets(move.source.bootstrap_servers, application.group)
    wait_until(lambda: groups.offsets(move.destination.bootstrap_servers, application.group) == offsets, "the offsets")
    before = ids()
    move.run("failover")
    application.start(move.destination)
    move.work(_LINES, 0.6)
    application.stop()

    # Streams does not leave its group when it stops, so the failback says for a while that its clients run.
    wait_until(
        lambda: engine.run("failback", "link", "--yes", "--timeout", "200", "--verbose"), "the failback", pause=1
    )
    assert ids() == before
    move.source, move.destination = move.destination, move.source
    assert move.finish() == EXACT
    for name in application.topics:
        is_compacted = name == application.changelog
        assert assert_differ_as_stored(engine, move.destination, move.source, name, is_compacted=is_compacted) == []
