"""A process of `clusterlink gateway serve`, with a stand-in for the engine that gives it one desired state.

Only the command line and the API are used, so the gateway can be that of another commit.
"""

import json
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import grpc

from benchmarks import builds
from benchmarks.contenders.proxy import HOST, Proxy, serving
from clusterlink_engine.devkit import guard, ports
from clusterlink_proto import rpc, v1
from tests.support.gateway import orders


@contextmanager
def gateway(broker: str, cluster_id: str, pem: str = "", python_path: str = "") -> Iterator[Proxy]:
    """Run a gateway after a switchover, so that it changes the producer id of each batch.

    Args:
        broker: Address of the only broker.
        cluster_id: Id of its cluster.
        pem: File with a certificate, its key and its CA, for TLS on both sides.
        python_path: Build of the gateway. Default: this checkout, compiled.
    """
    port, broker_port = ports.free_ports(2)
    desired = orders(
        advertise=f"{HOST}:{port}",
        bootstrap_servers=[broker],
        broker_ports={1: broker_port},
        active_cluster_id=cluster_id,
    )
    directory = guard.scratch_directory("bench")
    settings, file = directory / "gateway.toml", json.dumps(pem)
    tls = f"tls.certificate_file = {file}\ntls.key_file = {file}\nlocal_cluster.tls.ca_file = {file}\n"
    settings.write_text(f'route = "benchmark"\nlisten = "{HOST}:{port}"\n{tls if pem else ""}')
    command = ["env", f"PYTHONPATH={python_path or builds.python_path(compiled=True)}", sys.executable, "-P"]
    command += ["-m", "clusterlink_engine", "gateway", "serve", "--config", str(settings), "--log-level", "warning"]
    try:
        with _engine(desired) as engine, serving([*command, "--engine", engine], port) as proxy:
            yield proxy
    finally:
        guard.discard(directory)


@contextmanager
def _engine(desired: v1.GatewayOrders) -> Iterator[str]:
    """Respond to reports as an engine does while the route does not change, and yield the address."""

    def sync(report: v1.GatewayReport, context: Any) -> v1.GatewayOrders:
        ended = threading.Event()
        if report.known_revision == desired.revision and context.add_callback(ended.set):
            ended.wait(report.wait_ms / 1000)
        return desired

    service = v1.DESCRIPTOR.services_by_name["RouteService"]
    server = grpc.server(ThreadPoolExecutor(2), [rpc.handlers(service, {"SyncGateway": sync})])
    port = server.add_insecure_port(f"{HOST}:0")
    server.start()
    try:
        yield f"{HOST}:{port}"
    finally:
        server.stop(None).wait()
