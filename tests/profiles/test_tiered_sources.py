"""Sources whose old records are in a remote storage that is too slow for a fetch of the usual size."""

import pytest

from clusterlink_engine.devkit import kafka
from tests.profiles.tiered import TieredSource
from tests.support import produce, reading, topics
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


# Kafka 3.7 takes the deadline from the request. 4.1 reads one remote partition per fetch, and 4.3 all of them.
@pytest.mark.parametrize("version", ["3.7.2", kafka.DEFAULT_VERSION, "4.3.2"])
def test_a_stuck_storage_is_reported_and_a_slow_one_is_copied(
    start_cluster, start_engine, destination_cluster, topic_name, tmp_path, version
):
    source = TieredSource(start_cluster, version, tmp_path)
    there, live = source.cluster.bootstrap_servers, f"{topic_name}-live"
    records = source.create(topic_name, partitions=3, mib_each=6)
    topics.create(there, live)
    source.set_speed(100, latency_ms=800)
    engine = start_engine()
    engine.create_link("link", there, config={"replica.fetch.wait.max.ms": "10"})
    engine.create_mirror("link", live)
    engine.create_mirror("link", topic_name)

    def has_advice():
        produce.write_to_all(there, [live])
        return "remote.fetch.max.wait.ms" in str(engine.status().problems)

    wait_until(has_advice, "the advice", pause=0.2)
    engine.wait_until_caught_up(live, source.cluster)
    assert live not in str(engine.status().problems)

    source.set_speed(4)
    engine.wait_until_caught_up(topic_name, source.cluster)
    wait_until(lambda: not engine.status().problems, "a healthy status")
    # The fetches of `assert_mirrors` would time out at this source.
    with reading.consumer(destination_cluster.bootstrap_servers, "read_committed") as consumer:
        for index in range(3):
            written = [(offset, record.key, record.value) for offset, record in enumerate(records[index::3])]
            found = reading.records(consumer, topic_name, index, 0, len(written))
            assert [(offset, key, value) for offset, (key, value, *_) in found] == written
