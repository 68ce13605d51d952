"""The screens of a failover, failback, undo or replay: its question, what must happen first, and where it stands.

`short` has the numbers. A finding that has no row of its own becomes a Note, so none can get lost.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple, TypeVar

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import byte_size, command_line, counted, duration, shown_name, some_of
from clusterlink_engine.checks.screens import lost
from clusterlink_engine.checks.screens.disasters import clients
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.lost_records import Part
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import total
from clusterlink_engine.model.record_totals import RecordTotal, missing
from clusterlink_engine.model.screens import (
    NEXT,
    NOW,
    THEN,
    Clusters,
    Row,
    Screen,
    ago,
    all_named,
    clock,
    few,
    missing_text,
    records_of,
)
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.findings import Fate, Found, Notice
from clusterlink_engine.operations.plan import (
    CLIENTS_RUNNING,
    UNATTENDED,
    OperationPlan,
    OperationStage,
    OperationState,
)
from clusterlink_engine.operations.words import long
from clusterlink_engine.operations.words.remarks import remarks_of
from clusterlink_proto.operations.table import Verb

OPERATION = "OPERATION"

WITH_SCREENS = (Verb.LINK_FAILOVER, Verb.FAILBACK, Verb.UNDO, Verb.REPLAY)

_MAX_NAMES = 3

# Findings that have their own rows, or that a row makes needless.
_LAID_OUT = (
    findings.StillWritten,
    findings.LateProducer,
    findings.GroupsStillThere,
    findings.ClientsRunning,
    findings.TakenAlong,
    findings.Trimmed,
    findings.Diverging,
    findings.RecordsToReplay,
    findings.MoreToReplay,
    findings.LeftOut,
    findings.FromTransactions,
)

_SECOND_STEP = (OperationStage.SWITCHING_OVER, OperationStage.REVERSING)

_Found = TypeVar("_Found", bound=Found)


class Standstill(NamedTuple):
    """What is known about an operation that makes no progress.

    Attributes:
        paused: Mirror topics that it needs, and that are paused.
        topic: Mirror topic for which it waits, if it names one.
    """

    is_link_paused: bool = False
    paused: Sequence[str] = ()
    topic: str = ""


class Scene(NamedTuple):
    """An operation at one moment, in milliseconds since 1970.

    Attributes:
        earlier_warnings: Those of its earlier looks.
        parts: Account of the sets of its link.
    """

    request: Operation
    plan: OperationPlan
    clusters: Clusters
    now: int
    earlier_warnings: Sequence[Found] = ()
    parts: Sequence[Part] = ()

    def find(self, kind: type[_Found]) -> _Found | None:
        """Return the first finding of a kind."""
        return next(iter(self.find_all(kind)), None)

    def find_all(self, kind: type[_Found]) -> list[_Found]:
        """Return all findings of a kind."""
        plan = self.plan
        return [each for each in (*plan.notes, *plan.warnings, plan.status) if isinstance(each, kind)]

    @property
    def command(self) -> str:
        """Command with which a user goes on."""
        words, *flags = self.request.row.command.split()
        return command_line(words, [self.request.link], **{flag.removeprefix("--"): True for flag in flags})


def question(scene: Scene) -> Screen | None:
    """Return what a preview asks. None if it has nothing to do."""
    kind = scene.request.kind
    if kind is Verb.REPLAY:
        return _replay_question(scene)
    extent = scene.find(findings.Extent)
    if extent is None or not extent.topic_count:
        return None
    topics = counted(extent.topic_count, "topic")
    clusters = scene.clusters
    if kind is Verb.UNDO:
        return Screen(f"Mirror {topics} again from {clusters.remote}?", [*_restores(scene, Side.LOCAL), *_notes(scene)])
    if kind is Verb.FAILBACK:
        return _failback_question(scene, topics)
    if scene.request.options.is_drill:
        return _drill_question(scene, topics)
    loss = scene.find(findings.ExpectedLoss)
    rows = [_left_behind(loss.lags, loss.at, loss.without_replay, scene, has_routes=extent.has_routes)] if loss else []
    warning = "No undo once applications have moved."
    if loss and any(lag.records for name, lag in loss.lags.items() if name not in loss.without_replay):
        warning += " If the source returns, a replay gives records back."
    rows += [*_groups(scene), *_notes(scene), Row("", warning)]
    return Screen(f"Fail over {topics} to {clusters.local}?", rows)


def first_step(scene: Scene) -> Screen | None:
    """Return what a user has to do before the question of a preview makes sense, if anything."""
    clusters = scene.clusters
    if written := scene.find(findings.StillWritten):
        headline = (
            f"Not yet: a producer still writes to {all_named(written.topics)} at {clusters.name(written.side)} "
            f"(last record {ago(written.last_write_at, scene.now)})."
        )
        advice = "Stop it" if scene.request.kind is Verb.UNDO else f"Move it to {clusters.local}"
        return Screen(headline, [Row(NOW, f"{advice}, and repeat this command.")])
    if (staying := scene.find(findings.GroupsStillThere)) and not scene.request.is_unattended:
        headline = f"Not yet: {clusters.remote} still has consumers."
        return Screen(headline, [Row(NOW, f"{_stop_groups(staying, scene)} Then:", scene.command)], CLIENTS_RUNNING)
    running = scene.find(findings.ClientsRunning)
    if running and not scene.request.is_unattended:
        headline = f"Not yet: applications still use {clusters.local}."
        return Screen(headline, [_stop_applications(running, scene)], CLIENTS_RUNNING)
    return None


def outcome(scene: Scene) -> Screen | None:
    """Return the screen of an operation that is done, or of a failback that waits for its user."""
    plan = scene.plan
    status = plan.status
    if scene.request.kind is Verb.FAILBACK and plan.state is OperationState.WAITING:
        is_copied = plan.stage in _SECOND_STEP
        headline = (
            f"Step 1 of 2 is done: {scene.clusters.remote} has its copy again." if is_copied else "The failback waits."
        )
        return Screen(headline, [*_notes(scene), *_to_go_on(scene)])
    if plan.state is not OperationState.DONE:
        return None
    if isinstance(status, findings.FailedOver):
        return _failed_over(status, scene) if status.topic_count else None
    if isinstance(status, findings.FailedBack):
        return _failed_back(status, scene) if status.topic_count else None
    if isinstance(status, findings.Replayed):
        return _replayed(status, scene)
    if scene.request.kind is Verb.UNDO:
        headline = f"Undone: the link mirrors {counted(plan.done, 'topic')} again."
        return Screen(headline, [*_notes(scene), *_for_lost_records(scene, NEXT)])
    return None


def in_progress(scene: Scene, lag: str, standstill: Standstill | None) -> Screen:
    """Return the screen of `status` for an operation that has not ended. `lag` says how far behind the mirrors are."""
    request = scene.request
    plan = scene.plan
    if request.kind is Verb.FAILBACK:
        step = 2 if plan.stage in _SECOND_STEP else 1
        mirrors = f" {scene.clusters.remote} is {lag}." if lag and step == 2 else ""
        headline = f"{request.link}: FAILING BACK, step {step} of 2.{mirrors}"
    else:
        doing = {Verb.LINK_FAILOVER: "FAILING OVER", Verb.UNDO: "UNDOING THE FAILOVER", Verb.REPLAY: "REPLAYING"}
        headline = f"{request.link}: {doing[request.kind]} since {clock(request.started_at, scene.now)}."
    if plan.state is OperationState.WAITING:
        return Screen(headline, list(_to_go_on(scene)), OPERATION)
    if isinstance(plan.status, findings.GroupsStillThere):
        return Screen(headline, [Row(NOW, f"{_stop_groups(plan.status, scene)} Then the failback goes on.")], OPERATION)
    if standstill is not None:
        return Screen(headline, _blocked(standstill, scene), OPERATION)
    left = f" (about {duration(max(plan.seconds_left, 1))} left)" if plan.seconds_left is not None else ""
    progress = Row("Progress", long.text(plan.status) + left)
    return Screen(headline, [progress, Row(NEXT, "Wait. The engine goes on by itself.")], OPERATION)


def _blocked(standstill: Standstill, scene: Scene) -> list[Row]:
    link = scene.request.link
    if standstill.is_link_paused:
        return [Row("No progress", "The link is paused."), Row(NOW, "Resume it:", command_line("link resume", [link]))]
    if standstill.paused:
        resume = command_line("mirror resume", standstill.paused)
        return [Row("No progress", f"Paused: {all_named(standstill.paused)}."), Row(NOW, "", resume)]
    topic = standstill.topic
    look = command_line("mirror describe", [topic]) if topic else command_line("link check", [link])
    step = Row(NOW, "Remove the cause, and the engine continues. For details:", look)
    return [Row("No progress", long.text(scene.plan.status)), step]


# Failover and drill.


def _drill_question(scene: Scene, topics: str) -> Screen:
    clusters = scene.clusters
    rows = [
        Row("Production", f"stays at {clusters.remote}, also behind routes, and has no current copy meanwhile"),
        *_notes(scene),
        Row("", "Test applications that only read need no drill. They can read the mirror topics."),
    ]
    return Screen(f"Start a drill with {topics} at {clusters.local}?", rows)


def _left_behind(
    lags: Mapping[str, TopicLag], at: int, without_replay: Collection[str], scene: Scene, *, has_routes: bool
) -> Row:
    records = missing(lags, at)
    whose = "without a route: " if has_routes else ""  # A note has the loss of each route.
    lines = [whose + missing_text(records, scene.now)]
    final = RecordTotal(
        {name: count for name, count in records.by_topic.items() if name in without_replay}, is_exact=False
    )
    if lags.keys() <= set(without_replay):
        lines.append("No replay returns them.")
    elif any(final.by_topic.values()):
        lines.append(f"No replay returns {records_of(final)}.")
    return Row("Left behind", "\n".join(lines))


def _groups(scene: Scene) -> Iterator[Row]:
    groups = scene.plan.topics.groups if scene.plan.topics else ()
    if skipping := [shown_name(group.name) for group in groups if group.may_skip]:
        yield Row("Skipped", f"These groups MAY SKIP RECORDS: {', '.join(skipping)}")
    if repeating := [group for group in groups if group.records]:
        yield Row("Repeated", _repeated(repeating, scene.now))


def _repeated(groups: Sequence[AffectedGroup], now: int) -> str:
    """Say what groups read again. Their backlog is not counted, because they have never read it."""
    names = few(sorted(group.name for group in groups))
    ages = [group.age for group in groups if group.age is not None]
    since = (
        clock(now - round(max(ages) * 1000), now, with_seconds=True) if len(ages) == len(groups) else "the last sync"
    )
    committed = sum(group.committed for group in groups)
    known = f", at least {counted(committed, 'record')}" if committed else ""
    return f"what {names} {'has' if len(groups) == 1 else 'have'} read since {since}{known}"


def _failed_over(status: findings.FailedOver, scene: Scene) -> Screen:
    servers = ",".join(scene.clusters.local_servers)
    topics = counted(status.topic_count, "topic")
    recovery = status.recovery
    if status.is_drill:
        rows = [*_notes(scene), Row(NOW, f"Run the test applications at {servers}.")]
        if recovery and recovery.command:
            rows.append(Row(THEN, "Stop them, and end the drill:", recovery.command))
        return Screen(f"The drill has begun for {topics}.", rows)
    rows = list(_notes(scene))
    if status.direct:
        rows.insert(
            0, _left_behind(status.lags, status.at, status.without_replay, scene, has_routes=bool(status.routes))
        )
        rows.append(Row(NOW, f"Start consumers, then producers, at {servers}."))
    elif recovery:
        rows.append(Row(NEXT, recovery.next_step, recovery.command))
    return Screen(f"Failed over {topics}.", rows)


# Failback and undo.


def _failback_question(scene: Scene, topics: str) -> Screen:
    clusters = scene.clusters
    if silence := scene.find(findings.AwaitingSilence):
        return Screen(f"Finish the failback of {topics}?", [Row("First", long.text(silence)), *_notes(scene)])
    if scene.plan.stage is OperationStage.REVERSING and not scene.find(findings.ClientsRunning):
        return Screen(
            f"No application uses {clusters.local} any more. Finish the failback of {topics}?", list(_notes(scene))
        )
    rows = list(_restores(scene, Side.REMOTE))
    if taken := scene.find(findings.TakenAlong):
        rows.append(Row("Takes along", f"{all_named(taken.names)}, new at {clusters.local} since the failover"))
    if waiting := scene.find(findings.GroupsStillThere):
        groups = all_named(waiting.groups)
        rows.append(Row("Waits for", f"{groups} to leave {clusters.remote}. Sessions of stopped consumers end soon."))
    returning = scene.find(findings.Returning)
    new = total(returning.work.records.values()) if returning else None
    with_new = ""
    if new and new.records:
        about = "" if new.is_exact else "about "
        with_new = f", with {about}{counted(new.records, 'new record')}"
    return Screen(f"Fail back {topics} to {clusters.remote}{with_new}?", [*rows, *_notes(scene)])


def _restores(scene: Scene, side: Side) -> Iterator[Row]:
    """Yield what becomes of the topics on the side that gets the mirrors."""
    estimate = scene.plan.estimate
    cost = estimate.cost if estimate and not estimate.needs_attention else None  # Otherwise a note has it.
    amount = f"{byte_size(cost.size)}, about {duration(max(cost.seconds, 1))}" if cost else ""
    if deleted := scene.find(findings.CopiedAgain):
        names = few(deleted.names) if len(deleted.names) < _MAX_NAMES else some_of(deleted.names, _MAX_NAMES)
        if len(deleted.names) > _MAX_NAMES:
            names = counted(len(deleted.names), "topic")
        where = "there" if side is Side.REMOTE else f"at {scene.clusters.local}"
        again = f"{names} {where}, and copies {'it' if len(deleted.names) == 1 else 'them'} again"
        yield Row("Deletes", f"{again} ({', '.join(filter(None, [amount, 'one copy meanwhile']))})")
    elif amount:
        yield Row("Copies", amount)
    if trimmed := scene.find(findings.Trimmed):
        yield Row("Deletes", long.text(trimmed))
    if last_copies := scene.plan.last_copies:
        yield _last_copies(last_copies, side, scene)
    if diverging := scene.find(findings.Diverging):
        yield Row("Not exact", f"{long.text(diverging)} The topics are DEGRADED while they differ.")


def _last_copies(finding: findings.LastCopies, side: Side, scene: Scene) -> Row:
    counts = {name: count.records for name, count in finding.counts.items()}
    records = records_of(RecordTotal(counts, total(finding.counts.values()).is_exact))
    text = f"{records} that only {scene.clusters.name(side)} has"
    labels = {Fate.DISCARDED: "LOST FOR GOOD", Fate.CANNOT_BE_SET_ASIDE: "Cannot keep"}
    lines = [text, long.newer_records(finding), long.older_records(finding)]
    return Row(labels.get(finding.fate, "Keeps"), "\n".join(filter(None, lines)))


def _to_go_on(scene: Scene) -> Iterator[Row]:
    plan = scene.plan
    if isinstance(plan.status, findings.ClientsRunning):
        yield _stop_applications(plan.status, scene)
    elif plan.reason == UNATTENDED:
        step = f"Stop the applications at {scene.clusters.local} that have no route. Then:"
        if plan.stage is OperationStage.SWITCHING_OVER:
            step = "The next step moves the applications. When you are ready:"
        yield Row(NEXT, step, scene.command)
    else:
        yield Row(NOW, long.text(plan.status))
        yield Row(THEN, "", scene.command)


def _stop_groups(staying: findings.GroupsStillThere, scene: Scene) -> str:
    return (
        f"Stop {clients(staying.groups, (), 0, scene.now)} at {scene.clusters.remote}. Consumers that have stopped already "
        "leave when their sessions end."
    )


def _stop_applications(running: findings.ClientsRunning, scene: Scene) -> Row:
    named = clients(running.groups, running.topics, running.last_write_at, scene.now)
    return Row(NOW, f"Stop the applications at {scene.clusters.local}: {named}. Then:", scene.command)


def _failed_back(status: findings.FailedBack, scene: Scene) -> Screen:
    rows = list(_notes(scene))
    if status.direct_servers:
        # Nothing would refuse such a write, and it would make the mirror topic fail.
        caution = "" if status.is_guarded else f" None may write to {scene.clusters.local}."
        rows.append(Row(NOW, f"Start consumers, then producers, at {','.join(status.direct_servers)}.{caution}"))
    rows += _for_lost_records(scene, THEN if status.direct_servers else NEXT)
    return Screen(f"Failed back {counted(status.topic_count, 'topic')}.", rows)


def _for_lost_records(scene: Scene, label: str) -> list[Row]:
    step = lost.next_step(scene.request.link, scene.parts, label)
    return [step] if step else []


# Replay.


def _replay_question(scene: Scene) -> Screen:
    named = scene.find_all(findings.RecordsToReplay)
    left_out = [row for each in scene.find_all(findings.LeftOut) for row in lost.left_out("Left out", each.parts)]
    if not named:
        return Screen(
            long.text(scene.plan.status) or "Nothing is replayed.", [*left_out, *_for_lost_records(scene, NEXT)]
        )
    more = scene.find_all(findings.MoreToReplay)
    amounts = [each.amount for each in named] + [each.amount for each in more]
    records = counted(sum(amount.records for amount in amounts), "record")
    at_most = "" if all(amount.is_exact for amount in amounts) else "up to "
    count = len(named) + sum(each.topic_count for each in more)
    sides = {each.target.side for each in named}
    cluster = scene.clusters.name(sides.pop() if len(sides) == 1 else None)
    topics = counted(count, "topic") if count > 1 else named[0].target.name
    rows = []
    if count > 1 or named[0].target.is_compacted:
        shown = [_to_replay(each) for each in named[:_MAX_NAMES]]
        rows.append(
            Row("Topics", ", ".join(shown) + (f" and {count - len(shown):,} more" if count > len(shown) else ""))
        )
    doubled = "and some for the second time"
    if scene.find(findings.FromTransactions):
        doubled = "twice if an exactly-once application repeats them"
    rows.append(Row("Consumers", f"get them late and out of order, {doubled}"))
    return Screen(f"Append {at_most}{records} to {topics} at {cluster}?", [*rows, *left_out, *_notes(scene)])


def _replayed(status: findings.Replayed, scene: Scene) -> Screen:
    rows = [Row("Left out", long.outdated(status))] if status.outdated else []
    rows += [*lost.left_out("Left out", scene.parts), *_notes(scene), *_for_lost_records(scene, NEXT)]
    return Screen(f"Replayed {counted(status.records, 'record')}.", rows)


def _to_replay(finding: findings.RecordsToReplay) -> str:
    limit = " (keys without a newer value)" if finding.target.is_compacted else ""
    return f"{finding.target.name} {finding.amount.records:,}{limit}"


def _notes(scene: Scene) -> Iterator[Row]:
    """Yield a row for each finding that is unusual, and that no other row has."""

    def others(found: Iterable[Found]) -> list[Found]:
        return [each for each in found if not isinstance(each, _LAID_OUT) and each is not Notice.EFFECT_OF_REPLAY]

    plan = replace(scene.plan, notes=others(scene.plan.notes), warnings=others(scene.plan.warnings))
    remarks = remarks_of(plan, others(scene.earlier_warnings))
    if plan.estimate and plan.estimate.needs_attention and plan.estimate.text not in remarks:
        remarks.append(plan.estimate.text)
    return (Row("Note", remark) for remark in remarks)
