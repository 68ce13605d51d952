"""Beginnings and ends of the histories that the properties of the core play on the model of a broker."""

from itertools import accumulate, cycle

from hypothesis import strategies as st

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader
from tests.property.broker_model import MARKER, Broker, Entry, FirstSequence
from tests.property.source_model import Source
from tests.property.writer_model import Writer

_ROUNDS = 2000


# What a broker takes from a producer id that it has forgotten: each version of Kafka has to do.
RULES = st.sampled_from(FirstSequence)


# What a log can hold, one letter a batch: whole ones of 1 to 4 records, one with every second record of 5, a marker, a hole
# of 3 before a whole one, and an emptied batch of 2.
KINDS = st.lists(st.sampled_from("1234hm_e"), min_size=8, max_size=25)


def _source(start: int, counts: list[int]) -> list[BatchHeader]:
    ends = list(accumulate(counts, initial=start))
    return [
        BatchHeader(base, base + count - 1, count, 0, 2, 100, -1, -1, -1)
        for base, count in zip(ends, counts, strict=False)
    ]


def log(start: int, kinds: list[str]) -> list[BatchHeader]:
    """Return the batches of a source that begins at `start`. See `KINDS` for the letters."""
    batches: list[BatchHeader] = []
    base = start
    for kind in kinds:
        size = {"h": 5, "m": 1, "_": 1, "e": 2}.get(kind) or int(kind)
        base += 3 if kind == "_" else 0
        records = {"h": 3, "e": 0}.get(kind, size)
        attributes = CONTROL_BIT if kind == "m" else 0
        batches.append(
            BatchHeader(base, base + size - 1, records, attributes, 2, 100, -1, -1, -1, leader_epoch=len(batches) // 5)
        )
        base += size
    return batches


def begin(
    start: int, counts: list[int], writers: int, cuts: list[int], rule: FirstSequence
) -> tuple[Broker, list[Writer]]:
    """Start writers for a source without gaps, whose batches have `counts` records."""
    broker = Broker(first_sequence=rule)
    if start:
        copied = Entry(0, start, 0, 0)
        broker.epoch = 0
        broker.entries.append(copied)
        broker.remembered.append(copied)
    broker.watermark = broker.end
    source = Source(_source(start, counts))
    cutting = cycle(cuts)
    begun = [Writer(broker, source, cuts=cutting) for _ in range(writers)]
    for writer in begun:
        for step in (writer.probe, writer.probe, writer.probe, writer.fetch):
            step()
    return broker, begun


def begin_log(
    start: int, kinds: list[str], cuts: list[int], rule: FirstSequence, *, markers: bool
) -> tuple[Broker, list[Writer]]:
    """Start one writer for a source with gaps. Without `markers`, it uses empty transactions."""
    broker, writers = begin(start, [1], 1, cuts, rule)
    source = Source(log(start, kinds))
    broker.visible, broker.allows_markers = source.visible, markers
    writers = [Writer(broker, source, cuts=cycle(cuts))]
    for step in (writers[0].probe, writers[0].probe, writers[0].probe, writers[0].fetch):
        step()
    return broker, writers


def finish(broker: Broker, writers: list[Writer]) -> None:
    """No more faults: everything under way arrives, and all writers come to rest."""
    for _ in range(_ROUNDS):
        for writer in writers:
            writer.work()
        if all(writer.is_done for writer in writers):
            break
    else:
        raise AssertionError(f"never done: {[writer.partition for writer in writers]}")
    for writer in writers:
        for step in (writer.watch, *[writer.probe] * 8):
            step()


def assert_exact_with_gaps(broker: Broker, source: list[BatchHeader], writer: Writer) -> None:
    """Assert that the mirror has every record at its offset, and one marker at every other offset."""
    assert writer.partition.failure is None
    assert broker.misplaced == 0
    start = source[0].base_offset
    visible = broker.visible
    written = [entry for entry in broker.entries if entry.base + entry.size > start]
    filled = [entry.base for entry in written if entry.sequence == MARKER]
    copied = [
        offset for entry in written if entry.sequence != MARKER for offset in range(entry.base, entry.base + entry.size)
    ]
    assert sorted(offset for offset in copied if offset >= start) == sorted(visible)
    assert len(filled) == len(set(filled))
    assert not visible.intersection(filled)
    assert broker.end == source[-1].last_offset + 1
