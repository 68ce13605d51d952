"""Read both logs of a partition for `model.common_end`, independently of the data path."""

import asyncio
from collections.abc import Collection
from typing import NamedTuple

from clusterlink_engine.admin.log_reader import committed_in
from clusterlink_engine.admin.single_batches import LogOffset, records_jointly
from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import ProtocolViolationError
from clusterlink_engine.core.memory import NO_EPOCH, Epochs, epoch_before
from clusterlink_engine.model import common_end
from clusterlink_engine.model.common_end import Common, WindowComparison
from clusterlink_engine.model.diverged import Diverged
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.records import batch, old_formats
from clusterlink_engine.wire.records.contents import records_of

_FETCH_BYTES = 128 * 1024


class ComparedLog(NamedTuple):
    """Topic of a cluster. `epochs` are the leader epochs that the partition had when it was copied, if it was the source."""

    cluster: Cluster
    topic: TopicInfo
    epochs: Epochs = ()


class _Page(NamedTuple):
    """Committed records of one response, by offset. See `common_end.compare` and `WindowComparison` for the others."""

    records: dict[int, object]
    until: int
    rewritten: set[int]
    aborted_from: int


async def find_common(
    own: ComparedLog,
    source: ComparedLog,
    index: int,
    offsets: tuple[int, int, int],
    known: Collection[Diverged],
    *,
    is_compacted: bool,
) -> Common:
    """Return where two logs part. `offsets` are the arguments of `common_end.search`.

    Raises:
        KafkaError: A request failed.
    """

    async def look(window: range) -> WindowComparison:
        if skipped := [each.end for each in known if each.first <= window.start < each.end]:
            return WindowComparison(window.start, min(skipped[0], window.stop))
        ours, theirs = await both(_page(own, index, window), _page(source, index, window))
        found = common_end.compare(
            ours.records,
            theirs.records,
            range(window.start, min(ours.until, theirs.until)),
            known=known,
            rewritten={offset for offset in ours.rewritten | theirs.rewritten if offset < offsets[1]},
            is_compacted=is_compacted,
        )
        return found._replace(aborted_from=min(ours.aborted_from, theirs.aborted_from))

    search = common_end.search(*offsets)
    try:
        window = next(search)
        while True:
            window = search.send(await look(window))
    except StopIteration as ended:
        common: Common = ended.value
        return common


async def has_records(log: ComparedLog, index: int, window: range) -> bool:
    """Return whether a log has committed records at some offsets below its last stable offset.

    Raises:
        KafkaError: A request failed.
    """
    while window:
        page = await _page(log, index, window)
        if page.records:
            return True
        window = range(page.until, window.stop)
    return False


async def _page(log: ComparedLog, index: int, window: range) -> _Page:
    cluster, topic, _ = log
    at = LogOffset(topic.name, topic.topic_id, index, window.start)
    entry = await records_jointly(cluster, topic.partitions[index].leader, at, _FETCH_BYTES, fetch.READ_COMMITTED)
    if entry.last_stable_offset < window.stop:  # A new leader does not know it yet.
        raise broker_error(Code.LEADER_NOT_AVAILABLE, f"Fetch of {topic.name}-{index}", cluster.side)
    try:
        return await asyncio.to_thread(_decoded, entry, window, log.epochs)
    except batch.TornBatchError as error:
        raise ProtocolViolationError(f"In {topic.name}-{index}, {error}.", side=cluster.side) from error


def _decoded(entry: fetch.FetchedPartition, window: range, epochs: Epochs) -> _Page:
    if batch.is_old(entry.records):
        entry = entry._replace(records=old_formats.converted(entry.records))
    records: dict[int, object] = {}
    rewritten, until = set(), window.stop  # Without a batch, compaction has removed all of them.
    for batches, end in committed_in(entry, window.start):
        until = min(end, window.stop)
        for each in (each for each in batches if each.header.base_offset < window.stop):
            for record in (record for record in records_of(each) if record.offset in window):
                records[record.offset] = record
                found = {epoch_before(epochs, record.offset + 1), each.header.leader_epoch}
                if len(found) > 1 and NO_EPOCH not in found:
                    rewritten.add(record.offset)
    return _Page(records, until, rewritten, min([window.start, *(first for _, first in entry.aborted)]))
