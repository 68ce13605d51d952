"""Decide the next steps of the failback of a link. Its stage follows from the stored state, so nothing else is stored.

1. `prepare` resumes the link, and makes it BIDIRECTIONAL.
2. `settle` waits for moves that are in progress.
3. `restore` makes each former source on the remote cluster a mirror. Only this stage starts deletions, and only of former
   sources. `model.treatment` says which. A deletion that has started continues after a cancellation.
4. `take_along` mirrors the topics that were created on the local cluster since the failover.
5. `catch_up` waits for the copies.
6. `switch_over` moves the routes, with their running clients.
7. `reverse` swaps source and mirror of the other topics, as soon as their applications have stopped.
8. `finish` says where everything is.

Whatever can be refused for good is refused by the preview, because a refusal after the first step leaves half a failback.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from clusterlink_engine.base.errors import (
    ClusterlinkError,
    FailedPreconditionError,
    GroupsActiveError,
    RequestError,
    Side,
)
from clusterlink_engine.base.printable import command_line, listed, printable
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.finding import MAX_TEXT, Finding, Severity
from clusterlink_engine.model import admission, failovers, switchovers
from clusterlink_engine.model.admission import NOT_READY, PAUSED, failback_refusal
from clusterlink_engine.model.link_scope import FailbackScope, LinkScope, names_of, without_route
from clusterlink_engine.model.links import EARLIEST, Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.routes import Route, SwitchoverResult
from clusterlink_engine.model.silence import Rhythm
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.decisions import restore_preview, restores
from clusterlink_engine.operations.facts import (
    ComparedTopic,
    DirectClients,
    NewTopics,
    RestoreFacts,
    ReverseFacts,
    RouteCheck,
    TopicsAtWork,
    Validation,
)
from clusterlink_engine.operations.findings import Found, Notice, Quoted
from clusterlink_engine.operations.plan import (
    CLIENTS_RUNNING,
    NOT_CONFIRMED,
    OperationPlan,
    OperationStage,
    OperationState,
)
from clusterlink_engine.operations.steps import (
    CancelSwitchover,
    ChangeMode,
    ResumeLink,
    Step,
    SwitchOver,
    SwitchoverOptions,
    TakeAlong,
)
from clusterlink_proto.operations.table import Verb

# Shortest time without a write after which producers without a gateway count as stopped. See `model.silence`.
_QUIET_MS = 5000
# With `--unattended`, no user confirms that they have stopped, so the wait is longer.
_UNATTENDED_QUIET_MS = 60_000


# New topics that are created at the same time.
_NEW_AT_ONCE = 100

# Obstacles that end by themselves on a cluster that has just returned.
_PASSING_REASONS = ("CONSUMER_GROUP_IN_USE_ERROR", NOT_READY, PAUSED)
_PASSING_FINDINGS = (
    "GROUP_BEFORE_RANGE",
    "TOPIC_NOT_ACTIVE",
    "TOPIC_LAGS",
    "TARGET_UNAVAILABLE",
    "GROUP_ON_TARGET",
    "TRANSACTION_ON_TARGET",
)

# Reason of a mirror topic that is only refused because another one is.
_NOT_TOGETHER = "NOT_TOGETHER"


class Consent(Enum):
    """What the user has agreed to."""

    PREVIEW = auto()
    """Nothing yet. No step of the plan is taken."""
    CONFIRMED = auto()
    """What the preview has shown: its topics, routes and deletions."""


@dataclass(frozen=True, slots=True)
class Failback:
    """One look at a failback. `began_at` is the time of the preview that counts."""

    request: Operation
    scope: FailbackScope
    consent: Consent
    began_at: int

    @property
    def is_preview(self) -> bool:
        """Whether no user has agreed yet."""
        return self.consent is Consent.PREVIEW

    def refusal(self, why: str, reason: str = NOT_READY) -> FailedPreconditionError:
        """Return the error that ends it."""
        return failback_refusal(self.scope.link.name, why, reason)


# Refusals.


def admitted(request: Operation, link: LinkScope, consent: Consent, now: int) -> Failback:
    """Begin a look at a failback, or raise FailedPreconditionError if it would undo a move that no preview has shown."""
    scope = FailbackScope.of(link)
    if consent is Consent.PREVIEW:
        admission.check(request, link)
        return Failback(request, scope, consent, now)
    admission.check_failback(scope)
    failback = Failback(request, scope, consent, request.confirmation.at)
    if later := [mirror.name for mirror in scope.stopped if mirror.failed_over_at > failback.began_at]:
        raise failback.refusal(
            f"a failover of {listed(later)} came after it was confirmed. Repeat it to see what it does now"
        )
    if new := next(_unconfirmed(failback), ""):
        raise failback.refusal(f"its preview did not have {new}. Repeat it to see what it does now", NOT_CONFIRMED)
    return failback


def _unconfirmed(failback: Failback) -> Iterator[str]:
    scope = failback.scope
    confirmed = failback.request.confirmation
    # The link mirrors topics that applications create meanwhile, and they return with the others.
    declared = [mirror for mirror in scope.away if not mirror.automatic]
    for mirror in [*scope.stopped, *declared]:
        if checksum(mirror.name, Direction.LOCAL_TO_REMOTE) not in confirmed.topics:
            yield f'the mirror topic "{mirror.name}"'
    for route in scope.routes:
        if route.name not in confirmed.routes or route.has_begun_to_move(Side.LOCAL, after=failback.began_at):
            yield f'the route "{route.name}"'
    if scope.changes_mode and not confirmed.changes_mode:
        yield "the change of the mode"


def require_restored(failback: Failback, restored: Collection[str]) -> None:
    """Raise FailedPreconditionError if a restore that has begun was taken back. A retry would fail too."""
    if taken_back := [mirror.name for mirror in failback.scope.stopped if mirror.name in restored]:
        events = command_line("events", link=failback.scope.link.name)
        why = f"the restore of {listed(taken_back)} was taken back. `{events}` shows why"
        raise failback.refusal(why, "RESTORE_REFUSED")


def require_treatable(failback: Failback, topics: Iterable[ComparedTopic]) -> None:
    """Raise FailedPreconditionError if a former source can neither continue nor be deleted with the user's choice."""
    for topic in topics:
        treatment = failback.request.treatment(topic.logs)
        if treatment.is_refused:
            why = f'"{topic.mirror.name}" cannot continue: {treatment.obstacle}. Choose other differences'
            raise failback.refusal(why, "TOPIC_DIFFERS")


