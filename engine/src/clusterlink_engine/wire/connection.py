"""Connection to one broker: sends requests and receives responses, without interpreting them.

A response is received directly into its own buffer, which the caller gets without a copy. Record
batches are cut from it, patched in place and sent on. A broker responds in the order of the
requests, so the pending requests are a queue.

A connection re-authenticates before its session ends (KIP-368). So a sender must first wait for
`drain`, and must not await anything else before `send`. `rpc.call` does both.

All methods belong to one event loop. A broken connection is never reused.
"""

import asyncio
import select
import socket
import ssl
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from time import monotonic

from clusterlink_engine.base.address import format_address
from clusterlink_engine.base.errors import (
    ClusterTimeoutError,
    ClusterUnavailableError,
    KafkaError,
    ProtocolViolationError,
    Side,
    UnresolvableBootstrapError,
    UnsupportedClusterError,
)
from clusterlink_engine.base.printable import printable
from clusterlink_engine.wire.arrivals import Arrival, Arrivals, Share
from clusterlink_engine.wire.dialing import Dialer
from clusterlink_engine.wire.frames import FrameBuffer, FramePool
from clusterlink_engine.wire.framing import SIZE, Framing
from clusterlink_engine.wire.given_up import Guard
from clusterlink_engine.wire.output import Buffer, Output, output_of
from clusterlink_engine.wire.protocol.api_names import api_name
from clusterlink_engine.wire.tls import explained

CLIENT_ID = "clusterlink"

# Default limit for the size of a response. Metadata of a million partitions reach it.
MAX_RESPONSE_BYTES = 64 * 1024 * 1024

# Longest throttle time that extends the time limits. A broker that dies meanwhile is noticed so much later.
MAX_THROTTLE_SECONDS = 600.0

API_VERSIONS = 18

# Requests before the identity of the broker is known: SaslHandshake, ApiVersions, SaslAuthenticate.
# Brokers respond to them with some kilobytes. The event loop processes the whole response.
_FIRST_CALLS = frozenset({17, API_VERSIONS, 36})
_MAX_FIRST_BYTES = 64 * 1024

# While they are received, larger responses share a memory limit with all connections of the
# process.
_SHARED_BYTES = 256 * 1024

Authenticate = Callable[["Connection"], Awaitable[None]]

# SaslHandshake and SaslAuthenticate.
_AUTHENTICATING = (17, 36)

# First two bytes of the size if the response is a TLS alert, because the broker expects TLS.
_TLS_ALERT = 0x1503

# A host name has at most 253 characters.
_LONGEST_ADDRESS = 270

_HEADER = struct.Struct(">ihhi")  # Size, API key, API version, correlation id.
_CLIENT = len(CLIENT_ID).to_bytes(2) + CLIENT_ID.encode()
_FLEXIBLE_CLIENT = _CLIENT + b"\0"  # No tagged fields.


class _Pending:
    """Request without a response yet.

    The deadline is on the loop's clock, `most` limits the response size, and `end` is the position in the
    output after the request.
    """

    __slots__ = ("api_key", "correlation", "deadline", "end", "future", "most", "timeout")

    def __init__(
        self, api_key: int, correlation: int, timeout: float, most: int, end: int, future: asyncio.Future[memoryview]
    ) -> None:
        self.api_key = api_key
        self.timeout = timeout
        self.end = end
        self.correlation = correlation
        self.deadline = monotonic() + timeout
        self.most = most
        self.future = future


class _Protocol(asyncio.BufferedProtocol):
    """Passes received bytes to the framing, and reports changes of the transport to the connection."""

    def __init__(self, connection: "Connection") -> None:
        self._connection = connection
        self._framing = Framing(connection.begins, connection.received)

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - signature of asyncio
        return self._framing.space()

    def buffer_updated(self, nbytes: int) -> None:
        if self._connection.arrival is not None:
            self._connection.arrival.grew(nbytes)
        self._framing.filled(nbytes)

    def eof_received(self) -> bool:
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._framing.end()
        self._connection.lost(exc)

    def pause_writing(self) -> None:
        if self._connection.output is not None:
            self._connection.output.pause()

    def resume_writing(self) -> None:
        if self._connection.output is not None:
            self._connection.output.resume()


