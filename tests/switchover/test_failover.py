"""Running applications survive the loss of the remote cluster. `-s` shows the results and the pauses."""

import json
import os
import re
import signal
import socket

import pytest
from kafka.protocol.metadata.api_versions import ApiVersionsRequest

from clusterlink_engine.devkit import kafka
from clusterlink_engine.gateway.exchange import Request
from clusterlink_engine.model.routes import FENCED
from clusterlink_engine.wire.error_codes import Code
from clusterlink_proto import rpc, v1
from clusterlink_proto.channel import open_channel
from tests.support import cutover, topics
from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import Java, Librdkafka
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.engine import StoppingEngine
from tests.switchover.raw_producer import PASSING, RawProducer

_ROLES = (
    roles.IDEMPOTENT,
    roles.TRANSACTIONAL,
    roles.EAGER,
    roles.COOPERATIVE,
    roles.STATIC,
    roles.KIP_848,
    roles.ASSIGN,
)
_PRODUCE = 9
_READINESS = v1.GetLinkReadinessRequest(link=LINK)


@pytest.fixture
def new_doomed(new_drill, destination_cluster, start_cluster):
    """Provide a function that returns a route with one gateway, whose remote cluster may be killed."""

    def create(**options):
        drill = new_drill(start_cluster(), destination_cluster, **options)
        drill.link()
        drill.serve()
        return drill

    return create


def test_applications_survive_the_loss_of_their_cluster(new_doomed):
    drill = new_doomed()
    drill.start(Librdkafka(_ROLES, drill.directory))
    with drill.measuring():
        disaster.strike(drill)
        # At once, before the gateway's next report is due.
        _, preview = drill.engine.http("/api/RouteService/FailoverRoute", {"name": ROUTE, "validate_only": True})
        assert "At most" in drill.engine.run("route", "failover", ROUTE, "--dry-run").stderr
        result = disaster.fail_over(drill)
    assert "ROUTE_NOT_PROTECTED" in {each.code for each in drill.engine.links.GetLinkReadiness(_READINESS).findings}
    lost = disaster.finish(drill, "local")
    assert 0 < len(lost) <= int(result["loss"]["records"])
    assert len(lost) <= int(json.loads(preview)["expected_loss"]["records"])
    assert not result["loss"]["unknown_reason"]
    assert [text for text in result["warnings"] if "skip the offsets" not in text] == []


@pytest.mark.nightly
def test_a_drill_leaves_the_applications_of_a_route_alone_until_it_becomes_real(new_doomed):
    drill = new_doomed()
    drill.start(Librdkafka(_ROLES, drill.directory))
    for end in (("--undo", "--yes"), ()):
        drill.engine.run("failover", LINK, "--drill", "--yes")
        drill.wait_for_progress()
        assert (drill.route()["active"], drill.route()["phase"]) == ("REMOTE", "READY")
        assert [problem.code for problem in drill.engine.status().problems if problem.kind == "route"] == []
        if end:
            drill.engine.run("failover", LINK, *end)
    with drill.measuring():
        disaster.strike(drill)
        asked = " ".join(drill.engine.run("failover", LINK, "--yes").stderr.split())
    assert "The drill becomes real, and groups return to their last copied offsets." in asked
    assert drill.route()["active"] == "LOCAL"
    assert disaster.finish(drill, "local")


@pytest.mark.nightly
def test_applications_fail_over_and_back(new_doomed):
    drill = new_doomed()
    drill.start(Librdkafka(_ROLES, drill.directory), Java(kafka.DEFAULT_VERSION, _ROLES, drill.directory))
    with drill.measuring():
        disaster.strike(drill)
        result = disaster.fail_over(drill)
    disaster.fail_back(drill)
    assert 0 < len(disaster.finish(drill, "remote")) <= int(result["loss"]["records"])


@pytest.mark.nightly
def test_a_failover_from_a_living_cluster_loses_nothing(new_doomed):
    drill = new_doomed()
    drill.start(Librdkafka((roles.IDEMPOTENT, roles.EAGER), drill.directory))
    with drill.measuring():
        result = disaster.fail_over(drill)
    assert (result["loss"]["summary"], result["warnings"]) == ("No acknowledged record is missing.", [])
    assert disaster.finish(drill, "local") == []


@pytest.mark.nightly
@pytest.mark.parametrize("phase", sorted(FENCED))
@pytest.mark.parametrize("victim", ["engine", "gateway"])
def test_a_failover_completes_if_a_process_is_killed(new_doomed, victim, phase):
    drill = new_doomed(engine_class=StoppingEngine)
    drill.start(Librdkafka((roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.EAGER, roles.KIP_848), drill.directory))
    with drill.measuring():
        disaster.strike(drill)
        wait_until(lambda: drill.engine.state(drill.inputs[0]) != "ACTIVE", "the engine to miss its source")
        drill.engine.stop_in(phase)
        with open_channel(drill.engine.endpoint) as channel:
            start = rpc.Stub(channel, v1.DESCRIPTOR, "RouteService").FailoverRoute
            call = start.future(v1.FailoverRouteRequest(name=ROUTE, skip_offsets=1000))
            drill.engine.wait_until_stopped()
            call.cancel()
        if victim == "engine":
            drill.engine.kill()
            drill.engine.start()
        else:
            drill.gateways[0].kill()
            drill.engine.go_on()
            drill.gateways[0].start()
        result = disaster.fail_over(drill)
    lost, loss = disaster.finish(drill, "local"), result["loss"]
    if (victim, phase) == ("gateway", "FENCING"):  # It has taken with it what the sleeping engine has not heard.
        assert "started or ended after the outage" in loss["unknown_reason"]
    else:
        assert (0 < len(lost) <= int(loss["records"]), loss["unknown_reason"]) == (True, "")


