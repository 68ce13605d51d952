"""Give a topic the mark of its drill, and take the traces of a drill away when it becomes real."""

from clusterlink_engine.admin.consumer_groups import groups_with_members
from clusterlink_engine.admin.group_offsets import NO_OFFSET, Committed
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.errors import BrokerRefusedError, is_retriable
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.drill_offsets import before_failover
from clusterlink_engine.lifecycle.steps.group_restore import GroupRestore, clamped, stop_consumers
from clusterlink_engine.lifecycle.steps.producer_blocks import leaders_have
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.spans import NO_END
from clusterlink_engine.model.topic_settings import drill_mark, has_drill_mark
from clusterlink_engine.runtime.flow import ClusterHandle


async def is_mark_applied(site: ClusterHandle, topic: str) -> bool:
    """Return whether each leader shows the mark of a drill to the engines that fetch from it. It raises KafkaError."""
    mark = drill_mark((await site.admin.settings_and_own(topic)).effective)
    if await leaders_have(site, topic, mark):
        return True
    try:
        await site.admin.validate(topic, mark)
    except BrokerRefusedError as error:
        if is_retriable(error):
            raise
        return True  # The cluster allows no mark.
    return False


async def remove_mark(site: ClusterHandle, mirror: MirrorTopic) -> None:
    """Give a topic its owner's value in place of the mark of its drill. It raises KafkaError."""
    _, own = await site.admin.settings_and_own(mirror.name)
    if has_drill_mark(own):
        chosen = mirror.desired | mirror.overrides
        await site.admin.alter(mirror.name, {name: chosen.get(name) for name in drill_mark(own)})


async def make_real(context: LeaderContext, groups: GroupRestore, mirror: MirrorTopic) -> str | None:
    """Let production's groups continue at their last copied offsets, and links further down go on. It can be repeated.

    Raises:
        KafkaError: The cluster of the mirror does not respond, or a group cannot get its offsets.
    """
    state, site = context.state, context.local_worker.flow(mirror).destination
    topic = await site.topics.find(mirror.name)
    if topic is None or topic.topic_id != mirror.topic_id:
        return None
    present = await committed_offsets(site.cluster, mirror.name)
    # A test may have deleted a copied group, or its offsets may have expired.
    prefix = f"{mirror.name}/"
    absent: dict[str, dict[int, Committed]] = {
        name.removeprefix(prefix): {} for name in state.groups if name.startswith(prefix)
    }
    earlier = before_failover(mirror, state.groups, absent | present)
    reading = await groups_with_members(site.cluster, mirror.name)
    for group, offsets in sorted(earlier.items()):
        # Its members may have read further than they have committed.
        if reading.get(group) and set(offsets.values()) - {NO_OFFSET}:
            return stop_consumers(group)
    ends = mirror.end_offsets
    wanted = {
        group: {index: clamped(value, ends.get(index, NO_END)) for index, value in offsets.items()}
        for group, offsets in earlier.items()
    }
    await groups.commit(mirror, wanted)
    await remove_mark(site, mirror)
    return None
