"""Connection of one client, with its own connection to a broker. It carries out the rules, one request at a time.

A broker also processes one request of a connection at a time. So a rule knows the result of all earlier requests.
"""

import asyncio
import logging
import socket
import struct
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Any, Protocol, cast

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Frame, Held, RefusalError, Reply, Request, Send
from clusterlink_engine.gateway.route import Address, RouteView
from clusterlink_engine.gateway.rules.addresses import find_brokers
from clusterlink_engine.gateway.rules.reads import MAX_PARTITIONS
from clusterlink_engine.gateway.rules.requests import BEFORE_LOGIN, exchange_of
from clusterlink_engine.gateway.upstream import Upstreams
from clusterlink_engine.wire.connection import MAX_RESPONSE_BYTES
from clusterlink_engine.wire.framing import SIZE

log = logging.getLogger(__name__)

FULL = "the gateway has as many connections as limits.max_connections allows"

# Requests behind the current one are read up to this size.
_READ_AHEAD_BYTES = 64 * 1024

# Maximum size of a request before a broker has responded to one that needs a login. Brokers have the same limit.
_MAX_FIRST_BYTES = 512 * 1024

# If the connection to a broker breaks, the broker may still execute its last request within this time.
_IN_DOUBT_SECONDS = 1.0

# Time for which the requests of a client that has gone are still carried out. Its broker may have vanished silently.
_ORPHAN_SECONDS = 30.0

# A client at the port of an id that the cluster lacks is checked again after this time, because the broker may return.
_BROKER_CHECK_SECONDS = 1.0

# Time in which a closed client can still read its last response.
_FLUSH_SECONDS = 2.0

# Time after which a client that may be stuck loses its connection.
_STUCK_SECONDS = 1.2

# Value of SO_LINGER with which closing a socket resets its connection.
_RESET = struct.pack("ii", 1, 0)


class Owner(Protocol):
    """What a connection needs of its gateway."""

    route: RouteView
    upstreams: Upstreams
    max_request_bytes: int

    def admit(self, connection: "Connection") -> bool:
        """Register a new connection, and return whether there is room for it."""

    def forget(self, connection: "Connection") -> None:
        """Register that a connection has ended."""

    def buffered(self, amount: int) -> None:
        """Count bytes of requests in memory. A negative amount frees them."""

    def progressed(self) -> None:
        """Register that something may have happened that the engine waits for."""


class _WrongBrokerError(RefusalError):
    """The connection leads to another broker than its port stands for. The next connection will reach the right one."""


class _BrokerSide(asyncio.Protocol):
    """Passes the events of the broker's transport to the connection.

    Attributes:
        is_slow: Whether the broker does not read. Nothing else limits requests that have no response.
    """

    def __init__(
        self, received: Callable[[bytes], None], drained: Callable[[], None], lost: Callable[[], None]
    ) -> None:
        self.transport: asyncio.Transport | None = None
        self.is_slow = False
        self._drained = drained
        self._received = received
        self._lost = lost

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        self._received(data)

    def pause_writing(self) -> None:
        self.is_slow = True

    def resume_writing(self) -> None:
        self.is_slow = False
        asyncio.get_running_loop().call_soon(self._drained)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - signature of asyncio
        if self.transport is not None:
            self._lost()


