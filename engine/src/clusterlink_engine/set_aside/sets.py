"""Sets of records: fill, list, read and drop them. Only the engine leader does that."""

import asyncio
import logging
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from math import inf
from secrets import token_hex
from time import monotonic
from types import MappingProxyType
from typing import NamedTuple

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import (
    BrokerRefusedError,
    ClusterlinkError,
    FailedPreconditionError,
    KafkaError,
    NotFoundError,
    ProtocolViolationError,
    Side,
    is_retriable,
)
from clusterlink_engine.base.printable import byte_size, counted
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.model import spans
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.lost_records import RecordStatus, TopicLoss, account, having
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.owed import OwnWrites, dropped, is_still_read
from clusterlink_engine.model.record_sets import Cause, Census, RecordSet
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.set_aside.encoding import unpacked
from clusterlink_engine.set_aside.reading import TopicLog, was_cut
from clusterlink_engine.set_aside.topic import CANNOT_SET_ASIDE, Contents, SetTopic
from clusterlink_engine.set_aside.writing import Slice
from clusterlink_engine.state.records import key_of
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records.batch import Batch, TornBatchError
from clusterlink_engine.wire.records.contents import Page, Record

log = logging.getLogger(__name__)

NO_ROOM = "NO_ROOM_TO_SET_ASIDE"

# No id of a set has this form.
_CLAIM = "claim"

# Sets that are written at the same time. Each holds one response, and one batch of it without compression.
_AT_ONCE = 4

# The same for sets of few offsets. They take the time of their round trips, and share these.
_SHORT_AT_ONCE, _SHORT_OFFSETS = 25, 100

_LOOK_SECONDS = 5.0

# Brokers that have just started may not know the topic for some time.
_MISSING_SECONDS = 30.0

# After a failover, applications write to the same disks.
_MAX_SHARE_OF_FREE = 0.8

# Another client may give the topic a time limit, and that of an earlier version has one.
_SETTINGS_SECONDS = 60.0

# A response ends after so many offsets of other sets, so that a caller does not wait for long.
_MAX_SKIPPED = 1_000_000


class Occasion(NamedTuple):
    """Why the records of a topic are set aside. Attempts with the same values fill the same set.

    Attributes:
        lost: Offsets whose records applications are owed, unless they are `own`.
        late_copies: See `Census`.
        is_in_place: Whether this topic is the active one.
    """

    mirror: MirrorTopic
    log: TopicLog
    cause: Cause
    key: str
    lost: Spans
    own: OwnWrites
    late_copies: Spans = MappingProxyType({})
    is_in_place: bool = False
    is_of_drill: bool = False


