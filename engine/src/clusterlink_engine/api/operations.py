"""Methods of OperationService."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from clusterlink_engine.api import audit, convert_mirrors, digests, record_sets
from clusterlink_engine.api import convert_operations as convert
from clusterlink_engine.api.calls import Method
from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.api.mirror_messages import in_turns, mirror_message
from clusterlink_engine.api.requests import planned_operation_of
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import Cause
from clusterlink_engine.operations import steps
from clusterlink_engine.operations.findings import Found
from clusterlink_engine.operations.launch import Launched
from clusterlink_engine.operations.plan import OperationPlan, OperationState
from clusterlink_engine.operations.runs import OperationRun
from clusterlink_engine.operations.taking import Taken
from clusterlink_engine.operations.words import long
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb


def operation_methods(leader: Leader) -> dict[str, Method]:
    """Return the methods of OperationService by name, and let the history have the steps of operations."""
    operations = leader.operations
    operations.report = partial(_report, leader)

    async def start(request: v1.StartOperationRequest) -> v1.Operation:
        wanted = planned_operation_of(request)
        if request.validate_only:
            plan = await operations.preview(wanted)
            message = convert.preview(wanted, plan)
            return await _with_details(leader, message, wanted, plan)
        wanted = wanted.model_copy(update={"caller": audit.current_caller(), "client": audit.current_client()})
        return await _described(leader, await operations.begin(wanted, only_reports=request.resume))

    async def watch(request: v1.WatchOperationRequest) -> v1.Operation:
        run = await operations.watch(request.id)
        return await _described(leader, run, has_results=run.phase is not OperationState.RUNNING)

    async def get(request: v1.GetOperationRequest) -> v1.Operation:
        return await _described(leader, operations.get(request.id))

    async def cancel(request: v1.CancelOperationRequest) -> v1.Operation:
        return await _described(leader, await operations.cancel(request.id))

    return {"StartOperation": start, "WatchOperation": watch, "GetOperation": get, "CancelOperation": cancel}


async def _described(leader: Leader, run: OperationRun, *, has_results: bool = True) -> v1.Operation:
    message = convert.summary(run)
    plan = replace(run.plan, results=run.plan.results if has_results else {})
    set_aside = leader.operations.set_aside_by(run.operation) if has_results else None
    if set_aside is not None:
        deleted = [each for each in set_aside.sets if each.cause is not Cause.DIVERGED]
        message.record_sets.extend(record_sets.messages(leader, deleted))
        message.record_sets_text = long.text(set_aside)
    return await _with_details(leader, message, run.operation, plan, list(run.warnings))


async def _with_details(
    leader: Leader,
    message: v1.Operation,
    wanted: Operation,
    plan: OperationPlan,
    warnings: Sequence[Found] = (),
) -> v1.Operation:
    describe = partial(_named, leader)
    if plan.results:
        message.changes.results.extend(
            await in_turns(leader.turns, plan.results.items(), lambda entry: convert.result(*entry, describe))
        )
    if lost := [
        result.mirror_topic.missing_at_failover for result in message.changes.results if _is_lost(wanted, result)
    ]:
        message.changes.lag_text = message.changes.lag_text or missing_records_of(lost)
    if wanted.row.is_for_link:
        message.plan.CopyFrom(await _recovery_plan(leader, plan, warnings))
    if digest := digests.of_operation(leader, wanted, plan, warnings):
        message.digest.CopyFrom(digest)
    return message


def _is_lost(wanted: Operation, result: v1.MirrorTopicResult) -> bool:
    return wanted.kind is Verb.FAILOVER and result.mirror_topic.HasField("missing_at_failover")


async def _recovery_plan(leader: Leader, plan: OperationPlan, warnings: Collection[Found] = ()) -> v1.RecoveryPlan:
    message, describe = convert.recovery_plan(plan, warnings, now_ms()), partial(_named, leader)
    if plan.discards:
        message.discards.extend(
            await in_turns(leader.turns, plan.discards.items(), lambda entry: convert.discards(*entry, describe))
        )
    return message


def _named(leader: Leader, name: str) -> v1.MirrorTopic | None:
    mirror = leader.state.mirrors.get(name)
    return None if mirror is None else mirror_message(leader, mirror)


def _report(leader: Leader, operation: Operation, step: steps.Step, taken: Taken | ClusterlinkError) -> None:
    """Report a step as if the user of the operation had sent its request."""
    response: Any = taken
    if isinstance(taken, Launched):
        findings = [v1.SwitchoverFinding(code=found.code) for found in taken.findings]
        if isinstance(step, steps.SwitchOver):
            response = v1.SwitchoverResponse(is_started=taken.is_started, findings=findings)
        elif isinstance(step, steps.FailRouteOver):
            response = v1.FailoverRouteResponse(is_started=taken.is_started)
    elif isinstance(taken, list) and taken:
        # An event has the state only if it is about one mirror topic.
        describe = partial(mirror_message, leader) if len(taken) == 1 else lambda _: v1.MirrorTopic()
        response = v1.ChangeMirrorTopicsResponse(
            results=[convert_mirrors.result(outcome, describe) for outcome in taken]
        )
    audit.report_step(leader, operation, convert.request_of(step), response)
