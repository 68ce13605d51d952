"""Test connections to the bootstrap servers and to the advertised addresses of the brokers."""

import asyncio
from collections.abc import Collection, Mapping

from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata

Address = tuple[str, int]

# Maximum number of brokers to test, in total and at the same time.
_MAX_BROKERS = 200
_MAX_AT_ONCE = 16

HOW_TO_ADVERTISE = (
    "Check advertised.listeners of the brokers: their host names and ports must be reachable from the machine of the "
    "engine."
)


async def reach_all(
    cluster: Cluster, addresses: Collection[Address], *, until_first: bool = False
) -> dict[Address, KafkaError | None]:
    """Connect and authenticate at all addresses, and return the error of each address, or None.

    With `until_first`, return only the first address that works, if there is one, without waiting for the others.
    """
    free = asyncio.Semaphore(_MAX_AT_ONCE)
    errors: dict[Address, KafkaError | None] = dict.fromkeys(addresses)

    async def reach(address: Address) -> Address:
        async with free:
            try:
                await cluster.reach(*address)
            except KafkaError as error:
                errors[address] = error
        return address

    tasks = [asyncio.ensure_future(reach(address)) for address in errors]
    try:
        for done in asyncio.as_completed(tasks):
            if errors[address := await done] is None and until_first:
                return {address: None}
    finally:
        for task in tasks:
            task.cancel()
    return errors


def advertised(metadata: Metadata) -> dict[Address, int]:
    """Return the advertised addresses of the brokers with their ids, up to a maximum number."""
    return {address: node for node, address in sorted(metadata.brokers.items())[:_MAX_BROKERS]}


def unreached(nodes: Mapping[Address, int], errors: Mapping[Address, KafkaError | None]) -> list[str]:
    """Return a sentence for each advertised address that is unreachable."""
    return [f"broker {nodes[at]} is advertised at {at[0]}:{at[1]}: {error}" for at, error in errors.items() if error]
