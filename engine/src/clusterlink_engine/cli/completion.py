"""Command `clusterlink completion`: completion of commands, options and names in bash, zsh and fish.

The scripts are those of argcomplete. They run `clusterlink` with the line in the environment, and `complete` responds.
"""

import argparse
import os
from collections.abc import Iterable
from typing import Any

import argcomplete
from argcomplete.completers import BaseCompleter, FilesCompleter

from clusterlink_engine.cli.shared.parser import Parser


def add(parser: Parser) -> None:
    """Add the arguments."""
    parser.description = (
        "Prints a script that lets a shell complete commands, options, links, mirror topics and routes."
    )
    parser.add_argument("shell", choices=("bash", "zsh", "fish"), metavar="SHELL", help="bash, zsh or fish")
    parser.set_defaults(run=_print_script)


def _print_script(options: argparse.Namespace) -> int:
    print(argcomplete.shellcode(["clusterlink"], shell=options.shell), end="")
    return 0


def complete(root: Parser) -> None:
    """Tell the shell what the word at its cursor can become, and end the process."""
    # The library must see the arguments of a command before it parses them. To add those of all commands is slow.
    for word in os.environ.get("COMP_LINE", "").split():
        if word in root.commands:
            root.commands[word].fill()
    argcomplete.autocomplete(root, always_complete_options=False, default_completer=_Values(root))


class _Values(BaseCompleter):
    """Candidates for an argument that has no fixed choices."""

    def __init__(self, root: Parser) -> None:
        self._root = root

    def __call__(
        self, *, prefix: str, action: argparse.Action, parsed_args: argparse.Namespace, **_: Any
    ) -> Iterable[str]:
        if action.metavar == "COMMAND":
            return _commands_below(self._root, getattr(parsed_args, action.dest) or ())
        if action.metavar in ("LINK", "MIRROR_TOPIC", "ROUTE"):
            return _names(str(action.metavar), parsed_args)
        return FilesCompleter()(prefix)


def _commands_below(parser: Parser, words: Iterable[str]) -> list[str]:
    for word in words:
        if word not in parser.commands:
            return []
        parser = parser.commands[word]
    return list(parser.commands)


def _names(kind: str, given: argparse.Namespace) -> list[str]:
    """Ask the engine for names. An engine that does not respond has no names to offer."""
    import grpc  # Slow to import, and not needed for commands and options.

    from clusterlink_engine.cli.shared.call import connect
    from clusterlink_engine.cli.shared.common import UsageError, ask
    from clusterlink_engine.configs.errors import ConfigError
    from clusterlink_proto import v1
    from clusterlink_proto.channel import CredentialsError

    try:
        with connect(given) as channel:
            if kind == "LINK":
                return [link.name for link in ask(channel, v1.ListLinksRequest(), timeout=1).links]
            if kind == "ROUTE":
                return [route.name for route in ask(channel, v1.ListRoutesRequest(), timeout=1).routes]
            request = v1.ListMirrorTopicsRequest(link=getattr(given, "link", None) or "")
            return [topic.name for topic in ask(channel, request, timeout=1).mirror_topics]
    except (grpc.RpcError, UsageError, ConfigError, CredentialsError):
        return []
