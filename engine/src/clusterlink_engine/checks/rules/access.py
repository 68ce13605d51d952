"""Rules for the users, ACLs and quotas that applications need on the other cluster."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence

from clusterlink_engine.base.printable import counted, quoted_name, some_of
from clusterlink_engine.checks.facts.known import dated, unchecked
from clusterlink_engine.checks.facts.move import Cutover, Principals
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.acls import Acl, denial

_EVERY_USER = "User:*"

_IMPLIED_BY = {"DESCRIBE": ("READ", "WRITE", "DELETE", "ALTER"), "DESCRIBE_CONFIGS": ("ALTER_CONFIGS",)}

# Name of a resource on the target, and whether it stands for all names that begin with it.
_Resource = tuple[str, bool]


@rule(Principals, "USERS")
def users(facts: Principals) -> Iterator[Finding]:
    """Check that the other cluster has each SCRAM user. It is only a warning if ACLs keep the user from these topics."""
    source, target, acls = facts.source.users, facts.target.users, facts.source.acls.value
    if source.value is None or target.value is None:
        yield unchecked("USERS", "SCRAM users", source, target)
        return
    missing = sorted(user for user in source.value - target.value if user[0] not in facts.own_users)
    if not missing:
        text = f"The {facts.to} cluster has all SCRAM users. Passwords cannot be compared."
        yield dated(Finding("USERS", Severity.OK, text), source, target)
        return
    # Nothing records who has logged in, so only ACLs can tell that a user has nothing to do with these topics.
    allowed = {acl.principal for acl in _acls_of(facts, "TOPIC") if acl.permission_type == "ALLOW"}
    is_open = acls is None or _EVERY_USER in allowed or not _has_acls(facts.names["TOPIC"], acls.acls)
    for severity, is_needed, why in (
        (Severity.ERROR, True, "so their clients could not log in"),
        (Severity.WARNING, False, "which have no ACLs for these topics"),
    ):
        if some := [user for user in missing if (is_open or f"User:{user[0]}" in allowed) is is_needed]:
            shown = some_of([f"{quoted_name(name)} ({mechanism})" for name, mechanism in some])
            text = (
                f"The {facts.to} cluster lacks these SCRAM users, {why}: {shown}. Create them there with the same "
                "passwords, because no link copies users."
            )
            names = [f"{name} ({mechanism})" for name, mechanism in some]
            yield dated(Finding("USERS", severity, text, subject=names), source, target)


@rule(Principals, "ACLS")
def acls(facts: Principals) -> Iterator[Finding]:
    """Check that the other cluster has the ACLs of these topics, and of the groups and transactions of their users."""
    source, target = facts.source.acls, facts.target.acls
    if source.value is None or target.value is None:
        yield unchecked("ACLS", "ACLs", source, target)
    elif source.value.has_authorizer and target.value.has_authorizer:
        text = f"The {facts.to} cluster has the ACLs of these topics and of their users."
        found = Finding("ACLS", Severity.OK, text)
        if missing := _missing(_needed_acls(facts), target.value.acls):
            names, is_renamed = list(map(str, missing)), any(old != new for old, new in facts.names["TOPIC"].items())
            remedy = (
                "Create them for the names of the mirror topics."
                if is_renamed
                else "Create them, or let the filters of ACL sync select them."
            )
            text = f"The {facts.to} cluster lacks {counted(len(names), 'ACL')}: {some_of(names)}. {remedy}"
            lacks_rights = any(acl.permission_type == "ALLOW" for acl in missing)
            found = Finding("ACLS", Severity.ERROR if lacks_rights else Severity.WARNING, text, subject=names)
        yield dated(found, source, target)


@rule(Cutover, "ACLS")
def authorizers(facts: Cutover) -> Iterator[Finding]:
    """Check that both clusters have an authorizer, or neither."""
    to, source, target = facts.access.to, facts.access.source.acls, facts.access.target.acls
    if source.value is None or target.value is None or (source.value.has_authorizer and target.value.has_authorizer):
        return
    found = Finding("ACLS", Severity.OK, "Neither cluster has an authorizer.")
    if target.value.has_authorizer:
        text = f"Only the {to} cluster has an authorizer, so applications need ACLs that the source does not have."
        found = Finding("ACLS", Severity.WARNING, text)
    elif source.value.has_authorizer:
        found = Finding("ACLS", Severity.WARNING, f"The {to} cluster has no authorizer, so it admits every client.")
    yield dated(found, source, target)


@rule(Principals, "QUOTAS")
def quotas(facts: Principals) -> Iterator[Finding]:
    """Check that the other cluster has each quota."""
    source, target = facts.source.quotas, facts.target.quotas
    if source.value is None or target.value is None:
        yield unchecked("QUOTAS", "quotas", source, target)
        return
    own = {f"user={user}" for user in facts.own_users}
    found = Finding("QUOTAS", Severity.OK, f"The {facts.to} cluster has all quotas. Their values are not compared.")
    if names := sorted(f"{key} of {who}" for who, key in source.value - target.value if own.isdisjoint(who.split(","))):
        shown = some_of(list(map(quoted_name, names)))
        text = f"The {facts.to} cluster lacks these quotas: {shown}. Create them, because no link copies quotas."
        found = Finding("QUOTAS", Severity.WARNING, text, subject=names)
    yield dated(found, source, target)


def _has_acls(topics: Collection[str], acls: Collection[Acl]) -> bool:
    """Return whether each topic has an ACL. A cluster may admit every user to one without (allow.everyone.if.no.acl.found)."""
    names = {acl.resource_name for acl in acls if (acl.resource_type, acl.pattern_type) == ("TOPIC", "LITERAL")}
    prefixes = tuple(
        acl.resource_name for acl in acls if (acl.resource_type, acl.pattern_type) == ("TOPIC", "PREFIXED")
    )
    return "*" in names or all(topic in names or topic.startswith(prefixes) for topic in topics)


def _needed_acls(facts: Principals) -> dict[Acl, list[_Resource]]:
    """Return the source's ACLs of the topics, and of the groups and transactions of their users, with their resources."""
    needed = _acls_of(facts, "TOPIC")
    users = {acl.principal for acl in needed}
    for acl, resources in (_acls_of(facts, "GROUP") | _acls_of(facts, "TRANSACTIONAL_ID")).items():
        if acl.principal in users or (users and _EVERY_USER in (acl.principal, *users)):
            needed[acl] = resources
    return needed


