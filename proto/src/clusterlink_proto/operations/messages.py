"""Put options into the requests of the API, and take them out. A field has the same name in every request that has it."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from clusterlink_proto import v1
from clusterlink_proto.operations.options import OPTIONS
from clusterlink_proto.operations.table import OperationSpec, Verb

_BY_FIELD = {option.field: option for option in OPTIONS.values()}
_ACTION = "MIRROR_TOPIC_ACTION_"

ACTIONS = {number: Verb(name.removeprefix(_ACTION)) for name, number in v1.MirrorTopicAction.items() if number}
"""Verbs by their values of MirrorTopicAction."""

# Fields of a request that have further options.
_NESTED = ("change", "failover", "failback", "options")


def verb_of(request: Any) -> Verb | None:
    """Return the operation that a request asks for. None for other requests, and for an unknown action."""
    match request:
        case v1.StartOperationRequest():
            return verb_of(subject_of(request))
        case v1.ChangeMirrorTopicsRequest():
            return ACTIONS.get(request.action)
        case v1.PlanFailoverRequest():
            return Verb.LINK_FAILOVER
        case v1.Failback():
            return Verb.FAILBACK
    return None


def subject_of(request: Any) -> Any:
    """Return the part of a request that names the link and the mirror topics."""
    if isinstance(request, v1.StartOperationRequest):
        return getattr(request, request.WhichOneof("operation") or "change")
    return request


def options_in(request: Any) -> dict[str, Any]:
    """Return the options that a request sets, by name. A value of an enum is its short name, or its number if unknown."""
    found: dict[str, Any] = {}
    for field, value in request.ListFields():
        if field.name in _NESTED and field.message_type is not None:
            found |= options_in(value)
        elif field.name in _BY_FIELD and field.enum_type is None:
            found[_BY_FIELD[field.name].name] = value
        elif option := _BY_FIELD.get(field.name):
            numbers = {_number(field.enum_type, choice): choice for choice in option.values}
            found[option.name] = numbers.get(value, value)
    return found


def set_options(request: Any, options: Mapping[str, Any]) -> None:
    """Set those options that have a value, and for which the request has a field."""
    for name, value in options.items():
        for part in _parts(request) if value else ():
            if (field := part.DESCRIPTOR.fields_by_name.get(OPTIONS[name].field)) is not None:
                part.MergeFrom(
                    type(part)(**{field.name: _number(field.enum_type, value) if field.enum_type else value})
                )
                break


def preview_request(
    row: OperationSpec, link: str, names: Sequence[str], options: Mapping[str, Any]
) -> v1.StartOperationRequest:
    """Return the request for the preview of an operation. Without names, it is for all mirror topics of the link."""
    request = v1.StartOperationRequest(validate_only=True)
    if row.verb is Verb.LINK_FAILOVER:
        request.failover.link = link
    elif row.verb is Verb.FAILBACK:
        request.failback.link = link
    else:
        action = v1.MirrorTopicAction.Value(_ACTION + row.verb)
        request.change.CopyFrom(v1.ChangeMirrorTopicsRequest(action=action, link=link, names=names, all=not names))
    set_options(request, options)
    return request


def _parts(request: Any) -> Iterator[Any]:
    """Yield a request and the messages in it that can have options."""
    yield request
    if (subject := subject_of(request)) is not request:
        yield subject
    if hasattr(subject, "options"):
        yield subject.options


def _number(enum: Any, choice: str) -> int:
    """Return the number of an enum's value by its short name. Its first value has the common beginning."""
    number: int = enum.values_by_name[enum.values[0].name.removesuffix("UNSPECIFIED") + choice].number
    return number
