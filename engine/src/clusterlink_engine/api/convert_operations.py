"""Conversions between the messages about operations and the engine's model."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from google.protobuf.field_mask_pb2 import FieldMask

from clusterlink_engine.api import convert_mirrors
from clusterlink_engine.api.copies import copy_estimate
from clusterlink_engine.api.previews import preview_response
from clusterlink_engine.api.requests import request_for
from clusterlink_engine.base.printable import counted
from clusterlink_engine.model.continuation import Truncation
from clusterlink_engine.model.operations import Confirmation, Operation
from clusterlink_engine.operations import steps
from clusterlink_engine.operations.facts import Preview
from clusterlink_engine.operations.findings import Fate, Found
from clusterlink_engine.operations.plan import NOT_FAILED_OVER, OperationPlan, OperationState, TopicResult
from clusterlink_engine.operations.runs import OperationRun
from clusterlink_engine.operations.words import long
from clusterlink_proto import v1

Describe = Callable[[str], v1.MirrorTopic | None]
"""Return the mirror topic with a name, if there is one."""


def summary(run: OperationRun) -> v1.Operation:
    """Describe an operation, without the details of its mirror topics."""
    message = _operation(run.operation, replace(run.plan, warnings=list(run.warnings)))
    message.can_cancel, message.caller = run.can_cancel, run.operation.caller
    message.started_at.FromMilliseconds(run.operation.started_at)
    return message


def preview(wanted: Operation, plan: OperationPlan) -> v1.Operation:
    """Describe a preview, without the details of its mirror topics."""
    message = _operation(wanted, plan)
    confirmed = plan.confirmation or Confirmation()
    fate = plan.last_copies.fate if plan.last_copies else None
    message.preview.extend(long.texts(plan.notes))
    message.last_copies_text = long.text(plan.last_copies) if plan.last_copies else ""
    message.sets_aside = fate is Fate.SET_ASIDE
    message.loses_records = fate in (Fate.DISCARDED, Fate.CANNOT_BE_SET_ASIDE)
    if estimate := copy_estimate(plan.estimate):
        message.copy_estimate.CopyFrom(estimate)
    message.changes.CopyFrom(preview_response(plan.topics or Preview()))
    losses = [number for topic, offsets in confirmed.losses.items() for number in (topic, len(offsets), *offsets)]
    message.confirmation.CopyFrom(
        v1.Confirmation(
            mirror_topics=sorted(confirmed.topics),
            routes=confirmed.routes,
            losses=losses,
            deleted_topics=sorted(confirmed.deleted),
            risk_codes=confirmed.risk_codes,
            changes_mode=confirmed.changes_mode,
            cannot_set_aside=fate is Fate.CANNOT_BE_SET_ASIDE,
        )
    )
    message.confirmation.time.FromMilliseconds(confirmed.at)
    return message


def _operation(wanted: Operation, plan: OperationPlan) -> v1.Operation:
    topics = f"the mirror topic {wanted.names[0]}" if len(wanted.names) == 1 else counted(plan.total, "mirror topic")
    subjects = ([topics] if not wanted.row.is_for_link else []) + ([f"the link {wanted.link}"] if wanted.link else [])
    return v1.Operation(
        id=wanted.name,
        kind=wanted.kind,
        link=wanted.link,
        title=" of ".join([wanted.row.noun, *subjects]),
        state=v1.OperationState.Value(f"OPERATION_STATE_{plan.state}"),
        reason=plan.reason,
        stage=plan.stage or "",
        text=long.text(plan.status),
        warnings=long.texts(plan.warnings),
        mirror_topic_count=plan.total,
        done_count=plan.done,
        seconds_left=plan.seconds_left,
        has_started=plan.has_started,
    )


def result(name: str, found: TopicResult, describe: Describe) -> v1.MirrorTopicResult:
    """Describe what has become of a mirror topic."""
    message = v1.MirrorTopicResult(
        name=name,
        mirror_topic=describe(name),
        reason=found.reason,
        message=found.message,
        truncations=convert_mirrors.partition_truncations(found.truncations),
        trimmed_offsets=found.trimmed,
        is_pending=found.is_pending or found.is_unfinished,
    )
    if found.note and message.HasField("mirror_topic"):
        message.mirror_topic.note = found.note
    return message


def discards(name: str, cuts: Sequence[Truncation], describe: Describe) -> v1.TopicTruncation:
    """Describe the records that the restore of a mirror topic discards."""
    return convert_mirrors.truncations(describe(name) or v1.MirrorTopic(name=name), cuts)


def recovery_plan(plan: OperationPlan, warnings: Iterable[Found], now: int) -> v1.RecoveryPlan:
    """Describe the plan of the failover or failback of a link, without its discards."""
    message = v1.RecoveryPlan(
        is_done=plan.state is OperationState.DONE,
        needs_user=plan.state is OperationState.WAITING or plan.reason == NOT_FAILED_OVER,
        text=long.text(plan.status),
        preview=long.link_preview(plan),
        warnings=long.texts([*warnings, *plan.warnings]),
        risk_codes=plan.confirmation.risk_codes if plan.confirmation else (),
        copy_estimate=copy_estimate(plan.estimate),
    )
    message.time.FromMilliseconds(plan.confirmation.at if plan.confirmation else now)
    return message


def request_of(step: steps.Step) -> Any:
    """Return the request that does the same as a step."""
    match step:
        case Operation():
            return request_for(step)
        case steps.ResumeLink(link):
            return v1.ResumeLinkRequest(name=link)
        case steps.ChangeMode(link):
            return v1.UpdateLinkRequest(
                link=v1.Link(name=link, mode=v1.LINK_MODE_BIDIRECTIONAL), update_mask=FieldMask(paths=["mode"])
            )
        case steps.TakeAlong(link, topic):
            mirror = v1.MirrorTopic(link=link, source_topic=topic, direction=v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE)
            return v1.CreateMirrorTopicRequest(mirror_topic=mirror)
        case steps.SwitchOver(route, options):
            accepts, codes = options.accepts_risks, options.accepted_codes
            return v1.SwitchoverRequest(name=route, to=v1.ROUTE_SIDE_REMOTE, accept_risks=accepts, accepted_codes=codes)
        case steps.CancelSwitchover(route):
            return v1.CancelSwitchoverRequest(name=route)
        case steps.FailRouteOver(route, dead, skip_offsets):
            return v1.FailoverRouteRequest(name=route, dead_gateways=dead, skip_offsets=skip_offsets)
