"""Ask for the cost of a copy, and print it."""

import argparse
import sys
from collections.abc import Sequence
from typing import Any

import grpc

from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared.common import ask
from clusterlink_engine.cli.shared.output import content_of, for_scripts, is_for_scripts, table, wrapped
from clusterlink_proto import v1


def try_estimate(channel: grpc.Channel, request: v1.EstimateCopyRequest) -> v1.CopyEstimate | None:
    """Return an estimate, or None if the call fails. No command fails for that."""
    try:
        found: v1.CopyEstimate = ask(channel, request)
    except grpc.RpcError:
        return None
    return found


def print_estimate(options: argparse.Namespace, found: v1.CopyEstimate | None) -> None:
    """Print an estimate on standard error, because programs may read the table above it."""
    if found and found.text and not is_for_scripts(options):
        sys.stdout.flush()
        print(*wrapped(printable(found.text), "", "", sys.stderr), sep="\n", file=sys.stderr)


def show_with_estimate(
    options: argparse.Namespace, message: Any, rows: Sequence[Sequence[str]], found: v1.CopyEstimate | None
) -> None:
    """Print a message or its table, with the estimate for all its topics."""
    if is_for_scripts(options):
        more = {"copy_estimate": content_of(found)} if found else {}
        for_scripts(options, content_of(message) | more)
    else:
        table(rows)
        print_estimate(options, found)
