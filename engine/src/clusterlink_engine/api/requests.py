"""Build the engine's one request from any call that asks for an operation, and the other way round."""

from collections.abc import Iterator, Mapping, Sequence
from functools import reduce
from itertools import islice
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from clusterlink_engine.api.convert_mirrors import given_truncations
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.lifecycle.commands.outcomes import ends_of
from clusterlink_engine.model.continuation import Differences
from clusterlink_engine.model.failovers import check_skip_offsets
from clusterlink_engine.model.operations import Accepted, Confirmation, Operation
from clusterlink_proto import v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.options import DIFFERENCES, MAX_QUIET_MS, OPTIONS, TOPIC_DISPOSAL, Option
from clusterlink_proto.operations.table import OPERATIONS, OperationSpec, Planning, Verb


def operation_of(request: Any) -> Operation:
    """Convert a request for one mirror topic, for many, or for a link. The result has no id yet.

    Raises:
        InvalidArgumentError: It names no operation, or an option is invalid or belongs to another one.
    """
    verb, subject = messages.verb_of(request), messages.subject_of(request)
    if verb is None:
        raise InvalidArgumentError(
            f"`action` is required; use one of {', '.join(messages.ACTIONS.values())}.", field="action"
        )
    row, given = OPERATIONS[verb], messages.options_in(request)
    _check(row, messages.options_in(subject))
    fields: dict[str, Any] = {"options": {}}
    for name, value in given.items():
        group, _, attribute = OPTIONS[name].attribute.rpartition(".")
        if group:
            fields[group][attribute] = value
        elif attribute:
            fields[attribute] = value
    chosen = messages.differences_in(given)
    fields["differences"] = Differences[(chosen[0] if chosen else row.differences or "recopy").upper()]
    may_delete = not row.needs_preview or chosen == ["recopy"] or getattr(request, "validate_only", False)
    fields |= {"accepted": Accepted(may_delete=may_delete), **_consent(request)}
    names = [subject.name] if hasattr(subject, "name") else getattr(subject, "names", ())
    return Operation(
        kind=verb, link=subject.link, names=tuple(names), is_for_all=getattr(subject, "all", False), **fields
    )


def _check(row: OperationSpec, given: Mapping[str, Any]) -> None:
    for name, value in given.items():
        option = OPTIONS[name]
        if not _has(row, option):
            field = "options" if option.attribute.startswith("options.") else option.field
            verbs = ", ".join(each.verb for each in OPERATIONS.values() if _has(each, option))
            raise InvalidArgumentError(f"`{option.field}` is only allowed for {verbs}.", field=field)
        if option.choices and value not in option.values:
            text = f'`{option.field}` is "{value}"; use one of {", ".join(option.values)}.'
            raise InvalidArgumentError(text, field=option.field)
    if row.verb is Verb.DELETE and TOPIC_DISPOSAL.name not in given:
        text = f"`topic_disposal` is required; use one of {', '.join(TOPIC_DISPOSAL.values)}."
        raise InvalidArgumentError(text, field="topic_disposal")
    if len(messages.differences_in(given)) > 1:
        names = [name for name in given if name == DIFFERENCES.name or OPTIONS[name].short_for]
        raise InvalidArgumentError(f"`{'` and `'.join(names)}` exclude each other; choose one.", field=names[-1])
    check_skip_offsets(given.get("skip_offsets", 0))
    if not 0 <= (quiet_ms := given.get("quiet_for", 0)) <= MAX_QUIET_MS:
        text = f"The source cannot be required to be quiet for {quiet_ms:,} ms; use a time from 0 to one day."
        raise InvalidArgumentError(text, field="options.quiet_for_ms")


def _has(row: OperationSpec, option: Option) -> bool:
    return any(each.name == option.name for each in row.options)


def _consent(request: Any) -> dict[str, Any]:
    """Return the fields for what a request says about the caller's own preview."""
    match request:
        case v1.StartOperationRequest():
            return _of_start(request)
        case v1.PlanFailbackRequest():
            confirmed = Confirmation(at=_milliseconds(request.confirmed_at), risk_codes=tuple(request.accepted_codes))
            return {"confirmation": confirmed, "resumes": True}
        case v1.TruncateAndRestoreMirrorTopicRequest():
            accepted = Accepted(
                ends_of(given_truncations(request.accepted)), saved=tuple(given_truncations(request.saved))
            )
            return {"accepted": accepted, "discards_shown": bool(request.accepted or request.saved)}
        case v1.RebuildMirrorTopicRequest():
            ends = dict(request.accepted_log_ends)
            return {"accepted": Accepted(ends), "discards_shown": bool(ends) and not request.must_set_aside}
    return {}


def _of_start(request: v1.StartOperationRequest) -> dict[str, Any]:
    given = v1.Confirmation() if request.validate_only else request.confirmation
    if not (request.validate_only or given.HasField("time")):
        text = "`confirmation` is required; ask for a preview with `validate_only`, and send its confirmation."
        raise InvalidArgumentError(text, field="confirmation")
    confirmation = Confirmation(
        at=_milliseconds(given.time),
        topics=frozenset(given.mirror_topics),
        routes=tuple(given.routes),
        losses=dict(_losses(given.losses)),
        deleted=frozenset(given.deleted_topics),
        risk_codes=tuple(given.risk_codes),
        changes_mode=given.changes_mode,
    )
    return {
        "confirmation": confirmation,
        "resumes": request.HasField("failback"),
        "saves_records": request.save_records and not request.validate_only,
        "discards_shown": given.cannot_set_aside,
        "is_unseen": request.use_latest_preview,
    }


def planned_operation_of(request: v1.StartOperationRequest) -> Operation:
    """Convert a request whose operation needs a planner. It raises the errors of `operation_of`."""
    verb = messages.verb_of(request)
    if verb is None or OPERATIONS[verb].planning is Planning.NONE or request.change.validate_only:
        verbs = ", ".join(each for each in messages.ACTIONS.values() if OPERATIONS[each].planning is not Planning.NONE)
        text = f"Set `failover`, `failback`, or a `change` without `validate_only` whose action is one of {verbs}."
        raise InvalidArgumentError(text, field="change")
    return operation_of(request)


def request_for(step: Operation) -> v1.ChangeMirrorTopicsRequest | v1.TruncateAndRestoreMirrorTopicRequest:
    """Return the call that does the same as a step of an operation."""
    values: dict[str, Any] = {
        each.name: reduce(getattr, each.attribute.split("."), step) for each in step.row.options if each.attribute
    }
    # Earlier clients pass the request on, and know only the short forms.
    chosen = values.pop(DIFFERENCES.name).name.lower() if step.row.differences else ""
    short = next((each.name for each in step.row.options if chosen and each.short_for == chosen), "")
    values |= {short: True} if short else {DIFFERENCES.name: chosen if chosen != step.row.differences else ""}
    if step.kind is not Verb.RESTORE:
        return messages.preview_request(step.row, step.link, step.names, values).change
    request = v1.TruncateAndRestoreMirrorTopicRequest(name=step.names[0], link=step.link)
    messages.set_options(request, values)
    return request


def _losses(numbers: Sequence[int]) -> Iterator[tuple[int, tuple[int, ...]]]:
    rest = iter(numbers)
    for topic in rest:
        if offsets := tuple(islice(rest, max(next(rest, 0), 0))):
            yield topic, offsets


def _milliseconds(time: Timestamp) -> int:
    """Convert a time of a caller. `ToMilliseconds` raises for an absurd one."""
    return time.seconds * 1000 + time.nanos // 1_000_000
