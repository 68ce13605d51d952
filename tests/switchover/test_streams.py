"""Kafka Streams with `exactly_once_v2` moves while it counts."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from tests.applications.application import PARTITIONS
from tests.applications.streams import Streams
from tests.support import topics
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@contextmanager
def _fed(application):
    ended = threading.Event()

    def feed():
        while not ended.wait(0.2):
            application.feed(9)

    with ThreadPoolExecutor(1) as pool:
        feeding = pool.submit(feed)
        try:
            yield
        finally:
            ended.set()
        feeding.result()


def _wait_for_results(application):
    expected = application.expected(list(application.lines))
    wait_until(lambda: not expected - application.results(), 120, "the counts of all lines so far", 0.5)


def test_the_counts_are_exact_after_a_move_there_and_back(drill, source_cluster):
    application = Streams(drill.name, drill.directory)
    for topic in (application.input, application.output):
        topics.create(source_cluster.bootstrap_servers, topic, PARTITIONS)
    application.start(SimpleNamespace(bootstrap_servers=drill.bootstrap))
    try:
        application.feed(30)
        _wait_for_results(application)
        drill.mirror(*application.topics)
        with _fed(application):
            for side in ("local", "remote"):
                drill.switch(side)
                _wait_for_results(application)
        _wait_for_results(application)
        application.stop()
    finally:
        application.kill()
    assert application.results() == application.expected(application.lines)
    drill.finish("remote")
