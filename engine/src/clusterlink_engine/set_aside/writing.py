"""Write the records of a set to the topic of the sets, a few seconds at a time and in bounded memory."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from itertools import islice
from time import monotonic

from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.model import spans
from clusterlink_engine.model.owed import OwnWrites
from clusterlink_engine.model.record_sets import RecordCount, RecordSet, total
from clusterlink_engine.model.spans import Span, Spans
from clusterlink_engine.set_aside.encoding import Packer
from clusterlink_engine.set_aside.reading import Portion, TopicLog, portions, torn
from clusterlink_engine.set_aside.topic import SetTopic
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records.batch import Batch, TornBatchError

# Time after which the progress is stored. A crash repeats at most this much work.
_SLICE_SECONDS = 5.0

# Batches of a set that share a round trip.
_BATCHES_AT_ONCE = 4

# Beyond this number, the last extent grows instead. Then a reader may see the records of an interrupted write twice.
_MAX_EXTENTS = 500


class Slice:
    """Writes of one set between two stores of its record."""

    def __init__(
        self,
        topic: SetTopic,
        log: TopicLog,
        record_set: RecordSet,
        own: OwnWrites,
        room: float,
        prepare: Callable[[RecordSet], Awaitable[TopicInfo]],
    ) -> None:
        """Call `prepare` before the first write. The writes end soon after the set has grown by `room` bytes."""
        self._prepare = prepare
        self._room = room
        self._topic, self._log, self._set = topic, log, record_set
        self._packer = Packer(record_set, log.site.cluster.cluster_id, now_ms(), own)
        self._target: TopicInfo | None = None
        self._written: Span | None = None
        self._tally, self._size = RecordCount(), 0
        self._last_batches = dict(record_set.last_batches)

    async def write(self, wanted: Spans) -> RecordSet:
        """Write the first records at some offsets, and return the set with all that was acknowledged.

        Raises:
            KafkaError: A request failed. Some records may have been written.
            FailedPreconditionError: The topic of the sets has the wrong settings.
        """
        topics, topic, until = self._log.site.topics, self._log.topic, monotonic() + _SLICE_SECONDS
        starts, stable = await all_of([topics.log_starts(topic), topics.stable_ends(topic)])
        gone = spans.common(wanted, spans.below(starts))
        done: dict[int, list[Span]] = {}
        for index, some in spans.without(wanted, gone).items():
            for first, end in some:
                if not (done and self._is_over(until)):
                    done.setdefault(index, []).append(
                        (first, await self._copy(index, (first, end), stable[index], until))
                    )
        await self._append(self._packer.flush())
        loss = self._set.loss
        found = {
            "census": self._packer.census,
            "offsets": spans.without(loss.offsets, self._packer.spare),
            "spare": loss.spare + self._packer.spare_records,
        }
        changes: dict[str, object] = {
            "spans": spans.union(self._set.spans, gone, done),
            "last_batches": self._last_batches,
            "tally": total([self._set.tally, self._tally._replace(size=self._size)]),
            "loss": loss.model_copy(update=found),
        }
        if self._target is not None and self._written is not None:
            changes |= {
                "kept_in": self._set.kept_in or self._target.topic_id,
                "extents": _extended(self._set.extents, self._written),
                "created_at": self._set.created_at or now_ms(),
                "updated_at": now_ms(),
            }
        return self._set.model_copy(update=changes)

    def _is_over(self, until: float) -> bool:
        """Return whether to end the slice. A set without records is not stored, so the next slice would start again."""
        is_used_up = monotonic() > until or self._size > self._room
        return is_used_up and bool(self._set.extents or self._packer.records)

    async def _copy(self, index: int, span: Span, stable_end: int, until: float) -> int:
        """Copy a span until a time, and return the offset that was reached."""
        offset = span[0]
        try:
            async with aclosing(portions(self._log, index, span, stable_end)) as found:
                async for portion in found:
                    await self._append(self._packed(index, portion, (offset, portion.until)))
                    offset = portion.until
                    if self._is_over(until):
                        break
        except TornBatchError as error:
            raise torn(self._log, index, error) from error
        except BrokerRefusedError as error:
            if error.code != Code.OFFSET_OUT_OF_RANGE:  # Otherwise retention was faster. The next slice sees how far.
                raise
        return offset

    def _packed(self, index: int, portion: Portion, wanted: Span) -> Iterator[Batch]:
        for batch in portion.batches:
            last = batch.header.last_offset, batch.header.leader_epoch
            self._last_batches[index] = max(last, self._last_batches.get(index, last))
            before = self._packer.records
            yield from self._packer.add(batch, index, wanted, is_stable=portion.is_stable)
            self._tally = total([self._tally, self._log.tally(index, batch.header, self._packer.records - before)])

    async def _append(self, batches: Iterator[Batch]) -> None:
        while some := await asyncio.to_thread(list, islice(batches, _BATCHES_AT_ONCE)):
            self._target = self._target or await self._prepare(self._set)
            first, end = await self._topic.append(self._target, some)
            self._written = first if self._written is None else self._written[0], end
            self._size += sum(batch.header.size for batch in some)


def _extended(extents: Sequence[Span], new: Span) -> tuple[Span, ...]:
    if extents and (extents[-1][1] == new[0] or len(extents) >= _MAX_EXTENTS):
        return (*extents[:-1], (extents[-1][0], new[1]))
    return (*extents, new)
