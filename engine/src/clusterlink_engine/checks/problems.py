"""The findings that `status` shows: one for each cause, with the object that it belongs to. Pure."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from clusterlink_engine.checks.facts.status import EngineStatus, LinkStatus, RouteNow, TopicStatus
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.rules.status_links import remote_responds
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.model.states import MirrorTopicState

# If the remote cluster does not respond, mirror topics in these states have no problem of their own, and findings with
# these codes have the same cause or are less urgent.
_FOLLOWS_LINK = (MirrorTopicState.ACTIVE, MirrorTopicState.SOURCE_UNAVAILABLE, MirrorTopicState.LINK_FAILED)
_FOLLOWS_REMOTE = (
    "BOOTSTRAP_DOWN",
    "LOGIN_REFUSED",
    "LINK_RETRYING",
    "TASK_FAILING",
    "QUOTA_EXCEEDED",
    "TOPICS_NOT_COPIED",
)

_FOLLOWS_HOST = ("SOURCE_DOWN", "SOURCE_PARTLY_DOWN", "FORMER_SOURCE_DOWN", "REMOTE_DOWN", "MIRROR_CLUSTER_DOWN")

# A request of the leader fails some seconds before its probe of the brokers does, and ends later.
_PROBED_MS = 15_000

# Longest time for which no process reads the partitions of a host that is lost or cut off.
_TAKEOVER_MS = 30_000

# A cluster that mirror topics need cannot be used.
_OUTAGES = ("SOURCE_DOWN", "LINK_FAILED", "MIRROR_CLUSTER_DOWN")


class Problem(NamedTuple):
    """Finding with its object.

    Attributes:
        finding: What is wrong.
        facts: Facts from which it follows.
        kind: "engine", "link", "mirror topic", "task" or "route".
        link: Name of the link; empty for the engine.
        name: Name of the object; empty for the engine.
        rank: Place among problems of the same severity: the negative number of the records that its link lacks.
        refused: Remedies of its kind that would be refused. See `Suggestions.checked`.
    """

    finding: Finding
    facts: object
    kind: str
    link: str = ""
    name: str = ""
    rank: int = 0
    refused: Collection[str] = ()

    @property
    def is_outage(self) -> bool:
        """Whether it concerns a whole cluster or the engine. That comes first, because other problems follow from it."""
        return (self.kind == "engine" and self.finding.severity is Severity.ERROR) or self.finding.code in _OUTAGES


def find(
    engine: EngineStatus, missing: Callable[[str], Mapping[Requirement, Finding]], routes: Iterable[RouteNow] = ()
) -> Iterator[Problem | None]:
    """Yield everything that needs attention, in any order. `missing` returns the permissions that a link lacks.

    Yield None for each mirror topic without a problem. So the caller can let other tasks run in between.
    """
    yield from (Problem(finding, engine, "engine", rank=-(2**63)) for finding in judge(engine))
    moving: set[str] = set()
    for now in routes:
        for problem in of_route(now):
            yield problem
            if now.route.switchover is not None and problem.finding.state == now.route.phase:
                moving.update(now.route.switchover.topics)
    for link in engine.snapshot.links:
        name, at = link.link.name, engine.snapshot.at
        # The lag of a link that works changes all the time, and so would the order.
        rank = -link.lag.records if link.lag is not None and not link.records_per_second else 0
        facts = LinkStatus(link, at, missing(name))
        findings = judge(facts)
        is_cut_off = any(finding.code in remote_responds.codes for finding in findings)
        is_down = link.error is not None or any(finding.code in _OUTAGES for finding in findings)
        for finding in findings:
            if not (_is_of_host(finding, name, engine) or (is_cut_off and finding.code in _FOLLOWS_REMOTE)):
                kind, subject = ("task", finding.subject[0]) if finding.subject else ("link", name)
                yield Problem(finding, facts, kind, name, subject, rank)
        for topic in link.topics:
            has_own = not (is_cut_off and topic.entered.state in _FOLLOWS_LINK)
            found = of_topic(TopicStatus(topic, at, is_down), rank) if has_own else None
            if found and found.finding.code == "LATE" and topic.is_held_by_quota:
                found = None
            # The switchover is reported, and the reverse of one of its topics cannot be cancelled alone.
            yield None if found and found.finding.code == "WAITING" and found.name in moving else found


def _is_of_host(finding: Finding, link: str, engine: EngineStatus) -> bool:
    """Return whether a finding blames a remote cluster that another host reaches. A failover would be wrong then."""
    age = engine.snapshot.at - finding.since
    is_new = finding.code == "SOURCE_DOWN" and age < _PROBED_MS
    is_new |= finding.code == "SOURCE_PARTLY_DOWN" and (age < _TAKEOVER_MS or engine.is_moving)
    is_named = any(each.link == link and each.is_up for each in engine.cut_off)
    return (is_named and finding.code in _FOLLOWS_HOST) or (is_new and link in engine.reached_by_others)


def by_cause(found: Iterable[Problem]) -> list[list[Problem]]:
    """Group problems. Mirror topics of a link with the same kind of problem have one cause."""
    groups: dict[object, list[Problem]] = {}
    for number, problem in enumerate(found):
        key = (problem.link, problem.finding.code) if problem.kind == "mirror topic" else number
        groups.setdefault(key, []).append(problem)
    return [sorted(group, key=lambda problem: problem.name) for group in groups.values()]


def of_topic(facts: TopicStatus, rank: int = 0) -> Problem | None:
    """Return the most urgent problem of a mirror topic, or None."""
    findings, mirror = judge(facts), facts.topic.mirror
    return Problem(findings[0], facts, "mirror topic", mirror.link, mirror.name, rank) if findings else None


def of_route(now: RouteNow) -> list[Problem]:
    """Return the problems of a route."""
    return [Problem(finding, now, "route", now.route.link, now.route.name) for finding in judge(now)]
