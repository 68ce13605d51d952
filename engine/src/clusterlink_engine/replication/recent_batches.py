"""Last batches of the idempotent producers behind gateways, for the failover of their route.

A mirror has the link's producer id. So only this shows whether it has a batch whose response was lost with the source.
"""

import struct
from collections import deque
from typing import Final

from clusterlink_engine.model.doubts import REMEMBERED_BATCHES, FetchedBatch, LastBatches, WrittenBatch
from clusterlink_engine.model.producer_ids import is_through_gateway
from clusterlink_engine.wire.records.layout import HEADER_BYTES, PREFIX_BYTES

# Offset, length, format, last offset delta, newest timestamp, producer id, epoch and sequence.
_HEADER: Final = struct.Struct(">qi4xb6xi8xqqhi")
_FORMAT: Final = 2

_MAX_PRODUCERS: Final = 1000

# The mirror can lack all batches that a producer has in flight. The one before them shows where it has to continue.
_MAX_BATCHES: Final = REMEMBERED_BATCHES + 1

# A client repeats a batch only until its delivery timeout has passed.
_KEEP_MS: Final = 10 * 60_000


class RecentBatches:
    """Batches of one partition.

    Attributes:
        saved: What is stored, or is to be stored. None while the source responds.
    """

    def __init__(self, stored: LastBatches | None) -> None:
        self.saved = stored
        self._headers: dict[int, deque[tuple[int, ...]]] = {}  # By producer id.
        self._seen_at: dict[int, int] = {}  # Likewise, the least recent first.

    def note(self, records: memoryview, now_ms: int) -> None:
        """Read the headers of fetched batches, before merging removes their producers."""
        at, size, last_id = 0, len(records), -1
        known: deque[tuple[int, ...]] | None = None
        while at + HEADER_BYTES <= size:
            header: tuple[int, ...] = _HEADER.unpack_from(records, at)
            at += PREFIX_BYTES + header[1]
            if at > size or header[2] != _FORMAT or header[1] < HEADER_BYTES - PREFIX_BYTES:
                return
            if header[5] != last_id:
                last_id = header[5]
                known = self._headers_of(last_id, header[0], now_ms) if is_through_gateway(last_id) else None
            if known is not None:
                known.append(header)

    def _headers_of(self, producer_id: int, offset: int, now_ms: int) -> deque[tuple[int, ...]]:
        """Return the headers of a producer below an offset. Later ones are being fetched again."""
        if self._seen_at.pop(producer_id, None) is None:
            self._headers[producer_id] = deque(maxlen=_MAX_BATCHES)
            if len(self._headers) > _MAX_PRODUCERS:
                oldest = next(iter(self._seen_at))
                del self._headers[oldest], self._seen_at[oldest]
        self._seen_at[producer_id] = now_ms
        known = self._headers[producer_id]
        while known and known[-1][0] >= offset:
            known.pop()
        return known

    def save(self, until: int, heard_at: int) -> bool:
        """Renew `saved`, and return whether there is something new to store.

        Args:
            until: Offset below which everything was fetched.
            heard_at: Time at which the source last responded. 0 if it never did, so that a stored table is kept.
        """
        if not heard_at or (self.saved is not None and self.saved.until >= until):
            return False
        batches = tuple(
            FetchedBatch(producer_id, epoch, WrittenBatch(sequence, delta + 1, offset, timestamp))
            for recent, at in self._seen_at.items()
            if at > heard_at - _KEEP_MS
            for offset, _, _, delta, timestamp, producer_id, epoch, sequence in self._headers[recent]
        )
        self.saved = LastBatches(until, batches)
        return True
