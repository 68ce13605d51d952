"""Append records to a topic of applications, each with a last header that names its old offset."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence

from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.model.replays import BATCH_OVERHEAD
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol.primitives import signed_varint
from clusterlink_engine.wire.records.batch import Batch
from clusterlink_engine.wire.records.compression import GZIP, NONE
from clusterlink_engine.wire.records.contents import Record
from clusterlink_engine.wire.records.record import Run

OLD_OFFSET = "clusterlink.original.offset"
"""Header that a replayed record gets after its own."""

_MAX_BATCH_BYTES = 512 * 1024


def offset_in(record: Record, header: str) -> int | None:
    """Return the offset that the last header of a record names, if that header has this name."""
    if not record.headers:
        return None
    name, value = record.headers[-1]
    return int(value) if name == header and value and value.isdigit() and len(value) < 20 else None


async def append(
    writer: LogWriter, topic: TopicInfo, records: Sequence[Record], max_bytes: int, header: str = OLD_OFFSET
) -> None:
    """Append records in batches that the topic accepts, and close the writer. It raises the errors of `LogWriter.append`."""
    batches = _batches(records, min(max_bytes, _MAX_BATCH_BYTES) - BATCH_OVERHEAD, header)
    try:
        while (batch := await asyncio.to_thread(next, batches, None)) is not None:
            await writer.append(topic, batch)
    finally:
        writer.close()


def _batches(records: Iterable[Record], max_bytes: int, header: str) -> Iterator[Batch]:
    """Yield batches of at most some bytes. A larger record is compressed, with the codec that every client has."""
    run = Run(0)
    for record in records:
        headers = [*record.headers, (header, str(record.offset).encode())]
        fields = (_field(part) for name, value in headers for part in (name.encode(), value))
        rest = b"".join([_field(record.key), _field(record.value), signed_varint(len(headers)), *fields])
        if run.count and len(run.records) + len(rest) > max_bytes:
            yield _finished(run, max_bytes)
            run = Run(0)
        run.add(b"\0", record.timestamp, rest)
    if run.count:
        yield _finished(run, max_bytes)


def _finished(run: Run, max_bytes: int) -> Batch:
    is_large = run.count == 1 and len(run.records) > max_bytes
    return run.batch(GZIP, 9) if is_large else run.batch(NONE)


def _field(value: bytes | None) -> bytes:
    return signed_varint(-1) if value is None else signed_varint(len(value)) + value


def identity(partition: int, record: Record) -> int:
    """Return what stays the same for a record if its topic is copied again, or another engine replays it."""
    old_offset = offset_in(record, OLD_OFFSET)
    return hash((partition, record.offset if old_offset is None else old_offset, fingerprint(record)))


def fingerprint(record: Record) -> int:
    """Return what tells a record from one that an application has derived from it. That may have the same headers."""
    return hash((record.key, record.value))
