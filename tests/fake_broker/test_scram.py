"""A broker may not choose how cheap it is to guess the password, nor how long the engine computes."""

import asyncio
import hashlib
import re
import threading
from typing import Any

import pytest
from kafka.protocol.sasl import SaslAuthenticateResponse, SaslHandshakeResponse

from clusterlink_engine.base.errors import AuthenticationFailedError, Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.wire.cluster import Cluster
from tests.fake_broker.broker import FakeBroker, Request, frame

_HANDSHAKE, _AUTHENTICATE = 17, 36
_MECHANISM = "SCRAM-SHA-512"


def _asking_for(broker: FakeBroker, iterations: str) -> Cluster:
    """Return the cluster of a broker that asks for so many iterations, and refuses every proof."""

    async def handshake(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        response = SaslHandshakeResponse(error_code=0, mechanisms=[_MECHANISM])
        writer.write(frame(request.correlation, bytes(response.encode(version=1))))

    async def authenticate(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        nonce = re.search(rb"r=([0-9a-f]{32})", request.body)
        assert nonce is not None
        challenge = b"r=" + nonce[1] + b"x,s=c2FsdA==,i=" + iterations.encode()
        response = SaslAuthenticateResponse(
            error_code=0, error_message=None, auth_bytes=challenge, session_lifetime_ms=0
        )
        writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=2))))

    broker.offered |= {_HANDSHAKE: (1, 1), _AUTHENTICATE: (2, 2)}
    broker.handlers |= {_HANDSHAKE: handshake, _AUTHENTICATE: authenticate}
    sasl = Sasl(mechanism=_MECHANISM, username="mirror", password="secret")  # noqa: S106
    security = Security(security_protocol="SASL_PLAINTEXT", sasl=sasl)
    return Cluster(Side.REMOTE, [broker.address], security, timeout=20.0)


@pytest.mark.parametrize(
    ("iterations", "proofs"),
    [
        ("1", 0),
        ("4095", 0),
        ("4096", 1),
        ("16384", 1),
        ("16385", 0),
        ("1000000", 0),
        ("-1", 0),
        ("4096,i=1", 0),
        ("x", 0),
    ],
)
async def test_iterations_that_kafka_does_not_use_get_no_proof(
    broker: FakeBroker, iterations: str, proofs: int
) -> None:
    cluster = _asking_for(broker, iterations)
    with pytest.raises(AuthenticationFailedError) as caught:
        await cluster.metadata([])
    assert sum(b"p=" in request.body for request in broker.requests) == proofs
    if not proofs and iterations.isdecimal():
        assert f"{iterations} iterations" in str(caught.value)


async def test_many_brokers_that_ask_for_hashes_do_not_stop_the_event_loop(
    broker: FakeBroker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A cluster chooses how many connections authenticate, and how often: with 100 brokers that took all of the time."""
    real, threads, running, most = hashlib.pbkdf2_hmac, set(), 0, 0

    def hashed(*arguments: Any) -> bytes:
        nonlocal running, most
        threads.add(threading.current_thread())
        running += 1
        most = max(most, running)
        found = real(*arguments)
        running -= 1
        return found

    monkeypatch.setattr(hashlib, "pbkdf2_hmac", hashed)
    cluster = _asking_for(broker, "16384")
    failures = await asyncio.gather(
        *(cluster.reach("127.0.0.1", broker.port) for _ in range(20)), return_exceptions=True
    )
    assert {type(failure) for failure in failures} == {AuthenticationFailedError}
    assert threading.main_thread() not in threads
    assert most == 1, "a cluster has one processor at most"
