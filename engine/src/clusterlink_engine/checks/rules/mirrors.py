"""Rules for the condition of mirror topics before they are used."""

from collections.abc import Iterator, Sequence

from clusterlink_engine.base.errors import AuthenticationFailedError, WrongClusterError
from clusterlink_engine.base.printable import command_line, counted, duration, some_of
from clusterlink_engine.checks.facts.known import dated, unchecked
from clusterlink_engine.checks.facts.move import Cutover, Failover
from clusterlink_engine.checks.facts.preview import CutoverRequest
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.lag import combined
from clusterlink_engine.model.lag_text import SOURCE_IS_MIRROR, counted_apart
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, Phase
from clusterlink_engine.model.names import holds_schemas
from clusterlink_engine.model.states import SOURCE_IN_DRILL
from clusterlink_proto.operations.table import Verb

_MARKER_FLAWS = (
    "A consumer of librdkafka skips unread records before a marker when it closes. Set enable.auto.offset.store=false, and "
    "store the offset of each processed record. kafka-go and kafka-python before 2.0.6 return markers as records."
)


@rule(Failover, "MIRROR_TOPICS")
def any_topics(facts: Failover) -> Iterator[Finding]:
    """Check that the link mirrors a topic."""
    if facts.topics:
        yield Finding(
            "MIRROR_TOPICS", Severity.OK, f"A failover concerns {counted(len(facts.topics), 'mirror topic')}."
        )
    else:
        yield Finding("MIRROR_TOPICS", Severity.ERROR, "The link mirrors no topic.", _listing(facts))


@rule(Failover, "FAILED_TOPICS", "PAUSED_TOPICS", "INCOMPLETE_TOPICS")
def working_topics(facts: Failover) -> Iterator[Finding]:
    """Check that no mirror topic is failed, paused or in its first copy."""
    link, listing = facts.link, _listing(facts)
    names = [topic.mirror.name for topic in facts.topics if topic.has_failed]
    yield from _named("FAILED_TOPICS", Severity.ERROR, "Failed, so some partitions get no new records", names, listing)
    names = [topic.mirror.name for topic in facts.topics if topic.mirror.paused or link.paused]
    resume = command_line("mirror resume", names) if len(names) <= 5 else listing
    resume = command_line("link resume", [link.name]) if link.paused else resume
    yield from _named("PAUSED_TOPICS", Severity.ERROR, "Paused, so no records or offsets are copied", names, resume)
    names = [
        mirror.name
        for mirror, *_ in facts.topics
        if mirror.phase is Phase.SEEDING or mirror.phase not in MIRRORED or mirror.is_restoring
    ]
    text = "Still being created, seeded or restored, so they may be empty or lack records of any age"
    yield from _named("INCOMPLETE_TOPICS", Severity.ERROR, text, names, listing)
    behind = (topic for topic in facts.topics if topic.is_catching_up and not (topic.has_failed or topic.mirror.paused))
    names = sorted({topic.mirror.name for topic in behind}.difference(names))
    text = "Not caught up since copying began, so the missing records can be of any age"
    yield from _named("INCOMPLETE_TOPICS", Severity.ERROR, text, names, listing)


@rule(Failover, SOURCE_IN_DRILL)
def sources_without_drill(facts: Failover) -> Iterator[Finding]:
    """Check that no source is in a drill of another link."""
    names = [topic.mirror.name for topic in facts.topics if topic.mirror.waits_for_source_drill]
    text = "Their sources are in a drill, so they get no records or offsets of production"
    yield from _named(SOURCE_IN_DRILL, Severity.ERROR, text, names, _listing(facts))


@rule(Failover, "STARTS_LATER")
def older_records(facts: Failover) -> Iterator[Finding]:
    """Check that no mirror topic starts later than its source, unless a start offset, a trim or a retention explains it."""
    names = [topic.mirror.name for topic in facts.topics if topic.lag.deleted]
    text = "They lack older records that their sources still have, and need a new copy"
    yield from _named("STARTS_LATER", Severity.ERROR, text, names, command_line("mirror rebuild", names[:1]))


