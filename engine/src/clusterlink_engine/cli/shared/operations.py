"""Commands and flags from the table of operations."""

import argparse
from collections.abc import Iterable
from typing import Any

from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.cli.shared.common import Command, milliseconds, verb
from clusterlink_engine.cli.shared.parser import Parser
from clusterlink_proto import v1
from clusterlink_proto.operations import messages
from clusterlink_proto.operations.options import Clients, Option, OptionType
from clusterlink_proto.operations.table import OperationSpec

_ARGUMENTS: dict[OptionType, dict[str, Any]] = {
    OptionType.FLAG: {"action": "store_true"},
    OptionType.DURATION: {"type": milliseconds, "metavar": "DURATION"},
    OptionType.COUNT: {"type": int, "metavar": "COUNT", "default": 0},
    OptionType.OFFSET: {"metavar": "OFFSET", "default": "earliest"},
    OptionType.NAMES: {"action": "append", "metavar": "NAME"},
}


def add_mirror_command(mirror: Any, row: OperationSpec, function: Command) -> Parser:
    """Add the command of an operation below `mirror`, with its flags."""
    parser = verb(mirror, row.command.removeprefix("mirror "), row.help, function)
    parser.description = row.description
    parser.set_defaults(row=row)
    if row.of_all:
        parser.add_names("names", "MIRROR_TOPIC")
        parser.add_argument("--link", default="", metavar="LINK", help="name of the link")
        parser.add_argument("--all", action="store_true", help=f"change all {row.of_all} of the link")
        parser.add_argument("--dry-run", action="store_true", help="only show what would happen, change nothing")
    add_flags(parser, row)
    return parser


def add_flags(parser: argparse.ArgumentParser, row: OperationSpec) -> None:
    """Add the flags for the options of an operation."""
    for option in row.offered(Clients.COMMAND_LINE):
        text = row.text_of(option).replace("`", '"')
        parser.add_argument(option.flag, dest=option.name, help=text[0].lower() + text[1:-1], **_arguments(option))


def _arguments(option: Option) -> dict[str, Any]:
    def known(text: str) -> str:
        return next((value for value in option.values if value.lower() == text.lower().replace("-", "_")), text)

    return {"type": known, "choices": option.values} if option.choices else _ARGUMENTS[option.type]


def chosen(options: argparse.Namespace, row: OperationSpec) -> list[Option]:
    """Return the options of an operation whose flags are set."""
    return [option for option in row.offered(Clients.COMMAND_LINE) if getattr(options, option.name)]


def flags_of(options: Iterable[Option]) -> str:
    """Return the flags of some options, for a message."""
    return " and ".join(option.flag for option in options)


def require_copies(preview: v1.Operation) -> None:
    """Raise FailedPreconditionError before a user is asked about a preview whose start the engine would refuse."""
    if preview.confirmation.cannot_set_aside:
        advice = "Correct that. Otherwise an admin can delete them for good with --discard."
        text = " ".join(filter(None, ["Nothing was changed.", preview.last_copies_text, advice]))
        raise FailedPreconditionError(text, reason="CANNOT_SET_ASIDE")


def preview_request(options: argparse.Namespace, row: OperationSpec, **more: Any) -> v1.StartOperationRequest:
    """Return the request for the preview of an operation. `more` has options without a flag of their own."""
    values = {option.name: getattr(options, option.name) for option in chosen(options, row)}
    return messages.preview_request(row, options.link, getattr(options, "names", ()), values | more)
