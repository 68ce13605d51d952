"""Durations as users write them on the command line, in Terraform and in the console."""

from datetime import timedelta

import durationpy

EXAMPLES = "500ms, 30s, 1h30m or 7d"

_MILLISECOND = timedelta(milliseconds=1)


def milliseconds(text: str) -> int:
    """Parse a duration with its units, and round it up.

    Raises:
        ValueError: It is not a duration, or is negative.
    """
    refusal = ValueError(f'"{text}" is not a duration; write it like {EXAMPLES}')
    try:
        duration = durationpy.from_str(text.strip())
    except ValueError:
        raise refusal from None
    if duration < timedelta(0) or "mm" in text:  # The library would take this typo of minutes for months.
        raise refusal
    return -(-duration // _MILLISECOND)