class Connection(asyncio.Protocol):
    """Connection of a client.

    Attributes:
        client: What it has used.
        buffered_bytes: Size of its requests in memory.
        is_logged_in: Whether its broker has responded to a request that needs a login.
    """

    def __init__(self, owner: Owner, broker_id: int | None) -> None:
        """Wait for the client. `broker_id` belongs to the port, and is None for the bootstrap port."""
        self.client = Client("", broker_id)
        self.buffered_bytes = 0
        self._owner = owner
        self._route = owner.route
        self._transport: asyncio.Transport | None = None
        self._broker = _BrokerSide(self._broker_sent, self._go_on, self.close)
        self._connecting: asyncio.Task[None] | None = None
        self._address: Address | None = None  # Of the broker, once it is connected.
        self.is_logged_in = False
        self._right_broker_until = -inf  # Time until which the broker is taken for the right one.
        self._is_closed = self._is_reading_paused = self._is_client_slow = self._has_served = False
        self._input = bytearray()
        self._exchange: Exchange | None = None
        self._request_bytes = 0
        self._sent: Send | None = None  # ExchangeStep whose response has not arrived completely.
        self._response = bytearray()
        self._missing = -1  # Bytes of the response. -1 until its size is known.

    # The client's side.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start to connect to the broker."""
        self._transport = cast("asyncio.Transport", transport)
        self.client.host = str((transport.get_extra_info("peername") or ("",))[0])
        if self._owner.admit(self):
            self._connecting = asyncio.create_task(self._connect(), name="connect to a broker")
        else:
            self.close(FULL)

    def data_received(self, data: bytes) -> None:
        """Start the next request when it is complete."""
        if not self._is_closed:
            self._input += data
            self._count(len(data))
            self._go_on()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - signature of asyncio
        """Carry out the received requests, as a broker would. A write stays in flight until the broker has responded."""
        self._transport = None
        self.client.has_gone = True
        if self._is_closed:
            return
        is_held = self._exchange is not None and self._sent is None
        is_reading = self._sent is not None and self._sent.kind is None and self._sent.reply is Reply.RELAY
        if is_held or is_reading or self._is_client_slow:
            self.close()
        else:
            asyncio.get_running_loop().call_later(_ORPHAN_SECONDS, self.close)
            self._go_on()

    def pause_writing(self) -> None:
        """Stop reading from the broker, because the client does not read."""
        self._is_client_slow = True
        if self._broker.transport is not None and self._sent is not None and self._sent.kind is None:
            self._broker.transport.pause_reading()

    def resume_writing(self) -> None:
        """Continue."""
        self._is_client_slow = False
        if self._broker.transport is not None and not self._is_closed:
            self._broker.transport.resume_reading()
            asyncio.get_running_loop().call_soon(self._go_on)

    def wake(self) -> None:
        """Continue a request that is held, because the desired state or the holds have changed."""
        if self._exchange is not None and self._sent is None:
            self._step(b"")
            self._go_on()

    def interrupt(self) -> None:
        """Close both sides so that the client tries again.

        franz-go takes an orderly end before the first response for a missing login, and gives up its partitions.
        """
        if not self._has_served and not self._is_closed and self._transport is not None:
            if (opened := self._transport.get_extra_info("socket")) is not None:
                with suppress(OSError):
                    opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            self._transport.abort()
        self.close()

    def close(self, reason: str = "") -> None:
        """Close both sides. A reason is logged."""
        if self._is_closed:
            return
        self._is_closed = True
        loop = asyncio.get_running_loop()
        if reason:
            log.warning("closed the connection of %r from %s: %s", self.client.client_id, self.client.host, reason)
        if self._connecting is not None:
            self._connecting.cancel()
        if self._sent is not None and self._sent.kind is not None:
            loop.call_later(_IN_DOUBT_SECONDS, self._landed, self._sent.kind)
        self._exchange = self._sent = None
        self._input, self._response = bytearray(), bytearray()
        self._count(-self.buffered_bytes)
        if self._broker.transport is not None:
            self._broker.transport.close()  # A request without acknowledgement may still have to be sent.
            loop.call_later(_FLUSH_SECONDS, self._broker.transport.abort)
        if self._transport is not None:
            self._transport.close()
            loop.call_later(_FLUSH_SECONDS, self._transport.abort)
        self._owner.forget(self)

    def _count(self, amount: int) -> None:
        self.buffered_bytes += amount
        self._owner.buffered(amount)

    # Requests.

    def _go_on(self) -> None:
        """Start requests until one has to wait, and read from the client only what is needed."""
        while not self._is_closed:
            size = SIZE.size + SIZE.unpack_from(self._input)[0] if len(self._input) >= SIZE.size else SIZE.size
            most = self._owner.max_request_bytes if self.is_logged_in else _MAX_FIRST_BYTES
            is_slow = self._is_client_slow or self._broker.is_slow
            is_busy = self._exchange is not None or self._address is None or is_slow
            if not SIZE.size <= size <= self._owner.max_request_bytes:
                self.close(
                    f"it announced a request of {size} bytes; check limits.max_request_bytes, and its use of TLS"
                )
            elif self._transport is None and self._exchange is None and len(self._input) < size:
                self.close()
            elif is_busy or len(self._input) < size:
                if not is_busy and size > most and len(self._input) >= _READ_AHEAD_BYTES:
                    self._start(self._check_broker(None))  # Only a client that is logged in may use more memory.
                    continue
                self._set_reading(is_paused=is_busy and len(self._input) >= _READ_AHEAD_BYTES)
                return
            else:
                self._begin(size)

    def _set_reading(self, *, is_paused: bool) -> None:
        if is_paused != self._is_reading_paused and self._transport is not None:
            self._is_reading_paused = is_paused
            (self._transport.pause_reading if is_paused else self._transport.resume_reading)()

    def _begin(self, size: int) -> None:
        if size == len(self._input):
            frame, self._input = self._input, bytearray()
        else:
            frame = self._input[:size]
            del self._input[:size]
        self._request_bytes = size
        try:
            request = Request(frame, MAX_PARTITIONS)
            exchange = exchange_of(request, self._route, self.client)
        except (ValueError, IndexError, struct.error) as error:
            self._fail(error)
            return
        is_right_broker = self._right_broker_until == inf or self._route.clock() < self._right_broker_until
        self._start(exchange if is_right_broker or request.key in BEFORE_LOGIN else self._check_broker(exchange))

    def _start(self, exchange: Exchange) -> None:
        self._exchange = exchange
        self._step(None)

    def _check_broker(self, exchange: Exchange | None) -> Exchange:
        """Check the broker before an exchange. It closes the connection instead if the client has not logged in."""
        yield from find_brokers(self._route)
        broker_id = self.client.broker_id
        # An id that the active cluster lacks leads to any broker, from which the client learns the new ids.
        address = self._address if broker_id is None else self._route.active_brokers.get(broker_id)
        if address not in (None, self._address):
            raise _WrongBrokerError
        self.is_logged_in = True
        self._right_broker_until = self._route.clock() + _BROKER_CHECK_SECONDS if address is None else inf
        return None if exchange is None else (yield from exchange)

    def _step(self, response: Any) -> None:
        """Run the rule until it waits or ends."""
        while self._exchange is not None:
            try:
                step = self._exchange.send(response)
            except StopIteration as end:
                self._finish(end.value)
                break
            except Exception as error:
                self._fail(error)
                break
            if step is None or self._broker.transport is None:
                if self._transport is None:
                    self.close()
                break
            self._broker.transport.write(step.frame)
            if step.reply is not Reply.NONE:
                self._sent = step
                if step.kind is not None:
                    self._route.holds.in_flight[step.kind] += 1
                break
            response = b""
        self._owner.progressed()

    def _finish(self, response: Frame | None) -> None:
        self._exchange = None
        self._has_served = self._has_served or (self.is_logged_in and self._request_bytes > 0)
        self._count(-self._request_bytes)
        self._request_bytes = 0
        if self._transport is not None and response is not None:
            self._transport.write(response)
        if self.client.has_too_many_names:
            self.close("it has used too many topics, groups and transactional ids")
        if self.client.may_be_stuck:
            asyncio.get_running_loop().call_later(_STUCK_SECONDS, self._close_if_stuck)

    def _close_if_stuck(self) -> None:
        if self.client.may_be_stuck:
            self.close()

    def _fail(self, error: Exception) -> None:
        if isinstance(error, _WrongBrokerError):
            self.interrupt()
            return
        # Other errors could quote a request, which may have a password.
        self.close(
            str(error) if isinstance(error, RefusalError) else f"a message is malformed ({type(error).__name__})"
        )

    # The broker's side.

    async def _connect(self) -> None:
        try:
            self._address = await self._owner.upstreams.connect(self._broker, self.client.broker_id)
        except OSError as error:
            self._connecting = None
            self.close(
                f"cannot connect to its broker: {str(error) or 'there was no response; check the use of TLS in the settings'}"
            )
        else:
            self._connecting = None
            self._go_on()

    def _broker_sent(self, data: bytes) -> None:
        sent = self._sent
        if sent is None:
            self.close("its broker has sent a response without a request; check the use of TLS in the settings")
            return
        if self._missing < 0:
            if self._response or len(data) < SIZE.size:
                data, self._response = bytes(self._response + data), bytearray()
                if len(data) < SIZE.size:
                    self._response += data
                    return
            self._missing = SIZE.size + SIZE.unpack_from(data)[0]
        self._missing -= len(data)
        is_read = sent.reply is Reply.READ
        if self._missing < 0 or (is_read and self._missing > MAX_RESPONSE_BYTES):
            self.close("its broker has sent a response of an impossible size; check the use of TLS in the settings")
            return
        try:
            chunk = data if sent.rewrite is None else sent.rewrite(data)
        except ValueError as error:
            self._fail(error)
            return
        if is_read:
            self._response += chunk
        elif self._transport is not None:
            self._transport.write(chunk)
        if not self._missing:
            response, self._response, self._missing, self._sent = self._response, bytearray(), -1, None
            if sent.kind is not None:
                self._route.holds.in_flight[sent.kind] -= 1
            self._step(response)
            self._go_on()

    def _landed(self, kind: Held) -> None:
        self._route.holds.in_flight[kind] -= 1
        self._owner.progressed()
