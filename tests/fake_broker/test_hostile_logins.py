"""Whatever a broker sends while the engine logs in, only this login fails, and soon."""

import asyncio

import pytest
from kafka.protocol.sasl import SaslAuthenticateResponse, SaslHandshakeResponse

from clusterlink_engine.base.errors import AuthenticationFailedError, ProtocolViolationError, Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import FakeBroker, Request, frame
from tests.support.event_loop import longest_step

_HANDSHAKE, _AUTHENTICATE = 17, 36
_LONG, _TOO_LONG = 60_000, 1_000_000

_LOGINS = {
    "PLAIN": Sasl(mechanism="PLAIN", username="mirror", password="secret"),  # noqa: S106 - not a real one
    "SCRAM-SHA-256": Sasl(mechanism="SCRAM-SHA-256", username="mirror", password="secret"),  # noqa: S106
    # With a token that the engine makes itself.
    "OAUTHBEARER": Sasl(mechanism="AWS_MSK_IAM", username="AKIA", password="secret", aws_region="eu-west-1"),  # noqa: S106
}


def responding(broker: FakeBroker, mechanism: str, data: bytes, *, known: list[str] | None = None) -> Cluster:
    """Return the cluster of a broker that responds to a login with this data, or only names the mechanisms that it knows."""

    async def handshake(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        response = SaslHandshakeResponse(error_code=33 if known else 0, mechanisms=known or [mechanism])
        writer.write(frame(request.correlation, bytes(response.encode(version=1))))

    async def authenticate(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        response = SaslAuthenticateResponse(error_code=0, error_message=None, auth_bytes=data, session_lifetime_ms=0)
        writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=2))))

    broker.offered |= {_HANDSHAKE: (1, 1), _AUTHENTICATE: (2, 2)}
    broker.handlers |= {_HANDSHAKE: handshake, _AUTHENTICATE: authenticate}
    security = Security(security_protocol="SASL_PLAINTEXT", sasl=_LOGINS[mechanism])
    return Cluster(Side.REMOTE, [broker.address], security, timeout=20.0)


@pytest.mark.parametrize("mechanism", _LOGINS)
@pytest.mark.parametrize("data", [b"[", b'{"status":', b"[],", b"a=,", b"i=4096,r=,s=", b"\xff", b"\0"])
async def test_a_response_that_makes_no_sense_is_a_failed_login(
    broker: FakeBroker, mechanism: str, data: bytes
) -> None:
    """Nested JSON was an error that ended the engine, with all of its links."""
    cluster = responding(broker, mechanism, data * (_LONG // len(data)))
    with longest_step() as longest, pytest.raises(AuthenticationFailedError, match=f"not valid for {mechanism}"):
        await cluster.metadata([])
    assert longest.seconds < 0.05


async def test_many_mechanisms_are_not_worked_on_for_long(broker: FakeBroker) -> None:
    cluster = responding(broker, "PLAIN", b"", known=[str(number) for number in range(8000)])
    with longest_step() as longest, pytest.raises(AuthenticationFailedError, match="supports only the mechanisms 0, 1"):
        await cluster.metadata([])
    assert longest.seconds < 0.05


async def test_a_response_that_is_longer_than_any_login_needs_is_not_received(broker: FakeBroker) -> None:
    cluster = responding(broker, "SCRAM-SHA-256", b"a=," * (_TOO_LONG // 3))
    with pytest.raises(ProtocolViolationError, match="announced a response of"):
        await cluster.metadata([])
