"""Command `clusterlink replay`: show the engine's preview, ask once, and watch the operation."""

import argparse
import sys

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared import brief, waiting
from clusterlink_engine.cli.shared.common import add_question, ask, asks_engine, is_confirmed, require_link, suggestion
from clusterlink_engine.cli.shared.operations import preview_request
from clusterlink_engine.cli.shared.output import (
    for_scripts,
    is_for_scripts,
    print_dry_run,
    print_error,
    print_prose,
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
        default=[],
        metavar="MIRROR_TOPIC",
        help="only this mirror topic, also with the records of transactions; repeatable",
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what would be appended, change nothing")
    waiting.add_timeout(parser)
    parser.set_defaults(wait=True)
    add_question(parser)
    brief.add_option(parser)
    asks_engine(parser, _replay)


def _replay(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = preview_request(options, _ROW)
    if not ask(channel, v1.ListRecordSetsRequest(link=options.link)).sets:  # The sets of a deleted link stay.
        require_link(channel, options.link)
    preview: v1.Operation = ask(channel, request)
    if _has_failures(channel, preview):
        print("Nothing was replayed.", file=sys.stderr)
        return EXIT_FAILURE
    for mirror in (result.mirror_topic for result in preview.changes.results if result.mirror_topic.note):
        print_prose(printable(f"Nothing to do for {mirror.name}: {mirror.note}."))
    is_brief = brief.applies(options, preview)
    question = brief.text(preview.digest.screen) if is_brief else _long_question(preview)
    if options.dry_run or not preview.preview:
        _show(options, preview, question if preview.preview or not options.names else "")
        if options.dry_run:
            print_dry_run("")
        return 0
    if not is_confirmed(options, question):
        return EXIT_FAILURE
    operation = waiting.carry_out(channel, options, request, preview, is_brief=is_brief)
    if operation.state == v1.OPERATION_STATE_DONE:
        _show(options, operation, brief.result(preview, operation) if is_brief else operation.text)
        return 0
    if operation.state == v1.OPERATION_STATE_RUNNING:
        _show(
            options, operation, f"Not complete: {operation.text}\nThe engine continues. Repeat the command to watch it."
        )
        _has_failures(channel, operation)
        return waiting.EXIT_WAITING
    _show(options, operation, "")
    if not _has_failures(channel, operation):
        print_error(operation.text)
    return EXIT_FAILURE


def _long_question(preview: v1.Operation) -> str:
    return "\n".join(printable(text) for text in [*(preview.preview or [preview.text]), *preview.warnings] if text)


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
        print_prose("\n".join(map(printable, text.splitlines())), sys.stdout)
        sys.stdout.flush()
