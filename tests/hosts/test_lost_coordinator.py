"""The machine of the engine's group coordinator vanishes, and two other brokers remain."""

import pytest
from kafka.protocol.metadata.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse

from tests.hosts.rig import ENGINES, MARKS
from tests.support import raw

pytestmark = [*MARKS, pytest.mark.nightly]

BROKERS = 3


def test_no_engine_ends(scenario):
    scenario.start_all()
    request = FindCoordinatorRequest(key=f"clusterlink-_{scenario.topic}", key_type=0)
    with raw.Connection(scenario.network["local-1"].address, 9092) as broker:
        lost = f"local-{broker.call(request, FindCoordinatorResponse, 2).node_id}"
    remaining = [scenario.network[name].address for name in scenario.rig.brokers if name != lost]
    scenario.destination = ",".join(f"{address}:9092" for address in remaining)
    with scenario.load():
        scenario.network.cut(lost, scenario.network)
        scenario.wait_for_progress(ENGINES[0])
        scenario.wait_until_healthy()
        scenario.network.repair()
        scenario.wait_for_progress(ENGINES[0])
    assert [process.exits for process in scenario.engines.values()] == [0, 0, 0]
