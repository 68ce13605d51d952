"""Offsets that sources deleted in the last half hour before they were mirrored. Pure.

Prometheus cannot calculate this from a counter: most losses are found as soon as an engine or a mirror topic continues
after a long time, and then the counter has no earlier value.
"""

import time
from collections import Counter
from collections.abc import Callable

MINUTES = 30


class RecentLosses:
    """Number of lost offsets by minute, link and mirror topic."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        """Start without losses. `clock` returns seconds."""
        self._clock = clock
        self._by_minute: dict[int, Counter[tuple[str, str]]] = {}

    def add(self, link: str, topic: str, offsets: int) -> None:
        """Count offsets that were lost now."""
        self._by_minute.setdefault(self._forget_old(), Counter())[link, topic] += offsets

    def totals(self) -> Counter[tuple[str, str]]:
        """Return the number of lost offsets by link and mirror topic."""
        self._forget_old()
        return sum(self._by_minute.values(), Counter())

    def forget(self, link: str, topic: str) -> bool:
        """Forget the losses of a mirror topic, because a user knows of them. Return whether it had any."""
        return bool([lost for counts in self._by_minute.values() if (lost := counts.pop((link, topic), 0))])

    def _forget_old(self) -> int:
        """Forget what is too old, and return the current minute."""
        now = int(self._clock() // 60)
        for minute in [minute for minute in self._by_minute if minute <= now - MINUTES]:
            del self._by_minute[minute]
        return now
