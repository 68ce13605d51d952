"""All kinds of applications move many times. `-s` shows their pauses."""

import itertools
from dataclasses import replace

import pytest

from clusterlink_engine.devkit import kafka
from tests.support.clusters import pair
from tests.switchover import roles
from tests.switchover.applications import FranzGo, Java, Librdkafka
from tests.switchover.drill import SWITCHOVERS

_SECONDS = 600 + 60 * SWITCHOVERS
# Six brokers and the applications can keep each other from running for seconds.
_BUSY_BROKERS = {"broker.session.timeout.ms": 9000}
# A mirror with three replicas gets at least this value, and keeps it as a normal topic.
_REPLICATED = {"min.insync.replicas": 2}


def _move_all_roles(drill, slowdown=1):
    directory = drill.directory
    every, classic = (
        [replace(role, pause_ms=role.pause_ms * slowdown) for role in some] for some in (roles.ALL, roles.CLASSIC)
    )
    # The consumer protocol of KIP-848 is only a preview in 3.9.
    drill.start(
        Librdkafka(every, directory),
        FranzGo(every, directory),
        Java("4.4.0", every, directory),
        Java("3.9.2", classic, directory),
    )
    sides = list(itertools.islice(itertools.cycle(("local", "remote")), SWITCHOVERS))
    for side in sides:
        drill.switch(side)
    drill.finish(sides[-1])


@pytest.mark.nightly
@pytest.mark.timeout(_SECONDS)
def test_all_roles_of_all_libraries_move_several_times(drill):
    _move_all_roles(drill)


@pytest.fixture
def large_clusters(log_directory):
    clusters = pair(nodes=3, settings=_BUSY_BROKERS | _REPLICATED, name="three", log_directory=log_directory)
    with kafka.running(*clusters):
        yield clusters


@pytest.mark.nightly
@pytest.mark.whole_machine
@pytest.mark.timeout(_SECONDS)
def test_all_roles_move_between_three_brokers_through_two_gateways(large_clusters, new_drill):
    drill = new_drill(*large_clusters)
    drill.link(inputs=3)
    drill.serve(gateways=2)
    # With three replicas at the full rate, the judge gets too little CPU time to keep up with the applications' reports.
    _move_all_roles(drill, slowdown=10)
    assert all(gateway["connections"] for gateway in drill.route()["gateways"])
