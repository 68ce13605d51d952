"""What the preview of a promote, reverse or failover says about applications. Pure."""

from collections.abc import Sequence

from clusterlink_engine.printable import counted, duration, printable
from clusterlink_proto import v1

_MAX_GROUPS = 10

# A producer that has written within this time may still be running.
_RECENT_MS = 60_000


def last_write(mirrors: Sequence[v1.MirrorTopic], now_ms: int) -> str:
    """Return when the sources of mirror topics were last written."""
    written = max(mirrors, key=lambda mirror: mirror.last_write_at.ToMilliseconds())
    if written.HasField("last_write_at"):
        age = duration(max(now_ms - written.last_write_at.ToMilliseconds(), 0) / 1000)
        return f"The last write to the source was {age} ago{f' ({written.source_topic})' if len(mirrors) > 1 else ''}."
    if not all(mirror.HasField("quiet_since") for mirror in mirrors):
        return "The time of the last write to the source is unknown."
    quiet = now_ms - max(mirror.quiet_since.ToMilliseconds() for mirror in mirrors)
    return f"The last write to the source was more than {duration(max(quiet, 0) / 1000)} ago, when the engine began to watch."


def running_producers(mirrors: Sequence[v1.MirrorTopic], now_ms: int) -> str:
    """Return advice for a promote if producers may still be running, or an empty text."""
    if now_ms - max(mirror.last_write_at.ToMilliseconds() for mirror in mirrors) > _RECENT_MS:
        return ""
    return "If a producer still runs, its later records stay behind; --quiet-for or --block-producers prevents that."


def groups_with_members(preview: v1.ChangeMirrorTopicsResponse, *, is_ignored: bool) -> str:
    """Return the groups that still work at the source, and what the operation does about each. Empty if there are none."""
    lines = []
    for group in preview.groups[:_MAX_GROUPS]:
        left = "has processed everything" if not group.records else f"has {_records(group)} left"
        if not group.synchronized:
            left += "; the link does not copy its offsets"
        elif group.records:
            left += "; it is not waited for" if is_ignored else "; the operation waits for it"
        lines.append(f"  {printable(group.name)} {left}")
    return _listing("Consumer groups with members at the source:", lines, preview)


def repeating_groups(preview: v1.ChangeMirrorTopicsResponse) -> str:
    """Return what each group processes again after a failover. Empty if no offsets were copied."""
    lines = []
    for group in preview.groups[:_MAX_GROUPS]:
        age = f"{duration(group.offsets_age_ms / 1000)} old" if group.offsets_age_ms >= 0 else "of unknown age"
        line = f"  {printable(group.name)} may process up to {_records(group)} again; its offsets are {age}"
        lines.append(f"{line}, and ahead of its output, so it MAY SKIP RECORDS" if group.may_skip_records else line)
    return _listing("Consumer groups continue at their copied offsets:", lines, preview)


def _records(group: v1.AffectedGroup) -> str:
    return counted(group.records, "record") if group.records >= 0 else "an unknown number of records"


def _listing(title: str, lines: Sequence[str], preview: v1.ChangeMirrorTopicsResponse) -> str:
    found = [title, *lines] if lines else []
    if len(preview.groups) > len(lines):
        found.append(
            f"  and {counted(len(preview.groups) - len(lines), 'more group')}; -o json with --dry-run has them"
        )
    if preview.groups_error:
        found.append(f"Not all consumer groups are known: {printable(preview.groups_error)}")
    return "\n".join(found)
