"""Parts of a cursor's state that change together, and independently of the other parts."""

from clusterlink_engine.base.retries import Backoff


class Lookup:
    """Result of the search for a partition in the metadata that were read after its cursor was created.

    Attributes:
        at_source: Whether the source was searched. Set by the replicator.
        is_denied: Whether the latest source metadata say that the partition does not exist. Set by the replicator.
        at_mirror: Whether the cluster with the mirror was searched. Set by the destination.
    """

    def __init__(self) -> None:
        self.at_source = self.is_denied = self.at_mirror = False


class FetchRetry:
    """Failed fetches of a partition.

    Attributes:
        error: Kafka's error code of the last fetch, or 0 if it succeeded.
        not_before: Earliest time of the next fetch, on the event loop's clock.
    """

    def __init__(self, topic: str) -> None:
        self.error = 0
        self.not_before = 0.0
        self._backoff = Backoff(0.1, 5.0, topic=topic, activity="fetching from the source")

    def back_off(self, cause: str, now: float) -> None:
        """Delay the next fetch."""
        self._backoff.failed(cause)
        self.not_before = now + self._backoff.next()

    def reset(self) -> None:
        """Register that no fetch is failing any more."""
        self.error = 0
        self._backoff.reset()


class Written:
    """Counts of what this process has written to a mirror partition.

    Attributes:
        attempts: Number of batches and gaps that were sent. If it is unchanged, nothing was written.
        records: Number of records that the mirror's leader has acknowledged, without fillers.
        size: Size of the acknowledged batches in bytes, as they are stored.
        offsets_filled: Number of offsets that were filled with markers or empty transactions.
    """

    def __init__(self) -> None:
        self.attempts = self.records = self.size = self.offsets_filled = 0


class Finish:
    """End of the mirroring of a partition.

    Attributes:
        is_done: Whether the mirroring has ended, after which this link never writes again.
        wants_log_end: Whether it ends as soon as the prober has confirmed the mirror's log end.
    """

    def __init__(self) -> None:
        self.is_done = self.wants_log_end = False


class FollowerRead:
    """Read of a partition from the follower `node`, instead of from `leader`.

    Attributes:
        began_at: Time at which the follower was chosen, on the loop's clock.
        leader_start: Log start of the leader at the last check.
        leader_end: Its high watermark at that time.
        high_watermark: That of the follower, or -1 before its first response.
        last_stable: Last stable offset of the follower, or -1.
    """

    def __init__(self, node: int, leader: int, leader_start: int, leader_end: int, began_at: float) -> None:
        self.node = node
        self.began_at = began_at
        self.leader = leader
        self.leader_start = leader_start
        self.leader_end = leader_end
        self.high_watermark = -1
        self.last_stable = -1
