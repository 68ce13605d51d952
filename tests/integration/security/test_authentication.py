"""Every way to connect on both sides, by the raw path and by the libraries; and what wrong credentials look like."""

import re
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import grpc
import pytest

from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import SASL
from clusterlink_engine.security.connection import Security
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_proto import v1
from tests.support import produce, reading, topics, ways
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.token_server import TokenServer
from tests.support.waiting import wait_until
from tests.support.ways import Way

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]


@pytest.fixture(scope="module")
def server() -> Iterator[TokenServer]:
    """Provide a server that issues tokens. It may be stopped when a test ends."""
    with ways.token_server() as running:
        yield running


@pytest.fixture(scope="module")
def secured(server: TokenServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[KafkaCluster]:
    """One cluster that is source and destination, with a listener of each kind."""
    with ways.secured_cluster(server, tmp_path_factory.mktemp("keys"), name="secured") as cluster:
        yield cluster


_NIGHTLY = pytest.mark.nightly
_WAYS = [
    pytest.param("SSL", "", marks=_NIGHTLY),
    ("MTLS", ""),
    (SASL, "PLAIN"),
    pytest.param(SASL, "SCRAM-SHA-256", marks=_NIGHTLY),
    pytest.param(SASL, "SCRAM-SHA-512", marks=_NIGHTLY),
    (SASL, "OAUTHBEARER"),
    pytest.param("SASL_SSL", "PLAIN", marks=_NIGHTLY),
    pytest.param("SASL_SSL", "SCRAM-SHA-256", marks=_NIGHTLY),
    ("SASL_SSL", "SCRAM-SHA-512"),
    pytest.param("SASL_SSL", "OAUTHBEARER", marks=_NIGHTLY),
]


def _way(server: TokenServer, listener: str, mechanism: str) -> Way:
    tls = {SASL: None, "MTLS": ways.SHOWN}.get(listener, ways.TRUSTED)
    protocol = {SASL: "SASL_PLAINTEXT", "MTLS": "SSL"}.get(listener, listener)
    return Way(listener, protocol, tls, ways.sasl(server, mechanism) if mechanism else None)


@pytest.mark.nightly(but="SCRAM")
@pytest.mark.parametrize(("listener", "mechanism"), _WAYS)
def test_a_way_on_both_sides(
    secured: KafkaCluster,
    server: TokenServer,
    start_engine: StartEngine,
    topic_name: str,
    listener: str,
    mechanism: str,
) -> None:
    """Records are mirrored and compared by nothing else, a broker's restart is survived, and no secret is to be read."""
    way = _way(server, listener, mechanism)
    topics.create(secured.bootstrap_servers, topic_name)
    produce.write(secured.bootstrap_servers, topic_name, produce.varied(500))
    # A starting broker can count the session of the engine for seconds before it completes the first login.
    settings = {"local_cluster": way.local(), "replication": {"session_ms": 30_000}}
    engine = start_engine(secured.servers(listener), settings=settings)
    link = engine.links.CreateLink(v1.CreateLinkRequest(link=way.link(secured)), timeout=30)
    remote = link.remote_cluster
    assert (remote.sasl.mechanism, remote.sasl.password, remote.tls.key_pem) == (mechanism, "", "")
    assert remote.sasl.oauth.client_secret == ""
    assert remote.tls.ca_pem == (way.tls or {}).get("ca_pem", "")
    engine.create_mirror("link", topic_name)
    if (listener == SASL) != (mechanism == "OAUTHBEARER"):  # once for each mechanism
        secured.nodes[0].restart()
    produce.write(secured.bootstrap_servers, topic_name, produce.varied(500, seed=1))
    assert_becomes_equal(secured, secured, topic_name, f"mirror.{topic_name}")
    engine.wait_until_caught_up(f"mirror.{topic_name}", secured)
    verified = engine.verify("link").stdout
    assert topic_name in verified
    metrics = engine.metrics()
    assert f'topic="mirror.{topic_name}"' in metrics
    shown = [engine.run("link", "describe", "link", "-o", "json"), engine.run("link", "configuration", "list", "link")]
    responses = [engine.links.GetLink(v1.GetLinkRequest(name="link")), engine.mirror(f"mirror.{topic_name}")]
    assert engine.stop() == 0
    state = reading.keys_and_values(secured.bootstrap_servers, engine.state_topic)
    told = "\n".join([*map(str, [*responses, *shown, *state]), verified, metrics, engine.log()])
    assert [secret for secret in ways.secrets() if secret in told] == []


def test_wrong_credentials_of_a_link(
    secured: KafkaCluster, server: TokenServer, start_engine: StartEngine, topic_name: str
) -> None:
    """Refused at create with the field; another mechanism is taken in place."""
    engine = start_engine(secured.bootstrap_servers)
    wrong = Way(SASL, "SASL_PLAINTEXT", None, ways.user("SCRAM-SHA-256", "wrong-one"))
    with pytest.raises(grpc.RpcError) as refused:
        engine.links.CreateLink(v1.CreateLinkRequest(link=wrong.link(secured)), timeout=30)
    assert refused.value.code() is grpc.StatusCode.FAILED_PRECONDITION
    details = refused.value.details() or ""
    assert 'rejected the user "mirror" (SCRAM-SHA-256)' in details
    assert "wrong-one" not in details
    bare = v1.RemoteCluster(bootstrap_servers=["127.0.0.1:1"], security_protocol="SASL_PLAINTEXT")
    with pytest.raises(grpc.RpcError, match="requires credentials; set `sasl`"):
        engine.links.CreateLink(v1.CreateLinkRequest(link=v1.Link(name="l", remote_cluster=bare)), timeout=30)
    good = _way(server, SASL, "SCRAM-SHA-256").link(secured)
    engine.links.CreateLink(v1.CreateLinkRequest(link=good), timeout=30)
    topics.create(secured.bootstrap_servers, topic_name)
    engine.create_mirror("link", topic_name)
    for number, mechanism in enumerate(("PLAIN", "OAUTHBEARER")):
        update = v1.UpdateLinkRequest(link=_way(server, SASL, mechanism).link(secured))
        update.update_mask.paths.append("remote_cluster.sasl")
        response = engine.links.UpdateLink(update, timeout=30)
        assert response.remote_cluster.sasl.mechanism == mechanism
        produce.write(secured.bootstrap_servers, topic_name, produce.varied(100, seed=number))
        assert_becomes_equal(secured, secured, topic_name, f"mirror.{topic_name}")


_AWAY = "http://127.0.0.1:1/token"


@pytest.mark.parametrize(
    ("sasl", "message"),
    [
        (ways.user("PLAIN", "wrong-one"), r'of the local cluster rejected the user "mirror" \(PLAIN\)'),
        (ways.user("SCRAM-SHA-512", "wrong-one"), r'of the local cluster rejected the user "mirror" \(SCRAM-SHA-512\)'),
        (
            "wrong-one",
            r"Cannot get a token for \S+ of the local cluster: the token endpoint \S+ rejected the request \(status 401; ",
        ),
    ],
)
def test_wrong_credentials_of_the_local_cluster(
    secured: KafkaCluster, server: TokenServer, start_engine: StartEngine, sasl: dict[str, Any] | str, message: str
) -> None:
    """The engine ends with one line that says which cluster refused whom."""
    way = Way(SASL, "SASL_PLAINTEXT", None, ways.client(server, sasl) if isinstance(sasl, str) else sasl)
    engine = start_engine(secured.sasl_bootstrap_servers, settings={"local_cluster": way.local()}, wait=False)
    assert engine.wait() == 1
    wait_until(lambda: re.search(message, engine.log()) is not None, "the message")
    assert "wrong-one" not in engine.log()
    assert "Traceback" not in engine.log()


@pytest.mark.nightly
def test_an_engine_waits_for_the_endpoint_of_its_tokens(
    secured: KafkaCluster, server: TokenServer, start_engine: StartEngine
) -> None:
    """As it waits for the local cluster itself."""
    way = _way(server, SASL, "OAUTHBEARER")
    server.stop()
    try:
        settings = {"local_cluster": way.local()}
        engine = start_engine(secured.sasl_bootstrap_servers, settings=settings, wait=False)
        message = r"waiting for the local cluster: Cannot get a token .* is unreachable \(Connection refused"
        wait_until(lambda: re.search(message, engine.log()) is not None, "the engine to wait")
    finally:
        server.start()
    engine.wait_ready()


def test_wrong_tokens_are_named_with_their_side(
    secured: KafkaCluster, server: TokenServer, start_engine: StartEngine
) -> None:
    """A wrong secret, an endpoint that is away, hangs or leads elsewhere, and what is wrong with a token."""
    engine = start_engine(secured.bootstrap_servers)
    refused = r'of the remote cluster rejected the token of the client "mirror" \(OAUTHBEARER\): .*invalid_token'
    missing = r"Cannot get a token for 127\.0\.0\.1:\d+ of the remote cluster: "
    endpoint = missing + r"the token endpoint http://127\.0\.0\.1:\d+/token "

    def good(name: str) -> dict[str, Any]:
        return ways.client(
            server, scope=name
        )  # a definition of its own: an endpoint that failed is left in peace for a while

    elsewhere = ways.client(server, parameters={"audience": "another service"})
    away = ways.client(server, token_endpoint_url=_AWAY)
    who = r"rejected the request \(status 401; invalid_client: Who is it\?\)"
    # What is shown, what the endpoint returns, how long its tokens are good, and what is said.
    cases: dict[str, tuple[dict[str, Any], Any, float, str]] = {
        "wrong secret": (ways.client(server, "wrong-one"), None, 300.0, endpoint + who),
        "wrong audience": (elsewhere, None, 300.0, refused + r".*audience another service, subject mirror, valid for"),
        # Kafka lets half a minute pass, for clocks that differ.
        "expired": (good("expired"), None, -100.0, refused + r".*; the token has .*expired 1\d\d s ago"),
        "redirect": (
            good("redirect"),
            (302, {"Location": "/elsewhere"}, b""),
            300.0,
            endpoint + "returned a redirect",
        ),
        "rubbish": (good("rubbish"), (200, {}, b"<html>"), 300.0, endpoint + "returned no access_token"),
        "no token": (
            good("no token"),
            (200, {}, b'{"access_token": "a b"}'),
            300.0,
            missing + "the received token has an invalid format",
        ),
        "too long": (
            good("too long"),
            (200, {}, b"x" * 300_000),
            300.0,
            endpoint + "sent a response of more than 262,144 bytes",
        ),
        "away": (away, None, 300.0, missing + rf"the token endpoint {_AWAY} is unreachable \(Connection refused"),
    }
    try:
        for name, (sasl, response, lifetime, message) in cases.items():
            server.response, server.lifetime = response, lifetime
            link = Way(SASL, "SASL_PLAINTEXT", None, sasl).link(secured)
            with pytest.raises(grpc.RpcError) as caught:
                engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=30)
            details = caught.value.details() or ""
            assert re.search(message, details), f"{name}: {details}"
            told = b"".join(datum.value for datum in caught.value.trailing_metadata() if isinstance(datum.value, bytes))
            assert b"AUTHENTICATION_ERROR" in told, name
            assert b"link.remote_cluster.sasl" in told, name
    finally:
        server.response, server.lifetime = None, 300.0
    log = engine.log()
    assert [secret for secret in ("wrong-one", *ways.secrets()) if secret in log] == []


