"""The C extension beside that in Python: the same batches, the same bytes, the same errors, whatever comes in."""

import ctypes
import random
import struct
from contextlib import suppress

import fastcrc
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from clusterlink_engine.wire.records import native, splitting
from clusterlink_engine.wire.records.batch import TornBatchError, crc32c, patch_in_python
from clusterlink_engine.wire.records.layout import HEADER_BYTES
from clusterlink_engine.wire.records.portions import skip_in_python
from clusterlink_engine.wire.records.rewriting import Rules
from clusterlink_engine.wire.records.spans import MAX_BYTES, MAX_RECORDS, Grouping
from clusterlink_engine.wire.records.splitting import Splitter, cut_compiled, cut_in_python, splitter
from tests.fuzz.batches import damaged_log
from tests.property.test_batches import INT16, INT32, INT64, Made, batches, old_message
from tests.property.test_encoding import compare_forms, drawn_log, exactly
from tests.support.logs import ABORTING, Record, encoded, logs, sealed, singles
from tests.support.mutation import mutated

pytestmark = [
    pytest.mark.change,
    pytest.mark.skipif(
        not splitting.IS_COMPILED, reason="the engine was installed without a C compiler: there is nothing to compare"
    ),
]

_VARINT_OF_70_BITS = b"\xff" * 9 + b"\x7f"
_VARINT_OF_77_BITS = b"\xff" * 10 + b"\x7f"
_MIN = b"\xff" * 9 + b"\x01"  # -2^63
_MAX = b"\xfe" + b"\xff" * 8 + b"\x01"  # 2^63 - 1


def outcome(cut: Splitter, data: bytes, grouping: Grouping | None) -> object:
    """Return all that can be seen of a cut: the batches or the error."""
    view = exactly(data)
    try:
        return [(one.header, bytes(one.view)) for one in cut(view, grouping)]
    except TornBatchError as error:
        return str(error)
    finally:
        assert view == data


def compare(data: bytes, aborting: frozenset[int] = frozenset()) -> None:
    first = int.from_bytes(data[:8]) % 2**62
    for grouping in (None, Grouping(aborting), Grouping(aborting, first + 5, first + 12), Grouping(aborting, 0, 2**62)):
        assert outcome(cut_compiled, data, grouping) == outcome(cut_in_python, data, grouping)
    with suppress(TornBatchError):
        whole = b"".join(batch.view for batch in cut_in_python(memoryview(data), None) if batch.header.magic == 2)
        compare_forms(whole, Rules(first, 2**63 - 1, 20_000, 100_000, max_gap=10))


def is_decided(data: bytes) -> bool:
    """Return whether the compiled code gives a response."""
    return native.module.cut(memoryview(data), Grouping(), fastcrc.crc32.iscsi) is not None


def raw(
    body: bytes, count: int, *, base: int = 0, time: int = 1_700_000_000_000, last_delta: int | None = None
) -> bytes:
    """Return a batch with any bytes as its records, and a checksum that fits."""
    data = bytearray(HEADER_BYTES) + body
    struct.pack_into(">qiib", data, 0, base, len(data) - 12, 3, 2)
    delta = count - 1 if last_delta is None else last_delta
    struct.pack_into(">hiqqqhii", data, 21, 0, delta, time, time, -1, -1, -1, count)
    return sealed(data)


def varint(value: int) -> bytes:
    """Return a signed varint, however many bits that takes."""
    value = value << 1 if value >= 0 else (-value << 1) - 1
    parts = bytearray()
    while value >= 0x80:
        parts.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*parts, value])


def record(time: bytes, place: bytes, rest: bytes = b"\x01\x01\0", *, longer: int = 0) -> bytes:
    return varint(1 + len(time) + len(place) + len(rest) + longer) + b"\0" + time + place + rest


@settings(max_examples=60)
@given(logs(), st.integers(0, 100), ABORTING)
def test_of_logs(made: list[bytes], missing: int, aborting: frozenset[int]) -> None:
    data = b"".join(made)
    data = data[: len(data) - missing] if missing < len(data) else data
    compare(data, aborting)
    assert is_decided(data)


@settings(max_examples=150)
@given(
    logs(),
    st.lists(st.tuples(st.integers(0, 11), st.integers(0, 400), st.integers(0, 255)), min_size=1, max_size=3),
    st.none() | st.tuples(st.integers(0, 11), st.integers(-1, 20)),
    st.booleans(),
    ABORTING,
)
def test_of_damaged_logs(
    made: list[bytes],
    changes: list[tuple[int, int, int]],
    count: tuple[int, int] | None,
    fits: bool,
    aborting: frozenset[int],
) -> None:
    damaged = [bytearray(one) for one in made]
    for number, at, value in changes:
        one = damaged[number % len(damaged)]
        one[at % len(one)] = value
    if count is not None:
        struct.pack_into(">i", damaged[count[0] % len(damaged)], 57, count[1])
    compare(b"".join(sealed(one) if fits else bytes(one) for one in damaged), aborting)


