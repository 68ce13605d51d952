"""Page of the command line, from its parser. An option that several commands share is explained once."""

import argparse
from collections import Counter
from collections.abc import Iterator

from clusterlink_engine.cli import main
from clusterlink_engine.cli.shared.parser import GLOBAL, Parser
from generator.markdown import Entry, codes, definitions, paragraph


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        """
        `clusterlink help COMMAND` prints all arguments of a command, and examples. The exit code is 0 for success, 2 if
        arguments or settings are wrong, 3 if the command still waits when `--timeout` ends, and 1 for other failures,
        also of one among several mirror topics. Ctrl-C ends only the waiting: the engine continues what has started.
        """
    )
    root = main.make_parser()
    commands = {name: (parser, _arguments(parser)) for name, parser in _commands(root)}
    shared = _shared(Counter(entry for _, entries in commands.values() for entry in entries))
    lines += ["## Options of all commands that ask an engine", "", "They can stand anywhere in the command.", ""]
    lines += definitions(_arguments(root, keep=GLOBAL))
    lines += ["## Shared options", "", "A command that names one of these without an explanation has this meaning.", ""]
    lines += definitions(shared)
    for name, (parser, entries) in commands.items():
        named = dict.fromkeys(
            entry.name.split()[0].rstrip(",") for entry in entries if entry in shared or not entry.text
        )
        lines += [f"## `{name}`", "", *paragraph(parser.description)]
        lines += [f"* {codes(named)}"] if named else []
        lines += definitions(entry for entry in entries if entry.text and entry not in shared)
    return "Command line", lines


def _shared(uses: Counter[Entry]) -> list[Entry]:
    """Return the most frequent meaning of each option, if several commands have it."""
    found: dict[str, Entry] = {}
    for entry, count in uses.most_common():
        if count > 1 and entry.name.startswith("-"):
            found.setdefault(entry.name.split()[0].rstrip(","), entry)
    return [found[option] for option in sorted(found)]


def _commands(parser: Parser, path: str = "") -> Iterator[tuple[str, Parser]]:
    """Yield every command that has no commands below it."""
    for name, below in parser.commands.items():
        if below.commands:
            yield from _commands(below, f"{path}{name} ")
        else:
            yield f"{path}{name}", below


def _arguments(parser: Parser, keep: tuple[str, ...] = ()) -> list[Entry]:
    parser.format_help()  # adds the arguments
    everywhere = GLOBAL if set(GLOBAL) <= parser.accepted else ()
    entries = []
    for action in parser._actions:
        is_wanted = action.dest in keep if keep else action.dest not in ("help", *everywhere)
        if action.help != argparse.SUPPRESS and is_wanted:
            value = action.metavar or "|".join(map(str, action.choices or ())) or action.dest.upper()
            shown = ", ".join(action.option_strings) + (f" {value}" if action.nargs != 0 else "")
            entries.append(Entry(shown.strip(), (action.help or "").replace("%%", "%")))
    return entries
