"""Links whose connections the source opens, with `clusterlink connect`."""

import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from clusterlink_engine.devkit import kafka, prepared
from clusterlink_proto import v1
from clusterlink_proto.channel import Tls
from tests.support import aging, groups, produce, sites, topics, ways
from tests.support.clusters import DESTINATION, AgedCluster
from tests.support.connectors import Inbound
from tests.support.engine import EngineProcess
from tests.support.equality import assert_becomes_equal
from tests.support.networks import needs_networks
from tests.support.waiting import wait_until

_TLS = Tls(ways.AUTHORITY.pem)


@pytest.fixture
def inbound(tmp_path, monkeypatch):
    made = Inbound(tmp_path)
    monkeypatch.setenv("CLUSTERLINK_CA_FILE", str(tmp_path / "ca.pem"))
    return made


def _create(engine, inbound, servers, *more, name="link", code=0):
    mode = ("--config", "connection.mode=INBOUND", "--config", f"connector.token.sha256={inbound.sha256}")
    return engine.run("link", "create", name, "--remote-bootstrap-server", servers, *mode, *more, code=code)


def _wait_for_text(engine, text):
    wait_until(lambda: text in " ".join(engine.run("link", "describe", "link").stdout.split()), text)


def _wait_for_contact(engine):
    wait_until(
        lambda: '"cluster_id": ""' not in engine.run("link", "describe", "link", "-o", "json").stdout, "a contact"
    )


@pytest.mark.change
def test_a_link_copies_and_fails_back_while_its_connectors_die(
    inbound, start_engine, source_cluster, destination_cluster, topic_name
):
    source = source_cluster.bootstrap_servers
    topics.create(source, topic_name, partitions=4)
    engine = start_engine(settings={"api": inbound.api}, tls=_TLS, workers=2)
    _create(engine, inbound, source, "--mode", "BIDIRECTIONAL")
    _wait_for_text(engine, "`clusterlink connect` is not connected")
    with ExitStack() as stack:
        first, second = (stack.enter_context(inbound.connector(source)) for _ in range(2))
        _wait_for_contact(engine)
        engine.run("mirror", "create", topic_name, "--link", "link")
        writer = produce.Writer(source, topic_name, 4, b"%d")
        stack.callback(writer.stop)
        for connector in (first, second):
            before = topics.log_ends(source, topic_name)
            wait_until(
                lambda ends=before: all(
                    end > ends[index]
                    for index, end in topics.log_ends(destination_cluster.bootstrap_servers, topic_name).items()
                ),
                "new records",
            )
            connector.kill()
        _wait_for_text(engine, "`clusterlink connect` is not connected")
        writer.stop()
        stack.enter_context(inbound.connector(source))
        assert_becomes_equal(source_cluster, destination_cluster, topic_name, raw=False)
        assert engine.verify_by_engine("link", topic_name).state == v1.VERIFICATION_STATE_EQUAL
        engine.run("failover", "link", "--yes")
        produce.write(destination_cluster.bootstrap_servers, topic_name, produce.varied(40, 4))
        engine.run("failback", "link", "--yes")
        assert_becomes_equal(source_cluster, destination_cluster, topic_name, raw=False)


def _passed_over(engine):
    return " ".join(problem.reason for problem in engine.status().problems if problem.code == "CONNECTOR_FAILING")


@pytest.mark.nightly
@pytest.mark.parametrize("fault", ["hangs", "may not connect", "reaches another cluster"])
def test_a_failing_connector_is_passed_over_and_named(
    inbound, start_engine, source_cluster, destination_cluster, topic_name, fault
):
    source = source_cluster.bootstrap_servers
    topics.create(source, topic_name, partitions=4)
    engine = start_engine(settings={"api": inbound.api}, tls=_TLS)
    _create(engine, inbound, source)
    with ExitStack() as stack:
        first = stack.enter_context(inbound.connector(source))
        _wait_for_contact(engine)
        engine.run("mirror", "create", topic_name, "--link", "link")
        if fault == "hangs":
            first.send_signal(signal.SIGSTOP)
        else:
            first.kill()
        if fault == "may not connect":
            stack.enter_context(inbound.connector("broker-*.internal:9092"))
            _wait_for_text(engine, "does not allow this address")
        if fault == "reaches another cluster":
            stack.enter_context(inbound.connector(source, instead=destination_cluster.bootstrap_servers))
            _wait_for_text(engine, destination_cluster.cluster_id)
        stack.enter_context(inbound.connector(source))
        produce.write(source, topic_name, produce.varied(400, 4))
        assert_becomes_equal(source_cluster, destination_cluster, topic_name, raw=False)
        wait_until(lambda: f"@{socket.gethostname()}" in _passed_over(engine), "the status to name the connector")
        for _ in range(5):  # Each one opens new connections.
            assert engine.verify_by_engine("link", topic_name).state == v1.VERIFICATION_STATE_EQUAL


@pytest.mark.nightly
def test_a_connector_that_reaches_the_local_cluster_does_not_prevent_the_first_contact(
    inbound, start_engine, source_cluster, destination_cluster
):
    source = source_cluster.bootstrap_servers
    engine = start_engine(settings={"api": inbound.api}, tls=_TLS)
    _create(engine, inbound, source)
    with inbound.connector(source, instead=destination_cluster.bootstrap_servers):
        _wait_for_text(engine, "The remote cluster is the local cluster")
        with inbound.connector(source):
            _wait_for_text(engine, source_cluster.cluster_id)
            wait_until(lambda: "reaches another cluster" in _passed_over(engine), "the status to name the connector")


