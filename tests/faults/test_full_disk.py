"""A copy that does not fit is predicted, pauses before the disk is full, and continues by itself."""

import subprocess

import pytest

from clusterlink_proto import v1
from tests.support import produce, topics
from tests.support.clusters import DESTINATION
from tests.support.compare import assert_mirrors
from tests.support.cutover import as_json
from tests.support.waiting import wait_until

_MB = 1_000_000


def _problems(engine):
    return [problem.code for problem in engine.status().problems]


@pytest.fixture
def small_disk(tmp_path):
    """Provide a file system of 100 MB. Mounting it needs root."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={100 * _MB}", "tmpfs", tmp_path], check=True)
    yield tmp_path
    subprocess.run(["umount", "--lazy", tmp_path], check=True)


@pytest.mark.nightly
def test_the_broker_survives_a_copy_of_twice_its_disk(
    small_disk, source_cluster, start_cluster, start_engine, topic_name
):
    cluster, there, name = (
        start_cluster(past=DESTINATION, directory=small_disk),
        source_cluster.bootstrap_servers,
        topic_name,
    )
    here, engine = cluster.bootstrap_servers, start_engine(cluster.bootstrap_servers)
    topics.create(here, "other-team")
    topics.create(there, name, partitions=4, is_empty=True)
    produce.write(there, name, produce.random_bytes(20_000, 10_000, partitions=4))
    engine.create_link("link", there)
    assert "does not fit on the disks" in engine.run("mirror", "create", name, "--link", "link", "--dry-run").stderr

    engine.create_mirror("link", name)
    wait_until(lambda: _problems(engine) == ["DISK_FULL"], "the pause")
    assert "a disk of the local cluster is nearly full" in engine.run("status", "--verbose", code=1).stdout
    assert 0 < engine.mirror(name).lag.records < 20_000
    assert produce.write(here, "other-team", produce.random_bytes(100)) == 100

    subprocess.run(["mount", "-o", f"remount,size={400 * _MB}", small_disk], check=True)
    engine.wait_until_caught_up(name, source_cluster)
    wait_until(lambda: not _problems(engine), "a healthy status")
    assert_mirrors(there, here, name, raw=False, records=20_000)


@pytest.mark.change
def test_the_limit_can_be_set_and_a_failover_needs_no_room(source_cluster, start_engine, topic_name):
    there, name = source_cluster.bootstrap_servers, topic_name
    engine = start_engine(settings={"replication": {"min_free_disk_bytes": 2**60}})
    topics.create(there, name, is_empty=True)
    engine.create_link("link", there)
    engine.create_mirror("link", name)
    produce.write(there, name, produce.random_bytes(10))
    engine.wait_until_caught_up(name, source_cluster)
    topics.create(there, f"{name}-2")
    checked = engine.links.CheckLink(v1.CheckLinkRequest(name="link", source_topics=[f"{name}-2"]), timeout=60)
    assert (checked.copy_estimate.lacks_disk_space, checked.copy_estimate.free_disk_bytes) == (True, 0)
    assert [row.status for row in checked.checks if row.check == "disk space"] == [v1.CHECK_STATUS_WARNING]

    produce.write(there, name, produce.random_bytes(10))
    wait_until(lambda: _problems(engine) == ["DISK_FULL"], "the pause")
    assert engine.mirror(name).state_detail == "a disk with a replica of partition 0 is nearly full"
    assert as_json(engine, "mirror", "describe", name)["lag"]["records"] == 10
    engine.run("failover", "link", "--yes")
    assert engine.mirror(name).missing_at_failover.records == 10
