"""Convert the problems of `status` to messages, with their advice."""

from collections.abc import Callable, Container, Iterable, Iterator

from clusterlink_engine.checks.actions import Action, advice
from clusterlink_engine.checks.advice import KINDS
from clusterlink_engine.checks.facts.status import RouteNow, TopicStatus
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.problems import Problem, of_topic
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_proto import v1

Describe = Callable[[MirrorTopic], v1.MirrorTopic]

_SEVERITIES = {
    Severity.ERROR: v1.SEVERITY_STOPPED,
    Severity.UNKNOWN: v1.SEVERITY_SILENT,
    Severity.WARNING: v1.SEVERITY_DOUBTFUL,
}


def problems(found: Iterable[Problem], describe: Describe | None = None) -> Iterator[v1.Problem]:
    """Yield the messages of problems, the worst first. `describe` returns the API's description of a mirror topic.

    Thousands of mirror topics can have a problem. So only those that the caller takes are described, and judged again
    with that description for their texts.
    """
    for shown in sorted(
        found, key=lambda shown: (_severity(shown.finding), shown.rank, shown.link, shown.kind, shown.name)
    ):
        if describe is not None and isinstance(facts := shown.facts, TopicStatus):
            yield problem(of_topic(facts._replace(described=describe(facts.topic.mirror))) or shown)
        else:
            yield problem(shown)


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
    )
    if finding.since:
        message.since.FromMicroseconds(round(finding.since * 1000))
    if isinstance(facts, RouteNow):
        add_advice(message, [Action.CANCEL_SWITCHOVER] * facts.can_cancel)
    else:
        add_advice(message, facts.described.allowed_actions if isinstance(facts, TopicStatus) else None)
    return message


def add_advice(message: v1.Problem, allowed: Container[str] | None = None) -> None:
    """Add the texts and actions of its code to a problem. `allowed` has the possible actions of its object."""
    kind = KINDS[message.code]
    name = f"{message.name} of the link {message.link}" if message.kind == "task" else message.name
    message.title, message.plural_title, message.help = kind.title.format(name), kind.plural_title, kind.help
    for action in kind.possible(allowed):
        message.actions.add(code=action, **advice(action, message.link, message.name)._asdict())
    message.command = message.actions[0].command if message.actions else ""


def _severity(finding: Finding) -> v1.Severity.ValueType:
    is_permission = finding.code in ("PERMISSION_MISSING", "LOGIN_REFUSED")
    return v1.SEVERITY_PERMISSION if is_permission else _SEVERITIES[finding.severity]
