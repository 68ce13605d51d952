"""Follow replayed records until the mirror has them too. Otherwise a second failover could lose them unnoticed.

After such a failover, the active topic has those that were mirrored in time, and their set offers the others again. If the
former source returns with these, they are spare there.
"""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import aclosing

from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model import replays, spans
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.record_sets import Landing, RecordSet
from clusterlink_engine.model.replays import ReplayTarget
from clusterlink_engine.model.spans import Span
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.set_aside.appending import OLD_OFFSET, fingerprint, offset_in
from clusterlink_engine.set_aside.cleaner import release_cleaner
from clusterlink_engine.set_aside.reading import TopicLog, records_in
from clusterlink_engine.set_aside.sets import RecordSets
from clusterlink_engine.state.records import key_of

log = logging.getLogger(__name__)

_LOOK_SECONDS = 1.0

_Claims = set[tuple[int, int]]
"""Old offsets and fingerprints of records that have the header of a replay."""


class Landings:
    """Watch of the records that replays have appended."""

    def __init__(self, context: LeaderContext, sets: RecordSets) -> None:
        self._state, self._local_worker, self._processes = context
        self._sets = sets

    async def run(self) -> None:
        """Settle all landings, and release the cleaners that replays have held, again and again."""
        while True:
            for name in [each.name for each in self._state.sets.values() if each.loss.landings or each.loss.held]:
                try:
                    await self.settle(name)
                    await self._release_cleaners(name)
                except ClusterlinkError:  # The next look tries again.
                    continue
                except Exception:  # Its link may have been deleted meanwhile. Other links must continue.
                    log.exception("unexpected error in the watch of the replayed records of set %s", name)
            await asyncio.sleep(_LOOK_SECONDS)

    async def _release_cleaners(self, name: str) -> None:
        record_set = self._state.sets.get(name)
        if record_set is None or not record_set.loss.held:
            return
        async with self._state.locked("replay", record_set.mirror_topic):
            if any(each.loss.attempt for each in self._sets.list() if each.mirror_topic == record_set.mirror_topic):
                return  # A producer's value may still have to be repeated.
            if mirror := self._state.mirrors.get(record_set.mirror_topic):
                flow = self._local_worker.flow(mirror)
                for site, topic in ((flow.destination, mirror.name), (flow.source, mirror.source_topic)):
                    if site.cluster.side in record_set.loss.held:
                        await release_cleaner(site, topic)
            async with self._state.locked("set", record_set.topic_id):
                await self._state.change(self._state.sets, name, lambda stored: stored.changed_loss(held=frozenset()))

    async def settle(self, name: str) -> None:
        """Forget the landings of a set whose fate is known, and offer those records again that no topic has.

        Raises:
            KafkaError: The cluster of the applications does not respond.
            StateError: Nothing was stored.
        """
        if name not in self._state.sets:
            return
        async with self._state.locked("set", self._state.sets[name].topic_id):
            while (record_set := self._state.sets.get(name)) and record_set.loss.landings:
                if not await self._settle_first(record_set):
                    return

    async def _settle_first(self, record_set: RecordSet) -> bool:
        landing = record_set.loss.landings[0]
        mirror = self._state.mirrors.get(record_set.mirror_topic)
        if mirror is None or mirror.link != record_set.link:
            return False
        if replays.delay(mirror, ()):
            return False
        missing: dict[int, Sequence[Span]] = {}
        present = landing.records
        if ReplayTarget.as_stored(mirror).topic_id != landing.topic_id:
            missing, present = await self._lost_again(mirror, record_set, landing)
        elif not self._is_mirrored(mirror, landing):
            return False
        await self._state.transact(lambda: self._settled(record_set.name, landing, missing, present))
        return True

    def _is_mirrored(self, mirror: MirrorTopic, landing: Landing) -> bool:
        if mirror.phase is Phase.STOPPED:  # After a promote, the topic has no mirror to wait for.
            return not mirror.is_failed_over
        if self._state.failures(mirror):  # Its log ends include the records of other clients.
            return False
        statuses = self._processes.statuses(mirror.name)
        return all(index in statuses and statuses[index].log_end >= end for index, (_, end) in landing.offsets.items())

    async def _lost_again(
        self, mirror: MirrorTopic, record_set: RecordSet, landing: Landing
    ) -> tuple[dict[int, Sequence[Span]], int]:
        """Return the old offsets of the records that only their old set has, and the number of those that the topic has."""
        flow = self._local_worker.flow(mirror)
        site = flow.destination if mirror.phase is Phase.STOPPED else flow.source
        target = TopicLog(site, await site.topics.visible(ReplayTarget.as_stored(mirror).name))
        claimed = {index: await _replayed_in(target, index, span, landing) for index, span in landing.offsets.items()}
        present = await self._genuine(record_set, {index: some for index, some in claimed.items() if some is not None})
        # A replay keeps the order of a partition, and so does a mirror.
        missing = {index: [(max(some, default=-1) + 1, spans.NO_END)] for index, some in present.items()}
        return dict(spans.common(landing.done, missing)), sum(map(len, present.values()))

    async def _genuine(self, record_set: RecordSet, claimed: Mapping[int, _Claims]) -> dict[int, set[int]]:
        """Return the old offsets of those records that a set has too. Applications copy headers between topics."""
        if record_set.gone:  # It cannot offer them again anyway.
            return {index: {offset for offset, _ in some} for index, some in claimed.items()}
        genuine: dict[int, set[int]] = {index: set() for index in claimed}
        position = 0 if any(claimed.values()) else None
        while position is not None:
            page, position = await self._sets.read(record_set.name, position)
            for index, record in page:
                if (record.offset, fingerprint(record)) in claimed.get(index, ()):
                    genuine[index].add(record.offset)
        return genuine

    def _settled(self, name: str, landing: Landing, missing: spans.Spans, present: int) -> dict[str, Stored | None]:
        record_set = self._state.sets.get(name)
        if record_set is None or landing not in record_set.loss.landings:
            return {}
        # Another set of the same topic can have the same records, and has left them to this one.
        siblings = [each for each in self._sets.list() if each.topic_id == record_set.topic_id]
        changed = {each.name: each.with_loss(each.loss.reopened(landing, missing)) for each in siblings if missing}
        loss = changed.get(name, record_set).loss
        lost_again = min(landing.records - present, spans.size(missing))
        rest = {"landings": loss.landings[1:], "records": loss.records - max(lost_again, 0)}
        changed[name] = record_set.with_loss(loss.model_copy(update=rest))
        return {key_of("set", each.name): each for each in changed.values()}


async def _replayed_in(target: TopicLog, index: int, span: Span, landing: Landing) -> _Claims | None:
    """Return the records of a landing that a partition seems to have. None if it has deleted all of that span."""
    topics = target.site.topics
    starts, stable = await both(topics.log_starts(target.topic), topics.stable_ends(target.topic))
    if index not in starts:
        return set()
    if starts[index] >= span[1]:
        return None
    end = min(span[1], (await topics.log_ends(target.topic))[index])
    found: _Claims = set()
    async with aclosing(records_in(target, index, (max(span[0], starts[index]), end), stable[index])) as portions:
        async for records, _ in portions:
            for record in records:
                offset = offset_in(record, OLD_OFFSET)
                if offset is not None and spans.contains(landing.done, index, offset):
                    found.add((offset, fingerprint(record)))
    return found
