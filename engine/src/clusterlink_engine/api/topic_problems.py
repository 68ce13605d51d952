"""The worst problem of one mirror topic. Pure."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from clusterlink_engine.api.advice import add_advice, code_of_failure
from clusterlink_engine.lifecycle.status.former_sources import FormerSource
from clusterlink_engine.lifecycle.status.overview import TopicNow
from clusterlink_engine.lifecycle.status.recent_losses import MINUTES
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Stop
from clusterlink_engine.model.states import ONLY_COPY, MirrorTopicState
from clusterlink_engine.printable import counted, duration
from clusterlink_engine.retries import RETRYING, Stall
from clusterlink_proto import v1

# A mirror that is further behind does not keep up, or waits for an open transaction.
_BEHIND_MS = 60_000

# Longest time without evidence that a mirror topic works. Seeding also waits for log cleaners and disks of brokers.
_UNPROVEN_MS, _SEEDING_MS = 30_000, 120_000

# Operations that take longer wait for something.
_WAITING_MS = 45_000

# Number of different causes that a problem quotes.
_MAX_CAUSES = 3

_SEEDING = (MirrorTopicState.SEEDING, MirrorTopicState.PENDING_RESTORE)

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


class Diagnosis(NamedTuple):
    """Problem of a mirror topic, without its texts. `reason` gets the API's description of the mirror topic."""

    code: str
    severity: v1.Severity.ValueType
    state: str
    since: datetime
    reason: Callable[[v1.MirrorTopic], str]


def diagnose(topic: TopicNow, now: int, *, is_source_down: bool) -> Diagnosis | None:
    """Return the worst problem of a mirror topic, or None. `now` is in milliseconds since 1970."""
    return _of_state(topic, now, is_source_down=is_source_down) or _of_work(topic, now) or _of_records(topic, now)


def problem_of(found: Diagnosis, mirror: v1.MirrorTopic) -> v1.Problem:
    """Describe a problem of a mirror topic, with advice."""
    problem = v1.Problem(
        code=found.code,
        severity=found.severity,
        kind="mirror topic",
        name=mirror.name,
        link=mirror.link,
        state=found.state,
        reason=found.reason(mirror),
    )
    problem.since.FromDatetime(found.since)
    add_advice(problem, mirror.allowed_actions)
    return problem


def stall_text(stalls: Sequence[Stall], now: int) -> str:
    """Return sentences about what keeps failing, for how long, and why."""
    by_cause = {stall.cause: stall for stall in reversed(stalls)}
    sentences = [
        f"{one.activity[0].upper()}{one.activity[1:]} has failed for {duration((now - one.since) / 1000)}: {one.cause}"
        for one in sorted(by_cause.values())[:_MAX_CAUSES]
    ]
    return " ".join(f"{sentence.rstrip('.')}." for sentence in sentences)


def _found(
    topic: TopicNow,
    code: str,
    severity: v1.Severity.ValueType,
    reason: Callable[[v1.MirrorTopic], str],
    since_ms: float | None = None,
) -> Diagnosis:
    phase = topic.mirror.phase
    state = str(phase if phase in (Phase.DETACHING, Phase.DELETING) else topic.entered.state)
    since = topic.entered.since if since_ms is None else datetime.fromtimestamp(since_ms / 1000, UTC)
    return Diagnosis(code, severity, state, since, reason)


def _of_state(topic: TopicNow, now: int, *, is_source_down: bool) -> Diagnosis | None:
    """Return the problem that the state shows."""
    state = topic.entered.state
    if state is MirrorTopicState.FAILED and topic.errors:
        code = "MAY_BE_ONLY_COPY" if topic.mirror.own_retention else code_of_failure(topic.errors)
        caveat = f" {ONLY_COPY}" if code == "MAY_BE_ONLY_COPY" else ""
        return _found(topic, code, v1.SEVERITY_STOPPED, lambda one: f"{one.error}: {one.error_message}{caveat}")
    if state is MirrorTopicState.SOURCE_UNAVAILABLE:
        causes = stall_text(topic.stalls, now)
        return _found(
            topic, "SOURCE_UNREADABLE", v1.SEVERITY_SILENT, lambda one: one.error_message or causes or one.state_detail
        )
    if state in _PENDING and (topic.stalls or topic.age_ms(now) > _WAITING_MS):
        text = f"The {_operation(topic.mirror)} has not ended after {duration(topic.age_ms(now) / 1000)}"
        # An operator has to decide whether a promote should go on waiting for a source that is down.
        severity = v1.SEVERITY_STOPPED if is_source_down else v1.SEVERITY_DOUBTFUL
        causes = stall_text(topic.stalls, now)
        return _found(topic, "WAITING", severity, lambda one: _sentence(text, one.state_detail or causes))
    return None


