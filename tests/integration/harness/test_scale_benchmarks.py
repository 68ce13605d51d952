"""The benchmarks of many topics and many processes run, with a few of each."""

import pytest

from benchmarks.cases import scale
from benchmarks.cases.failback import failback
from benchmarks.cases.failover import failover
from benchmarks.running import Options

pytestmark = pytest.mark.nightly


def test_the_failover_has_a_ratio() -> None:
    result = failover(Options(runs=1, topics=20))
    assert not result.failures
    assert result.median("CPU time for 20 topics, to that for 2", "figure")


def test_a_failback_writes_only_the_new_bytes() -> None:
    result = failback(Options(runs=1, gigabytes=0.1))
    assert not result.failures
    assert 0.9 < result.median("history of 50 MB: bytes written, to the new bytes", "figure") < 1.1


def test_processes_write_the_state_once_for_each_partition(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in (("_PROCESSES", 4), ("_TOPICS", 2), ("_WINDOW_SECONDS", 1.0)):
        monkeypatch.setattr(scale, name, value)
    result = scale.scale(Options(runs=1))
    assert not result.failures
    assert 1_000 < result.runs["creation: records in the state topic"]["figure"][0] < 1_100
    for phase in ("at rest", "under load"):
        assert result.median(f"{phase}: new records in the state topic", "figure") == 0
    assert result.runs["takeover: new records in the state topic"]["figure"][0] < 10
