"""Keep the protected topics of a synchronous route and its proof up to date, and tell its state."""

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.model import protection
from clusterlink_engine.model.gateway_reports import GatewayReport
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.protection import WAITING_MS, Protection, ProtectionState
from clusterlink_engine.model.routes import Route, RoutePhase
from clusterlink_engine.replication.status import Blocker
from clusterlink_engine.routes.gateways import OVERDUE_SECONDS
from clusterlink_engine.routes.stage import RouteParts, RouteStage

LOOK_SECONDS = 0.25

OVERTAKEN = "had records that their source has deleted before they were copied"

_CAUSES = {
    Blocker.NO_SOURCE_LEADER: "the engine finds no leader of its source",
    Blocker.FETCH_REFUSED: "the engine cannot fetch from its source",
    Blocker.NO_MIRROR_LEADER: "its mirror has no leader that responds",
    Blocker.STATE_NOT_WRITABLE: "the state topic cannot be written",
    Blocker.DISK_FULL: "a disk of the local cluster is nearly full",
    Blocker.WRITE_REFUSED: "the local cluster refuses its next batch",
    Blocker.OPEN_TRANSACTION: "a transaction is open in it",
    None: "the copy is behind",
}


def is_due(stage: RouteStage) -> bool:
    """Return whether `keep_protection` has to run."""
    return stage.route.is_synchronous and stage.phase in (RoutePhase.READY, RoutePhase.SETTLING)


async def keep_protection(stage: RouteStage) -> None:
    """Protect the topics that have caught up, and store the proof as soon as there is one: a side step."""
    parts = stage.parts

    def followed(route: Route) -> Route | None:
        mirrors = route.mirrors_among(parts.state.mirrors.values())
        new = [mirror for mirror in mirrors if not route.protects(mirror)]
        wanted = protection.wanted_topics(
            route, mirrors, {mirror.name for mirror in new if _has_caught_up(parts, mirror)}
        )
        if wanted != route.protected_topics:
            return route.protecting(wanted)
        unmirrored = without_mirror(parts, route, mirrors)
        if (changed := protection.with_unmirrored(route, unmirrored)) is not route:
            return changed
        may_prove = bool(wanted) and not route.may_degrade and not unmirrored
        is_proven = may_prove and (route.is_proven or not _doubt(parts, route))
        return route.changed(is_proven=is_proven) if is_proven != route.is_proven else None

    if followed(stage.route) is not None:
        await stage.store(followed)


def look(parts: RouteParts, route: Route) -> Protection:
    """Return the state of a route's protection."""
    if not route.is_synchronous:
        return Protection()
    if route.active is Side.LOCAL:
        return Protection(ProtectionState.DEGRADED, "its clients use the local cluster, from which it cannot fail over")
    now, reports, clients = now_ms(), _reports(parts, route).values(), parts.gateways.clients(route)
    mirrors = route.mirrors_among(parts.state.mirrors.values())
    gaps = {
        "were written, but have no mirror in the route": without_mirror(parts, route, mirrors),
        "are not protected until their mirrors have caught up": [
            mirror.name for mirror in mirrors if not route.protects(mirror)
        ],
        "have a failed mirror": [mirror.name for mirror in mirrors if parts.state.failures(mirror)],
        OVERTAKEN: overtaken(parts, route),
    }
    lacks = [f"these topics {text}: {some_of(names)}" for text, names in gaps.items() if names]
    careless = sorted({client.client_id for client in clients if client.uses_acks_zero})
    unprotected = (*lacks, *([f"these clients write with acks=0: {some_of(careless)}"] if careless else []))
    longest = max(reports, key=lambda report: report.sync_wait_ms, default=None)
    if longest is not None and longest.sync_wait_ms >= WAITING_MS:
        return Protection(ProtectionState.WAITING, _wait(parts, longest), now - longest.sync_wait_ms, unprotected)
    released_ms = max((report.released_ms for report in reports), default=0)
    if reason := next(iter(lacks), "") or ("" if route.is_proven else _doubt(parts, route)):
        return Protection(ProtectionState.DEGRADED, reason, now - released_ms if released_ms else 0, unprotected)
    if not (route.is_proven or route.may_degrade):
        return Protection(ProtectionState.DEGRADED, "the protection is being set up", 0, unprotected)
    return Protection(ProtectionState.IN_SYNC, unprotected=unprotected)


def overtaken(parts: RouteParts, route: Route) -> list[str]:
    """Return the protected topics whose ends have recently passed records that were never copied."""
    return sorted(topic for link, topic in parts.losses() if link == route.link and topic in route.protected_topics)


def without_mirror(parts: RouteParts, route: Route, mirrors: list[MirrorTopic]) -> list[str]:
    """Return the topics that clients are known to have written, and that are not among the mirrors of their route."""
    written = {topic for client in parts.gateways.clients(route) for topic in client.written_topics}
    reports = parts.gateways.reports(route).values()
    written.update(route.unmirrored_topics, *(report.unmirrored_topics for report in reports))
    return sorted(written.difference(mirror.name for mirror in mirrors))


def _has_caught_up(parts: RouteParts, mirror: MirrorTopic) -> bool:
    statuses, recently = parts.processes.statuses(mirror.name), now_ms() - WAITING_MS
    return (
        mirror.phase is Phase.ACTIVE
        and not mirror.paused
        and len(statuses) == mirror.partition_count
        and all(status.is_copying and status.heard_at for status in statuses.values())
        and all(statuses[index].source_last_stable >= some[-1].end for index, some in mirror.diverged.items())
        # With overlapping transactions, a partition is always behind.
        and all(status.waits_for_transaction or not 0 < status.behind_since < recently for status in statuses.values())
    )


def _reports(parts: RouteParts, route: Route) -> dict[str, GatewayReport]:
    """Return the reports that are not overdue. A gateway that is cut off can degrade long before it counts as silent."""
    ages = parts.gateways.ages(route)
    return {name: report for name, report in parts.gateways.reports(route).items() if ages[name] <= OVERDUE_SECONDS}


def _doubt(parts: RouteParts, route: Route) -> str:
    return protection.doubt(route, _reports(parts, route), parts.processes.mirror_ends.of(route.protected_topics))


def _wait(parts: RouteParts, report: GatewayReport) -> str:
    """Return what the oldest held response of a gateway waits for."""
    topic, index = report.sync_wait_topic, report.sync_wait_partition
    if not topic:
        return (
            f"clients of the gateway {report.name} wait, because a source topic does not respond, or was deleted or "
            "re-created"
        )
    mirror, status = parts.state.mirrors.get(topic), parts.processes.statuses(topic).get(index)
    if mirror is not None and index in parts.state.failures(mirror):
        cause = "its mirror has failed"
    else:
        cause = "no engine process copies it" if status is None else _CAUSES[status.blocked_by]
    return f"clients of the gateway {report.name} wait for {topic}-{index}, because {cause}"
