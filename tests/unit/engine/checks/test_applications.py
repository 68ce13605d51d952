"""Which topics of a promote wait for which consumer groups."""

import pytest

from clusterlink_engine.model.applications import GroupWatch, WorkingGroup, is_purged_by_streams

_TIMEOUT = 45
_STREAMS = {"in", "app-counts-repartition", "app-counts-changelog", "out"}


def _judge(watch, groups, promoted, now=0, *, recent=(), live=()):
    return watch.judge(groups, promoted, recent=recent, live=live, now=now, timeout=_TIMEOUT)


def _app(offsets, **backlog):
    return WorkingGroup("app", {topic: {0: offset} for topic, offset in offsets.items()}, backlog)


def test_an_application_that_feeds_itself_holds_all_topics_until_it_is_idle():
    watch = GroupWatch()
    for now in range(0, 400, 40):
        busy = WorkingGroup("app", {"in": {0: 9}, "app-counts-repartition": {0: now}}, {"app-counts-repartition": 5})
        verdict = _judge(watch, [busy], _STREAMS, now, live={"app-counts-repartition", "out"})
        assert (verdict.waits.keys(), verdict.futile, verdict.warnings) == (_STREAMS, set(), {})
    verdict = _judge(watch, [_app({"in": 9, "app-counts-repartition": 500})], _STREAMS, 400)
    assert (verdict.waits, verdict.inputs) == ({}, {"in", "app-counts-repartition"})


def test_topics_that_are_promoted_without_the_input_wait_if_the_group_may_write_to_them():
    busy = [_app({"in": 1}, **{"in": 5})]
    assert _judge(GroupWatch(), busy, {"app-counts-changelog"}).waits
    assert _judge(GroupWatch(), busy, {"out", "old"}, recent={"out"}).waits.keys() == {"out"}


def test_a_group_that_has_stopped_is_named_at_the_topics_that_it_has_not_read():
    """Its progress on another topic does not count."""
    watch = GroupWatch()
    verdicts = [_judge(watch, [_app({"in": 1, "other": now}, **{"in": 5})], {"in", "out"}, now) for now in (0, 44, 45)]
    assert [bool(verdict.waits) for verdict in verdicts] == [True, True, False]
    assert verdicts[-1].warnings.keys() == {"in"}
    assert '"app" (5 records)' in verdicts[-1].warnings["in"]
    assert _judge(watch, [_app({"in": 2}, **{"in": 4})], {"in"}, 46).waits, "it has continued"


def test_waiting_before_a_block_is_futile_only_if_all_busy_groups_get_new_input():
    fed, finishing = _app({"in": 1}, **{"in": 5}), WorkingGroup("batch", {"old": {0: 1}}, {"old": 5})
    assert _judge(GroupWatch(), [fed], {"in", "old"}, live={"in"}).futile == {"in", "old"}
    for groups in ([fed, finishing], [finishing, fed]):
        assert not _judge(GroupWatch(), groups, {"in", "old"}, live={"in"}).futile


@pytest.mark.parametrize(
    ("topic", "retention", "is_purged"),
    [
        ("app-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition", "-1", True),
        ("app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", "-1", True),
        ("app-counts-repartition", "60000", False),
        ("orders", "-1", False),
    ],
)
def test_only_purges_of_streams_are_no_loss(topic, retention, is_purged):
    assert is_purged_by_streams(topic, {"retention.ms": retention}) is is_purged
