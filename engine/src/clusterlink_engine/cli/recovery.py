"""Commands `clusterlink failover`, `failback` and `cancel`: show the engine's preview, ask once, and watch the operation."""

import argparse
import sys
from collections.abc import Iterable, Sequence

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.base.printable import command_line, printable
from clusterlink_engine.cli.mirror import restore
from clusterlink_engine.cli.mirror.restore import add_tail_options, save_all
from clusterlink_engine.cli.route.progress import add_dead_gateway
from clusterlink_engine.cli.shared import waiting
from clusterlink_engine.cli.shared.common import (
    UsageError,
    add_question,
    add_transactions_option,
    ask,
    asks_engine,
    is_confirmed,
)
from clusterlink_engine.cli.shared.output import for_scripts, is_for_scripts, print_dry_run, print_error, print_warning
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser
from clusterlink_proto import v1

_REPEAT = f"Repeat it at any time to watch it again. The exit code is {waiting.EXIT_WAITING} if it is not complete yet."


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
    parser.add_argument(
        "--undo",
        action="store_true",
        help="after a drill, make the topics mirrors again; what was written to them is set aside, "
        "and the remote topics are only read",
    )
    add_tail_options(parser)
    asks_engine(parser, _fail_over)


def add_failback(parser: Parser) -> None:
    """Add the arguments of `failback`."""
    parser.description = (
        "Makes the former sources of a link mirrors, waits until they have caught up, and moves routes and topics back to "
        f"the remote cluster. It stops while clients without a gateway run, and names them. {_REPEAT}"
    )
    _add_common(parser, "only show what is left to do, and what would be set aside")
    add_tail_options(parser, may_trim=False)
    parser.add_argument(
        "--unattended", action="store_true", help="let the engine move applications after this command has ended"
    )
    add_transactions_option(parser)
    asks_engine(parser, _fail_back)


def add_cancel(parser: Parser) -> None:
    """Add the arguments of `cancel`."""
    parser.description = "Ends an operation, and takes back a move of it that still waits. What is done stays."
    parser.add_argument("id", metavar="OPERATION", help="id of the operation, as `clusterlink status` shows it")
    asks_engine(parser, _cancel)


def _add_common(parser: Parser, dry_run: str) -> None:
    parser.add_argument("link", metavar="LINK")
    parser.add_argument("--dry-run", action="store_true", help=dry_run)
    parser.add_argument("--timeout", type=int, metavar="SECONDS", help="longest time to wait; the engine continues")
    parser.set_defaults(wait=True)
    add_question(parser)


def _fail_over(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.undo:
        if options.dead_gateway or options.skip_offsets:
            raise UsageError("--dead-gateway and --skip-offsets are for a failover, not for --undo; remove them")
        fixed = {"action": v1.MIRROR_TOPIC_ACTION_UNDO_FAILOVER, "names": [], "all": True, "start_offset": ""}
        return restore.run(channel, argparse.Namespace(**vars(options) | fixed, ignore_transactions=False))
    if options.keep_diverged or options.trim or options.discard or options.save_to:
        raise UsageError("--keep-diverged, --trim, --discard and --save-to are for --undo; add it, or remove them")
    wanted = v1.PlanFailoverRequest(
        link=options.link, dead_gateways=options.dead_gateway, skip_offsets=options.skip_offsets
    )
    request = v1.StartOperationRequest(failover=wanted, validate_only=True)
    return _run(channel, options, request, ask(channel, request))


def _fail_back(channel: grpc.Channel, options: argparse.Namespace) -> int:
    wanted = v1.Failback(
        link=options.link,
        ignore_transactions=options.ignore_transactions,
        accept_risks=options.yes,
        keep_diverged=options.keep_diverged,
        discard=options.discard,
    )
    request = v1.StartOperationRequest(failback=wanted, unattended=options.unattended, validate_only=True)
    preview: v1.Operation = ask(channel, request)
    if options.dry_run:
        save_all(channel, preview.plan.discards, options.save_to)
    return _run(channel, options, request, preview)


def _cancel(channel: grpc.Channel, options: argparse.Namespace) -> int:
    found: v1.Operation = ask(channel, v1.CancelOperationRequest(id=options.id))
    _show(options, found, [f"{found.title}: {found.text}"])
    return 0 if found.state == v1.OPERATION_STATE_CANCELLED else EXIT_FAILURE


def _run(
    channel: grpc.Channel,
    options: argparse.Namespace,
    request: v1.StartOperationRequest,
    preview: v1.Operation,
) -> int:
    shown = preview.plan
    if options.dry_run:
        _show(options, shown, shown.preview or [shown.text])
        for text in shown.warnings:
            print_warning(text)
        print_dry_run("")
        return 0
    if shown.preview and not is_confirmed(options, _text([*shown.preview, *shown.warnings])):
        return EXIT_FAILURE
    found = waiting.carry_out(channel, options, request, preview)
    plan = found.plan
    has_failed = found.state in (v1.OPERATION_STATE_FAILED, v1.OPERATION_STATE_CANCELLED) and not plan.needs_user
    plan.warnings[:] = dict.fromkeys([*shown.warnings, *plan.warnings])
    _show(options, plan, [] if has_failed else [plan.text] if plan.is_done else _unfinished(request, found))
    for text in plan.warnings:
        if not (shown.preview and text in shown.warnings):
            print_warning(text)
    if has_failed:
        print_error(found.text)
    return EXIT_FAILURE if has_failed else 0 if plan.is_done else waiting.EXIT_WAITING


def _unfinished(request: v1.StartOperationRequest, found: v1.Operation) -> list[str]:
    cancel = f" `{command_line('cancel', [found.id])}` ends it." if found.can_cancel else ""
    if found.plan.needs_user:
        return [found.text, f"Repeat the command to go on.{cancel}"]
    limit = " until applications have to move" if request.HasField("failback") and not request.unattended else ""
    return [f"Not complete: {found.text}", f"The engine continues{limit}. Repeat the command to go on.{cancel}"]


def _show(options: argparse.Namespace, message: v1.RecoveryPlan | v1.Operation, texts: Sequence[str]) -> None:
    if is_for_scripts(options):
        for_scripts(options, to_plain(message))
    elif texts:
        print(_text(texts))
    sys.stdout.flush()  # What goes to standard error comes after it.


def _text(texts: Iterable[str]) -> str:
    return "\n".join(printable(line) for text in texts for line in text.splitlines())
