"""Keep what a route knows of its producers up to date, while they work."""

import asyncio
from functools import partial

from clusterlink_engine.model.routes import Route, RoutePhase
from clusterlink_engine.retries import Backoff
from clusterlink_engine.routes import producers
from clusterlink_engine.routes.step import Step, now_ms

# Time between two looks at the producers of the tables. None is taken while writes are held.
_TABLES_SECONDS = {RoutePhase.SETTLING: 0.3, RoutePhase.READY: 3.0, RoutePhase.PREPARING: 3.0}


async def keep_tables(step: Step) -> None:
    """Note new transactional ids and the producers that have continued, and drop the entries that have expired."""
    if (seconds := _TABLES_SECONDS.get(step.route.phase)) is None:
        return
    backoff = Backoff(seconds, activity=f'reading the producers of the route "{step.route.name}"')
    while True:
        await asyncio.sleep(seconds)
        route = step.route
        try:
            active = step.parts.flow_from(route, route.active).source.cluster
            tables = await producers.refreshed_tables(active, route, now_ms())
            served = await producers.served_ids(active, route, step.reported_ids)
            if (tables, served) != (route.tables, route.served_ids):
                await step.store(partial(Route.changed, tables=tables, served_ids=served))
        except Exception:  # Whatever a cluster sends, the step of the phase has to go on.
            await backoff.wait()
        else:
            backoff.reset()
