"""Ask whether the engine would accept what its advice wants to suggest. It asks no cluster."""

from collections.abc import Sequence
from time import monotonic

from clusterlink_engine.checks.actions import SUGGESTIONS, Remedy
from clusterlink_engine.checks.advice import KINDS
from clusterlink_engine.checks.problems import Problem
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.lifecycle.status.source_owners import SourceOwners
from clusterlink_engine.model.link_scope import LinkScope
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.state.store import StateStore

# Each of thousands of mirror topics can ask about its whole link. They share the verdict for this time, or until a change.
_FRESH_SECONDS = 1.0


class Suggestions:
    """Connects advice with the rules of `model.admission`."""

    def __init__(self, state: StateStore, former_sources: FormerSources, owners: SourceOwners) -> None:
        self._state = state
        self._former_sources = former_sources
        self._owners = owners
        self._verdicts: dict[tuple[str, Remedy], bool] = {}
        self._fresh_until = 0.0
        state.listeners.append(lambda _: self._verdicts.clear())

    def scope(self, link: str) -> LinkScope:
        """Return a link as it is now, or raise NotFoundError."""
        return self.scope_of(self._state.link(link, "link"), self._state.mirrors_of(link))

    def scope_of(self, link: Link, mirrors: Sequence[MirrorTopic]) -> LinkScope:
        """Return a link with its routes, as if it had only these mirror topics."""
        routes = [route for _, route in sorted(self._state.routes.items()) if route.link == link.name]
        replaced = {mirror.name for mirror in mirrors if self._former_sources.is_replaced(mirror)}
        taken = {mirror.name: owner for mirror in mirrors if (owner := self._owners.of(mirror))}
        return LinkScope(link, mirrors, routes, replaced, taken)

    def checked(self, problem: Problem) -> Problem:
        """Return a problem that knows which of its remedies for a whole link would be refused."""
        if problem.link not in self._state.links:
            return problem
        remedies = [remedy for remedy in KINDS[problem.finding.code].actions if remedy in SUGGESTIONS]
        for_link = [remedy for remedy in remedies if SUGGESTIONS[remedy].is_for_link and SUGGESTIONS[remedy].has_rules]
        return problem._replace(refused=[remedy for remedy in for_link if not self._accepts(problem.link, remedy)])

    def _accepts(self, link: str, remedy: Remedy) -> bool:
        if monotonic() > self._fresh_until:
            self._verdicts.clear()
            self._fresh_until = monotonic() + _FRESH_SECONDS
        if (link, remedy) not in self._verdicts:
            self._verdicts[link, remedy] = SUGGESTIONS[remedy].is_accepted(self.scope(link))
        return self._verdicts[link, remedy]
