"""What a failover keeps of producers, what it counts as lost, and which offsets it skips."""

import struct

import pytest

from clusterlink_engine.api.convert_routes import desired_state
from clusterlink_engine.base.errors import Side
from clusterlink_engine.model import failovers, route_tables, transitions
from clusterlink_engine.model.gateway_reports import WitnessReport
from clusterlink_engine.model.mirrors import MirrorTopic, PartitionProgress, Phase, SourceAtFailover
from clusterlink_engine.model.producer_ids import generation_of, virtual_id, written_id
from clusterlink_engine.model.routes import Acknowledge, Loss, ProducerSequence, ProducerTables, Route
from clusterlink_engine.replication.recent_batches import RecentBatches
from clusterlink_engine.state import records
from tests.support.gateway import batch

_SHOWN = virtual_id(7, 1)
_WRITTEN = written_id(_SHOWN, 1)
_MIRROR = MirrorTopic(
    name="t", link="dr", source_topic="t", source_topic_id="1", partition_count=2, replication_factor=1
)
_ROUTE = Route(name="apps", link="dr", advertise="h:1", active=Side.REMOTE, cluster_id="c", gateways={"g": "1"})


def _fetched(producer_id, offsets):
    """Return batches of one record, whose sequence number is their offset."""
    return memoryview(b"".join(struct.pack(">q", at) + batch(producer_id, sequence=at)[8:] for at in offsets))


def _tables(last_sequence, now):
    return ProducerTables(sequences=(ProducerSequence("t", 0, _SHOWN, 0, last_sequence, now),))


def _saved(*fetches):
    recent = RecentBatches(None)
    for fetched in fetches:
        recent.note(fetched, 1000)
    assert recent.save(100, 1000)
    assert not recent.save(100, 2000)
    return recent.saved


def test_the_last_six_whole_batches_of_producers_behind_gateways_are_kept_once():
    saved = _saved(_fetched(_WRITTEN, range(7)), _fetched(_WRITTEN, range(5, 10))[:-1], _fetched(7, [9]))
    assert [(found.producer_id, found.batch.offset) for found in saved.batches] == [
        (_WRITTEN, at) for at in range(3, 9)
    ]


def test_a_process_that_has_never_heard_the_source_keeps_the_stored_batches():
    stored = _saved(_fetched(_WRITTEN, [0]))
    recent = RecentBatches(stored)
    assert (recent.save(200, 0), recent.saved) == (False, stored)


def test_the_table_has_the_values_of_the_client():
    fetched = {("t", 0): _saved(_fetched(_WRITTEN, range(3))).batches}
    tables, has_all = route_tables.tables_after_failover(ProducerTables(), fetched, generation=1, now=5)
    (entry,) = tables.sequences
    assert (has_all, entry.key, entry.last_sequence) == (True, ("t", 0, _SHOWN), 2)
    assert [found.offset for found in entry.lookup.batches] == [0, 1, 2]


def test_a_producer_keeps_its_entry_if_the_mirror_lacks_all_its_five_batches_in_flight():
    written = [found for found in _saved(_fetched(_WRITTEN, range(9))).batches if found.batch.offset < 9 - 5]
    tables, _ = route_tables.tables_after_failover(ProducerTables(), {("t", 0): written}, generation=1, now=5)
    assert [entry.last_sequence for entry in tables.sequences] == [3]


def test_a_table_that_is_too_large_says_so():
    (found,) = _saved(_fetched(_WRITTEN, [0])).batches
    fetched = {("t", index): [found] for index in range(10_001)}
    tables, has_all = route_tables.tables_after_failover(ProducerTables(), fetched, generation=1, now=5)
    assert (has_all, route_tables.is_too_large(tables)) == (False, False)


def test_a_producer_id_shows_its_generation():
    assert [generation_of(virtual_id(7, issued), 4100) for issued in (4090, 4096, 4100)] == [4090, 4096, 4100]
    assert generation_of(-1, 3) == 3


@pytest.mark.parametrize(
    ("mirrored", "reason", "text"),
    [
        ({0: 30, 1: 9}, "", "No acknowledged record is missing."),
        ({0: 19, 1: 9}, "", "At most 1 acknowledged record of 1 partition is missing."),
        ({0: 10}, "", "At most 15 acknowledged records of 2 partitions are missing."),
        ({0: 20, 1: 5}, "g is silent", "The loss is unknown, because g is silent."),
    ],
)
def test_the_loss_is_what_any_gateway_has_seen_beyond_the_mirror(mirrored, reason, text):
    seen = failovers.seen_ends(
        [WitnessReport(ends={"t": (20,), "other": (9,)}), WitnessReport(ends={"t": (3, 5)})], ["t"]
    )
    assert failovers.describe_loss(failovers.loss(seen, {"t": mirrored}, reason)) == text


