"""Plan the promote, failover, reverse, restore, undo or repair of mirror topics, or the release of their producers."""

from collections.abc import Sequence
from dataclasses import replace

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import FailedPreconditionError, NotFoundError
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.decisions import restores
from clusterlink_engine.operations.decisions import topics as decide
from clusterlink_engine.operations.decisions.progress import Tracker, awaits_copy, confirmed, foreseen
from clusterlink_engine.operations.facts import Preview
from clusterlink_engine.operations.gathering import Gatherer, result_of
from clusterlink_engine.operations.plan import OperationPlan, TopicResult
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_proto.operations.table import Verb


class TopicPlanner:
    """See `Planner`. A mirror topic that fails does not affect the others."""

    def __init__(self, services: LeaderServices, request: Operation, *, only_reports: bool = False) -> None:
        self._services = services
        self._request = request
        self._only_reports = only_reports
        self._gather = Gatherer(services, request)
        self._tracker: Tracker | None = None
        self._are_unused = False

    async def preview(self) -> OperationPlan:
        """Return the result that each mirror topic would have."""
        services = self._services
        request = self._request
        at = now_ms()
        outcomes, results = await self._validate(services.changes.names(request))
        effects = Preview() if request.is_unseen else await services.previews.of_change(request, outcomes)
        changing = await services.descriptions.of(name for name, result in results.items() if result.changes)
        facts = await self._gather.restore_facts([outcome for outcome in outcomes if outcome.name in changing])
        return decide.preview(request, results, changing.values(), effects, facts, at)

    async def next(self, *, is_attended: bool) -> OperationPlan:  # noqa: ARG002 - the runner holds the steps back
        """Look at the mirror topics that are not done, and start those that can start."""
        tracker = self._tracker = self._tracker or await self._begin()
        names = tracker.look(await self._services.descriptions.of(tracker.unfinished()))
        if self._request.row.makes_mirrors and names:
            return await self._restore(tracker, self._stored(names))
        return replace(tracker.plan(), steps=decide.steps(self._request, tracker, names))

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn which mirror topics have started."""
        for outcome in outcomes:
            if self._tracker is not None and outcome.name in self._tracker.targets:
                self._tracker.started(outcome.name, result_of(outcome))

    def undo(self) -> Sequence[Step] | None:
        """Return the cancellation of promotes and reverses that wait. A restore can only spare the topics that are left."""
        tracker = self._tracker
        unfinished = self._stored(tracker.unfinished()) if tracker else []
        return decide.cancellation(self._request, unfinished, has_started=tracker is not None and tracker.has_started)

    def _stored(self, names: Sequence[str]) -> list[MirrorTopic]:
        mirrors = self._services.state.mirrors
        return [mirrors[name] for name in names if name in mirrors]

    async def _validate(self, names: Sequence[str]) -> tuple[list[Outcome], dict[str, TopicResult]]:
        """Make a dry run, except for the mirror topics that wait for their first copy."""
        request = self._request
        describe = self._services.descriptions.of
        before = await describe(names) if request.waits_for_copy else {}
        due = [name for name in names if name not in before or not awaits_copy(request, before[name])]
        outcomes = await self._services.changes.run(request.step(request.kind, due), validate_only=True) if due else []
        topics = await describe(outcome.name for outcome in outcomes if outcome.mirror and not _is_missing(outcome))
        results = dict.fromkeys(names, TopicResult())
        for outcome in outcomes:
            results[outcome.name] = foreseen(request, topics.get(outcome.name), result_of(outcome))
        return outcomes, results

    async def _begin(self) -> Tracker:
        """Find the confirmed mirror topics, and why the others that the request means do not change."""
        request = self._request
        targets = confirmed(request, request.names or sorted(self._services.state.mirrors))
        is_of_earlier_leader = not (request.names or request.is_for_all)  # A stored operation has no names.
        names = [] if is_of_earlier_leader else self._services.changes.names(request)
        _, others = await self._validate([name for name in names if name not in targets])
        results = decide.first_results(request, names, targets, others)
        return Tracker(request, targets, results, has_started=self._only_reports)

    async def _restore(self, tracker: Tracker, mirrors: Sequence[MirrorTopic]) -> OperationPlan:
        request = self._request
        if not self._are_unused and request.kind is not Verb.REPAIR:
            try:
                await self._gather.require_unused(mirrors)
            except FailedPreconditionError as error:
                self.took([Outcome(mirror.name, mirror, error) for mirror in mirrors])
                return tracker.plan()
            self._are_unused = True
        commands = restores.candidates(request, mirrors, self._services.state.mirrors_of(mirrors[0].link))
        validations = await self._gather.validations(commands)
        self.took([Outcome(each.name, None, each.error) for each in validations if each.error])
        batch = restores.plan(commands, validations)
        if batch.reason:
            return replace(
                tracker.plan(), state=batch.state, reason=batch.reason, status=batch.status, discards=batch.discards
            )
        return replace(tracker.plan(), steps=batch.steps)


def _is_missing(outcome: Outcome) -> bool:
    """Return whether the link of the request does not have a mirror topic. Another link may."""
    return isinstance(outcome.error, NotFoundError)
