"""Search logs backward for the holes of a compacted source, and for the fillers that take their place on a mirror."""

import asyncio
from contextlib import aclosing
from functools import partial
from sys import maxsize

from clusterlink_engine.admin.log_headers import read_backward
from clusterlink_engine.admin.single_batches import LogOffset, batches_at, records_jointly
from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader, has_holes, has_records
from clusterlink_engine.core.closing_point import SourceBatch, closing_point, ends_holes
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.records import fillers, old_formats, record
from clusterlink_engine.wire.records.batch import Batch, is_old

_FETCH_BYTES = 128 * 1024

# Transactions in a tail. Each takes a marker on the mirror, which costs as much as a thousand fillers.
_MAX_MARKERS = 10_000


async def find_closing_point(cluster: Cluster, node: int, start: LogOffset, end: int, max_bytes: int) -> int:
    """Return the offset behind the last hole of a source. See `core.closing_point`.

    If it has no hole in its last `max_bytes`, holes are assumed directly before these. Return `start.offset` if it
    has none at all.

    Raises:
        KafkaError: A request failed.
        TornBatchError: A batch is damaged.
    """
    tail: list[BatchHeader] = []
    following, markers = end, 0
    read = partial(_records, cluster, node, start)
    async with aclosing(read_backward(read, _whole, start.offset, end, max_bytes)) as stretches:
        async for batches in stretches:
            for batch in batches:
                header = batch.header
                if ends_holes(header, following) or markers == _MAX_MARKERS:
                    last_record = await asyncio.to_thread(_last_record, batch)
                    return closing_point(SourceBatch(header, last_record), tail[::-1], end)
                tail.append(header)
                following = header.base_offset
                markers += bool(header.attributes & CONTROL_BIT)
    return start.offset if following <= start.offset else closing_point(None, tail[::-1], end)


async def find_fillers_end(cluster: Cluster, node: int, start: LogOffset, end: int) -> int:
    """Return the offset after the last batch of a mirror that has fillers or had some. 0 if there is none.

    Raises:
        KafkaError: A request failed.
        TornBatchError: A batch is damaged.
    """
    following = end
    read = partial(_records, cluster, node, start)
    async with aclosing(read_backward(read, _header_and_fillers, start.offset, end, maxsize)) as stretches:
        async for batches in stretches:
            for header, has_fillers in batches:
                if has_fillers or ends_holes(header, following):
                    return following
                following = header.base_offset
    return following if following > start.offset else 0


async def is_cleaned(cluster: Cluster, node: int, at: LogOffset) -> bool:
    """Return whether the cleaner of a replica has been at a batch with fillers, which had the offset `at`.

    It works from the start of a log, so earlier fillers are gone too. Followers respond as well (KIP-392).

    Raises:
        KafkaError: The request failed.
    """
    found = await _header_at(cluster, node, at)
    if found is None:
        return False
    return found.base_offset > at.offset or has_holes(found) or not has_records(found)


async def has_offset(cluster: Cluster, node: int, at: LogOffset) -> bool:
    """Return whether the log of a replica reaches beyond an offset.

    Raises:
        KafkaError: The request failed.
    """
    return await _header_at(cluster, node, at) is not None


async def _header_at(cluster: Cluster, node: int, at: LogOffset) -> BatchHeader | None:
    """Return the batch of a replica at an offset, or the next one. None if the replica has not got that far."""
    found = (await batches_at(cluster, node, [at]))[at.topic, at.partition]
    if found == Code.OFFSET_NOT_AVAILABLE:
        return None  # It learns the high watermark with its next fetch.
    if isinstance(found, int):
        action = f"Fetch of {at.topic}-{at.partition} at offset {at.offset} from broker {node}"
        raise broker_error(found, action, cluster.side)
    return found


async def _records(cluster: Cluster, node: int, start: LogOffset, offset: int) -> memoryview:
    records = (await records_jointly(cluster, node, start._replace(offset=offset), _FETCH_BYTES)).records
    return await asyncio.to_thread(old_formats.converted, records) if is_old(records) else records


def _whole(batch: Batch) -> Batch:
    return batch


def _header_and_fillers(batch: Batch) -> tuple[BatchHeader, bool]:
    return batch.header, fillers.has_fillers(batch)


def _last_record(batch: Batch) -> int:
    if not has_records(batch.header):
        return -1
    return max((offset for offset, _, _ in record.keys(batch)), default=-1)
