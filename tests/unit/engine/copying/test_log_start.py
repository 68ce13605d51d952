"""What is deleted at the start of a mirror's log, and what is stored before that."""

from clusterlink_engine.core.events import PartitionStep
from clusterlink_engine.core.log_start import MAX_TRIMS_REFUSED, TRIM_STEP, LogStart
from clusterlink_engine.core.memory import Memory, StoreRequest
from clusterlink_engine.model.states import MirrorWarning


def _start(memory: Memory, *, at: int = 0, source: int = 0) -> tuple[LogStart, StoreRequest]:
    request = StoreRequest()
    start = LogStart(0, memory, request, lacks_records=False)
    start.at, start.source = at, source
    return start, request


def test_the_new_start_is_stored_before_records_are_deleted() -> None:
    """Otherwise the next owner would conclude that another client has deleted them."""
    start, request = _start(Memory(), source=30)
    assert start.follow_source(29) is None, "the mirror does not reach this offset yet"
    assert start.follow_source(40) == PartitionStep(must_store=True)
    assert start.follow_source(40) is None, "it is not stored yet"
    request.finish()
    assert start.follow_source(40) == PartitionStep(trim_to=30)
    assert start.follow_source(40) is None, "the brokers are deleting"
    assert start.moved(30, "orders-0", 40, is_finishing=False) is None
    assert start.is_right


def test_mirroring_ends_only_when_no_later_record_can_be_taken_for_a_filler() -> None:
    start, request = _start(Memory(fillers=(10, 50)), at=10)
    assert start.prepare_finish(10) == PartitionStep(must_store=True)
    assert request.blocks_writes
    assert start.fillers[1] <= 10
    assert start.prepare_finish(10) is None


def test_fillers_are_deleted_at_the_end_and_records_of_the_source_are_kept() -> None:
    start, _ = _start(Memory(fillers=(0, 20)), source=30)
    assert start.prepare_finish(40) == PartitionStep(trim_to=20)


def test_a_failover_completes_although_the_fillers_cannot_be_deleted() -> None:
    start, _ = _start(Memory(fillers=(0, 20)))
    for _ in range(MAX_TRIMS_REFUSED - 1):
        assert start.moved(None, "orders-0", 40, is_finishing=True) is None
    step = start.moved(None, "orders-0", 40, is_finishing=True)
    assert step is not None
    assert step.warning is not None
    assert step.warning.warning is MirrorWarning.FILLERS_MAY_REMAIN
    assert start.prepare_finish(40) is None


def test_purged_records_stay_until_the_copied_offset_has_passed_them() -> None:
    start = LogStart(0, Memory(), StoreRequest(), lacks_records=False)
    start.at = 0
    start.source_seen(20)
    for kept_from, target in [(0, 0), (10, 10), (30, 20), (None, 20)]:
        start.kept_from = kept_from
        assert start.target(40, is_finishing=False) == target


def test_fillers_are_deleted_while_they_are_written() -> None:
    start, request = _start(Memory(fillers=(TRIM_STEP + 5, 9 * TRIM_STEP)), source=9 * TRIM_STEP)
    assert start.follow_source(TRIM_STEP + 5) is None, "records stay until a filler follows them"
    assert start.follow_source(2 * TRIM_STEP) is None, "the log keeps its last batch"
    assert start.follow_source(2 * TRIM_STEP + 1) == PartitionStep(must_store=True)
    request.finish()
    assert start.follow_source(2 * TRIM_STEP + 9) == PartitionStep(trim_to=2 * TRIM_STEP)
    start.moved(2 * TRIM_STEP, "orders-0", 2 * TRIM_STEP + 9, is_finishing=False)
    assert start.is_seeding
    assert start.prepare_finish(2 * TRIM_STEP + 9) == PartitionStep(trim_to=2 * TRIM_STEP + 9)
