"""The core against a model of a broker's log, if gaps are filled with empty transactions.

Their markers leave no trace in the state of the link's producer. So they must not hide what else happened to the log.
"""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from clusterlink_engine.model.states import MirrorError
from tests.property.broker_model import MARKER, TRANSACTION_PRODUCER_ID, Broker, FirstSequence, Request
from tests.property.histories import KINDS, RULES, assert_exact_with_gaps, begin_log, finish, log
from tests.property.source_model import Source
from tests.property.writer_model import Writer

# The beginning of a log, in the letters of `KINDS`. It is short, because the first gap is a special case.
_BEFORE = st.lists(st.sampled_from("12m_"), max_size=5)


def _copied(before: list[str], after: list[str], rule: FirstSequence) -> tuple[Broker, Writer]:
    """Copy a log up to the end of its part `before`."""
    broker, (writer,) = begin_log(0, [*before, *after], [1], rule, markers=False)
    writer.partition.write_limit = end = log(0, before)[-1].last_offset + 1
    while writer.partition.log_end < end:
        writer.work()
    writer.partition.write_limit = None
    return broker, writer


def _assert_failed(writer: Writer, error: MirrorError) -> None:
    assert writer.partition.failure is not None
    assert writer.partition.failure.error is error


@settings(max_examples=200)
@given(kinds=KINDS, rule=RULES, rounds=st.integers(0, 20), forgets=st.booleans())
def test_a_marker_that_a_coordinator_writes_twice_is_found(
    kinds: list[str], rule: FirstSequence, rounds: int, forgets: bool
) -> None:
    """The second marker takes the offset of the next record, which must not be skipped."""
    broker, (writer,) = begin_log(0, [*kinds, "m", "1"], [1], rule, markers=False)
    for _ in range(rounds):
        if broker.end < writer.source.end - 2:
            writer.work()
    while not (writer.partition.is_idle and broker.end in broker.visible and broker.repeat_marker()):
        writer.work()
    if forgets:
        broker.forget()
    writer.watch()
    finish(broker, [writer])
    _assert_failed(writer, MirrorError.FOREIGN_WRITE)


def _inside_a_gap(before: list[str], rule: FirstSequence) -> tuple[Broker, Writer]:
    """Copy a log up to the first offset of a gap that has three more."""
    broker, (writer,) = begin_log(0, [*before, "m", "_", "4"], [1], rule, markers=False)
    end = log(0, [*before, "m"])[-1].last_offset + 1
    writer.source.most = len(writer.source.batches)  # Only the fetched part of a gap is known to be one.
    writer.restart()
    while writer.partition.log_end < end:
        writer.work()
    return broker, writer


@settings(max_examples=200)
@given(
    before=_BEFORE,
    rule=RULES,
    repeats=st.integers(1, 5),
    when=st.sampled_from(["idle", "filling", "lost"]),
    forgets=st.booleans(),
    dies_after=st.none() | st.integers(0, 6),
)
def test_repeated_markers_are_harmless_as_long_as_the_gap_has_room(
    before: list[str], rule: FirstSequence, repeats: int, when: str, forgets: bool, dies_after: int | None
) -> None:
    broker, writer = _inside_a_gap(before, rule)
    if when != "idle":
        writer.send()
        writer.arrive()
    for _ in range(repeats):
        broker.repeat_marker()
    if when == "lost":
        writer.cut(0)
    if forgets:
        broker.forget()
    writer.watch()
    has_room = not broker.misplaced
    if dies_after is not None:
        for _ in range(dies_after):
            writer.work()
        writer.restart()
    finish(broker, [writer])
    if has_room:
        assert_exact_with_gaps(broker, writer.source.batches, writer)
    else:
        _assert_failed(writer, MirrorError.FOREIGN_WRITE)


@settings(max_examples=200)
@given(before=_BEFORE, rule=RULES, writes=st.permutations(["marker", "record"]), is_mistaken=st.booleans())
def test_a_foreign_record_inside_a_gap_is_found(
    before: list[str], rule: FirstSequence, writes: list[str], is_mistaken: bool
) -> None:
    """Also if it was taken for the marker of a fill, so that only this marker looks like a surplus."""
    broker, writer = _inside_a_gap(before, rule)
    if is_mistaken:
        writer.send()
        writer.requests.clear()
        broker.foreign(1)
        writer.apply(writer.partition.filled(broker.end))
    for write in ["marker"] if is_mistaken else writes:
        if write == "record":
            broker.foreign(1)
        else:
            broker.produce(Request(broker.end, 1, 0, MARKER, producer_id=TRANSACTION_PRODUCER_ID))
    writer.watch()
    finish(broker, [writer])
    _assert_failed(writer, MirrorError.FOREIGN_WRITE)


@given(before=_BEFORE, rule=RULES)
def test_the_marker_of_another_client_inside_a_gap_is_found(before: list[str], rule: FirstSequence) -> None:
    broker, writer = _inside_a_gap(before, rule)
    broker.produce(Request(broker.end, 1, 0, MARKER, producer_id=99))
    finish(broker, [writer])
    _assert_failed(writer, MirrorError.FOREIGN_WRITE)


