"""Kafka Streams with exactly-once processing, a repartition topic and a state store: see `WordCount.java`."""

from collections import Counter
from pathlib import Path

from clusterlink_engine.devkit import jars
from tests.applications import programs
from tests.applications.application import Application
from tests.support import aging, groups

_COMMON_WORDS = 50


class Streams(Application):
    """Word count. A line has a word of its own, which shows a skip, and a common one, which needs the state.

    Attributes:
        settings: Settings of Kafka Streams for the next start.
    """

    results_per_line = 2
    library_version = ""
    """Version of Kafka Streams, if it is not that of the clusters."""

    def __init__(self, name, directory):
        super().__init__(name, directory)
        self.repartition, self.changelog = f"{name}-words-repartition", f"{name}-counts-changelog"
        self.topics += [self.repartition, self.changelog, self.output]
        self.settings = {
            "application.id": name,
            "processing.guarantee": "exactly_once_v2",
            "state.dir": str(directory / "state"),
            "max.poll.records": 50,
            # Streams does not leave its group when it stops, so a promote waits for this time.
            "session.timeout.ms": 10_000,
        }

    def _results(self):
        return Counter({word: int(count) for word, count in self._committed(self.output) if not aging.is_old(word)})

    def _inputs(self):
        return [self.input, self.repartition]

    def _line(self, number):
        return f"n{number} w{number % _COMMON_WORDS}"

    def _launch(self):
        libraries = jars.class_path(self.library_version or self.version, "kafka-streams")
        classes = programs.compiled(Path(__file__).with_name("WordCount.java"), libraries)
        properties = self._properties({**self.settings, "bootstrap.servers": self.bootstrap})
        self._run(f"{classes}:{libraries}", "WordCount", properties, self.input, self.output)


class StreamsProtocol(Streams):
    """The same with the rebalance protocol of KIP-1071, in which the broker assigns the tasks."""

    version = groups.SHARE_VERSION
    group_protocol = "streams"

    def __init__(self, name, directory):
        super().__init__(name, directory)
        self.settings["group.protocol"] = "streams"
        del self.settings["session.timeout.ms"]


class AtLeastOnceStreams(Streams):
    """The same with the default guarantee, and a version whose producer has KAFKA-19479."""

    library_version = "3.9.1"

    def __init__(self, name, directory):
        super().__init__(name, directory)
        del self.settings["processing.guarantee"], self.settings["max.poll.records"]
        self.settings["commit.interval.ms"] = 1000