def ends_it(error: ClusterlinkError) -> bool:
    """Return whether the error of a step for a mirror topic ends the failback. Otherwise the next look tries again."""
    return not error.is_pending and error.reason not in (_NOT_TOGETHER, *_PASSING_REASONS)


# Stages. One that returns None is complete.


def prepare(failback: Failback) -> OperationPlan | None:
    """Resume what is paused, and let the link copy in both directions."""
    request = failback.request
    scope = failback.scope
    paused = _paused(scope)
    steps: list[Step] = []
    if scope.link.paused and scope.mirrors:
        steps.append(ResumeLink(scope.link.name))
    if scope.changes_mode:
        steps.append(ChangeMode(scope.link.name))
    if paused:
        steps.append(request.step(Verb.RESUME, paused))
    if not steps:
        return None
    if not request.resumes:  # This stage was complete before, so a user has paused them on purpose.
        return OperationPlan.waiting(OperationStage.PREPARING, PAUSED, findings.PausedMeanwhile(paused))
    return OperationPlan(stage=OperationStage.PREPARING, status=Notice.PREPARING_LINK, steps=steps)


def _paused(scope: FailbackScope) -> list[str]:
    return [mirror.name for mirror in scope.away if mirror.paused]


def being_reversed(scope: FailbackScope) -> list[MirrorTopic]:
    """Return the mirror topics for which `settle` waits."""
    return [mirror for mirror in scope.whole.mirrors if mirror.is_being_reversed or mirror.phase is Phase.REVERSING]