@rule(Failover, "SCHEMAS_BEHIND")
def newest_schemas(facts: Failover) -> Iterator[Finding]:
    """Check that the mirror of a schema registry's topic has all its records."""
    schemas = (topic for topic in facts.topics if holds_schemas(topic.mirror.source_topic))
    names = [each.mirror.name for each in schemas if each.lag.records or each.has_failed or each.mirror.paused]
    text = "The newest schemas may be missing. After a failover, the registry gives their ids out a second time"
    yield from _named("SCHEMAS_BEHIND", Severity.WARNING, text, names, command_line("mirror describe", names[:1]))


@rule(Failover, "SCHEMAS_MISSING")
def copied_schemas(facts: Failover) -> Iterator[Finding]:
    """Check that the schema sync has copied the schemas of all records."""
    if facts.schemas is None:
        return
    link, refused, unpolled, unselected = facts.schemas
    for severity, reasons, what in (
        (Severity.ERROR, refused, "Schemas are missing, so consumers may not be able to read"),
        (Severity.WARNING, unpolled, "Schemas may be missing for the newest records of"),
        (Severity.WARNING, unselected, "No schemas are copied for"),
    ):
        if names := sorted(reasons):
            text = f"{what} these topics: {some_of(names)}. {reasons[names[0]]}"
            yield Finding("SCHEMAS_MISSING", severity, text, command_line("link task list", [link]), names)
    if not (refused or unpolled or unselected):
        yield Finding("SCHEMAS_MISSING", Severity.OK, "The schemas of all records are copied.")


@rule(Failover, "DEGRADED_TOPICS", "REVERSED_TOPICS")
def unusual_topics(facts: Failover) -> Iterator[Finding]:
    """Warn of mirror topics that are degraded or reversed."""
    names, verify = (
        [topic.mirror.name for topic in facts.topics if topic.has_warnings],
        command_line("verify", [facts.link.name]),
    )
    yield from _named("DEGRADED_TOPICS", Severity.WARNING, "May differ from the source", names, verify)
    names = [mirror.name for mirror, *_ in facts.topics if mirror.direction is Direction.LOCAL_TO_REMOTE]
    yield from _named("REVERSED_TOPICS", Severity.WARNING, "Reversed, so a failover leads to the remote cluster", names)


@rule(Failover, "STOPPED_TOPICS")
def stopped_topics(facts: Failover) -> Iterator[Finding]:
    """Check that no topic that the filters select was failed over, as in a drill. Warn of other stopped mirror topics."""
    automatic = facts.link.auto_create_mirror_topics
    failed_over = {mirror.source_topic: mirror.name for mirror in facts.stopped if mirror.stop is Verb.FAILOVER}
    names = [failed_over[topic] for topic in select(automatic.filters, failed_over)] if automatic.enable else []
    text = "Failed over, so they get no new records although the filters select them"
    yield from _named("STOPPED_TOPICS", Severity.ERROR, text, names, _listing(facts))
    others = sorted({mirror.name for mirror in facts.stopped}.difference(names))
    yield from _named("STOPPED_TOPICS", Severity.WARNING, "No longer mirrored", others, _listing(facts))


@rule(Failover, "SOURCE", "SYNC_ERRORS")
def source_and_tasks(facts: Failover) -> Iterator[Finding]:
    """Warn if the remote cluster is unavailable, or a sync task has errors."""
    if facts.source_error is not None:
        text = (
            f"The remote cluster is unavailable. A failover to the local cluster does not need it. {facts.source_error}"
        )
        is_refused = isinstance(facts.source_error, AuthenticationFailedError | WrongClusterError)
        yield Finding(
            "SOURCE", Severity.WARNING, text, command_line("link check", [facts.link.name]), is_lasting=is_refused
        )
    else:
        text = "These tasks have errors, so topics, settings, offsets or ACLs may be missing"
        command = command_line("link task list", [facts.link.name])
        yield from _named("SYNC_ERRORS", Severity.WARNING, text, facts.sync_errors, command)


