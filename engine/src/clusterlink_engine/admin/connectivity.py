"""Test connections to the bootstrap servers and to the advertised addresses of the brokers."""

import asyncio
from collections.abc import Collection, Mapping

from clusterlink_engine.errors import FailedPreconditionError, KafkaError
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


async def reach_all(cluster: Cluster, addresses: Collection[Address]) -> dict[Address, KafkaError | None]:
    """Connect and authenticate at all addresses, and return the error of each address, or None."""
    free = asyncio.Semaphore(_MAX_AT_ONCE)

    async def reach(address: Address) -> KafkaError | None:
        async with free:
            try:
                await cluster.reach(*address)
            except KafkaError as error:
                return error
        return None

    wanted = list(dict.fromkeys(addresses))
    return dict(zip(wanted, await asyncio.gather(*map(reach, wanted)), strict=True))


def advertised(metadata: Metadata) -> dict[Address, int]:
    """Return the advertised addresses of the brokers with their ids, up to a maximum number."""
    return {address: node for node, address in sorted(metadata.brokers.items())[:_MAX_BROKERS]}


def unreached(nodes: Mapping[Address, int], errors: Mapping[Address, KafkaError | None]) -> list[str]:
    """Return a sentence for each advertised address that is unreachable."""
    return [f"broker {nodes[at]} is advertised at {at[0]}:{at[1]}: {error}" for at, error in errors.items() if error]


async def require_a_broker(cluster: Cluster, metadata: Metadata, field: str) -> None:
    """Check that at least one broker is reachable at its advertised address, without waiting for the others.

    Raises:
        FailedPreconditionError: None is reachable. The error refers to `field` of the request.
    """
    results: dict[Address, KafkaError | None] = {}
    free = asyncio.Semaphore(_MAX_AT_ONCE)

    async def reach(address: Address) -> bool:
        async with free:
            results.update(await reach_all(cluster, [address]))
        return results[address] is None

    tasks = [asyncio.ensure_future(reach(address)) for address in advertised(metadata)]
    try:
        for done in asyncio.as_completed(tasks):
            if await done:
                return
    finally:
        for task in tasks:
            task.cancel()
    raise FailedPreconditionError(
        f"The {cluster.side} cluster responds, but none of its brokers is reachable at its advertised address: "
        f"{' '.join(unreached(advertised(metadata), results))} {HOW_TO_ADVERTISE}",
        field=field,
        reason="ADVERTISED_LISTENER_UNREACHABLE",
    )
