"""The link check: everything that a link needs on both clusters. Nothing is changed."""

from collections.abc import Callable, Collection, Iterable, Mapping

from clusterlink_engine.checks.facts.link.gathering import EngineSettings, Gathering
from clusterlink_engine.checks.facts.link.resources import Routed
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.permissions import Feature
from clusterlink_engine.errors import Side
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.secret_fields import secrets_of
from clusterlink_engine.state.keyring import HOW_TO_MAKE_ONE
from clusterlink_engine.state.store import StateStore

DEFAULT_SECONDS = 10.0

Results = Mapping[Requirement, Finding]
"""Finding for each requirement, in the order in which users see them."""


class LinkCheck:
    """Checks links against both clusters, within a time limit. Whatever is still unknown then is UNKNOWN."""

    def __init__(
        self, engine: EngineSettings, state: StateStore, clients_of: Callable[[Route], Iterable[RouteClient]]
    ) -> None:
        self._gathering = Gathering(engine)
        self._state = state
        self._clients_of = clients_of

    async def check(self, link: Link, topics: Collection[str], seconds: float) -> Results:
        """Check an existing link. `topics` are source topics in addition to those that are mirrored."""
        mirrors = self._state.mirrors_of(link.name)
        mirrored = {mirror.source_topic: mirror.name for mirror in mirrors if mirror.phase is not Phase.STOPPED}
        sources = dict.fromkeys(topics, "") | mirrored
        return results(await self._gathering.check(link, sources, seconds=seconds, routed=self._routed(link.name)))

    async def check_new(self, link: Link, topics: Collection[str], seconds: float) -> Results:
        """Check a link that does not exist yet."""
        found = await self._gathering.check(link, dict.fromkeys(topics, ""), seconds=seconds, is_new=True)
        if not self._state.can_encrypt and secrets_of(link):
            key = Requirement("key for the link's secrets", Side.LOCAL, Feature.STATE, is_required=True)
            found.append(key.found("STATE_KEY", Severity.ERROR, HOW_TO_MAKE_ONE))
        return results(found)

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
