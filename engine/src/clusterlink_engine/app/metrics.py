"""Collect the metrics of one engine process."""

import asyncio

from clusterlink_engine.api.overview import all_problems
from clusterlink_engine.api.routes import all_routes
from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.checks.facts.certificates import OfProcess
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.observability.certificates import certificate_metric
from clusterlink_engine.observability.exposition import USAGE, Rendered, render
from clusterlink_engine.observability.former_sources import former_source_metrics
from clusterlink_engine.observability.metrics import describe
from clusterlink_engine.observability.problems import problem_metric
from clusterlink_engine.observability.routes import protection_metric, route_metrics
from clusterlink_engine.runtime.link import Local


async def rendered_metrics(
    leader: Leader | None, local_worker: LocalWorker, local: Local, turns: CallerTurns, worker: int, *, own: OfProcess
) -> Rendered:
    """Return the metrics. `worker` is the number that the supervisor has assigned."""
    tracker, idle = (leader.status.state_tracker, leader.status.lags.idle()) if leader is not None else (None, {})
    families = [*await describe(local_worker, local, tracker, idle, turns), *USAGE.collect()]
    families.append(certificate_metric(leader.certificates.by_link() if leader is not None else {"": own.current()}))
    if leader is not None:
        families += former_source_metrics(leader.status.former_sources.all())
        families += route_metrics(leader.state.routes.values(), leader.routing.gateways)
        families.append(protection_metric(leader.state.routes.values(), leader.routing.protection))
        found = await all_problems(leader, await leader.status.overview.look(), all_routes(leader))
        families.append(problem_metric((problem.link, problem.finding.code) for problem in found))
    return await asyncio.to_thread(render, families, worker)
