"""Describe mirror topics from what the engine leader knows, without asking a cluster."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

from clusterlink_engine.base.aio import Turns, now_ms
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.checks.actions import allowed
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.status import TopicStatus
from clusterlink_engine.checks.problems import Problem, of_topic
from clusterlink_engine.checks.suggestions import Suggestions
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.overview import Overview
from clusterlink_engine.lifecycle.status.state_details import promoting, state_detail
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model import diverged
from clusterlink_engine.model.lag import PartitionLag, TopicLag, total
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, PartitionFailure, Phase
from clusterlink_engine.model.states import LOST_AT_SOURCE, Entered, MirrorTopicState, MirrorWarning
from clusterlink_engine.model.transition_table import is_incomplete, is_remote
from clusterlink_engine.replication.status import PartitionStatus, silence_of
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.wire.error_codes import Code

# The overview looks every ten seconds.
_MOVING_MS = 12_000

_UNKNOWN = total((), 0)


@dataclass(frozen=True, slots=True)
class MirrorNow:
    """Current status of a mirror topic, in addition to its stored settings.

    Attributes:
        entered: State, and the time at which the mirror topic entered it.
        error: Reason why the link's remote cluster is unavailable, or None.
        failures: Permanent failures, by partition.
        warnings: Reasons why the mirror topic may differ from its source.
        statuses: Status of each partition that a process mirrors.
        lags: Lag of each partition, if it is known.
        lost_offsets: Number of offsets that the source deleted before they were mirrored, by
            partition.
        waits_for: What a running operation waits for, or what prevents the topic from being
            protected. Empty if nothing does.
        is_moving: Whether its log ends have moved recently.
        lag: Sum of `lags`.
        at_failover: What it lacked at its failover, if it had one.
        at: Time of the look, in milliseconds since 1970. The times of `lag` end there.
    """

    entered: Entered[MirrorTopicState]
    error: KafkaError | None
    failures: Mapping[int, PartitionFailure]
    warnings: Mapping[MirrorWarning, str]
    statuses: Mapping[int, PartitionStatus]
    lags: Mapping[int, PartitionLag]
    lost_offsets: Mapping[int, int]
    waits_for: str | None
    is_moving: bool = True
    lag: TopicLag = _UNKNOWN
    at_failover: TopicLag | None = None
    at: int = 0


class MirrorDetails(NamedTuple):
    """All that is known of a mirror topic. Without `now`, it was only validated and has no state."""

    described: Described
    now: MirrorNow | None = None
    problem: Problem | None = None


@dataclass(frozen=True, slots=True)
class Descriptions:
    """Source of the descriptions of mirror topics."""

    parts: LeaderContext
    reconciler: MirrorTopicReconciler
    guard: WriteGuard
    lags: Lags
    state_tracker: StateTracker
    overview: Overview
    suggestions: Suggestions

    async def of(self, names: Iterable[str]) -> dict[str, Described]:
        """Describe the mirror topics with these names that exist, and let other tasks run meanwhile."""
        found, turns = {}, Turns()
        for name in names:
            await turns.share()
            if (mirror := self.parts.state.mirrors.get(name)) is not None:
                found[name] = self.look(mirror).described
        return found

    def look(self, mirror: MirrorTopic, *, partitions: bool = False) -> MirrorDetails:
        """Look at a mirror topic, and with `partitions` also at the stored progress of each partition."""
        state, local_worker, processes = self.parts
        runtime, entered = local_worker.find(mirror.link), self.state_tracker.mirror(mirror)
        if runtime is None or entered is None:
            return MirrorDetails(describe(mirror, None))
        statuses, topic, at = processes.statuses(mirror.name), self.overview.topic(mirror, entered), now_ms()
        lags, indexes = self.lags.of(mirror, statuses), range(mirror.partition_count if partitions else 0)
        now = MirrorNow(
            entered,
            runtime.error,
            state.failures(mirror),
            state.warnings(mirror),
            statuses,
            lags,
            {index: state.progress(mirror.name, mirror.topic_id, index).lost_offsets for index in indexes},
            self.reconciler.waits_for(mirror.name) or local_worker.doubts(mirror.name) or self.guard.obstacle(mirror),
            is_moving=not topic.worked_at or at - topic.worked_at < _MOVING_MS,
            lag=self.lags.total(mirror, lags, at),
            at_failover=self.lags.at_failover(mirror),
            at=at,
        )
        is_marked = bool(now.warnings.keys() - {MirrorWarning.DIVERGED} or topic.lost)
        differs = bool(now.warnings or now.lag.deleted)
        scope = self.suggestions.scope_of(state.links[mirror.link], [mirror])
        is_lost = any(failure.error in LOST_AT_SOURCE for failure in now.failures.values())
        has_source = not (is_lost and _is_missing(runtime.flow(mirror.direction), mirror.source_topic))
        actions = allowed(scope, entered.state, has_warnings=differs, may_clear=is_marked, has_source=has_source)
        is_blocked = bool(mirror.producer_block) and not topic.is_block_lifted
        described = describe(mirror, now)._replace(allowed_actions=actions, producers_blocked=is_blocked)
        problem = of_topic(TopicStatus(topic, at, runtime.error is not None, described))
        if problem is None:
            return MirrorDetails(described, now)
        return MirrorDetails(described._replace(problem=problem.finding.code), now, self.suggestions.checked(problem))


def describe(stored: MirrorTopic, now: MirrorNow | None) -> Described:
    """Describe a mirror topic, without its problem and the actions that it allows."""
    found = Described(
        stored.name,
        stored.link,
        stored.source_topic,
        stored.direction,
        stop=stored.stop,
        failed_over_at=stored.failed_over_at,
        is_in_drill=stored.is_in_drill,
        is_incomplete=is_incomplete(stored),
        has_own_retention=bool(stored.origin.kept_retention or (stored.retention_ms and not is_remote(stored))),
        range_warning=diverged.warning(ranges) if stored.diverged and (ranges := stored.visible_ranges) else "",
        producers_blocked=bool(stored.producer_block),
        wants_block=stored.stopping.options.blocks_producers,
    )
    if now is None:
        return found
    state, silence, error, message = now.entered.state, silence_of(now.statuses.values()), "", ""
    if state is MirrorTopicState.FAILED:
        failure = now.failures[min(now.failures)]
        error, message = failure.error, failure.message
    elif state in (MirrorTopicState.SOURCE_UNAVAILABLE, MirrorTopicState.LINK_FAILED) and now.error is not None:
        error, message = now.error.reason, str(now.error)
    return found._replace(
        state=state,
        state_detail="; ".join(filter(None, (_waits_for(stored, now), *now.warnings.values()))),
        error=error,
        error_message=message,
        warnings=list(now.warnings.values()),
        lag=now.lag,
        last_write_at=silence.last_write or 0,
        quiet_since=silence.since or 0,
    )


def _is_missing(flow: ReplicationFlow, topic: str) -> bool:
    metadata = flow.replication.watch.latest
    described = metadata.topics.get(topic) if metadata is not None else None
    return described is not None and described.error == Code.UNKNOWN_TOPIC_OR_PARTITION


def _waits_for(stored: MirrorTopic, now: MirrorNow) -> str:
    state = now.entered.state
    is_copied = state in (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED)
    if is_copied and stored.direction is Direction.LOCAL_TO_REMOTE and now.error is not None:
        return f"the remote cluster, which has the mirror, is unavailable: {now.error}"
    if stored.phase is Phase.PROMOTING:
        return promoting(now.error, now.lag.heard_at, now_ms(), now.waits_for)
    seconds = (datetime.now(UTC) - now.entered.since).total_seconds() if now.is_moving else None
    return now.waits_for or state_detail(state, stored, now.failures.keys(), now.statuses, seconds)
