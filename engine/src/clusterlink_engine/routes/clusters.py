"""Keep what routes know about their clusters up to date: brokers, versions of requests, addresses and topic ids."""

import asyncio
import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import ClusterTimeoutError, KafkaError, Side, StateError
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.model import route_rules
from clusterlink_engine.model.routes import Route
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

_REFRESH_SECONDS = 3.0
_RESPONSE_SECONDS = 10.0


class ClusterFacts(NamedTuple):
    """What a cluster has said about itself."""

    cluster_id: str
    brokers: frozenset[int]
    versions: route_rules.Versions


class RouteClusters:
    """Clusters of all routes."""

    def __init__(self, state: StateStore, local_worker: LocalWorker) -> None:
        self._state = state
        self._local_worker = local_worker

    async def run(self) -> None:
        """Refresh all routes periodically, until cancelled."""
        while True:
            await asyncio.sleep(_REFRESH_SECONDS)
            with suppress(StateError):  # The store reports it, and the next round tries again.
                await all_of(self.refresh(route) for route in list(self._state.routes.values()))

    async def refresh(self, route: Route) -> None:
        """Store what has changed. A cluster that does not respond does not delay the news of the other one.

        Raises:
            StateError: Nothing was stored.
        """
        facts: dict[Side, ClusterFacts] = {}

        def refreshed(stored: Route) -> Route | None:
            wanted = self.informed(stored, facts) if stored.link == route.link else stored
            return None if wanted is stored else wanted

        async def learn(cluster: Cluster) -> None:
            try:
                facts[cluster.side] = await _facts_of(cluster)
            except KafkaError as error:  # The state of the link shows it.
                log.debug("route %s: %s", route.name, error)
            await self._state.change(self._state.routes, route.name, refreshed)

        await all_of(map(learn, self._clusters(route.link)))

    async def ask(self, link: str) -> dict[Side, ClusterFacts]:
        """Return the facts of both clusters of a link.

        Raises:
            KafkaError: A cluster does not respond.
        """
        clusters = self._clusters(link)
        found = await all_of(map(_facts_of, clusters))
        return {cluster.side: facts for cluster, facts in zip(clusters, found, strict=True)}

    def informed(self, route: Route, facts: Mapping[Side, ClusterFacts]) -> Route:
        """Return the next revision of a route with the facts of some clusters, or the same object if nothing is new."""
        brokers = [broker for known in facts.values() for broker in known.brokers]
        versions = [known.versions for known in facts.values()]
        wanted = route.changed(
            broker_ports=route_rules.broker_ports(route, brokers, self._state.routes.values()),
            apis=route_rules.common_apis(*versions) if len(versions) == len(Side) else route.apis,
            # Clients must not be led to a cluster that was built again, because it lacks their records.
            cluster_ids=route.cluster_ids
            | {side: known.cluster_id for side, known in facts.items() if side is not route.active},
            topic_ids=route_rules.topic_ids(route, self._state.mirrors.values()),
            bootstrap_servers=route.bootstrap_servers
            | {cluster.side: tuple(cluster.bootstrap_servers) for cluster in self._clusters(route.link)},
        )
        return route if wanted == route.changed() else wanted

    def _clusters(self, link: str) -> list[Cluster]:
        """Return both clusters of a link, or none if it was deleted."""
        runtime = self._local_worker.find(link)
        return [] if runtime is None else [runtime.inbound.source.cluster, runtime.inbound.destination.cluster]


async def _facts_of(cluster: Cluster) -> ClusterFacts:
    try:
        async with asyncio.timeout(_RESPONSE_SECONDS):
            metadata = await cluster.metadata(())
            capabilities = await cluster.capabilities()
    except TimeoutError as error:
        raise ClusterTimeoutError(
            f"The {cluster.side} cluster has not listed its brokers within {_RESPONSE_SECONDS:g} s; check the link, "
            "and try again.",
            side=cluster.side,
        ) from error
    return ClusterFacts(metadata.cluster_id, frozenset(metadata.brokers), capabilities.versions)
