"""Plan the adoption of existing local topics as mirror topics of a link."""

from collections.abc import Sequence
from dataclasses import replace

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.mirrors import Phase, TopicDisposal
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.decisions import adoptions as decide
from clusterlink_engine.operations.decisions.progress import CHANGED_SINCE, plan_of
from clusterlink_engine.operations.gathering import Gatherer, result_of
from clusterlink_engine.operations.plan import UNFINISHED, OperationPlan, OperationStage, TopicResult
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_proto.operations.table import Verb


class AdoptionPlanner:
    """See `Planner`."""

    def __init__(self, services: LeaderServices, request: Operation, *, only_reports: bool = False) -> None:
        self._services = services
        self._request = request
        self._only_reports = only_reports
        self._has_begun = False
        self._results: dict[str, TopicResult] = {}
        self._unstarted: list[str] = []

    async def preview(self) -> OperationPlan:
        """Compare the ends of the topics, and return what the rest costs."""
        services = self._services
        at = now_ms()
        names = await self._names()
        outcomes = await services.changes.run(self._change(names), validate_only=True) if names else []
        results = decide.foreseen({outcome.name: result_of(outcome) for outcome in outcomes}, services.state.mirrors)
        estimate = None
        if new := decide.new(results):
            estimate = await services.estimates.of(decide.comparison(services.state.link(self._request.link), new))
        return decide.preview(results, estimate, at)

    async def next(self, *, is_attended: bool) -> OperationPlan:  # noqa: ARG002 - it moves no application
        """Start the confirmed adoptions, and look at those that have not ended."""
        services = self._services
        if not self._has_begun:
            await self._begin()
        running = [
            name for name, result in self._results.items() if result.is_unfinished and name not in self._unstarted
        ]
        topics = await services.descriptions.of(running)
        for name in running:
            mirror = services.state.mirrors.get(name)
            if mirror is None:
                self._results[name] = decide.of_gone(services.changes.mirror_topics.refusal(name))
            elif name in topics:
                self._results[name] = decide.of_existing(mirror, topics[name])
        plan = plan_of(self._results, OperationStage.COMPARING, has_started=not self._unstarted)
        return replace(plan, steps=[self._change(self._unstarted)] if self._unstarted else [])

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn which adoptions have started."""
        self._unstarted = []
        for outcome in outcomes:
            if (result := result_of(outcome)).has_failed:
                self._results[outcome.name] = result

    def undo(self) -> Sequence[Step] | None:
        """Return the deletion of the mirror topics that are still being compared, which leaves their topics as they are."""
        mirrors = self._services.state.mirrors
        names = [name for name in self._results if name in mirrors and mirrors[name].phase is Phase.COMPARING]
        return [self._request.step(Verb.DELETE, names, disposal=TopicDisposal.KEEP_TOPIC)] if names else []

    async def _begin(self) -> None:
        request = self._request
        mirrors = self._services.state.mirrors
        confirmed = [name for name in await self._names(*mirrors) if decide.is_confirmed(request, name)]
        self._results = dict.fromkeys(request.names, CHANGED_SINCE) | dict.fromkeys(confirmed, TopicResult(UNFINISHED))
        self._unstarted = [] if self._only_reports else [name for name in confirmed if name not in mirrors]
        self._has_begun = True

    def _change(self, names: Sequence[str]) -> Operation:
        return self._request.step(Verb.ADOPT, names, is_automatic=self._request.is_for_all)

    async def _names(self, *more: str) -> list[str]:
        """Return the named topics. A request for all means those that can be adopted, and `more`."""
        names = self._services.changes.names(self._request)
        if not self._request.is_for_all:
            return names
        return sorted({*names, *await Gatherer(self._services, self._request).adoptable(), *more})
