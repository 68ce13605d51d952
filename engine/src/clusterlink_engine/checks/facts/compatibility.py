"""Ask the clusters of a route what they accept of its clients. Nothing is changed."""

from collections.abc import Collection, Mapping
from functools import reduce

from clusterlink_engine.admin.coordinators import at_all_brokers
from clusterlink_engine.admin.group_members import Group, has_consumer_protocol
from clusterlink_engine.checks.facts.move import ClusterAccess
from clusterlink_engine.checks.facts.route import ClientSupport
from clusterlink_engine.model.gateway_reports import RouteClient
from clusterlink_engine.model.route_rules import Versions, common_apis
from clusterlink_engine.wire.cluster import Cluster

_METADATA, _CONSUMER_GROUP_HEARTBEAT = 3, 68


async def read_accepted(cluster: Cluster, access: ClusterAccess) -> ClientSupport:
    """Return what all brokers of a cluster accept. They differ during an upgrade.

    Raises:
        KafkaError: A broker does not respond.
    """

    async def versions_of(node: int) -> Versions:
        return (await cluster.controlled(node, _METADATA)).versions

    return ClientSupport(reduce(common_apis, await at_all_brokers(cluster, versions_of)), access.users)


async def with_consumer_protocol(cluster: Cluster, known: ClientSupport, groups: Collection[str]) -> ClientSupport:
    """Add whether a cluster accepts groups of KIP-848, if there are such groups and it is not known yet.

    Raises:
        KafkaError: A broker does not respond.
    """
    if not groups or known.has_consumer_protocol is not None:
        return known
    found = await at_all_brokers(cluster, lambda node: has_consumer_protocol(cluster, node, min(groups)))
    return known._replace(has_consumer_protocol=all(found))


def consumer_groups(clients: Collection[RouteClient], described: Mapping[str, Group]) -> dict[str, set[str]]:
    """Return the client ids of the members of each KIP-848 group. The gateways tell of groups that are not described."""
    found = {
        name: {member.client_id for member in group.members}
        for name, group in described.items()
        if group.uses_consumer_protocol
    }
    for client in clients:
        if any(key == _CONSUMER_GROUP_HEARTBEAT for key, _ in client.requests):
            for name in set(client.groups) - described.keys():
                found.setdefault(name, set()).add(client.client_id)
    return found
