"""Probes of permissions and of the authorizer."""

from clusterlink_engine.admin.acls import describe_acls
from clusterlink_engine.admin.brokers import broker_settings
from clusterlink_engine.admin.markers import may_write_markers, offers_markers
from clusterlink_engine.admin.open_resources import is_open
from clusterlink_engine.admin.permission_probe import attempt, cluster_operations, verdict
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.checks.facts.link.cluster import ProbedCluster
from clusterlink_engine.checks.facts.link.observed import (
    Authorizer,
    ClusterPermission,
    DefaultAccess,
    LinkFact,
    ResourceAccess,
    Unchecked,
)
from clusterlink_engine.checks.facts.link.resources import ResourceNames, Subjects
from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.checks.permissions import Feature, Permission, Scope
from clusterlink_engine.model.acls import AclFilter, AclOperation
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, name_of

# Reading the ACLs of a topic shows whether there is an authorizer. The topic need not exist.
_SOME_ACL = AclFilter(resource_type="TOPIC", resource_name="clusterlink-check")


async def try_permission(probed: ProbedCluster, permission: Permission, subjects: Subjects) -> LinkFact:
    """Try a permission on the resources that need it."""

    async def on_resources(cluster: Cluster, need: Requirement) -> LinkFact:
        subject = subjects.get((permission.side, permission.scope), ResourceNames())
        if not subject.names:
            return Unchecked(need, subject.note)
        returned = await attempt(cluster, permission.scope.resource_type, permission.operation, subject.names)
        codes = {name: returned.get(name, -1) for name in subject.names}
        refused = [name for name, code in codes.items() if verdict(code) is False]
        unclear = {name: name_of(code) for name, code in codes.items() if verdict(code) is None}
        return ResourceAccess(permission, probed.grantee, subject.names, refused, unclear, subject.note)

    async def on_cluster(cluster: Cluster, _: Requirement) -> LinkFact:
        may_alter = False
        if permission.feature in (Feature.MARKERS, Feature.FAILBACK):
            if not await offers_markers(cluster):
                return ClusterPermission(permission, probed.grantee, is_allowed=False, offers_markers=False)
            # CLUSTER_ACTION is sufficient too, so an attempt is more reliable than the list of permitted operations.
            is_allowed = await may_write_markers(cluster, "clusterlink-check")
            may_alter = not is_allowed and AclOperation.ALTER in (await cluster_operations(cluster) or ())
        elif permission.operation is AclOperation.DESCRIBE_CONFIGS and probed.broker is not None:
            # Without DESCRIBE, the cluster lists no operation at all.
            is_allowed = await broker_settings(cluster, probed.broker, ["broker.id"]) is not None
        else:
            is_allowed = permission.operation in (await cluster_operations(cluster) or ())
        return ClusterPermission(permission, probed.grantee, is_allowed, may_alter=may_alter)

    return await probed.observe(
        permission.requirement, on_cluster if permission.scope is Scope.CLUSTER else on_resources
    )


async def authorizer(cluster: Cluster, need: Requirement) -> Authorizer:
    """Find out whether a cluster has an authorizer."""
    try:
        await describe_acls(cluster, _SOME_ACL)
    except BrokerRefusedError as error:
        if error.code == Code.SECURITY_DISABLED:
            return Authorizer(need, exists=False)
        if error.code != Code.CLUSTER_AUTHORIZATION_FAILED:  # This error shows that there is an authorizer.
            raise
    return Authorizer(need, exists=True)


async def default_access(cluster: Cluster, need: Requirement, *, uses_iam: bool) -> DefaultAccess:
    """Find out whether resources without ACLs are open to all."""
    if uses_iam:
        return DefaultAccess(need, is_open=False, uses_iam=True)
    try:
        present = await describe_acls(cluster)
    except BrokerRefusedError:  # Other facts show that there is no authorizer, or no permission.
        return DefaultAccess(need, is_open=False)
    return DefaultAccess(need, await is_open(cluster, present))
