"""Plan and write the replay of the records that applications lack. Its progress is stored with their sets."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import UTC, datetime
from time import monotonic

from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.base.errors import BrokerRefusedError, ClusterlinkError, is_retriable
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model import replays
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.model.replays import ReplayTarget
from clusterlink_engine.operations.decisions import replay as decide
from clusterlink_engine.operations.gathering import Gatherer
from clusterlink_engine.operations.plan import UNFINISHED, OperationPlan, TopicResult
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_engine.operations.words import long
from clusterlink_engine.set_aside.compacted import NewestValues
from clusterlink_engine.set_aside.reading import TopicLog
from clusterlink_engine.set_aside.replay import PageWriter, Replay
from clusterlink_engine.wire.error_codes import Code

# Topics that are read or written at the same time. Each holds one page.
_AT_ONCE = 8

# A look begins no page after this time, so that clients see the progress, and a cancellation need not wait.
_LOOK_SECONDS = 2.0

# Another writer with the same producer id was faster. The next attempt finds its records.
_OVERTAKEN = Code.OUT_OF_ORDER_SEQUENCE_NUMBER


class ReplayPlanner:
    """See `Planner`. It has no steps, because each look writes some pages."""

    def __init__(self, services: LeaderServices, request: Operation, *, only_reports: bool = False) -> None:
        self._state = services.state
        self._sets = services.last_copies.sets
        self._accounts = services.accounts
        self._landings = services.landings
        self._lost_tails = services.lost_tails
        self._request = request
        self._only_reports = only_reports
        self._gather = Gatherer(services, request)
        self._results: dict[str, TopicResult] = {}
        self._set_names: dict[str, list[str]] = {}  # By mirror topic.
        self._newest: dict[str, NewestValues] = {}  # By set.

    async def preview(self) -> OperationPlan:
        """Return how many records each topic gets, or why it gets none."""
        at = now_ms()
        request = self._request
        decide.check_request(request)
        names = request.names or decide.unfinished(self._sets.list(request.link))
        await all_of(
            self._lost_tails.forget_late(mirror) for name in names if (mirror := self._state.mirrors.get(name))
        )
        all_sets = self._sets.list(request.link)
        sets = decide.unfinished(all_sets)
        # The sets of a deleted link stay, and the preview says why they cannot be replayed.
        has_link = request.link in self._state.links or not all_sets
        scope = self._gather.scope() if request.is_for_all and has_link else None
        results, targets = await self._dry_run(request.names or sorted(sets), sets)
        parts = [part for some in self._accounts.by_set(all_sets).values() for part in some]
        return decide.preview(request, decide.ReplayFacts(at, results, sets, targets, parts), scope)

    async def next(self, *, is_attended: bool) -> OperationPlan:  # noqa: ARG002 - it moves no application
        """Write pages of the confirmed sets for some seconds."""
        until = monotonic() + _LOOK_SECONDS
        if not self._results:
            await self._begin()
        due = [name for name, result in self._results.items() if result.is_unfinished]
        self._results |= await _each(due, lambda name: self._advance(name, until), decide.after_error)
        for name in (name for name in due if not self._results[name].is_unfinished):
            for set_name in self._set_names[name]:
                self._newest.pop(set_name, None)
        return decide.plan(self._request, self._results, self._confirmed())

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Do nothing, because it has no steps."""

    def undo(self) -> Sequence[Step] | None:
        """Return no steps. It ends between two pages, and a later replay continues there."""
        return []

    def _confirmed(self) -> decide.SetsByTopic:
        return decide.confirmed(self._request, self._sets.list(self._request.link))

    async def _begin(self) -> None:
        confirmed = self._confirmed()
        self._set_names = {name: [each.name for each in sets] for name, sets in confirmed.items()}
        others = [name for name in self._request.names if name not in confirmed]
        unconfirmed, _ = await self._dry_run(others, decide.unfinished(self._sets.list(self._request.link)))
        self._results = decide.first_results(unconfirmed, confirmed)

    async def _dry_run(
        self, names: Sequence[str], sets: decide.SetsByTopic
    ) -> tuple[dict[str, TopicResult], dict[str, ReplayTarget]]:
        """Return whether mirror topics can be replayed, and the target of each that can."""
        targets = {}

        async def check(name: str) -> TopicResult:
            if name not in sets:
                return decide.nothing_to_do(self._state.mirror(name, self._request.link), self._sets.list())
            targets[name], _ = await self._target(sets[name])
            return TopicResult()

        return await _each(dict.fromkeys(names), check, lambda error: TopicResult(error.reason, str(error))), targets

    async def _target(self, sets: Sequence[RecordSet]) -> tuple[ReplayTarget, TopicLog]:
        """Return the topic that gets the records of some sets.

        Raises:
            RequestError: It cannot take them.
            KafkaError: Its cluster does not respond.
        """
        mirror = replays.checked_mirror(sets, self._state.mirrors.get(sets[0].mirror_topic))
        target, log = await self._gather.replay_target(mirror)
        self._accounts.saw(mirror.name, target)
        if why := replays.obstacle(sets, target, now_ms()):
            raise replays.refusal(sets, why)
        assert log is not None, "a topic that does not exist is refused"
        return target, log

    async def _advance(self, name: str, until: float) -> TopicResult:
        """Write pages of the sets of one mirror topic."""
        while left := decide.left(self._request, map(self._sets.get, self._set_names[name])):
            mirror = self._state.mirrors.get(name)
            if self._only_reports:
                return decide.ENDED_EARLIER
            if mirror is not None and mirror.failed_over_at > self._request.started_at:
                return decide.FAILED_OVER
            if monotonic() > until:
                return TopicResult(UNFINISHED)
            target, log = await self._target(left)
            await self._settle_landings_before(name, target)
            record_set = self._sets.get(decide.next_set(left, target).name)
            if target.is_compacted and not self._has_room_for(record_set):
                return TopicResult(UNFINISHED)
            try:
                await self._write_page(record_set, target, log, until)
            except BrokerRefusedError as error:
                if is_retriable(error) or error.code == _OVERTAKEN:
                    return TopicResult(UNFINISHED, str(error))
                replays.check_settled(self._state.mirror(name))  # A producer block may have begun.
                raise decide.refused_by_broker(error) from error
        return TopicResult()

    async def _settle_landings_before(self, name: str, target: ReplayTarget) -> None:
        """Find out what has become of the replays into an earlier topic, while no new records can be mistaken for theirs."""
        for record_set in [each for each in self._sets.list() if each.mirror_topic == name]:
            if any(landing.topic_id != target.topic_id for landing in record_set.loss.landings):
                await self._landings.settle(record_set.name)

    async def _write_page(self, record_set: RecordSet, target: ReplayTarget, log: TopicLog, until: float) -> None:
        newest = self._newest_values(record_set, target) if target.is_compacted else None
        if newest is not None and not await newest.catch_up(log, until):
            return
        skips_transactions = decide.skips_transactions(self._request, record_set)
        replay = Replay(record_set.name, log, int(target.settings[replays.MAX_SIZE]), skips_transactions, newest)
        await PageWriter(self._state, self._sets, replay).write()
        written = self._sets.get(record_set.name)
        if not decide.left(self._request, [written]):
            self._newest.pop(written.name, None)
            self._report(written, target)

    def _has_room_for(self, record_set: RecordSet) -> bool:
        """Return whether the keys of a set fit into memory beside those of the other compacted topics."""
        begun = (each for name in self._newest if (each := self._state.sets.get(name)))
        others = sum(each.tally.records for each in begun if each.mirror_topic != record_set.mirror_topic)
        return record_set.name in self._newest or others + record_set.tally.records <= replays.MAX_KEYS

    def _newest_values(self, record_set: RecordSet, target: ReplayTarget) -> NewestValues:
        known = self._newest.get(record_set.name)
        if known is None or known.topic_id != target.topic_id:
            delete_retention_ms = int(target.settings.get("delete.retention.ms", "0"))
            self._newest[record_set.name] = NewestValues(self._sets, record_set, target.topic_id, delete_retention_ms)
        return self._newest[record_set.name]

    def _report(self, record_set: RecordSet, target: ReplayTarget) -> None:
        request = self._request
        event = Event(
            time=datetime.now(UTC),
            kind=EventKind.COMMAND,
            link=record_set.link,
            mirror_topics=(record_set.mirror_topic,),
            caller=request.caller,
            client=request.client,
            method="StartOperation",
            message=f"{request.row.history} {long.replayed_set(record_set, target.side)}",
        )
        self._sets.report(event, request.row.history)


async def _each(
    names: Iterable[str],
    function: Callable[[str], Awaitable[TopicResult]],
    after_error: Callable[[ClusterlinkError], TopicResult],
) -> dict[str, TopicResult]:
    """Return the result for each mirror topic. The error of one does not affect the others."""
    slots = asyncio.Semaphore(_AT_ONCE)

    async def result(name: str) -> tuple[str, TopicResult]:
        try:
            async with slots:
                return name, await function(name)
        except ClusterlinkError as error:
            return name, after_error(error)

    return dict(await all_of(map(result, names)))