def test_the_loss_is_known_only_if_every_gateway_has_seen_the_cluster():
    assert not failovers.unknown_reason(_ROUTE, [], {"g": WitnessReport(is_complete=True)})
    assert "started or ended after the outage" in failovers.unknown_reason(_ROUTE, [], {"g": WitnessReport()})
    assert "have not reported: g" in failovers.unknown_reason(_ROUTE, ["g"], {"g": WitnessReport(is_complete=True)})
    assert "no gateway" in failovers.unknown_reason(_ROUTE.changed(gateways={}), [], {})


@pytest.mark.parametrize(("reason", "wanted"), [("", {0: 20}), ("g is silent", {0: 120, 1: 109})])
def test_only_offsets_that_clients_may_have_seen_are_skipped(reason, wanted):
    route = failovers.started(_ROUTE, {"t": _MIRROR}, 100, (), 1)
    route = failovers.fenced(route, [WitnessReport(ends={"t": (20, 5)})], reason, [])
    assert failovers.first_unused(route, _MIRROR.changed(end_offsets={0: 10, 1: 9})) == wanted


@pytest.mark.parametrize("doubt", ["", "async", "loss", "unknown loss", "unknown batches", "earlier entry"])
def test_sequences_are_exact_only_without_any_doubt(doubt):
    mirrors, tables = {"t": _MIRROR.changed(end_offsets={0: 10})}, _tables(9, now=2)
    route = _ROUTE.changed(
        acknowledge=Acknowledge.ASYNC if doubt == "async" else Acknowledge.SYNC,
        tables=tables if doubt == "earlier entry" else _tables(3, now=1),
    )
    witness, reason = WitnessReport(ends={"t": (11 if doubt == "loss" else 10,)}), "silent" * (doubt == "unknown loss")
    route = failovers.fenced(failovers.started(route, mirrors, 0, (), 1), [witness], reason, [])
    route = failovers.switched(route, mirrors, tables, [], 2, knows_batches=doubt != "unknown batches")
    stored = records.decode("route/apps", records.encode("route/apps", route))
    assert desired_state(stored, 3).has_exact_sequences is (not doubt)


def test_the_records_of_a_failover_are_read_as_they_were_written():
    failed_over = failovers.updated(failovers.started(_ROUTE, {"t": _MIRROR}, 0, (), 1), loss=Loss(1, 1))
    progress = PartitionProgress(name="t/0", topic_id="1")
    with_batches = progress.model_copy(update={"last_batches": _saved(_fetched(_WRITTEN, [0]))})
    for key, value in (
        ("route/apps", _ROUTE),
        ("route/apps", failed_over),
        ("route/apps", _ROUTE.changed(abandoned_topics=("t",))),
        ("partition/t/0", progress),
        ("partition/t/0", with_batches),
    ):
        data = records.encode(key, value)
        assert records.decode(key, data) == value


def test_the_loss_is_unknown_if_a_written_topic_is_not_copied():
    assert "no working mirror in the route: u" in failovers.unknown_reason(
        _ROUTE, [], {"g": WitnessReport(is_complete=True)}, ["u"]
    )


def test_a_topic_is_not_abandoned_any_more_when_it_is_mirrored_again_or_leaves_the_route():
    route, mirror = _ROUTE.changed(abandoned_topics=("t",)), _MIRROR.model_copy(update={"phase": Phase.ACTIVE})
    stopped = {"t": transitions.fail_over(mirror, SourceAtFailover())}
    assert (failovers.still_abandoned(route, stopped), failovers.is_due(route, stopped)) == (("t",), True)
    assert (failovers.still_abandoned(route, {"t": mirror}), failovers.is_due(route, {"t": mirror})) == ((), False)
    assert failovers.still_abandoned(route.changed(topics=("u",)), stopped) == ()


def test_a_topic_that_is_still_a_mirror_after_the_failover_gets_no_records():
    mirrors = {"t": _MIRROR}
    route = failovers.fenced(failovers.started(_ROUTE, mirrors, 0, (), 1), [], "", [])
    route = failovers.switched(route, mirrors, ProducerTables(), [], 2, knows_batches=True)
    assert (failovers.still_abandoned(route, mirrors), failovers.still_abandoned(route, {})) == (("t",), ())
