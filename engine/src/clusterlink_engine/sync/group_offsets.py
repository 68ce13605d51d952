"""Compares the offsets of a consumer group at the source with its offsets on a mirror topic. No I/O.

An offset on the mirror that the engine did not write belongs to the group, whether it is ahead of
the source or behind. So the engine remembers its own commits (`SyncedGroup`) and replaces only
those.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from zlib import crc32

from clusterlink_engine.admin.group_offsets import Committed, Offsets
from clusterlink_engine.model.diverged import outside
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import Mark, SyncedGroup
from clusterlink_engine.wire.protocol.types import TopicPartition

# Log start offset and log end offset of a mirror partition.
LogRange = tuple[int, int]

REPEAT_SECONDS = 3600.0
"""Interval at which a commit is repeated. Without members, it expires after offsets.retention.minutes, 7 days by default."""


@dataclass(slots=True)
class PlannedCommits:
    """Planned commits for one group.

    Attributes:
        changes: Offsets to commit, because the group has moved at the source since the engine's
            last commit.
        kept: Offsets that the group has committed on the mirror itself and that differ from the
            source.
    """

    changes: Offsets = field(default_factory=dict)
    kept: Offsets = field(default_factory=dict)


def plan(
    source: Mapping[TopicPartition, Committed],
    present: Mapping[TopicPartition, Committed],
    logs: Mapping[TopicPartition, LogRange],
    written: Mapping[TopicPartition, Collection[Mark]],
) -> PlannedCommits:
    """Plan the commits for a group.

    Args:
        source: Offsets at the source, by partition of the mirror topic.
        present: Offsets on the mirror. The value is UNDECIDED if a transaction is about to change
            an offset.
        logs: Mirror partitions that can be synchronized. Offsets in other partitions are not
            changed.
        written: Commits that the engine may replace.
    """
    found = PlannedCommits()
    for key, committed in source.items():
        if key not in logs:
            continue
        wanted, there = nearest(committed, logs[key]), present.get(key)
        if there is None:
            found.changes[key] = wanted
        elif there.offset < 0:
            continue
        elif mark_of(there) not in written.get(key, ()):
            if there.offset != wanted.offset:
                found.kept[key] = there
        elif there != wanted:
            found.changes[key] = wanted
    return found


def without_undecided(found: Mapping[str, Offsets]) -> list[str]:
    """Remove the offsets that an open transaction is about to change, and return the groups that have any."""
    groups = []
    for group, offsets in found.items():
        if undecided := [key for key, value in offsets.items() if value.offset < 0]:
            groups.append(group)
        for key in undecided:
            del offsets[key]
    return groups


def nearest(committed: Committed, log: LogRange) -> Committed:
    """Return the closest offset to a commit that is between log start and log end of a mirror partition.

    Below the log start, a consumer would follow `auto.offset.reset`, and `latest` skips everything.
    A changed offset is committed without metadata, because parallel consumers store there which
    records *behind the offset* they have processed.
    """
    start, end = log
    offset = min(max(committed.offset, start), end)
    return committed if offset == committed.offset else Committed(offset, "")


def at_range_starts(offsets: Offsets, mirrors: Mapping[str, MirrorTopic]) -> Offsets:
    """Return the offsets of a group, with those in diverged ranges moved to their starts."""
    found = dict(offsets)
    for (topic, index), committed in offsets.items():
        if (
            topic in mirrors
            and (offset := outside(mirrors[topic].diverged, index, committed.offset)) != committed.offset
        ):
            found[topic, index] = Committed(offset, "")
    return found


def last_copied(mirror: MirrorTopic, record: SyncedGroup | None) -> Mapping[int, tuple[Mark, ...]]:
    """Return the engine's commits for a group on a mirror topic by partition, the newest last."""
    return record.written if record is not None and record.topic_id == mirror.topic_id else {}


def mark_of(committed: Committed) -> Mark:
    """Return the compact form of a commit for the stored record."""
    return committed.offset, crc32(committed.metadata.encode()) if committed.metadata else 0


