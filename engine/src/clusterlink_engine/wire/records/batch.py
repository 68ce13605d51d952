"""Record batches (magic 2) in a fetched response: split, verified and patched in place. Records are not changed.

`layout` describes the header.
"""

import struct
from collections.abc import Callable
from zlib import crc32

import fastcrc

from clusterlink_engine.core.batch_header import CONTROL_BIT, DELETE_HORIZON_BIT, TRANSACTIONAL_BIT, BatchHeader
from clusterlink_engine.wire.protocol.primitives import read_signed_varint
from clusterlink_engine.wire.records.layout import (
    ATTRIBUTES_AT,
    CRC,
    CRC_AT,
    HEADER_BYTES,
    MAGIC_AT,
    PREFIX_BYTES,
    PRODUCER_AT,
)
from clusterlink_engine.wire.records.native import module as _compiled

_LENGTHS = struct.Struct(">qiib")  # Base offset, length after this field, leader epoch, magic.
_REST = struct.Struct(">Ihiqqqhii")  # Fields from the CRC on.
_ATTRIBUTES = struct.Struct(">h")
_PLACE = struct.Struct(">qii")  # Base offset, length, leader epoch.
_PRODUCER = struct.Struct(">qhi")

_NOT_COPIED = TRANSACTIONAL_BIT | DELETE_HORIZON_BIT

crc32c = fastcrc.crc32.iscsi


# Largest possible offset of a record, because the offset after it must also fit into the protocol.
LAST_OFFSET = 2**63 - 2

ABORT, COMMIT = b"\0\0", b"\0\1"  # Types of control records.
_CONTROL_KEY_WITHIN = 64  # Maximum number of bytes of a control record to search for its key.

_MAGIC = 2
_OLD = (0, 1)
_OLD_CRC_AT = 12
CODEC_BITS = 0x07
_LAST_CODEC = 4  # zstd (KIP-110).


class TornBatchError(ValueError):
    """A batch is damaged or impossible: its lengths, offsets or checksum are inconsistent."""


class Batch:
    """Whole batch in a fetched response.

    Attributes:
        header: Header fields for the decisions of the core.
        view: Writable view of the batch's bytes in the response.
    """

    __slots__ = ("header", "view")

    def __init__(self, header: BatchHeader, view: memoryview) -> None:
        self.header = header
        self.view = view

    def __repr__(self) -> str:
        return f"<Batch {self.header.base_offset}..{self.header.last_offset}, {len(self.view)} bytes>"


def split(records: memoryview) -> list[Batch]:
    """Split the record bytes of a fetched partition into whole batches. An incomplete last batch is omitted.

    All checksums are verified here, before anything is changed. Otherwise the new checksum would
    hide damage in transit. The checksum does not cover the base offset, and a hostile sender can
    create valid checksums. So the order of the offsets is checked too, and that no batch has more
    records than offsets.

    Raises:
        TornBatchError: A length or an offset is impossible, or a checksum is wrong. Do not use any
            of `records` then.
    """
    batches: list[Batch] = []
    position, end, last_offset = 0, len(records), -1
    while end - position >= HEADER_BYTES:
        base_offset, length, leader_epoch, magic = _LENGTHS.unpack_from(records, position)
        size = length + PREFIX_BYTES
        if magic in _OLD:
            if position + size <= end:
                batches.append(_old(records[position : position + size], base_offset, magic))
            return batches
        if magic != _MAGIC:
            raise TornBatchError(f"the batch at offset {base_offset} has the unknown format {magic}")
        if size < HEADER_BYTES:
            raise TornBatchError(f"the batch at offset {base_offset} has an impossible length of {length}")
        if position + size > end:
            return batches
        view = records[position : position + size]
        crc, attributes, last_delta, _, newest, producer_id, epoch, sequence, count = _REST.unpack_from(view, CRC_AT)
        if crc32c(view[ATTRIBUTES_AT:]) != crc:
            raise TornBatchError(f"the batch at offset {base_offset} has a wrong checksum")
        if not 0 <= count <= last_delta + 1 or last_delta < 0 or attributes & CODEC_BITS > _LAST_CODEC:
            raise TornBatchError(f"the batch at offset {base_offset} has impossible counts or an unknown codec")
        if base_offset <= last_offset or base_offset + last_delta > LAST_OFFSET:
            raise TornBatchError(f"the batch at offset {base_offset} cannot follow offset {last_offset}")
        last_offset = base_offset + last_delta
        header = BatchHeader(
            base_offset,
            last_offset,
            count,
            attributes,
            magic,
            size,
            producer_id,
            epoch,
            sequence,
            leader_epoch,
            newest,
        )
        batches.append(Batch(header, view))
        position += size
    return batches


