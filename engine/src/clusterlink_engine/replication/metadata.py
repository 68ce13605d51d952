"""Keep the metadata of a cluster up to date, especially leaders and topic ids."""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Hashable, Iterable

from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import KafkaError, WrongClusterError
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata, PartitionInfo

log = logging.getLogger(__name__)

# Minimum seconds between two requests, also if leaders have changed. A response about many topics takes long to decode.
_SHORTEST_SECONDS, _SECONDS_PER_TOPIC = 0.1, 0.0005

# Seconds after which another broker is asked, if a broker has reported a former leader.
_ASK_ANOTHER_SECONDS = 1.0

# Number of brokers that must report the same former leader before it is used, if the cluster has this many.
_WITNESSES = 2


class MetadataWatch:
    """Loop that reads the metadata of the watched topics periodically, and earlier on request.

    Attributes:
        cluster: Cluster whose metadata are read.
        max_age: Seconds between two requests. It can be changed at any time.
        error: Error of the last request, or None if it succeeded.
        latest: Metadata of the last successful request.
    """

    def __init__(
        self,
        cluster: Cluster,
        max_age: float,
        listener: Callable[[Metadata], None],
        on_wrong_cluster: Callable[[], None],
    ) -> None:
        """Start without metadata.

        Args:
            cluster: Cluster whose metadata are read.
            max_age: Seconds between two requests.
            listener: Called with the metadata after each successful request.
            on_wrong_cluster: Called when a different cluster responds. Nothing may be read or written there
                until `listener` is called again.
        """
        self.cluster = cluster
        self.max_age = max_age
        self.error: KafkaError | None = None
        self.latest: Metadata | None = None
        self._listener = listener
        self._on_wrong_cluster = on_wrong_cluster
        self._topics: Counter[str] = Counter()
        self._followed: dict[str, set[str]] = {}
        self._is_wanted = asyncio.Event()

    def watch(self, topic: str) -> None:
        """Add one watcher of a topic."""
        self._topics[topic] += 1
        self.refresh_soon()

    def unwatch(self, topic: str) -> None:
        """Remove one watcher of a topic."""
        self._topics[topic] -= 1
        if self._topics[topic] <= 0:
            del self._topics[topic]

    def follow(self, follower: str, topics: Iterable[str]) -> None:
        """Watch exactly these topics for a follower. Other watchers of the topics are not affected."""
        wanted, before = set(topics), self._followed.pop(follower, set())
        if wanted:
            self._followed[follower] = wanted
        for topic in wanted - before:
            self.watch(topic)
        for topic in before - wanted:
            self.unwatch(topic)

    def refresh_soon(self) -> None:
        """Read the metadata soon, because a leader may have changed."""
        self._is_wanted.set()

    async def run(self) -> None:
        """Read metadata until the task is cancelled. After an error, set `error`, back off and retry."""
        backoff = Backoff(0.2, 5.0)
        while True:
            self._is_wanted.clear()
            try:
                self.latest = await self.cluster.metadata(self._topics)
            except KafkaError as error:
                if self.error is None or type(error) is not type(self.error):
                    log.warning("the %s cluster does not respond: %s", self.cluster.side, error)
                self.error = error.again()
                if isinstance(error, WrongClusterError):
                    self._on_wrong_cluster()
                await backoff.wait()
                continue
            if self.error is not None:
                log.info("the %s cluster responds again", self.cluster.side)
            self.error = None
            backoff.reset()
            self._listener(self.latest)
            await asyncio.sleep(max(_SHORTEST_SECONDS, min(_SECONDS_PER_TOPIC * len(self._topics), 1.0)))
            await wait_for(self._is_wanted, self.max_age)


class FormerLeaders:
    """Detection of brokers that report former leaders.

    An isolated broker does not know that another broker now leads its partitions. Its logs end early, as
    if records had been lost.
    """

    def __init__(self, watch: MetadataWatch) -> None:
        self._watch = watch
        self._witnesses: dict[Hashable, set[str]] = {}
        self._asking: asyncio.TimerHandle | None = None

    def is_named(self, owner: Hashable, reported: PartitionInfo | None, known_epoch: int, metadata: Metadata) -> bool:
        """Return whether the reported leader is a former one that must not be used.

        Args:
            owner: Object that identifies the partition, such as its cursor.
            reported: Reported description of the partition, or None if it is missing.
            known_epoch: Newest known leader epoch of the partition.
            metadata: All metadata from this broker.
        """
        if reported is None or not 0 <= reported.leader_epoch < known_epoch:
            self.forget(owner)
            return False
        witnesses = self._witnesses.setdefault(owner, set())
        if self._watch.cluster.last_responder:
            witnesses.add(self._watch.cluster.last_responder)
        return len(witnesses) < min(_WITNESSES, len(metadata.brokers))

    def forget(self, owner: Hashable) -> None:
        """Forget the reports about the partition of an owner."""
        self._witnesses.pop(owner, None)

    def ask_another(self) -> None:
        """Ask another broker soon."""
        self._watch.cluster.ask_another()
        if self._asking is not None:
            self._asking.cancel()
        self._asking = asyncio.get_running_loop().call_later(_ASK_ANOTHER_SECONDS, self._watch.refresh_soon)