@settings(max_examples=100)
@given(st.binary(max_size=300))
def test_of_bytes(data: bytes) -> None:
    compare(data)


_NUMBERS = st.sampled_from([_VARINT_OF_70_BITS, _VARINT_OF_77_BITS, _MIN, _MAX, b"\x80", b"\x80\0", b""]) | (
    st.integers(-2, 20).map(varint) | st.integers(-(2**63), 2**63 - 1).map(varint)
)
_BODIES = st.lists(
    st.builds(
        record, _NUMBERS, _NUMBERS, st.binary(max_size=6), longer=st.sampled_from([0] * 8 + [-3, -1, 1, 2**31, 2**63])
    ),
    max_size=3,
).map(b"".join)


@settings(max_examples=300)
@given(st.lists(st.tuples(_BODIES, st.integers(0, 3), st.integers(-(2**63), 2**63 - 1)), min_size=2, max_size=4))
@example([(record(b"\0", b"\0"), 1, 5), (record(_VARINT_OF_70_BITS, b"\0"), 1, 5)])
@example([(record(b"\0", b"\0"), 1, 5), (record(_VARINT_OF_77_BITS, b"\0"), 1, 5)])
@example([(record(_MIN, b"\0"), 1, -(2**63)), (record(_MAX, b"\0"), 1, 2**63 - 1)])
@example([(b"", 0, 0), (b"", 1, 0)])
@example([(b"\0", 1, 0), (b"\0", 1, 0)])
@example([(record(b"\0", b"\0"), 1, 5), (b"\x80", 1, 5)])
@example([(record(b"\0", b"\0"), 1, 5), (record(b"\0", b"\0", longer=1), 1, 5)])
@example([(record(b"\0", b"\0"), 1, 5), (record(b"\0", b"\0", longer=-1), 1, 5)])
@example([(record(b"\0", b"\0"), 1, 5), (b"\x08\0\x80", 1, 5)])
def test_of_records_that_no_producer_writes(bodies: list[tuple[bytes, int, int]]) -> None:
    """With valid checksums, because a hostile sender can create them."""
    made, base = b"", 0
    for body, count, time in bodies:
        made += raw(body, count, base=base, time=time, last_delta=max(count - 1, 0))
        base += max(count, 1)
    compare(made)


