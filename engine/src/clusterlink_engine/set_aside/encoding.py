"""Format of the records in the topic of the sets: the original record, and further headers that say where it was. No I/O."""

from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from clusterlink_engine.core.batch_header import TRANSACTIONAL_BIT
from clusterlink_engine.model.owed import OwnWrites
from clusterlink_engine.model.record_sets import Census, RecordSet
from clusterlink_engine.model.replays import is_of_connect
from clusterlink_engine.model.spans import Span, Spans, contains
from clusterlink_engine.set_aside.appending import OLD_OFFSET, identity, offset_in
from clusterlink_engine.wire.protocol.primitives import signed_varint
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.compression import ZSTD
from clusterlink_engine.wire.records.contents import Body, Record, bodies_of, records_of
from clusterlink_engine.wire.records.record import FILLER_KEY, Run

# The engine's headers come after those of the record, and begin with this one.
_SET: Final = "clusterlink.set"
_PARTITION, _OFFSET, _TIMESTAMP = "clusterlink.partition", "clusterlink.offset", "clusterlink.timestamp"
UNDECIDED: Final = "clusterlink.undecided"
"""Header of a record that may not be committed."""
TRANSACTIONAL: Final = "clusterlink.transactional"
"""Header of a record that a committed transaction has written."""

# Uncompressed size of a batch, unless one record is larger. It stays below Kafka's default limit.
_BATCH_BYTES: Final = 900 * 1024

_FILLER: Final = signed_varint(len(FILLER_KEY)) + FILLER_KEY


def _text(value: object) -> bytes:
    data = str(value).encode()
    return signed_varint(len(data)) + data


def _header(name: str, value: object) -> bytes:
    return _text(name) + _text(value)


class Packer:
    """Turns the records of one set into batches of the topic of the sets.

    Attributes:
        records: Number of the records that it has got.
        census: That of the set, with the lost ones among these records.
        spare: Offsets that seemed lost, but have only the engine's own writes.
        spare_records: Number of the records there.
    """

    def __init__(self, record_set: RecordSet, cluster_id: str, now: int, own: OwnWrites) -> None:
        place = {
            _SET: record_set.name,
            "clusterlink.cluster": cluster_id,
            "clusterlink.topic": record_set.topic,
            "clusterlink.topic.id": record_set.topic_id,
        }
        self._place = [_header(name, value) for name, value in place.items()]
        self._now, self._run = now, Run(0)
        self._lost: Spans = record_set.loss.offsets
        self.records = 0
        self.census = record_set.loss.census
        self.spare: dict[int, list[Span]] = {}
        self.spare_records = 0
        self._own = own
        self._in_spare_run: set[int] = set()

    def add(self, batch: Batch, partition: int, wanted: Span, *, is_stable: bool) -> Iterator[Batch]:
        """Add the records of a batch at some offsets, and yield the batches that become full.

        Without `is_stable`, the batch lies behind an open transaction, so it is unknown which records are committed.

        Raises:
            TornBatchError: The records are damaged.
        """
        fixed = [*self._place, _header(_PARTITION, partition)]
        if batch.header.attributes & TRANSACTIONAL_BIT:
            fixed.append(_header(TRANSACTIONAL if is_stable else UNDECIDED, "true"))
        place = b"".join([*fixed, _text(_OFFSET)])
        timestamp = _text(_TIMESTAMP)
        lost = _LostOfBatch()
        own_offsets, known_offsets = self._own_offsets(batch, partition), self._known_offsets(batch, partition)
        for body in bodies_of(batch):
            if not wanted[0] <= body.offset < wanted[1] or body.payload.startswith(_FILLER):
                continue
            if contains(self._lost, partition, body.offset):
                if body.offset in own_offsets or body.offset in known_offsets:
                    self._add_spare(partition, body.offset)
                else:
                    self._in_spare_run.discard(partition)
                    lost.add(body)
            count = signed_varint(body.header_count + len(fixed) + 2)
            parts = (body.payload, count, body.headers, place, _text(body.offset), timestamp, _text(body.timestamp))
            rest = b"".join(parts)
            if len(self._run.records) + len(rest) > _BATCH_BYTES:
                yield from self.flush()
            self._run.add(b"\0", self._now, rest)
            self.records += 1
        is_committed = is_stable or not batch.header.attributes & TRANSACTIONAL_BIT
        if self.census is not None and is_committed and lost.records:
            self.census = _counted(self.census, batch, lost)

    def _own_offsets(self, batch: Batch, partition: int) -> Container[int]:
        """Return the offsets of the records in a batch that the engine has written."""
        header, own = batch.header, self._own
        if header.producer_id == own.producer_id and contains(own.copied, partition, header.last_offset):
            return range(header.base_offset, header.last_offset + 1)
        if partition not in own.replayed:
            return ()
        old_offsets = ((record.offset, offset_in(record, OLD_OFFSET)) for record in records_of(batch))
        return {offset for offset, old in old_offsets if old is not None and contains(own.replayed, partition, old)}

    def _known_offsets(self, batch: Batch, partition: int) -> Container[int]:
        """Return the offsets of the records in a batch that another set has."""
        known = self._own.known
        return {record.offset for record in records_of(batch) if identity(partition, record) in known} if known else ()

    def _add_spare(self, partition: int, offset: int) -> None:
        """Note a spare record. A run goes across gaps, or a compacted topic would need a span for each record."""
        runs = self.spare.setdefault(partition, [])
        first = runs.pop()[0] if partition in self._in_spare_run else offset
        runs.append((first, offset + 1))
        self._in_spare_run.add(partition)
        self.spare_records += 1

    def flush(self) -> Iterator[Batch]:
        """Yield the batch that is not full yet, if it has records."""
        run, self._run = self._run, Run(0)
        if run.count:
            yield run.batch(ZSTD, 1)


