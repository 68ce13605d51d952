"""Which records that only one topic has are owed to applications. Pure.

A record is owed if a producer got its acknowledgement, and the active topic lacks it. These are not owed:

* test records of a drill
* records that the owner of a source has deleted, and that only its mirror still has
* the engine's own writes, whose originals are elsewhere: shifted or late copies, and replayed records
"""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from clusterlink_engine.model import diverged, spans
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.record_sets import Cause, RecordSet
from clusterlink_engine.model.spans import Spans

_WITHDRAWN = "withdrawn"

# The topics of such sets keep their records, and can become the active one.
_IN_PLACE_CAUSES = (Cause.FAILURE, Cause.DIVERGED)


class OwnWrites(NamedTuple):
    """What tells the engine's own writes in a topic from those of producers.

    Attributes:
        producer_id: That of the link.
        copied: Offsets at which the source has the records of batches with that id.
        replayed: Old offsets of the records that replays have appended, and that their own sets offer again.
        known: Identities of the records that were set aside from an earlier copy of the same topic.
    """

    producer_id: int
    copied: Spans
    replayed: Spans
    known: frozenset[int] = frozenset()


def in_tails(mirror: MirrorTopic, cause: Cause, found: Continuation, truncated: Collection[int]) -> tuple[Spans, Spans]:
    """Return the offsets of a topic that can have owed records, and `OwnWrites.copied`.

    Args:
        mirror: Record of the mirror topic, before a command has replaced it.
        cause: Why records of the topic are set aside.
        found: Comparison with the other topic.
        truncated: Partitions whose source has lost its last records by accident. The mirror's copies of these are owed.
    """
    if cause is Cause.RESTORE:
        return found.lost, {}
    if cause is Cause.UNDO:  # If the source lacks earlier copies, it has lost them in its outage.
        return found.lost, spans.without(found.lost, spans.below(mirror.end_offsets))
    lost_at_source = {index: some for index, some in found.lost.items() if index in truncated and found.source_id}
    # Batches of other producers that the topic had when it became a mirror are records of the source.
    foreign = spans.without(found.lost, spans.below(mirror.origin.start_offsets))
    offsets = spans.union(lost_at_source, foreign, diverged.offsets(mirror.diverged))
    return offsets, spans.without(offsets, lost_at_source)


def test_records(mirror: MirrorTopic, topic_id: str, offsets: Spans) -> Spans:
    """Return those of some offsets at which a topic of a mirror topic has the test records of a drill."""
    if topic_id != mirror.topic_id:
        return {}
    if mirror.is_in_drill:
        return spans.without(offsets, spans.below(mirror.end_offsets))
    return spans.common(offsets, mirror.origin.test_records)


def with_test_records(mirror: MirrorTopic, offsets: Spans) -> MirrorTopic:
    """Return the record of a mirror that continues behind the tails of a drill."""
    return mirror.model_copy(update={"origin": mirror.origin.model_copy(update={"test_records": dict(offsets)})})


def of_former_source(sets: Iterable[RecordSet], topic_id: str) -> Spans:
    """Return the offsets of a former source that are, or were, in some sets."""
    return spans.union(*(each.spans for each in sets if each.topic_id == topic_id and each.is_of_former_source))


def without_late(record_set: RecordSet, topic_id: str, found: Continuation) -> RecordSet:
    """Return a set without the records that late batches have brought to the active topic since it was filled.

    `found` compares a former source, which has `topic_id`, with that topic.
    """
    loss = record_set.loss
    arrived = spans.common(loss.offsets, spans.union(found.late, found.late_in_place))
    if not arrived or record_set.topic_id != topic_id or not record_set.is_of_former_source:
        return record_set
    census = loss.census
    if census is not None:
        census = census.model_copy(update={"late_copies": spans.union(census.late_copies, found.late_copies)})
    return record_set.changed_loss(offsets=spans.without(loss.offsets, arrived), census=census)


def placed(record_set: RecordSet, mirror: MirrorTopic) -> RecordSet:
    """Return a set as it has to be if applications have moved to the topic of its mirror topic."""
    if mirror.phase is not Phase.STOPPED or mirror.is_in_drill:
        return record_set
    return _with_active(record_set, mirror, mirror.topic_id, mirror.origin.first_offsets)


def after_undo(
    record_set: RecordSet, mirror: MirrorTopic, source_id: str, source_starts: Mapping[int, int]
) -> RecordSet:
    """Return a set as it is when applications are back at the former source, which has its records from some offsets on.

    It has another id if the failback of another standby has brought it back. The engine of that one replays its old tail.
    """
    if mirror.is_in_drill:
        return record_set
    is_of_source = record_set.is_of_former_source and record_set.topic_id in (mirror.source_topic_id, source_id)
    if not is_of_source or record_set.loss.at < mirror.failed_over_at:
        return _with_active(record_set, mirror, mirror.source_topic_id, source_starts)
    loss = record_set.loss
    withdrawn = record_set.model_copy(update={"occasion": _WITHDRAWN})
    deleted = spans.common(record_set.lost_offsets, spans.below(source_starts))
    if deleted and record_set.topic_id == source_id:
        return withdrawn.changed_loss(offsets=deleted)
    stranded = loss.stranding(mirror.topic_id, loss.copies_in(mirror.topic_id)).stranded
    return dropped(withdrawn, None).changed_loss(stranded=stranded)


def _with_active(record_set: RecordSet, mirror: MirrorTopic, active_id: str, starts: Mapping[int, int]) -> RecordSet:
    is_of_pair = record_set.topic_id in (mirror.topic_id, mirror.source_topic_id)
    if record_set.cause not in _IN_PLACE_CAUSES or not is_of_pair:
        return record_set
    is_active = record_set.topic_id == active_id
    in_place = spans.without(record_set.loss.offsets, spans.below(starts)) if is_active else {}
    return record_set if in_place == record_set.loss.in_place else record_set.changed_loss(in_place=in_place)


def is_still_read(record_set: RecordSet, mirror: MirrorTopic | None) -> bool:
    """Return whether the engine would come across the records of a set again, or across their replayed copies."""
    if mirror is None:
        return False
    if record_set.cause is Cause.RESTORE:
        return mirror.phase in (Phase.STOPPED, Phase.CLEARING, Phase.CONTINUING)
    return record_set.cause is Cause.FAILURE and record_set.topic_id == mirror.topic_id


def dropped(record_set: RecordSet, mirror: MirrorTopic | None) -> RecordSet:
    """Return what remains of a set that is dropped.

    It keeps its offsets, so that they are not set aside again. Only a deletion that has begun needs a new copy of them.
    """
    is_given_up = mirror is not None and mirror.phase is not Phase.CLEARING and is_still_read(record_set, mirror)
    rest = record_set.model_copy(update={"is_dropped": True, "spans": record_set.spans if is_given_up else {}})
    return rest.changed_loss(attempt=None, landings=(), stranded={})
