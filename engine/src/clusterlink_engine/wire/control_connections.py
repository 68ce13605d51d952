"""Shared connections to the brokers of a cluster, for requests with a quick response.

A broker processes the requests of a connection one after another. Its coordinators or one of its disks can hang while its
partitions work, so each of these roles has a connection of its own.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection

from clusterlink_engine.wire.connection import Connection

# ListOffsets, OffsetForLeaderEpoch, Fetch, Metadata, DeleteRecords, Produce, WriteTxnMarkers, DescribeProducers,
# DescribeConfigs; DescribeLogDirs
_ROLES = dict.fromkeys((2, 23, 1, 3, 21, 0, 27, 61, 32), "partitions") | {35: "disks"}


class ControlConnections:
    """Connections by broker and role. Each is opened when it is first needed."""

    def __init__(self, open_to: Callable[[int], Awaitable[Connection]]) -> None:
        self._open_to = open_to
        self._connections: dict[tuple[int, str], Connection] = {}
        self._locks: dict[tuple[int, str], asyncio.Lock] = {}

    def __len__(self) -> int:
        return len(self._connections.keys() | self._locks.keys())

    async def get(self, node: int, api_key: int) -> Connection:
        """Return the connection for requests of an API to a broker.

        Raises:
            KafkaError: The broker is unknown or unreachable.
        """
        key = node, _ROLES.get(api_key, "coordinators")
        async with self._locks.setdefault(key, asyncio.Lock()):
            connection = self._connections.get(key)
            if connection is None or not connection.is_open:
                connection = self._connections[key] = await self._open_to(node)
            return connection

    def keep_only(self, nodes: Collection[int]) -> None:
        """Close the connections of all other brokers, so that a hostile cluster cannot fill the memory."""
        for key in [key for key in self._connections if key[0] not in nodes]:
            self._connections.pop(key).close()
        self._locks = {key: lock for key, lock in self._locks.items() if key[0] in nodes or lock.locked()}
