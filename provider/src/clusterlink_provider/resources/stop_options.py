"""The options of a promote or reverse, as the resource has them in `promote`."""

from typing import Final

from clusterlink_proto import v1
from clusterlink_proto.operations.options import BLOCK_PRODUCERS, IGNORE_GROUPS, MAX_QUIET_MS, QUIET_FOR
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.cty import Value
from clusterlink_provider.framework.diagnostics import Diagnostics
from clusterlink_provider.framework.paths import Path
from clusterlink_provider.framework.planning import is_known
from clusterlink_provider.framework.schema import optional
from clusterlink_provider.resources import durations


def valid_quiet_time(value: Value, path: Path, diagnostics: Diagnostics) -> None:
    """Refuse a time that the engine does not wait for."""
    try:
        is_too_long = durations.milliseconds(value) > MAX_QUIET_MS
    except ValueError:
        return  # `valid_duration` reports it.
    if is_too_long:
        diagnostics.error(
            "Duration too long", f'quiet_for is "{value}", but the limit is one day. Use 24h or less.', path
        )


_CHANGE: Final = "A change applies to a promote that still waits."

ATTRIBUTES: Final = {
    "quiet_for": optional(
        f"{QUIET_FOR.text} {_CHANGE} Default: none.", cty.STRING, durations.valid_duration, valid_quiet_time
    ),
    "block_producers": optional(
        f"{BLOCK_PRODUCERS.text} If an application writes to this topic while it works off another one, also set "
        "`quiet_for`, so that it can finish. To lift the block, remove this or change it to `false`. Default `false`.",
        cty.BOOL,
    ),
    "ignore_groups": optional(f"{IGNORE_GROUPS.text} {_CHANGE} Default `false`.", cty.BOOL),
}


def to_message(values: Value) -> v1.StopOptions:
    """Return the options in an object. Values that are null or unknown count as not set."""
    known = {name: value for name, value in values.items() if is_known(value)} if isinstance(values, dict) else {}
    return v1.StopOptions(
        quiet_for_ms=durations.milliseconds(known["quiet_for"]) if "quiet_for" in known else 0,
        block_producers=known.get("block_producers", False),
        ignore_groups=known.get("ignore_groups", False),
    )


def are_included(wanted: v1.StopOptions, present: v1.StopOptions) -> bool:
    """Return whether an operation has all options that are set in `wanted`."""
    return all(getattr(present, field.name) == value for field, value in wanted.ListFields())


def names_of(options: v1.StopOptions) -> set[str]:
    """Return the fields that are set."""
    return {field.name for field, _ in options.ListFields()}
