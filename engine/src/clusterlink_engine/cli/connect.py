"""Command `clusterlink connect`."""

import argparse
import asyncio
import re
import signal
import ssl
from contextlib import suppress

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.cli.shared import call
from clusterlink_engine.cli.shared.output import print_error
from clusterlink_engine.cli.shared.parser import EXIT_BAD_ARGUMENTS, EXIT_FAILURE, Parser, add_global_options
from clusterlink_engine.configs import text
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.inbound import PORT
from clusterlink_engine.inbound.connector import Address, Connector
from clusterlink_engine.observability import logging

# Viewers can read the hash, so a short token could be guessed.
_TOKEN = re.compile(r"[!-~]{32,1000}")


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = (
        "Runs at the source of a link with the connection mode INBOUND, until SIGTERM or SIGINT. It dials the engine over "
        f"TLS, by default at port {PORT}, and carries the connections to the brokers. Two processes share the work."
    )
    parser.add_argument("--link", required=True, metavar="LINK", help="name of the link")
    parser.add_argument(
        "--allow",
        required=True,
        action="append",
        type=_pattern,
        metavar="HOST:PORT",
        help="address that the engine may reach; * matches within one part of a name; can be repeated",
    )
    add_global_options(parser)
    parser.accepted -= {"engine_proxy", "server_name"}  # They are for the API. A connector has its own protocol.
    parser.set_defaults(run=run, asks_engine=False)


def _pattern(value: str) -> Address:
    try:
        return parse_address(value)
    except ValueError:
        raise argparse.ArgumentTypeError(f'"{value}" is not of the form HOST:PORT') from None


def run(options: argparse.Namespace) -> int:
    """Run the connector, and return the exit code."""
    try:
        if not options.engine:
            raise ValueError("name the engine with --engine HOST[:PORT]")
        engines = [
            parse_address(each if re.search(r":\d+$", each) else f"{each}:{PORT}") for each in options.engine.split(",")
        ]
        if not _TOKEN.fullmatch(token := call.token_of(options)):
            raise ValueError("the token is missing or too short; `clusterlink token new NAME --connector` prints one")
        file = call.ca_file(options)
        tls = ssl.create_default_context(cadata=text.read(file) if file else None)
    except (ValueError, OSError, ClusterlinkError, ConfigError) as error:
        print_error(f"--ca-file has no certificate: {error}" if isinstance(error, ssl.SSLError) else str(error))
        return EXIT_BAD_ARGUMENTS
    logging.configure("info")
    try:
        asyncio.run(_serve(Connector(options.link, token, engines, tls, options.allow)))
    except ClusterlinkError as error:
        print_error(str(error))
        return EXIT_FAILURE
    return 0


async def _serve(connector: Connector) -> None:
    running = asyncio.create_task(connector.run())
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, running.cancel)
    with suppress(asyncio.CancelledError):
        await running
