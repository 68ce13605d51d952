"""Fillers in the gaps of a compacted topic: tombstones that one pass of the log cleaner removes.

A filler has the key of the record behind its gap. That record replaces it, so no tombstone has to expire, and the source's
own ones stay. A consumer that reads too early sees a key deleted and then written, so its state is right.

Most fillers share the batch of their record (`rewriting`). Those of a long gap have batches of their own, and cannot rely
on the record: the source may remove it meanwhile. So these batches carry a delete horizon (KIP-534) that has passed, and
the cleaner removes them whatever follows.
"""

import struct
from contextlib import suppress
from itertools import pairwise

from clusterlink_engine.core.batch_header import DELETE_HORIZON_BIT, has_records
from clusterlink_engine.wire.records.batch import Batch, TornBatchError, crc32c, split
from clusterlink_engine.wire.records.layout import ATTRIBUTES_AT, BASE_TIMESTAMP_AT, CRC, CRC_AT
from clusterlink_engine.wire.records.record import keys

_ATTRIBUTES = struct.Struct(">h")
_TIMESTAMP = struct.Struct(">q")

# The cleaner hashes the key of each filler twice. Up to this size that costs nearly nothing, and at 1 KB it takes five
# times as long.
_SHORT_KEY_BYTES = 64

# Bytes of long keys that cost the broker as much as two further batches.
_MAX_REPEATED_BYTES = 32 * 1024


def is_worth_repeating(key_bytes: int, gap: int) -> bool:
    """Return whether a gap of so many offsets gets fillers with a key of this size. Otherwise they have FILLER_KEY."""
    return key_bytes <= _SHORT_KEY_BYTES or key_bytes * gap <= _MAX_REPEATED_BYTES


def next_key(following: Batch, offset: int) -> bytes | None:
    """Return the first key from an offset on in a batch or span. None if it has none, or is damaged."""
    with suppress(TornBatchError):  # The encoder or the broker reports that.
        for batch in split(following.view) if following.header.batches > 1 else [following]:
            if has_records(batch.header) and batch.header.last_offset >= offset:
                return next((key for at, key, _ in keys(batch) if at >= offset), None)
    return None


def expire(view: memoryview) -> None:
    """Make the base timestamp of a batch its delete horizon. Call this after `batch.patch`, which undoes it."""
    (attributes,) = _ATTRIBUTES.unpack_from(view, ATTRIBUTES_AT)
    _ATTRIBUTES.pack_into(view, ATTRIBUTES_AT, attributes | DELETE_HORIZON_BIT)
    CRC.pack_into(view, CRC_AT, crc32c(view[ATTRIBUTES_AT:]))


def has_fillers(batch: Batch) -> bool:
    """Return whether a batch of a mirror has fillers, or records of the source that the cleaner treats alike.

    Raises:
        TornBatchError: The records are damaged.
    """
    if not has_records(batch.header):
        return False
    (base_timestamp,) = _TIMESTAMP.unpack_from(batch.view, BASE_TIMESTAMP_AT)
    if batch.header.attributes & DELETE_HORIZON_BIT and base_timestamp == batch.header.max_timestamp:
        return True
    return any(is_tombstone and key == later for (_, key, is_tombstone), (_, later, _) in pairwise(keys(batch)))
