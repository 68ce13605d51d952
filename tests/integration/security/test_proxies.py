"""Links through a proxy, and the other connections that librdkafka makes through the relay."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.security.connection import RemoteSecurity
from clusterlink_engine.security.librdkafka import librdkafka_settings
from clusterlink_engine.security.proxy import Proxy
from clusterlink_proto import v1
from tests.support import sources, topics, ways
from tests.support.clusters import AgedCluster
from tests.support.engine import EngineProcess
from tests.support.token_server import TokenServer
from tests.support.tunnel_proxy import TunnelProxy

pytestmark = pytest.mark.nightly

_PASSWORD = "of the: proxy"  # noqa: S105 - of this test
# Only the proxy knows these names.
_BROKER, _IDP = "broker.inside.test", "idp.inside.test"
_PORTS = {"OPEN": 1, "LOGIN": 2, "MTLS": 3}
_ISSUED = ways.INTERMEDIATE.issue("broker", "127.0.0.1", _BROKER)


@pytest.fixture(scope="module")
def server() -> Iterator[TokenServer]:
    with ways.token_server(certificate=ways.AUTHORITY.issue("idp", _IDP)) as running:
        yield running


@pytest.fixture(scope="module")
def cluster(server: TokenServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[KafkaCluster]:
    """Provide one cluster as source and destination."""
    pair = (_ISSUED.certificate, _ISSUED.key)
    listeners = {
        "OPEN": Listener("PLAINTEXT", advertised=f"{_BROKER}:1"),
        "LOGIN": Listener("SASL_SSL", *pair, advertised=f"{_BROKER}:2"),
        "MTLS": Listener("SSL", *pair, ways.AUTHORITY.pem, advertised=f"{_BROKER}:3"),
        "DIRECT": Listener("SASL_SSL", *pair),
    }
    with AgedCluster(
        users={ways.USER: ways.PASSWORD},
        listeners=listeners,
        issuer=server.issuer(tmp_path_factory.mktemp("keys")),
        settings={"super.users": "User:ANONYMOUS;User:mirror;User:CN=mirror", "connections.max.reauth.ms": 3000},
        name="proxied",
    ) as running:
        topics.create(running.bootstrap_servers, "orders", partitions=2)
        sources.write_transactions(running.bootstrap_servers, "orders", partitions=2, rounds=12, seed=1)
        yield running


@pytest.fixture
def proxy(cluster: KafkaCluster, server: TokenServer) -> Iterator[TunnelProxy]:
    routes = {(_BROKER, port): cluster.nodes[0].ports[name] for name, port in _PORTS.items()}
    with TunnelProxy({**routes, (_IDP, 443): server.port}, "tunnel", _PASSWORD) as running:
        yield running


def _mirror_and_verify(engine: EngineProcess, cluster: KafkaCluster, link: v1.Link) -> None:
    engine.links.CreateLink(v1.CreateLinkRequest(link=link), timeout=30)
    name = engine.create_mirror(link.name, "orders").name
    engine.wait_until_caught_up(name, cluster)
    engine.run("link", "check", link.name)
    engine.verify(link.name)
    assert engine.verify_by_engine(link.name, name).state == v1.VERIFICATION_STATE_EQUAL


@pytest.mark.parametrize(
    ("scheme", "kind"), [("socks5", "plain"), ("http", "scram"), ("socks5", "oauth"), ("http", "mtls")]
)
def test_everything_goes_through_the_proxy(
    cluster: KafkaCluster, server: TokenServer, proxy: TunnelProxy, log_directory: Path, scheme: str, kind: str
) -> None:
    bearer = ways.client(server, token_endpoint_url=f"https://{_IDP}/token", ca_pem=ways.AUTHORITY.pem)
    way = {
        "plain": ways.Way("OPEN", "PLAINTEXT"),
        "scram": ways.Way("LOGIN", "SASL_SSL", ways.TRUSTED, ways.user("SCRAM-SHA-512")),
        "oauth": ways.Way("LOGIN", "SASL_SSL", ways.TRUSTED, bearer),
        "mtls": ways.Way("MTLS", "SSL", ways.SHOWN),
    }[kind]
    link = v1.Link(name="link", topic_prefix=f"{kind}.", remote_cluster=way.remote(cluster))
    link.remote_cluster.bootstrap_servers[:] = [f"{_BROKER}:{_PORTS[way.listener]}"]
    link.remote_cluster.proxy.CopyFrom(v1.Proxy(url=proxy.url(scheme), username="tunnel", password=_PASSWORD))
    with closing(EngineProcess(cluster.bootstrap_servers, log_directory, log_level="debug")) as engine:
        engine.start()
        _mirror_and_verify(engine, cluster, link)
        assert ((_IDP, 443) in proxy.asked) == (kind == "oauth")
        assert _PASSWORD not in engine.log() + engine.run("link", "describe", "link", "-o", "json").stdout
        if way.sasl is not None:
            with TunnelProxy({}) as other:
                update = ("link", "update", "link", "--proxy", other.url("socks5"), "--proxy-username", "")
                assert "would send it through the proxy" in engine.run(*update, code=1).stderr
                assert not other.asked


@pytest.mark.parametrize("trusted", ["issuer", "broker"])
def test_one_certificate_of_the_chain_is_enough_for_both_clusters(
    cluster: KafkaCluster, log_directory: Path, trusted: str
) -> None:
    pem = ways.INTERMEDIATE.pem if trusted == "issuer" else _ISSUED.certificate.removesuffix(ways.INTERMEDIATE.pem)
    way = ways.Way("DIRECT", "SASL_SSL", {"ca_pem": pem}, ways.user("SCRAM-SHA-256"))
    with closing(EngineProcess(cluster.servers("DIRECT"), log_directory, settings=way.settings())) as engine:
        engine.start()
        link = v1.Link(name="link", topic_prefix=f"{trusted}.", remote_cluster=way.remote(cluster))
        _mirror_and_verify(engine, cluster, link)


@pytest.mark.parametrize("change", [{"sasl.password": "guessed"}, {"security.protocol": "PLAINTEXT"}])
def test_the_relay_serves_no_other_client(proxy: TunnelProxy, change: dict[str, str]) -> None:
    security = RemoteSecurity(proxy=Proxy(url=proxy.url("socks5"), username="tunnel", password=_PASSWORD))
    settings = {**librdkafka_settings([f"{_BROKER}:1"], security), "log_level": 0}
    assert "orders" in AdminClient(settings).list_topics(timeout=30).topics
    with pytest.raises(KafkaException):
        AdminClient({**settings, **change}).list_topics(timeout=2)