def is_old(records: memoryview) -> bool:
    """Return whether fetched records begin with a message of format 0 or 1."""
    return len(records) > MAGIC_AT and records[MAGIC_AT] < _MAGIC


def _old(view: memoryview, base_offset: int, magic: int) -> Batch:
    """Return a message of format 0 or 1, whose magic is at the same position. See `old_formats`.

    Raises:
        TornBatchError: The CRC-32 after the length is wrong, so the magic itself may be damaged.
    """
    if len(view) <= _OLD_CRC_AT + CRC.size:
        raise TornBatchError(f"the message at offset {base_offset} has an impossible length")
    (crc,) = CRC.unpack_from(view, _OLD_CRC_AT)
    if crc32(view[_OLD_CRC_AT + CRC.size :]) != crc:
        raise TornBatchError(f"the message at offset {base_offset} has a wrong checksum")
    return Batch(BatchHeader(base_offset, base_offset, 0, 0, magic, len(view), -1, -1, -1), view)


def without_owner(batch: Batch) -> BatchHeader:
    """Return the header of a batch, without its producer id if it is a control batch that does not end a transaction.

    The type of a control record follows the version in its key (KIP-98): 0 is ABORT, 1 is COMMIT.
    Others, such as MIRROR_PID_RESET (KIP-1279), may contain the id of a producer whose transaction
    continues.
    """
    header = batch.header
    if not header.attributes & CONTROL_BIT or not header.records:
        return header
    return header if control_type(batch.view) in (ABORT, COMMIT) else header._replace(producer_id=-1)


def control_type(view: memoryview) -> bytes:
    """Return the bytes of the type in a control batch. They are empty if it has no readable record."""
    record = bytes(view[HEADER_BYTES : HEADER_BYTES + _CONTROL_KEY_WITHIN])
    try:
        _, position = read_signed_varint(record, 0)  # Length of the record, followed by its attributes.
        _, position = read_signed_varint(record, position + 1)  # Timestamp delta.
        _, position = read_signed_varint(record, position)  # Offset delta.
        _, position = read_signed_varint(record, position)  # Length of the key.
    except (ValueError, IndexError):
        return b""
    return record[position + 2 : position + 4]


def patch_in_python(view: memoryview, producer_id: int, epoch: int, sequence: int) -> None:
    """Change a fetched batch in place, so that it can be produced by the link.

    The function sets the base offset (a broker rejects any other value than 0 from a client with
    INVALID_RECORD), the leader epoch, the producer fields and the checksum. It clears two
    attributes: "transactional", because the transaction has already ended at the source, and
    "delete horizon" (KIP-534), which belongs to the source's log cleaner and which the broker would
    accept as its own. The base timestamp holds the horizon then. It stays, because the timestamps of
    the records are relative to it.

    The compiled code does not read the records again: it derives the new checksum from the old one and
    from the changes in the header. So the broker also detects records that were damaged in the memory
    of the engine.

    Args:
        view: Whole batch, with its checksum.
        producer_id: Producer id of the link.
        epoch: Producer epoch, 0 to 32767.
        sequence: Sequence number of the first record, 0 to 2^31 - 1.
    """
    (length,) = struct.unpack_from(">i", view, 8)
    _PLACE.pack_into(view, 0, 0, length, -1)
    (attributes,) = _ATTRIBUTES.unpack_from(view, ATTRIBUTES_AT)
    _ATTRIBUTES.pack_into(view, ATTRIBUTES_AT, attributes & ~_NOT_COPIED)
    _PRODUCER.pack_into(view, PRODUCER_AT, producer_id, epoch, sequence)
    CRC.pack_into(view, CRC_AT, crc32c(view[ATTRIBUTES_AT:]))


patch: Callable[[memoryview, int, int, int], None] = _compiled.patch if _compiled is not None else patch_in_python
"""Change a fetched batch in place, so that it can be produced by the link. See `patch_in_python`."""


def peek(records: memoryview) -> BatchHeader | None:
    """Return the header of the first batch, which may be incomplete. None if there is not even a header."""
    if len(records) < HEADER_BYTES:
        return None
    base_offset, length, leader_epoch, magic = _LENGTHS.unpack_from(records)
    _, attributes, last_delta, _, newest, producer_id, epoch, sequence, count = _REST.unpack_from(records, CRC_AT)
    return BatchHeader(
        base_offset,
        base_offset + last_delta,
        count,
        attributes,
        magic,
        length + PREFIX_BYTES,
        producer_id,
        epoch,
        sequence,
        leader_epoch,
        newest,
    )
