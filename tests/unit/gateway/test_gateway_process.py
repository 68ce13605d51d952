"""Real processes of `clusterlink gateway serve` with a scripted engine: health checks, metrics, workers and their end."""

import os
import signal
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import grpc
import pytest

from clusterlink_engine.devkit import ports
from clusterlink_engine.gateway import supervisor
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.supervisor.process_identity import identity
from clusterlink_proto import rpc, v1
from tests.support.fake_engine import _abort
from tests.support.fake_links import RefusedError
from tests.support.gateway import orders
from tests.support.waiting import wait_until
from tests.switchover.gateway import GatewayProcess

_on_linux = pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")
_with_workers = pytest.mark.parametrize("workers", [1, pytest.param(2, marks=_on_linux)])

_DOWN = RefusedError(grpc.StatusCode.UNAVAILABLE, "NO_LEADER", "There is no leader.")


class _Scene:
    """An engine whose route leads to no cluster, and gateways.

    Attributes:
        port: Bootstrap port. The next one belongs to a broker, and the two after it are free.
        refusal: Response to all reports, if it is set.
        enrolled: Incarnations of the processes that have reported and have not left, by name.
    """

    def __init__(self, stack, directory):
        self.port = ports.free_ports(4).start
        self.desired = orders(bootstrap_servers=[f"127.0.0.1:{ports.free_port()}"])
        self.refusal, self.enrolled = None, {}
        self._left, self._ended = set(), threading.Event()
        self._stack, self._directory = stack, directory
        handlers = rpc.handlers(v1.DESCRIPTOR.services_by_name["RouteService"], {"SyncGateway": self._sync})
        server = grpc.server(stack.enter_context(ThreadPoolExecutor(8)), [handlers])
        self.endpoint = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        stack.callback(lambda: server.stop(0).wait())
        stack.callback(self._ended.set)

    def gateway(self, workers, *options, name="g", offset=0):
        listen = f"127.0.0.1:{self.port + offset}"
        gateway = GatewayProcess("apps", name, listen, self, self._directory, f"--workers={workers}", *options)
        self._stack.callback(gateway.kill)
        return gateway

    def accepts(self):
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) == 0

    def _sync(self, report, context):
        if self.refusal:
            _abort(context, self.refusal)
        if report.is_leaving:
            self._left.add(report.incarnation)
            self.enrolled.pop(report.name, None)
        elif report.incarnation not in self._left:
            self.enrolled[report.name] = report.incarnation
        if report.known_revision == self.desired.revision:
            self._ended.wait(0.1)
        return self.desired


@pytest.fixture
def scene(tmp_path):
    with ExitStack() as stack:
        yield _Scene(stack, tmp_path)


@_with_workers
def test_a_gateway_is_ready_from_its_first_desired_state_on(scene, workers):
    scene.refusal = _DOWN
    gateway = scene.gateway(workers)
    gateway.launch()
    wait_until(lambda: gateway.metric("engine_up") == [0] * workers, "the metrics")
    assert [gateway.status(path) for path in ("/healthz", "/readyz", "/")] == [200, 503, 404]
    assert not scene.accepts()

    scene.refusal, scene.desired.phase = None, v1.ROUTE_PHASE_REVERSING
    wait_until(lambda: "Serving the route" in gateway.log(), "the gateway to serve")
    assert gateway.metric("engine_up", route="apps") == [1] * workers
    assert sorted(scene.enrolled) == (["g"] if workers == 1 else ["g/1", "g/2"])

    scene.refusal = _DOWN
    wait_until(lambda: gateway.metric("engine_up") == [0] * workers, "the gateway to miss the engine")
    wait_until(lambda: gateway.metric("cluster_up", cluster="active") == [0] * workers, "the cluster's state")
    assert gateway.status("/readyz") == 200

    scene.refusal = None
    gateway.stop()
    assert not scene.enrolled
    assert gateway.log().count("Serving the route") == 1
    assert "Traceback" not in gateway.log()


@pytest.mark.nightly
@_with_workers
def test_a_second_start_fails_before_it_reports(scene, workers):
    first = scene.gateway(workers)
    first.start()
    before = dict(scene.enrolled)
    for second, said in (
        (scene.gateway(workers, name="same-port"), f"Cannot listen on 127.0.0.1:{scene.port}"),
        (scene.gateway(workers, f"--http-listen={first.http_address}", name="same-http", offset=2), "http.listen: "),
    ):
        second.launch()
        assert (second.exit_code(), said in second.log()) == (1, True), second.log()
    assert scene.enrolled == before


@pytest.mark.nightly
@_with_workers
def test_a_gateway_says_if_its_own_http_server_has_the_port_of_a_broker(scene, workers):
    gateway = scene.gateway(workers, f"--http-listen=127.0.0.1:{scene.port + 1}")
    gateway.launch()
    assert gateway.exit_code() == 1
    assert f"http.listen has this port; give it one below {scene.port}" in gateway.log()
    assert not scene.enrolled


