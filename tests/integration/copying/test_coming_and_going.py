"""Topics that come and go all the time leave nothing behind in the engine: connections, tasks and memory stay as they were."""

from collections.abc import Callable
from typing import NamedTuple

import psutil
import pytest

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import produce, topics
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]

_MIB = 1 << 20


class _Held(NamedTuple):
    connections: int
    tasks: int
    resident: int


def _held(engine: EngineProcess, *clusters: KafkaCluster) -> _Held:
    process = psutil.Process(engine.pid)
    ports = {node.port for cluster in clusters for node in cluster.nodes}
    connections = [found for found in process.net_connections("tcp") if found.raddr and found.raddr.port in ports]
    (tasks,) = (line.split()[1] for line in engine.metrics().splitlines() if line.startswith("clusterlink_tasks "))
    return _Held(len(connections), int(float(tasks)), process.memory_info().rss)


@pytest.mark.change
@pytest.mark.parametrize(("rounds", "at_once"), [(3, 4), pytest.param(20, 5, marks=pytest.mark.nightly)])
def test_topics_that_come_and_go_leave_nothing_behind(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: StartEngine,
    topic_name: str,
    rounds: int,
    at_once: int,
) -> None:
    source = source_cluster.bootstrap_servers
    # The first round sets the baseline, but a second connection for writing would open only when the first is busy.
    engine = start_engine(settings={"replication": {"produce_connections": 1}})
    auto = v1.AutoCreateMirrorTopics(enable=True, filters=[v1.Filter(name=topic_name, pattern_type="PREFIXED")])
    engine.create_link("link", source, auto_create_mirror_topics=auto, config={"metadata.max.age.ms": "1000"})

    def come_and_go(number: int) -> None:
        names = [f"{topic_name}-{number}-{index}" for index in range(at_once)]
        for name in names:
            topics.create(source, name)
            produce.write(source, name, produce.varied(20))
        for name in names:
            wait_until(lambda name=name: engine.is_caught_up(name, source_cluster), f"{name} to be mirrored")  # type: ignore[misc]
        # Otherwise the periodic check for readiness would connect to the source's coordinator at any later time.
        engine.links.GetLinkReadiness(v1.GetLinkReadinessRequest(link="link"), timeout=30)
        for name in names:
            topics.delete(source, name)
        for name in names:
            engine.delete_mirror(name, with_data=True)

    come_and_go(0)
    before = _held(engine, source_cluster, destination_cluster)
    for number in range(1, rounds + 1):
        come_and_go(number)

    def is_as_before() -> bool:
        now = _held(engine, source_cluster, destination_cluster)
        # The baseline can lack the connections for the source's metadata and for the sizes of logs.
        assert now.connections <= before.connections + 2, now
        assert now.tasks <= before.tasks + 4, now
        assert now.resident < before.resident + 20 * _MIB, now
        return True

    wait_until(is_as_before, f"the engine to hold what it held before ({before})")
