"""Plan the failover of all routes and mirror topics of a link to the local cluster."""

from collections.abc import Sequence

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import FailedPreconditionError
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model import drills, failovers
from clusterlink_engine.model.link_scope import LinkScope, names_of
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.operations.decisions import failover as decide
from clusterlink_engine.operations.gathering import Gatherer
from clusterlink_engine.operations.plan import OperationPlan, OperationState
from clusterlink_engine.operations.planners.topics import TopicPlanner
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_proto.operations.table import Verb


class FailoverPlanner:
    """See `Planner`."""

    def __init__(self, services: LeaderServices, request: Operation, *, only_reports: bool = False) -> None:
        failovers.check_skip_offsets(request.options.skip_offsets)
        self._services = services
        self._request = request
        self._only_reports = only_reports
        self._gather = Gatherer(services, request)
        self._direct: TopicPlanner | None = None  # For the mirror topics whose clients have no gateway.

    async def preview(self) -> OperationPlan:
        """Return what would be lost, and the steps."""
        at = now_ms()
        scope = self._gather.scope()
        request = self._request
        if request.options.is_drill:
            drills.check_link(scope.mirrors)
        direct = decide.direct(request, scope)
        due = [mirror for mirror in direct if not decide.has_begun(request, mirror)]
        topics = await self._planner_of(due).preview() if due else OperationPlan()
        for result in topics.results.values():
            if result.reason == drills.NOT_COPYING:  # Test applications would write to a mirror that is left out.
                raise FailedPreconditionError(result.message, field="drill", reason=result.reason)
        has_source_text = topics.topics is not None and bool(topics.topics.source_text)
        facts = await self._gather.failover_outlook(
            scope,
            routes=decide.route_steps(self._request, scope),
            live=() if has_source_text else decide.live(request, scope),
            possible=decide.possible(topics),
            running=[mirror for mirror in direct if decide.has_begun(request, mirror)],
        )
        return await self._with_result(scope, decide.preview(self._request, scope, topics, facts, at))

    async def next(self, *, is_attended: bool) -> OperationPlan:
        """Return the steps that are left. It asks no cluster, so the lost one causes no delay."""
        if self._direct is None and (direct := decide.direct(self._request, self._gather.scope())):
            self._direct = self._planner_of(direct)
        if self._direct is None:
            topics = OperationPlan(OperationState.DONE)
        else:
            topics = await self._direct.next(is_attended=is_attended)
        # Topics stop while they are looked at. With an earlier scope, they would seem done and yet not failed over.
        scope = self._gather.scope()
        plan = decide.next_plan(self._request, scope, topics, only_reports=self._only_reports)
        return await self._with_result(scope, plan)

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Learn which mirror topics have started."""
        if self._direct is not None:
            self._direct.took(outcomes)

    def undo(self) -> Sequence[Step] | None:
        """Return None, because a failover cannot be taken back."""
        return None

    def _planner_of(self, mirrors: Sequence[MirrorTopic]) -> TopicPlanner:
        change = self._request.step(Verb.FAILOVER, names_of(mirrors))
        return TopicPlanner(self._services, change, only_reports=self._only_reports)

    async def _with_result(self, scope: LinkScope, plan: OperationPlan) -> OperationPlan:
        if plan.state is not OperationState.DONE:
            return plan
        return decide.finish(scope, plan, await self._gather.failover_result(*decide.moved(scope)))
