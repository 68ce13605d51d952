"""Kafka Streams with `exactly_once_v2` behind a route. It counts a steady flow of lines."""

import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from tests.applications.application import PARTITIONS
from tests.applications.streams import Streams
from tests.support import aging
from tests.support.waiting import MAX_WAIT, wait_until

_LINES, _FEED_SECONDS = 6, 0.5


class WordCount(Streams):
    """The application, with a client that feeds it and one that follows its counts. All use the route.

    Attributes:
        times: Times at which counts have arrived, in milliseconds.
    """

    def __init__(self, drill):
        super().__init__(f"{drill.name}-words", drill.directory / "streams")
        self.directory.mkdir()
        self.settings |= {"session.timeout.ms": 45_000, "transaction.timeout.ms": 60_000, "commit.interval.ms": 1000}
        self.times = []
        self._drill = drill
        self._counts, self._faults = Counter(), []
        self._is_fed, self._has_ended = threading.Event(), threading.Event()
        self._producer, self._is_exact = None, True

    @contextmanager
    def running(self, *, is_exact=True):
        """Start the application and mirror its topics. If `is_exact`, assert that it counts each word once."""
        self._is_exact = is_exact
        self._drill.create(self.input, self.output, partitions=PARTITIONS)
        self.start(SimpleNamespace(bootstrap_servers=self._drill.bootstrap))
        self._is_fed.set()
        with ThreadPoolExecutor(1) as pool:
            clients = pool.submit(self._feed_and_follow)
            try:
                self.wait_for_progress()  # By then it has created its internal topics.
                self._drill.mirror(*self.topics)
                yield self
                self._is_fed.clear()
                if is_exact:
                    self._wait(lambda: self._counts == self.expected(self.lines), "the counts of all lines")
                    self.assert_has_committed()
            finally:
                self._has_ended.set()
                self.kill()
            clients.result()
        assert not is_exact or self.results() == self.expected(self.lines)

    def wait_for_progress(self):
        before = len(self.times)
        self._wait(lambda: len(self.times) > before, "Kafka Streams to count")

    def _wait(self, condition, what):
        wait_until(lambda: self._faults or condition(), what, pause=0.1)
        assert not self._faults, self._faults[:10]

    def _feed_and_follow(self):
        common = {"bootstrap.servers": self.bootstrap, "client.id": "words", "log_level": 0}
        self._producer = Producer({**common, "enable.idempotence": True})
        consumer = Consumer({**common, "group.id": f"{self.name}-counts", "enable.auto.commit": False})
        consumer.assign([TopicPartition(self.output, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        while not self._has_ended.wait(_FEED_SECONDS):
            if self._is_fed.is_set():
                self.feed(_LINES)
            for message in consumer.consume(100_000, 0):
                self._follow(message)
        consumer.close()
        assert self._producer.flush(MAX_WAIT) == 0

    def _follow(self, message):
        if not message.error() and aging.is_old(message.key().decode()):
            return
        # The cache of Kafka Streams may skip a count, but it never repeats one.
        if message.error() or (self._is_exact and int(message.value()) <= self._counts[message.key().decode()]):
            self._faults.append(
                (message.error(), message.partition(), message.offset(), message.key(), message.value())
            )
        else:
            self._counts[message.key().decode()] = int(message.value())
            self.times.append(time.time_ns() // 1_000_000)

    def _write(self, lines):
        for at, line in enumerate(lines):
            self._producer.produce(self.input, line, partition=at % PARTITIONS)
