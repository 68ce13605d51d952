"""Find the offsets that consumer groups get back when a drill ends, or a failover is undone.

A copied group returns to the engine's last commits, so that it skips nothing. A group that only the drill has created loses
its offsets, because a later failback would copy them to production. A group that had read the mirror before keeps its own.
"""

from collections.abc import Mapping

from clusterlink_engine.admin.group_offsets import NO_OFFSET, Committed
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.lifecycle.status.continuations import TopicPair
from clusterlink_engine.lifecycle.steps.group_restore import clamped
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import Mark, SavedOffsets, SyncedGroup
from clusterlink_engine.sync.group_offsets import last_copied, mark_of

ByGroup = Mapping[str, Mapping[int, Committed]]
"""Offsets on one topic, by group and partition."""

Records = Mapping[str, SyncedGroup]


def own_groups(mirror: MirrorTopic, records: Records, present: ByGroup) -> tuple[str, ...]:
    """Return the groups that have offsets in partitions of a mirror topic for which the engine copies none."""
    return tuple(
        sorted(group for group, some in present.items() if some.keys() - _marks(mirror, records, group).keys())
    )


def before_failover(mirror: MirrorTopic, records: Records, present: ByGroup) -> dict[str, dict[int, Committed]]:
    """Return the offsets of those `present` groups that do not keep their own. NO_OFFSET takes one away."""
    own = mirror.stopping.groups_before_drill
    earlier: dict[str, dict[int, Committed]] = {}
    for group in present.keys() - set(own or ()):
        marks = _marks(mirror, records, group)
        if not marks and own is None:
            continue  # It may have read the mirror before the failover.
        earlier[group] = dict.fromkeys(present[group], NO_OFFSET)
        for index, commits in marks.items():
            there = present[group].get(index)
            is_unmoved = there is not None and mark_of(there) in commits
            # The engine stores only a checksum of the metadata.
            earlier[group][index] = there if there and is_unmoved else Committed(commits[-1][0], "")
    return earlier


async def after_undo(mirror: MirrorTopic, records: Records, pair: TopicPair, saved: SavedOffsets) -> SavedOffsets:
    """Add the offsets from before the failover to those that an undo has saved. It raises KafkaError."""
    if pair.own is None:
        return saved
    present, logs = await committed_offsets(pair.site.cluster, mirror.name, with_undecided=False), pair.found.partitions
    # The offset sync replaces only the offsets of a saved group that the engine has committed, so it needs all of them.
    offsets: dict[str, dict[int, tuple[int, str]]] = {
        group: {**present.get(group, {}), **some} for group, some in saved.offsets.items()
    }
    for group, earlier in before_failover(mirror, records, present).items():
        offsets[group] = {
            index: clamped(value, logs[index].read_until) for index, value in earlier.items() if index in logs
        }
    return SavedOffsets(name=saved.name, offsets=offsets)


def _marks(mirror: MirrorTopic, records: Records, group: str) -> Mapping[int, tuple[Mark, ...]]:
    return last_copied(mirror, records.get(f"{mirror.name}/{group}"))
