"""Control records are gaps, whatever their type; but only markers end a transaction."""

from typing import Any

import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder

from clusterlink_engine.core.batch_header import CONTROL_BIT, TRANSACTIONAL_BIT, BatchHeader
from clusterlink_engine.core.copy_plan import Gap, read
from clusterlink_engine.wire.records.batch import Batch, without_owner

PRODUCER = 9


def _control(offset: int, kind: int) -> Batch:
    builder: Any = DefaultRecordBatchBuilder(2, 0, True, PRODUCER, 0, -1, 1000)
    builder.append(0, 1000, b"\0\0" + kind.to_bytes(2, "big"), b"\0" * 6, [])
    data = bytearray(builder.build())
    header = BatchHeader(offset, offset, 1, CONTROL_BIT | TRANSACTIONAL_BIT, 2, len(data), PRODUCER, 0, -1)
    return Batch(header, memoryview(data))


@pytest.mark.parametrize(("kind", "ends"), [(0, True), (1, True), (2, False), (7, False), (300, False)])
def test_only_markers_end_an_aborted_transaction(kind: int, ends: bool) -> None:
    """MIRROR_PID_RESET (KIP-1279) has a type above those of today. Aborted records behind it stay invisible."""
    records = BatchHeader(11, 12, 2, TRANSACTIONAL_BIT, 2, 100, PRODUCER, 0, 0)
    found = read([without_owner(_control(10, kind)), records], [(PRODUCER, 5)], 10)
    assert isinstance(found.pieces[0], Gap)
    assert found.pieces[0].end == (11 if ends else 13)


def test_a_control_record_that_cannot_be_read_ends_nothing() -> None:
    damaged = _control(10, 0)
    assert without_owner(Batch(damaged.header, damaged.view[:62])).producer_id == -1
