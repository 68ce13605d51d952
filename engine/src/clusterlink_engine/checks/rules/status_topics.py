"""What needs attention on a mirror topic. Only its first finding is shown, so the most urgent rule comes first."""

from collections.abc import Iterator, Mapping

from clusterlink_engine.base.printable import counted, duration
from clusterlink_engine.base.retries import RETRYING
from clusterlink_engine.checks.facts.status import TopicStatus
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.rule import rule
from clusterlink_engine.checks.stalls import stall_text
from clusterlink_engine.lifecycle.status.overview import TopicNow
from clusterlink_engine.lifecycle.status.recent_losses import MINUTES
from clusterlink_engine.model.lag_text import starts_later
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.routes import other_side, source_side
from clusterlink_engine.model.screens import ago
from clusterlink_engine.model.states import (
    EXTRA_PARTITIONS,
    LOST_AT_SOURCE,
    ONLY_COPY,
    SOURCE_IN_DRILL,
    MirrorError,
    MirrorTopicState,
)
from clusterlink_proto.operations.table import Verb

# A mirror that is further behind does not keep up, or waits for an open transaction.
_BEHIND_MS = 60_000

# Longest time without evidence that a mirror topic works. Seeding also waits for log cleaners and disks of brokers.
_UNPROVEN_MS, _SEEDING_MS = 30_000, 120_000

# Operations that take longer wait for something.
_WAITING_MS = 45_000
# A promote normally waits for the next commit of each group, which takes up to a minute with Kafka Connect.
_PROMOTING_MS = 100_000

_SEEDING = (MirrorTopicState.SEEDING, MirrorTopicState.PENDING_RESTORE)
_COPYING = (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED)

_OPERATIONS = {
    Phase.DETACHING: "detach",
    Phase.DELETING: "deletion",
    Phase.CREATING: "creation",
    Phase.COMPARING: "adoption",
    Phase.CONTINUING: "adoption",
    Phase.REVERSING: "reverse",
}

# If the partitions of a mirror topic have several errors, the first one counts, which is the most cautious.
_OF_ERRORS: Mapping[MirrorError, str] = {
    **dict.fromkeys(LOST_AT_SOURCE, "MAY_BE_ONLY_COPY"),
    MirrorError.FOREIGN_WRITE: "FOREIGN_WRITE",
    MirrorError.MIRROR_TOPIC_CHANGED: "MIRROR_CHANGED",
    MirrorError.ABORTED_RECORDS_COPIED: "WRONG_RECORDS",
    MirrorError.UNSUPPORTED_MESSAGE_FORMAT: "RECORDS_NOT_COPYABLE",
    MirrorError.RECORDS_REFUSED: "RECORDS_NOT_COPYABLE",
}


@rule(TopicStatus, *dict.fromkeys(_OF_ERRORS.values()), SOURCE_IN_DRILL, "SOURCE_UNREADABLE", "WAITING")
def state_is_normal(facts: TopicStatus) -> Iterator[Finding]:
    """Check that a mirror topic has not failed, can read its source, and is not stuck in an operation."""
    topic, now, is_source_down, described = facts
    state = topic.entered.state
    is_brief = state.ends_by_itself and state not in _SEEDING  # Such an operation normally ends within seconds.
    may_wait = topic.mirror.phase is Phase.PROMOTING and not is_source_down
    is_late = topic.age_ms(now) > (_PROMOTING_MS if may_wait else _WAITING_MS)
    if state is MirrorTopicState.FAILED and topic.errors:
        codes = (code for error, code in _OF_ERRORS.items() if error in topic.errors)
        code = "MAY_BE_ONLY_COPY" if topic.mirror.own_retention else next(codes)
        if code == "FOREIGN_WRITE" and topic.has_wrong_records:
            code = "WRONG_RECORDS"
        caveat = f" {ONLY_COPY}" if code == "MAY_BE_ONLY_COPY" else ""
        yield _found(topic, code, Severity.ERROR, f"{described.error}: {described.error_message}{caveat}")
    elif state is MirrorTopicState.SOURCE_UNAVAILABLE and topic.mirror.waits_for_source_drill:
        text = "Its source has test data of a drill, so no records or offsets are copied until that has ended."
        yield _found(topic, SOURCE_IN_DRILL, Severity.ERROR, text)
    elif state is MirrorTopicState.SOURCE_UNAVAILABLE:
        text = described.error_message or stall_text(topic.stalls, now) or described.state_detail
        yield _found(topic, "SOURCE_UNREADABLE", Severity.UNKNOWN, text)
    elif is_brief and not topic.without_room and (topic.stalls or is_late):
        text = f"The {_operation(topic.mirror)} has not ended after {duration(topic.age_ms(now) / 1000)}"
        # An operator has to decide whether a promote should go on waiting for a source that is down.
        severity = Severity.ERROR if is_source_down else Severity.WARNING
        yield _found(
            topic, "WAITING", severity, _sentence(text, described.state_detail or stall_text(topic.stalls, now))
        )


