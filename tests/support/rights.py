"""ACLs of clusters with an authorizer, and the least rights of an engine, by the engine's own table."""

from collections.abc import Iterable, Mapping
from typing import Any

from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    ResourcePatternType,
    ResourceType,
    ScramMechanism,
    UserScramCredentialDeletion,
)

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks import permissions
from clusterlink_engine.checks.grants import ENGINE_PREFIX
from clusterlink_engine.checks.permissions import RIGHTS, Feature, Scope
from tests.support import topics
from tests.support.waiting import wait_until

_SECONDS = 30.0

Right = tuple[ResourceType, str, ResourcePatternType, AclOperation]

_PREFIXED, _LITERAL = ResourcePatternType.PREFIXED, ResourcePatternType.LITERAL


def local(mirrors: str, state_topic: str) -> list[Right]:
    """On the local cluster: for the state topic, and for mirror topics whose names begin with `mirrors`."""
    features = (Feature.STATE, Feature.EVENTS, Feature.SET_ASIDE, Feature.WORK, Feature.TRANSACTIONS, Feature.RECORDS)
    names = {Scope.STATE_TOPIC: state_topic, Scope.EVENTS_TOPIC: f"{state_topic}-events", Scope.MIRROR_TOPICS: mirrors}
    names[Scope.SET_ASIDE_TOPIC] = f"{state_topic}-set-aside"
    return [of(right, names) for right in RIGHTS if right.side is Side.LOCAL and right.feature in features]


def remote(sources: str) -> list[Right]:
    """On the remote cluster: for source topics whose names begin with `sources`."""
    names = {Scope.SOURCE_TOPICS: sources}
    return [of(right, names) for right in RIGHTS if right.side is Side.REMOTE and right.feature is Feature.RECORDS]


def failback(sources: str, groups: str) -> list[Right]:
    """On the remote cluster, besides: so that mirror topics can be reversed and restored, with groups of these beginnings."""
    names = {Scope.SOURCE_TOPICS: sources, Scope.KEPT_GROUPS: groups}
    return [of(right, names) for right in RIGHTS if right.side is Side.REMOTE and right.feature is Feature.FAILBACK]


def switchover(side: Side, groups: str, transactional_ids: str) -> list[Right]:
    """On a cluster, besides those of a reverse: for clients whose groups and transactional ids have these beginnings."""
    names = {Scope.CLIENT_GROUPS: groups, Scope.CLIENT_TRANSACTIONS: transactional_ids}
    return [of(right, names) for right in RIGHTS if right.side is side and right.feature is Feature.SWITCHOVER]


def of(right: permissions.Permission, names: Mapping[Scope, str]) -> Right:
    """Return a right of the engine's table. `names` are prefixes of topics and groups."""
    name, pattern = names.get(right.scope, ENGINE_PREFIX), _PREFIXED
    if right.scope in (Scope.STATE_TOPIC, Scope.EVENTS_TOPIC):
        pattern = _LITERAL
    if right.scope is Scope.ALL_TRANSACTIONS:
        name, pattern = "*", _LITERAL
    if right.scope is Scope.CLUSTER:
        name, pattern = "kafka-cluster", _LITERAL
    kind = "BROKER" if right.scope is Scope.CLUSTER else right.scope.resource_type.name
    return (ResourceType[kind], name, pattern, AclOperation[right.operation.name])


# So that gaps are filled by markers.
MARKERS: Right = (ResourceType.BROKER, "kafka-cluster", _LITERAL, AclOperation.ALTER)


def group(name: str, operation: AclOperation) -> Right:
    """For groups whose names begin with `name`: DESCRIBE at the source, READ on the local cluster."""
    return (ResourceType.GROUP, name, _PREFIXED, operation)


def acl(
    topic: str,
    principal: str,
    operation: AclOperation = AclOperation.READ,
    permission: AclPermissionType = AclPermissionType.ALLOW,
    *,
    prefixed: bool = False,
) -> AclBinding:
    """Create an ACL of a topic, or of all whose names begin so."""
    return AclBinding(
        ResourceType.TOPIC, topic, _PREFIXED if prefixed else _LITERAL, principal, "*", operation, permission
    )


def grant(bootstrap: str, user: str, wanted: Iterable[Right]) -> None:
    """Grant a user permissions, as an administrator."""
    create(bootstrap, *(_binding(user, right) for right in wanted))


def take_away(bootstrap: str, user: str, right: Right) -> None:
    """Take away a right that was granted."""
    delete(bootstrap, _binding(user, right))


def delete_user(bootstrap: str, user: str) -> None:
    """Delete the SCRAM credentials of a user."""
    client = topics.admin(bootstrap)
    for future in client.alter_user_scram_credentials(
        [UserScramCredentialDeletion(user, ScramMechanism.SCRAM_SHA_256)]
    ).values():
        future.result(_SECONDS)


def take_all_away(bootstrap: str, user: str) -> None:
    """Revoke every permission of a user, and wait until the brokers no longer list one."""
    client = topics.admin(bootstrap)
    anything: Any = None
    every = AclBindingFilter(
        *(ResourceType.ANY, anything, ResourcePatternType.ANY, f"User:{user}", anything),
        *(AclOperation.ANY, AclPermissionType.ANY),
    )
    for future in client.delete_acls([every]).values():
        future.result(_SECONDS)
    wait_until(lambda: not client.describe_acls(every).result(_SECONDS), f"the ACLs of {user} to be gone")


def create(bootstrap: str, *acls: AclBinding) -> None:
    """Create ACLs, as an administrator."""
    client = topics.admin(bootstrap)  # without a reference, the client drops its requests
    for future in client.create_acls(list(acls)).values():
        future.result(_SECONDS)


def delete(bootstrap: str, acl: AclBinding) -> None:
    """Delete an ACL that is there."""
    client = topics.admin(bootstrap)
    wanted = AclBindingFilter(
        acl.restype, acl.name, acl.resource_pattern_type, acl.principal, acl.host, acl.operation, acl.permission_type
    )
    for future in client.delete_acls([wanted]).values():
        assert len(future.result(_SECONDS)) == 1


def present(bootstrap: str, name: str) -> set[AclBinding]:
    """Return the ACLs of topics whose names begin with `name`."""
    client = topics.admin(bootstrap)
    anything: Any = None  # the stubs do not know that it may be left open
    kind, pattern = ResourceType.TOPIC, ResourcePatternType.ANY
    every = AclBindingFilter(kind, anything, pattern, anything, anything, AclOperation.ANY, AclPermissionType.ANY)
    return {acl for acl in client.describe_acls(every).result(_SECONDS) if acl.name.startswith(name)}


def wait_for(bootstrap: str, name: str, *acls: AclBinding) -> None:
    """Wait until topics whose names begin with `name` have these ACLs, and no others."""
    wait_until(lambda: present(bootstrap, name) == set(acls), f"the ACLs of {name}")


def _binding(user: str, right: Right) -> AclBinding:
    kind, name, pattern, operation = right
    return AclBinding(kind, name, pattern, f"User:{user}", "*", operation, AclPermissionType.ALLOW)
