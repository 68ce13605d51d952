"""The requests that the gateway offers, and the rule of each.

The highest versions are the last ones without broker addresses (KIP-951), topic ids or the second version of
transactions (KIP-890) in requests with data. OffsetForLeaderEpoch is not offered, because clients see no epochs.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from kafka.protocol.metadata.api_versions import ApiVersionsResponse

from clusterlink_engine.gateway.clients import MAX_NAME_LENGTH, Client
from clusterlink_engine.gateway.exchange import Exchange, Forward, Held, RefusalError, Reply, Request, Send
from clusterlink_engine.gateway.route import RouteView
from clusterlink_engine.gateway.rules import (
    addresses,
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

Rule = Callable[[Request, RouteView, Client], Exchange]

_SASL_HANDSHAKE, _API_VERSIONS, _SASL_AUTHENTICATE = 17, 18, 36
BEFORE_LOGIN = frozenset({_SASL_HANDSHAKE, _API_VERSIONS, _SASL_AUTHENTICATE})
"""Keys of the requests that a broker accepts before a client has authenticated."""

_SOFTWARE_SINCE = 3


class Api(NamedTuple):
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
    yield Forward(request.frame, Held.WRITES, Reply.RELAY)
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


APIS: Mapping[int, Api] = {
    0: Api(produce.produce, 9, lowest=3),
    1: Api(reads.fetch, 12, lowest=4),
    2: Api(reads.list_offsets, 9),
    3: Api(addresses.metadata, 12),
    8: Api(commits.commit, 9),
    9: Api(commits.fetch_offsets, 9),
    10: Api(addresses.find_coordinator, 6),
    11: Api(classic_groups.join, 9),
    12: Api(classic_groups.heartbeat, 4),
    13: Api(classic_groups.leave, 5),
    14: Api(classic_groups.sync, 5),
    15: Api(_unchanged, 5),  # DescribeGroups.
    16: Api(_unchanged, 5),  # ListGroups.
    _SASL_HANDSHAKE: Api(logins.handshake, 1),
    _API_VERSIONS: Api(_api_versions, 4),
    19: Api(_write, 6),  # CreateTopics.
    20: Api(_write, 5),  # DeleteTopics.
    21: Api(_write, 2),  # DeleteRecords.
    22: Api(transactions.init_producer_id, 4),
    24: Api(transactions.add_partitions, 3),
    25: Api(transactions.add_offsets, 3),
    26: Api(transactions.end_transaction, 3),
    28: Api(transactions.commit_offsets, 3),
    32: Api(_unchanged, 4),  # DescribeConfigs.
    _SASL_AUTHENTICATE: Api(logins.authenticate, 2),
    37: Api(_write, 3),  # CreatePartitions.
    42: Api(_write, 2),  # DeleteGroups.
    44: Api(_write, 1),  # IncrementalAlterConfigs.
    47: Api(_write, 0),  # OffsetDelete.
    60: Api(addresses.describe_cluster, 0),
    68: Api(consumer_groups.heartbeat, 1),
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