def settle(scope: FailbackScope, reversing: TopicsAtWork) -> OperationPlan | None:
    """Wait for what is in progress, also if another command has started it."""
    if switching := [route for route in scope.whole.routes if route.is_switching]:
        return OperationPlan(stage=OperationStage.SWITCHING_OVER, status=findings.RouteMoving(switching[0]))
    if reversing.number:
        return OperationPlan(stage=OperationStage.REVERSING, status=findings.Reversing(reversing))
    if scope.stopped and any(map(failovers.has_open_old_cluster, scope.routes)):
        return OperationPlan(stage=OperationStage.SETTLING, status=Notice.FENCING_OLD_CLUSTER)
    return None


def restore(
    failback: Failback, restoring: OperationPlan, validations: Iterable[Validation], copying: TopicsAtWork
) -> OperationPlan:
    """Complete the plan of `restores` for the former sources whose turn it is. Raise the error of one that is refused."""
    errors = [validation.error for validation in validations if validation.error]
    for error in errors:
        is_of_cluster = not isinstance(error, RequestError)
        if not is_of_cluster and error.reason not in _PASSING_REASONS:
            raise error
    left = len(failback.scope.stopped)
    done = len(failback.scope.away)
    if restoring.steps:
        status: Found = findings.Restoring(left, done)
    elif restoring.discards:
        status = restoring.status
    elif errors:
        status = _obstacles(errors)[0] if isinstance(errors[0], GroupsActiveError) else findings.Delayed(str(errors[0]))
    else:
        status = findings.WaitingForTurn(left, copying)
    return replace(restoring, status=status, done=done, warnings=_obstacles(errors) if failback.is_preview else [])


def _obstacles(errors: Sequence[ClusterlinkError]) -> list[Found]:
    """Return what restores wait for. A group that reads all topics is named once."""
    groups = sorted({group for error in errors if isinstance(error, GroupsActiveError) for group in error.groups})
    others: list[Found] = [Quoted(str(error)) for error in errors if not isinstance(error, GroupsActiveError)]
    return [findings.GroupsStillThere(tuple(groups)), *others] if groups else others


def begins_to_restore(failback: Failback, plan: OperationPlan) -> bool:
    """Return whether a plan leads to the first restore. All former sources must be unused then, or none is changed."""
    has_begun = any(mirror.origin.is_restored for mirror in failback.scope.away)
    return bool(plan.steps) and not has_begun and not failback.is_preview


def awaiting_silence(stage: OperationStage, slowest: Rhythm, side: Side, now: int) -> OperationPlan | None:
    """Wait while a slow producer may only be between two of its writes."""
    if now >= slowest.stopped_at:
        return None
    return OperationPlan(stage=stage, status=findings.AwaitingSilence(slowest, side))


def take_along(failback: Failback, new: NewTopics) -> OperationPlan | None:
    """Mirror the new topics. Without filters, only a user knows whether they belong to the link's applications."""
    request = failback.request
    link = failback.scope.link
    if not new.returning:
        return None
    needs_consent = not (failback.is_preview or request.is_unattended or link.auto_create_mirror_topics.enable)
    confirmed = request.confirmation.topics
    names = [
        name for name in new.returning if not needs_consent or checksum(name, Direction.LOCAL_TO_REMOTE) in confirmed
    ]
    if not names:
        return OperationPlan.waiting(OperationStage.COPYING, NOT_CONFIRMED, findings.UnconfirmedTopics(new.returning))
    steps = [TakeAlong(link.name, name) for name in names[:_NEW_AT_ONCE]]
    return OperationPlan(stage=OperationStage.COPYING, status=findings.TakenAlong(names), steps=steps)


