"""Decide which topics of a promote or reverse wait for applications that still work at the source. No I/O.

A promote freezes the offsets of a consumer group on a topic when it stops that topic. If the group goes on, and its
output is stopped later, it processes the same records again on the other cluster. If its output is stopped earlier, the
results are missing there. The engine does not know which topics a group writes to, so it waits with all of them.

A producer block must not meet a working group either. Java producers split a rejected batch, and in Kafka 3.9 their
`flush()` does not wait for the parts (KAFKA-19479). Kafka Streams then commits input whose output was never written.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf

from clusterlink_engine.base.printable import command_line, counted, quoted_name, some_of
from clusterlink_engine.model.applications import WorkingGroup
from clusterlink_engine.model.mirrors import MirrorTopic

IGNORE_GROUPS = "To go on anyway, repeat the command with --ignore-groups (`ignore_groups` in Terraform)."

WRITER_SECONDS = 90.0
"""Silence of a topic after which a group that works on other topics does not count as its writer.

Kafka Streams writes its cached results with each commit, by default every 30 seconds.
"""

# Groups that a reason describes, and further ones that it only names.
_DESCRIBED, _NAMED = 3, 100


def keeps_earlier_offsets(mirror: MirrorTopic) -> bool:
    """Return whether the groups of a mirror topic keep the offsets that were copied before its producer block.

    That is so if they were not waited for, because their later commits may lack their output. During a switchover, the
    gateways hold all requests, so no application sees the block.
    """
    options = mirror.stopping.options
    return bool(mirror.producer_block) and options.ignores_groups and not options.is_held


@dataclass(frozen=True, slots=True)
class GroupVerdict:
    """What the groups with members mean for the topics of a promote. Topics have their names at the source.

    Attributes:
        waits: Sentence about what a topic waits for, by topic.
        read: Topics that each group reads.
        idle_seconds: Time since each group was seen to commit progress. Infinite if it never was.
    """

    waits: Mapping[str, str] = field(default_factory=dict)
    read: Mapping[str, Collection[str]] = field(default_factory=dict)
    idle_seconds: Mapping[str, float] = field(default_factory=dict)

    @property
    def inputs(self) -> set[str]:
        """Topics in which a new record makes a group work again."""
        return set().union(*self.read.values())

    def open_inputs(self, silent_seconds: Mapping[str, float], closed: Collection[str]) -> dict[str, str]:
        """Return why topics must not get a block that stays: a group may write to them when it gets more input.

        An idle group counts too. Only progress during a long silence of a topic shows that a group does not write to it.

        Args:
            silent_seconds: Time since the last write, for each topic that is to stay blocked.
            closed: Topics that get no further records, because they are blocked too.
        """
        fed = {name: others for name, read in self.read.items() if (others := sorted(set(read).difference(closed)))}
        reasons = {}
        for topic, seconds in silent_seconds.items():
            if writers := [name for name in fed if seconds - self.idle_seconds[name] < WRITER_SECONDS]:
                described = [
                    f"the group {quoted_name(name)} has members at the source and still reads {some_of(fed[name], 3)}"
                    for name in writers[:_DESCRIBED]
                ]
                reasons[topic] = (
                    f"{_listed(described, writers)}; it may write to this topic, and would lose that output in the block. "
                    "Stop it, promote its input too, or give the longest pause of this topic's writers with --quiet-for. "
                    f"{IGNORE_GROUPS}"
                )
        return reasons


class GroupWatch:
    """Progress of the consumer groups on one source cluster, while topics are being promoted."""

    def __init__(self) -> None:
        # By group: how it was last seen, and the time of its last progress.
        self._seen: dict[str, tuple[WorkingGroup, float]] = {}

    def judge(
        self,
        groups: Collection[WorkingGroup],
        silent_seconds: Mapping[str, float],
        *,
        live: Collection[str],
        now: float,
    ) -> GroupVerdict:
        """Judge all groups and topics at one moment.

        Args:
            groups: Synchronized groups with members. Their offsets were read before the log ends of the promoted
                topics, or these have not changed since.
            silent_seconds: Time since the last write, for each topic that is being promoted or reversed.
            live: Topics that get new records. A group that keeps up with them is working, although it has no backlog.
            now: Time in seconds.
        """
        self._seen = {group.name: (group, self._progress_at(group, now)) for group in groups}
        promoted = silent_seconds.keys()
        concerned: list[WorkingGroup] = []
        suspects: list[WorkingGroup] = []
        for group in groups:
            busy = {topic for topic in group.offsets if topic in group.backlog or topic in live}
            if not busy:
                continue
            is_concerned = not busy.isdisjoint(promoted) or any(map(group.owns, promoted))
            (concerned if is_concerned else suspects).append(group)
        waits: dict[str, str] = {}
        if concerned:
            waits = dict.fromkeys(promoted, f"{_working(concerned, promoted, live)}. {IGNORE_GROUPS}")
        elif suspects:
            why = "it may be the writer of this topic, which has to be quiet for longer"
            text = f"{_working(suspects, promoted, live)}; {why}. {IGNORE_GROUPS}"
            waits = {topic: text for topic, seconds in silent_seconds.items() if seconds < WRITER_SECONDS}
        read = {group.name: group.offsets.keys() for group in groups}
        return GroupVerdict(waits, read, {name: now - at for name, (_, at) in self._seen.items()})

    def _progress_at(self, group: WorkingGroup, now: float) -> float:
        before, at = self._seen.get(group.name, (group, -inf))
        for topic, offsets in group.offsets.items():
            earlier = before.offsets.get(topic, {})
            if any(offset > earlier.get(index, offset) for index, offset in offsets.items()):
                return now
        return at


def left_behind(
    link: str, at_source: Mapping[str, Mapping[int, int]], at_mirror: Mapping[str, Mapping[int, int]]
) -> str | None:
    """Return which groups would lose their place on a topic. `at_source` has those that the link does not copy.

    A group that has moved already, and was then excluded from the filters, is at least as far on the mirror.
    """
    names = [
        name
        for name, offsets in sorted(at_source.items())
        if any(offset > at_mirror.get(name, {}).get(index, -1) for index, offset in offsets.items())
    ]
    if not names:
        return None
    return (
        f"the link does not copy these groups, so they would not continue where they are at the source: {_quoted(names)}. "
        f"To copy them, run `{command_line('link update', [link], include_groups='*')}`. {IGNORE_GROUPS}"
    )


def _working(groups: Sequence[WorkingGroup], promoted: Collection[str], live: Collection[str]) -> str:
    described = [_work_of(group, promoted, live) for group in groups[:_DESCRIBED]]
    return _listed(described, [group.name for group in groups])


def _work_of(group: WorkingGroup, promoted: Collection[str], live: Collection[str]) -> str:
    facts = [f"the group {quoted_name(group.name)} has members at the source"]
    if unread := sorted([topic for topic in group.backlog if topic in promoted] or group.backlog):
        count = counted(sum(group.backlog[topic] for topic in unread), "record")
        facts.append(f"has not processed {count} of {some_of(unread, 3)}")
    if fed := sorted(topic for topic in group.offsets if topic in live and not group.owns(topic)):
        facts.append(f"gets new records until the producers of {some_of(fed, 3)} stop")
    return " and ".join(facts)


def _listed(described: Sequence[str], names: Sequence[str]) -> str:
    others = names[len(described) :]
    return "; ".join([*described, *([f"the same applies to {_quoted(others)}"] if others else [])])


def _quoted(names: Iterable[str]) -> str:
    return some_of([quoted_name(name) for name in names], _NAMED)
