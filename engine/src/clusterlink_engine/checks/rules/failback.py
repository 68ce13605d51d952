"""Rules for a later failback."""

from collections.abc import Iterator, Sequence

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import command_line, some_of
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.known import dated, unchecked
from clusterlink_engine.checks.facts.move import Failover
from clusterlink_engine.checks.facts.preview import CutoverRequest
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.model.links import Direction, Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.protection import Protection, ProtectionState
from clusterlink_proto.operations.table import Verb


@rule(CutoverRequest, "NO_FAILBACK", "FAILBACK_NEEDS_MODE")
def failback_is_possible(facts: CutoverRequest) -> Iterator[Finding]:
    """Check that the mode and prefix of the link, and the names of its topics, allow a failback."""
    if facts.action in (Verb.PROMOTE, Verb.FAILOVER):
        inbound = [mirror for mirror in facts.mirrors if not mirror.is_remote]
        for link in sorted({mirror.link for mirror in inbound}):
            yield from _obstacles(facts.links[link], [mirror for mirror in inbound if mirror.link == link])


@rule(Failover, "FAILBACK")
def failback_would_work(facts: Failover) -> Iterator[Finding]:
    """Check that the mode, prefix and permissions of the link, and the names of its topics, allow a failback."""
    code, link, known = "FAILBACK", facts.link, facts.failback_needs
    if not facts.topics:
        return
    yield from (found._replace(code=code) for found in _obstacles(link, [topic.mirror for topic in facts.topics]))
    if link.mode is not LinkMode.BIDIRECTIONAL:
        return
    if known.value is None:
        yield unchecked(code, "permissions for a failback", known)
    elif known.value:
        text = f"A failback lacks these permissions on the remote cluster: {some_of(known.value)}."
        yield dated(Finding(code, Severity.WARNING, text, command_line("link check", [link.name]), known.value), known)
    else:
        text = "The link is BIDIRECTIONAL, and no permission is known to be missing."
        yield dated(Finding(code, Severity.OK, text), known)


@rule(Failover, "SET_ASIDE")
def records_can_be_set_aside(facts: Failover) -> Iterator[Finding]:
    """Check that a failback or an undo could set aside the records that only one cluster has."""
    if facts.topics and facts.cannot_set_aside:
        text = (
            f"Records cannot be set aside, because {facts.cannot_set_aside}. A failback or an undo would be refused if "
            "only one cluster has some, unless you discard them."
        )
        yield Finding("SET_ASIDE", Severity.WARNING, text, command_line("link check", [facts.link.name]))


@rule(Failover, "FAILBACK_SPEED")
def failback_would_keep_up(facts: Failover) -> Iterator[Finding]:
    """Check that a failback could copy transactions to a distant remote cluster as fast as producers commit them."""
    commits = facts.commits
    inbound = (topic.mirror for topic in facts.topics if topic.mirror.direction is Direction.REMOTE_TO_LOCAL)
    rates = {each.name: commits.rates.get(each.source_topic, 0.0) for each in inbound}
    names = sorted((name for name in rates if rates[name] > commits.limit), key=lambda name: (-rates[name], name))
    if not names or facts.link.topic_prefix:  # With a prefix there is no failback.
        return
    if facts.has_remote_site:
        text = "A process runs at the remote site, so the distance does not slow down the transactions of a failback."
        yield Finding("FAILBACK_SPEED", Severity.OK, text)
        return
    text = (
        f"A failback could not keep up with these topics: {some_of([f'{name} ({rates[name]:,.1f})' for name in names])}. "
        "The numbers estimate the commits a second in one partition. With a round trip of "
        f"{commits.round_trip * 1000:,.0f} ms to the remote cluster, a partition can copy {commits.limit:,.1f}. "
        "Run a process of the engine at the remote site: see docs/operations/deploy.md."
    )
    yield Finding("FAILBACK_SPEED", Severity.WARNING, text, subject=names)


@rule(Failover, "ROUTE_NOT_PROTECTED")
def routes_can_fail_over(facts: Failover) -> Iterator[Finding]:
    """Check that the routes of the link lead to the remote cluster, because they fail over only to the local one."""
    if names := sorted(route.name for route in facts.routes if route.active is Side.LOCAL):
        text = (
            f"These routes are not protected: {some_of(names)}. They lead to the local cluster, and cannot fail over "
            "without it, because the engine's state is there."
        )
        remedy = command_line("switchover", names[:1], to="remote")
        yield Finding("ROUTE_NOT_PROTECTED", Severity.WARNING, text, remedy, names)


@rule(Failover, "SYNCHRONOUS_ROUTES")
def routes_are_in_sync(facts: Failover) -> Iterator[Finding]:
    """Check that the synchronous routes of the link are IN_SYNC, and name what they do not protect."""
    found = {name: now for name, now in sorted(facts.protections.items()) if now.state is not ProtectionState.ASYNC}
    sentences = [
        f"The route {name} is {'; '.join(dict.fromkeys(filter(None, (now.state, now.reason, *now.unprotected))))}."
        for name, now in found.items()
    ]
    if found:
        is_well = all(now == Protection(ProtectionState.IN_SYNC) for now in found.values())
        yield Finding(
            "SYNCHRONOUS_ROUTES", Severity.OK if is_well else Severity.WARNING, " ".join(sentences), subject=[*found]
        )


def _obstacles(link: Link, mirrors: Sequence[MirrorTopic | Described]) -> Iterator[Finding]:
    if link.topic_prefix:
        text = f"There is no failback on the link {link.name}, because it has a topic prefix."
        yield Finding("NO_FAILBACK", Severity.WARNING, text)
        return
    if renamed := sorted(mirror.name for mirror in mirrors if mirror.name != mirror.source_topic):
        text = f"There is no failback for mirror topics with other names than their sources: {some_of(renamed)}."
        yield Finding("NO_FAILBACK", Severity.WARNING, text, subject=renamed)
    if link.mode is not LinkMode.BIDIRECTIONAL and len(renamed) < len(mirrors):
        update = command_line("link update", [link.name], mode="BIDIRECTIONAL")
        text = f'A failback needs `{update}`, which you can also run afterwards. In Terraform, set `mode = "BIDIRECTIONAL"`.'
        yield Finding("FAILBACK_NEEDS_MODE", Severity.WARNING, text, update)
