"""The coordinator of a group changes while the group is handed over."""

import struct
import time

import pytest
from kafka.protocol.consumer.group import JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse

from tests.support import raw
from tests.support.waiting import wait_until
from tests.switchover import disaster

pytestmark = pytest.mark.nightly

_TIMEOUT_MS = 300_000
_WITHOUT_TOPICS = struct.pack(">hii", 0, 0, -1)


def _call(drill, request, kind):
    def accepted():
        with raw.Connection("127.0.0.1", drill.ports.start) as connection:
            response = connection.call(request, kind, 2)
        return None if response.error_code else response

    return wait_until(accepted, "the coordinator")


def _join(drill, member_id=""):
    request = JoinGroupRequest(
        group_id=drill.name,
        member_id=member_id,
        session_timeout_ms=_TIMEOUT_MS,
        rebalance_timeout_ms=_TIMEOUT_MS,
        protocol_type="consumer",
        protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=_WITHOUT_TOPICS)],
    )
    return _call(drill, request, JoinGroupResponse)


def _sync(drill, joined):
    request = SyncGroupRequest(group_id=drill.name, member_id=joined.member_id, generation_id=joined.generation_id)
    _call(drill, request, SyncGroupResponse)


def test_a_placeholder_that_a_new_coordinator_has_loaded_does_not_stall_its_group(
    new_drill, start_cluster, destination_cluster
):
    drill = new_drill(start_cluster(), destination_cluster)  # Other tests must not depend on the killed broker.
    drill.link()
    drill.serve()
    drill.command("local")
    _sync(drill, first := _join(drill))
    drill.command("remote", "--no-wait")
    wait_until(lambda: drill.route()["phase"] == "SETTLING", "the handover")
    _join(drill, first.member_id)  # The placeholder has left, but the coordinator stores that only after a sync.
    time.sleep(2)  # The engine would repeat a request that the kill interrupts.

    (broker,) = drill.clusters["remote"].nodes
    broker.kill()
    disaster.revive(drill.clusters["remote"])

    joined = _join(drill)
    assert [member.member_id for member in joined.members] == [joined.member_id]
    _sync(drill, joined)
    wait_until(lambda: drill.route()["phase"] == "READY", "the end of the switchover")
