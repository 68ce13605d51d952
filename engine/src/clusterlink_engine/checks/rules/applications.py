"""What a promote, reverse or failover means for producers and consumer groups.

A list of groups follows its heading, with one indented line for each group.
"""

from collections.abc import Iterator, Sequence

from clusterlink_engine.base.printable import counted, duration, printable, shown_name, some_of
from clusterlink_engine.checks.facts.preview import Applications, LiveSource, Mirrors
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.lag_text import SOURCE_IS_MIRROR
from clusterlink_engine.model.states import MirrorError
from clusterlink_proto.operations.table import Verb

_MAX_GROUPS = 10

# A producer that has written within this time may still be running.
_RECENT_MS = 60_000


@rule(LiveSource, "SOURCE_RESPONDS")
def source_is_lost(facts: LiveSource) -> Iterator[Finding]:
    """Check that the source of a failover does not respond any more."""
    rate = (
        f"about {counted(max(round(facts.rate), 1), 'record')} per second"
        if facts.rate
        else "no records at this moment"
    )
    text = (
        f"The source still responds, and receives {rate}. A failover leaves its later records behind. To lose none, use "
        "a promote (`clusterlink mirror promote`), or for a route a switchover (`clusterlink switchover`)."
    )
    yield Finding("SOURCE_RESPONDS", Severity.WARNING, text)


@rule(Applications, "LAST_WRITE", "PRODUCERS_MAY_RUN")
def producers_have_stopped(facts: Applications) -> Iterator[Finding]:
    """Check that the sources of a promote were not written recently, unless it blocks producers or waits for silence."""
    action, options = facts.change.kind, facts.change.options
    if action is not Verb.FAILOVER:
        yield Finding("LAST_WRITE", Severity.OK, _last_write(facts.mirrors, facts.at))
    is_recent = any(facts.at - mirror.last_write_at <= _RECENT_MS for mirror in facts.mirrors)
    if action is Verb.PROMOTE and is_recent and not (options.quiet_ms or options.blocks_producers):
        text = (
            "If a producer still runs, its later records stay behind. `--quiet-for` or `--block-producers` prevents that "
            "(in Terraform, `quiet_for` or `block_producers`)."
        )
        yield Finding("PRODUCERS_MAY_RUN", Severity.WARNING, text)


@rule(Applications, "SOURCE_IS_MIRROR")
def source_is_original(facts: Applications) -> Iterator[Finding]:
    """Check that the source of a promote or reverse is not itself a mirror topic, whose lag it cannot wait for."""
    names = [mirror.name for mirror in facts.mirrors if mirror.lag.source_is_mirror]
    if names and facts.change.kind is not Verb.FAILOVER:
        text = f"{some_of(names)}: {SOURCE_IS_MIRROR} The operation waits until you promote the source."
        yield Finding("SOURCE_IS_MIRROR", Severity.UNKNOWN, text)


@rule(Applications, "SOURCE_REPLACED")
def source_is_the_same(facts: Applications) -> Iterator[Finding]:
    """Check that no source was deleted, because no lag counts the records of a new topic with its name."""
    if names := [mirror.name for mirror in facts.mirrors if mirror.error == MirrorError.SOURCE_TOPIC_ID_CHANGED]:
        text = (
            f"The source of {some_of(names)} was deleted. If it was re-created, all its records are missing too, and the "
            "numbers do not count them."
        )
        yield Finding("SOURCE_REPLACED", Severity.UNKNOWN, text)


@rule(Applications, "GROUPS_AT_SOURCE", "GROUPS_CONTINUE", "GROUPS_UNKNOWN")
def groups_continue_exactly(facts: Applications) -> Iterator[Finding]:
    """Check that no consumer group still works at the source, or repeats or skips records after a failover."""
    groups, shown = facts.groups, facts.groups[:_MAX_GROUPS]
    if groups and facts.change.kind is Verb.FAILOVER:
        text = _listing("Consumer groups continue at their copied offsets:", list(map(_repeated, shown)), len(groups))
        severity = Severity.WARNING if any(group.records for group in groups) else Severity.OK
        yield Finding("GROUPS_CONTINUE", Severity.ERROR if any(group.may_skip for group in groups) else severity, text)
    elif groups:
        lines = [_backlog(group, is_ignored=facts.change.options.ignores_groups) for group in shown]
        yield Finding(
            "GROUPS_AT_SOURCE",
            Severity.WARNING,
            _listing("Consumer groups with members at the source:", lines, len(groups)),
        )
    if facts.groups_error:
        yield Finding(
            "GROUPS_UNKNOWN", Severity.UNKNOWN, f"Not all consumer groups are known: {printable(facts.groups_error)}"
        )


def _last_write(mirrors: Mirrors, now_ms: int) -> str:
    written = max(mirrors, key=lambda mirror: mirror.last_write_at)
    if written.last_write_at:
        age = duration(max(now_ms - written.last_write_at, 0) / 1000)
        return f"The last write to the source was {age} ago{f' ({written.source_topic})' if len(mirrors) > 1 else ''}."
    if not all(mirror.quiet_since for mirror in mirrors):
        return "The time of the last write to the source is unknown."
    quiet = now_ms - max(mirror.quiet_since for mirror in mirrors)
    return f"The last write to the source was more than {duration(max(quiet, 0) / 1000)} ago, when the engine began to watch."


def _backlog(group: AffectedGroup, *, is_ignored: bool) -> str:
    line = (
        f"{shown_name(group.name)} has {_records(group)} left"
        if group.records
        else f"{shown_name(group.name)} has processed everything"
    )
    if not group.is_synced:
        return f"{line}; the link does not copy its offsets"
    return (
        f"{line}; {'it is not waited for' if is_ignored else 'the operation waits for it'}" if group.records else line
    )


def _repeated(group: AffectedGroup) -> str:
    age = "of unknown age" if group.age is None else f"{duration(group.age)} old"
    if not group.records:
        repetition = "repeats nothing"
    elif group.committed:
        repetition = f"repeats at least {counted(group.committed, 'record')} that it has committed since"
    else:
        repetition = "repeats what it has read since"
    line = f"{shown_name(group.name)} has offsets that are {age}, and {repetition}"
    return f"{line}; it MAY SKIP RECORDS" if group.may_skip else line


def _records(group: AffectedGroup) -> str:
    return counted(group.records, "record") if group.records >= 0 else "an unknown number of records"


def _listing(heading: str, lines: Sequence[str], count: int) -> str:
    more = [f"and {counted(count - len(lines), 'more group')}"] if count > len(lines) else []
    return "\n  ".join([heading, *map(printable, lines), *more])
