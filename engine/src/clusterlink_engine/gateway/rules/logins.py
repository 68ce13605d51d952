"""SASL logins pass through, so each client logs in at the active cluster by itself.

After version 0 of SaslHandshake, a client sends bare tokens instead of requests. The gateway uses version 1 at the broker
and puts each token into a SaslAuthenticate request. So every message has a response, and no request can pass as a token.
"""

import struct

from kafka.protocol.sasl import SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeResponse

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH, Client
from clusterlink_engine.gateway.exchange import Exchange, RefusalError, Reply, Request, Send
from clusterlink_engine.gateway.login_user import user_of
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.wire.framing import SIZE

_KEY_AND_VERSION = struct.Struct(">4xHH")
_VERSION, _VERSION_AT = struct.Struct(">h"), 6

# All versions of requests are below the printable characters, with which the user and the password of PLAIN begin.
# Tokens of other mechanisms do not begin with 0.
_MAX_KEY, _MAX_VERSION = 0xFF, 0x1F


def handshake(request: Request, _: RouteView, client: Client) -> Exchange:
    """Pass SaslHandshake on, and note the mechanism if the broker accepts it. Both versions have the same layout."""
    mechanism = request.reader.old_text()[:MAX_NAME_LENGTH]
    is_first = not client.mechanism
    if is_first:
        _VERSION.pack_into(request.frame, _VERSION_AT, 1)
    frame = yield Send(request.frame)
    if is_first and not request.decode_response(SaslHandshakeResponse, frame).error_code:
        client.mechanism, client.sends_bare_tokens = mechanism, request.version == 0
    return frame


def authenticate(request: Request, _: RouteView, client: Client) -> Exchange:
    """Pass SaslAuthenticate on."""
    if not client.has_sent_token:
        _note_user(client, bytes(request.decode(SaslAuthenticateRequest).auth_bytes))
    yield Send(request.frame, reply=Reply.RELAY)
    return None


def _note_user(client: Client, token: bytes) -> None:
    """Note the user of the first token. It is reported only after the broker has accepted the login."""
    client.user, client.has_sent_token = user_of(client.mechanism, token), True


def is_bare_token(frame: bytearray) -> bool:
    """Return whether a frame after SaslHandshake 0 is a token. The first request ends the login, whatever its mechanism."""
    if len(frame) < _KEY_AND_VERSION.size:
        return True
    key, version = _KEY_AND_VERSION.unpack_from(frame)
    return bool(key > _MAX_KEY or version > _MAX_VERSION)


def bare_token(frame: bytearray, client: Client) -> Exchange:
    """Pass a bare token on.

    Raises:
        RefusalError: The broker refuses the login. This version has no way to say so, except by closing the connection.
    """
    sent = bytes(frame[SIZE.size :])
    if not client.has_sent_token:
        _note_user(client, sent)
    request = Request.of(SaslAuthenticateRequest(version=0, auth_bytes=sent))
    response = request.decode_response(SaslAuthenticateResponse, (yield Send(request.frame)))
    if response.error_code:
        raise RefusalError("its broker has refused its login; check its user and password")
    token = bytes(response.auth_bytes)
    # Only Kerberos ends without a last token from the broker.
    return SIZE.pack(len(token)) + token if token or client.mechanism != "GSSAPI" else None
