"""What a command would cause, for its preview. An ERROR loses records, or cannot be undone."""

from collections.abc import Iterator

from clusterlink_engine.base.printable import command_line, counted, some_of
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.drill import DrillBecomesReal
from clusterlink_engine.checks.facts.preview import (
    CutoverRequest,
    LinkChange,
    Links,
    Mirrors,
    Rebuild,
    RemovalRequest,
    Retention,
    RoutedFailover,
    SetsLeft,
    UnseenRegistry,
)
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.checks.screens import lost
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import EARLIEST
from clusterlink_engine.model.lost_records import RecordStatus
from clusterlink_engine.model.states import ONLY_COPY, MirrorTopicState
from clusterlink_engine.model.unselected import excluded, excluded_text
from clusterlink_proto.operations.table import Verb

_STOPS = (Verb.PROMOTE, Verb.FAILOVER)


@rule(CutoverRequest, "IRREVERSIBLE", "DRILL", "PRODUCERS_REJECTED")
def cutover_is_harmless(facts: CutoverRequest) -> Iterator[Finding]:
    """Check that a cutover neither cuts topics off from their sources nor rejects producers."""
    if facts.is_drill:
        text = (
            "This is a drill. Production and routes stay at the source. Production has no current copy until the undo."
        )
        yield Finding("DRILL", Severity.WARNING, text)
    elif facts.action is Verb.FAILOVER:
        text = (
            "This cannot be undone once applications have moved: the topics get no more records from their source, "
            "also if it comes back."
        )
        yield Finding("IRREVERSIBLE", Severity.ERROR, text)
    elif facts.action is not Verb.PROMOTE:
        text = (
            "Producers of the source will be blocked. One that still writes gets a final error, and loses that record unless "
            "its application keeps it. Stop them first."
        )
        yield Finding("PRODUCERS_REJECTED", Severity.ERROR, text)


@rule(DrillBecomesReal, "DRILL_BECOMES_REAL")
def drill_has_left_no_trace(facts: DrillBecomesReal) -> Iterator[Finding]:
    """Check that applications get no test records if a drill becomes a real failover."""
    if facts.records is None:
        traces = "It is unknown which topics have test records, because the local cluster has not responded in time."
    elif facts.records:
        topics = some_of([f"{name} ({count:,})" for name, count in sorted(facts.records.items())], 20)
        traces = f"These topics have test records, which applications will get like real ones: {topics}."
    else:
        traces = f"No test records are in {some_of(facts.topics, 3)}."
    severity = Severity.WARNING if facts.records == {} else Severity.ERROR
    text = f"The drill becomes real, and groups return to their last copied offsets. {traces}"
    yield Finding("DRILL_BECOMES_REAL", severity, text)


@rule(SetsLeft, "SETS_LEFT")
def no_set_is_left(facts: SetsLeft) -> Iterator[Finding]:
    """Check that no records wait in the sets of mirror topics that are deleted, because they cannot be replayed then."""
    if parts := [part for part in facts.parts if not part.is_settled and part.status is not RecordStatus.GONE]:
        sets = some_of(list(dict.fromkeys(f"{part.set_name} of {part.topic}" for part in parts)))
        step = lost.next_step(facts.link, parts)
        first = f" First: {step.command}" if step and step.command else ""
        text = (
            f"These sets have {lost.amount(parts)}: {sets}. Without their mirror topics, they can only be saved.{first}"
        )
        yield Finding("SETS_LEFT", Severity.ERROR, text)
    if facts.unread:
        text = (
            f"The former sources of {some_of(facts.unread)} may have records that are not set aside. Without their mirror "
            "topics, the engine stops waiting for these."
        )
        yield Finding("SETS_LEFT", Severity.ERROR, text)


@rule(CutoverRequest, "DIVERGED_RANGE")
def no_range_is_diverged(facts: CutoverRequest) -> Iterator[Finding]:
    """Check that the mirror topics of a cutover have the records of their sources at all offsets."""
    if mirrors := [mirror for mirror in facts.mirrors if mirror.range_warning]:
        groups = (
            "Groups that have not passed a range miss the source's records in it."
            if facts.action is Verb.FAILOVER
            else "It waits until all copied groups have passed the ranges, unless it ignores groups."
        )
        text = (
            f"Diverged: {some_of([mirror.name for mirror in mirrors])}. {mirrors[0].name}: {mirrors[0].range_warning} "
            f"{groups}"
        )
        yield Finding("DIVERGED_RANGE", Severity.WARNING, text)


