"""Count the partitions that are copied, so that each process gets its share of the read limits. This module is pure."""

from collections import Counter


class PartitionCounts:
    """Partitions that this process copies, and those that all processes copy. A change costs the same for any number."""

    def __init__(self) -> None:
        self._topics: dict[str, tuple[str, int, int]] = {}  # By mirror topic: its link, `own` and `total`.
        self._own: Counter[str] = Counter()
        self._total: Counter[str] = Counter()

    def put(self, topic: str, link: str, *, own: int, total: int) -> None:
        """Set how many partitions of a mirror topic are copied in this process, and in all."""
        self.remove(topic)
        self._topics[topic] = link, own, total
        self._own[link] += own
        self._total[link] += total

    def remove(self, topic: str) -> None:
        """Forget a mirror topic, if it is known."""
        if topic in self._topics:
            link, own, total = self._topics.pop(topic)
            self._own[link] -= own
            self._total[link] -= total

    def share(self, link: str | None = None) -> float:
        """Return the part, 0 to 1, that this process has of the partitions of a link, or of all links."""
        own, total = (counts.total() if link is None else counts[link] for counts in (self._own, self._total))
        return min(own / total, 1.0) if total else 1.0
