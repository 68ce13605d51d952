"""Gather the facts for a switchover, and find the clients that go past the gateways. Nothing is changed."""

import asyncio
from collections.abc import Awaitable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from clusterlink_engine.admin.consumer_groups import SHARE, STREAMS, ListedGroup
from clusterlink_engine.admin.coordinators import at_coordinators
from clusterlink_engine.admin.group_members import describe_members
from clusterlink_engine.admin.group_membership import GROUP
from clusterlink_engine.admin.group_offsets import Offsets
from clusterlink_engine.admin.permission_probe import attempt, verdict
from clusterlink_engine.admin.producers import describe_transactions
from clusterlink_engine.admin.share_offsets import fetch_start_offsets, has_share_groups
from clusterlink_engine.base.aio import all_of, both, now_ms
from clusterlink_engine.base.errors import ClusterTimeoutError, KafkaError, Side, StateUnavailableError
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.checks.facts.compatibility import consumer_groups, read_accepted, with_consumer_protocol
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.facts.move import Coverage, Principals, SourceTopics
from clusterlink_engine.checks.facts.route import (
    Compatibility,
    GatewayClients,
    RouteClients,
    RouteContact,
    RouteSetup,
    TopicFacts,
    Usage,
    past_gateways,
    unseen_producers,
)
from clusterlink_engine.checks.facts.survey import mirrored_topics, own_users, read_access, read_topics
from clusterlink_engine.checks.finding import Finding
from clusterlink_engine.checks.newcomers import Newcomers
from clusterlink_engine.checks.selection import for_switchover, judge
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.diverged_ranges import all_before_ranges
from clusterlink_engine.lifecycle.status.affected_groups import copied_groups
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.gateway_workers import named
from clusterlink_engine.model.lag import total
from clusterlink_engine.model.mirrors import MIRRORED
from clusterlink_engine.model.route_tables import PartitionProducer
from clusterlink_engine.model.routes import Route, other_side, source_side
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.routes import groups, producers
from clusterlink_engine.routes.gateways import Gateways
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster

_RESPONSE_SECONDS = 5.0
_CHECK_SECONDS = 15.0

# Gateways report every second, so a client that has just connected is known after this time.
_SECOND_LOOK_SECONDS = 1.5

Value = TypeVar("Value")


