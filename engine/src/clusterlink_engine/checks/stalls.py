"""Sentences about work that keeps failing. Pure."""

from collections.abc import Sequence

from clusterlink_engine.base.printable import duration
from clusterlink_engine.base.retries import Stall

# Number of different causes that a problem quotes.
_MAX_CAUSES = 3


def stall_text(stalls: Sequence[Stall], now: int) -> str:
    """Return sentences about what keeps failing, for how long, and why."""
    by_cause = {stall.cause: stall for stall in reversed(stalls)}
    sentences = [
        f"{stall.activity[0].upper()}{stall.activity[1:]} has failed for {duration((now - stall.since) / 1000)}: {stall.cause}"
        for stall in sorted(by_cause.values())[:_MAX_CAUSES]
    ]
    return " ".join(f"{sentence.rstrip('.')}." for sentence in sentences)
