"""Write mirror topics to one cluster, with a sink, a gap writer and a prober for each of its brokers."""

from collections.abc import Callable, Collection

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.disk_guard import DiskGuard
from clusterlink_engine.replication.gap_strategy import GapStrategy
from clusterlink_engine.replication.metadata import FormerLeaders, MetadataWatch
from clusterlink_engine.replication.per_broker import PerBroker
from clusterlink_engine.replication.prober import Prober
from clusterlink_engine.replication.sink import Sink
from clusterlink_engine.settings import Replication
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata

# Maximum age of the metadata. They show when another client has changed mirror topics.
_METADATA_SECONDS = 2.0


class Destination:
    """Assignment of each cursor to the sink, the gap writer and the prober of its leader.

    Attributes:
        cluster: Cluster of the mirror topics.
        watch: Reader of the cluster's metadata.
        grace_seconds: Time for which a probe waits if a request may be pending.
    """

    def __init__(
        self,
        cluster: Cluster,
        settings: Replication,
        tasks: Tasks,
        gaps: GapStrategy,
        on_metadata: Callable[[Metadata], None],
        is_own: Callable[[str], bool] = lambda _: True,
    ) -> None:
        """Create the destination. It does not connect to the cluster before `start`.

        Args:
            cluster: Cluster of the mirror topics.
            settings: Settings of the data path.
            tasks: Owner of the started tasks.
            gaps: Strategy that fills gaps on this cluster.
            on_metadata: Called with the metadata each time they were read.
            is_own: Function that returns whether the engine itself writes to a topic.
        """
        self.watch = MetadataWatch(cluster, _METADATA_SECONDS, self._refreshed, self._unassign_all)
        self._disks = DiskGuard(cluster, settings.min_free_disk_bytes, self._in_flight, self._offer_all)
        gaps.on_change = self._gaps_changed
        self._gaps = gaps
        self.cluster = cluster
        self.grace_seconds = settings.grace_ms / 1000
        self._settings = settings
        self._tasks = tasks
        self._on_metadata = on_metadata
        self._is_own = is_own
        self._cursors: dict[tuple[str, int], Cursor] = {}
        self._sinks: PerBroker[Sink] = PerBroker(tasks, f"writing to {cluster.side} broker")
        self._probers: PerBroker[Prober] = PerBroker(tasks, f"reading log ends from {cluster.side} broker")
        self._paused_seconds = 0.0  # Of sinks that have ended.
        # Metadata from which all cursors were assigned. None if some assignments may have to change.
        self._assigned_by: Metadata | None = None
        self._former = FormerLeaders(self.watch)
        # Newest leader epoch that a broker has reported for each partition.
        self._epochs: dict[Cursor, int] = {}

    def start(self) -> None:
        """Start to read metadata."""
        self._tasks.start(f"reading metadata of the {self.cluster.side} cluster", self.watch.run())
        self._tasks.start(f"guarding the disks of the {self.cluster.side} cluster", self._disks.run())

    def add(self, cursor: Cursor) -> None:
        """Start to write for a cursor."""
        self._cursors[cursor.key] = cursor
        cursor.write.disks = self._disks
        self.watch.watch(cursor.topic)

    def remove(self, cursor: Cursor) -> None:
        """Stop writing for a cursor. It must be drained already."""
        if self._cursors.pop(cursor.key, None) is None:
            return
        self.watch.unwatch(cursor.topic)
        self._assign(cursor, -1)
        self._gaps.remove(cursor)
        self._former.forget(cursor)
        self._epochs.pop(cursor, None)

    def _in_flight(self) -> int:
        return sum(cursor.write.bytes_in_flight for cursor in self._cursors.values())

    def _offer_all(self) -> None:
        for cursor in self._cursors.values():
            if cursor.write.queue:
                cursor.write.offer()

    def _gaps_changed(self) -> None:
        self._assigned_by = None
        self.watch.refresh_soon()

    def _refreshed(self, metadata: Metadata) -> None:
        is_new, self._assigned_by = metadata is not self._assigned_by, metadata
        left_alone: set[Cursor] = set()
        for cursor in self._cursors.values():
            if is_new or cursor.prober is None:
                if self._is_outdated(cursor, metadata):
                    left_alone.add(cursor)
                else:
                    self._place(cursor, metadata)
            if cursor.write.queue:
                cursor.write.offer()  # The write lease may have been renewed after it had expired.
        in_use = {cursor.prober.node for cursor in left_alone if cursor.prober is not None}
        self._end_others(metadata.brokers.keys() | in_use)
        if left_alone:
            self._assigned_by = None
            self._former.ask_another()
        self._on_metadata(metadata)

    def _is_outdated(self, cursor: Cursor, metadata: Metadata) -> bool:
        """Return whether a broker reports an older leader than the last reported one."""
        reported = metadata.partition(cursor.topic, cursor.topic_id, cursor.index)
        if self._former.is_named(cursor, reported, self._epochs.get(cursor, -1), metadata):
            return True
        if reported is not None:
            self._epochs[cursor] = reported.leader_epoch
        return False

    def _end_others(self, nodes: Collection[int]) -> None:
        """End the loops of brokers that the cluster no longer has. They must not have cursors any more."""
        self._paused_seconds += sum(sink.paused_seconds for sink in self._sinks.end_others(nodes))
        self._probers.end_others(nodes)
        self._gaps.end_others(nodes)

    def _place(self, cursor: Cursor, metadata: Metadata) -> None:
        # A topic with a different id was created by another client, so nothing may be written to it.
        self._assign(cursor, metadata.leader_of(cursor.topic, cursor.topic_id, cursor.index))
        cursor.lookup.at_mirror |= cursor.topic in metadata.topics
        if (partition := metadata.partition(cursor.topic, cursor.topic_id, cursor.index)) is not None:
            cursor.write.merging.replicas = len(partition.replicas)

    def _unassign_all(self) -> None:
        for cursor in self._cursors.values():
            self._assign(cursor, -1)

    def _assign(self, cursor: Cursor, leader: int) -> None:
        current = cursor.prober.node if cursor.prober is not None else -1
        writer = self._gaps.writer(leader) if leader >= 0 else None
        if writer is None:
            leader = -1  # Transactions of an earlier owner may not be fenced yet.
        if current == leader and cursor.write.gap_writer is writer:
            return
        if cursor.prober is not None:
            cursor.prober.remove(cursor)
        if cursor.write.sink is not None:
            cursor.write.sink.remove(cursor)
            cursor.write.sink = None
            if cursor.write.gap_writer is not None:
                cursor.write.gap_writer.remove(cursor)
                cursor.write.gap_writer = None
            # Responses of the old leader could arrive after those of the new leader.
            cursor.lost()
        if writer is None:
            return
        self._gaps.add(cursor)
        cursor.write.sink = self._sink(leader)
        cursor.write.sink.add(cursor)
        cursor.write.gap_writer = writer
        cursor.write.gap_writer.add(cursor)
        self._prober(leader).add(cursor)

    @property
    def paused_seconds(self) -> float:
        """Seconds that writes were throttled by quotas of the brokers, summed over all connections."""
        return self._paused_seconds + sum(sink.paused_seconds for sink in self._sinks)

    def _sink(self, node: int) -> Sink:
        def make() -> Sink:
            timeout = self._settings.request_timeout_ms / 1000
            prober = self._prober(node)
            return Sink(
                self.cluster,
                node,
                timeout,
                self.watch.refresh_soon,
                self._settings.produce_connections,
                self._is_own,
                self._settings.seed_connections,
                lambda: prober.round_trip,
            )

        return self._sinks.get(node, make)

    def _prober(self, node: int) -> Prober:
        def make() -> Prober:
            return Prober(
                self.cluster,
                node,
                grace=self.grace_seconds,
                watch_interval=self._settings.watch_interval_ms / 1000,
                on_moved=self.watch.refresh_soon,
                pending=lambda: self._gaps.pending(node),
                on_replicated=self._gaps.replicated,
            )

        return self._probers.get(node, make)
