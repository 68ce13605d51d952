"""Facts for `status`: what the engine leader knows without asking a cluster. Times are milliseconds since 1970."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.facts.certificates import of_route
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.finding import Finding, Requirement
from clusterlink_engine.coordination.group import Member
from clusterlink_engine.coordination.lost_processes import LostProcess
from clusterlink_engine.lifecycle.status.overview import LinkNow, Snapshot, TopicNow
from clusterlink_engine.model import failovers, switchovers
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.lost_records import Part
from clusterlink_engine.model.protection import Protection
from clusterlink_engine.model.reach import CutOff
from clusterlink_engine.model.routes import Route, other_side
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.security.validity import Expiry


class EngineStatus(NamedTuple):
    """The engine, with its `warnings` as sentences, and its processes that cannot do their work."""

    snapshot: Snapshot
    warnings: Sequence[str] = ()
    lost: Sequence[LostProcess] = ()
    not_joined: Sequence[Member] = ()
    cut_off: Sequence[CutOff] = ()
    why_no_lease: str = ""
    reached_by_others: Collection[str] = ()
    is_moving: bool = False


class LinkStatus(NamedTuple):
    """Link, with the permissions that it lacks."""

    link: LinkNow
    at: int
    missing: Mapping[Requirement, Finding] = {}


class Sides(NamedTuple):
    """Link, and whether its remote cluster is known to be the local one."""

    link: Link
    is_one_cluster: bool


class LinkAccount(NamedTuple):
    """Account of the lost records of a link, which may have been deleted."""

    link: str
    parts: Sequence[Part]


class TopicStatus(NamedTuple):
    """Mirror topic. Only the texts of its findings depend on `described`, which is costly to make."""

    topic: TopicNow
    at: int
    is_source_down: bool
    described: Described = Described()


class RouteNow(NamedTuple):
    """Route at one time.

    Attributes:
        route: Stored record.
        at: Time of the look.
        silent: Names of its silent gateways.
        heard_at: Time of the latest report of each gateway that this leader has heard.
        connections: Number of connections in these reports.
        can_cancel: Whether a switchover runs that can be aborted.
        unusable: Why gateways cannot use a cluster, by its side and by gateway.
        left_behind: Topics that were failed over without it.
        protection: State of its synchronous acknowledgements.
        certificates: Certificates that its gateways have reported.
    """

    route: Route
    at: int
    silent: list[str]
    heard_at: Mapping[str, int]
    connections: Mapping[str, int]
    can_cancel: bool
    unusable: Mapping[Side, Mapping[str, str]] = {}
    left_behind: Sequence[str] = ()
    protection: Protection = Protection()
    certificates: Sequence[Expiry] = ()


def look(route: Route, gateways: Gateways, mirrors: switchovers.Mirrors, now: int) -> RouteNow:
    """Return a route with what the leader knows about it in memory."""
    return RouteNow(
        route,
        now,
        gateways.silent(route),
        {name: now - round(seconds * 1000) for name, seconds in gateways.ages(route).items()},
        {name: report.connections for name, report in gateways.reports(route).items()},
        switchovers.can_abort(route, mirrors),
        {route.active: gateways.active_problems(route), other_side(route.active): gateways.target_problems(route)},
        failovers.left_behind(route, mirrors),
        certificates=of_route(route, gateways),
    )