@pytest.mark.parametrize("size", [1, 55, 60, 1900, 2000, 2040, 8184, 70_000])
def test_of_sizes(size: int) -> None:
    """Around the lengths at which a varint grows, and a checksum is the library's."""
    compare(b"".join(singles(max(4, 200_000 // size) if size > 1 else 10_000, size)))


def test_of_what_would_grow() -> None:
    """Up to the last byte: times that take more bytes told from another one, and just as many as before."""
    for distance in (2**62, 2**27, 2**20, 8192, 64, 1):
        for count in range(1, 17):
            first = [Record(number, 0, None, b"", ()) for number in range(count)]
            second = [Record(count + number, distance, None, b"", ()) for number in range(count)]
            third = [Record(2 * count + number, 0, None, b"", ()) for number in range(16)]
            compare(b"".join(map(encoded, (first, second, third))))


@pytest.mark.parametrize("attributes", range(-1, 9))
def test_of_attributes(attributes: int) -> None:
    """All codecs that there are, and some that there are not."""
    batch = bytearray(singles(1, 5)[0])
    struct.pack_into(">h", batch, 21, attributes)
    compare(sealed(batch))


@pytest.mark.parametrize("missing", [0, 1, 2, 12, 39, 40, 41, HEADER_BYTES])
def test_of_a_batch_shorter_than_its_header(missing: int) -> None:
    """With a checksum that fits as much as it has."""
    data = bytearray(singles(1, 5)[0])
    size = HEADER_BYTES - missing
    struct.pack_into(">i", data, 8, size - 12)
    struct.pack_into(">I", data, 17, fastcrc.crc32.iscsi(bytes(data[21:size])))
    compare(bytes(data))


def test_of_as_much_as_a_span_may_have() -> None:
    (size,) = [size for size in range(900, 1024) if len(singles(1, size)[0]) == 1024]
    tens = [encoded([Record(base + n, 0, None, b"", ()) for n in range(10)]) for base in range(0, 2 * MAX_RECORDS, 10)]
    for data in (b"".join(singles(2 * MAX_BYTES // 1024, size)), b"".join(tens)):
        compare(data)
        assert len(cut_compiled(memoryview(data), Grouping())) == 2


def test_of_logs_of_every_kind() -> None:
    for seed in range(100):
        compare(b"".join(drawn_log(random.Random(seed)).batches), frozenset({9} if seed % 2 else ()))


def test_of_old_messages_and_the_ends_of_offsets() -> None:
    one = singles(1, 5)[0]
    for base in (2**63 - 1, 2**63 - 2, -1, 0):
        moved = bytearray(one)
        struct.pack_into(">q", moved, 0, base)
        compare(bytes(moved))
        compare(one + bytes(moved))
    compare(one + bytes(old_message(1)))
    compare(one + bytes(old_message(0))[:-1])
    compare(b"")


def test_of_the_campaign() -> None:
    """The logs of the campaign of damaged batches, in all codecs."""
    for seed in range(2000):
        compare(bytes(damaged_log(random.Random(seed))), frozenset({9} if seed % 3 else ()))


def test_of_mutations() -> None:
    for seed in range(2000):
        randomness = random.Random(seed)
        compare(bytes(mutated(randomness, b"".join(singles(randomness.randint(1, 6), 20)))))


def test_both_ways_to_a_checksum() -> None:
    for size in [*range(70), 1000, 4096, 4099]:
        data = random.Random(size).randbytes(size)
        assert native.module.checksums(data) == (fastcrc.crc32.iscsi(data),) * 2  # type: ignore[union-attr]


def patched(data: bytes | bytearray, *producer: int) -> bytes:
    """Return a batch after the compiled code has patched it."""
    buffer = (ctypes.c_ubyte * len(data)).from_buffer_copy(data)  # see `exactly`
    native.module.patch(memoryview(buffer).cast("B"), *producer)  # type: ignore[union-attr]
    return bytes(buffer)


@given(batches(), st.lists(st.tuples(INT64, INT16, INT32), min_size=1, max_size=3))
def test_a_patched_checksum_is_the_same_as_a_computed_one(made: Made, producers: list[tuple[int, int, int]]) -> None:
    """A batch that is sent again is patched again."""
    data, expected = made.data, bytearray(made.data)
    for producer in producers:
        data = patched(data, *producer)
        patch_in_python(memoryview(expected), *producer)
        assert data == expected


@pytest.mark.parametrize("size", [HEADER_BYTES, HEADER_BYTES + 1, *(1 << bits for bits in range(6, 26)), 3_333_333])
def test_a_checksum_is_patched_in_batches_of_all_sizes(size: int) -> None:
    data = bytearray(random.Random(size).randbytes(size))
    struct.pack_into(">I", data, 17, crc32c(memoryview(data)[21:]))
    result = patched(data, 2**63 - 1, 2**15 - 1, 2**31 - 1)
    patch_in_python(memoryview(data), 2**63 - 1, 2**15 - 1, 2**31 - 1)
    assert result == data


@given(batches(), st.data())
def test_damage_before_a_patch_can_still_be_found_after_it(made: Made, data: st.DataObject) -> None:
    damaged = bytearray(made.data)
    damaged[data.draw(st.integers(57, len(damaged) - 1))] ^= 1 << data.draw(st.integers(0, 7))
    (crc,) = struct.unpack_from(">I", result := patched(damaged, 5, 6, 7), 17)
    assert crc != crc32c(memoryview(result)[21:])


def test_only_whole_batches_that_can_be_written_are_patched() -> None:
    with pytest.raises(ValueError, match="not a whole batch"):
        patched(bytes(HEADER_BYTES - 1), 5, 6, 7)
    with pytest.raises(BufferError):
        native.module.patch(bytes(HEADER_BYTES), 5, 6, 7)  # type: ignore[union-attr]


def test_an_error_of_the_checksum_is_passed_on() -> None:
    def broken(data: memoryview) -> int:
        raise ZeroDivisionError

    data = memoryview(bytearray(singles(1, 5000)[0]))
    with pytest.raises(ZeroDivisionError):
        native.module.cut(data, None, broken)  # type: ignore[union-attr]
    with pytest.raises(OverflowError):
        native.module.cut(data, None, lambda _: -1)  # type: ignore[union-attr]


def test_an_error_of_the_look_up_is_passed_on() -> None:
    class Broken(frozenset[int]):
        def __contains__(self, _: object) -> bool:
            raise ZeroDivisionError

    transactional = [encoded([Record(base, 5, None, b"", ())], attributes=0x10) for base in range(2)]
    data = memoryview(bytearray(b"".join(transactional)))
    before = bytes(data)
    with pytest.raises(ZeroDivisionError):
        cut_compiled(data, Grouping(Broken()))
    assert bytes(data) == before


def test_which_code_is_used() -> None:
    assert splitter(compiled=True) is cut_compiled
    assert splitter(compiled=False) is cut_in_python


@given(data=st.binary(max_size=400), position=st.integers(0, 400), most=st.integers(0, 5))
def test_both_ways_pass_over_the_same_batches(data: bytes, position: int, most: int) -> None:
    data = raw(b"x" * 9, 1) + data + raw(b"", 0) + raw(b"y", 1)
    start = min(position, len(data))
    view = memoryview(data)
    assert native.module.skip(view, start, most) == skip_in_python(view, start, most)  # type: ignore[union-attr]
    assert skip_in_python(view, 0, 1) == HEADER_BYTES + 9
