"""Certificates that expire soon are reported everywhere, and are renewed without a restart."""

import re
import socket
import ssl
import time
from contextlib import ExitStack

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit import kafka, ports
from clusterlink_engine.devkit.settings import Listener
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from tests.support import topics
from tests.support.certificates import Authority
from tests.support.clusters import pair
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until
from tests.switchover.gateway import GatewayProcess

pytestmark = pytest.mark.nightly

_HOST = "127.0.0.1"


def _names(text):
    return set(re.findall(r'"CN=([\w-]+)"', str(text)))


def _served(port, authority):
    context = ssl.create_default_context(cadata=authority.pem)
    with socket.create_connection((_HOST, port)) as plain, context.wrap_socket(plain, server_hostname=_HOST) as secured:
        return round((ssl.cert_time_to_seconds(secured.getpeercert()["notAfter"]) - time.time()) / 86400)


def test_all_certificates_are_reported_until_they_are_renewed(tmp_path, log_directory):
    old, new, ca = Authority("old-ca", days=10), Authority("new-ca"), tmp_path / "ca.pem"
    ca.write_text(old.pem)

    def write(name, authority, days):
        issued = authority.issue(name, _HOST, days=days)
        (tmp_path / f"{name}.crt").write_text(issued.certificate)
        (tmp_path / f"{name}.key").write_text(issued.key)
        return {"certificate_file": f"{tmp_path}/{name}.crt", "key_file": f"{tmp_path}/{name}.key"}

    def link(cas, days):
        issued = new.issue("link", days=days)
        tls = v1.Tls(ca_pem=cas, certificate_pem=issued.certificate, key_pem=issued.key)
        there = v1.RemoteCluster(bootstrap_servers=[remote.servers("TLS")], security_protocol="SSL", tls=tls)
        return v1.Link(name="shop", remote_cluster=there, mode=v1.LINK_MODE_BIDIRECTIONAL)

    def warned():
        found = engine.status().problems
        return {problem.kind: _names(problem.reason) for problem in found if problem.code == "CERTIFICATE_EXPIRES"}

    def checked():
        return _names([row.detail for row in engine.links.CheckLink(v1.CheckLinkRequest(name="shop")).checks])

    def deliver(producer):
        errors = []
        producer.produce("orders", b"value", on_delivery=lambda error, _: errors.append(error))
        producer.flush(30)
        assert errors == [None]

    broker, admin = old.issue("broker", _HOST, days=5), new.issue("admin")
    remote, local = pair(
        name="expiry", listeners={"TLS": Listener("SSL", broker.certificate, broker.key)}, log_directory=log_directory
    )
    (callers := tmp_path / "callers.pem").write_text(new.pem)
    settings = {
        "local_cluster": {"security_protocol": "SSL", "tls": {"ca_file": str(ca)}},
        "replication": {"session_ms": 30_000},
        "api": {
            "tls": {**write("api", new, 3), "client_ca_file": str(callers)},
        },
    }
    with kafka.running(remote, local), ExitStack() as stack:
        engine = EngineProcess(
            local.servers("TLS"), tmp_path, settings=settings, tls=Tls(new.pem, admin.certificate, admin.key), workers=2
        )
        stack.callback(engine.close)
        engine.start()
        engine.links.CreateLink(v1.CreateLinkRequest(link=link(old.pem + new.pem, 1)))
        topics.create(remote.bootstrap_servers, "orders")
        engine.create_mirror("shop", "orders")
        port = ports.free_ports(8).start
        own, listener = write("gateway", new, 2), write("listener", new, 4)
        login = [f"--ca-file={callers}", *(f"--{name.replace('_', '-')}={path}" for name, path in own.items())]
        engine.run("route", "create", "apps", "--link", "shop", "--advertise", f"{_HOST}:{port}", *login)
        gateway = GatewayProcess("apps", "g", f"{_HOST}:{port}", engine, tmp_path, *login)
        lines = [f'tls.{name} = "{path}"' for name, path in listener.items()]
        lines += [f'{side}_cluster.tls.ca_file = "{ca}"' for side in ("remote", "local")]
        (tmp_path / "g.toml").write_text("\n".join(lines))
        stack.callback(gateway.kill)
        gateway.start()
        client = {"bootstrap.servers": f"{_HOST}:{port}", "security.protocol": "SSL", "ssl.ca.pem": new.pem}
        deliver(running := Producer(client))

        expected = {"engine": {"api", "gateway"}, "link": {"link"}, "route": {"gateway", "listener"}}
        expected = {kind: names | {"broker", "old-ca"} for kind, names in expected.items()}
        wait_until(lambda: warned() == expected, "the warnings")
        findings = engine.links.GetLinkReadiness(v1.GetLinkReadinessRequest(link="shop")).findings
        assert checked() == _names([finding.text for finding in findings]) == set().union(*expected.values())
        assert _names(engine.metrics()) >= expected["engine"] | expected["link"]
        for name, days in (("gateway", 2), ("listener", 4), ("broker", 5), ("old-ca", 10)):
            ends = gateway.metric("certificate_expiry_timestamp_seconds", subject=f"CN={name}")
            assert {round((end - time.time()) / 86400) for end in ends} == {days}

        # Half of a renewal changes nothing.
        (tmp_path / "listener.key").write_text(admin.key)
        (tmp_path / "gateway.crt").write_text(admin.certificate[:200])
        ca.write_text(new.pem + old.pem[:200])
        wait_until(
            lambda: all(f"for {use}, so" in gateway.log() for use in ("listener", "engine", "remote_cluster")),
            "the refusals",
        )
        deliver(Producer(client))
        assert (_served(port, new), warned()) == (4, expected)

        ca.write_text(new.pem + old.pem)
        for name in ("api", "gateway", "listener"):
            write(name, new, 90)
        broker = new.issue("broker", _HOST)
        change = {"type": "PEM", "key": broker.key, "certificate.chain": broker.certificate}
        change = {f"listener.name.tls.ssl.keystore.{name}": value for name, value in change.items()}
        for cluster in (remote, local):
            topics.alter_broker(cluster.bootstrap_servers, cluster.nodes[0].node_id, change)
        update = v1.UpdateLinkRequest(link=link(new.pem, 90), update_mask={"paths": ["remote_cluster.tls"]})
        ca.write_text(new.pem)
        wait_until(lambda: "broker" not in checked(), "the brokers to present their new certificate")
        engine.links.UpdateLink(update)
        wait_until(lambda: not checked() and not warned(), "the warnings to end")
        assert _served(port, new) == 90
        deliver(running)
        deliver(Producer(client))
        assert gateway.metric("engine_up") == [1]
        gateway.stop()
