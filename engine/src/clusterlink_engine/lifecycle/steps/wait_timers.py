"""Time limits for the conditions that mirror topics wait for."""

import asyncio

# A wait that was not checked for this time has ended, for example because a promote was cancelled.
_EXPIRY_SECONDS = 60.0


class WaitTimers:
    """Measures how long mirror topics have been waiting for the same condition. The times are lost when the process ends."""

    def __init__(self) -> None:
        # First and last check of each wait, by mirror topic and condition, on the clock of the event loop.
        self._waits: dict[tuple[str, str], tuple[float, float]] = {}

    def has_expired(self, mirror: str, condition: str, seconds: float) -> bool:
        """Return whether a mirror topic has been waiting for a condition for this time. The first call starts the timer."""
        now = asyncio.get_running_loop().time()
        since, checked = self._waits.get((mirror, condition), (now, now))
        if now - checked > _EXPIRY_SECONDS:
            since = now
        self._waits[mirror, condition] = since, now
        return now - since >= seconds

    def reset(self, mirror: str, *conditions: str) -> None:
        """Stop timers of a mirror topic."""
        for condition in conditions:
            self._waits.pop((mirror, condition), None)
