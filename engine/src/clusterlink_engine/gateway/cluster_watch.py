"""Keep trying both clusters, and tell the route what was found."""

import asyncio
import logging
from collections.abc import Callable

from clusterlink_engine.base.aio import all_of, wait_for
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.probe import Endpoint, problem_of
from clusterlink_engine.gateway.route import RouteView

log = logging.getLogger(__name__)

# Time after which a result is checked again: a good one, and a bad one.
_GOOD_SECONDS, _BAD_SECONDS = 60.0, 1.0
_LOOK_SECONDS = 1.0


async def watch_clusters(
    route: RouteView,
    endpoints_of: Callable[[], tuple[Endpoint, Endpoint]],
    clients_of: Callable[[], list[Client]],
    changed: asyncio.Event,
    progressed: Callable[[], None],
) -> None:
    """Try the clusters until cancelled: periodically, for each switchover, and when they or the clients' logins change.

    Args:
        route: Gets the results.
        endpoints_of: Returns the active cluster, and the target of the next switchover.
        clients_of: Returns the clients that are logged in.
        changed: Set by a new desired state.
        progressed: Called after each result.
    """
    tried, due = None, 0.0
    while True:
        changed.clear()
        endpoints, attempt, generation = endpoints_of(), route.desired.attempt, route.generation
        if (endpoints, attempt) != tried or route.clock() > due:
            active, target = await all_of(problem_of(endpoint, clients_of()) for endpoint in endpoints)
            if route.generation == generation:
                if active and active != route.active_problem:
                    log.warning("clients cannot reach the active cluster, because %s", active)
                if target and target != route.target_problem:
                    log.warning("a switchover is not possible, because %s", target)
                route.active_problem, route.target_problem, route.tried_attempt = active, target, attempt
                progressed()
            tried, due = (endpoints, attempt), route.clock() + (_BAD_SECONDS if active or target else _GOOD_SECONDS)
        await wait_for(changed, _LOOK_SECONDS)
