"""Append records to one partition, independently of the data path."""

import asyncio

from clusterlink_engine.admin.own_producer import init_producer_id
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol import produce
from clusterlink_engine.wire.records import batch

_TIMEOUT_MS = 10_000
_RESPONSE_BYTES = 1024 * 1024

# Sequence numbers start again after the largest one.
_SEQUENCES = 2**31


class LogWriter:
    """Idempotent producer for one partition.

    If the result of a write is unknown, repeat it with the same records. The broker recognizes
    records that it already has by their sequence numbers.
    """

    def __init__(self, cluster: Cluster, partition: int = 0, producer_id: int = -1, sequence: int = 0) -> None:
        """Set the cluster, and the producer to continue, if any. Nothing is contacted yet."""
        self._cluster, self._partition = cluster, partition
        self._connection: Connection | None = None
        self._node = -1
        self._producer_id, self._sequence = producer_id, sequence

    async def append(self, topic: TopicInfo, records: batch.Batch) -> int:
        """Append a batch, and return its first offset when all in-sync replicas have it. That is -1 if it is unknown.

        Args:
            topic: Current metadata of the topic.
            records: Batch without a producer. It is changed.

        Raises:
            KafkaError: The records may or may not have been written.
        """
        if self._producer_id < 0:
            self._producer_id, self._sequence = await init_producer_id(self._cluster), 0
        try:
            offset, error = await self._send(await self._connected(topic), topic, records)
        except (KafkaError, asyncio.CancelledError):
            self.close()
            raise
        if error is not None and error.code != Code.DUPLICATE_SEQUENCE_NUMBER:
            if not error.retriable:
                self._producer_id = -1  # The partition may have lost records of this producer, or have expired them.
            raise error
        self._sequence = (self._sequence + records.header.records) % _SEQUENCES
        return -1 if error else offset

    def close(self) -> None:
        """Close the connection. The next write opens a new one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    async def _connected(self, topic: TopicInfo) -> Connection:
        """Return the connection to the leader. Other requests do not wait behind writes on it."""
        leader = topic.partitions[self._partition].leader if self._partition in topic.partitions else -1
        if leader < 0:
            raise broker_error(Code.LEADER_NOT_AVAILABLE, f"Writing to {topic.name}", self._cluster.side)
        if self._connection is None or not self._connection.is_open or self._node != leader:
            self.close()
            self._connection, self._node = await self._cluster.open(leader), leader
        return self._connection

    async def _send(
        self, connection: Connection, topic: TopicInfo, records: batch.Batch
    ) -> tuple[int, BrokerRefusedError | None]:
        """Write one batch, and return its offset and the error of the broker."""
        view = records.view
        batch.patch(view, self._producer_id, 0, self._sequence)
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        body = produce.encode(
            version,
            [produce.ProducePartition(topic.name, topic.topic_id, self._partition, view)],
            timeout_ms=_TIMEOUT_MS,
        )
        await connection.drain()
        response = await connection.send(
            produce.API_KEY, version, body, flexible=True, most=_RESPONSE_BYTES, timeout=_TIMEOUT_MS / 1000 + 5
        )
        try:
            (result,) = produce.decode(version, response, 1).partitions
        except Exception as error:
            raise connection.violated(f"sent an undecodable Produce response ({error})") from error
        if not result.error:
            return result.base_offset, None
        return -1, broker_error(result.error, f"Writing to {topic.name}", self._cluster.side)
