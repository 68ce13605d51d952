"""Gather the facts for the checks of a switchover, and find the clients that go past the gateways. Nothing is changed."""

import asyncio
from collections.abc import Awaitable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from clusterlink_engine.admin import clients
from clusterlink_engine.admin.acls import describe_acls
from clusterlink_engine.admin.consumer_groups import SHARE, STREAMS, ListedGroup
from clusterlink_engine.admin.coordinators import at_coordinators
from clusterlink_engine.admin.group_members import describe_members
from clusterlink_engine.admin.group_membership import GROUP
from clusterlink_engine.admin.group_offsets import Offsets
from clusterlink_engine.admin.permission_probe import attempt, verdict
from clusterlink_engine.admin.producers import describe_transactions
from clusterlink_engine.admin.share_offsets import fetch_start_offsets, has_share_groups
from clusterlink_engine.aio import all_of
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import (
    BrokerRefusedError,
    ClusterTimeoutError,
    KafkaError,
    Side,
    StateUnavailableError,
    UnsupportedClusterError,
)
from clusterlink_engine.lifecycle.status import left_behind
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.lag import total
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.route_tables import PartitionProducer
from clusterlink_engine.model.routes import Route, other_side, source_side
from clusterlink_engine.printable import some_of
from clusterlink_engine.routes import findings, groups, producers
from clusterlink_engine.routes.findings import Access, Facts, Finding, TopicFacts, Usage
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.routes.step import now_ms
from clusterlink_engine.security.connection import Security
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code

_RESPONSE_SECONDS = 5.0
_CHECK_SECONDS = 15.0

# Gateways report every second, so a client that has just connected is known after this time.
_SECOND_LOOK_SECONDS = 1.5

Value = TypeVar("Value")


class Checks:
    """Checks of all routes. It exists only in the process that leads."""

    def __init__(
        self,
        state: StateStore,
        local_worker: LocalWorker,
        coordinator: Coordinator,
        gateways: Gateways,
        *,
        lags: Lags,
        state_tracker: StateTracker,
        local_security: Security,
    ) -> None:
        self._state = state
        self._local_worker = local_worker
        self._coordinator = coordinator
        self._gateways = gateways
        self._lags = lags
        self._state_tracker = state_tracker
        self._local_security = local_security

    async def findings(self, route: Route, max_pause_ms: int = 0, dead_gateways: Collection[str] = ()) -> list[Finding]:
        """Return what is in the way of a switchover to the other cluster, with the refusals first.

        Args:
            route: Route that is READY.
            max_pause_ms: Time limit of the pause, or 0 for that of the route.
            dead_gateways: Gateways that do not count, because the user knows that they are dead.

        Raises:
            StateUnavailableError: The link of the route is not running.
        """
        alive = {name: process for name, process in route.gateways.items() if name not in dead_gateways}
        route = route.model_copy(update={"gateways": alive})
        old, target = self._cluster(route, route.active), self._cluster(route, other_side(route.active))
        if dead := [one for one in await all_of(_unreachable(route, cluster) for cluster in (old, target)) if one]:
            return dead
        overfull = [name for name, report in self._gateways.reports(route).items() if report.has_more_clients]
        found = list(findings.of_gateways(route, self._gateways.absent(route), overfull))
        # Without complete reports, each client of a gateway would seem to go past the gateways.
        has_reports = not found
        found += findings.of_target(route, self._gateways.target_problems(route))
        found += findings.of_topics(route, self._topics(route))
        if text := await self._left_behind(route):
            found.append(Finding(left_behind.CODE, text, refuses=False))
        if has_reports:
            try:
                facts = await _in_time(old, self._facts(route, old, target, max_pause_ms or route.max_pause_ms))
                found += findings.of_clients(facts)
            except KafkaError as error:
                found.append(findings.unchecked(error))
        return findings.ordered(found)

    async def clients_past_gateways(self, route: Route) -> list[RouteClient]:
        """Return the clients that use the topics of a route on its active cluster without a gateway.

        Raises:
            KafkaError: The cluster does not respond.
            StateUnavailableError: The link of the route is not running.
        """
        active = self._cluster(route, route.active)

        async def look() -> Usage:
            return await self._usage(route, active, await groups.list_all(active))

        return findings.past_gateways(await _in_time(active, look()))

    async def _left_behind(self, route: Route) -> str:
        direction = next(one for one in Direction if source_side(one) is route.active)
        link = self._state.link(route.link)
        return await left_behind.topics_left_behind(self._state, self._local_worker, link, direction)

    def _cluster(self, route: Route, side: Side) -> Cluster:
        runtime = self._local_worker.find(route.link)
        if runtime is None:
            raise StateUnavailableError(f'The link "{route.link}" is not running yet; try again in a moment.')
        return runtime.inbound.source.cluster if side is Side.REMOTE else runtime.inbound.destination.cluster

    def _topics(self, route: Route) -> dict[str, TopicFacts]:
        found = {}
        for mirror in route.mirrors_among(self._state.mirrors.values()):
            if (entered := self._state_tracker.mirror(mirror)) is not None:
                statuses = self._coordinator.statuses(mirror.name)
                # Records behind an open transaction are no backlog, and the transaction has a finding of its own.
                held = {index for index, status in statuses.items() if status.is_held}
                lags = [lag for index, lag in self._lags.of(mirror, statuses).items() if index not in held]
                found[mirror.name] = TopicFacts(entered.state, total(lags, now_ms()))
        return found

    async def _usage(self, route: Route, active: Cluster, listed: Sequence[ListedGroup]) -> Usage:
        topics = frozenset(mirror.name for mirror in route.mirrors_among(self._state.mirrors.values()))
        link = self._state.link(route.link)
        own = link.producer_id if active.side is Side.LOCAL else link.remote_producer_id

        async def writers() -> list[PartitionProducer]:
            return [one for one in await producers.producers_of(active, topics) if one.producer_id != own]

        names = [group.group_id for group in listed if group.has_members and group.type not in (SHARE, STREAMS)]
        described, found = await asyncio.gather(describe_members(active, names), writers())
        groups.raise_passing(described.errors.values())
        owners = await producers.owners_of(active, found)
        usage = Usage(now_ms(), topics, self._gateways.clients(route), described.results, found, owners=owners)
        if not findings.unseen_producers(usage) and not findings.past_gateways(usage):
            return usage
        await asyncio.sleep(_SECOND_LOOK_SECONDS)
        # A producer that has begun since is left out, because its gateway may not have reported it yet.
        known = {one.producer_id for one in found}
        changed = {one.producer_id for one in set(await writers()) - set(found)} & known
        usage = replace(usage, now=now_ms(), changed=frozenset(changed))
        while True:
            latest = replace(usage, clients=[*usage.clients, *self._gateways.clients(route)])
            if not (self._gateways.is_learning(route) and findings.past_gateways(latest)):
                return latest
            await self._gateways.news(_SECOND_LOOK_SECONDS)

    async def _facts(self, route: Route, old: Cluster, target: Cluster, max_pause_ms: int) -> Facts:
        listed = await groups.list_all(old)
        usage, old_access, target_access = await asyncio.gather(
            self._usage(route, old, listed), _access(old), _access(target)
        )
        moving = await groups.find_groups(old, target, usage.topics, usage.seen_groups)
        names = await producers.ids_to_move(old, route, usage.seen_ids, usage.owners)
        securities = (self._local_security, self._state.link(route.link).remote.security)
        facts = Facts(
            route,
            max_pause_ms,
            usage,
            moving,
            await _other_groups(old, listed, usage.topics, moving),
            denied=[*await _denied(old, moving, names), *await _denied(target, moving, names)],
            old_access=old_access,
            target_access=target_access,
            own_users=frozenset(security.sasl.username for security in securities if security.sasl is not None),
        )
        if facts.denied:
            return facts
        there, transactions, target_transactions = await asyncio.gather(
            describe_members(target, moving), describe_transactions(old, names), describe_transactions(target, names)
        )
        return replace(
            facts,
            target_groups=there.complete(),
            transactions=transactions,
            target_transactions=target_transactions,
        )