@dataclass
class _LostOfBatch:
    """Summary of the lost records of one batch, which can have a million."""

    records: int = 0
    max_size: int = 0
    min_timestamp: int = 0

    def add(self, body: Body) -> None:
        """Count one more."""
        self.records += 1
        self.max_size = max(self.max_size, len(body.payload) + len(body.headers))
        self.min_timestamp = _earlier(self.min_timestamp, body.timestamp)


def _earlier(known: int, timestamp: int) -> int:
    """Return the earlier of two timestamps. One that is not positive stands for none."""
    return timestamp if timestamp > 0 and not 0 < known <= timestamp else known


def _counted(census: Census, batch: Batch, lost: _LostOfBatch) -> Census:
    """Return a census with the lost records of one more batch."""
    is_transactional = bool(batch.header.attributes & TRANSACTIONAL_BIT)
    may_be_of_connect = census.is_of_connect or not census.records
    return census.model_copy(
        update={
            "records": census.records + lost.records,
            "transactional": census.transactional + (lost.records if is_transactional else 0),
            "max_size": max(census.max_size, min(lost.max_size, batch.header.size)),
            "min_timestamp": _earlier(census.min_timestamp, lost.min_timestamp),
            "is_of_connect": may_be_of_connect and all(is_of_connect(r.key, r.value) for r in records_of(batch)),
        }
    )


def unpacked(batches: Iterable[Batch], set_id: str, wanted: Span) -> Iterator[tuple[int, int, Record]]:
    """Yield the records of a set at some offsets: their offset there, their partition, and the record as it was.

    Its last header is UNDECIDED or TRANSACTIONAL if it is from a transaction.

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
                kept = [
                    *headers[:own],
                    *((name, text) for name, text in place.items() if name in (UNDECIDED, TRANSACTIONAL)),
                ]
                yield offset, partition, Record(times[0], times[1], key, value, kept)


def is_transactional(record: Record) -> bool:
    """Return whether a record of a set is from a committed transaction."""
    return bool(record.headers) and record.headers[-1][0] == TRANSACTIONAL


def as_written(record: Record) -> Record:
    """Return a record of a set with the headers that its producer has given it. An undecided one keeps that mark."""
    return record._replace(headers=record.headers[:-1]) if is_transactional(record) else record
