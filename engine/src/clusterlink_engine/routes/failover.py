"""Steps of the failover of a route. Up to SETTLING, none of them needs the old cluster."""

import asyncio
import time
from collections.abc import Collection, Sequence
from functools import partial

from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.base.errors import KafkaError, RequestError, Side, is_retriable
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.lifecycle.steps.producer_blocks import ProducerBlocks
from clusterlink_engine.lifecycle.steps.skipped_offsets import advance_ends
from clusterlink_engine.model import failovers, protection, route_tables, switchovers, transitions
from clusterlink_engine.model.doubts import FetchedBatch
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import Loss, Route
from clusterlink_engine.routes import groups, producers
from clusterlink_engine.routes.protection import OVERTAKEN, overtaken, without_mirror
from clusterlink_engine.routes.stage import RouteParts, RouteStage

# Longest wait for the mirror topics to get what clients have seen, while their sources still respond.
_CATCH_UP_SECONDS = 1.0
_RESPONDING_MS = 1500

# Longest wait for the last batches that the owners of the partitions store when they finish them.
_BATCHES_SECONDS = 1.0

# Longest time for the markers. All clients are waiting.
_ADVANCE_SECONDS = 30.0


def expected_loss(parts: RouteParts, route: Route) -> Loss:
    """Return what a failover would lose now, by the latest reports."""
    mirrors = route.mirrors_among(parts.state.mirrors.values())
    seen = failovers.seen_ends(parts.gateways.witnesses(route), [mirror.name for mirror in mirrors])
    ends = {mirror.name: parts.lags.exact_ends(mirror) | mirror.end_offsets for mirror in mirrors}
    return failovers.loss(seen, ends, _unknown_reason(parts, route, parts.gateways.absent(route)))


def _unknown_reason(parts: RouteParts, route: Route, silent: Collection[str]) -> str:
    witnesses = {name: report.witness for name, report in parts.gateways.reports(route).items()}
    mirrors = route.mirrors_among(parts.state.mirrors.values())
    failed = [mirror.name for mirror in mirrors if parts.state.failures(mirror)]
    uncopied = failed + without_mirror(parts, route, mirrors)
    if names := overtaken(parts, route):
        return f"these topics {OVERTAKEN}: {some_of(names)}"
    if not uncopied and protection.is_proven(route, mirrors):
        return ""
    return failovers.unknown_reason(route, silent, witnesses, uncopied)


async def follow_topics(stage: RouteStage) -> None:
    """Begin the failover of a route whose topics were all failed over: a side step."""
    mirrors = stage.parts.state.mirrors
    skip = max(mirror.stopping.options.skip_offsets for mirror in stage.route.mirrors_among(mirrors.values()))
    await stage.store(
        lambda route: (
            failovers.started(route, mirrors, skip, (), now_ms()) if failovers.is_due(route, mirrors) else None
        )
    )


async def forget_topics(stage: RouteStage) -> None:
    """Let the gateways pass records to topics again that are not abandoned any more: a side step."""
    mirrors = stage.parts.state.mirrors
    await stage.store(lambda route: route.changed(abandoned_topics=failovers.still_abandoned(route, mirrors)))


def has_topics_to_forget(stage: RouteStage) -> bool:
    """Return whether `forget_topics` is due."""
    return failovers.still_abandoned(stage.route, stage.parts.state.mirrors) != stage.route.abandoned_topics


async def fence(stage: RouteStage) -> str | None:
    """Wait until the gateways have closed all connections, and fail the topics over: the step of the phase FENCING."""
    parts = stage.parts
    if stage.waits_for_gateways(failovers.failover_of(stage.route).dead_gateways):
        return stage.unconfirmed()
    if any(now_ms() - parts.source_now(mirror).heard_at < _RESPONDING_MS for mirror in stage.mirrors):
        await parts.processes.wait_until(lambda: not expected_loss(parts, stage.route).records, _CATCH_UP_SECONDS)

    def fenced(route: Route) -> tuple[Route, Sequence[MirrorTopic]]:
        changed, warnings = [], []
        for mirror in stage.mirrors:
            try:
                found = transitions.fail_over(
                    mirror, parts.source_now(mirror), failovers.BLOCKING, parts.lags.foreign_from(mirror)
                )
            except RequestError as error:  # One topic must not keep the clients of all others waiting.
                warnings += [] if mirror.phase is Phase.STOPPED else [str(error)]
            else:
                if isinstance(found, MirrorTopic):
                    changed.append(found)
        reason = _unknown_reason(parts, route, parts.gateways.unconfirmed(route))
        has_last_reports = route.gateways.keys() <= parts.gateways.reports(route).keys()
        if reason and not (failovers.failover_of(route).skip_offsets and has_last_reports):
            warnings.append("Offsets that clients have seen may be used again, so consumers may skip new records.")
        return failovers.fenced(route, parts.gateways.witnesses(route), reason, warnings), changed

    await stage.store(fenced)
    return None