@pytest.mark.nightly
def test_a_link_whose_tokens_end(
    secured: KafkaCluster, server: TokenServer, start_engine: StartEngine, topic_name: str
) -> None:
    """While the endpoint is away nothing stops before the token's end; then the link says so, and mends itself."""
    server.lifetime = 6.0
    try:
        engine = start_engine(secured.bootstrap_servers)
        way = _way(server, SASL, "OAUTHBEARER")
        engine.links.CreateLink(v1.CreateLinkRequest(link=way.link(secured)), timeout=30)
        topics.create(secured.bootstrap_servers, topic_name, is_empty=True)  # Seeding could outlast the token.
        engine.create_mirror("link", topic_name)
        server.stop()

        def link() -> v1.Link:
            response: v1.Link = engine.links.GetLink(v1.GetLinkRequest(name="link"), timeout=30)
            return response

        produce.write(secured.bootstrap_servers, topic_name, produce.varied(100))
        assert_becomes_equal(secured, secured, topic_name, f"mirror.{topic_name}")
        wait_until(lambda: link().error == "AUTHENTICATION_ERROR", "the link to tell that there is no token")
        assert link().state == v1.LINK_STATE_UNAVAILABLE
        assert re.search(r"of the remote cluster: the token endpoint \S+ is unreachable", link().error_message)
    finally:
        server.stop()
        server.start()
        server.lifetime = 300.0
    produce.write(secured.bootstrap_servers, topic_name, produce.varied(100, seed=1))
    wait_until(lambda: link().state == v1.LINK_STATE_ACTIVE, "the link to work again")
    assert_becomes_equal(secured, secured, topic_name, f"mirror.{topic_name}")


async def test_a_session_ends_with_its_token_or_not_at_all(secured: KafkaCluster, server: TokenServer) -> None:
    """Where brokers set no end."""
    ends = []
    for mechanism in ("SCRAM-SHA-512", "OAUTHBEARER"):
        sasl = Sasl.model_validate(ways.sasl(server, mechanism))
        security = Security(security_protocol="SASL_PLAINTEXT", sasl=sasl)
        with closing(Cluster(Side.REMOTE, [secured.sasl_bootstrap_servers], security)) as cluster:
            await cluster.metadata([])
            with closing(await cluster.open(secured.nodes[0].node_id)) as connection:
                ends.append(connection._renew_at)
                if connection._renew_at is not None:
                    assert 0 < connection._renew_at - connection.now() < server.lifetime
    assert [end is None for end in ends] == [True, False]
