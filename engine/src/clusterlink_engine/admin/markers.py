"""Write single transaction markers, independently of the data path: WriteTxnMarkers (API key 27, KIP-98)."""

from kafka.protocol.producer.transaction import WriteTxnMarkersRequest, WriteTxnMarkersResponse

from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.write_txn_markers import HIGHEST, LOWEST, Marker


async def write_marker(cluster: Cluster, node: int, marker: Marker) -> None:
    """Write one marker to one partition.

    Raises:
        BrokerRefusedError: The marker was not written.
        KafkaError: The request failed. The marker may have been written.
    """
    ((name, index),) = marker.partitions
    marker_class = WriteTxnMarkersRequest.WritableTxnMarker
    entry = marker_class(
        producer_id=marker.producer_id,
        producer_epoch=marker.epoch,
        transaction_result=False,
        topics=[marker_class.WritableTxnMarkerTopic(name=name, partition_indexes=[index])],
        coordinator_epoch=marker.generation,
    )
    response = await cluster.call(
        node, WriteTxnMarkersRequest(markers=[entry]), WriteTxnMarkersResponse, (LOWEST, HIGHEST)
    )
    codes = [
        partition.error_code for result in response.markers for topic in result.topics for partition in topic.partitions
    ]
    code = as_many(cluster, "WriteTxnMarkers", codes, 1)[0]
    if code:
        raise broker_error(code, f"Writing a marker to {name}-{index}", cluster.side)


async def offers_markers(cluster: Cluster, node: int = -1) -> bool:
    """Return whether a broker offers WriteTxnMarkers to clients at all. The node id -1 means any broker.

    Raises:
        KafkaError: The broker could not be reached.
    """
    return await cluster.offers(node, WriteTxnMarkersRequest.API_KEY)


async def may_write_markers(cluster: Cluster, topic: str) -> bool:
    """Return whether a cluster offers markers and allows the engine to write them, without writing one.

    Args:
        cluster: Cluster to test, through any broker.
        topic: Name of any topic. The marker is for partition 2^31 - 1, which cannot exist.

    Raises:
        KafkaError: No broker could be reached.
    """
    if not await offers_markers(cluster):
        return False
    marker_class = WriteTxnMarkersRequest.WritableTxnMarker
    nowhere = marker_class.WritableTxnMarkerTopic(name=topic, partition_indexes=[2**31 - 1])
    marker = marker_class(
        producer_id=0, producer_epoch=0, transaction_result=False, topics=[nowhere], coordinator_epoch=0
    )
    response = await cluster.call(
        -1, WriteTxnMarkersRequest(markers=[marker]), WriteTxnMarkersResponse, (LOWEST, HIGHEST)
    )
    return all(
        partition.error_code != Code.CLUSTER_AUTHORIZATION_FAILED
        for result in response.markers
        for found in result.topics
        for partition in found.partitions
    )
