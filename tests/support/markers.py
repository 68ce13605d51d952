"""Transaction markers, written one request at a time."""

from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.protocol import write_txn_markers
from clusterlink_engine.wire.protocol.write_txn_markers import Marker
from tests.support.waiting import MAX_WAIT


async def write_markers(connection: Connection, written: list[Marker]) -> dict[tuple[str, int], int]:
    """Let the leader of all partitions append markers in order, and return Kafka's error codes."""
    version = choose_version(connection, write_txn_markers.API_KEY, write_txn_markers.LOWEST, write_txn_markers.HIGHEST)
    await connection.drain()
    response = await connection.send(
        write_txn_markers.API_KEY, version, [write_txn_markers.encode(written)], flexible=True, timeout=MAX_WAIT
    )
    return write_txn_markers.decode(response, [partition for marker in written for partition in marker.partitions])
