"""Latest reports of the gateways. They are only in memory, because gateways repeat them every second."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import replace

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.model.doubts import Doubt
from clusterlink_engine.model.gateway_reports import GatewayReport, RouteClient, WitnessReport
from clusterlink_engine.model.route_rules import MAX_GATEWAYS
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.state.view import View

SILENT_SECONDS = 5.0

# Gateways report every second.
OVERDUE_SECONDS = 1.5

# Time in which gateways find a new engine leader.
_FINDING_SECONDS = 2 * SILENT_SECONDS

# A gateway learns of a member by its heartbeat. By default, a client reconnects and sends one within this time.
_LEARNING_SECONDS = 8.0


class Gateways:
    """Reports of the gateways of all routes. Only those of the processes that a route has stored count.

    Attributes:
        listeners: Called after each new report.
    """

    def __init__(self, state: View, clock: Callable[[], float] = time.monotonic) -> None:
        self.listeners: list[Callable[[], None]] = []
        self._state = state
        self._clock = clock
        self._began_at = clock()
        # Report and its time, by route and gateway.
        self._latest: dict[tuple[str, str], tuple[GatewayReport, float]] = {}
        # Those of its keys whose next report is awaited.
        self._asked: set[tuple[str, str]] = set()
        # Processes of each route, and the time at which they last changed.
        self._processes: dict[str, tuple[dict[str, str], float]] = {}
        # Last reports of the processes that have left during the running switchover, by route.
        self._departed: dict[str, deque[GatewayReport]] = {}
        # Last witnesses of the processes that have ended, by route.
        self._former: dict[str, deque[WitnessReport]] = {}
        self._news = asyncio.Event()
        self._change = asyncio.Event()
        state.listeners.append(self._on_change)

    def take(self, report: GatewayReport) -> None:
        """Remember a report, unless a later one has overtaken it."""
        key = report.route, report.name
        last, _ = self._latest.get(key, (report, 0.0))
        if last.incarnation != report.incarnation or last.number <= report.number:
            self._latest[key] = report, self._clock()
            self._asked.discard(key)
            self._announce()
            for listener in self.listeners:
                listener()

    def take_last(self, route: Route, report: GatewayReport) -> None:
        """Keep the report of a process that leaves until the end of a running switchover.

        Its clients move too. The other gateways hold their requests, and so do not learn what they use.
        """
        self._keep_witness(report)
        if route.is_switching:
            self._departed.setdefault(route.name, deque(maxlen=MAX_GATEWAYS)).append(report)

    def _keep_witness(self, report: GatewayReport) -> None:
        if report.witness.ends:
            self._former.setdefault(report.route, deque(maxlen=MAX_GATEWAYS)).append(report.witness)

    def witnesses(self, route: Route) -> list[WitnessReport]:
        """Return what the processes of a route have seen in its generation, also those that have ended."""
        present = [report.witness for report in self.reports(route).values()]
        former = list(self._former.get(route.name, ()))
        # The members of an ended process have gone on at another one, unless the cluster was lost already.
        if any(witness.groups for witness in present):
            former = [replace(witness, groups=()) for witness in former]
        return [witness for witness in (*former, *present) if witness.generation == route.generation]

    async def news(self, seconds: float) -> None:
        """Wait until a report arrives or a route changes, but not longer than `seconds`."""
        await wait_for(self._news, seconds)

    async def change(self, seconds: float) -> None:
        """Wait until a route changes or reports are wanted, but not longer than `seconds`."""
        await wait_for(self._change, seconds)

    async def refresh(self, route: Route, max_age: float) -> None:
        """Ask the gateways whose reports are older than `max_age` seconds, and wait until each has reported or is silent."""
        since = self._clock() - max_age
        self._asked.update((route.name, name) for name, (_, at) in self._heard(route).items() if at < since)
        self._wake_calls()
        while any(self._clock() - SILENT_SECONDS <= at < since for _, at in self._heard(route).values()):
            await self.news(OVERDUE_SECONDS / 10)

    def wants_next(self, report: GatewayReport) -> bool:
        """Return whether the call with a report should end now, so that its gateway reports again."""
        return (report.route, report.name) in self._asked

    def reports(self, route: Route) -> dict[str, GatewayReport]:
        """Return the latest reports by gateway. A gateway that this leader has not heard yet is missing."""
        return {name: report for name, (report, _) in self._heard(route).items()}

    def absent(self, route: Route) -> list[str]:
        """Return the gateways that have not reported for several seconds, or not to this leader."""
        return sorted(route.gateways.keys() - {name for name, age in self.ages(route).items() if age <= SILENT_SECONDS})

    def silent(self, route: Route) -> list[str]:
        """Return the absent gateways, except those that may still be looking for this leader."""
        is_new, heard = self._clock() < self._began_at + _FINDING_SECONDS, self._heard(route)
        return [name for name in self.absent(route) if name in heard or not is_new]

    def active_problems(self, route: Route) -> dict[str, str]:
        """Return why gateways cannot connect to the active cluster, by gateway."""
        return {report.name: report.active_problem for report in self._in_phase(route) if report.active_problem}

    def target_problems(self, route: Route) -> dict[str, str]:
        """Return why the clients of gateways could not work on the cluster that is not active, by gateway."""
        return {report.name: report.target_problem for report in self._in_phase(route) if report.target_problem}

    def overfull(self, route: Route) -> list[str]:
        """Return the gateways that cannot list all their clients."""
        return [report.name for report in self._with_departed(route) if report.has_more_clients]

    def ages(self, route: Route) -> dict[str, float]:
        """Return the seconds since the latest report of each gateway that this leader has heard."""
        return {name: self._clock() - at for name, (_, at) in self._heard(route).items()}

    def unconfirmed(self, route: Route) -> list[str]:
        """Return the gateways that have not confirmed the current phase."""
        confirmed = {report.name for report in self._in_phase(route) if report.confirms}
        return sorted(route.gateways.keys() - confirmed)

    def abandoning(self, route: Route) -> list[str]:
        """Return the gateways that have released the writes of the latest switchover by themselves."""
        return [name for name, report in self.reports(route).items() if 0 < report.abandoned_attempt == route.attempt]

    def clients(self, route: Route) -> list[RouteClient]:
        """Return the clients of all gateways."""
        return [client for report in self._with_departed(route) for client in report.clients]

    def doubts(self, route: Route) -> list[Doubt]:
        """Return the batches for which gateways wait. The last report of a dead one does not count."""
        absent = self.absent(route)
        return [doubt for name, report in self.reports(route).items() if name not in absent for doubt in report.doubts]

    def is_learning(self, route: Route) -> bool:
        """Return whether clients may be on their way to another gateway, because one has just started or left."""
        return route.name in self._processes and self._clock() < self._processes[route.name][1] + _LEARNING_SECONDS

    def pause_ms(self, route: Route) -> int:
        """Return the longest time for which a gateway has held requests, from the reports about the current phase."""
        return max((report.pause_ms for report in self._in_phase(route)), default=0)

    def arrived_members(self, route: Route) -> set[str]:
        """Return the member ids of the migrating members that have arrived, from the reports about the current phase."""
        reports = [report for report in self._with_departed(route) if report.known_revision >= route.phase_revision]
        return {member for report in reports for member in report.arrived_members}

    def _with_departed(self, route: Route) -> list[GatewayReport]:
        return [*self.reports(route).values(), *self._departed.get(route.name, ())]

    def _in_phase(self, route: Route) -> list[GatewayReport]:
        return [report for report in self.reports(route).values() if report.known_revision >= route.phase_revision]

    def _heard(self, route: Route) -> dict[str, tuple[GatewayReport, float]]:
        return {
            name: latest
            for name, incarnation in sorted(route.gateways.items())
            if (latest := self._latest.get((route.name, name))) and latest[0].incarnation == incarnation
        }

    def _on_change(self, changes: Mapping[str, Stored | None]) -> None:
        if any(key.startswith("route/") for key in changes):
            routes = self._state.routes
            for (route, name), (report, _) in list(self._latest.items()):
                if route not in routes or routes[route].gateways.get(name) != report.incarnation:
                    self._keep_witness(report)
                    del self._latest[route, name]
                    self._asked.discard((route, name))
            self._former = {name: witnesses for name, witnesses in self._former.items() if name in routes}
            self._processes = {name: self._since(route) for name, route in self._state.routes.items()}
            switching = {name for name, route in self._state.routes.items() if route.is_switching}
            self._departed = {name: reports for name, reports in self._departed.items() if name in switching}
            self._wake_calls()
            self._announce()

    def _since(self, route: Route) -> tuple[dict[str, str], float]:
        known = self._processes.get(route.name)
        return known if known is not None and known[0] == route.gateways else (route.gateways, self._clock())

    def _wake_calls(self) -> None:
        self._change.set()
        self._change = asyncio.Event()

    def _announce(self) -> None:
        self._news.set()
        self._news = asyncio.Event()
