"""All certificates that the engine leader knows, by the object that they belong to.

It asks no cluster. `PermissionWatch` connects to all brokers from time to time, which shows their renewals.
"""

import time
from collections.abc import Iterator

from clusterlink_engine.checks.facts.certificates import Certificates, OfProcess, of_link, of_route
from clusterlink_engine.checks.problems import Problem
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.links import Link
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.security.validity import Expiry
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.cluster import Cluster


class CertificateWatch:
    """Source of the facts about certificates for `status`, the link check, readiness and the metrics."""

    def __init__(self, context: LeaderContext, settings: Settings, local: Cluster, gateways: Gateways) -> None:
        self._state, self._local_worker, self._processes = context
        self._own, self._local, self._gateways = OfProcess(settings), local, gateways

    def by_link(self) -> dict[str, list[Expiry]]:
        """Return the certificates of this process by link. The name is empty for those of no link."""
        return {"": self._of_leader(), **{name: self._of_link(link) for name, link in self._state.links.items()}}

    def beside(self, link: Link) -> list[Expiry]:
        """Return the certificates on which a link depends apart from its own: those of the engine and of its gateways."""
        routes = (route for route in self._state.routes.values() if route.link == link.name)
        reported = (expiry for route in routes for expiry in of_route(route, self._gateways))
        return [*self._of_leader(), *self._processes.certificates(), *reported]

    def facts(self, link: Link) -> Certificates:
        """Return all certificates on which a link depends."""
        return Certificates([*self._of_link(link), *self.beside(link)], time.time())

    def problems(self) -> Iterator[Problem]:
        """Yield the problems of the engine and its links. Routes have their own facts."""
        by_link = self.by_link()
        by_link[""] += self._processes.certificates()
        for name, found in by_link.items():
            facts = Certificates(found, time.time())
            yield from (Problem(finding, facts, "link" if name else "engine", name, name) for finding in judge(facts))

    def _of_leader(self) -> list[Expiry]:
        return [*self._own.current(), *self._local.presented()]

    def _of_link(self, link: Link) -> list[Expiry]:
        runtime = self._local_worker.find(link.name)
        return of_link(link, runtime.inbound.source.cluster if runtime is not None else None)