class RouteChecks:
    """Checks of all routes. It exists only in the process that leads.

    Attributes:
        newcomers: Checks of the clients that appear while a switchover runs.
    """

    def __init__(
        self,
        context: LeaderContext,
        gateways: Gateways,
        lags: Lags,
        state_tracker: StateTracker,
        local_security: Security,
    ) -> None:
        self._context = context
        self._state, self._local_worker, self._processes = context
        self._gateways = gateways
        self._lags = lags
        self._state_tracker = state_tracker
        self._local_security = local_security
        self.newcomers = Newcomers(gateways)

    async def findings(
        self, route: Route, max_pause_ms: int = 0, dead_gateways: Collection[str] = (), *, may_start: bool = False
    ) -> list[Finding]:
        """Return what is in the way of a switchover to the other cluster, with the refusals first.

        Args:
            route: Route that is READY.
            max_pause_ms: Time limit of the write stall, or 0 for that of the route.
            dead_gateways: Gateways that do not count, because the user knows that they are dead.
            may_start: Whether the switchover starts next, unless a finding prevents it.

        Raises:
            StateUnavailableError: The link of the route is not running.
        """
        dead = named(route.gateways, dead_gateways)
        alive = {name: process for name, process in route.gateways.items() if name not in dead}
        route = route.model_copy(update={"gateways": alive})
        flow = self._flow(route)
        clusters = flow.source.cluster, flow.destination.cluster
        errors = zip(clusters, await all_of(map(_silence, clusters)), strict=True)
        if silent := {cluster.side: error for cluster, error in errors if error is not None}:
            return for_switchover(judge(RouteContact(route, silent)))
        gateways = self._gateways
        setup = RouteSetup(
            route,
            self._topics(route),
            gateways.absent(route),
            gateways.overfull(route),
            gateways.target_problems(route),
            gateways.clients(route),
        )
        facts: list[object] = [setup]
        try:
            moving = [
                mirror
                for mirror in route.mirrors_among(self._state.mirrors.values())
                if mirror.direction is flow.direction
            ]
            behind = await _in_time(clusters[0], all_before_ranges(self._context, moving, has_gateways=True))
            facts[0] = replace(setup, before_ranges=behind)
            facts.append(await _in_time(clusters[0], self._coverage(route, flow)))
            if setup.has_all_clients:
                facts += await _in_time(
                    clusters[0], self._clients(route, *clusters, max_pause_ms or route.max_pause_ms)
                )
        except KafkaError as error:
            facts.append(RouteContact(route, {}, error))
        found = await asyncio.to_thread(judge, *facts)
        if may_start:
            self.newcomers.begin(route, facts, found)
        return for_switchover(found)

    async def clients_past_gateways(self, route: Route) -> list[RouteClient]:
        """Return the clients that use the topics of a route on its active cluster without a gateway.

        Raises:
            KafkaError: The cluster does not respond.
            StateUnavailableError: The link of the route is not running.
        """
        active = self._flow(route).source.cluster

        async def look() -> Usage:
            return await self._usage(route, active, await groups.list_all(active))

        return past_gateways(await _in_time(active, look()))

    def _flow(self, route: Route) -> ReplicationFlow:
        """Return the flow from the active cluster of a route to the other one."""
        runtime = self._local_worker.find(route.link)
        for flow in runtime.flows if runtime is not None else ():
            if source_side(flow.direction) is route.active:
                return flow
        raise StateUnavailableError(f'The link "{route.link}" is not running yet; try again in a moment.')

    async def _coverage(self, route: Route, flow: ReplicationFlow) -> Coverage:
        state, link = self._state, self._state.link(route.link)
        # Without filters, the gateways tell which topics the clients need.
        topics = await read_topics(state, link, flow) if link.auto_create_mirror_topics.enable else SourceTopics()
        mirrors = [mirror for mirror in route.mirrors_among(state.mirrors.values()) if mirror.phase in MIRRORED]
        lags = {mirror.name: self._lags.of(mirror, self._processes.statuses(mirror.name)) for mirror in mirrors}
        copied = await copied_groups(state, self._local_worker, mirrors, lags)
        return Coverage(
            link, other_side(route.active), Known(topics), mirrored_topics(state, link, flow.direction), copied
        )

    def _topics(self, route: Route) -> dict[str, TopicFacts]:
        found = {}
        for mirror in route.mirrors_among(self._state.mirrors.values()):
            if (entered := self._state_tracker.mirror(mirror)) is not None:
                statuses = self._processes.statuses(mirror.name)
                # Records behind an open transaction are no backlog, and the transaction has a finding of its own.
                waiting = {index for index, status in statuses.items() if status.waits_for_transaction}
                lags = [lag for index, lag in self._lags.of(mirror, statuses).items() if index not in waiting]
                found[mirror.name] = TopicFacts(
                    entered.state, total(lags, now_ms()), self._state.warnings(mirror).get(MirrorWarning.DIVERGED, "")
                )
        return found

    async def _usage(self, route: Route, active: Cluster, listed: Sequence[ListedGroup]) -> Usage:
        topics = frozenset(mirror.name for mirror in route.mirrors_among(self._state.mirrors.values()))
        link = self._state.link(route.link)
        own = link.producer_id if active.side is Side.LOCAL else link.remote_producer_id

        async def writers() -> list[PartitionProducer]:
            return [
                producer for producer in await producers.producers_of(active, topics) if producer.producer_id != own
            ]

        names = [group.group_id for group in listed if group.has_members and group.type not in (SHARE, STREAMS)]
        described, found = await asyncio.gather(describe_members(active, names), writers())
        groups.raise_retriable(described.errors.values())
        owners = await producers.owners_of(active, found)
        usage = Usage(now_ms(), topics, self._gateways.clients(route), described.results, found, owners=owners)
        if not unseen_producers(usage) and not past_gateways(usage):
            return usage
        await asyncio.sleep(_SECOND_LOOK_SECONDS)
        # A producer that has begun since is left out, because its gateway may not have reported it yet.
        known = {producer.producer_id for producer in found}
        changed = {producer.producer_id for producer in set(await writers()) - set(found)} & known
        usage = replace(usage, now=now_ms(), changed=frozenset(changed))
        while True:
            latest = replace(usage, clients=[*usage.clients, *self._gateways.clients(route)])
            if not (self._gateways.is_learning(route) and past_gateways(latest)):
                return latest
            await self._gateways.news(_SECOND_LOOK_SECONDS)

    async def _clients(self, route: Route, old: Cluster, target: Cluster, max_pause_ms: int) -> list[object]:
        listed = await groups.list_all(old)
        usage, old_access, target_access = await asyncio.gather(
            self._usage(route, old, listed), read_access(old), read_access(target)
        )
        moving = await groups.find_groups(old, target, usage.topics, usage.seen_groups)
        ids = await producers.ids_to_move(old, route, usage.seen_ids, usage.owners)
        denied = [*await _denied(old, moving, ids), *await _denied(target, moving, ids)]
        others = await _other_groups(old, listed, usage.topics, moving)
        clients = RouteClients(route, max_pause_ms, usage, moving, others, denied=denied)
        if not denied:
            members, transactions, target_transactions = await asyncio.gather(
                describe_members(target, moving), describe_transactions(old, ids), describe_transactions(target, ids)
            )
            clients = replace(
                clients,
                target_groups=members.complete(),
                transactions=transactions,
                target_transactions=target_transactions,
            )
        used = {"TOPIC": usage.topics, "GROUP": moving, "TRANSACTIONAL_ID": clients.transactions}
        names = {kind: {name: name for name in some} for kind, some in used.items()}
        users = own_users(self._state, self._local_security)
        here, there = await both(read_accepted(old, old_access), read_accepted(target, target_access))
        described = {name: group for name, group in usage.groups.items() if name in moving}
        newer = consumer_groups(usage.clients, described)
        return [
            GatewayClients(usage.topics, usage.clients),
            Compatibility(target.side, usage.clients, here, await with_consumer_protocol(target, there, newer), newer),
            clients,
            Principals(target.side, old_access, target_access, names, users),
        ]