@pytest.mark.nightly
def test_an_idle_connector_opens_no_connections(inbound, start_engine, source_cluster):
    source = source_cluster.bootstrap_servers
    engine = start_engine(settings={"api": inbound.api}, tls=_TLS)
    _create(engine, inbound, source)
    with inbound.connector(source) as connector:
        _wait_for_contact(engine)
        engine.run("link", "pause", "link")

        def sockets():
            return {each.readlink() for each in Path(f"/proc/{connector.pid}/fd").iterdir()}

        time.sleep(5)  # Let the pause take effect. The test then watches that no socket is opened.
        before = sockets()
        for _ in range(200):
            time.sleep(0.1)
            assert sockets() <= before


@pytest.mark.nightly
def test_a_wrong_token_or_address_is_explained(inbound, start_engine, source_cluster, tmp_path_factory):
    source = source_cluster.bootstrap_servers
    with closing(start_engine()) as plain, pytest.MonkeyPatch.context() as patch:
        patch.delenv("CLUSTERLINK_CA_FILE")
        assert "set api.connector_listen" in _create(plain, inbound, source, code=1).stderr
    engine = start_engine(settings={"api": inbound.api}, tls=_TLS)
    _create(engine, inbound, source)
    assert "has this token already" in _create(engine, inbound, source, name="second", code=1).stderr
    other = Inbound(tmp_path_factory.mktemp("other"))
    _create(engine, other, source, name="other")
    with inbound.connector(source, files=other.directory) as stranger:
        wait_until(lambda: "refuses the token" in stranger.log(), "the refusal")
    with inbound.connector("broker-*.internal:9092") as narrow:
        _wait_for_text(engine, "does not allow this address; add it with --allow")
        assert f"asked for {source}, which no --allow matches" in narrow.log()
    token = (inbound.directory / "token").read_text().strip()
    assert token not in engine.log() + narrow.log()
    assert engine.run("link", "describe", "link", "-o", "json").stdout.count(token) == 0


@pytest.mark.nightly
@needs_networks
@pytest.mark.needs("ip")
def test_a_link_crosses_a_firewall_and_fails_over_without_the_site(inbound, log_directory):
    prepared.prepare(kafka.DEFAULT_VERSION)  # The sites cannot download anything.
    with ExitStack() as stack:
        inside, cloud = stack.enter_context(sites.firewalled(inbound.port))
        with inside.entered():
            source = stack.enter_context(AgedCluster(name="inside", log_directory=log_directory))
            stack.enter_context(socket.create_server((inside.address, 9092)))
            topics.create(servers := source.bootstrap_servers, "orders")
        with cloud.entered():
            local = stack.enter_context(AgedCluster(past=DESTINATION, name="cloud", log_directory=log_directory))
            listen = f"{cloud.address}:{inbound.port}"
            api = inbound.api | {"connector_listen": listen}
            engine = EngineProcess(local.bootstrap_servers, log_directory, settings={"api": api}, tls=_TLS)
            stack.callback(engine.close)
            engine.launch()

        def run(*arguments, code=0):
            """Run a command in a process, because the threads of gRPC are outside the cloud."""
            command = [sys.executable, "-P", "-m", "clusterlink_engine", *arguments, "--engine", engine.endpoint]
            with cloud.entered():
                done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
            assert code in (done.returncode, None), done
            return done

        engine.run = run
        wait_until(lambda: run("status", code=None).returncode == 0, "the engine")
        assert inside.reaches(inside.address, 9092)
        assert not cloud.reaches(inside.address, 9092)

        def connect():
            with inside.entered():
                return stack.enter_context(inbound.connector(servers, engine=listen))

        def write(count):
            with inside.entered():
                produce.write(servers, "orders", produce.random_bytes(count))

        def mirrored():
            with cloud.entered():
                return topics.log_ends(local.bootstrap_servers, "orders")[0]

        def committed():
            with cloud.entered():
                return groups.committed(local.bootstrap_servers, "shop", "orders", 1)

        write(100_000 - aging.LOG_END)
        _create(engine, inbound, servers, "--include-groups", "shop", "--config", "consumer.offset.sync.ms=1000")
        connector = connect()
        _wait_for_contact(engine)
        engine.run("link", "check", "link")
        engine.run("mirror", "create", "orders", "--link", "link")
        wait_until(lambda: mirrored() > 1000, "the first records")
        connector.kill()
        write(500)
        _wait_for_text(engine, "`clusterlink connect` is not connected")
        assert mirrored() < 100_500

        connect()
        wait_until(lambda: mirrored() == 100_500, "the records of the outage")
        with inside.entered():
            groups.commit(servers, "shop", "orders", {0: 1200})
        wait_until(lambda: committed() == {0: 1200}, "the offset of the group")
        engine.run("verify", "link")
        inside.ip("link set wan down")  # The site is lost without closing a connection.
        source.nodes[0].kill()
        engine.run("failover", "link", "--yes")
        end = mirrored()
        assert (end >= 100_500, committed()) == (True, {0: 1200})
        with cloud.entered():
            produce.write(local.bootstrap_servers, "orders", produce.random_bytes(10))
        assert mirrored() == end + 10
