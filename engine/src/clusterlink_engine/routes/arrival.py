"""Steps of a switchover after its point of no return.

They need the old cluster, and wait for it. If a user fails the topics over, they go on without what they cannot read.
"""

import asyncio
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial

from clusterlink_engine.base.aio import both, now_ms
from clusterlink_engine.base.printable import quoted_name, some_of
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.routes import GroupHandover, Route, RoutePhase, other_side
from clusterlink_engine.routes import groups
from clusterlink_engine.routes.departure import return_groups
from clusterlink_engine.routes.stage import RouteStage

# Time after which a migrating member is given up: the default session timeout of consumers.
_ARRIVAL_SECONDS = 45.0
# After an outage, members may have lost their ids, and no cluster can tell which have ended.
_FAILOVER_ARRIVAL_SECONDS = 15.0

# A gateway reports a static member when it forwards its join, which the coordinator must have before the placeholder leaves.
_STATIC_SECONDS = 0.3

# Time between two looks at groups that rebalance. Each report of a gateway starts an attempt.
_WATCH_SECONDS = 0.2


async def reverse(stage: RouteStage) -> str | None:
    """Wait until the topics of the target accept writes: the step of the phase REVERSING."""
    if unwritable := switchovers.unwritable(stage.route, stage.parts.state.mirrors):
        return stage.late(unwritable, "it is being made writable")
    names = tuple(sorted({*stage.switchover.groups, *stage.reported_groups}))
    await stage.store(
        lambda route: switchovers.advanced(route, RoutePhase.COPYING_GROUPS, groups=names, groups_held_at=now_ms())
    )
    return None


async def copy_groups(stage: RouteStage) -> str | None:
    """Copy the offsets and read the members, while the gateways hold the groups: the step of the phase COPYING_GROUPS."""
    if stage.waits_for_gateways():
        return stage.unconfirmed()
    warnings = _given_up_gateways(stage)
    switchover, old = stage.switchover, stage.route.active
    names = tuple(sorted({*switchover.groups, *stage.reported_groups}))
    stage.doing = (
        f"the groups are being copied; if the {old} cluster is lost, go on with `clusterlink mirror failover` for the "
        "topics of the route"
    )
    refusals, migration = await both(
        stage.unless_lost(groups.copy_offsets(stage.old, stage.target, names, stage.topics, switchover.placeholders)),
        stage.unless_lost(groups.read_members(stage.old, names, switchover.placeholders)),
    )
    if refusals is None:
        refusals = [
            f"The last offsets of groups could not be read from the {old} cluster. Consumers continue at older ones, "
            "and read records again."
        ]
    if migration is None:
        warnings.append(
            f"The members of groups could not be read from the {old} cluster, so they were not handed over. Restart "
            "the consumers that fail."
        )
        handovers = [
            GroupHandover(group=name, placeholder=placeholder) for name, placeholder in switchover.placeholders.items()
        ]
    else:
        warnings += migration.warnings
        handovers = [
            handover.model_copy(update={"idle_members": tuple(sorted(migration.idle.intersection(handover.members)))})
            for handover in migration.handovers
        ]

    def switched(route: Route) -> Route:
        mirrors = stage.parts.state.mirrors
        return switchovers.switched(
            switchovers.updated(route, groups=names), mirrors, handovers, [*warnings, *refusals], now_ms()
        )

    await stage.store(switched)
    return None


async def hand_over(stage: RouteStage) -> str | None:
    """End the barrier of each group when its migrating members have arrived, or are given up: a step of SETTLING.

    Consumers wait for it, so it is separate from `settle`, which needs the old cluster.
    """
    arrivals, handovers = await stage.once(_arrivals), stage.route.handovers
    if names := _placeholder_groups(stage, arrivals):
        if warnings := await groups.remove_placeholders(stage.target, names):
            await stage.store(partial(switchovers.updated, warnings=warnings))
        arrivals.left |= names
        arrivals.watched |= dict.fromkeys(names, time.monotonic())
    arrivals.members |= stage.parts.gateways.arrived_members(stage.route)
    waiting = [handover for handover in handovers if not handover.is_complete]
    if due := list(filter(arrivals.is_due, waiting)):
        names = {handover.group for handover in due}
        await stage.store(partial(switchovers.handed_over, groups=names, warnings=arrivals.warnings(due)))
        return None
    late = [quoted_name(handover.group) for handover in waiting]
    return f"members of these groups have not arrived: {some_of(late)}" if late else None


