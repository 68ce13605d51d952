"""How many batches may be in flight, and with which epochs and sequences they and the markers are written."""

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import SEQUENCE_MASK, Producer
from clusterlink_engine.core.gap_filling import MarkerFilling, TransactionFilling
from clusterlink_engine.core.log_ownership import LAST_EPOCH, Certainty
from clusterlink_engine.core.send_window import MAX_IN_FLIGHT, SendWindow


def _batch(first: int, records: int = 1) -> BatchHeader:
    return BatchHeader(first, first + records - 1, records, 0, 2, 100, -1, -1, -1)


def _window(position: Certainty, producer: Producer | None) -> SendWindow:
    window = SendWindow()
    window.continue_after_probe(position, producer, in_doubt=True)
    return window


def test_only_one_batch_is_in_flight_while_the_broker_does_not_remember_the_producer() -> None:
    window = _window(Certainty(10, 0, 10), None)
    assert window.has_room
    assert window.add(_batch(10)) == (0, 10)
    assert not window.has_room


def test_the_batches_in_flight_have_a_limit() -> None:
    window = _window(Certainty(10, 0, 10), Producer(0, 9))
    for offset in range(10, 10 + MAX_IN_FLIGHT):
        assert window.has_room
        assert window.add(_batch(offset)) == (0, offset)
    assert not window.has_room


def test_sequences_begin_again_after_the_largest_one_and_the_first_is_sent_alone() -> None:
    window = _window(Certainty(SEQUENCE_MASK, 0, SEQUENCE_MASK), Producer(0, SEQUENCE_MASK - 1))
    assert window.add(_batch(SEQUENCE_MASK)) == (0, SEQUENCE_MASK)
    assert window.next_sequence == 0
    assert not window.has_room


def test_a_marker_raises_the_epoch_and_the_sequences_after_it_begin_with_0() -> None:
    window = _window(Certainty(10, 0, 10), Producer(0, 9))
    window.continue_after_gap(MarkerFilling(), window.marker_epoch)
    assert window.add(_batch(11, 3)) == (1, 0)
    window.continue_after_gap(MarkerFilling(), window.marker_epoch)
    assert window.add(_batch(15)) == (1, 3), "the next marker has the same epoch"


def test_a_transaction_of_another_producer_ends_epoch_0_only() -> None:
    window = _window(Certainty(10, 0, 10), Producer(0, 9))
    for first, expected in ((11, (1, 0)), (13, (1, 1))):
        window.continue_after_gap(TransactionFilling(), window.marker_epoch)
        assert window.add(_batch(first)) == expected


def test_markers_get_a_new_epoch_only_if_earlier_ones_may_still_arrive() -> None:
    window = _window(Certainty(10, 3, 7), Producer(3, 6))
    assert window.marker_epoch == 4
    window.continue_after_probe(Certainty(10, 3, 7), Producer(3, 6), in_doubt=False)
    assert window.marker_epoch == 4
    window.continue_after_probe(Certainty(10, 3, 7), Producer(3, 6), in_doubt=True)
    assert window.marker_epoch == 5


def test_the_largest_epoch_is_used_again() -> None:
    window = _window(Certainty(10, LAST_EPOCH, 7), Producer(LAST_EPOCH, 6))
    assert window.marker_epoch == LAST_EPOCH
