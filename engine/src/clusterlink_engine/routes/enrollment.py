"""Calls of gateways: store which processes serve a route, take their reports, and wait for a new desired state."""

import time
from collections import deque
from collections.abc import Collection

from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, LimitExceededError
from clusterlink_engine.base.printable import printable, some_of
from clusterlink_engine.model.gateway_reports import GatewayReport
from clusterlink_engine.model.gateway_workers import named, rivals
from clusterlink_engine.model.protection import with_unmirrored
from clusterlink_engine.model.route_rules import MAX_GATEWAYS
from clusterlink_engine.model.routes import Route
from clusterlink_engine.routes.gateways import SILENT_SECONDS, Gateways
from clusterlink_engine.state.store import StateStore

# A gateway that waited longer would count as silent.
_MAX_WAIT_SECONDS = SILENT_SECONDS / 2

_MAX_NAME = 255


class Enrollment:
    """Gateways of all routes. A process is stored before it gets the desired state, so that no switchover overlooks it."""

    def __init__(self, state: StateStore, gateways: Gateways) -> None:
        self._state = state
        self._gateways = gateways
        # Incarnations that have left. An overtaken report must not add them again.
        self._left: deque[str] = deque(maxlen=MAX_GATEWAYS)

    async def sync(self, report: GatewayReport, wait_seconds: float) -> Route | None:
        """Take a report, and return the route as soon as it is newer than the gateway knows. None if it is not in time.

        Raises:
            RequestError: The route does not exist, another process has replaced this one, or there are too many.
            StateError: The gateway was not stored.
        """
        _check(report)
        route = self._state.route(report.route, "route")
        if report.is_leaving:
            if _serves(route, report):
                self._gateways.take_last(route, report)
            self._left.append(report.incarnation)
            await self._state.change(self._state.routes, route.name, lambda stored: _without(stored, report))
        if report.incarnation in self._left:
            return None
        if not _serves(route, report):
            await self._state.change(self._state.routes, route.name, lambda stored: self._with(stored, report))
        self._gateways.take(report)
        end = time.monotonic() + min(wait_seconds, _MAX_WAIT_SECONDS)
        while _serves(route := self._state.route(report.route, "route"), report):
            if route.revision != report.known_revision:
                return route
            if (left := end - time.monotonic()) <= 0 or self._gateways.wants_next(report):
                break
            await self._gateways.change(left)
        return None

    def without_dead(self, route: Route, names: Collection[str]) -> Route:
        """Return a route without gateways that a user knows to be dead. Names that it does not have are ignored.

        Raises:
            FailedPreconditionError: One of them still reports.
        """
        dead = named(route.gateways, names)
        if alive := sorted(dead.difference(self._gateways.silent(route))):
            raise FailedPreconditionError(
                f"These gateways are not known to be dead: {some_of(alive)}. They have reported in the last "
                f"{SILENT_SECONDS:g} s, or the engine has only just started. Stop them, and try again.",
                field="dead_gateways",
                reason="GATEWAY_ALIVE",
            )
        remaining = {name: incarnation for name, incarnation in route.gateways.items() if name not in dead}
        return route.changed(gateways=remaining) if dead else route

    def _with(self, route: Route, report: GatewayReport) -> Route | None:
        """Return a route with the process of a report, or None if nothing is to be stored."""
        if _serves(route, report) or report.incarnation in self._left:
            return None
        replaced = rivals(route.gateways, report.name, report.incarnation)
        gateways = {name: kept for name, kept in route.gateways.items() if name not in replaced}
        gateways[report.name] = report.incarnation
        if not replaced:
            if sum(len(stored.gateways) for stored in self._state.routes.values()) >= MAX_GATEWAYS:
                raise LimitExceededError(
                    f"An engine can have {MAX_GATEWAYS} gateways, and each worker counts as one. Stop one, or remove "
                    "dead ones with a switchover. Give a gateway the same name after each restart."
                )
            if report.known_revision:  # It was taken for dead, so it has not held its clients.
                return route.with_gateways(gateways, f'The gateway "{report.name}" has returned.').changed(
                    is_proven=False
                )
            return route.changed(gateways=gateways)
        if report.known_revision:
            raise FailedPreconditionError(
                f'Another process has started as the gateway "{report.name}" of the route "{route.name}"; give each '
                "gateway its own name.",
                field="name",
                reason="GATEWAY_REPLACED",
            )
        return route.with_gateways(gateways, f'The gateway "{report.name}" was restarted.')


def _serves(route: Route, report: GatewayReport) -> bool:
    return route.gateways.get(report.name) == report.incarnation


def _without(route: Route, report: GatewayReport) -> Route | None:
    """Return a route without the process of a report, or None if it does not have it."""
    if not _serves(route, report):
        return None
    remaining = {name: incarnation for name, incarnation in route.gateways.items() if name != report.name}
    has_released = 0 < report.abandoned_attempt == route.attempt
    reason = f'The gateway "{report.name}" has released the writes.' if has_released else ""
    route = with_unmirrored(route, {*route.unmirrored_topics, *report.unmirrored_topics})
    return route.with_gateways(remaining, reason)


def _check(report: GatewayReport) -> None:
    for field, value in (("name", report.name), ("incarnation", report.incarnation)):
        if not 0 < len(value) <= _MAX_NAME or printable(value) != value:
            raise InvalidArgumentError(
                f'The {field} "{value[:40]}" of the gateway is invalid; use 1 to {_MAX_NAME} printable characters.',
                field=field,
            )
