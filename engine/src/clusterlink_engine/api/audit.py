"""Report the commands of callers as events, with the real caller and the result.

The process that receives a call authenticates the caller. If it is not the leader, it forwards the
call with the caller's name. Only other processes of the engine can do that, because `admit` sets the
caller of all other calls.
"""

import logging
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextvars import ContextVar, copy_context
from datetime import UTC, datetime
from functools import partial
from time import monotonic
from typing import Any
from urllib.parse import unquote

from clusterlink_engine.api.access import is_command
from clusterlink_engine.api.plain import short_name
from clusterlink_engine.base.errors import (
    ClusterlinkError,
    InvalidArgumentError,
    RequestError,
)
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.events.journal import Add
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.events import DRY_RUN, MAX_NAMES, Event, EventKind
from clusterlink_engine.model.names import is_topic_name
from clusterlink_engine.model.operations import Operation
from clusterlink_proto import v1
from clusterlink_proto.channel import COMMAND_LINE, PROVIDER
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.options import DIFFERENCES, OPTIONS
from clusterlink_proto.operations.table import OPERATIONS
from clusterlink_proto.rpc import method_for

log = logging.getLogger(__name__)

Method = Callable[[Any], Awaitable[Any]]

_CALLER_KEY, _CLIENT_KEY = "clusterlink-caller-bin", "clusterlink-client-bin"

# First product of a user agent. The client chooses the text, so only a short word of it is kept.
_PRODUCT = re.compile(r"[A-Za-z0-9._+-]{0,40}")
_CLIENTS = {COMMAND_LINE[1]: "command line", PROVIDER[1]: "Terraform", "clusterlink-console": "console"}

# Names in an event that the caller has made up, or that a refused command has not changed. With thousands of them, a
# few cheap calls would fill the memory for events, and push out the event of an earlier command before it is written.
_MAX_REFUSED_NAMES = 10

_OF_NEW_LINKS = ("CheckNewLink", "EstimateNewLink")

_MISSING = ("MIRROR_TOPIC_NOT_FOUND", "LINK_NOT_FOUND")

_caller: ContextVar[str | None] = ContextVar("caller", default=None)
_client: ContextVar[str] = ContextVar("client", default="")

# What a command has done, by method. Further details are added by `_details`.
_DONE: Mapping[str, str] = {
    "CheckNewLink": "Tested the connection of a new link. Nothing was created.",
    "EstimateNewLink": "Estimated the copy of a new link. Nothing was created.",
    "CreateLink": "Created the link.",
    "UpdateLink": "Changed the link.",
    "DeleteLink": "Deleted the link.",
    "PauseLink": "Paused the link.",
    "ResumeLink": "Resumed the link.",
    "CreateMirrorTopic": "Created the mirror topic.",
    "UpdateMirrorTopic": "Changed the mirror topic.",
    "ClearMirrorTopicWarnings": "Removed the warnings.",
    "ReadRecordSet": "Read records that were set aside.",
    "MarkRecordSetSaved": "Saved records that were set aside.",
    "DropRecordSets": "Dropped records that were set aside.",
    "VerifyMirrorTopics": "Started to compare mirror topics with their sources.",
    "CancelVerification": "Cancelled a verification of mirror topics.",
    "CreateRoute": "Created the route.",
    "UpdateRoute": "Changed the route.",
    "DeleteRoute": "Deleted the route.",
    "Switchover": "Started a switchover.",
    "CancelSwitchover": "Cancelled the switchover.",
    "FailoverRoute": "Started the failover of the route.",
    "StartOperation": "Started the operation.",
    "CancelOperation": "Cancelled the operation.",
}

# Time within which the next request for a set counts as the same reading.
_READING_SECONDS = 60.0

# Sentences about fields that are set, and that are not in the table of operations.
_FURTHER_OPTIONS = {
    "detach_automatic_mirror_topics": "Its automatic mirror topics are detached.",
    "accepted_codes": "Risks that the checks have shown are accepted.",
    "adopt": "An existing topic is adopted.",
}

_DIFFERENCES = {
    "keep": "Records that the source lacks are kept in diverged ranges.",
    "trim": "Partitions that differ from their source lose their records up to there.",
}

_DISPOSALS = {
    v1.TOPIC_DISPOSAL_KEEP_TOPIC: "The topic remains.",
    v1.TOPIC_DISPOSAL_DELETE_TOPIC: "Its topic is deleted, too.",
    v1.TOPIC_DISPOSAL_DELETE_TOPIC_WITH_DATA: "Its topic is deleted, too, including records of other clients.",
}


