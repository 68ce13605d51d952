"""SASL authentication of connections: SaslHandshake (API key 17, KIP-43), SaslAuthenticate (API key 36, KIP-152).

A broker may limit the lifetime of a session (KIP-368, SaslAuthenticate version 1). The connection
then re-authenticates with the same messages before the session ends. The broker accepts no other
request between these messages, and first responds to the requests before them.
"""

import asyncio
import logging
import random
import time
from typing import Protocol

from kafka.net.sasl import get_sasl_mechanism
from kafka.protocol.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.base.errors import AuthenticationFailedError, KafkaError, Side, TokenMissingError
from clusterlink_engine.base.printable import without_secrets
from clusterlink_engine.security import kerberos, tokens
from clusterlink_engine.security.oauth_client import TokenError
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.wire import rpc
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.oauthbearer import OAuthBearer
from clusterlink_proto.link.security import GSSAPI, OAUTHBEARER

log = logging.getLogger(__name__)

_HANDSHAKE = (1, 1)  # In version 1, SaslAuthenticate messages follow instead of raw bytes.
_AUTHENTICATE = (0, 2)

# Share of the session after which a connection re-authenticates. The rest is left for the broker to
# read the requests that were sent before. The value is random, so that connections do not
# re-authenticate at the same time.
_EARLIEST, _LATEST = 0.7, 0.8
# A broker rejects a second authentication within one second.
_MIN_SECONDS = 1.05
# Range of SCRAM iterations that Kafka brokers accept (`ScramMechanism` of kafka-clients). With
# fewer iterations, a hostile broker could guess the password from the proof. With more, it could
# block the event loop.
_MIN_ITERATIONS, _MAX_ITERATIONS = 4096, 16384
# Pause after hashing a password, as a multiple of the time that the hashing took.
_PAUSE_SHARE = 3.0
# Maximum number of messages in an exchange. No mechanism needs more than three.
_MAX_ROUNDS = 5


class _Mechanism(Protocol):
    """SASL mechanism of one authentication: creates the messages and processes the responses."""

    def auth_bytes(self) -> bytes: ...

    def receive(self, data: bytes) -> object: ...

    def is_done(self) -> bool: ...

    def is_authenticated(self) -> bool: ...


