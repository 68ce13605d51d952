"""The link check: everything that a link needs on both clusters. Nothing is changed."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping

from clusterlink_engine.checks.facts.link.gathering import EngineSettings, gather
from clusterlink_engine.checks.facts.link.observed import Secrets
from clusterlink_engine.checks.facts.link.resources import Routed
from clusterlink_engine.checks.finding import Finding, Requirement
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.secret_fields import secrets_of
from clusterlink_engine.state.store import StateStore

DEFAULT_SECONDS = 10.0

# Maximum number of concurrent checks of existing links, and also of new ones, because each has its
# own connections. Viewers can only check existing links, so they cannot delay admins.
_AT_ONCE = 4

Results = Mapping[Requirement, Finding]
"""Finding for each requirement, in the order in which users see them."""


class LinkCheck:
    """Checks links against both clusters, within a time limit. Whatever is still unknown then is UNKNOWN."""

    def __init__(
        self, engine: EngineSettings, state: StateStore, clients_of: Callable[[Route], Iterable[RouteClient]]
    ) -> None:
        self._engine = engine
        self._state = state
        self._clients_of = clients_of
        self._existing, self._new = asyncio.Semaphore(_AT_ONCE), asyncio.Semaphore(_AT_ONCE)

    async def check(self, link: Link, topics: Collection[str], seconds: float) -> Results:
        """Check an existing link. `topics` are source topics in addition to those that are mirrored."""
        mirrors = self._state.mirrors_of(link.name)
        mirrored = {mirror.source_topic: mirror.name for mirror in mirrors if mirror.phase is not Phase.STOPPED}
        sources = dict.fromkeys(topics, "") | mirrored
        async with self._existing:
            return results(judge(*await gather(self._engine, link, sources, self._routed(link.name), seconds)))

    async def check_new(self, link: Link, topics: Collection[str], seconds: float) -> Results:
        """Check a link that does not exist yet."""
        async with self._new:
            facts = await gather(self._engine, link, dict.fromkeys(topics, ""), None, seconds)
        return results(judge(*facts, Secrets(bool(secrets_of(link)), self._state.can_encrypt)))

    def _routed(self, link: str) -> Routed | None:
        routes = [route for route in self._state.routes.values() if route.link == link]
        if not routes:
            return None
        mirrors = [mirror for route in routes for mirror in route.mirrors_among(self._state.mirrors_of(link))]
        clients = [client for route in routes for client in self._clients_of(route)]
        return Routed(
            frozenset(mirror.source_topic for mirror in mirrors),
            frozenset(group for client in clients for group in client.groups if group),
            frozenset(name for client in clients for name in client.transactional_ids if name),
        )


def results(findings: Iterable[Finding]) -> Results:
    """Return findings by their requirements."""
    return {finding.requirement: finding for finding in findings if finding.requirement is not None}
