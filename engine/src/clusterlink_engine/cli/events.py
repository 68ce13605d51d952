"""Command `clusterlink events`: what happened to links and mirror topics, and who did it."""

import argparse
import json
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

import grpc

from clusterlink_engine.api.plain import to_plain
from clusterlink_engine.cli.shared.call import explain
from clusterlink_engine.cli.shared.common import UsageError, ask, asks_engine, require_link
from clusterlink_engine.cli.shared.output import (
    for_scripts,
    is_for_scripts,
    name_of,
    print_error,
    print_rows,
    widths_of,
)
from clusterlink_engine.cli.shared.parser import Parser
from clusterlink_proto import v1

_LIMIT, _MAX_OF_A_CALL = 50, 1_000
_WAIT_MS = 20_000
_RETRY_SECONDS = 1.0

_HEADER = ("TIME (UTC)", "KIND", "LINK", "MIRROR TOPIC", "EVENT")


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = (
        f"{parser.description} The history has the changes of states, all commands with their callers, failures and "
        "losses of data."
    )
    parser.add_argument("--link", default="", metavar="LINK", help="only events of this link")
    parser.add_argument(
        "--mirror-topic", default="", metavar="MIRROR_TOPIC", help="only events of this mirror topic and its link"
    )
    parser.add_argument(
        "--limit", type=int, default=_LIMIT, metavar="N", help=f"show the last N events; default {_LIMIT}"
    )
    parser.add_argument("--follow", action="store_true", help="then print new events until Ctrl-C")
    parser.add_argument(
        "--checks",
        action="store_true",
        help="also show connection tests and dry runs, such as those of Terraform plans; JSON and YAML always have them",
    )
    asks_engine(parser, _run)


def _run(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.limit < 1:
        raise UsageError(f"--limit is {options.limit}; use a number from 1 on")
    if options.follow and options.output == "yaml":
        raise UsageError("--follow cannot print YAML; use -o json, which prints one object per line")
    events, position = _newest(channel, options)
    if not events and options.link:
        require_link(channel, options.link)
    printer = _Printer(options)
    if not options.follow:
        printer.show(events)
        return 0
    printer.follow(events)
    with suppress(KeyboardInterrupt):  # This is how the command ends.
        for new in _later(channel, options, position):
            printer.follow(new)
    return 0


def _request(options: argparse.Namespace, **fields: Any) -> v1.ListEventsRequest:
    is_short = not (options.checks or is_for_scripts(options))  # A script that archives events must get all of them.
    return v1.ListEventsRequest(link=options.link, mirror_topic=options.mirror_topic, without_checks=is_short, **fields)


def _newest(channel: grpc.Channel, options: argparse.Namespace) -> tuple[list[v1.Event], str]:
    """Return the newest events, the oldest first, and the position after them.

    Filters may select few events, so this can take several calls.
    """
    events: list[v1.Event] = []
    position = before = ""
    while True:
        count = min(options.limit - len(events), _MAX_OF_A_CALL)
        request = _request(options, before=before, limit=count)
        response = ask(channel, request)
        events = [*response.events, *events]
        position, before = position or response.position, response.earlier
        if not before or len(events) >= options.limit:
            return events, position


def _later(channel: grpc.Channel, options: argparse.Namespace, position: str) -> Iterator[Sequence[v1.Event]]:
    """Yield new events as they happen. The engine can be restarted meanwhile."""
    complaint = ""
    request = _request(options, wait_ms=_WAIT_MS, position=position)
    while True:
        try:
            response = ask(channel, request)
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise
            if complaint != (complaint := explain(error, options)):
                print_error(f"{complaint}; trying again")
            time.sleep(_RETRY_SECONDS)
            continue
        complaint, request.position = "", response.position
        yield response.events


class _Printer:
    """Prints events as the options ask for it. All rows of a table have the same columns, also later ones."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._widths: list[int] = []

    def show(self, events: Sequence[v1.Event]) -> None:
        """Print all events at once."""
        if is_for_scripts(self._options):
            for_scripts(self._options, [to_plain(event) for event in events])
        elif events:
            self._print_rows([_HEADER, *map(_row, events)])
        else:
            print("There are no events.")

    def follow(self, events: Sequence[v1.Event]) -> None:
        """Print events now, before others happen."""
        if is_for_scripts(self._options):
            for event in events:
                print(json.dumps(to_plain(event)))
        elif events:
            self._print_rows([*([] if self._widths else [_HEADER]), *map(_row, events)])
        sys.stdout.flush()

    def _print_rows(self, rows: Sequence[Sequence[str]]) -> None:
        widths = widths_of(rows)
        self._widths = [max(pair) for pair in zip(widths, self._widths or widths, strict=True)]
        print_rows(rows, self._widths)


def _row(event: v1.Event) -> tuple[str, ...]:
    topics = event.mirror_topic or (f"{event.mirror_topic_count:,} topics" if event.mirror_topic_count else "")
    caller = f"{event.caller} ({event.client})" if event.client else event.caller
    subject = caller if event.kind == v1.EVENT_KIND_COMMAND else event.state
    return (
        f"{event.time.ToDatetime():%Y-%m-%d %H:%M:%S}",
        name_of(v1.EventKind, event.kind),
        event.link,
        topics,
        f"{subject}: {event.message}" if subject else event.message,
    )
