"""ACLs of a Kafka cluster, and filters that select them. Names and numbers come from Kafka's protocol (KIP-140)."""

from collections.abc import Collection
from enum import IntEnum

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.stored import Stored
from clusterlink_proto.link.filters import mistake_in_acl_filter


class AclResourceType(IntEnum):
    """Type of the resource that an ACL applies to."""

    ANY = 1
    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class AclPatternType(IntEnum):
    """How an ACL matches resource names (KIP-290). The value MATCH of filters is not supported."""

    ANY = 1
    LITERAL = 3
    PREFIXED = 4


class AclOperation(IntEnum):
    """Operation that an ACL allows or denies."""

    ANY = 1
    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


class AclPermission(IntEnum):
    """Effect of an ACL."""

    ANY = 1
    DENY = 2
    ALLOW = 3


_ANY = "ANY"


class Acl(Stored):
    """ACL with a defined sort order."""

    resource_type: str
    resource_name: str
    pattern_type: str
    principal: str
    host: str
    operation: str
    permission_type: str

    def __str__(self) -> str:
        """Return a one-line description."""
        where = f"{self.resource_type} {self.pattern_type} {self.resource_name}"
        return f"{self.permission_type} {self.operation} for {self.principal} from {self.host} on {where}"

    def covers(self, topic: str) -> bool:
        """Return whether the ACL applies to a topic, by its name, by a prefix of it, or by `*`."""
        if self.resource_type != "TOPIC":
            return False
        if self.pattern_type == "PREFIXED":
            return topic.startswith(self.resource_name)
        return self.resource_name in ("*", topic)

    def encloses(self, other: "Acl") -> bool:
        """Return whether the ACL applies to all resources to which another one does."""
        if self.resource_type != other.resource_type:
            return False
        if self.pattern_type == "PREFIXED":
            return other.resource_name != "*" and other.resource_name.startswith(self.resource_name)
        return self.resource_name == "*" or (other.pattern_type, other.resource_name) == ("LITERAL", self.resource_name)

    def key(self) -> tuple[str, ...]:
        """Return the sort key."""
        return (
            *(self.resource_type, self.pattern_type, self.resource_name),
            *(self.principal, self.host, self.operation, self.permission_type),
        )


def denial(topic: str, operation: str = "WRITE") -> Acl:
    """Return an ACL that denies every principal an operation on a topic. It does not affect super users."""
    return Acl(
        resource_type="TOPIC",
        resource_name=topic,
        pattern_type="LITERAL",
        principal="User:*",
        host="*",
        operation=operation,
        permission_type="DENY",
    )


class AclFilter(Stored):
    """Filter for ACLs. An empty text or ANY matches every value. The host `*` matches only ACLs with that host."""

    resource_type: str = _ANY
    resource_name: str = ""
    pattern_type: str = _ANY
    principal: str = ""
    host: str = ""
    operation: str = _ANY
    permission_type: str = _ANY

    def matches(self, acl: Acl) -> bool:
        """Return whether the filter matches an ACL."""
        return all(wanted in ("", _ANY, getattr(acl, field)) for field, wanted in self)


_TYPES: dict[str, type[IntEnum]] = {
    "resource_type": AclResourceType,
    "pattern_type": AclPatternType,
    "operation": AclOperation,
    "permission_type": AclPermission,
}


def make_acl_filter(fields: dict[str, str], at: str) -> AclFilter:
    """Create a filter from the fields of a request. Empty types mean ANY.

    Raises:
        InvalidArgumentError: A type is unknown, or no ACL can have this name or principal.
    """
    for field, known in _TYPES.items():
        value = fields.get(field) or _ANY
        if value not in known.__members__:
            raise InvalidArgumentError(
                f'The ACL filter has an unknown {field} "{value}"; use one of {", ".join(known.__members__)}.', field=at
            )
        fields[field] = value
    found = AclFilter.model_validate(fields)
    if mistake := mistake_in_acl_filter(found.resource_type, found.resource_name, found.principal):
        raise InvalidArgumentError(mistake, field=at)
    return found


def check_acl_filters(filters: Collection[AclFilter], at: str) -> None:
    """Raise InvalidArgumentError if there is no filter, because copying every ACL must be requested explicitly."""
    if not filters:
        raise InvalidArgumentError(
            "ACL sync is enabled without a filter; add one. An empty filter ({}) selects every ACL.", field=at
        )


def read_more(acls: Collection[Acl], topic: str, others: Collection[str]) -> list[str]:
    """Return the principals that may read a topic, but not all of some other topics. Hosts are ignored."""
    by_principal: dict[str, list[Acl]] = {}
    for acl in acls:
        if acl.operation in ("READ", "ALL"):
            by_principal.setdefault(acl.principal, []).append(acl)
    for principal in by_principal.keys() - {"User:*"}:
        by_principal[principal] += by_principal.get("User:*", [])

    def may_read(principal: str, name: str) -> bool:
        return {acl.permission_type for acl in by_principal[principal] if acl.covers(name)} == {"ALLOW"}

    readers = (principal for principal in sorted(by_principal) if may_read(principal, topic))
    return [principal for principal in readers if not all(may_read(principal, name) for name in others)]
