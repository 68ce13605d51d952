"""The life of the plugin process: handshake, serving and a fast exit."""

import base64
import gc
import logging
import os
import signal
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc

from clusterlink_proto import rpc
from clusterlink_proto.generated import go_plugin_pb2
from clusterlink_provider.plugin import hclog, listening

_log = logging.getLogger(__name__)

_HANDSHAKE_VERSION = 1
_PROTOCOL = 6
# Terraform makes 10 calls at once, or more with -parallelism. StopProvider has a thread of its own.
_WORKERS = 64
_PARENT_CHECK_SECONDS = 2.0
# Terraform kills the process two seconds after the response to Shutdown.
_GRACE_SECONDS = 0.5


def serve(service: "grpc.GenericRpcHandler[Any, Any]") -> None:
    """Serve until Terraform asks for a shutdown, then end the process. This function does not return."""
    handshake = _reserve_stdout()
    hclog.set_up()
    parent = os.getppid()
    done = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: done.set())
    versions = os.environ.get("PLUGIN_PROTOCOL_VERSIONS", str(_PROTOCOL)).split(",")
    if str(_PROTOCOL) not in versions:
        os.write(handshake, b"clusterlink uses plugin protocol 6, which requires Terraform 1.0 or newer, or OpenTofu\n")
        os._exit(1)
    path = listening.make_socket_path()
    server, certificate = _start(service, path, done)
    gc.freeze()  # Otherwise the first collection would look at all objects of the imports.
    gc.enable()
    line = f"{_HANDSHAKE_VERSION}|{_PROTOCOL}|unix|{path}|grpc|{certificate}\n"
    os.write(handshake, line.encode())
    os.close(handshake)
    while not done.wait(_PARENT_CHECK_SECONDS):
        if os.getppid() != parent:
            _log.warning("Terraform has ended without a shutdown; stopping")
            break
    server.stop(_GRACE_SECONDS).wait()
    listening.remove(path)
    logging.shutdown()
    # A normal exit with gRPC threads takes 35 ms longer, for which the user would wait.
    os._exit(0)


def _reserve_stdout() -> int:
    """Reserve standard output for the handshake, and redirect all other output to standard error."""
    handshake = os.dup(1)
    os.dup2(2, 1)
    sys.stdout = sys.stderr
    return handshake


def _start(service: "grpc.GenericRpcHandler[Any, Any]", path: Path, done: threading.Event) -> tuple[grpc.Server, str]:
    server = grpc.server(
        ThreadPoolExecutor(_WORKERS, thread_name_prefix="rpc"),
        handlers=[service, _stdio(), _controller(done)],
        options=[("grpc.max_receive_message_length", -1), ("grpc.max_send_message_length", -1)],
    )
    address = f"unix:{path}"
    certificate = ""
    if os.environ.get("PLUGIN_CLIENT_CERT"):
        from clusterlink_provider.plugin.tls import make_identity

        identity = make_identity()
        credentials = grpc.ssl_server_credentials([(identity.key_pem, identity.certificate_pem)])
        server.add_secure_port(address, credentials)
        certificate = base64.b64encode(identity.certificate_der).decode().rstrip("=")
    else:
        server.add_insecure_port(address)
    server.start()
    return server, certificate


def _stdio() -> "grpc.GenericRpcHandler[Any, Any]":
    def stream(_request: Any, _context: Any) -> Iterator[go_plugin_pb2.StdioData]:
        return iter(())

    return rpc.handlers(go_plugin_pb2.DESCRIPTOR.services_by_name["GRPCStdio"], {"StreamStdio": stream})


def _controller(done: threading.Event) -> "grpc.GenericRpcHandler[Any, Any]":
    def shutdown(_request: Any, _context: Any) -> go_plugin_pb2.Empty:
        done.set()
        return go_plugin_pb2.Empty()

    return rpc.handlers(go_plugin_pb2.DESCRIPTOR.services_by_name["GRPCController"], {"Shutdown": shutdown})
