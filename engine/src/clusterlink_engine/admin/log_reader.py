"""Read the log of a partition from one offset to another, independently of the data path."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from itertools import chain

from clusterlink_engine.admin.single_batches import LogOffset, fetch_jointly, fetch_one
from clusterlink_engine.base.errors import ClusterTimeoutError
from clusterlink_engine.core.copy_plan import Copy, Recode, read
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.records import batch, old_formats
from clusterlink_engine.wire.records.portions import Portions
from clusterlink_engine.wire.records.transactions import OpenTransactions, Review, has_transactions

_BYTES, _FIRST_BYTES = 1024 * 1024, 64 * 1024

# A broker returns no records if a quota is exceeded (KIP-219), or if it has just become the leader
# and does not know the committed end yet. A log that ends in a gap also returns no records. So the
# end is accepted only after this many empty responses of a broker that knows it.
_EMPTY_RESPONSES = 5
_EMPTY_SECONDS = 0.2

# Maximum time without progress. The reader must not skip records, so a stalled broker is an error.
_TIMEOUT_SECONDS = 30.0


async def committed_batches(
    cluster: Cluster, node: int, at: LogOffset, end: int, obey: Callable[[int, int], Awaitable[None]]
) -> AsyncGenerator[list[batch.Batch], None]:
    """Yield the batches that a `read_committed` consumer sees, several at a time. See `portions_between`."""
    async with aclosing(portions_between(cluster, node, at, end, obey)) as portions:
        async for batches, _ in portions:
            yield batches


async def portions_between(
    cluster: Cluster,
    node: int,
    at: LogOffset,
    end: int,
    obey: Callable[[int, int], Awaitable[None]],
    isolation: int = fetch.READ_COMMITTED,
) -> AsyncGenerator[tuple[list[batch.Batch], int], None]:
    """Yield the batches that a consumer sees, several at a time, each time with the offset up to which it has read.

    Args:
        cluster: Cluster to read from.
        node: Node id of the partition's leader.
        at: First offset.
        end: Offset to stop before, at most the last stable offset. The last batch may extend beyond
            it.
        obey: Called after each response with its size in bytes and the broker's throttle time in
            milliseconds.
        isolation: Isolation level of the consumer.

    Raises:
        KafkaError: The request failed.
        ClusterTimeoutError: The broker returned no records for half a minute.
        TornBatchError: A batch is damaged.
    """
    loop = asyncio.get_running_loop()
    known = OpenTransactions()

    async def completed(entry: fetch.FetchedPartition, offset: int) -> fetch.FetchedPartition:
        return await _with_all_aborted(entry, offset, known) if isolation == fetch.READ_COMMITTED else entry

    # Most spans are short. So the first page comes with those of other callers, and only the rest needs a connection.
    if at.offset < end:
        code, entry = await fetch_jointly(cluster, node, at, _FIRST_BYTES, isolation)
        if not code and entry is not None and not batch.is_old(entry.records):
            await obey(len(entry.records), 0)
            for batches, offset in committed_in(await completed(entry, at.offset), at.offset):
                yield batches, offset
                at = at._replace(offset=offset)
    if at.offset >= end:
        return
    connection = await cluster.open(node)
    try:
        empty, moved_at = 0, loop.time()
        while at.offset < end and empty < _EMPTY_RESPONSES:
            response = await fetch_one(connection, at, _BYTES, isolation)
            entry = next(iter(response.partitions), None)
            await obey(len(entry.records) if entry is not None else 0, response.throttle_ms)
            code = response.error or (entry.error if entry is not None else 0)
            if code:
                raise broker_error(code, f"Fetch of {at.topic}-{at.partition} at offset {at.offset}", connection.side)
            if entry is not None and batch.is_old(entry.records):
                entry = entry._replace(records=await asyncio.to_thread(old_formats.converted, entry.records))
            portions = committed_in(None if entry is None else await completed(entry, at.offset), at.offset)
            first = next(portions, None)
            if first is None:
                empty += entry is not None and not response.throttle_ms and entry.last_stable_offset >= end
                if loop.time() - moved_at > _TIMEOUT_SECONDS:
                    message = (
                        f"{at.topic}-{at.partition} has returned no records from offset {at.offset} on for "
                        f"{_TIMEOUT_SECONDS:g} s."
                    )
                    raise ClusterTimeoutError(message, side=connection.side)
                await asyncio.sleep(_EMPTY_SECONDS)
                continue
            empty, moved_at = 0, loop.time()
            for batches, offset in chain([first], portions):
                yield batches, offset
                at = at._replace(offset=offset)
    finally:
        connection.close()


async def _with_all_aborted(
    entry: fetch.FetchedPartition, offset: int, known: OpenTransactions
) -> fetch.FetchedPartition:
    """Return the records of a fetch at an offset that are certain. See `wire.records.transactions`."""
    if not known.by_producer and not has_transactions(entry.records):
        return entry
    review = Review(known, entry, offset)
    for _ in review.steps():
        await asyncio.sleep(0)
    if review.miscounted is not None:
        raise batch.TornBatchError(f"an aborted transaction at offset {review.miscounted[0]} was returned as committed")
    return review.result()


def committed_in(entry: fetch.FetchedPartition | None, offset: int) -> Iterator[tuple[list[batch.Batch], int]]:
    """Yield the committed batches of a fetch at an offset in portions, each with the offset of the next fetch.

    Raises:
        TornBatchError: A batch is damaged.
    """
    for batches, aborted in _portions(entry):
        reading = read([batch.without_owner(fetched) for fetched in batches], aborted, offset)
        if reading.refusal is not None or reading.end <= offset:
            raise batch.TornBatchError(f"the response to a fetch at offset {offset} is impossible")
        visible, offset = (
            {piece.batch.base_offset for piece in reading.pieces if isinstance(piece, Copy | Recode)},
            reading.end,
        )
        yield [fetched for fetched in batches if fetched.header.base_offset in visible], offset


def _portions(entry: fetch.FetchedPartition | None) -> Iterator[tuple[list[batch.Batch], Sequence[tuple[int, int]]]]:
    """Yield the whole batches of a fetched partition in portions, each with its aborted transactions."""
    if entry is None:
        return
    portions, has_more = Portions(entry, len(entry.records)), True
    while has_more:
        portion = portions.next()
        batches = batch.split(portion.records)
        has_more = portions.advance(batches)
        if batches and batches[-1].header.magic != 2:  # The next fetch begins with it, and is converted.
            batches, has_more = batches[:-1], False
        if batches:
            yield batches, list(portion.aborted)
