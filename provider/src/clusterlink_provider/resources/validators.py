"""Checks of single values that several attributes use."""

import re
from collections.abc import Sequence
from datetime import datetime

from clusterlink_proto.link.addresses import bootstrap_addresses, check_registry_url
from clusterlink_provider.framework.cty import Unknown, Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.schema import Validator

_LEGAL = re.compile(r"^[a-zA-Z0-9._-]+$")
# Python's parser accepts more than RFC 3339, such as weeks and times without minutes.
_RFC_3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)", re.ASCII)
_KAFKA_NAME = re.compile(r"[A-Z_]+")
# Kafka's limit for the name of a topic.
TOPIC_NAME_LIMIT = 249

ALL_OR_NONE = "An empty set could mean all or none."
"""Why a set whose default is everything must not be empty."""


def any_of(choices: Sequence[str]) -> str:
    """Format choices for a sentence: `"a", "b" or "c"`."""
    *others, last = (f'"{choice}"' for choice in choices)
    return f"{', '.join(others)} or {last}" if others else last


def _for_attribute(path: Path) -> str:
    """Name the attribute if it lies deeper than Terraform can point."""
    return f" for {path[-1]}" if len(path) > 2 else ""


def one_of(*allowed: str, later: tuple[str, ...] = ()) -> Validator:
    """Return a check for a fixed list. Values in `later` are reported as not supported yet."""

    def check(value: Value, path: Path, diagnostics: Diagnostics) -> None:
        choices = any_of(allowed) + _for_attribute(path)
        if value in later:
            diagnostics.error(
                "Not supported yet", f'This version of clusterlink does not support "{value}" yet. Use {choices}.', path
            )
        elif value not in allowed:
            diagnostics.error("Invalid value", f'Expected {choices}, got "{value}".', path)

    return check


def at_least(minimum: int, unit: str = "") -> Validator:
    """Return a check for a whole number with a lower bound."""

    def check(value: Value, path: Path, diagnostics: Diagnostics) -> None:
        if not isinstance(value, int):
            diagnostics.error("Invalid value", f"Expected a whole number, got {value}.", path)
        elif value < minimum:
            diagnostics.error("Value too small", f"Expected at least {minimum}{unit}, got {value}{unit}.", path)

    return check


def kafka_name(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check that a name is in upper case, because Kafka returns it that way.

    The engine checks the name itself.
    """
    if not _KAFKA_NAME.fullmatch(value):
        detail = f'Expected a name in upper case, such as "ANY" or "TOPIC", for {path[-1]}, got "{value}".'
        diagnostics.error("Invalid filter", detail, path)


def legal_name(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check a name of a link or topic, or a part of such a name."""
    if not value:
        diagnostics.error("Invalid name", "The name is empty. Set a name.", path)
    elif not _LEGAL.match(value) or value in {".", ".."}:
        diagnostics.error(
            "Invalid name",
            f'"{value}" is not a valid name. Use only ASCII letters and digits, ".", "_" and "-".',
            path,
        )
    elif len(value) > TOPIC_NAME_LIMIT:
        diagnostics.error(
            "Name too long", f"The name has {len(value)} characters, but the limit is {TOPIC_NAME_LIMIT}.", path
        )


def legal_names(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check a set of names."""
    for element in value:
        if not isinstance(element, Unknown):
            legal_name(element, path, diagnostics)


def not_blank(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check that a string is not empty. The message does not show it, because it may be a secret."""
    if not value:
        diagnostics.error("Empty value", f"The value{_for_attribute(path)} is empty. Set a value.", path)


def start_offset(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check the start offset of mirror topics."""
    if value in {"earliest", "latest"}:
        return
    if not _RFC_3339.fullmatch(value) or not _is_time(value):
        diagnostics.error(
            "Invalid start offset",
            f'Expected "earliest", "latest" or an RFC 3339 time such as "2026-01-31T00:00:00Z", got "{value}".',
            path,
        )
    elif datetime.fromisoformat(value).timestamp() < 0:
        diagnostics.error("Invalid start offset", f'"{value}" is before 1970. Use "earliest" instead.', path)


def _is_time(value: str) -> bool:
    try:
        datetime.fromisoformat(value)
    except ValueError:
        return False
    return True


def not_empty(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check that a collection has elements."""
    if not len(value):
        diagnostics.error("Empty value", "Expected at least one element.", path)


def broker_addresses(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check a set of addresses.

    The path ends at the set, because Terraform cannot address its elements.
    """
    for element in value:
        if not isinstance(element, Unknown):
            check_address(element or "", "", path, diagnostics)


def registry_url(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check the URL of a schema registry."""
    try:
        check_registry_url(value)
    except ValueError as error:
        diagnostics.error("Invalid URL", f"The value{_for_attribute(path)} is invalid: {error}.", path)


def check_address(text: str, protocol: str, path: Path, diagnostics: Diagnostics) -> bool:
    """Check an address for a security protocol, and return whether it is valid.

    An empty protocol matches any.
    """
    try:
        bootstrap_addresses([text], protocol)
    except ValueError as error:
        diagnostics.error("Invalid address", f"{error}.", path)
        return False
    return True
