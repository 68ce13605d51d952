"""Shared parts of the commands that call an engine: options, API services and confirmations."""

import argparse
import os
import re
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import grpc

from clusterlink_engine.cli.shared.output import print_error, print_prose
from clusterlink_engine.cli.shared.parser import Parser, add_global_options
from clusterlink_engine.configs.properties import Properties
from clusterlink_proto import durations, v1
from clusterlink_proto.rpc import Stub, method_for
from clusterlink_proto.suggestions import similar

CALL_SECONDS = 60.0

Command = Callable[[grpc.Channel, argparse.Namespace], int]

# A value may contain commas, for example cleanup.policy=compact,delete or JSON. So a comma
# separates two properties only if a name and an equals sign follow.
_NEXT_PROPERTY = re.compile(r",(?=[a-z][a-z0-9._-]*=)")

# Anything else before an equals sign may be a part of a secret, so errors must not repeat it.
_PROPERTY_NAME = re.compile(r"[\w.-]+")


class UsageError(Exception):
    """The arguments are invalid. The message says which one, and what to do."""


def verb(verbs: Any, name: str, text: str, function: Command) -> Parser:
    """Add a command that asks the engine, with the options that all such commands have."""
    parser: Parser = verbs.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.")
    asks_engine(parser, function)
    return parser


def asks_engine(parser: Parser, function: Command) -> None:
    """Mark a command as one that calls the engine, and add the options that all such commands share."""
    add_global_options(parser)
    parser.set_defaults(run=function, asks_engine=True)


def verbs_of(commands: Any, name: str, text: str) -> Any:
    """Add a command that has commands below it, and return the object to which they are added."""
    parser: Parser = commands.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.")
    add_global_options(parser, is_shown=False)
    return parser.add_commands()


def add_properties(parser: argparse.ArgumentParser, what: str) -> None:
    """Add the repeatable option for properties."""
    parser.add_argument(
        "--config", action="append", default=[], metavar="FILE|NAME=VALUE[,...]", help=f"{what}; may be repeated"
    )


def add_question(parser: argparse.ArgumentParser) -> None:
    """Add the option that skips the confirmation of `is_confirmed`."""
    parser.add_argument(
        "--yes",
        action="store_true",
        help="do not ask for confirmation; without a terminal, a command that would ask needs this",
    )


def require_names_or_all(options: argparse.Namespace) -> None:
    """Raise UsageError unless a command either names mirror topics, or means all of one link."""
    if options.all and (options.names or not options.link):
        raise UsageError("--all changes all mirror topics of one link; add --link, and name no mirror topics")
    if not options.all and not options.names:
        raise UsageError("name at least one mirror topic, or use --link LINK --all")


def milliseconds(text: str) -> int:
    """Parse a duration for argparse. A number without a unit means seconds."""
    try:
        return durations.milliseconds(f"{text}s" if text.replace(".", "", 1).isdecimal() else text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def seconds(text: str) -> float:
    """Parse a duration like `milliseconds`."""
    return milliseconds(text) / 1000


def add_direction_option(parser: argparse.ArgumentParser, text: str) -> None:
    """Add the option `--direction`."""
    choices = ["REMOTE_TO_LOCAL", "LOCAL_TO_REMOTE"]
    parser.add_argument("--direction", type=lambda name: name.upper().replace("-", "_"), choices=choices, help=text)


def properties(texts: Iterable[str]) -> Properties:
    """Return the properties of `--config`: each text is a file, or has the form `name=value`, separated by commas.

    Raises:
        UsageError: A part is not a property.
        ConfigError: A file cannot be used.
    """
    found, number = Properties(), 0
    for given in texts:
        if os.path.exists(given):  # noqa: PTH110 - it does not raise for a long text
            from clusterlink_engine.configs import files  # Slow to import.

            found.extend(files.read(Path(given)))
            continue
        for part in _NEXT_PROPERTY.split(given):
            number += 1
            name, equals, value = part.partition("=")
            if not equals or not _PROPERTY_NAME.fullmatch(name.strip()):
                raise UsageError(
                    f"entry {number} of --config is not a property; write it as NAME=VALUE, or name a file that exists"
                )
            found.put(name.strip(), value.strip(), "")
    return found


def has_terminal() -> bool:
    """Return whether a user can respond to a question."""
    return sys.stdin is not None and sys.stdin.isatty()  # None if the caller has closed it.


def is_confirmed(options: argparse.Namespace, what: str, *, only_at_terminal: bool = False) -> bool:
    """Print what will be lost and ask for confirmation, unless `--yes` is given.

    Args:
        options: Parsed arguments.
        what: Consequences of the command. If that is one question, it is also the prompt.
        only_at_terminal: Whether the command continues without a question if there is no terminal.

    Raises:
        UsageError: There is no terminal, so the question cannot be asked.
    """
    is_prompt = what.endswith("?") and "\n" not in what and has_terminal() and not options.yes
    if not is_prompt:
        print_prose(what)
    if options.yes or (only_at_terminal and not has_terminal()):
        return True
    if not has_terminal():
        raise UsageError("there is no terminal to ask for confirmation; add --yes to confirm")
    print(f"{what if is_prompt else 'Continue?'} [y/N] ", end="", file=sys.stderr, flush=True)
    try:
        response = sys.stdin.readline()
    except KeyboardInterrupt:
        response = ""
        print(file=sys.stderr)
    if response.strip().lower() in ("y", "yes"):
        return True
    print_error("cancelled; nothing was changed.")
    return False


def ask(channel: grpc.Channel, request: Any, timeout: float = CALL_SECONDS) -> Any:
    """Call the method of the API that takes a request, and return its response."""
    method = method_for(request.DESCRIPTOR)
    return getattr(Stub(channel, v1.DESCRIPTOR, method.containing_service.name), method.name)(request, timeout=timeout)


def require_link(channel: grpc.Channel, name: str) -> None:
    """Let the engine report a link that does not exist. A list of its mirror topics or events would only be empty."""
    ask(channel, v1.GetLinkRequest(name=name))


def suggestion(channel: grpc.Channel, name: str, link: str) -> str:
    """Return a space and a question with the name that is most like that of an unknown mirror topic, or an empty text.

    The engine does not do this, because one request can have thousands of wrong names, and the search is slow.
    """
    try:
        known = ask(channel, v1.ListMirrorTopicsRequest(link=link)).mirror_topics
    except grpc.RpcError:
        return ""
    return similar(name, [mirror.name for mirror in known])
