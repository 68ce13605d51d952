"""The encoder with drawn logs: its C code against its Python form, and both against the decoder of kafka-python."""

import ctypes
import random
import struct
from typing import NamedTuple

import pytest

from clusterlink_engine.wire.records.batch import TornBatchError, crc32c, split
from clusterlink_engine.wire.records.compression import SNAPPY, CompressionError
from clusterlink_engine.wire.records.encoding import encode, rewrite_compiled
from clusterlink_engine.wire.records.rewriting import Rules, rewrite_in_python
from clusterlink_engine.wire.records.splitting import IS_COMPILED
from tests.property.test_records import APPEND_TIME, DELETE_HORIZON, TRANSACTIONAL, Record, compressed, plain, seen
from tests.support import raw
from tests.support.logs import encoded
from tests.support.mutation import mutated
from tests.support.seed import EFFORT, SEED


class Log(NamedTuple):
    """Batches, the records that a consumer of committed records sees, and the aborted transactions with their ends."""

    batches: list[bytes]
    records: list[Record]
    aborted: list[tuple[int, int, int]]
    end: int


def _with_body(batch: bytes, body: bytes) -> bytes:
    made = bytearray(batch[:61]) + body
    struct.pack_into(">i", made, 8, len(made) - 12)
    struct.pack_into(">I", made, 17, crc32c(bytes(made[21:])))
    return bytes(made)


def drawn_log(draw: random.Random, *, aborts: bool = False, is_dense: bool = False) -> Log:
    """Return a log with some of: all codecs, holes, append times, transactions, and batches from tiny to large."""
    batches, visible, aborted, offset = [], [], [], 0
    codecs = draw.sample(range(5), draw.choice([1, 1, 2]))
    holes = [0] if is_dense else draw.choice([[0], [0, 0, 0, 1], [0, 1, 7], [0] * 30 + [300]])
    kinds = draw.choice([[0], [APPEND_TIME], [0, DELETE_HORIZON], [0, TRANSACTIONAL]])
    sizes = draw.choice([[9], [0, 60], [9, 9, 9, 2100]])
    for _ in range(draw.randint(1, 40)):
        records = []
        for _ in range(draw.choice([1, 1, 2, 9])):
            offset += draw.choice(holes)
            at = draw.choice([-1, 0, 2**45, 1_700_000_000_000 + offset])
            value = draw.choice([None, draw.randbytes(draw.choice(sizes)), bytes(draw.choice(sizes))])
            records.append(Record(offset, at, b"key-%d" % offset, value, draw.choice([[], [("a", None), ("", b"b")]])))
            offset += 1
        offset += draw.choice(holes)
        base, codec, kind, producer = records[0].offset, draw.choice(codecs), draw.choice(kinds), draw.choice([8, 9])
        batch = encoded(records, attributes=codec | kind, last_delta=offset - 1 - base, producer_id=producer)
        batches.append(_with_body(batch, compressed(codec, batch[61:], framed=draw.random() < 0.5)))
        is_aborted = aborts and kind == TRANSACTIONAL and producer == 9 and draw.random() < 0.3
        visible += [] if is_aborted else seen(batches[-1], base)
        if kind == TRANSACTIONAL:
            aborted += [(producer, base, offset)] if is_aborted else []
            marker = Record(offset, 0, struct.pack(">hh", 0, not is_aborted), bytes(6), [])
            batches.append(encoded([marker], attributes=0x30, producer_id=producer))
            offset += 1
    return Log(batches, visible, aborted, offset)


def _drawn_rules(draw: random.Random, log: Log) -> Rules:
    first = draw.choice([0, draw.randrange(log.end)])
    end = draw.choice([log.end, draw.randint(first + 1, log.end)])
    return Rules(
        first,
        end,
        draw.choice([100, 900, 10**6]),
        draw.choice([3000, 10**6]),
        draw.choice([0, 5, 1000]),
        max_records=draw.choice([3, 500]),
        max_span_ms=draw.choice([0, 1000, 2**62]),
    )


def exactly(data: bytes) -> memoryview:
    """Return a copy of just this size, as bytearrays are not, so that a sanitizer sees the first byte beyond."""
    return memoryview((ctypes.c_ubyte * len(data)).from_buffer_copy(data)).cast("B") if data else memoryview(b"")


_PLAIN, _OUT, _SCRATCH = (exactly(bytes(1 << 21)) for _ in range(3))


def compare_forms(data: bytes, rules: Rules, out: memoryview = _OUT) -> bool:
    """Check that the C code has the result of the Python form, or none. Return whether it has one."""
    found = rewrite_compiled(data, rules, _PLAIN, out)
    if found is not None:
        expected = rewrite_in_python(data, rules, _SCRATCH)
        assert ([vars(run) for run in found.runs], found.end) == ([vars(run) for run in expected.runs], expected.end)
    return found is not None


def draws(count: int) -> list[random.Random]:
    return [random.Random(f"{SEED}-{number}") for number in range(count * EFFORT)]