def behind(scope: FailbackScope) -> list[MirrorTopic]:
    """Return the mirror topics for which `catch_up` waits."""
    return [mirror for mirror in scope.away if mirror.is_restoring or mirror.phase is not Phase.ACTIVE]


def with_backlog(scope: FailbackScope, topics: Iterable[Described], since: int, now: int) -> list[MirrorTopic]:
    """Return the mirrors that lack records from before a time.

    A restore is complete with the records from before the failover. If applications were stopped then, they would be down
    until all that they have written since is copied too.
    """
    lacking = {topic.name for topic in topics if topic.lag.records and now - topic.lag.milliseconds < since}
    return [mirror for mirror in scope.away if mirror.name in lacking]


def catch_up(topics: Collection[Described], copying: TopicsAtWork) -> OperationPlan | None:
    """Wait until the mirrors on the remote cluster work, and have all records that both clusters had."""
    stage = OperationStage.COPYING
    if failed := [topic for topic in topics if topic.state is MirrorTopicState.FAILED]:
        status = findings.MirrorsFailed([topic.name for topic in failed], failed[0].error_message)
        return OperationPlan.waiting(stage, "MIRROR_TOPIC_FAILED", status)
    if not copying.number:
        return None
    records = sum(topic.lag.records for topic in topics)
    return OperationPlan(stage=stage, status=findings.CopyingBack(records, copying), done=len(topics) - copying.number)


def aborted(failback: Failback, route: Route) -> OperationPlan | None:
    """Wait for the user after a switchover of this failback was aborted. Another one would stall the clients again."""
    last = route.switchover
    if last is None or last.result is not SwitchoverResult.ROLLED_BACK or last.started_at < failback.began_at:
        return None
    status = findings.SwitchoverAborted(route.name, last.message)
    return OperationPlan.waiting(OperationStage.SWITCHING_OVER, "SWITCHOVER_ABORTED", status)


def switchover_of(request: Operation, route: Route) -> SwitchOver:
    """Return the step that moves a route to the remote cluster."""
    accepted = request.confirmation.risk_codes
    return SwitchOver(
        route.name, SwitchoverOptions(Side.REMOTE, accepts_risks=request.accepts_risks, accepted_codes=accepted)
    )


def switch_over(failback: Failback, step: SwitchOver, check: RouteCheck) -> OperationPlan:
    """Move a route if its checks find no obstacle, and no risk that the user has not accepted."""
    stage = OperationStage.SWITCHING_OVER
    lasting = [_text(refusal) for refusal in check.refusals if refusal.code not in _PASSING_FINDINGS]
    if failback.is_preview:
        notes = [findings.Risk(risk.code, _text(risk)) for risk in check.risks]
        unseen = []
    else:
        notes = []
        unseen = [_text(risk) for risk in check.risks if risk.code not in step.options.accepted_codes]
    if lasting:
        plan = OperationPlan.waiting(stage, "SWITCHOVER_REFUSED", findings.SwitchoverRefused(step.route, lasting))
    elif check.refusals:
        plan = OperationPlan(stage=stage, status=findings.Delayed(_text(check.refusals[0])))
    elif unseen and not step.options.accepts_risks:
        plan = OperationPlan.waiting(stage, "RISKS_NOT_ACCEPTED", findings.RisksNotAccepted(step.route, unseen))
    else:
        status = findings.SwitchingOver(step.route)
        plan = OperationPlan(stage=stage, status=status, steps=[step], warnings=[*map(Quoted, unseen)])
    return replace(plan, notes=notes)


def reverse_of(failback: Failback) -> Operation:
    """Return the step that makes the remote cluster the source of all remaining topics, at one moment."""
    request = failback.request
    names = names_of(failback.scope.away)
    # The failback itself waits for a chosen silence. The shortest one keeps the step from waiting again, or from measuring.
    options = request.options.model_copy(update={"quiet_ms": min(request.options.quiet_ms, 1)})
    return request.step(
        Verb.REVERSE_AND_START, names, direction=Direction.REMOTE_TO_LOCAL, is_together=True, options=options
    )


