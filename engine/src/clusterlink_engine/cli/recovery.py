"""Commands `clusterlink failover`, `failback` and `cancel`: show the engine's preview, ask once, and watch the operation."""

import argparse
import sys
import time
from collections.abc import Iterable, Sequence

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.base.printable import command_line, counted, printable
from clusterlink_engine.cli.mirror import restore
from clusterlink_engine.cli.mirror.restore import save_all
from clusterlink_engine.cli.shared import brief, waiting
from clusterlink_engine.cli.shared.common import (
    UsageError,
    add_question,
    ask,
    asks_engine,
    is_confirmed,
)
from clusterlink_engine.cli.shared.operations import add_flags, chosen, flags_of, preview_request
from clusterlink_engine.cli.shared.output import for_scripts, is_for_scripts, print_dry_run, print_error, print_warning
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser
from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, OperationSpec, Verb

_FAILOVER, _UNDO, _FAILBACK = (OPERATIONS[verb] for verb in (Verb.LINK_FAILOVER, Verb.UNDO, Verb.FAILBACK))
_REPEAT = f"Repeat it at any time to watch it again. The exit code is {waiting.EXIT_WAITING} if it is not complete yet."


def add_failover(parser: Parser) -> None:
    """Add the arguments of `failover`."""
    _add_common(parser, _FAILOVER, "only show what would be lost, change nothing")
    parser.add_argument("--undo", action="store_true", help=f"{_UNDO.help}; the following options are for that")
    add_flags(parser, _UNDO)
    asks_engine(parser, _fail_over)


def add_failback(parser: Parser) -> None:
    """Add the arguments of `failback`."""
    _add_common(parser, _FAILBACK, "only show what is left to do, and what would be set aside")
    asks_engine(parser, _fail_back)


def add_cancel(parser: Parser) -> None:
    """Add the arguments of `cancel`."""
    parser.description = "Ends an operation, and takes back a move of it that still waits. What is done stays."
    parser.add_argument("id", metavar="OPERATION", help="id of the operation, as `clusterlink status` shows it")
    asks_engine(parser, _cancel)


def _add_common(parser: Parser, row: OperationSpec, dry_run: str) -> None:
    parser.description = f"{row.description} {_REPEAT}"
    parser.add_argument("link", metavar="LINK")
    parser.add_argument("--dry-run", action="store_true", help=dry_run)
    parser.add_argument("--timeout", type=int, metavar="SECONDS", help="longest time to wait; the engine continues")
    parser.set_defaults(wait=True)
    add_question(parser)
    brief.add_option(parser)
    add_flags(parser, row)


def _fail_over(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.undo:
        if wrong := chosen(options, _FAILOVER):
            raise UsageError(f"--undo does not take {flags_of(wrong)}; remove one of them")
        return restore.run(channel, argparse.Namespace(**vars(options), row=_UNDO, names=[], all=True))
    if wrong := chosen(options, _UNDO):
        raise UsageError(f"only --undo takes {flags_of(wrong)}; add it, or remove that")
    request = preview_request(options, _FAILOVER)
    return _run(channel, options, request, ask(channel, request))


def _fail_back(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = preview_request(options, _FAILBACK, accept_risks=options.yes)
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
    shown, is_failback = preview.plan, request.HasField("failback")
    is_brief = brief.is_wanted(options) and preview.HasField("digest")  # An older engine has none.
    question = []
    if is_brief and shown.preview:
        question = [
            *(
                brief.failback_question(options.link, preview)
                if is_failback
                else brief.failover_question(preview, time.time())
            )
        ]
    if options.dry_run:
        _show(options, shown, question or shown.preview or [shown.text])
        for text in () if question else shown.warnings:
            print_warning(text)
        print_dry_run("")
        return 0
    if shown.preview and not is_confirmed(options, _text(question or [*shown.preview, *shown.warnings])):
        return EXIT_FAILURE
    found = waiting.carry_out(channel, options, request, preview, is_brief=is_brief)
    plan = found.plan
    if is_brief and plan.is_done and found.digest.topic_count and (shown.preview or not is_failback):
        headline = f"Failed back {counted(found.digest.topic_count, 'topic')}."
        lines = (
            brief.restore_result(headline, options.link, preview, found)
            if is_failback
            else brief.failover_result(options.link, preview, found, time.time())
        )
        _show(options, plan, [*lines])
        return 0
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
