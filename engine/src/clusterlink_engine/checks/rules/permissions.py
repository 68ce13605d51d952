"""Rules for the permissions of the engine, and for the ACLs that a link copies."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from clusterlink_engine.base.printable import shown_name, some_of
from clusterlink_engine.checks.facts.link.observed import (
    Authorizer,
    ClusterPermission,
    DefaultAccess,
    ResourceAccess,
    SetAsideReaders,
)
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.permissions import Permission
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.acls import AclOperation


@rule(ResourceAccess, "RESOURCE_PERMISSION")
def on_resources(facts: ResourceAccess) -> Iterator[Finding]:
    """Check that the engine has each permission that the link needs on topics, groups and transactional ids."""
    code, need = "RESOURCE_PERMISSION", facts.permission.requirement
    if facts.refused:
        command = facts.grantee.command(facts.permission, facts.refused)
        yield _missing(code, facts.permission, some_of(list(map(shown_name, facts.refused))), command, facts.refused)
    elif unclear := list(facts.unclear):
        yield need.found(
            code,
            Severity.UNKNOWN,
            f"{some_of(list(map(shown_name, unclear)))}: the cluster returned {facts.unclear[unclear[0]]}",
        )
    else:
        yield need.found(
            code, Severity.OK, "; ".join(filter(None, [some_of(list(map(shown_name, facts.names))), facts.note]))
        )


@rule(ClusterPermission, "CLUSTER_PERMISSION")
def on_cluster(facts: ClusterPermission) -> Iterator[Finding]:
    """Check that the engine has each permission that the link needs on a cluster itself, such as to write markers."""
    code, permission = "CLUSTER_PERMISSION", facts.permission
    if facts.is_allowed:
        yield permission.requirement.found(code, Severity.OK)
    elif not facts.offers_markers:  # No permission helps, so there is no command.
        yield _missing(code, permission, "the cluster does not offer WriteTxnMarkers", "")
    elif facts.may_alter:
        command = facts.grantee.command(replace(permission, operation=AclOperation.CLUSTER_ACTION), ())
        yield _missing(code, permission, "before Kafka 3.8, markers need CLUSTER_ACTION", command)
    else:
        yield _missing(code, permission, "", facts.grantee.command(permission, ()))


@rule(Authorizer, "AUTHORIZER")
def authorizer(facts: Authorizer) -> Iterator[Finding]:
    """Check that both clusters have an authorizer if the link copies ACLs."""
    if facts.exists:
        yield facts.need.found("AUTHORIZER", Severity.OK)
    else:
        text = "the brokers have no authorizer, so ACLs cannot be synchronized; set authorizer.class.name"
        yield facts.need.found("AUTHORIZER", Severity.ERROR, text)


@rule(DefaultAccess, "EFFECT_OF_ACLS")
def effect_of_acls(facts: DefaultAccess) -> Iterator[Finding]:
    """Check that copied ACLs have an effect, and that the first ACL of a resource does not close it for other clients."""
    if facts.uses_iam:
        yield facts.need.found(
            "EFFECT_OF_ACLS", Severity.WARNING, "copied ACLs have no effect on clients that log in with IAM"
        )
    elif facts.is_open:
        text = (
            "resources without ACLs seem to be open to all (allow.everyone.if.no.acl.found), and the first copied ACL "
            "closes one for the others; unless the engine is a super user, it waits until the resource has an ACL"
        )
        yield facts.need.found("EFFECT_OF_ACLS", Severity.WARNING, text)
    else:
        yield facts.need.found("EFFECT_OF_ACLS", Severity.OK)


@rule(SetAsideReaders, "SET_ASIDE_READERS")
def set_aside_readers(facts: SetAsideReaders) -> Iterator[Finding]:
    """Check that no user may read the set-aside topic who may not read all mirror topics."""
    if facts.text:
        yield facts.need.found("SET_ASIDE_READERS", Severity.WARNING, facts.text)


def _missing(code: str, permission: Permission, detail: str, command: str, names: Sequence[str] = ()) -> Finding:
    severity = Severity.WARNING if permission.has_substitute else Severity.ERROR
    text = "; ".join(filter(None, [detail, permission.why]))
    return Finding(code, severity, text, command, names, requirement=permission.requirement)
