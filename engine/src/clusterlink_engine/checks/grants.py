"""Commands that grant permissions. Pure."""

import shlex
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from clusterlink_engine.base.printable import printable
from clusterlink_engine.checks.permissions import Permission, Scope
from clusterlink_engine.security.connection import Security
from clusterlink_proto.link.security import GSSAPI, PASSWORD_MECHANISMS

# Maximum number of names in a command.
_GRANTED = 50

# Prefix of the engine's consumer groups and transactional ids, so that one ACL can cover all of
# them.
ENGINE_PREFIX = "clusterlink-"

_BY_ENGINE_PREFIX = (Scope.ENGINE_GROUP, Scope.NOTES, Scope.ENGINE_TRANSACTIONS)

# IAM actions whose names are not those of the operation and the type of resource.
_IAM_ACTIONS = {
    ("TOPIC", "READ"): "ReadData",
    ("TOPIC", "WRITE"): "WriteData",
    ("TOPIC", "ALTER_CONFIGS"): "AlterTopicDynamicConfiguration",
    ("TOPIC", "DESCRIBE_CONFIGS"): "DescribeTopicDynamicConfiguration",
    ("GROUP", "READ"): "AlterGroup",
    ("TRANSACTIONAL_ID", "WRITE"): "AlterTransactionalId",
    ("CLUSTER", "DESCRIBE_CONFIGS"): "DescribeClusterDynamicConfiguration",
    ("CLUSTER", "CLUSTER_ACTION"): "AlterCluster",
}


@dataclass(frozen=True, slots=True)
class Grantee:
    """Principal that needs permissions on a cluster.

    Attributes:
        bootstrap_servers: Bootstrap servers of the cluster.
        principal: Principal as in ACLs.
        uses_iam: Whether policies of AWS grant its permissions instead.
    """

    bootstrap_servers: Sequence[str]
    principal: str
    uses_iam: bool = False

    @classmethod
    def of(cls, bootstrap_servers: Sequence[str], security: Security) -> "Grantee":
        """Return the principal of a client that connects with these security settings.

        For a certificate or a token, the name depends on settings of the cluster
        (`ssl.principal.mapping.rules`, `sasl.oauthbearer.sub.claim.name`), so a placeholder is
        used.
        """
        if security.sasl is not None:
            name = security.sasl.principal if security.sasl.mechanism in PASSWORD_MECHANISMS else "TOKEN-SUBJECT"
            if security.sasl.mechanism == GSSAPI:  # The default of sasl.kerberos.principal.to.local.rules.
                name = security.sasl.principal.partition("@")[0].partition("/")[0]
            return cls(bootstrap_servers, f"User:{name}", security.uses_iam)
        has_certificate = security.tls is not None and security.tls.has_certificate
        return cls(bootstrap_servers, "User:CERTIFICATE-SUBJECT" if has_certificate else "User:ANONYMOUS")

    def command(self, right: Permission, names: Collection[str]) -> str:
        """Return the command that grants a permission on the resources with these names."""
        if self.uses_iam:
            return _iam_advice(right, sorted(names)[:_GRANTED])
        operation = right.operation.name.title().replace("_", "")
        parts = ["kafka-acls.sh", "--bootstrap-server", ",".join(self.bootstrap_servers), "--add"]
        parts += ["--allow-principal", self.principal, "--operation", operation]
        return shlex.join([*parts, *_resource(right.scope, sorted(names)[:_GRANTED])])


def _iam_advice(right: Permission, names: Sequence[str]) -> str:
    """Return a comment for a shell that names the IAM action of a permission."""
    kind, operation = right.scope.resource_type.name, right.operation.name
    noun = kind.title().replace("_", "")
    action = _IAM_ACTIONS.get((kind, operation)) or operation.title() + noun
    if right.scope in _BY_ENGINE_PREFIX:
        names = [f"{ENGINE_PREFIX}*"]
    where = "the cluster" if right.scope is Scope.CLUSTER else f"{kind.lower().replace('_', '-')} {', '.join(names)}"
    return printable(f"# Allow kafka-cluster:{action} on {where} in the IAM policy.")


def _resource(scope: Scope, names: Sequence[str]) -> list[str]:
    if scope is Scope.CLUSTER:
        return ["--cluster"]
    option = f"--{scope.resource_type.name.lower().replace('_', '-')}"
    if scope in _BY_ENGINE_PREFIX:
        return [option, ENGINE_PREFIX, "--resource-pattern-type", "prefixed"]
    return [part for name in names for part in (option, name)]