@pytest.mark.nightly
def test_a_mistyped_flag_leads_to_workers(scene):
    gateway = scene.gateway(1, "--worker", "2")
    gateway.launch()
    assert (gateway.exit_code(), "did you mean --workers?" in gateway.log()) == (2, True), gateway.log()


@pytest.mark.nightly
def test_gateways_on_one_host_need_no_setting_for_http(scene):
    gateways = [scene.gateway(1), scene.gateway(1, name="other", offset=2)]
    for gateway in gateways:
        gateway.start()
    assert [gateway.metric("info", name=gateway.name) for gateway in gateways] == [[1], [1]]


@_on_linux
def test_workers_share_the_clients_are_replaced_and_end_with_their_supervisor(scene):
    gateway = scene.gateway(2)
    gateway.start()

    def both_accept():
        return scene.accepts() and [*map(bool, gateway.metric("accepted_connections_total"))] == [True, True]

    wait_until(both_accept, "both workers to get clients")
    before = dict(scene.enrolled)
    os.kill(gateway.workers()[0], signal.SIGKILL)
    wait_until(lambda: "restarting it" in gateway.log(), "the supervisor to notice")
    assert (scene.accepts(), gateway.status("/readyz")) == (True, 200)
    wait_until(lambda: scene.enrolled != before, "the successor to report")
    wait_until(both_accept, "the successor to get clients")
    assert sorted(scene.enrolled[name] == process for name, process in before.items()) == [False, True]

    workers = gateway.workers()
    gateway.kill()
    wait_until(lambda: not any(map(identity, workers)), "the workers to end")
    assert (scene.accepts(), scene.enrolled) == (False, {})


@_on_linux
@pytest.mark.nightly
def test_the_workers_of_two_gateways_never_share_a_port(scene):
    """The kernel would allow it, and clients would reach the wrong route."""
    scene.refusal = _DOWN
    first = scene.gateway(2, offset=1)
    first.launch()
    wait_until(lambda: first.metric("engine_up") == [0, 0], "the first gateway to wait")

    def assert_refused(other, offset):
        other.launch()
        assert other.exit_code() == 1
        assert f"Cannot listen on 127.0.0.1:{scene.port + offset}: check that no other gateway" in other.log()

    assert_refused(scene.gateway(2, name="same", offset=1), 1)
    scene.refusal = None
    assert_refused(scene.gateway(2, name="before"), 1)
    assert not any(name.startswith("before") for name in scene.enrolled)

    # A running gateway goes on without the port of a new broker.
    scene.desired = orders(revision=2, broker_ports={}, bootstrap_servers=scene.desired.bootstrap_servers)
    running = scene.gateway(2, name="running")
    running.start()
    scene.desired = orders(revision=3, bootstrap_servers=scene.desired.bootstrap_servers)
    wait_until(lambda: running.log().count("check that no other gateway") == 2, "both workers to refuse")
    assert running.status("/readyz") == 200


@_on_linux
@pytest.mark.nightly
def test_a_gateway_with_workers_ends_if_the_engine_refuses_or_replaces_it(scene):
    gateway = scene.gateway(2)
    scene.refusal = RefusedError(grpc.StatusCode.NOT_FOUND, "ROUTE_NOT_FOUND", "The route does not exist.")
    gateway.launch()
    assert (gateway.exit_code(), "The route does not exist." in gateway.log()) == (1, True)

    scene.refusal = None
    gateway.start()
    scene.refusal = RefusedError(
        grpc.StatusCode.FAILED_PRECONDITION, "GATEWAY_REPLACED", "Another process has started."
    )
    assert (gateway.exit_code(), "restarting" in gateway.log()) == (2, False)


_STUCK_WORKER = """
import os, pathlib, signal, sys
pathlib.Path(sys.argv[1]).write_text(str(os.getpid()))
os.write(int(sys.argv[3]), b'{"started": true, "place": ""}\\n')
signal.pause()
"""


@_on_linux
@pytest.mark.nightly
async def test_a_stuck_worker_is_killed(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(supervisor, "STUCK_SECONDS", 0.1)
    settings = GatewaySettings(route="apps", listen=f"127.0.0.1:{ports.free_port()}")
    command = [sys.executable, "-c", _STUCK_WORKER, str(tmp_path / "pid")]
    assert await supervisor.supervise(settings, command, print) == 1
    assert "worker 1 has not responded" in caplog.text
    assert not identity(int((tmp_path / "pid").read_text()))


def test_workers_are_refused_where_they_would_not_share_the_clients(monkeypatch):
    monkeypatch.setattr("platform.system", lambda: "Darwin")
    with pytest.raises(ValueError, match=r"Darwin does not spread the connections.*use 1 worker"):
        GatewaySettings(route="apps", listen="127.0.0.1:9192", workers=2)
