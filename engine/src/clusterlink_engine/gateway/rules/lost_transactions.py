"""Transactional producers from before a failover. The active cluster knows nothing of them.

Their transaction fails with an error after which every client aborts it, asks for a new producer id, and goes on.
"""

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.model.producer_ids import generation_of, is_from_before
from clusterlink_engine.wire.error_codes import Code

_OF_STREAMS = "-StreamThread-"


def is_lost(route: RouteView, producer_id: int) -> bool:
    """Return whether a client has got its producer id before the last failover."""
    return is_from_before(producer_id, route.desired.failover_generation, route.generation)


def is_zombie(route: RouteView, name: str, producer_id: int, epoch: int) -> bool:
    """Return whether another producer had taken over the transactional id of a lost one. It must stay fenced."""
    last = route.lost_ids.get(name)
    if last is None or last.shown_id == producer_id:
        return last is not None and epoch < last.shown_epoch
    return generation_of(producer_id, route.generation) < generation_of(last.shown_id, route.generation)


def lost_error(route: RouteView, client: Client, name: str, producer_id: int, epoch: int) -> int:
    """Return the error for a request of a transactional producer, or 0 if that producer is not lost."""
    if not is_lost(route, producer_id):
        return Code.NONE
    # Kafka Streams ends at any other error of a commit. After this one, it creates a new producer.
    is_fenced = _OF_STREAMS in client.client_id or is_zombie(route, name, producer_id, epoch)
    return Code.PRODUCER_FENCED if is_fenced else Code.UNKNOWN_PRODUCER_ID
