"""Flaws of librdkafka in any rebalance, which a switchover could be blamed for. No gateway takes part."""

import json
import os
import time
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from kio.schema.leave_group.v1.request import LeaveGroupRequest

from tests.comparison.libraries.librdkafka import LIBRARIES
from tests.comparison.scenario import PASSWORD, USER, Adapter, Member
from tests.support import calls, groups, produce, topics
from tests.support.waiting import wait_until

_MODES = ("cooperative-batches", "cooperative-positions")
_GROUPS, _ROUNDS = 4, 4
_RECORDS, _COMMITTED = 200, 150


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


@pytest.mark.nightly
@pytest.mark.parametrize(
    "library", [pytest.param(each, id=each.id, marks=pytest.mark.needs(*each.needs)) for each in LIBRARIES]
)
def test_only_excused_versions_skip_records(library, start_cluster, log_directory):
    cluster = start_cluster(users={USER: PASSWORD}, settings={"super.users": f"User:ANONYMOUS;User:{USER}"})
    adapter = Adapter(library, "rebalances")
    topics.create_many(cluster.bootstrap_servers, [adapter.plain, "other"], 2)
    modes = {f"{mode}-{number}": mode for mode in _MODES for number in range(_GROUPS)}
    readers = [
        Member(adapter, group, "consume", {"topic": adapter.plain, "mode": mode, "group": group})
        for group, mode in modes.items()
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
                for group in modes:
                    others.enter_context(_join(cluster, group))
                read_beyond_a_heartbeat()
            read_beyond_a_heartbeat()
            for group in modes:
                _evict(cluster, group)
            read_beyond_a_heartbeat()
    skips = {mode: sum(_skipped(reader) for reader in readers if reader.task["mode"] == mode) for mode in _MODES}
    print(f"{library.id} has skipped records this many times: {skips}")  # noqa: T201 - the result of the test
    assert [mode for mode in _MODES if skips[mode]] == [
        mode for mode in _MODES if library.excuse(f"consumer-{mode}", "lost")
    ]


def _first_offset_after_an_early_revocation(bootstrap, topic):
    """Take partition 1 from a consumer while it asks for its start, give it back, and return the first offset read."""
    statistics = {}
    settings = {"bootstrap.servers": bootstrap, "group.id": topic, "enable.auto.commit": False}
    settings |= {"statistics.interval.ms": 100, "stats_cb": lambda text: statistics.update(json.loads(text))}
    with closing(Consumer(settings)) as consumer:
        consumer.incremental_assign([TopicPartition(topic, 0, 0)])
        consumer.poll(0.3)  # The fetch of this empty partition now waits at the broker, and ListOffsets behind it.
        consumer.incremental_assign([TopicPartition(topic, 1, OFFSET_BEGINNING)])
        time.sleep(0.03)  # Lets the request leave. If it has not, the caller tries again.
        consumer.incremental_unassign([TopicPartition(topic, 1)])

        def has_fetched_it_anyway():
            consumer.poll(0.1)
            return statistics["topics"][topic]["partitions"]["1"]["fetchq_cnt"] == _RECORDS

        wait_until(has_fetched_it_anyway, "the records of the revoked partition", deadline=5)
        consumer.incremental_assign([TopicPartition(topic, 1)])
        return consumer.poll(60).offset()


@pytest.mark.nightly
def test_a_partition_that_is_revoked_while_its_start_is_looked_up_can_be_read_again(source_cluster, topic_name):
    """The late response starts the fetcher again. A later assignment lets its records through before it outdates them.

    When this test fails, librdkafka is repaired: remove the flaw from `docs/client-flaws.toml`, and `needs_offsets` from
    the applications of the drill.
    """
    bootstrap = source_cluster.bootstrap_servers
    topics.create(bootstrap, topic_name, 2, is_empty=True)
    produce.write(bootstrap, topic_name, [replace(record, partition=1) for record in produce.random_bytes(_RECORDS)])
    groups.commit(bootstrap, topic_name, topic_name, {1: _COMMITTED})
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})  # As on a busy machine, the application's thread displaces the library's.
    try:
        wait_until(lambda: _first_offset_after_an_early_revocation(bootstrap, topic_name) == 0, "offset 0 to be read")
    finally:
        os.sched_setaffinity(0, cores)
