"""Connections of the link check to one cluster, and its time limit there."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from clusterlink_engine.admin.connectivity import advertised, reach_all, unreached
from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.errors import KafkaError, Side, UnsupportedClusterError
from clusterlink_engine.checks.facts.link.observed import Bootstrap, Brokers, LinkFact, Unchecked, Version
from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.checks.grants import Grantee
from clusterlink_engine.checks.permissions import Feature
from clusterlink_engine.model.links import Link
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.capabilities import ClusterRole
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata
from clusterlink_proto.link.addresses import bootstrap_addresses

STEP = 0.2
"""Maximum share of the total time for one step, so that one unresponsive address does not use up all of it."""

# Use of each cluster by the features that a link can do without.
_USES = {
    Side.REMOTE: {
        Feature.OFFSETS: ClusterRole.SOURCE_OF_OFFSETS,
        Feature.ACLS: ClusterRole.SOURCE_OF_ACLS,
        Feature.FAILBACK: ClusterRole.FAILBACK,
    },
    Side.LOCAL: {Feature.OFFSETS: ClusterRole.DESTINATION_OF_OFFSETS, Feature.ACLS: ClusterRole.DESTINATION_OF_ACLS},
}


class ProbedCluster:
    """One cluster during a check.

    Attributes:
        side: Side of the link.
        grantee: Principal with which the engine connects.
        cluster: Connection to the cluster, or None if it is unreachable.
        metadata: Metadata of the cluster, or None if it is unreachable.
    """

    def __init__(self, side: Side, bootstrap_servers: Sequence[str], security: Security, seconds: float) -> None:
        """Start the time limit of the check. Nothing is contacted yet."""
        self._servers = bootstrap_addresses(bootstrap_servers, security.security_protocol)
        self.side = side
        self.grantee = Grantee.of(self._servers, security)
        self.cluster: Cluster | None = None
        self.metadata: Metadata | None = None
        self._security = security
        self._seconds = seconds
        self._unusable = f"the {side} cluster is unreachable"
        self._deadline = asyncio.get_running_loop().time() + seconds

    async def connect(self, link: Link) -> list[LinkFact]:
        """Connect to the bootstrap servers and to all brokers, and find out which requests they offer."""
        timeout = self._seconds * STEP
        probe = Cluster(self.side, self._servers, self._security, timeout=timeout)
        errors = await reach_all(probe, [parse_address(server) for server in self._servers])
        version = Requirement("Kafka version", self.side, Feature.RECORDS, is_required=True)
        if good := [server for server in self._servers if errors[parse_address(server)] is None]:
            # Use only the servers that responded, so that no later step waits for the others again.
            self.cluster = Cluster(self.side, good, self._security, timeout=timeout)
        elif unsupported := [error for error in errors.values() if isinstance(error, UnsupportedClusterError)]:
            self._unusable = f"the {self.side} cluster is not supported"
            return [Version(version, str(unsupported[0]))]
        facts: list[LinkFact] = [
            Bootstrap(self.side, self.grantee, list(errors.values())),
            await self.observe(version, self._version),
            await self.observe(version._replace(name="advertised brokers"), self._brokers),
        ]
        if isinstance(facts[1], Version):
            needs = [Requirement(version.name, self.side, use) for use in _USES[self.side] if use.is_used_by(link)]
            facts += [await self.observe(need, self._version) for need in needs]
        return facts

    def close(self) -> None:
        """Close all connections."""
        if self.cluster is not None:
            self.cluster.close()

    @property
    def broker(self) -> int | None:
        """Broker whose settings are read. None if the cluster responded too late, or sent unexpected data."""
        return min(self.metadata.brokers, default=None) if self.metadata is not None else None

    async def observe(
        self, need: Requirement, probe: Callable[[Cluster, Requirement], Awaitable[LinkFact]]
    ) -> LinkFact:
        """Run a probe. Return `Unchecked` if the cluster is unreachable, too slow, or rejects the request."""
        if self.cluster is None:
            return Unchecked(need, self._unusable)
        try:
            async with asyncio.timeout_at(self._deadline):
                return await probe(self.cluster, need)
        except TimeoutError:
            return Unchecked(need, f"no response within {self._seconds:g} s")
        except KafkaError as error:
            return Unchecked(need, str(error))

    async def _version(self, cluster: Cluster, need: Requirement) -> Version:
        capabilities = await cluster.capabilities()
        use = _USES[self.side].get(Feature(need.needed_by), capabilities.main_use)
        return Version(need, capabilities.refusal(use) or None)

    async def _brokers(self, cluster: Cluster, need: Requirement) -> Brokers:
        self.metadata = await cluster.metadata([])
        nodes = advertised(self.metadata)
        failures = unreached(nodes, await reach_all(cluster, nodes))
        return Brokers(need, [format_address(host, port) for host, port in sorted(nodes)], failures)
