"""Problems of a link that do not end by themselves. Each plan warns of them, and they can count as drift."""

from typing import Any, Final

from clusterlink_proto import v1
from clusterlink_provider.engine_errors import try_read
from clusterlink_provider.framework import planning
from clusterlink_provider.framework.diagnostics import sentence
from clusterlink_provider.framework.provider import PlanContext, StateContext
from clusterlink_provider.framework.schema import Schema
from clusterlink_provider.resources.session import Session, require
from clusterlink_provider.resources.texts import some_of

# Key in the private data of the resource whose update makes a plan fail. Apply repeats the plan, and must get the same result.
_DRIFT: Final = "has_problems"

_MAX_SHOWN: Final = 10


def lasting(session: Session, status: v1.Status, link: str) -> list[str]:
    """Return a line for each problem of a link that needs a user."""
    found = [
        cause for cause in status.causes if cause.link == link and not cause.ends_by_itself and _counts(session, cause)
    ]
    lines = [_line(each) for each in found]
    if not session.has_operators:  # No resource would show it.
        topics = (topic for topic in session.mirror_topics_of(link) if topic.automatic)
        if names := [topic.name for topic in topics if topic.direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE]:
            lines.append(f"Automatic mirror topics are reversed: {some_of(names)}.")
    if status.cause_count > len(status.causes) and not lines:
        lines.append(f"The engine has {status.cause_count:,} problems, and lists only the worst.")
    return lines


def _line(problem: v1.Problem) -> str:
    advice = f" Try: {problem.actions[0].command}" if problem.actions else ""
    return f"{problem.title}: {sentence(problem.reason)}{advice}"


def _counts(session: Session, problem: v1.Problem) -> bool:
    """Return whether a problem is drift. Operators get some time for a failover, and a configuration declares its own."""
    return not problem.follows_failover if session.has_operators else problem.code != "NO_SECOND_COPY"


def record(context: StateContext[Session], link: str, *, is_link: bool) -> None:
    """Choose the resource that carries the problems of a link as drift: the link, or else one of its mirror topics.

    Raises:
        EngineError: The problems count as drift, and are unknown.
    """
    session = require(context)
    forget(context.private)
    is_drift = session.problems_are_drift and lasting(session, session.status(), link)
    if is_drift and (is_link or (not session.link_names.contains(link) and session.problem_carriers.add(link) == 1)):
        context.private[_DRIFT] = True


def forget(private: dict[str, Any]) -> None:
    """Stop carrying the problems. An apply may have ended them, and the next refresh finds those that remain."""
    private.pop(_DRIFT, None)


def check(context: PlanContext[Session], schema: Schema, link: str) -> None:
    """Warn of the problems of a link, unless another resource has done so. If they are drift, plan an update."""
    session, prior, planned = context.session, context.prior, context.planned
    if session is None or prior is None or planned is None or context.replace:
        return
    if session.problems_are_drift and _DRIFT in context.private and planned == prior:
        context.planned = planning.reset_computed(schema, prior, planned, context.config)
    if context.is_applied or session.problem_warnings.add(link) > 1:
        return
    status = try_read(session.status)
    if lines := lasting(session, status, link) if status else []:
        more = ["`clusterlink status` shows more."] if len(lines) > _MAX_SHOWN else []
        shown = [f"* {line}" for line in [*lines[:_MAX_SHOWN], *more]]
        effect = "The plan has an update for that, which repairs nothing." if session.problems_are_drift else ""
        text = f"These problems do not end by themselves. {effect}".rstrip()
        context.diagnostics.warning(f"Link {link} needs attention", "\n".join([text, "", *shown]))
