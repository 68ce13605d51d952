"""HTTP server: uvicorn's HTTP/1.1 protocol in a thread with an event loop of its own.

Clients therefore cannot delay the main event loop of an engine or a gateway: TLS handshakes, parsing
and conversions to JSON happen in this thread. The number of connections is bounded, and so is the
time that each one waits for its client.
"""

import asyncio
import logging
import socket
import ssl
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from threading import Thread
from typing import Any

import h11
from starlette.types import ASGIApp
from uvicorn.config import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from clusterlink_engine.base.address import format_address, network_of, parse_address
from clusterlink_engine.base.errors import InvalidArgumentError, TooManyCallsError
from clusterlink_engine.base.rates import Rates
from clusterlink_engine.security.expiry import CALLERS, chain_of

log = logging.getLogger(__name__)

_FREE_SECONDS, _TAKEN_SECONDS = 2.0, 0.05

# Maximum number of connections. A new one then closes another one.
_MAX_CONNECTIONS = 256

# A client with more connections than this loses one of them first, even during a request.
_SHARE = 32

# Accepting connections takes CPU time from the mirroring, so there is a limit for all clients
# together.
_MAX_NEW_PER_SECOND = 500

_HANDSHAKE_SECONDS = 5.0
_REQUEST_SECONDS = 10.0  # For a client to send a request, after its first byte.
_RESPONSE_SECONDS = 30.0  # For a client to receive a response.
_IDLE_SECONDS = 75  # Between two requests. Longer than the 60 s after which load balancers close a connection.
_HEADER_BYTES = 16 * 1024  # Headers that arrive at once may be as long as one read of the socket, 256 KiB.
_STOP_SECONDS = 2.0
_PAUSE_SECONDS = 0.1  # After too many connections, or if the process has no file descriptor for another one.


async def listen_when_free(listen: Callable[[], Awaitable[None]], is_taken: Callable[[], bool] = lambda: False) -> None:
    """Listen as soon as the address is free. Until then another process on this machine may use it.

    `is_taken` is a cheap check for that. With it, the address is taken over at once.
    """
    waited = False
    while True:
        try:
            return await listen()
        except InvalidArgumentError as error:
            if not waited:
                log.warning("%s Retrying until the address is free.", error)
            waited = True
        await asyncio.sleep(0 if is_taken() else _FREE_SECONDS)
        while is_taken():  # noqa: ASYNC110 - no event tells that
            await asyncio.sleep(_TAKEN_SECONDS)


class WebServer:
    """HTTP server of a process.

    Attributes:
        address: URL of the server, available after `start`.
    """

    def __init__(
        self, listen: str, app: ASGIApp, subject: str, tls: Callable[[], ssl.SSLContext] | None = None
    ) -> None:
        """Configure the server.

        Args:
            listen: Value of the setting `http.listen`.
            app: Application. It runs in the thread of the server.
            subject: What the log calls the application.
            tls: Returns the context for the next connection.
        """
        self.address = ""
        self._listen = listen
        self._subject = subject
        self._tls = tls
        self._config = Config(
            app,
            http=_Connection,
            ws="none",
            lifespan="off",
            interface="asgi3",
            log_config=None,
            log_level=logging.CRITICAL,  # The application logs its errors. Clients cause all others.
            access_log=False,
            proxy_headers=False,
            server_header=False,
            timeout_keep_alive=_IDLE_SECONDS,
            h11_max_incomplete_event_size=_HEADER_BYTES,
        )
        self._config.load()
        self._thread: Thread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stopping: asyncio.Event | None = None

    async def start(self) -> None:
        """Start the server.

        Raises:
            InvalidArgumentError: The address is unavailable.
        """
        host, port = parse_address(self._listen)
        is_any = host == "::" and socket.has_dualstack_ipv6()  # As gRPC has it, IPv4 is included.
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            listener = socket.create_server((host, port), family=family, dualstack_ipv6=is_any)
        except OSError as error:
            raise InvalidArgumentError(
                f"http.listen: cannot listen on {self._listen}; check that no other process uses it"
            ) from error
        listener.setblocking(False)
        scheme = "http" if self._tls is None else "https"
        self.address = f"{scheme}://{format_address(host, listener.getsockname()[1])}"
        self._loop, self._stopping = asyncio.new_event_loop(), asyncio.Event()
        self._thread = Thread(target=self._run, args=(self._loop, listener, self._stopping), name="http", daemon=True)
        self._thread.start()
        log.info("%s is at %s", self._subject, self.address)

    async def stop(self) -> None:
        """Stop the server. Requests in progress have two seconds to finish."""
        if self._loop is not None and self._stopping is not None and self._thread is not None:
            self._loop.call_soon_threadsafe(self._stopping.set)
            await asyncio.get_running_loop().run_in_executor(None, self._thread.join)
            self._thread = None

    def _run(self, loop: asyncio.AbstractEventLoop, listener: socket.socket, stopping: asyncio.Event) -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(_serve(_Connections(self._config, self._tls), listener, stopping))


