"""Two clusters, usually with one broker each, and the administration of their topics."""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from confluent_kafka.cimpl import NewTopic

from clusterlink_engine.devkit import guard, kafka
from clusterlink_engine.devkit.settings import Listener, Value

TIMEOUT = 180.0
SCRAM = "SCRAM-SHA-512"
LOGS = Path(__file__).parents[1] / "build" / "bench-logs"
"""The brokers' logs. They outlast a run, to explain a broker that has failed."""

Topics = Mapping[str, int]
"""Number of partitions by topic."""


class Unfinished(Exception):  # noqa: N818 - it says what it is
    """Something took too long, or the result was wrong. The message contains the details."""


@dataclass(frozen=True)
class Endpoints:
    """Bootstrap addresses of both clusters for a copier, and how it connects.

    Attributes:
        ca_pem: CA certificates, if the copier uses TLS.
        scram: User and password for SCRAM-SHA-512, if the copier authenticates. This requires TLS.
        replicas: Replication factor of the copies. It is the default of the destination.
    """

    source: str
    destination: str
    ca_pem: str = field(default="", repr=False)
    scram: tuple[str, str] | None = field(default=None, repr=False)
    replicas: int = 1

    @property
    def protocol(self) -> str:
        """Security protocol of both clusters."""
        return "SASL_SSL" if self.scram else "SSL" if self.ca_pem else "PLAINTEXT"


class ClusterPair:
    """The two clusters.

    Attributes:
        directory: Directory for files of the copiers. It is deleted at the end, and processes that
            use it are ended.
    """

    def __init__(self, source: kafka.KafkaCluster, destination: kafka.KafkaCluster, directory: Path) -> None:
        """Use two running clusters; see `running`."""
        self.source = source
        self.destination = destination
        self.directory = directory
        self._made = 0
        self._admins = {
            cluster.name: AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
            for cluster in (source, destination)
        }

    @property
    def endpoints(self) -> Endpoints:
        """Return the addresses of the clusters without TLS."""
        return Endpoints(self.source.bootstrap_servers, self.destination.bootstrap_servers)

    def admin(self, cluster: kafka.KafkaCluster) -> AdminClient:
        """Return an admin client for a cluster."""
        return self._admins[cluster.name]

    def new_directory(self) -> Path:
        """Create a directory for one copier."""
        self._made += 1
        directory = self.directory / f"copier-{self._made}"
        directory.mkdir()
        return directory

    def create(
        self, cluster: kafka.KafkaCluster, topics: Topics, config: Mapping[str, str] | None = None, replicas: int = 1
    ) -> None:
        """Create topics and wait for them.

        They are created one by one, because a controller refuses 10,000 partitions at once.
        """
        for name, partitions in topics.items():
            new = NewTopic(name, num_partitions=partitions, replication_factor=replicas, config=dict(config or {}))
            self.admin(cluster).create_topics([new], operation_timeout=TIMEOUT)[name].result(TIMEOUT)
        for name, partitions in topics.items():
            self._wait_until_usable(cluster, name, partitions)

    def _wait_until_usable(self, cluster: kafka.KafkaCluster, name: str, partitions: int) -> None:
        # Asking often for many partitions would slow down the broker that creates their logs.
        pause = 0.02 + 3e-4 * partitions
        wait(lambda: self.ends(cluster, {name: partitions}) is not None, "new topics can be used", pause=pause)

    def delete(self, cluster: kafka.KafkaCluster, topics: Topics) -> None:
        """Delete topics, and wait until they no longer exist."""
        for name in topics:
            self.admin(cluster).delete_topics([name], operation_timeout=TIMEOUT)[name].result(TIMEOUT)
        wait(lambda: not set(topics) & set(self.admin(cluster).list_topics(timeout=TIMEOUT).topics), "topics are gone")

    def ends(self, cluster: kafka.KafkaCluster, topics: Topics) -> dict[tuple[str, int], int] | None:
        """Return the log ends by topic and partition, or None if some are not available yet."""
        admin = self.admin(cluster)
        known = admin.list_topics(timeout=TIMEOUT).topics
        if any(name not in known or len(known[name].partitions) != count for name, count in topics.items()):
            return None
        latest = OffsetSpec.latest()  # type: ignore[no-untyped-call]
        asked = {TopicPartition(name, p): latest for name, count in topics.items() for p in range(count)}
        try:
            futures = admin.list_offsets(asked)
            return {(place.topic, place.partition): f.result(TIMEOUT).offset for place, f in futures.items()}
        except KafkaException:
            return None  # a partition has no leader yet

    def present_ends(self, cluster: kafka.KafkaCluster, topics: Topics) -> dict[tuple[str, int], int]:
        """Return the log ends of topics that must exist."""
        ends = self.ends(cluster, topics)
        assert ends is not None, f"not all of {list(topics)} are at the {cluster.name}"
        return ends

    def wait_equal(self, topics: Topics, seconds: float) -> None:
        """Wait until the log ends at the destination equal those at the source.

        Raises:
            Unfinished: They are still different after this time.
        """
        wanted = self.present_ends(self.source, topics)
        wait(lambda: self.ends(self.destination, topics) == wanted, "the destination has what the source has", seconds)


@contextmanager
def running(
    version: str = kafka.DEFAULT_VERSION,
    *,
    listeners: Mapping[str, Listener] | None = None,
    settings: Mapping[str, Value] | None = None,
    users: Mapping[str, str] | None = None,
    destination_nodes: int = 1,
) -> Iterator[ClusterPair]:
    """Start two clusters as in `KafkaCluster`, with a heap for long runs."""
    source, destination = (
        kafka.KafkaCluster(
            version,
            nodes,
            settings,
            name=name,
            listeners=listeners,
            users=users,
            java_options=kafka.LARGE,
            log_directory=LOGS,
        )
        for name, nodes in (("source", 1), ("destination", destination_nodes))
    )
    directory = guard.scratch_directory("bench")
    try:
        with kafka.running(source, destination):
            yield ClusterPair(source, destination, directory)
    finally:
        guard.discard(directory)


@contextmanager
def single(version: str, listeners: Mapping[str, Listener] | None = None) -> Iterator[ClusterPair]:
    """Start one broker, which is both source and destination."""
    directory = guard.scratch_directory("bench")
    try:
        with kafka.KafkaCluster(version, listeners=listeners, java_options=kafka.LARGE, log_directory=LOGS) as cluster:
            yield ClusterPair(cluster, cluster, directory)
    finally:
        guard.discard(directory)


def wait(condition: Callable[[], bool], what: str, seconds: float = TIMEOUT, pause: float = 0.02) -> float:
    """Wait for a condition, and return the seconds that it took.

    Raises:
        Unfinished: The condition was not met within this time.
    """
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > seconds:
            raise Unfinished(f"{what}: not within {seconds:.0f} s")
        time.sleep(pause)
    return time.monotonic() - began
