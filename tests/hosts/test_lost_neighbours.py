"""Engine hosts that lose a part of their network. Copying goes on without a person, and the status names the host."""

import pytest

from tests.hosts.rig import ENGINES, MARKS, SOURCE

pytestmark = MARKS

LEADER, FOLLOWER, WITNESS = ENGINES
_ROLES = pytest.mark.parametrize("host", [LEADER, FOLLOWER], ids=["leader", "follower"])
_SOURCE_IS_BLAMED = {"SOURCE_DOWN", "SOURCE_PARTLY_DOWN", "REMOTE_DOWN"}


@pytest.mark.slow_except("leader")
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
