"""Connection of one client, with its own connection to a broker.

It moves through the states of `connection_states`, passes requests to its `Pipeline`, and reads from each side only as
fast as the other one takes the bytes.
"""

import asyncio
import socket
import ssl
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from math import inf
from typing import Final

from clusterlink_engine.base.address import format_address
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.connection_states import TRANSITIONS, ConnectionEvent, ConnectionState
from clusterlink_engine.gateway.exchange import Exchange, Frame, Held, RefusalError, Request
from clusterlink_engine.gateway.outbox import Outbox
from clusterlink_engine.gateway.pipeline import Pipeline
from clusterlink_engine.gateway.route import Address, RouteView
from clusterlink_engine.gateway.rules import logins
from clusterlink_engine.gateway.rules.addresses import find_brokers
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.gateway.rules.requests import BEFORE_LOGIN, exchange_of
from clusterlink_engine.gateway.stream import Events, Stream
from clusterlink_engine.gateway.traffic import Fault, Traffic
from clusterlink_engine.wire.framing import SIZE

Connect = Callable[[Events, int | None], Awaitable[tuple[Stream, Address]]]
"""Opens a stream to the active broker with an id, or to any. It raises `OSError` if that fails."""

MAX_FIRST_BYTES: Final = 512 * 1024
"""Maximum size of a request before a broker has responded to one that needs a login. Brokers have the same limit."""

_SIZE_BYTES: Final = 4

# A request that cannot start yet is read up to this size.
_READ_AHEAD_BYTES: Final = 64 * 1024

# Maximum number of requests that a connection starts before the others get their turn.
_STARTS_IN_A_ROW: Final = 64

# If the connection to a broker breaks, the broker may still execute its last requests within this time.
_IN_DOUBT_SECONDS: Final = 1.0

# Time for which a connection that ends waits for its broker, which may have vanished silently.
_ENDING_SECONDS: Final = 30.0

# Time for the broker to show that a client is logged in, once the time for the login has passed.
_LOGIN_CHECK_SECONDS: Final = 3.0

# A client at the port of an id that the cluster lacks is checked again after this time, because the broker may return.
_BROKER_CHECK_SECONDS: Final = 1.0

# Time after which a client that may be stuck loses its connection.
_STUCK_SECONDS: Final = 1.2


class Owner(ABC):
    """What the connections of a gateway share.

    Attributes:
        progressed: Called when something may have happened that the engine waits for.
        has_spare_memory: Whether a connection may have several requests in memory.
        has_room_to_hold: Whether further Fetch responses may be read, which may have to wait for the standby.
    """

    def __init__(
        self, route: RouteView, connect: Connect, progressed: Callable[[], None], max_request_bytes: int
    ) -> None:
        self.route = route
        self.connect = connect
        self.progressed = progressed
        self.max_request_bytes = max_request_bytes
        self.traffic = Traffic()
        self.has_spare_memory = self.has_room_to_hold = True

    @abstractmethod
    def entered(self, connection: "Connection") -> None:
        """Register the new state of a connection."""

    @abstractmethod
    def count(self, connection: "Connection", buffered_bytes: int, names: int) -> None:
        """Register by how much the memory of a connection has changed. That can close any connection."""

    @abstractmethod
    def set_held(self, connection: "Connection", *, is_held: bool) -> None:
        """Register whether a connection has a request that waits for `Connection.wake`."""

    @abstractmethod
    def blame(self, connection: "Connection", fault: Fault, reason: str) -> None:
        """Count and log why the gateway closes a connection."""


class _WrongBrokerError(RefusalError):
    """The connection leads to another broker than its port stands for, or to the former cluster. The next one will not."""


