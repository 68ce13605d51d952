"""Rules for the attributes of routes, and for what a route learns about its clusters and topics. No I/O."""

from collections.abc import Collection, Iterable, Mapping

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, LimitExceededError, Side
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.model.links import Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.names import check_name, check_topic_name
from clusterlink_engine.model.routes import Route, RouteSpec, TopicIds, other_side, source_side
from clusterlink_proto.link.addresses import bootstrap_addresses

MAX_ROUTES = 50

# Of all routes together. Each gateway keeps a connection to the API, which accepts 500.
MAX_GATEWAYS = 100

# Of one route. Its record has the ids of all of them.
MAX_TOPICS = 1000

_SHORTEST_PAUSE_MS, _LONGEST_PAUSE_MS = 100, 300_000
_LAST_PORT = 65535

_ENDED = (Phase.STOPPED, Phase.DETACHING, Phase.DELETING)

Versions = Mapping[int, tuple[int, int]]


def check_route(spec: RouteSpec) -> None:
    """Raise InvalidArgumentError if a value of a route is invalid."""
    check_name("route name", spec.name, "route.name")
    check_name("link name", spec.link, "route.link")
    _check_advertise(spec.advertise)
    for topic in spec.topics:
        check_topic_name(topic, "route.topics")
    check_max_pause(spec.max_pause_ms, "route.max_pause_ms")


def check_max_pause(milliseconds: int, field: str) -> None:
    """Raise InvalidArgumentError if the time limit of a write stall is out of range."""
    if not _SHORTEST_PAUSE_MS <= milliseconds <= _LONGEST_PAUSE_MS:
        raise InvalidArgumentError(
            f"The longest write stall of {milliseconds} ms is invalid; use {_SHORTEST_PAUSE_MS} to {_LONGEST_PAUSE_MS:,} ms.",
            field=field,
        )


def _check_advertise(advertise: str) -> None:
    try:
        is_plain = bootstrap_addresses([advertise], "") == (advertise,)
    except ValueError as error:
        raise InvalidArgumentError(f"{error}.", field="route.advertise") from error
    if not is_plain or parse_address(advertise)[0] in ("0.0.0.0", "::"):  # noqa: S104 - it is refused
        raise InvalidArgumentError(
            f'"{advertise}" is not an address that clients can use; write one host:port at which they reach the '
            'gateways, such as "kafka.example.com:9192".',
            field="route.advertise",
        )


def check_link(link: Link) -> None:
    """Raise FailedPreconditionError unless the mirror topics of a link can be reversed."""
    if link.mode is not LinkMode.BIDIRECTIONAL:
        advice = "create one without a topic prefix" if link.topic_prefix else "change its mode"
        raise FailedPreconditionError(
            f'The link "{link.name}" has the mode {link.mode}, but a route needs a BIDIRECTIONAL link; {advice}.',
            field="route.link",
            reason="LINK_NOT_BIDIRECTIONAL",
        )


def check_beside(spec: RouteSpec, others: Collection[Route]) -> None:
    """Raise RequestError if a route shares a topic or a port with another one, or if there are too many routes."""
    if len(others) >= MAX_ROUTES:
        raise LimitExceededError(f"An engine can have {MAX_ROUTES} routes; delete one first.")
    for other in others:
        if parse_address(spec.advertise)[1] in _ports_beside(spec, [other]):
            raise FailedPreconditionError(
                f'The route "{other.name}" already uses {spec.advertise}; choose another port, and leave room after '
                "each route's port for one port per broker.",
                field="route.advertise",
                reason="PORT_IN_USE",
            )
        shared = sorted(set(spec.topics or other.topics) & set(other.topics or spec.topics))
        if other.link == spec.link and (shared or not spec.topics):
            raise FailedPreconditionError(
                f'The route "{other.name}" already has {some_of(shared) or "all topics of the link"}. A topic can be '
                "in only one route; list separate topics for each route.",
                field="route.topics",
                reason="TOPIC_IN_OTHER_ROUTE",
            )


def active_side(spec: RouteSpec, mirrors: Iterable[MirrorTopic], required: Side | None = None) -> Side:
    """Return the cluster on which applications write to the topics of a route.

    Args:
        spec: The route.
        mirrors: All mirror topics.
        required: Cluster that the clients of the route use, if it exists already.

    Raises:
        RequestError: The topics are not mirror topics of the link, are too many, or are written on different clusters.
    """
    sides = {mirror.name: _written_side(mirror) for mirror in spec.mirrors_among(mirrors)}
    if missing := [name for name in spec.topics if name not in sides]:
        raise FailedPreconditionError(
            f'The link "{spec.link}" has no mirror topic for {some_of(missing)}; create the mirror topics first.',
            field="route.topics",
            reason="NOT_A_MIRROR_TOPIC",
        )
    if len(sides) > MAX_TOPICS:
        raise LimitExceededError(
            f"The route would have {len(sides):,} topics; list at most {MAX_TOPICS:,}.", field="route.topics"
        )
    side = required or next(iter(sides.values()), Side.REMOTE)
    if elsewhere := [name for name, found in sides.items() if found is not side]:
        raise FailedPreconditionError(
            f"Clients of the route use the {side} cluster, but applications write to {some_of(elsewhere)} on the "
            f"{other_side(side)} one. Reverse these mirror topics, or list only the other topics.",
            field="route.topics",
            reason="MIXED_DIRECTIONS",
        )
    return side


