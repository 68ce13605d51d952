"""What a gateway knows of the standby, and which responses have to wait for it. No I/O.

A response that shows an offset of a protected topic waits until the mirror has that offset. Only then does the witness
count it as seen. `gateway.outbox` keeps the responses, and `gateway.standby_feed` asks the engine.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Final

from clusterlink_engine.gateway.awaited import Awaited, Offset, Reading, SourceEnds
from clusterlink_engine.gateway.witness import Witness
from clusterlink_engine.model.gateway_reports import ALL_PARTITIONS, MAX_UNMIRRORED_TOPICS
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_proto import v1

# A release ends when the mirror gets all that clients have seen within this time.
_CAUGHT_UP_SECONDS: Final = 1.0

# From these phases on, both clusters have all records, and the mirror topics tell no further ends.
_EQUAL_PHASES: Final = (v1.ROUTE_PHASE_REVERSING, v1.ROUTE_PHASE_COPYING_GROUPS)


class Standby:
    """The standby in one generation of a route.

    Attributes:
        topics: Protected topics.
        revision: See `protection_revision` in `v1.GatewayOrders`.
        reading: The next question to the engine. It is due if it wants partitions.
        released_at: Time since which responses do not wait, or infinity.
        unmirrored_topics: See `v1.GatewayReport`.
        has_news: Whether that set has grown, or a release has begun or ended, since the last report.
    """

    def __init__(self, witness: Witness, clock: Callable[[], float], on_work: Callable[[], None]) -> None:
        """Start without protected topics. `on_work` is called when there is something to ask the engine."""
        self.topics: frozenset[str] = frozenset()
        self.revision = 0
        self.reading = Reading()
        self.released_at = inf
        self.unmirrored_topics: set[str] = set()
        self.has_news = False
        self._is_synchronous = False
        self._known_topics: set[str] = set()  # Those of the route, and the others that the engine has stored.
        self._witness, self._clock, self._on_work = witness, clock, on_work
        self._ends: dict[TopicPartition, int] = {}
        self._moved_at: dict[TopicPartition, float] = {}
        self._timeout, self._allows_release = inf, False
        # During a release: what clients had seen at a time, and that time.
        self._goal: list[Offset] = []
        self._goal_at = -inf

    def follow(self, desired: v1.GatewayOrders) -> None:
        """Apply a new desired state."""
        topics = frozenset(() if desired.phase in _EQUAL_PHASES else desired.protected_topics)
        if (desired.protection_revision, topics) != (self.revision, self.topics):
            self.revision, self.topics, self._ends, self._moved_at = desired.protection_revision, topics, {}, {}
            # Gateways do not change at one moment. None counts a transaction that begins at one and ends at another.
            self._witness.doubt()
            self._on_work()
        self._timeout, self._allows_release = desired.sync_timeout_ms / 1000 or inf, desired.allow_release
        if not topics or not (desired.sync_timeout_ms or desired.allow_release):
            self.released_at = inf
        self._is_synchronous = desired.has_waiting_clients
        self._known_topics = {*self._witness.ends, *desired.unmirrored_topics}
        self.unmirrored_topics = self.unmirrored_topics - self._known_topics if self._is_synchronous else set()

    def note_write(self, topic: str) -> None:
        """Remember a written topic that has no mirror, because its producer may be gone before the next report."""
        is_new = topic not in self._known_topics and topic not in self.unmirrored_topics
        if self._is_synchronous and is_new and len(self.unmirrored_topics) < MAX_UNMIRRORED_TOPICS:
            self.unmirrored_topics.add(topic)
            self.has_news = True

    def holds(self, topic: str) -> bool:
        """Return whether responses wait for the mirror of a topic."""
        return topic in self.topics and self.released_at == inf

    def show(self, awaited: Awaited, topic: str, index: int, end: int) -> None:
        """Register an offset in a response. If the response has to wait for it, add it to `awaited`."""
        if self.holds(topic) and end > self._ends.get((topic, index), 0):
            awaited.append(Offset(topic, index, end))
        else:
            self._witness.saw(topic, index, end)

    def check_log(self, awaited: Awaited, topic: str, index: int, log_end: int, asked_at: float) -> None:
        """Let a response wait for a reading if its mirror may have been longer than the source's log at the request.

        Usually a batch was repeated. But the topic may have been re-created or truncated, with other records at the
        mirror's offsets.
        """
        partition = topic, index
        is_short = self.holds(topic) and log_end < self._ends.get(partition, inf)
        if is_short and self._moved_at.get(partition, -inf) <= asked_at:
            ends = self.source_ends(frozenset([partition]))
            awaited += [ends._replace(at_least=self._ends.get(partition, 0))] if ends is not None else []

    def source_ends(self, partitions: frozenset[TopicPartition] | None) -> SourceEnds | None:
        """Ask for the ends of some source partitions, or of all. None if none is protected."""
        if partitions is None:
            wanted = {(topic, ALL_PARTITIONS) for topic in self.topics}
        else:
            wanted = {(topic, index) for topic, index in partitions if topic in self.topics}
        if not wanted:
            return None
        self.reading.wanted |= wanted
        self._on_work()
        return SourceEnds(self.reading, partitions)

    def lets_pass(self, awaited: Awaited, since: float) -> bool:
        """Return whether a response that has waited since a time may leave. Remove from `awaited` what is done."""
        if awaited and self._clock() - since >= self._timeout:
            self._release()
        while awaited:
            entry = awaited[-1]
            if isinstance(entry, Offset):
                if self.holds(entry.topic) and not self._has(entry):
                    return False
                self._passed(awaited.pop())
            elif entry.is_read:
                awaited[-1:] = entry.offsets()
            elif self.topics and self.released_at == inf:
                return False
            else:
                self._passed(awaited.pop())
        return True

    def release(self) -> bool:
        """Go on without the standby, because an operator wants that. Return whether the route allows it."""
        if self._allows_release and self.topics:
            self._release()
        return self.released_at < inf

    def take(self, ends: Sequence[v1.MirrorEnd]) -> None:
        """Take new ends of the mirror topics. End a release if they have caught up."""
        now = self._clock()
        for end in ends:
            if end.topic in self.topics and self._ends.setdefault((end.topic, end.partition), end.end) != end.end:
                self._ends[end.topic, end.partition], self._moved_at[end.topic, end.partition] = end.end, now
        if self.released_at == inf:
            return
        # New records keep coming, so the mirror never has all of them. It only has to be close behind.
        self._goal = [offset for offset in self._goal if not self._has(offset)]
        if not self._goal and self._clock() - self._goal_at > _CAUGHT_UP_SECONDS:
            self._goal, self._goal_at = self._missing(), self._clock()
        if not self._goal:
            self.released_at, self.has_news = inf, True

    def _release(self) -> None:
        if self.released_at == inf:
            self.released_at, self.has_news = self._clock(), True
            self._goal, self._goal_at = [], -inf

    def _passed(self, entry: Offset | SourceEnds) -> None:
        if isinstance(entry, Offset):
            self._witness.saw(*entry)
        else:
            self._witness.doubt()

    def _has(self, offset: Offset) -> bool:
        return offset.end <= self._ends.get((offset.topic, offset.partition), 0)

    def _missing(self) -> list[Offset]:
        seen = (
            Offset(topic, *entry) for topic in self.topics for entry in enumerate(self._witness.ends.get(topic, ()))
        )
        return [offset for offset in seen if not self._has(offset)]
