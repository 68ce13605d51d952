"""Read what a cluster has stored about its clients: SCRAM users (KIP-554) and quotas (KIP-546)."""

from typing import Any

from kafka.protocol.admin import (
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)

from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error

_DESCRIBE_CLIENT_QUOTAS = (0, 1)  # API key 48
_DESCRIBE_USER_SCRAM_CREDENTIALS = (0, 0)  # API key 50

_MECHANISMS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}

Pairs = frozenset[tuple[str, str]]


async def scram_users(cluster: Cluster) -> Pairs:
    """Return the name and mechanism of each SCRAM credential. Kafka does not reveal passwords.

    Raises:
        BrokerRefusedError: CLUSTER_AUTHORIZATION_FAILED without DESCRIBE on the cluster.
        KafkaError: The request failed.
    """
    # Null also means all users, but a broker that refuses such a request fails, and never responds on this connection.
    request = DescribeUserScramCredentialsRequest(users=[])
    code, users = await cluster.call(
        -1, request, DescribeUserScramCredentialsResponse, _DESCRIBE_USER_SCRAM_CREDENTIALS, use=_users
    )
    if code:
        raise broker_error(code, "Reading the SCRAM users", cluster.side)
    return frozenset(users)


async def quotas(cluster: Cluster) -> Pairs:
    """Return the entity and name of each quota, such as `user=billing` and `producer_byte_rate`.

    Raises:
        BrokerRefusedError: CLUSTER_AUTHORIZATION_FAILED without DESCRIBE_CONFIGS on the cluster.
        KafkaError: The request failed.
    """
    request = DescribeClientQuotasRequest(components=[], strict=False)
    code, found = await cluster.call(-1, request, DescribeClientQuotasResponse, _DESCRIBE_CLIENT_QUOTAS, use=_quotas)
    if code:
        raise broker_error(code, "Reading the quotas", cluster.side)
    return frozenset(found)


def _users(response: Any) -> tuple[int, Pairs]:
    return response.error_code, frozenset(
        (result.user, _MECHANISMS.get(credential.mechanism, "SCRAM"))
        for result in response.results or ()
        for credential in result.credential_infos or ()
    )


def _quotas(response: Any) -> tuple[int, Pairs]:
    return response.error_code, frozenset(
        (",".join(sorted(f"{part.entity_type}={part.entity_name or '<default>'}" for part in entry.entity)), value.key)
        for entry in response.entries or ()
        for value in entry.values
    )
