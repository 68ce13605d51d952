"""What engine processes tell each other comes over as it was said."""

import pytest

from clusterlink_engine.coordination.messages import Command, ShardGrant, WorkerReport, report_pauses
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from tests.support.statuses import STATUS


@pytest.mark.parametrize(
    "order",
    [
        Command(),
        Command(number=3, records={"link/a": "{}", "mirror/b": None}, is_snapshot=True),
        Command(number=4, slot=0, grants={}, gap_producer_ids=()),
        Command(
            number=5,
            slot=2,
            grants={0: ShardGrant(7, settled=True), 63: ShardGrant(8, settled=False)},
            gap_producer_ids=(1, 2**40),
        ),
        Command(number=6, holds={("a/b", 0): 2**40, ("a", 3): 0}),
        Command(number=7, goodbye=True),
    ],
)
def test_an_order(order: Command) -> None:
    assert Command.decode(order.encode()) == order


def test_a_report() -> None:
    report = WorkerReport(
        "m",
        "h",
        1,
        "p",
        5,
        {("a", 0): STATUS},
        (("a", 1), ("b/c", 2)),
        claimed=(1, 2**40),
        undrained=(3,),
        leaving=True,
    )
    assert WorkerReport.decode(report.encode()) == report
    assert WorkerReport.decode(WorkerReport("m", "h", 1, "p").encode()) == WorkerReport("m", "h", 1, "p")


@pytest.mark.parametrize(
    ("partitions", "seconds"), [(0, (0.0, 0.3)), (500, (0.025, 0.3)), (3_000, (0.15, 1.5)), (50_000, (2.0, 2.0))]
)
def test_a_process_with_many_partitions_reports_less_often(partitions: int, seconds: tuple[float, float]) -> None:
    assert report_pauses(partitions, []) == pytest.approx(seconds)


def _mirrors(phase, partitions):
    return [MirrorTopic.model_construct(phase=phase, partition_count=partitions)]


def test_many_small_processes_do_not_report_more_than_a_few_large_ones():
    mirrors = _mirrors(Phase.ACTIVE, 50_000)
    assert report_pauses(50_000 // 64, mirrors)[1] == pytest.approx(1.5)
    assert report_pauses(3_000, mirrors)[1] == pytest.approx(1.5)


def test_a_promote_gets_recent_log_ends_from_a_process_of_any_size():
    mirrors = _mirrors(Phase.PROMOTING, 50_000)
    assert [report_pauses(partitions, mirrors)[1] for partitions in (0, 3_000, 50_000)] == [0.3] * 3