@pytest.mark.parametrize("markers", [True, False])
def test_only_a_link_without_markers_blames_a_repeated_marker(markers: bool) -> None:
    broker, (writer,) = begin_log(0, ["1", "m", "1"], [1], FirstSequence.ANY, markers=markers)
    finish(broker, [writer])
    broker.foreign(1)
    finish(broker, [writer])
    assert ("empty transactions" in writer.partition.failure.message) is not markers


@settings(max_examples=200)
@given(before=_BEFORE, rule=RULES, foreign=st.booleans())
@example(before=["m"], rule=FirstSequence.ANY, foreign=False)
@example(before=[], rule=FirstSequence.ANY, foreign=True)
def test_a_marker_does_not_hide_a_lost_record(before: list[str], rule: FirstSequence, foreign: bool) -> None:
    """The marker or a foreign record takes the offset, so the log is not too short. The producer state shows the loss."""
    broker, writer = _copied(["1", *before, "1"], ["m", "1"], rule)
    writer.fetch()
    writer.send()
    broker.truncate()
    if foreign:
        broker.foreign(1)
    writer.arrive()
    writer.cut(0)
    finish(broker, [writer])
    _assert_failed(writer, MirrorError.MIRROR_TOPIC_CHANGED)


@settings(max_examples=100)
@given(before=_BEFORE, rule=RULES, probes=st.integers(1, 3))
def test_the_next_owner_finds_a_marker_at_the_offset_of_a_record(
    before: list[str], rule: FirstSequence, probes: int
) -> None:
    """Further probes before its first fetch must not end the comparison with the source."""
    broker, writer = _copied([*before, "m"], ["1", "1"], rule)
    broker.repeat_marker()
    writer.restart()
    for _ in range(probes):
        writer.cut(0)
        for _ in range(8):
            writer.probe()
    finish(broker, [writer])
    _assert_failed(writer, MirrorError.FOREIGN_WRITE)


def test_the_next_owner_finds_two_markers_that_cover_a_record_and_its_marker() -> None:
    broker, writer = _copied(["1", "m"], ["1", "m", "1"], FirstSequence.ANY)
    broker.repeat_marker()
    broker.repeat_marker()
    writer.restart()
    finish(broker, [writer])
    _assert_failed(writer, MirrorError.FOREIGN_WRITE)


@settings(max_examples=300)
@given(before=_BEFORE, after=KINDS, rule=RULES, repeats=st.integers(1, 12), cuts=st.integers(0, 5))
def test_the_next_owner_fails_exactly_if_repeated_markers_cover_a_record(before, after, rule, repeats, cuts):
    broker, writer = _copied([*before, "m"], ["1", *after, "4", "4", "4"], rule)
    if cuts % 2:  # The markers begin somewhere in `after`, also inside a gap or a batch with holes.
        for _ in range(repeats):
            writer.work()
    for _ in range(repeats):
        if broker.end < writer.source.end - 1:
            broker.repeat_marker()
    has_room = not broker.misplaced
    writer.restart()
    for _ in range(cuts):
        writer.work()
        writer.cut(0)
    finish(broker, [writer])
    if has_room:
        assert_exact_with_gaps(broker, writer.source.batches, writer)
    else:
        _assert_failed(writer, MirrorError.FOREIGN_WRITE)


@settings(max_examples=100)
@given(before=_BEFORE, rule=RULES)
@example(before=["2", "m"], rule=FirstSequence.ANY)
def test_foreign_records_that_replace_lost_ones_are_found(before: list[str], rule: FirstSequence) -> None:
    broker, writer = _copied([*before, "2"], ["1"], rule)
    broker.truncate()
    broker.foreign(2)
    writer.cut(0)
    finish(broker, [writer])
    _assert_failed(writer, MirrorError.FOREIGN_WRITE)


@settings(max_examples=100)
@given(kinds=KINDS, rule=RULES, foreign=st.integers(0, 2), loses_responses=st.booleans())
def test_a_link_continues_behind_a_marker_from_before_its_start(
    kinds: list[str], rule: FirstSequence, foreign: int, loses_responses: bool
) -> None:
    """The broker still remembers the link's producer in epoch 0, with a sequence that is not the log end."""
    broker = Broker(first_sequence=rule, allows_markers=False)
    broker.produce(Request(0, 3, 0, 0))
    broker.produce(Request(3, 1, 1, MARKER, producer_id=TRANSACTION_PRODUCER_ID))
    if foreign:
        broker.foreign(foreign)
    source = Source(log(broker.end, kinds))
    broker.visible, broker.watermark = source.visible, broker.end
    writer = Writer(broker, source, start_offset=broker.end)
    if loses_responses:
        for step in (*[writer.probe] * 4, writer.fetch, writer.store, writer.send, writer.arrive):
            step()
        writer.cut(0)
    finish(broker, [writer])
    assert_exact_with_gaps(broker, source.batches, writer)
