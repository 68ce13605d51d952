"""Keep what a route knows of its producers up to date, while they work."""

import asyncio
from functools import partial

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.model.routes import PreparedId, ProducerTables, Route, RoutePhase
from clusterlink_engine.routes import producers
from clusterlink_engine.routes.stage import RouteStage

TABLES_SECONDS = {RoutePhase.SETTLING: 0.3, RoutePhase.READY: 3.0, RoutePhase.PREPARING: 3.0}
"""Time between two looks at the producers of the tables. None is taken while writes are held."""


async def keep_tables(stage: RouteStage) -> None:
    """Store new transactional ids and the producers that have continued, and drop the entries that have expired."""
    # Reports of gateways wake all steps, but must not hasten this one.
    await asyncio.sleep(TABLES_SECONDS[stage.phase])
    route = stage.route
    active = stage.parts.flow_from(route, route.active).source.cluster
    tables = await producers.refreshed_tables(active, route, now_ms())
    served = await producers.served_ids(active, route, stage.reported_ids)
    if (tables, served) != (route.tables, route.served_ids):
        await stage.store(partial(_refreshed, before=route.tables, tables=tables, served=served))


def _refreshed(route: Route, before: ProducerTables, tables: ProducerTables, served: dict[str, PreparedId]) -> Route:
    """Return the next revision. A lookup that was stored in the meantime must not be lost."""
    lookups = {entry.key: entry for entry in set(route.tables.sequences) - set(before.sequences) if entry.lookup}
    sequences = tuple(lookups.get(entry.key, entry) for entry in tables.sequences)
    return route.changed(tables=tables.model_copy(update={"sequences": sequences}), served_ids=served)
