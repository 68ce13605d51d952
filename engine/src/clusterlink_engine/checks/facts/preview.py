"""Facts for the previews of commands."""

from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.filters import Filter
from clusterlink_engine.model.links import EARLIEST, Link
from clusterlink_engine.model.lost_records import Part
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Operation
from clusterlink_proto.operations.table import Verb

Mirrors = Sequence[Described]
Links = Mapping[str, Link]


class CutoverRequest(NamedTuple):
    """Promote, reverse or failover of at least one mirror topic."""

    action: Verb
    mirrors: Mirrors
    links: Links
    is_drill: bool = False
    skips_offsets: bool = False


class LiveSource(NamedTuple):
    """Source that responds during the preview of a failover, with the offsets per second that it receives."""

    rate: float


class SelectedTopics(NamedTuple):
    """Names of the source topics that the filters of a link select. `mirrors` are those that are mirror topics."""

    topics: Sequence[str]
    mirrors: Collection[str] = ()
    filters: Collection[Filter] = ()


class ChosenFeatures(NamedTuple):
    """Link whose filters or switches a user has just set."""

    link: Link


class UnseenRegistry(NamedTuple):
    """Topic with schemas that is to become a mirror, on a cluster whose groups the engine cannot all see."""

    text: str


class LinkChange(NamedTuple):
    """Link before and after an update, with its mirror topics."""

    before: Link
    after: Link
    mirrors: Sequence[MirrorTopic]


class RoutedFailover(NamedTuple):
    """Failover of some topics to which a route leads. `remaining` are its other topics that are still mirrored."""

    route: str
    topics: Sequence[str]
    remaining: Sequence[str]


class Applications(NamedTuple):
    """Producers and consumer groups of at least one mirror topic in a cutover. `at` is in milliseconds since 1970."""

    change: Operation
    mirrors: Mirrors
    groups: Sequence[AffectedGroup]
    groups_error: str
    at: int


class RemovalRequest(NamedTuple):
    """Deletion of mirror topics. The topics of those in `destroyed` are deleted with their data."""

    mirrors: Mirrors
    destroyed: Mirrors = ()
    links: Links = MappingProxyType({})


class SetsLeft(NamedTuple):
    """Records in the sets of mirror topics that are deleted, or of their link. `unread` may lack further ones."""

    link: str
    parts: Sequence[Part]
    unread: Sequence[str] = ()


class Rebuild(NamedTuple):
    """Rebuild of a FAILED or DEGRADED mirror topic, from the start offset `start`. `last_copies` has sentences."""

    mirror: Described
    is_source_replaced: bool = False
    start: str = EARLIEST
    last_copies: str = ""
    are_lost: bool = False


class Retention(NamedTuple):
    """Change of the retention of a mirror topic."""

    before: MirrorTopic
    retention_ms: int