class Connection:
    """Connection of a client.

    Attributes:
        client: What it has used.
        buffered_bytes: Size of its requests and responses in memory, as last told to the owner.
        names: Number of names that its client has used, likewise.
        is_logged_in: Whether its broker has responded to a request that needs a login.
    """

    def __init__(self, owner: Owner, accepted: socket.socket, client: Client) -> None:
        """Take over the socket of a client. Nothing is read before `open`."""
        self.state = ConnectionState.HANDSHAKING if isinstance(accepted, ssl.SSLSocket) else ConnectionState.NEW
        self.client = client
        self.buffered_bytes = self.names = 0
        self.is_logged_in = False
        self._owner = owner
        self._route = owner.route
        self._loop = asyncio.get_running_loop()
        self._downstream = Stream(accepted, Events(self._from_client, self._go_on, self._client_ended))
        self._downstream.set_ending(is_reset=True)  # See `_reset_if_unused`.
        self._upstream: Stream | None = None
        self._address: Address | None = None  # Of the broker.
        self._outbox = Outbox(owner.route, client, self._to_client)
        self._pipeline = Pipeline(owner.route.holds, owner.traffic, self._to_broker, self._outbox.send)
        self._input = bytearray()
        self._opening: asyncio.Future[None] | None = None  # TLS handshake of the client, or the connecting.
        self._timer: asyncio.TimerHandle | None = None
        self._right_broker_until = -inf  # Time until which the broker is taken for the right one.
        self._is_login_due = self._has_broker_responded = self._has_served = self._is_held = False
        self._is_past_login = False  # Whether the client has sent a request that needs a login.
        self._is_retired = False

    # Commands of the owner.

    def open(self, login_seconds: float) -> None:
        """Start to serve the client, which has this time for its handshake and its login."""
        self._set_timer(login_seconds, self._login_due)
        if self.state is ConnectionState.HANDSHAKING:
            self._opening = self._downstream.handshake()
            self._opening.add_done_callback(self._secured)
        self._go_on()

    def wake(self) -> None:
        """Continue a held request, because what it waits for may have changed."""
        try:
            self._outbox.flush()
            self._pipeline.wake()
        except Exception as error:
            self._refuse(error)
        self._go_on()

    def drain(self) -> None:
        """Close the connection once the requests in flight have their responses."""
        self._reset_if_unused(is_idle=not self._pipeline.awaits_broker or not self.is_logged_in)
        self._on(ConnectionEvent.DRAIN)
        self._go_on()

    def interrupt(self) -> None:
        """Close the connection so that the client tries again."""
        self._reset_if_unused(is_idle=True)
        # At an orderly end, a kafkajs consumer drops the broker and its other connection to it, and restarts or stops.
        # A reset can drop responses, so only connections that look like those of kafkajs get one.
        if self.client.may_be_kafkajs_consumer:
            self._downstream.abort(is_reset=True)
        self.close()

    def retire(self) -> None:
        """Interrupt the connection, because its broker belongs to the former cluster.

        During its first SASL login, wait for the request after it, because kafkajs takes a closed connection for a wrong
        password.
        """
        self._is_retired = True
        if self._is_past_login or not self.client.mechanism:
            self.interrupt()

    def close(self) -> None:
        """Close the connection. The client can still read the responses that it was sent."""
        self._on(ConnectionEvent.CLOSE)
        self._go_on()

    def evict(self, fault: Fault, reason: str) -> None:
        """Close the connection because of a limit, and free its memory at once."""
        self._owner.blame(self, fault, reason)
        self._cut_off()
        if self._upstream is not None and self._upstream.unsent:
            self._upstream.abort()
        self.close()

    def abort(self) -> None:
        """Close both sockets at once."""
        self._cut_off()
        if self._upstream is not None:
            self._upstream.abort()
        self.close()

    def _cut_off(self) -> None:
        """Close the socket of the client at once, so that it repeats a request that has had no response."""
        if self._input or not self._pipeline.is_empty or not self._outbox.is_empty:
            self._reset_if_unused(is_idle=True)
        self._downstream.abort()

    def _reset_if_unused(self, *, is_idle: bool) -> None:
        # franz-go takes an orderly end before the first response for a missing login, and gives up its partitions.
        if is_idle and not self._has_served:
            self._downstream.abort(is_reset=True)

    # States.

    def _on(self, event: ConnectionEvent) -> None:
        """Make the transition for an event, and do what the new state begins with."""
        state = TRANSITIONS[self.state].get(event)
        if state is None:
            return
        self.state = state
        if state is ConnectionState.CONNECTING:
            self._opening = asyncio.create_task(self._connect(), name="connect to a broker")
        elif state is ConnectionState.SERVING or state is ConnectionState.CLOSED:
            self.is_logged_in = self.is_logged_in or state is ConnectionState.SERVING
            self._set_timer(inf, self.abort)
        elif state is ConnectionState.ORPHANED or state is ConnectionState.DRAINING:
            self._set_timer(_ENDING_SECONDS, self.abort)
        elif state is ConnectionState.CLOSING:
            self._set_timer(_ENDING_SECONDS, self.abort)
            if self._opening is not None:
                self._opening.cancel()
            self._input = bytearray()
            self._outbox.drop()
            self._pipeline.cancel()
            if self.is_logged_in:
                self._downstream.close()
            else:  # A stranger must not keep a socket that no longer counts as a connection.
                self._downstream.abort()
        self._owner.entered(self)

    def _set_timer(self, seconds: float, due: Callable[[], None]) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(seconds, due) if seconds < inf else None

    def _go_on(self) -> None:
        """Do all that is possible after an event."""
        pipeline = self._pipeline
        try:
            self._start_requests()
        except Exception as error:
            self._refuse(error)
        if self.state is ConnectionState.ORPHANED:
            if pipeline.is_held or pipeline.is_polling or (pipeline.is_empty and not self._has_request()):
                self._on(ConnectionEvent.CLOSE)
        elif self.state is ConnectionState.DRAINING and not pipeline.awaits_broker and self._outbox.is_empty:
            self._on(ConnectionEvent.CLOSE)
        if self.state is ConnectionState.CLOSING:
            self._close_upstream()
        self.apply_back_pressure()
        self._tell_owner()

    def _close_upstream(self) -> None:
        upstream = self._upstream
        if upstream is not None and upstream.is_open:
            upstream.set_reading(is_reading=True)
            if self._pipeline.writes:
                return
            if self._pipeline.is_empty and self.is_logged_in:
                upstream.close()  # A write without acknowledgement may still have to be sent.
            else:
                upstream.abort()
        for kind in self._pipeline.forget():
            self._loop.call_later(_IN_DOUBT_SECONDS, self._landed, kind)
        if not self._downstream.is_open and (upstream is None or not upstream.is_open):
            self._on(ConnectionEvent.SOCKETS_CLOSED)

    def _landed(self, kind: Held) -> None:
        self._route.holds.in_flight[kind] -= 1
        self._owner.progressed()

    def _tell_owner(self) -> None:
        pipeline, owner = self._pipeline, self._owner
        is_held = pipeline.is_held or not self._outbox.is_empty
        if is_held != self._is_held:
            self._is_held = is_held
            owner.set_held(self, is_held=self._is_held)
        # What waits for the broker belongs to unfinished requests, unless these need no response.
        outgoing = max(pipeline.request_bytes, 0 if self._upstream is None else self._upstream.unsent)
        size = len(self._input) + outgoing + pipeline.response_bytes + self._outbox.size + self._downstream.unsent
        names = (
            0 if self.state is ConnectionState.CLOSING or self.state is ConnectionState.CLOSED else self.client.names
        )
        if size != self.buffered_bytes or names != self.names:
            more_bytes, more_names = size - self.buffered_bytes, names - self.names
            self.buffered_bytes, self.names = size, names
            owner.count(self, more_bytes, more_names)
        owner.progressed()

    # Back-pressure.

    def _can_start(self) -> bool:
        """Return whether the next request can start, or has to wait for a response or for a side that does not read."""
        pipeline, upstream = self._pipeline, self._upstream
        if self._downstream.unsent or (upstream is not None and upstream.unsent) or self._outbox.is_full:
            return False
        is_idle = pipeline.is_empty and self._outbox.is_empty
        return is_idle or (self.is_logged_in and self._owner.has_spare_memory and pipeline.has_room)

    def _lacks_room(self) -> bool:
        """Return whether a Fetch response has to stay in the socket, because it could not be held."""
        is_tight = self._outbox.is_full or not self._owner.has_room_to_hold
        return is_tight and self._pipeline.is_polling and self.state is not ConnectionState.CLOSING

    def apply_back_pressure(self) -> None:
        """Read from each side only while there is room for more."""
        if self.state is ConnectionState.HANDSHAKING or self.state is ConnectionState.CLOSING:
            return
        wants_request = (
            self.state is ConnectionState.NEW
            or self.state is ConnectionState.LOGGING_IN
            or self.state is ConnectionState.SERVING
        )
        # A short way ahead, so that the end of the connection is seen. Before the login, that would drop a request.
        reads_ahead = self.is_logged_in and len(self._input) < _READ_AHEAD_BYTES
        is_reading = wants_request and (reads_ahead or (self._can_start() and not self._has_request()))
        self._downstream.set_reading(is_reading=is_reading)
        if self._upstream is not None:
            # A client that does not read must not keep a write in flight, because a hold would wait for it.
            self._upstream.set_reading(
                is_reading=not (self._downstream.unsent or self._lacks_room()) or self._pipeline.writes > 0
            )

    # Requests.

    def _next_size(self) -> int:
        """Return the size of the next request, as far as it is known."""
        size: int = SIZE.unpack_from(self._input)[0] if len(self._input) >= _SIZE_BYTES else 0
        return _SIZE_BYTES + size

    def _has_request(self) -> bool:
        return len(self._input) >= self._next_size()

    def _start_requests(self) -> None:
        for _ in range(_STARTS_IN_A_ROW):
            state = self.state
            is_open = (
                state is ConnectionState.SERVING or state is ConnectionState.LOGGING_IN or state is ConnectionState.NEW
            )
            if not (is_open or state is ConnectionState.ORPHANED) or not self._can_start():
                return
            size, present = self._next_size(), len(self._input)
            if not _SIZE_BYTES <= size <= self._owner.max_request_bytes:
                raise RefusalError(
                    f"it announced a request of {size} bytes; check limits.max_request_bytes, and its use of TLS"
                )
            # Only a client that is logged in may stay, or use more memory.
            is_large = size > MAX_FIRST_BYTES and present >= _READ_AHEAD_BYTES
            needs_login = not self.is_logged_in and (self._is_login_due or is_large)
            if present < size and not needs_login:
                return
            if state is ConnectionState.NEW and self._route.is_fenced:
                return  # A closed connection would make the client back off, or give up.
            if state is ConnectionState.NEW:
                self._on(ConnectionEvent.FIRST_REQUEST)
            elif needs_login:
                self._pipeline.start(self._check_broker(None), 0)
            else:
                self._pipeline.start(self._exchange_of(self._take(size)), size)
        self._loop.call_soon(self._go_on)

    def _take(self, size: int) -> bytearray:
        """Remove a request from the input, and copy only the smaller part."""
        frame = self._input
        if 2 * size >= len(frame):
            self._input = frame[size:]
            del frame[size:]
            return frame
        frame = frame[:size]
        del self._input[:size]
        return frame

    def _exchange_of(self, frame: bytearray) -> Exchange:
        if self.client.sends_bare_tokens and not self.is_logged_in and logins.is_bare_token(frame):
            return logins.bare_token(frame, self.client)
        request, requests = Request(frame, MAX_PARTITIONS), self._owner.traffic.requests
        exchange = exchange_of(request, self._route, self.client)
        requests[request.key] = requests.get(request.key, 0) + 1
        is_right_broker = self._right_broker_until == inf or self._route.clock() < self._right_broker_until
        return exchange if is_right_broker or request.key in BEFORE_LOGIN else self._check_broker(exchange)

    def _check_broker(self, exchange: Exchange | None) -> Exchange:
        """Check the broker before an exchange. It closes the connection instead if the client has not logged in."""
        self._is_past_login = True
        if self._is_retired:
            raise _WrongBrokerError
        yield from find_brokers(self._route)
        broker_id = self.client.broker_id
        # An id that the active cluster lacks leads to any broker, from which the client learns the new ids.
        address = self._address if broker_id is None else self._route.active_brokers.get(broker_id)
        if address is not None and address != self._address:
            raise _WrongBrokerError
        self._on(ConnectionEvent.LOGGED_IN)
        self._right_broker_until = self._route.clock() + _BROKER_CHECK_SECONDS if address is None else inf
        if exchange is None:
            return None
        return (yield from exchange)

    def _refuse(self, error: Exception) -> None:
        """End the connection at a bad request. The earlier ones get their responses, as from a broker."""
        if isinstance(error, _WrongBrokerError):  # The client is not at fault.
            self.interrupt()
            return
        self._owner.blame(self, Fault.BAD_REQUEST, _reason(error))
        self._input = bytearray()
        self._on(ConnectionEvent.CLOSE if self.state is ConnectionState.ORPHANED else ConnectionEvent.DRAIN)

    def _login_due(self) -> None:
        """Ask the broker whether an idle client is logged in, because some listeners need no login."""
        if self.state is ConnectionState.LOGGING_IN and not self._is_login_due:
            self._is_login_due = True
            self._set_timer(_LOGIN_CHECK_SECONDS, self._login_due)
            self._go_on()
        else:
            self.evict(Fault.LOGIN_TIMEOUT, "it has not logged in within limits.login_timeout_ms")

    def _close_if_stuck(self) -> None:
        if self.client.may_be_stuck:
            self.close()

    # The client's side.

    def _secured(self, handshake: "asyncio.Future[None]") -> None:
        error = None if handshake.cancelled() else handshake.exception()
        if error is None:
            self._on(ConnectionEvent.SECURED)
            self._go_on()
        elif isinstance(error, ssl.SSLError) and not isinstance(error, ssl.SSLEOFError):
            self.evict(Fault.TLS_HANDSHAKE, f"its TLS handshake failed ({error.reason}); check its TLS settings")
        else:  # A health check that only connects.
            self.abort()

    def _from_client(self, data: memoryview) -> None:
        self._owner.traffic.received_bytes += len(data)
        self._input += data
        self._go_on()

    def _to_client(self, data: Frame) -> None:
        self._owner.traffic.sent_bytes += len(data)
        if self.is_logged_in and not self._has_served:
            self._has_served = True
            self._downstream.set_ending(is_reset=False)
        self._downstream.write(data)

    def _client_ended(self) -> None:
        self.client.has_gone = True
        self._outbox.drop()
        self._on(ConnectionEvent.CLIENT_GONE)
        self._go_on()

    # The broker's side.

    async def _connect(self) -> None:
        try:
            events = Events(self._from_broker, self._go_on, self._broker_ended)
            self._upstream, self._address = await self._owner.connect(events, self.client.broker_id)
        except OSError as error:
            self._opening = None
            self._owner.blame(self, Fault.BROKER_UNREACHABLE, f"cannot connect to its broker: {error}")
            self.interrupt()
        else:
            self._opening = None
            self._on(ConnectionEvent.CONNECTED)
            self._go_on()

    def _broker_ended(self) -> None:
        # After its first response, the broker may have refused the login. The client must see that as an orderly end.
        self._reset_if_unused(is_idle=not self._has_broker_responded or self.is_logged_in)
        self.close()

    def _to_broker(self, data: Frame) -> None:
        if self._upstream is not None:
            self._upstream.write(data)

    def _from_broker(self, data: memoryview) -> None:
        self._has_broker_responded = True
        was_stuck = self.client.may_be_stuck
        try:
            self._pipeline.receive(data)
        except Exception as error:
            if self._upstream is not None:
                self._upstream.abort()  # The rest of these bytes is lost.
            if isinstance(error, _WrongBrokerError):
                self._reset_if_unused(is_idle=True)
            else:
                broker = format_address(*self._address) if self._address is not None else "unknown"
                self._owner.blame(self, Fault.BAD_RESPONSE, f"{_reason(error)} (broker {broker})")
            self._on(ConnectionEvent.CLOSE)
        if self.client.may_be_stuck and not was_stuck:
            self._loop.call_later(_STUCK_SECONDS, self._close_if_stuck)
        self._go_on()


def _reason(error: Exception) -> str:
    # Other errors could quote a request, which may have a password.
    return str(error) if isinstance(error, RefusalError) else f"a message is malformed ({type(error).__name__})"
