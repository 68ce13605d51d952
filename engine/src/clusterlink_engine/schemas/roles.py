"""Which registry follows the other, according to where the applications of the mirror topics are. Pure."""

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum, auto

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.schema_links import copies_schemas_of
from clusterlink_engine.schemas.versions import topic_of
from clusterlink_engine.state.view import View

_STOPPED = (Phase.FINISHING, Phase.RELEASING, Phase.STOPPED)


class LocalUse(Enum):
    """Who registers schemas in the local registry."""

    STANDBY = auto()
    """No application of the link."""
    DRILL = auto()
    """Only test applications."""
    ACTIVE = auto()
    """Applications of at least one topic."""


@dataclass(frozen=True, slots=True)
class Roles:
    """Roles of both registries. The remote one is never locked, because teams without a link may use it.

    Attributes:
        local_use: Who uses the local registry.
        copies_back: Whether records of the local cluster go to the remote one, so that their schemas must too.
        has_diverged_records: Whether a mirror topic may have records that were written to the local cluster.
        moved: Source topics whose applications use the local cluster.
        staying: Those that are mirrored to the local cluster, or are in a drill. None of their records goes the other way.
    """

    local_use: LocalUse = LocalUse.STANDBY
    copies_back: bool = False
    has_diverged_records: bool = False
    moved: frozenset[str] = frozenset()
    staying: frozenset[str] = frozenset()

    @property
    def have_all_moved(self) -> bool:
        """Whether no applications are left at the remote cluster."""
        return bool(self.moved) and not self.staying

    def owner(self, subject: str) -> Side:
        """Return the registry that decides about the deletions and the compatibility of a subject."""
        return Side.LOCAL if self.have_all_moved or topic_of(subject) in self.moved else Side.REMOTE


def roles_in(view: View, link: Link) -> Roles:
    """Return the roles of the registries of a link, for the mirror topics of all links whose schemas it copies."""
    links = {other.name for other in view.links.values() if copies_schemas_of(link, other)}
    return roles_of(
        [mirror for mirror in view.mirrors.values() if mirror.link in links],
        [name.removeprefix(link.topic_prefix) for name, former in view.former.items() if former.link in links],
    )


def roles_of(mirrors: Collection[MirrorTopic], former: Collection[str]) -> Roles:
    """Return the roles.

    Args:
        mirrors: Mirror topics whose schemas the link copies.
        former: Source topics whose mirror topics were stopped, and deleted then. Their applications are still there.
    """
    moved = {*former, *(mirror.source_topic for mirror in mirrors if _is_used_locally(mirror))}
    if moved:
        use = LocalUse.ACTIVE
    elif any(mirror.is_in_drill for mirror in mirrors):
        use = LocalUse.DRILL
    else:
        use = LocalUse.STANDBY
    return Roles(
        use,
        copies_back=any(mirror.direction is Direction.LOCAL_TO_REMOTE for mirror in mirrors),
        has_diverged_records=any(mirror.diverged for mirror in mirrors),
        moved=frozenset(moved),
        staying=frozenset(mirror.source_topic for mirror in mirrors if not _is_used_locally(mirror)),
    )


def _is_used_locally(mirror: MirrorTopic) -> bool:
    if mirror.direction is Direction.LOCAL_TO_REMOTE:
        return mirror.phase is not Phase.STOPPED
    return mirror.phase in _STOPPED and not mirror.is_in_drill
