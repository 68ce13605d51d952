"""The engine carries operations out, also without their clients, and does no more than was confirmed."""

import json
import subprocess
import sys
from contextlib import ExitStack

import grpc
import pytest

from clusterlink_proto import v1
from tests.support import groups, reading, topics
from tests.support.cutover import RECORDS, add_records, linked
from tests.support.waiting import wait_until
from tests.switchover.drill import LINK, Drill

pytestmark = pytest.mark.change


def _confirmed(engine, **fields):
    """Return the request that starts an operation as its preview shows it now."""
    preview = engine.operations.StartOperation(v1.StartOperationRequest(**fields, validate_only=True), timeout=60)
    return v1.StartOperationRequest(**fields, confirmation=preview.confirmation)


def _waits(engine, reason):
    def find():
        return next((found for found in engine.status().operations if found.reason == reason), None)

    return wait_until(find, f"an operation that waits with {reason}", pause=0.2)


def test_a_failback_goes_on_without_its_client_and_moves_nothing_unattended(source_cluster, start_engine, topic_name):
    engine = start_engine()
    linked(source_cluster, engine, name := topic_name, [name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    failover = _confirmed(engine, failover=v1.PlanFailoverRequest(link="link"))
    engine.run("failover", "link", "--yes")
    request = _confirmed(engine, failback=v1.Failback(link="link"))
    started = engine.operations.StartOperation(request, timeout=60)
    engine.kill()
    engine.start()
    waiting = _waits(engine, "UNATTENDED")
    assert (waiting.id, waiting.stage) == (started.id, "REVERSING")
    assert engine.mirror(name).direction == v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE
    assert f"To end it: clusterlink cancel {started.id}" in engine.run("status", "--verbose").stdout

    engine.run("link", "pause", "link")
    _waits(engine, "PAUSED")
    assert f"({started.id}) is cancelled" in engine.run("failover", "link", "--dry-run", "--verbose").stdout

    printed = engine.run("failback", "link", "--yes", "--verbose")
    assert 'The link "link" has failed back' in printed.stdout
    assert engine.operations.GetOperation(v1.GetOperationRequest(id=started.id)).state == v1.OPERATION_STATE_DONE
    assert engine.mirror(name).direction == v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
    assert not engine.status().operations
    events = json.loads(engine.run("events", "-o", "json").stdout)
    restore = next(event for event in events if event["message"].startswith("Started to restore"))
    failover.resume = True  # As a client that has slept since the failover.
    assert engine.operations.StartOperation(failover, timeout=60).state == v1.OPERATION_STATE_FAILED
    assert engine.state(name) == "ACTIVE"
    assert restore["caller"], "the history names the user of the operation, also under the next engine leader"


def test_an_operation_does_no_more_than_was_confirmed(source_cluster, start_engine, topic_name):
    engine, here = start_engine(), source_cluster.bootstrap_servers
    first, late = f"{topic_name}-first", f"{topic_name}-late"
    linked(source_cluster, engine, topic_name, [first], mode=v1.LINK_MODE_BIDIRECTIONAL)
    failover = _confirmed(engine, failover=v1.PlanFailoverRequest(link="link"))
    topics.create(here, late)
    engine.run("mirror", "create", late, "--link", "link")
    engine.wait_until_caught_up(late, source_cluster)
    watch = v1.WatchOperationRequest(id=engine.operations.StartOperation(failover, timeout=60).id)
    wait_until(lambda: engine.operations.WatchOperation(watch).reason == "NOT_FAILED_OVER", "the end of the failover")
    assert late in engine.operations.WatchOperation(watch).text
    assert (engine.state(first), engine.state(late)) == ("STOPPED", "ACTIVE")

    failback = _confirmed(engine, failback=v1.Failback(link="link"))
    add_records(source_cluster, first, 5)
    found = engine.operations.StartOperation(failback, timeout=60)
    assert (found.state, found.reason) == (v1.OPERATION_STATE_FAILED, "TOPIC_STILL_WRITTEN")
    assert engine.state(first) == "STOPPED"
    with pytest.raises(grpc.RpcError, match="`confirmation` is required"):
        engine.operations.StartOperation(v1.StartOperationRequest(failback=v1.Failback(link="link")), timeout=60)


def test_a_cancelled_operation_is_not_resumed(source_cluster, start_engine, topic_name):
    engine = start_engine()
    linked(source_cluster, engine, name := topic_name, [name], mode=v1.LINK_MODE_BIDIRECTIONAL)
    engine.run("failover", "link", "--yes")
    add_records(source_cluster, name, 7)
    with groups.member(source_cluster.bootstrap_servers, f"{name}-group", name):
        request = _confirmed(engine, failback=v1.Failback(link="link"))
        started = engine.operations.StartOperation(request, timeout=60)
        assert "It was cancelled" in engine.run("cancel", started.id).stdout
    request.resume = True  # As a client that has missed the cancellation, and a change of the engine leader.
    assert engine.operations.StartOperation(request, timeout=60).state == v1.OPERATION_STATE_CANCELLED
    assert engine.state(name) == "STOPPED"
    wait_until(lambda: [each.records for each in engine.status().record_sets] == [7], "the set")


@pytest.mark.nightly
def test_an_unattended_failback_survives_its_client_and_the_engine_leader_in_each_stage(
    source_cluster, destination_cluster, start_engine, log_directory, topic_name
):
    (directory := log_directory / topic_name).mkdir()
    direct = f"direct-{topic_name}"
    with ExitStack() as stack:
        drill = Drill(topic_name, source_cluster, destination_cluster, engine := start_engine(), directory, stack)
        stack.callback(drill.kill)
        drill.link()
        drill.serve(only=[*drill.inputs, drill.output])
        topics.create(source_cluster.bootstrap_servers, direct, is_empty=True)
        add_records(source_cluster, direct, RECORDS)
        engine.run("mirror", "create", direct, "--link", LINK)
        engine.wait_until_caught_up(direct, source_cluster)
        engine.run("failover", LINK, "--yes")
        add_records(destination_cluster, direct, 50)
        engine.run("link", "pause", LINK)
        words = ["failback", LINK, "--yes", "--unattended", "--engine", engine.endpoint]
        with subprocess.Popen([sys.executable, "-m", "clusterlink_engine", *words]) as client:
            (started,) = wait_until(lambda: engine.status().operations, "the start", pause=0.01)
            client.kill()
        stages = []

        def next_stage():
            found = engine.status().operations
            assert [one.id for one in found] in ([], [started.id])
            return "DONE" if not found else found[0].stage if found[0].stage not in stages else ""

        while (stage := wait_until(next_stage, "the next stage", pause=0.01)) != "DONE":
            stages.append(stage)
            engine.kill()
            engine.start()
        assert {"RESTORING", "COPYING", "SWITCHING_OVER", "REVERSING"} <= set(stages)
        assert [route.active for route in engine.status().routes] == [v1.ROUTE_SIDE_REMOTE]
        assert engine.mirror(direct).direction == v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL
        for cluster in (source_cluster, destination_cluster):
            assert len(reading.keys_and_values(cluster.bootstrap_servers, direct)) == RECORDS + 50