async def _in_time(cluster: Cluster, work: Awaitable[Value], seconds: float = _CHECK_SECONDS) -> Value:
    try:
        return await asyncio.wait_for(work, seconds)
    except TimeoutError as error:
        raise ClusterTimeoutError(f"A broker has not responded within {seconds:g} s.", side=cluster.side) from error


async def _unreachable(route: Route, cluster: Cluster) -> Finding | None:
    try:
        await _in_time(cluster, cluster.hedged(lambda: cluster.topics([])), _RESPONSE_SECONDS)
    except KafkaError as error:
        return findings.unreachable(route, cluster.side, str(error))
    return None


async def _other_groups(
    old: Cluster, listed: Sequence[ListedGroup], topics: frozenset[str], moving: Collection[str]
) -> dict[str, str]:
    """Return the types of the share groups and streams groups that have members and use the topics."""
    types = {group.group_id: group.type for group in listed if group.has_members and group.type in (SHARE, STREAMS)}

    async def ask(node: int, some: list[str]) -> tuple[Mapping[str, Offsets], Mapping[str, int]]:
        return await fetch_start_offsets(old, node, some, topics) if await has_share_groups(old, node) else ({}, {})

    shared = [name for name, kind in types.items() if kind == SHARE]
    offsets = await at_coordinators(old, GROUP, shared, ask, "Reading the share group")
    groups.raise_passing(offsets.errors.values())
    return {name: kind for name, kind in types.items() if name in moving or offsets.results.get(name)}


async def _denied(cluster: Cluster, group_names: Collection[str], transactional_ids: Collection[str]) -> list[str]:
    """Return the missing permissions. Both clusters need the same, for the failback. READ and WRITE imply DESCRIBE."""
    found = []
    for kind, operation, noun, names in (
        (AclResourceType.GROUP, AclOperation.READ, "groups", group_names),
        (AclResourceType.TRANSACTIONAL_ID, AclOperation.WRITE, "transactional ids", transactional_ids),
    ):
        codes = await all_of(attempt(cluster, kind, operation, [name]) for name in names)
        if denied := sorted(f'"{name}"' for one in codes for name, code in one.items() if verdict(code) is False):
            found.append(f"{operation.name} on these {noun} of the {cluster.side} cluster: {some_of(denied)}")
    return found


async def _access(cluster: Cluster) -> Access:
    unreadable = []

    async def read(what: str, request: Awaitable[Value]) -> Value | None:
        try:
            return await request
        except UnsupportedClusterError:
            return None
        except BrokerRefusedError as error:
            if error.code == Code.CLUSTER_AUTHORIZATION_FAILED:
                unreadable.append(what)
            elif error.code not in (Code.SECURITY_DISABLED, Code.UNSUPPORTED_VERSION):
                raise
            return None

    users = await read("SCRAM users", clients.scram_users(cluster))
    acls = await read("ACLs", describe_acls(cluster))
    quotas = await read("quotas", clients.quotas(cluster))
    return Access(users, acls, quotas, tuple(unreadable))