def test_records_stay_what_and_where_they_are_and_fillers_take_the_short_gaps() -> None:
    for draw in draws(200):
        log = drawn_log(draw)
        rules, data, codec = _drawn_rules(draw, log), b"".join(log.batches), draw.randrange(5)
        assert compare_forms(data, rules) == compare_forms(data, rules._replace(divides=True)) == IS_COMPILED
        expected = [record for record in log.records if rules.first <= record.offset < rules.end]
        found, offsets = [], {record.offset for record in expected}
        while rules.first < rules.end:
            result = encode(data, codec, rules, _SCRATCH[: draw.choice([50_000, 1 << 21])])
            assert result.end > rules.first
            position = rules.first
            for batch, count in result.batches:
                records = seen(batch.view, batch.header.base_offset)
                real = [record for record in records if record.offset in offsets]
                assert records == with_fillers(real, records[0].offset), "a filler is in the batch of its record"
                assert (len(records) - len(real), split(batch.view)[0].header.attributes) == (count, codec)
                assert len(batch.view) <= rules.max_bytes or len(records) == 1
                assert batch.header.max_timestamp == max(record.timestamp for record in records)
                if hole := records[0].offset - position:
                    assert records[0] == real[0], "a gap is filled as a whole or not at all"
                    assert hole > rules.max_gap or rules.max_bytes < 10**6, "only a gap that does not fit stays"
                found, position = found + real, records[-1].offset + 1
            rules = rules._replace(first=result.end)
        assert found == expected


def with_fillers(records, first):
    """Return records with a tombstone in each gap from an offset on, which has the key and timestamp of the next one."""
    filled = []
    for record in records:
        filled += [
            Record(at, record.timestamp, record.key, None, []) for at in range(first + len(filled), record.offset)
        ]
        filled.append(record)
    return filled


@pytest.mark.parametrize("compiled", [False, True])
@pytest.mark.parametrize(
    ("key", "gap", "fillers"),
    [(bytes(64), 5000, 5000), (bytes(1024), 32, 32), (bytes(1024), 33, 0), (b"", 9, 9), (None, 9, 9)],
    ids=["short", "long", "long-and-often", "empty", "none"],
)
def test_a_long_key_is_repeated_only_in_a_short_gap(compiled, key, gap, fillers):
    records = [Record(0, 5, b"first", b"", []), Record(gap + 1, 7, key, b"value", [("name", b"header")])]
    result = encode(encoded(records), 0, Rules(0, gap + 2, 10**6, 10**6, 6000), _SCRATCH, compiled=compiled)
    found = [record for batch, _ in result.batches for record in seen(batch.view, batch.header.base_offset)]
    assert found == (with_fillers(records, 0) if fillers else records)


def test_fillers_across_the_lengths_of_an_offset_delta() -> None:
    data = encoded([Record(offset, offset, b"key", b"", []) for offset in (3, 70, 9000, 20_000)])
    assert compare_forms(data, Rules(0, 20_001, 300_000, 10**6, 20_000)) == IS_COMPILED


def test_a_batch_of_a_producer_is_not_divided() -> None:
    """After a failover, the gateway either confirms a repeated batch or lets it be written."""
    for draw in draws(50):
        log = drawn_log(draw, is_dense=True)
        data = b"".join(log.batches)
        result = encode(data, 0, Rules(0, log.end, 20_000, 10**6), _SCRATCH)
        ends = {batch.header.last_offset for batch in split(memoryview(data))}
        assert {batch.header.last_offset for batch, _ in result.batches} <= ends


@pytest.mark.skipif(not IS_COMPILED, reason="the engine was installed without a C compiler")
def test_damaged_batches() -> None:
    """Damage before or after the compression, or in the headers. `tests/packaging` repeats this with sanitizers."""
    outcomes = set()
    for draw in draws(60):
        log = drawn_log(draw)
        for _ in range(50):
            batches, rules = log.batches[:6], _drawn_rules(draw, log)
            number, is_inside = draw.randrange(len(batches)), draw.random() < 0.7
            codec, body = batches[number][22] & 7, batches[number][61:]
            body = compressed(codec, bytes(mutated(draw, plain(codec, body)))) if is_inside else mutated(draw, body)
            batches[number] = _with_body(batches[number], body)
            data, out = b"".join(batches), draw.choice([_OUT, exactly(bytes(draw.randint(17, 400)))])
            rewrite_compiled(bytes(mutated(draw, data)), rules, _PLAIN, out)
            if codec == SNAPPY and not is_inside:
                rewrite_compiled(
                    data, rules, _PLAIN, out
                )  # In one stream, a wrong distance can reach the block before.
                continue
            compare_forms(data, rules, out)
            try:
                outcomes.add(bool(encode(data, codec, rules, _SCRATCH).batches))
            except (TornBatchError, CompressionError) as error:
                outcomes.add(type(error))
    assert outcomes == {True, False, TornBatchError, CompressionError}


@pytest.mark.parametrize("compiled", [False, True])
def test_a_merged_batch_is_bounded_in_records_and_time_and_divides_no_source_batch(compiled):
    def sizes(shapes, **limits):
        data, end = b"", 0
        for count, timestamp in shapes:
            data, end = data + end.to_bytes(8, "big") + raw.repeated(count, b"k", b"v", timestamp)[8:], end + count
        found = encode(data, 0, Rules(0, end, 10**6, 10**7, **limits), _SCRATCH, compiled=compiled)
        return [batch.header.records for batch, _ in found.batches]

    assert sizes([(count, 1000) for count in (2, 3, 1, 9, 4, 2)], max_records=5) == [5, 1, 9, 4, 2]
    assert sizes([(1, time) for time in (5000, 6000, 4000, 6001, 5000, 5001)], max_span_ms=1000) == [3, 1, 2]
