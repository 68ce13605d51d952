"""Command `clusterlink replay`: show the engine's preview, ask once, and watch the operation."""

import argparse
import sys

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared import waiting
from clusterlink_engine.cli.shared.common import add_question, ask, asks_engine, is_confirmed, require_link, suggestion
from clusterlink_engine.cli.shared.operations import preview_request
from clusterlink_engine.cli.shared.output import (
    for_scripts,
    is_for_scripts,
    print_dry_run,
    print_error,
    print_warning,
    wrapped,
)
from clusterlink_engine.cli.shared.parser import EXIT_FAILURE, Parser
from clusterlink_proto import v1
from clusterlink_proto.operations.table import OPERATIONS, Verb

_ROW = OPERATIONS[Verb.REPLAY]


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = f"{_ROW.description} The exit code is {waiting.EXIT_WAITING} if it is not complete yet."
    parser.add_argument("link", metavar="LINK")
    parser.add_argument(
        "--topic",
        dest="names",
        action="append",
        required=True,
        metavar="MIRROR_TOPIC",
        help="mirror topic whose lost records are appended; repeatable",
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what would be appended, change nothing")
    parser.add_argument("--timeout", type=int, metavar="SECONDS", help="longest time to wait; the engine continues")
    parser.set_defaults(wait=True)
    add_question(parser)
    asks_engine(parser, _replay)


def _replay(channel: grpc.Channel, options: argparse.Namespace) -> int:
    require_link(channel, options.link)
    request = preview_request(options, _ROW)
    found: v1.Operation = ask(channel, request)
    if _has_failures(channel, found):
        print("Nothing was replayed.", file=sys.stderr)
        return EXIT_FAILURE
    for mirror in (result.mirror_topic for result in found.changes.results if result.mirror_topic.note):
        print(f"Nothing to do for {mirror.name}: {mirror.note}.", file=sys.stderr)
    preview = "\n".join(line for text in found.preview for line in wrapped(printable(text), "", "  ", sys.stderr))
    if options.dry_run or not preview:
        _show(options, found, preview)
        if options.dry_run:
            print_dry_run("")
        return 0
    if not is_confirmed(options, preview):
        return EXIT_FAILURE
    found = waiting.carry_out(channel, options, request, found)
    is_running, is_done = found.state == v1.OPERATION_STATE_RUNNING, found.state == v1.OPERATION_STATE_DONE
    unfinished = (
        f"Not complete: {found.text}\nThe engine continues. Repeat the command to watch it." if is_running else ""
    )
    _show(options, found, found.text if is_done else unfinished)
    for text in found.warnings:
        print_warning(text)
    if not (_has_failures(channel, found) or is_done or is_running):
        print_error(found.text)
    return 0 if is_done else waiting.EXIT_WAITING if is_running else EXIT_FAILURE


def _has_failures(channel: grpc.Channel, found: v1.Operation) -> bool:
    """Print why mirror topics are not replayed, and return whether there are any."""
    failed = [result for result in found.changes.results if result.reason not in ("", "UNFINISHED")]
    for result in failed:
        is_unknown = result.reason == "MIRROR_TOPIC_NOT_FOUND" and len(failed) == 1
        print_error(result.message + (suggestion(channel, result.name, found.link) if is_unknown else ""))
    return bool(failed)


def _show(options: argparse.Namespace, found: v1.Operation, text: str) -> None:
    if is_for_scripts(options):
        for_scripts(options, to_plain(found))
    elif text:
        print(*map(printable, text.splitlines()), sep="\n", flush=True)