@rule(Failover, "LAG")
def lag(facts: Failover) -> Iterator[Finding]:
    """Check that the lag is known, and not above `--max-lag` or `--max-lag-records`."""
    if not facts.topics:
        return
    total, limit = combined(topic.lag for topic in facts.topics), facts.max_lag
    severity = Severity.UNKNOWN if total.unknown_partitions or not total.heard_at else Severity.OK
    text = f"At risk are {counted(total.records, 'known record')}, and the writes of {duration(total.milliseconds / 1000)}."
    text += counted_apart(total, total.heard_at)
    if total.source_is_mirror:
        text += " This does not include what the source lacks itself."
    if total.unknown_partitions:
        text += f" The lag of {counted(total.unknown_partitions, 'partition')} is unknown."
    if not total.heard_at:
        text = "The lag is unknown, because the source has not reported its log ends to this engine leader."
    elif limit.records is not None and total.records > limit.records:
        severity, text = Severity.ERROR, f"{text} The limit is {counted(limit.records, 'record')}."
    elif total.milliseconds > limit.milliseconds:
        severity, text = Severity.ERROR, f"{text} The limit is {limit.milliseconds / 1000:g} s."
    yield Finding("LAG", severity, text, "" if severity is Severity.OK else _listing(facts))


@rule(Failover, "CHAINED_TOPICS")
def chains(facts: Failover) -> Iterator[Finding]:
    """Check that no source is itself a mirror topic, because its own lag is unknown here."""
    if names := [topic.mirror.name for topic in facts.topics if topic.lag.source_is_mirror]:
        text = (
            f"{SOURCE_IS_MIRROR} This concerns {some_of(names)}. Check the readiness of the link that feeds the source, "
            "and ignore this check here."
        )
        yield Finding("CHAINED_TOPICS", Severity.UNKNOWN, text, subject=names)


@rule(Cutover, "REPLICAS")
def replicas(facts: Cutover) -> Iterator[Finding]:
    """Check that no mirror topic has fewer replicas than its source."""
    source, target = facts.source_replicas, facts.target_replicas
    if not facts.mirrors:
        return
    if source.value is None or target.value is None:
        yield unchecked("REPLICAS", "replicas", source, target)
        return
    counts = {
        mirror.name: (target.value.get(mirror.name, 0), source.value.get(mirror.source_topic, 0))
        for mirror in facts.mirrors
    }
    found = Finding("REPLICAS", Severity.OK, "No mirror topic has fewer replicas than its source.")
    if names := [name for name, (here, there) in counts.items() if 0 < here < there]:
        fewer = some_of([f"{name} ({counts[name][0]} instead of {counts[name][1]})" for name in names])
        found = Finding("REPLICAS", Severity.WARNING, f"Fewer replicas than at the source: {fewer}.", subject=names)
    elif names := [name for name, both in counts.items() if not all(both)]:
        text = f"A cluster has not described these topics, so their replicas were not compared: {some_of(names)}."
        found = Finding("REPLICAS", Severity.UNKNOWN, text, subject=names)
    yield dated(found, source, target)


@rule(CutoverRequest, "SKIPS_WITH_MARKERS")
def skipped_offsets(facts: CutoverRequest) -> Iterator[Finding]:
    """Warn that the offsets that a failover skips on request get markers."""
    if facts.skips_offsets:
        yield Finding("SKIPS_WITH_MARKERS", Severity.WARNING, f"The skipped offsets get markers. {_MARKER_FLAWS}")


@rule(Cutover, "VISIBLE_MARKERS")
def markers(facts: Cutover) -> Iterator[Finding]:
    """Warn of mirror topics with markers that are not from transactions, because some consumers skip records there."""
    known, chosen = facts.markers, {mirror.name for mirror in facts.mirrors}
    if known.value is None:
        if chosen:
            yield unchecked("VISIBLE_MARKERS", "markers", known)
        return
    if names := sorted(chosen & known.value.present):
        text = f"These topics have markers that are not from transactions: {some_of(names)}. {_MARKER_FLAWS}"
        yield dated(Finding("VISIBLE_MARKERS", Severity.WARNING, text, subject=names), known)
    if names := sorted(chosen & known.value.unread):
        text = f"These topics have had markers, and cannot be read now: {some_of(names)}."
        yield dated(Finding("VISIBLE_MARKERS", Severity.UNKNOWN, text, subject=names), known)


def _named(code: str, severity: Severity, text: str, names: Sequence[str], command: str = "") -> Iterator[Finding]:
    if names:
        yield Finding(code, severity, f"{text}: {some_of(names)}.", command, names)


def _listing(facts: Failover) -> str:
    return command_line("mirror list", link=facts.link.name)
