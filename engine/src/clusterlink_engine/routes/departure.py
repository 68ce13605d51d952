"""Steps of a switchover up to its point of no return, and those of its abort.

None of them watches the time. `Switchovers` cancels a step at the deadline, and reports what it was waiting for.
"""

import asyncio
from collections.abc import Mapping
from uuid import uuid4

from clusterlink_engine.admin.open_transactions import described
from clusterlink_engine.aio import all_of, both
from clusterlink_engine.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.steps.producer_blocks import is_applied
from clusterlink_engine.lifecycle.steps.promotion import missing_offsets
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import Placeholder, PreparedId, Route, RoutePhase, source_side
from clusterlink_engine.routes import groups, producers
from clusterlink_engine.routes.step import LOOK_SECONDS, Step, now_ms

# Lag at which the write stall may begin.
_LAG_SECONDS = 1.0

# Pause between two looks at open transactions. Other transactional producers are waiting.
_TRANSACTIONS_SECONDS = 0.02

_Ends = Mapping[str, Mapping[int, int]]
"""Log ends of the sources, by mirror topic and partition."""


async def prepare(step: Step) -> None:
    """Do everything that can be done while clients work: the step of the phase PREPARING."""
    topics = step.switchover.topics
    step.waits = "the consumer groups are being read"
    await _claim_groups(step, await groups.find_groups(step.old, step.target, topics, step.reported_groups))
    step.waits = f"groups and transactional ids are being prepared on the {step.switchover.to} cluster"
    await step.flow.offset_sync.settle()
    placeholders, prepared = await _add_placeholders(step), await _prepare_ids(step)
    await step.store(lambda route: switchovers.updated(route, placeholders=placeholders, prepared_ids=prepared))
    step.waits = "the offsets of groups and the settings of topics are being copied"
    if refusals := await groups.copy_offsets(
        step.old, step.target, step.switchover.groups, topics, placeholders, stable=False
    ):
        raise FailedPreconditionError(refusals[0])
    errors = await all_of(map(step.flow.config_sync.sync_last, step.mirrors))
    warnings = [error.message for some in errors for error in some]
    await step.await_gateways()
    while not await _has_small_lag(step):
        pass

    def draining(route: Route) -> Route:
        deadline = now_ms() + step.switchover.max_pause_ms
        return switchovers.advanced(route, RoutePhase.DRAINING, warnings, deadline=deadline)

    await step.store(draining)


async def drain(step: Step) -> None:
    """Wait until no transaction is open: the step of the phase DRAINING."""
    await step.await_gateways()
    await _await_transactions(step, {*step.reported_ids, *step.switchover.prepared_ids})
    await step.store(lambda route: switchovers.advanced(route, RoutePhase.HOLDING))


async def hold(step: Step) -> None:
    """Wait until the mirrors have everything, and read the tables: the step of the phase HOLDING."""
    await step.await_gateways()
    # A client may have begun since the checks. What it has written to another topic would stay behind.
    if (stray := step.parts.stray_client(step.switchover.topics, step.parts.gateways.clients(step.route))) is not None:
        raise FailedPreconditionError(stray)
    step.waits = f"new groups and transactional ids are being prepared on the {step.switchover.to} cluster"
    await _claim_groups(step, step.reported_groups)
    placeholders, prepared = await both(_add_placeholders(step), _prepare_ids(step))
    await _await_transactions(step, set(prepared))
    step.waits = f"the producers are being read from the {step.route.active} cluster"
    ends = await _source_ends(step)  # First, so that every write that the tables lack shows in the log ends.
    tables = await producers.read_tables(step.old, step.route, step.switchover.topics, prepared, now_ms())
    sums = {name: sum(some.values()) for name, some in ends.items()}
    while not await _await_records(step, ends, _LAG_SECONDS):
        pass
    await step.store(
        lambda route: switchovers.advanced(
            route, RoutePhase.COMMITTING, placeholders=placeholders, prepared_ids={}, pending=tables, end_sums=sums
        )
    )


async def commit(step: Step) -> None:
    """Get the promises of the gateways, and reverse the topics: the step of the phase COMMITTING."""
    mirrors, gateways = step.parts.state.mirrors, step.parts.gateways

    def begin(route: Route) -> tuple[Route, list[MirrorTopic]] | None:
        # A gateway that has released the writes confirms too. The tables are outdated then.
        is_safe = not (gateways.unconfirmed(route) or gateways.abandoning(route) or step.switchover.abort_reason)
        return switchovers.reversing(route, mirrors, uuid4().hex) if is_safe else None

    while not step.switchover.joint_stop_id:
        await step.await_gateways()
        await step.store(begin)
        if not step.switchover.joint_stop_id:
            await gateways.news(LOOK_SECONDS)
    await step.await_mirrors(
        lambda: () if switchovers.has_passed(step.route, mirrors) else step.switchover.topics,
        "producers at the source are being blocked",
    )
    await step.store(lambda route: switchovers.advanced(route, RoutePhase.REVERSING))