async def _in_time(cluster: Cluster, work: Awaitable[Value], seconds: float = _CHECK_SECONDS) -> Value:
    try:
        return await asyncio.wait_for(work, seconds)
    except TimeoutError as error:
        raise ClusterTimeoutError(f"A broker has not responded within {seconds:g} s.", side=cluster.side) from error


async def _silence(cluster: Cluster) -> KafkaError | None:
    try:
        await _in_time(cluster, cluster.hedged(lambda: cluster.topics([])), _RESPONSE_SECONDS)
    except KafkaError as error:
        return error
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
    groups.raise_retriable(offsets.errors.values())
    return {name: kind for name, kind in types.items() if name in moving or offsets.results.get(name)}


async def _denied(cluster: Cluster, group_names: Collection[str], transactional_ids: Collection[str]) -> list[str]:
    """Return the missing permissions. Both clusters need the same, for the failback. READ and WRITE imply DESCRIBE."""
    found = []
    for kind, operation, noun, names in (
        (AclResourceType.GROUP, AclOperation.READ, "groups", group_names),
        (AclResourceType.TRANSACTIONAL_ID, AclOperation.WRITE, "transactional ids", transactional_ids),
    ):
        codes = await all_of(attempt(cluster, kind, operation, [name]) for name in names)
        if denied := sorted(f'"{name}"' for some in codes for name, code in some.items() if verdict(code) is False):
            found.append(f"{operation.name} on these {noun} of the {cluster.side} cluster: {some_of(denied)}")
    return found
