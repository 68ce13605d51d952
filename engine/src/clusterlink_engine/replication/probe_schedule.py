"""Decide when the log end of a mirror is read next. All times are in seconds, and use the same clock."""

from clusterlink_engine.core.events import Probe
from clusterlink_engine.retries import Backoff

# Number of probes with a moving log end after which the partition fails because of another client. Late
# requests of this link are finished by then.
_PATIENCE = 8


class ProbeSchedule:
    """Probe that the core of a partition has requested, and the time at which it may run.

    Attributes:
        wanted: Requested probe, or None.
        settled_at: Time after which the probe counts as settled. None until the leader has responded.
    """

    def __init__(self, first: Probe, backoff: Backoff) -> None:
        """Request the first probe. `backoff` delays later ones until a write has succeeded."""
        self.wanted: Probe | None = first
        self.settled_at: float | None = None
        self._not_before = 0.0
        self._moved = 0
        self._backoff = backoff

    @property
    def due_at(self) -> float:
        """Earliest time at which the probe may run."""
        return max(self._not_before, self.settled_at or 0.0)

    def request(self, probe: Probe, now: float) -> None:
        """Replace the requested probe."""
        self.wanted = probe
        self.settled_at = None
        self._not_before = now + (self._backoff.next() if probe.later else 0.0)

    def repeat(self, now: float) -> None:
        """Run the same probe again later, because the log could not be read."""
        self.request(Probe(settle=self.wanted is not None and self.wanted.settle, later=True), now)

    def moved(self) -> bool:
        """Register that the log end moved during the probe. Return whether this may still end by itself."""
        self._moved += 1
        return self._moved < _PATIENCE

    def finish(self) -> None:
        """Register that the log end is known."""
        self.wanted = self.settled_at = None
        self._moved = 0

    def written(self) -> None:
        """Register that a write succeeded, so the next probe does not have to wait."""
        self._backoff.reset()
