"""Method ListEvents: filters, and the conversion of events."""

from clusterlink_engine.api.audit import is_check
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.events.reader import Query
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_proto import v1

_LIMIT, _MAX_EVENTS = 100, 1_000
_MAX_WAIT_MS = 30_000

# Further names of an event are only counted, so that responses stay small.
_MAX_NAMES = 20


async def list_events(leader: Leader, request: v1.ListEventsRequest) -> v1.ListEventsResponse:
    """Return events that match the filters of a request.

    Raises:
        InvalidArgumentError: A value of the request is invalid.
        KafkaError: The events topic cannot be read.
    """
    if not 0 <= request.limit <= _MAX_EVENTS:
        raise InvalidArgumentError(f"limit is {request.limit}; use a number from 1 to {_MAX_EVENTS}.", field="limit")
    if not 0 <= request.wait_ms <= _MAX_WAIT_MS:
        raise InvalidArgumentError(f"wait_ms is {request.wait_ms}; use at most {_MAX_WAIT_MS}.", field="wait_ms")
    if request.position and request.before:
        raise InvalidArgumentError("position and before are both set; remove one of them.", field="before")
    mirror = leader.state.mirrors.get(request.mirror_topic)
    owner = mirror.link if mirror is not None else ""
    link, topic, has_checks = request.link, request.mirror_topic, not request.without_checks
    found = await leader.events.list(
        Query(
            matches=lambda event: matches(event, link, topic, owner) and (has_checks or not is_check(event)),
            limit=request.limit or _LIMIT,
            after=request.position,
            before=request.before,
            wait_seconds=request.wait_ms / 1000,
        )
    )
    return v1.ListEventsResponse(
        events=[_event(event) for event in found.events], position=found.position, earlier=found.earlier
    )


def matches(event: Event, link: str, mirror_topic: str, owner: str) -> bool:
    """Return whether an event concerns a link and a mirror topic. Empty names match all events.

    Events of the link that has the mirror topic, `owner`, concern the mirror topic too: it gets no
    records while the link is paused or its remote cluster does not respond.
    """
    if link and event.link != link:
        return False
    is_of_owner = bool(owner) and event.link == owner and not event.mirror_topics
    return not mirror_topic or mirror_topic in event.mirror_topics or is_of_owner


def _event(event: Event) -> v1.Event:
    names = event.mirror_topics
    message = v1.Event(
        kind=_KINDS[event.kind],
        link=event.link,
        mirror_topic=names[0] if len(names) == 1 else "",
        caller=event.caller,
        client=event.client,
        method=event.method,
        state=event.state,
        message=event.message,
        records_lost=event.records_lost,
        mirror_topics=names[:_MAX_NAMES] if len(names) > 1 else (),
        mirror_topic_count=len(names),
    )
    message.time.FromDatetime(event.time)
    return message


_KINDS = {kind: v1.EventKind.Value(f"EVENT_KIND_{kind}") for kind in EventKind}
