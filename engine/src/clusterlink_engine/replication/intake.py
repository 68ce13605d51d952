"""Turn the fetch response for one partition into batches for its cursor, and into events for its core."""

from time import monotonic, time_ns

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.core.events import Fetched
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.memory_budget import Frame
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import Batch, without_owner
from clusterlink_engine.wire.records.portions import Portions
from clusterlink_engine.wire.records.spans import Grouping

# Maximum number of waiting batches and gaps from one response. Each takes some hundred bytes of memory in
# addition to the frame.
_MAX_OF_A_RESPONSE = 32_768


async def process_response(cursor: Cursor, response: FetchedPartition, most: int, frame: Frame, turns: Turns) -> None:
    """Process the response to a fetch at the core's fetch offset, in portions.

    Args:
        cursor: Cursor of the partition.
        response: Response for this partition.
        most: Maximum bytes of its records to use.
        frame: Frame that contains the response.
        turns: Share of the event loop, which is checked between portions.

    Raises:
        TornBatchError: The records are damaged. Earlier portions may have been processed.
    """
    if cursor.fetch.admits is not None and not cursor.fetch.admits(response):
        return
    if cursor.fetch.usable is not None:
        start = cursor.fetch.usable(response)
        if start is None:
            return
        response = start
    source, offset, portions = cursor.fetch.source, cursor.core.fetch_offset, Portions(response, most)
    while portions.prepare():
        await turns.share()
        if not cursor.fetch.is_served_by(source) or cursor.core.fetch_offset != offset:
            return
    while True:
        portion = portions.next()
        batches = _cut(cursor, portion)  # Await nothing before `fetched`, because the limits of spans could change.
        if source is not None and not source.accepts(cursor, batches):
            return
        has_more = portions.advance(batches)
        cursor.fetched(_event(batches, portion), batches, frame)
        if not has_more:
            return
        await turns.share()
        if not cursor.fetch.is_served_by(source) or not _may_continue(cursor, batches):
            return


def _may_continue(cursor: Cursor, batches: list[Batch]) -> bool:
    """Return whether to process the next portion of the response. Otherwise it is fetched again later."""
    is_next = bool(batches) and cursor.core.fetch_offset == batches[-1].header.last_offset + 1
    return is_next and cursor.may_fetch(monotonic()) and len(cursor.write.queue) < _MAX_OF_A_RESPONSE


def _cut(cursor: Cursor, response: FetchedPartition) -> list[Batch]:
    """Split fetched records into batches, and spans of tiny ones.

    Raises:
        TornBatchError: The records are damaged.
    """
    grouping: Grouping | None = None
    if cursor.write.merging.max_bytes(monotonic()):
        aborting = {producer_id for producer_id, _ in response.aborted}
        grouping = Grouping(aborting, cursor.core.write_limit or 0, cursor.core.gaps.bulk_until)
    if cursor.fetch.recent is not None:
        cursor.fetch.recent.note(response.records, time_ns() // 1_000_000)
    batches = cursor.fetch.splitter(response.records, grouping)
    if batches and batches[-1].header.magic != 2:
        # The next fetch begins with this message of an old format, and the fetch loop converts it.
        return batches[:-1]
    return batches


def _event(batches: list[Batch], response: FetchedPartition) -> Fetched:
    return Fetched(
        [without_owner(batch) for batch in batches] if response.aborted else [batch.header for batch in batches],
        list(response.aborted),
        response.log_start_offset,
        response.high_watermark,
        response.last_stable_offset,
        response.diverging,
        time_ns() // 1_000_000,
    )
