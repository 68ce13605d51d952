"""A switchover holds no reads. Requests and responses lose their leader epochs.

librdkafka sends epoch 0 if the metadata have none. An epoch in a response would rank a client's position above all
positions on a cluster with lower epochs.
"""

import struct
from functools import cache, partial

from kafka.protocol.consumer.offsets import ListOffsetsRequest, ListOffsetsResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Exchange, Forward, Reply, Request, Send
from clusterlink_engine.gateway.patching import NO_EPOCH, patch_request, rewriter
from clusterlink_engine.gateway.response_epochs import FLEXIBLE_FETCH_SINCE, FetchEpochs
from clusterlink_engine.gateway.route import RouteView

MAX_PARTITIONS = 20_000
"""Maximum number of topics, and of partitions, in a Produce or Fetch request."""

_EPOCH = struct.Struct(">i")
_ISOLATION_AT = 16


@cache
def _layout(version: int) -> tuple[int, int, tuple[int, ...]]:
    """Return the bytes of a Fetch request before its topics, those of a partition, and the places of its epochs."""
    head = 17 + (8 if version >= 7 else 0)  # Sessions came with version 7.
    epochs = (4, 16) if version >= FLEXIBLE_FETCH_SINCE else (4,) if version >= 9 else ()
    return head, 16 + (8 if version >= 5 else 0) + _EPOCH.size * len(epochs), epochs


def fetch(request: Request, route: RouteView, client: Client) -> Exchange:
    """Change Fetch in place. Its response is streamed, and shows which topics the client may read."""
    is_flexible = request.version >= FLEXIBLE_FETCH_SINCE
    reader = request.begin_body(is_flexible=is_flexible)
    array, text = (reader.array, reader.text) if is_flexible else (reader.old_array, reader.old_text)
    head, size, epochs = _layout(request.version)
    reader.skip(head)
    # Such a consumer gets nothing of an open transaction, so it must not wait for its end.
    is_stable = bool(route.standby.topics) and request.frame[reader.position - head + _ISOLATION_AT] == 1
    topics = []
    for _topic in range(array(MAX_PARTITIONS)):
        topics.append(text())
        for _partition in range(array(MAX_PARTITIONS)):
            begin = reader.position
            reader.skip(size)
            for place in epochs:
                _EPOCH.pack_into(request.frame, begin + place, -1)
            if is_flexible:
                reader.tags()
        if is_flexible:
            reader.tags()
    # franz-go up to 1.20.5 starts a partition without a committed offset at epoch 0, and ignores marks below that. Later
    # versions get 0 too, because the epoch must not fall between a connection without a name and one with a name.
    batch_epoch = 0 if client.may_be_franz_go else -1
    # In a session, a topic that was refused can be accepted later without being in the request.
    is_new = client.has_refused_topics or not client.read_topics.issuperset(topics)
    show = partial(_show_end, route, client, route.clock()) if route.witness.ends else None
    epochs_of_response = FetchEpochs(
        request.version, batch_epoch, client.read_topics if is_new else None, show, is_stable=is_stable
    )
    yield Send(request.frame, reply=Reply.RELAY, rewrite=epochs_of_response.rewrite)
    if is_new and not client.read_topics.issuperset(topics):
        client.has_refused_topics = True
    return None


def _show_end(route: RouteView, client: Client, asked_at: float, topic: str, index: int, end: int) -> None:
    if end:
        route.standby.check_log(client.awaited, topic, index, end, asked_at)
    route.standby.show(client.awaited, topic, index, end)


def list_offsets(request: Request, route: RouteView, client: Client) -> Exchange:
    """Translate ListOffsets. A consumer can take its position from it, so the witness gets the offsets."""
    patch_request(request, ListOffsetsRequest, {"current_leader_epoch": NO_EPOCH})
    rewrite = rewriter(ListOffsetsResponse, request.version, {"leader_epoch": NO_EPOCH})
    frame = yield Forward(request.frame, reply=Reply.READ if route.witness.ends else Reply.RELAY, rewrite=rewrite)
    for topic in request.decode_response(ListOffsetsResponse, frame).topics if frame else ():
        for part in topic.partitions:
            if not part.error_code and request.version:
                route.standby.show(client.awaited, topic.name, part.partition_index, part.offset)
    return frame or None
