"""Record batches of kafka-python as a source has them, and two decoders of others."""

import struct
from mmap import mmap
from typing import Any, NamedTuple

from hypothesis import strategies as st
from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c
from kio.records.readers import read_batch

from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.encoding import encode
from clusterlink_engine.wire.records.rewriting import Rules

_ATTRIBUTES = {"plain": 0, "append time": 0x08, "transactional": 0x10, "control": 0x20, "horizon": 0x40, "codec": 4}
_SCRATCH = memoryview(mmap(-1, 1 << 24))
_PRODUCERS = (7, 8)

Header = tuple[str, bytes | None]


class Record(NamedTuple):
    """A record as a consumer sees it."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: tuple[Header, ...]


def encoded(
    records: list[Record],
    *,
    leader_epoch: int = 3,
    attributes: int = 0,
    last_delta: int | None = None,
    producer_id: int = -1,
) -> bytes:
    """Return a batch of kafka-python. Its offsets are those of the records."""
    builder: Any = DefaultRecordBatchBuilder(2, 0, False, 11, 2, 33, 1 << 24)
    base = records[0].offset
    for record in records:
        appended = builder.append(
            record.offset - base, record.timestamp, record.key, record.value, list(record.headers)
        )
        assert appended is not None
    data = bytearray(builder.build())
    struct.pack_into(">q", data, 0, base)
    struct.pack_into(">i", data, 12, leader_epoch)
    struct.pack_into(">hi", data, 21, attributes, records[-1].offset - base if last_delta is None else last_delta)
    struct.pack_into(">q", data, 43, producer_id)
    return sealed(data)


def sealed(data: bytearray) -> bytes:
    """Give a batch its checksum, by kafka-python's own arithmetic."""
    struct.pack_into(">I", data, 17, calc_crc32c(bytes(data[21:])))
    return bytes(data)


def seen_by_kafka_python(batch: Batch) -> list[Record]:
    found: Any = DefaultRecordBatch(_at(batch))
    assert found.validate_crc()
    return [Record(r.offset, r.timestamp, r.key, r.value, tuple(r.headers)) for r in found]


def seen_by_kio(batch: Batch) -> list[Record]:
    """Round a timestamp to seconds."""
    found, size = read_batch(_at(batch), 0)
    assert size == len(batch.view)
    return [
        Record(
            record.offset,
            int(record.timestamp.timestamp()),
            record.key,
            record.value,
            tuple((bytes(header.key or b"").decode(), header.value) for header in record.headers),
        )
        for record in found.records
    ]


def _at(batch: Batch) -> bytes:
    """Return the batch with the base offset that the broker gives it."""
    return struct.pack(">q", batch.header.base_offset) + bytes(batch.view[8:])


# What follows each other in a log: records of a batch, its kind and producer, holes in it and before it, whether a new leader
# wrote it.
_CONTENTS = st.tuples(
    st.sampled_from([0, 1_700_000_000_000, 1_700_000_000_001, 1_700_000_070_000]) | st.integers(-1, 2**45),
    st.none() | st.binary(max_size=8),
    st.none() | st.binary(max_size=100),
    st.lists(st.tuples(st.text(max_size=3), st.none() | st.binary(max_size=3)), max_size=2),
)
_SMALL = st.lists(_CONTENTS, min_size=1, max_size=1) | st.lists(_CONTENTS, min_size=1, max_size=4)
_BATCHES = st.tuples(
    _SMALL | st.lists(_CONTENTS, min_size=17, max_size=17),
    st.sampled_from(["plain"] * 6 + ["transactional"] * 6 + list(_ATTRIBUTES)),
    st.sampled_from(_PRODUCERS),
    st.sampled_from([0] * 15 + [1]),  # hole before it
    st.sampled_from([0] * 15 + [1]),  # hole in it, or at its end
    st.sampled_from([0] * 15 + [1]),  # how much the leader's epoch has grown
)


@st.composite
def logs(draw: st.DrawFn) -> list[bytes]:
    """Batches of a log, in order."""
    made: list[bytes] = []
    offset, epoch = draw(st.sampled_from([0, 5, 2**31 - 3, 2**60])), 3
    for contents, kind, producer_id, before, inside, newer in draw(st.lists(_BATCHES, min_size=1, max_size=12)):
        offset += before
        epoch += newer
        spread = inside if len(contents) > 1 else 0
        records = [
            Record(offset + number + (spread if number else 0), timestamp, key, value, tuple(headers))
            for number, (timestamp, key, value, headers) in enumerate(contents)
        ]
        last = records[-1].offset - offset + (inside if len(contents) == 1 else 0)
        made.append(
            encoded(
                records,
                leader_epoch=epoch,
                attributes=_ATTRIBUTES[kind],
                last_delta=last,
                producer_id=-1 if kind == "plain" else producer_id,
            )
        )
        offset += last + 1
    return made


ABORTING = st.frozensets(st.sampled_from(_PRODUCERS))
"""Producers of which something is aborted."""


def singles(count: int, size: int, first: int = 0) -> list[bytes]:
    """Batches of one record each, with values of this size."""
    return [
        encoded([Record(first + number, 1_700_000_000_000 + number // 7, None, b"%0*d" % (size, number), ())])
        for number in range(count)
    ]


def recode(batch: Batch, first: int = 0, max_bytes: int = 1_000_000) -> list[Batch]:
    """Return what the encoder makes of a batch or span, from an offset on."""
    header = batch.header
    rules = Rules(max(first, header.base_offset), header.last_offset + 1, max_bytes, 1 << 30)
    return [made for made, _ in encode(bytes(batch.view), header.attributes & 7, rules, _SCRATCH).batches]
