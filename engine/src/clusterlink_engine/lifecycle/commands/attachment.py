"""Attach a detached topic again: check that only the engine has written to it."""

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin import single_batches
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.errors import AlreadyExistsError
from clusterlink_engine.lifecycle.steps.creation import SOURCE_FIELD
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import DetachedMirror, MirrorTopic
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo


async def continued_ends(
    topics: Topics, detached: DetachedMirror, present: TopicInfo, mirror: MirrorTopic, link: Link
) -> dict[int, int]:
    """Return the log ends at which mirroring of a detached topic can continue.

    Args:
        topics: Topics of the local cluster.
        detached: Record that was stored when the topic was detached.
        present: Current description of the topic.
        mirror: New mirror topic.
        link: Link of the new mirror topic.

    Raises:
        AlreadyExistsError: Mirroring cannot continue. The message contains the reason.
        KafkaError: The local cluster does not respond, or rejects a request.
    """
    if detached.failure:
        why = f"it had FAILED before it was detached ({detached.failure})"
    elif detached.topic_id != present.topic_id:
        why = "it was deleted and re-created after it was detached"
    elif (detached.remote_cluster_id, detached.source_topic_id) != (link.remote.cluster_id, mirror.source_topic_id):
        why = "it was a mirror of a different source topic"
    else:
        ends = await topics.log_ends(present)
        moved = [
            f"{index}: {end} instead of {ends[index]}" for index, end in detached.log_ends.items() if ends[index] != end
        ]
        moved += [
            f"{index}: another client wrote the last batch"
            for index in sorted(detached.unread)
            if not await _is_ours(topics, detached, index, ends[index])
        ]
        if not moved:
            return {index: ends[index] for index in (*detached.log_ends, *detached.unread)}
        why = "its log ends have changed since it was detached (partition " + "; ".join(moved[:3]) + ")"
    raise AlreadyExistsError(
        f'The detached topic "{mirror.name}" cannot become a mirror topic again, because {why}. Delete the topic to mirror '
        "it from the start.",
        field=SOURCE_FIELD,
        reason="DETACHED_TOPIC_CHANGED",
    )


async def _is_ours(topics: Topics, detached: DetachedMirror, index: int, end: int) -> bool:
    """Return whether no other client has written to a partition that had no leader when its topic was detached.

    No client can write before the engine's last batch, so this batch is still the last one.

    Raises:
        KafkaError: The local cluster does not respond, or rejects a request.
    """
    if end <= detached.unread[index]:
        return end == detached.unread[index]
    leader = (await topics.visible(detached.name)).partitions[index].leader
    at = single_batches.LogOffset(detached.name, detached.topic_id, index, end - 1)
    last = (await single_batches.batches_at(topics.cluster, leader, [at]))[detached.name, index]
    if isinstance(last, int):
        raise broker_error(last, f"Reading the last batch of {detached.name}-{index}", topics.cluster.side)
    if last is None:
        start = (await logs.log_starts(topics.cluster, leader, [(detached.name, index)]))[detached.name, index]
        if start.offset < end:  # The batch is not replicated yet.
            raise broker_error(
                Code.LEADER_NOT_AVAILABLE,
                f"Reading the last batch of {detached.name}-{index}",
                topics.cluster.side,
            )
    return last is not None and last.producer_id in detached.producer_ids
