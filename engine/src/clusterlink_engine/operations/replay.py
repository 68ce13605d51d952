"""Plan the replay of the records that a failover has lost. Its progress is stored with their sets."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import UTC, datetime
from time import monotonic

from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterlinkError,
    FailedPreconditionError,
    InvalidArgumentError,
    RequestError,
    is_retriable,
)
from clusterlink_engine.base.printable import command_line, counted, day_of, duration
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.model import spans
from clusterlink_engine.model.applications import is_purged_by_streams
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.record_sets import Cause, RecordSet
from clusterlink_engine.model.topic_settings import has_policy, is_mirror
from clusterlink_engine.operations.plan import (
    UNFINISHED,
    OperationPlan,
    OperationStage,
    OperationState,
    Saved,
    TopicResult,
)
from clusterlink_engine.operations.progress import CHANGED_SINCE, plan_of
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import Step
from clusterlink_engine.set_aside.reading import TopicLog
from clusterlink_engine.set_aside.replay import PageWriter
from clusterlink_engine.wire.error_codes import Code
from clusterlink_proto.operations.table import Verb

CANNOT_REPLAY = "CANNOT_REPLAY"
_NOT_READY = "MIRROR_TOPIC_NOT_READY"

# Topics that are read or written at the same time. Each holds one page.
_AT_ONCE = 8

# A look begins no page after this time, so that clients see the progress, and a cancellation need not wait.
_LOOK_SECONDS = 2.0

# Consumers need some time before retention deletes the records.
_AGE_MARGIN = 1.1

# Topics that a preview describes one by one.
_NAMED = 10

# Another writer with the same producer id was faster. The next attempt finds its records.
_OVERTAKEN = Code.OUT_OF_ORDER_SEQUENCE_NUMBER

_CAVEAT = (
    "Consumers get them late and out of order, and again if they have read them before the failover. A producer may have "
    "sent some of them again itself."
)


class Replay:
    """Planner of a replay. It has no steps, because each look writes some pages. See `Planner`."""

    def __init__(self, services: LeaderServices, operation: Operation, *, has_started: bool = False) -> None:
        self._state, self._sets = services.state, services.last_copies.sets
        self._local_worker = services.previews.context.local_worker
        self._operation, self._only_reports = operation, has_started
        self._results: dict[str, TopicResult] = {}
        self._ids: dict[str, list[str]] = {}

    async def preview(self) -> OperationPlan:
        """Return how many records each topic gets, or why it gets none."""
        operation, at = self._operation, now_ms()
        if operation.is_for_all or not operation.names:
            raise InvalidArgumentError(
                "A replay needs the names of mirror topics, and does not allow `all`.", field="names"
            )
        sets, notes = self._unfinished(), dict[str, str]()
        results = await self._checked(operation.names, notes)
        plan, due = OperationPlan(results=results, total=len(results)), [name for name in results if name in notes]
        plan.confirmation = Confirmation(at=at, topics=frozenset(_key(each) for name in due for each in sets[name]))
        if due:
            rest = [each for name in due[_NAMED:] for each in sets[name]]
            more = [f"{_amount(rest)} are appended to {counted(len(due) - _NAMED, 'more topic')}."] if rest else []
            plan.notes = [*(notes[name] for name in due[:_NAMED]), *more, _CAVEAT]
        return plan

    async def next(self, saved: Saved, *, is_attended: bool) -> OperationPlan:  # noqa: ARG002 - it moves no application
        """Write pages of the confirmed sets for some seconds."""
        until, sets = monotonic() + _LOOK_SECONDS, self._confirmed()
        if not self._results:
            self._ids = {name: [each.name for each in some] for name, some in sets.items()}
            others = await self._checked([name for name in self._operation.names if name not in sets], {})
            self._results = {name: CHANGED_SINCE if found == TopicResult() else found for name, found in others.items()}
            self._results |= dict.fromkeys(sets, TopicResult(UNFINISHED))

        async def advance(name: str) -> TopicResult:
            return await self._advance(self._ids[name], until)

        due = [name for name, result in self._results.items() if result.is_unfinished]
        self._results |= await _each(due, advance, is_patient=True)
        return self._plan([each for some in self._confirmed().values() for each in some])

    def took(self, outcomes: Sequence[Outcome]) -> None:
        """Do nothing, because it has no steps."""

    def undo(self) -> Sequence[Step] | None:
        """Return no steps. It ends between two pages, and a later replay continues there."""
        return []

    async def _checked(self, names: Sequence[str], notes: dict[str, str]) -> dict[str, TopicResult]:
        """Return whether mirror topics can be replayed, and add a sentence to `notes` for each that can."""
        sets = self._unfinished()

        async def check(name: str) -> TopicResult:
            if name not in sets:
                return TopicResult(note=self._why_nothing(self._state.mirror(name, self._operation.link)))
            notes[name] = _sentence(sets[name], (await self._target(sets[name]))[0])
            return TopicResult()

        return await _each(dict.fromkeys(names), check)

    def _unfinished(self) -> dict[str, list[RecordSet]]:
        return _by_topic(each for each in self._sets.list(self._operation.link) if each.to_replay)

    def _confirmed(self) -> dict[str, list[RecordSet]]:
        confirmed = self._operation.confirmation.topics
        return _by_topic(each for each in self._sets.list(self._operation.link) if _key(each) in confirmed)

    def _plan(self, sets: Sequence[RecordSet]) -> OperationPlan:
        plan = plan_of(self._results, OperationStage.COPYING, has_started=False)
        records = counted(sum(each.loss.records for each in sets), "record")
        if plan.state is OperationState.DONE:
            plan.text = f"Replayed: {records} of {counted(len({each.mirror_topic for each in sets}), 'topic')}."
            plan.warnings += [_left_out(each) for each in sets if _is_all_lost(each) and not each.is_replayed]
        elif plan.state is OperationState.RUNNING:
            plan.text = f"{records} replayed; {plan.text}"
        return plan

    async def _advance(self, ids: Sequence[str], until: float) -> TopicResult:
        """Write pages of the sets of one mirror topic, the oldest set first."""
        while left := [each for each in map(self._sets.get, ids) if each.to_replay]:
            if self._only_reports:
                return TopicResult("CANCELLED", "the replay has failed or was cancelled; repeat it to go on")
            if monotonic() > until:
                return TopicResult(UNFINISHED)
            target, max_bytes = await self._target(left)
            try:
                await PageWriter(self._state, self._sets, left[0].name, target, max_bytes).write()
            except BrokerRefusedError as error:
                if is_retriable(error) or error.code == _OVERTAKEN:
                    return TopicResult(UNFINISHED, str(error))
                self._require_settled(self._state.mirror(left[0].mirror_topic))  # A producer block may have begun.
                text = f"{error} Correct that, and repeat the replay. It continues where it has stopped."
                raise FailedPreconditionError(text, reason=CANNOT_REPLAY) from error
            if not (after := self._sets.get(left[0].name)).to_replay:
                self._report(after, target)
        return TopicResult()

    async def _target(self, sets: Sequence[RecordSet]) -> tuple[TopicLog, int]:
        """Return the topic that the applications of a mirror topic use now, and the size of its largest batch.

        Raises:
            RequestError: It cannot take the records of these sets.
            KafkaError: Its cluster does not respond.
        """
        mirror = self._state.mirrors.get(sets[0].mirror_topic)
        if mirror is None or mirror.link != sets[0].link:
            raise _refusal(
                sets, "its mirror topic was deleted, so the engine does not know which topic applications use"
            )
        self._require_settled(mirror)
        if any(mirror.unsecured(each.topic_id) for each in sets):
            text = f'The records of "{mirror.name}" are still being set aside. Wait for that.'
            raise FailedPreconditionError(text, field="names", reason=_NOT_READY)
        flow = self._local_worker.flow(mirror)
        is_own = mirror.phase is Phase.STOPPED
        site, name = (flow.destination, mirror.name) if is_own else (flow.source, mirror.source_topic)
        topic, where = await site.topics.find(name), f'"{name}" on the {site.cluster.side} cluster'
        if topic is None:
            raise _refusal(sets, f"the topic {where} does not exist")
        settings, own = await site.admin.settings_and_own(name)
        if has_policy(settings, "compact"):  # So are the changelogs of Kafka Streams, and the topics of Connect.
            raise _refusal(sets, f"{where} is compacted, and an old value would replace a newer one")
        if is_purged_by_streams(name, {}):
            raise _refusal(sets, f"{where} is an internal topic of Kafka Streams")
        if is_mirror(own):
            raise _refusal(sets, f"{where} is a mirror topic, which only its link may write")
        if missing := {index for each in sets for index in each.to_replay} - topic.partitions.keys():
            raise _refusal(sets, f"{where} has no partition {min(missing)}")
        age_ms = now_ms() - min(each.tally.max_timestamp for each in sets)
        if (
            settings.get("message.timestamp.type") != "LogAppendTime"
            and 0 <= int(settings["retention.ms"]) < age_ms * _AGE_MARGIN
        ):
            why = f"they are {duration(age_ms / 1000)} old, so the retention.ms of {where} may delete them at once"
            raise _refusal(sets, f"{why}. Raise it for a while")
        return TopicLog(site, topic), int(settings["max.message.bytes"])

    def _require_settled(self, mirror: MirrorTopic) -> None:
        """Raise FailedPreconditionError while applications are moving, or the sets of a restore can still grow."""
        if mirror.stop is Verb.FAILOVER:  # In a drill, the undo would set the records aside as test data.
            text = f'The mirror topic "{mirror.name}" is failed over. First fail back, or undo the failover.'
            raise FailedPreconditionError(text, field="names", reason=_NOT_READY)
        if mirror.phase not in (Phase.CREATING, Phase.SEEDING, Phase.ACTIVE, Phase.STOPPED):
            text = f'The mirror topic "{mirror.name}" is being stopped, reversed, restored or deleted. Wait for that.'
            raise FailedPreconditionError(text, field="names", reason=_NOT_READY)

    def _why_nothing(self, mirror: MirrorTopic) -> str:
        sets = [each for each in self._sets.list(mirror.link) if each.mirror_topic == mirror.name]
        if mirror.phase is Phase.STOPPED:
            failback = command_line("failback", [mirror.link])
            return f"no lost records are set aside; when the old cluster has returned, `{failback}` does that"
        if any(each.loss.replayed for each in sets):
            return "its lost records were replayed already"
        return (
            "its sets have no records beyond the end of its mirror at a failover"
            if sets
            else "no records of it are set aside"
        )

    def _report(self, record_set: RecordSet, target: TopicLog) -> None:
        operation = self._operation
        amount = f"{counted(record_set.loss.records, 'record')} of the set {record_set.name}"
        event = Event(
            time=datetime.now(UTC),
            kind=EventKind.COMMAND,
            link=record_set.link,
            mirror_topics=(record_set.mirror_topic,),
            caller=operation.caller,
            client=operation.client,
            method="StartOperation",
            message=f"{operation.row.history} The {target.site.cluster.side} cluster has got {amount}.",
        )
        self._sets.report(event, operation.row.history)


async def _each(
    names: Iterable[str], function: Callable[[str], Awaitable[TopicResult]], *, is_patient: bool = False
) -> dict[str, TopicResult]:
    """Return the result for each mirror topic. With `is_patient`, one is UNFINISHED after an error that passes."""
    slots = asyncio.Semaphore(_AT_ONCE)

    async def result(name: str) -> tuple[str, TopicResult]:
        try:
            async with slots:
                return name, await function(name)
        except ClusterlinkError as error:
            passes = error.reason == _NOT_READY if isinstance(error, RequestError) else is_retriable(error)
            return name, TopicResult(UNFINISHED if is_patient and passes else error.reason, str(error))

    return dict(await all_of(map(result, names)))


def _by_topic(sets: Iterable[RecordSet]) -> dict[str, list[RecordSet]]:
    found: dict[str, list[RecordSet]] = {}
    for each in sets:
        found.setdefault(each.mirror_topic, []).append(each)
    return found


def _key(record_set: RecordSet) -> int:
    """Return what stands for a set in a confirmation."""
    return checksum(record_set.name, Direction.REMOTE_TO_LOCAL)


def _is_all_lost(record_set: RecordSet) -> bool:
    return not spans.without(record_set.spans, record_set.loss.offsets)


def _amount(sets: Sequence[RecordSet]) -> str:
    """Return the number of records to replay. If a set has other records too, only their offsets are known."""
    left = sum(min(each.tally.records - each.loss.records, spans.size(each.to_replay)) for each in sets)
    is_exact = all(map(_is_all_lost, sets)) and len({each.topic_id for each in sets}) == len(sets)
    return counted(left, "record") if is_exact else f"Up to {counted(left, 'record')}"


def _sentence(sets: Sequence[RecordSet], target: TopicLog) -> str:
    days = {day_of(each.loss.at) if each.loss.at else "" for each in sets}
    cause = f"the failover of {min(days)} lost" if len(days) == 1 and all(days) else "only a former source had"
    amount = _amount(sets)
    verb = "is" if amount.endswith(" record") else "are"
    where = f'"{target.topic.name}" on the {target.site.cluster.side} cluster'
    is_kept = any(each.topic_id == target.topic.topic_id and each.cause is Cause.DIVERGED for each in sets)
    kept = " They also stay at their old offsets, which its groups have skipped." if is_kept else ""
    return f"{amount} that {cause} {verb} appended to {where}, after its newer records.{kept}"


def _left_out(record_set: RecordSet) -> str:
    amount = counted(record_set.tally.records - record_set.loss.records, "record")
    return (
        f"Not replayed: {amount} of {record_set.mirror_topic} (set {record_set.name}), which another set had too, which "
        "have expired, or whose transaction may not be committed."
    )


def _refusal(sets: Sequence[RecordSet], why: str) -> FailedPreconditionError:
    name = sets[0].mirror_topic
    save = command_line("set-aside save", [sets[0].link, "saved/"], topic=name)
    text = f'The records of "{name}" cannot be replayed, because {why}. To save them: {save}'
    return FailedPreconditionError(text, field="names", reason=CANNOT_REPLAY)
