"""Plan the adoption of existing local topics as mirror topics of a link."""

from collections.abc import Sequence

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.printable import byte_size, counted, duration, some_of
from clusterlink_engine.checks.copy_estimates import PlannedCopy
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model.copy_cost import step_seconds
from clusterlink_engine.model.links import EARLIEST, Direction
from clusterlink_engine.model.mirrors import STARTING, Phase, TopicDisposal
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.operations.plan import UNFINISHED, OperationPlan, OperationStage, Saved, TopicResult
from clusterlink_engine.operations.progress import CHANGED_SINCE, plan_of
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_proto.operations.table import Verb

# What `verify` reads in a second from each cluster, if the network allows it.
_BYTES_PER_SECOND = 20_000_000

_WAY = Direction.REMOTE_TO_LOCAL


class Adoptions:
    """Planner of adoptions. One that is refused does not affect the others. See `Planner`."""

    def __init__(self, services: LeaderServices, operation: Operation, *, has_started: bool = False) -> None:
        self._services, self._operation, self._has_started = services, operation, has_started
        self._results: dict[str, TopicResult] | None = None
        self._unstarted: list[str] = []

    async def preview(self) -> OperationPlan:
        """Compare the ends of the topics, and return what the rest costs."""
        services, at, names = self._services, now_ms(), await self._names()
        outcomes = await services.changes.run(self._change(names), validate_only=True) if names else []
        results = {outcome.name: TopicResult.of(outcome) for outcome in outcomes}
        running = [
            name for name in names if name in services.state.mirrors and services.state.mirrors[name].phase in STARTING
        ]
        results |= dict.fromkeys(running, TopicResult(UNFINISHED))
        new = [name for name, result in results.items() if result == TopicResult()]
        plan = OperationPlan(results=results, total=len(results))
        plan.confirmation = Confirmation(at=at, topics=frozenset(checksum(name, _WAY) for name in [*new, *running]))
        if new:
            link = services.state.link(self._operation.link)
            whole = await services.estimates.of(
                PlannedCopy(link, [name.removeprefix(link.topic_prefix) for name in new], start=EARLIEST, passes=2)
            )
            size = whole.cost.size if whole and whole.cost else None
            steps = max(step_seconds(len(new), whole.path), 1) if whole else 0
            cost = (
                "" if size is None else f": up to {byte_size(size)}, about {duration(size / _BYTES_PER_SECOND + steps)}"
            )
            plan.notes = [
                f"All records of {counted(len(new), 'topic')} ({some_of(new, 3)}) are compared with the source{cost}.",
                "Each equal one gets the settings of a mirror topic, continues where it is, and deletes what its "
                "source deletes. "
                "The others stay as they are. Stop any other tool that writes to them.",
            ]
        return plan

    async def next(self, saved: Saved, *, is_attended: bool) -> OperationPlan:  # noqa: ARG002 - it moves no application
        """Start the confirmed adoptions, and look at those that have not ended."""
        services, operation = self._services, self._operation
        if self._results is None:
            confirmed = operation.confirmation.topics
            named = dict.fromkeys(operation.names, CHANGED_SINCE)
            names = [name for name in await self._names(*services.state.mirrors) if checksum(name, _WAY) in confirmed]
            self._results = named | dict.fromkeys(names, TopicResult(UNFINISHED))
            self._unstarted = (
                [] if self._has_started else [name for name in names if name not in services.state.mirrors]
            )
        running = [
            name for name, result in self._results.items() if result.is_unfinished and name not in self._unstarted
        ]
        topics = await services.descriptions.of(running)
        for name in running:
            if (mirror := services.state.mirrors.get(name)) is None:
                refusal = services.changes.mirror_topics.refusal(name)
                gone = TopicResult("CANCELLED", "it was refused or deleted in the meantime; see `clusterlink events`")
                self._results[name] = TopicResult(refusal.reason, str(refusal)) if refusal else gone
            elif name in topics:
                self._results[name] = (
                    TopicResult(UNFINISHED, topics[name].state_detail) if mirror.phase in STARTING else TopicResult()
                )
        plan = plan_of(self._results, OperationStage.COMPARING, has_started=not self._unstarted)
        plan.steps = [self._change(self._unstarted)] if self._unstarted else []
        return plan

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn which adoptions have started."""
        self._unstarted = []
        for outcome in outcomes:
            if self._results is not None and TopicResult.of(outcome).has_failed:
                self._results[outcome.name] = TopicResult.of(outcome)

    def undo(self) -> Sequence[Step] | None:
        """Return the deletion of the mirror topics that are still being compared, which leaves their topics as they are."""
        mirrors = self._services.state.mirrors
        names = [name for name in self._results or () if name in mirrors and mirrors[name].phase is Phase.COMPARING]
        return [self._operation.step(Verb.DELETE, names, disposal=TopicDisposal.KEEP_TOPIC)] if names else []

    def _change(self, names: Sequence[str]) -> Operation:
        return self._operation.step(Verb.ADOPT, names, is_automatic=self._operation.is_for_all)

    async def _names(self, *more: str) -> list[str]:
        """Return the named topics, or all that the link's filters select and that exist without a mirror topic."""
        services, operation = self._services, self._operation
        names = services.changes.names(operation)
        if not operation.is_for_all:
            return names
        link = services.state.link(operation.link)
        selected = {link.topic_prefix + name for name in await services.estimates.selected(link)}
        present = (
            selected.intersection(await services.changes.mirror_topics.local_topics()) - services.state.managed_topics()
        )
        return sorted({*names, *present, *more})
