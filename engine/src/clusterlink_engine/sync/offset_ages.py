"""Age of the copied offsets of consumer groups. No I/O: callers pass times, in seconds on one clock."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from math import inf

from clusterlink_engine.admin.group_offsets import Committed, Offsets, by_topic

# A consumer that assigns partitions itself is not a member of its group. Only its commits show that it works.
_IDLE_SECONDS = 60.0


@dataclass(slots=True)
class _Copy:
    """Offsets of a group on one mirror topic.

    Attributes:
        true_at: Last time at which the source is known to have had the copied offsets. While none are copied, the time
            at which the first ones were seen.
        offsets: Copied offsets by partition. None if this process has not copied any.
        is_left_alone: Whether the group works on the mirror topic, so that its offsets there are no copy.
        behind: Records that it would repeat with these offsets of its own. 0 if it has members there.
        newest_at: Time of the newest offsets that were to be copied. Older ones must not replace them.
        at_source: Offsets that the source had at the last look.
        moved_at: Last time at which these were seen to have changed.
        is_idle: Whether the group had no members then, and had not committed for a while.
        skipped: Records from these offsets on that the source has, and that are below the start of the mirror.
    """

    true_at: float
    offsets: Mapping[int, Committed] | None = None
    is_left_alone: bool = False
    behind: int = 0
    newest_at: float = 0.0
    at_source: Mapping[int, Committed] | None = None
    moved_at: float = -inf
    is_idle: bool = False
    skipped: int = 0


class OffsetAges:
    """How old the copies of offsets are. The commits of a group at the source in this time are lost in a failover."""

    def __init__(self) -> None:
        self._groups: dict[str, dict[str, _Copy]] = {}

    def seen(self, group: str, source: Offsets, at: float, *, has_members: bool = False) -> bool:
        """Note the offsets that a group had at the source, and return whether they were all copied before."""
        copies, is_known = self._groups.setdefault(group, {}), True
        topics = by_topic(source)
        for topic, offsets in topics.items():
            copy = copies.setdefault(topic, _Copy(at))
            if copy.at_source not in (None, offsets):
                copy.moved_at = at
            copy.at_source, copy.is_idle = offsets, not has_members and at - copy.moved_at > _IDLE_SECONDS
            if copy.offsets == offsets:
                copy.true_at = max(copy.true_at, at)
            is_known = is_known and copy.offsets == offsets
        return is_known

    def newer(self, group: str, source: Offsets, at: float) -> Offsets:
        """Return those offsets of a group that are not older than others that were to be copied, and note their time."""
        copies = self._groups.setdefault(group, {})
        for topic in {topic for topic, _ in source}:
            copy = copies.setdefault(topic, _Copy(at))
            copy.newest_at = max(copy.newest_at, at)
        return {key: value for key, value in source.items() if copies[key[0]].newest_at == at}

    def copied(self, group: str, topic: str, offsets: Mapping[int, Committed] | None, at: float) -> None:
        """Note that offsets are on the mirror topic now. None if they are not, because the mirror lacks their records."""
        copy = self._groups.setdefault(group, {}).setdefault(topic, _Copy(at))
        copy.offsets, copy.is_left_alone = offsets, False
        if offsets is not None:
            copy.true_at = at

    def skips(self, group: str, topic: str, records: int) -> None:
        """Note how many records a group has not read at the source, and would not find on a mirror topic."""
        if copy := self._groups.get(group, {}).get(topic):
            copy.skipped = records

    def left_alone(self, group: str, topic: str, behind: int = 0) -> None:
        """Note that a group has offsets of its own on a mirror topic."""
        if copy := self._groups.get(group, {}).get(topic):
            copy.is_left_alone, copy.behind = True, behind

    def keep(
        self, topics: Collection[str], present: Mapping[str, Collection[str]] | None, read: Collection[str]
    ) -> None:
        """Forget what does not exist any more.

        Args:
            topics: All mirror topics.
            present: Topics on which each group has offsets at the source. None if some groups are unknown.
            read: Mirror topics of which `present` knows.
        """
        for group, copies in list(self._groups.items()):
            for topic in list(copies):
                if topic not in topics or (
                    present is not None and topic in read and topic not in present.get(group, ())
                ):
                    del copies[topic]
            if not copies:
                del self._groups[group]

    def knows(self, group: str, topic: str) -> bool:
        """Return whether a group has offsets on the source of a mirror topic."""
        return topic in self._groups.get(group, ())

    def offsets(self, group: str, topic: str) -> dict[int, int]:
        """Return the offsets by partition that are known to be copied completely. Empty if none are."""
        copy = self._groups.get(group, {}).get(topic)
        return {index: value.offset for index, value in (copy.offsets or {}).items()} if copy else {}

    def at_source(self, group: str, topic: str) -> dict[int, int]:
        """Return the offsets by partition that the source had at the last look. Empty if none are known."""
        copy = self._groups.get(group, {}).get(topic)
        return {index: value.offset for index, value in (copy.at_source or {}).items()} if copy else {}

    def true_at(self, group: str | None = None, topics: Collection[str] | None = None) -> float | None:
        """Return the time of the oldest copied offset of a group, or of all. None if it is unknown."""
        return min((copy.true_at for copy in self._copies(group, topics)), default=None)

    def is_idle(self, group: str, topic: str) -> bool:
        """Return whether a group did not work on a source topic at the last look, and its offsets are copied."""
        copy = self._groups.get(group, {}).get(topic)
        return copy is not None and copy.is_idle and copy.offsets == copy.at_source

    def with_own_offsets(self, topics: Collection[str]) -> dict[str, int]:
        """Return the groups that have offsets of their own on some mirror topics, and by how much these are behind."""
        found: dict[str, int] = {}
        for group, copies in self._groups.items():
            if own := [copy.behind for topic, copy in copies.items() if copy.is_left_alone and topic in topics]:
                found[group] = sum(own)
        return found

    def skipped(self, group: str, topics: Collection[str]) -> int:
        """Return the number of records that a group would skip, because mirror topics start after its offsets."""
        return sum(copy.skipped for copy in self._copies(group, topics))

    def _copies(self, group: str | None, topics: Collection[str] | None) -> Iterable[_Copy]:
        groups = self._groups.values() if group is None else [self._groups.get(group, {})]
        found = (item for copies in groups for item in copies.items())
        return (copy for topic, copy in found if not copy.is_left_alone and (topics is None or topic in topics))
