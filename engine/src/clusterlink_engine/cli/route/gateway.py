"""Command `clusterlink gateway serve`: run a gateway."""

import argparse
import asyncio
import gc
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING
from uuid import uuid4

import grpc

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.cli.serve import set_process_limits
from clusterlink_engine.cli.shared.call import ca_file, connect
from clusterlink_engine.cli.shared.output import print_error
from clusterlink_engine.cli.shared.parser import EXIT_BAD_ARGUMENTS, EXIT_FAILURE, GLOBAL, Parser, add_global_options
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.supervisor.child import EXIT_REPLACED, Supervised

if TYPE_CHECKING:
    from clusterlink_engine.gateway.settings import GatewaySettings

# A gateway can hold writes until an engine responds. By default, gRPC waits up to two minutes between attempts to
# connect, and keeps the connection to a lost machine for many minutes.
_CHANNEL_OPTIONS = (
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 100),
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
    serve.add_argument("--workers", type=int, metavar="N", help="number of processes that share the ports (workers)")
    serve.add_argument(
        "--http-listen", metavar="HOST:PORT", help="address of /metrics, /healthz and /readyz (http.listen)"
    )
    # Incarnation of the supervisor, number of the worker process, and the file descriptor of their connection.
    # The name is unlike --workers, so that a typing error does not lead here.
    serve.add_argument("--supervised-as", dest="worker", nargs=3, help=argparse.SUPPRESS)
    serve.add_argument("--config", type=Path, metavar="FILE", help="settings in TOML")
    serve.add_argument(
        "--log-level",
        type=str.lower,
        choices=["debug", "info", "warning", "error"],
        default="info",
        help="minimum severity of printed log lines",
    )
    add_global_options(serve)
    serve.set_defaults(run=_serve, asks_engine=True, channel_options=_CHANNEL_OPTIONS)
    serve.set_defaults(checks_version=False)  # A gateway sends no commands, and outlives an upgrade of the engine.


def _serve(channel: grpc.Channel, options: argparse.Namespace) -> int:
    gc.disable()  # Until the imports are done. All that they create stays.
    from pydantic import ValidationError

    from clusterlink_engine.gateway import settings
    from clusterlink_engine.settings import SettingsError
    from clusterlink_engine.settings.messages import first_problem

    flags = {
        name: value for name in ("route", "listen", "name", "workers") if (value := getattr(options, name)) is not None
    }
    if options.http_listen is not None:
        flags["http"] = {"listen": options.http_listen}
    try:
        values = settings.load(options.config, flags)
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
    try:
        return _run(loaded, channel, options)
    except ClusterlinkError as error:
        print_error(str(error))
        if isinstance(error, SettingsError):  # Another process has taken the name.
            return EXIT_REPLACED if options.worker else EXIT_BAD_ARGUMENTS
        return EXIT_FAILURE


def _run(settings: "GatewaySettings", channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Run the only process of a gateway, its supervisor, or one of its workers."""
    from clusterlink_engine.gateway import process, supervisor
    from clusterlink_engine.gateway.engine_calls import EngineChannel
    from clusterlink_engine.observability import logging
    from clusterlink_engine.security.renewal import CertificateFiles

    files = CertificateFiles("engine", ca_file(options), options.certificate_file, options.key_file)
    engine = EngineChannel(channel, files, partial(_reconnect, options))
    incarnation, number, connection = options.worker or ("", 0, 0)
    logging.configure(options.log_level, int(number))
    gc.freeze()
    gc.enable()
    say = partial(print, flush=True)
    if options.worker:
        worker = process.AsWorker(Supervised(int(number), int(connection)), incarnation)
        process.serve(settings, engine, lambda _: None, worker)
    elif settings.workers > 1:
        code = asyncio.run(supervisor.supervise(settings, _worker_command(settings, options), say))
        return EXIT_BAD_ARGUMENTS if code == EXIT_REPLACED else code
    else:
        process.serve(settings, engine, say)
    return 0


def _reconnect(options: argparse.Namespace) -> grpc.Channel:
    try:
        return connect(options)
    except ConfigError as error:
        raise ValueError(str(error)) from error


def _worker_command(settings: "GatewaySettings", options: argparse.Namespace) -> list[str]:
    """Return the command that starts a worker. A later change of the file cannot give it another route, port or name."""
    flags = {name: getattr(options, name) for name in (*GLOBAL, "config", "log_level")}
    flags |= {
        "route": settings.route,
        "listen": settings.listen,
        "name": settings.own_name,
        "workers": settings.workers,
        "http_listen": settings.http.listen,
    }
    given = [
        f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}") for name, value in flags.items() if value
    ]
    if options.engine_proxy == "":  # It overrides the environment.
        given.append("--engine-proxy=")
    return [
        sys.executable,
        "-P",
        "-m",
        "clusterlink_engine",
        "gateway",
        "serve",
        *given,
        "--supervised-as",
        uuid4().hex,
    ]
