"""Conversions between messages about mirror topics and the engine's model."""

from collections.abc import Callable, Iterable, Sequence

from grpc import StatusCode

from clusterlink_engine.api import convert_problems
from clusterlink_engine.api.errors import code_of
from clusterlink_engine.api.lag_messages import missing_records_of
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.checks.descriptions import MirrorDetails, MirrorNow
from clusterlink_engine.core.events import LogState
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.continuation import Truncation
from clusterlink_engine.model.lag import MAX_RECORDS, TopicLag, silence_ms
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, StopOptions
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.replication.status import Blocker
from clusterlink_engine.wire.records.contents import Record
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb

_STOPS = {
    None: v1.MIRROR_TOPIC_STOP_UNSPECIFIED,
    Verb.PROMOTE: v1.MIRROR_TOPIC_STOP_PROMOTE,
    Verb.FAILOVER: v1.MIRROR_TOPIC_STOP_FAILOVER,
    Verb.REVERSE_AND_START: v1.MIRROR_TOPIC_STOP_REVERSE,
    Verb.REVERSE_AND_PAUSE: v1.MIRROR_TOPIC_STOP_REVERSE,
}

# States in which no process copies the partitions. They are shown as the state of each partition.
_IDLE = (MirrorTopicState.STOPPED, MirrorTopicState.PAUSED, MirrorTopicState.LINK_PAUSED)


def mirror_spec(request: v1.CreateMirrorTopicRequest) -> MirrorTopicSpec:
    """Convert a request to the wanted settings of the new mirror topic."""
    message = request.mirror_topic
    return MirrorTopicSpec(
        link=message.link,
        source_topic=message.source_topic,
        name=message.name,
        replication_factor=message.replication_factor,
        config=dict(message.config),
        paused=message.paused,
        retention_ms=message.retention_ms,
        direction=direction(request.direction) or Direction.REMOTE_TO_LOCAL,
        adopts=request.adopt,
        repairs_itself=message.auto_repair,
        is_protected=message.deletion_protection,
        takes_over=request.take_over_automatic,
    )


def _options(chosen: StopOptions) -> v1.StopOptions | None:
    if chosen == StopOptions():
        return None
    return v1.StopOptions(
        quiet_for_ms=chosen.quiet_ms,
        block_producers=chosen.blocks_producers,
        ignore_groups=chosen.ignores_groups,
        skip_offsets=chosen.skip_offsets,
        drill=chosen.is_drill,
    )


def direction(value: v1.MirrorDirection.ValueType) -> Direction | None:
    """Convert the direction of a request. None if it is not set.

    Raises:
        InvalidArgumentError: The direction is unknown.
    """
    if not value:
        return None
    if value not in v1.MirrorDirection.values():
        raise InvalidArgumentError(f"The direction {value} is unknown.", field="direction")
    return Direction(v1.MirrorDirection.Name(value).removeprefix("MIRROR_DIRECTION_"))


def result(outcome: Outcome, describe: Callable[[MirrorTopic], v1.MirrorTopic]) -> v1.MirrorTopicResult:
    """Describe the result of a change for one mirror topic."""
    message = v1.MirrorTopicResult(name=outcome.name)
    if outcome.mirror is not None:
        message.mirror_topic.CopyFrom(describe(outcome.mirror))
        message.mirror_topic.note = outcome.note
    message.truncations.extend(partition_truncations(outcome.truncations or ()))
    message.trimmed_offsets.update(outcome.trimmed)
    if outcome.error is not None:
        message.reason, message.message = outcome.error.reason, str(outcome.error)
        message.is_pending = outcome.error.is_pending
        message.is_transient = message.is_pending or code_of(outcome.error) is StatusCode.UNAVAILABLE
    return message


def affected_group(group: AffectedGroup) -> v1.AffectedGroup:
    """Describe a consumer group for a preview."""
    return v1.AffectedGroup(
        name=group.name,
        synchronized=group.is_synced,
        records=min(group.records, MAX_RECORDS),
        offsets_age_ms=age_ms(group.age),
        may_skip_records=group.may_skip,
        diverged_records=min(group.diverged, MAX_RECORDS),
        committed_since_sync=min(group.committed, MAX_RECORDS),
    )


