"""Argument parser: the options of all commands that ask an engine, help with examples, and suggestions for mistypes."""

import argparse
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, NoReturn

from clusterlink_engine.base.printable import printable
from clusterlink_engine.cli.shared.examples import EXAMPLES
from clusterlink_proto import stray_secrets

DEFAULT_PORT = 7171
DEFAULT_ENDPOINT = f"127.0.0.1:{DEFAULT_PORT}"
ENDPOINT_VARIABLE = "CLUSTERLINK_ENDPOINT"
CA_VARIABLE = "CLUSTERLINK_CA_FILE"
TOKEN_VARIABLE = "CLUSTERLINK_TOKEN"  # noqa: S105 - the name of the variable
FORMS = ("table", "json", "yaml")

EXIT_FAILURE, EXIT_BAD_ARGUMENTS = 1, 2


class Parser(argparse.ArgumentParser):
    """Parser of one command. A command that has commands below it prints its help if none is given.

    Args:
        fill: Function that adds the arguments. It is called when they are needed, because the modules of commands
            are slow to import.
        arguments: Arguments of `ArgumentParser`.
    """

    def __init__(self, *, fill: Callable[["Parser"], None] | None = None, **arguments: Any) -> None:
        super().__init__(allow_abbrev=False, **arguments)
        self._positionals.title = "arguments"
        self._fill_later = fill
        self._commands: Any = None
        self._names = ""  # Argument that takes any number of names.
        self.optional_word = ""  # Word that may stand before the command, and means nothing.
        self.tasks: dict[str, Sequence[str]] = {}  # Headings in the help for the commands below. Others come last.
        self.accepted: set[str] = set()  # Global options that this command can use.

    def fill(self) -> None:
        """Add the arguments, unless this was done already."""
        if self._fill_later is not None:
            fill, self._fill_later = self._fill_later, None
            fill(self)

    def add_commands(self, dest: str = argparse.SUPPRESS) -> Any:
        """Return the object to which commands below this one are added."""
        self._positionals.title = "commands"
        self._commands = self.add_subparsers(dest=dest, metavar="COMMAND")
        self.set_defaults(run=self._without_command, asks_engine=False)
        return self._commands

    @property
    def commands(self) -> dict[str, "Parser"]:
        """Commands below this one, by name."""
        self.fill()
        return dict(self._commands.choices) if self._commands is not None else {}

    def option(self, name: str) -> argparse.Action | None:
        """Return an option by its exact name."""
        self.fill()
        return self._option_string_actions.get(name)

    def add_names(self, dest: str, metavar: str) -> None:
        """Add an argument for any number of names, which may also stand between and after options."""
        self.add_argument(dest, nargs="*", metavar=metavar)
        self._names = dest

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse arguments, and end the program with a suggestion if one of them is unknown."""
        self.fill()
        given = sys.argv[1:] if args is None else list(args)
        command_at = self._check_options(given)
        if self.optional_word and given[command_at : command_at + 1] == [self.optional_word]:
            del given[command_at]
        options, unknown = super().parse_known_args(given, namespace)
        if self._names and not any(text.startswith("-") for text in unknown):
            getattr(options, self._names).extend(unknown)  # `argparse` only takes those before the first option.
            unknown = []
        if unknown and stray_secrets.has_secret(" ".join(given)):
            self.error("unexpected argument, which may be a part of a secret; put values with spaces in quotes")
        if unknown:
            self.error(f'unexpected argument "{unknown[0]}"')
        if not hasattr(options, "parser"):  # No command below this one has parsed them.
            options.parser = self
        return options, unknown

    def format_help(self) -> str:
        """Return the help, which ends with examples."""
        self.fill()
        if self.usage is None:
            # The options of all commands would hide those of this one.
            own = [action for action in self._actions if action.dest not in (*GLOBAL, "help")]
            formatter = self._get_formatter()
            formatter.add_usage(None, own, [])
            self.usage = formatter.format_help().removeprefix("usage: ").strip().replace("%", "%%")
        examples = EXAMPLES.get(self.prog.removeprefix("clusterlink").strip(), ())
        lines = ["", "examples:", *(f"  {example}" for example in examples), ""] if examples else [""]
        text = self._help_by_task() if self.tasks else super().format_help()
        return text.rstrip("\n") + "\n".join(["", *lines]).rstrip("\n") + "\n"

    def _help_by_task(self) -> str:
        formatter = self._get_formatter()
        formatter.add_usage(self.usage, [], [])
        formatter.add_text(self.description)
        left = {entry.dest: entry for entry in self._commands._get_subactions()}  # noqa: SLF001 - as argparse does it
        sections = {task: [left.pop(name) for name in names] for task, names in self.tasks.items()}
        for title, entries in (sections | {"rarely needed": [*left.values()]}).items():
            formatter.start_section(title)
            formatter.add_arguments(entries)
            formatter.end_section()
        return formatter.format_help()

    def error(self, message: str) -> NoReturn:
        """Print what is wrong with the arguments, and where to find help."""
        message = stray_secrets.hide(message).replace("invalid int value:", "not a whole number:")
        print(f"clusterlink: {printable(message)}\nSee `{self.prog} --help`.", file=sys.stderr)
        sys.exit(EXIT_BAD_ARGUMENTS)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Suggest the nearest value. `argparse` calls this for commands and for options with choices."""
        if action.choices is None or value in action.choices:
            return
        if action is self._commands:
            hint = did_you_mean(str(value), action.choices) or self._did_you_mean_below(str(value))
            raise argparse.ArgumentError(None, f'unknown command "{value}"{hint}')
        name = "/".join(action.option_strings) or action.metavar
        raise argparse.ArgumentError(
            None, f'"{value}" is not valid for {name}; use {", ".join(map(str, action.choices))}'
        )

    def _did_you_mean_below(self, wrong: str) -> str:
        """Return the end of a message about an unknown command: the commands whose last word it is, or nothing."""
        begin = self.prog.removeprefix("clusterlink").strip()
        found = [name for name in EXAMPLES if name.startswith(begin) and name.endswith(f" {wrong}")]
        return f"; did you mean {' or '.join(found)}?" if found else ""

    def _check_options(self, arguments: Sequence[str]) -> int:
        """Report an unknown option first, because it often causes other errors. Return the position of the command."""
        position = 0
        while position < len(arguments):
            text = arguments[position]
            position += 1
            if text == "--" or (self._commands is not None and not text.startswith("-")):
                return position - 1  # The other arguments belong to the command below this one.
            name, equals, _ = text.partition("=")
            action = self._option_string_actions.get(name)
            if action is not None:
                position += not equals and action.nargs is None  # The value of an option may begin with anything.
            elif text.startswith("--") and " " not in name:
                self.error(f"unknown option {name}{did_you_mean(name, self._option_string_actions)}")
        return position

    def _without_command(self, _: argparse.Namespace) -> int:
        self.print_help(sys.stderr)
        return EXIT_BAD_ARGUMENTS


