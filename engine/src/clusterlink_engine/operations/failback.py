"""Plan the way of a link back to its remote cluster: restore, catch up, switch routes over, and reverse the rest."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import chain

from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError, KafkaError, RequestError, Side
from clusterlink_engine.base.printable import command_line, counted, printable
from clusterlink_engine.checks.finding import MAX_TEXT, Finding, Severity
from clusterlink_engine.checks.selection import refuses
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.diverged_ranges import all_before_ranges
from clusterlink_engine.model import failovers, switchovers
from clusterlink_engine.model.links import EARLIEST, Direction, LinkMode
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.routes import Route, SwitchoverResult
from clusterlink_engine.model.states import MirrorTopicState, WriteGuardMethod
from clusterlink_engine.operations import restore_preview, restores
from clusterlink_engine.operations.launch import SwitchoverOptions
from clusterlink_engine.operations.plan import (
    NOT_CONFIRMED,
    OperationPlan,
    OperationStage,
    OperationState,
    Saved,
    listed,
)
from clusterlink_engine.operations.previews import WAIT_SECONDS
from clusterlink_engine.operations.scope import LinkScope, names_of, route_text, waiting_text, without_route
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import CancelSwitchover, ChangeMode, ResumeLink, Step, SwitchOver, change_mode
from clusterlink_proto.operations.table import Verb

# Producers without a gateway count as stopped after this time without a write.
_QUIET_MS = 5000
# The same if no user says that they are stopped.
_UNATTENDED_QUIET_MS = 60_000

# Obstacles that end by themselves on a cluster that has just returned.
_PASSING_REASONS = ("CONSUMER_GROUP_IN_USE_ERROR", "MIRROR_TOPIC_NOT_READY")
_PASSING_FINDINGS = (
    "GROUP_BEFORE_RANGE",
    "TOPIC_NOT_ACTIVE",
    "TOPIC_LAGS",
    "TARGET_UNAVAILABLE",
    "GROUP_ON_TARGET",
    "TRANSACTION_ON_TARGET",
)

_UNGUARDED = (
    "The local cluster is not known to have a write guard. A record that is written there afterwards is acknowledged, "
    "never reaches the remote cluster, and makes its mirror topic FAILED."
)


class Failback:
    """Planner of the failback of a link. See `Planner`."""

    def __init__(self, services: LeaderServices, operation: Operation, *, has_started: bool = False) -> None:  # noqa: ARG002
        self._services, self._operation = services, operation
        self._restored: set[str] = set()

    async def preview(self) -> OperationPlan:
        """Return all that is left to do, and what it discards. The remote cluster must respond."""
        return await _LinkNow(self._services, self._operation, is_preview=True).preview()

    async def next(self, saved: Saved, *, is_attended: bool) -> OperationPlan:
        """Return the plan of the first stage that is not complete."""
        look = _LinkNow(self._services, self._operation)
        look.require_confirmed()
        look.require_restored(self._restored)
        plan = await look.next(saved, is_attended=is_attended)
        if plan.stage is not OperationStage.PREPARING:
            self._operation = self._operation.model_copy(update={"resumes": False})
        return plan

    async def next_for_client(self) -> OperationPlan:
        """Return the plan for a client that takes the steps itself, and knows only when its user has confirmed."""
        return await _LinkNow(self._services, self._operation, is_open=True).next({}, is_attended=True)

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Raise the error of a mirror topic, unless it passes. That of a cluster is retried."""
        self._restored.update(outcome.name for outcome in outcomes if outcome.truncations is not None)
        for error in (outcome.error for outcome in outcomes if outcome.error):
            if not (error.is_pending or error.reason in ("NOT_TOGETHER", *_PASSING_REASONS)):
                raise error.again()

    def undo(self) -> Sequence[Step] | None:
        """Return the cancellation of a move that still waits. None while one is past its point of no return."""
        state = self._services.state
        if self._operation.link not in state.links:
            return []
        scope = LinkScope.of(state, self._operation.link)
        moving = [
            route
            for route in scope.routes
            if route.is_switching and route.switchover and route.switchover.to is Side.REMOTE
        ]
        if any(switchovers.has_passed(route, state.mirrors) for route in moving):
            return None
        names = scope.reversing_back()
        cancel = [self._operation.step(Verb.CANCEL, names)] if names else []
        return [*(CancelSwitchover(route.name) for route in moving), *cancel]


