"""All connections of a gateway, within its limits. At a limit, clients that a broker has not accepted go first."""

import logging
import socket
from collections import deque
from collections.abc import Callable
from typing import Final

from clusterlink_engine.gateway.clients import Client, ClientMemory
from clusterlink_engine.gateway.connection import Connect, Connection, Owner
from clusterlink_engine.gateway.connection_states import ConnectionState
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.traffic import Fault

log = logging.getLogger(__name__)

MAX_NAMES: Final = 250_000
"""Maximum number of topics, groups and transactional ids, summed over the open and the remembered connections."""

# A client is reported for this time after its connection has ended, because it may be about to connect again.
_REMEMBER_SECONDS = 10.0  # Not final, because compiled code would not see the value that a test sets.
# The checks take a transactional producer for active during 30 s after its last write.
_REMEMBER_TRANSACTIONAL_SECONDS: Final = 35.0

# Requests are pipelined only within this part of the memory, so that pipelining never costs a connection.
_PIPELINING_PART: Final = 4

# Likewise for reading responses that may have to wait for the standby.
_HOLDING_PART: Final = 2

# Each fault is logged this often within this time. The metrics count all.
_LOG_LINES: Final = 10
_LOG_SECONDS: Final = 10.0


class Pool(Owner):
    """Connections of a gateway.

    Attributes:
        open: Connections that count against the limit.
        closing: The others, until their sockets are closed.
        held: Those with a held request.
        buffered_bytes: Size of all requests and responses in memory.
        memory: What is kept of the clients between reports.
    """

    def __init__(
        self,
        route: RouteView,
        connect: Connect,
        progressed: Callable[[], None],
        *,
        max_connections: int,
        max_request_bytes: int,
        max_buffered_bytes: int,
        login_timeout_ms: int,
    ) -> None:
        """Start without connections. `settings.ClientLimits` describes the limits."""
        super().__init__(route, connect, progressed, max_request_bytes)
        self.open: set[Connection] = set()
        self.closing: set[Connection] = set()
        self.held: set[Connection] = set()
        self.buffered_bytes = 0
        self.memory = ClientMemory(route.clock)
        self._max_connections = max_connections
        self._max_buffered_bytes = max_buffered_bytes
        self._login_seconds = login_timeout_ms / 1000
        # Open connections without a login, before and after their first request. The oldest are first.
        self._silent: dict[Connection, None] = {}
        self._logging_in: dict[Connection, None] = {}
        self._gone: deque[tuple[float, Client, int]] = deque()  # End of the remembering, client and its names.
        self._names = 0
        self._logged: dict[Fault, deque[float]] = {fault: deque(maxlen=_LOG_LINES) for fault in Fault}

    def admit(self, accepted: socket.socket, client: Client) -> None:
        """Serve a new client. If the gateway is full, close an old connection without a login, or else this one."""
        connection = Connection(self, accepted, client)
        self.traffic.connections += 1
        self.open.add(connection)
        self._silent[connection] = None
        if len(self.open) > self._max_connections:
            reason = "the gateway has as many connections as limits.max_connections allows"
            # A flood makes its own kind the larger one. So silent sockets do not displace a client that is logging in.
            strangers = self._silent if len(self._silent) > len(self._logging_in) else self._logging_in
            next(iter(strangers)).evict(Fault.CONNECTION_LIMIT, reason)
        if connection in self.open:
            connection.open(self._login_seconds)

    def logged_in(self) -> list[Client]:
        """Return the clients of the open connections that are logged in."""
        return [connection.client for connection in self.open if connection.is_logged_in]

    def clients(self) -> list[Client]:
        """Return the clients that are logged in at open connections, and those whose connections have just ended."""
        now = self.route.clock()
        self._names -= sum(names for until, _, names in self._gone if until < now)
        self._gone = deque(gone for gone in self._gone if gone[0] >= now)
        return self.logged_in() + [client for _, client, _ in self._gone]

    def entered(self, connection: Connection) -> None:
        """See `Owner`."""
        if connection.state is ConnectionState.CONNECTING:
            del self._silent[connection]
            self._logging_in[connection] = None
        elif connection.state is ConnectionState.SERVING:
            del self._logging_in[connection]
        elif connection.state is ConnectionState.CLOSING:
            self._silent.pop(connection, None)
            self._logging_in.pop(connection, None)
            self.open.remove(connection)
            self.closing.add(connection)
            self._remember(connection.client)
            if connection.is_logged_in:
                self.memory.keep_requests(connection.client)
        elif connection.state is ConnectionState.CLOSED:
            self.closing.remove(connection)

    def count(self, connection: Connection, buffered_bytes: int, names: int) -> None:
        """See `Owner`."""
        self.buffered_bytes += buffered_bytes
        self._names += names
        self.has_spare_memory = self.buffered_bytes * _PIPELINING_PART < self._max_buffered_bytes
        self._slow_down_reads()
        while buffered_bytes > 0 and self.buffered_bytes > self._max_buffered_bytes:
            reason = "the messages of all clients take more memory than limits.max_buffered_bytes allows"
            largest = max(self.open | self.closing, key=_dispensability)
            if largest.state is ConnectionState.CLOSING:
                largest.abort()
            else:
                largest.evict(Fault.MEMORY_LIMIT, reason)
        if names > 0:
            self._limit_names(connection)

    def _slow_down_reads(self) -> None:
        """Leave Fetch responses in their sockets while held ones take much memory, so that no connection is closed for it."""
        had_room = self.has_room_to_hold
        self.has_room_to_hold = not self.route.waits or self.buffered_bytes * _HOLDING_PART < self._max_buffered_bytes
        if self.has_room_to_hold != had_room:
            for connection in self.open:
                connection.apply_back_pressure()

    def set_held(self, connection: Connection, *, is_held: bool) -> None:
        """See `Owner`."""
        if is_held:
            self.held.add(connection)
        else:
            self.held.remove(connection)

    def blame(self, connection: Connection, fault: Fault, reason: str) -> None:
        """See `Owner`."""
        self.traffic.faults[fault] += 1
        logged, now, client = self._logged[fault], self.route.clock(), connection.client
        if len(logged) < _LOG_LINES or logged[0] < now - _LOG_SECONDS:
            logged.append(now)
            log.warning("closed the connection of %r from %s: %s", client.client_id, client.host, reason)

    def _remember(self, client: Client) -> None:
        if client.names and not client.has_too_many_names:
            seconds = _REMEMBER_TRANSACTIONAL_SECONDS if client.transactional_ids else _REMEMBER_SECONDS
            self._gone.append((self.route.clock() + seconds, client, client.names))
            self._names += client.names
            if len(self._gone) > self._max_connections:
                self._names -= self._gone.popleft()[2]

    def _limit_names(self, grown: Connection) -> None:
        if grown.client.has_too_many_names:
            self.blame(grown, Fault.MEMORY_LIMIT, "it has used too many topics, groups and transactional ids")
            grown.close()
        while self._names > MAX_NAMES:
            if self._gone:
                self._names -= self._gone.popleft()[2]
            else:
                largest = max(self.open, key=lambda connection: connection.names)
                reason = "all clients together have used too many topics, groups and transactional ids"
                self.blame(largest, Fault.MEMORY_LIMIT, reason)
                largest.close()


def _dispensability(connection: Connection) -> tuple[bool, bool, bool, int]:
    """Return the order in which connections are closed for memory: without a login, without any use, and then by size."""
    size = connection.buffered_bytes
    return size > 0, not connection.is_logged_in, not connection.names, size
