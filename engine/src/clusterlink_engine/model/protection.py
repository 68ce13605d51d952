"""Rules of synchronous acknowledgements: which topics are protected, when that is proven, and what would stall clients. No I/O.

A topic is *protected* while the gateways hold its offsets back until its mirror has them. A gateway cannot store that it has
gone on without the standby, so the absence of such a note proves nothing. There are two proofs. Either all gateways report
what their clients have seen, as in each failover. Or they have all done so once, and the route has not let them go on since.
"""

from collections.abc import Collection, Iterable, Mapping
from enum import StrEnum
from typing import NamedTuple

from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, Side
from clusterlink_engine.base.printable import command_line, some_of
from clusterlink_engine.model import failovers
from clusterlink_engine.model.gateway_reports import MAX_UNMIRRORED_TOPICS, GatewayReport
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.properties import MAX_BYTES_PER_SECOND, value_of
from clusterlink_engine.model.routes import Route, RouteSpec
from clusterlink_proto.operations.table import Verb

WAITING_MS = 1000
"""A route is WAITING if a response has been held for this time."""

_SHORTEST_TIMEOUT_MS, _LONGEST_TIMEOUT_MS = 100, 3_600_000


class ProtectionState(StrEnum):
    """What a failover of a route would keep. The manual describes the values."""

    ASYNC = "ASYNC"
    IN_SYNC = "IN_SYNC"
    WAITING = "WAITING"
    DEGRADED = "DEGRADED"


class Protection(NamedTuple):
    """See `RouteProtection` in the API. `since` is in milliseconds since 1970, or 0."""

    state: ProtectionState = ProtectionState.ASYNC
    reason: str = ""
    since: int = 0
    unprotected: tuple[str, ...] = ()


def is_synchronous(mirror: MirrorTopic, routes: Mapping[str, Route]) -> bool:
    """Return whether clients wait for a mirror topic, or will as soon as it has caught up."""
    is_inbound = mirror.direction is Direction.REMOTE_TO_LOCAL
    return is_inbound and any(route.is_synchronous and route.covers(mirror) for route in routes.values())


def wanted_topics(route: Route, mirrors: Iterable[MirrorTopic], caught_up: Collection[str]) -> dict[str, str]:
    """Return the protected topics that a route should have. A topic joins only without a backlog, which would stall clients."""
    if not has_waiting_clients(route):
        return {}
    return {
        mirror.name: mirror.topic_id
        for mirror in route.mirrors_among(mirrors)
        if mirror.direction is Direction.REMOTE_TO_LOCAL
        and mirror.name in route.topic_ids
        and not (mirror.stop is Verb.PROMOTE and mirror.phase is not Phase.PROMOTING)
        and (route.protects(mirror) or mirror.name in caught_up)
    }


def with_unmirrored(route: Route, topics: Collection[str]) -> Route:
    """Return a route that remembers these written topics without a mirror. It is the same object if nothing changes."""
    kept = tuple(sorted(topics)[:MAX_UNMIRRORED_TOPICS])
    if kept == route.unmirrored_topics or not has_waiting_clients(route):
        return route
    return route.changed(unmirrored_topics=kept, is_proven=False)


def is_proven(route: Route, mirrors: Iterable[MirrorTopic]) -> bool:
    """Return whether the mirror topics of a route have all that its clients have seen, whatever its gateways report."""
    return route.is_proven and all(map(route.protects, route.mirrors_among(mirrors)))


def doubt(route: Route, reports: Mapping[str, GatewayReport], mirrored: failovers.Ends) -> str:
    """Return why the reports do not show that the protected topics have all that clients have seen. Empty if they do.

    Args:
        route: Synchronous route.
        reports: Latest reports of the gateways that are not silent.
        mirrored: Acknowledged ends of the mirror topics.
    """
    if not route.gateways:
        return "it has no gateway"
    if silent := sorted(route.gateways.keys() - reports.keys()):
        return f"these gateways do not report, and may go on without the standby: {some_of(silent)}"
    for name, report in reports.items():
        if report.released_ms:
            return f"the gateway {name} goes on without the standby"
        if report.known_revision < route.protection_revision or not report.witness.is_complete:
            return f"the gateway {name} cannot tell yet what its clients have seen"
    for topic, ends in failovers.seen_ends(
        (report.witness for report in reports.values()), route.protected_topics
    ).items():
        for index, end in enumerate(ends):
            if end > mirrored.get(topic, {}).get(index, 0):
                return f"the mirror of {topic}-{index} lacks records that clients may have seen"
    return ""


