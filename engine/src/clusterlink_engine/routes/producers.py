"""Producers of a switchover: prepare their transactional ids on the target, and read the tables for the gateways.

`old` is the cluster that the clients leave. Each function can be repeated, and retries brokers that load or move.
"""

from collections.abc import Collection, Iterable, Mapping

from clusterlink_engine.admin.coordinators import at_coordinators, for_each
from clusterlink_engine.admin.group_membership import TRANSACTION
from clusterlink_engine.admin.producers import (
    describe_producers,
    describe_transactions,
    partitions_of,
    transactional_ids_of,
)
from clusterlink_engine.admin.transactions import claim_at
from clusterlink_engine.base.errors import BrokerRefusedError, FailedPreconditionError
from clusterlink_engine.model import route_tables
from clusterlink_engine.model.producer_ids import is_through_gateway
from clusterlink_engine.model.route_tables import PartitionProducer
from clusterlink_engine.model.routes import MAX_SERVED_IDS, PreparedId, ProducerTables, Route
from clusterlink_engine.replication.gap_strategy import fills_gaps
from clusterlink_engine.wire.cluster import Cluster


async def producers_of(cluster: Cluster, topics: Collection[str]) -> list[PartitionProducer]:
    """Return the producers of all partitions of topics.

    Raises:
        KafkaError: A request failed.
    """
    return await describe_producers(cluster, await partitions_of(cluster, topics))


async def owners_of(cluster: Cluster, producers: Iterable[PartitionProducer]) -> dict[int, str]:
    """Return the transactional ids of producers, by producer id.

    Raises:
        KafkaError: A request failed.
    """
    issued = {producer.producer_id for producer in producers if not is_through_gateway(producer.producer_id)}
    return await transactional_ids_of(cluster, issued)


async def ids_to_move(old: Cluster, route: Route, reported: Iterable[str], owners: Mapping[int, str]) -> set[str]:
    """Return the transactional ids of a route: those of the gateways' reports and of its topics, and the quiet ones.

    A quiet one has used the gateways earlier. If it has another producer id or epoch by now, it has left the route, and
    must not be fenced.

    Raises:
        KafkaError: A request failed.
    """
    names = {*reported, *owners.values()}
    quiet = {moved.name: PreparedId(moved.active_id, moved.active_epoch) for moved in route.tables.transactional_ids}
    quiet |= route.served_ids
    names |= {name for name, pair in (await _pairs(old, quiet.keys() - names)).items() if pair == quiet[name]}
    return {name for name in names if name and not fills_gaps(name)}


async def served_ids(active: Cluster, route: Route, reported: Collection[str]) -> dict[str, PreparedId]:
    """Return `Route.served_ids` with the ids that the gateways report now.

    Raises:
        KafkaError: A request failed.
    """
    try:
        found = await _pairs(active, set(reported))
    except BrokerRefusedError:  # The checks name a missing permission.
        return route.served_ids
    earlier = [(name, pair) for name, pair in route.served_ids.items() if name not in found]
    return dict([*sorted(found.items()), *earlier][:MAX_SERVED_IDS])


async def _pairs(cluster: Cluster, names: Collection[str]) -> dict[str, PreparedId]:
    states = await describe_transactions(cluster, names)
    return {name: PreparedId(state.producer_id, state.epoch) for name, state in states.items()}


async def find_transactional_ids(
    old: Cluster, route: Route, topics: Collection[str], reported: Iterable[str]
) -> set[str]:
    """Return the transactional ids that move with a route. `reported` are those that the gateways have seen.

    Raises:
        KafkaError: A request failed.
    """
    return await ids_to_move(old, route, reported, await owners_of(old, await producers_of(old, topics)))


async def prepare_ids(
    old: Cluster, target: Cluster, names: Collection[str], prepared: Mapping[str, PreparedId]
) -> dict[str, PreparedId]:
    """Return `prepared`, plus producer ids of the target for the other transactional ids that the old cluster knows.

    Raises:
        KafkaError: A request failed.
    """
    states = await describe_transactions(old, set(names) - prepared.keys())

    async def claim(node: int, name: str) -> PreparedId:
        producer = await claim_at(target, node, name, states[name].timeout_ms)
        return PreparedId(producer.producer_id, producer.epoch)

    outcome = await at_coordinators(target, TRANSACTION, states, for_each(claim), "Preparing the transactional id")
    return {**prepared, **outcome.complete()}


async def open_transactions(old: Cluster, names: Collection[str]) -> list[str]:
    """Return the transactional ids whose transaction runs, or has markers that are still to be written, the oldest first.

    Raises:
        KafkaError: A request failed.
    """
    states = await describe_transactions(old, names)
    return [name for _, name in sorted((state.started_at, name) for name, state in states.items() if state.is_open)]


async def abort_transactions(old: Cluster, names: Collection[str]) -> None:
    """Abort the open transactions of transactional ids, by claiming these ids.

    Raises:
        KafkaError: A request failed.
    """
    await prepare_ids(old, old, await open_transactions(old, names), {})


async def read_tables(
    old: Cluster, route: Route, topics: Collection[str], prepared: Mapping[str, PreparedId], now: int
) -> ProducerTables:
    """Return the tables for the target. Writes must be held, and no transaction may be open.

    Args:
        old: Active cluster of the route.
        route: Route with the tables and the generation of the old cluster.
        topics: Topics that move.
        prepared: Result of `prepare_ids` for all transactional ids of the route.
        now: Time in milliseconds since 1970.

    Raises:
        FailedPreconditionError: The tables are too large.
        KafkaError: A request failed.
    """
    transactions = await describe_transactions(old, prepared)
    producers = await producers_of(old, topics)
    # After a failover, the next batch of a quiet producer need not follow its entry.
    tables = route_tables.next_tables(
        ProducerTables() if route.is_after_failover else route.tables,
        producers,
        transactions,
        prepared,
        generation=route.generation,
        now=now,
    )
    if route_tables.is_too_large(tables):
        raise FailedPreconditionError(route_tables.size_problem(tables))
    return tables


async def refreshed_tables(active: Cluster, route: Route, now: int) -> ProducerTables:
    """Return the tables of a route with the producers that have continued, and without the entries that have expired.

    No request is sent if all producers have continued.

    Raises:
        KafkaError: A request failed.
    """
    tables = route_tables.expired(route.tables, now, is_after_failover=route.is_after_failover)
    waiting = {(entry.topic, entry.partition) for entry in tables.sequences if not entry.has_continued}
    if not waiting:
        return tables
    # A topic can have been deleted since.
    found = await active.topics({topic for topic, _ in waiting})
    partitions = {(topic, index) for topic, index in waiting if topic in found and index in found[topic].partitions}
    producers = await describe_producers(active, partitions)
    return route_tables.continued(tables, producers, generation=route.generation, now=now)
