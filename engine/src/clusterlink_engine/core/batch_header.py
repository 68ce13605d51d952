"""Header of a record batch. The core uses no other data of a batch."""

from typing import Final, NamedTuple

from clusterlink_engine.model.states import MirrorError

TIMESTAMP_TYPE_BIT: Final = 0x08
TRANSACTIONAL_BIT: Final = 0x10
CONTROL_BIT: Final = 0x20
DELETE_HORIZON_BIT: Final = 0x40
KNOWN_BITS: Final = 0x7F


class BatchHeader(NamedTuple):
    """Header of a record batch at the source or on the mirror.

    Attributes:
        base_offset: Offset of the first record.
        last_offset: Offset of the last record at the time when the batch was written.
        records: Number of remaining records.
        attributes: Codec in bits 0 to 2, then timestamp type, transactional, control, delete horizon.
        magic: Message format. Record batches have format 2.
        size: Size of the whole batch in bytes.
        producer_id: Producer id. -1 if the producer was not idempotent.
        producer_epoch: Epoch of the producer. -1 if the producer was not idempotent.
        base_sequence: Sequence of the first record. -1 if the producer was not idempotent.
        leader_epoch: Epoch of the leader that appended the batch. -1 if unknown (formats 0 and 1).
        max_timestamp: Newest timestamp of the records in milliseconds, or the append time if the broker
            sets the timestamps.
        batches: Number of source batches. Above 1, this describes a span of tiny batches, which are merged later.
    """

    base_offset: int
    last_offset: int
    records: int
    attributes: int
    magic: int
    size: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    leader_epoch: int = -1
    max_timestamp: int = -1
    batches: int = 1


def has_holes(batch: BatchHeader) -> bool:
    """Return whether some offsets of a batch have no record."""
    return batch.records <= batch.last_offset - batch.base_offset


def has_records(batch: BatchHeader) -> bool:
    """Return whether a batch has records of a producer."""
    return batch.records > 0 and not batch.attributes & CONTROL_BIT


class FailureReason(NamedTuple):
    """Reason why a partition cannot continue, as an error code and a message.

    If the logs of source and mirror differ, `exact_below` is an offset below which they are known to be equal.
    `has_wrong_records` says that the engine itself has appended records that the source lacks at their offsets.
    """

    error: MirrorError
    message: str
    exact_below: int | None = None
    has_wrong_records: bool = False
