"""The options of a promote or reverse, which the resource and the actions share."""

import math
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import is_known
from clusterlink_provider.framework.schema import Attribute, optional
from clusterlink_provider.resources import durations

_MAX_QUIET_SECONDS: Final = 24 * 3600


def _valid_quiet_time(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    try:
        is_too_long = durations.seconds(value) > _MAX_QUIET_SECONDS
    except ValueError:
        return  # `valid_duration` reports it.
    if is_too_long:
        diagnostics.error(
            "Duration too long", f'quiet_for is "{value}", but the limit is one day. Use 24h or less.', path
        )


QUIET_FOR: Final = optional(
    "Time for which nothing may be written to the source topic, such as `30s` or `2m`. Choose more than the "
    "longest pause of its producers. Default: none.",
    cty.STRING,
    durations.valid_duration,
    _valid_quiet_time,
)
IGNORE_GROUPS: Final = optional(
    "Whether to go on while consumer groups with members have not processed all records at the source. They "
    "process records again when they move. Default `false`.",
    cty.BOOL,
)


def block_producers_attribute(how_to_lift: str) -> Attribute:
    """Return the attribute `block_producers`."""
    return optional(
        "Whether the source topic rejects producers from the end of the promote on, so that no record stays "
        f"behind. This needs ALTER_CONFIGS and WRITE on the source topic. {how_to_lift} Default `false`.",
        cty.BOOL,
    )


def to_message(values: Value) -> v1.StopOptions:
    """Return the options in an object. Values that are null or unknown count as not set."""
    known = {name: value for name, value in values.items() if is_known(value)} if isinstance(values, dict) else {}
    return v1.StopOptions(
        quiet_for_ms=math.ceil(durations.seconds(known["quiet_for"]) * 1000) if "quiet_for" in known else 0,
        block_producers=known.get("block_producers", False),
        ignore_groups=known.get("ignore_groups", False),
    )


def are_included(wanted: v1.StopOptions, present: v1.StopOptions) -> bool:
    """Return whether an operation has all options that are set in `wanted`."""
    return all(getattr(present, field.name) == value for field, value in wanted.ListFields())


def names_of(options: v1.StopOptions) -> set[str]:
    """Return the fields that are set."""
    return {field.name for field, _ in options.ListFields()}
