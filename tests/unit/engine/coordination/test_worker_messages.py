"""What engine processes tell each other comes over as it was said."""

import pytest

from clusterlink_engine.coordination.members import MemberProcess
from clusterlink_engine.coordination.messages import Command, ShardGrant, WorkerReport, for_report, report_pauses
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
        Command(number=6, write_limits={("a/b", 0): 2**40, ("a", 3): 0}),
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
        recently={"a": 2**40},
    )
    assert WorkerReport.decode(report.encode()) == report
    assert WorkerReport.decode(WorkerReport("m", "h", 1, "p").encode()) == WorkerReport("m", "h", 1, "p")


def test_the_leader_learns_when_a_source_was_heard_although_idle_partitions_are_not_reported_again() -> None:
    def heard(*times: int):
        return {("a", index): STATUS._replace(heard_at=time) for index, time in enumerate(times)}

    first, recently = for_report(heard(99_000, 99_500, 60_000, 0), 100_000)
    report = WorkerReport("m", "h", 1, "p", changed=first, recently=recently)
    member = MemberProcess(report, lambda _: None)
    member.update(report)
    second, recently = for_report(heard(101_500, 101_000, 60_000, 0), 102_000)
    assert second == first
    member.update(WorkerReport("m", "h", 1, "p", recently=recently))
    assert [status.heard_at for status in member.statuses("a").values()] == [101_000, 101_000, 60_000, 0]


def test_the_lag_in_a_process_that_stops_reporting_grows_old() -> None:
    changed, recently = for_report({("a", 0): STATUS._replace(heard_at=99_000)}, 100_000)
    report = WorkerReport("m", "h", 1, "p", changed=changed, recently=recently)
    member = MemberProcess(report, lambda _: None)
    member.update(report)
    assert member.copy_status(MirrorTopic.model_construct(name="a"), 108_000).lag.heard_at == 99_000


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
