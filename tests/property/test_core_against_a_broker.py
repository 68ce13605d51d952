"""The core against a model of a broker's log, with faults in any order: a batch never comes to another offset than its own."""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import AppendError, LogState
from clusterlink_engine.core.send_window import MAX_IN_FLIGHT
from clusterlink_engine.model.states import MirrorError
from tests.property.broker_model import MODULUS, Broker, FirstSequence
from tests.property.histories import KINDS, RULES, assert_exact_with_gaps, begin, begin_log, finish
from tests.property.writer_model import Writer

_WORK = ["fetch", "send", "send", "burst", "arrive", "drain", "response", "probe", "probe"]
_LOSS = ["cut", "stale", "lose_again", "watch", "commit"]

Event = tuple[str, int, int]


def _events(kinds: list[str]) -> st.SearchStrategy[list[Event]]:
    """Events as bytes: quick to draw, and they shrink well."""

    def event(byte: int) -> Event:
        rest, kind = divmod(byte, len(kinds))
        amount, number = divmod(rest, 3)
        return kinds[kind], number, amount

    return st.binary(min_size=40, max_size=200).map(lambda data: [event(byte) for byte in data])


# How many records the mirror has at the beginning: none, or so many that sequences wrap soon.
_STARTS = st.sampled_from([0, MODULUS - 6])
_COUNTS = st.lists(st.integers(1, 4), min_size=8, max_size=25) | st.lists(st.integers(1, 2), min_size=40, max_size=60)


# How many batches each fetch merges at most: none, or another number each time, so that the next owner splits differently.
_CUTS = st.just([1]) | st.lists(st.integers(1, 10), min_size=2, max_size=6)


def _burst(writer: Writer, batches: int) -> None:
    """Send more batches than a broker can deduplicate."""
    for _ in range(batches):
        writer.fetch()
        writer.send()


def _happen(event: Event, broker: Broker, writers: list[Writer]) -> None:  # noqa: C901 - a table, in truth
    kind, number, amount = event
    writer = writers[number % len(writers)]
    match kind:
        case "cut":
            if writer.in_flight:
                writer.cut(amount * (1 + 4 * number))
        case "reconnect":
            if writer.in_flight:
                writer.cut(amount)
                if amount % 2:
                    writer.cut(amount)  # and then the leader moves
            for step in (*[writer.probe] * 4, writer.fetch, writer.send, writer.arrive):
                step()
        case "forget_and_stale":
            broker.forget()
            writer.apply_stale()
        case "lose_again":
            writer.cut(amount)
        case "send":
            for _ in range(amount + 1):
                writer.send()
        case "burst":
            _burst(writer, 8 + 6 * amount)
        case "drain":
            for _ in range(6 + amount):
                writer.arrive()
        case "stale":
            writer.apply_stale()
        case "commit":
            broker.watermark = broker.end
        case "foreign":
            broker.foreign(amount + 1)
        case "forget":
            broker.forget()
        case "restart":
            if not writer.in_flight:
                writer.restart()
        case "succeed":
            writers[number % len(writers)] = writer.succeed()
        case "forget_and_restart":
            if not writer.in_flight:
                writer.restart()
                broker.forget()
        case "permission":
            # A process changes to transactions when markers are refused. Only its successor can change back.
            if not writer.in_flight:
                broker.allows_markers = not broker.allows_markers
                if not broker.allows_markers:
                    writer.choose_filling()
        case "truncate":
            quiet = not any(other.in_flight or other.stale for other in writers)
            if quiet and len(broker.remembered) > 1:
                broker.truncate()
        case "truncate_and_lose":
            # No leader loses records without a restart or another one's election, and both break connections.
            if not any(other.in_flight or other.stale for other in writers) and len(broker.entries) > 1:
                broker.truncate()
                for other in writers:
                    other.cut(0)
        case _:
            getattr(writer, kind)()


