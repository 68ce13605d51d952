"""Steps of a switchover up to its point of no return, and those of its abort.

None of them watches the time. `Switchovers` aborts at the deadline, and reports what the step was waiting for.
"""

from collections.abc import Collection
from uuid import uuid4

from clusterlink_engine.admin.open_transactions import described
from clusterlink_engine.base.aio import all_of, both, now_ms
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.status.missing_offsets import missing_offsets
from clusterlink_engine.lifecycle.steps.producer_blocks import is_applied
from clusterlink_engine.model import switchovers
from clusterlink_engine.model.failovers import Ends
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import Placeholder, PreparedId, ProducerTables, Route, RoutePhase, source_side
from clusterlink_engine.routes import groups, producers, source_ends
from clusterlink_engine.routes.stage import RouteStage
from clusterlink_engine.schemas.coverage import lacks_schemas

# Lag at which the write stall may begin.
_LAG_SECONDS = 1.0


async def prepare(stage: RouteStage) -> str | None:
    """Do everything that can be done while clients work: the step of the phase PREPARING."""
    warnings = await stage.once(_prepare_target)
    if reason := stage.unconfirmed() or await _missing_schemas(stage) or await _large_lag(stage):
        return reason

    def draining(route: Route) -> Route:
        deadline = now_ms() + stage.switchover.max_pause_ms
        return switchovers.advanced(route, RoutePhase.DRAINING, warnings, deadline=deadline)

    await stage.store(draining)
    return None


async def _prepare_target(stage: RouteStage) -> list[str]:
    """Prepare groups, transactional ids and the settings of topics on the target, and return warnings."""
    topics = stage.switchover.topics
    stage.doing = "the consumer groups are being read"
    await _claim_groups(stage, await groups.find_groups(stage.old, stage.target, topics, stage.reported_groups))
    stage.doing = f"groups and transactional ids are being prepared on the {stage.switchover.to} cluster"
    await stage.flow.offset_sync.settle()
    placeholders, prepared = await _add_placeholders(stage), await _prepare_ids(stage)
    await stage.store(lambda route: switchovers.updated(route, placeholders=placeholders, prepared_ids=prepared))
    stage.doing = "the offsets of groups and the settings of topics are being copied"
    if refusals := await groups.copy_offsets(
        stage.old, stage.target, stage.switchover.groups, stage.topics, placeholders, stable=False
    ):
        raise FailedPreconditionError(refusals[0])
    errors = await all_of(map(stage.flow.config_sync.sync_last, stage.mirrors))
    return [error.message for some in errors for error in some]


async def drain(stage: RouteStage) -> str | None:
    """Wait until no transaction is open: the step of the phase DRAINING."""
    names = {*stage.reported_ids, *stage.switchover.prepared_ids}
    if reason := stage.unconfirmed() or await _open_transactions(stage, names):
        return reason
    await stage.store(lambda route: switchovers.advanced(route, RoutePhase.HOLDING))
    return None


async def hold(stage: RouteStage) -> str | None:
    """Wait until the mirrors have everything, and read the tables: the step of the phase HOLDING."""
    if reason := stage.unconfirmed():
        return reason
    # A client may have begun since the checks. What it has written to another topic would stay behind.
    refusal, warnings = await stage.parts.newcomers.check(stage.route, stage.old, stage.target)
    if refusal:
        raise FailedPreconditionError(refusal)
    placeholders, prepared = await stage.once(_prepare_newcomers)
    if reason := await _open_transactions(stage, prepared):
        return reason
    ends, tables = await stage.once(_read_producers)
    if reason := await _missing_records(stage, ends):
        return reason
    sums = {name: sum(some.values()) for name, some in ends.items()}
    await stage.store(
        lambda route: switchovers.advanced(
            route,
            RoutePhase.COMMITTING,
            warnings,
            placeholders=placeholders,
            prepared_ids={},
            pending=tables,
            end_sums=sums,
        )
    )
    return None


async def _prepare_newcomers(stage: RouteStage) -> tuple[dict[str, Placeholder], dict[str, PreparedId]]:
    stage.doing = f"new groups and transactional ids are being prepared on the {stage.switchover.to} cluster"
    await _claim_groups(stage, stage.reported_groups)
    return await both(_add_placeholders(stage), _prepare_ids(stage))


async def _read_producers(stage: RouteStage) -> tuple[Ends, ProducerTables]:
    _, prepared = await stage.once(_prepare_newcomers)
    stage.doing = f"the producers are being read from the {stage.route.active} cluster"
    # First, so that every write that the tables lack shows in the log ends.
    ends = await source_ends.read(stage.flow, stage.mirrors)
    return ends, await producers.read_tables(stage.old, stage.route, stage.switchover.topics, prepared, now_ms())


