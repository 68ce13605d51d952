"""Reads the offsets that consumer groups have committed on the source topics of a link."""

import asyncio
from collections.abc import Collection, Mapping, Sequence

from clusterlink_engine.admin.consumer_groups import chunks, list_groups
from clusterlink_engine.admin.group_membership import GROUP, find_coordinators
from clusterlink_engine.admin.group_offsets import Offsets, fetch_offsets
from clusterlink_engine.aio import Turns
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.model.filters import Filter, named, select
from clusterlink_engine.model.resources import Link, MirrorTopic
from clusterlink_engine.sync.group_offsets import without_undecided
from clusterlink_engine.sync.task import NOTHING_SELECTED, OFFSETS_UNDECIDED, TOO_MANY, TaskError, task_error
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error

# Limits for one link: groups with offsets on mirrored topics, and the memory of these offsets.
# Otherwise a hostile cluster could report millions, and the engine would commit and remember them.
_MAX_GROUPS = 20_000
_MAX_BYTES = 64 * 1024 * 1024
_EACH_BYTES = 250

# Maximum number of rejected groups of the source that are remembered until the end of a run.
_MAX_ERRORS = 1000


async def read_source(
    source: Cluster, link: Link, mirrors: Sequence[MirrorTopic], errors: list[TaskError]
) -> dict[str, Offsets]:
    """Return the committed offsets of the selected groups, by the name of the group on the cluster of the mirror.

    Args:
        source: Cluster with the groups.
        link: Current link, whose filters select the groups.
        mirrors: Mirror topics whose offsets are wanted.
        errors: List to which the errors are added. An error of a group or a broker does not stop the others.

    Raises:
        KafkaError: The cluster does not respond.
    """
    sync = link.consumer_offset_sync
    prefix = link.topic_prefix if sync.group_prefix else ""
    names = {mirror.source_topic: mirror.name for mirror in mirrors}
    committed: dict[str, Offsets] = {}
    unseen, has_groups = named(sync.group_filters), False
    room = _MAX_BYTES
    for node in sorted((await source.metadata([])).brokers):
        try:
            listed = await list_groups(source, node)
            groups = await asyncio.to_thread(_selected, sync.group_filters, listed)
            unseen.difference_update(groups)
            has_groups |= bool(groups)
            for some in chunks(groups):
                if room < 0 or len(committed) >= _MAX_GROUPS:
                    break
                found, refusals = await fetch_offsets(source, node, some, names, with_undecided=True)
                undecided = await asyncio.to_thread(without_undecided, found)
                new = [*reading_errors(source, refusals), *map(_undecided, undecided)]
                errors.extend(new[: max(_MAX_ERRORS - len(errors), 0)])
                committed.update((group, offsets) for group, offsets in found.items() if offsets)
                room -= await asyncio.to_thread(_memory_of, found)
        except KafkaError as error:
            errors.append(task_error(error))
        if room < 0 or len(committed) >= _MAX_GROUPS:
            errors.append(_too_many(source, len(committed)))
            break
    # The list omits groups that the engine may not describe, but the coordinator reports them
    # when asked by name.
    if unseen:
        _, refusals = await find_coordinators(source, unseen, GROUP)
        errors.extend(reading_errors(source, refusals))
    if not has_groups and not errors:
        text = f"No consumer group of the {source.side} cluster matches the group filters."
        errors.append(TaskError(NOTHING_SELECTED, text, is_retriable=False))
    used = {topic for offsets in committed.values() for topic, _ in offsets}
    # Offsets belong to the name of a topic. After it was re-created, they may be those of the new topic.
    same = await source.unchanged(
        {mirror.source_topic: mirror.source_topic_id for mirror in mirrors if mirror.source_topic in used}
    )
    mirrored: dict[str, Offsets] = {}
    turns = Turns()
    for group, offsets in committed.items():
        await turns.share()
        if kept := {(names[topic], index): value for (topic, index), value in offsets.items() if topic in same}:
            mirrored[prefix + group] = kept
    return mirrored


def reading_errors(cluster: Cluster, codes: Mapping[str, int]) -> list[TaskError]:
    """Return an error for each group whose offsets a cluster refuses to return. `codes` are Kafka's error codes."""
    return [
        task_error(broker_error(code, f'Reading offsets of the group "{group}"', cluster.side))
        for group, code in codes.items()
    ]


def _too_many(source: Cluster, count: int) -> TaskError:
    text = (
        f"The {source.side} cluster has too many committed offsets on mirrored topics, so only those of {count} groups "
        "are synchronized. Select fewer groups with the group filters."
    )
    return TaskError(TOO_MANY, text, is_retriable=False)


def _selected(filters: Collection[Filter], groups: Collection[str]) -> list[str]:
    return sorted(select(filters, groups))


def _undecided(group: str) -> TaskError:
    text = (
        f'A transaction that has not ended contains offsets of the consumer group "{group}", so they were not copied. It '
        "ends after at most its transaction.timeout.ms."
    )
    return TaskError(OFFSETS_UNDECIDED, text)


def _memory_of(found: Mapping[str, Offsets]) -> int:
    """Return the approximate memory of committed offsets in bytes. The name of a group can have 32 KB."""
    return sum(
        _EACH_BYTES + len(group) + len(value.metadata) for group, offsets in found.items() for value in offsets.values()
    )
