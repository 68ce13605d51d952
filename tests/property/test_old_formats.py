"""Messages of the formats 0 and 1 become batches with the same records at the same offsets."""

import struct
from itertools import accumulate
from zlib import crc32

import pytest
from hypothesis import given
from hypothesis import strategies as st

from clusterlink_engine.wire.records import old_formats, record
from clusterlink_engine.wire.records.batch import TornBatchError, split
from clusterlink_engine.wire.records.compression import GZIP, NONE
from clusterlink_engine.wire.records.contents import records_of
from tests.support.old_messages import Message, encoded

FIELDS = st.none() | st.binary(max_size=50)


def read(data: bytes | bytearray) -> list[Message]:
    batches = split(old_formats.converted(memoryview(data)))
    assert all(one.header.records == one.header.last_offset - one.header.base_offset + 1 for one in batches)
    return [(one.offset, one.timestamp, one.key, one.value) for batch in batches for one in records_of(batch)]


@st.composite
def logs(draw: st.DrawFn) -> tuple[bytes, list[Message]]:
    """Draw a log with holes in which formats and codecs change, and what a consumer sees in it."""
    data, seen, end = b"", [], draw(st.integers(0, 2**40))
    for _ in range(draw(st.integers(1, 5))):
        magic, codec = draw(st.sampled_from([0, 1])), draw(st.sampled_from([NONE, GZIP]))
        offsets = list(accumulate(draw(st.lists(st.sampled_from([1, 1, 1, 2, 9]), max_size=6)), initial=end))
        messages = [(offset, draw(st.integers(0, 2**50)), draw(FIELDS), draw(FIELDS)) for offset in offsets]
        data += encoded(magic, messages, codec)
        seen += [(offset, timestamp if magic else -1, key, value) for offset, timestamp, key, value in messages]
        end = offsets[-1] + draw(st.integers(1, 3))
    return data, seen


@given(logs())
def test_all_records_keep_their_offsets(log: tuple[bytes, list[Message]]) -> None:
    assert read(log[0]) == log[1]


@given(logs(), st.data())
def test_an_incomplete_last_message_is_left_out(log: tuple[bytes, list[Message]], data: st.DataObject) -> None:
    found = read(log[0][: data.draw(st.integers(0, len(log[0]) - 1))])
    assert len(found) < len(log[1])
    assert found == log[1][: len(found)]


@given(logs())
def test_the_result_ends_before_a_record_batch(log: tuple[bytes, list[Message]]) -> None:
    assert read(log[0] + bytes(record.messages([(1, b"new")]).view)) == log[1]


@given(st.sampled_from([0, 1]), st.sampled_from([NONE, GZIP]), st.data())
def test_a_changed_byte_is_damage(magic: int, codec: int, data: st.DataObject) -> None:
    message = encoded(magic, [(5, 1, b"key", b"value")], codec)
    message[data.draw(st.integers(17, len(message) - 1))] ^= data.draw(st.integers(1, 255))
    with pytest.raises(TornBatchError):
        read(message)


@given(st.sampled_from([0, 1]), st.binary(min_size=1, max_size=60))
def test_anything_with_a_valid_checksum_is_a_message_or_damage(magic: int, body: bytes) -> None:
    covered = bytes([magic]) + body
    try:
        found = read(struct.pack(">qiI", 3, len(covered) + 4, crc32(covered)) + covered)
    except TornBatchError:
        return
    assert [offset for offset, *_ in found] == [3]


def test_offsets_that_go_back_are_damage() -> None:
    with pytest.raises(TornBatchError, match="out of order"):
        read(encoded(1, [(5, 1, None, b"a"), (5, 1, None, b"b")]))


def test_a_response_that_expands_too_much_is_converted_in_parts() -> None:
    data = b"".join(encoded(1, [(offset, 1, None, bytes(6_000_000))], GZIP) for offset in range(10))
    assert [offset for offset, *_ in read(data)] == [0, 1, 2]
