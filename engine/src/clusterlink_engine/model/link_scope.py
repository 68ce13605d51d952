"""A link with its mirror topics and routes, and the part of them that a failback moves. Pure."""

from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.links import Direction, Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.transition_table import is_remote
from clusterlink_proto.operations.table import Verb


class Owner(Enum):
    """What has taken over a former source, so that no restore may touch it."""

    LINK = auto()
    """It is the mirror of another link, which may be in a drill."""
    RECOVERY = auto()
    """Another recovery, such as the failback of a second standby, has brought it back."""


class LinkScope(NamedTuple):
    """Link at one moment.

    Attributes:
        routes: Its routes, sorted by name.
        replaced_sources: Stopped mirror topics whose former sources are known to be deleted or re-created.
        taken_sources: Those whose former sources are known to have another owner.
    """

    link: Link
    mirrors: Sequence[MirrorTopic]
    routes: Sequence[Route] = ()
    replaced_sources: Collection[str] = ()
    taken_sources: Mapping[str, Owner] = {}

    def served_routes(self) -> list[Route]:
        """Return the routes that have mirror topics."""
        return [route for route in self.routes if any(map(route.covers, self.mirrors))]

    def inbound(self) -> list[MirrorTopic]:
        """Return the mirror topics whose mirror is, or was, on the local cluster."""
        return [mirror for mirror in self.mirrors if mirror.direction is Direction.REMOTE_TO_LOCAL]

    def reversing_back(self) -> list[str]:
        """Return the mirror topics without a route whose reverse to the remote cluster still waits."""
        waiting = [mirror for mirror in self.mirrors if mirror.phase is Phase.PROMOTING and mirror.is_being_reversed]
        return names_of(without_route([*filter(is_remote, waiting)], self.routes))


class FailbackScope(NamedTuple):
    """What a failback still has to move. A mirror topic is first `stopped`, then `away`, and then back.

    Attributes:
        whole: All of the link.
        stopped: Mirror topics that were failed over, or promoted if their route moves. Their former sources become mirrors.
        away: Mirror topics whose mirror is on the remote cluster, and that have to be reversed.
        routes: Routes that lead to these topics on the local cluster.
    """

    whole: LinkScope
    stopped: Sequence[MirrorTopic]
    away: Sequence[MirrorTopic]
    routes: Sequence[Route]

    @classmethod
    def of(cls, scope: LinkScope) -> "FailbackScope":
        """Find the part of a link that has left the remote cluster."""
        inbound = [mirror for mirror in scope.inbound() if mirror.phase not in (Phase.DETACHING, Phase.DELETING)]
        failed_over = [mirror for mirror in inbound if mirror.stop is Verb.FAILOVER and not mirror.renamed]
        away = [mirror for mirror in scope.mirrors if mirror.has_left_remote]
        local_routes = [route for route in scope.routes if route.active is Side.LOCAL]
        routes = [route for route in local_routes if any(map(route.covers, [*failed_over, *away]))]
        # A promote was meant to last, but a route cannot move without all its topics.
        promoted = [mirror for mirror in inbound if mirror.stop is Verb.PROMOTE and mirror.phase is Phase.STOPPED]
        promoted_with_route = [mirror for mirror in promoted if not without_route([mirror], routes)]
        return cls(scope, failed_over + promoted_with_route, away, routes)

    @property
    def link(self) -> Link:
        """The link."""
        return self.whole.link

    @property
    def mirrors(self) -> list[MirrorTopic]:
        """All mirror topics that are not back yet."""
        return [*self.stopped, *self.away]

    @property
    def direct(self) -> list[MirrorTopic]:
        """Those of them whose applications have no gateway."""
        return without_route(self.mirrors, self.routes)

    @property
    def changes_mode(self) -> bool:
        """Whether the link has to become BIDIRECTIONAL first."""
        return bool(self.mirrors) and self.link.mode is not LinkMode.BIDIRECTIONAL


def without_route(mirrors: Sequence[MirrorTopic], routes: Sequence[Route]) -> list[MirrorTopic]:
    """Return the mirror topics that move with none of these routes."""
    return [mirror for mirror in mirrors if not any(route.covers(mirror) for route in routes)]


def names_of(mirrors: Sequence[MirrorTopic]) -> list[str]:
    """Return the names of mirror topics."""
    return [mirror.name for mirror in mirrors]
