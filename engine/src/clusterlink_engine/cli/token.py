"""Command `clusterlink token new`."""

import argparse
import json
import secrets
import sys

from pydantic import ValidationError

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.cli.shared.output import print_error
from clusterlink_engine.cli.shared.parser import Parser
from clusterlink_engine.settings import Role, Token

_PREFIX = "clusterlink-"  # The prefix lets secret scanners find tokens.
_BYTES = 32


def add(parser: Parser) -> None:
    """Add the command to the parser."""
    new = parser.add_commands().add_parser(
        "new",
        help="create a token",
        description="Prints a new token on standard output, and the matching line for the settings of the engine on "
        "standard error. The token is not stored and cannot be printed again.",
    )
    new.add_argument("name", help="name of the caller that will use the token")
    new.add_argument("--role", choices=list(Role), default=Role.VIEWER, help="role of the caller (default: viewer)")
    new.add_argument("--connector", action="store_true", help="make the token for `clusterlink connect` instead")
    new.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Print a token and its settings, and return the exit code."""
    text = _PREFIX + secrets.token_urlsafe(_BYTES)
    try:
        token = Token(name=options.name, role=options.role, sha256=hash_of(text))
    except ValidationError:
        print_error(f'"{options.name}" is not a valid name; use up to 100 letters, digits and the characters _ . @ -')
        return 2
    print(text)
    if options.connector:
        print(
            f'Store the token now. Give the link this value:\n\nconnector_token_sha256 = "{token.sha256}"',
            file=sys.stderr,
        )
        return 0
    entry = token.model_dump(mode="json")
    fields = ", ".join(f"{key} = {json.dumps(value)}" for key, value in entry.items())
    print(
        "Store the token now, because it cannot be printed again. Add this to the settings of the "
        f"engine:\n\n[api]\ntokens = [{{ {fields} }}]\n\n"
        f"With the Helm chart, add this to its values instead:\n\napi:\n  tokens:\n    - {json.dumps(entry)}",
        file=sys.stderr,
    )
    return 0
