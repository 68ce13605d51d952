"""A second team on a cluster. The link has no permission on its topic or its group, and must not disturb them."""

import threading

from confluent_kafka import Consumer

from tests.operators import logs
from tests.operators.snapshot import Violation
from tests.support import topics
from tests.support.waiting import wait_until

TOPIC, GROUP = "team-orders", "team-billing"


class OtherTeam:
    """Topic with some records, and a group whose member keeps running until `close`."""

    def __init__(self, cluster):
        self._cluster = cluster
        topics.create(cluster.bootstrap_servers, TOPIC, 1, config={"retention.ms": "-1"}, is_empty=True)
        logs.append(cluster, TOPIC, 0, [(b"key", b"of the other team")], -1)
        self._log = logs.read(cluster)[TOPIC]
        settings = {"group.id": GROUP, "auto.offset.reset": "earliest", "log_level": 0}
        self._consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
        self._is_assigned, self._is_closed = threading.Event(), threading.Event()
        self._consumer.subscribe([TOPIC], on_assign=lambda *_: self._is_assigned.set())
        self._thread = threading.Thread(target=self._consume, name=GROUP)
        self._thread.start()

    def _consume(self):
        while not self._is_closed.is_set():
            self._consumer.poll(0.2)

    def check(self):
        """Raise a violation if its topic has changed."""
        wait_until(self._is_assigned.is_set, "the other team's consumer to have its partition")
        if (now := logs.read(self._cluster).get(TOPIC)) != self._log:
            raise Violation(3, "another team's topic changes", f"it was {self._log}, and is {now}")

    def close(self):
        """Stop the consumer. Its broker must be running."""
        self._is_closed.set()
        self._thread.join()
        self._consumer.close()
