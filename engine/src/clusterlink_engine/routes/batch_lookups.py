"""Look up the batches that gateways have in doubt. They are rare, so a switchover does not read any in advance.

A mirror has the link's producer id, so a batch has its own only on the cluster to which the client has written it. After
several switchovers, the last five of a producer can be on both.
"""

import asyncio
from contextlib import aclosing
from functools import partial

from clusterlink_engine.admin.log_headers import headers_backward
from clusterlink_engine.admin.producers import describe_producers
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError
from clusterlink_engine.model import route_tables
from clusterlink_engine.model.doubts import (
    Doubt,
    DoubtResult,
    SequenceKey,
    WrittenBatch,
    is_behind,
    last_batches,
    settles,
)
from clusterlink_engine.model.producer_ids import is_written_by, written_id
from clusterlink_engine.model.route_tables import LookedUp
from clusterlink_engine.model.routes import ProducerSequence, Route
from clusterlink_engine.routes.stage import RouteStage
from clusterlink_engine.wire.cluster import Cluster

# Numbers of concurrent lookups, and of those among them that read logs.
_MAX_LOOKUPS = 200
_MAX_SEARCHES = 16

# Limits of the search for one producer, in each log.
_SEARCH_SECONDS = 10.0
_SEARCH_MIB = 256

# Results are gathered for this time, which limits the writes to the state topic.
_GATHER_SECONDS = 0.05

# Time after which a failed lookup may be repeated, and longest wait for a report.
_RETRY_SECONDS = 1.0


async def look_up_batches(stage: RouteStage) -> None:
    """Store what settles the doubts of the gateways, until there are none. A slow lookup delays no other.

    Raises:
        ClusterlinkError: A lookup has failed, so its batch stays in doubt.
    """
    if not _open_doubts(stage):
        await stage.parts.gateways.news(_RETRY_SECONDS)
    running: dict[SequenceKey, asyncio.Task[LookedUp | None]] = {}
    searches, errors = asyncio.Semaphore(_MAX_SEARCHES), list[ClusterlinkError]()

    async def attempt(entry: ProducerSequence, doubt: Doubt) -> LookedUp | None:
        try:
            return await _look_up(stage, entry, doubt, searches)
        except ClusterlinkError as error:
            errors[:] = [error]
            await asyncio.sleep(_RETRY_SECONDS)
            return None

    try:
        while (asked := _open_doubts(stage)) or running:
            for entry, doubt in asked.items():
                if entry.key not in running and len(running) < _MAX_LOOKUPS:
                    running[entry.key] = asyncio.create_task(attempt(entry, doubt))
            await asyncio.sleep(_GATHER_SECONDS)
            done = [running.pop(key).result() for key, task in list(running.items()) if task.done()]
            if found := [result for result in done if result is not None]:
                await stage.store(partial(_with_lookups, found=found))
            if errors and not running:
                break
    finally:
        for task in running.values():
            task.cancel()
    if errors:
        raise errors[0]


def _with_lookups(route: Route, found: list[LookedUp]) -> Route:
    tables = route_tables.looked_up(
        route.tables, found, generation=route.generation, is_after_failover=route.is_after_failover
    )
    return route.changed(tables=tables)


def _open_doubts(stage: RouteStage) -> dict[ProducerSequence, Doubt]:
    """Return the newest doubt about each entry, except the one that its lookup has settled."""
    if not stage.is_current or not (doubts := stage.parts.gateways.doubts(stage.route)):
        return {}
    entries = {entry.key: entry for entry in stage.route.tables.sequences}
    return {
        entry: doubt
        for doubt in doubts
        if (entry := entries.get(doubt.key)) and (entry.lookup is None or entry.lookup.doubt_id != doubt.id)
    }


async def _look_up(stage: RouteStage, entry: ProducerSequence, doubt: Doubt, searches: asyncio.Semaphore) -> LookedUp:
    route = stage.route
    active = stage.parts.flow_from(route, route.active).source.cluster
    producers = await describe_producers(active, [(entry.topic, entry.partition)])
    written = written_id(entry.producer_id, route.generation)
    latest = next((producer for producer in producers if producer.producer_id == written), entry)
    batches = entry.lookup.batches if entry.lookup is not None else ()
    # For any other batch it only matters whether the producer has continued.
    if doubt.epoch == entry.epoch == latest.epoch and is_behind(doubt.sequence, entry.last_sequence):
        found = {batch.last_sequence: batch for batch in batches}
        if not settles(last_batches(found, latest.last_sequence), doubt.sequence):
            async with searches:
                await _search(stage, entry, found, latest.last_sequence, doubt.sequence)
        batches = last_batches(found, latest.last_sequence)
    return LookedUp(entry.key, DoubtResult(doubt.id, now_ms(), batches), producers)


async def _search(
    stage: RouteStage, entry: ProducerSequence, found: dict[int, WrittenBatch], last_sequence: int, sequence: int
) -> None:
    """Add batches of both clusters to `found` until they settle a doubt. One cluster suffices if it has them all.

    Raises:
        ClusterlinkError: They were not found.
    """

    async def read(cluster: Cluster, end: int | None) -> bool:
        async with aclosing(headers_backward(cluster, (entry.topic, entry.partition), end, _SEARCH_MIB << 20)) as log:
            async for headers in log:
                for header in headers:
                    if header.producer_epoch == entry.epoch and is_written_by(header.producer_id, entry.producer_id):
                        records = header.last_offset - header.base_offset + 1
                        batch = WrittenBatch(header.base_sequence, records, header.base_offset, header.max_timestamp)
                        found.setdefault(batch.last_sequence, batch)
                if settles(last_batches(found, last_sequence), sequence):
                    return True
        return False

    flow, mirror = stage.parts.flow_from(stage.route, stage.route.active), stage.parts.state.mirrors.get(entry.topic)
    # The former source has become a mirror at the offset of the switchover.
    switched_at = mirror.origin.start_offsets if mirror is not None and mirror.direction is flow.direction else {}
    end = switched_at.get(entry.partition)
    tasks = [
        asyncio.create_task(read(flow.destination.cluster, end)),
        asyncio.create_task(read(flow.source.cluster, end if last_sequence == entry.last_sequence else None)),
    ]
    reason = f"They are deleted, or not within {_SEARCH_MIB} MiB of the log."
    try:
        for task in asyncio.as_completed(tasks, timeout=_SEARCH_SECONDS):
            try:
                if await task:
                    return
            except TimeoutError:
                reason = f"The search took more than {_SEARCH_SECONDS:g} s."
            except (ClusterlinkError, ValueError) as error:
                reason = str(error)
    finally:
        for started in tasks:
            started.cancel()
    raise FailedPreconditionError(
        f"The last batches of a producer in {entry.topic}-{entry.partition} were not found. {reason} Gateways do not "
        "confirm the batch that it repeats. If its send times out, check whether the topic has the records."
    )
