"""Limits for the connections to one remote cluster.

The cluster determines how many brokers it reports, and when it closes connections. A connection
with TLS uses 300 KiB of memory, and 2 ms of the event loop to open. Without limits, a hostile
cluster could report 1,000 brokers that close every connection, and keep the engine busy with them.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from clusterlink_engine.base.errors import ClusterUnavailableError, KafkaError, Side
from clusterlink_engine.wire.arrivals import Share
from clusterlink_engine.wire.connection import Connection

# One process uses two connections for each broker that leads mirrored partitions, and the engine leader
# a third one for its groups. So this is enough for 200 brokers in one process.
_MAX_CONNECTIONS = 600

# Number of connections that a cluster may refuse or close before new ones are delayed, and the rate
# per second that causes no further delay.
_MAX_LOST = 200
_MAX_LOST_PER_SECOND = 50


class ConnectionLimits:
    """Counts the connections to a cluster, and delays new ones if the cluster closes very many. Not thread-safe."""

    def __init__(self, share: Share) -> None:
        """Start without connections.

        Args:
            share: Resources of the connections, including the number of those that the cluster has
                closed.
        """
        self._share = share
        self._connections: list[Connection] = []
        self._opening = 0
        self._losses = 0
        # Time on the clock of the event loop at which all losses so far would have occurred at the
        # allowed rate.
        self._due = 0.0

    @asynccontextmanager
    async def opening(self) -> AsyncIterator[None]:
        """Wait until a connection may be opened.

        It counts during the block, in which `opened` must be called with it.

        Raises:
            ClusterUnavailableError: There are too many connections.
        """
        self._connections = [connection for connection in self._connections if connection.is_open]
        if len(self._connections) + self._opening >= _MAX_CONNECTIONS:
            raise ClusterUnavailableError(
                f"This process has {_MAX_CONNECTIONS} connections to the remote cluster, which is the maximum. If "
                "the cluster really "
                "has that many brokers, start more engine processes, which share the work.",
                side=Side.REMOTE,
            )
        self._opening += 1
        try:
            await asyncio.sleep(self._delay())
            yield
        except KafkaError:
            self._share.losses += 1
            raise
        finally:
            self._opening -= 1

    def opened(self, connection: Connection) -> None:
        """Count a connection until it is closed."""
        self._connections.append(connection)

    def _delay(self) -> float:
        now, losses = asyncio.get_running_loop().time(), self._share.losses
        self._due = max(self._due, now) + (losses - self._losses) / _MAX_LOST_PER_SECOND
        self._losses = losses
        return max(0.0, self._due - now - _MAX_LOST / _MAX_LOST_PER_SECOND)