class Connection:
    """Connection to a broker. It stays open until it breaks or is closed.

    Attributes:
        side: Cluster of the broker, for error messages.
        address: `host:port` of the broker.
        versions: Lowest and highest supported version by API key. Set once by `Cluster`.
        output: Output of the transport, or None before the connection is open.
        writable: Cleared while too many bytes wait to be sent.
        response_began_at: Time at which the last response started to arrive, on the clock of `now`.
        arrival: Large response that is being received, or None.
        on_closed: Called once when the connection breaks or is closed, or None.
    """

    def __init__(
        self, side: Side, address: str, timeout: float, frames: FramePool | None = None, share: Share | None = None
    ) -> None:
        self.side = side
        self.arrival: Arrival | None = None
        self.on_closed: Callable[[], None] | None = None
        self._buffer: FrameBuffer | None = None  # Buffer of the response that is being received.
        self._frames = frames if frames is not None else FramePool()
        self._is_lent = frames is not None
        self._share = share if share is not None else Share()
        self.address = address
        self.versions: dict[int, tuple[int, int]] = {}
        self.response_began_at = 0.0
        self.writable = asyncio.Event()
        self.writable.set()
        self._timeout = timeout
        self._transport: asyncio.Transport | None = None
        self.output: Output | None = None
        self._guard: Guard | None = None
        self._readable = select.poll()
        self._error: KafkaError | None = None
        self._correlation = 0
        # In the order in which they were sent.
        self._pending: deque[_Pending] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = self._muted_until = 0.0
        # Time of the next authentication on the loop's clock, its function, and its running task.
        self._renew_at: float | None = None
        self._authenticate: Authenticate | None = None
        self._renewing: asyncio.Task[None] | None = None
        self._is_retired = False

    def __repr__(self) -> str:
        state = "OPEN" if self.is_open else f"CLOSED: {self._error}"
        return f"<Connection {self.side} {self.address} {state}, {len(self._pending)} pending>"

    @classmethod
    async def open(
        cls,
        side: Side,
        host: str,
        port: int,
        *,
        timeout: float,
        frames: FramePool | None = None,
        tls: ssl.SSLContext | None = None,
        dialer: Dialer | None = None,
        share: Share | None = None,
    ) -> "Connection":
        """Connect to a broker.

        Args:
            side: Cluster of the broker, for error messages.
            host: Host name or IP address.
            port: Port number. A broker may have advertised an invalid one.
            timeout: Time limit in seconds for connecting, and for each response.
            frames: Buffers for responses. The owner of the pool accounts for complete responses,
                and may return their buffers. By default, the connection has its own.
            tls: TLS context, or None for a connection without TLS.
            dialer: Dialer of the cluster. By default, the connection has its own.
            share: Memory use of the cluster for unfinished responses. By default, the connection
                has its own.

        Raises:
            CertificateRefusedError: One side rejected the certificate of the other.
            UnresolvableBootstrapError: The host name cannot be resolved.
            ClusterTimeoutError: The connection took longer than the time limit.
            ClusterUnavailableError: The connection was refused or broke, or the address is invalid.
        """
        address = printable(format_address(host, port), _LONGEST_ADDRESS)
        if not host or not 0 < port < 1 << 16:
            raise ClusterUnavailableError(f"{address} is not a valid broker address.", side=side)
        connection = cls(side, address, timeout, frames, share)
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(timeout):
                transport, _ = await loop.create_connection(
                    lambda: _Protocol(connection),
                    sock=await (dialer or Dialer()).connect(host, port),
                    ssl=tls,
                    server_hostname=host if tls is not None else None,
                )
        except TimeoutError as error:
            raise ClusterTimeoutError(
                f"{address} did not accept a connection within {timeout:g} s.", side=side, waited=timeout
            ) from error
        except ssl.SSLError as error:  # Some SSL errors are also ValueErrors.
            raise explained(error, address, side) from error
        except (socket.gaierror, ValueError) as error:  # ValueError: the host is not a valid name.
            reason = getattr(error, "strerror", None) or "it is not a valid host name"
            raise UnresolvableBootstrapError(
                f"Cannot resolve the host name of {address}: {reason}.", side=side
            ) from error
        except OSError as error:
            if tls is not None and isinstance(error, ConnectionResetError):
                raise explained(error, address, side) from error
            reason = error.strerror or str(error)
            raise ClusterUnavailableError(f"Cannot connect to {address}: {reason}.", side=side) from error
        connection._transport, connection.output = transport, output_of(transport, connection.writable)
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection._readable.register(transport.get_extra_info("socket").fileno(), select.POLLIN)
        connection._guard = Guard(transport.get_extra_info("socket"), connection.give_up)
        return connection

    @property
    def local_port(self) -> int:
        """Port of this end. 0 if there is none."""
        name = self._transport.get_extra_info("sockname") if self._transport is not None else None
        return int(name[1]) if name else 0

    @property
    def tls(self) -> ssl.SSLObject | None:
        """TLS session, if there is one."""
        return self._transport.get_extra_info("ssl_object") if self._transport is not None else None

    @property
    def is_open(self) -> bool:
        """Whether requests can be sent."""
        return self._transport is not None and self._error is None

    @property
    def pending(self) -> int:
        """Number of requests without a response."""
        return len(self._pending)

    def has_unread(self) -> bool:
        """Return whether the operating system has received something that this process has not read yet.

        This is also the case if the connection has ended.
        """
        if self._transport is None or self._error is not None:
            return True
        return bool(self._readable.poll(0))

    def send(
        self,
        api_key: int,
        api_version: int,
        body: Sequence[Buffer],
        *,
        flexible: bool,
        most: int = MAX_RESPONSE_BYTES,
        timeout: float | None = None,
        flush: bool = True,
    ) -> asyncio.Future[memoryview]:
        """Send a request, and return a future for the body of the response, a view into a buffer of its own.

        If the connection breaks or the deadline passes, the future fails with a KafkaError. The
        broker may have executed the request nevertheless.

        Wait for `drain` first, without awaiting anything in between, because a broker accepts no
        other request while a connection authenticates.

        Args:
            api_key: API key of the request.
            api_version: Version of the request.
            body: Buffers that form the body together.
            flexible: Whether the request has a header with tagged fields (version 2; the response
                then has version 1).
            most: Maximum size of the response in bytes. A larger one is not received.
            timeout: Time limit in seconds, or None for the default of the connection.
            flush: Whether to write the request now. Otherwise call `flush` before awaiting anything.

        Raises:
            KafkaError: The connection is closed.
        """
        position = self.post(api_key, api_version, body, flexible=flexible)
        future: asyncio.Future[memoryview] = asyncio.Future()
        most = _MAX_FIRST_BYTES if api_key in _FIRST_CALLS else most
        pending = _Pending(api_key, self._correlation, timeout or self._timeout, most, position, future)
        self._pending.append(pending)
        if self._timer is None or pending.deadline < self._timer_at:
            self._watch_deadlines()
        if flush:
            self.flush()
        return future

    def post(self, api_key: int, api_version: int, body: Sequence[Buffer], *, flexible: bool) -> int:
        """Add a request that gets no response to the output, and return the position behind it. See `send`."""
        assert self._renewing is None or api_key in _AUTHENTICATING, "not drained"  # noqa: S101
        if self.output is None or self._error is not None:
            closed = ClusterUnavailableError(f"{self.address}: the connection is closed.", side=self.side)
            raise (self._error or closed).again()
        self._correlation = (self._correlation + 1) & 0x7FFFFFFF
        client = _FLEXIBLE_CLIENT if flexible else _CLIENT
        size = _HEADER.size - SIZE.size + len(client)
        for part in body:
            size += len(part)
        self.output.add([_HEADER.pack(size, api_key, api_version, self._correlation) + client, *body])
        return self.output.position

    def throttled(self, throttle_ms: int) -> None:
        """Let the time limits begin after a throttle time, because the broker reads no request until then (KIP-219)."""
        self._muted_until = monotonic() + min(throttle_ms / 1000, MAX_THROTTLE_SECONDS)

    def flush(self) -> None:
        """Write the requests that `send` has kept, with one call to the kernel."""
        if self.output is not None and self._error is None:
            self.output.flush()

    async def drain(self) -> None:
        """Wait until the connection accepts more bytes. Re-authenticate if the session is about to end.

        Raises:
            AuthenticationFailedError: The broker rejected the credentials. The connection is closed.
            KafkaError: The connection broke.
        """
        while True:
            await self.writable.wait()
            if self._error is not None:
                raise self._error.again()
            if self._renewing is None and self._renew_at is not None and self.now() >= self._renew_at:
                # A separate task, because a caller may be cancelled, and a half-finished
                # authentication makes the connection unusable.
                self._renewing = asyncio.get_running_loop().create_task(self._renew(), name=f"session {self.address}")
            if self._renewing is None:
                return
            await asyncio.shield(self._renewing)

    async def touch(self) -> None:
        """Send a request whose response is ignored, so that the broker does not close the connection as idle.

        Raises:
            KafkaError: See `call`.
        """
        await self.drain()
        await self.send(API_VERSIONS, 0, [], flexible=False)

    def authenticated(self, again: Authenticate, at: float | None) -> None:
        """Set how and when to re-authenticate, on the clock of `now`. None means that the session does not end."""
        self._authenticate, self._renew_at = again, at

    @staticmethod
    def now() -> float:
        """Return the time of the event loop's clock in seconds."""
        return monotonic()

    async def _renew(self) -> None:
        """Re-authenticate. The broker first responds to all requests in flight."""
        try:
            if self._authenticate is not None:
                await self._authenticate(self)
        except KafkaError as error:
            self._fail(error)
        except Exception as error:
            self._fail(ClusterUnavailableError(f"{self.address}: re-authentication failed: {error!r}.", side=self.side))
        finally:
            self._renewing = None

    def close(self) -> None:
        """Close the connection. Pending requests fail."""
        closed = ClusterUnavailableError(f"{self.address}: the connection was closed.", side=self.side)
        self._fail(closed, is_lost=False)

    def retire(self) -> None:
        """Close the connection as soon as all requests have a response."""
        self._is_retired = True
        if not self._pending:
            self.close()

    # Callbacks of the protocol.

    def begins(self, size: int) -> memoryview | None:
        """Return the buffer for a response of this size.

        Return None and close the connection if it is not acceptable.
        """
        self.response_began_at = self.now()
        if size >> 16 == _TLS_ALERT and not self.versions:
            self._met_tls()
        elif not self._pending:
            self.violated("sent a response without a request")
        elif size < SIZE.size:
            self.violated(f"announced a response of {size} bytes")
        elif size > self._pending[0].most:
            self.violated(f"announced a response of {size} bytes, but at most {self._pending[0].most} are accepted")
        elif self.output is not None and self.output.uses_buffers_before(self._pending[0].end):
            # A response frees the buffers of its request for reuse. If the transport still sent from them, this
            # broker could receive records of another link.
            self.violated("responded to a request that it has not received completely")
        if self._error is not None:
            return None
        if size > _SHARED_BYTES and self._transport is not None:
            pause, resume = self._transport.pause_reading, self._transport.resume_reading
            self.arrival = Arrival(Arrivals.of_loop(), self._share, pause, resume)
        self._buffer = self._frames.allocate(size)
        return memoryview(self._buffer)[:size]

    def _end_receiving(self) -> None:
        if self._buffer is not None:
            self._frames.end_receiving(self._buffer)
            self._buffer = None

    def received(self, frame: memoryview) -> None:
        """Assign a response to the oldest request."""
        self._end_receiving()
        arrival, self.arrival = self.arrival, None
        if arrival is not None:
            arrival.complete()
            if self._is_lent:
                arrival.end()  # From now on, the owner of the buffers accounts for it.
            else:
                arrival.end_with(frame.obj)
        due = self._pending[0]
        (correlation,) = SIZE.unpack_from(frame)
        if correlation != due.correlation:
            self.violated(f"responded to request {correlation} instead of {due.correlation}")
            return
        self._pending.popleft()
        if not due.future.done():
            due.future.set_result(frame[4:])
        if self._is_retired and not self._pending:
            self.close()

    def violated(self, what: str) -> ProtocolViolationError:
        """Close the connection because the broker violated the protocol, and return the error to raise."""
        error = ProtocolViolationError(f"{self.address} {what}; the connection was closed.", side=self.side)
        self._fail(error)
        return error

    def _met_tls(self) -> None:
        """Close the connection because the broker expects TLS."""
        text = f"{self.address} expects TLS; set the security protocol of the {self.side} cluster to SSL or SASL_SSL."
        self._fail(ClusterUnavailableError(text, side=self.side))

    def lost(self, cause: Exception | None) -> None:
        """Close the connection because the transport was closed."""
        # With TLS 1.3, a broker may report a problem only after the handshake.
        if isinstance(cause, ssl.SSLError) and not self.versions:
            self._fail(explained(cause, self.address, self.side))
            return
        reason = f" ({cause})" if cause else ""
        self._fail(ClusterUnavailableError(f"{self.address} closed the connection{reason}.", side=self.side))

    def give_up(self, what: str, waited: float) -> None:
        """Close the connection, so that its requests cannot arrive later."""
        text = f"{self.address} {what}; the connection was closed."
        self._fail(ClusterTimeoutError(text, side=self.side, waited=waited))

    def _watch_deadlines(self) -> None:
        """Fail the connection if a request is overdue. Otherwise schedule the next check."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if not self._pending:
            return
        loop = asyncio.get_running_loop()
        deadline = min(max(pending.deadline, self._muted_until + pending.timeout) for pending in self._pending)
        if monotonic() >= deadline:
            oldest = self._pending[0]  # A broker responds in order, so the others wait for this one.
            waited = monotonic() - oldest.deadline + oldest.timeout
            text = f"{self.address} did not respond in time to {api_name(oldest.api_key)}."
            self._fail(ClusterTimeoutError(text, side=self.side, waited=waited))
        else:
            self._timer, self._timer_at = loop.call_at(deadline, self._watch_deadlines), deadline

    def _fail(self, error: KafkaError, *, is_lost: bool = True) -> None:
        if self._error is not None:
            return
        self._error, self._guard = error.again(), None
        self._share.losses += is_lost
        self._end_receiving()
        if self.arrival is not None:
            self.arrival.end()
            self.arrival = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self.output is not None:
            self.output.abort()
        self.writable.set()
        pending, self._pending = self._pending, deque()
        for request in pending:
            if not request.future.done():
                request.future.set_exception(error.again())
                request.future.exception()  # Mark the exception as retrieved, because the caller may be gone.
        if self.on_closed is not None:
            self.on_closed()


def choose_version(connection: Connection, api_key: int, lowest: int, highest: int) -> int:
    """Return the highest version of an API that both sides support.

    Raises:
        UnsupportedClusterError: There is none, because the broker is too old or too new for this
            engine.
    """
    least, most = connection.versions.get(api_key, (0, -1))
    if most < lowest or least > highest:
        name = api_name(api_key)
        found = f"supports versions {least} to {most} of {name}, but {lowest} to {highest} are required"
        raise UnsupportedClusterError(
            f"{connection.address} {found if most >= 0 else f'does not offer {name}'}. `clusterlink link check` shows "
            f"which Kafka version the {connection.side} cluster needs.",
            side=connection.side,
        )
    return min(most, highest)