def known_commits(
    mirror: MirrorTopic,
    record: SyncedGroup | None,
    group: str,
    source: Mapping[int, Committed],
    present: Mapping[int, Committed],
    *,
    may_have_worked: bool,
    is_shared: bool = False,
) -> SyncedGroup:
    """Return the commits of a group on a mirror topic that the engine may replace.

    Args:
        mirror: Mirror topic.
        record: Stored record for the group and a topic of this name, or None.
        group: Name of the group on the cluster of the mirror.
        source: Offsets at the source, by partition.
        present: Offsets on the mirror.
        may_have_worked: Whether the group may have had members on the cluster of the mirror.
        is_shared: Whether it is a share group.
    """
    if record is not None and record.topic_id == mirror.topic_id:
        return record
    written: dict[int, tuple[Mark, ...]] = {}
    if record is not None and record.topic_id == mirror.source_topic_id:
        # The direction was reversed. The position of the group at that time has no value on the new
        # mirror.
        written = {index: (mark,) for index, mark in record.copied.items()}
        # A share group that had finished was copied at the log end, but its own start offset stayed below that.
        for index, there in present.items() if is_shared else ():
            if index in written and 0 <= there.offset < record.copied[index][0]:
                written[index] += (mark_of(there),)
    for index, there in present.items():
        # The group had read everything when the direction was reversed. The marker at the end may
        # count as read, too.
        had_everything = index in mirror.origin.own_until and there.offset - mirror.origin.own_until[index] in (0, 1)
        # The engine has probably committed this offset, and has no record of that any more.
        is_forgotten = not mirror.knows_groups and not may_have_worked and index in source
        # The group has worked on this topic before it became the mirror again.
        is_stale = mirror.origin.has_stale_groups and 0 <= there.offset <= mirror.origin.start_offsets.get(index, 0)
        # The group had stopped in a diverged range, and was copied to its start before the direction was reversed.
        was_moved = index in mirror.origin.own_until and outside(mirror.diverged, index, there.offset) != there.offset
        if had_everything or is_stale or was_moved or (is_forgotten and 0 <= there.offset <= source[index].offset):
            written[index] = (*written.get(index, ()), mark_of(there))
    return SyncedGroup(name=f"{mirror.name}/{group}", topic_id=mirror.topic_id, written=written)


def with_changes(
    record: SyncedGroup,
    source: Mapping[int, Committed],
    present: Mapping[int, Committed],
    changes: Mapping[int, Committed],
    *,
    kept: Collection[int] = (),
    is_settled: bool,
    may_turn: bool,
) -> SyncedGroup:
    """Return the record to store before offsets are committed.

    Args:
        record: Result of `known_commits`.
        source: Offsets at the source, by partition.
        present: Offsets on the mirror.
        changes: Offsets to commit.
        kept: Partitions in which the group has committed an offset itself. If it later returns to
            an offset that the engine had committed before, that is also the group's own decision.
        is_settled: Whether no earlier commit can be pending in a broker.
        may_turn: Whether the direction can be reversed.
    """
    written = {index: marks for index, marks in record.written.items() if index not in kept}
    copied = dict(record.copied)
    for index, wanted in changes.items():
        pending = [] if is_settled else written.get(index, ())[-2:]
        there = [mark_of(present[index])] if index in present else []
        written[index] = _with_newest([*pending, *there], mark_of(wanted))
    if may_turn:
        copied.update((index, mark_of(source[index])) for index in source if index in written or index in copied)
    return record.model_copy(update={"written": written, "copied": copied})


def with_restored(
    mirror: MirrorTopic, record: SyncedGroup | None, group: str, offsets: Mapping[int, Committed]
) -> SyncedGroup:
    """Return the record to store before the offsets of a group are restored on a re-created mirror topic."""
    if record is None or record.topic_id != mirror.topic_id:
        record = SyncedGroup(name=f"{mirror.name}/{group}", topic_id=mirror.topic_id)
    restored = {
        # The restore is tried again while a coordinator is away, and the record must not grow.
        index: _with_newest(record.written.get(index, ()), mark_of(value))
        for index, value in offsets.items()
    }
    return record.model_copy(update={"written": {**record.written, **restored}})


def _with_newest(marks: Iterable[Mark], newest: Mark) -> tuple[Mark, ...]:
    return (*dict.fromkeys(mark for mark in marks if mark != newest), newest)