def admit(caller: str) -> None:
    """Set the caller of the current call, after the caller was authenticated.

    Without authentication, the caller is an address as gRPC writes it, for example `ipv6:%5B::1%5D`.
    """
    _caller.set(unquote(caller.removeprefix("ipv4:").removeprefix("ipv6:")))


def name_client(user_agent: str) -> None:
    """Set the program that sends the current call, from its user agent."""
    product = _PRODUCT.findall(user_agent[:100])[0]
    _client.set(_CLIENTS.get(product, product))


def is_check(event: Event) -> bool:
    """Return whether an event only reports a connection test or a dry run."""
    return event.kind is EventKind.COMMAND and (event.method in _OF_NEW_LINKS or event.is_dry_run)


def current_caller() -> str:
    """Return the name of the caller of the current call. Empty outside of calls."""
    return _caller.get() or ""


def current_client() -> str:
    """Return the program that has sent the current call."""
    return _client.get()


def caller_metadata() -> tuple[tuple[str, bytes], ...]:
    """Return the gRPC metadata that tell another process who the caller of the current call is."""
    return ((_CALLER_KEY, current_caller().encode()), (_CLIENT_KEY, _client.get().encode()))


def accept_caller(metadata: Iterable[tuple[str, str | bytes]]) -> None:
    """Take the caller from the metadata of another process, unless this process has authenticated the caller itself."""
    if _caller.get() is None:
        given = dict(metadata)
        for variable, key in ((_caller, _CALLER_KEY), (_client, _CLIENT_KEY)):
            value = given.get(key, b"")
            variable.set(value.decode(errors="replace") if isinstance(value, bytes) else value)


def refused(add: Add, method: str, request: Any, error: ClusterlinkError, *, in_detail: bool) -> None:
    """Report a command that was refused before it reached the leader.

    Args:
        add: Takes the event.
        method: Full name of the method.
        request: Request of the method.
        error: Reason.
        in_detail: Whether the event has the names in the request. Otherwise it can be combined with
            others, so that a caller without permission can neither fill the topic nor hide other events.
    """
    if is_command(method, request):
        _report(partial(_add_refusal, add, in_detail), method.rpartition("/")[2], request, None, error)


def _add_refusal(add: Add, in_detail: bool, event: Event, _: str = "") -> None:
    if in_detail:
        add(event.model_copy(update={"mirror_topics": event.mirror_topics[:_MAX_REFUSED_NAMES]}), "")
    else:
        text = "Refused a command, because the role of the caller does not allow it."
        general = {"client": "", "method": "", "link": "", "mirror_topics": (), "message": text}
        add(event.model_copy(update=general), text)


def audited(service: str, methods: Mapping[str, Method], leader: Leader) -> dict[str, Method]:
    """Return the methods of a service, by name, so that each command is reported after it has ended."""
    add = leader.journal.add

    readings: dict[tuple[str, str], float] = {}

    def wrap(name: str, run: Method) -> Method:
        full_name = f"/{v1.DESCRIPTOR.package}.{service}/{name}"

        async def call(request: Any) -> Any:
            if not is_command(full_name, request) or _continues_reading(request, readings):
                return await run(request)
            owners = _owners(leader, service, name, request)
            try:
                response = await run(request)
            except BaseException as error:
                _report_call(add, name, request, error, owners)
                raise
            # Otherwise the event of its step says the same, or the user has started it before.
            if not (isinstance(request, v1.StartOperationRequest) and (request.HasField("change") or request.resume)):
                _report_call(add, name, request, response, owners)
            return response

        return call

    return {name: wrap(name, run) for name, run in methods.items()}


def _continues_reading(request: Any, readings: dict[tuple[str, str], float]) -> bool:
    """Return whether a request reads more of a set whose reading was reported. Otherwise each megabyte would be an event."""
    if not isinstance(request, v1.ReadRecordSetRequest):
        return False
    key, now = (current_caller(), request.id), monotonic()
    for old in [old for old, at in readings.items() if now - at > _READING_SECONDS]:
        del readings[old]
    is_known = key in readings and request.position > 0
    readings[key] = now
    return is_known or not request.id


def report_step(leader: Leader, operation: Operation, request: Any, result: Any) -> None:
    """Report a step of an operation as a command of its user. `result` is its response or its error."""
    method = method_for(request.DESCRIPTOR)

    def report() -> None:
        _caller.set(operation.caller)
        _client.set(operation.client)
        owners = _owners(leader, method.containing_service.name, method.name, request)
        _report_call(leader.journal.add, method.name, request, result, owners)

    copy_context().run(report)


def _report_call(add: Add, method: str, request: Any, result: Any, owners: Mapping[str, str]) -> None:
    if isinstance(result, BaseException):
        links = set(owners.values())
        _report(add, method, request, None, result, links.pop() if len(links) == 1 else "")
    else:
        for link, part in _by_link(result, owners):
            _report(add, method, request, part, None, link)


