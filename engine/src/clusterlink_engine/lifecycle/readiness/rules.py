"""Judge whether a link is ready for a failover. Pure."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

from clusterlink_engine.lifecycle.readiness.facts import Code, Facts, Finding, Known, Limits, Status
from clusterlink_engine.model.acls import Acl, denial
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.lag import combined
from clusterlink_engine.model.links import Direction, LinkMode
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, Phase
from clusterlink_engine.printable import command_line, counted, duration, some_of
from clusterlink_engine.sync.source_offsets import group_prefix

MAX_AGE_SECONDS = 3600.0
"""Age above which a comparison that found nothing no longer counts as ready."""

# Topics that describe one cluster, or belong to a tool that runs on it. On another cluster they mislead that tool.
_UNWISE = re.compile(
    r"__.*|_confluent.*|_clusterlink.*|strimzi\.cruisecontrol\..*"
    r"|(.+\.)?heartbeats|.+\.checkpoints\.internal|mm2-.+\.internal"
)


def findings(facts: Facts, limits: Limits) -> list[Finding]:
    """Return the results of all checks, the worst first."""
    found = [*_topics(facts), *_link(facts)]
    if facts.topics:
        found += [_lag(facts, limits), _group_offsets(facts), _failback(facts)]
    if mirrors := [one.mirror for one in facts.topics if one.mirror.direction is Direction.REMOTE_TO_LOCAL]:
        found += [rule(facts, mirrors) for rule in (_unsynced_groups, _users, _acls, _quotas, _replicas)]
    return sorted(found, key=lambda finding: -finding.status)


def overall(found: Iterable[Finding], ignored: Collection[str] = ()) -> Status:
    """Return the worst status of the findings whose codes are not ignored."""
    return max((finding.status for finding in found if finding.code not in ignored), default=Status.READY)


def _topics(facts: Facts) -> Iterator[Finding]:
    """Yield the findings about the states of mirror topics. A state that no topic has is not mentioned."""
    link, topics = facts.link, facts.topics
    listing = command_line("mirror list", link=link.name)
    if topics:
        yield Finding(Code.MIRROR_TOPICS, Status.READY, f"A failover concerns {counted(len(topics), 'mirror topic')}.")
    else:
        yield Finding(Code.MIRROR_TOPICS, Status.NOT_READY, "The link mirrors no topic.", listing)
    paused = [one.mirror.name for one in topics if one.mirror.paused or link.paused]
    resume = command_line("mirror resume", paused) if len(paused) <= 5 else listing
    for code, status, names, text, command in (
        (
            Code.FAILED_TOPICS,
            Status.NOT_READY,
            [one.mirror.name for one in topics if one.has_failed],
            "Failed, so some partitions get no new records",
            listing,
        ),
        (
            Code.PAUSED_TOPICS,
            Status.NOT_READY,
            paused,
            "Paused, so no records or offsets are copied",
            command_line("link resume", [link.name]) if link.paused else resume,
        ),
        (
            Code.INCOMPLETE_TOPICS,
            Status.NOT_READY,
            [one.mirror.name for one in topics if _is_incomplete(one.mirror)],
            "Still being created, seeded or restored",
            listing,
        ),
        (
            Code.DEGRADED_TOPICS,
            Status.WARNING,
            [one.mirror.name for one in topics if one.has_warnings],
            "May differ from the source",
            command_line("verify", [link.name]),
        ),
        (Code.STOPPED_TOPICS, Status.WARNING, facts.stopped, "No longer mirrored", listing),
        (
            Code.REVERSED_TOPICS,
            Status.WARNING,
            [one.mirror.name for one in topics if one.mirror.direction is Direction.LOCAL_TO_REMOTE],
            "Reversed, so a failover leads to the remote cluster, whose users, ACLs and quotas are not checked",
            "",
        ),
        (
            Code.UNWISE_TOPICS,
            Status.WARNING,
            [one.mirror.name for one in topics if _UNWISE.fullmatch(one.mirror.source_topic)],
            "Named like the topics of tools that belong to one cluster, so a copy can mislead the same tool here",
            "",
        ),
    ):
        if names:
            yield Finding(code, status, f"{text}: {some_of(names)}.", command, names)


def _is_incomplete(mirror: MirrorTopic) -> bool:
    return mirror.phase is Phase.SEEDING or mirror.phase not in MIRRORED or mirror.is_restoring


def _link(facts: Facts) -> Iterator[Finding]:
    name = facts.link.name
    if facts.source_error:
        text = (
            f"The remote cluster is unavailable. A failover to the local cluster does not need it. {facts.source_error}"
        )
        yield Finding(Code.SOURCE, Status.WARNING, text, command_line("link check", [name]))
    elif facts.sync_errors:
        text = f"These tasks have errors, so topics, settings, offsets or ACLs may be missing: {some_of(facts.sync_errors)}."
        yield Finding(Code.SYNC_ERRORS, Status.WARNING, text, command_line("link task list", [name]), facts.sync_errors)


def _lag(facts: Facts, limits: Limits) -> Finding:
    lag, listing = combined(one.lag for one in facts.topics), command_line("mirror list", link=facts.link.name)
    if not lag.heard_at:
        text = "The lag is unknown, because the source has not reported its log ends to this engine leader."
        return Finding(Code.LAG, Status.UNKNOWN, text, listing)
    text = f"At risk are {counted(lag.records, 'known record')}, and the writes of {duration(lag.milliseconds / 1000)}."
    if lag.unknown_partitions:
        text += f" The lag of {counted(lag.unknown_partitions, 'partition')} is unknown."
    if limits.records is not None and lag.records > limits.records:
        return Finding(Code.LAG, Status.NOT_READY, f"{text} The limit is {counted(limits.records, 'record')}.", listing)
    if lag.milliseconds > limits.milliseconds:
        return Finding(Code.LAG, Status.NOT_READY, f"{text} The limit is {limits.milliseconds / 1000:g} s.", listing)
    return (
        Finding(Code.LAG, Status.UNKNOWN, text, listing)
        if lag.unknown_partitions
        else Finding(Code.LAG, Status.READY, text)
    )


def _group_offsets(facts: Facts) -> Finding:
    groups = sorted(facts.copied_groups, key=lambda group: -group.records)
    command = command_line("link group list", [facts.link.name])
    if names := [group.name for group in groups if group.may_skip]:
        text = (
            f"The copied offsets of these groups are ahead of their output, so they may skip records: {some_of(names)}."
        )
        return Finding(Code.GROUP_OFFSETS, Status.NOT_READY, text, command, names)
    if names := [group.name for group in groups if group.records < 0]:
        text = f"It is unknown how many records these groups would read again: {some_of(names)}."
        return Finding(Code.GROUP_OFFSETS, Status.UNKNOWN, text, command, names)
    if not groups:
        return Finding(Code.GROUP_OFFSETS, Status.READY, "No offsets of consumer groups were copied.")
    repeats = some_of([f"{group.name} {group.records:,}" for group in groups])
    return Finding(Code.GROUP_OFFSETS, Status.READY, f"Records that each group would read again, at most: {repeats}.")


def _unsynced_groups(facts: Facts, mirrors: Sequence[MirrorTopic]) -> Finding:
    code, link, known = Code.UNSYNCED_GROUPS, facts.link, facts.source_groups
    if known.value is None:
        return _unchecked(code, "consumer groups", known)
    sources, prefix = {mirror.source_topic for mirror in mirrors}, group_prefix(link)
    groups = {group.name: group for group in known.value.groups if not group.topics.isdisjoint(sources)}
    sync, copied = link.consumer_offset_sync, {group.name for group in facts.copied_groups}
    selected = set(select(sync.group_filters, groups) if sync.enable else ())
    gap = known.value.gap or ("" if sources <= known.value.topics else "Some topics are newer than the comparison.")
    if names := sorted(groups.keys() - selected):
        text = (
            f"The link does not copy the offsets of these groups, so they would start by their auto.offset.reset: "
            f"{some_of(names)}. Add them to the group filters of the link. {gap}"
        )
        status = Status.NOT_READY if any(groups[name].has_members for name in names) else Status.WARNING
        found = Finding(code, max(status, Status.UNKNOWN) if gap else status, text.rstrip(), "", names)
    elif gap:
        found = Finding(code, Status.UNKNOWN, f"Not all consumer groups were checked. {gap}")
    elif names := sorted(name for name in selected if prefix + name not in copied):
        text = f"The link selects these groups, but has not copied their offsets yet: {some_of(names)}."
        found = Finding(code, Status.WARNING, text, command_line("link task list", [link.name]), names)
    else:
        found = Finding(code, Status.READY, "The link copies the offsets of all groups on these topics.")
    return _dated(found, known)


def _users(facts: Facts, mirrors: Sequence[MirrorTopic]) -> Finding:
    source, local = facts.source.users, facts.local.users
    if source.value is None or local.value is None:
        return _unchecked(Code.USERS, "SCRAM users", source, local)
    missing = sorted(user for user in source.value - local.value if user[0] != _own_user(facts))
    found = Finding(Code.USERS, Status.READY, "The local cluster has all SCRAM users. Passwords cannot be compared.")
    if missing:
        names = [f"{name} ({mechanism})" for name, mechanism in missing]
        allowed = {acl.principal for acl, _ in _topic_acls(facts, mirrors) if acl.permission_type == "ALLOW"}
        is_needed = any(f"User:{name}" in allowed for name, _ in missing)
        text = (
            f"The local cluster lacks these SCRAM users: {some_of(names)}. Create them, because no link copies users."
        )
        found = Finding(Code.USERS, Status.NOT_READY if is_needed else Status.WARNING, text, "", names)
    return _dated(found, source, local)


def _acls(facts: Facts, mirrors: Sequence[MirrorTopic]) -> Finding:
    source, local = facts.source.acls, facts.local.acls
    if source.value is None or local.value is None:
        return _unchecked(Code.ACLS, "ACLs", source, local)
    found = Finding(Code.ACLS, Status.READY, "The local cluster has the ACLs of these topics and of their users.")
    if not source.value.has_authorizer and not local.value.has_authorizer:
        found = found._replace(text="Neither cluster has an authorizer.")
    elif not source.value.has_authorizer:
        text = "Only the local cluster has an authorizer, so applications need ACLs that the source does not have."
        found = Finding(Code.ACLS, Status.WARNING, text)
    elif not local.value.has_authorizer:
        found = Finding(Code.ACLS, Status.WARNING, "The local cluster has no authorizer, so it admits every client.")
    elif missing := _missing_acls(facts, mirrors, source.value.acls, local.value.acls):
        names = list(map(str, missing))
        status = Status.NOT_READY if any(acl.permission_type == "ALLOW" for acl in missing) else Status.WARNING
        has_other_names = facts.link.topic_prefix or any(mirror.renamed for mirror in mirrors)
        remedy = (
            "Create them for the names of the mirror topics." if has_other_names else "Create them, or use ACL sync."
        )
        text = f"The local cluster lacks {counted(len(names), 'ACL')}: {some_of(names, 3)}. {remedy}"
        found = Finding(Code.ACLS, status, text, "", names)
    return _dated(found, source, local)


def _missing_acls(
    facts: Facts, mirrors: Sequence[MirrorTopic], source: Collection[Acl], local: Collection[Acl]
) -> list[Acl]:
    """Return the ACLs of the source topics, and of the groups and transactions of their users, that have no equal here."""
    rules: defaultdict[tuple[str, ...], list[Acl]] = defaultdict(list)
    for acl in local:
        rules[acl.resource_type, acl.principal, acl.permission_type].append(acl)

    def is_here(acl: Acl, name: str, *, is_prefix: bool = False) -> bool:
        return any(
            other.host in ("*", acl.host)
            and other.operation in ("ALL", acl.operation)
            and _includes(other, name, is_prefix)
            for principal in (acl.principal, "User:*")
            for other in rules.get((acl.resource_type, principal, acl.permission_type), ())
        )

    of_topics = list(_topic_acls(facts, mirrors))
    missing = {acl for acl, names in of_topics if not all(is_here(acl, name) for name in names)}
    principals = {acl.principal for acl, _ in of_topics}
    for acl in source:
        if acl.resource_type in ("GROUP", "TRANSACTIONAL_ID") and acl.principal in principals:
            prefix = group_prefix(facts.link) if acl.resource_type == "GROUP" else ""
            is_all = (acl.pattern_type, acl.resource_name) == ("LITERAL", "*")
            name = prefix + ("" if is_all else acl.resource_name)
            if not is_here(acl, name, is_prefix=is_all or acl.pattern_type == "PREFIXED"):
                missing.add(acl)
    return sorted(missing, key=Acl.key)


def _includes(acl: Acl, name: str, is_prefix: bool) -> bool:
    """Return whether an ACL applies to a name, or to all names with a prefix."""
    if acl.pattern_type == "PREFIXED":
        return name.startswith(acl.resource_name)
    return acl.resource_name == "*" or (acl.resource_name == name and not is_prefix)


def _topic_acls(facts: Facts, mirrors: Sequence[MirrorTopic]) -> Iterator[tuple[Acl, list[str]]]:
    """Yield the ACLs of applications on the source topics, each with the names of the mirror topics concerned."""
    names, own = {mirror.source_topic: mirror.name for mirror in mirrors}, f"User:{_own_user(facts)}"
    for acl in facts.source.acls.value.acls if facts.source.acls.value is not None else ():
        if acl.resource_type != "TOPIC" or acl.principal == own:
            continue
        if acl.pattern_type == "PREFIXED" or acl.resource_name == "*":
            if covered := [name for source, name in names.items() if acl.covers(source)]:
                yield acl, covered
        # The source can be a mirror topic itself, with the ACL of a write guard.
        elif acl.resource_name in names and acl != denial(acl.resource_name):
            yield acl, [names[acl.resource_name]]


def _quotas(facts: Facts, _: Sequence[MirrorTopic]) -> Finding:
    source, local = facts.source.quotas, facts.local.quotas
    if source.value is None or local.value is None:
        return _unchecked(Code.QUOTAS, "quotas", source, local)
    own = f"user={_own_user(facts)}"
    found = Finding(Code.QUOTAS, Status.READY, "The local cluster has all quotas. Their values are not compared.")
    if names := sorted(f"{key} of {who}" for who, key in source.value - local.value if own not in who.split(",")):
        text = f"The local cluster lacks these quotas: {some_of(names)}. Create them, because no link copies quotas."
        found = Finding(Code.QUOTAS, Status.WARNING, text, "", names)
    return _dated(found, source, local)


def _replicas(facts: Facts, mirrors: Sequence[MirrorTopic]) -> Finding:
    source, local = facts.source.replicas, facts.local.replicas
    if source.value is None or local.value is None:
        return _unchecked(Code.REPLICAS, "replicas", source, local)
    counts = {one.name: (local.value.get(one.name, 0), source.value.get(one.source_topic, 0)) for one in mirrors}
    if names := [name for name, (here, there) in counts.items() if 0 < here < there]:
        fewer = some_of([f"{name} ({counts[name][0]} instead of {counts[name][1]})" for name in names])
        found = Finding(Code.REPLICAS, Status.WARNING, f"Fewer replicas than at the source: {fewer}.", "", names)
    elif names := [name for name, both in counts.items() if not all(both)]:
        text = f"A cluster has not described these topics, so their replicas were not compared: {some_of(names)}."
        found = Finding(Code.REPLICAS, Status.UNKNOWN, text, "", names)
    else:
        found = Finding(Code.REPLICAS, Status.READY, "No mirror topic has fewer replicas than its source.")
    return _dated(found, source, local)


def _failback(facts: Facts) -> Finding:
    found = _failback_of_link(facts)
    names = [one.mirror.name for one in facts.topics if one.mirror.renamed]
    if not names or facts.link.topic_prefix:
        return found
    text = f"There is no failback for mirror topics with other names than their sources: {some_of(names)}."
    return found._replace(status=max(found.status, Status.WARNING), text=f"{text} {found.text}")


def _failback_of_link(facts: Facts) -> Finding:
    link, known = facts.link, facts.failback_needs
    if link.topic_prefix:
        return Finding(
            Code.FAILBACK, Status.WARNING, "A failback is not possible, because the link has a topic prefix."
        )
    if link.mode is not LinkMode.BIDIRECTIONAL:
        text = "A failback needs the mode BIDIRECTIONAL, which can also be set after the failover."
        return Finding(
            Code.FAILBACK, Status.WARNING, text, command_line("link update", [link.name], mode="BIDIRECTIONAL")
        )
    if known.value is None:
        return _unchecked(Code.FAILBACK, "permissions for a failback", known)
    if known.value:
        text = f"A failback lacks these permissions on the remote cluster: {some_of(known.value)}."
        found = Finding(Code.FAILBACK, Status.WARNING, text, command_line("link check", [link.name]), known.value)
    else:
        found = Finding(
            Code.FAILBACK, Status.READY, "The link is BIDIRECTIONAL, and no permission is known to be missing."
        )
    return _dated(found, known)


def _own_user(facts: Facts) -> str:
    """Return the user of the link at the source. The local cluster does not need it."""
    return facts.link.remote.sasl.username if facts.link.remote.sasl is not None else ""


def _unchecked(code: Code, what: str, *parts: Known[Any]) -> Finding:
    reasons = " ".join(dict.fromkeys(part.error for part in parts if part.value is None))
    return Finding(code, Status.UNKNOWN, f"The {what} were not checked. {reasons}".rstrip())


def _dated(finding: Finding, *parts: Known[Any]) -> Finding:
    """Add the age of the facts to a finding, and say why they are old."""
    age = max(part.age for part in parts)
    if not (reasons := " ".join(dict.fromkeys(part.error for part in parts if part.error))):
        return finding._replace(age=age)
    status = max(finding.status, Status.UNKNOWN) if age > MAX_AGE_SECONDS else finding.status
    return finding._replace(status=status, text=f"{finding.text} This is as of {duration(age)} ago. {reasons}", age=age)
