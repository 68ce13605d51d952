"""No aborted record counts as committed if a broker lists only the transactions that have begun at the fetch offset."""

import asyncio
import struct
from typing import Any, NamedTuple

from hypothesis import given
from hypothesis import strategies as st
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c

from clusterlink_engine.admin.log_reader import committed_in
from clusterlink_engine.base.aio import Turns
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.replication.aborted import Transactional, completed
from clusterlink_engine.wire.protocol.fetch import HIGHEST, FetchedPartition, FetchPartition, FetchResponse
from clusterlink_engine.wire.records.transactions import has_transactions, has_transactions_in_python
from tests.fake_broker.broker import TOPIC, TOPIC_ID
from tests.fake_broker.mirroring import cursor

_PLAIN = -1
_WRITE, _ABORT, _COMMIT = None, 0, 1

STEPS = st.lists(st.tuples(st.integers(_PLAIN, 2), st.sampled_from([_WRITE, _WRITE, _ABORT, _COMMIT])), max_size=40)


def _batch(offset: int, producer: int, marker: int | None) -> bytes:
    builder: Any = DefaultRecordBatchBuilder(2, 0, producer != _PLAIN, producer, 0, 0, 1000)
    builder.append(0, 1000, b"key" if marker is None else struct.pack(">hh", 0, marker), bytes(6), [])
    data = bytearray(builder.build())
    data[22] |= 0 if marker is None else 0x20
    struct.pack_into(">q", data, 0, offset)
    struct.pack_into(">I", data, 17, calc_crc32c(bytes(data[21:])))
    return bytes(data)


class Aborted(NamedTuple):
    producer: int
    first: int
    marker: int


class Log:
    """Log with one offset for each batch, whose transactions have all ended."""

    def __init__(self, steps, lists=lambda aborted, offset: aborted.first <= offset):
        self.batches, self.visible, self.aborted, self.lists = [], [], [], lists
        written = {}
        for producer, step in [*steps, *((producer, _COMMIT) for producer in range(3))]:
            offset, marker = len(self.batches), None if producer == _PLAIN else step
            self.batches.append(_batch(offset, producer, marker))
            if producer == _PLAIN:
                self.visible.append(offset)
            elif marker is None:
                written.setdefault(producer, []).append(offset)
            elif marker == _COMMIT:
                self.visible += written.pop(producer, [])
            elif producer in written:
                self.aborted.append(Aborted(producer, written.pop(producer)[0], offset))
        self.visible.sort()

    def fetch(self, offset, count):
        records, end = memoryview(b"".join(self.batches[offset : offset + count])), len(self.batches)
        listed = [each[:2] for each in self.aborted if each.marker >= offset and self.lists(each, offset)]
        return FetchResponse(0, 0, 0, [FetchedPartition(TOPIC_ID, 0, 0, end, end, 0, records, listed)])


async def _copy(log, plan):
    """Return the offsets that count as committed, and the failure. `plan` has the size and the fate of each fetch."""
    copied, offset, reader = [], 0, cursor(0)
    fates = iter(plan)
    while offset < len(log.batches) and reader.core.failure is None:
        count, fate = next(fates, (5, "used"))
        reader = cursor(0) if fate == "restart" else reader

        async def further(wanted, fate=fate):
            return log.fetch(wanted[0].offset, 0 if fate == "slow storage" else 1)

        asked = Transactional(reader, FetchPartition(TOPIC, TOPIC_ID, 0, offset, 1 << 20), 0)
        (entry,) = (await completed(log.fetch(offset, count), [asked], HIGHEST, further, Turns())).partitions
        ((batches, end),) = committed_in(entry, offset)
        offset = {"dropped": offset, "partly used": offset + 1}.get(fate, end)
        copied += [each.header.base_offset for each in batches if each.header.base_offset < offset]
    return copied, reader.core.failure


PLANS = st.lists(
    st.tuples(st.integers(1, 20), st.sampled_from(["used", "restart", "slow storage", "dropped", "partly used"])),
    max_size=30,
)


@given(STEPS, PLANS)
def test_an_omitted_transaction_is_not_copied(steps, plan):
    log = Log(steps)
    assert asyncio.run(_copy(log, plan)) == (log.visible, None)


@given(STEPS, PLANS)
def test_a_complete_list_changes_nothing(steps, plan):
    log = Log(steps, lambda *_: True)
    assert asyncio.run(_copy(log, plan)) == (log.visible, None)


@given(STEPS, st.lists(st.tuples(st.integers(1, 20), st.just("used")), max_size=30))
def test_a_transaction_that_is_never_listed_is_not_copied_in_silence(steps, plan):
    log = Log(steps, lambda *_: False)
    copied, failure = asyncio.run(_copy(log, plan))
    if failure is None:
        assert copied == log.visible
    else:
        wrong = sorted(set(copied) - set(log.visible))
        assert failure.error is MirrorError.ABORTED_RECORDS_COPIED
        assert f"exact below offset {wrong[0]}." in failure.message


@given(STEPS, st.binary(max_size=100), st.integers(0, 400))
def test_the_c_extension_finds_the_same_transactions(steps, noise, length):
    records = memoryview(b"".join(Log(steps).batches)[:length] + noise)
    assert has_transactions(records) is has_transactions_in_python(records)