def _of_work(topic: TopicNow, now: int) -> Diagnosis | None:
    """Return the problem if there is no evidence that the mirror topic works."""
    state, stalls = topic.entered.state, topic.stalls
    if state is MirrorTopicState.STOPPED and topic.mirror.stopping.unsealed:
        return _found(topic, "UNSEALED", v1.SEVERITY_DOUBTFUL, lambda one: one.state_detail)
    if retries := [stall for stall in stalls if stall.code == RETRYING]:
        return _found(topic, RETRYING, v1.SEVERITY_STOPPED, lambda _: stall_text(retries, now), retries[0].since)
    still_ms = now - topic.worked_at if topic.worked_at else 0
    if still_ms > (_SEEDING_MS if state in _SEEDING else _UNPROVEN_MS):
        unknown = topic.lag.unknown_partitions
        what = f"The lag of {counted(unknown, 'partition')} has been unknown" if unknown else "Nothing has been copied"
        text = f"{what} for {duration(still_ms / 1000)}"
        code, severity = ("WAITING", v1.SEVERITY_DOUBTFUL) if state in _SEEDING else ("STALLED", v1.SEVERITY_STOPPED)
        return _found(topic, code, severity, lambda one: _sentence(text, one.state_detail), topic.worked_at)
    if stalls:
        return _found(topic, stalls[0].code, v1.SEVERITY_DOUBTFUL, lambda _: stalls[0].cause, stalls[0].since)
    return None


def _of_records(topic: TopicNow, now: int) -> Diagnosis | None:
    """Return the problem if records are missing, different or late."""
    state, former, lag = topic.entered.state, topic.former_source, topic.lag
    if former is not None and former.unacknowledged:
        since = former.since.timestamp() * 1000
        severity = v1.SEVERITY_STOPPED if former.is_growing else v1.SEVERITY_DOUBTFUL
        return _found(topic, "FORMER_SOURCE_WRITTEN", severity, lambda _: _left_behind(former), since)
    if topic.has_warnings:
        return _found(topic, "MAY_DIFFER", v1.SEVERITY_DOUBTFUL, lambda one: " ".join(w.message for w in one.warnings))
    if topic.lost:
        text = f"In the last {MINUTES} minutes, the source deleted {counted(topic.lost, 'offset')} that had not been mirrored."
        return _found(topic, "RECORDS_LOST", v1.SEVERITY_DOUBTFUL, lambda _: text)
    if state is MirrorTopicState.ACTIVE and lag.milliseconds > _BEHIND_MS:
        text = f"It is {duration(lag.milliseconds / 1000)} behind its source"
    elif state is MirrorTopicState.ACTIVE and lag.unknown_partitions and topic.age_ms(now) > _BEHIND_MS:
        text = f"The lag of {counted(lag.unknown_partitions, 'partition')} is unknown"
    else:
        return None
    return _found(topic, "LATE", v1.SEVERITY_DOUBTFUL, lambda one: _sentence(text, one.state_detail))


def _left_behind(former: FormerSource) -> str:
    more = ", and it is still receiving more" if former.is_growing else ""
    return f"The former source has {counted(former.records, 'offset')} that this topic does not have{more}."


def _operation(mirror: MirrorTopic) -> str:
    if mirror.is_restoring or mirror.phase is Phase.CLEARING:
        return "restore" if mirror.is_restoring else "rebuild"
    return _OPERATIONS.get(mirror.phase) or (_STOPS[mirror.stop] if mirror.stop is not None else "operation")


def _sentence(text: str, detail: str) -> str:
    return f"{text}: {detail.rstrip('.')}." if detail else f"{text}."
