"""One connection of librdkafka through the relay. It runs in a thread of its own, one request after another."""

import hmac
import select
import socket

from kafka.protocol.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)

from clusterlink_engine.base.printable import printable
from clusterlink_engine.security import kerberos
from clusterlink_engine.security.oauth_client import TokenError
from clusterlink_engine.security.relay import messages
from clusterlink_engine.security.relay.messages import API_VERSIONS, SASL_AUTHENTICATE, SASL_HANDSHAKE, Header
from clusterlink_engine.security.sasl import Sasl
from clusterlink_proto.link.security import GSSAPI

_LOGIN_SECONDS = 10.0
# Longer than librdkafka waits for a response.
_SECONDS = 120.0

_MAX_LOGIN_BYTES = 64 * 1024
_MAX_FIRST_BYTES = 8 * 1024 * 1024  # The first request after the login can be a record of the state topic.
_MAX_BYTES = 256 * 1024 * 1024
_PIECE_BYTES = 1024 * 1024
_MAX_ROUNDS = 5
_OF_LOGIN = (API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE)
_AUTHENTICATION_FAILED = 58


class ClientGoneError(Exception):
    """The connection ended in a way that says nothing about the broker."""


class Session:
    """Connection between a client and a broker.

    Other users of the machine can reach the relay too. So a client must log in: at the broker if librdkafka has
    the mechanism, and otherwise at the relay, with a password that only this process knows.

    Attributes:
        is_logged_in: Whether the relay or the broker has accepted a login of the client.
    """

    def __init__(
        self, client: socket.socket, broker: socket.socket, host: str, password: str, kerberos_login: Sasl | None
    ) -> None:
        """Take over both connections.

        Args:
            client: Connection from librdkafka.
            broker: Connection to the broker, after the TLS handshake.
            host: Name of the broker.
            password: Password of the relay. Empty if the client logs in at the broker.
            kerberos_login: Credentials with which the relay logs in at the broker, or None.
        """
        self.is_logged_in = self._may_be_logged_in = False
        self._client, self._broker, self._host = client, broker, host
        self._password, self._kerberos = password, kerberos_login
        client.settimeout(_LOGIN_SECONDS)
        broker.settimeout(_SECONDS)

    def pass_one(self, redirect: messages.Redirect) -> None:
        """Pass on one request and its response.

        Raises:
            ClientGoneError: The connection ended between two requests, or the client did not log in.
            TokenError: The Kerberos login failed.
            Exception: The broker closed the connection, or a message is invalid.
        """
        request = self._next_request()
        header = Header.of(request)
        if self._password and header.api_key == SASL_HANDSHAKE:
            self._respond(messages.response_frame(header, SaslHandshakeResponse(error_code=0, mechanisms=["PLAIN"])))
        elif self._password and header.api_key == SASL_AUTHENTICATE:
            self._log_in(header, request[header.end :])
        elif self._may_be_logged_in or header.api_key in _OF_LOGIN:
            response = self._ask(request)
            # A login can have more rounds. Until it is complete, a broker closes the connection at any other request.
            self._may_be_logged_in |= header.api_key == SASL_AUTHENTICATE and response[4:6] == b"\0\0"
            self.is_logged_in |= header.api_key not in _OF_LOGIN
            self._respond(messages.redirected(header, response, redirect))
        else:
            raise ClientGoneError

    def _next_request(self) -> bytes:
        try:
            if self.is_logged_in:
                self._client.settimeout(_SECONDS)
                waiting = select.poll()
                for connection in (self._client, self._broker):
                    waiting.register(connection, select.POLLIN)
                # A broker sends nothing by itself, so it has closed the connection.
                if self._broker.fileno() in dict(waiting.poll()):
                    raise ClientGoneError
                return _receive(self._client, _MAX_BYTES)
            return _receive(self._client, _MAX_FIRST_BYTES if self._may_be_logged_in else _MAX_LOGIN_BYTES)
        except OSError as error:
            raise ClientGoneError from error

    def _respond(self, response: bytes) -> None:
        try:
            _send(self._client, response)
        except OSError as error:
            raise ClientGoneError from error

    def _ask(self, request: bytes) -> bytes:
        _send(self._broker, request)
        return _receive(self._broker, _MAX_BYTES if self._may_be_logged_in else _MAX_LOGIN_BYTES)

    def _log_in(self, header: Header, body: bytes) -> None:
        """Check the password of the client, and log in at the broker.

        The client learns when the broker's session ends, so it logs in again in time, and then the relay does.
        """
        if not hmac.compare_digest(body.rpartition(b"\0")[2], self._password.encode()):
            refusal = SaslAuthenticateResponse(
                error_code=_AUTHENTICATION_FAILED, error_message="wrong password", auth_bytes=b"", session_lifetime_ms=0
            )
            self._respond(messages.response_frame(header, refusal))
            raise ClientGoneError
        lifetime_ms = self._present_ticket(header, self._kerberos) if self._kerberos is not None else 0
        self.is_logged_in = self._may_be_logged_in = True
        accepted = SaslAuthenticateResponse(
            error_code=0, error_message=None, auth_bytes=b"", session_lifetime_ms=lifetime_ms
        )
        self._respond(messages.response_frame(header, accepted))

    def _present_ticket(self, header: Header, sasl: Sasl) -> int:
        """Log in with Kerberos, and return the milliseconds until the session ends, or 0 if it does not."""
        exchange = kerberos.begin_now(sasl, self._host)
        frame = self._ask(messages.request_frame(header._replace(version=1), SaslHandshakeRequest(mechanism=GSSAPI)))
        if frame[4:6] != b"\0\0":
            raise TokenError(f"the broker does not offer {GSSAPI} on this port")
        for _ in range(_MAX_ROUNDS):
            frame = self._ask(messages.request_frame(header, SaslAuthenticateRequest(auth_bytes=exchange.auth_bytes())))
            response = SaslAuthenticateResponse.decode(frame[4:], version=header.version)
            if response.error_code:
                raise TokenError(
                    f'the broker rejected "{sasl.principal}": {printable(response.error_message or "", 300)}'
                )
            exchange.receive(bytes(response.auth_bytes))
            if exchange.is_done():
                return int(response.session_lifetime_ms or 0) if header.version >= 1 else 0
        raise TokenError(f"the broker's response is not valid for {GSSAPI}")


def _send(connection: socket.socket, frame: bytes) -> None:
    connection.sendall(len(frame).to_bytes(4, "big") + frame)


def _receive(connection: socket.socket, max_bytes: int) -> bytes:
    size = int.from_bytes(_exactly(connection, 4), "big")
    if size > max_bytes:
        raise ConnectionError(f"a message of {size} bytes was announced; check the security protocol")
    return _exactly(connection, size)


def _exactly(connection: socket.socket, size: int) -> bytes:
    """Receive a number of bytes. Memory is taken as they arrive, not as they were announced."""
    pieces = []
    while size:
        piece = connection.recv(min(size, _PIECE_BYTES))
        if not piece:
            raise ConnectionError("the connection was closed")
        pieces.append(piece)
        size -= len(piece)
    return b"".join(pieces)
