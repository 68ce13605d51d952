"""The lag of a partition in time, and the time at which its source was last heard. Pure: callers pass the time."""

from collections import deque

# Maximum number of remembered log ends of the source. If there are more, neighbouring ones are merged.
_MAX_SEEN = 64


class Contact:
    """Contact with a source broker: the times of its last fetches, in milliseconds since 1970.

    A response names only partitions that changed. It confirms the log ends of all other partitions
    that the fetch asked for, so one time is enough for all of them.

    A response proves the log ends only for the time at which its request was sent. It may have waited
    in a buffer while this process was frozen, and the source may have received more records meanwhile.

    Attributes:
        asked_at: Time at which the last fetch was sent.
        heard_at: Time at which the last fetch that got a response was sent.
        due_at: Time at which the long poll of the fetch in flight ends. 0 if there is none.
    """

    def __init__(self) -> None:
        self.responses = 0
        self.asked_at = self.heard_at = self.due_at = 0

    def responded(self) -> None:
        """Register the response to the last fetch."""
        self.responses += 1
        self.heard_at = self.asked_at


class Lag:
    """Lag of one partition, derived from the log ends in fetch responses.

    It is the time since the source first reported a log end that the mirror has not reached. The next
    record has been waiting for at least this time, and at most for the time between two fetches longer.
    Log ends that another process has seen are not known. If many log ends are remembered, the lag may be
    too long, because an older time can replace a newer one. It is never too short for this reason.

    Attributes:
        end_since: Time at which the source first reported its present log end. 0 if it never reported one.
        first_end: First log end that the source has reported. The records before it can be of any age.
        has_moved: Whether it reported another log end before. Then `end_since` is the time of the last write.
    """

    def __init__(self) -> None:
        # Pairs of time and log end. Both are ascending.
        self._seen: deque[tuple[int, int]] = deque()
        self._heard_at = 0
        self._end = self.first_end = -1
        self.end_since = 0
        self.has_moved = False
        # Broker from which the partition is fetched, and its number of responses before the first fetch.
        self._contact: Contact | None = None
        self._responses_before = 0

    @property
    def heard_at(self) -> int:
        """Time at which the last fetch was sent whose response reported or confirmed the log end. 0 if none did."""
        contact = self._contact
        if contact is not None and contact.responses > self._responses_before:
            return max(self._heard_at, contact.heard_at)
        return self._heard_at

    @property
    def is_followed(self) -> bool:
        """Whether fetches from a broker ask for the partition now."""
        return self._contact is not None

    def overdue_ms(self, now: int) -> int:
        """Return how late the response to the fetch in flight is. The engine's own waits between fetches do not count."""
        due_at = self._contact.due_at if self._contact is not None else 0
        return max(now - due_at, 0) if due_at else 0

    def follow(self, contact: Contact) -> None:
        """Count responses of a broker from now on, because its next fetch asks for the partition."""
        if self._contact is not contact:
            self._heard_at = self.heard_at
            self._contact, self._responses_before = contact, contact.responses

    def unfollow(self, contact: Contact | None = None) -> None:
        """Stop counting responses of a broker, or of any broker, because fetches no longer ask for the partition."""
        if contact is None or self._contact is contact:
            self._heard_at, self._contact = self.heard_at, None

    def seen(self, now_ms: int, end: int) -> None:
        """Register the current log end of the source."""
        if self._contact is not None:
            self._heard_at = self._contact.asked_at
        if end != self._end:
            self.has_moved = self._end >= 0
            self.first_end = min(self.first_end, end) if self.has_moved else end
            self._end, self.end_since = end, now_ms
        while self._seen and self._seen[-1][1] > end:  # The source was truncated.
            self._seen.pop()
        if self._seen and self._seen[-1][1] == end:
            return
        self._seen.append((now_ms, end))
        if len(self._seen) > _MAX_SEEN:
            seen = list(self._seen)
            pairs = zip(seen[::2], seen[1::2], strict=False)
            self._seen = deque([(first, last) for (first, _), (_, last) in pairs])
            if len(seen) % 2:
                self._seen.append(seen[-1])

    def since(self, log_end: int) -> int:
        """Return the time since which a mirror with this log end has been behind. Return 0 if it is not behind.

        The time has the same clock and unit as the times passed to `seen`.
        """
        while self._seen and self._seen[0][1] <= log_end:
            self._seen.popleft()
        return self._seen[0][0] if self._seen else 0
