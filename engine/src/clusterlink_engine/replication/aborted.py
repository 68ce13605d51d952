"""Complete the lists of aborted transactions in a fetch response. See `wire.records.transactions` for the rules."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.core import failures
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.wire.protocol.fetch import FetchedPartition, FetchPartition, FetchResponse
from clusterlink_engine.wire.records import batch
from clusterlink_engine.wire.records.transactions import Review

# Doubtful records are left to the next fetch, which begins with them, if they are at most this part of the response. More of
# them are worth a round trip. Otherwise each of many long transactions would have a whole response fetched again.
_MAX_REPEATED: Final = 1 / 8


class Transactional(NamedTuple):
    """Partition of a response that has to be reviewed, with its request and its place among the partitions."""

    cursor: Cursor
    asked: FetchPartition
    place: int


async def completed(
    response: FetchResponse,
    partitions: Sequence[Transactional],
    version: int,
    fetch: Callable[[list[FetchPartition]], Awaitable[FetchResponse]],
    turns: Turns,
) -> FetchResponse:
    """Return a response whose lists have all aborted transactions of its records.

    Args:
        response: Response of the source.
        partitions: Those that have transactions.
        version: Version of the fetches.
        fetch: Sends another fetch to the same broker.
        turns: Share of the event loop.

    Raises:
        KafkaError: The other fetch failed.
    """
    entries = list(response.partitions)
    reviews = {each: await _review(each, entries[each.place], turns) for each in partitions}
    costly = {each.asked.key(version): each for each in partitions if _needs_fetch(reviews[each], entries[each.place])}
    if costly:
        further = await fetch([_at_last_batch(each.asked, reviews[each]) for each in costly.values()])
        for entry in further.partitions:
            # A slow remote storage or a quota leaves a partition without records, and without its list.
            if (each := costly.get((entry.topic, entry.partition))) and entry.records and not entry.error:
                reviews[each].confirm(entry.aborted)
    for each, review in reviews.items():
        if review.miscounted is not None and _is_intact(entries[each.place].records):
            core = each.cursor.core
            each.cursor.condemn(failures.aborted_records(core.name, *review.miscounted, core.log_end))
        entries[each.place] = review.result()
    return response._replace(partitions=entries)


async def _review(partition: Transactional, entry: FetchedPartition, turns: Turns) -> Review:
    review = Review(partition.cursor.fetch.transactions, entry, partition.asked.offset)
    for _ in review.steps():
        await turns.share()
    return review


def _needs_fetch(review: Review, entry: FetchedPartition) -> bool:
    return review.doubtful_bytes > _MAX_REPEATED * len(entry.records)


def _at_last_batch(asked: FetchPartition, review: Review) -> FetchPartition:
    return FetchPartition(asked.topic, asked.topic_id, asked.partition, *review.last_batch)


def _is_intact(records: memoryview) -> bool:
    """Return whether the checksums are right. Damage on the way must not fail a partition."""
    try:
        batch.split(records)
    except batch.TornBatchError:
        return False
    return True
