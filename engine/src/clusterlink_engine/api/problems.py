"""What needs the attention of an operator, the worst first. Pure. `advice` says what helps.

Finding the problems costs little for each mirror topic, because the engine does it for thousands of them
every second. Only the problems that are shown get their texts, from the API's description of the object.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from clusterlink_engine.api.advice import add_advice
from clusterlink_engine.api.route_problems import RouteNow, of_route
from clusterlink_engine.api.topic_problems import Diagnosis, diagnose, problem_of, stall_text
from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.checks.link_check import Results
from clusterlink_engine.checks.permissions import AUTHENTICATION
from clusterlink_engine.coordination.lost_processes import LostProcess
from clusterlink_engine.errors import AuthenticationFailedError, WrongClusterError
from clusterlink_engine.lifecycle.status.overview import LinkNow, Snapshot, TopicNow
from clusterlink_engine.model.lag import Heard, all_heard
from clusterlink_engine.model.lag_text import missing_records
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.states import PARTLY_SILENT, LinkState, MirrorTopicState
from clusterlink_engine.printable import counted, duration, some_of
from clusterlink_engine.retries import Stall
from clusterlink_engine.sync.task import AUTHORIZATION_ERROR
from clusterlink_proto import v1

MAX_PROBLEMS = 100
"""Further problems are only counted."""

# An idle source responds every half second, and a slow one within a few seconds.
_SILENT_MS = 10_000

# Mirror topics in these states have no problem of their own if their link has one.
_FOLLOWS_LINK = (MirrorTopicState.ACTIVE, MirrorTopicState.SOURCE_UNAVAILABLE, MirrorTopicState.LINK_FAILED)
_COPIED = (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED, MirrorTopicState.SOURCE_UNAVAILABLE)

Describe = Callable[[MirrorTopic], v1.MirrorTopic]


class Finding(NamedTuple):
    """Problem without its texts. The fields before `describe` decide the order.

    Attributes:
        severity: Severity. Lower values come first.
        rank: Negative number of the records that its link lacks.
        link: Name of the link; empty for the engine.
        kind: "engine", "link", "mirror topic", "task" or "route".
        name: Name of the object; empty for the engine.
        code: Kind of problem.
        describe: Returns the whole problem.
    """

    severity: v1.Severity.ValueType
    rank: int
    link: str
    kind: str
    name: str
    code: str
    describe: Callable[[], v1.Problem]


def find(
    warnings: Iterable[str],
    lost: Iterable[LostProcess],
    snapshot: Snapshot,
    missing: Callable[[str], Results],
    describe: Describe,
    *,
    routes: Iterable[RouteNow] = (),
) -> Iterator[Finding | None]:
    """Yield everything that needs attention, in any order.

    Yield None for each mirror topic without a problem. So the caller can let other tasks run in between.

    Args:
        warnings: Problems of the engine itself, as sentences.
        lost: Engine processes that are gone.
        snapshot: Overview of all links and mirror topics.
        missing: Returns the permissions that a link lacks.
        describe: Returns the API's description of a mirror topic.
        routes: All routes.
    """
    for warning in warnings:
        yield _finding(_problem("ENGINE_WARNING", v1.SEVERITY_STOPPED, "WARNING", warning))
    for process in lost:
        yield _finding(_problem("PROCESS_GONE", v1.SEVERITY_STOPPED, "PROCESS_GONE", _gone(process), process.since))
    if snapshot.stalls:
        yield _finding(_of_stalls("ENGINE_RETRYING", snapshot.stalls, snapshot.at))
    moving: set[str] = set()
    for now in routes:
        for problem in of_route(now):
            yield _of_route(problem)
            if now.route.switchover is not None and problem.state == now.route.phase:
                moving.update(now.route.switchover.topics)
    for link in snapshot.links:
        link_problem = of_link(link, snapshot.at)
        problems = [link_problem] if link_problem is not None else []
        rows = missing(link.link.name)
        if permissions := [row for row in rows if row.name != AUTHENTICATION]:
            problems.append(_of_permissions(permissions))
        if link_problem is None:  # Otherwise it has the same reason, or is more urgent.
            problems += [_of_login(rows[row].text) for row in rows if row.name == AUTHENTICATION]
            if link.stalls and link.entered.state is not LinkState.PAUSED:
                problems.append(_of_stalls("LINK_RETRYING", link.stalls, snapshot.at))
        yield from (_finding(problem, link) for problem in problems)
        yield from _of_tasks(link)
        for topic in link.topics:
            has_own = link_problem is None or topic.entered.state not in _FOLLOWS_LINK
            found = diagnose(topic, snapshot.at, is_source_down=link.error is not None) if has_own else None
            yield (
                None
                if found is None or _is_part_of_switchover(found, topic, moving)
                else _of_topic(found, topic, link, describe)
            )


def worst_first(found: Iterable[Finding]) -> list[Finding]:
    """Return problems in the order in which they are shown."""
    return sorted(found, key=lambda finding: finding[:5])


def _problem(
    code: str, severity: v1.Severity.ValueType, state: str, reason: str, since: datetime | None = None
) -> v1.Problem:
    problem = v1.Problem(code=code, severity=severity, state=state, reason=reason)
    if since is not None:
        problem.since.FromDatetime(since)
    return problem


def _finding(problem: v1.Problem, link: LinkNow | None = None, task: str = "") -> Finding:
    """Return the finding for a problem of the engine, of a link, or of one of its tasks."""
    problem.link = link.link.name if link is not None else ""
    problem.kind, problem.name = "task" if task else "link" if link is not None else "engine", task or problem.link
    add_advice(problem)
    return Finding(
        problem.severity, _rank(link), problem.link, problem.kind, problem.name, problem.code, lambda: problem
    )


def _of_topic(found: Diagnosis, topic: TopicNow, link: LinkNow, describe: Describe) -> Finding:
    def problem() -> v1.Problem:
        return problem_of(found, describe(topic.mirror))

    return Finding(found.severity, _rank(link), link.link.name, "mirror topic", topic.mirror.name, found.code, problem)


def _of_route(problem: v1.Problem) -> Finding:
    return Finding(problem.severity, 0, problem.link, problem.kind, problem.name, problem.code, lambda: problem)


def _is_part_of_switchover(found: Diagnosis, topic: TopicNow, moving: Container[str]) -> bool:
    """Return whether a mirror topic only waits in a switchover that is reported. Its reverse cannot be cancelled alone."""
    return found.code == "WAITING" and topic.mirror.name in moving


def _rank(link: LinkNow | None) -> int:
    if link is None:
        return -(2**63)
    # The lag of a link that works changes all the time, and so would the order.
    return -link.lag.records if link.lag is not None and not link.records_per_second else 0


def _gone(process: LostProcess) -> str:
    return (
        f"The engine process with pid {process.worker.pid} on {process.worker.host} does not respond. The remaining "
        "processes take over its work. Start it again, or stop it properly if it is not needed."
    )


def _of_stalls(code: str, stalls: Sequence[Stall], now: int) -> v1.Problem:
    return _problem(code, v1.SEVERITY_STOPPED, "RETRYING", stall_text(stalls, now), _time(stalls[0].since))


def of_link(link: LinkNow, now: int) -> v1.Problem | None:
    """Return the problem of the connection to the remote cluster, without the name of the link and without advice."""
    state, since, heard = link.entered.state, link.entered.since, _silence(link, now)
    error = f"{link.error.reason}: {link.error}" if link.error is not None else ""
    if isinstance(link.error, WrongClusterError):
        error = f"{link.error.reason}: {link.error.with_advice(link.link.name, link.link.remote.bootstrap_servers)}"
    if state is LinkState.FAILED:
        return _problem("LINK_FAILED", v1.SEVERITY_STOPPED, state, error, since)
    if state is LinkState.UNAVAILABLE:
        code, severity = _of_unavailable(link)
        problem = _problem(code, severity, state, f"{error} {_silence_text(heard, now)}" if heard else error, since)
    elif state is LinkState.ACTIVE and heard is not None:
        code, shown = (
            ("SOURCE_PARTLY_DOWN", PARTLY_SILENT) if _is_partly_silent(heard, now) else ("SOURCE_DOWN", "SILENT")
        )
        stalls = [*link.stalls, *(stall for topic in link.topics for stall in topic.stalls)]
        reason = f"{_silence_text(heard, now)} {stall_text(stalls, now)}".rstrip()
        problem = _problem(code, v1.SEVERITY_SILENT, shown, reason, _time(heard.oldest) if heard.oldest else None)
    else:
        return None
    if link.lag is not None:
        problem.reason += f" {missing_records(link.lag, now)}"
    return problem


def _of_unavailable(link: LinkNow) -> tuple[str, v1.Severity.ValueType]:
    copied = [topic.mirror for topic in link.topics if topic.entered.state is not MirrorTopicState.STOPPED]
    if isinstance(link.error, AuthenticationFailedError):
        return "LINK_FAILED", v1.SEVERITY_STOPPED  # The source works, and needs a valid password or certificate.
    if not copied:
        return "FORMER_SOURCE_DOWN" if link.topics else "REMOTE_DOWN", v1.SEVERITY_DOUBTFUL
    if all(mirror.direction is Direction.LOCAL_TO_REMOTE for mirror in copied):
        return "MIRROR_CLUSTER_DOWN", v1.SEVERITY_DOUBTFUL
    return "SOURCE_DOWN", v1.SEVERITY_SILENT


def _silence(link: LinkNow, now: int) -> Heard | None:
    """Return when the source last responded if its next response is overdue, otherwise None."""
    # A source that never responded has some time, because mirroring may have just started.
    asked = [topic for topic in link.topics if topic.entered.state in _COPIED and topic.age_ms(now) > _SILENT_MS]
    heard = all_heard(topic.heard for topic in asked)
    return heard if heard is not None and now - heard.oldest > _SILENT_MS else None


def _is_partly_silent(heard: Heard, now: int) -> bool:
    return now - heard.newest <= _SILENT_MS


def _silence_text(heard: Heard, now: int) -> str:
    how_long = f"for {duration((now - heard.oldest) / 1000)}" if heard.oldest else "since the engine started"
    if _is_partly_silent(heard, now):
        return f"Some partitions of the source have not been readable {how_long}."
    return f"The source has not responded {how_long}."


def _time(milliseconds: float) -> datetime:
    return datetime.fromtimestamp(milliseconds / 1000, UTC)


def _of_permissions(missing: Sequence[Requirement]) -> v1.Problem:
    rows = [f"{row.name} on the {row.side} cluster (for {row.needed_by})" for row in missing]
    reason = f"{counted(len(rows), 'permission')} {'is' if len(rows) == 1 else 'are'} missing: {some_of(rows, 3)}."
    return _problem("PERMISSION_MISSING", v1.SEVERITY_PERMISSION, "PERMISSION_MISSING", reason)


def _of_login(refusal: str) -> v1.Problem:
    reason = f"New connections are refused, and the existing ones will not last: {refusal}"
    return _problem("LOGIN_REFUSED", v1.SEVERITY_PERMISSION, "LOGIN_REFUSED", reason)


def _of_tasks(link: LinkNow) -> Iterator[Finding]:
    for name, errors in link.task_errors.items():
        missing = [error for error in errors if error.code == AUTHORIZATION_ERROR]
        first = (missing or errors)[0]
        code, severity = (
            ("PERMISSION_MISSING", v1.SEVERITY_PERMISSION) if missing else ("TASK_FAILING", v1.SEVERITY_DOUBTFUL)
        )
        more = f" ({counted(len(errors) - 1, 'more error')})" if len(errors) > 1 else ""
        since = _time(link.tasks_failing_since[name] * 1000) if name in link.tasks_failing_since else None
        yield _finding(_problem(code, severity, first.code, f"{first.message}{more}", since), link, name)
