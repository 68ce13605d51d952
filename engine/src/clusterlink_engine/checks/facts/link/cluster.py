"""Checks of one cluster of a link: connectivity, permissions, clock and settings.

Every check returns a row. If the cluster does not respond in time, or rejects the request, the
status is UNKNOWN and the row contains the reason.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from time import time

from clusterlink_engine.address import format_address, parse_address
from clusterlink_engine.admin.acls import describe_acls
from clusterlink_engine.admin.brokers import broker_settings, controller_time
from clusterlink_engine.admin.connectivity import HOW_TO_ADVERTISE, Address, advertised, reach_all, unreached
from clusterlink_engine.admin.markers import may_write_markers, offers_markers
from clusterlink_engine.admin.open_resources import is_open
from clusterlink_engine.admin.permission_probe import attempt, cluster_operations, verdict
from clusterlink_engine.checks.facts.link.resources import ResourceNames
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.grants import Grantee
from clusterlink_engine.checks.permissions import AUTHENTICATION, Feature, Permission, Scope
from clusterlink_engine.errors import (
    AuthenticationFailedError,
    BrokerRefusedError,
    KafkaError,
    Side,
    UnsupportedClusterError,
)
from clusterlink_engine.model.acls import AclFilter, AclOperation
from clusterlink_engine.printable import some_of
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.capabilities import Use
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, name_of
from clusterlink_engine.wire.metadata import Metadata
from clusterlink_proto.link.addresses import bootstrap_addresses

# A larger difference is reported, because timestamps, retention and `mirror_start_offset` have
# unexpected effects then.
_CLOCK_SECONDS = 5.0

# Maximum share of the total time for one step, so that one unresponsive address does not use up all
# of it.
STEP = 0.2

# Reading the ACLs of a topic shows whether there is an authorizer. The topic need not exist.
_SOME_ACL = AclFilter(resource_type="TOPIC", resource_name="clusterlink-check")

# Use of each cluster by the features that a link can do without.
_USES = {
    Side.REMOTE: {
        Feature.OFFSETS: Use.SOURCE_OF_OFFSETS,
        Feature.ACLS: Use.SOURCE_OF_ACLS,
        Feature.FAILBACK: Use.FAILBACK,
    },
    Side.LOCAL: {Feature.OFFSETS: Use.DESTINATION_OF_OFFSETS, Feature.ACLS: Use.DESTINATION_OF_ACLS},
}
_VERSION = "Kafka version"

_WITH_MARKERS = (Feature.MARKERS, Feature.FAILBACK)
_NO_MARKERS = "the cluster does not offer WriteTxnMarkers"


class ClusterCheck:
    """Check of one cluster.

    Attributes:
        side: Checked cluster.
        connection: Rows about the connection, available after `connect`.
        cluster: Connection to the cluster, or None if it is unreachable.
        metadata: Metadata of the cluster, or None if it is unreachable.
    """

    def __init__(self, side: Side, bootstrap_servers: Sequence[str], security: Security, seconds: float) -> None:
        """Start the time limit of the check. Nothing is contacted yet."""
        self.side = side
        self.connection: list[Finding] = []
        self.cluster: Cluster | None = None
        self.metadata: Metadata | None = None
        self._servers = bootstrap_addresses(bootstrap_servers, security.security_protocol)
        self._security = security
        self._seconds = seconds
        self._unusable = f"the {side} cluster is unreachable"
        self._deadline = asyncio.get_running_loop().time() + seconds
        self._grantee = Grantee.of(self._servers, security)

    async def connect(self) -> None:
        """Connect to the bootstrap servers and to the advertised addresses of all brokers."""
        timeout = self._seconds * STEP
        probe = Cluster(self.side, self._servers, self._security, timeout=timeout)
        results = await reach_all(probe, [parse_address(server) for server in self._servers])
        unsupported = [error for error in results.values() if isinstance(error, UnsupportedClusterError)]
        if unsupported and all(results.values()):
            self._unusable = f"the {self.side} cluster is not supported"
            row = self._row(_VERSION, Feature.RECORDS, is_required=True)
            self.connection.append(row.found("LINK_CHECK", Severity.ERROR, str(unsupported[0])))
            return
        self.connection += [self._bootstrap(results), self._authentication(results)]
        good = [server for server in self._servers if results[parse_address(server)] is None]
        understood = self._row(_VERSION, Feature.RECORDS, is_required=True)
        brokers = self._row("advertised brokers", Feature.RECORDS, is_required=True)
        if good:
            # Use only the servers that responded, so that no later step waits for the others again.
            self.cluster = Cluster(self.side, good, self._security, timeout=timeout)
            self.connection.append(await self.bounded(understood, self._understood))
            self.connection.append(await self.bounded(brokers, self._advertised))
        else:
            self.connection += [self._not_reached(understood), self._not_reached(brokers)]

    def close(self) -> None:
        """Close all connections."""
        if self.cluster is not None:
            self.cluster.close()

    async def bounded(self, row: Requirement, look: Callable[[Requirement], Awaitable[Finding]]) -> Finding:
        """Run a check. The result is UNKNOWN if the cluster is unreachable, too slow, or rejects the request."""
        if self.cluster is None:
            return self._not_reached(row)
        try:
            async with asyncio.timeout_at(self._deadline):
                return await look(row)
        except TimeoutError:
            return row.found("LINK_CHECK", Severity.UNKNOWN, f"no response within {self._seconds:g} s")
        except KafkaError as error:
            return row.found("LINK_CHECK", Severity.UNKNOWN, str(error))

    async def unsupported(self, is_used: Callable[[Feature], bool]) -> list[Finding]:
        """Return a row for each used feature for which the cluster lacks requests."""

        async def look(row: Requirement) -> Finding:
            lacks = (await self._connected.capabilities()).refusal(_USES[self.side][Feature(row.needed_by)])
            return row.found("LINK_CHECK", Severity.ERROR if lacks else Severity.OK, lacks)

        rows = [await self.bounded(self._row(_VERSION, use), look) for use in _USES[self.side] if is_used(use)]
        return [row for row in rows if row.severity is Severity.ERROR]

    # Permissions.

    async def right(self, right: Permission, subject: ResourceNames) -> Finding:
        """Test a permission on the resources that need it."""

        async def look(row: Requirement) -> Finding:
            if right.scope is Scope.CLUSTER:
                if right.feature in _WITH_MARKERS and not await offers_markers(self._connected):
                    # No permission helps, so there is no command.
                    return self._judged(row, right, False, _NO_MARKERS)._replace(command="")
                allowed, detail = await self._cluster_right(right)
                if not allowed and right.feature in _WITH_MARKERS and await self._may_alter():
                    right_now = replace(right, operation=AclOperation.CLUSTER_ACTION)
                    return self._judged(row, right_now, False, "before Kafka 3.8, markers need CLUSTER_ACTION")
                return self._judged(row, right, allowed, detail)
            if not subject.names:
                return row.found("LINK_CHECK", Severity.UNKNOWN, subject.note)
            codes = await attempt(self._connected, right.scope.resource_type, right.operation, subject.names)
            missing = [name for name in subject.names if verdict(codes.get(name, -1)) is False]
            unclear = [name for name in subject.names if verdict(codes.get(name, -1)) is None]
            if missing:
                return self._judged(row, right, False, some_of(sorted(missing)), missing)
            if unclear:
                error = name_of(codes.get(unclear[0], -1))
                return row.found(
                    "LINK_CHECK", Severity.UNKNOWN, f"{some_of(sorted(unclear))}: the cluster returned {error}"
                )
            detail = "; ".join(filter(None, [some_of(sorted(subject.names)), subject.note]))
            return row.found("LINK_CHECK", Severity.OK, detail)

        return await self.bounded(right.requirement, look)

    async def authorizer(self) -> Finding:
        """Check whether the cluster has an authorizer, and therefore ACLs."""

        async def look(row: Requirement) -> Finding:
            try:
                await describe_acls(self._connected, _SOME_ACL)
            except BrokerRefusedError as error:
                if error.code == Code.SECURITY_DISABLED:
                    return row.found(
                        "LINK_CHECK",
                        Severity.ERROR,
                        "the brokers have no authorizer, so ACLs cannot be synchronized; set authorizer.class.name",
                    )
                if error.code != Code.CLUSTER_AUTHORIZATION_FAILED:  # This error shows that there is an authorizer.
                    raise
            return row.found("LINK_CHECK", Severity.OK)

        return await self.bounded(self._row("an authorizer", Feature.ACLS), look)

    async def closed_by_default(self) -> Finding:
        """Check whether the first ACL of a resource would close it for other clients."""

        async def look(row: Requirement) -> Finding:
            if self._grantee.uses_iam:
                return row.found(
                    "LINK_CHECK", Severity.WARNING, "copied ACLs have no effect on clients that log in with IAM"
                )
            try:
                present = await describe_acls(self._connected)
            except BrokerRefusedError:
                return row.found(
                    "LINK_CHECK", Severity.OK
                )  # Other rows show that there is no authorizer, or no permission.
            if not await is_open(self._connected, present):
                return row.found("LINK_CHECK", Severity.OK)
            return row.found(
                "LINK_CHECK",
                Severity.WARNING,
                "resources without ACLs seem to be open to all (allow.everyone.if.no.acl.found), and the first copied ACL "
                "closes one for the others; unless the engine is a super user, it waits until the resource has an ACL",
            )

        return await self.bounded(self._row("effect of ACLs", Feature.ACLS), look)

    def _judged(
        self, row: Requirement, right: Permission, allowed: bool, detail: str, names: Sequence[str] = ()
    ) -> Finding:
        if allowed:
            return row.found("LINK_CHECK", Severity.OK, detail)
        text = "; ".join(filter(None, [detail, right.why]))
        status = Severity.WARNING if right.has_substitute else Severity.ERROR
        return row.found("LINK_CHECK", status, text, self._grantee.command(right, names))

    async def _may_alter(self) -> bool:
        return AclOperation.ALTER in (await cluster_operations(self._connected) or ())

    async def _cluster_right(self, right: Permission) -> tuple[bool, str]:
        if right.feature in _WITH_MARKERS:
            # CLUSTER_ACTION is sufficient too, so the attempt itself is more reliable than the list
            # of permitted operations.
            return await may_write_markers(self._connected, "clusterlink-check"), ""
        if right.operation is AclOperation.DESCRIBE_CONFIGS and self.metadata is not None and self.metadata.brokers:
            # Without DESCRIBE, the cluster lists no operation at all.
            return await broker_settings(self._connected, min(self.metadata.brokers), ["broker.id"]) is not None, ""
        operations = await cluster_operations(self._connected)
        return operations is not None and right.operation in operations, ""

    # Clock and settings.

    async def clock(self) -> Finding:
        """Compare the controller's clock with the clock of this machine."""

        async def look(row: Requirement) -> Finding:
            before = time()
            try:
                reported = await controller_time(self._connected) / 1000
            except BrokerRefusedError:
                return row.found(
                    "LINK_CHECK",
                    Severity.UNKNOWN,
                    "unknown, because the engine has no DESCRIBE permission on the cluster",
                )
            except UnsupportedClusterError:
                return row.found(
                    "LINK_CHECK",
                    Severity.UNKNOWN,
                    "unknown, because only Kafka 3.3 or newer with KRaft reports its time",
                )
            now = time()
            # The clock was read at an unknown time between request and response.
            difference = max(reported - now, before - reported, 0.0)
            way = "ahead of" if reported > now else "behind"
            if difference > _CLOCK_SECONDS:
                return row.found(
                    "LINK_CHECK", Severity.WARNING, f"the controller's clock is {difference:.0f} s {way} the engine's"
                )
            return row.found(
                "LINK_CHECK",
                Severity.OK,
                f"the clocks of the controller and the engine differ by less than {_CLOCK_SECONDS:g} s",
            )

        return await self.bounded(self._row("clock", Feature.RECORDS), look)

    async def setting(self, name: str, judge: Callable[[str], str], feature: Feature) -> Finding:
        """Check a setting of a broker. `judge` returns what is wrong with the value, or an empty text."""

        async def look(row: Requirement) -> Finding:
            # The cluster responded too late, or sent unexpected data.
            if self.metadata is None or not self.metadata.brokers:
                return row.found("LINK_CHECK", Severity.UNKNOWN, "the cluster has not returned a list of its brokers")
            node = min(self.metadata.brokers)
            settings = await broker_settings(self._connected, node, [name])
            if settings is None:
                return row.found(
                    "LINK_CHECK",
                    Severity.UNKNOWN,
                    "unknown, because the engine has no DESCRIBE_CONFIGS permission on the cluster",
                )
            value = settings.get(name)
            if value is None:
                return row.found("LINK_CHECK", Severity.UNKNOWN, f"broker {node} does not return this setting")
            trouble = judge(value)
            return row.found(
                "LINK_CHECK",
                Severity.WARNING if trouble else Severity.OK,
                f"{value}" + (f": {trouble}" if trouble else ""),
            )

        return await self.bounded(self._row(name, feature), look)

    # Connections.

    def _bootstrap(self, results: dict[Address, KafkaError | None]) -> Finding:
        row = self._row("bootstrap servers", Feature.RECORDS, is_required=True)
        failures = [
            str(error)
            for error in results.values()
            if error is not None and not isinstance(error, AuthenticationFailedError)
        ]
        if not failures:
            return row.found("LINK_CHECK", Severity.OK, ", ".join(self._servers))
        return row.found(
            "LINK_CHECK", Severity.WARNING if len(failures) < len(results) else Severity.ERROR, " ".join(failures)
        )

    def _authentication(self, results: dict[Address, KafkaError | None]) -> Finding:
        row = self._row(AUTHENTICATION, Feature.RECORDS, is_required=True)
        refusals = [error for error in results.values() if isinstance(error, AuthenticationFailedError)]
        if refusals:
            return row.found("LINK_CHECK", Severity.ERROR, str(refusals[0]))
        if all(results.values()):
            return self._not_reached(row)
        return row.found("LINK_CHECK", Severity.OK, f"as {self._grantee.principal}")

    async def _understood(self, row: Requirement) -> Finding:
        capabilities = await self._connected.capabilities()
        lacks = capabilities.refusal(capabilities.main_use)
        return row.found("LINK_CHECK", Severity.ERROR if lacks else Severity.OK, lacks)

    async def _advertised(self, row: Requirement) -> Finding:
        self.metadata = await self._connected.metadata([])
        addresses = advertised(self.metadata)
        results = await reach_all(self._connected, addresses)
        failures = unreached(self.metadata, results)
        if not failures:
            return row.found(
                "LINK_CHECK", Severity.OK, ", ".join(format_address(host, port) for host, port in sorted(addresses))
            )
        found = row.found(
            "LINK_CHECK", Severity.ERROR, f"{failures} {HOW_TO_ADVERTISE[0].upper()}{HOW_TO_ADVERTISE[1:]}."
        )
        # A link can start as long as one broker is reachable.
        return found if all(results.values()) else found._replace(requirement=row._replace(is_required=False))

    @property
    def _connected(self) -> Cluster:
        assert self.cluster is not None  # noqa: S101 - `bounded` looks
        return self.cluster

    def _row(self, name: str, feature: Feature, *, is_required: bool = False) -> Requirement:
        return Requirement(name, self.side, feature, is_required=is_required)

    def _not_reached(self, row: Requirement) -> Finding:
        return row.found("LINK_CHECK", Severity.UNKNOWN, self._unusable)
