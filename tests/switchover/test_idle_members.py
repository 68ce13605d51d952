"""A member of KIP-848 reports only changes of its partitions, so one without any never confirms a handover."""

import json
from datetime import timedelta

import pytest
from kio.schema.consumer_group_heartbeat.v0.request import ConsumerGroupHeartbeatRequest

from tests.support import calls
from tests.support.waiting import wait_until

pytestmark = pytest.mark.nightly


def test_a_member_that_still_waits_for_its_first_partition_does_not_stall_its_group(drill):
    def heartbeat(member, epoch, **fields):
        request = ConsumerGroupHeartbeatRequest(
            group_id=drill.name, member_id=member, member_epoch=epoch, topic_partitions=(), **fields
        )
        return calls.call(("127.0.0.1", drill.ports.start), request)

    calls.coordinator_of(drill.clusters["remote"], drill.name, calls.GROUP)
    joining = {"rebalance_timeout": timedelta(minutes=5), "subscribed_topic_names": (drill.inputs[0],)}
    owner, waiting = (heartbeat(member, 0, **joining) for member in ("owner", "waiting"))
    assert owner.assignment.topic_partitions
    assert not waiting.assignment.topic_partitions

    assert json.loads(drill.command("local", "--no-wait").stdout)["is_started"]
    wait_until(lambda: drill.route()["phase"] == "SETTLING", "the handover")
    heartbeat("owner", owner.member_epoch, subscribed_topic_names=())
    wait_until(lambda: drill.route()["phase"] == "READY", "the end of the switchover")
    assert not drill.route()["switchover"]["warnings"]