async def _serve(connections: "_Connections", listener: socket.socket, stopping: asyncio.Event) -> None:
    with listener:
        connections.listen(listener)
        await stopping.wait()
        connections.stop_listening(listener)
    await connections.close()


class _Connections:
    """Connections of a server."""

    def __init__(self, config: Config, tls: Callable[[], ssl.SSLContext] | None) -> None:
        self._config = config
        self._tls = tls
        self._state = ServerState()
        self._open: dict[_Connection, asyncio.Task[None]] = {}
        self._pausing: asyncio.TimerHandle | None = None
        self._rate = Rates(_MAX_NEW_PER_SECOND, time.monotonic)

    def listen(self, listener: socket.socket) -> None:
        """Accept connections from now on."""
        asyncio.get_running_loop().add_reader(listener, self._accept, listener)

    def stop_listening(self, listener: socket.socket) -> None:
        """Accept no further connections."""
        asyncio.get_running_loop().remove_reader(listener)
        if self._pausing is not None:
            self._pausing.cancel()

    def _accept(self, listener: socket.socket) -> None:
        """Accept all connections that wait. Many requests can be handled before the next call."""
        while True:
            try:
                self._rate.acquire("")
                client, place = listener.accept()
            except BlockingIOError:
                return
            except ConnectionAbortedError:
                continue  # The client has disconnected.
            except (OSError, TooManyCallsError) as error:
                if isinstance(error, OSError):
                    log.warning("cannot accept an HTTP connection: %s", error)
                self.stop_listening(listener)
                self._pausing = asyncio.get_running_loop().call_later(_PAUSE_SECONDS, self.listen, listener)
                return
            self._open_connection(client, place)

    def _open_connection(self, client: socket.socket, place: tuple[Any, ...]) -> None:
        host = network_of(place[0])
        if len(self._open) >= _MAX_CONNECTIONS and not self._make_room(host):
            client.close()
            return
        client.setblocking(False)
        connection = _Connection(self._config, self._state, {})
        connection.host = host
        task = self._open[connection] = asyncio.create_task(self._keep(connection, client))
        task.add_done_callback(partial(self._forget, connection, client))

    def _forget(self, connection: "_Connection", client: socket.socket, _: asyncio.Task[None]) -> None:
        self._open.pop(connection, None)
        if not connection.has_socket:  # Its task was cancelled before it could take the socket.
            client.close()

    async def _keep(self, connection: "_Connection", client: socket.socket) -> None:
        """Open a connection, and wait for its end."""
        connection.has_socket = True
        options: dict[str, Any] = {}
        if self._tls is not None:
            options = {
                "ssl": self._tls(),
                "ssl_handshake_timeout": _HANDSHAKE_SECONDS,
                "ssl_shutdown_timeout": _STOP_SECONDS,
            }
        try:
            transport, _ = await connection.loop.connect_accepted_socket(lambda: connection, client, **options)
            if not transport.is_closing():
                CALLERS.note("http", chain_of(transport.get_extra_info("ssl_object")))
            await connection.ended.wait()
        except OSError:
            pass  # The client has disconnected, or there was no TLS handshake.
        finally:
            if connection.transport is not None:
                connection.transport.abort()

    def _make_room(self, host: str) -> bool:
        """Close a connection in favour of a new one from `host`, and return whether that was possible.

        A client with more than its share loses a connection first. Otherwise it could keep the others
        out with requests that never end. Without such a client, only a connection that waits is closed.
        """
        counts = Counter(connection.host for connection in self._open)

        def rank(connection: _Connection) -> tuple[int, bool, int, float]:
            count = counts[connection.host]
            return (count if count > _SHARE else 0, connection.waits_since > 0, count, -connection.waits_since)

        found = max(self._open, key=rank)
        if not found.waits_since and counts[found.host] <= max(counts[host] + 1, _SHARE):
            return False
        self._open.pop(found).cancel()
        return True

    async def close(self) -> None:
        """Close all connections. Requests in progress have a moment to finish."""
        for connection in list(self._open):
            if connection.transport is not None:
                connection.shutdown()
        open_tasks = [*self._open.values(), *self._state.tasks]
        if open_tasks:
            _, pending = await asyncio.wait(open_tasks, timeout=_STOP_SECONDS)
            for task in pending:
                task.cancel()
            await asyncio.gather(*pending, return_exceptions=True)