async def commit(stage: RouteStage) -> str | None:
    """Get the promises of the gateways, and reverse the topics: the step of the phase COMMITTING."""
    mirrors, gateways = stage.parts.state.mirrors, stage.parts.gateways

    def begin(route: Route) -> tuple[Route, list[MirrorTopic]] | None:
        # A gateway that has released the writes confirms too. The tables are outdated then.
        is_safe = not (gateways.unconfirmed(route) or gateways.abandoning(route) or stage.switchover.abort_reason)
        return switchovers.reversing(route, mirrors, uuid4().hex) if is_safe else None

    if not stage.switchover.joint_stop_id:
        if reason := stage.unconfirmed():
            return reason
        await stage.store(begin)
        return None
    if not switchovers.has_passed(stage.route, mirrors):
        return stage.late(stage.switchover.topics, "producers at the source are being blocked")
    await stage.store(lambda route: switchovers.advanced(route, RoutePhase.REVERSING))
    return None


async def unblock(stage: RouteStage) -> str | None:
    """Wait until the old cluster accepts the held writes: the step of the phase ROLLING_BACK."""
    if stage.switchover.joint_stop_id:
        mirrors = _following_active(stage)
        if blocked := [mirror.name for mirror in mirrors if mirror.producer_block]:
            return stage.late(blocked, "its producers are being released")
        stage.doing, source = "the brokers are ending the block of the producers", stage.flow.source
        if not all(
            await all_of(is_applied(source, mirror.source_topic, blocked=False, only_led=True) for mirror in mirrors)
        ):
            return stage.doing
    await stage.store(lambda route: switchovers.aborted(route, now_ms()))
    return None


async def tidy_up(stage: RouteStage) -> None:
    """Remove the placeholders after an abort, and give the groups back to the offset sync: the step of the phase READY."""
    if stage.route.switchover is None:
        return
    if names := stage.switchover.groups:
        warnings = await groups.remove_placeholders(stage.target, names)
        await return_groups(stage)
        await stage.store(lambda route: switchovers.updated(route, warnings, groups=(), placeholders={}))
    stage.parts.flow_from(stage.route, stage.route.active).offset_sync.run_now()


# Groups.


async def return_groups(stage: RouteStage) -> None:
    """Let the offset sync replace the offsets that the groups have on the cluster that is not active."""
    flow = stage.parts.flow_from(stage.route, stage.route.active)
    await flow.offset_sync.adopt(stage.switchover.groups, _following_active(stage))


def _following_active(stage: RouteStage) -> list[MirrorTopic]:
    """Return the ACTIVE mirror topics of the switchover whose sources are on the active cluster."""
    active = stage.route.active
    return [
        mirror for mirror in stage.mirrors if mirror.phase is Phase.ACTIVE and source_side(mirror.direction) is active
    ]


async def _claim_groups(stage: RouteStage, names: list[str]) -> None:
    """Store groups before anything is done to them, so that the offset sync and an abort know of it."""
    if not set(names).issubset(stage.switchover.groups):
        await stage.store(
            lambda route: switchovers.updated(route, groups=tuple(sorted({*stage.switchover.groups, *names})))
        )


async def _add_placeholders(stage: RouteStage) -> dict[str, Placeholder]:
    return await groups.add_placeholders(
        stage.old, stage.target, stage.switchover.groups, stage.switchover.placeholders
    )


# Transactions.


async def _prepare_ids(stage: RouteStage) -> dict[str, PreparedId]:
    names = await producers.find_transactional_ids(stage.old, stage.route, stage.switchover.topics, stage.reported_ids)
    return await producers.prepare_ids(stage.old, stage.target, names, stage.switchover.prepared_ids)


async def _open_transactions(stage: RouteStage, names: Collection[str]) -> str | None:
    await stage.once(_announce_transactions)  # Later attempts leave the name of the open transaction in the message.
    still_open = await producers.open_transactions(stage.old, names) if names else []
    return described(still_open) if still_open else None


async def _announce_transactions(stage: RouteStage) -> None:
    stage.doing = f"the transactions are being read from the {stage.route.active} cluster"


# Records.


async def _missing_schemas(stage: RouteStage) -> str | None:
    """Return why the target may lack schemas. The write stall must not begin if its last poll is bound to fail."""
    sync = stage.parts.local_worker.schema_sync(stage.route.link)
    if sync is None:
        return None
    seen_at = {mirror.source_topic: stage.began_at for mirror in stage.mirrors}
    lacking = await sync.lacking(stage.flow.direction, seen_at, _LAG_SECONDS)
    return next((f'mirror topic "{name}": {lacks_schemas(why)}' for name, why in lacking.items()), None)


async def _large_lag(stage: RouteStage) -> str | None:
    """Return what the mirrors lack after a second of what their sources have now, except behind open transactions."""
    ends = {name: dict(some) for name, some in (await source_ends.read(stage.flow, stage.mirrors)).items()}
    for name, some in ends.items():
        statuses = stage.parts.processes.statuses(name)
        some.update({index: status.log_end for index, status in statuses.items() if status.waits_for_transaction})
    return await _missing_records(stage, ends)


async def _missing_records(stage: RouteStage, ends: Ends) -> str | None:
    """Wait for at most a second until the mirrors have reached these log ends, and return what they still lack."""
    processes = stage.parts.processes

    def is_complete() -> bool:
        for mirror in stage.mirrors:
            if text := missing_offsets(mirror.partition_count, processes.statuses(mirror.name), ends[mirror.name])[0]:
                stage.doing = f'mirror topic "{mirror.name}": {text}'
                return False
        return True

    return None if await processes.wait_until(is_complete, _LAG_SECONDS) else stage.doing
