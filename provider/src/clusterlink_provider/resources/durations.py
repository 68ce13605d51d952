"""Attributes that are durations, and the time limits of resources."""

from collections.abc import Callable, Mapping
from typing import Final

from clusterlink_proto import durations
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.schema import Attribute, optional

DEFAULTS: Final = {"create": "2m", "update": "2m", "delete": "5m"}


def milliseconds(text: str) -> int:
    """Parse a duration.

    Raises:
        ValueError: This is not a duration above zero. In the API, 0 would stand for a default.
    """
    if value := durations.milliseconds(text):
        return value
    raise ValueError(f'"{text}" is too short; write a duration above zero, like {durations.EXAMPLES}')


def seconds(text: str) -> float:
    """Parse a duration like `milliseconds`."""
    return milliseconds(text) / 1000


def valid_duration(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Check a duration."""
    try:
        seconds(value)
    except ValueError as error:
        diagnostics.error("Invalid duration", f"{error}.", path)


def timeouts_attribute(exceptions: Mapping[str, str] | None = None) -> Attribute:
    """Return the attribute `timeouts` of a resource. `exceptions` continue the sentence about the default of an operation."""
    return Attribute(
        description="Time limits of operations, as durations such as `30s`, `2m` or `1h30m`. A change only updates Terraform's "
        "state.",
        optional=True,
        computed=True,
        default=None,
        nested={
            name: optional(
                f"Time limit of {name}, including retries. Default `{default}`{(exceptions or {}).get(name, '')}. "
                "A change only updates Terraform's state.",
                cty.STRING,
                valid_duration,
            )
            for name, default in DEFAULTS.items()
        },
    )


def timeout(state: dict[str, Value], operation: str) -> float:
    """Return the time limit of an operation in seconds."""
    given = (state.get("timeouts") or {}).get(operation)
    return seconds(given or DEFAULTS[operation])


def duration_between(shortest: str, longest: str) -> Callable[[Value, Path, Diagnostics], None]:
    """Return a validator for durations in a range."""

    def check(value: Value, path: Path, diagnostics: Diagnostics) -> None:
        try:
            if not milliseconds(shortest) <= milliseconds(value) <= milliseconds(longest):
                expected = f'Expected a duration from {shortest} to {longest}, got "{value}".'
                diagnostics.error(f"Invalid {path[-1]}", expected, path)
        except ValueError:
            valid_duration(value, path, diagnostics)

    return check
