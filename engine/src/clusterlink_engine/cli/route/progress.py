"""What the commands for a switchover and for a failover share."""

import argparse

import grpc

from clusterlink_engine.cli.shared import waiting
from clusterlink_engine.cli.shared.common import ask
from clusterlink_engine.cli.shared.output import name_of
from clusterlink_proto import v1


def add_dead_gateway(parser: argparse.ArgumentParser) -> None:
    """Add the option for gateways that are not waited for."""
    parser.add_argument(
        "--dead-gateway",
        action="append",
        default=[],
        metavar="NAME",
        help="remove a silent gateway from the route; only for a process that you know has ended; may be repeated",
    )


def wait(channel: grpc.Channel, options: argparse.Namespace, route: v1.Route) -> v1.Route:
    """Return the route when its switchover has ended, or at the time limit."""
    attempt = route.switchover.attempt
    with waiting.Wait(options.timeout) as timer:
        while is_running(route) and route.switchover.attempt == attempt and timer.pause():
            if (found := timer.ask(lambda: ask(channel, v1.GetRouteRequest(name=options.name)))) is not None:
                route = found
                if is_running(route):
                    timer.show(described(route), str(route.phase))
    return route


def is_running(route: v1.Route) -> bool:
    """Return whether a switchover or a failover runs."""
    return route.switchover.result == v1.SWITCHOVER_RESULT_RUNNING


def described(route: v1.Route) -> str:
    """Return the phase, and what it waits for."""
    return ": ".join(filter(None, [name_of(v1.RoutePhase, route.phase), route.switchover.message]))