@rule(TopicStatus, "STOP_INCOMPLETE", "DISK_FULL", RETRYING, "WAITING", "STALLED", EXTRA_PARTITIONS)
def work_continues(facts: TopicStatus) -> Iterator[Finding]:
    """Check that there is evidence that a mirror topic works."""
    topic, now, _, described = facts
    state, stalls = topic.entered.state, topic.stalls
    if state is MirrorTopicState.STOPPED and topic.mirror.stopping.leaderless:
        yield _found(topic, "STOP_INCOMPLETE", Severity.WARNING, described.state_detail)
    elif topic.without_room:
        side = other_side(source_side(topic.mirror.direction))
        paused = counted(topic.without_room, "partition")
        text = f"Copying of {paused} is paused, because a disk of the {side} cluster is nearly full."
        yield _found(topic, "DISK_FULL", Severity.ERROR, text)
    elif stalls and (retries := [stall for stall in stalls if stall.code == RETRYING]):
        yield _found(topic, RETRYING, Severity.ERROR, stall_text(retries, now), retries[0].since)
    elif topic.worked_at and now - topic.worked_at > (_SEEDING_MS if state in _SEEDING else _UNPROVEN_MS):
        unknown = topic.lag.unknown_partitions
        what = f"The lag of {counted(unknown, 'partition')} has been unknown" if unknown else "Nothing has been copied"
        text = f"{what} for {duration((now - topic.worked_at) / 1000)}"
        code, severity = ("WAITING", Severity.WARNING) if state in _SEEDING else ("STALLED", Severity.ERROR)
        yield _found(topic, code, severity, _sentence(text, described.state_detail), topic.worked_at)
    elif stalls:
        yield _found(topic, stalls[0].code, Severity.WARNING, stalls[0].cause, stalls[0].since)


@rule(TopicStatus, "RESTORING")
def new_copy_is_complete(facts: TopicStatus) -> Iterator[Finding]:
    """Check that no undo or repair is still copying, also if the engine has forgotten that operation in a restart."""
    topic, _, _, described = facts
    if topic.entered.state is MirrorTopicState.FAILED:
        return
    if topic.mirror.is_restoring and not topic.mirror.has_left_remote:
        text = "Its undo or repair has not ended, so it may lack records of any age, and offsets of groups"
        yield _found(topic, "RESTORING", Severity.WARNING, _sentence(text, described.state_detail))


@rule(
    TopicStatus,
    "FORMER_SOURCE_WRITTEN",
    "WRITTEN_IN_PAUSE",
    "BLOCK_LIFTED",
    "STARTS_LATER",
    "MAY_DIFFER",
    "DIVERGED",
    "RECORDS_LOST",
    "LATE",
)
def records_arrive(facts: TopicStatus) -> Iterator[Finding]:
    """Check that no records of a mirror topic are missing, different or late."""
    topic, now, _, described = facts
    is_active, former, lag = topic.entered.state in _COPYING, topic.former_source, topic.lag
    if former is not None and (former.unsecured or former.is_written):
        more = ", and it is still receiving more" if former.is_written else ""
        text = f"The former source has {counted(former.records, 'offset')} that this topic does not have{more}."
        if former.last_write_at:
            text += f" Its last record came {ago(former.last_write_at, now)}."
        if former.obstacle:
            text += f" Not all are set aside, because {former.obstacle}."
        severity = Severity.ERROR if former.is_growing else Severity.WARNING
        found = _found(topic, "FORMER_SOURCE_WRITTEN", severity, text, former.since.timestamp() * 1000)
        yield found._replace(follows_failover=topic.mirror.stop is Verb.FAILOVER)
    elif topic.is_written_in_pause:
        text = "Another client has written records to it that applications at its source lack."
        yield _found(topic, "WRITTEN_IN_PAUSE", Severity.WARNING, text)
    elif topic.is_block_lifted:
        text = "Another client has changed max.message.bytes of the former source, so producers can write to it again."
        yield _found(topic, "BLOCK_LIFTED", Severity.WARNING, text)
    elif is_active and lag.deleted:
        yield _found(topic, "STARTS_LATER", Severity.WARNING, starts_later(lag.deleted))
    elif topic.has_warnings and list(described.warnings) != [described.range_warning]:
        yield _found(topic, "MAY_DIFFER", Severity.WARNING, " ".join(described.warnings))
    elif topic.lost:
        text = f"In the last {MINUTES} minutes, the source deleted {counted(topic.lost, 'offset')} that had not been mirrored."
        yield _found(topic, "RECORDS_LOST", Severity.WARNING, text)
    elif is_active and lag.milliseconds > _BEHIND_MS:
        text = f"It is {duration(lag.milliseconds / 1000)} behind its source"
        yield _found(topic, "LATE", Severity.WARNING, _sentence(text, described.state_detail))
    elif is_active and lag.unknown_partitions and topic.age_ms(now) > _BEHIND_MS:
        text = f"The lag of {counted(lag.unknown_partitions, 'partition')} is unknown"
        yield _found(topic, "LATE", Severity.WARNING, _sentence(text, described.state_detail))
    elif described.range_warning:
        found = _found(topic, "DIVERGED", Severity.WARNING, described.range_warning)
        yield found._replace(is_lasting=topic.mirror.has_lasting_range)


def _found(topic: TopicNow, code: str, severity: Severity, text: str, since: float = 0) -> Finding:
    phase = topic.mirror.phase
    state = str(phase if phase in (Phase.DETACHING, Phase.DELETING) else topic.entered.state)
    return Finding(code, severity, text, state=state, since=since or topic.entered.since.timestamp() * 1000)


def _operation(mirror: MirrorTopic) -> str:
    if mirror.is_restoring or mirror.phase is Phase.CLEARING:
        return "restore" if mirror.is_restoring else "rebuild"
    stop = "reverse" if mirror.is_being_reversed else (mirror.stop or "operation").lower()
    return _OPERATIONS.get(mirror.phase, stop)


def _sentence(text: str, detail: str) -> str:
    return f"{text}: {detail.rstrip('.')}." if detail else f"{text}."
