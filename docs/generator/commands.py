"""Page of the command line, from its parser: what each command does, and which arguments it takes."""

import argparse
from collections.abc import Iterator

from clusterlink_engine.cli import main
from clusterlink_engine.cli.shared.parser import GLOBAL, Parser
from clusterlink_proto import durations
from generator.markdown import Entry, codes, definitions, paragraph

# A longer list of arguments is not repeated for a second command.
_MAX_REPEATED = 6


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        """
        This page says what each command does, and names its arguments. `clusterlink help COMMAND` explains each
        argument, and has examples.
        """
    )
    lines += paragraph(
        """
        The exit code is 0 for success, 2 if arguments or settings are wrong, 3 if the command still waits when `--timeout`
        ends, and 1 for other failures, also of one among several mirror topics. Ctrl-C ends only the waiting: the engine
        continues what has started.
        """
    )
    lines += paragraph(
        """
        Commands refuse an engine that is older than the command line, and change nothing then. The third number of a
        version does not count. `health` and `gateway serve` do not check the version.
        """
    )
    root = main.make_parser()
    lines += paragraph(
        f"Write a duration like {durations.EXAMPLES}, as in Terraform. A number alone means seconds, except for `--retention`."
    )
    lines += ["## Options of all commands that ask an engine", "", "They can stand anywhere in the command.", ""]
    lines += definitions(_explained(action) for action in _shown(root) if action.dest in GLOBAL)
    first: dict[tuple[str, ...], str] = {}
    for name, parser in _commands(root):
        lines += [f"## `{name}`", "", *paragraph(parser.description)]
        arguments = _arguments(parser)
        earlier = first.setdefault(arguments, name)
        if earlier != name and len(arguments) > _MAX_REPEATED:
            lines += paragraph(f"It has the arguments of `{earlier}`.")
        else:
            lines += paragraph(f"Arguments: {codes(arguments)}") if arguments else []
    return "Command line", lines


def _commands(parser: Parser, path: str = "") -> Iterator[tuple[str, Parser]]:
    """Yield every command that has no commands below it."""
    for name, below in parser.commands.items():
        if below.commands:
            yield from _commands(below, f"{path}{name} ")
        else:
            yield f"{path}{name}", below


def _shown(parser: Parser) -> list[argparse.Action]:
    parser.format_help()  # adds the arguments
    return [action for action in parser._actions if action.help != argparse.SUPPRESS and action.dest != "help"]


def _arguments(parser: Parser) -> tuple[str, ...]:
    """Return the names of a command's own arguments, the positional ones first."""
    shown = _shown(parser)
    everywhere = GLOBAL if set(GLOBAL) <= parser.accepted else ()
    own = [action for action in shown if action.dest not in everywhere]
    positional = dict.fromkeys(_value(action) for action in own if not action.option_strings)
    return (*positional, *(action.option_strings[0] for action in own if action.option_strings))


def _value(action: argparse.Action) -> str:
    return str(action.metavar or "|".join(map(str, action.choices or ())) or action.dest.upper())


def _explained(action: argparse.Action) -> Entry:
    name = ", ".join(action.option_strings) + (f" {_value(action)}" if action.nargs != 0 else "")
    return Entry(name, (action.help or "").replace("%%", "%"))
