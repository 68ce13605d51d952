"""Find out whether a cluster allows everything on resources without ACLs (`allow.everyone.if.no.acl.found`).

The first ACL of a resource closes it for all other clients there, and that can include the engine.
"""

from collections.abc import Collection
from uuid import uuid4

from clusterlink_engine.admin.acls import may_be_open
from clusterlink_engine.admin.permission_probe import attempt, verdict
from clusterlink_engine.model.acls import Acl, AclOperation, AclResourceType
from clusterlink_engine.wire.cluster import Cluster

_PROBES = {
    AclResourceType.TOPIC: AclOperation.DESCRIBE_CONFIGS,
    AclResourceType.GROUP: AclOperation.DESCRIBE,
    AclResourceType.TRANSACTIONAL_ID: AclOperation.DESCRIBE,
}


async def is_open(cluster: Cluster, present: Collection[Acl]) -> bool:
    """Return whether a cluster with these ACLs seems to be open.

    Brokers hide the value of the setting. So this asks for a resource to which no ACL applies, which a super user
    may always do.

    Raises:
        KafkaError: The cluster does not respond.
    """
    if not await may_be_open(cluster, min((await cluster.metadata([])).brokers)):
        return False
    closed = {acl.resource_type for acl in present if acl.resource_name == "*"}
    for kind, operation in _PROBES.items():
        if kind.name not in closed:
            name = uuid4().hex
            return verdict((await attempt(cluster, kind, operation, [name])).get(name, -1)) is not False
    return not any(acl.resource_type == "CLUSTER" for acl in present)


def first_acls(wanted: Collection[Acl], present: Collection[Acl]) -> list[Acl]:
    """Return the wanted ACLs that apply to resources without any."""
    resources = {(acl.resource_type, acl.pattern_type, acl.resource_name): acl for acl in present}
    wide = [acl for acl in resources.values() if acl.pattern_type == "PREFIXED" or acl.resource_name == "*"]
    return [
        acl
        for acl in wanted
        if (acl.resource_type, acl.pattern_type, acl.resource_name) not in resources
        and not any(other.encloses(acl) for other in wide)
    ]
