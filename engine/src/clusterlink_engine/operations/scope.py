"""What the plans of the failover and of the failback of a link share."""

from collections.abc import Sequence
from typing import NamedTuple

from clusterlink_engine.base.printable import counted
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.transition_table import is_remote
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.state.store import StateStore


class LinkScope(NamedTuple):
    """Link with its mirror topics and routes at one moment. `served` are the routes that have mirror topics."""

    link: Link
    mirrors: Sequence[MirrorTopic]
    routes: Sequence[Route]
    served: Sequence[Route]

    @classmethod
    def of(cls, state: StateStore, link: str) -> "LinkScope":
        """Look at a link, or raise NotFoundError."""
        mirrors = state.mirrors_of(link)
        routes = [route for _, route in sorted(state.routes.items()) if route.link == link]
        return cls(
            state.link(link, "link"), mirrors, routes, [route for route in routes if route.mirrors_among(mirrors)]
        )

    def reversing_back(self) -> list[str]:
        """Return the mirror topics without a route whose reverse to the remote cluster still waits."""
        waiting = [
            mirror
            for mirror in self.mirrors
            if is_remote(mirror) and mirror.phase is Phase.PROMOTING and mirror.is_being_reversed
        ]
        return names_of(without_route(waiting, self.routes))


# Mirror topics that are asked what they wait for.
_ASKED = 50


async def waiting_text(services: LeaderServices, mirrors: Sequence[MirrorTopic], what: str) -> str:
    """Say that a plan waits for mirror topics, with the first reason that one of them gives."""
    topics = (await services.descriptions.of(names_of(mirrors[:_ASKED]))).values()
    details = (f"{topic.name}: {topic.state_detail}" for topic in topics if topic.state_detail)
    return "; ".join(filter(None, [f"{what} {counted(len(mirrors), 'mirror topic')}", next(details, "")]))


def route_text(route: Route) -> str:
    """Say that a plan waits for the switchover or the failover of a route."""
    message = route.switchover.message if route.switchover else ""
    return ": ".join(filter(None, [f"the route {route.name} is {route.phase}", message]))


def without_route(mirrors: Sequence[MirrorTopic], routes: Sequence[Route]) -> list[MirrorTopic]:
    """Return the mirror topics that move with none of these routes."""
    return [mirror for mirror in mirrors if not any(route.covers(mirror) for route in routes)]


def names_of(mirrors: Sequence[MirrorTopic]) -> list[str]:
    """Return the names of mirror topics."""
    return [mirror.name for mirror in mirrors]
