"""Kerberos for both clusters, with a real KDC and tickets that expire."""

import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import grpc
import pytest

from clusterlink_engine.devkit.kafka import SMALL, KafkaCluster
from clusterlink_engine.devkit.settings import Listener
from clusterlink_proto import v1
from tests.support import produce, topics, ways
from tests.support.clusters import AgedCluster
from tests.support.engine import EngineProcess
from tests.support.kdc import REALM, Kdc, needs_kerberos
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.nightly, needs_kerberos]

_TICKET_SECONDS = 10


@pytest.fixture(scope="module")
def kdc(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kdc]:
    with Kdc(tmp_path_factory.mktemp("kdc")).running() as running:
        yield running


@pytest.fixture(scope="module")
def cluster(kdc: Kdc, log_directory: Path) -> Iterator[KafkaCluster]:
    """Provide one cluster as source and destination, whose sessions are shorter than a ticket."""
    login = (
        "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true isInitiator=false "
        f'keyTab="{kdc.keytab("kafka/127.0.0.1")}" principal="kafka/127.0.0.1@{REALM}";'
    )
    issued = ways.AUTHORITY.issue("broker", "127.0.0.1")
    listeners = {"OPEN": Listener("SASL_PLAINTEXT"), "TLS": Listener("SASL_SSL", issued.certificate, issued.key)}
    settings = {
        "sasl.kerberos.service.name": "kafka",
        "connections.max.reauth.ms": 4000,
        **{f"listener.name.{name.lower()}.gssapi.sasl.jaas.config": login for name in listeners},
    }
    options = (*SMALL, f"-Djava.security.krb5.conf={kdc.config}")
    with AgedCluster(
        settings=settings, listeners=listeners, java_options=options, name="kerberos", log_directory=log_directory
    ) as running:
        yield running


def test_both_clusters_are_used_beyond_the_end_of_a_ticket(
    kdc: Kdc, cluster: KafkaCluster, log_directory: Path
) -> None:
    own, remote = kdc.keytab("engine", _TICKET_SECONDS), kdc.keytab("mirror", _TICKET_SECONDS)
    way = ways.Way("TLS", "SASL_SSL", ways.TRUSTED, {"mechanism": "GSSAPI", "username": "engine", "keytab_file": own})
    topics.create(cluster.bootstrap_servers, "orders")
    with closing(EngineProcess(cluster.servers("TLS"), log_directory, settings=way.settings())) as engine:
        engine.start()
        engine.run(
            *("link", "create", "link", "--remote-bootstrap-server", cluster.servers("OPEN")),
            *("--username", f"mirror@{REALM}", "--keytab-file", str(remote)),
            *("--config", "security.protocol=SASL_PLAINTEXT,sasl.mechanism=GSSAPI,cluster.link.prefix=mirror."),
        )
        engine.create_mirror("link", "orders")
        until = time.monotonic() + 2.5 * _TICKET_SECONDS
        while time.monotonic() < until:
            produce.write(cluster.bootstrap_servers, "orders", produce.random_bytes(100))
            engine.wait_until_caught_up("mirror.orders", cluster)
            time.sleep(0.5)
        assert min(kdc.logins("engine"), kdc.logins("mirror")) >= 3
        assert "ticket" not in engine.log().lower()
        engine.run("link", "check", "link")
        engine.verify("link")
        assert engine.verify_by_engine("link", "mirror.orders").state == v1.VERIFICATION_STATE_EQUAL

        engine.stop()  # The next start reads the link and its keytab from the state topic.
        engine.start()
        produce.write(cluster.bootstrap_servers, "orders", produce.random_bytes(100))
        engine.wait_until_caught_up("mirror.orders", cluster)

        kdc.stop()
        time.sleep(_TICKET_SECONDS + 5)
        kdc.start()
        produce.write(cluster.bootstrap_servers, "orders", produce.random_bytes(100))

        def has_recovered() -> bool:
            return engine.is_caught_up("mirror.orders", cluster)

        wait_until(has_recovered, "mirroring to continue")
        shown = engine.run("link", "describe", "link", "-o", "json").stdout
        assert b64encode(remote.read_bytes()).decode()[:60] not in shown + engine.log()


def test_a_link_gets_nothing_of_the_machine_or_of_other_links(
    kdc: Kdc, cluster: KafkaCluster, log_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    outdated = kdc.keytab("alice").read_bytes()
    right = kdc.keytab("alice")
    monkeypatch.setenv("KRB5_CLIENT_KTNAME", str(right))
    with closing(EngineProcess(cluster.bootstrap_servers, log_directory)) as engine:
        engine.start()

        def attempt(keytab: bytes, **more: str) -> None:
            sasl = {"mechanism": "GSSAPI", "username": "alice", "keytab": b64encode(keytab).decode(), **more}
            link = ways.Way("OPEN", "SASL_PLAINTEXT", None, sasl).link(cluster)
            request = v1.CreateLinkRequest(link=link, validate_only=True, contact_remote_cluster=True)
            engine.links.CreateLink(request, timeout=30)

        attempt(right.read_bytes())
        for wrong in (outdated, kdc.keytab("bob").read_bytes(), b"\x05\x02"):
            with pytest.raises(grpc.RpcError, match=r"Cannot get a ticket.*alice"):
                attempt(wrong)
        with pytest.raises(grpc.RpcError, match=r"no ticket for other/127\.0\.0\.1"):
            attempt(right.read_bytes(), kerberos_service_name="other")
