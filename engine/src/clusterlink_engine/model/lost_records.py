"""The account of lost records: where each one is now, and whether it can be replayed. Pure.

`status`, the results of operations, the replay and the warnings before a deletion all speak from `account`. So none of them
can count a record that is gone, or advise a replay that would be refused.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from clusterlink_engine.model import replays, spans
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, SourceAtFailover
from clusterlink_engine.model.record_sets import Cause, RecordSet
from clusterlink_engine.model.replays import ReplayTarget
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.topic_settings import is_only_compacted

_FOR_EVER_MS = 100 * 365 * 86_400_000
"""A retention of a hundred years has no last day."""

# A working mirror gets replayed records within this time, so that is not worth a word.
_MIRRORING_MS = 10_000

INTERRUPTED = "their replay was interrupted, so a key may have an old value until it is complete"

_FROM_TRANSACTIONS = "they are from transactions"
_WITH_TRANSACTIONS = "some are from transactions, and the topic is compacted"
NOT_COUNTED = "they were set aside without their kind, so applications may have some of them already"
_DOUBTFUL = "their keys may have been deleted since, and compaction has removed the evidence"
_NOT_LOST = "they are older than the other topic, or were never committed"


class RecordStatus(StrEnum):
    """What has become of some lost records. All but the first two are, or were, in a set."""

    LEFT_BEHIND = "LEFT_BEHIND"
    """They are only at the former source."""
    DELETED = "DELETED"
    """The former source has deleted them."""
    REPLAYABLE = "REPLAYABLE"
    TRANSACTIONAL = "TRANSACTIONAL"
    """A replay takes them only if it names their topic, because an exactly-once application may write them again."""
    WAITING = "WAITING"
    """A replay is possible when a drill or a move has ended."""
    UNMIRRORED = "UNMIRRORED"
    """They are replayed, but the mirror does not have them yet."""
    UNREPLAYABLE = "UNREPLAYABLE"
    SPARE = "SPARE"
    """No application lacks them."""
    GONE = "GONE"
    """They were deleted, in their set or before they reached it."""


class Part(NamedTuple):
    """Lost records of one mirror topic that have the same fate.

    Attributes:
        reason: Why they are not simply replayed, as a clause.
        saved_at: Time at which a client has saved them, in milliseconds since 1970, or 0.
        is_acknowledged: Whether a user has accepted that they stay behind.
    """

    topic: str
    status: RecordStatus
    records: int
    reason: str = ""
    is_exact: bool = True
    set_name: str = ""
    saved_at: int = 0
    is_acknowledged: bool = False

    @property
    def is_saved(self) -> bool:
        """Whether a user has done all that is advised for them, by saving them."""
        return bool(self.saved_at) and self.status in (RecordStatus.TRANSACTIONAL, RecordStatus.UNREPLAYABLE)

    @property
    def is_settled(self) -> bool:
        """Whether a link with such records is healthy."""
        return self.is_saved or self.is_acknowledged or self.status is RecordStatus.SPARE


class LeftBehind(NamedTuple):
    """Offsets that only the former source of a mirror topic has got: those it still has, and those it has deleted."""

    kept: int
    deleted: int = 0


class TopicLoss(NamedTuple):
    """All that is known about the lost records of one mirror topic.

    Attributes:
        mirror: None if it was deleted.
        target: Topic that its applications use now. None without `mirror`.
        sets: Its sets, the oldest first.
    """

    name: str
    mirror: MirrorTopic | None
    target: ReplayTarget | None
    sets: Sequence[RecordSet] = ()
    left_behind: LeftBehind | None = None


def account(loss: TopicLoss, now: int) -> list[Part]:
    """Return what has become of the lost records of a mirror topic. Replayed ones and those of a drill are left out."""
    parts = []
    if left := loss.left_behind:
        parts.append(Part(loss.name, RecordStatus.LEFT_BEHIND, left.kept, is_exact=False))
        parts.append(Part(loss.name, RecordStatus.DELETED, left.deleted, is_exact=False))
    verdict = _verdict(loss, now)
    counted: dict[str, Spans] = {}  # An interrupted command can have put the same records into two sets of one topic.
    for record_set in (each for each in loss.sets if not each.is_of_drill):
        earlier = counted.get(record_set.topic_id, {})
        of_set = _of_set(loss, record_set, verdict, earlier, now)
        is_acknowledged = _is_acknowledged(record_set, loss.mirror)
        parts += [
            part._replace(set_name=record_set.name, saved_at=record_set.saved_at, is_acknowledged=is_acknowledged)
            for part in of_set
        ]
        if not record_set.gone:
            counted[record_set.topic_id] = spans.union(earlier, record_set.lost_offsets)
    return [part for part in parts if part.records > 0]


def deleted_at(source: SourceAtFailover, settings: Mapping[str, str]) -> int:
    """Return when a source with some settings may begin to delete the records that were not copied. 0 for never."""
    retention_ms = int(settings.get("retention.ms", "-1"))
    if not 0 <= retention_ms < _FOR_EVER_MS or is_only_compacted(settings):
        return 0
    behind_since = source.failed_over_at - max(source.lag_ms, 0)
    return min(behind_since, source.heard_at or behind_since) + retention_ms


def _is_acknowledged(record_set: RecordSet, mirror: MirrorTopic | None) -> bool:
    if mirror is None or not record_set.is_of_former_source or record_set.loss.at < mirror.failed_over_at:
        return False
    ends = mirror.stopping.acknowledged("" if record_set.topic_id == mirror.source_topic_id else record_set.topic_id)
    return bool(ends) and not spans.without(record_set.spans, spans.below(ends))


def having(parts: Iterable[Part], *statuses: RecordStatus) -> list[Part]:
    """Return the parts with some statuses, without those that a user has saved instead."""
    return [part for part in parts if part.status in statuses and not part.is_saved]


def _verdict(loss: TopicLoss, now: int) -> tuple[RecordStatus, str]:
    """Return the status of all records of a topic that were not replayed. A replay takes all its sets, or none."""
    if loss.mirror is None or loss.target is None:
        return RecordStatus.UNREPLAYABLE, replays.WITHOUT_MIRROR
    unfinished = [record_set for record_set in loss.sets if record_set.to_replay]
    if why := replays.delay(loss.mirror, unfinished):
        return RecordStatus.WAITING, why
    if unfinished and (why := replays.obstacle(unfinished, loss.target, now)):
        return RecordStatus.UNREPLAYABLE, why
    if loss.target.is_compacted and any(record_set.has_transactions for record_set in unfinished):
        # Without them, an older record would pass for the last one of its key.
        is_mixed = any(census.transactional < census.records for each in unfinished if (census := each.loss.census))
        return RecordStatus.TRANSACTIONAL, _WITH_TRANSACTIONS if is_mixed else _FROM_TRANSACTIONS
    return RecordStatus.REPLAYABLE, ""


def _of_set(
    loss: TopicLoss, record_set: RecordSet, verdict: tuple[RecordStatus, str], counted: Spans, now: int
) -> Iterator[Part]:
    progress = record_set.loss
    lost = _lost_count(record_set)
    unreplayed_offsets = spans.size(spans.without(record_set.lost_offsets, progress.replayed, counted))
    handled = progress.records + progress.doubtful + progress.outdated
    unreplayed = max(min(lost - handled, unreplayed_offsets), 0)
    others = record_set.tally.records - lost
    # Of a mirror, an owner has deleted the others, or its source has them. Those of a former source were never copied.
    uncopied = others - progress.spare if record_set.cause is Cause.RESTORE else 0

    # If the set has lost some records, they are taken from the least important ones.
    left = record_set.records
    waiting = min(unreplayed, left)
    yield from _of_unreplayed(loss, record_set, waiting, verdict)
    yield from _of_landings(loss, record_set, now)
    left -= waiting
    missed = unreplayed - waiting
    for count, reason in ((progress.doubtful, _DOUBTFUL), (uncopied, _NOT_LOST)):
        kept = min(count, left)
        yield Part(loss.name, RecordStatus.UNREPLAYABLE, kept, reason=reason)
        left -= kept
        missed += count - kept
    yield Part(loss.name, RecordStatus.SPARE, min(others - uncopied, left))
    # The topic still has the records of a diverged range, so these are set aside again.
    has_other_copy = record_set.saved_at or record_set.cause is Cause.DIVERGED
    yield Part(loss.name, RecordStatus.GONE, max(0 if has_other_copy else missed, record_set.missed))


def _lost_count(record_set: RecordSet) -> int:
    if census := record_set.loss.census:
        return census.records
    if not spans.without(record_set.lost_offsets, record_set.loss.replayed):
        return record_set.loss.records
    return min(record_set.tally.records, spans.size(record_set.lost_offsets))


def _of_unreplayed(
    loss: TopicLoss, record_set: RecordSet, records: int, verdict: tuple[RecordStatus, str]
) -> Iterator[Part]:
    status, reason = verdict
    census = record_set.loss.census
    if status is not RecordStatus.REPLAYABLE:
        yield Part(loss.name, status, records, reason=reason)
    elif census is None:
        is_exact = not spans.without(record_set.spans, record_set.loss.offsets)
        yield Part(loss.name, RecordStatus.TRANSACTIONAL, records, reason=NOT_COUNTED, is_exact=is_exact)
    else:
        has_plain = bool(record_set.due(skips_transactions=True))
        transactional = min(census.transactional, records) if has_plain else records
        # A compacted topic gets only the last record of each key that has no newer one.
        is_exact = loss.target is not None and not loss.target.is_compacted
        may_be_stale = not is_exact and record_set.loss.attempt is not None
        reason = INTERRUPTED if may_be_stale else ""
        yield Part(loss.name, RecordStatus.REPLAYABLE, records - transactional, reason=reason, is_exact=is_exact)
        yield Part(loss.name, RecordStatus.TRANSACTIONAL, transactional, reason=_FROM_TRANSACTIONS)


def _of_landings(loss: TopicLoss, record_set: RecordSet, now: int) -> Iterator[Part]:
    mirror = loss.mirror
    if mirror is None or mirror.phase is Phase.STOPPED:  # Then no record of the topic has a mirror.
        return
    for landing in record_set.loss.landings:
        if why := replays.delay(mirror, ()):
            yield Part(loss.name, RecordStatus.WAITING, landing.records, reason=why, is_exact=False)
        elif mirror.paused or mirror.phase is not Phase.ACTIVE or now - landing.at > _MIRRORING_MS:
            yield Part(loss.name, RecordStatus.UNMIRRORED, landing.records)