def _owners(leader: Leader, service: str, method: str, request: Any) -> dict[str, str]:
    """Return the links of the objects in a request that does not name a link, before the request changes them."""
    mirrors = leader.state.mirrors
    if service == "RouteService" and (route := leader.state.routes.get(_route_name(method, request))):
        return {route.name: route.link}
    if sets := [leader.state.sets[name] for name in _set_ids(request) if name in leader.state.sets]:
        return {each.name: each.link for each in sets}
    link: object = getattr(request, "link", "")
    if service != "MirrorTopicService" or link:
        return {}
    names = getattr(request, "names", None) or [getattr(request, "name", "")]
    return {name: mirrors[name].link for name in names if name in mirrors}


def _set_ids(request: Any) -> Sequence[str]:
    if isinstance(request, v1.ReadRecordSetRequest | v1.MarkRecordSetSavedRequest):
        return [request.id]
    return request.ids if isinstance(request, v1.DropRecordSetsRequest) else ()


def _route_name(method: str, request: Any) -> str:
    """Return the name of the route in a command, or an empty text if the command is not for a route."""
    return str(getattr(request, "route", request).name) if method.endswith(("Route", "Switchover")) else ""


def _by_link(response: Any, owners: Mapping[str, str]) -> Iterator[tuple[str, Any]]:
    """Yield each link with its part of a response, so that the history of every link has the command."""
    first, *others = sorted(set(owners.values())) or [""]
    if not others or not isinstance(response, v1.ChangeMirrorTopicsResponse):
        yield first, response
        return
    for link in (first, *others):
        results = [result for result in response.results if owners.get(result.name, first) == link]
        yield link, v1.ChangeMirrorTopicsResponse(results=results)


def _report(add: Add, method: str, request: Any, response: Any, error: BaseException | None, link: str = "") -> None:
    """Add the event of a command. A fault in this module must not fail the command."""
    if isinstance(request, v1.StartOperationRequest) and request.HasField("change"):
        method, request = "ChangeMirrorTopics", request.change  # As its steps are named.
    try:
        add(_event(method, request, response, error, link), "")
    except Exception:
        log.exception("cannot describe a call of %s as an event", method)


def _event(method: str, request: Any, response: Any, error: BaseException | None, link: str) -> Event:
    found_link, topics = _objects(method, request)
    state = "" if error is None else getattr(error, "reason", "INTERNAL")
    if isinstance(response, v1.ChangeMirrorTopicsResponse):
        # Those that were changed come first, because an event has a limited number of names.
        results = sorted(response.results, key=lambda result: bool(result.reason))
        missing = [result.name for result in results if result.reason in _MISSING]
        topics = [result.name for result in results if result.reason not in _MISSING] + missing[:_MAX_REFUSED_NAMES]
        text, state = _of_change(request, response)
    elif error is None and getattr(request, "validate_only", False):
        text = DRY_RUN
    elif isinstance(response, v1.SwitchoverResponse) and not response.is_started:
        codes = sorted({finding.code for finding in response.findings})
        text = f"Started no switchover: {f'the checks found {some_of(codes)}' if codes else 'none is needed'}."
    elif isinstance(response, v1.FailoverRouteResponse) and not response.is_started:
        text = "Started no failover: none is needed."
    elif isinstance(response, v1.Operation):
        found_link, state = response.link, short_name(v1.OperationState.DESCRIPTOR, response.state)
        text = f"{response.title} ({response.id}): {' '.join([_DONE[method], *_details(request)])}"
    elif error is None:
        note = getattr(response, "note", "")
        text = (
            f"Changed nothing: {note}."
            if note
            else " ".join([_DONE.get(method, f"{method} succeeded."), *_details(request)])
        )
        state = _state_of(response)
    elif isinstance(error, ClusterlinkError):
        topics = topics[:_MAX_REFUSED_NAMES]
        text = f"{'Refused' if isinstance(error, RequestError) else 'Failed'}: {_cause(request, error)}"
        text = f"{DRY_RUN} {text}" if getattr(request, "validate_only", False) else text
    else:
        text = "Failed with an unexpected error, or was interrupted; the engine's log has details."
    if is_topic_name(route := _route_name(method, request)):
        text = f'Route "{route}": {text}'
    return Event(
        time=datetime.now(UTC),
        kind=EventKind.COMMAND,
        link=name if is_topic_name(name := found_link or link) else "",
        # Other names have no mirror topic, and could make the event too large to be stored.
        mirror_topics=tuple(filter(is_topic_name, topics))[:MAX_NAMES],
        caller=current_caller(),
        client=_client.get(),
        method=method,
        state=state,
        message=text,
        records_lost=_discarded(response) if getattr(request, "discard", False) else 0,
        is_dry_run=getattr(request, "validate_only", False),
    )


