"""Lay out the engine's screens of a disaster and of its commands. `--verbose` shows its long sentences instead."""

import argparse
import shutil
import sys
from collections.abc import Collection

from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared.common import has_terminal, is_confirmed
from clusterlink_engine.cli.shared.output import broken, print_dry_run
from clusterlink_proto import v1

WIDTH = 100

_MIN_WIDTH = 50
_MAX_TEXT = 1_000_000  # A row can name thousands of topics whose applications a user has to stop.
_LABEL = 15
_INDENT = "  "


def add_option(parser: argparse.ArgumentParser) -> None:
    """Add the option for the long form."""
    parser.add_argument("--verbose", action="store_true", help="show all details, codes and advice for Terraform")


def is_wanted(options: argparse.Namespace) -> bool:
    """Return whether a command has a short form, and the options ask for no other."""
    return not getattr(options, "verbose", True) and options.output not in ("json", "yaml")


def applies(options: argparse.Namespace, preview: v1.Operation) -> bool:
    """Return whether an operation is shown in its short form. Some previews have no screen."""
    return is_wanted(options) and preview.digest.HasField("screen")


def text(screen: v1.Screen, shown: Collection[v1.ScreenRow] = ()) -> str:
    """Return the lines of a screen, without the rows that were `shown` already."""
    lines = paragraph(screen.headline)
    for row in (row for row in screen.rows if row not in shown):
        lines += _row(row)
    return "\n".join(lines)


def result(preview: v1.Operation, operation: v1.Operation) -> str:
    """Return the screen of an operation, without what its question has said."""
    was_asked = preview.state != v1.OPERATION_STATE_DONE
    return text(operation.digest.screen, preview.digest.screen.rows if was_asked else ())


def show_dry_run(preview: v1.Operation) -> None:
    """Print the question of a preview, and what must happen first."""
    digest = preview.digest
    print(text(digest.screen))
    if digest.HasField("first_step"):
        print(text(digest.first_step))
    print_dry_run("")


def is_agreed(options: argparse.Namespace, preview: v1.Operation) -> bool:
    """Ask the question of a preview, or say what must happen first. With `--yes`, the engine refuses or waits by itself."""
    digest = preview.digest
    if options.yes or not digest.HasField("first_step"):
        return is_confirmed(options, text(digest.screen))
    if not has_terminal():
        return is_confirmed(options, text(digest.first_step))
    print(text(digest.first_step), file=sys.stderr)
    return False


def paragraph(sentences: str, head: str = "", indent: str = _INDENT) -> list[str]:
    """Return sentences in lines that are not too wide. Their own lines stay apart."""
    lines: list[str] = []
    for part in sentences.splitlines():
        lines += broken(printable(part.strip(), _MAX_TEXT), _width(), indent if lines else head, indent)
    return lines


def _row(row: v1.ScreenRow) -> list[str]:
    head = f"{_INDENT}{printable(row.label):{_LABEL}}" if row.label else _INDENT
    indent = " " * len(head)
    lines = paragraph(row.text, head, indent)
    if not row.command:
        return lines
    # A command that is too wide stays one line, so that it can be pasted.
    command = printable(row.command, _MAX_TEXT)
    if not lines:
        return [head + command]
    if len(lines[-1]) + 1 + len(command) <= _width():
        return [*lines[:-1], f"{lines[-1]} {command}"]
    return [*lines, indent + command]


def _width() -> int:
    columns = shutil.get_terminal_size().columns if sys.stdout.isatty() else WIDTH
    return max(min(columns, WIDTH), _MIN_WIDTH)