class Authenticator:
    """Authenticates connections to one cluster with the current password or token."""

    def __init__(self, sasl: Sasl, side: Side, proxy: Proxy | None = None) -> None:
        """Set the credentials, and the proxy for their token endpoint. Nothing is read or fetched yet."""
        self._sasl = sasl
        self._side = side
        self._tokens = tokens.source_of(sasl, proxy) if sasl.uses_tokens else None
        self._password: str | None = None
        self._hashing = asyncio.Lock()
        # Tokens for MSK are sent with the mechanism OAUTHBEARER, which its brokers support in
        # addition to AWS_MSK_IAM.
        self._mechanism = OAUTHBEARER if sasl.uses_tokens else sasl.mechanism

    async def authenticate(self, connection: Connection) -> None:
        """Authenticate a new connection, or one whose session is about to end.

        Raises:
            AuthenticationFailedError: There is no token, or the broker does not support the
                mechanism or rejects the credentials.
            KafkaError: The broker could not be reached.
        """
        # Get the token first, because the connection is unusable for others during the
        # authentication.
        token = await self._token(connection) if self._tokens is not None else None
        mechanism = self._bearer(token) if token is not None else await self._without_token(connection)
        request = SaslHandshakeRequest(mechanism=self._mechanism)
        version = choose_version(connection, request.API_KEY, *_HANDSHAKE)
        offered = await rpc.exchange(connection, request, SaslHandshakeResponse, version)
        if offered.error_code:
            known = ", ".join(sorted(offered.mechanisms))
            why = (
                f"the broker supports only the mechanisms {known}"
                if known
                else "the broker has no authentication on this port"
            )
            raise self._refused(connection, why)
        version = choose_version(connection, SaslAuthenticateRequest.API_KEY, *_AUTHENTICATE)
        invalid = f"the broker's response is not valid for {self._mechanism}"
        for number in range(_MAX_ROUNDS):
            asked = connection.now()
            request = SaslAuthenticateRequest(auth_bytes=mechanism.auth_bytes())
            response = await rpc.exchange(connection, request, SaslAuthenticateResponse, version)
            if response.error_code:
                if token is not None and self._tokens is not None:
                    self._tokens.was_refused(token)
                shown = token.value if token is not None else self._password
                why = without_secrets(response.error_message or "the broker gave no reason", shown)
                raise self._refused(connection, _why_no_token(mechanism, token, why))
            try:
                if number == 0 and self._mechanism.startswith("SCRAM"):
                    self._check_iterations(connection, bytes(response.auth_bytes))
                    await self._hash(mechanism, bytes(response.auth_bytes))
                else:
                    mechanism.receive(bytes(response.auth_bytes))
            except KafkaError:
                raise
            except Exception as error:  # The libraries raise anything, for example RecursionError for nested JSON.
                raise self._refused(connection, invalid) from error
            if mechanism.is_done():
                break
        if not mechanism.is_authenticated():
            raise self._refused(connection, invalid)
        if self._tokens is not None:
            self._tokens.was_accepted()
        # Measured from before the request, because the session of the broker starts later.
        seconds = (response.session_lifetime_ms or 0) / 1000 if version >= 1 else 0.0
        renew_at = asked + max(_MIN_SECONDS, seconds * random.uniform(_EARLIEST, _LATEST)) if seconds > 0 else None
        connection.authenticated(self.authenticate, renew_at)

    def _check_iterations(self, connection: Connection, server_first: bytes) -> None:
        """Reject a SCRAM iteration count (RFC 5802, `i=`) that Kafka does not allow, before any computation.

        Raises:
            AuthenticationFailedError: The count is out of range.
            ValueError, KeyError: The message contains no count.
        """
        attributes = dict(part.split("=", 1) for part in server_first.decode().split(","))
        iterations = int(attributes["i"])
        if not _MIN_ITERATIONS <= iterations <= _MAX_ITERATIONS:
            raise AuthenticationFailedError(
                f"{connection.address} of the {self._side} cluster requests {iterations} iterations of "
                f"{self._mechanism}, but Kafka allows only {_MIN_ITERATIONS} to {_MAX_ITERATIONS}. No proof of "
                "the password was sent. Check that this is your broker. If it is, set the user's password again "
                "with iterations=4096.",
                side=self._side,
            )

    async def _hash(self, mechanism: _Mechanism, server_first: bytes) -> None:
        """Hash the password for a SCRAM challenge in a thread, with a limited share of one CPU.

        Hashing takes up to 10 ms. A hostile cluster can cause it often, by reporting many brokers,
        or with sessions of one second.

        Raises:
            ValueError, KeyError: The challenge is malformed.
        """
        async with self._hashing:
            began = time.monotonic()
            await asyncio.to_thread(mechanism.receive, server_first)
            await asyncio.sleep(_PAUSE_SHARE * (time.monotonic() - began))

    async def _token(self, connection: Connection) -> tokens.Token:
        assert self._tokens is not None  # noqa: S101 - callers check this
        try:
            return await self._tokens.token()
        except TokenError as error:
            text = f"Cannot get a token for {connection.address} of the {self._side} cluster: {error}."
            raise TokenMissingError(text, side=self._side, is_passing=error.is_passing) from error

    def _bearer(self, token: tokens.Token) -> _Mechanism:
        return OAuthBearer(token.value, self._sasl.oauth.extensions if self._sasl.oauth is not None else {})

    async def _without_token(self, connection: Connection) -> _Mechanism:
        if self._mechanism != GSSAPI:
            return self._user()
        try:
            return await kerberos.begin(self._sasl, parse_address(connection.address)[0])
        except TokenError as error:
            text = f"Cannot get a ticket for {connection.address} of the {self._side} cluster: {error}."
            raise TokenMissingError(text, side=self._side, is_passing=error.is_passing) from error

    def _user(self) -> _Mechanism:
        sasl = self._sasl
        try:
            self._password = sasl.secret()
        except ValueError as error:
            text = f"The password for the {self._side} cluster is invalid: {error}."
            if self._password is None:
                raise AuthenticationFailedError(text, side=self._side) from error
            log.warning("%s The previous password stays in use.", text)
        # SCRAM uses "=" and "," as separators, so they are escaped in user names (RFC 5802).
        is_scram = sasl.mechanism.startswith("SCRAM")
        username = sasl.username.replace("=", "=3D").replace(",", "=2C") if is_scram else sasl.username
        found: _Mechanism = get_sasl_mechanism(sasl.mechanism)(
            sasl_mechanism=sasl.mechanism, sasl_plain_username=username, sasl_plain_password=self._password
        )
        return found

    def _refused(self, connection: Connection, why: str) -> AuthenticationFailedError:
        sasl = self._sasl
        whom = f'the user "{sasl.principal}"'
        if sasl.uses_tokens:
            whom = f'the token of the client "{sasl.principal}"' if sasl.principal else "the engine's token"
        where = f"{connection.address} of the {self._side} cluster"
        text = f"{where} rejected {whom} ({sasl.mechanism}): {why.rstrip('.')}."
        return AuthenticationFailedError(text, side=self._side)


def _why_no_token(mechanism: _Mechanism, token: tokens.Token | None, why: str) -> str:
    """Return why a token was rejected. The claims of the token often explain more than the broker's message."""
    if token is None or not isinstance(mechanism, OAuthBearer):
        return why
    text = f"{mechanism.status}: {why}" if mechanism.status and mechanism.status not in why else why
    described = token.described()
    return f"{text.rstrip('.')}; the token has {described}" if described else text
