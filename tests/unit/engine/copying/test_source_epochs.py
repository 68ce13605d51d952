"""What is remembered of the source's leader epochs does not grow without end, and the newest are always there."""

import json

from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.events import ProbeResult, Producer
from clusterlink_engine.core.memory import MAX_EPOCHS, Memory
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.mirrors import PartitionProgress
from clusterlink_engine.state.records import decode, encode
from tests.support.fetches import response


def test_a_source_that_makes_up_leader_epochs_does_not_fill_the_state() -> None:
    partition = Partition("orders-0", 7)
    partition.probed(ProbeResult(0, 0, 0, None, None, True))
    count = 3 * MAX_EPOCHS
    batches = [BatchHeader(offset, offset, 1, 0, 2, 70, -1, -1, -1, offset) for offset in range(count)]
    step = partition.fetched(response(*batches))
    assert step is not None
    assert len(step.plan) == count
    assert partition.source_epochs == [(epoch, epoch) for epoch in range(count - MAX_EPOCHS, count)]
    assert partition.last_fetched_epoch == count - 1


def _batch(first: int, last: int, epoch: int) -> BatchHeader:
    return BatchHeader(first, last, last - first + 1, 0, 2, 70, -1, -1, -1, epoch)


def _mirror(*, log_end: int, epochs: tuple[tuple[int, int], ...] = ()) -> Partition:
    partition = Partition("orders-0", 7, memory=Memory(epochs))
    partition.probed(ProbeResult(log_end, log_end, 0, Producer(0, log_end - 1) if log_end else None, None, True))
    return partition


def test_the_epoch_behind_a_hole_is_remembered_although_a_seeded_mirror_must_not_have_it_yet() -> None:
    """Else the next fetch, at the end of the hole, would name the epoch before it, and the source would say that it ended."""
    partition = _mirror(log_end=0)
    partition.write_limit = 120
    partition.fetched(response(_batch(0, 99, 0), _batch(15100, 15109, 4)))
    assert partition.fetch_offset == 15100
    assert partition.memory.source_epochs == ((0, 0), (-1, 100), (4, 15100))
    assert partition.last_fetched_epoch == -1


def test_a_source_that_lost_records_which_were_not_mirrored_yet_has_its_new_epoch_remembered() -> None:
    partition = _mirror(log_end=150, epochs=((3, 100), (4, 200)))
    assert partition.fetched(response(_batch(150, 179, 3), _batch(180, 209, 5)))
    assert partition.memory.source_epochs == ((3, 100), (5, 180))


def test_progress_of_an_older_engine_does_not_say_where_holes_begin_and_is_read_as_if_they_began_at_once() -> None:
    value = {"name": "orders/0", "topic_id": "a", "source_epochs": [[0, 0], [4, 15100]]}
    progress = decode("partition/orders/0", json.dumps({"version": 6, "value": value}).encode())
    assert isinstance(progress, PartitionProgress)
    assert progress.source_epochs == ((0, 0), (-1, 1), (4, 15100))
    assert _mirror(log_end=599, epochs=progress.source_epochs).last_fetched_epoch == -1
    assert _mirror(log_end=15200, epochs=progress.source_epochs).last_fetched_epoch == 4
    assert decode("partition/orders/0", encode("partition/orders/0", progress)) == progress
