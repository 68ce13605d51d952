"""A source behind a firewall: `ssh -R` from its side makes a source-initiated link."""

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from clusterlink_engine.devkit import kafka, prepared
from tests.support import aging, groups, produce, sites, topics
from tests.support.clusters import DESTINATION, AgedCluster
from tests.support.engine import EngineProcess
from tests.support.networks import needs_networks
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.kafka, needs_networks, sites.needs_ssh]


def test_a_link_survives_a_cut_tunnel_and_fails_over_without_the_site(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, log_directory: Path
) -> None:
    prepared.prepare(kafka.DEFAULT_VERSION)  # The sites cannot download anything.
    with ExitStack() as stack:
        inside, cloud = stack.enter_context(sites.firewalled())
        with inside.entered():
            source = stack.enter_context(AgedCluster(name="inside", log_directory=log_directory))
            stack.enter_context(socket.create_server((inside.address, 9092)))
            topics.create(source.bootstrap_servers, "orders")
        with cloud.entered():
            local = stack.enter_context(AgedCluster(past=DESTINATION, name="cloud", log_directory=log_directory))
            # The threads of gRPC are outside the cloud, so they reach the engine by a file.
            endpoint = f"unix://{tmp_path_factory.mktemp('api')}/socket"
            engine = EngineProcess(local.bootstrap_servers, log_directory, settings={"api": {"listen": endpoint}})
            stack.callback(engine.close)
            engine.endpoint = endpoint
            engine.start()
        assert inside.reaches(inside.address, 9092)
        assert not cloud.reaches(inside.address, 9092)
        stack.enter_context(sites.ssh_server(cloud, tmp_path))

        def write(count: int) -> None:
            with inside.entered():
                produce.write(source.bootstrap_servers, "orders", produce.random_bytes(count))

        def mirrored() -> int:
            with cloud.entered():
                return topics.log_ends(local.bootstrap_servers, "orders")[0]

        def committed() -> dict[int, int]:
            with cloud.entered():
                return groups.committed(local.bootstrap_servers, "shop", "orders", 1)

        write(1000 - aging.LOG_END)
        create = ("link", "create", "inside", "--remote-bootstrap-server", source.bootstrap_servers)
        with sites.tunnel(inside, cloud, tmp_path, source.bootstrap_servers):
            assert "cannot be reached" in engine.run(*create, code=1).stderr
            proxy = ("--proxy", f"socks5://127.0.0.1:{sites.PROXY_PORT}")
            engine.run(*create, *proxy, "--include-groups", "shop", "--config", "consumer.offset.sync.ms=1000")
            engine.run("mirror", "create", "orders", "--link", "inside")
            engine.run("link", "check", "inside")
            wait_until(lambda: mirrored() == 1000, "the first records")

        write(500)
        wait_until(lambda: "refuses connections" in engine.run("link", "describe", "inside").stdout, "the cause")
        assert mirrored() == 1000

        with sites.tunnel(inside, cloud, tmp_path, source.bootstrap_servers):
            wait_until(lambda: mirrored() == 1500, "the records of the outage")
            with inside.entered():
                groups.commit(source.bootstrap_servers, "shop", "orders", {0: 1200})
            wait_until(lambda: committed() == {0: 1200}, "the offset of the group")
            with cloud.entered():
                engine.verify("inside")
            inside.ip("link set wan down")  # The site is lost without closing a connection.
            source.nodes[0].kill()
            engine.run("mirror", "failover", "orders", "--link", "inside", "--yes")
            wait_until(lambda: "STOPPED" in engine.run("mirror", "list").stdout, "the failover")

        end = mirrored()
        assert end >= 1500
        assert committed() == {0: 1200}
        with cloud.entered():
            produce.write(local.bootstrap_servers, "orders", produce.random_bytes(10))
        assert mirrored() == end + 10
