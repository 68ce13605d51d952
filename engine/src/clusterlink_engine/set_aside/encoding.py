"""Format of the records in the topic of the sets: the original record, and further headers that say where it was. No I/O."""

from collections.abc import Iterable, Iterator
from typing import Final

from clusterlink_engine.core.batch_header import TRANSACTIONAL_BIT
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.model.spans import Span
from clusterlink_engine.wire.protocol.primitives import signed_varint
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.compression import ZSTD
from clusterlink_engine.wire.records.contents import Record, bodies_of, records_of
from clusterlink_engine.wire.records.record import FILLER_KEY, Run

# The engine's headers come after those of the record, and begin with this one.
_SET: Final = "clusterlink.set"
_PARTITION, _OFFSET, _TIMESTAMP = "clusterlink.partition", "clusterlink.offset", "clusterlink.timestamp"
UNDECIDED: Final = "clusterlink.undecided"
"""Header of a record that may not be committed."""

# Uncompressed size of a batch, unless one record is larger. It stays below Kafka's default limit.
_BATCH_BYTES: Final = 900 * 1024

_FILLER: Final = signed_varint(len(FILLER_KEY)) + FILLER_KEY


def _text(value: object) -> bytes:
    data = str(value).encode()
    return signed_varint(len(data)) + data


def _header(name: str, value: object) -> bytes:
    return _text(name) + _text(value)


class Packer:
    """Turns the records of one set into batches of the topic of the sets."""

    def __init__(self, record_set: RecordSet, cluster_id: str, now: int) -> None:
        place = {
            _SET: record_set.name,
            "clusterlink.cluster": cluster_id,
            "clusterlink.topic": record_set.topic,
            "clusterlink.topic.id": record_set.topic_id,
        }
        self._place = [_header(name, value) for name, value in place.items()]
        self._now, self._run = now, Run(0)
        self.records = 0

    def add(self, batch: Batch, partition: int, wanted: Span, *, is_stable: bool) -> Iterator[Batch]:
        """Add the records of a batch at some offsets, and yield the batches that become full.

        Without `is_stable`, the batch lies behind an open transaction, so it is unknown which records are committed.

        Raises:
            TornBatchError: The records are damaged.
        """
        fixed = [*self._place, _header(_PARTITION, partition)]
        if not is_stable and batch.header.attributes & TRANSACTIONAL_BIT:
            fixed.append(_header(UNDECIDED, "true"))
        place, timestamp = b"".join([*fixed, _text(_OFFSET)]), _text(_TIMESTAMP)
        for body in bodies_of(batch):
            if wanted[0] <= body.offset < wanted[1] and not body.payload.startswith(_FILLER):
                count = signed_varint(body.header_count + len(fixed) + 2)
                parts = (body.payload, count, body.headers, place, _text(body.offset), timestamp, _text(body.timestamp))
                rest = b"".join(parts)
                if len(self._run.records) + len(rest) > _BATCH_BYTES:
                    yield from self.flush()
                self._run.add(b"\0", self._now, rest)
                self.records += 1

    def flush(self) -> Iterator[Batch]:
        """Yield the batch that is not full yet, if it has records."""
        run, self._run = self._run, Run(0)
        if run.count:
            yield run.batch(ZSTD, 1)


def unpacked(batches: Iterable[Batch], set_id: str, wanted: Span) -> Iterator[tuple[int, int, Record]]:
    """Yield the records of a set at some offsets: their offset there, their partition, and the record as it was.

    Raises:
        TornBatchError: The records are damaged.
    """
    for batch in batches:
        for offset, _, key, value, headers in records_of(batch):
            own = max((at for at, (name, _) in enumerate(headers) if name == _SET), default=len(headers))
            place = dict(headers[own:])
            if place.get(_SET) != set_id.encode():
                break  # A batch has the records of one set.
            if wanted[0] <= offset < wanted[1]:
                partition, *times = (int(place[name] or 0) for name in (_PARTITION, _OFFSET, _TIMESTAMP))
                kept = [*headers[:own], *((name, text) for name, text in place.items() if name == UNDECIDED)]
                yield offset, partition, Record(times[0], times[1], key, value, kept)