def age_ms(seconds: float | None) -> int:
    """Convert the age of copied offsets."""
    return -1 if seconds is None else round(seconds * 1000)


def record(found: Record, partition: int = 0) -> v1.DiscardedRecord:
    """Describe a record."""
    return v1.DiscardedRecord(
        partition=partition,
        offset=found.offset,
        timestamp_ms=found.timestamp,
        key=found.key,
        value=found.value,
        headers=[v1.RecordHeader(key=key, value=value) for key, value in found.headers],
    )


def mirror_topic(stored: MirrorTopic, look: MirrorDetails, *, partitions: bool = False) -> v1.MirrorTopic:
    """Describe a mirror topic."""
    described, now, problem = look
    message = v1.MirrorTopic(
        link=stored.link,
        source_topic=stored.source_topic,
        name=stored.name,
        source_topic_id=stored.source_topic_id,
        topic_id=stored.topic_id,
        partition_count=stored.partition_count,
        replication_factor=max(stored.replication_factor, 0),
        config=stored.config,
        retention_ms=stored.chosen_retention_ms,
        link_retention_ms=stored.retention_ms if stored.inherits_retention else 0,
        deletion_protection=stored.is_protected,
        kept_retention=stored.origin.kept_retention,
        paused=stored.paused,
        stop=_STOPS[stored.stop],
        automatic=stored.automatic,
        direction=v1.MirrorDirection.Value(f"MIRROR_DIRECTION_{stored.direction}"),
        producers_blocked=described.producers_blocked,
        incomplete=described.is_incomplete,
        stop_options=_options(stored.stopping.options),
        auto_repair=stored.repairs_itself,
    )
    if stored.restored_at:
        message.restored_at.FromMilliseconds(stored.restored_at)
    for index, ranges in sorted(stored.visible_ranges.items()) if stored.diverged else ():
        for first, end, _, ends_at in ranges:
            described_range = message.diverged_ranges.add(partition=index, first_offset=first, end_offset=end)
            if ends_at:
                described_range.expected_end.FromMilliseconds(ends_at)
    if now is not None:
        state = now.entered.state
        message.state = v1.MirrorTopicState.Value(f"MIRROR_TOPIC_STATE_{state}")
        message.state_since.FromDatetime(now.entered.since)
        message.state_detail, message.error = described.state_detail, described.error
        message.error_message, message.is_managed_by_terraform = described.error_message, stored.is_managed_by_terraform
        message.allowed_actions.extend(described.allowed_actions)
        if problem is not None:
            message.problem.CopyFrom(convert_problems.problem(problem))
        message.warnings.extend(
            v1.MirrorTopicWarning(code=warning, message=text) for warning, text in now.warnings.items()
        )
        if state is not MirrorTopicState.STOPPED:
            message.lag.CopyFrom(mirror_lag(now.lag, now.at))
        if described.quiet_since:
            message.quiet_since.FromMilliseconds(described.quiet_since)
        if described.last_write_at:
            message.last_write_at.FromMilliseconds(described.last_write_at)
        source = stored.stopping.source_at_failover
        if source is not None and now.at_failover is not None and stored.phase is Phase.STOPPED:
            message.missing_at_failover.CopyFrom(mirror_lag(now.at_failover, source.failed_over_at))
            message.cut_offsets.update(stored.end_offsets)
        if partitions:
            idle = state if state in _IDLE else "WAITING"
            message.partitions.extend(_partition(index, now, idle) for index in range(stored.partition_count))
    return message


