"""Check the clients of the gateways again while a switchover runs, because some may have begun since its checks."""

from collections.abc import Iterable
from typing import NamedTuple

from clusterlink_engine.base.aio import both
from clusterlink_engine.checks.facts.compatibility import consumer_groups, read_accepted, with_consumer_protocol
from clusterlink_engine.checks.facts.route import ClientSupport, Compatibility, GatewayClients, RouteSetup
from clusterlink_engine.checks.facts.survey import read_access
from clusterlink_engine.checks.finding import Finding
from clusterlink_engine.checks.rules import route_setup
from clusterlink_engine.checks.selection import for_switchover, judge, refuses
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.switchovers import switchover_of
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.routes.stage import ClientCheck
from clusterlink_engine.wire.cluster import Cluster

# The result of a switchover has room for a limited number of warnings, and those about its groups come later.
_MAX_WARNINGS = 10


class _Checked(NamedTuple):
    """What the checks of a switchover have found. `risks` has the code and subject of each finding."""

    attempt: int
    active: ClientSupport
    target: ClientSupport
    risks: set[tuple[str, str]]


class Newcomers:
    """Results of the last checks of each route. They save requests while writes are held.

    A new engine leader has none. It asks the clusters again, and names all risks in the result.
    """

    def __init__(self, gateways: Gateways) -> None:
        self._gateways = gateways
        self._checked: dict[str, _Checked] = {}

    def begin(self, route: Route, facts: Iterable[object], findings: Iterable[Finding]) -> None:
        """Remember the checks for the next switchover of a route."""
        for known in facts:
            if isinstance(known, Compatibility):
                self._checked[route.name] = _Checked(route.attempt + 1, known.active, known.target, _risks(findings))

    async def check(self, route: Route, old: Cluster, target: Cluster) -> ClientCheck:
        """Return what is new about the clients before the point of no return.

        Raises:
            KafkaError: A cluster does not respond.
        """
        if (checked := self._of(route)) is None:
            checked = _Checked(route.attempt, *await both(_accepted(old), _accepted(target)), set())
        clients = self._gateways.clients(route)
        groups = consumer_groups(clients, {})
        checked = checked._replace(target=await with_consumer_protocol(target, checked.target, groups))
        self._checked[route.name] = checked
        problems = self._gateways.target_problems(route)
        setup = RouteSetup(route, {}, (), self._gateways.overfull(route), problems, clients)
        found = [*route_setup.gateways.judge(setup), *self._judge(route, checked)]
        refusal = next((finding.text for finding in found if refuses(finding)), None)
        return ClientCheck(refusal, _new_risks(found, checked.risks))

    def warnings(self, route: Route) -> list[str]:
        """Return the risks of the clients that have appeared only in the write stall. No cluster is asked."""
        if (checked := self._of(route)) is None:
            return []
        found = self._judge(route, checked)
        # After the switch, other topics are those of the new cluster, so nothing stays behind.
        return _new_risks([finding for finding in found if finding.code != "TOPIC_OUTSIDE_ROUTE"], checked.risks)

    def _of(self, route: Route) -> _Checked | None:
        checked = self._checked.get(route.name)
        return checked if checked is not None and checked.attempt == route.attempt else None

    def _judge(self, route: Route, checked: _Checked) -> list[Finding]:
        switchover, clients = switchover_of(route), self._gateways.clients(route)
        return judge(
            GatewayClients(switchover.topics, clients),
            Compatibility(switchover.to, clients, checked.active, checked.target, consumer_groups(clients, {})),
        )


async def _accepted(cluster: Cluster) -> ClientSupport:
    return await read_accepted(cluster, await read_access(cluster))


def _risks(findings: Iterable[Finding]) -> set[tuple[str, str]]:
    return {(finding.code, name) for finding in findings for name in finding.subject}


def _new_risks(findings: Iterable[Finding], known: set[tuple[str, str]]) -> list[str]:
    new = for_switchover(finding for finding in findings if refuses(finding) or not _risks([finding]) <= known)
    texts = [f"This risk has appeared after the checks: {finding.text}" for finding in new[:_MAX_WARNINGS]]
    return texts + (["Further risks have appeared after the checks."] if len(new) > _MAX_WARNINGS else [])
