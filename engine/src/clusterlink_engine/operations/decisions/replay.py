"""Decide the replay of the records that applications lack. `model.replays` has its refusals."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterlinkError,
    FailedPreconditionError,
    InvalidArgumentError,
    RequestError,
    is_retriable,
)
from clusterlink_engine.base.printable import command_line
from clusterlink_engine.model import spans
from clusterlink_engine.model.admission import NOT_READY
from clusterlink_engine.model.link_scope import LinkScope
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.lost_records import Part, RecordStatus
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Confirmation, Operation, checksum
from clusterlink_engine.model.record_sets import RecordSet, by_mirror_topic
from clusterlink_engine.model.replays import CANNOT_REPLAY, ReplayTarget, former_partition_count
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.decisions.progress import CHANGED_SINCE, plan_of
from clusterlink_engine.operations.findings import Found, Notice, ReplayAmount
from clusterlink_engine.operations.plan import UNFINISHED, OperationPlan, OperationStage, OperationState, TopicResult

# Topics that a preview describes one by one.
_NAMED = 10

SetsByTopic = Mapping[str, Sequence[RecordSet]]

_NAMED_STATUSES = [RecordStatus.REPLAYABLE, RecordStatus.TRANSACTIONAL]

# Its user has agreed to a write to the other cluster.
FAILED_OVER = TopicResult("CANCELLED", "it was failed over; repeat the replay")
ENDED_EARLIER = TopicResult("CANCELLED", "the replay has failed or was cancelled; repeat it to go on")


class ReplayFacts(NamedTuple):
    """Facts for the preview of a replay. All mappings are by mirror topic.

    Attributes:
        results: Those of the dry run.
        sets: Sets that have records to replay.
        targets: Topics that would take them.
        parts: Account of all sets of the links.
    """

    at: int
    results: Mapping[str, TopicResult]
    sets: SetsByTopic
    targets: Mapping[str, ReplayTarget]
    parts: Sequence[Part]


def check_request(request: Operation) -> None:
    """Raise InvalidArgumentError unless a request names mirror topics, or is for all of a link."""
    if request.is_for_all and (request.names or not request.link):
        raise InvalidArgumentError("`all` needs `link`, and does not allow `names`.", field="all")
    if not (request.is_for_all or request.names):
        raise InvalidArgumentError("`names` is empty; name mirror topics, or set `link` and `all`.", field="names")


def skips_transactions(request: Operation, record_set: RecordSet) -> bool:
    """Return whether a request leaves out some records of a set."""
    return request.skips_transactions and record_set.has_transactions


def left(request: Operation, sets: Iterable[RecordSet]) -> list[RecordSet]:
    """Return those of some sets that a request has not passed to their ends."""
    return [each for each in sets if each.due(skips_transactions=skips_transactions(request, each))]


def next_set(sets: Sequence[RecordSet], target: ReplayTarget) -> RecordSet:
    """Return the set whose turn it is. In a compacted topic, what a newer set has written keeps older values out."""
    return sets[-1] if target.is_compacted else sets[0]


def unfinished(sets: Iterable[RecordSet]) -> SetsByTopic:
    """Return the sets that have records to replay."""
    return by_mirror_topic(record_set for record_set in sets if record_set.to_replay)


def confirmed(request: Operation, sets: Iterable[RecordSet]) -> SetsByTopic:
    """Return the sets that the preview had."""
    return by_mirror_topic(record_set for record_set in sets if _key(record_set) in request.confirmation.topics)


def _key(record_set: RecordSet) -> int:
    """Return what stands for a set in a confirmation."""
    return checksum(record_set.name, Direction.REMOTE_TO_LOCAL)


def nothing_to_do(mirror: MirrorTopic, all_sets: Iterable[RecordSet]) -> TopicResult:
    """Return the result for a mirror topic that has no records to replay."""
    of_topic = [record_set for record_set in all_sets if record_set.mirror_topic == mirror.name]
    sets = [record_set for record_set in of_topic if record_set.link == mirror.link]
    if any(record_set.is_gone for record_set in sets):
        note = "the records of its sets are gone"
    elif any(record_set.loss.replayed for record_set in sets):
        note = "its lost records were replayed already"
    elif sets:
        note = "its sets have no records that applications lack"
    elif of_topic:
        save = command_line("set-aside save", [of_topic[0].link, "saved/"])
        note = f'its sets belong to the earlier link "{of_topic[0].link}", so they can only be saved, with `{save}`'
    elif mirror.is_failed_over:
        note = "no records of it are set aside; the engine does that as soon as it can read its former source"
    else:
        note = "no records of it are set aside"
    return TopicResult(note=note)


def preview(request: Operation, facts: ReplayFacts, scope: LinkScope | None) -> OperationPlan:
    """Return how many records each topic gets, and which are left out. `scope` is that of a request for a whole link."""
    statuses = [RecordStatus.REPLAYABLE] if request.skips_transactions else _NAMED_STATUSES
    taken: dict[str, list[Part]] = {name: [] for name in facts.targets}
    for part in facts.parts:
        if part.status in statuses and part.topic in taken:
            taken[part.topic].append(part)
    # For a whole link, only the errors of a cluster are results. The account names all that is refused.
    due = [name for name in facts.results if name in taken and (taken[name] or not request.is_for_all)]
    results = {
        name: result
        for name, result in facts.results.items()
        if name in due
        or not request.is_for_all
        or (result.has_failed and result.reason not in (CANNOT_REPLAY, NOT_READY))
    }
    amounts = {name: _amount(taken[name], facts.targets[name]) for name in due}
    due.sort(key=lambda name: -amounts[name].records)
    notes: list[Found] = [_to_replay(amounts[name], facts.sets[name], facts.targets[name]) for name in due[:_NAMED]]
    if unnamed := [amounts[name] for name in due[_NAMED:]]:
        rest = ReplayAmount(sum(each.records for each in unnamed), all(each.is_exact for each in unnamed))
        notes.append(findings.MoreToReplay(rest, len(unnamed)))
    if due:
        notes.append(Notice.EFFECT_OF_REPLAY)
    keys = frozenset(_key(each) for name in due for each in facts.sets[name] if _is_taken(request, each))
    plan = OperationPlan(
        results=results,
        total=len(results),
        notes=notes,
        warnings=list(_warnings(request, facts, due)),
        confirmation=Confirmation(at=facts.at, topics=keys),
    )
    if scope is None or results:
        return plan
    is_failed_over = any(mirror.is_failed_over for mirror in scope.mirrors)
    return replace(plan, status=findings.NothingToReplay(request.link, is_failed_over))


def _is_taken(request: Operation, record_set: RecordSet) -> bool:
    """Return whether a request may take records of a set. In one without a census, no record shows its kind."""
    return not request.skips_transactions or record_set.loss.census is not None


def _warnings(request: Operation, facts: ReplayFacts, due: Sequence[str]) -> Iterator[Found]:
    if grown := tuple(name for name in due if former_partition_count(facts.sets[name], facts.targets[name])):
        yield findings.PartitionsAdded(grown)
    transactional = {part.topic for part in facts.parts if part.status is RecordStatus.TRANSACTIONAL}
    if not request.skips_transactions and (names := tuple(name for name in due if name in transactional)):
        yield findings.FromTransactions(names)
    statuses = [RecordStatus.UNREPLAYABLE, RecordStatus.GONE]
    if request.is_for_all:
        statuses += [RecordStatus.TRANSACTIONAL, RecordStatus.WAITING]
    meant = [part for part in facts.parts if request.is_for_all or part.topic in due]
    if parts := [part._replace(saved_at=0) for part in meant if part.status in statuses and not part.is_acknowledged]:
        yield findings.LeftOut(tuple(parts))


def _to_replay(amount: ReplayAmount, sets: Sequence[RecordSet], target: ReplayTarget) -> Found:
    are_kept = any(each.topic_id == target.topic_id for each in sets)
    return findings.RecordsToReplay(amount, target, are_kept)


def _amount(parts: Sequence[Part], target: ReplayTarget) -> ReplayAmount:
    is_exact = all(part.is_exact for part in parts) and not target.is_compacted
    return ReplayAmount(sum(part.records for part in parts), is_exact)


def first_results(unconfirmed: Mapping[str, TopicResult], sets: SetsByTopic) -> dict[str, TopicResult]:
    """Return the results with which a replay begins. `unconfirmed` are those of a dry run for its other topics."""
    others = {name: CHANGED_SINCE if result == TopicResult() else result for name, result in unconfirmed.items()}
    return others | dict.fromkeys(sets, TopicResult(UNFINISHED))


def after_error(error: ClusterlinkError) -> TopicResult:
    """Return the result of a mirror topic whose replay has raised an error. It goes on after one that passes."""
    passes = error.reason == NOT_READY if isinstance(error, RequestError) else is_retriable(error)
    return TopicResult(UNFINISHED if passes else error.reason, str(error))


def refused_by_broker(error: BrokerRefusedError) -> FailedPreconditionError:
    """Return the error that ends a replay whose records a broker does not take."""
    text = f"{error} Correct that, and repeat the replay. It continues where it has stopped."
    return FailedPreconditionError(text, reason=CANNOT_REPLAY)


def plan(request: Operation, results: Mapping[str, TopicResult], sets_by_topic: SetsByTopic) -> OperationPlan:
    """Return how far a replay is."""
    sets = [record_set for some in sets_by_topic.values() for record_set in some]
    records = sum(_appended(request, record_set) for record_set in sets)
    progress = plan_of(results, OperationStage.COPYING, has_started=False)
    if progress.state is OperationState.RUNNING:
        return replace(progress, status=findings.Replaying(records, progress.status))
    if progress.state is not OperationState.DONE:
        return progress
    outdated = sum(record_set.loss.outdated for record_set in sets)
    return replace(progress, status=findings.Replayed(records, len(sets_by_topic), outdated))


def _appended(request: Operation, record_set: RecordSet) -> int:
    """Return how many records of a set a replay has appended, without those of a complete one of the other kind."""
    loss = record_set.loss
    has_got_plain = not spans.without(record_set.lost_offsets, loss.plain_replayed)
    if request.skips_transactions or loss.census is None or not has_got_plain:
        return loss.records
    return max(loss.records - (loss.census.records - loss.census.transactional), 0)
