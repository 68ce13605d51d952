"""Each benchmark case does what it says, with sizes that measure nothing."""

from pathlib import Path

import pytest

from benchmarks.__main__ import CASES
from benchmarks.cases import alone, live
from benchmarks.clusters import ClusterPair, wait
from benchmarks.contenders import mirror_maker
from benchmarks.results import (
    CLIENT_LOOP,
    DIRECT,
    ENGINE,
    ENGINE_IN_PYTHON,
    ENGINE_NEARBY,
    ENGINE_WITHOUT_C,
    FETCH_ONLY,
    FRANZ_GO,
    KERNEL,
    MM2_DEFAULT,
    MM2_TUNED,
    PRODUCE_ONLY,
)
from benchmarks.running import Options
from clusterlink_engine.devkit.kafka import KafkaCluster

_TINY = Options(
    runs=1,
    gigabytes=0.004,
    records=2_000,
    seconds=3,
    copy_seconds=0,
    cells=("lz4-50",),
    rates=(10,),
    partitions=(20,),
    groups=5,
    topics=5,
    plans=(1,),
    sizes=(5,),
    delays=(60,),
    mirror_maker=False,
)

_ALL = [ENGINE, CLIENT_LOOP, MM2_TUNED, MM2_DEFAULT]
_NO_LOOP = [ENGINE, MM2_TUNED, MM2_DEFAULT]
_COLD = ["restarted destination", "new brokers"]
_W4_CONDITIONS = [*_COLD, "light writer", *(f"light writer, {when}" for when in _COLD)]

_ROWS = {
    "headline": [*_NO_LOOP, FRANZ_GO],
    "w1": [FETCH_ONLY, PRODUCE_ONLY, *_ALL, ENGINE_IN_PYTHON, KERNEL],
    "w2": [FETCH_ONLY, PRODUCE_ONLY, *_ALL, ENGINE_IN_PYTHON, KERNEL],
    "w3": [FETCH_ONLY, PRODUCE_ONLY, *_ALL, ENGINE_IN_PYTHON, ENGINE_WITHOUT_C],
    "w4": [f"10 commits/s: {row}" for row in (DIRECT, *_NO_LOOP)]
    + [f"{when}, 10 commits/s: {row}" for when in _W4_CONDITIONS for row in (DIRECT, ENGINE)],
    "w5": [DIRECT, *_ALL],
    "w6": [f"20 {when}: {row}" for row in _NO_LOOP for when in ("idle", "at work")],
    "w7": [PRODUCE_ONLY, *_ALL, ENGINE_NEARBY],
}


def test_the_data_path_copies_between_prepared_brokers() -> None:
    assert alone._measure(64, ENGINE, 1.0)[f"64 KB: {ENGINE}"]["mb_s"] > 0


@pytest.mark.nightly
@pytest.mark.whole_machine
def test_a_backlog_is_measured_beside_the_limits() -> None:
    result = CASES["w1"](_TINY)
    assert list(result.runs) == [FETCH_ONLY, PRODUCE_ONLY, ENGINE, CLIENT_LOOP, ENGINE_IN_PYTHON, KERNEL]
    assert not result.failures
    for row, columns in result.runs.items():
        # So little may take less CPU time than the system counts.
        assert columns["mb_s"][0] > 0, row
        assert columns["copier_cpu_gb"][0] >= 0, row


@pytest.mark.nightly
@pytest.mark.whole_machine
@pytest.mark.parametrize("case", _ROWS)
def test_a_case_measures_all_copiers(case: str) -> None:
    result = CASES[case](Options(**{**_TINY.__dict__, "mirror_maker": True}))
    assert list(result.runs) == _ROWS[case]
    assert not result.failures


@pytest.mark.nightly
@pytest.mark.whole_machine
def test_topics_that_are_created_for_mirror_maker_count_in_rows_of_their_own(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "_MAX_CREATED", 10)
    result = CASES["w6"](Options(**{**_TINY.__dict__, "mirror_maker": True, "start_only": True}))
    assert not result.failures
    starts = {row: columns["start_s"][0] for row, columns in result.runs.items()}
    assert len(starts) == 4
    assert starts[f"20 with topic creation: {ENGINE}"] == pytest.approx(starts[f"20 idle: {ENGINE}"], abs=0.001)
    assert starts[f"20 with topic creation: {MM2_DEFAULT}"] > starts[f"20 idle: {MM2_DEFAULT}"]


@pytest.mark.nightly
@pytest.mark.whole_machine
@pytest.mark.parametrize("case", ["w8", "alone", "gaps", "syncs", "gateway", "switchover", "provider", "life"])
def test_a_case_of_the_engine_runs(case: str) -> None:
    result = CASES[case](_TINY)
    assert result.runs
    assert not result.failures
    assert all(columns for columns in result.runs.values())


@pytest.mark.nightly
@pytest.mark.whole_machine
@pytest.mark.parametrize(
    ("case", "row"), [("pipelining", "requests for each round trip"), ("proxies", "peak memory, MB")]
)
def test_the_gateway_is_compared_on_a_real_broker(case: str, row: str) -> None:
    result = CASES[case](_TINY)
    assert not result.failures
    assert result.runs[row]["ratio"][0] > 0


@pytest.mark.nightly
@pytest.mark.whole_machine
def test_the_tuning_reaches_the_consumer_and_the_producer(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, topic_name: str, tmp_path: Path
) -> None:
    clusters = ClusterPair(source_cluster, destination_cluster, tmp_path)
    clusters.create(source_cluster, {topic_name: 1})
    directory = clusters.new_directory()
    with mirror_maker.mirror_maker(mirror_maker.TUNED)(clusters.endpoints, {topic_name: 1}, directory):
        log = directory / mirror_maker.LOG
        wait(lambda: clusters.ends(destination_cluster, {topic_name: 1}) is not None, "the topic is mirrored", 120)
        for prefixed, value in mirror_maker.TUNED.items():
            setting = prefixed.partition(".")[2]
            line = f"\t{setting} = {str(value).lower()}\n"
            if not prefixed.startswith("tasks"):
                wait(lambda line=line: line in log.read_text(), f"MirrorMaker has{line}", 60)  # type: ignore[misc]
