"""Metrics of an engine that copies between real clusters."""

import time
from collections import defaultdict
from collections.abc import Callable

import pytest
from prometheus_client.parser import text_string_to_metric_families

from clusterlink_engine import __version__
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.observability.build_info import MODULES
from clusterlink_proto import v1
from tests.support import aging, groups, produce, topics
from tests.support.clusters import DESTINATION
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


def _totals(engine: EngineProcess) -> dict[str, float]:
    """Return the sum of all series of each metric."""
    found: dict[str, float] = defaultdict(float)
    for family in text_string_to_metric_families(engine.metrics()):
        for sample in family.samples:
            found[sample.name] += sample.value
    return found


@pytest.mark.nightly
def test_a_mirror_that_cannot_be_written_does_not_make_the_source_silent(
    source_cluster: KafkaCluster,
    start_cluster: Callable[..., KafkaCluster],
    start_engine: StartEngine,
    topic_name: str,
) -> None:
    """The engine stops asking for a partition whose mirror has no leader, so the source has nothing to respond."""
    destination = start_cluster(nodes=2, past=DESTINATION)
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=4)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(40, 4))
    engine = start_engine(destination.bootstrap_servers)
    engine.create_link("link", source_cluster.bootstrap_servers)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    destination.nodes[1].kill()
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.varied(40, 4))

    def is_told() -> bool:
        totals = _totals(engine)
        assert totals["clusterlink_link_last_heard_seconds"] == 0
        return totals["clusterlink_mirror_lag_seconds"] > 12

    wait_until(is_told, "the lag to grow")
    assert not any("SILENT" in problem.state for problem in engine.status().problems)


def test_written_records_offset_syncs_and_the_process_are_measured(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    topics.create(source_cluster.bootstrap_servers, topic_name, partitions=2)
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.random_bytes(300, size=1000, partitions=2))
    groups.commit(source_cluster.bootstrap_servers, f"{topic_name}-group", topic_name, {0: 7})
    engine = start_engine()
    began = time.time()
    sync = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name=f"{topic_name}-group")])
    engine.create_link("link", source_cluster.bootstrap_servers, consumer_offset_sync=sync)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)

    totals = _totals(engine)
    assert totals["clusterlink_mirror_written_records_total"] == 300 + 2 * aging.VISIBLE_RECORDS
    assert 300_000 < totals["clusterlink_mirror_written_bytes_total"] < 400_000
    assert totals["clusterlink_buffer_limit_bytes"] > totals["clusterlink_buffer_used_bytes"] >= 0
    assert totals["process_cpu_seconds_total"] > 0
    assert f'clusterlink_build_info{{modules="{MODULES}",python=' in engine.metrics()
    assert f"; modules: {MODULES}" in engine.log()
    assert f'version="{__version__}"}} 1.0' in engine.metrics()
    assert 'clusterlink_link_paused{link="link"} 0.0' in engine.metrics()

    synced = 'clusterlink_task_last_success_timestamp_seconds{link="link",task="ConsumerOffsetSync"} '

    def last_sync() -> float:
        return float(engine.metrics().partition(synced)[2].partition("\n")[0])

    first = wait_until(last_sync, "the first sync of consumer offsets")
    assert began <= first <= time.time()
    wait_until(lambda: last_sync() > first, "the next sync")

    # Counters begin again after a restart, and nothing is written twice.
    engine.stop()
    engine.start()
    produce.write(source_cluster.bootstrap_servers, topic_name, produce.random_bytes(20, partitions=2))
    engine.wait_until_caught_up(topic_name, source_cluster)
    assert _totals(engine)["clusterlink_mirror_written_records_total"] == 20
