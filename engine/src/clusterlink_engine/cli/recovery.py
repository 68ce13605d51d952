"""Commands `clusterlink failover`, `failback` and `cancel`: show the engine's preview, ask once, and watch the operation."""

import argparse
import sys
from collections.abc import Iterable, Sequence

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.base.printable import command_line, printable
from clusterlink_engine.cli.mirror import restore
from clusterlink_engine.cli.shared import brief, waiting
from clusterlink_engine.cli.shared.common import (
    UsageError,
    add_question,
    ask,
    asks_engine,
    is_confirmed,
)
from clusterlink_engine.cli.shared.operations import add_flags, chosen, flags_of, preview_request, require_copies
from clusterlink_engine.cli.shared.output import (
    for_scripts,
    is_for_scripts,
    print_dry_run,
    print_error,
    print_prose,
    print_warning,
)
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
    waiting.add_timeout(parser)
    parser.set_defaults(wait=True)
    add_question(parser)
    brief.add_option(parser)
    add_flags(parser, row)


def _fail_over(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.undo:
        return _undo(channel, options)
    if wrong := chosen(options, _UNDO):
        raise UsageError(f"only --undo takes {flags_of(wrong)}; add it, or remove that")
    request = preview_request(options, _FAILOVER)
    return _run(channel, options, request, ask(channel, request))


def _undo(channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Undo the failover of a link. With `--drill`, only that of the topics which are in a drill."""
    only_drill = options.drill
    options.drill = False
    if wrong := chosen(options, _FAILOVER):
        raise UsageError(f"--undo does not take {flags_of(wrong)}; remove one of them")
    names = []
    if only_drill:
        mirrors = ask(channel, v1.ListMirrorTopicsRequest(link=options.link)).mirror_topics
        names = [mirror.name for mirror in mirrors if mirror.stop_options.drill]
        if not names:
            print(f"No topic of the link {printable(options.link)} is in a drill.", file=sys.stderr)
            return 0
    return restore.run(channel, argparse.Namespace(**vars(options), row=_UNDO, names=names, all=not names))


def _fail_back(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = preview_request(options, _FAILBACK, accept_risks=options.yes)
    preview: v1.Operation = ask(channel, request)
    require_copies(preview)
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
    """Show the preview of a failover or failback, ask once, and watch the operation."""
    if brief.applies(options, preview):
        return _run_briefly(channel, options, request, preview)
    shown = preview.plan
    if options.dry_run:
        _show(options, shown, shown.preview or [shown.text])
        for text in shown.warnings:
            print_warning(text)
        print_dry_run("")
        return 0
    if shown.preview and not is_confirmed(options, _text([*shown.preview, *shown.warnings])):
        return EXIT_FAILURE
    return _show_long_result(options, request, preview, waiting.carry_out(channel, options, request, preview))


def _run_briefly(
    channel: grpc.Channel, options: argparse.Namespace, request: v1.StartOperationRequest, preview: v1.Operation
) -> int:
    if options.dry_run:
        brief.show_dry_run(preview)
        return 0
    if preview.plan.preview and not brief.is_agreed(options, preview):
        return waiting.EXIT_WAITING if preview.digest.first_step.kind == "CLIENTS_RUNNING" else EXIT_FAILURE
    operation = waiting.carry_out(channel, options, request, preview, is_brief=True)
    if not operation.digest.HasField("screen"):  # It has failed, or still runs.
        return _show_long_result(options, request, preview, operation)
    print(brief.result(preview, operation), flush=True)
    return 0 if operation.plan.is_done else waiting.EXIT_WAITING


def _show_long_result(
    options: argparse.Namespace, request: v1.StartOperationRequest, preview: v1.Operation, operation: v1.Operation
) -> int:
    plan = operation.plan
    plan.warnings[:] = dict.fromkeys([*preview.plan.warnings, *plan.warnings])
    has_ended = operation.state in (v1.OPERATION_STATE_FAILED, v1.OPERATION_STATE_CANCELLED)
    has_failed = has_ended and not plan.needs_user
    if has_failed:
        lines = []
        code = EXIT_FAILURE
    elif plan.is_done:
        lines = [plan.text]
        code = 0
    else:
        lines = _unfinished(request, operation)
        code = waiting.EXIT_WAITING
    _show(options, plan, lines)
    in_question = preview.plan.warnings if preview.plan.preview else ()
    for text in plan.warnings:
        if text not in in_question:
            print_warning(text)
    if has_failed:
        print_error(operation.text)
    return code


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
        print_prose(_text(texts), sys.stdout)
    sys.stdout.flush()  # What goes to standard error comes after it.


def _text(texts: Iterable[str]) -> str:
    return "\n".join(printable(line) for text in texts for line in text.splitlines())