async def fail_over(stage: RouteStage) -> str | None:
    """Wait for the topics, advance their ends, and build the table of sequences: the step of the phase FAILING_OVER."""
    state = stage.parts.state
    if unwritable := switchovers.unwritable(stage.route, state.mirrors):
        return stage.late(unwritable, "it is being made writable")
    stage.doing = "the offsets of lost records are being skipped"
    warnings = [
        *await stage.once(_skip_offsets),
        *await groups.remove_placeholders(stage.target, stage.switchover.groups),
    ]
    fetched, unknown = _last_batches(stage)
    if unknown and time.monotonic() < await stage.once(_now) + _BATCHES_SECONDS:
        return "the last batches of the producers are being stored"

    def switched(route: Route) -> Route:
        now = now_ms()
        tables, has_all = route_tables.tables_after_failover(
            route.tables, fetched, generation=route.generation, now=now
        )
        where = f"does not know the last batches of {some_of(unknown)}" if unknown else "has no room for all producers"
        doubled = [f"Idempotent producers may have doubled records, because the engine {where}."]
        texts = warnings + (doubled if unknown or not has_all else [])
        return failovers.switched(route, state.mirrors, tables, texts, now, knows_batches=not unknown)

    await stage.store(switched)
    return None


async def _now(_: RouteStage) -> float:
    return time.monotonic()


async def _skip_offsets(stage: RouteStage) -> list[str]:
    """Write the markers, and return warnings that name their partitions."""
    give_up_at = await stage.once(_now) + _ADVANCE_SECONDS
    advanced, warnings = list[str](), list[str]()

    async def advance(mirror: MirrorTopic) -> None:
        wanted = failovers.first_unused(stage.route, mirror)
        if not wanted or mirror.phase is not Phase.STOPPED:
            return
        may_retry = time.monotonic() < give_up_at
        if problem := await advance_ends(stage.parts.of_mirrors, mirror, wanted, may_retry=may_retry, until=give_up_at):
            warnings.append(problem)
        else:
            advanced.extend(
                f"{mirror.name}-{index} ({mirror.end_offsets[index]} to {end - 1})" for index, end in wanted.items()
            )

    await all_of(map(advance, stage.mirrors))
    skipped = f"These partitions skip the offsets of lost records with markers: {some_of(sorted(advanced), 20)}."
    return ([skipped] if advanced else []) + warnings


def _last_batches(stage: RouteStage) -> tuple[dict[tuple[str, int], list[FetchedBatch]], list[str]]:
    """Return the last batches that the local cluster has, and the partitions that may have later ones."""
    fetched, unknown = {}, []
    for mirror in stage.mirrors:
        for index, end in sorted(mirror.end_offsets.items()):
            known = stage.parts.state.progress(mirror.name, mirror.topic_id, index).last_batches
            # The encoder divides a batch that has grown too large. If the mirror has only a part, a repeat doubles it.
            is_divided = known is not None and any(
                0 < end - each.batch.offset < each.batch.records for each in known.batches
            )
            if end and (known is None or known.until < end or is_divided):
                unknown.append(f"{mirror.name}-{index}")
            if known is not None:
                fetched[mirror.name, index] = [
                    found for found in known.batches if found.batch.offset + found.batch.records <= end
                ]
    return fetched, unknown


async def fence_old_cluster(stage: RouteStage) -> str | None:
    """Block the old topics, and end the members and transactions there, as soon as their cluster responds: a side step.

    A gateway that cannot hear the engine still leads there. Members and transactions would delay a failback by their timeouts.
    """
    parts, route = stage.parts, stage.route
    old = parts.flow_from(route, Side.REMOTE).source.cluster
    try:
        await old.topics([])
    except KafkaError:
        await asyncio.sleep(1)  # The state of the link shows it, and it may last for days.
        return None
    if not all(await all_of(map(partial(_block, parts), failovers.to_block(route, parts.state.mirrors)))):
        return "the brokers of the remote cluster are beginning to block the producers"
    warnings = await groups.empty_groups(old, route.handovers)
    try:
        await producers.abort_transactions(old, {*failovers.failover_of(route).transactional_ids, *stage.reported_ids})
    except KafkaError as error:
        if is_retriable(error):
            raise
        warnings.append(f"{error} A restore has to wait until the transactions there have timed out.")
    await stage.store(
        lambda stored: failovers.updated(switchovers.updated(stored, warnings), has_fenced_old_cluster=True)
    )
    return None


async def _block(parts: RouteParts, mirror: MirrorTopic) -> bool:
    blocks = ProducerBlocks(parts.of_mirrors)
    async with parts.state.locked("mirror", mirror.name):  # A restore replaces the topic by a mirror.
        found = await parts.local_worker.flow(mirror).source.topics.find(mirror.source_topic)
        if parts.state.mirrors.get(mirror.name) is not mirror:
            return False
        if found is None or found.topic_id != mirror.source_topic_id:
            return True
        present = await blocks.present(mirror)
        return bool(await blocks.announce([mirror], {mirror.name: present})) and await blocks.block(mirror, present)
