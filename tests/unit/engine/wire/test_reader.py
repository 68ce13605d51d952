"""Messages with counts and lengths that cannot be true are refused before any work is done for them."""

import struct
from collections.abc import Callable

import pytest

from clusterlink_engine.admin.consumer_groups import topics_of_assignment
from clusterlink_engine.wire.protocol import fetch, list_offsets, produce, write_txn_markers
from clusterlink_engine.wire.protocol.primitives import compact_string, varint
from clusterlink_engine.wire.protocol.reader import Reader, TooManyElementsError

_ZEROS = bytes(64 * 1024)
_MANY = varint(2**28)
_TOPIC = varint(2) + compact_string("orders") + varint(2)  # one topic with one partition
_FETCH_HEAD = b"\0" + struct.pack(">ihi", 0, 0, 1)
_OLD_MANY = struct.pack(">i", 2**30)


def _fetch(version: int) -> Callable[[memoryview], object]:
    return lambda body: fetch.decode(version, body, 1)


def _produce(version: int) -> Callable[[memoryview], object]:
    return lambda body: produce.decode(version, body, 1)


def _list_offsets(version: int) -> Callable[[memoryview], object]:
    return lambda body: list_offsets.decode(version, body, 1)


def _markers(body: memoryview) -> object:
    return write_txn_markers.decode(body, [("orders", 0)])


@pytest.mark.parametrize(
    ("decode", "head"),
    [
        pytest.param(_fetch(12), _FETCH_HEAD + _MANY, id="Fetch 12, topics"),
        pytest.param(_fetch(13), _FETCH_HEAD + _MANY, id="Fetch 13, topics"),
        pytest.param(_fetch(13), _MANY, id="Fetch, tagged fields of the header"),
        pytest.param(_fetch(12), _FETCH_HEAD + _TOPIC[:-1] + _MANY, id="Fetch, partitions"),
        pytest.param(_produce(9), b"\0" + _MANY, id="Produce 9, topics"),
        pytest.param(_produce(13), b"\0" + _MANY, id="Produce 13, topics"),
        pytest.param(_produce(9), b"\0" + _TOPIC[:-1] + _MANY, id="Produce, partitions"),
        pytest.param(_list_offsets(5), bytes(4) + _OLD_MANY, id="ListOffsets 5, topics"),
        pytest.param(_list_offsets(7), bytes(5) + _MANY, id="ListOffsets 7, topics"),
        pytest.param(_list_offsets(7), _MANY, id="ListOffsets, tagged fields of the header"),
        pytest.param(_markers, b"\0" + _MANY, id="WriteTxnMarkers, markers"),
        pytest.param(_markers, b"\0" + varint(2) + bytes(8) + _MANY, id="WriteTxnMarkers, topics"),
    ],
)
def test_counts_beyond_what_was_asked_for_are_refused(decode: Callable[[memoryview], object], head: bytes) -> None:
    with pytest.raises(TooManyElementsError):
        decode(memoryview(head + _ZEROS))


def test_aborted_transactions_beyond_what_can_be_are_refused() -> None:
    entry = struct.pack(">ihqqq", 0, 0, 9, 9, 0)
    with pytest.raises(ValueError, match="are possible"):
        fetch.decode(12, memoryview(_FETCH_HEAD + _TOPIC + entry + _MANY + _ZEROS), 1)


def test_partitions_behind_too_many_refused_records_are_left_out() -> None:
    """The partition whose records were refused gets a response, so that it is not tried again for ever."""
    refused = struct.pack(">ihqqq", 0, 87, -1, -1, 0) + varint(30_001) + (bytes(4) + b"\1\0") * 30_000
    body = b"\0" + varint(2) + compact_string("orders") + varint(3) + refused + _ZEROS
    response = produce.decode(9, memoryview(body), 2)
    assert [(entry.partition, entry.error) for entry in response.partitions] == [(0, 87)]


def test_an_assignment_with_counts_that_cannot_be_names_no_topic() -> None:
    assert topics_of_assignment(struct.pack(">hi", 0, 2**31 - 1) + _ZEROS) == set()


def test_one_section_cannot_have_the_tagged_fields_of_all_partitions() -> None:
    """Compiled code would read them without a break for the event loop, even in a thread."""
    with pytest.raises(TooManyElementsError):
        Reader(memoryview(varint(1000) + b"\1\0" * 1000), 50_000).tags()


def test_tagged_fields_of_all_elements_are_bounded_together() -> None:
    section = varint(60) + b"\1\0" * 60
    reader = Reader(memoryview(section * 3), 0)
    assert len(reader.tags()) == 60
    with pytest.raises(TooManyElementsError):
        reader.tags()


@pytest.mark.parametrize(
    "read", [Reader.text, Reader.data, Reader.uuid, Reader.old_text, lambda reader: reader.skip(9), Reader.tags]
)
def test_nothing_is_read_beyond_the_end(read: Callable[[Reader], object]) -> None:
    with pytest.raises((ValueError, IndexError, struct.error)):
        read(Reader(memoryview(b"\x07\x07\x07\x07"), 100))