@rule(RoutedFailover, "ROUTE_FAILS_OVER", "ROUTE_STOPS_WRITES")
def routes_are_untouched(facts: RoutedFailover) -> Iterator[Finding]:
    """Check that a failover has no topic to which a route leads."""
    if not facts.remaining:
        text = f'The route "{facts.route}" fails over too, so its running clients move to the local cluster.'
        yield Finding("ROUTE_FAILS_OVER", Severity.WARNING, text)
        return
    text = (
        f'The route "{facts.route}" stays on the remote cluster because of {some_of(facts.remaining)}, and its gateways stop '
        f"the writes to {some_of(facts.topics)}. To move its clients, use `{command_line('route failover', [facts.route])}`."
    )
    yield Finding("ROUTE_STOPS_WRITES", Severity.ERROR, text)


@rule(CutoverRequest, "GROUPS_NOT_COPIED")
def offsets_are_copied(facts: CutoverRequest) -> Iterator[Finding]:
    """Check that the link of a promote or failover copies the offsets of consumer groups."""
    action, mirrors, links, *_ = facts
    inbound = sorted({mirror.link for mirror in mirrors if action in _STOPS and not mirror.is_remote})
    if unsynced := [name for name in inbound if not links[name].consumer_offset_sync.enable]:
        who = f"link {unsynced[0]} does" if len(unsynced) == 1 else f"links {some_of(unsynced)} do"
        text = (
            f"The {who} not copy the offsets of consumer groups, so consumers will not continue where they stopped at the "
            "source."
        )
        if all(mirror.state is MirrorTopicState.ACTIVE for mirror in mirrors):
            update = command_line("link update", unsynced[:1], include_groups="*")
            text += (
                f" To copy them first, run `{update}`, and look at `{command_line('link group list', unsynced[:1])}`."
            )
        yield Finding("GROUPS_NOT_COPIED", Severity.WARNING, text)


@rule(RemovalRequest, "TOPIC_DELETED", "MAY_BE_ONLY_COPY", "CREATED_AGAIN")
def no_topic_is_destroyed(facts: RemovalRequest) -> Iterator[Finding]:
    """Check that a deletion destroys no records, and that the link does not create the mirror topics again."""
    _, mirrors, links = facts
    if not mirrors:
        return
    if len(mirrors) == 1:
        text = f"{_topic_of(mirrors[0])} will be deleted with its data."
    else:
        text = f"The topics of {len(mirrors):,} mirror topics will be deleted with their data."
    if incomplete := [mirror.name for mirror in mirrors if mirror.is_incomplete]:
        text += f" The first copy of {some_of(incomplete)} is not complete."
    yield Finding("TOPIC_DELETED", Severity.ERROR, text)
    yield from _only_copies(mirrors)
    if again := _selected(links, mirrors):
        link = again[0].link  # A command names one link, or mirror topics that rarely belong to several.
        topics = "topic" if len(again) == 1 else "topics"
        command = command_line("link update", [link], config="auto.create.mirror.topics.enable=false")
        text = (
            f"The filters of the link {link} select {some_of([mirror.source_topic for mirror in again])}, so it creates "
            f"the mirror {topics} again after a few seconds. To prevent this, first exclude the {topics} in "
            f"auto.create.mirror.topics.filters, or run `{command}`."
        )
        yield Finding("CREATED_AGAIN", Severity.WARNING, text)


@rule(RemovalRequest, "UNLIMITED_RETENTION", "PRODUCERS_STAY_BLOCKED")
def no_setting_is_left(facts: RemovalRequest) -> Iterator[Finding]:
    """Check that a deletion leaves neither an unlimited retention nor blocked producers behind."""
    destroyed = {mirror.name for mirror in facts.destroyed}
    live = [mirror for mirror in facts.mirrors if not mirror.is_stopped]
    if kept := [
        mirror for mirror in live if not (mirror.name in destroyed or mirror.is_incomplete or _retains(mirror))
    ]:
        what = f"{_topic_of(kept[0])} keeps its data" if len(kept) == 1 else f"{len(kept):,} topics keep their data"
        normal = "it as a normal topic" if len(kept) == 1 else "them as normal topics"
        text = (
            f"{what}, and the settings that mirroring needs, such as retention.ms=-1, so Kafka deletes no old records. Set "
            f"retention.ms and retention.bytes before you use {normal}."
        )
        yield Finding("UNLIMITED_RETENTION", Severity.WARNING, text)
    stopped = [mirror for mirror in facts.mirrors if mirror.is_stopped]
    if blocked := [mirror.source_topic for mirror in stopped if mirror.producers_blocked]:
        text = (
            f"Producers of {some_of(blocked)} stay blocked at the former source. To end that, set max.message.bytes there; "
            "the engine's log has the earlier value."
        )
        yield Finding("PRODUCERS_STAY_BLOCKED", Severity.WARNING, text)


