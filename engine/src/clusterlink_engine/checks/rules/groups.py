"""Rules for the offsets of consumer groups."""

from collections.abc import Iterator, Sequence

from clusterlink_engine.base.printable import command_line, shown_name, some_of
from clusterlink_engine.checks.facts.known import dated, unchecked
from clusterlink_engine.checks.facts.move import Coverage, Cutover, Failover
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.filters import remote_prefixes, select
from clusterlink_engine.sync.source_offsets import group_prefix


@rule(Coverage, "GROUP_OFFSETS")
def skipped_records(facts: Coverage) -> Iterator[Finding]:
    """Check that no group is below the start of a mirror topic, where the source still has records."""
    if groups := sorted((group for group in facts.copied_groups if group.skipped), key=lambda group: -group.skipped):
        shown = some_of([f"{shown_name(group.name)} {group.skipped:,}" for group in groups])
        text = (
            f"Mirror topics start after the offsets of these groups, so they would skip records: {shown}. Let them catch "
            "up at the source, or delete them there if they are not used."
        )
        command = command_line("link group list", [facts.link.name])
        yield Finding("GROUP_OFFSETS", Severity.ERROR, text, command, [group.name for group in groups])


@rule(Coverage, "GROUP_OFFSETS")
def own_offsets(facts: Coverage) -> Iterator[Finding]:
    """Check that no group has offsets of its own on a mirror topic that are behind those at the source."""
    if groups := sorted((group for group in facts.copied_groups if group.behind), key=lambda group: -group.behind):
        shown = some_of([f"{shown_name(group.name)} {group.behind:,}" for group in groups])
        text = (
            f"These groups have older offsets of their own on the mirror topics, so they would repeat records: {shown}. "
            "The link does not replace such offsets, and a promote waits. Delete them there, and the link copies them again."
        )
        command = command_line("link task list", [facts.link.name])
        yield Finding("GROUP_OFFSETS", Severity.WARNING, text, command, [group.name for group in groups])


@rule(Failover, "GROUP_OFFSETS")
def other_records(facts: Failover) -> Iterator[Finding]:
    """Check that each group has passed the diverged ranges of its topics."""
    if groups := sorted((group for group in facts.copied_groups if group.diverged), key=lambda group: -group.diverged):
        shown = some_of([f"{shown_name(group.name)} {group.diverged:,}" for group in groups])
        text = (
            "These groups have not passed a diverged range, so they would miss records of the source, and may read those "
            f"of a drill instead: {shown}. Let them catch up at the source, or rebuild the mirror topics."
        )
        command = command_line("link group list", [facts.link.name])
        yield Finding("GROUP_OFFSETS", Severity.ERROR, text, command, [group.name for group in groups])


@rule(Failover, "GROUP_OFFSETS")
def repeated_records(facts: Failover) -> Iterator[Finding]:
    """Check that no group's offsets are ahead of its output, and count the records that each would read again."""
    code, groups = "GROUP_OFFSETS", sorted(facts.copied_groups, key=lambda group: -group.records)
    command = command_line("link group list", [facts.link.name])
    if names := [group.name for group in groups if group.may_skip and not group.skipped]:
        text = (
            "The offsets of these groups were copied while a mirror topic was paused, failed or in its first copy. If they "
            f"write to it, they would skip records: {_names(names)}. This ends when all mirror topics have caught up."
        )
        yield Finding(code, Severity.ERROR, text, command, names)
    elif names := [group.name for group in groups if group.records < 0]:
        text = f"It is unknown how many records these groups would read again: {_names(names)}."
        yield Finding(code, Severity.UNKNOWN, text, command, names)
    elif names := [group.name for group in groups if not group.is_synced]:
        text = (
            f"The link no longer copies these groups, so their old offsets may repeat or skip records: {_names(names)}."
        )
        yield Finding(code, Severity.WARNING, text, command, names)
    elif groups:
        counts = some_of([f"{shown_name(group.name)} {group.records:,}" for group in groups])
        text = f"Records after each group's copied offsets, including its backlog: {counts}. It repeats those that it has read."
        yield Finding(code, Severity.OK, text)
    elif facts.topics:
        yield Finding(code, Severity.OK, "No offsets of consumer groups were copied.")


@rule(Cutover, "GROUP_OFFSETS")
def two_active_sites(facts: Cutover) -> Iterator[Finding]:
    """Check that no group also reads a mirror of the cluster to which it moves, unless its offsets there return."""
    topics, groups = facts.coverage.topics.value, facts.groups.value
    if topics is None or groups is None:
        return
    sources = {mirror.source_topic for mirror in facts.mirrors}
    readers = [group for group in groups.groups if group.topics & sources and group.topics & topics.copies]
    sync = facts.coverage.link.consumer_offset_sync
    returning = remote_prefixes(sync.group_filters, [group.name for group in readers]) if sync.enable else {}
    readers = [group for group in readers if group.name not in returning]
    if names := sorted(group.name for group in readers):
        copies = some_of(sorted({topic for group in readers for topic in group.topics & topics.copies}))
        text = (
            f"It is unknown how many records these groups would read again or skip: {_names(names)}. Both clusters are "
            f"active, and their offsets on {copies} are not copied back to the originals on the {facts.coverage.to} "
            "cluster. Give their filters a `remote_prefix`, or set the same offsets there before you move the groups."
        )
        yield dated(Finding("GROUP_OFFSETS", Severity.UNKNOWN, text, subject=names), facts.groups)


@rule(Cutover, "UNSYNCED_GROUPS")
def unsynced_groups(facts: Cutover) -> Iterator[Finding]:
    """Check that the link copies the offsets of all groups on these topics. It is only a warning for one without members."""
    code, link, known = "UNSYNCED_GROUPS", facts.coverage.link, facts.groups
    if not facts.mirrors:
        return
    if known.value is None:
        yield unchecked(code, "consumer groups", known)
        return
    sources, prefix = {mirror.source_topic for mirror in facts.mirrors}, group_prefix(link)
    groups = {group.name: group for group in known.value.groups if not group.topics.isdisjoint(sources)}
    sync, copied = link.consumer_offset_sync, {group.name for group in facts.coverage.copied_groups}
    selected = set(select(sync.selection, groups) if sync.enable else ())
    gap = known.value.gap or (None if sources <= known.value.topics else "Some topics are newer than the comparison.")
    for names, what, command in (
        (
            groups.keys() - selected,
            "does not copy the offsets of these groups, so they would not continue where they stopped: {}. Add them to the "
            "group filters of the link.",
            "",
        ),
        (
            {name for name in selected if prefix + name not in copied},
            "selects these groups, but has not copied their offsets yet: {}.",
            command_line("link task list", [link.name]),
        ),
    ):
        if some := sorted(names):
            severity = Severity.ERROR if any(groups[name].has_members for name in some) else Severity.WARNING
            yield dated(Finding(code, severity, f"The link {what.format(_names(some))}", command, some), known)
    if gap is not None:
        yield dated(Finding(code, Severity.UNKNOWN, f"Not all consumer groups were checked. {gap}"), known)
    elif groups.keys() == selected and all(prefix + name in copied for name in selected):
        yield dated(Finding(code, Severity.OK, "The link copies the offsets of all groups on these topics."), known)


def _names(groups: Sequence[str]) -> str:
    return some_of(list(map(shown_name, groups)))
