"""What a promote, reverse or failover means for applications and for a failback. No I/O.

The texts can have several lines. Terraform does not wrap the indented ones.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework.diagnostics import Diagnostics, sentence
from clusterlink_provider.resources.texts import counted, duration, some_of

_MAX_GROUPS: Final = 10
# A producer that has written within this time may still be running.
_RECENT_MS: Final = 60_000


def working_applications(preview: v1.ChangeMirrorTopicsResponse, options: v1.StopOptions, now_ms: int) -> str:
    """Return which groups and producers still use the sources of a promote or reverse. Empty if none seems to."""
    topics = [result.mirror_topic for result in preview.results if not result.reason]
    if not topics:
        return ""
    lines = [f"{group.name} {_backlog(group, options)}" for group in preview.groups[:_MAX_GROUPS]]
    groups = _listing("Consumer groups with members at the source:", lines, preview)
    is_recent = now_ms - max(topic.last_write_at.ToMilliseconds() for topic in topics) <= _RECENT_MS
    if not (groups or is_recent):
        return ""
    text = _last_write(topics, now_ms)
    if is_recent and not (options.quiet_for_ms or options.block_producers):
        text += (
            " If a producer still runs, its later records stay behind. `quiet_for` or `block_producers` prevents that."
        )
    return f"{text}\n\n{groups}".strip()


def _backlog(group: v1.AffectedGroup, options: v1.StopOptions) -> str:
    left = f"has {_records(group)} left" if group.records else "has processed everything"
    if not group.synchronized:
        return f"{left}; the link does not copy its offsets"
    if not group.records:
        return left
    return f"{left}; apply {'does not wait' if options.ignore_groups else 'waits'} for it"


def _last_write(topics: Sequence[v1.MirrorTopic], now_ms: int) -> str:
    written = max(topics, key=lambda topic: topic.last_write_at.ToMilliseconds())
    if written.HasField("last_write_at"):
        age = duration((now_ms - written.last_write_at.ToMilliseconds()) / 1000)
        return f"The last write to the source was {age} ago{f' ({written.source_topic})' if len(topics) > 1 else ''}."
    if not all(topic.HasField("quiet_since") for topic in topics):
        return "The time of the last write to the source is unknown."
    quiet = duration((now_ms - max(topic.quiet_since.ToMilliseconds() for topic in topics)) / 1000)
    return f"The last write to the source was more than {quiet} ago."


def repeating_groups(preview: v1.ChangeMirrorTopicsResponse) -> str:
    """Return what consumer groups repeat or may skip after a failover. Empty if they continue exactly."""
    groups = [group for group in preview.groups if group.records or group.may_skip_records]
    lines = []
    for group in groups[:_MAX_GROUPS]:
        age = f"{duration(group.offsets_age_ms / 1000)} old" if group.offsets_age_ms >= 0 else "of unknown age"
        skips = ", and ahead of its output, so it MAY SKIP RECORDS" if group.may_skip_records else ""
        lines.append(f"{group.name} may repeat up to {_records(group)}; its offsets are {age}{skips}")
    shown = v1.ChangeMirrorTopicsResponse(groups=groups, groups_error=preview.groups_error)
    return _listing("Consumer groups continue at their copied offsets:", lines, shown)


def _records(group: v1.AffectedGroup) -> str:
    return counted(group.records, "record") if group.records >= 0 else "an unknown number of records"


def _listing(title: str, lines: list[str], preview: v1.ChangeMirrorTopicsResponse) -> str:
    if len(preview.groups) > len(lines):
        lines = [*lines, f"and {counted(len(preview.groups) - len(lines), 'more group')}"]
    parts = [title, "\n".join(f"  {line}" for line in lines)] if lines else []
    if preview.groups_error:
        parts.append(f"Not all consumer groups are known: {sentence(preview.groups_error)}")
    return "\n\n".join(parts)


def failback(link: v1.Link | None, renamed: list[str]) -> str:
    """Return what a failback needs first. Empty if the link allows it, or is not known.

    `renamed` are those of the mirror topics that have other names than their sources.
    """
    if renamed and link is not None and not link.topic_prefix:
        return f"There is no failback for mirror topics with other names than their sources: {some_of(renamed)}."
    if link is None or link.mode != v1.LINK_MODE_DESTINATION:
        return ""
    if link.topic_prefix:
        return f"There is no failback on the link {link.name}, because it has a topic prefix."
    return f'A failback needs mode = "BIDIRECTIONAL" on the link {link.name}, which you can also set afterwards.'


def seals(topics: Iterable[v1.MirrorTopic]) -> str:
    """Return which partitions got a seal when their mirroring stopped."""
    named = "; ".join(f"{topic.name} {', '.join(map(str, topic.sealed_partitions))}" for topic in topics)
    return f"Partitions with a seal, which end one marker after the last record of their source: {named}."


def report_warnings(diagnostics: Diagnostics, topics: Iterable[v1.MirrorTopic]) -> None:
    """Show the engine's warnings of mirror topics that an operation has just stopped or reversed."""
    names: dict[tuple[str, str], list[str]] = {}
    for topic in topics:
        for warning in topic.warnings:
            names.setdefault((warning.code, warning.message), []).append(topic.name)
    # Terraform prints only the first warning with the same title, so the title has the code.
    for (code, message), some in names.items():
        diagnostics.warning(f"Mirror topic has the warning {code}", f"{some_of(some)}: {sentence(message)}")