def reverse(failback: Failback, step: Operation, facts: ReverseFacts, slowest: Rhythm) -> OperationPlan:
    """Reverse the topics if no application uses the local cluster any more, and no group would skip records."""
    stage = OperationStage.REVERSING
    if refusals := [str(error) for error in facts.errors if error.reason != _NOT_TOGETHER]:
        return OperationPlan.waiting(stage, "REVERSE_REFUSED", findings.ReverseRefused(refusals))
    if skipping := _skipping_groups(failback.request, facts):
        return OperationPlan.waiting(stage, "GROUP_BEFORE_RANGE", skipping)
    if running := _running_clients(failback, facts, slowest):
        return OperationPlan.waiting(stage, CLIENTS_RUNNING, running)
    if waiting := awaiting_silence(stage, slowest, Side.LOCAL, facts.at):
        return waiting
    # A topic that the engine has not watched yet counts as written just now.
    quiet_since = max((topic.quiet_since or facts.at for topic in facts.topics), default=facts.at)
    if facts.at - quiet_since < _QUIET_MS:
        return OperationPlan(stage=stage, status=Notice.CHECKING_PRODUCERS)
    warnings = [Quoted(_text(finding)) for finding in facts.readiness if finding.severity is not Severity.OK]
    status = findings.Reversing(TopicsAtWork(len(facts.topics)))
    return OperationPlan(stage=stage, status=status, steps=[step], warnings=warnings)


def _skipping_groups(request: Operation, facts: ReverseFacts) -> Found | None:
    if facts.groups_before_range:
        return findings.GroupsBeforeRange(facts.groups_before_range)
    if request.start not in ("", EARLIEST):  # The user has asked for mirrors that lack older records.
        return None
    # A topic that has continued in place can start later than its source.
    for finding in facts.readiness:
        if finding.code == "GROUP_OFFSETS" and finding.severity is Severity.ERROR:
            return Quoted(_text(finding))
    return None


def _running_clients(failback: Failback, facts: ReverseFacts, slowest: Rhythm) -> findings.ClientsRunning | None:
    # A user who has stopped the producers says so by repeating the command, which moves `began_at`.
    since = failback.began_at
    if failback.request.is_unattended:
        since = max(since, facts.at - _UNATTENDED_QUIET_MS)
    last_writes = {topic.name: topic.last_write_at for topic in facts.topics}
    if not last_writes.get(slowest.topic):  # The engine was not running when it was written.
        last_writes[slowest.topic] = slowest.last_write_at
    written = sorted((name for name, at in last_writes.items() if at > since), key=lambda name: -last_writes[name])
    groups = sorted(group.name for group in facts.groups)
    if not (groups or written):
        return None
    return findings.ClientsRunning(groups, written, last_writes[written[0]] if written else 0)


def may_have_producers(failback: Failback, facts: ReverseFacts) -> bool:
    """Return whether a preview has to look again, to tell running producers from those that have just been stopped."""
    return failback.is_preview and any(facts.at - topic.last_write_at < _QUIET_MS for topic in facts.topics)


