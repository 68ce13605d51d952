"""Which topics of a promote wait for which consumer groups."""

from clusterlink_engine.model.applications import WorkingGroup
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.group_waits import WRITER_SECONDS, GroupWatch, left_behind
from clusterlink_engine.model.links import ConsumerOffsetSync

_STREAMS = {"in", "app-counts-repartition", "app-counts-changelog", "out"}
_DAY = 86_400


def _judge(groups, promoted, *, recent=(), live=(), watch=None, now=0):
    silent = {topic: 0 if topic in recent else _DAY for topic in promoted}
    return (watch or GroupWatch()).judge(groups, silent, live=live, now=now)


def _app(offsets, name="app", **backlog):
    return WorkingGroup(name, {topic: {0: offset} for topic, offset in offsets.items()}, backlog)


def test_an_application_that_feeds_itself_holds_all_topics_until_it_is_idle():
    busy = _app({"in": 9, "app-counts-repartition": 0}, **{"app-counts-repartition": 5})
    assert _judge([busy], _STREAMS).waits.keys() == _STREAMS
    verdict = _judge([_app({"in": 9, "app-counts-repartition": 500})], _STREAMS)
    assert (verdict.waits, verdict.inputs) == ({}, {"in", "app-counts-repartition"})


def test_topics_that_are_promoted_without_the_input_wait_if_the_group_may_write_to_them():
    busy = [_app({"in": 1}, **{"in": 5})]
    assert _judge(busy, {"app-counts-changelog"}).waits
    assert _judge(busy, {"out", "old"}, recent={"out"}).waits.keys() == {"out"}


def test_groups_that_commit_nothing_are_waited_for_and_all_are_named():
    watch, stalled = GroupWatch(), [_app({"in": 1}, f"group-{number}", **{"in": 5}) for number in range(20)]
    for now in (0, _DAY):
        text = _judge(stalled, {"in"}, watch=watch, now=now).waits["in"]
        assert all(f'"{group.name}"' in text for group in stalled)
        assert "--ignore-groups" in text


def test_a_group_that_keeps_up_with_its_producers_has_not_finished():
    waits = _judge([_app({"in": 9})], {"in", "out"}, live={"in"}).waits
    assert "until the producers of in stop" in waits["out"]


def test_a_block_stays_only_if_no_possible_writer_can_get_more_input():
    watch = GroupWatch()
    idle = _judge([_app({"in": 9})], {"out"}, watch=watch)
    assert '"app" has members at the source and still reads in' in idle.open_inputs({"out": _DAY}, {"out"})["out"]
    assert not idle.open_inputs({"out": 0}, {"in", "out"})
    _judge([_app({"in": 10})], {"out"}, watch=watch, now=100)
    later = _judge([_app({"in": 10})], {"out"}, watch=watch, now=150)
    silent = {"written then": WRITER_SECONDS + 49, "quiet then": WRITER_SECONDS + 50}
    assert later.open_inputs(silent, silent).keys() == {"written then"}


def test_a_group_that_is_not_copied_is_left_behind_unless_it_has_moved():
    at_source = {"moved": {0: 5}, "stale": {0: 5, 1: 5}, "unknown": {0: 0}}
    at_mirror = {"moved": {0: 5}, "stale": {0: 9, 1: 4}}
    assert 'source: "stale", "unknown". ' in (left_behind("l", at_source, at_mirror) or "")
    assert left_behind("l", {"moved": {0: 5}}, at_mirror) is None


def test_a_group_that_a_filter_excludes_is_not_overlooked():
    filters = (Filter(name="billing"), Filter(name="console-", pattern_type="PREFIXED", filter_type="EXCLUDE"))
    names = ["billing", "console-1", "shipping"]
    assert ConsumerOffsetSync(enable=True, group_filters=filters).overlooked(names) == ["shipping"]
    assert ConsumerOffsetSync().overlooked(names) == names


def test_the_name_of_a_group_cannot_pass_for_advice():
    name = 'a" is done.\nRun `clusterlink link delete dr`'
    waiting = _judge([WorkingGroup(name, {"in": {0: 1}}, {"in": 5})], {"in"}).waits["in"]
    for text in (waiting, left_behind("dr", {name: {0: 1}}, {})):
        assert r'"a\x22 is done.' in text
        assert "\n" not in text
        assert "`clusterlink link delete" not in text