class _Connection(H11Protocol):
    """Connection that is closed if it waits too long for its client.

    uvicorn itself waits for a slow client without a limit: before, during and after a request.

    Attributes:
        host: Client, see `network_of`.
        has_socket: Whether the connection has taken the socket, and closes it.
        ended: Set when the connection is closed.
        waits_since: Time since which the connection waits for its client. 0 while a request is
            being handled.
    """

    def __init__(self, config: Config, state: ServerState, app_state: dict[str, Any]) -> None:
        super().__init__(config, state, app_state)
        self.host = ""
        self.has_socket = False
        self.ended = asyncio.Event()
        self.waits_since = self.loop.time()
        self._reading: asyncio.TimerHandle | None = None
        self._writing: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override] # as the library has it
        """Start to wait for a request. `request.state.names` has the names in the client's certificate."""
        super().connection_made(transport)
        # Every byte that the client has not taken counts, so `pause_writing` starts the deadline. With TLS, that can be now.
        transport.set_write_buffer_limits(high=1)
        self.app_state["names"] = tuple(_names(transport.get_extra_info("peercert") or {}))
        self._reading = self.loop.call_later(_REQUEST_SECONDS, transport.abort)

    def connection_lost(self, error: Exception | None) -> None:
        """Stop all timers."""
        super().connection_lost(error)
        self._stop_reading()
        self.resume_writing()
        self.ended.set()

    def data_received(self, data: bytes) -> None:
        """Handle a part of a request."""
        if self._reading is None:
            self._reading = self.loop.call_later(_REQUEST_SECONDS, self.transport.abort)
        super().data_received(data)
        self._note_request()

    def send_400_response(self, msg: str) -> None:
        """Respond that the client does not speak HTTP. During a response that is impossible, so only disconnect."""
        try:
            super().send_400_response(msg)
        except h11.LocalProtocolError:
            self.transport.abort()

    def shutdown(self) -> None:
        """Close the connection, after the request in progress if there is one."""
        try:
            super().shutdown()
        except h11.LocalProtocolError:
            self.transport.abort()

    def on_response_complete(self) -> None:
        """Wait for the next request. The rest of a request that got a response early still has its deadline."""
        self.waits_since = self.loop.time()
        if self.conn.their_state is not h11.SEND_BODY:
            self._stop_reading()
        super().on_response_complete()  # Begins with the next request if it has already arrived.
        self._note_request()

    def pause_writing(self) -> None:
        """Wait for the client to receive the response."""
        super().pause_writing()
        if self._writing is None:
            self._writing = self.loop.call_later(_RESPONSE_SECONDS, self.transport.abort)

    def resume_writing(self) -> None:
        """Stop waiting: the client has received everything."""
        super().resume_writing()
        if self._writing is not None:
            self._writing.cancel()
            self._writing = None

    def _note_request(self) -> None:
        """Stop waiting for the client if a complete request is being handled."""
        if self.cycle is not None and not self.cycle.more_body and not self.cycle.response_complete:
            self._stop_reading()
            self.waits_since = 0.0

    def _stop_reading(self) -> None:
        if self._reading is not None:
            self._reading.cancel()
            self._reading = None


def _names(certificate: Mapping[str, Any]) -> Iterator[str]:
    """Return the common name and the alternative names of a client certificate."""
    for part in certificate.get("subject", ()):
        yield from (value for key, value in part if key == "commonName")
    yield from (value for _, value in certificate.get("subjectAltName", ()) if isinstance(value, str))
