"""Convert the problems of `status` to messages, with their advice."""

from collections.abc import Callable, Container, Iterable, Iterator, Sequence

from clusterlink_engine import __version__
from clusterlink_engine.checks.actions import Remedy, advice, command_for_all
from clusterlink_engine.checks.advice import AFTER_THE_OUTAGE, KINDS, NEED_BOTH_CLUSTERS, RUNBOOKS
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.status import LinkAccount, LinkStatus, RouteNow, TopicStatus
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.problems import Problem, of_topic
from clusterlink_engine.checks.screens import lost
from clusterlink_engine.core.failures import without_advice
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.screens import NEXT
from clusterlink_proto import v1

Describe = Callable[[MirrorTopic], Described]

_MAX_NAMES = 100

_SEVERITIES = {
    Severity.ERROR: v1.SEVERITY_STOPPED,
    Severity.UNKNOWN: v1.SEVERITY_SILENT,
    Severity.WARNING: v1.SEVERITY_DOUBTFUL,
}


def problems(found: Iterable[Problem], describe: Describe | None = None) -> Iterator[v1.Problem]:
    """Yield the messages of problems, the worst first. `describe` returns the description of a mirror topic.

    Thousands of mirror topics can have a problem. So only those that the caller takes are described, and judged again
    with that description for their texts.
    """
    for shown in sorted(found, key=_order):
        if describe is not None and isinstance(facts := shown.facts, TopicStatus):
            detailed = of_topic(facts._replace(described=describe(facts.topic.mirror))) or shown
            yield problem(detailed._replace(refused=shown.refused))
        else:
            yield problem(shown)


def causes(groups: Iterable[Sequence[Problem]], describe: Describe) -> Iterator[v1.Problem]:
    """Yield one message for each group of problems, the worst first. It has the details of the first one."""
    for group in sorted(groups, key=lambda group: _order(group[0])):
        message = next(problems(group[:1], describe))
        if message.kind == "mirror topic":
            message.names.extend(found.name for found in group[:_MAX_NAMES])
            message.name_count = len(group)
            message.follows_failover = all(found.finding.follows_failover for found in group)
        if len(group) > 1:
            message.title = f"{len(group):,} {message.plural_title}"
            for action in message.actions:
                action.command = command_for_all(Remedy(action.code), message.link) or action.command
        yield message


def _order(found: Problem) -> tuple[object, ...]:
    return not found.is_outage, _severity(found.finding), found.rank, found.link, found.kind, found.name


def problem(found: Problem) -> v1.Problem:
    """Describe a problem, with advice."""
    finding, facts = found.finding, found.facts
    message = v1.Problem(
        code=finding.code,
        severity=_severity(finding),
        kind=found.kind,
        name=found.name,
        link=found.link,
        state=finding.state,
        reason=finding.text,
        ends_by_itself=finding.ends_by_itself,
        follows_failover=finding.follows_failover,
    )
    if finding.since:
        message.since.FromMicroseconds(round(finding.since * 1000))
    add_advice(message, _allowed(found).difference(found.refused))
    if isinstance(facts, LinkAccount) and (step := lost.next_step(facts.link, facts.parts)):
        message.help = step.text
        if step.command:
            message.actions.add(code=NEXT, label="Next", effect=step.text.rstrip(":").lower(), command=step.command)
    is_source_down = isinstance(facts, TopicStatus) and facts.is_source_down
    if is_source_down and NEED_BOTH_CLUSTERS.intersection(KINDS[message.code].actions):
        message.help = AFTER_THE_OUTAGE
        message.reason = without_advice(message.reason)
    return message


def _allowed(found: Problem) -> set[str]:
    """Return the actions that the object of a problem allows."""
    facts = found.facts
    if isinstance(facts, RouteNow):
        return {Remedy.CANCEL_SWITCHOVER} if facts.can_cancel else set()
    if isinstance(facts, TopicStatus):
        return set(facts.described.allowed_actions) - (NEED_BOTH_CLUSTERS if facts.is_source_down else set())
    is_failed_over = isinstance(facts, LinkStatus) and any(topic.mirror.is_failed_over for topic in facts.link.topics)
    # A failback needs the remote cluster, so a pause does not end that problem.
    return {remedy for remedy in Remedy if not (is_failed_over and remedy is Remedy.PAUSE_LINK)}


def status_without_leader(why: str) -> v1.Status:
    """Return the status of an engine of which only this is known."""
    found = problem(Problem(Finding("NO_LEADER", Severity.ERROR, why, state="NO_LEADER"), None, "engine"))
    return v1.Status(
        engine=v1.Engine(version=__version__), problems=[found], problem_count=1, causes=[found], cause_count=1
    )


def add_advice(message: v1.Problem, allowed: Container[str] | None = None) -> None:
    """Add the texts and actions of its code to a problem. `allowed` has the possible actions of its object."""
    kind = KINDS[message.code]
    name = f"{message.name} of the link {message.link}" if message.kind == "task" else message.name
    message.title, message.plural_title, message.help = kind.title.format(name), kind.plural_title, kind.help
    message.runbook = RUNBOOKS[message.code]
    for action in kind.possible(allowed):
        message.actions.add(code=action, **advice(action, message.link, message.name)._asdict())


def _severity(finding: Finding) -> v1.Severity.ValueType:
    is_permission = finding.code in ("PERMISSION_MISSING", "LOGIN_REFUSED")
    return v1.SEVERITY_PERMISSION if is_permission else _SEVERITIES[finding.severity]