def _acls_of(facts: Principals, kind: str) -> dict[Acl, list[_Resource]]:
    """Return the source's ACLs for a type of resource, each with its resources on the target."""
    names, own = facts.names.get(kind), {f"User:{user}" for user in facts.own_users}
    found: dict[Acl, list[_Resource]] = {}
    for acl in facts.source.acls.value.acls if facts.source.acls.value is not None else ():
        # The source can be a mirror topic itself, with the ACL of a write guard.
        if acl.resource_type != kind or acl.principal in own or acl == denial(acl.resource_name):
            continue
        is_all = (acl.pattern_type, acl.resource_name) == ("LITERAL", "*")
        is_pattern = is_all or acl.pattern_type == "PREFIXED"
        if names is None:  # The applications may use everything that the ACL allows.
            prefix = facts.group_prefix if kind == "GROUP" else ""
            found[acl] = [(prefix if is_all else prefix + acl.resource_name, is_pattern)]
        elif is_pattern and (covered := [(new, False) for old, new in names.items() if _includes(acl, (old, False))]):
            found[acl] = covered
        elif acl.resource_name in names:
            found[acl] = [(names[acl.resource_name], False)]
    return found


def _missing(needed: Mapping[Acl, Sequence[_Resource]], present: Collection[Acl]) -> list[Acl]:
    """Return the needed ACLs for which no present one has the same effect on one of their resources."""
    by_kind: defaultdict[tuple[str, str, str], list[Acl]] = defaultdict(list)
    for acl in present:
        by_kind[acl.resource_type, acl.principal, acl.permission_type].append(acl)

    def is_present(acl: Acl, resource: _Resource) -> bool:
        wider = _IMPLIED_BY.get(acl.operation, ()) if acl.permission_type == "ALLOW" else ()
        return any(
            other.host in ("*", acl.host)
            and other.operation in ("ALL", acl.operation, *wider)
            and _includes(other, resource)
            for principal in (acl.principal, _EVERY_USER)
            for other in by_kind.get((acl.resource_type, principal, acl.permission_type), ())
        )

    return sorted((acl for acl, some in needed.items() if not all(is_present(acl, name) for name in some)), key=Acl.key)


def _includes(acl: Acl, resource: _Resource) -> bool:
    name, is_prefix = resource
    if acl.pattern_type == "PREFIXED":
        return name.startswith(acl.resource_name)
    return acl.resource_name == "*" or (acl.resource_name == name and not is_prefix)