def _written_side(mirror: MirrorTopic) -> Side:
    source = source_side(mirror.direction)
    return other_side(source) if mirror.phase is Phase.STOPPED else source


def broker_ports(route: Route, brokers: Iterable[int], others: Iterable[Route]) -> dict[int, int]:
    """Return the ports of a route, with the next free one for each new broker id. An id gets none if none is left."""
    first = parse_address(route.advertise)[1]
    taken = _ports_beside(route, [route, *others])
    free = (port for port in range(first + 1, _LAST_PORT + 1) if port not in taken)
    return route.broker_ports | dict(zip(sorted(set(brokers) - route.broker_ports.keys()), free, strict=False))


def _ports_beside(spec: RouteSpec, routes: Iterable[Route]) -> set[int]:
    """Return the ports that some routes use on the host of a route."""
    taken: set[int] = set()
    for route in routes:
        host, port = parse_address(route.advertise)
        if host.lower() == parse_address(spec.advertise)[0].lower():
            taken.update((port, *route.broker_ports.values()))
    return taken


def common_apis(first: Versions, other: Versions) -> dict[int, tuple[int, int]]:
    """Return the versions of requests that two clusters both support."""
    ranges = {
        key: (max(first[key][0], other[key][0]), min(first[key][1], other[key][1])) for key in first if key in other
    }
    return {key: (lowest, highest) for key, (lowest, highest) in ranges.items() if lowest <= highest}


def topic_ids(route: Route, mirrors: Iterable[MirrorTopic], *, is_switched: bool = False) -> dict[str, TopicIds]:
    """Return the ids of a route's topics. A topic that has left the route stays while clients know it by another id.

    In a switchover (`is_switched`), a topic gets a new active id and keeps its virtual id. At other times a new active id
    means that the topic was re-created, so clients see the new id.
    """
    found = {name: ids for name, ids in route.topic_ids.items() if ids.virtual_id != ids.active_id}
    for mirror in route.mirrors_among(mirrors):
        active = mirror.source_topic_id if source_side(mirror.direction) is route.active else mirror.topic_id
        known = route.topic_ids.get(mirror.name)
        if active and (known or len(found) < MAX_TOPICS):
            virtual = known.virtual_id if known and (is_switched or known.active_id == active) else active
            found[mirror.name] = TopicIds(virtual, active)
    return found


def check_not_switching(mirror: MirrorTopic, routes: Iterable[Route]) -> None:
    """Raise FailedPreconditionError if a running switchover moves a mirror topic."""
    for route in routes:
        if route.is_switching and route.covers(mirror):
            raise FailedPreconditionError(
                f'The mirror topic "{mirror.name}" belongs to the route "{route.name}", whose switchover is running; '
                f"wait for its end, or cancel it with `clusterlink switchover {route.name} --cancel`.",
                reason="SWITCHOVER_RUNNING",
            )


def check_not_turned_away(mirror: MirrorTopic, routes: Iterable[Route]) -> None:
    """Raise FailedPreconditionError if a reverse would make the topic a mirror to which gateways pass writes."""
    for route in routes:
        if route.gateways and route.covers(mirror) and source_side(mirror.direction) is route.active:
            raise FailedPreconditionError(
                f'The gateways of the route "{route.name}" would keep writing to the topic "{mirror.name}" after it has '
                f"become the mirror; reverse it together with its clients by `clusterlink switchover {route.name} "
                f"--to {other_side(route.active)}`.",
                reason="ROUTE_HAS_CLIENTS",
            )


def check_not_in_use(mirror: MirrorTopic, routes: Iterable[Route]) -> None:
    """Raise FailedPreconditionError if clients of a route would go on writing to a topic that has no mirror any more."""
    for route in routes:
        if route.gateways and route.covers(mirror) and mirror.phase not in _ENDED:
            raise FailedPreconditionError(
                f'The gateways of the route "{route.name}" use the topic "{mirror.name}", so its new records would have no '
                "copy, and could not be switched over. Stop the gateways, remove the topic from the route, or add --force "
                "(`force` in the API).",
                field="name",
                reason="ROUTE_HAS_CLIENTS",
            )