async def unblock(step: Step) -> None:
    """Wait until the old cluster accepts the held writes: the step of the phase ROLLING_BACK."""

    def staying() -> list[MirrorTopic]:
        active = step.route.active
        return [one for one in step.mirrors if one.phase is Phase.ACTIVE and source_side(one.direction) is active]

    if step.switchover.joint_stop_id:
        await step.await_mirrors(
            lambda: [one.name for one in staying() if one.producer_block], "its producers are being released"
        )
        step.waits = "the brokers are ending the block of the producers"
        source = step.flow.source
        while not all(
            await all_of(is_applied(source, one.source_topic, blocked=False, only_led=True) for one in staying())
        ):
            pass
    await step.store(lambda route: switchovers.aborted(route, now_ms()))


async def tidy_up(step: Step) -> None:
    """Remove the placeholders after an abort, and give the groups back to the offset sync: the step of the phase READY."""
    if step.route.switchover is None:
        return
    if names := step.switchover.groups:
        warnings = await groups.remove_placeholders(step.target, names)
        await return_groups(step)
        await step.store(lambda route: switchovers.updated(route, warnings, groups=(), placeholders={}))
    step.parts.flow_from(step.route, step.route.active).offset_sync.run_now()


# Groups.


async def return_groups(step: Step) -> None:
    """Let the offset sync replace the offsets that the groups have on the cluster that is not active."""
    route = step.route
    mirrors = [one for one in step.mirrors if one.phase is Phase.ACTIVE and source_side(one.direction) is route.active]
    await step.parts.flow_from(route, route.active).offset_sync.adopt(step.switchover.groups, mirrors)


async def _claim_groups(step: Step, names: list[str]) -> None:
    """Store groups before anything is done to them, so that the offset sync and an abort know of it."""
    if not set(names).issubset(step.switchover.groups):
        await step.store(
            lambda route: switchovers.updated(route, groups=tuple(sorted({*step.switchover.groups, *names})))
        )


async def _add_placeholders(step: Step) -> dict[str, Placeholder]:
    return await groups.add_placeholders(step.old, step.target, step.switchover.groups, step.switchover.placeholders)


# Transactions.


async def _prepare_ids(step: Step) -> dict[str, PreparedId]:
    names = await producers.find_transactional_ids(step.old, step.route, step.switchover.topics, step.reported_ids)
    return await producers.prepare_ids(step.old, step.target, names, step.switchover.prepared_ids)


async def _await_transactions(step: Step, names: set[str]) -> None:
    step.waits = f"the transactions are being read from the {step.route.active} cluster"
    while names and (still_open := await producers.open_transactions(step.old, names)):
        step.waits = described(still_open)
        await asyncio.sleep(_TRANSACTIONS_SECONDS)


# Records.


async def _source_ends(step: Step) -> _Ends:
    topics, mirrors = step.flow.source.topics, step.mirrors

    async def read(mirror: MirrorTopic) -> dict[int, int]:
        if (topic := await topics.find(mirror.source_topic)) is None:
            raise FailedPreconditionError(f'The source topic "{mirror.source_topic}" does not exist any more.')
        return await topics.log_ends(topic)

    return dict(zip((mirror.name for mirror in mirrors), await all_of(map(read, mirrors)), strict=True))


async def _has_small_lag(step: Step) -> bool:
    """Return whether the mirrors get within a second what their sources have now, except behind open transactions."""
    ends = {name: dict(some) for name, some in (await _source_ends(step)).items()}
    for name, some in ends.items():
        statuses = step.parts.coordinator.statuses(name)
        some.update({index: status.log_end for index, status in statuses.items() if status.waits_for_transaction})
    return await _await_records(step, ends, _LAG_SECONDS)


async def _await_records(step: Step, ends: _Ends, seconds: float) -> bool:
    """Wait for at most this time until the mirrors have reached these log ends, and return whether they have."""
    coordinator = step.parts.coordinator

    def is_complete() -> bool:
        for mirror in step.mirrors:
            if text := missing_offsets(mirror.partition_count, coordinator.statuses(mirror.name), ends[mirror.name])[0]:
                step.waits = f'mirror topic "{mirror.name}": {text}'
                return False
        return True

    return await coordinator.wait_until(is_complete, seconds)
