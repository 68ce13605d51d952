"""A broker may repeat the password that it was sent, but an error must not: viewers and logs have it."""

import asyncio
import json

import pytest
from kafka.protocol.sasl import SaslAuthenticateResponse, SaslHandshakeResponse

from clusterlink_engine.base.errors import AuthenticationFailedError, Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.oauthbearer import OAuthBearer
from tests.fake_broker.broker import FakeBroker, Request, frame

_HANDSHAKE, _AUTHENTICATE = 17, 36
_PASSWORD = "very secret/1"  # noqa: S105


def test_a_token_that_a_broker_repeats_is_in_no_error() -> None:
    """The status is cut, so a part of the token would remain if it was replaced later."""
    token = "eyJhbGciOiJub25lIn0." + "x" * 200
    login = OAuthBearer(token, {})
    login.receive(json.dumps({"status": f"invalid {token}"}).encode())
    assert login.status == "invalid ***"


async def test_a_password_that_a_broker_repeats_is_in_no_error(broker: FakeBroker) -> None:
    async def handshake(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        response = SaslHandshakeResponse(error_code=0, mechanisms=["PLAIN"])
        writer.write(frame(request.correlation, bytes(response.encode(version=1))))

    async def refuse(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        text = f"the password {_PASSWORD} of /login?password=very+secret%2F1 is wrong"
        response = SaslAuthenticateResponse(error_code=58, error_message=text, auth_bytes=b"", session_lifetime_ms=0)
        writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=2))))

    broker.offered |= {_HANDSHAKE: (1, 1), _AUTHENTICATE: (2, 2)}
    broker.handlers |= {_HANDSHAKE: handshake, _AUTHENTICATE: refuse}
    sasl = Sasl(mechanism="PLAIN", username="mirror", password=_PASSWORD)
    cluster = Cluster(Side.REMOTE, [broker.address], Security(security_protocol="SASL_PLAINTEXT", sasl=sasl), timeout=5)
    with pytest.raises(AuthenticationFailedError, match=r"the password \*\*\* of /login\?password=\*\*\* is wrong"):
        await cluster.metadata([])
