"""Sources that omit aborted transactions from the list in a response."""

import asyncio
import random
import struct
from contextlib import closing
from unittest.mock import AsyncMock

import pytest
from confluent_kafka import Producer

from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from tests.profiles.profile import REMOTE, Profile
from tests.profiles.proxy import ProfileProxy, limited
from tests.profiles.tiered import TieredSource
from tests.support import raw, reading, topics
from tests.support.compare import assert_mirrors
from tests.support.schemas import Codec
from tests.support.waiting import MAX_WAIT, wait_until

_PROFILE = Profile("omitted aborts", "", side=REMOTE, versions={"Fetch": 13})
_SMALL_FETCHES = {"replica.fetch.max.bytes": "20000"}


class _Omitting(ProfileProxy):
    """Lists only the aborted transactions that have begun in the first batch, which is the worst case of KAFKA-17801."""

    lists_none = False

    async def respond(self, name, version, request, forward):
        response = await super().respond(name, version, request, forward)
        if name != "Fetch":
            return response
        codec = Codec("FetchResponse", version)
        head = response[: 4 + codec.is_flexible]
        found = codec.decode(response[len(head) :])
        for partition in (each for topic in found["Responses"] for each in topic["Partitions"]):
            if partition["Records"] and partition["AbortedTransactions"]:
                first = -1 if self.lists_none else struct.unpack_from(">q", partition["Records"])[0]
                listed = partition["AbortedTransactions"]
                partition["AbortedTransactions"] = [each for each in listed if each["FirstOffset"] <= first]
        return head + codec.encode(found)


def _write(bootstrap, topic, sizes, rounds):
    """Write overlapping transactions with a batch of each size. Every second one is aborted. Return the visible records."""
    writers = [Producer({"bootstrap.servers": bootstrap, "transactional.id": f"{topic}-{name}"}) for name in "ab"]
    for writer in writers:
        writer.init_transactions(MAX_WAIT)
    for _ in range(rounds):
        for writer in writers:
            writer.begin_transaction()
        for size in sizes:
            for writer, key in zip(writers, (b"committed", b"aborted"), strict=True):
                writer.produce(topic, bytes(size), key, partition=0)
                writer.flush(MAX_WAIT)
        writers[0].commit_transaction(MAX_WAIT)
        writers[1].abort_transaction(MAX_WAIT)
    return rounds * len(sizes)


async def _read_by_engine(bootstrap, name):
    """Return the number of records that a repair or a replay would see."""
    with closing(Cluster(Side.REMOTE, [bootstrap], Security())) as cluster:
        topic = (await cluster.topics([name]))[name]
        at, end = LogOffset(name, topic.topic_id, 0, 0), (await asyncio.to_thread(topics.log_ends, bootstrap, name))[0]
        portions = committed_batches(cluster, topic.partitions[0].leader, at, end, AsyncMock())
        return sum([each.header.records async for batches in portions for each in batches])


@pytest.mark.change
def test_nothing_aborted_is_copied_and_verify_agrees(source_cluster, destination_cluster, start_engine, topic_name):
    there, here = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(there, topic_name, is_empty=True)
    visible = _write(there, topic_name, [10] * 8, 3) + _write(there, topic_name, [3000, 10, 9000] * 2, 5)
    with limited(source_cluster, _PROFILE, _Omitting) as remote:
        engine = start_engine()
        engine.create_link("link", remote, config=_SMALL_FETCHES)
        engine.create_mirror("link", topic_name)
        engine.wait_until_caught_up(topic_name, source_cluster)
        assert_mirrors(there, here, topic_name, raw=False, records=visible)
        assert reading.visible(remote, topic_name) != reading.visible(there, topic_name), "a consumer is fooled"
        engine.verify("link", topic_name)
        engine.kill()
        assert asyncio.run(_read_by_engine(remote, topic_name)) == visible


@pytest.mark.change
def test_a_source_that_never_lists_them_fails_the_partition(
    source_cluster, destination_cluster, start_engine, topic_name, monkeypatch
):
    there, here = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(there, topic_name, is_empty=True)
    visible = _write(there, topic_name, [9000] * 4, 1)
    monkeypatch.setattr(_Omitting, "lists_none", True)
    with limited(source_cluster, _PROFILE, _Omitting) as remote:
        engine = start_engine()
        engine.create_link("link", remote, config=_SMALL_FETCHES)
        engine.create_mirror("link", topic_name)
        wait_until(lambda: engine.state(topic_name) == "FAILED", "the failure")
        mirror = engine.mirror(topic_name)
        assert mirror.error == "ABORTED_RECORDS_COPIED"
        # The record at offset 7 arrives together with its marker.
        assert "within offsets 1 to 5. The mirror is exact below offset 1." in mirror.error_message
        assert engine.status().problems[0].actions[0].code == "REPAIR"

        monkeypatch.setattr(_Omitting, "lists_none", False)
        engine.rebuild(topic_name)
        engine.wait_until_caught_up(topic_name, source_cluster)
        assert_mirrors(there, here, topic_name, raw=False, records=visible)
        engine.kill()


@pytest.mark.nightly
def test_a_tiered_source_before_kafka_3_9_1(start_cluster, destination_cluster, start_engine, topic_name, tmp_path):
    source = TieredSource(start_cluster, "3.7.2", tmp_path)
    source.set_speed(1000, latency_ms=0)
    there = source.cluster.bootstrap_servers
    topics.create(there, topic_name, config={"remote.storage.enable": "true"}, is_empty=True)
    wait_until(lambda: topics.log_ends(there, topic_name), "the leader to have its log")
    visible = 0
    for sizes in ([200], [9000] * 3):
        # The broker measures a response from the index entry before its first batch. That is the large one here.
        raw.write(there, topic_name, raw.keyed([b"committed"], now_ms(), random.Random(0).randbytes(25_000)), 1)
        raw.write(there, topic_name, raw.keyed([b"committed"] * 2, now_ms()), 1)
        visible += 3 + _write(there, topic_name, sizes, 2)
    end = wait_until(lambda: topics.log_ends(there, topic_name), "the log end")[0]
    topics.alter(there, topic_name, {"local.retention.ms": "1"})
    wait_until(
        lambda: [int(each.stem) >= end for each in source.cluster.directory.glob(f"**/{topic_name}-0/*.log")] == [True],
        "the deletion of the local segments",
        pause=0.5,
    )
    engine = start_engine()
    engine.create_link("link", there, config=_SMALL_FETCHES)
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source.cluster)
    keys = [key for key, _ in reading.keys_and_values(destination_cluster.bootstrap_servers, topic_name)]
    assert keys == [b"committed"] * visible
    engine.verify("link", topic_name)
