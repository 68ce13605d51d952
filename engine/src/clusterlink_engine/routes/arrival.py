"""Steps of a switchover after its point of no return.

They need the old cluster, and wait for it. If a user fails the topics over, they go on without what they cannot read.
"""

import asyncio
from collections.abc import Sequence
from functools import partial

from clusterlink_engine.aio import both, run_all
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.routes import GroupHandover, Route, RoutePhase, other_side
from clusterlink_engine.model.seals import describe_seals
from clusterlink_engine.printable import quoted_name, some_of
from clusterlink_engine.routes import groups
from clusterlink_engine.routes.departure import return_groups
from clusterlink_engine.routes.gateways import SILENT_SECONDS
from clusterlink_engine.routes.step import LOOK_SECONDS, Step, now_ms

# Longest wait for a gateway that reports, but does not confirm. The clients of all others are waiting.
_CONFIRM_SECONDS = 15.0

# Time after which a migrating member is given up: the default session timeout of consumers.
_ARRIVAL_SECONDS = 45.0

# A gateway reports a static member when it forwards its join, which the coordinator must have before the placeholder leaves.
_STATIC_SECONDS = 0.3


async def reverse(step: Step) -> None:
    """Wait until the topics of the target accept writes: the step of the phase REVERSING."""
    await step.await_mirrors(
        lambda: switchovers.unwritable(step.route, step.parts.state.mirrors), "it is being made writable"
    )
    names = tuple(sorted({*step.switchover.groups, *step.reported_groups}))
    await step.store(
        lambda route: switchovers.advanced(route, RoutePhase.COPYING_GROUPS, groups=names, groups_held_at=now_ms())
    )


async def copy_groups(step: Step) -> None:
    """Copy the offsets and read the members, while the gateways hold the groups: the step of the phase COPYING_GROUPS."""
    warnings = await _await_most_gateways(step)
    switchover, old = step.switchover, step.route.active
    names = tuple(sorted({*switchover.groups, *step.reported_groups}))
    step.waits = (
        f"the groups are being copied; if the {old} cluster is lost, go on with `clusterlink mirror failover` for the "
        "topics of the route"
    )
    refusals, migration = await both(
        step.unless_lost(groups.copy_offsets(step.old, step.target, names, switchover.topics, switchover.placeholders)),
        step.unless_lost(groups.read_members(step.old, names, switchover.placeholders)),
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
            one.model_copy(update={"idle_members": tuple(sorted(migration.idle.intersection(one.members)))})
            for one in migration.handovers
        ]

    def switched(route: Route) -> Route:
        mirrors = step.parts.state.mirrors
        return switchovers.switched(
            switchovers.updated(route, groups=names), mirrors, handovers, [*warnings, *refusals], now_ms()
        )

    await step.store(switched)


async def settle(step: Step) -> None:
    """Hand the groups over, and make the old cluster a mirror: the step of the phase SETTLING."""
    warnings: list[str] = []

    async def leave_old() -> None:
        warnings.extend(await _leave_old(step))

    # Consumers wait for the first part, so the errors of the second one must not delay it.
    await run_all([step.persist(_Handovers(step).complete), step.persist(leave_old)])
    if seals := describe_seals({mirror.name: mirror.seals for mirror in step.mirrors}):
        warnings.append(seals)
    await step.store(
        lambda route: switchovers.completed(route, warnings, step.parts.gateways.pause_ms(route), now_ms())
    )


async def _await_most_gateways(step: Step) -> list[str]:
    """Wait until the gateways have confirmed the phase, and return a warning if some of them were given up."""
    gateways, clock = step.parts.gateways, asyncio.get_running_loop().time
    began = clock()
    while late := gateways.unconfirmed(step.route):
        are_silent = set(late).issubset(gateways.silent(step.route))
        if clock() - began > (SILENT_SECONDS if are_silent else _CONFIRM_SECONDS):
            return [
                f"The switchover went on although these gateways had not confirmed the phase {step.route.phase}: "
                f"{some_of(late)}. Their consumers may read records again."
            ]
        step.waits = step.unconfirmed()
        await gateways.news(LOOK_SECONDS)
    return []


async def _leave_old(step: Step) -> list[str]:
    """Empty the groups on the old cluster, and wait until it has mirror topics. Return warnings."""
    # A member whose connection is still open would learn that it was removed, and drop its partitions without a commit.
    warnings = await _await_most_gateways(step)

    async def leave() -> bool:
        warnings.extend(await groups.empty_groups(step.old, step.route.handovers))
        await step.await_mirrors(
            lambda: [one.name for one in step.mirrors if one.phase is Phase.REVERSING], "it is becoming a mirror"
        )
        await return_groups(step)
        return True

    await step.unless_lost(leave())
    if switchovers.is_failed_over(step.route, step.parts.state.mirrors):
        warnings.append(
            f"Topics were failed over, so the {other_side(step.route.active)} cluster does not mirror them, and the "
            "route cannot go back."
        )
    return warnings


class _Handovers:
    """Barriers of the groups: no member gets partitions on the target before all migrating members have arrived."""

    def __init__(self, step: Step) -> None:
        self._step = step
        self._clock = asyncio.get_running_loop().time
        self._give_up_at = self._clock() + _ARRIVAL_SECONDS
        # A gateway that starts again has forgotten its migrating members.
        self._arrived = {member for one in step.route.handovers for member in one.idle_members}
        self._full_at: dict[str, float] = {}
        self._left: set[str] = set()

    async def complete(self) -> None:
        """End the barrier of each group when its migrating members have arrived, or are given up.

        Raises:
            ClusterlinkError: The state or a coordinator is unavailable.
        """
        step = self._step
        while True:
            await self._remove_placeholders()
            if not (waiting := [one for one in step.route.handovers if not one.is_complete]):
                return
            self._arrived |= step.parts.gateways.arrived_members(step.route)
            if due := list(filter(self._is_due, waiting)):
                names = {one.group for one in due}
                await step.store(partial(switchovers.handed_over, groups=names, warnings=self._warnings(due)))
            else:
                step.waits = (
                    f"members of these groups have not arrived: {some_of([quoted_name(one.group) for one in waiting])}"
                )
                await step.parts.gateways.news(LOOK_SECONDS)

    async def _remove_placeholders(self) -> None:
        names = {one.group for one in self._step.route.handovers if one.is_complete and one.placeholder} - self._left
        if names:
            if warnings := await groups.remove_placeholders(self._step.target, names):
                await self._step.store(partial(switchovers.updated, warnings=warnings))
            self._left |= names

    def _is_due(self, handover: GroupHandover) -> bool:
        now = self._clock()
        if not self._arrived.issuperset(handover.members):
            return now > self._give_up_at
        is_delayed = handover.instances and not handover.uses_consumer_protocol
        return now >= self._full_at.setdefault(handover.group, now) + (_STATIC_SECONDS if is_delayed else 0.0)

    def _warnings(self, handovers: Sequence[GroupHandover]) -> list[str]:
        return [
            f"These members of the group {quoted_name(one.group)} have not arrived within {_ARRIVAL_SECONDS:g} s: "
            f"{some_of(list(map(quoted_name, absent)), 3)}. What they had not committed is read again."
            for one in handovers
            if (absent := sorted(set(one.members) - self._arrived))
        ]