def _assert_exact(broker: Broker, source: list[BatchHeader], writers: list[Writer]) -> None:
    assert [writer.partition.failure for writer in writers] == [None] * len(writers)
    assert broker.misplaced == 0
    copied = [entry for entry in broker.entries if entry.base >= source[0].base_offset]
    ends = {batch.last_offset + 1 for batch in source}
    assert {entry.base + entry.size for entry in copied} <= ends
    assert sum(entry.size for entry in copied) == sum(batch.records for batch in source)
    assert broker.end == max(ends)


@settings(max_examples=150)
@given(
    start=_STARTS,
    counts=_COUNTS,
    cuts=_CUTS,
    rule=RULES,
    number=st.integers(1, 3),
    events=_events([*_WORK, *_LOSS, "refuse", "doubt", "restart", "truncate"]),
)
def test_uncoordinated_writers_with_every_fault_leave_an_exact_log(
    start: int, counts: list[int], cuts: list[int], rule: FirstSequence, number: int, events: list[Event]
) -> None:
    broker, writers = begin(start, counts, number, cuts, rule)
    for event in events:
        _happen(event, broker, writers)
        assert broker.misplaced == 0
    finish(broker, writers)
    _assert_exact(broker, writers[0].source.batches, writers)


@settings(max_examples=400)
@given(
    start=_STARTS,
    counts=_COUNTS,
    cuts=_CUTS,
    rule=RULES,
    events=_events([*_WORK, *_LOSS, "reconnect", "doubt", "restart", "forget", "forget_and_stale"]),
)
def test_a_broker_that_forgets_at_any_time_does_not_shift_the_only_writer(
    start: int, counts: list[int], cuts: list[int], rule: FirstSequence, events: list[Event]
) -> None:
    broker, writers = begin(start, counts, 1, cuts, rule)
    for event in events:
        _happen(event, broker, writers)
        assert broker.misplaced == 0
    finish(broker, writers)
    _assert_exact(broker, writers[0].source.batches, writers)


@settings(max_examples=150)
@given(
    start=_STARTS,
    counts=_COUNTS,
    cuts=_CUTS,
    rule=RULES,
    events=_events([*_WORK, *_LOSS, "refuse", "doubt", "forget_and_restart"]),
)
def test_a_restart_after_the_broker_forgot_is_exact_whatever_is_refused(
    start: int, counts: list[int], cuts: list[int], rule: FirstSequence, events: list[Event]
) -> None:
    broker, writers = begin(start, counts, 1, cuts, rule)
    for event in events:
        _happen(event, broker, writers)
        assert broker.misplaced == 0
    finish(broker, writers)
    _assert_exact(broker, writers[0].source.batches, writers)


@settings(max_examples=150)
@given(
    start=_STARTS,
    counts=_COUNTS,
    cuts=_CUTS,
    rule=RULES,
    number=st.integers(1, 2),
    before=_events([*_WORK, *_LOSS, "doubt"]),
    foreign=st.integers(0, 3),
    after=_events([*_WORK, *_LOSS, "doubt", "foreign"]),
)
def test_a_foreign_write_shifts_what_is_in_flight_at_most_and_is_found(
    start: int,
    counts: list[int],
    cuts: list[int],
    rule: FirstSequence,
    number: int,
    before: list[Event],
    foreign: int,
    after: list[Event],
) -> None:
    broker, writers = begin(start, counts, number, cuts, rule)
    for event in before:
        _happen(event, broker, writers)
    assert broker.misplaced == 0
    broker.foreign(foreign + 1)
    for event in after:
        _happen(event, broker, writers)
    finish(broker, writers)
    assert broker.misplaced <= broker.most_in_flight * number
    for writer in writers:
        assert writer.partition.log_state is LogState.FAILED, writer.partition
        assert writer.partition.failure is not None
        assert writer.partition.failure.error is MirrorError.FOREIGN_WRITE
    exact = [entry for entry in broker.entries if entry.base < (broker.foreign_from or 0)]
    assert all(entry.base == entry.source for entry in exact)


