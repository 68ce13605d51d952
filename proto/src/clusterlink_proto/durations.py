"""Durations as users write them on the command line, in Terraform and in the console."""

import re
from datetime import timedelta

import durationpy

EXAMPLES = "500ms, 30s, 1h30m or 7d"

_MILLISECOND = timedelta(milliseconds=1)

# A deadline of gRPC overflows after 292 years, and then expires at once.
_MAX_DURATION = timedelta(days=36_500)

# Our own output writes "90 min" and "24 h", and users paste that.
_SPACE_BEFORE_UNIT = re.compile(r"(?<=[0-9]) (?=[a-z])")


def milliseconds(text: str) -> int:
    """Parse a duration with its units, and round it up.

    Raises:
        ValueError: It is not a duration, is negative, or is longer than 100 years.
    """
    refusal = ValueError(f'"{text}" is not a duration; write it like {EXAMPLES}')
    try:
        duration = durationpy.from_str(_SPACE_BEFORE_UNIT.sub("", text.strip()).replace("min", "m"))
    except ValueError:
        raise refusal from None
    if duration < timedelta(0) or "mm" in text:  # The library would take this typo of minutes for months.
        raise refusal
    if duration > _MAX_DURATION:
        raise ValueError(f'"{text}" is too long; write a duration of at most {_MAX_DURATION.days}d')
    return -(-duration // _MILLISECOND)
