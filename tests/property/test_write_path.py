"""Drawn logs from the fetch response to the batches and markers that are sent, with all steps in any order."""

import asyncio
import random
from collections import deque

from clusterlink_engine.base.aio import Turns
from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.replication.encoder import Encoder
from clusterlink_engine.replication.intake import process_response
from clusterlink_engine.replication.memory_budget import Budget, Frame
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.protocol.produce import Acknowledgement
from clusterlink_engine.wire.records.record import FILLER_KEY
from clusterlink_engine.wire.records.spans import TINY_BYTES
from tests.fake_broker.mirroring import cursor
from tests.property.test_encoding import drawn_log, draws
from tests.property.test_records import seen
from tests.support.raw import CODEC, DELETE_HORIZON, attributes, base_offset, last_offset


class _Play:
    """A partition between a drawn source and a mirror that accepts everything."""

    def __init__(self, draw: random.Random) -> None:
        self.draw, self.log, self.budget = draw, drawn_log(draw, aborts=True), Budget(draw.choice([1000, 1 << 28]))
        self.cursor = cursor(0, merges=draw.random() < 0.9)
        self.core, self.write = self.cursor.core, self.cursor.write
        self.write.encoder = Encoder(self.budget, Turns(), compiled=draw.random() < 0.8)
        self.write.merging.topic_bytes = draw.choice([700, 5000, 10**6])
        self.core.lost_tombstones.update_settings(2**62, None)
        if draw.random() < 0.6:
            self.core.write_limit = self.core.gaps.bulk_until = draw.randint(self.log.end // 2, self.log.end)
            self.core.gaps.fills_holes = draw.random() < 0.5
        self.records, self.in_flight, self.end = [], deque(), 0
        self.offsets, self.fillers_end, self.expiring = {record.offset for record in self.log.records}, 0, set()

    async def fetch(self) -> None:
        offset, log = self.core.fetch_offset, self.log
        if self.cursor.may_fetch(1e12) and offset < log.end:
            batches = [batch for batch in log.batches if last_offset(batch) >= offset][: self.draw.choice([1, 9, 99])]
            data = memoryview(bytearray(b"".join(batches)))
            aborted = [(producer, first) for producer, first, last in log.aborted if last >= offset]
            frame, response = Frame(self.budget, data), FetchedPartition("t", 0, 0, log.end, log.end, 0, data, aborted)
            await process_response(self.cursor, response, len(data), frame, Turns())
            frame.finish()

    def send(self) -> None:
        if self.write.may_send:
            batch = self.write.next_batch().batch
            records = seen(batch, self.end)
            fillers = {record.offset for record in records} - self.offsets
            if fillers:
                self.fillers_end = self.end + len(records)
            if attributes(batch) & DELETE_HORIZON:
                assert len(fillers) == len(records), "a tombstone of the source would expire"
                self.expiring |= fillers
            else:
                assert records[-1].offset not in fillers, "nothing might replace it"
            if len(records) - len(fillers) > 1:
                assert len(batch) <= max(self.write.merging.topic_bytes, *map(len, self.log.batches))
            self._check_lone_batch(batch, len(records))
            self.in_flight.append(self.end)
            self.records, self.end = self.records + records, self.end + len(records)
        elif self.write.may_fill:
            gap, _ = self.write.next_gap(500)
            assert gap.first == self.end >= self.core.gaps.bulk_until
            self.end = gap.end
            self.cursor.filled(gap.end)
        elif self.write.waits_at is not None:  # As seeding does.
            self.cursor.limit_writes(self.write.waits_at)

    def _check_lone_batch(self, batch, count) -> None:
        """Check that a batch that was merged with nothing keeps its bytes, unless it is tiny or had to be changed."""
        for source in self.log.batches:
            is_same = (base_offset(source), last_offset(source)) == (self.end, self.end + count - 1)
            is_plain = attributes(source) == attributes(source) & CODEC and int.from_bytes(source[57:61]) == count
            if is_same and is_plain and len(source) > TINY_BYTES:
                assert bytes(batch[61:]) == bytes(source[61:])

    def respond(self) -> None:
        if self.in_flight:
            self.cursor.acknowledged(Acknowledgement("t", 0, 0, self.in_flight.popleft(), ""))
        elif self.core.may_probe:
            window = self.core._window
            producer = Producer(window.epoch, window.next_sequence - 1) if self.end else None
            self.cursor.probed(ProbeResult(self.end, self.end, 0, producer, None, settled=True))

    async def run(self) -> None:
        restarts = 3
        while self.core.log_end < self.log.end:
            assert self.core.failure is None
            if self.draw.random() < 0.3:
                await self.fetch()
            if restarts and self.draw.random() < 0.02:
                restarts -= 1
                self.cursor.plan_again()
            self.draw.choice([self.send, self.respond])()
            await asyncio.sleep(0)


async def test_the_mirror_gets_each_record_at_its_offset() -> None:
    for draw in draws(150):
        play = _Play(draw)
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            encoding = group.create_task(play.write.encoder.run())
            await play.run()
            encoding.cancel()
        assert [record for record in play.records if record.offset in play.offsets] == play.log.records
        key = None
        for record in reversed(play.records):
            if record.offset in play.offsets:
                key = record.key
            else:
                assert record.value is None
                assert record.key == key or (record.key == FILLER_KEY and record.offset in play.expiring)
                assert play.core.gaps.fills_holes or record.offset < play.core.gaps.bulk_until
        assert play.fillers_end == play.core.gaps.fillers_end
        assert play.write.written.records == len(play.log.records)
        assert (play.end, play.budget.used) == (play.log.end, 0)
