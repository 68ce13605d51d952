"""The engine, a gateway or a broker is killed in each phase. The switchover completes or is aborted, and no record is lost.

The same applications live through all crashes of a test, so each switchover also shows that the crash before it has left
nothing in the way. `-s` shows the results and the pauses. CLUSTERLINK_TEST_PHASES selects phases, separated by spaces.
"""
# ruff: noqa: T201 - the figures are printed

import os
import time
from contextlib import contextmanager
from functools import partial

import pytest
from kafka.protocol.metadata.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse

from clusterlink_engine.admin.group_membership import GROUP, TRANSACTION
from clusterlink_engine.devkit import kafka
from clusterlink_engine.model.routes import FENCED, IRREVERSIBLE, RoutePhase
from clusterlink_engine.model.topic_settings import BLOCK
from clusterlink_proto import rpc, v1
from clusterlink_proto.channel import open_channel
from tests.support import raw, topics
from tests.support.clusters import pair
from tests.support.waiting import wait_until
from tests.switchover import judge, roles
from tests.switchover.applications import Java, Librdkafka
from tests.switchover.drill import ROUTE
from tests.switchover.engine import StoppingEngine

pytestmark = pytest.mark.nightly

_ROLES = (roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.COPY, roles.EAGER, roles.KIP_848)
_ALL_PHASES = [phase for phase in RoutePhase if phase is not RoutePhase.READY and phase not in FENCED]
_PHASES = [RoutePhase(name) for name in os.environ.get("CLUSTERLINK_TEST_PHASES", "").split()] or _ALL_PHASES
_JAVA = "4.4.0"
_OTHER = {"remote": "local", "local": "remote"}


# Victims. Each is chosen before the switchover. It yields the function that kills it, and is left when the route is READY.


@contextmanager
def _engine(drill, _phase, _old):
    def kill():
        drill.engine.kill()
        drill.engine.start()

    yield kill


@contextmanager
def _gateway(drill, _phase, _old):
    def kill():
        drill.gateways[0].kill()
        drill.engine.go_on()
        drill.gateways[0].start()

    yield kill


@contextmanager
def _broker(drill, phase, old, *, is_old):
    """Leave the broker dead until the switchover has ended."""
    cluster = drill.clusters[old if is_old else _OTHER[old]]
    node = {each.node_id: each for each in cluster.nodes}[_needed_broker(drill, cluster, phase)]

    def kill():
        node.kill()
        drill.engine.go_on()

    try:
        yield kill
    finally:
        node.start()
        wait_until(partial(_is_in_sync, cluster), "all replicas to be in sync", pause=0.5)


def _needed_broker(drill, cluster, phase):
    """Return the id of a broker that the step of a phase needs: a coordinator of an application, or a leader."""
    if phase in (RoutePhase.PREPARING, RoutePhase.COPYING_GROUPS, RoutePhase.SETTLING):
        request = FindCoordinatorRequest(key=f"{drill.name}-java-{_JAVA}-copy", key_type=GROUP)
    elif phase is RoutePhase.DRAINING:
        request = FindCoordinatorRequest(key=f"{drill.name}-java-{_JAVA}-copy-0", key_type=TRANSACTION)
    else:
        return topics.leaders(cluster.bootstrap_servers, drill.inputs[0])[0]
    with raw.Connection("127.0.0.1", cluster.nodes[0].port) as broker:
        return wait_until(lambda: max(broker.call(request, FindCoordinatorResponse, 2).node_id, 0), "a coordinator")


def _is_in_sync(cluster):
    found = topics.admin(cluster.bootstrap_servers).list_topics(timeout=10).topics.values()
    return all(len(one.isrs) == len(cluster.nodes) for topic in found for one in topic.partitions.values())


# The drill.


