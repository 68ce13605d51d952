"""Command `clusterlink switchover`: move the running clients of a route to the other cluster.

It asks the engine for its checks, asks the user at most one question, waits for the result, and prints it.
"""

import argparse
import sys
from collections.abc import Iterable

import grpc

from clusterlink_engine.base.printable import command_line, printable
from clusterlink_engine.cli.route import commands as route_commands
from clusterlink_engine.cli.route import progress
from clusterlink_engine.cli.route.commands import seconds, side
from clusterlink_engine.cli.shared import waiting
from clusterlink_engine.cli.shared.common import UsageError, add_question, ask, asks_engine, is_confirmed
from clusterlink_engine.cli.shared.output import print_dry_run, print_error, print_warning, show
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser
from clusterlink_proto import v1

_SIDES = {side(value): value for value in (v1.ROUTE_SIDE_LOCAL, v1.ROUTE_SIDE_REMOTE)}


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = (
        "Moves the running clients of a route to the other cluster, and reverses its mirror topics. Asks for "
        "confirmation if the checks find a risk. The exit code is 1 if the switchover is refused or aborted. Ctrl-C only "
        "ends the waiting."
    )
    parser.add_argument("name", metavar="ROUTE")
    parser.add_argument("--to", choices=list(_SIDES), help="cluster of the link that the clients use afterwards")
    route_commands.add_max_pause(parser, "default: that of the route")
    parser.add_argument("--dry-run", action="store_true", help="only run the checks, change nothing")
    parser.add_argument("--cancel", action="store_true", help="abort a switchover before its point of no return")
    waiting.add_options(parser, started="the switchover has started")
    progress.add_dead_gateway(parser)
    add_question(parser)
    asks_engine(parser, _run)


def _run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.cancel:
        return _cancel(channel, options)
    if options.to is None:
        raise UsageError("add --to local or --to remote to name the cluster that the clients move to")
    preview = _call(channel, options, validate_only=True)
    if any(finding.refuses for finding in preview.findings):
        return _refuse(options, preview)
    if options.dry_run:
        return _show_preview(options, preview)
    if preview.findings and not is_confirmed(options, _risks(preview.findings)):
        return EXIT_FAILURE
    response = _call(channel, options, accepted=preview.findings)
    if response.is_started:
        for finding in response.findings:
            if finding not in preview.findings:
                print_warning(finding.message)
    elif response.findings:
        return _refuse(options, response)
    elif progress.is_running(response.route):
        print("In progress already.", file=sys.stderr)
    else:
        return show(options, response, None, [(_unchanged(response.route),)])
    return _follow(channel, options, response, v1.SWITCHOVER_RESULT_COMPLETED)


def _call(
    channel: grpc.Channel,
    options: argparse.Namespace,
    *,
    validate_only: bool = False,
    accepted: Iterable[v1.SwitchoverFinding] = (),
) -> v1.SwitchoverResponse:
    request = v1.SwitchoverRequest(
        name=options.name,
        to=_SIDES[options.to],
        max_pause_ms=options.max_pause,
        validate_only=validate_only,
        accept_risks=options.yes,
        accepted_codes=sorted({finding.code for finding in accepted}),
        dead_gateways=options.dead_gateway,
    )
    response: v1.SwitchoverResponse = ask(channel, request)
    return response


def _cancel(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.dry_run or options.dead_gateway:
        raise UsageError("--cancel cannot be combined with --dry-run or --dead-gateway; remove one of them")
    was_running = progress.is_running(route_commands.get(channel, options.name))
    route = ask(channel, v1.CancelSwitchoverRequest(name=options.name))
    response = v1.SwitchoverResponse(route=route)
    if not (was_running or progress.is_running(route)):
        return show(options, response, None, [(f"No switchover of the route {route.name} is running.",)])
    return _follow(channel, options, response, v1.SWITCHOVER_RESULT_ROLLED_BACK)


def _refuse(options: argparse.Namespace, response: v1.SwitchoverResponse) -> int:
    _show_findings(options, response)
    if any(finding.refuses for finding in response.findings):
        print_error("the switchover is refused; no client was moved.")
    else:
        print_error("these risks have just appeared, so no client was moved; run the command again to confirm them.")
    return EXIT_FAILURE


def _show_preview(options: argparse.Namespace, preview: v1.SwitchoverResponse) -> int:
    _show_findings(options, preview)
    route = preview.route
    if progress.is_running(route):
        print_dry_run(_outcome(route))
    elif route.active == _SIDES[options.to]:
        print_dry_run(_unchanged(route))
    else:
        condition = ", if you accept the risks" if preview.findings else ""
        print_dry_run(f"The route {route.name} can move to the {options.to} cluster{condition}.")
    return 0


def _show_findings(options: argparse.Namespace, response: v1.SwitchoverResponse) -> None:
    findings = sorted(response.findings, key=lambda finding: not finding.refuses)
    rows = [(finding.code, "refuses" if finding.refuses else "asks", finding.message) for finding in findings]
    show(options, response, ("FINDING", "EFFECT", "DETAIL") if rows else None, rows)
    sys.stdout.flush()  # The summary on standard error comes after it.


def _risks(findings: Iterable[v1.SwitchoverFinding]) -> str:
    return "\n".join(["The checks found risks:", *(f"  {printable(finding.message)}" for finding in findings)])


def _follow(
    channel: grpc.Channel,
    options: argparse.Namespace,
    response: v1.SwitchoverResponse,
    wanted: v1.SwitchoverResult.ValueType,
) -> int:
    """Wait for the switchover of a response unless the user does not want that, print it, and return the exit code."""
    try:
        route = progress.wait(channel, options, response.route) if options.wait else response.route
    except KeyboardInterrupt:
        if options.cancel:
            raise
        cancel = command_line("switchover", [options.name], cancel=True)
        print_error(f"interrupted, but the switchover continues; before its point of no return, `{cancel}` aborts it.")
        return EXIT_FAILURE
    if route.switchover.attempt != response.route.switchover.attempt:
        describe = command_line("route describe", [route.name])
        print_error(f"the result is unknown, because another switchover has started since; see `{describe}`.")
        return EXIT_FAILURE
    result = v1.SwitchoverResponse(route=route, findings=response.findings, is_started=response.is_started)
    show(options, result, None, [(_outcome(route),)])
    sys.stdout.flush()
    for text in route.switchover.warnings:
        print_warning(text)
    if progress.is_running(route):
        return waiting.EXIT_WAITING if options.wait else 0
    return 0 if route.switchover.result == wanted else EXIT_FAILURE


def _unchanged(route: v1.Route) -> str:
    return f"The route {route.name} is on the {side(route.active)} cluster already."


def _outcome(route: v1.Route) -> str:
    switchover = route.switchover
    if progress.is_running(route):
        return f"The switchover of {route.name} to the {side(switchover.to)} cluster is running ({progress.described(route)})."
    pause = f" Writes were held for {seconds(switchover.pause_ms)}." if switchover.pause_ms else ""
    if switchover.result == v1.SWITCHOVER_RESULT_COMPLETED:
        return f"The route {route.name} has moved to the {side(route.active)} cluster.{pause}"
    why = f" Reason: {switchover.message}" if switchover.message else ""
    return f"Aborted: the route {route.name} stays on the {side(route.active)} cluster.{pause}{why}"
