"""Turn the fetch response for one partition into batches for its cursor, and into events for its core."""

from time import monotonic, time_ns

from clusterlink_engine.aio import Turns
from clusterlink_engine.core.events import Fetched, LogState
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.memory_budget import Frame
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.batch import without_owner
from clusterlink_engine.wire.records.portions import Portions
from clusterlink_engine.wire.records.splitting import Cut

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
    source, offset, portions = cursor.fetch.source, cursor.core.fetch_offset, Portions(response, most)
    while portions.prepare():
        await turns.share()
        if not cursor.fetch.is_served_by(source) or cursor.core.fetch_offset != offset:
            return
    while True:
        portion = portions.next()
        cut = _cut(cursor, portion)  # Await nothing before `fetched`, because a refusal would end the merging.
        has_more = portions.advance(cut.batches)
        _note_merging(cursor, cut)
        await cursor.fetched(_event(cut, portion), cut.batches, frame, turns)
        if not has_more:
            return
        await turns.share()
        if not cursor.fetch.is_served_by(source) or not _may_continue(cursor, cut):
            return


def _may_continue(cursor: Cursor, cut: Cut) -> bool:
    """Return whether to process the next portion of the response. Otherwise it is fetched again later."""
    is_next = bool(cut.batches) and cursor.core.fetch_offset == cut.batches[-1].header.last_offset + 1
    return is_next and cursor.may_fetch(monotonic()) and len(cursor.write.queue) < _MAX_OF_A_RESPONSE


def _cut(cursor: Cursor, response: FetchedPartition) -> Cut:
    """Split fetched records into batches.

    Tiny batches are merged. Merged batches are processed like all others.

    Raises:
        TornBatchError: The records are damaged.
    """
    aborting = {producer_id for producer_id, _ in response.aborted}
    merges = cursor.write.merging.may_merge(cursor.core.fetch_offset, monotonic())
    if cursor.fetch.recent is not None:
        cursor.fetch.recent.note(response.records, time_ns() // 1_000_000)
    cut = cursor.fetch.splitter(response.records, aborting, merges=merges)
    if cut.batches and cut.batches[-1].header.magic != 2:
        # The next fetch begins with this message of an old format, and the fetch loop converts it.
        return Cut(cut.batches[:-1], cut.found - 1)
    return cut


def _note_merging(cursor: Cursor, cut: Cut) -> None:
    if len(cut.batches) < cut.found:
        cursor.write.merging.merged(cut.batches[-1].header.last_offset + 1)
    elif cursor.core.log_state is LogState.COPYING:  # If a merged batch was refused, its records were fetched again.
        cursor.write.merging.responded(monotonic())


def _event(cut: Cut, response: FetchedPartition) -> Fetched:
    batches = cut.batches
    return Fetched(
        [without_owner(batch) for batch in batches] if response.aborted else [batch.header for batch in batches],
        list(response.aborted),
        response.log_start_offset,
        response.high_watermark,
        response.last_stable_offset,
        response.diverging,
        time_ns() // 1_000_000,
    )
