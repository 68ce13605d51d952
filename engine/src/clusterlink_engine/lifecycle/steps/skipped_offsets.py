"""Advance the log ends of a topic after its failover, so that it does not use the offsets of lost records again."""

from collections.abc import Mapping
from math import inf
from time import monotonic

from clusterlink_engine.admin import own_producer, partitions
from clusterlink_engine.admin.markers import write_marker
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError, is_retriable
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol.write_txn_markers import Marker

_MARKERS_IN_A_REQUEST = 500


async def advance_ends(
    context: LeaderContext, mirror: MirrorTopic, wanted: Mapping[int, int], *, may_retry: bool, until: float = inf
) -> str | None:
    """Write markers until the partitions of a former mirror end at some offsets, or later. It can be repeated.

    It gives up at the time `until`, on the monotonic clock.

    Returns:
        A warning if that has failed for good.

    Raises:
        KafkaError: It has failed for now, and the caller may retry.
    """
    try:
        if await _advance(context, mirror, wanted, until):
            return None
        why = "Its markers have taken too long."
    except KafkaError as error:
        if may_retry and is_retriable(error):
            raise
        why = str(error)
    return f'The topic "{mirror.name}" may use offsets again, so consumers may skip new records. {why}'


async def _advance(context: LeaderContext, mirror: MirrorTopic, wanted: Mapping[int, int], until: float) -> bool:
    end = context.local_worker.flow(mirror).destination
    producer_id = context.state.links[mirror.link].producer_id_of(mirror.direction)
    topic = await end.topics.visible(mirror.name)

    async def missing_in(index: int) -> int:
        key = (mirror.name, index)
        found = (await partitions.log_ends(end.cluster, topic.partitions[index].leader, [key]))[key]
        if found.error:
            raise broker_error(found.error, f"Reading the log end of {mirror.name}-{index}", end.cluster.side)
        return wanted[index] - found.offset

    async def advance(index: int) -> bool:
        key, leader = (mirror.name, index), topic.partitions[index].leader
        known = (await own_producer.producer_states(end.cluster, leader, {key: producer_id}))[key]
        if isinstance(known, int):
            raise broker_error(known, f"Reading the producers of {mirror.name}-{index}", end.cluster.side)
        # Higher values would fence the process that mirrors to this topic again after a failback.
        epoch, generation = (known.epoch, max(known.coordinator_epoch, 0)) if known is not None else (0, 0)
        marker = Marker(producer_id, epoch, generation, (key,))
        while (missing := await missing_in(index)) > 0 and monotonic() <= until:
            await write_marker(end.cluster, leader, marker, min(missing, _MARKERS_IN_A_REQUEST))
        return missing <= 0

    lacking = dict(zip(wanted, await all_of(map(missing_in, wanted)), strict=True))
    last_markers = {index: wanted[index] - 1 for index, missing in lacking.items() if missing > 0}
    if last_markers:
        state = context.state
        await state.change(
            state.mirrors, mirror.name, lambda stored: stored.with_markers({topic.topic_id: last_markers})
        )
    return all(await all_of(map(advance, last_markers)))
