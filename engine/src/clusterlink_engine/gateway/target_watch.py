"""Keep trying the cluster that is not active, and tell the route what was found."""

import asyncio
import logging
from collections.abc import Callable

from clusterlink_engine.aio import wait_for
from clusterlink_engine.gateway.probe import Target, problem_of
from clusterlink_engine.gateway.route import RouteView

log = logging.getLogger(__name__)

# Time after which a result is checked again: a good one, and a bad one.
_GOOD_SECONDS, _BAD_SECONDS = 60.0, 1.0
_LOOK_SECONDS = 1.0


async def watch_target(
    route: RouteView, target_of: Callable[[], Target], ordered: asyncio.Event, progressed: Callable[[], None]
) -> None:
    """Try the target when it or the logins of the clients change, for each switchover, and now and then, until cancelled.

    Args:
        route: Gets the results.
        target_of: Returns the target of the next switchover.
        ordered: Set by new orders.
        progressed: Called after each result.
    """
    tried, due = None, 0.0
    while True:
        ordered.clear()
        target, attempt, generation = target_of(), route.orders.attempt, route.generation
        if (target, attempt) != tried or route.clock() > due:
            problem = await problem_of(target)
            if route.generation == generation:
                if problem and problem != route.target_problem:
                    log.warning("a switchover is not possible, because %s", problem)
                route.target_problem, route.tried_attempt = problem, attempt
                progressed()
            tried, due = (target, attempt), route.clock() + (_BAD_SECONDS if problem else _GOOD_SECONDS)
        await wait_for(ordered, _LOOK_SECONDS)