def check_spec(spec: RouteSpec) -> None:
    """Raise InvalidArgumentError if the values for synchronous acknowledgements are invalid."""
    if spec.sync_timeout_ms and not _SHORTEST_TIMEOUT_MS <= spec.sync_timeout_ms <= _LONGEST_TIMEOUT_MS:
        raise InvalidArgumentError(
            f"The sync timeout of {spec.sync_timeout_ms} ms is invalid; use {_SHORTEST_TIMEOUT_MS} ms to 1 h, or none.",
            field="route.sync_timeout_ms",
        )
    if spec.may_degrade and not spec.is_synchronous:
        raise InvalidArgumentError(
            "A sync timeout and a release are only for synchronous acknowledgements; remove them, or set acknowledge to SYNC.",
            field="route.sync_timeout_ms" if spec.sync_timeout_ms else "route.allow_release",
        )


def check_can_wait(spec: RouteSpec, link: Link, mirrors: Iterable[MirrorTopic]) -> None:
    """Raise FailedPreconditionError if a synchronous route would wait for a paused or throttled copy."""
    if not spec.is_synchronous:
        return
    paused = [mirror.name for mirror in spec.mirrors_among(mirrors) if mirror.paused]
    obstacles = (
        (link.paused, f'the link "{link.name}" is paused. Resume it'),
        (paused, f"these mirror topics are paused: {some_of(paused)}. Resume them"),
        (
            value_of(link.config, MAX_BYTES_PER_SECOND),
            f'the link "{link.name}" has {MAX_BYTES_PER_SECOND}. Remove that',
        ),
    )
    for applies, text in obstacles:
        if applies:
            raise FailedPreconditionError(
                f'The clients of the route "{spec.name}" would stall, because {text} first.',
                field="route.acknowledge",
                reason="ROUTE_IS_SYNCHRONOUS",
            )


def check_link_change(before: Link, after: Link, routes: Iterable[Route]) -> None:
    """Raise FailedPreconditionError if a pause or a limit of a link would stall the clients of a route."""
    is_limited = value_of(after.config, MAX_BYTES_PER_SECOND) and not value_of(before.config, MAX_BYTES_PER_SECOND)
    is_paused = after.paused and not before.paused
    for route in routes:
        if route.link == after.name and has_waiting_clients(route) and (is_paused or is_limited):
            what = "A pause" if is_paused else f"The property {MAX_BYTES_PER_SECOND}"
            raise _would_stall(
                route, f'{what} of the link "{after.name}"', "link.paused" if is_paused else "link.config"
            )


def check_not_awaited(mirror: MirrorTopic, routes: Iterable[Route], what: str) -> None:
    """Raise FailedPreconditionError if clients wait for a mirror topic. `what` names the command, such as "A pause"."""
    for route in routes:
        if has_waiting_clients(route) and mirror.name in route.protected_topics:
            raise _would_stall(route, f'{what} of the mirror topic "{mirror.name}"', "name")


def has_waiting_clients(route: Route) -> bool:
    """Return whether a route is synchronous, and has a standby for which its clients can wait."""
    return route.is_synchronous and route.active is Side.REMOTE


def _would_stall(route: Route, what: str, field: str) -> FailedPreconditionError:
    command = command_line("route update", [route.name], acknowledge="async")
    return FailedPreconditionError(
        f'{what} would stall the clients of the route "{route.name}", which wait for the standby. Give up that protection '
        f'first, with `{command}`, or with acknowledge = "ASYNC" in Terraform.',
        field=field,
        reason="ROUTE_IS_SYNCHRONOUS",
    )
