"""Judge how far the promote, failover, reverse or restore of mirror topics is, from their states alone. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from enum import Enum, auto

from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.operations import Operation, checksum
from clusterlink_engine.model.states import MirrorTopicState as Is
from clusterlink_engine.operations.facts import TopicsAtWork
from clusterlink_engine.operations.findings import TopicsChanged, TopicsNotChanged, TopicsPending
from clusterlink_engine.operations.plan import (
    NOT_CONFIRMED,
    UNFINISHED,
    OperationPlan,
    OperationStage,
    OperationState,
    TopicResult,
)
from clusterlink_proto.operations.table import Verb

_RESTORES = (Verb.RESTORE, Verb.UNDO)

_STARTING = (Is.CREATING, Is.SEEDING)
_RESTORING = (Is.PENDING_SETUP_FOR_RESTORE, Is.PENDING_RESTORE)
_FAILED = (Is.FAILED, Is.LINK_FAILED)
# A restore is complete in these states. It can pass through others, for example while a cluster does not respond.
_RESTORED = (Is.ACTIVE, Is.DEGRADED, Is.PAUSED, *_FAILED)

_STAGES = {
    Verb.PROMOTE: OperationStage.PROMOTING,
    Verb.FAILOVER: OperationStage.FAILING_OVER,
    Verb.REVERSE_AND_START: OperationStage.REVERSING,
    Verb.REVERSE_AND_PAUSE: OperationStage.REVERSING,
    Verb.UNBLOCK: OperationStage.UNBLOCKING,
    Verb.REPAIR: OperationStage.REPAIRING,
    **dict.fromkeys(_RESTORES, OperationStage.RESTORING),
}

CHANGED_SINCE = TopicResult(NOT_CONFIRMED, "it has changed since the preview; repeat the command")


class TopicProgress(Enum):
    """Progress of one mirror topic, also if another command has started its change."""

    TO_DO = auto()
    RUNNING = auto()
    DONE = auto()


def target_of(operation: Operation, topic: Described) -> Direction:
    """Return the direction that a mirror topic is to have. A change in progress may have given it that already."""
    turns = topic.is_stopped if operation.kind is Verb.RESTORE else operation.kind.is_reverse
    turns &= topic.state is not Is.PENDING_MIRROR
    return operation.direction or (topic.direction.reversed if turns else topic.direction)


def confirmed(operation: Operation, names: Iterable[str]) -> dict[str, Direction]:
    """Return those of some mirror topics that the user has confirmed, with the directions that they are to have."""
    return {name: way for name in names for way in Direction if checksum(name, way) in operation.confirmation.topics}


def awaits_copy(operation: Operation, topic: Described) -> bool:
    """Return whether the change of a mirror topic has to wait for its first copy."""
    return operation.waits_for_copy and topic.state in _STARTING


def progress(operation: Operation, topic: Described, target: Direction) -> TopicProgress:
    """Return how far a mirror topic is. One that is being changed in another way is still to do."""
    kind = operation.kind
    has_turned = topic.direction is target and not topic.is_stopped
    if kind in _RESTORES:
        is_running = topic.state in _RESTORING or (has_turned and topic.state not in _RESTORED)
        is_done = has_turned
    elif kind is Verb.REPAIR:
        has_range_to_trim = operation.trims and bool(topic.range_warning)
        is_done = topic.state is not Is.FAILED and not has_range_to_trim
        is_running = topic.state in _RESTORING or (is_done and operation.trims and topic.state is Is.SEEDING)
    elif kind.is_reverse:
        is_reversed = topic.stop is not None and topic.stop.is_reverse
        is_running = topic.state is Is.PENDING_MIRROR or (is_reversed and not has_turned)
        is_done = has_turned and not is_reversed
    elif kind is Verb.UNBLOCK:
        is_running = topic.is_stopped and topic.producers_blocked and not topic.wants_block
        is_done = not (topic.producers_blocked or (topic.wants_block and not topic.is_stopped))
    elif kind is Verb.FAILOVER and topic.is_in_drill and not operation.options.is_drill:
        return TopicProgress.TO_DO
    else:
        is_running = topic.stop is kind and not topic.is_stopped
        # After a failover, records may be missing. So it does not count as a promote.
        is_done = topic.is_stopped and (kind is Verb.FAILOVER or topic.stop is Verb.PROMOTE)
    if is_running:
        return TopicProgress.RUNNING
    return TopicProgress.DONE if is_done else TopicProgress.TO_DO


def foreseen(operation: Operation, topic: Described | None, found: TopicResult) -> TopicResult:
    """Return the result in a preview, from that of the validation. It is UNFINISHED if the change has begun already."""
    if topic is None:
        return found
    kind, wanted = operation.kind, operation.direction
    now = progress(operation, topic, target_of(operation, topic))
    if now is TopicProgress.DONE and (kind is Verb.FAILOVER or wanted or not found.reason):
        otherwise = f"its direction is {wanted} already" if wanted else "it was a normal topic already"
        return TopicResult(note=found.note or otherwise)
    if now is TopicProgress.TO_DO and kind is Verb.RESTORE and wanted and not topic.is_stopped:
        return TopicResult("MIRROR_TOPIC_NOT_STOPPED", f"it is {topic.state}; promote it or fail over first")
    if found.reason == UNFINISHED:  # Only the validation is.
        return found._replace(reason="TIMEOUT_ERROR")
    if now is TopicProgress.RUNNING and not found.reason:
        return found._replace(reason=UNFINISHED, message=topic.state_detail)
    return found


class Tracker:
    """Results of the mirror topics of one operation.

    Attributes:
        targets: Direction that each confirmed mirror topic is to have.
        results: Result of each mirror topic so far, also of those that were not confirmed.
    """

    def __init__(
        self,
        operation: Operation,
        targets: Mapping[str, Direction],
        results: Mapping[str, TopicResult],
        *,
        has_started: bool,
    ) -> None:
        self.targets, self.results = targets, {**results, **dict.fromkeys(targets, TopicResult(UNFINISHED))}
        self._operation = operation
        self._unstarted = set(() if has_started else targets)
        self._awaits_copy = False

    @property
    def has_started(self) -> bool:
        """Whether no mirror topic waits for its command."""
        return not self._unstarted

    def unfinished(self) -> list[str]:
        """Return the names of the mirror topics that are neither done nor have failed."""
        return [name for name, result in self.results.items() if result.is_unfinished]

    def look(self, topics: Mapping[str, Described]) -> list[str]:
        """Update the results from the unfinished mirror topics that exist, and return those to start now."""
        for name in self.unfinished():
            self._set(name, self._judge(name, topics.get(name)))
        due = [name for name in self.targets if name in self._unstarted]
        ready = [name for name in due if not awaits_copy(self._operation, topics[name])]
        self._awaits_copy = ready != due
        return [] if self._operation.is_together and self._awaits_copy else ready

    def started(self, name: str, found: TopicResult) -> None:
        """Take the result of the command for a mirror topic."""
        self._unstarted.discard(name)
        self.results[name] = found if found.has_failed else found._replace(reason=UNFINISHED, note="")

    def plan(self) -> OperationPlan:
        """Return where the operation stands, without steps."""
        kind = self._operation.kind
        is_copying = self.has_started if kind in _RESTORES else self._awaits_copy
        return plan_of(
            self.results, OperationStage.COPYING if is_copying else _STAGES[kind], has_started=self.has_started
        )

    def _set(self, name: str, result: TopicResult) -> None:
        before = self.results[name]
        self.results[name] = result._replace(truncations=before.truncations, trimmed=before.trimmed)
        if result.reason != UNFINISHED:
            self._unstarted.discard(name)

    def _judge(self, name: str, topic: Described | None) -> TopicResult:
        if topic is None:
            return TopicResult("MIRROR_TOPIC_NOT_FOUND", "it was deleted in the meantime")
        operation, target = self._operation, self.targets[name]
        now = progress(operation, topic, target)
        if now is TopicProgress.DONE:
            return TopicResult(topic.error, topic.error_message) if topic.state in _FAILED else TopicResult()
        if now is TopicProgress.TO_DO and name in self._unstarted and not self._is_as_confirmed(topic, target):
            return CHANGED_SINCE
        if now is TopicProgress.RUNNING and operation.row.makes_mirrors:
            self._unstarted.discard(name)  # Other commands are sent again, because they may add options.
        if now is TopicProgress.RUNNING or name in self._unstarted:
            return TopicResult(UNFINISHED, topic.state_detail)
        return self._undone(topic)

    def _is_as_confirmed(self, topic: Described, target: Direction) -> bool:
        operation = self._operation
        if operation.kind in _RESTORES:
            # A restore turns a mirror topic, and an undo does not.
            would_turn = topic.direction is not target
            is_same_failover = topic.failed_over_at <= operation.confirmation.at
            return is_same_failover and would_turn == (operation.kind is Verb.RESTORE)
        return operation.kind.is_reverse or topic.direction is target

    def _undone(self, topic: Described) -> TopicResult:
        """Return why a change that has begun is not in progress any more."""
        if topic.error:
            return TopicResult(topic.error, topic.error_message)
        if self._operation.kind in _RESTORES:
            return TopicResult(
                "CANCELLED", "The restore was refused, cancelled or failed over; see `clusterlink events`."
            )
        if topic.is_stopped:
            return TopicResult("CANCELLED", "another command has stopped it in the meantime")
        return TopicResult("CANCELLED", "the operation was cancelled; it is a mirror topic as before")


def plan_of(results: Mapping[str, TopicResult], stage: OperationStage, *, has_started: bool) -> OperationPlan:
    """Return where an operation stands whose mirror topics have these results, without steps."""
    waiting = [name for name, result in results.items() if result.is_unfinished]
    failed = [name for name, result in results.items() if result.has_failed]
    total = len(results)
    done = total - len(waiting) - len(failed)
    plan = OperationPlan(results=dict(results), done=done, total=total, has_started=has_started)
    if waiting:
        name = next((name for name in waiting if results[name].message), waiting[0])
        pending = TopicsPending(TopicsAtWork(len(waiting), name, results[name].message), total)
        return replace(plan, stage=stage, status=pending)
    if failed:
        first = results[failed[0]]
        is_cancelled = all(results[name].reason == "CANCELLED" for name in failed)
        state = OperationState.CANCELLED if is_cancelled else OperationState.FAILED
        return replace(plan, state=state, reason=first.reason, status=TopicsNotChanged(failed, total, first.message))
    return replace(plan, state=OperationState.DONE, status=TopicsChanged(total))
