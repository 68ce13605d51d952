"""Find what restores, undos or repairs would do with their topics: which continue, which are deleted, and at what cost."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model import spans
from clusterlink_engine.model.copy_cost import Estimate
from clusterlink_engine.model.estimates import Estimated, PlannedCopy
from clusterlink_engine.model.links import EARLIEST, Link
from clusterlink_engine.model.mirrors import by_flow
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import total
from clusterlink_engine.model.treatment import Treatment
from clusterlink_engine.operations import findings
from clusterlink_engine.operations.facts import ComparedTopic, Costs, LastCopyFacts, RestoreFacts
from clusterlink_engine.operations.findings import Fate, Found, Notice, Quoted
from clusterlink_engine.operations.plan import OperationPlan
from clusterlink_proto.operations.table import Verb

_Topics = Sequence[ComparedTopic]


class _Parts(NamedTuple):
    """Topics of a request, by what it does with them. `keepable` are deleted only because of the user's choice."""

    continuing: _Topics
    copied_again: _Topics
    keepable: _Topics

    @classmethod
    def of(cls, request: Operation, topics: _Topics) -> "_Parts":
        continuing = [topic for topic in topics if request.treatment(topic.logs).continues]
        copied_again = [topic for topic in topics if request.treatment(topic.logs).is_copied_again]
        keepable = [topic for topic in copied_again if request.recopies and Treatment.keeping(topic.logs).continues]
        return cls(continuing, copied_again, keepable)


def copies_to_estimate(request: Operation, link: Link, topics: _Topics) -> list[PlannedCopy]:
    """Return the copy for each field of `Costs`, or none if the topics have several links or directions."""
    if len(by_flow(topic.mirror for topic in topics)) != 1:
        return []
    is_restore = request.topic_verb is Verb.RESTORE
    direction = topics[0].mirror.direction.reversed if is_restore else topics[0].mirror.direction
    # Each topic is compared and started. A failback also reverses it, which stops it and starts it again.
    passes = 4 if request.kind is Verb.FAILBACK else 2

    def copy_of(some: _Topics, *, keeps: bool = False) -> PlannedCopy:
        copied = {}
        for mirror, _, logs, *_ in some:
            treatment = Treatment.keeping(logs) if keeps else request.treatment(logs)
            if not treatment.is_copied_again:
                source_id = mirror.topic_id if is_restore else mirror.source_topic_id
                # A repair copies nothing for the partitions that work.
                copied[source_id] = dict.fromkeys(range(mirror.partition_count), spans.NO_END) | logs.ends
        names = [topic.mirror.source_topic for topic in some]
        return PlannedCopy(link, names, direction, request.start or EARLIEST, copied=copied, passes=passes)

    parts = _Parts.of(request, topics)
    has_both_parts = bool(parts.continuing and parts.copied_again)
    return [
        copy_of(parts.continuing),
        copy_of(parts.copied_again),
        copy_of(topics if has_both_parts else ()),
        copy_of(topics if parts.keepable else (), keeps=True),
    ]


def last_copies(request: Operation, topics: _Topics, facts: LastCopyFacts) -> findings.LastCopies | None:
    """Return the records that only these topics have, and what becomes of them. None if there are none."""
    counts = {name: total([deleted, facts.kept[name]]) for name, deleted in facts.deleted.items()}
    counts = {name: count for name, count in counts.items() if count.records}
    if not counts:
        return None
    if request.discards:
        fate = Fate.DISCARDED
    elif not facts.obstacle:
        fate = Fate.SET_ASIDE
    elif total(facts.deleted.values()).records:
        fate = Fate.CANNOT_BE_SET_ASIDE
    else:
        fate = Fate.STAY
    side = _side_of([topic for topic in topics if topic.mirror.name in counts])
    return findings.LastCopies(counts, side, fate, facts.obstacle, facts.at, facts.older)


def described(plan: OperationPlan, request: Operation, facts: RestoreFacts) -> OperationPlan:
    """Return a preview with the findings about its restores, and with their estimate."""
    if not facts.topics:
        return plan
    parts = _Parts.of(request, facts.topics)
    costs = facts.costs
    estimate = costs.together or costs.continuing or costs.copied_again
    only_here = last_copies(request, facts.topics, facts.last_copies)
    is_set_aside = only_here is not None and only_here.fate is Fate.SET_ASIDE
    now = facts.last_copies.at
    notes = [
        *([only_here] if only_here else []),
        *_of_continuing(request, parts.continuing, costs, now, is_set_aside=is_set_aside),
        *_of_copied_again(request, parts, _side_of(facts.topics), costs),
        *_of_keeping(parts, costs, now, is_set_aside=is_set_aside),
        *_of_new_work(facts),
        *_of_partitions(facts.topics),
    ]
    warnings = list(_warnings(request, facts, parts.continuing, only_here, estimate))
    if request.kind is Verb.UNDO and only_here and any(topic.mirror.is_failed_over for topic in facts.topics):
        warnings.append(findings.Notice.NO_DRILL)
    return replace(plan, notes=[*plan.notes, *notes], warnings=[*plan.warnings, *warnings], estimate=estimate)


