"""Plan the promote, failover, reverse, restore, undo or repair of mirror topics, or the release of their producers."""

from collections.abc import Sequence

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import FailedPreconditionError, NotFoundError
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.operations import restore_preview, restores
from clusterlink_engine.operations.plan import OperationPlan, Saved, TopicResult
from clusterlink_engine.operations.previews import Preview
from clusterlink_engine.operations.progress import (
    CHANGED_SINCE,
    Tracker,
    awaits_copy,
    confirmed,
    foreseen,
    target_of,
)
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_proto.operations.table import Verb


class TopicChanges:
    """Planner of an operation for mirror topics. One that fails does not affect the others. See `Planner`."""

    def __init__(self, services: LeaderServices, operation: Operation, *, has_started: bool = False) -> None:
        self._services, self._operation, self._has_started = services, operation, has_started
        self._is_restore = bool(operation.row.differences)
        self._tracker: Tracker | None = None
        self._are_unused = False

    async def preview(self) -> OperationPlan:
        """Return the result that each mirror topic would have."""
        services, operation, at, names = (
            self._services,
            self._operation,
            now_ms(),
            self._services.changes.names(self._operation),
        )
        outcomes, results = await self._validate(names)
        topics = Preview() if operation.is_unseen else await services.previews.of_change(operation, outcomes)
        changing = await services.descriptions.of(
            name for name, result in results.items() if result.is_unfinished or not (result.reason or result.note)
        )
        plan = OperationPlan(results=results, total=len(results), topics=topics.without_repetitions())
        compared = [outcome for outcome in outcomes if outcome.pair and outcome.name in changing]
        confirmed = frozenset(checksum(name, target_of(operation, topic)) for name, topic in changing.items())
        plan.confirmation = restores.confirming(Confirmation(at=at, topics=confirmed), operation, compared)
        await restore_preview.describe(services, operation, compared, plan)
        return plan

    async def next(self, saved: Saved, *, is_attended: bool) -> OperationPlan:  # noqa: ARG002 - the runner holds the steps back
        """Look at the mirror topics that are not done, and start those that can start."""
        tracker = self._tracker = self._tracker or await self._begin()
        names = tracker.look(await self._services.descriptions.of(tracker.unfinished()))
        if self._is_restore and names:
            return await self._restore(tracker, self._stored(names), saved)
        plan = tracker.plan()
        # With the direction, a reverse that has ended since the preview is not reversed again.
        ways = {name: tracker.targets[name] if self._operation.kind.is_reverse else None for name in names}
        plan.steps = [
            self._operation.step(self._operation.kind, (name for name in names if ways[name] is way), direction=way)
            for way in dict.fromkeys(ways.values())
        ]
        return plan

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn which mirror topics have started."""
        for outcome in outcomes:
            if self._tracker is not None and outcome.name in self._tracker.targets:
                self._tracker.started(outcome.name, TopicResult.of(outcome))

    def undo(self) -> Sequence[Step] | None:
        """Return the cancellation of promotes and reverses that wait. A restore can only spare the topics that are left."""
        operation, tracker = self._operation, self._tracker
        if self._is_restore:
            return None if tracker is not None and tracker.has_started else []
        if operation.kind in (Verb.FAILOVER, Verb.UNBLOCK):
            return None
        unfinished = self._stored(tracker.unfinished() if tracker else [])
        waiting = [
            mirror.name for mirror in unfinished if mirror.phase is Phase.PROMOTING and mirror.stop is operation.kind
        ]
        if waiting:
            return [operation.step(Verb.CANCEL, waiting)]
        return None if tracker is not None and tracker.has_started else []

    def _stored(self, names: Sequence[str]) -> list[MirrorTopic]:
        mirrors = self._services.state.mirrors
        return [mirrors[name] for name in names if name in mirrors]

    async def _validate(self, names: Sequence[str]) -> tuple[list[Outcome], dict[str, TopicResult]]:
        operation, describe = self._operation, self._services.descriptions.of
        topics = await describe(names) if operation.waits_for_copy else {}
        due = [name for name in names if name not in topics or not awaits_copy(operation, topics[name])]
        change = operation.step(operation.kind, due)
        outcomes = await self._services.changes.run(change, validate_only=True) if due else []
        topics = await describe(outcome.name for outcome in outcomes if outcome.mirror and not _is_missing(outcome))
        found = {
            outcome.name: foreseen(operation, topics.get(outcome.name), TopicResult.of(outcome)) for outcome in outcomes
        }
        return outcomes, {name: found.get(name, TopicResult()) for name in names}

    async def _begin(self) -> Tracker:
        """Find the confirmed mirror topics, and why the others that the request means do not change."""
        operation = self._operation
        targets = confirmed(operation, operation.names or sorted(self._services.state.mirrors))
        # A stored operation has no names.
        names = self._services.changes.names(operation) if operation.names or operation.is_for_all else []
        _, others = await self._validate([name for name in names if name not in targets])
        results = {name: TopicResult() for name in names if name in targets or operation.names}
        for name, result in others.items():
            if result.has_failed or (result.note and not result.reason):
                results[name] = result
            elif operation.names:
                results[name] = CHANGED_SINCE
        return Tracker(operation, targets, results, has_started=self._has_started)

    async def _restore(self, tracker: Tracker, mirrors: Sequence[MirrorTopic], saved: Saved) -> OperationPlan:
        services, operation = self._services, self._operation
        if not self._are_unused and operation.kind is not Verb.REPAIR:
            try:
                await restores.require_unused(services, operation, operation.confirmation, mirrors)
            except FailedPreconditionError as error:
                self.took([Outcome(mirror.name, mirror, error) for mirror in mirrors])
                return tracker.plan()
            self._are_unused = True
        batch, refused = await restores.plan_restores(services, operation, mirrors, saved)
        self.took(refused)
        plan = tracker.plan()
        if batch.reason:
            plan.state, plan.reason, plan.text, plan.discards = batch.state, batch.reason, batch.text, batch.discards
        plan.steps = batch.steps
        return plan


def _is_missing(outcome: Outcome) -> bool:
    """Return whether the link of the request does not have a mirror topic. Another link may."""
    return isinstance(outcome.error, NotFoundError)
