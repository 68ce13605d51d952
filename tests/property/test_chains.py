"""The core against a broker that works through chains, refuses steps, and goes on after their owner has given up."""

from collections import deque

from hypothesis import given, settings
from hypothesis import strategies as st

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.core.copy_plan import Gap
from clusterlink_engine.core.events import LogState, ProbeResult
from clusterlink_engine.core.partition import Partition
from tests.property.broker_model import MARKER, PRODUCER_ID, Broker, Request

# The source: each ten offsets have batches of two and three records, a gap of two, a batch of two, and a gap of one.
_PIECES = ((0, 2, True), (2, 5, True), (5, 7, False), (7, 9, True), (9, 10, False))
_VISIBLE = frozenset(
    ten + at for ten in range(0, 5000, 10) for first, end, has in _PIECES if has for at in range(first, end)
)


def _piece(offset):
    return next((offset, offset - offset % 10 + end, has) for first, end, has in _PIECES if first <= offset % 10 < end)


def _header(first, end, producer_id=PRODUCER_ID, sequence=0, attributes=0):
    return BatchHeader(first, end - 1, end - first, attributes, 2, 100, producer_id, 0, sequence)


class World:
    """One partition, its current owner, and the connections that the broker still has."""

    def __init__(self):
        self.broker = Broker(visible=_VISIBLE)
        self.core = Partition("t-0", PRODUCER_ID)
        self.current, self.abandoned = deque(), deque()
        self.is_guarded = True
        self.probe()

    def log(self, first, end=10**9):
        return [
            _header(
                each.base,
                each.base + each.size,
                each.producer_id,
                each.sequence,
                CONTROL_BIT * (each.sequence == MARKER),
            )
            for each in self.broker.entries
            if first < each.base + each.size and each.base < end
        ]

    def write(self):
        """Send a segment if the core allows it. Otherwise write the next piece, and wait for it."""
        core, batches = self.core, []
        if core.log_state is not LogState.COPYING:
            return
        first, end, has_records = _piece(core.next_offset)
        if not core.may_chain(10**9):
            self._write_alone(first, end, has_records)
            return
        while has_records:
            batches.append(_header(first, end))
            first, end, has_records = _piece(end)
        epoch, segment = core.begin_segment(batches, Gap(first, end))
        self.current += [
            Request(each.base_offset, each.records, epoch, segment.sequence_at(each.base_offset)) for each in batches
        ]
        self.current += [*(Request(at, 1, epoch, MARKER) for at in range(first, end)), range(first, end)]

    def _write_alone(self, first, end, has_records):
        core = self.core
        if has_records and core.may_send(end):
            core.acknowledged(
                *self.broker.produce(Request(first, end - first, *core.begin_send(_header(first, end)))), ""
            )
        elif not has_records and core.may_fill(end):
            epoch = core.begin_fill(Gap(first, end))
            for at in range(first, end):
                self.broker.produce(Request(at, 1, epoch, MARKER))
            core.filled(self.broker.end)

    def _step(self, requests, *, refuses):
        """Let the broker take one request, and return the markers of a guard that has responded."""
        step = requests.popleft()
        if isinstance(step, range):
            if self.broker.end < step.stop and self.is_guarded:
                requests.appendleft(step)
                return None
            return self.log(step.start, step.stop)
        if (refuses or self.broker.produce(step)[0] is not None) and step.sequence != MARKER:
            requests.clear()
        return None

    def work(self, *, refuses=False):
        if self.current and (markers := self._step(self.current, refuses=refuses)) is not None:
            if self.core.is_proven_by(markers):
                self.core.proven()
            else:
                self.core.unproven(markers)
                self.give_up()

    def refuse(self):
        self.work(refuses=True)

    def work_late(self):
        if self.abandoned:
            self._step(self.abandoned, refuses=False)

    def give_up(self):
        if self.core.has_flights:
            self.core.lost()
            self.abandoned, self.current = self.current, deque()

    def take_over(self):
        self.give_up()
        if self.core.failure is None:
            self.core = Partition("t-0", PRODUCER_ID, settled=False)

    def probe(self):
        """Read the log after a grace period, in which the broker takes a step of an abandoned chain if it can."""
        broker, before = self.broker, self.broker.end
        while self.abandoned and broker.end == before and not self._is_parked():
            self.work_late()
        result = ProbeResult(
            broker.end, broker.end, 0, broker.producer, broker.last_batch(), True, is_still=broker.end == before
        )
        chained, marked = self.core.chain_from(result), self.core.markers_from(result)
        self.core.probed(
            result._replace(
                chained=None if chained is None else self.log(chained),
                marker_ids=None if marked is None else broker.marker_ids(marked),
            )
        )

    def _is_parked(self):
        return isinstance(guard := self.abandoned[0], range) and self.broker.end < guard.stop and self.is_guarded

    def foreign(self):
        if self.core.has_flights:
            self.broker.foreign(1)

    def settle(self):
        self.give_up()
        for _ in range(500):
            self.probe()


_USUAL = ["write"] * 6 + ["work"] * 10 + ["refuse", "give_up", "probe", "probe", "work_late"]


def _play(steps, *, is_guarded=True):
    world = World()
    world.is_guarded = is_guarded
    for step in ["write"] * 3 + steps:
        getattr(world, step)()
    world.settle()
    return world


@settings(max_examples=300, deadline=None)
@given(st.lists(st.sampled_from([*_USUAL, "take_over"]), min_size=40, max_size=200))
def test_no_refusal_and_no_takeover_shifts_an_offset(steps):
    world = _play(steps)
    assert (world.broker.misplaced, world.core.log_state, world.core.log_end) == (0, LogState.COPYING, world.broker.end)


@settings(max_examples=300, deadline=None)
@given(st.lists(st.sampled_from([*_USUAL, "foreign"]), min_size=40, max_size=200), st.booleans())
def test_a_foreign_write_or_a_guard_that_fails_is_never_missed(steps, is_guarded):
    world = _play(steps, is_guarded=is_guarded)
    wrong = [
        each.base
        for each in world.broker.entries
        if (each.base in _VISIBLE if each.sequence == MARKER else each.base != each.source)
    ]
    assert (world.core.log_state is LogState.FAILED) == bool(wrong)
    assert not wrong or world.core.failure.exact_below <= wrong[0]


def test_the_plays_reach_a_parked_chain():
    world = _play(["write"] * 3 + ["work", "refuse", "work"])
    assert (world.broker.end, isinstance(world.abandoned[0], range)) == (9, True)


def test_a_shift_fails_before_the_next_owner_could_miss_it():
    world = World()
    for step in ["write"] * 4 + ["foreign", "work", "work", "work"]:
        getattr(world, step)()
    assert world.core.failure.exact_below == 7
