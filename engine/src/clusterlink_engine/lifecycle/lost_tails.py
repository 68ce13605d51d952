"""Set aside the records that an active topic lacks as soon as they can be read: the tails of former sources and failed mirrors.

What was done is not stored beside the sets. A new engine leader compares the logs again, and finds the sets complete.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

from clusterlink_engine.admin.drill_marks import sources_in_drill
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError, KafkaError, is_retriable
from clusterlink_engine.base.printable import byte_size
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations
from clusterlink_engine.lifecycle.status.former_sources import FormerSourceEnds, FormerSources
from clusterlink_engine.lifecycle.status.source_owners import SourceOwners
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.model import owed, spans
from clusterlink_engine.model.link_scope import Owner
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.record_sets import Cause, RecordSet, by_mirror_topic
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.state.records import key_of
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

_LOOK_SECONDS = 0.5

# Pause of a mirror topic after an attempt that has changed nothing.
_RETRY_SECONDS = 3.0

# After other failures, the mirror has only records of a source that its owner has deleted or replaced.
_WITH_TAIL = frozenset({MirrorError.FOREIGN_WRITE, MirrorError.UNEXPECTED_TRUNCATION})

_IN_DRILL = "its former source is in a drill of another engine, so it has test records. End that drill"

_Attempt = Callable[[MirrorTopic], Awaitable[bool]]
"""Sets some records of a mirror topic aside, and returns whether it has made progress."""


class _ObstacleError(FailedPreconditionError):
    """Nothing can be set aside now. Its text is a clause."""


class LostTails:
    """Loop of the engine leader."""

    def __init__(
        self,
        context: LeaderContext,
        last_copies: LastCopies,
        continuations: Continuations,
        former_sources: FormerSources,
        owners: SourceOwners,
        max_bytes: int,
    ) -> None:
        self._state, self._local_worker, _ = context
        self._last_copies = last_copies
        self._continuations = continuations
        self._former_sources = former_sources
        self._owners = owners
        self._max_bytes = max_bytes
        self._busy: set[str] = set()
        self._failed_ends: dict[str, Mapping[int, int]] = {}  # Secured log ends of failed mirrors, by topic id.
        self._damage: dict[str, int] = {}  # Number of the records that their sets have lost, by mirror topic.

    async def run(self) -> None:
        """Look at all mirror topics, again and again. A cluster that hangs delays only its own."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                sets = by_mirror_topic(self._last_copies.sets.list())
                for mirror in self._state.mirrors.values():
                    attempt = self._due(mirror, sets.get(mirror.name, ()))
                    if attempt is not None and mirror.name not in self._busy:
                        self._busy.add(mirror.name)
                        tasks.create_task(self._try(attempt, mirror))
                await asyncio.sleep(_LOOK_SECONDS)

    async def forget_late(self, mirror: MirrorTopic) -> None:
        """Compare the logs again before a replay, if possible. A late batch may have arrived since the sets were filled."""
        reading = self._former_sources.reading(mirror)
        if mirror.is_failed_over and reading is not None and not reading.error:
            with suppress(FailedPreconditionError, KafkaError):
                pair = await self._continuations.of(mirror, Verb.RESTORE)
                await self._last_copies.forget_late(pair.own.topic_id if pair.own else "", pair.found)

    def _due(self, mirror: MirrorTopic, sets: Sequence[RecordSet]) -> _Attempt | None:
        reading = self._former_sources.reading(mirror)
        if sets:
            self._note_sets(mirror, sets, reading)
        elif reading is not None:
            reading.waiting = {}
        if any(owed.placed(each, mirror) is not each for each in sets):
            return self._place
        if reading is not None:
            is_production = mirror.is_in_drill or self._owners.of(mirror) is Owner.RECOVERY
            if reading.error or is_production:
                return None
            if reading.unsecured(mirror):
                return self._of_former_source
            return self._settle if self._is_settled(mirror, reading, sets) else None
        if mirror.phase is Phase.ACTIVE and self._failed_partitions(mirror):
            return self._of_failed_mirror
        self._failed_ends.pop(mirror.topic_id, None)
        return None

    def _note_sets(self, mirror: MirrorTopic, sets: Sequence[RecordSet], reading: FormerSourceEnds | None) -> None:
        """Tell the watch of a former source what waits, and look at the tails again if a set has lost records."""
        damage = sum(each.gone for each in sets)
        is_damaged = damage > self._damage.get(mirror.name, 0)
        self._damage[mirror.name] = damage
        if is_damaged:
            self._failed_ends.pop(mirror.topic_id, None)
        if reading is not None:
            waiting = (each.to_replay for each in sets if each.is_of_former_source and not each.saved_at)
            reading.waiting = spans.union(*waiting)
            reading.secured = {} if is_damaged else reading.secured

    def _is_settled(self, mirror: MirrorTopic, reading: FormerSourceEnds, sets: Sequence[RecordSet]) -> bool:
        """Return whether a failover has left offsets behind, and none of their records waits or is gone."""
        unsettled = spans.without(reading.only_there(mirror), spans.below(mirror.stopping.settled_ends))
        if not mirror.is_failed_over or reading.successor_id or not unsettled:
            return False
        _, deleted = self._former_sources.uncopied(mirror)
        is_whole = not spans.without(deleted, owed.of_former_source(sets, mirror.source_topic_id))
        return is_whole and not any(each.to_replay or each.gone for each in sets)

    async def _settle(self, mirror: MirrorTopic) -> bool:
        """Store that, because the offsets of the link's groups wait for the records of a topic that was failed over."""
        reading = self._former_sources.reading(mirror)
        ends = {"settled_ends": dict(reading.secured) if reading else {}}
        await store_step(
            self._state, mirror, lambda stored: stored.changed(stopping=stored.stopping.model_copy(update=ends))
        )
        return False

    def _failed_partitions(self, mirror: MirrorTopic) -> list[int]:
        return [index for index, failure in self._state.failures(mirror).items() if failure.error in _WITH_TAIL]

    async def _try(self, attempt: _Attempt, mirror: MirrorTopic) -> None:
        has_progress = False
        try:
            with suppress(ClusterlinkError):  # The state of the link or of the mirror topic shows it.
                has_progress = await attempt(mirror)
        except Exception:  # Its link may have been deleted meanwhile. Other links must continue.
            log.exception("unexpected error while records of %s were set aside", mirror.name)
        if not has_progress:
            await asyncio.sleep(_RETRY_SECONDS)
        self._busy.discard(mirror.name)

    async def _place(self, mirror: MirrorTopic) -> bool:
        """Store that applications have moved to a mirror, which has its own tail and lacks its source's side of a range."""
        for record_set in [each for each in self._state.sets.values() if each.mirror_topic == mirror.name]:

            def changes(name: str = record_set.name) -> dict[str, Stored | None]:
                stored, present = self._state.sets.get(name), self._state.mirrors.get(mirror.name)
                return {key_of("set", name): owed.placed(stored, present)} if stored and present else {}

            async with self._state.locked("set", record_set.topic_id):
                await self._state.transact(changes)
        return True

    async def _of_former_source(self, mirror: MirrorTopic) -> bool:
        reading = self._former_sources.reading(mirror)
        if reading is None:
            return False
        before = reading.secured
        try:
            site, own, _, found = await self._continuations.of(mirror, Verb.RESTORE)
            if own is None or own.topic_id != (reading.successor_id or mirror.source_topic_id):
                return False
            # After the comparison, because a drill marks its topic before that takes test records.
            if found.lost and await sources_in_drill(site.cluster, [mirror]):
                raise _ObstacleError(_IN_DRILL)
            room = await self._room(mirror) if found.lost else 0
            async with self._state.locked("mirror", mirror.name):  # An undo withdraws the sets.
                if self._state.mirrors.get(mirror.name) != mirror:
                    return True
                topic = ClusterTopic(site, own)
                reading.secured = await self._last_copies.secure_tails(mirror, topic, Cause.RESTORE, found, room)
            reading.waiting = spans.union(reading.waiting, found.lost)
            reading.obstacle = ""
        except _ObstacleError as error:
            reading.obstacle = str(error)
        except (FailedPreconditionError, KafkaError) as error:
            if not (isinstance(error, KafkaError) and is_retriable(error)):
                reading.obstacle = f"of this error: {str(error).rstrip('.')}"
        return reading.secured != before

    async def _of_failed_mirror(self, mirror: MirrorTopic) -> bool:
        """Set its tails aside. That takes no lock of the mirror topic, because a failover must not wait for the source."""
        topics = self._local_worker.flow(mirror).destination.topics
        before = self._failed_ends.get(mirror.topic_id, {})
        ends = await topics.log_ends(await topics.visible(mirror.name))
        if all(ends.get(index, 0) <= before.get(index, -1) for index in self._failed_partitions(mirror)):
            return False
        site, own, _, found = await self._continuations.of(mirror, Verb.REPAIR)
        room = await self._room(mirror)
        if own is None or self._state.mirrors.get(mirror.name) != mirror:
            return True
        secured = await self._last_copies.secure_tails(mirror, ClusterTopic(site, own), Cause.FAILURE, found, room)
        self._failed_ends[mirror.topic_id] = secured
        return secured != before

    async def _room(self, mirror: MirrorTopic) -> int:
        """Return how many more bytes may be set aside of a mirror topic, or raise _ObstacleError. The busy ones share."""
        return await self._room_of_link(mirror) // len(self._busy)

    async def _room_of_link(self, mirror: MirrorTopic) -> int:
        sets = self._last_copies.sets
        if why := await sets.topic.obstacle():
            raise _ObstacleError(why)
        waiting = sum(each.waiting_bytes for each in self._state.sets.values() if each.link == mirror.link)
        if waiting >= self._max_bytes:
            raise _ObstacleError(
                f"{byte_size(waiting)} are waiting, and set_aside.max_bytes allows {byte_size(self._max_bytes)}. "
                "Replay or drop these, or raise that limit"
            )
        free = await sets.topic.free_bytes()
        if free is None:
            return self._max_bytes - waiting
        # Applications write to the same disks, so the sets leave them at least as much as they take.
        share = (free - sum(each.tally.size for each in self._state.sets.values() if not each.is_dropped)) // 2
        if share <= 0:
            raise _ObstacleError(f"a local broker has only {byte_size(free)} free. Drop sets, or free disk space")
        return min(self._max_bytes - waiting, share)