def add_former_source(message: v1.MirrorTopic, watch: FormerSources, mirror: MirrorTopic) -> v1.MirrorTopic:
    """Set `former_source` if the engine has looked at the former source, and return the message."""
    if (reading := watch.reading(mirror)) is None:
        return message
    described = message.former_source
    described.SetInParent()
    described.error = reading.error
    if reading.read_at is not None:
        described.as_of.FromDatetime(reading.read_at)
    if (found := watch.of(mirror)) is not None:
        described.records, described.unacknowledged_records = found.records, found.unacknowledged
        described.growing = found.is_growing
        described.since.FromDatetime(found.since)
    return message


def listing(mirrors: Sequence[v1.MirrorTopic]) -> v1.ListMirrorTopicsResponse:
    """Describe a list of mirror topics."""
    lost = [mirror.missing_at_failover for mirror in mirrors if mirror.HasField("missing_at_failover")]
    return v1.ListMirrorTopicsResponse(mirror_topics=mirrors, failover_text=missing_records_of(lost) if lost else None)


def truncations(mirror: v1.MirrorTopic, found: Sequence[Truncation]) -> v1.TopicTruncation:
    """Describe the discarded records of each partition."""
    return v1.TopicTruncation(
        mirror_topic=mirror,
        messages_truncated=sum(truncation.size for truncation in found),
        partitions=partition_truncations(found),
    )


def partition_truncations(found: Iterable[Truncation]) -> list[v1.PartitionTruncation]:
    """Describe discarded records."""
    return [
        v1.PartitionTruncation(
            partition=truncation.partition,
            offset_truncated_to=truncation.offset,
            messages_truncated=truncation.size,
            before_log_start=truncation.is_before_log_start,
            of_mirror=truncation.is_of_mirror,
        )
        for truncation in found
    ]


def mirror_lag(found: TopicLag, time_ms: int) -> v1.MirrorLag:
    """Describe the lag of a mirror topic at a time in milliseconds since 1970."""
    message = v1.MirrorLag(
        records=found.records,
        partitions=found.partitions,
        unknown_partitions=found.unknown_partitions,
        lag_ms=found.milliseconds,
        source_is_mirror=found.source_is_mirror,
        fillers=found.fillers,
        left_out=found.left_out,
        deleted=found.deleted,
        diverged=found.diverged,
        has_failed=found.has_failed,
        failed_topics=found.failed_topics,
        failed_records=found.failed_records,
    )
    if found.failed_heard_at:
        message.failed_as_of.FromMilliseconds(found.failed_heard_at)
    if found.heard_at:
        message.as_of.FromMilliseconds(found.heard_at)
        message.age_ms = silence_ms(found.heard_at, time_ms)
    return message


def _partition(index: int, now: MirrorNow, idle: str) -> v1.MirrorPartition:
    """Describe a partition. `idle` is its state if no process copies it."""
    failure, status, lag = now.failures.get(index), now.statuses.get(index), now.lags.get(index)
    message = v1.MirrorPartition(
        partition=index,
        log_start_offset=-1,
        log_end_offset=-1,
        source_high_watermark=-1,
        source_last_stable_offset=-1,
        lag=-1,
        lag_ms=-1,
        state=idle,
        offsets_lost=now.lost_offsets.get(index, 0),
    )
    if status is not None:
        is_unreadable = now.entered.state is MirrorTopicState.SOURCE_UNAVAILABLE and (
            now.error is not None or status.blocked_by in (Blocker.NO_SOURCE_LEADER, Blocker.FETCH_REFUSED)
        )
        message.state = now.entered.state if is_unreadable else status.log_state
        message.source_last_stable_offset = status.source_last_stable
        message.held_by_open_transaction = status.waits_for_transaction
        message.offsets_filled = status.offsets_filled
        message.log_start_offset, message.log_end_offset = status.log_start, status.log_end
        message.source_high_watermark = status.source_high_watermark
    if lag is not None:
        message.source_high_watermark = lag.source_end
        if status is None:
            message.log_end_offset = lag.mirror_end
        message.lag, message.lag_ms = lag.records, lag.milliseconds(now_ms())
        message.source_heard_at.FromMilliseconds(lag.heard_at)
    if failure is not None:
        message.state = LogState.FAILED.value
        message.error, message.error_message = failure.error, failure.message
    return message
