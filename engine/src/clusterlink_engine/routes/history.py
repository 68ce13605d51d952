"""Events about routes: the ends of switchovers, gateways that come, go or fall silent, and gaps in the protection."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import duration
from clusterlink_engine.events.journal import Add
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.failovers import describe_loss, failover_of
from clusterlink_engine.model.protection import Protection, ProtectionState
from clusterlink_engine.model.routes import Route, RoutePhase, SwitchoverResult
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.state.view import View

_LOOK_SECONDS = 1.0

# Shorter waits are normal behind open transactions, and would flood the history.
_LONG_WAIT_MS = 10_000


class RouteHistory:
    """Listener of the state that reports what has happened to routes."""

    def __init__(self, state: View, add: Add) -> None:
        self._add = add
        self._known = dict(state.routes)
        self._silent: set[tuple[str, str, str]] = set()  # Route, gateway and incarnation.
        self._told: dict[str, ProtectionState] = {}  # State in the last event about the protection, by route.

    def __call__(self, changes: Mapping[str, Stored | None]) -> None:
        """Add the events of some changed records."""
        for key, route in changes.items():
            before = self._known.pop(key.removeprefix("route/"), None)
            if not isinstance(route, Route):
                continue
            self._known[route.name] = route
            for kind, state, text in _news(before or route, route):
                self._tell(route, kind, state, text)

    async def watch(self, gateways: Gateways, protection: Callable[[Route], Protection]) -> None:
        """Look periodically for what is not in the state, until cancelled."""
        while True:
            self.look(gateways)
            await asyncio.sleep(_LOOK_SECONDS)  # A new leader needs the first reports.
            self.look_at_protection(protection)

    def look_at_protection(self, protection: Callable[[Route], Protection]) -> None:
        """Add an event for each route that has become DEGRADED, has been WAITING for long, or is IN_SYNC after that."""
        synchronous = {name: route for name, route in self._known.items() if route.is_synchronous}
        self._told = {name: self._told.get(name, ProtectionState.IN_SYNC) for name in synchronous}
        for name, route in synchronous.items():
            if route.is_switching or route.active is Side.LOCAL:
                continue  # The move has events of its own.
            state, reason, since, _ = protection(route)
            age_ms = now_ms() - since if since else 0
            if state is self._told[name] or (state is ProtectionState.WAITING and age_ms < _LONG_WAIT_MS):
                continue
            self._told[name] = state
            began = f" This began {duration(age_ms / 1000)} ago." if since else ""
            if state is ProtectionState.DEGRADED:
                self._tell(route, EventKind.FAILURE, state, f"A failover may lose records, because {reason}.{began}")
            elif state is ProtectionState.WAITING:
                self._tell(route, EventKind.FAILURE, state, f"The {reason}.{began}")
            else:
                self._tell(route, EventKind.STATE, state, "It is in sync again.")

    def look(self, gateways: Gateways) -> None:
        """Add an event for each gateway that has fallen silent since the last look, or reports again."""
        before, self._silent = self._silent, set()
        for route in self._known.values():
            silent = gateways.silent(route)
            for name, incarnation in sorted(route.gateways.items()):
                key = route.name, name, incarnation
                if name in silent:
                    self._silent.add(key)
                    if key not in before:
                        self._tell(route, EventKind.FAILURE, "GATEWAY_SILENT", f'The gateway "{name}" does not report.')
                elif key in before:
                    self._tell(route, EventKind.STATE, "GATEWAY_REPORTS", f'The gateway "{name}" reports again.')

    def _tell(self, route: Route, kind: EventKind, state: str, text: str) -> None:
        message = f'Route "{route.name}": {text}'
        self._add(Event(time=datetime.now(UTC), kind=kind, link=route.link, state=state, message=message), "")


def _news(before: Route, route: Route) -> Iterator[tuple[EventKind, str, str]]:
    """Yield the kind, state and text of each event between two revisions."""
    for name, _ in sorted(route.gateways.items() - before.gateways.items()):
        yield EventKind.STATE, "GATEWAY_JOINED", f'The gateway "{name}" has started to serve it.'
    for name in sorted(before.gateways.keys() - route.gateways.keys()):
        yield EventKind.STATE, "GATEWAY_LEFT", f'The gateway "{name}" no longer serves it.'
    last = route.switchover
    if last is None:
        return
    if route.is_failover and route.attempt != before.attempt:
        yield EventKind.STATE, "FAILOVER_STARTED", "Its failover has begun, so the gateways close all connections."
    if route.active is not before.active:
        yield EventKind.STATE, "SWITCHED", f"Its clients use the {route.active} cluster now."
    if before.is_switching and route.phase is RoutePhase.READY:
        if route.is_failover and (loss := failover_of(route).loss) is not None:
            kind = EventKind.DATA_LOSS if loss.records or loss.unknown_reason else EventKind.STATE
            yield (
                kind,
                "FAILOVER_COMPLETED",
                " ".join(
                    [
                        "The failover is complete.",
                        describe_loss(loss, is_synchronous=route.is_synchronous),
                        *last.warnings,
                    ]
                ),
            )
        elif last.result is SwitchoverResult.COMPLETED:
            text = f"The switchover is complete. Writes were held for {last.pause_ms / 1000:.1f} s."
            yield EventKind.STATE, "SWITCHOVER_COMPLETED", " ".join([text, *last.warnings])
        else:
            yield EventKind.FAILURE, "SWITCHOVER_ROLLED_BACK", f"The switchover was aborted. {last.message}"
