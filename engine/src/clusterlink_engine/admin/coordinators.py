"""Requests about many groups, transactional ids or partitions, each to the broker that is responsible for it.

All brokers are asked concurrently. A request is repeated for the keys whose broker loads, has moved or is unreachable.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping
from typing import Generic, NamedTuple, TypeVar

from clusterlink_engine.admin.consumer_groups import chunks
from clusterlink_engine.admin.group_membership import find_coordinators
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError, is_retriable
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition

Key = TypeVar("Key", bound=Hashable)
Result = TypeVar("Result")

# A dead broker loses its partitions after 9 s by default, and the next coordinator has to load them.
_TIMEOUT_SECONDS = 20.0

# Kafka's clients retry these too, although the library does not say so.
_PASSING = (Code.CONCURRENT_TRANSACTIONS, Code.UNSTABLE_OFFSET_COMMIT)

Ask = Callable[[int, list[Key]], Awaitable[tuple[Mapping[Key, Result], Mapping[Key, int]]]]
"""Request to one broker. It returns results and error codes by key. A key in neither does not exist."""


class KeyedResults(NamedTuple, Generic[Key, Result]):
    """Results by key, and the last error for each key that has none."""

    results: dict[Key, Result]
    errors: dict[Key, KafkaError]

    def complete(self) -> dict[Key, Result]:
        """Return the results.

        Raises:
            KafkaError: A key has none.
        """
        if self.errors:
            raise next(iter(self.errors.values()))
        return self.results


async def at_coordinators(
    cluster: Cluster, kind: int, keys: Collection[str], ask: Ask[str, Result], action: str
) -> KeyedResults[str, Result]:
    """Ask the coordinators of groups or transactional ids.

    Args:
        cluster: Cluster to ask.
        kind: GROUP or TRANSACTION.
        keys: Names of the groups, or the transactional ids.
        ask: Request for some keys of one coordinator.
        action: Start of an error message, which the key follows, such as "Reading the group".
    """

    async def locate(some: Collection[str]) -> tuple[Mapping[str, int], Mapping[str, int]]:
        await cluster.topics([])  # The address of a coordinator may have changed.
        return await find_coordinators(cluster, some, kind)

    async def ask_in_parts(node: int, some: list[str]) -> tuple[dict[str, Result], dict[str, int]]:
        results: dict[str, Result] = {}
        codes: dict[str, int] = {}
        for found, refused in await all_of(ask(node, part) for part in chunks(some)):
            results.update(found)
            codes.update(refused)
        return results, codes

    return await _until_done(cluster, keys, locate, ask_in_parts, lambda key: f'{action} "{key}"')


def for_each(ask: Callable[[int, str], Awaitable[Result]]) -> Ask[str, Result]:
    """Return a request for many keys that runs one for each key concurrently. `ask` raises an error if it is refused."""

    async def ask_all(node: int, keys: list[str]) -> tuple[dict[str, Result], dict[str, int]]:
        results: dict[str, Result] = {}
        codes: dict[str, int] = {}

        async def ask_one(key: str) -> None:
            try:
                results[key] = await ask(node, key)
            except BrokerRefusedError as error:
                codes[key] = error.code

        await all_of(map(ask_one, keys))
        return results, codes

    return ask_all


async def at_leaders(
    cluster: Cluster, partitions: Collection[TopicPartition], ask: Ask[TopicPartition, Result], action: str
) -> KeyedResults[TopicPartition, Result]:
    """Ask the leaders of partitions. See `at_coordinators`."""

    async def locate(some: Collection[TopicPartition]) -> tuple[dict[TopicPartition, int], dict[TopicPartition, int]]:
        topics = await cluster.topics({topic for topic, _ in some})
        leaders = {
            (name, index): partition.leader
            for name, topic in topics.items()
            for index, partition in topic.partitions.items()
        }
        nodes = {key: leaders[key] for key in some if leaders.get(key, -1) >= 0}
        return nodes, {key: Code.LEADER_NOT_AVAILABLE for key in some if key not in nodes}

    return await _until_done(cluster, partitions, locate, ask, lambda key: f"{action} {key[0]}-{key[1]}")


async def at_all_brokers(cluster: Cluster, ask: Callable[[int], Awaitable[Result]]) -> list[Result]:
    """Ask each broker. All are asked again if one fails, because its groups and transactions move to the others.

    Raises:
        KafkaError: A broker has refused the request, or has failed for a long time.
    """
    delays, clock = Delays(0.02, 0.5), asyncio.get_running_loop().time
    give_up_at = clock() + _TIMEOUT_SECONDS
    while True:
        try:
            return await all_of(map(ask, (await cluster.metadata([])).brokers))
        except KafkaError as error:
            if not is_retriable(error) or clock() > give_up_at:
                raise
        await delays.wait()


async def _until_done(
    cluster: Cluster,
    keys: Collection[Key],
    locate: Callable[[Collection[Key]], Awaitable[tuple[Mapping[Key, int], Mapping[Key, int]]]],
    ask: Ask[Key, Result],
    action: Callable[[Key], str],
) -> KeyedResults[Key, Result]:
    outcome: KeyedResults[Key, Result] = KeyedResults({}, {})

    def refuse(codes: Mapping[Key, int]) -> None:
        for key, code in codes.items():
            error = outcome.errors[key] = broker_error(code, action(key), cluster.side)
            error.retriable = error.retriable or code in _PASSING

    async def ask_broker(node: int, some: list[Key]) -> None:
        try:
            results, codes = await ask(node, some)
        except KafkaError as error:
            outcome.errors.update(dict.fromkeys(some, error))
        else:
            outcome.results.update(results)
            refuse(codes)

    delays, clock = Delays(0.02, 0.5), asyncio.get_running_loop().time
    give_up_at = clock() + _TIMEOUT_SECONDS
    left = set(keys)
    while left:
        by_node: dict[int, list[Key]] = {}
        try:
            nodes, codes = await locate(left)
        except KafkaError as error:
            outcome.errors.update(dict.fromkeys(left, error))
        else:
            refuse(codes)
            refuse(dict.fromkeys(left - nodes.keys() - codes.keys(), Code.COORDINATOR_NOT_AVAILABLE))
            for key, node in nodes.items():
                by_node.setdefault(node, []).append(key)
        await all_of(ask_broker(node, some) for node, some in by_node.items())
        left = {key for key, error in outcome.errors.items() if is_retriable(error) and clock() < give_up_at}
        for key in left:
            del outcome.errors[key]
        if left:
            await delays.wait()
    return outcome