@pytest.mark.nightly
def test_a_repeated_batch_gets_its_offset_and_a_lost_one_is_not_waited_for(new_doomed):
    drill = new_doomed()
    topic, remote = drill.inputs[0], drill.clusters["remote"]
    producer = RawProducer(topic, drill.ports.start)
    written = [producer.send({0: (sequence, 1)}, _PRODUCE)[0] for sequence in range(3)]
    drill.engine.wait_until_caught_up(topic, remote)
    with drill.engine.asleep():
        for sequence in range(3, 6):
            last = producer.send({0: (sequence, 1)}, _PRODUCE)[0]
        remote.nodes[0].kill()
    result = disaster.fail_over(drill)
    assert 2 <= int(result["loss"]["records"]) <= 3  # The response to a waiting fetch may have had one.
    assert [producer.send({0: (sequence, 1)}, _PRODUCE)[0][:2] for sequence in (1, 2)] == [
        each[:2] for each in written[1:]
    ]
    producer.passing = ()
    assert producer.send({0: (7, 1)}, _PRODUCE)[0][0] == Code.REQUEST_TIMED_OUT  # It has overtaken the next one.
    producer.passing = PASSING
    error, offset, *_ = producer.send({0: (6, 1)}, _PRODUCE)[0]
    assert (error, offset) == (Code.NONE, last[1] + 1)


@pytest.mark.nightly
def test_a_dead_gateway_has_to_be_named_and_makes_the_loss_unknown(new_doomed):
    drill = new_doomed()
    ends = topics.log_ends(drill.clusters["remote"].bootstrap_servers, drill.inputs[0])
    drill.engine.wait_until_caught_up(drill.inputs[0], drill.clusters["remote"])
    drill.gateways[0].kill()
    drill.clusters["remote"].nodes[0].kill()
    wait_until(lambda: drill.route()["gateways"][0]["is_silent"], "the gateway to be silent")
    assert "--dead-gateway" in drill.engine.run("route", "failover", ROUTE, "--yes", code=1).stderr
    result = disaster.fail_over(drill, "--dead-gateway", "gateway-0", "--skip-offsets", "1200")
    assert result["loss"]["summary"].startswith(
        "The loss is unknown, because these gateways have not reported: gateway-0"
    )
    assert drill.route()["gateways"] == []
    advanced = topics.log_ends(drill.clusters["local"].bootstrap_servers, drill.inputs[0])
    assert advanced == {index: end + 1200 for index, end in ends.items()}


@pytest.mark.nightly
def test_the_failover_of_a_link_takes_the_name_of_a_dead_gateway_for_its_workers(
    new_drill, start_cluster, destination_cluster
):
    drill = new_drill(start_cluster(), destination_cluster)
    drill.link()
    (drill.directory / "gateway-0.toml").write_text("workers = 2")
    drill.serve()
    drill.gateways[0].signal(signal.SIGSTOP)  # It would replace its workers. Without it, they would leave the route.
    for worker in drill.gateways[0].workers():
        os.kill(worker, signal.SIGKILL)
    drill.gateways[0].kill()
    drill.clusters["remote"].nodes[0].kill()
    wait_until(lambda: [each["is_silent"] for each in drill.route()["gateways"]] == [True] * 2, "silent workers")
    drill.engine.run("failover", LINK, "--dead-gateway", "gateway-0", "--yes")
    route = drill.route()
    assert (route["active"], route["gateways"]) == ("LOCAL", [])


@pytest.mark.nightly
def test_a_route_never_leads_to_a_topic_that_was_failed_over(new_doomed):
    drill = new_doomed()
    topic, run = drill.inputs[0], drill.engine.run
    producer = RawProducer(topic, drill.ports.start)
    assert producer.send({0: (0, 1)}, _PRODUCE)[0][0] == Code.NONE
    drill.engine.wait_until_caught_up(topic, drill.clusters["remote"])
    assert f"stop the writes to {topic}" in run("mirror", "failover", "--link", LINK, topic, "--yes").stderr
    cutover.wait_for_state(drill.engine, [topic], "STOPPED")
    drill.gateways[0].kill()
    drill.gateways[0].start()
    passing, producer.passing = producer.passing, ()
    assert producer.send({0: (1, 1)}, _PRODUCE)[0][0] == Code.NOT_LEADER_OR_FOLLOWER
    (problem,) = drill.route()["problems"]
    assert re.search(f"{topic}.*`clusterlink route failover {ROUTE}`", str(problem))
    refusal = run("mirror", "truncate-and-restore", "--link", LINK, topic, "--yes", code=1)
    assert f'The route "{ROUTE}" leads its clients' in refusal.stdout + refusal.stderr
    assert "fails over too" in run("mirror", "failover", "--link", LINK, drill.output, "--yes").stderr
    wait_until(lambda: drill.route()["active"] == "LOCAL", "the route to follow its topics")
    producer.passing = passing
    assert producer.send({0: (1, 1)}, _PRODUCE)[0][0] == Code.NONE
    assert [record.value for record in drill.log("local", topic)] == ["0:0", "0:1"]


def test_a_killed_gateway_resets_its_new_connections(drill):
    # After an orderly end, franz-go would give up its transactional producer.
    with socket.create_connection(("127.0.0.1", drill.ports.start), 30) as client, client.makefile("rb") as responses:
        client.sendall(Request.of(ApiVersionsRequest(version=0)).frame)
        assert responses.read(int.from_bytes(responses.read(4)))
        drill.gateways[0].kill()
        with pytest.raises(ConnectionResetError):
            responses.read(1)
