"""Retention and Kafka Streams delete records at any time, also while the engine compares two topics."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support import topics
from tests.support.cutover import RECORDS, add_records, linked
from tests.support.set_aside import in_topic

pytestmark = pytest.mark.change


def test_a_failback_compares_again(source_cluster, destination_cluster, start_engine, topic_name):
    old, new, name = source_cluster, destination_cluster, topic_name
    engine = linked(old, start_engine(), name, [name])
    engine.run("failover", "link", "--yes")
    add_records(new, name, 10)
    engine.crash_at("compare:1:frozen")
    with ThreadPoolExecutor(1) as operator:
        failback = operator.submit(engine.run, "failback", "link", "--yes", "--quiet-for", "1s")
        engine.wait_until_frozen()
        topics.delete_records(new.bootstrap_servers, name, {0: RECORDS})
        os.kill(engine.pid, signal.SIGCONT)
        failback.result()
    assert len(in_topic(new, name) & in_topic(old, name)) == 10