def _of_change(request: v1.ChangeMirrorTopicsRequest, response: v1.ChangeMirrorTopicsResponse) -> tuple[str, str]:
    """Return the text and the state of the event for a change of mirror topics. With only one, it says why nothing happened."""
    row = OPERATIONS[messages.ACTIONS[request.action]]
    text = " ".join([row.history, *_details(request), *_refusals(response)])
    if len(response.results) != 1:
        return text, ""
    (result,) = response.results
    if result.reason and not result.is_pending:
        may_quote_request = result.reason == InvalidArgumentError.reason or not is_topic_name(result.name)
        why = f"{result.reason}." if may_quote_request else result.message
        return f"{row.noun} had no effect: {why}", result.reason
    if note := result.mirror_topic.note:
        return f"{row.noun} had no effect: {note}.", _state_of(result)
    return text, _state_of(result)


def _cause(request: Any, error: ClusterlinkError) -> str:
    """Return why a command has failed. If the error may quote a setting, only its reason and field are returned."""
    if not isinstance(error, InvalidArgumentError) and not isinstance(getattr(request, "link", None), v1.Link):
        return str(error)
    path, message = [], request.DESCRIPTOR
    for name in re.split(r"[.\[]", getattr(error, "field", "")):
        if message is None or name not in dict(message.fields_by_name):  # The caller chooses the keys of a map.
            break
        path.append(name)
        message = message.fields_by_name[name].message_type
    at = f" at `{'.'.join(path)}`" if path else ""
    return f"{error.reason}{at}. Only the caller has received the details."


def _discarded(response: Any) -> int:
    """Return the number of offsets that a restore discards."""
    results: Iterable[v1.MirrorTopicResult] = getattr(response, "results", ())
    return sum(truncation.messages_truncated for result in results for truncation in result.truncations)


def _objects(method: str, request: Any) -> tuple[str, Sequence[str]]:
    """Return the link and the mirror topics that a request names."""
    if isinstance(request, v1.StartOperationRequest):
        wanted = messages.subject_of(request)
        return wanted.link, list(getattr(wanted, "names", ()))
    fields = request.DESCRIPTOR.fields_by_name
    if "mirror_topic" in fields:
        mirror = request.mirror_topic
        return mirror.link, [mirror.name or mirror.source_topic]
    if "route" in fields:
        return request.route.link, []
    if "names" in fields:
        return request.link, list(request.names)
    if method.endswith("Link"):
        return request.link.name if "link" in fields else request.name, []
    return getattr(request, "link", ""), [request.name] if "link" in fields and "name" in fields else []


def _details(request: Any) -> Iterable[str]:
    """Yield sentences about the arguments of a command. Values can be secrets, so only names are reported."""
    paths = getattr(getattr(request, "update_mask", None), "paths", ())
    if paths:
        yield f"Changed fields: {', '.join(paths)}."
    if ids := _set_ids(request):
        yield f"Sets: {some_of(ids, 20)}."
    disposal: Any = getattr(request, "topic_disposal", 0)
    if disposal in _DISPOSALS:
        yield _DISPOSALS[disposal]
    given = messages.options_in(request)
    if (choice := given.get(DIFFERENCES.name)) in _DIFFERENCES:
        yield _DIFFERENCES[choice]
    yield from (each.history for each in OPTIONS.values() if each.history and each.name in given)
    yield from (text for name, text in _FURTHER_OPTIONS.items() if getattr(request, name, None))


def _refusals(response: v1.ChangeMirrorTopicsResponse) -> Iterable[str]:
    """Yield sentences about the mirror topics that were not changed, or not yet."""
    refused: list[str] = []
    pending: list[str] = []
    for result in response.results:
        if result.reason:
            name = result.name if is_topic_name(result.name) else "an invalid name"
            (pending if result.is_pending else refused).append(f"{name} ({result.reason})")
    for names, words in ((refused, "were not changed"), (pending, "are still being changed")):
        if names:
            yield f"{len(names)} of {len(response.results)} {words}: {some_of(names, 10)}."
    if unchanged := sum(bool(result.mirror_topic.note) for result in response.results):
        yield f"For {unchanged} of {len(response.results)} there was nothing to do."


def _state_of(response: Any) -> str:
    """Return the short name of the state after a command, if the response contains it."""
    found = getattr(response, "mirror_topic", response)
    if not isinstance(found, v1.MirrorTopic | v1.Link) or not found.state:
        return ""
    return short_name(found.DESCRIPTOR.fields_by_name["state"].enum_type, found.state)
