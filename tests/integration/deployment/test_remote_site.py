"""A process at the remote site of a link writes only the reversed mirror topics, never leads, and is not needed."""

import signal

import psutil
import pytest

from clusterlink_proto import v1
from tests.support import aging, produce
from tests.support.cutover import RECORDS, linked, wait_for_state
from tests.support.equality import assert_becomes_equal
from tests.support.waiting import wait_until


@pytest.mark.change
def test_it_writes_to_its_cluster_and_a_failover_does_not_wait_for_it(
    source_cluster, destination_cluster, start_engine, topic_name
):
    remote, local = source_cluster, destination_cluster
    home, away = names = [f"{topic_name}-home", f"{topic_name}-away"]
    engine = linked(remote, start_engine(), topic_name, names, mode=v1.LINK_MODE_BIDIRECTIONAL)
    settings = {"remote_site": {"link": "link"}}
    near = start_engine(state_topic=engine.state_topic, settings=settings)
    engine.run("mirror", "reverse-and-start", away)

    def copy(seed):
        produce.write(local.bootstrap_servers, away, produce.varied(50, 1, seed))
        assert_becomes_equal(local, remote, away, raw=False, own_until={0: RECORDS + aging.LOG_END})

    wait_until(
        lambda: [process.shards for process in engine.status().engine.processes] == [64, 64], "both to have shards"
    )
    copy(1)
    metrics = near.metrics()
    assert (away in metrics, home in metrics) == (True, False)

    psutil.Process(near.pid).send_signal(signal.SIGSTOP)
    engine.run("mirror", "failover", home, "--yes")
    assert len(engine.status().engine.processes) == 2, "it was not waited for"
    near.kill()
    copy(2)

    near.start()
    engine.stop()
    wait_until(lambda: "this engine process leads" in near.log() or _has_no_leader(near), "the process to be alone")
    assert "this engine process leads" not in near.log()
    engine.start()
    wait_for_state(engine, [away], "ACTIVE")
    copy(3)


def _has_no_leader(engine):
    return [problem.code for problem in engine.status().problems] == ["NO_LEADER"]
