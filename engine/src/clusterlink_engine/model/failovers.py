"""Rules of the failover of a route: its start, what it loses, and the topics that are failed over without it. No I/O.

A failover is a switchover that needs nothing of the old cluster. From the phase SETTLING on, `switchovers` has its rules.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import zip_longest

from clusterlink_engine.base.errors import FailedPreconditionError, InvalidArgumentError, Side
from clusterlink_engine.base.printable import command_line, counted, some_of
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.gateway_reports import WitnessReport
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, StopOptions
from clusterlink_engine.model.producer_ids import virtual_id
from clusterlink_engine.model.routes import (
    FENCED,
    NEXT_PHASES,
    GroupHandover,
    Loss,
    PreparedId,
    ProducerTables,
    Route,
    RouteFailover,
    RoutePhase,
    Switchover,
    source_side,
)
from clusterlink_engine.model.switchovers import Mirrors
from clusterlink_proto.operations.table import Verb

# Each skipped offset is a marker, and clients wait while they are written.
MAX_SKIP_OFFSETS = 1_000_000

_AT_REST = (RoutePhase.READY, RoutePhase.ROLLING_BACK, RoutePhase.SETTLING)

BLOCKING = StopOptions(blocks_producers=True)
"""Options of the mirror topics of a route. Their sources get a producer block when they respond again."""

Ends = Mapping[str, Mapping[int, int]]
"""Offsets by topic and partition."""


def failover_of(route: Route) -> RouteFailover:
    """Return the failover of a route that has had one."""
    assert route.failover is not None, route.name
    return route.failover


def updated(route: Route, **changes: object) -> Route:
    """Return the route with other values of its failover."""
    return route.changed(failover=failover_of(route).model_copy(update=changes))


# The start.


def check_skip_offsets(count: int) -> None:
    """Raise InvalidArgumentError if the number of offsets to skip is out of range."""
    if not 0 <= count <= MAX_SKIP_OFFSETS:
        raise InvalidArgumentError(f"Cannot skip {count} offsets; use 0 to {MAX_SKIP_OFFSETS:,}.", field="skip_offsets")


def is_needed(route: Route) -> bool:
    """Return whether a route is neither on the local cluster nor failing over.

    Raises:
        FailedPreconditionError: A switchover cannot be replaced in its phase.
    """
    if route.phase in FENCED or (route.active is Side.LOCAL and route.phase in (RoutePhase.READY, RoutePhase.SETTLING)):
        return False
    if route.active is Side.REMOTE and RoutePhase.FENCING in NEXT_PHASES[route.phase]:
        return True
    advice = "Try again when it has ended."
    if route.phase in (RoutePhase.REVERSING, RoutePhase.COPYING_GROUPS):
        advice = (
            f"If it waits for a lost cluster, use `{command_line('mirror failover', link=route.link)}` with its topics."
        )
    raise FailedPreconditionError(
        f'A switchover of the route "{route.name}" is in the phase {route.phase}. {advice}',
        field="name",
        reason="SWITCHOVER_RUNNING",
    )


def started(route: Route, mirrors: Mirrors, skip_offsets: int, dead_gateways: Collection[str], now: int) -> Route:
    """Return the route with a new failover. It replaces a switchover that has not begun to reverse the topics.

    Raises:
        FailedPreconditionError: The route has no mirror topics.
    """
    topics = tuple(mirror.name for mirror in route.mirrors_among(mirrors.values()))
    if not topics:
        raise FailedPreconditionError(
            f'The route "{route.name}" has no mirror topics, so the local cluster has nothing for its clients.',
            field="name",
            reason="MIRROR_TOPIC_NOT_READY",
        )
    switchover = Switchover(
        attempt=route.attempt + 1,
        to=Side.LOCAL,
        max_pause_ms=route.max_pause_ms,
        topics=topics,
        groups=route.switchover.groups if route.switchover else (),  # They may have placeholders.
        started_at=now,
        deadline=now + route.max_pause_ms,
    )
    failover = RouteFailover(
        attempt=switchover.attempt,
        generation=route.generation + 1,
        skip_offsets=skip_offsets,
        dead_gateways=tuple(sorted(dead_gateways)),
        transactional_ids=_last_producers(route),
    )
    return route.entering(RoutePhase.FENCING, switchover=switchover, failover=failover)


def _last_producers(route: Route) -> dict[str, PreparedId]:
    """Return the producer id and epoch of each transactional id, in the values of its client."""
    found = {
        name: PreparedId(virtual_id(issued, route.generation), epoch)
        for name, (issued, epoch) in route.served_ids.items()
    }
    for moved in route.tables.transactional_ids:
        if route.served_ids.get(moved.name) in (None, (moved.active_id, moved.active_epoch)):
            found[moved.name] = PreparedId(moved.virtual_id, moved.virtual_epoch)
    return found


# Topics that are failed over without their route.


def is_abandoning(route: Route, mirror: MirrorTopic, mirrors: Mirrors) -> bool:
    """Return whether a failover of a mirror topic gives up the topic to which a route leads."""
    is_on_source = route.active is Side.REMOTE and mirror.direction is Direction.REMOTE_TO_LOCAL
    is_leaving = route.phase is not RoutePhase.SETTLING and switchovers.has_passed(route, mirrors)
    return route.covers(mirror) and is_on_source and not is_leaving


def still_abandoned(route: Route, mirrors: Mirrors) -> tuple[str, ...]:
    """Return the abandoned topics that a user has neither taken out of the route nor repaired."""

    def is_abandoned(name: str) -> bool:
        mirror = mirrors.get(name)
        if route.active is Side.REMOTE:
            return mirror is None or mirror.is_failed_over
        return (
            mirror is not None and mirror.phase is not Phase.STOPPED and mirror.direction is Direction.REMOTE_TO_LOCAL
        )

    return tuple(
        name for name in route.abandoned_topics if (not route.topics or name in route.topics) and is_abandoned(name)
    )


def is_due(route: Route, mirrors: Mirrors) -> bool:
    """Return whether a user has failed all topics of a route over, so that the route follows by itself."""
    if not route.abandoned_topics or route.active is Side.LOCAL or route.phase not in _AT_REST:
        return False
    names = {mirror.name for mirror in route.mirrors_among(mirrors.values())}
    return bool(names) and names.issubset(still_abandoned(route, mirrors))


def left_behind(route: Route, mirrors: Mirrors) -> list[str]:
    """Return the topics that were failed over, while the route still leads to their former sources."""
    stopped = [
        mirror.name
        for mirror in route.mirrors_among(mirrors.values())
        if mirror.is_failed_over and source_side(mirror.direction) is route.active
    ]
    return [] if route.is_switching else sorted({*stopped, *route.abandoned_topics})


def has_open_old_cluster(route: Route) -> bool:
    """Return whether the last failover has left the old cluster as it was."""
    return route.is_failover and not route.is_switching and not failover_of(route).has_fenced_old_cluster


def check_not_active(mirror: MirrorTopic, routes: Iterable[Route], verb: Verb = Verb.RESTORE) -> None:
    """Raise FailedPreconditionError if a restore or undo would make the topic a mirror to which a route leads."""
    for route in routes:
        is_here = source_side(mirror.direction) is not route.active or route.is_switching
        if verb is Verb.UNDO and route.covers(mirror) and is_here:
            raise FailedPreconditionError(
                f'The route "{route.name}" has moved its clients to the topic "{mirror.name}", so the failover cannot be '
                f"undone. Move them back with `{command_line('failback', [mirror.link])}`.",
                field="name",
                reason="ROUTE_HAS_CLIENTS",
            )
        if verb is Verb.RESTORE and route.covers(mirror) and source_side(mirror.direction) is route.active:
            move = f"Move them with `{command_line('route failover', [route.name])}` first, or take"
            raise FailedPreconditionError(
                f'The route "{route.name}" leads its clients to the topic "{mirror.name}" of the {route.active} cluster, '
                f"which would become a mirror. {move if route.active is Side.REMOTE else 'Take'} the "
                "topic out of the route, or delete the route.",
                field="name",
                reason="ROUTE_HAS_CLIENTS",
            )


# What the gateways have seen.


def seen_ends(witnesses: Iterable[WitnessReport], topics: Collection[str]) -> dict[str, tuple[int, ...]]:
    """Return the highest offsets of all gateways."""
    found: dict[str, tuple[int, ...]] = {}
    for witness in witnesses:
        for topic in witness.ends.keys() & set(topics):
            found[topic] = tuple(map(max, zip_longest(found.get(topic, ()), witness.ends[topic], fillvalue=0)))
    return found


def handovers(witnesses: Iterable[WitnessReport]) -> tuple[GroupHandover, ...]:
    """Return the groups with their members at all gateways."""
    found: dict[str, GroupHandover] = {}
    for group in (group for witness in witnesses for group in witness.groups):
        known = found.get(group.group, group)
        members, instances = tuple(sorted({*known.members, *group.members})), known.instances | group.instances
        found[group.group] = group.model_copy(update={"members": members, "instances": instances})
    return tuple(found[name] for name in sorted(found))


def unknown_reason(
    route: Route, silent: Collection[str], witnesses: Mapping[str, WitnessReport], uncopied: Collection[str] = ()
) -> str:
    """Return why the offsets in the reports may not show the whole loss, as a clause. Empty if they do."""
    if silent:
        return f"these gateways have not reported: {some_of(sorted(silent))}"
    if unaware := sorted(name for name in route.gateways if not witnesses.get(name, WitnessReport()).is_complete):
        return (
            f"a gateway has started or ended after the outage, or these cannot list their offsets: {some_of(unaware)}"
        )
    if uncopied:
        return f"these topics have no working mirror in the route: {some_of(sorted(uncopied))}"
    return "" if route.gateways else "the route has no gateway that could tell what its clients have seen"


def loss(seen: Mapping[str, Sequence[int]], mirrored: Ends, reason: str) -> Loss:
    """Return what clients have seen beyond the ends of the mirror topics. A partition without an end lacks everything."""
    missing = [end - mirrored.get(topic, {}).get(index, 0) for topic in seen for index, end in enumerate(seen[topic])]
    return Loss(sum(count for count in missing if count > 0), sum(count > 0 for count in missing), reason)


def describe_loss(found: Loss, *, is_synchronous: bool = False) -> str:
    """Return the sentences for a user."""
    amount = f"{counted(found.records, 'acknowledged record')} of {counted(found.partitions, 'partition')}"
    verb = "is" if found.records == 1 else "are"
    if found.unknown_reason:
        known = f" As far as is known, {amount} {verb} missing." if found.records else ""
        return f"The loss is unknown, because {found.unknown_reason}.{known}"
    if found.records:
        return f"At most {amount} {verb} missing."
    return "No acknowledged record was lost." if is_synchronous else "No acknowledged record is missing."


# The phases.


def fenced(route: Route, witnesses: Sequence[WitnessReport], reason: str, warnings: Sequence[str]) -> Route:
    """Store what the gateways have seen, and remove the dead ones. The mirror topics are failed over at the same time."""
    topics, dead = switchovers.switchover_of(route).topics, failover_of(route).dead_gateways
    route = updated(route, seen_ends=seen_ends(witnesses, topics), unknown_reason=reason).changed(
        gateways={name: incarnation for name, incarnation in route.gateways.items() if name not in dead},
        handovers=handovers(witnesses),
    )
    return switchovers.advanced(route, RoutePhase.FAILING_OVER, warnings)


def first_unused(route: Route, mirror: MirrorTopic) -> dict[int, int]:
    """Return the first offset that no client can have seen, for the partitions whose mirror ends below it."""
    failover = failover_of(route)
    seen = dict(enumerate(failover.seen_ends.get(mirror.name, ())))
    if failover.unknown_reason:
        return after_source(mirror, failover.skip_offsets, seen)
    return {index: seen[index] for index, end in mirror.end_offsets.items() if seen.get(index, 0) > end}


def after_source(mirror: MirrorTopic, skip: int, seen: Mapping[int, int]) -> dict[int, int]:
    """Return the offsets that are `skip` beyond all that is known of a source, for the partitions that end below them."""
    source = mirror.stopping.source_at_failover
    known = (mirror.end_offsets, seen, source.ends if source is not None else {})
    wanted = {index: max(ends.get(index, 0) for ends in known) + skip for index in mirror.end_offsets}
    return {index: offset for index, offset in wanted.items() if offset > mirror.end_offsets[index]}


def switched(
    route: Route, mirrors: Mirrors, tables: ProducerTables, warnings: Sequence[str], now: int, *, knows_batches: bool
) -> Route:
    """Send the clients to the local cluster. `knows_batches` is whether the last batches of each partition are known."""
    failover, moving = failover_of(route), switchovers.moving(route, mirrors)
    lost = loss(failover.seen_ends, {mirror.name: mirror.end_offsets for mirror in moving}, failover.unknown_reason)
    # An entry from an earlier switchover can be out of date.
    is_current = knows_batches and set(route.tables.sequences).isdisjoint(tables.sequences)
    is_exact = is_current and route.is_synchronous and not lost.records and not lost.unknown_reason
    route = updated(route, seen_ends={}, loss=lost, has_exact_sequences=is_exact)
    route = switchovers.updated(route, pending=tables, groups_held_at=now)
    unstopped = tuple(mirror.name for mirror in moving if mirror.phase is not Phase.STOPPED)
    return switchovers.switched(route, mirrors, route.handovers, warnings, now).changed(abandoned_topics=unstopped)


def to_block(route: Route, mirrors: Mirrors) -> list[MirrorTopic]:
    """Return the mirror topics whose former sources have to block their producers."""
    return [
        mirror
        for mirror in route.mirrors_among(mirrors.values())
        if mirror.phase is Phase.STOPPED and mirror.needs_block
    ]