@rule(Rebuild, "TOPIC_DELETED", "MAY_BE_ONLY_COPY", "LAST_COPIES", "LAST_COPIES_LOST")
def rebuild_is_harmless(facts: Rebuild) -> Iterator[Finding]:
    """Check that a rebuild deletes only records that it can copy again."""
    mirror, is_source_replaced, start, last_copies, are_lost = facts
    only_copy = (
        [Finding("MAY_BE_ONLY_COPY", Severity.ERROR, ONLY_COPY)] if is_source_replaced else list(_only_copies([mirror]))
    )
    then = ", and get only what its source has now" if only_copy else " and copied again from the start"
    then = then if start == EARLIEST else f', and get only the records from the start offset "{start}" on'
    text = f"{_topic_of(mirror)} will be deleted with its data{then}. Consumer groups lose their offsets on it."
    yield Finding("TOPIC_DELETED", Severity.ERROR, text)
    yield from only_copy
    if last_copies and are_lost:
        yield Finding("LAST_COPIES_LOST", Severity.ERROR, last_copies)
    elif last_copies:
        yield Finding("LAST_COPIES", Severity.WARNING, last_copies)


@rule(UnseenRegistry, "REGISTRY_UNKNOWN")
def registry_is_stopped(facts: UnseenRegistry) -> Iterator[Finding]:
    """Check that the engine could see a schema registry that would write to a new mirror."""
    yield Finding("REGISTRY_UNKNOWN", Severity.WARNING, facts.text)


@rule(Retention, "RETENTION_SHORTENED")
def retention_is_not_shorter(facts: Retention) -> Iterator[Finding]:
    """Check that another retention deletes no records."""
    if facts.before.is_shortened_by(facts.retention_ms):
        yield Finding("RETENTION_SHORTENED", Severity.ERROR, f"{facts.before.name} may delete old records at once.")


@rule(LinkChange, "RETENTION_SHORTENED", "EXCLUDED_TOPICS")
def link_change_has_no_surprise(facts: LinkChange) -> Iterator[Finding]:
    """Check that another retention of a link deletes no records, and that other filters leave no topic copied."""
    before, after, mirrors = facts
    inheriting = (mirror for mirror in mirrors if not mirror.chosen_retention_ms)
    if after.retention_ms != before.retention_ms and (
        names := [mirror.name for mirror in inheriting if mirror.is_shortened_by(after.retention_ms)]
    ):
        text = f"{counted(len(names), 'mirror topic')} may delete old records at once: {some_of(names)}."
        if any(mirror.stop is not None for mirror in mirrors if mirror.name in names):
            text += " A stopped one does so when it is a mirror again."
        yield Finding("RETENTION_SHORTENED", Severity.ERROR, text, subject=names)
    if after.auto_create_mirror_topics != before.auto_create_mirror_topics and (names := excluded(after, mirrors)):
        yield Finding("EXCLUDED_TOPICS", Severity.WARNING, excluded_text(after, names), subject=names)


def _topic_of(mirror: Described) -> str:
    return f"The topic of {mirror.name} on the {'remote' if mirror.is_remote else 'local'} cluster"


def _retains(mirror: Described) -> bool:
    return mirror.has_own_retention and not mirror.is_stopped


def _only_copies(mirrors: Mirrors) -> Iterator[Finding]:
    if names := [
        mirror.name
        for mirror in mirrors
        if mirror.problem == "MAY_BE_ONLY_COPY" or _retains(mirror) or mirror.range_warning
    ]:
        text = ONLY_COPY if len(mirrors) == 1 else f"{some_of(names)}: {ONLY_COPY}"
        yield Finding("MAY_BE_ONLY_COPY", Severity.ERROR, text)


def _selected(links: Links, mirrors: Mirrors) -> list[Described]:
    """Return the mirror topics whose source topics their links mirror automatically."""
    found: list[Described] = []
    for name in sorted({mirror.link for mirror in mirrors}):
        automatic = links[name].auto_create_mirror_topics
        if automatic.enable:
            own = {mirror.source_topic: mirror for mirror in mirrors if mirror.link == name and not mirror.is_remote}
            found += [own[topic] for topic in select(automatic.filters, own)]
    return found