class RecordSets:
    """Stored sets, and the topic that has their records."""

    def __init__(self, state: StateStore, topic: SetTopic, journal: Journal) -> None:
        self.topic, self._state, self._journal = topic, state, journal
        self._slots, self._short_slots = asyncio.Semaphore(_AT_ONCE), asyncio.Semaphore(_SHORT_AT_ONCE)
        self._filling: Counter[str] = Counter()
        self._counted_at: dict[str, int] = {}  # Log start at which a damaged set was last counted.

    def list(self, link: str = "") -> Sequence[RecordSet]:
        """Return the sets of a link, or all, the oldest first."""
        found = (each for each in self._state.sets.values() if link in ("", each.link) and not each.is_dropped)
        return sorted(found, key=lambda each: (each.created_at, each.name))

    def get(self, name: str) -> RecordSet:
        """Return a set, or raise NotFoundError."""
        if name not in self._state.sets or self._state.sets[name].is_dropped:
            text = f'There is no set "{name}". It may have been dropped; `clusterlink set-aside list` shows the others.'
            raise NotFoundError(text, field="id", reason="RECORD_SET_NOT_FOUND")
        return self._state.sets[name]

    async def fill(self, occasion: Occasion, wanted: Spans, room: float = inf) -> Spans:
        """Set records aside for a few seconds or `room` bytes, and return all offsets that sets have then. Repeat it.

        Raises:
            FailedPreconditionError: The topic of the sets does not take them.
            KafkaError: A cluster does not respond, or the topic with the records cannot be read.
            StateError: The progress was not stored.
        """
        if not wanted:
            return {}
        slots = self._short_slots if spans.size(wanted) <= _SHORT_OFFSETS else self._slots
        # A replay changes the same record.
        async with self._state.locked("set", occasion.log.topic.topic_id), slots:
            kin = await self._kin(occasion)
            before = next((each for each in reversed(kin) if _can_grow(each, occasion)), None) or _new(occasion)
            elsewhere = spans.union(*(each.spans for each in kin if each is not before))
            self._filling[before.name] += 1
            try:
                record_set = _with_loss(before, occasion, elsewhere)
                after = await self._filled(record_set, occasion, spans.without(wanted, elsewhere), room)
                if after.extents and after != before:
                    await self._state.transact(lambda: self._after_filling(after, occasion))
            finally:
                self._filling -= Counter([before.name])
        if after.extents and not _is_whole(after, await self.topic.contents()):
            return {}  # Another client has deleted records of the topic of the sets.
        if after.extents and after.is_complete and not before.is_complete:
            self._report(
                after,
                "SET_ASIDE",
                f"Set aside as {after.name}: {_described(after)}.",
                "{topics} topics have records set aside.",
            )
        return spans.union(after.spans, elsewhere)

    def _serving(self, occasion: Occasion) -> Sequence[RecordSet]:
        found = (each for each in self._state.sets.values() if each.topic_id == occasion.log.topic.topic_id)
        return sorted((each for each in found if _serves(each, occasion)), key=lambda each: each.created_at)

    async def _kin(self, occasion: Occasion) -> Sequence[RecordSet]:
        """Return the sets whose records need not be set aside again, the oldest first."""
        for record_set in self._serving(occasion):
            if await was_cut(occasion.log, record_set.last_batches):  # Then a replay may repeat some, but lacks none.
                await self._state.change(self._state.sets, record_set.name, RecordSet.of_earlier_log)
        contents = await self.topic.contents() if self._serving(occasion) else None
        return [each for each in self._serving(occasion) if each.is_dropped or _is_whole(each, contents)]

    def _after_filling(self, record_set: RecordSet, occasion: Occasion) -> dict[str, Stored | None]:
        """Return the changes that store a set. It replaces damaged ones of which it has all records."""
        damaged = (each for each in self._serving(occasion) if each.gone and not each.loss.has_begun)
        replaced = [dropped(each, None) for each in damaged if not spans.without(each.spans, record_set.spans)]
        return {key_of("set", each.name): each for each in (*replaced, record_set)}

    async def _filled(self, record_set: RecordSet, occasion: Occasion, wanted: Spans, room: float) -> RecordSet:
        if missing := spans.without(wanted, record_set.spans):
            if record_set.extents and room == inf:
                await self.require_room(record_set.tally.size * spans.size(missing) // spans.size(record_set.spans))
            try:
                writes = Slice(self.topic, occasion.log, record_set, occasion.own, room, self._prepared_for)
                record_set = await writes.write(missing)
            except BrokerRefusedError as error:
                if is_retriable(error):
                    raise
                text = f'The records of "{record_set.topic}" cannot be set aside: {error}'
                raise FailedPreconditionError(text, reason=CANNOT_SET_ASIDE) from error
        return record_set.model_copy(update={"is_complete": not spans.without(wanted, record_set.spans)})

    async def _prepared_for(self, record_set: RecordSet) -> TopicInfo:
        """Return the topic of the sets. If it is empty, first claim its next offset with a dropped set.

        Otherwise the records of an interrupted write would pass for those of a lost state, and nothing behind them could
        ever be deleted.
        """
        topic, start, end = await self.topic.prepared()
        place = {"kept_in": topic.topic_id, "extents": ((end, end + 1),)}
        claim = dropped(record_set, None).model_copy(update={"name": _CLAIM, "topic_id": "", **place})

        def changes() -> dict[str, Stored | None]:
            stored = self._state.sets.get(_CLAIM)
            is_claimed = stored is not None and (stored.kept_in, stored.extents) == (claim.kept_in, claim.extents)
            return {} if is_claimed else {key_of("set", _CLAIM): claim}

        if start == end:
            await self._state.transact(changes)
        return topic

    async def require_room(self, size: int) -> None:
        """Raise FailedPreconditionError if so many bytes would fill the disk of a local broker."""
        free = await self.topic.free_bytes() if size else None
        if free is not None and size > free * _MAX_SHARE_OF_FREE:
            raise FailedPreconditionError(
                f"Setting the records aside needs about {byte_size(size)}, but a local broker has only {byte_size(free)} "
                "free. Free disk space, or delete them for good with --discard. A failback, restore or undo can also leave "
                "them where they are with --differences keep.",
                reason=NO_ROOM,
            )

    async def read(self, name: str, position: int) -> tuple[Sequence[tuple[int, Record]], int | None]:
        """Return the next records of a set with their partitions, and the position of the rest, or None at its end.

        Raises:
            NotFoundError: The set does not exist, or its records are gone.
            KafkaError: The local cluster does not respond.
        """
        record_set, contents = self.get(name), await self.topic.contents()
        if contents is None or not _has_records(record_set, contents):
            text = f'The records of the set "{name}" are gone, because the topic "{self.topic.name}" has lost them.'
            raise NotFoundError(text, field="id", reason="RECORD_SET_NOT_FOUND")
        left = spans.common({0: record_set.extents}, {0: [(max(position, contents.start), contents.end)]}).get(0, ())
        if not left:
            return [], None
        (first, end), page, partitions = left[0], Page(), list[int]()
        end = min(end, first + _MAX_SKIPPED)

        def take(batches: Iterable[Batch]) -> int | None:
            for offset, partition, record in unpacked(batches, name, (first, end)):
                partitions.append(partition)
                if page.add(record):
                    return offset + 1
            return None

        try:
            async with self.topic.batches(contents.topic, first, end) as portions:
                async for batches in portions:
                    if (full_at := await asyncio.to_thread(take, batches)) is not None:
                        end = full_at
                        break
        except TornBatchError as error:
            raise ProtocolViolationError(f"In {self.topic.name}, {error}.", side=Side.LOCAL) from error
        return [*zip(partitions, page.records, strict=True)], end if end < left[-1][1] else None

    async def mark_saved(self, name: str, records: int) -> None:
        """Store that a client has saved some records of a set, if these are all.

        Raises:
            NotFoundError: The set does not exist.
            StateError: Nothing was stored.
        """

        def saved(stored: RecordSet) -> RecordSet | None:
            return stored.model_copy(update={"saved_at": now_ms()}) if records >= stored.records > 0 else None

        async with self._state.locked("set", self.get(name).topic_id):
            await self._state.change(self._state.sets, name, saved)

    async def drop(self, names: Collection[str]) -> None:
        """Give sets up, and delete their records unless those of other sets come before them.

        Raises:
            RequestError: A set does not exist, or is being written.
            StateError: Nothing was dropped.
        """

        def changes() -> dict[str, Stored | None]:
            if busy := self._filling.keys() & set(names):
                text = f'The set "{min(busy)}" is still being written, so nothing was dropped. Try again later.'
                raise FailedPreconditionError(text, field="ids", reason="RECORD_SET_IN_USE")
            mirrors = self._state.mirrors
            sets = map(self.get, names)
            return {key_of("set", each.name): dropped(each, mirrors.get(each.mirror_topic)) for each in sets}

        await self._state.transact(changes)
        try:
            await self._free_dropped()
        except KafkaError as error:
            log.warning("the records of dropped sets were not deleted yet: %s", error)

    async def _free_dropped(self) -> None:
        """Delete the records before the first set that stays, and forget the dropped sets that nothing needs."""
        if not any(each.is_dropped for each in self._state.sets.values()):
            return
        contents = await self.topic.contents()
        stored = [each for each in self._state.sets.values() if _has_records(each, contents)]
        # Records before all known ones may belong to the sets of a state that was lost.
        if contents and not self._filling and any(each.extents[0][0] <= contents.start for each in stored):
            end = min((each.extents[0][0] for each in stored if not each.is_dropped), default=contents.end)
            if end > contents.start:
                await self.topic.delete_below(contents.topic, end)
                contents = contents._replace(start=end)

        def is_needed(each: RecordSet) -> bool:
            is_read = is_still_read(each, self._state.mirrors.get(each.mirror_topic))
            return not each.is_dropped or is_read or bool(each.loss.held) or _has_records(each, contents)

        await self._state.transact(
            lambda: {key_of("set", each.name): None for each in self._state.sets.values() if not is_needed(each)}
        )

    async def take_back(self, topic_id: str, cause: Cause) -> None:
        """Drop what was set aside for the deletion of a topic that stays. It raises the errors of `drop`."""
        if cause is Cause.RESTORE:  # The topic is a former source again, whose records are set aside anyway.
            return
        if names := [each.name for each in self.list() if (each.topic_id, each.cause) == (topic_id, cause)]:
            await self.drop(names)

    async def watch(self) -> None:
        """Notice the records of sets that were deleted, and keep the topic in order, again and again."""
        settings_due_at = 0.0
        while True:
            with suppress(ClusterlinkError):  # The next look tries again.
                if self._state.sets and monotonic() >= settings_due_at:
                    await self.topic.obstacle()
                    settings_due_at = monotonic() + _SETTINGS_SECONDS
                await self.look()
                await self._free_dropped()
            await asyncio.sleep(_LOOK_SECONDS)

    async def look(self) -> None:
        """Store which sets have lost records, and report that.

        Raises:
            KafkaError: The local cluster does not respond.
            StateError: Nothing was stored.
        """
        known = [each for each in self.list() if not each.is_gone]
        if not known:
            return
        contents = await self.topic.contents()
        if not any(self._has_changed(each, contents) for each in known) or await self.topic.obstacle():
            return
        if contents is None:
            await asyncio.sleep(_MISSING_SECONDS)
            contents = await self.topic.contents()
        damaged = [await self._counted(each, contents) for each in known if self._has_changed(each, contents)]
        before = {each.name: each for each in known}
        # A set that has changed meanwhile is looked at again.
        damaged = [each for each in damaged if self._state.sets.get(each.name) is before[each.name]]
        await self._state.transact(lambda: self._after_damage(damaged))
        for each in damaged:
            self._counted_at[each.name] = contents.start if contents else 0
            if each.gone > before[each.name].gone:
                self._report_damage(each, each.gone - before[each.name].gone)

    def _has_changed(self, record_set: RecordSet, contents: Contents | None) -> bool:
        """Return whether a set has lost records that were not counted yet."""
        if contents is None or not _has_records(record_set, contents):
            return True
        return not _is_whole(record_set, contents) and self._counted_at.get(record_set.name) != contents.start

    async def _counted(self, record_set: RecordSet, contents: Contents | None) -> RecordSet:
        """Return a damaged set with the number of the records that it has lost."""
        left = 0
        position = 0 if _has_records(record_set, contents) else None
        while position is not None:
            page, position = await self.read(record_set.name, position)
            left += len(page)
        damaged = record_set.model_copy(update={"gone": max(record_set.tally.records - left, 0)})
        return damaged.model_copy(update={"missed": _missed(damaged)})

    def _report_damage(self, record_set: RecordSet, records: int) -> None:
        how = "deleted" if record_set.is_gone else "partly deleted"
        named = f"The set {record_set.name} with {_described(record_set)}"
        text = f'{named} was {how} from the topic "{self.topic.name}" by another client, or by a time limit of its cluster.'
        self._report(record_set, "SET_LOST", text, "Sets of {topics} topics are gone.", records_lost=records)

    def _after_damage(self, damaged: Sequence[RecordSet]) -> dict[str, Stored | None]:
        """Return the changes for sets that have lost records. Those of a diverged range are set aside again."""
        changes: dict[str, Stored | None] = {}
        for each in (each for each in damaged if each.name in self._state.sets):
            if each.is_gone or not each.tally.records:
                changes[key_of("set", each.name)] = each if each.missed else None
            elif each.gone:
                changes[key_of("set", each.name)] = each.model_copy(update={"is_complete": False})
        lost = [each for each in damaged if each.gone]
        for name in {each.mirror_topic for each in lost} & self._state.mirrors.keys():
            mirror, secured = self._state.mirrors[name], {}
            for topic_id, some in mirror.secured.items():
                secured[topic_id] = spans.without(some, *(_only_in(each) for each in lost if each.topic_id == topic_id))
            if secured != mirror.secured:
                changes[key_of("mirror", name)] = mirror.changed(secured=secured).with_secured({})
        return changes

    def report(self, event: Event, together: str) -> None:
        """Add an event about sets to the history. For `together`, see `Journal.add`."""
        self._journal.add(event, together)

    def report_kept(self, mirror: MirrorTopic, error: Exception) -> None:
        """Report that a topic which continues is neither trimmed nor follows the log start of its source."""
        text = f"The mirror keeps its older records until its retention ends, and is not trimmed. {error}"
        log.warning("mirror topic %s: %s", mirror.name, text)
        event = Event(
            time=datetime.now(UTC),
            kind=EventKind.STATE,
            link=mirror.link,
            mirror_topics=(mirror.name,),
            state="RECORDS_KEPT",
            message=text,
        )
        self._journal.add(event)

    def _report(self, record_set: RecordSet, state: str, text: str, together: str, *, records_lost: int = 0) -> None:
        event = Event(
            time=datetime.now(UTC),
            kind=EventKind.DATA_LOSS if records_lost else EventKind.STATE,
            link=record_set.link,
            mirror_topics=(record_set.mirror_topic,),
            state=state,
            message=text,
            records_lost=records_lost,
        )
        self._journal.add(event, together)


def _serves(record_set: RecordSet, occasion: Occasion) -> bool:
    """Return whether a set of the same topic counts for an occasion. Those that the engine fills by itself count for all."""
    is_automatic = record_set.is_of_former_source or record_set.cause in (Cause.FAILURE, Cause.DIVERGED)
    return is_automatic or _is_for(record_set, occasion)


def _is_for(record_set: RecordSet, occasion: Occasion) -> bool:
    own = (record_set.cause, record_set.occasion, record_set.is_of_drill)
    return own == (occasion.cause, occasion.key, occasion.is_of_drill)


def _can_grow(record_set: RecordSet, occasion: Occasion) -> bool:
    """Return whether a set takes further records. After a replay or a save, its numbers are final."""
    is_final = record_set.is_dropped or record_set.saved_at or record_set.loss.has_begun
    is_of_earlier_stop = 0 < record_set.loss.at < occasion.mirror.failed_over_at
    return _is_for(record_set, occasion) and not (is_final or is_of_earlier_stop)


def _new(occasion: Occasion) -> RecordSet:
    mirror, (site, topic, _) = occasion.mirror, occasion.log
    return RecordSet(
        name=token_hex(6),
        link=mirror.link,
        mirror_topic=mirror.name,
        source_topic=mirror.source_topic,
        topic=topic.name,
        topic_id=topic.topic_id,
        side=site.cluster.side,
        cause=occasion.cause,
        occasion=occasion.key,
        is_of_drill=occasion.is_of_drill,
    )


def _with_loss(record_set: RecordSet, occasion: Occasion, elsewhere: Spans) -> RecordSet:
    """Return a set that knows which of its records are lost ones, before it gets more."""
    loss = record_set.loss
    offsets = spans.union(loss.offsets, spans.without(occasion.lost, elsewhere, record_set.spans))
    if not offsets:
        return record_set
    mirror = occasion.mirror
    census = loss.census
    # A census that began in the middle of the lost records would count too few.
    if census is None and not spans.common(record_set.spans, offsets):
        source = mirror.stopping.source_at_failover
        drill_ends = source.drill_ends if source else {}
        cuts = mirror.end_offsets | drill_ends if mirror.stop is not None else {}
        # Producers have spread their keys over the partitions of either topic.
        count = min(len(occasion.log.topic.partitions), mirror.partition_count)
        census = Census(
            partition_count=count,
            cuts=cuts,
            late_copies=spans.union(occasion.late_copies),
            has_no_failover=occasion.cause is not Cause.RESTORE or not mirror.failed_over_at,
        )
    at = loss.at or mirror.failed_over_at or now_ms()
    in_place = offsets if occasion.is_in_place else loss.in_place
    return record_set.changed_loss(offsets=offsets, in_place=in_place, at=at, census=census)


def _missed(record_set: RecordSet) -> int:
    """Return how many of the records that a set has lost were neither replayed nor saved."""
    parts = account(TopicLoss(record_set.mirror_topic, None, None, [record_set]), now_ms())
    return sum(part.records for part in having(parts, RecordStatus.GONE))


def _only_in(record_set: RecordSet) -> Spans:
    """Return the offsets whose second copy is in a set alone. Replayed records have one, and must not be offered again."""
    return spans.without(record_set.spans, record_set.loss.replayed)


def _described(record_set: RecordSet) -> str:
    return f"{counted(record_set.tally.records, 'record')} of the {record_set.side} cluster"


def _is_whole(record_set: RecordSet, contents: Contents | None) -> bool:
    """Return whether the topic of the sets has all records of a set."""
    if contents is None or contents.topic.topic_id != record_set.kept_in:
        return False
    return contents.start <= record_set.extents[0][0] and record_set.extents[-1][1] <= contents.end


def _has_records(record_set: RecordSet, contents: Contents | None) -> bool:
    if contents is None or contents.topic.topic_id != record_set.kept_in:
        return False
    return contents.start < record_set.extents[-1][1]
