"""Listeners of the relay: one port on loopback for each address of a broker."""

import logging
import secrets
import socket
import ssl
import threading
from contextlib import suppress
from time import sleep

from clusterlink_engine.base.address import format_address
from clusterlink_engine.base.printable import printable
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.security import pem, tunnels
from clusterlink_engine.security.connection import Security, Tls
from clusterlink_engine.security.oauth_client import TokenError
from clusterlink_engine.security.relay.session import ClientGoneError, Session
from clusterlink_proto.link.security import GSSAPI

log = logging.getLogger(__name__)

_LOOPBACK = "127.0.0.1"
_CONNECT_SECONDS = 10.0
# Each address takes a thread and a port, and a cluster chooses what it advertises.
_MAX_ADDRESSES = 1000
# Connections that have not logged in yet. Any user of the machine can open them.
_MAX_STRANGERS = 64


class Relay:
    """Relay to one cluster. It is thread-safe, and lasts as long as the process.

    Attributes:
        password: Password for SASL PLAIN at the relay. Empty if clients log in at the brokers.
        problem: Why the last connection to a broker failed. None if it did not.
    """

    def __init__(self, security: Security) -> None:
        """Configure the relay. It listens only for addresses that `redirect` was asked for."""
        sasl = security.sasl
        self._kerberos = sasl if sasl is not None and sasl.mechanism == GSSAPI else None
        self.password = secrets.token_urlsafe(32) if sasl is None or self._kerberos is not None else ""
        self.problem: str | None = None
        self._security = security
        self._ports: dict[tuple[str, int], int] = {}
        self._lock = threading.Lock()
        self._strangers = threading.Semaphore(_MAX_STRANGERS)
        self._tls: tuple[pem.Pems, ssl.SSLContext] | None = None

    def redirect(self, host: str, port: int) -> tuple[str, int]:
        """Return the address on loopback that leads to a broker.

        Raises:
            ValueError: The cluster has too many addresses.
        """
        with self._lock:
            if (host, port) not in self._ports:
                if len(self._ports) >= _MAX_ADDRESSES:
                    raise ValueError(f"the cluster has advertised more than {_MAX_ADDRESSES} addresses")
                listener = socket.create_server((_LOOPBACK, 0))
                self._ports[host, port] = listener.getsockname()[1]
                threading.Thread(target=self._accept, args=(listener, host, port), name="relay", daemon=True).start()
            return _LOOPBACK, self._ports[host, port]

    def _accept(self, listener: socket.socket, host: str, port: int) -> None:
        backoff = Backoff(activity="accepting a connection of the relay")
        while True:
            try:
                client, _ = listener.accept()
            except OSError:  # The process has no file descriptors left.
                sleep(backoff.next())
                continue
            backoff.reset()
            self._strangers.acquire()
            threading.Thread(target=self._serve, args=(client, host, port), name="relay", daemon=True).start()

    def _serve(self, client: socket.socket, host: str, port: int) -> None:
        """Serve a connection until it ends. If it fails, librdkafka connects again."""
        is_stranger = True
        with client:
            try:
                with suppress(ClientGoneError), self._connect(host, port) as broker:
                    for connection in (client, broker):
                        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    session = Session(client, broker, host, self.password, self._kerberos)
                    while True:
                        session.pass_one(self.redirect)
                        if is_stranger and session.is_logged_in:
                            is_stranger, self.problem = False, None
                            self._strangers.release()
            except Exception as error:  # The decoders raise anything for an invalid message.
                self._failed(format_address(host, port), error)
            finally:
                if is_stranger:
                    self._strangers.release()

    def _failed(self, address: str, error: Exception) -> None:
        is_explained = isinstance(error, OSError | TokenError)
        reason = (getattr(error, "strerror", None) or str(error)) if is_explained else f"invalid response ({error!r})"
        problem = printable(f"The connection to {address} failed: {reason}.", 1000)
        if problem != self.problem:
            log.warning("%s", problem)
        self.problem = problem

    def _connect(self, host: str, port: int) -> socket.socket:
        context = self._context() if self._security.uses_tls else None
        connection = tunnels.connect_now(self._security.via, host, port, _CONNECT_SECONDS)
        if context is None:
            return connection
        with connection:  # The TLS socket takes the file descriptor over.
            return context.wrap_socket(connection, server_hostname=host)

    def _context(self) -> ssl.SSLContext:
        """Return the TLS context for the current files, or the last one while they are being replaced."""
        tls = self._security.tls or Tls()
        try:
            pems = tls.pems()
            if self._tls is None or self._tls[0] != pems:
                self._tls = pems, pem.client_context(pems, accept_any_server_name=tls.accept_any_server_name)
        except ValueError as error:
            if self._tls is None:
                raise OSError(f"the certificates are invalid: {error}") from error
        return self._tls[1]


_relays: dict[str, Relay] = {}
_relays_lock = threading.Lock()


def relay_of(security: Security) -> Relay:
    """Return the relay for some security settings. All clients with the same settings share it."""
    key = security.model_dump_json()
    with _relays_lock:
        if key not in _relays:
            _relays[key] = Relay(security)
        return _relays[key]
