"""Decide when the log end of a mirror is read next. All times are in seconds, and use the same clock."""

from collections.abc import Collection

from clusterlink_engine.base.retries import Backoff, Delays
from clusterlink_engine.core.events import Probe

# Number of probes with a moving log end after which the partition fails because of another client. Late
# requests of this link are finished by then.
_MAX_UNSTEADY = 8

# Seconds that each partition adds to the delay of a joint retry, and their limit. A broker needs at least this time to
# create a log, so an earlier request would only slow it down.
_RETRY_SECONDS_EACH = 1e-3
_MAX_ADDED_SECONDS = 0.5


class ProbeSchedule:
    """Probe that the core of a partition has requested, and the time at which it may run.

    Attributes:
        wanted: Requested probe, or None.
        settled_at: Time after which the probe counts as settled. None until the leader has responded.
        replicated_to: High watermark at the beginning of that grace period.
    """

    def __init__(self, first: Probe, backoff: Backoff) -> None:
        """Request the first probe. `backoff` delays later ones until a write has succeeded."""
        self.wanted: Probe | None = first
        self.settled_at: float | None = None
        self.replicated_to = -1
        self._not_before = 0.0
        self._moved = 0
        self._backoff = backoff

    @property
    def awaits_grace(self) -> bool:
        """Whether the probe needs a grace period that has not begun yet."""
        return self.wanted is not None and self.wanted.settle and self.settled_at is None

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

    def run_at(self, time: float) -> None:
        """Replace the delay of the requested probe. A grace period is not shortened."""
        self._not_before = time

    def moved(self) -> bool:
        """Register that the log end moved during the probe. Return whether this may still end by itself."""
        self._moved += 1
        return self._moved < _MAX_UNSTEADY

    def finish(self) -> None:
        """Register that the log end is known."""
        self.wanted = self.settled_at = None
        self._moved = 0

    def written(self) -> None:
        """Register that a write succeeded, so the next probe does not have to wait."""
        if self._backoff.has_failed:
            self._backoff.reset()


class JointRetry:
    """Common time for the next probes of the partitions that a broker does not lead, or not yet.

    A broker creates the logs of a new topic one by one, which can take seconds. With a delay for each partition, it
    would get many small requests meanwhile, and the last partitions would wait long after their logs exist.
    """

    def __init__(self) -> None:
        self._waiting: set[ProbeSchedule] = set()
        self._delays = Delays(0.05, 0.5)
        self._due_at = 0.0

    def responded(self, asked: Collection[ProbeSchedule], refused: Collection[ProbeSchedule], now: float) -> None:
        """Register for which of the partitions in a request the broker is not the leader, and schedule these.

        The delay grows only while the same partitions are refused.
        """
        before, self._waiting = self._waiting, self._waiting.difference(asked).union(refused)
        if self._waiting != before:
            self._delays.reset()
        if not refused:
            return
        due_at = now + self._delays.next() + min(_RETRY_SECONDS_EACH * len(self._waiting), _MAX_ADDED_SECONDS)
        # New partitions must not postpone the others again and again.
        self._due_at = min(due_at, self._due_at) if self._due_at > now else due_at
        for schedule in self._waiting:
            schedule.run_at(self._due_at)

    def remove(self, schedule: ProbeSchedule) -> None:
        """Stop scheduling a partition, and end its delay, which does not apply to another broker."""
        if schedule in self._waiting:
            self._waiting.remove(schedule)
            schedule.run_at(0.0)
