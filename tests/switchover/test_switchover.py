"""Running applications move to the other cluster and back. `-s` shows their pauses."""

import pytest

from clusterlink_engine.devkit import kafka
from tests.support import cutover, topics
from tests.support.clusters import NEWBORN
from tests.support.waiting import MAX_WAIT
from tests.switchover import roles
from tests.switchover.applications import Java, Librdkafka
from tests.switchover.drill import ROUTE

_ROLES = (roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.EAGER, roles.COOPERATIVE, roles.KIP_848)


def _there_and_back(drill, applications):
    drill.start(applications)
    for side in ("local", "remote"):
        drill.switch(side)
        assert topics.admin(drill.bootstrap).list_topics(timeout=MAX_WAIT).topics.keys() >= set(drill.inputs)
    drill.finish("remote")


def test_applications_move_there_and_back(drill):
    """The failback leads to lower leader epochs, as a migration does."""
    drill.clusters["local"].change_leaders(drill.inputs[0], 2 * drill.clusters["remote"].past.leader_epochs)
    _there_and_back(drill, Librdkafka(_ROLES, drill.directory))
    listed = cutover.as_json(drill.engine, "route", "clients", ROUTE)["clients"]
    assert 112 in {number for client in listed for number in client["request_versions"]}, "Fetch 12 is not reported"


@pytest.mark.change
@pytest.mark.whole_machine
def test_a_switchover_succeeds_with_the_default_options(drill):
    """Other drills allow a longer pause, because they share the machine."""
    drill.start(Librdkafka(_ROLES, drill.directory))
    with drill.measuring():
        route = cutover.as_json(drill.engine, "switchover", ROUTE, "--to", "local", "--yes")["route"]
    assert (route["active"], route["phase"], route["max_pause_ms"]) == ("LOCAL", "READY", 5000)
    drill.finish("local")


@pytest.mark.nightly
def test_applications_migrate_to_a_cluster_with_lower_leader_epochs(drill):
    drill.start(Librdkafka((*_ROLES, roles.COPY), drill.directory))
    drill.switch("local")
    drill.finish("local")


@pytest.mark.change
def test_java_applications_move_there_and_back(drill):
    _there_and_back(drill, Java(kafka.DEFAULT_VERSION, _ROLES, drill.directory))


@pytest.mark.nightly
def test_applications_move_between_twins_that_give_out_the_same_ids(start_cluster, new_drill):
    drill = new_drill(start_cluster(past=NEWBORN), start_cluster(past=NEWBORN))
    drill.link()
    drill.serve()
    _there_and_back(drill, Librdkafka((*_ROLES, roles.COPY), drill.directory))
