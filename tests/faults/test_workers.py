"""One command with several workers: they share the work; whichever process dies, nothing shifts and nothing stays behind."""

import json
import os
import re
import signal
from collections.abc import Callable

import psutil
import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import sources, topics
from tests.support.compare import assert_mirrors
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

PARTITIONS = 8


def _write(source: KafkaCluster, topic: str, seed: int) -> None:
    sources.write_with_gaps(source, topic, partitions=PARTITIONS, seed=seed)


def _assert_exact(source: KafkaCluster, destination: KafkaCluster, topic: str) -> None:
    here, there = source.bootstrap_servers, destination.bootstrap_servers
    wait_until(lambda: topics.log_ends(there, topic) == topics.log_ends(here, topic), f"{topic} to be mirrored")
    assert_mirrors(here, there, topic, raw=False)


def _wait_for_shares(engine: EngineProcess) -> set[int]:
    """Wait until exactly two workers have an even share of the work, and return their pids."""

    def shared() -> set[int]:
        workers = engine.workers()
        return workers if engine.shards() == dict.fromkeys(workers, 32) else set()

    return wait_until(shared, "the workers to share the work")


@pytest.fixture
def engine(source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str) -> EngineProcess:
    """Return an engine of two workers with a mirror topic, of which both have something."""
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=PARTITIONS)
    started = start_engine(workers=2)
    started.create_link("link", source_cluster.bootstrap_servers)
    started.create_mirror("link", topic_name)
    _wait_for_shares(started)
    started.wait_until_caught_up(topic_name, source_cluster)
    return started


def _leader(engine: EngineProcess) -> int:
    """Return the pid of the worker that leads, as its log has it."""
    number = re.findall(r"worker (\d) app\.process: this engine process leads", engine.log())[-1]
    return next(
        child.pid
        for child in psutil.Process(engine.pid).children()
        if child.cmdline()[child.cmdline().index("--worker") + 1] == number
    )


@pytest.mark.change
def test_workers_are_one_engine_to_every_client_and_stop_together(
    engine: EngineProcess, source_cluster: KafkaCluster, destination_cluster: KafkaCluster, topic_name: str
) -> None:
    """One API, one address for metrics with the partitions of both, one exit code, and no process left."""
    _write(source_cluster, topic_name, 1)
    _assert_exact(source_cluster, destination_cluster, topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    ends = re.findall(
        rf'clusterlink_mirror_log_end_offset\{{link="link",partition="(\d)",topic="{topic_name}",worker="(\d)"\}}',
        engine.metrics(),
    )
    assert sorted(partition for partition, _ in ends) == [str(index) for index in range(PARTITIONS)]
    assert {worker for _, worker in ends} == {"1", "2"}
    assert len(re.findall(r"(?m)^# TYPE clusterlink_leads gauge$", engine.metrics())) == 1
    assert sorted(re.findall(r'clusterlink_leads\{worker="\d"\} (\S+)', engine.metrics())) == ["0.0", "1.0"]
    assert engine.http("/readyz") == (200, "ok\n")
    assert engine.http("/healthz") == (200, "ok\n")
    status, text = engine.http("/api/EngineService/GetEngine", {})
    assert (status, {process["pid"] for process in json.loads(text)["processes"]}) == (200, engine.workers())
    status, text = engine.http("/api/LinkService/GetLink", {"name": "other"})
    assert (status, json.loads(text)["code"]) == (404, "NOT_FOUND")
    workers = engine.workers()
    assert engine.stop() == 0
    assert not any(psutil.pid_exists(pid) for pid in workers)
    assert "Traceback" not in engine.log()


@pytest.mark.nightly
@pytest.mark.parametrize("leads", [False, True], ids=["one that follows", "the one that leads"])
def test_a_worker_that_is_killed_is_replaced(
    engine: EngineProcess,
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    topic_name: str,
    *,
    leads: bool,
) -> None:
    """Under load: its partitions go on in the other one, then a new one gets its share; calls get a response again."""
    workers, leader = engine.workers(), _leader(engine)
    (victim,) = {leader} if leads else workers - {leader}
    before = topics.log_ends(destination_cluster.bootstrap_servers, topic_name)
    _write(source_cluster, topic_name, 1)
    wait_until(
        lambda: topics.log_ends(destination_cluster.bootstrap_servers, topic_name) != before, "the copying to begin"
    )
    os.kill(victim, signal.SIGKILL)
    _write(source_cluster, topic_name, 2)
    _assert_exact(source_cluster, destination_cluster, topic_name)
    replaced = _wait_for_shares(engine)
    assert victim not in replaced
    assert len(replaced & workers) == 1
    assert "was killed by signal 9; restarting it" in engine.log()
    _write(source_cluster, topic_name, 3)
    _assert_exact(source_cluster, destination_cluster, topic_name)
    assert engine.state(topic_name) == "ACTIVE"
    assert engine.stop() == 0


@pytest.mark.nightly
def test_no_worker_outlives_its_supervisor(
    engine: EngineProcess, source_cluster: KafkaCluster, destination_cluster: KafkaCluster, topic_name: str
) -> None:
    """The supervisor is killed: the workers stop in order, and an engine that is started after them has everything."""
    workers = engine.workers()
    engine.kill()
    wait_until(lambda: not any(psutil.pid_exists(pid) for pid in workers), "the workers to end")
    assert engine.log().count("app.process: stopped") == 2
    _write(source_cluster, topic_name, 1)
    engine.start()
    _wait_for_shares(engine)
    _assert_exact(source_cluster, destination_cluster, topic_name)


@pytest.mark.nightly
def test_what_keeps_one_process_from_starting_keeps_the_workers_from_it(start_engine: StartEngine) -> None:
    """The exit code is that of one process, and no worker is restarted again and again."""
    engine = start_engine(state_keys=["this is no key"], workers=2, wait=False)
    assert engine.wait() == 2
    assert "clusterlink: state.key_file: " in engine.log()
    assert "restarting it" not in engine.log()
