"""What the tests need of every application: feed it, move it to another cluster, and count its results."""

from collections import Counter

from clusterlink_engine.devkit import kafka, settings
from tests.applications.programs import Program
from tests.support import aftermath, aging, groups, produce, reading, topics

PARTITIONS = 3

# Records in a batch of the input. Consumers that are slowed down fetch one batch of a partition at a time.
BATCH = 5


class Application:
    """Application that processes numbered lines. Each result appears once if it has processed each line once.

    Attributes:
        version: Kafka version of the program and of both clusters.
        group_protocol: Protocol of its group.
        results_per_line: Number of results of one line.
        repeats_after_stop: Most results that it repeats if it is stopped with a backlog, and then promoted.
        name: Prefix of its topics.
        group: Its consumer group.
        topics: All its topics, the internal ones too.
        cluster: Cluster on which it was started last.
        lines: All lines that it was fed.
    """

    version = kafka.DEFAULT_VERSION
    group_protocol = "classic"
    results_per_line = 1
    repeats_after_stop = 0

    def __init__(self, name, directory):
        self.name = self.group = name
        self.directory = directory
        self.input, self.output = f"{name}-input", f"{name}-output"
        self.topics = [self.input]
        self.cluster = None
        self.lines = []
        self._program = None

    @property
    def bootstrap(self):
        return self.cluster.bootstrap_servers

    def age(self, cluster):
        """Give its ids the epochs of earlier runs on a cluster. Share groups and streams groups have none."""
        if self.group_protocol in ("classic", "consumer"):
            cluster.age_group(self.group, is_classic=self.group_protocol == "classic")

    def install(self, cluster):
        """Start the application for the first time, and create the topics that it does not create itself."""
        for topic in {self.input, self.output}.intersection(self.topics):
            topics.create(cluster.bootstrap_servers, topic, PARTITIONS, len(cluster.nodes))
        self.start(cluster)

    def start(self, cluster):
        self.cluster = cluster
        self._launch()

    def stop(self):
        self._program.stop()

    def kill(self):
        if self._program is not None:
            self._program.kill()

    def feed(self, count):
        """Add lines to the input, and return them."""
        lines = [self._line(number) for number in range(len(self.lines), len(self.lines) + count)]
        self.lines += lines
        self._write(lines)
        return lines

    def expected(self, lines):
        """Return the results of processing each of these lines once."""
        return Counter(word for line in lines for word in line.split())

    def results(self):
        """Return how often the application has produced each result of its lines, on all clusters together."""
        return Counter({word: count for word, count in self._results().items() if not aging.is_old(word)})

    def assert_has_committed(self):
        """Assert that the group commits the end of its input, now that it has processed everything."""

        def faults():
            # Each attempt reads the logs, because Kafka Streams can purge its repartition topic in the middle.
            ends, log_ends = {}, {}
            for topic in self._inputs():
                ends |= {(topic, index): offset + 1 for index, offset in reading.visible(self.bootstrap, topic)}
                log_ends |= {(topic, index): end for index, end in topics.log_ends(self.bootstrap, topic).items()}
            return self._wrong_offsets(ends, log_ends)

        aftermath.assert_settle(faults, f"{self.group} to commit its end")

    def _inputs(self):
        return [self.input]

    def _wrong_offsets(self, record_ends, log_ends):
        return aftermath.wrong_offsets(groups.offsets(self.bootstrap, self.group), record_ends, log_ends)

    def _results(self):
        raise NotImplementedError

    def _launch(self):
        raise NotImplementedError

    def _line(self, number):
        return f"n{number}"

    def _write(self, lines):
        records = [produce.Record(None, line.encode(), partition=at % PARTITIONS) for at, line in enumerate(lines)]
        options = {"batch.num.messages": BATCH, "enable.idempotence": True}
        produce.write(self.bootstrap, self.input, records, settings=options)

    def _run(self, class_path, main, *arguments):
        self._program = Program(self.directory, class_path, main, *arguments)

    def _properties(self, values):
        """Write a properties file, and return its path."""
        path = self.directory / "application.properties"
        path.write_text(settings.render(values))
        return path

    def _committed(self, topic):
        """Return the committed keys and values of a topic as text, in the order of each partition."""
        starts = topics.log_starts(self.bootstrap, topic)
        with reading.consumer(self.bootstrap, "read_committed") as reader:
            return [
                ((key or b"").decode(), value.decode())
                for index, end in topics.log_ends(self.bootstrap, topic).items()
                for _, (key, value, *_) in reading.records(reader, topic, index, starts[index], end)
            ]


def slow_fetches(prefix=""):
    """Return settings with which a Java consumer gets one batch every 40 ms, so that a backlog lasts."""
    values = {"fetch.min.bytes": 1 << 20, "max.partition.fetch.bytes": 1, "fetch.max.wait.ms": 40}
    return {prefix + name: value for name, value in values.items()}
