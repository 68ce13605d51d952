"""Command `clusterlink route failover`: move the running clients of a route off a lost cluster."""

import argparse
import sys

import grpc

from clusterlink_engine.cli.route import progress
from clusterlink_engine.cli.shared import waiting
from clusterlink_engine.cli.shared.common import add_question, ask, is_confirmed
from clusterlink_engine.cli.shared.output import print_dry_run, print_warning, show
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser
from clusterlink_proto import v1


def add_options(parser: Parser) -> None:
    """Add the options."""
    parser.description = (
        "Moves the running clients of a route to the local cluster without the remote one, and fails its mirror topics "
        "over. Records that these lack are lost. It can be repeated, but not cancelled. Ctrl-C only ends the waiting."
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what would be lost, change nothing")
    progress.add_dead_gateway(parser)
    parser.add_argument(
        "--skip-offsets",
        type=int,
        default=0,
        metavar="COUNT",
        help="if the loss is unknown, let each partition skip this many further offsets, so that none is used twice",
    )
    waiting.add_options(parser, started="the failover has started")
    add_question(parser)


def run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Show the expected loss, ask, fail over, and print the result."""
    request = v1.FailoverRouteRequest(
        name=options.name, dead_gateways=options.dead_gateway, skip_offsets=options.skip_offsets, validate_only=True
    )
    response: v1.FailoverRouteResponse = ask(channel, request)
    is_needed = response.HasField("expected_loss")
    preview = f'The route "{options.name}" would lead to the local cluster. {response.expected_loss.summary}'
    preview = f"{response.source_text} {preview}".lstrip()
    if options.dry_run:
        show(options, response, None, [])
        print_dry_run(preview if is_needed else _outcome(response.route))
        return 0
    if is_needed:
        if not is_confirmed(options, f"{preview} This cannot be undone."):
            return EXIT_FAILURE
        request.validate_only = False
        response = ask(channel, request)
    route = progress.wait(channel, options, response.route) if options.wait else response.route
    show(options, v1.FailoverRouteResponse(route=route, is_started=response.is_started), None, [(_outcome(route),)])
    sys.stdout.flush()
    for text in route.switchover.warnings if route.switchover.is_failover else ():
        print_warning(text)
    return waiting.EXIT_WAITING if options.wait and progress.is_running(route) else 0


def _outcome(route: v1.Route) -> str:
    if route.active != v1.ROUTE_SIDE_LOCAL:
        return f'The failover of the route "{route.name}" is running ({progress.described(route)}).'
    return f'The route "{route.name}" leads to the local cluster. {route.switchover.loss.summary}'.rstrip()
