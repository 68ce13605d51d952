"""Command `clusterlink health`, for monitoring systems."""

import argparse
from typing import Any

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from clusterlink_engine.cli.shared.common import asks_engine
from clusterlink_engine.cli.shared.output import for_scripts, is_for_scripts
from clusterlink_engine.cli.shared.parser import Parser

_SECONDS = 5.0


def add(parser: Parser) -> None:
    """Add the arguments. The command needs no token."""
    parser.description = (
        "Checks whether the engine responds: the exit code is 0 if it does, and 1 if not. "
        "`clusterlink status` shows more."
    )
    asks_engine(parser, _run)
    parser.set_defaults(checks_version=False)  # That would need a token and a leader.


def _run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    stub: Any = health_pb2_grpc.HealthStub(channel)
    response = stub.Check(health_pb2.HealthCheckRequest(), timeout=_SECONDS)
    serving = response.status == health_pb2.HealthCheckResponse.SERVING
    status = "SERVING" if serving else "NOT_SERVING"
    if is_for_scripts(options):
        for_scripts(options, {"status": status})
    else:
        print(status)
    return 0 if serving else 1