@settings(max_examples=150)
@given(
    start=_STARTS,
    counts=_COUNTS,
    cuts=_CUTS,
    rule=RULES,
    before=_events([*_WORK, *_LOSS, "doubt", "forget", "restart"]),
    foreign=st.integers(0, 3),
    after=_events([*_WORK, *_LOSS, "doubt", "forget", "restart", "foreign"]),
)
@example(  # sequences wrap while the broker forgets the producer: only the batch with sequence 0 is taken
    start=MODULUS - 6,
    counts=[1, 1, 4, 1, 1, 1, 1, 1],
    cuts=[1],
    rule=FirstSequence.ZERO,
    before=[
        *[("fetch", 0, 0)] * 35,
        ("send", 0, 0),
        ("send", 0, 2),
        ("forget", 0, 2),
        ("arrive", 2, 2),
        ("cut", 0, 3),
        ("probe", 1, 1),
    ],
    foreign=0,
    after=[],
)
def test_a_foreign_write_is_found_even_if_the_broker_forgets(
    start: int,
    counts: list[int],
    cuts: list[int],
    rule: FirstSequence,
    before: list[Event],
    foreign: int,
    after: list[Event],
) -> None:
    """The last batch decides: it is from another client, or ours at another offset than its sequence says."""
    broker, writers = begin(start, counts, 1, cuts, rule)
    for event in before:
        _happen(event, broker, writers)
    assert broker.misplaced == 0
    broker.foreign(foreign + 1)
    for event in after:
        _happen(event, broker, writers)
    finish(broker, writers)
    assert broker.misplaced <= broker.most_in_flight
    failure = writers[0].partition.failure
    assert failure is not None
    assert failure.error is MirrorError.FOREIGN_WRITE


@settings(max_examples=800)
@given(
    start=st.sampled_from([0, 1000]),
    kinds=KINDS,
    cuts=_CUTS,
    rule=RULES,
    markers=st.booleans(),
    events=_events(
        [*_WORK, *_WORK, *_LOSS, "refuse", "doubt", "restart", "succeed", "truncate_and_lose", "permission"]
    ),
)
def test_gaps_are_filled_once_and_data_is_never_shifted_whatever_fails(
    start: int, kinds: list[str], cuts: list[int], rule: FirstSequence, markers: bool, events: list[Event]
) -> None:
    broker, writers = begin_log(start, kinds, cuts, rule, markers=markers)
    for event in events:
        _happen(event, broker, writers)
        assert broker.misplaced == 0
    finish(broker, writers)
    assert_exact_with_gaps(broker, writers[0].source.batches, writers[0])


@settings(max_examples=400)
@given(
    kinds=KINDS,
    cuts=_CUTS,
    rule=RULES,
    markers=st.booleans(),
    events=_events([*_WORK, *_WORK, *_LOSS, "doubt", "restart", "succeed", "forget", "permission"]),
)
def test_gaps_are_filled_once_even_if_the_broker_forgets(
    kinds: list[str], cuts: list[int], rule: FirstSequence, markers: bool, events: list[Event]
) -> None:
    broker, writers = begin_log(0, kinds, cuts, rule, markers=markers)
    for event in events:
        _happen(event, broker, writers)
        assert broker.misplaced == 0
    finish(broker, writers)
    assert_exact_with_gaps(broker, writers[0].source.batches, writers[0])


