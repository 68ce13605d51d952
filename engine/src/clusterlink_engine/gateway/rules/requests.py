"""The requests that the gateway offers, and the rule of each.

The highest versions are the last ones without broker addresses (KIP-951), topic ids or the second version of
transactions (KIP-890) in requests with data. A request is held as a write if it changes something that the clients need
on the other cluster too. `NOT_OFFERED` has the reasons for all other requests that brokers offer to clients.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from kafka.protocol.admin.topics import CreateTopicsResponse, DescribeTopicPartitionsResponse
from kafka.protocol.admin.transactions import DescribeProducersResponse, DescribeTransactionsResponse
from kafka.protocol.metadata.api_versions import ApiVersionsResponse

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH, Client
from clusterlink_engine.gateway.exchange import Exchange, Forward, Held, RefusalError, Reply, Request, Send
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules import (
    addresses,
    admin,
    classic_groups,
    commits,
    consumer_groups,
    logins,
    produce,
    reads,
    transactions,
)
from clusterlink_engine.model.gateway_reports import VERSIONS_PER_KEY
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.messages import ConsumerGroupDescribeResponse

Rule = Callable[[Request, RouteView, Client], Exchange]

_SASL_HANDSHAKE, _API_VERSIONS, _SASL_AUTHENTICATE = 17, 18, 36
BEFORE_LOGIN = frozenset({_SASL_HANDSHAKE, _API_VERSIONS, _SASL_AUTHENTICATE})
"""Keys of the requests that a broker accepts before a client has authenticated."""

_SOFTWARE_SINCE = 3


class KnownRequest(NamedTuple):
    """Request that the gateway knows.

    Attributes:
        lowest: Lowest version that is accepted. Lower ones are offered if the brokers do, because librdkafka decides
            by them which features it uses.
    """

    rule: Rule
    highest: int
    lowest: int = 0


def _unchanged(request: Request, _: RouteView, _client: Client) -> Exchange:
    yield Forward(request.frame, reply=Reply.RELAY)
    return None


def _write(request: Request, route: RouteView, _: Client) -> Exchange:
    yield from route.holds.wait(Held.WRITES)
    yield Send(request.frame, Held.WRITES, Reply.RELAY)  # A broker can wait for its controller or its replicas.
    return None


def _api_versions(request: Request, route: RouteView, client: Client) -> Exchange:
    """Offer only what the gateway knows and both clusters support, so that it stays true after a switchover."""
    if request.version >= _SOFTWARE_SINCE:
        reader = request.begin_body(is_flexible=True)
        client.software = f"{reader.text()} {reader.text()}"[:MAX_NAME_LENGTH]
    frame = yield Send(request.frame)
    response = request.decode_response(ApiVersionsResponse, frame)
    if response.error_code:
        return frame
    offered = []
    for api in response.api_keys:
        if api.api_key in APIS and api.api_key in route.apis:
            lowest, highest = route.apis[api.api_key]
            api.min_version = max(api.min_version, lowest)
            api.max_version = min(api.max_version, highest, APIS[api.api_key].highest)
            offered += [api] if api.min_version <= api.max_version else []
    # Without the features, producers use the first version of transactions.
    return request.response(ApiVersionsResponse(api_keys=offered, throttle_time_ms=response.throttle_time_ms))


def _older_api_versions(request: Request) -> Exchange:
    """Tell a client to ask again with a lower version (KIP-511)."""
    known = ApiVersionsResponse.ApiVersion(api_key=_API_VERSIONS, max_version=APIS[_API_VERSIONS].highest)
    yield from ()
    return request.response(ApiVersionsResponse(error_code=Code.UNSUPPORTED_VERSION, api_keys=[known]), version=0)


APIS: Mapping[int, KnownRequest] = {
    0: KnownRequest(produce.produce, 9, lowest=3),
    1: KnownRequest(reads.fetch, 12, lowest=4),
    2: KnownRequest(reads.list_offsets, 11),
    3: KnownRequest(addresses.metadata, 12),
    8: KnownRequest(commits.commit, 9),
    9: KnownRequest(commits.fetch_offsets, 9),
    10: KnownRequest(addresses.find_coordinator, 6),
    11: KnownRequest(classic_groups.join, 9),
    12: KnownRequest(classic_groups.heartbeat, 4),
    13: KnownRequest(classic_groups.leave, 5),
    14: KnownRequest(classic_groups.sync, 5),
    15: KnownRequest(_unchanged, 6),  # DescribeGroups.
    16: KnownRequest(_unchanged, 5),  # ListGroups.
    _SASL_HANDSHAKE: KnownRequest(logins.handshake, 1),
    _API_VERSIONS: KnownRequest(_api_versions, 4),
    19: KnownRequest(admin.translated(CreateTopicsResponse, Held.WRITES), 7),
    20: KnownRequest(admin.delete_topics, 6),
    21: KnownRequest(_write, 2),  # DeleteRecords.
    22: KnownRequest(transactions.init_producer_id, 4),
    24: KnownRequest(transactions.add_partitions, 3),
    25: KnownRequest(transactions.add_offsets, 3),
    26: KnownRequest(transactions.end_transaction, 3),
    28: KnownRequest(transactions.commit_offsets, 3),
    29: KnownRequest(_unchanged, 3),  # DescribeAcls.
    30: KnownRequest(_write, 3),  # CreateAcls.
    31: KnownRequest(_write, 3),  # DeleteAcls.
    32: KnownRequest(admin.describe_configs, 4),
    33: KnownRequest(_write, 2),  # AlterConfigs.
    34: KnownRequest(_unchanged, 2),  # AlterReplicaLogDirs.
    35: KnownRequest(_unchanged, 5),  # DescribeLogDirs.
    _SASL_AUTHENTICATE: KnownRequest(logins.authenticate, 2),
    37: KnownRequest(_write, 3),  # CreatePartitions.
    38: KnownRequest(_write, 3),  # CreateDelegationToken.
    39: KnownRequest(_unchanged, 2),  # RenewDelegationToken.
    40: KnownRequest(_unchanged, 2),  # ExpireDelegationToken.
    41: KnownRequest(_unchanged, 3),  # DescribeDelegationToken.
    42: KnownRequest(_write, 2),  # DeleteGroups.
    43: KnownRequest(_unchanged, 2),  # ElectLeaders.
    44: KnownRequest(_write, 1),  # IncrementalAlterConfigs.
    45: KnownRequest(_unchanged, 1),  # AlterPartitionReassignments.
    46: KnownRequest(_unchanged, 0),  # ListPartitionReassignments.
    47: KnownRequest(_write, 0),  # OffsetDelete.
    48: KnownRequest(_unchanged, 1),  # DescribeClientQuotas.
    49: KnownRequest(_write, 1),  # AlterClientQuotas.
    50: KnownRequest(_unchanged, 0),  # DescribeUserScramCredentials.
    51: KnownRequest(_write, 0),  # AlterUserScramCredentials.
    57: KnownRequest(_unchanged, 2),  # UpdateFeatures.
    60: KnownRequest(addresses.describe_cluster, 2),
    61: KnownRequest(admin.translated(DescribeProducersResponse), 0),
    64: KnownRequest(_unchanged, 0),  # UnregisterBroker.
    65: KnownRequest(admin.translated(DescribeTransactionsResponse), 0),
    66: KnownRequest(admin.list_transactions, 2),
    68: KnownRequest(consumer_groups.heartbeat, 1),
    69: KnownRequest(admin.translated(ConsumerGroupDescribeResponse), 1),
    74: KnownRequest(_unchanged, 1),  # ListConfigResources.
    75: KnownRequest(admin.translated(DescribeTopicPartitionsResponse), 0),
}

NOT_OFFERED: Mapping[tuple[int, ...], str] = {
    (23,): "Clients see no leader epochs.",
    (27,): "It needs real producer ids and epochs. Abort a hanging transaction directly at the cluster.",
    (55, 80, 81): "They have the addresses and epochs of the controllers, or the real cluster id.",
    (71, 72): "A subscription to client metrics belongs to one cluster. Clients work without it.",
    (76, 77, 78, 79, 90, 91, 92): "A switchover cannot move share groups.",
    (88, 89): "A switchover cannot move streams groups. Kafka Streams works with `group.protocol=classic`.",
}


def exchange_of(request: Request, route: RouteView, client: Client) -> Exchange:
    """Return the exchange for a request.

    Raises:
        RefusalError: The gateway does not offer the request.
    """
    api = APIS.get(request.key)
    if api is None or not api.lowest <= request.version <= api.highest:
        if request.key == _API_VERSIONS:
            return _older_api_versions(request)
        raise RefusalError(f"the gateway does not offer version {request.version} of the request {request.key}")
    client.client_id = request.client_id[:MAX_NAME_LENGTH]
    client.request_versions.add(request.key * VERSIONS_PER_KEY + request.version)
    return api.rule(request, route, client)
