"""ACLs of a Kafka cluster, and filters that select them. Names and numbers come from Kafka's protocol (KIP-140)."""

import re
from collections.abc import Collection
from enum import IntEnum

from pydantic import BaseModel, ConfigDict

from clusterlink_engine.errors import InvalidArgumentError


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


class Acl(BaseModel):
    """ACL with a defined sort order."""

    model_config = ConfigDict(extra="forbid", frozen=True)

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


class AclFilter(BaseModel):
    """Filter for ACLs. An empty text or ANY matches every value. The host `*` matches only ACLs with that host."""

    model_config = ConfigDict(extra="forbid", frozen=True)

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
    mistake = _mistake_in(found)
    if mistake:
        raise InvalidArgumentError(mistake, field=at)
    return found


_CLUSTER = "kafka-cluster"  # Name of the only resource of type CLUSTER.
_NO_TOPIC = re.compile(r"[^a-zA-Z0-9._-]")


def _mistake_in(entry: AclFilter) -> str:
    """Return why the filter cannot match any ACL, or an empty text if it can."""
    name, principal = entry.resource_name, entry.principal
    if "*" in name and name != "*":
        return (
            f'The ACL filter has resource_name "{name}", but names are compared character by character. Use the '
            'name as in the ACL, for example "orders." for an ACL with PREFIXED, or leave it empty to match every '
            "name."
        )
    if entry.resource_type == "TOPIC" and name != "*" and _NO_TOPIC.search(name):
        return (
            f'The ACL filter has resource_name "{name}", which is not a valid topic name. Leave it empty to match '
            "every name."
        )
    if entry.resource_type == "CLUSTER" and name not in ("", _CLUSTER):
        return (
            f'The ACL filter has resource_name "{name}", but a resource of type CLUSTER is always named '
            f'"{_CLUSTER}". Use that name.'
        )
    if principal and ":" not in principal:
        return f'The ACL filter has principal "{principal}", which has no type. Write it as "User:{principal}".'
    if "*" in principal and not principal.endswith(":*"):
        return (
            f'The ACL filter has principal "{principal}", but names are compared character by character. Add one '
            "filter for each principal, or leave it empty to match all."
        )
    return ""


def check_acl_filters(filters: Collection[AclFilter], at: str) -> None:
    """Raise InvalidArgumentError if there is no filter, because copying every ACL must be requested explicitly."""
    if not filters:
        raise InvalidArgumentError(
            "ACL sync is enabled without a filter; add one. An empty filter ({}) selects every ACL.", field=at
        )
