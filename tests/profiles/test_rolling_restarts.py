"""Count the partitions that rolling restarts fail where gaps are filled with empty transactions.

A failed partition is counted, and does not fail the test. A partition that is neither FAILED nor exact does.
`CLUSTERLINK_TEST_RESTARTS` is the number of rolling restarts. Run with `-s` to see the counts.
"""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import pytest
from confluent_kafka import Producer

from clusterlink_engine.settings import Replication
from clusterlink_proto import v1
from tests.support import topics
from tests.support.clusters import DESTINATION
from tests.support.compare import compare_topics
from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = pytest.mark.nightly

_RESTARTS = int(os.environ.get("CLUSTERLINK_TEST_RESTARTS", "1"))

# Each transaction has this many records in every partition. An aborted one leaves a gap of several offsets.
_PARTITIONS, _RECORDS, _ABORT_EVERY, _INTERVAL_SECONDS = 12, 3, 5, 0.2


@pytest.mark.timeout(600 + 300 * _RESTARTS)
def test_rolling_restarts_under_transactional_load(source_cluster, start_cluster, start_engine, topic_name):
    cluster = start_cluster(nodes=3, past=DESTINATION)
    defaults = Replication().model_dump(include={"watch_interval_ms", "grace_ms", "session_ms"})
    engine = start_engine(
        cluster.bootstrap_servers, settings={"replication": {**defaults, "gap_filling": "transactions"}}
    )
    there, here = source_cluster.bootstrap_servers, cluster.bootstrap_servers
    engine.create_link("link", there)
    rows = engine.links.CheckLink(v1.CheckLinkRequest(name="link"), timeout=MAX_WAIT).checks
    assert any("a restart of a broker" in row.detail for row in rows), "`link check` does not warn"
    counts = []
    for number in range(1, _RESTARTS + 1):
        topic = f"{topic_name}-{number}"  # A new topic, so that partitions never run out.
        topics.create_many(there, [topic], _PARTITIONS)
        engine.create_mirror("link", topic)
        engine.wait_until_caught_up(topic, source_cluster)
        so_far = []
        with _transactional_load(there, topic):
            for node in cluster.nodes:
                _wait_for_copying(engine, there, topic)
                so_far.append(len(_failed(engine, topic)))
                node.restart()
                wait_until(lambda: _is_in_sync(cluster), "all replicas to be in sync", pause=0.5)
        failed = _exact_or_failed(engine, there, here, topic)
        counts.append([after - before for before, after in itertools.pairwise([0, *so_far[1:], len(failed)])])
        print(f"\nrolling restart {number}: failed partitions by restarted broker {counts[-1]}")  # noqa: T201
        engine.delete_mirror(topic)
    print(  # noqa: T201
        f"\n{sum(map(sum, counts))} of {_RESTARTS * _PARTITIONS} partitions failed, "
        f"in {sum(map(any, counts))} of {_RESTARTS} rolling restarts"
    )


@contextmanager
def _transactional_load(bootstrap, topic):
    ends = Event()

    def write():
        writer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic, "linger.ms": 5})
        writer.init_transactions(MAX_WAIT)
        writer.list_topics(topic, MAX_WAIT)
        for number in itertools.count(1):
            writer.begin_transaction()
            for index in range(_PARTITIONS * _RECORDS):
                writer.produce(topic, b"%d-%d" % (number, index), partition=index % _PARTITIONS)
            writer.flush(MAX_WAIT)
            (writer.commit_transaction if number % _ABORT_EVERY else writer.abort_transaction)(MAX_WAIT)
            if ends.wait(_INTERVAL_SECONDS):
                return

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            ends.set()
        writing.result()


def _partitions(engine, topic):
    return engine.mirror(topic).partitions


def _failed(engine, topic):
    return {one.partition: one.error for one in _partitions(engine, topic) if one.error}


def _wait_for_copying(engine, there, topic):
    """Wait until each partition has failed, or has more than the source has now. An idle engine could not fail."""
    ends = topics.log_ends(there, topic)
    wait_until(
        lambda: all(one.error or one.log_end_offset > ends[one.partition] for one in _partitions(engine, topic)),
        "each partition to be copied or FAILED",
        pause=0.3,
        deadline=300,
    )


def _exact_or_failed(engine, there, here, topic):
    """Require that each partition that has not failed is exact. Return the failed ones."""

    def has_settled():
        ends = topics.log_ends(there, topic)
        return all(one.error or one.log_end_offset == ends[one.partition] for one in _partitions(engine, topic))

    def is_exact():
        found = compare_topics(there, here, topic, raw=False)
        assert not found.differences, str(found)
        assert {one.partition for one in found.partitions if one.count} <= _failed(engine, topic).keys(), str(found)
        return True

    wait_until(lambda: has_settled() and is_exact(), "each partition to be exact or FAILED", pause=0.5, deadline=300)
    failed = _failed(engine, topic)
    assert set(failed.values()) <= {"FOREIGN_WRITE"}, engine.mirror(topic)
    return sorted(failed)


def _is_in_sync(cluster):
    found = topics.admin(cluster.bootstrap_servers).list_topics(timeout=10).topics.values()
    return all(len(each.isrs) == len(cluster.nodes) for topic in found for each in topic.partitions.values())
