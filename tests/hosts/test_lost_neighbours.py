"""Engine hosts that lose a part of their network. Copying goes on without a person, and the status names the host."""

import shutil
import subprocess
import time

import pytest

from tests.hosts.rig import ENGINES, EXAMPLE, MARKS, REMOTE_ENGINE, SOURCE
from tests.support import produce, topics

pytestmark = MARKS

LEADER, FOLLOWER, WITNESS = ENGINES
_ROLES = pytest.mark.parametrize("host", [LEADER, FOLLOWER], ids=["leader", "follower"])
_SOURCE_IS_BLAMED = {"SOURCE_DOWN", "SOURCE_PARTLY_DOWN", "REMOTE_DOWN"}


@pytest.mark.change
@pytest.mark.nightly(but="leader")
@_ROLES
def test_a_host_loses_the_source(scenario, host):
    scenario.start_all()
    with scenario.load():
        scenario.network.cut(host, [SOURCE])
        scenario.wait_for_progress(WITNESS)
        scenario.wait_for_problem(WITNESS, "PROCESS_CUT_OFF", f"host {host} cannot")
        printed = scenario.run("status", code=1)
        assert f"host {host} cannot" in printed
        assert "failover" not in printed
        scenario.network.repair()
        scenario.wait(lambda: not scenario.status(WITNESS)[0], "the end of the problem")
    assert not scenario.seen & _SOURCE_IS_BLAMED
    assert not any(process.exits for process in scenario.engines.values())


@pytest.mark.nightly
@_ROLES
def test_a_host_loses_the_destination(scenario, host):
    scenario.start_all()
    with scenario.load():
        scenario.network.cut(host, scenario.rig.brokers)
        scenario.wait_for_progress(WITNESS)
        scenario.wait_for_problem(WITNESS, "PROCESS_GONE", host)
        assert not scenario.is_ready(host)
        assert f"on {host} does not respond" in scenario.run("status", code=1)
        scenario.network.repair()
        scenario.wait_until_healthy()
        scenario.wait_for_progress(WITNESS)
    assert not scenario.seen & _SOURCE_IS_BLAMED


@pytest.mark.nightly
@_ROLES
def test_a_host_loses_its_peers(scenario, host):
    scenario.start_all()
    with scenario.load():
        scenario.network.cut(host, ENGINES)
        scenario.wait_for_problem(LEADER, "PROCESS_NOT_JOINED", FOLLOWER)
        scenario.wait_for_progress(LEADER)
        scenario.network.repair()
        scenario.wait_until_healthy()
        scenario.wait_for_progress(LEADER)
    assert not scenario.seen & _SOURCE_IS_BLAMED


@pytest.mark.nightly
def test_all_hosts_lose_the_destination(scenario):
    scenario.start_all()
    with scenario.load():
        for host in ENGINES:
            scenario.network.cut(host, scenario.rig.brokers)
        # Long enough for all sessions to expire, and for the source to count as silent.
        end = time.monotonic() + 30
        for host in ENGINES:
            scenario.wait_for_problem(host, "NO_LEADER")
            assert not scenario.is_ready(host)
        scenario.wait(lambda: all(map(scenario.status, ENGINES)) and time.monotonic() > end, "the outage to last")
        assert "NO_LEADER" in scenario.run("status", code=1)
        scenario.network.repair()
        scenario.wait_for_progress(WITNESS)
        scenario.wait_until_healthy()
    assert not scenario.seen & _SOURCE_IS_BLAMED


@pytest.mark.nightly
def test_hosts_that_cannot_join_are_named_with_the_cause(scenario):
    own = scenario.rig.directory / "without-client-auth"  # In this folder, the guard finds the process.
    files = shutil.copytree(scenario.rig.directory / WITNESS, own / WITNESS)
    for name in ("ca.pem", "ca.key"):
        shutil.copy(scenario.rig.directory / name, own)
    script = (EXAMPLE / "make-certificates.sh").read_text().replace(",clientAuth", "")
    subprocess.run(["sh", "-c", script, "sh", WITNESS], cwd=own, check=True, capture_output=True)
    scenario.network.cut(FOLLOWER, [LEADER])
    scenario.start_leader()
    scenario.start(FOLLOWER)
    scenario.start(WITNESS, files)
    with scenario.load():
        scenario.wait_for_problem(LEADER, "PROCESS_NOT_JOINED", FOLLOWER, f"{LEADER}:7173", "there was no response")
        scenario.wait_for_problem(LEADER, "PROCESS_NOT_JOINED", WITNESS, "clientAuth")
        assert [scenario.is_ready(host) for host in ENGINES] == [True, False, False]
        scenario.wait_for_progress(LEADER)


@pytest.mark.nightly
def test_the_local_hosts_take_over_from_a_lost_process_at_the_remote_site(scenario):
    scenario.start_all()
    scenario.start(REMOTE_ENGINE)
    scenario.run("mirror", "reverse-and-start", scenario.topic)
    scenario.source, scenario.destination = scenario.destination, scenario.source
    scenario.wait_until_healthy()
    with scenario.load():
        scenario.wait_for_progress(LEADER)
        scenario.network.cut(REMOTE_ENGINE, scenario.network)
        scenario.wait_for_progress(LEADER)
        scenario.wait_for_problem(LEADER, "PROCESS_GONE", REMOTE_ENGINE)
        scenario.network.repair()
        scenario.wait_until_healthy()
        scenario.wait_for_progress(LEADER)
    assert not any(scenario.engines[host].exits for host in ENGINES)


@pytest.mark.nightly
def test_a_synchronous_route_goes_on_and_fails_over_without_its_leader(scenario):
    gateway = f"{scenario.network['client'].address}:9192"
    scenario.start_all()
    scenario.run("route", "create", "apps", "--link=dr", f"--advertise={gateway}", "--acknowledge=sync")
    scenario.start_gateway("apps", gateway)
    scenario.wait(lambda: "IN_SYNC" in scenario.run("route", "describe", "apps"), "the route to be in sync")
    with scenario.load(gateway):
        scenario.wait_for_progress(WITNESS)
        scenario.network.cut(LEADER, scenario.rig.brokers)
        scenario.wait_for_progress(WITNESS)
    scenario.network.cut(SOURCE, scenario.network)
    scenario.wait_for_problem(WITNESS, "SOURCE_DOWN")
    scenario.run("failover", "dr", "--yes")
    before = topics.log_ends(scenario.destination, scenario.topic)[0]
    produce.write(gateway, scenario.topic, produce.varied(10, 1))
    assert topics.log_ends(scenario.destination, scenario.topic)[0] == before + 10
