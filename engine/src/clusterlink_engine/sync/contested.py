"""Detect what the engine has to correct again and again: a setting or ACL that another client keeps changing."""

from collections.abc import Container
from typing import NamedTuple

# Another change is expected within twice the longest interval between two changes so far, but at
# least within this time.
_SHORTEST_SECONDS = 60.0


class _Contest(NamedTuple):
    """Number of changes by another client, time of the last one, and the longest interval between two of them."""

    times: int
    last: float
    longest_pause: float


class Contested:
    """Changes by other clients, by the name of what was changed. Times are seconds on any one clock."""

    def __init__(self) -> None:
        self._contests: dict[str, _Contest] = {}

    def changed(self, setting: str, now: float) -> None:
        """Record that another client has changed a setting."""
        before = self._contests.get(setting, _Contest(0, now, 0.0))
        self._contests[setting] = _Contest(before.times + 1, now, max(before.longest_pause, now - before.last))

    def keep(self, settings: Container[str]) -> None:
        """Forget all others."""
        self._contests = {setting: contest for setting, contest in self._contests.items() if setting in settings}

    def now(self, now: float) -> dict[str, int]:
        """Return the settings that another client will probably change again, with the number of changes so far."""
        return {
            setting: contest.times
            for setting, contest in sorted(self._contests.items())
            if contest.times > 1 and now - contest.last < max(2 * contest.longest_pause, _SHORTEST_SECONDS)
        }
