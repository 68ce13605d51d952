"""The core against models of both logs, while the source is compacted, deletes records, crashes, and changes its leader.

Another client may delete records of the mirror. Nothing of that may fail a partition, shift it, or leave a filler in it.
"""

from itertools import cycle, islice

from hypothesis import given, settings
from hypothesis import strategies as st

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from clusterlink_engine.core.events import LogState
from clusterlink_engine.model.states import MirrorError
from tests.property.broker_model import MARKER, Broker, FirstSequence
from tests.property.source_model import Source, kept
from tests.property.writer_model import Writer

_WORK = [*["work"] * 6, "fetch", "send", "arrive", "response", "probe", "store", "trim", "watch"]
_FAULTS = ["cut", "stale", "restart", "succeed", "forget", "checkpoint_mirror", "crash_mirror"]
_SOURCE = [
    "write",
    "write",
    "write",
    "compact",
    "elect_leader",
    "rebuild",
    "overtake",
    "overtake",
    "checkpoint",
    "crash",
    "crash",
]
_ROUNDS = 2000

Event = tuple[str, int]


def _events(kinds: list[str]) -> st.SearchStrategy[list[Event]]:
    return st.binary(min_size=40, max_size=120).map(
        lambda data: [(kinds[byte % len(kinds)], byte // len(kinds)) for byte in data]
    )


# What is written again and again: batches of 1 to 4 records, one with every second record of 5, and a marker; each with whether
# a new leader appends it.
_BATCHES = st.lists(st.tuples(st.sampled_from("1234hm"), st.booleans()), min_size=3, max_size=8)


class World:
    """A source that is written while it is mirrored, and what happens to it and its mirror.

    The source's cleaner and its retention work where the mirror is just then: elsewhere they change nothing for it.
    """

    def __init__(self, kinds: list[tuple[str, bool]], rule: FirstSequence = FirstSequence.ANY) -> None:
        self._coming = cycle(kinds)
        self.source = Source([_batch(0, kinds[0][0])], most=2)
        self.broker = Broker(first_sequence=rule)
        self.writer = Writer(self.broker, self.source, stores_late=True)
        self._write(3)

    def _write(self, count: int) -> None:
        for kind, is_new_leader in islice(self._coming, count):
            self.source.write(_batch(self.source.end, kind), is_new_leader=is_new_leader)
        self.broker.visible = self.source.visible

    def happen(self, event: Event) -> None:  # noqa: C901 - a table, in truth
        """Let something happen: its kind, and how much of it."""
        kind, amount = event
        writer, source, broker = self.writer, self.source, self.broker
        match kind:
            case "cut":
                if writer.in_flight:
                    writer.cut(amount % 4)
            case "stale":
                writer.apply_stale()
            case "forget":
                broker.forget()
            case "checkpoint_mirror":
                writer.checkpoint()
            case "crash_mirror":
                broker.crash()
                writer.cut(amount % 4)
            case "restart":
                if not writer.in_flight:
                    writer.restart()
            case "succeed":
                self.writer = writer.succeed()
            case "write":
                self._write(1 + amount % 4)
            case "compact":
                source.compact_around(writer.partition.fetch_offset, amount % 3, 1 + amount // 3)
                broker.visible = source.visible
            case "rebuild":
                source.forget_epoch_before(writer.partition.fetch_offset)
                broker.visible = source.visible
            case "overtake":
                source.delete_records(max(writer.partition.fetch_offset - source.start + amount - 2, 0))
                if amount % 2:  # the writer stores what it plans, and dies before it writes that
                    writer.fetch()
                    writer.store()
                    self.writer = writer.succeed()
            case "elect_leader" | "checkpoint" | "crash":
                getattr(source, kind)()
            case "delete_from_mirror":
                broker.log_start = max(broker.log_start, min(broker.log_start + amount, broker.watermark))
            case _:
                getattr(writer, kind)()

    def finish(self, *, is_finished: bool = False) -> None:
        """No more faults: the writer comes to rest."""
        writer = self.writer
        for _ in range(_ROUNDS):
            if is_finished:
                writer.stop()
            writer.work()
            if writer.partition.log_state is LogState.FAILED or (writer.is_finished if is_finished else writer.is_done):
                break
        else:
            raise AssertionError(f"never done: {writer.partition}")
        if not is_finished:
            for _ in range(4):
                for step in (writer.watch, writer.fetch, writer.store, writer.trim):
                    step()

    def assert_exact(self) -> None:
        """Check that the mirror has all records of the source, and no filler."""
        broker = self.broker
        assert self.writer.partition.failure is None
        assert broker.misplaced == 0
        entries = [entry for entry in broker.entries if entry.base + entry.size > broker.log_start]
        assert not [entry for entry in entries if entry.is_filler]
        copied = {
            offset
            for entry in entries
            if entry.sequence != MARKER
            for offset in range(entry.base, entry.base + entry.size)
        }
        present = {offset for batch in self.source.batches for offset in kept(batch)}
        assert {offset for offset in present if broker.log_start <= offset < broker.end} <= copied


def _batch(base: int, kind: str) -> BatchHeader:
    size = {"h": 5, "m": 1}.get(kind) or int(kind)
    records = 3 if kind == "h" else size
    attributes = CONTROL_BIT if kind == "m" else 0
    return BatchHeader(base, base + size - 1, records, attributes, 2, 100, -1, -1, -1, leader_epoch=0)


@settings(max_examples=250)
@given(kinds=_BATCHES, rule=st.sampled_from(FirstSequence), events=_events([*_WORK, *_FAULTS, *_SOURCE]))
def test_whatever_a_source_does_to_old_records_the_mirror_is_exact_and_nothing_is_reported(
    kinds: list[tuple[str, bool]], rule: FirstSequence, events: list[Event]
) -> None:
    world = World(kinds, rule)
    for event in events:
        world.happen(event)
        assert world.broker.misplaced == 0
    world.finish()
    world.assert_exact()
    assert world.broker.end == world.source.end
    assert not world.broker.warnings
    assert world.broker.log_start >= world.source.start
    assert not world.source.deleted_too_early


@settings(max_examples=100)
@given(kinds=_BATCHES, events=_events([*_WORK, *_FAULTS, "write", "overtake", "delete_from_mirror"]))
def test_records_that_another_client_deletes_from_the_mirror_are_reported(
    kinds: list[tuple[str, bool]], events: list[Event]
) -> None:
    world = World(kinds)
    for event in events:
        world.happen(event)
    world.finish()
    world.assert_exact()
    assert world.broker.warnings or world.broker.log_start == world.source.start


@settings(max_examples=100)
@given(kinds=_BATCHES, events=_events([*_WORK, *_FAULTS, *_SOURCE]))
def test_a_mirror_that_fails_over_at_any_time_has_no_filler_left(
    kinds: list[tuple[str, bool]], events: list[Event]
) -> None:
    world = World(kinds)
    for event in events:
        world.happen(event)
    broker = world.broker
    assert broker.misplaced == 0
    world.source.batches = []  # the source is gone
    start = broker.log_start
    for _ in range(2):  # the engine dies before it has stored that the partition is finished
        world.finish(is_finished=True)
        world.writer.trim()
        assert world.writer.partition.failure is None
        world.writer = world.writer.succeed()
    assert broker.misplaced == 0
    assert not [entry for entry in broker.entries if entry.is_filler and entry.base + entry.size > broker.log_start]
    assert not world.source.deleted_too_early
    # Records behind the last filler stay, although the source has deleted them.
    fillers_end = max((entry.base + entry.size for entry in broker.entries if entry.is_filler), default=0)
    assert broker.log_start <= max(start, fillers_end, broker.memory.trimmed_to)


@settings(max_examples=100)
@given(kinds=_BATCHES, events=_events([*_WORK, *_FAULTS, "write", "compact"]))
def test_the_next_owner_finds_a_marker_that_came_twice(kinds: list[tuple[str, bool]], events: list[Event]) -> None:
    """It takes the place of a record, unless the source has a gap there, too."""
    world = World(kinds)
    for event in events:
        world.happen(event)
        if not world.writer.in_flight and not world.writer.stale and world.broker.repeat_marker():
            break
    world.writer.restart()
    world.happen(("write", 3))
    world.finish()
    failure, markers = world.writer.partition.failure, [e.base for e in world.broker.entries if e.sequence == MARKER]
    if world.broker.visible.intersection(markers):
        assert failure is not None
        assert failure.error is MirrorError.FOREIGN_WRITE
    else:
        world.assert_exact()


@settings(max_examples=300)
@given(kinds=_BATCHES, events=_events([*_WORK, "cut", "stale", "succeed", "doubt", "refuse", "write", "overtake"]))
def test_a_failover_waits_for_what_is_pending_and_writes_nothing(kinds, events):
    world = World(kinds)
    for event in events:
        world.happen(event)
    writer, broker = world.writer, world.broker
    pending = sum(request.size for request in (*writer.stale, *writer.requests))
    highest_end, world.source.batches = broker.end + pending, []
    world.finish(is_finished=True)
    assert not (writer.stale)
    assert not (writer.requests)
    assert (broker.end <= highest_end, writer.partition.log_end) == (True, broker.end)


@settings(max_examples=300)
@given(kinds=_BATCHES, events=_events([*_WORK, "cut", "stale", "succeed", "doubt", "refuse", "write"]))
def test_no_batch_is_appended_after_a_promote_however_late_it_arrives(kinds, events):
    """The mirror has caught up, so the broker takes each one for a duplicate."""
    world, in_doubt = World(kinds), []
    for event in events:
        if event[0] in ("cut", "succeed"):
            in_doubt += [request for request in world.writer.requests if request.sequence != MARKER]
        world.happen(event)
    world.finish()
    world.finish(is_finished=True)
    for request in in_doubt:
        world.broker.produce(request)
    assert world.broker.end == world.source.end