def _form(text: str) -> str:
    return "table" if text == "human" else text  # Confluent's name for it.


def add_global_options(parser: Parser, *, is_root: bool = False, is_shown: bool = True) -> None:
    """Add the options that can stand anywhere: before, between and after the commands.

    Only the root has defaults. Otherwise the default of a command would replace a value that stands before it.
    """
    group = parser.add_argument_group("options of all commands that ask an engine") if is_shown else parser

    def add(*names: str, text: str, **arguments: Any) -> None:
        default = None if is_root else argparse.SUPPRESS
        group.add_argument(*names, default=default, help=text if is_shown else argparse.SUPPRESS, **arguments)

    add("-o", "--output", type=_form, choices=FORMS, text="output format; default table")
    add(
        "--engine",
        metavar="HOST[:PORT]",
        text=f"address of the engine, or several with commas; default ${ENDPOINT_VARIABLE}, or {DEFAULT_ENDPOINT}",
    )
    add(
        "--token-file",
        type=Path,
        metavar="FILE",
        text=f"file with the API token; default: the token in ${TOKEN_VARIABLE}",
    )
    add("--tls", action="store_true", text="use TLS and trust the CAs of this system")
    add(
        "--ca-file",
        type=Path,
        metavar="FILE",
        text=f"use TLS and trust the CAs in this file (PEM); default ${CA_VARIABLE}",
    )
    add("--certificate-file", type=Path, metavar="FILE", text="client certificate (PEM)")
    add("--key-file", type=Path, metavar="FILE", text="private key of the client certificate (PEM)")
    add(
        "--server-name",
        metavar="HOST",
        text="use TLS, and expect this name in the engine's certificate; default $CLUSTERLINK_SERVER_NAME, or its host",
    )
    add("--engine-proxy", metavar="URL", text="HTTP proxy for the connection to the engine; default $CLUSTERLINK_PROXY")
    parser.accepted.update(GLOBAL)


# Names of the global options in the parsed arguments.
GLOBAL = (
    "output",
    "engine",
    "token_file",
    "tls",
    "ca_file",
    "certificate_file",
    "key_file",
    "server_name",
    "engine_proxy",
)


def check_global_options(options: argparse.Namespace) -> None:
    """End the program if a global option was given to a command that cannot use it."""
    parser: Parser = options.parser
    for name in GLOBAL:
        if getattr(options, name, None) and name not in parser.accepted:
            parser.error(f"{parser.prog} has no option --{name.replace('_', '-')}")


def did_you_mean(wrong: str, known: Iterable[str]) -> str:
    """Return the end of a message about an unknown name: a similar one as a question, or nothing."""
    from difflib import get_close_matches  # Needed only for mistakes.

    close = get_close_matches(wrong, list(known), 1, 0.7)
    return f"; did you mean {close[0]}?" if close else ""
