"""What an operator does around a switchover: the runbook, a gateway's token, and a gateway with TLS and logins."""

from functools import partial

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit import kafka, ports
from clusterlink_engine.devkit.settings import Listener
from tests.support.certificates import Authority
from tests.support.clusters import pair
from tests.support.runbooks import Runbook
from tests.support.waiting import wait_until
from tests.switchover import roles
from tests.switchover.applications import Librdkafka
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.gateway import GatewayProcess

pytestmark = pytest.mark.nightly


def test_a_dead_gateway_is_removed_as_the_runbook_says(new_drill, source_cluster, destination_cluster, tmp_path):
    drill = new_drill(source_cluster, destination_cluster)
    drill.link()
    drill.serve(gateways=2)
    drill.gateways[0].kill()
    book = Runbook("route-needs-attention", drill.engine, tmp_path, {})
    book.follow("What you see")
    assert "GATEWAY_SILENT" in drill.command("local", code=1).stdout
    book.follow("A gateway is silent")
    assert not book.steps
    assert drill.route()["active"] == "LOCAL"


def test_a_gateway_with_a_wrong_address_is_found_as_the_runbook_says(
    new_drill, source_cluster, destination_cluster, tmp_path
):
    drill = new_drill(source_cluster, destination_cluster)
    drill.link()
    unused = ports.free_ports(1).start
    (drill.directory / "gateway-0.toml").write_text(f'remote_cluster.bootstrap_servers = "127.0.0.1:{unused}"')
    drill.serve()
    book = Runbook("gateway-turns-clients-away", drill.engine, tmp_path, {})
    book.follow("It cannot connect to the active cluster")
    assert not book.steps
    assert f"127.0.0.1:{unused}" in drill.gateways[0].log()


def test_a_gateway_has_a_role_of_its_own_and_serves_without_the_engine(
    new_drill, source_cluster, destination_cluster, monkeypatch
):
    secrets = {role: f"token-of-the-role-{role}" for role in ("admin", "gateway")}
    tokens = [{"name": role, "role": role, "sha256": hash_of(token)} for role, token in secrets.items()]
    drill = new_drill(source_cluster, destination_cluster, token=secrets["admin"], settings={"api": {"tokens": tokens}})
    drill.link()
    monkeypatch.setenv("CLUSTERLINK_TOKEN", secrets["admin"])
    drill.engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", drill.bootstrap)
    with monkeypatch.context() as of_gateway:
        of_gateway.setenv("CLUSTERLINK_TOKEN", secrets["gateway"])
        drill.gateways.append(GatewayProcess(ROUTE, "gateway", drill.bootstrap, drill.engine, drill.directory))
        drill.gateways[0].start()
        for command in (("link", "list"), ("route", "describe", ROUTE), ("switchover", ROUTE, "--to", "local")):
            assert "role" in drill.engine.run(*command, code=1).stderr

    drill.engine.kill()
    wait_until(lambda: "clients keep working" in drill.gateways[0].log(), "the gateway to miss the engine")
    drill.start(Librdkafka((roles.IDEMPOTENT, roles.COPY, roles.KIP_848), drill.directory))
    drill.engine.start()
    wait_until(lambda: drill.command("local", "--dry-run"), "the gateway to report again", pause=0.5)
    drill.switch("local")
    drill.finish("local")
    assert secrets["gateway"] not in drill.gateways[0].log()


def _was_refused(client, errors):
    client.poll(0)
    return KafkaError._AUTHENTICATION in [error.code() for error in errors]


def test_a_client_logs_in_at_both_clusters_through_a_gateway_with_tls(new_drill, log_directory):
    authority, password = Authority("test"), "password-of-app"
    issued = authority.issue("server", "127.0.0.1")
    remote, local = pair(
        name="tls",
        users={"app": password},
        listeners={"CLIENTS": Listener("SASL_SSL", issued.certificate, issued.key)},
        settings={"super.users": "User:ANONYMOUS;User:app"},
        log_directory=log_directory,
    )
    with kafka.running(remote, local):
        drill = new_drill(remote, local)
        drill.link()
        address = drill.bootstrap
        drill.engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", address)
        gateway = GatewayProcess(ROUTE, "secured", address, drill.engine, drill.directory)
        drill.gateways.append(gateway)
        files = {name: drill.directory / f"{name}.pem" for name in ("ca", "certificate", "key")}
        for name, text in {"ca": authority.pem, "certificate": issued.certificate, "key": issued.key}.items():
            files[name].write_text(text)
        lines = [f'tls = {{ certificate_file = "{files["certificate"]}", key_file = "{files["key"]}" }}']
        for side, cluster in drill.clusters.items():
            lines.append(f'{side}_cluster.bootstrap_servers = "{cluster.servers("CLIENTS")}"')
            lines.append(f'{side}_cluster.tls.ca_file = "{files["ca"]}"')
        (drill.directory / "secured.toml").write_text("\n".join(lines))
        gateway.start()

        login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "app"}
        settings = {"bootstrap.servers": address, "ssl.ca.pem": authority.pem, "log_level": 0, **login}
        errors = []
        with pytest.raises(KafkaException):
            (stranger := Producer({**settings, "sasl.password": "wrong", "error_cb": errors.append})).list_topics(
                timeout=2
            )
        wait_until(partial(_was_refused, stranger, errors), "the login to be refused")
        del stranger

        producer = Producer({**settings, "sasl.password": password, "enable.idempotence": True})
        for side in ("local", "remote", None):
            producer.produce(drill.inputs[0], f"before {side}", partition=0)
            assert producer.flush(30) == 0
            if side:
                drill.command(side)
        values = [record.value for record in drill.log("remote", drill.inputs[0])]
        assert values == ["before local", "before remote", "before None"]
        assert password not in gateway.log()
        drill.kill()
        drill.engine.close()
        drill._stack.pop_all()  # The topics end with their clusters.