@settings(max_examples=400)
@given(
    kinds=KINDS,
    cuts=_CUTS,
    rule=RULES,
    markers=st.booleans(),
    before=_events([*_WORK, *_WORK, "commit"]),
    foreign=st.integers(0, 3),
    after=_events([*_WORK, *_WORK, "commit", "watch"]),
)
def test_a_foreign_write_is_found_in_a_log_with_gaps(
    kinds: list[str],
    cuts: list[int],
    rule: FirstSequence,
    markers: bool,
    before: list[Event],
    foreign: int,
    after: list[Event],
) -> None:
    """Unless, in the same moment, a connection breaks, and as many markers are lost as another client wrote."""
    broker, writers = begin_log(0, kinds, cuts, rule, markers=markers)
    for event in before:
        _happen(event, broker, writers)
    broker.foreign(foreign + 1)
    for event in after:
        _happen(event, broker, writers)
    finish(broker, writers)
    failure = writers[0].partition.failure
    assert failure is not None
    assert failure.error is MirrorError.FOREIGN_WRITE


@settings(max_examples=400)
@given(
    kinds=KINDS,
    rule=RULES,
    markers=st.booleans(),
    events=_events(["work", "work", "work", "send", "lose_again", "forget"]),
)
def test_a_connection_can_break_after_any_write(
    kinds: list[str], rule: FirstSequence, markers: bool, events: list[Event]
) -> None:
    """Whole rounds of work get further than single steps do, for example past the first gap."""
    broker, writers = begin_log(0, kinds, [1], rule, markers=markers)
    for event in events:
        if event[0] == "forget" and writers[0].in_flight:
            continue  # After a refused batch, the next one would be accepted. See "What remains" on the page on exactness.
        _happen(event, broker, writers)
        if event[0] == "lose_again":
            for _ in range(4):
                writers[0].probe()
    finish(broker, writers)
    assert_exact_with_gaps(broker, writers[0].source.batches, writers[0])


def _full_window(rule: FirstSequence) -> tuple[Broker, Writer]:
    broker, (writer,) = begin(10, [1] * (MAX_IN_FLIGHT + 50), 1, [1], rule)
    _burst(writer, MAX_IN_FLIGHT + 50)
    assert writer.in_flight == MAX_IN_FLIGHT
    return broker, writer


@pytest.mark.parametrize("rule", FirstSequence)
def test_repeats_that_are_too_old_to_be_deduplicated_are_refused(rule: FirstSequence) -> None:
    """The whole window of an earlier owner arrives after its successor has written the same batches."""
    broker, first = _full_window(rule)
    late = list(first.requests)
    second = Writer(broker, first.source, generation=2)
    finish(broker, [second])
    assert {broker.produce(request)[0] for request in late} == {AppendError.OUT_OF_SEQUENCE}
    _assert_exact(broker, first.source.batches, [second])


@pytest.mark.parametrize("rule", FirstSequence)
def test_a_foreign_write_shifts_one_window_at_most(rule: FirstSequence) -> None:
    broker, writer = _full_window(rule)
    broker.foreign(1)
    while writer.requests:
        writer.arrive()
    finish(broker, [writer])
    assert broker.misplaced == MAX_IN_FLIGHT
    assert writer.partition.failure is not None
    assert writer.partition.failure.error is MirrorError.FOREIGN_WRITE


@given(rule=RULES, appended=st.integers(0, 20), refused=st.integers(0, 20), is_cut=st.booleans())
def test_a_broker_that_refuses_and_then_forgets_within_one_window_is_noticed(
    rule: FirstSequence, appended: int, refused: int, is_cut: bool
) -> None:
    """This is one of the rare cases of the manual. The mirror is exact or FAILED, and is never silently shifted."""
    broker, writer = _full_window(rule)
    for step in (*[writer.arrive] * appended, writer.refuse, *[writer.arrive] * refused, broker.forget):
        step()
    while writer.requests:
        writer.arrive()
    if is_cut:
        writer.cut(0)
    finish(broker, [writer])
    if rule is not FirstSequence.ZERO:
        assert 0 < broker.misplaced < MAX_IN_FLIGHT
        assert writer.partition.log_state is LogState.FAILED
    else:
        assert broker.misplaced == 0
