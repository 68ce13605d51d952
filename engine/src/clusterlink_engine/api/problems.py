"""What needs the attention of an operator: the worst first, each with the command that helps. Pure.

Finding the problems costs little for each mirror topic, because the engine does it for thousands of them
every second. Only the problems that are shown get their texts, from the API's description of the object.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from shlex import join
from typing import NamedTuple

from clusterlink_engine.coordination.lost_processes import LostProcess
from clusterlink_engine.errors import AuthenticationFailedError
from clusterlink_engine.lifecycle.status.overview import LinkNow, Snapshot, TopicNow
from clusterlink_engine.model.lag import Heard, all_heard
from clusterlink_engine.model.lag_text import missing_records
from clusterlink_engine.model.resources import Direction, MirrorTopic, Phase, Stop
from clusterlink_engine.model.states import (
    LOST_AT_SOURCE,
    ONLY_COPY,
    PARTLY_SILENT,
    LinkState,
    MirrorError,
    MirrorTopicState,
)
from clusterlink_engine.preflight.report import AUTHENTICATION, Check
from clusterlink_engine.printable import counted, duration, some_of
from clusterlink_engine.sync.task import AUTHORIZATION_ERROR, TaskError
from clusterlink_proto import v1

MAX_PROBLEMS = 100
"""Further problems are only counted."""

# An idle source responds every half second, and a slow one within a few seconds.
_SILENT_MS = 10_000

# A mirror that is further behind does not keep up, or waits for an open transaction.
_BEHIND_MS = 60_000

# Operations that take longer wait for something.
_WAITING_MS = 60_000

# Mirror topics in these states have no problem of their own if their link has one.
_FOLLOWS_LINK = (MirrorTopicState.ACTIVE, MirrorTopicState.SOURCE_UNAVAILABLE, MirrorTopicState.LINK_FAILED)
_COPIED = (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED, MirrorTopicState.SOURCE_UNAVAILABLE)

# States of an operation that normally ends within seconds.
_PENDING = (
    MirrorTopicState.CREATING,
    MirrorTopicState.PENDING_STOPPED,
    MirrorTopicState.PENDING_SYNCHRONIZE,
    MirrorTopicState.PENDING_MIRROR,
    MirrorTopicState.PENDING_SETUP_FOR_RESTORE,
)
_OPERATIONS = {
    Phase.DETACHING: "detach",
    Phase.DELETING: "deletion",
    Phase.CREATING: "creation",
    Phase.REVERSING: "reverse",
}
_STOPS = {
    Stop.PROMOTE: "promote",
    Stop.FAILOVER: "failover",
    Stop.REVERSE_AND_START: "reverse",
    Stop.REVERSE_AND_PAUSE: "reverse",
}


Describe = Callable[[MirrorTopic], v1.MirrorTopic]
_Text = tuple[str, Sequence[str]]
"""Reason, and the arguments of the command that helps."""


class Finding(NamedTuple):
    """Problem without its texts.

    Attributes:
        severity: Severity. Lower values come first.
        link: Name of the link; empty for the engine.
        kind: "engine", "link", "mirror topic" or "task".
        name: Name of the object; empty for the engine.
        describe: Returns the whole problem.
    """

    severity: v1.Severity.ValueType
    link: str
    kind: str
    name: str
    describe: Callable[[], v1.Problem]


def find(
    warnings: Iterable[str],
    lost: Iterable[LostProcess],
    snapshot: Snapshot,
    missing: Callable[[str], Sequence[Check]],
    describe: Describe,
) -> Iterator[Finding | None]:
    """Yield everything that needs attention, in any order.

    Yield None for each mirror topic without a problem. So the caller can let other tasks run in between.

    Args:
        warnings: Problems of the engine itself, as sentences.
        lost: Engine processes that are gone.
        snapshot: Overview of all links and mirror topics.
        missing: Returns the permissions that a link lacks.
        describe: Returns the API's description of a mirror topic.
    """
    for warning in warnings:
        yield _of_engine("WARNING", warning, None)
    for process in lost:
        yield _of_engine("PROCESS_GONE", _gone(process), process.since)
    for link in snapshot.links:
        link_problem = _of_link(link, snapshot.at)
        yield link_problem
        rows = missing(link.link.name)
        if permissions := [row for row in rows if row.name != AUTHENTICATION]:
            yield _of_permissions(link.link.name, permissions)
        if link_problem is None:  # Otherwise it has the same reason, or is more urgent.
            yield from (_of_login(link.link.name, row) for row in rows if row.name == AUTHENTICATION)
        yield from _of_tasks(link)
        for topic in link.topics:
            has_own = link_problem is None or topic.entered.state not in _FOLLOWS_LINK
            yield _of_topic(topic, link, snapshot.at, describe) if has_own else None


def worst_first(found: Iterable[Finding]) -> list[Finding]:
    """Return problems in the order in which they are shown."""
    return sorted(found, key=lambda finding: finding[:4])


def _problem(finding: tuple[v1.Severity.ValueType, str, str, str], state: str, since: datetime | None) -> v1.Problem:
    severity, link, kind, name = finding
    problem = v1.Problem(severity=severity, kind=kind, name=name, link=link, state=state)
    if since is not None:
        problem.since.FromDatetime(since)
    return problem


def _finding(
    severity: v1.Severity.ValueType,
    link: str,
    kind: str,
    name: str,
    *,
    state: str,
    since: datetime | None,
    text: Callable[[], _Text],
) -> Finding:
    def describe() -> v1.Problem:
        reason, command = text()
        problem = _problem((severity, link, kind, name), state, since)
        problem.reason, problem.command = reason, join(["clusterlink", *command]) if command else ""
        return problem

    return Finding(severity, link, kind, name, describe)


def _of_engine(state: str, reason: str, since: datetime | None) -> Finding:
    return _finding(v1.SEVERITY_STOPPED, "", "engine", "", state=state, since=since, text=lambda: (reason, ()))


def _gone(process: LostProcess) -> str:
    return (
        f"The engine process with pid {process.worker.pid} on {process.worker.host} does not respond. The remaining "
        "processes take over its work. Start it again, or stop it properly if it is not needed."
    )


def _of_link(link: LinkNow, now: int) -> Finding | None:
    name, state = link.link.name, str(link.entered.state)
    since: datetime | None = link.entered.since
    severity, heard = v1.SEVERITY_SILENT, _silence(link, now)
    reason = f"{link.error.reason}: {link.error}" if link.error is not None else ""
    command = ["link", "check", name]
    if link.entered.state is LinkState.FAILED:
        severity = v1.SEVERITY_STOPPED
    elif link.entered.state is LinkState.UNAVAILABLE:
        reason = f"{reason} {_silence_text(heard, now)}" if heard is not None else reason
        if isinstance(link.error, AuthenticationFailedError):
            severity = v1.SEVERITY_STOPPED  # The source works, and needs a valid password or certificate.
        elif _has_remote_mirrors(link):
            severity = v1.SEVERITY_DOUBTFUL  # The sources are on the local cluster.
    elif link.entered.state is LinkState.ACTIVE and heard is not None:
        state, since = "SILENT", _time(heard.oldest) if heard.oldest else None
        reason = _silence_text(heard, now)
        if _is_partly_silent(heard, now):
            state, command = PARTLY_SILENT, ["mirror", "list", "--link", name]
    else:
        return None
    if link.lag is not None and link.entered.state is not LinkState.FAILED:
        reason = f"{reason} {missing_records(link.lag, now)}"
    text = partial(_text, reason, *command)
    return _finding(severity, name, "link", name, state=state, since=since, text=text)


def _silence(link: LinkNow, now: int) -> Heard | None:
    """Return when the source last responded if its next response is overdue, otherwise None."""
    # A source that never responded has some time, because mirroring may have just started.
    asked = [topic for topic in link.topics if topic.entered.state in _COPIED and _age_ms(topic, now) > _SILENT_MS]
    heard = all_heard(topic.heard for topic in asked)
    return heard if heard is not None and now - heard.oldest > _SILENT_MS else None


def _has_remote_mirrors(link: LinkNow) -> bool:
    """Return whether all mirrors of a link are on the remote cluster. Normal topics do not count."""
    copied = [topic.mirror for topic in link.topics if topic.entered.state is not MirrorTopicState.STOPPED]
    return bool(copied) and all(mirror.direction is Direction.LOCAL_TO_REMOTE for mirror in copied)


def _is_partly_silent(heard: Heard, now: int) -> bool:
    return now - heard.newest <= _SILENT_MS


def _silence_text(heard: Heard, now: int) -> str:
    how_long = f"for {duration((now - heard.oldest) / 1000)}" if heard.oldest else "since the engine started"
    if _is_partly_silent(heard, now):
        return f"Some partitions of the source have not been readable {how_long}."
    return f"The source has not responded {how_long}."


def _text(reason: str, *command: str) -> _Text:
    return reason, command


def _age_ms(topic: TopicNow, now: int) -> float:
    return now - topic.entered.since.timestamp() * 1000


def _time(milliseconds: int) -> datetime:
    return datetime.fromtimestamp(milliseconds / 1000, UTC)


def _of_permissions(link: str, missing: Sequence[Check]) -> Finding:
    rows = [f"{row.name} on the {row.side} cluster (for {row.needed_by})" for row in missing]
    reason = f"{counted(len(rows), 'permission')} {'is' if len(rows) == 1 else 'are'} missing: {some_of(rows, 3)}."
    text = partial(_text, reason, "link", "check", link)
    state = "PERMISSION_MISSING"
    return _finding(v1.SEVERITY_PERMISSION, link, "link", link, state=state, since=None, text=text)


def _of_login(link: str, refused: Check) -> Finding:
    reason = f"New connections are refused, and the existing ones will not last: {refused.detail}"
    text = partial(_text, reason, "link", "check", link)
    return _finding(v1.SEVERITY_PERMISSION, link, "link", link, state="LOGIN_REFUSED", since=None, text=text)


def _of_tasks(link: LinkNow) -> Iterator[Finding]:
    for name, errors in link.task_errors.items():
        missing = [error for error in errors if error.code == AUTHORIZATION_ERROR]
        first = (missing or errors)[0]
        yield _finding(
            v1.SEVERITY_PERMISSION if missing else v1.SEVERITY_DOUBTFUL,
            link.link.name,
            "task",
            name,
            state=first.code,
            since=None,
            text=partial(_task_text, link.link.name, errors, first),
        )


def _task_text(link: str, errors: Sequence[TaskError], first: TaskError) -> _Text:
    more = f" ({counted(len(errors) - 1, 'more error')})" if len(errors) > 1 else ""
    verb = ["check"] if first.code == AUTHORIZATION_ERROR else ["task", "list"]
    return f"{first.message}{more}", ["link", *verb, link]


def _of_topic(topic: TopicNow, link: LinkNow, now: int, describe: Describe) -> Finding | None:
    """Return the worst problem of a mirror topic, or None."""
    mirror, state = topic.mirror, topic.entered.state
    shown = str(mirror.phase) if mirror.phase in (Phase.DETACHING, Phase.DELETING) else str(state)
    if state in (MirrorTopicState.FAILED, MirrorTopicState.LINK_FAILED):
        severity, text = v1.SEVERITY_STOPPED, _failed
    elif state is MirrorTopicState.SOURCE_UNAVAILABLE:
        severity, text = v1.SEVERITY_SILENT, _unreadable
    elif state in _PENDING and _age_ms(topic, now) > _WAITING_MS:
        # An operator has to decide whether a promote should go on waiting for a source that is down.
        severity = v1.SEVERITY_STOPPED if link.error is not None else v1.SEVERITY_DOUBTFUL
        text = partial(_waiting, _operation(mirror), _age_ms(topic, now))
    elif topic.has_warnings:
        severity, text = v1.SEVERITY_DOUBTFUL, partial(_different, state)
    elif state is MirrorTopicState.STOPPED and mirror.stopping.unsealed:
        severity, text = v1.SEVERITY_DOUBTFUL, _unsealed
    elif state is MirrorTopicState.ACTIVE and topic.lag.milliseconds > _BEHIND_MS:
        severity, text = v1.SEVERITY_DOUBTFUL, partial(_late, topic.lag.milliseconds)
    elif state is MirrorTopicState.ACTIVE and topic.lag.unknown_partitions and _age_ms(topic, now) > _BEHIND_MS:
        severity, text = v1.SEVERITY_DOUBTFUL, partial(_unknown, topic.lag.unknown_partitions)
    else:
        return None
    since = topic.entered.since
    return _finding(
        severity,
        mirror.link,
        "mirror topic",
        mirror.name,
        state=shown,
        since=since,
        text=lambda: text(describe(mirror)),
    )


def _operation(mirror: MirrorTopic) -> str:
    if mirror.is_restoring or mirror.phase is Phase.CLEARING:
        return "restore" if mirror.is_restoring else "rebuild"
    return _OPERATIONS.get(mirror.phase) or (_STOPS[mirror.stop] if mirror.stop is not None else "operation")


def _own(mirror: v1.MirrorTopic) -> list[str]:
    return [mirror.name, "--link", mirror.link]


def _failed(mirror: v1.MirrorTopic) -> _Text:
    reason = f"{mirror.error}: {mirror.error_message}"
    if mirror.error in set(LOST_AT_SOURCE):
        return f"{reason} {ONLY_COPY}", ["mirror", "describe", *_own(mirror)]
    if mirror.error == str(MirrorError.FOREIGN_WRITE):
        reason += " Stop the other client first, or the mirror topic fails again."
    return reason, ["mirror", "rebuild", *_own(mirror)]


def _unreadable(mirror: v1.MirrorTopic) -> _Text:
    return mirror.error_message or mirror.state_detail, ["mirror", "describe", *_own(mirror)]


def _waiting(operation: str, age_ms: float, mirror: v1.MirrorTopic) -> _Text:
    reason = f"The {operation} has not ended after {duration(age_ms / 1000)}"
    detail = f": {mirror.state_detail}" if mirror.state_detail else ""
    return f"{reason}{detail}".rstrip(".") + ".", ["mirror", "describe", *_own(mirror)]


def _different(state: MirrorTopicState, mirror: v1.MirrorTopic) -> _Text:
    reason = " ".join(warning.message for warning in mirror.warnings)
    if state is MirrorTopicState.STOPPED:  # It can no longer be compared with its source.
        return reason, ["mirror", "clear-warnings", *_own(mirror)]
    return reason, ["verify", mirror.link, mirror.name]


def _unsealed(mirror: v1.MirrorTopic) -> _Text:
    return mirror.state_detail, ["mirror", "describe", *_own(mirror)]


def _late(lag_ms: int, mirror: v1.MirrorTopic) -> _Text:
    return _with_detail(f"It is {duration(lag_ms / 1000)} behind its source.", mirror)


def _unknown(partitions: int, mirror: v1.MirrorTopic) -> _Text:
    return _with_detail(f"The lag of {counted(partitions, 'partition')} is unknown.", mirror)


def _with_detail(reason: str, mirror: v1.MirrorTopic) -> _Text:
    detail = f" {mirror.state_detail}" if mirror.state_detail else ""
    return f"{reason}{detail}", ["mirror", "describe", *_own(mirror)]


def states(topics: Iterable[TopicNow]) -> Mapping[str, int]:
    """Return the number of mirror topics by the name of their state."""
    counts: dict[str, int] = {}
    for topic in topics:
        counts[topic.entered.state] = counts.get(topic.entered.state, 0) + 1
    return counts
