"""Print responses of the engine: tables for people, JSON or YAML for scripts."""

import argparse
import json
import re
import shutil
import sys
from collections.abc import Iterable, Sequence
from typing import Any, TextIO

from clusterlink_engine.base.printable import printable
from clusterlink_proto import stray_secrets

# A longer cell moves the rest of its own row, and does not widen the table.
_WIDEST = 60

# The last column is not wrapped if a terminal has less space for it.
_NARROWEST = 30

# What no line break may part.
_WORD = re.compile(
    r'\S*"[^"]*"\S*'  # A name in quotes. Otherwise a client could put a command on a line of its own.
    r"|\S*`[^`]*`\S*"  # A command in backticks.
    r"|(?<=: )clusterlink [a-z].*"  # A command that ends its text.
    r"|\S*\d (s|min|h|[kMGT]B|UTC)\b\S*"  # A number with its unit.
    r"|\d+ [A-Z][a-z]+ \d{4}\S*"  # A date.
    r"|--topic \S+|\S+"
)


def show(options: argparse.Namespace, message: Any, header: Sequence[str] | None, rows: Iterable[Sequence[str]]) -> int:
    """Print a message, or its rows as a table if the options ask for one, and return exit code 0."""
    if is_for_scripts(options):
        for_scripts(options, content_of(message))
    else:
        table([*([header] if header else []), *rows])
    return 0


def content_of(message: Any) -> Any:
    """Return a message as dictionaries, lists and plain values."""
    from clusterlink_engine.api.plain import to_plain

    return to_plain(message)


def is_for_scripts(options: argparse.Namespace) -> bool:
    """Return whether the user selected JSON or YAML."""
    return options.output in ("json", "yaml")


def for_scripts(options: argparse.Namespace, content: Any) -> None:
    """Print dictionaries, lists and plain values as JSON or YAML."""
    if options.output == "yaml":
        import yaml  # Slow to import, and not needed otherwise.

        print(yaml.safe_dump(content, sort_keys=False), end="")
    else:
        print(json.dumps(content, indent=2))


def table(rows: Sequence[Sequence[str]], file: TextIO | None = None) -> None:
    """Print rows in columns and escape control characters. Print nothing if there are no rows."""
    print_rows(rows, widths_of(rows), file)


def widths_of(rows: Sequence[Sequence[str]]) -> list[int]:
    """Return the width of each column."""
    return [
        max((len(cell) for cell in map(printable, column) if len(cell) <= _WIDEST), default=0)
        for column in zip(*rows, strict=True)
    ]


def print_rows(rows: Iterable[Sequence[str]], widths: Sequence[int], file: TextIO | None = None) -> None:
    """Print rows in columns of these widths and escape control characters. At a terminal, wrap the last column."""
    file = file or sys.stdout
    indent = " " * sum(width + 2 for width in widths[:-1])
    for row in rows:
        *cells, last = map(printable, row)
        head = "".join(f"{cell:{width}}  " for cell, width in zip(cells, widths[:-1], strict=True))
        for line in wrapped(last, head, indent, file):
            print(line.rstrip(), file=file)


def wrapped(text: str, head: str, indent: str, file: TextIO) -> list[str]:
    """Return a text in lines that fit into the terminal.

    Args:
        text: Text without control characters.
        head: Beginning of the first line.
        indent: Beginning of the other lines.
        file: Where the lines are printed. If this is not a terminal, or too narrow, there is only one line.
    """
    width = shutil.get_terminal_size().columns
    if not file.isatty() or width - len(indent) < _NARROWEST:
        return [head + text]
    return broken(text, width, head, indent)


def broken(text: str, width: int, head: str, indent: str) -> list[str]:
    """Return a text in lines of a width. They break between words, and never within a command."""
    if len(head + text) <= width:
        return [head + text]
    lines = [head]
    end = 0
    for word in _WORD.finditer(text):
        extended = lines[-1] + text[end : word.end()]
        if end and len(extended) > width:
            lines.append(indent + word[0])
        else:
            lines[-1] = extended
        end = word.end()
    return lines


def print_prose(text: str, file: TextIO | None = None) -> None:
    """Print lines without control characters on standard error. A terminal would break long ones within words."""
    file = file or sys.stderr
    for line in text.split("\n"):
        sentences = line.lstrip(" ")
        head = line.removesuffix(sentences)
        print(*wrapped(sentences, head, f"{head}  ", file), sep="\n", file=file)


def print_error(text: str) -> None:
    """Print an error message on standard error and escape control characters."""
    print_prose(f"clusterlink: {printable(stray_secrets.hide(text))}")


def print_warning(text: str) -> None:
    """Print a warning on standard error and escape control characters."""
    print_error(f"warning: {text}")


def print_dry_run(text: str) -> None:
    """Say on standard error, below the result, that a command has changed nothing. `text` says what it has checked."""
    sys.stdout.flush()
    print(f"Dry run: nothing was changed. {printable(text)}".rstrip(), file=sys.stderr)


def name_of(enum: Any, value: int) -> str:
    """Return the name of an enum value without the prefix of the enum."""
    from clusterlink_engine.api.plain import short_name

    return short_name(enum.DESCRIPTOR, value)


def number(value: int) -> str:
    """Return a number as text, or an empty text if the number is unknown."""
    return "" if value < 0 else str(value)
