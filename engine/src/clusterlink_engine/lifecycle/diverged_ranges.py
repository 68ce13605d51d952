"""Keep consumer groups out of diverged ranges, and forget the ranges that both logs have deleted."""

import asyncio
import logging
from collections.abc import Iterable
from contextlib import suppress

from clusterlink_engine.admin.consumer_groups import SHARE, describe_listed
from clusterlink_engine.admin.group_offsets import Committed
from clusterlink_engine.admin.joint_requests import shared
from clusterlink_engine.admin.log_comparison import ComparedLog, has_records
from clusterlink_engine.admin.share_offsets import started
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.base.printable import quoted_name
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model import diverged
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.sync.source_offsets import read_share_groups
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

_LOOK_SECONDS = 10.0


async def groups_before_range(context: LeaderContext, mirror: MirrorTopic, *, has_gateways: bool = False) -> str | None:
    """Return which group would skip records of the source, or read others, if it moved to the mirror now.

    Through gateways, all groups move, and running consumers keep their positions. So the source must have reached the end.

    Raises:
        KafkaError: The source does not respond.
    """
    source, sync = context.local_worker.flow(mirror).source, context.state.links[mirror.link].consumer_offset_sync
    if not mirror.diverged or not (sync.enable or has_gateways):
        return None
    topic = await source.topics.visible(mirror.source_topic)
    starts, ends = await both(source.topics.log_starts(topic), source.topics.stable_ends(topic))
    committed = await committed_offsets(source.cluster, topic.name, with_undecided=False)
    committed = {**committed, **await _start_offsets(source.cluster, topic.name)}  # Other callers have the same result.
    groups = list(committed) if has_gateways else select(sync.selection, committed)
    for index, (*_, last) in sorted(mirror.diverged.items()):
        where = f"offset {last.end} of {mirror.name}-{index}, where a diverged range ends"
        if has_gateways and ends.get(index, 0) < last.end:
            return f"the source has not reached {where}"
        offsets = [(committed[group][index].offset, group) for group in groups if index in committed[group]]
        offset, group = min(offsets, default=(last.end, ""))
        unread = range(max(offset, starts.get(index, 0)), min(last.end, ends.get(index, 0)))
        if await has_records(ComparedLog(source.cluster, topic), index, unread):
            return f"the group {quoted_name(group)} has not passed {where}"
    return None


async def _start_offsets(cluster: Cluster, topic: str) -> dict[str, dict[int, Committed]]:
    """Return where share groups are on a topic. The offset sync reports those that cannot be read, and does not copy them."""
    found = {}
    for node in (await shared(cluster.metadata, ())).brokers:
        if names := [group.group_id for group in await shared(describe_listed, cluster, node) if group.type == SHARE]:
            starts, _ = await read_share_groups(cluster, node, names, {topic}, is_source=True)
            for group, offsets in starts.items():
                found[group] = {index: start for (_, index), start in started(offsets).items()}
    return found


async def all_before_ranges(
    context: LeaderContext, mirrors: Iterable[MirrorTopic], *, has_gateways: bool = False
) -> list[str]:
    """Return the results of `groups_before_range` for several mirror topics."""
    found = await all_of(
        groups_before_range(context, mirror, has_gateways=has_gateways) for mirror in mirrors if mirror.diverged
    )
    return list(filter(None, found))


async def forget_deleted(context: LeaderContext) -> None:
    """Remove the ranges that lie below the log starts of both topics, again and again."""
    while True:
        await asyncio.sleep(_LOOK_SECONDS)
        await all_of([_try_to_forget(context, mirror) for mirror in context.state.mirrors.values() if mirror.diverged])


async def _try_to_forget(context: LeaderContext, mirror: MirrorTopic) -> None:
    runtime = context.local_worker.find(mirror.link)
    if runtime is not None and runtime.error is None and mirror.phase in (Phase.ACTIVE, Phase.STOPPED):
        with suppress(ClusterlinkError):  # The state of the link shows it.
            await _forget(context, mirror)


async def _forget(context: LeaderContext, mirror: MirrorTopic) -> None:
    flow, state = context.local_worker.flow(mirror), context.state
    source, own = await both(flow.source.topics.find(mirror.source_topic), flow.destination.topics.find(mirror.name))
    if source is None or own is None or (source.topic_id, own.topic_id) != (mirror.source_topic_id, mirror.topic_id):
        return
    theirs, ours = await both(flow.source.topics.log_starts(source), flow.destination.topics.log_starts(own))
    left = diverged.above(mirror.diverged, {index: min(start, theirs.get(index, 0)) for index, start in ours.items()})
    if left != mirror.diverged:
        await state.change(
            state.mirrors,
            mirror.name,
            lambda stored: stored.changed(diverged=left).with_secured({}) if stored == mirror else None,
        )
        log.info("both topics of %s have deleted a diverged range", mirror.name)
