"""Build the engine's one request from any call that asks for an operation, and the other way round."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp
from google.protobuf.unknown_fields import UnknownFieldSet

from clusterlink_engine.api.request_options import operation_with, options_of
from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError
from clusterlink_engine.lifecycle.last_copies import HOW_TO_GO_ON
from clusterlink_engine.model.failovers import check_skip_offsets
from clusterlink_engine.model.operations import Accepted, Confirmation, Operation
from clusterlink_engine.set_aside.topic import CANNOT_SET_ASIDE
from clusterlink_proto import v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.options import MAX_QUIET_MS, OPTIONS, STOP_OPTIONS, TOPIC_DISPOSAL, Option
from clusterlink_proto.operations.table import OPERATIONS, OperationSpec, Planning, Verb


def operation_of(request: v1.ChangeMirrorTopicsRequest | v1.StartOperationRequest) -> Operation:
    """Convert a request for mirror topics or for a link. The result has no id yet.

    Raises:
        InvalidArgumentError: It names no operation, or an option is invalid or belongs to another one.
    """
    verb, subject = messages.verb_of(request), messages.subject_of(request)
    if verb is None:
        raise InvalidArgumentError(
            f"`action` is required; use one of {', '.join(messages.ACTIONS.values())}.", field="action"
        )
    row = OPERATIONS[verb]
    _check_known(subject)
    _check(row, messages.options_in(subject))
    if isinstance(subject, v1.ChangeMirrorTopicsRequest):
        _check_rebuild(verb, subject)
    operation = operation_with(row, messages.options_in(request), is_dry_run=request.validate_only)
    names = getattr(subject, "names", ())
    topics = {"link": subject.link, "names": tuple(names), "is_for_all": getattr(subject, "all", False)}
    topics["skips_transactions"] = verb is Verb.REPLAY and not names
    return operation.model_copy(update=topics | _consent(request))


def _check_known(request: Any) -> None:
    """Refuse an unknown option. Protobuf would ignore it, and the default may delete a topic that the caller wants to keep."""
    if unknown := UnknownFieldSet(request):
        number = unknown[0].field_number
        text = f"The engine does not know the field {number} of this request; use a client of the engine's version."
        raise InvalidArgumentError(text)


def _check(row: OperationSpec, given: Mapping[str, Any]) -> None:
    for name, value in given.items():
        option = OPTIONS[name]
        if not _has(row, option):
            field = "options" if option in STOP_OPTIONS else option.field
            verbs = ", ".join(each.verb for each in OPERATIONS.values() if _has(each, option))
            raise InvalidArgumentError(f"`{option.field}` is only allowed for {verbs}.", field=field)
        if option.choices and value not in option.values:
            text = f'`{option.field}` is "{value}"; use one of {", ".join(option.values)}.'
            raise InvalidArgumentError(text, field=option.field)
    if row.verb is Verb.DELETE and TOPIC_DISPOSAL.name not in given:
        text = f"`topic_disposal` is required; use one of {', '.join(TOPIC_DISPOSAL.values)}."
        raise InvalidArgumentError(text, field="topic_disposal")
    check_skip_offsets(given.get("skip_offsets", 0))
    if not 0 <= (quiet_ms := given.get("quiet_for", 0)) <= MAX_QUIET_MS:
        text = f"The source cannot be required to be quiet for {quiet_ms:,} ms; use a time from 0 to one day."
        raise InvalidArgumentError(text, field="options.quiet_for_ms")


def _check_rebuild(verb: Verb, request: v1.ChangeMirrorTopicsRequest) -> None:
    """Allow a rebuild only for one mirror topic, because its preview and the accepted log ends are those of one."""
    if verb is Verb.REBUILD and (request.all or len(request.names) != 1):
        raise InvalidArgumentError(
            "REBUILD needs exactly one name in `names`, and does not allow `all`.", field="names"
        )
    if verb is not Verb.REBUILD and request.accepted_log_ends:
        raise InvalidArgumentError("`accepted_log_ends` is only allowed for REBUILD.", field="accepted_log_ends")


def _has(row: OperationSpec, option: Option) -> bool:
    return any(each.name == option.name for each in row.options)


def _consent(request: v1.ChangeMirrorTopicsRequest | v1.StartOperationRequest) -> dict[str, Any]:
    """Return the fields for what a request says about the caller's own preview."""
    if isinstance(request, v1.StartOperationRequest):
        return _of_start(request)
    return {"accepted": Accepted(dict(request.accepted_log_ends))} if request.accepted_log_ends else {}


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
        "is_unseen": request.use_latest_preview,
    }


def planned_operation_of(request: v1.StartOperationRequest) -> Operation:
    """Convert a request whose operation needs a planner. It raises the errors of `operation_of`."""
    verb = messages.verb_of(request)
    if verb is None or OPERATIONS[verb].planning is Planning.NONE or request.change.validate_only:
        verbs = ", ".join(each for each in messages.ACTIONS.values() if OPERATIONS[each].planning is not Planning.NONE)
        text = f"Set `failover`, `failback`, or a `change` without `validate_only` whose action is one of {verbs}."
        raise InvalidArgumentError(text, field="change")
    operation = operation_of(request)
    # Each topic checks that again, but a refusal after the first step would leave half a failback.
    if request.confirmation.cannot_set_aside and not (request.validate_only or operation.discards):
        text = f"Nothing was changed, because records that only one cluster has cannot be set aside. {HOW_TO_GO_ON}"
        raise FailedPreconditionError(text, field="discard", reason=CANNOT_SET_ASIDE)
    return operation


def request_for(step: Operation) -> v1.ChangeMirrorTopicsRequest:
    """Return the call that does the same as a step of an operation."""
    return messages.preview_request(step.row, step.link, step.names, options_of(step)).change


def _losses(numbers: Sequence[int]) -> Iterator[tuple[int, tuple[int, ...]]]:
    rest = iter(numbers)
    for topic in rest:
        if offsets := tuple(islice(rest, max(next(rest, 0), 0))):
            yield topic, offsets


def _milliseconds(time: Timestamp) -> int:
    """Convert a time of a caller. `ToMilliseconds` raises for an absurd one."""
    return time.seconds * 1000 + time.nanos // 1_000_000
