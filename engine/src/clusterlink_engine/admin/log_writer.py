"""Append records to one partition, independently of the data path."""

import asyncio
from collections.abc import Sequence
from itertools import accumulate

from clusterlink_engine.admin.own_producer import init_producer_id
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.protocol import produce
from clusterlink_engine.wire.records import batch

_TIMEOUT_MS = 10_000
_QUEUED_SECONDS = 1.0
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
        (offset,) = await self.append_all(topic, [records])
        return offset

    async def append_all(self, topic: TopicInfo, batches: Sequence[batch.Batch]) -> list[int]:
        """Append batches in one round trip. See `append`.

        After an error, only a single batch may be repeated, because a broker deduplicates only the last five.
        """
        if self._producer_id < 0:
            self._producer_id, self._sequence = await init_producer_id(self._cluster), 0
        sequences = list(accumulate((each.header.records for each in batches), initial=self._sequence))
        try:
            results = await self._send(await self._connected(topic), topic, list(zip(batches, sequences, strict=False)))
        except (KafkaError, asyncio.CancelledError):
            self.close()
            raise
        for result in results:
            if result.error and result.error != Code.DUPLICATE_SEQUENCE_NUMBER:
                error = broker_error(result.error, f"Writing to {topic.name}", self._cluster.side)
                if not error.retriable:
                    # The partition may have lost records of this producer, or have expired them.
                    self._producer_id = -1
                raise error
        self._sequence = sequences[-1] % _SEQUENCES
        return [-1 if result.error else result.base_offset for result in results]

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
        self, connection: Connection, topic: TopicInfo, batches: Sequence[tuple[batch.Batch, int]]
    ) -> list[produce.Acknowledgement]:
        """Write batches with their sequences, without waiting in between, and return the responses."""
        version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
        responses: list[asyncio.Future[memoryview]] = []
        for records, sequence in batches:
            batch.patch(records.view, self._producer_id, 0, sequence % _SEQUENCES)
            entry = produce.ProducePartition(topic.name, topic.topic_id, self._partition, records.view)
            body = produce.encode(version, [entry], timeout_ms=_TIMEOUT_MS)
            # The broker begins a request only when it has ended the one before.
            timeout = _TIMEOUT_MS / 1000 + 5 + len(responses) * _QUEUED_SECONDS
            await connection.drain()
            responses.append(
                connection.send(produce.API_KEY, version, body, flexible=True, most=_RESPONSE_BYTES, timeout=timeout)
            )
        return [_decoded(connection, version, await response) for response in responses]


def _decoded(connection: Connection, version: int, response: memoryview) -> produce.Acknowledgement:
    try:
        (result,) = produce.decode(version, response, 1).partitions
    except Exception as error:
        raise connection.violated(f"sent an undecodable Produce response ({error})") from error
    return result