def _of_continuing(
    request: Operation, topics: _Topics, costs: Costs, now: int, *, is_set_aside: bool
) -> Iterator[Found]:
    if not topics:
        return
    yield findings.Continuing(_names(topics), _cost(costs.continuing))
    if any(request.treatment(topic.logs).new_first_offsets for topic in topics):
        yield _trimmed(topics)
    elif diverging := _diverging(topics, now, is_set_aside=is_set_aside):
        yield diverging


def _of_copied_again(request: Operation, parts: _Parts, side: Side | None, costs: Costs) -> Iterator[Found]:
    topics = parts.copied_again
    if not topics:
        return
    # A topic that a client has created again has a tail too, but was not compared with a source.
    has_lost_records = request.recopies and any(topic.logs.tail and topic.logs.source_id for topic in topics)
    obstacle = "" if has_lost_records else request.treatment(topics[0].logs).obstacle
    yield findings.CopiedAgain(_names(topics), side, obstacle, _cost(costs.copied_again))


def _of_keeping(parts: _Parts, costs: Costs, now: int, *, is_set_aside: bool) -> Iterator[Found]:
    if parts.keepable:
        compacted = [topic for topic in parts.copied_again if Treatment.keeping(topic.logs).is_copied_again]
        diverging = _diverging(parts.keepable, now, is_set_aside=is_set_aside)
        yield findings.CouldKeep(_names(compacted), _cost(costs.keeping), diverging)


def _of_new_work(facts: RestoreFacts) -> Iterator[Found]:
    for work in facts.new_work:
        if work.groups or total(work.records.values()).records:
            yield findings.Returning(
                work, _side_of([topic for topic in facts.topics if topic.mirror.link == work.link])
            )


def _of_partitions(topics: _Topics) -> Iterator[Found]:
    if counts := {topic.mirror.name: len(topic.logs.partitions) for topic in topics if topic.grows_source}:
        yield findings.PartitionsToAdd(counts)


def _warnings(
    request: Operation,
    facts: RestoreFacts,
    continuing: _Topics,
    only_here: findings.LastCopies | None,
    estimate: Estimated | None,
) -> Iterator[Found]:
    if facts.still_written:
        side = _side_of([topic for topic in facts.topics if topic.mirror.name in facts.still_written])
        yield findings.StillWritten(tuple(sorted(facts.still_written)), side, max(facts.still_written.values()))
    elif only_here and (late := [name for name, count in only_here.counts.items() if count.newer]):
        late.sort(key=lambda name: -only_here.counts[name].newest_at)
        yield findings.LateProducer(tuple(late), only_here.side)
    if facts.last_copies.unwanted_readers:
        yield Quoted(facts.last_copies.unwanted_readers)
    heads = {topic.mirror.name: sum(log.head for log in topic.logs.partitions.values()) for topic in continuing}
    if names := tuple(name for name, offsets in heads.items() if offsets):
        yield findings.OlderRecordsMissing(
            names, sum(heads.values()), request.kind is Verb.FAILBACK, facts.one_way_link
        )
    yield from map(Quoted, facts.registry_doubts)
    if request.topic_verb is Verb.RESTORE and estimate and not estimate.path.has_markers:
        yield Notice.WITHOUT_MARKERS


def _diverging(topics: _Topics, now: int, *, is_set_aside: bool) -> findings.Diverging | None:
    with_tail = [topic.logs for topic in topics if topic.logs.tail]
    if not with_tail:
        return None
    retentions = [logs.retention_ms for logs in with_tail]
    ever_ends = min(retentions) >= 0
    until = now + max(retentions) if ever_ends else 0
    return findings.Diverging(sum(logs.tail for logs in with_tail), until, is_set_aside)


def _trimmed(topics: _Topics) -> findings.Trimmed:
    starts = []
    removed = shared = 0
    for mirror, _, logs, *_ in topics:
        treatment = Treatment.trimming(logs)
        starts += [(mirror.name, index, start) for index, start in treatment.new_first_offsets.items()]
        removed += sum(treatment.trim_sizes.values())
        shared += spans.size(spans.common(logs.equal, spans.below(treatment.new_first_offsets)))
    assert shared <= removed, (shared, removed)
    return findings.Trimmed(starts, removed, shared)


def _side_of(topics: _Topics) -> Side | None:
    """Return the cluster that all these topics are on, or None."""
    sides = {topic.side for topic in topics}
    return sides.pop() if len(sides) == 1 else None


def _names(topics: _Topics) -> list[str]:
    return [topic.mirror.name for topic in topics]


def _cost(estimate: Estimated | None) -> Estimate | None:
    return estimate.cost if estimate else None
