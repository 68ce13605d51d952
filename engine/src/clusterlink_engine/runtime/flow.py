"""Replication flow: one direction of a link, with its clusters, the replication of records, and the sync tasks."""

from collections.abc import Callable
from dataclasses import dataclass

from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.model.links import Direction
from clusterlink_engine.replication.replicator import Replicator
from clusterlink_engine.sync.connector_outputs import ConnectorOutputs
from clusterlink_engine.sync.consumer_offsets import ConsumerOffsetSyncTask
from clusterlink_engine.sync.task import SyncTask
from clusterlink_engine.sync.topic_configs import TopicConfigSyncTask
from clusterlink_engine.wire.cluster import Cluster


@dataclass(frozen=True, slots=True)
class ClusterHandle:
    """Cluster at one end of a link, with the administration of its topics."""

    cluster: Cluster
    admin: TopicAdmin
    topics: Topics


class ReplicationFlow:
    """One direction of a link in this process.

    Attributes:
        direction: Direction of its mirror topics.
        source: Cluster from which records are read.
        destination: Cluster of the mirror topics.
        replication: Replication of the partitions that this process mirrors.
        config_sync: Topic config sync.
        offset_sync: Consumer offset sync.
        connector_outputs: What the offsets of source connectors wait for.
    """

    def __init__(
        self,
        direction: Direction,
        source: ClusterHandle,
        destination: ClusterHandle,
        *,
        replication: Replicator,
        config_sync: TopicConfigSyncTask,
        offset_sync: ConsumerOffsetSyncTask,
        connector_outputs: ConnectorOutputs,
        start_writing: Callable[[], None],
    ) -> None:
        """Combine the parts. `start_writing` starts the connection to the destination, if necessary."""
        self.direction = direction
        self.source = source
        self.destination = destination
        self.replication = replication
        self.config_sync = config_sync
        self.offset_sync = offset_sync
        self.connector_outputs = connector_outputs
        self._start_writing = start_writing
        self._is_started = False

    @property
    def syncs(self) -> tuple[SyncTask, ...]:
        """The sync tasks of this direction."""
        return (self.offset_sync, self.config_sync)

    def start(self) -> None:
        """Start the replication, unless it was started before."""
        if not self._is_started:
            self._is_started = True
            self._start_writing()
            self.replication.start()