def _switch_until(drill, phase, old):
    """Start a switchover, and wait until the engine has suspended itself in a phase."""
    drill.engine.stop_in(phase)
    # The checks refuse until the last victim is fully back.
    wait_until(lambda: drill.command(_OTHER[old], "--no-wait"), "the checks to pass", pause=0.5)
    if phase is not RoutePhase.ROLLING_BACK:
        drill.engine.wait_until_stopped()
        return
    # The hardest abort has to end the block of the producers.
    settings = partial(topics.settings, drill.clusters[old].bootstrap_servers, drill.inputs[0])
    wait_until(lambda: BLOCK.items() <= settings().items(), "the block of the producers", pause=0.2)
    with open_channel(drill.engine.endpoint) as channel:
        cancel = rpc.Stub(channel, v1.DESCRIPTOR, "RouteService").CancelSwitchover
        call = cancel.future(v1.CancelSwitchoverRequest(name=ROUTE))
        drill.engine.wait_until_stopped()
        call.cancel()


def _expected(phase, old):
    completed, rolled_back = ("COMPLETED", _OTHER[old]), ("ROLLED_BACK", old)
    if phase is RoutePhase.ROLLING_BACK:
        return [rolled_back]
    return [completed] if phase in IRREVERSIBLE else [completed, rolled_back]


def _faults_so_far(drill, applications, side):
    """Judge the records that the applications have handled by now. They go on working."""
    events = [event for each in applications for event in each.events() if event.kind in ("acknowledged", "read")]
    drill.wait_for_progress()  # Until then, an open transaction can hide records.
    log = [record for topic in drill.inputs for record in drill.log(side, topic)]
    faults = []
    for name, role in (item for each in applications for item in each.roles.items()):
        records = [event.record for event in events if event.role == name]
        if role.writes:
            values = {record.value for record in records}
            found = judge.of_writer(name, records, [record for record in log if record.value in values])
        else:
            ends = {record[:2]: record.offset for record in sorted(records)}
            found = judge.of_reader(records, [record for record in log if record.offset <= ends.get(record[:2], -1)])
        faults += [f"{name}: {fault}" for fault in found]
    return faults


def _crash_in_each_phase(drill, victim, librdkafka_roles=_ROLES, java_roles=_ROLES):
    drill.link()
    drill.serve()
    applications = Librdkafka(librdkafka_roles, drill.directory), Java(_JAVA, java_roles, drill.directory)
    drill.start(*applications)
    side = "remote"
    for phase in _PHASES:
        began, old = time.monotonic(), side
        with victim(drill, phase, old) as kill, drill.measuring():
            _switch_until(drill, phase, old)
            kill()
            wait_until(lambda: drill.route()["phase"] == "READY", "the switchover to end", pause=0.5)
        route = drill.route()
        switchover, side = route["switchover"], route["active"].lower()
        facts = [switchover[key] for key in ("result", "pause_ms", "message", "warnings")]
        print(f"{phase} on the way from {old}, {time.monotonic() - began:.0f} s:", *facts, flush=True)
        assert (switchover["result"], side) in _expected(phase, old), phase
        assert not _faults_so_far(drill, applications, side), phase
    drill.switch(_OTHER[side])
    drill.finish(_OTHER[side], allows_errors=True)


@pytest.mark.parametrize("victim", [_engine, _gateway], ids=["engine", "gateway"])
def test_no_record_is_lost_if_a_process_is_killed(new_drill, source_cluster, destination_cluster, victim):
    _crash_in_each_phase(new_drill(source_cluster, destination_cluster, StoppingEngine), victim)


@pytest.fixture(scope="module")
def replicated_clusters(log_directory):
    settings = {"broker.session.timeout.ms": 4000, "min.insync.replicas": 2}
    clusters = pair(nodes=3, settings=settings, name="crashing", log_directory=log_directory)
    with kafka.running(*clusters):
        yield clusters


@pytest.mark.whole_machine
@pytest.mark.parametrize("is_old", [True, False], ids=["old", "new"])
def test_no_record_is_lost_if_a_broker_is_killed(replicated_clusters, new_drill, is_old):
    # The engine has to outlast the change of its own group coordinator.
    drill = new_drill(*replicated_clusters, StoppingEngine, settings={"replication": {"session_ms": 30_000}})
    # A consume-transform-produce application of librdkafka can hang for as long as its group coordinator is dead (its
    # issue 5511).
    of_librdkafka = [role for role in _ROLES if role is not roles.COPY]
    _crash_in_each_phase(drill, partial(_broker, is_old=is_old), of_librdkafka, (roles.IDEMPOTENT, roles.COPY))
