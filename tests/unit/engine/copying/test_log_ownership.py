"""What a probe of the mirror's log says about who wrote it, and how the partition continues."""

import pytest

from clusterlink_engine.core.batch_header import CONTROL_BIT, BatchHeader, FailureReason
from clusterlink_engine.core.events import Probe, ProbeResult, Producer
from clusterlink_engine.core.log_ownership import Certainty, Fill, LogOwnership
from clusterlink_engine.model.states import MirrorError

_OURS = 7
_START = 5


def _last(
    offset: int, producer_id: int = _OURS, *, epoch: int = 0, sequence: int = -1, attributes: int = 0
) -> BatchHeader:
    return BatchHeader(offset, offset, 1, attributes, 2, 100, producer_id, epoch, sequence)


def _read(end: int, producer: Producer | None, last: BatchHeader | None = None, *, settled: bool = True) -> ProbeResult:
    return ProbeResult(end, end, 0, producer, last, settled)


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        pytest.param(_read(_START, None), Certainty(_START, 0, _START), id="nothing was written yet"),
        pytest.param(_read(20, Producer(0, 19)), Certainty(20, 0, 20), id="sequences are offsets before the first gap"),
        pytest.param(
            _read(20, None, _last(19, sequence=19)), Certainty(20, 0, 20), id="forgotten, but the last batch is ours"
        ),
        pytest.param(
            _read(20, Producer(2, 3), _last(19, epoch=2, attributes=CONTROL_BIT)),
            Certainty(20, 2, 4),
            id="ends in our marker",
        ),
        pytest.param(
            _read(20, None, settled=False), Probe(settle=True), id="forgotten, and late requests are possible"
        ),
        pytest.param(_read(20, None), Probe(settle=True, later=True), id="the last batch has to be read"),
        pytest.param(
            _read(20, Producer(0, 19))._replace(high_watermark=18), Probe(later=True), id="a new leader could remove it"
        ),
    ],
)
def test_a_log_that_this_link_wrote_is_continued_or_read_again(
    result: ProbeResult, expected: Certainty | Probe
) -> None:
    assert LogOwnership("orders-0", _OURS, _START).judge(result, in_doubt=False) == expected


@pytest.mark.parametrize(
    ("result", "error", "said"),
    [
        (_read(20, Producer(0, 17)), MirrorError.FOREIGN_WRITE, "Another client wrote offsets 18 to 19 of orders-0."),
        (_read(20, None, _last(19, 99)), MirrorError.FOREIGN_WRITE, "Another client wrote offset 19 of orders-0."),
        (_read(3, None), MirrorError.MIRROR_TOPIC_CHANGED, "It ends at offset 3, but it ended at offset 5"),
    ],
)
def test_a_log_that_is_not_ours_is_refused(result: ProbeResult, error: MirrorError, said: str) -> None:
    found = LogOwnership("orders-0", _OURS, _START).judge(result, in_doubt=False)
    assert isinstance(found, FailureReason)
    assert found.error is error
    assert said in found.message


def test_records_that_are_lost_while_a_gap_is_filled_may_be_replaced_by_markers() -> None:
    ownership = LogOwnership("orders-0", _OURS, _START)
    ownership.certain, ownership.doubtful_fill = Certainty(20, 0, 20), Fill(20, 23, 1)
    assert ownership.judge(_read(21, Producer(1, -1)), in_doubt=False) == Certainty(21, 1, 0)
    found = ownership.judge(_read(18, Producer(0, 17)), in_doubt=False)
    assert isinstance(found, FailureReason)
    assert "while the gap at offset 20 was being filled. It ends at offset 18" in found.message


def test_nothing_is_decided_while_requests_may_be_pending() -> None:
    result = _read(20, Producer(0, 19), settled=False)
    assert LogOwnership("orders-0", _OURS, _START).judge(result, in_doubt=True) == Probe(settle=True)