class _LinkNow:
    """One look at a link. `is_open` means that the confirmation has nothing but its time and the accepted risks."""

    def __init__(
        self, services: LeaderServices, operation: Operation, *, is_preview: bool = False, is_open: bool = False
    ) -> None:
        self._services, self._operation, self._is_preview, self._is_open = services, operation, is_preview, is_open
        self._link, self._mirrors, self._routes, _ = LinkScope.of(services.state, operation.link)
        self._began_at = now_ms() if is_preview else operation.confirmation.at
        self._inbound = inbound = [
            mirror
            for mirror in self._mirrors
            if mirror.direction is Direction.REMOTE_TO_LOCAL and mirror.phase not in (Phase.DETACHING, Phase.DELETING)
        ]
        failed_over = [mirror for mirror in inbound if mirror.stop is Verb.FAILOVER and not mirror.renamed]
        self._away = [mirror for mirror in self._mirrors if mirror.has_left_remote]
        self._moving = [
            route
            for route in self._routes
            if route.active is Side.LOCAL and any(map(route.covers, chain(failed_over, self._away)))
        ]
        # A promote was meant to last, but a route cannot move without all its topics.
        promoted = [mirror for mirror in inbound if mirror.stop is Verb.PROMOTE and mirror.phase is Phase.STOPPED]
        self._stopped = failed_over + [mirror for mirror in promoted if not without_route([mirror], self._moving)]
        self._risks: list[Finding] = []
        self._require_possible()

    def _require_possible(self) -> None:
        """Raise FailedPreconditionError rather than undo a move to the local cluster that the preview cannot have shown."""
        if self._link.topic_prefix:
            raise FailedPreconditionError(
                f'The link "{self._link.name}" has a topic prefix, so it cannot fail back. Create a link in the other '
                "direction, with an engine at the remote cluster.",
                field="link",
                reason="LINK_NOT_BIDIRECTIONAL",
            )
        leaving = [
            f'the route "{route.name}"'
            for route in self._routes
            if route.is_switching and route.switchover and route.switchover.to is Side.LOCAL
        ] + [
            f'the mirror topic "{mirror.name}"'
            for mirror in self._inbound
            if mirror.is_being_reversed or (mirror.stop is Verb.FAILOVER and mirror.phase is not Phase.STOPPED)
        ]
        later = [
            mirror.name
            for mirror in self._stopped
            if (source := mirror.stopping.source_at_failover) and source.failed_over_at > self._began_at
        ]
        if leaving:
            raise self._refusal(f"{leaving[0]} is moving to the local cluster. Repeat it when that is complete")
        if later and not self._is_preview:
            why = f"a failover of {listed(later)} came after it was confirmed. Repeat it to see what it does now"
            raise self._refusal(why)

    def require_confirmed(self) -> None:
        """Raise FailedPreconditionError if it would do more than the user has confirmed."""
        confirmed, back = self._operation.confirmation, Direction.LOCAL_TO_REMOTE
        # The link mirrors topics that applications create meanwhile, and they return with the others.
        mirrors = chain(self._stopped, (mirror for mirror in self._away if not mirror.automatic))
        new = [
            f'the mirror topic "{mirror.name}"'
            for mirror in mirrors
            if checksum(mirror.name, back) not in confirmed.topics
        ]
        for route in self._moving:
            last = route.switchover
            has_moved = last is not None and last.to is Side.LOCAL and last.started_at > self._began_at
            if has_moved or route.name not in confirmed.routes:
                new.append(f'the route "{route.name}"')
        if self._changes_mode and not confirmed.changes_mode:
            new.append("the change of the mode")
        if new:
            raise self._refusal(f"its preview did not have {new[0]}. Repeat it to see what it does now", NOT_CONFIRMED)

    def require_restored(self, names: Collection[str]) -> None:
        """Raise FailedPreconditionError if the restore of one of these mirror topics was taken back. A retry would fail too."""
        if again := [mirror.name for mirror in self._stopped if mirror.name in names]:
            events = command_line("events", link=self._link.name)
            raise self._refusal(
                f"the restore of {listed(again)} was taken back. `{events}` shows why", "RESTORE_REFUSED"
            )

    def _refusal(self, why: str, reason: str = "MIRROR_TOPIC_NOT_READY") -> FailedPreconditionError:
        text = f'The failback of the link "{self._link.name}" cannot go on, because {why}.'
        return FailedPreconditionError(text, field="link", reason=reason)

    @property
    def _changes_mode(self) -> bool:
        return bool(self._stopped or self._away) and self._link.mode is not LinkMode.BIDIRECTIONAL

    async def preview(self) -> OperationPlan:
        """Return the plan of the current stage without its steps, and with sentences about all that is left."""
        services, stopped = self._services, self._stopped
        compared = await self._compare()
        plan = await self.next({}, is_attended=True)
        if plan.state is OperationState.WAITING:
            plan.warnings.append(plan.text)
        if plan.state is OperationState.DONE:
            return replace(plan, confirmation=Confirmation(at=self._began_at))
        notes, digest = plan.notes, plan.digest
        if self._link.paused:
            notes.append("The link is resumed.")
        if self._changes_mode:
            notes.append("The link becomes BIDIRECTIONAL.")
        if paused := [mirror.name for mirror in self._away if mirror.paused]:
            notes.append(f"Mirroring is resumed for {listed(paused)}.")
        await restore_preview.describe(services, self._operation, compared, plan)
        digest.topic_count = plan.total
        if (estimate := plan.estimate) is not None and (
            not estimate.cost or estimate.needs_attention or estimate.caveats
        ):
            (plan.warnings if estimate.needs_attention else notes).append(estimate.text)
        notes += [
            f'The route "{route.name}" moves its running clients to the remote cluster.' for route in self._moving
        ]
        if direct := without_route([*stopped, *self._away], self._moving):
            lacking = await services.previews.readiness.before_failback(self._link, direct, WAIT_SECONDS)
            plan.warnings += map(_text, lacking)
            digest.has_direct_clients = True
            digest.is_guarded = services.descriptions.guard.method is WriteGuardMethod.ACL
            guarded = (
                ", and the local one refuses their writes, unless they are super users" if digest.is_guarded else ""
            )
            text = (
                f"The applications of {listed(names_of(direct))} have no gateway. As soon as they are stopped, the remote "
                f"cluster becomes the source{guarded}."
            )
            notes.append(digest.covers(text))
            if not digest.is_guarded:
                plan.warnings.append(digest.covers(_UNGUARDED))
        confirmation = Confirmation(
            at=self._began_at,
            topics=frozenset(checksum(mirror.name, Direction.LOCAL_TO_REMOTE) for mirror in chain(stopped, self._away)),
            routes=tuple(route.name for route in self._moving),
            risk_codes=tuple(sorted({found.code for found in self._risks})),
            changes_mode=self._changes_mode,
        )
        plan.confirmation = restores.confirming(confirmation, self._operation, compared)
        plan.notes = [*notes, *(f"Risk: {_text(found)}" for found in self._risks)]
        plan.discards = {outcome.name: outcome.truncations or () for outcome in compared}
        return replace(plan, state=OperationState.RUNNING, reason="", steps=())

    async def _compare(self) -> list[Outcome]:
        found: list[Outcome] = []
        for mirror in self._stopped:
            failovers.check_not_active(mirror, self._routes)
        for start in range(0, len(self._stopped), restores.AT_ONCE):
            try:
                found += await all_of(
                    self._services.changes.restores.preview(mirror, self._operation.step(Verb.RESTORE, [mirror.name]))
                    for mirror in self._stopped[start : start + restores.AT_ONCE]
                )
            except KafkaError as error:
                raise FailedPreconditionError(
                    f'The failback of the link "{self._link.name}" needs both clusters, so nothing was changed. Try again '
                    f"when they respond. {error}",
                    field="link",
                    reason="CLUSTER_UNAVAILABLE",
                ) from error
        # A refusal after the first step would leave half a failback.
        differences = self._operation.differences
        for name, logs in ((outcome.name, outcome.pair.found) for outcome in found if outcome.pair):
            if (why := logs.why_not(differences)) and not logs.is_copied_again(differences):
                raise self._refusal(f'"{name}" cannot continue: {why}. Choose other differences', "TOPIC_DIFFERS")
        return found

    async def next(self, saved: Saved, *, is_attended: bool) -> OperationPlan:
        """Return the plan of the first stage that is not complete."""
        plan = (
            await self._prepare()
            or await self._settle()
            or await self._restore(saved)
            or await self._catch_up()
            or await self._switch_over(is_attended=is_attended)
            or await self._reverse(is_attended=is_attended)
            or self._finish()
        )
        plan.total = len(self._stopped) + len(self._away)
        return plan

    async def _prepare(self) -> OperationPlan | None:
        name, paused = self._link.name, [mirror.name for mirror in self._away if mirror.paused]
        steps: list[Step] = [ResumeLink(name)] if self._link.paused and (self._stopped or self._away) else []
        if self._changes_mode:
            await change_mode(self._services, name, validate_only=True)
            steps.append(ChangeMode(name))
        if paused:
            steps.append(self._operation.step(Verb.RESUME, paused))
        if steps and not self._operation.resumes:
            text = f"Paused after the failback began: {listed(paused) if paused else 'the link'}. It goes on after a resume."
            return OperationPlan.waiting(OperationStage.PREPARING, "PAUSED", text)
        return OperationPlan(stage=OperationStage.PREPARING, text="preparing the link", steps=steps) if steps else None

    async def _settle(self) -> OperationPlan | None:
        """Wait for what is in progress, also if another command has started it."""
        if switching := [route for route in self._routes if route.is_switching]:
            return OperationPlan(stage=OperationStage.SWITCHING_OVER, text=route_text(switching[0]))
        if reversing := [
            mirror for mirror in self._mirrors if mirror.is_being_reversed or mirror.phase is Phase.REVERSING
        ]:
            return OperationPlan(
                stage=OperationStage.REVERSING, text=await waiting_text(self._services, reversing, "reversing")
            )
        if self._stopped and any(map(failovers.has_open_old_cluster, self._moving)):
            text = "blocking the former sources, and ending their group members and transactions"
            return OperationPlan(stage=OperationStage.SETTLING, text=text)
        return None

    async def _restore(self, saved: Saved) -> OperationPlan | None:
        if not self._stopped:
            return None
        services, operation = self._services, self._operation
        plan, refused = await restores.plan_restores(
            services, operation, self._stopped, saved, is_confirmed=not (self._is_preview or self._is_open)
        )
        errors = [outcome.error for outcome in refused if outcome.error]
        if lasting := [error for error in errors if not _passes(error)]:
            raise lasting[0]
        plan.done, is_first = len(self._away), not any(mirror.origin.is_restored for mirror in self._away)
        if self._is_preview:
            plan.warnings += dict.fromkeys(map(str, errors))
        elif is_first and (plan.steps or plan.discards):
            await restores.require_unused(
                services, operation, None if self._is_open else operation.confirmation, self._stopped
            )
        if plan.steps:
            done = f"; {plan.done:,} of {plan.done + len(self._stopped):,} are restored" if plan.done else ""
            plan.text = f"restoring {counted(len(self._stopped), 'mirror topic')}{done}"
        elif errors and not plan.discards:
            plan.text = f"waiting: {errors[0]}"
        elif not plan.discards:
            copying = [mirror for mirror in self._away if mirror.is_restoring]
            plan.text = await waiting_text(services, copying, f"{len(self._stopped):,} wait for their turn; copying")
        return plan

    async def _catch_up(self) -> OperationPlan | None:
        topics = (await self._services.descriptions.of(names_of(self._away))).values()
        if failed := [topic for topic in topics if topic.state is MirrorTopicState.FAILED]:
            names, command = [topic.name for topic in failed], command_line("mirror describe", [failed[0].name])
            text = f"Failed: {listed(names)}. {failed[0].error_message} `{command}` shows what helps."
            return OperationPlan.waiting(OperationStage.COPYING, "MIRROR_TOPIC_FAILED", text)
        if behind := [mirror for mirror in self._away if mirror.is_restoring or mirror.phase is not Phase.ACTIVE]:
            what = f"copying {counted(sum(topic.lag.records for topic in topics), 'record')} to the remote cluster for"
            text = await waiting_text(self._services, behind, what)
            return OperationPlan(stage=OperationStage.COPYING, text=text, done=len(self._away) - len(behind))
        return None

    async def _switch_over(self, *, is_attended: bool) -> OperationPlan | None:
        if not self._moving:
            return None
        route, stage = self._moving[0], OperationStage.SWITCHING_OVER
        last = route.switchover
        if last and last.result is SwitchoverResult.ROLLED_BACK and last.started_at >= self._began_at:
            text = f'The switchover of the route "{route.name}" was aborted: {last.message}'
            return OperationPlan.waiting(stage, "SWITCHOVER_ABORTED", text)
        return await self._checked_switchover(route) if is_attended else OperationPlan.unattended(stage)

    async def _checked_switchover(self, route: Route) -> OperationPlan:
        operation, stage = self._operation, OperationStage.SWITCHING_OVER
        wanted = SwitchoverOptions(Side.REMOTE, 0, operation.accepts_risks, (), operation.confirmation.risk_codes)
        findings = (await self._services.launch.run(route.name, wanted, validate_only=True)).findings
        refusals, self._risks = [*filter(refuses, findings)], [found for found in findings if not refuses(found)]
        unseen = [] if self._is_preview else [found for found in self._risks if found.code not in wanted.accepted_codes]
        if lasting := [_text(found) for found in refusals if found.code not in _PASSING_FINDINGS]:
            return OperationPlan.waiting(
                stage, "SWITCHOVER_REFUSED", _with_list(f'The route "{route.name}" cannot move:', lasting)
            )
        if refusals:
            return OperationPlan(stage=stage, text=f"waiting: {_text(refusals[0])}")
        if unseen and not operation.accepts_risks:
            headline = f'The switchover of the route "{route.name}" has risks that you have to accept:'
            return OperationPlan.waiting(stage, "RISKS_NOT_ACCEPTED", _with_list(headline, [*map(_text, unseen)]))
        text, steps = f"switching the route {route.name} over", [SwitchOver(route.name, wanted)]
        return OperationPlan(stage=stage, text=text, steps=steps, warnings=[*map(_text, unseen)])

    async def _reverse(self, *, is_attended: bool) -> OperationPlan | None:
        services, operation, stage = self._services, self._operation, OperationStage.REVERSING
        if not (self._away and is_attended):
            return OperationPlan.unattended(stage) if self._away else None
        wanted = operation.step(
            Verb.REVERSE_AND_START, names_of(self._away), direction=Direction.REMOTE_TO_LOCAL, is_together=True
        )
        outcomes = await services.changes.run(wanted, validate_only=True)
        preview = await services.previews.of_change(wanted, outcomes)
        topics, now = (await services.descriptions.of(wanted.names)).values(), now_ms()
        since = max(self._began_at, now - _UNATTENDED_QUIET_MS) if operation.is_unattended else self._began_at
        running = [f'the consumers of the group "{group.name}"' for group in preview.groups]
        running += [f'the producers of the topic "{topic.name}"' for topic in topics if topic.last_write_at > since]
        if refusals := [
            str(outcome.error) for outcome in outcomes if outcome.error and outcome.error.reason != "NOT_TOGETHER"
        ]:
            return OperationPlan.waiting(
                stage, "REVERSE_REFUSED", _with_list("The mirror topics cannot be reversed:", refusals)
            )
        if behind := await all_before_ranges(services.previews.context, self._away):
            headline = (
                "Consumers would read other records on the remote cluster. Let these groups work, or delete them:"
            )
            return OperationPlan.waiting(stage, "GROUP_BEFORE_RANGE", _with_list(headline, behind))
        # A topic that has continued in place can start later than its source. With a chosen start, the user has asked for it.
        late = [
            found for _, found in preview.readiness if (found.code, found.severity) == ("GROUP_OFFSETS", Severity.ERROR)
        ]
        if late and operation.start in ("", EARLIEST):
            return OperationPlan.waiting(stage, "GROUP_BEFORE_RANGE", _text(late[0]))
        if running:
            headline = "The remote cluster has its mirrors again. Stop these clients of the local cluster:"
            return OperationPlan.waiting(stage, "CLIENTS_RUNNING", _with_list(headline, running))
        if now - max((topic.quiet_since or now for topic in topics), default=now) < _QUIET_MS:
            return OperationPlan(stage=stage, text="checking that no producer writes")
        warnings = [_text(found) for _, found in preview.readiness if found.severity is not Severity.OK]
        text = f"reversing {counted(len(topics), 'mirror topic')}"
        return OperationPlan(stage=stage, text=text, steps=[wanted], warnings=warnings)

    def _finish(self) -> OperationPlan:
        link, mirrors, plan = self._link, self._mirrors, OperationPlan(OperationState.DONE, has_started=True)
        lines = [f'The link "{link.name}" has nothing to fail back.']
        if not self._is_preview:
            lines = [f'The link "{link.name}" has failed back: it copies from the remote cluster to the local one.']
            plan.digest.topic_count = len(self._operation.confirmation.topics)
            plan.digest.remarks += [
                f'The route "{route.name}" leads to the {route.active} cluster.' for route in self._routes
            ]
            lines += plan.digest.remarks
            for last in (route.switchover for route in self._routes):
                plan.warnings += last.warnings if last and last.started_at >= self._began_at else ()
            if without_route(mirrors, self._routes):
                plan.digest.has_direct_clients = True
                lines.append(f"Start applications without a gateway at {','.join(link.remote.bootstrap_servers)}.")
            if link.is_managed_by_terraform or any(mirror.is_managed_by_terraform for mirror in mirrors):
                lines.append(
                    'In Terraform, keep mode = "BIDIRECTIONAL", and undo what you have changed in `status`, `active` and '
                    '`paused`. With failover_managed_by = "OPERATORS", there is nothing to do.'
                )
        if left := [
            mirror.name
            for mirror in mirrors
            if mirror.phase is Phase.STOPPED or mirror.direction is Direction.LOCAL_TO_REMOTE
        ]:
            lines.append(
                f"Left as they are: {listed(left)}. They were promoted or renamed, or began on the local cluster."
            )
            plan.digest.remarks.append(lines[-1])
        plan.text = "\n".join(lines)
        return plan


def _passes(error: ClusterlinkError) -> bool:
    return not isinstance(error, RequestError) or error.reason in _PASSING_REASONS


def _text(finding: Finding) -> str:
    return printable(finding.text, MAX_TEXT)


def _with_list(headline: str, entries: Sequence[str], most: int = 20) -> str:
    more = [f"and {len(entries) - most:,} more"] if len(entries) > most else []
    return "\n  ".join([headline, *entries[:most], *more])
