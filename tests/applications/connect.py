"""Distributed Kafka Connect: a file source with exactly-once support writes a topic, and a file sink reads it."""

import json
import urllib.request
from collections import Counter

from clusterlink_engine.devkit import jars, ports
from tests.applications.application import Application, slow_fetches
from tests.support.waiting import wait_until

_CONVERTER = "org.apache.kafka.connect.storage.StringConverter"


class Connect(Application):
    """One worker. Its connectors are created once, so after a move it has to find them in its mirrored topics."""

    def __init__(self, name, directory):
        super().__init__(name, directory)
        self.group = f"connect-{name}-sink"
        self._storage = {kind: f"{name}-{kind}" for kind in ("config", "offset", "status")}
        self.topics += self._storage.values()
        self._source_file, self._sink_file = directory / "source.txt", directory / "sink.txt"
        self._source_file.touch()
        self._sink_file.touch()
        self._url = ""

    def install(self, cluster):
        super().install(cluster)
        self._create("source", "FileStreamSource", file=str(self._source_file), topic=self.input)
        self._create("sink", "FileStreamSink", file=str(self._sink_file), topics=self.input)

    def _results(self):
        return Counter(self._sink_file.read_text().split())

    def _write(self, lines):
        """Append lines to the file, and wait until they are in the topic.

        A source connector is a producer without a group, so the engine cannot know what it has left to do.
        """
        with self._source_file.open("a") as file:
            file.writelines(f"{line}\n" for line in lines)
        wait_until(
            lambda: {line for _, line in self._committed(self.input)}.issuperset(lines),
            "the source connector",
            pause=0.2,
        )

    def _launch(self):
        self._url = f"http://127.0.0.1:{ports.free_port()}"
        values = {
            "bootstrap.servers": self.bootstrap,
            "group.id": f"{self.name}-workers",
            "listeners": self._url,
            "plugin.discovery": "service_load",
            "key.converter": _CONVERTER,
            "value.converter": _CONVERTER,
            "exactly.once.source.support": "enabled",
            "offset.flush.interval.ms": 500,
            "offset.storage.partitions": 2,
            "status.storage.partitions": 2,
            "producer.batch.size": 150,
            **slow_fetches("consumer."),
        }
        for kind, topic in self._storage.items():
            values |= {f"{kind}.storage.topic": topic, f"{kind}.storage.replication.factor": -1}
        class_path = ":".join(jars.class_path(self.version, one) for one in ("connect-runtime", "connect-file"))
        self._run(class_path, "org.apache.kafka.connect.cli.ConnectDistributed", self._properties(values))

    def _create(self, role, connector, **config):
        body = json.dumps({"connector.class": connector, **config}).encode()
        url = f"{self._url}/connectors/{self.name}-{role}/config"
        request = urllib.request.Request(url, body, {"Content-Type": "application/json"}, method="PUT")  # noqa: S310

        def is_accepted():
            with urllib.request.urlopen(request, timeout=60):  # noqa: S310 - the worker on loopback
                return True

        wait_until(is_accepted, f"the worker to accept the {role} connector", pause=0.5)
