"""Commands `clusterlink failover` and `clusterlink failback`: show the engine's plan, ask once, and take its steps."""

import argparse
import sys
from collections.abc import Iterable
from functools import partial
from pathlib import Path

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.cli.mirror.restore import save
from clusterlink_engine.cli.route.progress import add_dead_gateway
from clusterlink_engine.cli.shared import waiting
from clusterlink_engine.cli.shared.common import add_question, add_transactions_option, ask, asks_engine, is_confirmed
from clusterlink_engine.cli.shared.output import for_scripts, is_for_scripts, print_dry_run, print_error, print_warning
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser
from clusterlink_engine.printable import printable
from clusterlink_proto import recovery, v1

_Request = v1.PlanFailoverRequest | v1.PlanFailbackRequest

_REPEAT = f"It can be interrupted and repeated at any point. The exit code is {waiting.EXIT_WAITING} if it has to be repeated."


def add_failover(parser: Parser) -> None:
    """Add the arguments of `failover`."""
    parser.description = (
        "Fails all routes and mirror topics of a link over to the local cluster, without the remote one. Records that the "
        f"mirror topics lack are lost. {_REPEAT}"
    )
    _add_common(parser, "only show what would be lost, change nothing")
    add_dead_gateway(parser)
    parser.add_argument(
        "--skip-offsets",
        type=int,
        default=0,
        metavar="COUNT",
        help="unless gateways know the loss, let each partition skip this many further offsets, so that none is used twice",
    )
    asks_engine(parser, _fail_over)


def add_failback(parser: Parser) -> None:
    """Add the arguments of `failback`."""
    parser.description = (
        "Makes the former sources of a link mirrors, waits until they have caught up, and moves routes and topics back to "
        f"the remote cluster. It stops while clients without a gateway run, and names them. {_REPEAT}"
    )
    _add_common(parser, "only show what is left to do, and what would be discarded")
    parser.add_argument(
        "--save-to",
        type=Path,
        metavar="DIR",
        help="first save the records that only the remote cluster has, in one file for each topic; also with --dry-run",
    )
    add_transactions_option(parser)
    asks_engine(parser, _fail_back)


def _add_common(parser: Parser, dry_run: str) -> None:
    parser.add_argument("link", metavar="LINK")
    parser.add_argument("--dry-run", action="store_true", help=dry_run)
    parser.add_argument("--timeout", type=int, metavar="SECONDS", help="longest time to wait")
    add_question(parser)


def _fail_over(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.PlanFailoverRequest(
        link=options.link, dead_gateways=options.dead_gateway, skip_offsets=options.skip_offsets
    )
    plan: v1.RecoveryPlan = ask(channel, request)
    if options.dry_run:
        return _show_preview(options, plan)
    if plan.preview and not _is_confirmed(options, plan, "This cannot be undone."):
        return EXIT_FAILURE
    return _follow(channel, options, request, plan, None)


def _fail_back(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.PlanFailbackRequest(
        link=options.link, ignore_transactions=options.ignore_transactions, accept_risks=options.yes
    )
    plan: v1.RecoveryPlan = ask(channel, request)
    keep = None if options.save_to is None else partial(save, channel, folder=options.save_to)
    if options.dry_run:
        for discards in plan.discards if keep else ():
            save(channel, discards, options.save_to)
        return _show_preview(options, plan)
    note = "Discarded records are saved first." if keep else "--save-to DIR would keep the discarded records."
    is_losing = any(discards.messages_truncated for discards in plan.discards)
    if plan.preview and not _is_confirmed(options, plan, note if is_losing else ""):
        return EXIT_FAILURE
    request.confirmed_at.CopyFrom(plan.time)
    request.accepted_codes.extend(plan.risk_codes)
    return _follow(channel, options, request, plan, keep)


def _is_confirmed(options: argparse.Namespace, plan: v1.RecoveryPlan, note: str) -> bool:
    return is_confirmed(options, _text([*plan.preview, *plan.warnings, note]))


def _show_preview(options: argparse.Namespace, plan: v1.RecoveryPlan) -> int:
    _show(options, plan, plan.preview or [plan.text])
    for text in plan.warnings:
        print_warning(text)
    print_dry_run("")
    return 0


def _follow(
    channel: grpc.Channel,
    options: argparse.Namespace,
    request: _Request,
    plan: v1.RecoveryPlan,
    keep: recovery.Save | None,
) -> int:
    """Take the steps of one plan after the other, print the last one, and return the exit code."""
    known, warnings = set(plan.warnings if plan.preview else ()), dict.fromkeys(plan.warnings)
    failures: list[str] = []
    confirmed = plan

    def advance() -> v1.RecoveryPlan:
        while plan.steps:
            failures.extend(recovery.take(plan.steps.pop(0), partial(ask, channel), keep, confirmed))
        found: v1.RecoveryPlan = ask(channel, request)
        return found

    try:
        with waiting.Wait(options.timeout) as timer:
            while not (plan.is_done or plan.needs_user or failures):
                timer.show(plan.text)
                if (found := timer.ask(advance)) is None:
                    del plan.steps[:]  # The next leader plans again.
                else:
                    plan = found
                    warnings |= dict.fromkeys(plan.warnings)
                if not (plan.is_done or plan.needs_user or timer.pause()):
                    break
    except KeyboardInterrupt:
        print_error("interrupted; repeat the command to go on.")
        return EXIT_FAILURE
    is_open = not (plan.is_done or plan.needs_user)
    lines = [
        f"Not complete: {plan.text}" if is_open else plan.text,
        "" if plan.is_done else "Repeat the command to go on.",
    ]
    plan.warnings[:] = warnings
    _show(options, plan, lines)
    for text in warnings:
        if text not in known:
            print_warning(text)
    for text in dict.fromkeys(failures):
        print_error(text)
    return EXIT_FAILURE if failures else 0 if plan.is_done else waiting.EXIT_WAITING


def _show(options: argparse.Namespace, plan: v1.RecoveryPlan, texts: Iterable[str]) -> None:
    if is_for_scripts(options):
        for_scripts(options, to_plain(plan))
    else:
        print(_text(texts))
    sys.stdout.flush()  # What goes to standard error comes after it.


def _text(texts: Iterable[str]) -> str:
    return "\n".join(printable(line) for text in texts for line in text.splitlines())
