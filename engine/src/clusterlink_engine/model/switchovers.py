"""Rules of a switchover: its start, its point of no return, and its abort. No I/O.

The functions return the next records. Callers apply them to the stored ones inside a transaction of the state. Times
are milliseconds since 1970.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import TypedDict, Unpack

from clusterlink_engine.base.errors import FailedPreconditionError, Side
from clusterlink_engine.base.printable import duration, some_of
from clusterlink_engine.model import route_rules, transition_table, transitions
from clusterlink_engine.model.mirrors import JointStop, MirrorTopic, Phase, StopOptions
from clusterlink_engine.model.routes import (
    HOLDING_WRITES,
    IRREVERSIBLE,
    SELF_RELEASING,
    GroupHandover,
    Placeholder,
    PreparedId,
    ProducerTables,
    Route,
    RoutePhase,
    Switchover,
    SwitchoverResult,
    source_side,
)
from clusterlink_proto.operations.table import Verb

PREPARATION_MS = 60_000
"""Time limit for the phase PREPARING, in which clients work."""

_MAX_WARNINGS = 50

# Shortest default of `session.timeout.ms` among the clients. A held commit delays the heartbeats behind it.
_SESSION_MS = 10_000

_HELD = StopOptions(is_held=True, ignores_groups=True)

Mirrors = Mapping[str, MirrorTopic]
"""All mirror topics by name."""


class SwitchoverChanges(TypedDict, total=False):
    """Fields of a switchover that can change."""

    groups: tuple[str, ...]
    result: SwitchoverResult
    message: str
    ended_at: int
    deadline: int
    groups_held_at: int
    pause_ms: int
    joint_stop_id: str
    abort_reason: str
    placeholders: dict[str, Placeholder]
    prepared_ids: dict[str, PreparedId]
    end_sums: dict[str, int]
    pending: ProducerTables


def switchover_of(route: Route) -> Switchover:
    """Return the switchover of a route that has had one."""
    assert route.switchover is not None, route.name
    return route.switchover


def moving(route: Route, mirrors: Mirrors) -> list[MirrorTopic]:
    """Return the mirror topics of a switchover that still exist."""
    return [mirrors[name] for name in switchover_of(route).topics if name in mirrors]


def updated(route: Route, warnings: Sequence[str] = (), **changes: Unpack[SwitchoverChanges]) -> Route:
    """Return the route with other values of its switchover, and more warnings."""
    return route.changed(switchover=_changed(route, warnings, changes))


def advanced(
    route: Route, phase: RoutePhase, warnings: Sequence[str] = (), **changes: Unpack[SwitchoverChanges]
) -> Route:
    """Return the route in its next phase, in which it waits for nothing yet."""
    return route.entering(phase, switchover=_changed(route, warnings, {"message": "", **changes}))


def _changed(route: Route, warnings: Sequence[str], changes: SwitchoverChanges) -> Switchover:
    kept = tuple(dict.fromkeys((*switchover_of(route).warnings, *warnings)))[:_MAX_WARNINGS]
    return switchover_of(route).model_copy(update={**changes, "warnings": kept})


# Before the point of no return.


def is_needed(route: Route, to: Side) -> bool:
    """Return whether a route is neither at a side nor on its way there.

    Raises:
        FailedPreconditionError: Another switchover has to end first.
    """
    if not route.is_switching:
        return route.active is not to
    if switchover_of(route).to is to and route.phase is not RoutePhase.ROLLING_BACK:
        return False
    raise FailedPreconditionError(
        f'A switchover of the route "{route.name}" to the {switchover_of(route).to} cluster is in the phase '
        f"{route.phase}; wait for its end.",
        field="name",
        reason="SWITCHOVER_RUNNING",
    )


def started(route: Route, to: Side, max_pause_ms: int, mirrors: Mirrors, now: int) -> Route:
    """Return a READY route with a new switchover.

    Raises:
        FailedPreconditionError: Its mirror topics cannot be reversed now.
    """
    switchover = Switchover(
        attempt=route.attempt + 1,
        to=to,
        max_pause_ms=max_pause_ms or route.max_pause_ms,
        topics=tuple(mirror.name for mirror in route.mirrors_among(mirrors.values())),
        # After an abort, the offset sync may not have them back yet.
        groups=route.switchover.groups if route.switchover else (),
        started_at=now,
    )
    preparing = route.entering(RoutePhase.PREPARING, switchover=switchover)
    if problem := _unfit(preparing, mirrors):
        raise FailedPreconditionError(problem, field="name", reason="MIRROR_TOPIC_NOT_READY")
    for mirror in moving(preparing, mirrors):
        transition_table.outcome(mirror, Verb.REVERSE_AND_START)
    return preparing


def _unfit(route: Route, mirrors: Mirrors) -> str | None:
    """Return why the mirror topics of a switchover cannot be reversed. None if they can."""
    switchover = switchover_of(route)
    covered = {mirror.name for mirror in route.mirrors_among(mirrors.values())}
    if not switchover.topics:
        return f'The route "{route.name}" has no mirror topics; create them first.'
    if different := sorted(covered.symmetric_difference(switchover.topics)):
        return f"These mirror topics were created or deleted during the switchover: {some_of(different)}. Try again."
    phase = Phase.PROMOTING if switchover.joint_stop_id else Phase.ACTIVE
    unfit = [
        mirror.name
        for mirror in moving(route, mirrors)
        if mirror.phase is not phase or mirror.paused or _is_turned(mirror, route)
    ]
    if unfit and switchover.joint_stop_id:
        return f"The reverse of these mirror topics was cancelled: {some_of(unfit)}. Check their state."
    if unfit:
        return (
            f"These are not ACTIVE mirror topics of the {route.active} cluster: {some_of(unfit)}. Check their state, or "
            "take them out of the route."
        )
    return None


def _is_turned(mirror: MirrorTopic, route: Route) -> bool:
    return source_side(mirror.direction) is switchover_of(route).to


def reversing(route: Route, mirrors: Mirrors, joint_stop_id: str) -> tuple[Route, list[MirrorTopic]]:
    """Begin the reverse of all topics, after the gateways have promised to hold the writes.

    Raises:
        FailedPreconditionError: A mirror topic has changed.
    """
    if problem := _unfit(route, mirrors):
        raise FailedPreconditionError(problem)
    joint_stop = JointStop(id=joint_stop_id, size=len(switchover_of(route).topics))
    found = [
        transitions.stop_when_equal(mirror, Verb.REVERSE_AND_START, _HELD, joint_stop=joint_stop)
        for mirror in moving(route, mirrors)
    ]
    return updated(route, joint_stop_id=joint_stop_id), [mirror for mirror in found if isinstance(mirror, MirrorTopic)]


def late_write(routes: Iterable[Route], mirror: MirrorTopic, ends: Mapping[int, int]) -> str | None:
    """Return why a reverse under a hold must not go on, if its source has records that the tables do not know."""
    for route in routes:
        if route.phase is RoutePhase.COMMITTING and mirror.name in switchover_of(route).end_sums:
            is_late = sum(ends.values()) != switchover_of(route).end_sums[mirror.name]
            return (
                "its source has received records during the hold, from a client past the gateways" if is_late else None
            )
    return None


def has_passed(route: Route, mirrors: Mirrors) -> bool:
    """Return whether a switchover has passed its point of no return, even if its phase does not show that yet.

    A failover of all its topics during their reverse counts too: they had all records, and writes are still held.
    """
    if route.phase is not RoutePhase.COMMITTING or not switchover_of(route).joint_stop_id:
        return route.phase in IRREVERSIBLE
    phases = {Phase.STOPPED if _is_turned(mirror, route) else mirror.phase for mirror in moving(route, mirrors)}
    has_ended = phases & {Phase.FINISHING, Phase.RELEASING, Phase.STOPPED}
    return bool(has_ended) and not phases & {Phase.ACTIVE, Phase.PROMOTING}


def can_abort(route: Route, mirrors: Mirrors) -> bool:
    """Return whether a switchover runs that neither has passed its point of no return nor is being aborted."""
    return route.phase not in (RoutePhase.READY, RoutePhase.ROLLING_BACK) and not has_passed(route, mirrors)


def reason_to_abort(route: Route, mirrors: Mirrors, abandoning: Collection[str], waits: str, now: int) -> str | None:
    """Return why a switchover has to be aborted now. None if it goes on.

    Args:
        route: The route.
        mirrors: All mirror topics.
        abandoning: Gateways that have released the writes by themselves.
        waits: What the current step waits for.
        now: Current time.
    """
    if not can_abort(route, mirrors):
        return None
    switchover = switchover_of(route)
    if reason := switchover.abort_reason or _unfit(route, mirrors):
        return reason
    if route.phase is RoutePhase.PREPARING:
        is_late = now > switchover.started_at + PREPARATION_MS
        return f"The preparation has not ended after {PREPARATION_MS // 1000} s: {waits}." if is_late else None
    if now > switchover.deadline:
        limit = f"{switchover.max_pause_ms / 1000:g} s"
        return f"The write stall has reached its limit of {limit}: {waits}. Remove the cause, or allow a longer write stall."
    if abandoning:
        return f"These gateways have released the writes at their time limit: {some_of(sorted(abandoning))}; {waits}."
    return None


def aborting(route: Route, mirrors: Mirrors, reason: str, now: int) -> tuple[Route, list[MirrorTopic]]:
    """Give a switchover up, and cancel its reverse. Writes are released at once unless producers may be blocked."""
    if route.phase is not RoutePhase.COMMITTING:
        return aborted(updated(route, abort_reason=reason), now), []
    held = [
        mirror
        for mirror in moving(route, mirrors)
        if mirror.phase is Phase.PROMOTING and mirror.stopping.options.is_held
    ]
    cancelled = [mirror for mirror in map(transitions.cancel, held) if isinstance(mirror, MirrorTopic)]
    return advanced(route, RoutePhase.ROLLING_BACK, abort_reason=reason), cancelled


def aborted(route: Route, now: int) -> Route:
    """Release the writes to the old cluster. The groups remain until their placeholders are removed."""
    return advanced(
        route,
        RoutePhase.READY,
        result=SwitchoverResult.ROLLED_BACK,
        message=switchover_of(route).abort_reason,
        ended_at=now,
        pause_ms=pause_ms(route, now),
        prepared_ids={},
        pending=ProducerTables(),
    )


def pause_ms(route: Route, now: int) -> int:
    """Return for how long the latest switchover has held the writes so far."""
    switchover = switchover_of(route)
    if route.phase not in HOLDING_WRITES or not switchover.held_at:
        return switchover.pause_ms
    end = min(now, switchover.deadline) if route.phase in SELF_RELEASING else now
    return max(end - switchover.held_at, 0)


# After the point of no return.


def unwritable(route: Route, mirrors: Mirrors) -> list[str]:
    """Return the topics that do not accept the writes of clients on the target yet."""
    ending = (Phase.FINISHING, Phase.RELEASING)
    return [
        mirror.name for mirror in moving(route, mirrors) if mirror.phase in ending and not _is_turned(mirror, route)
    ]


def is_failed_over(route: Route, mirrors: Mirrors) -> bool:
    """Return whether a user has given the old cluster up."""
    return any(mirror.is_failed_over for mirror in moving(route, mirrors))


def switched(
    route: Route, mirrors: Mirrors, handovers: Sequence[GroupHandover], warnings: Sequence[str], now: int
) -> Route:
    """Send the clients to the target, with all that the gateways need there."""
    switchover = switchover_of(route)
    there = route.changed(active=switchover.to, generation=route.generation + 1)
    there = there.protecting({}) if there.protected_topics else there
    there = there.changed(
        topic_ids=route_rules.topic_ids(there, mirrors.values(), is_switched=True),
        served_ids={},
        abandoned_topics=(),
        tables=switchover.pending,
        handovers=tuple(handovers),
    )
    if handovers and (held_ms := now - switchover.groups_held_at) > _SESSION_MS:
        late = (
            f"The groups were held for {duration(held_ms / 1000)}. Members with a shorter session.timeout.ms were not handed "
            "over, and read again what they had not committed."
        )
        warnings = [*warnings, late]
    stall = pause_ms(route, now)
    return advanced(there, RoutePhase.SETTLING, warnings, pause_ms=stall, prepared_ids={}, pending=ProducerTables())


def handed_over(route: Route, groups: Collection[str], warnings: Sequence[str]) -> Route:
    """Note that groups do not wait for their migrating members any more."""
    handovers = tuple(
        handover.model_copy(update={"is_complete": True}) if handover.group in groups else handover
        for handover in route.handovers
    )
    return updated(route, warnings).changed(handovers=handovers)


def completed(route: Route, warnings: Sequence[str], held_ms: int, now: int) -> Route:
    """End a switchover, and give its groups back to the offset sync.

    `held_ms` is the write stall that the gateways have measured. It is longer if they heard of the switch late.
    """
    return advanced(
        route,
        RoutePhase.READY,
        warnings,
        result=SwitchoverResult.COMPLETED,
        ended_at=now,
        pause_ms=max(switchover_of(route).pause_ms, held_ms),
        groups=(),
        placeholders={},
    )