async def watch_groups(stage: RouteStage) -> str | None:
    """Remove placeholders that come back, until their groups are stable or are given up: a step of SETTLING.

    A coordinator stores the members of a classic group only at the end of a rebalance. If it changes before, the next one
    loads the placeholder, and waits for it. This is separate from `hand_over`, so that it delays no other group.
    """
    watched = (await stage.once(_arrivals)).watched
    if not (names := set(watched)):
        return None
    await asyncio.sleep(_WATCH_SECONDS)
    occupied, rebalancing = await groups.find_unsettled(stage.target, names)
    if occupied and not await groups.remove_placeholders(stage.target, occupied):
        watched |= dict.fromkeys(occupied, time.monotonic())
    unsettled = occupied | rebalancing
    if late := {name for name in unsettled if time.monotonic() > watched[name] + _ARRIVAL_SECONDS}:
        warning = (
            f"These groups were still rebalancing after {_ARRIVAL_SECONDS:g} s: {_named(late)}. Check their consumers."
        )
        await stage.store(partial(switchovers.updated, warnings=[warning]))
    for name in (names - unsettled) | late:
        del watched[name]
    return f"these groups are rebalancing: {_named(watched)}" if watched else None


def _named(names: Iterable[str]) -> str:
    return some_of(list(map(quoted_name, sorted(names))))


async def settle(stage: RouteStage) -> str | None:
    """Make the old cluster a mirror, and complete the switchover after `hand_over`: a step of the phase SETTLING."""
    # A member whose connection is still open would learn that it was removed, and drop its partitions without a commit.
    if stage.waits_for_gateways():
        return stage.unconfirmed()
    is_failover = stage.route.is_failover  # Its old cluster is tidied up when it responds again.
    warnings = [] if is_failover else list(await stage.once(_empty_old_groups))
    if not is_failover and switchovers.is_failed_over(stage.route, stage.parts.state.mirrors):
        warnings.append(
            f"Topics were failed over, so the {other_side(stage.route.active)} cluster does not mirror them, and the "
            "route cannot go back."
        )
    elif reversing := [mirror.name for mirror in stage.mirrors if mirror.phase is Phase.REVERSING]:
        return stage.late(reversing, "it is becoming a mirror")
    if not is_failover:
        await stage.once(_return_groups)
    arrivals = await stage.once(_arrivals)
    if _placeholder_groups(stage, arrivals) or not all(handover.is_complete for handover in stage.route.handovers):
        return None  # `hand_over` has the reason.
    if arrivals.watched:
        return None  # `watch_groups` has the reason.
    warnings += stage.parts.newcomers.warnings(stage.route)
    await stage.store(
        lambda route: switchovers.completed(route, warnings, stage.parts.gateways.pause_ms(route), now_ms())
    )
    return None


async def _empty_old_groups(stage: RouteStage) -> list[str]:
    warnings = _given_up_gateways(stage)
    return warnings + (await stage.unless_lost(groups.empty_groups(stage.old, stage.route.handovers)) or [])


async def _return_groups(stage: RouteStage) -> None:
    await stage.unless_lost(return_groups(stage))


def _given_up_gateways(stage: RouteStage) -> list[str]:
    """Return a warning if gateways have not confirmed the phase."""
    if not (late := stage.parts.gateways.unconfirmed(stage.route)):
        return []
    return [
        f"The switchover went on although these gateways had not confirmed the phase {stage.phase}: "
        f"{some_of(late)}. Their consumers may read records again."
    ]


@dataclass(slots=True)
class _Arrivals:
    """Barriers of the groups: no member gets partitions on the target before all migrating members have arrived.

    Attributes:
        began_at: Start of the wait, on the monotonic clock.
        seconds: Time after which no member is waited for.
        members: Members that have arrived. A gateway that starts again has forgotten them.
        full_at: Time at which the last member has arrived, by group.
        left: Groups whose placeholder is removed.
        watched: Time of the last removal, for those of them that are not known to be stable.
    """

    began_at: float
    seconds: float
    members: set[str]
    full_at: dict[str, float] = field(default_factory=dict)
    left: set[str] = field(default_factory=set)
    watched: dict[str, float] = field(default_factory=dict)

    def is_due(self, handover: GroupHandover) -> bool:
        """Return whether the barrier of a group is to end."""
        now = time.monotonic()
        if not self.members.issuperset(handover.members):
            return now > self.began_at + self.seconds
        is_delayed = handover.instances and not handover.uses_consumer_protocol
        return now >= self.full_at.setdefault(handover.group, now) + (_STATIC_SECONDS if is_delayed else 0.0)

    def warnings(self, handovers: Sequence[GroupHandover]) -> list[str]:
        """Return a warning for each group with members that have not arrived."""
        return [
            f"These members of the group {quoted_name(handover.group)} have not arrived within {self.seconds:g} s: "
            f"{some_of(list(map(quoted_name, absent)), 3)}. What they had not committed is read again."
            for handover in handovers
            if (absent := sorted(set(handover.members) - self.members))
        ]


async def _arrivals(stage: RouteStage) -> _Arrivals:
    idle = {member for handover in stage.route.handovers for member in handover.idle_members}
    return _Arrivals(stage.began_at, _FAILOVER_ARRIVAL_SECONDS if stage.route.is_failover else _ARRIVAL_SECONDS, idle)


def _placeholder_groups(stage: RouteStage, arrivals: _Arrivals) -> set[str]:
    """Return the groups whose barrier has ended, but whose placeholder is not removed yet."""
    handovers = stage.route.handovers
    return {handover.group for handover in handovers if handover.is_complete and handover.placeholder} - arrivals.left
