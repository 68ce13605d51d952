"""Disasters with their failbacks: six brokers, two gateways, two engine processes, and 20 ms between the sites.

The remote site has the first gateway. The engine and the second gateway reach its brokers over the line. A restore copies
a topic from its start, so each series of three disasters has new topics. `-s` shows each.
"""
# ruff: noqa: T201 - the figures are printed

import os
import signal
import time
from contextlib import ExitStack
from dataclasses import replace

import pytest

from clusterlink_engine.devkit import kafka, ports
from tests.support import seed, topics
from tests.support.clusters import DESTINATION, SOURCE, AgedCluster
from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import FranzGo, Java, Librdkafka
from tests.switchover.drill import ROUTE
from tests.switchover.line import Line
from tests.switchover.word_count import WordCount

pytestmark = [pytest.mark.nightly, pytest.mark.whole_machine, pytest.mark.timeout(1500)]

# Each unit of effort adds one series in each mode. Odd and even series differ in their Java client and in the gateway's fate.
_SERIES = [
    pytest.param(number + is_synchronous, is_synchronous, id=f"{mode}-{number + is_synchronous}")
    for mode, is_synchronous in (("async", False), ("sync", True))
    for number in range(seed.EFFORT)
]
_ROUND_TRIP_SECONDS, _REACTION_SECONDS = 0.02, 2
_KINDS = ("killed", "frozen", "cut off")

# Six brokers and four programs share two cores.
_ROLES = (
    replace(roles.IDEMPOTENT, burst=2, pause_ms=50),
    replace(roles.TRANSACTIONAL, pause_ms=1000),
    roles.EAGER,
    roles.COOPERATIVE,
    roles.STATIC,
    roles.ASSIGN,
)
_ENGINE = {"replication": {"session_ms": 30_000, "watch_interval_ms": 1000}}
_BROKERS = {
    "broker.session.timeout.ms": 12_000,
    "controller.quorum.fetch.timeout.ms": 8000,
    "default.replication.factor": 2,
    "offsets.topic.replication.factor": 2,
    "transaction.state.log.replication.factor": 2,
    "transaction.state.log.min.isr": 1,
    "min.insync.replicas": 1,
    "num.io.threads": 3,
    "num.network.threads": 2,
}


@pytest.fixture(scope="module")
def clusters(tmp_path_factory):
    directory = tmp_path_factory.mktemp("disasters")
    created = [
        AgedCluster(nodes=3, past=past, settings=_BROKERS, name=name, log_directory=directory)
        for name, past in (("remote", SOURCE), ("local", DESTINATION))
    ]
    with kafka.running(*created):
        yield created


@pytest.fixture
def line(clusters, log_directory):
    disaster.revive(clusters[0])  # An earlier test may have ended in a disaster.
    with ExitStack() as stack:
        own_ports = {node.port: ports.free_port() for node in clusters[0].nodes}
        yield Line(own_ports, _ROUND_TRIP_SECONDS, log_directory, stack)


@pytest.fixture
def drill(clusters, line, new_drill):
    drill = new_drill(*clusters, settings=_ENGINE, workers=2)
    drill.allows_reading_again = True
    drill.link(bootstrap=line.bootstrap_servers)
    near = f'remote_cluster.bootstrap_servers = "{clusters[0].bootstrap_servers}"'
    (drill.directory / "gateway-0.toml").write_text(near)
    drill.serve(gateways=2)
    drill.engine.run("route", "update", ROUTE, "--max-pause", "20s")  # As in other drills, which assert no speed.
    return drill


@pytest.mark.parametrize(("series", "is_synchronous"), _SERIES)
def test_applications_survive_disasters(drill, line, series, is_synchronous):
    every = (*_ROLES, roles.KIP_848)
    applications = [
        Librdkafka(every, drill.directory),
        FranzGo(every, drill.directory),
        Java("3.9.2", _ROLES, drill.directory) if series % 2 else Java("4.4.0", every, drill.directory),
    ]
    results = []
    with WordCount(drill).running(is_exact=False) as words:
        drill.start(*applications)
        for number, kind in enumerate(_KINDS):
            if is_synchronous:
                disaster.protect(drill)
            has_gateway_died = bool((number + series) % 2)
            print(f"{time.strftime('%T')} The cluster is {kind}{', with a gateway' * has_gateway_died}.", flush=True)
            with drill.measuring():
                _strike(drill, line, kind, has_gateway_died=has_gateway_died)
                options = ("--dead-gateway", "gateway-0", "--skip-offsets", "300") * has_gateway_died
                results.append(disaster.fail_over(drill, *options))
            words.wait_for_progress()
            line.repair()
            if has_gateway_died:
                drill.gateways[0].start()
            disaster.fail_back(drill)
            words.wait_for_progress()
        drill.stop_writers()
    lost = disaster.finish(drill, "remote")
    disaster.assert_losses_are_reported(drill, lost, results)
    if is_synchronous:
        assert (lost, disaster.read_and_gone(drill, "remote")) == ([], [])
        # A further sentence counts the records that no gateway has acknowledged.
        assert {result["loss"]["summary"].partition(". ")[0].rstrip(".") for result in results} == {
            "No acknowledged record was lost"
        }
    else:
        assert lost, "no disaster has taken a record with it"
    assert not [text for result in results for text in result["warnings"] if "doubled" in text]


def test_the_protection_holds_while_leaders_move_and_processes_die(drill, line):
    every = (*_ROLES, roles.KIP_848)
    drill.start(Librdkafka(every, drill.directory), Java("4.4.0", every, drill.directory))
    disaster.protect(drill)
    for side, cluster in drill.clusters.items():
        before = topics.leaders(cluster.bootstrap_servers, drill.inputs[0])
        leader = next(node for node in cluster.nodes if node.node_id == before[0])
        with drill.measuring():
            leader.stop() if side == "remote" else leader.kill()
        assert topics.leaders(cluster.bootstrap_servers, drill.inputs[0]) != before
        leader.start()
    with drill.measuring():
        os.kill(min(drill.engine.workers()), signal.SIGKILL)
    disaster.wait_until_in_sync(drill)
    with drill.measuring():
        _strike(drill, line, "killed", has_gateway_died=False)
        assert disaster.fail_over(drill)["loss"]["summary"].startswith("No acknowledged record was lost.")
    assert (disaster.finish(drill, "local", killed_workers=1), disaster.read_and_gone(drill, "local")) == ([], [])


def _strike(drill, line, kind, *, has_gateway_died):
    if kind == "cut off":
        line.cut()
    else:
        for node in drill.clusters["remote"].nodes:
            node.kill() if kind == "killed" else node.suspend()
    time.sleep(_REACTION_SECONDS if kind == "cut off" else 0)  # The first gateway goes on acknowledging records.
    if has_gateway_died:
        drill.gateways[0].kill()
        wait_until(lambda: drill.route()["gateways"][0]["is_silent"], "the gateway to be silent")