def finish(failback: Failback, *, is_guarded: bool) -> OperationPlan:
    """Say where the topics and routes of a link are, and what the user has to do."""
    link, mirrors, routes, *_ = failback.scope.whole
    left = [
        mirror for mirror in mirrors if mirror.phase is Phase.STOPPED or mirror.direction is Direction.LOCAL_TO_REMOTE
    ]
    outbound = [mirror for mirror in left if mirror.phase is not Phase.STOPPED]
    left_alone = findings.LeftAlone(names_of(left), names_of(outbound)) if left else None
    plan = OperationPlan(OperationState.DONE, has_started=True)
    if failback.is_preview:
        return replace(plan, status=findings.NothingToFailBack(link.name, left_alone))
    status = findings.FailedBack(
        link=link.name,
        topic_count=len(failback.request.confirmation.topics),
        routes=[findings.RouteLeads(route.name, route.active) for route in routes],
        direct_servers=link.remote.bootstrap_servers if without_route(mirrors, routes) else (),
        is_managed_by_terraform=link.is_managed_by_terraform
        or any(mirror.is_managed_by_terraform for mirror in mirrors),
        left_alone=left_alone,
        is_guarded=is_guarded,
    )
    moves = [
        route.switchover for route in routes if route.switchover and route.switchover.started_at >= failback.began_at
    ]
    return replace(plan, status=status, warnings=[Quoted(text) for move in moves for text in move.warnings])


# The preview, and the cancellation.


def preview(
    failback: Failback, stage: OperationPlan, facts: RestoreFacts, clients: DirectClients, new: NewTopics
) -> OperationPlan:
    """Turn the plan of the current stage into findings about all that is left, and into the confirmation for that."""
    request = failback.request
    scope = failback.scope
    risks = [note for note in stage.notes if isinstance(note, findings.Risk)]
    obstacle = [stage.status] if stage.state is OperationState.WAITING else []
    plan = replace(stage, notes=[*_preparations(scope)], warnings=[*stage.warnings, *obstacle])
    plan = restore_preview.described(plan, request, facts)
    notes = list(plan.notes)
    warnings = list(plan.warnings)
    if plan.estimate and plan.estimate.needs_attention:
        warnings.append(Quoted(plan.estimate.text))
    elif plan.estimate and (plan.estimate.caveats or not plan.estimate.cost):
        notes.append(Quoted(plan.estimate.text))
    if new.returning:
        notes.append(findings.TakenAlong(new.returning))
    if new.staying:
        warnings.append(findings.NamesTaken(tuple(new.staying)))
    notes += [findings.RouteReturns(route.name) for route in scope.routes]
    if direct := scope.direct:
        notes.append(findings.DirectApplications(names_of(direct), clients.is_guarded))
        warnings += [Quoted(_text(finding)) for finding in clients.lacking]
        warnings += [] if clients.is_guarded else [Notice.UNGUARDED]
    names = [*names_of(scope.mirrors), *new.returning]
    confirmation = Confirmation(
        at=failback.began_at,
        topics=frozenset(checksum(name, Direction.LOCAL_TO_REMOTE) for name in names),
        routes=tuple(route.name for route in scope.routes),
        risk_codes=tuple(sorted({risk.code for risk in risks})),
        changes_mode=scope.changes_mode,
    )
    return replace(
        plan,
        state=OperationState.RUNNING,
        reason="",
        steps=(),
        notes=[findings.Extent(len(names)), *notes, *risks],
        warnings=warnings,
        discards={topic.mirror.name: topic.last_copies for topic in facts.topics},
        confirmation=restores.confirming(confirmation, request, facts.topics),
    )


def _preparations(scope: FailbackScope) -> Iterator[Found]:
    if scope.link.paused:
        yield Notice.LINK_RESUMED
    if scope.changes_mode:
        yield Notice.MODE_CHANGED
    if paused := _paused(scope):
        yield findings.MirroringResumed(paused)


def cancellation(request: Operation, scope: LinkScope) -> Sequence[Step] | None:
    """Return the steps that take back a move which still waits. None while one is past its point of no return."""
    mirrors = {mirror.name: mirror for mirror in scope.mirrors}
    moving = [route for route in scope.routes if route.is_moving_to(Side.REMOTE)]
    if any(switchovers.has_passed(route, mirrors) for route in moving):
        return None
    steps: list[Step] = [CancelSwitchover(route.name) for route in moving]
    if names := scope.reversing_back():
        steps.append(request.step(Verb.CANCEL, names))
    return steps


def _text(finding: Finding) -> str:
    return printable(finding.text, MAX_TEXT)
