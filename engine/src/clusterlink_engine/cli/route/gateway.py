"""Command `clusterlink gateway serve`: run a gateway."""

import argparse
import gc
from functools import partial
from pathlib import Path

import grpc

from clusterlink_engine.cli.serve import set_process_limits
from clusterlink_engine.cli.shared.output import print_error
from clusterlink_engine.cli.shared.parser import EXIT_BAD_ARGUMENTS, EXIT_FAILURE, Parser, add_global_options
from clusterlink_engine.errors import ClusterlinkError

# A gateway can hold writes until an engine responds. By default, gRPC waits up to two minutes between attempts to
# connect, and keeps the connection to a lost machine for many minutes.
_CHANNEL_OPTIONS = (
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
)


def add(parser: Parser) -> None:
    """Add the commands below `gateway`."""
    add_global_options(parser, is_shown=False)
    serve = parser.add_commands().add_parser(
        "serve",
        help="run a gateway",
        description="Passes the requests of Kafka clients to the active cluster of a route, until SIGTERM or SIGINT.",
    )
    serve.add_argument("--route", metavar="ROUTE", help="name of the route")
    serve.add_argument("--listen", metavar="HOST:PORT", help="bootstrap port; the ports of the brokers follow it")
    serve.add_argument("--name", help="name among the gateways of the route; default: host name and --listen")
    serve.add_argument("--config", type=Path, metavar="FILE", help="settings in TOML")
    serve.add_argument(
        "--log-level",
        choices=["debug", "info", "warning", "error"],
        default="info",
        help="minimum severity of printed log lines",
    )
    add_global_options(serve)
    serve.set_defaults(run=_serve, asks_engine=True, channel_options=_CHANNEL_OPTIONS)


def _serve(channel: grpc.Channel, options: argparse.Namespace) -> int:
    from pydantic import ValidationError

    from clusterlink_engine.gateway import process, settings
    from clusterlink_engine.observability import logging
    from clusterlink_engine.settings import SettingsError
    from clusterlink_engine.settings_errors import first_problem

    flags = {name: value for name in ("route", "listen", "name") if (value := getattr(options, name)) is not None}
    try:
        values = (settings.load(options.config) if options.config is not None else {}) | flags
        if missing := [name for name in ("route", "listen") if name not in values]:
            options.parser.error(
                f"add {' and '.join(f'--{name}' for name in missing)}, or set {' and '.join(missing)} in the file of --config"
            )
        loaded = settings.GatewaySettings.model_validate(values)
    except (SettingsError, ValidationError) as error:
        print_error(
            first_problem(error, settings.GatewaySettings) if isinstance(error, ValidationError) else str(error)
        )
        return EXIT_BAD_ARGUMENTS
    set_process_limits()
    logging.configure(options.log_level)
    gc.freeze()
    try:
        process.serve(loaded, channel, partial(print, flush=True))
    except ClusterlinkError as error:
        print_error(str(error))
        return EXIT_BAD_ARGUMENTS if isinstance(error, SettingsError) else EXIT_FAILURE
    return 0
