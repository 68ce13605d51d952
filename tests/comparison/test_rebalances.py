"""Which versions of librdkafka skip records if a rebalance interrupts `consume()`. No gateway takes part."""

from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer
from kio.schema.leave_group.v1.request import LeaveGroupRequest

from tests.comparison.libraries.librdkafka import LIBRARIES
from tests.comparison.scenario import PASSWORD, USER, Adapter, Member
from tests.support import calls, topics
from tests.support.waiting import wait_until

_MODES = ("cooperative-batches", "cooperative-positions")
_GROUPS, _ROUNDS = 4, 4


def _join(cluster, group):
    """Let a member join that takes no partition away."""
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "partition.assignment.strategy": "cooperative-sticky"}
    consumer = Consumer(settings | {"group.id": group})
    consumer.subscribe(["other"])
    return closing(consumer)


def _evict(cluster, group):
    """Let the coordinator forget the members, like the one that they find after a failover."""
    client = topics.admin(cluster.bootstrap_servers)
    for member in client.describe_consumer_groups([group])[group].result(60).members:
        request = LeaveGroupRequest(group_id=group, member_id=member.member_id)
        calls.send(calls.coordinator_of(cluster, group, calls.GROUP), request)


def _skipped(member):
    read = {(event["partition"], event["offset"]) for event in member.events if event["event"] == "read"}
    return sum((partition, offset - 1) not in read for partition, offset in read if offset)


@pytest.mark.slow
@pytest.mark.parametrize(
    "library", [pytest.param(each, id=each.id, marks=pytest.mark.needs(*each.needs)) for each in LIBRARIES]
)
def test_only_excused_versions_skip_records(library, start_cluster, log_directory):
    cluster = start_cluster(users={USER: PASSWORD}, settings={"super.users": f"User:ANONYMOUS;User:{USER}"})
    adapter = Adapter(library, "rebalances")
    topics.create_many(cluster.bootstrap_servers, [adapter.plain, "other"], 2)
    groups = {f"{mode}-{number}": mode for mode in _MODES for number in range(_GROUPS)}
    readers = [
        Member(adapter, group, "consume", {"topic": adapter.plain, "mode": mode, "group": group})
        for group, mode in groups.items()
    ]

    def read_beyond_a_heartbeat():
        goals = [(reader, reader.records + 45) for reader in readers]
        wait_until(lambda: adapter.collect() or all(reader.records > goal for reader, goal in goals), "more records")

    with ExitStack() as stack:
        adapter.launch(cluster.sasl_bootstrap_servers, log_directory, stack)
        for member in (*readers, Member(adapter, "producer", "produce", {"topic": adapter.plain, "mode": "default"})):
            adapter.start(member)
        read_beyond_a_heartbeat()
        for _ in range(_ROUNDS):
            with ExitStack() as others:
                for group in groups:
                    others.enter_context(_join(cluster, group))
                read_beyond_a_heartbeat()
            read_beyond_a_heartbeat()
            for group in groups:
                _evict(cluster, group)
            read_beyond_a_heartbeat()
    skips = {mode: sum(_skipped(reader) for reader in readers if reader.task["mode"] == mode) for mode in _MODES}
    print(f"{library.id} has skipped records this many times: {skips}")  # noqa: T201 - the result of the test
    assert [mode for mode in _MODES if skips[mode]] == [
        mode for mode in _MODES if library.excuse(f"consumer-{mode}", "lost")
    ]
