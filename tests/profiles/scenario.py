"""What every profile must pass: mirror a topic of every kind, sync groups, promote, compare, and stay healthy."""

import time
from collections.abc import Callable, Mapping
from functools import partial

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_proto import v1
from tests.support import groups, produce, raw, reading, sources, topics
from tests.support.compare import assert_mirrors
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

LINK = "link"

_HOLE, _KEYS = 15_000, 11_000

# Settings that decide which records a topic keeps, and how it stores them. A profile may restrict all others.
_KEPT_SETTINGS = ("cleanup.policy", "retention.ms", "max.message.bytes", "compression.type", "message.timestamp.type")


def _plain(cluster: KafkaCluster, topic: str) -> int:
    """Create a topic with own values of settings that services often restrict."""
    config = {"segment.index.bytes": "5000000", "segment.ms": "600000", "retention.ms": "8640000000000"}
    topics.create(cluster.bootstrap_servers, topic, partitions=3, config=config)
    return produce.write(cluster.bootstrap_servers, topic, produce.varied(300, partitions=3), "lz4")


def _compacted(cluster: KafkaCluster, topic: str, hole: int = _HOLE) -> int:
    """Create a compacted log with a large hole, which is long enough for seeding with fillers.

    It starts at offset 0, because a cluster that never changes a policy would leave its mirror with `compact,delete`.
    """
    bootstrap = cluster.bootstrap_servers
    config = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.ms": "100"}
    topics.create(bootstrap, topic, config=config, is_empty=True)
    raw.write(bootstrap, topic, raw.repeated(hole, b"again", b"v", int(time.time() * 1000) - 1000), 1)
    produce.write(bootstrap, topic, (produce.Record(b"%d" % key, b"value") for key in range(_KEYS)), "lz4")

    def is_cleaned() -> bool:
        with reading.consumer(bootstrap, "read_committed") as consumer:
            return next(iter(reading.records(consumer, topic, 0, 0, hole)))[0] == hole - 1

    wait_until(is_cleaned, "the cleaner", pause=0.5)
    return _KEYS


def _head(cluster: KafkaCluster, topic: str) -> int:
    visible = sources.head(3_217)(cluster, topic)
    topics.alter(cluster.bootstrap_servers, topic, {"min.cleanable.dirty.ratio": "0.3"})
    return visible


def _large(cluster: KafkaCluster, topic: str) -> int:
    topics.create(cluster.bootstrap_servers, topic, config={"max.message.bytes": "4000000"})
    return produce.write(cluster.bootstrap_servers, topic, produce.random_bytes(2, 3_000_000))


Maker = Callable[[KafkaCluster, str], int]

KINDS: Mapping[str, Maker] = {
    "plain": _plain,
    "transactional": sources.committed,
    "compacted": _compacted,
    "head": _head,
    "large": _large,
}

# For clusters that allow neither fillers nor markers, where each offset of a hole takes a transaction.
KINDS_WITH_SMALL_HOLES: Mapping[str, Maker] = {**KINDS, "compacted": partial(_compacted, hole=300)}


class Scenario:
    """Steps of the scenario. The test itself reads and writes at the brokers, and only the engine meets the limits.

    Attributes:
        engine: Engine under test.
        visible: Number of records that each topic has at least, by its name.
    """

    def __init__(self, source: KafkaCluster, destination: KafkaCluster, engine: EngineProcess, prefix: str) -> None:
        self.source, self.destination, self.engine = source, destination, engine
        self.visible: dict[str, int] = {}
        self._prefix = prefix

    def run(self, remote: str = "", kinds: Mapping[str, Maker] = KINDS) -> None:
        """Take all steps. `remote` are the bootstrap servers for the link, if they are not those of the source."""
        self.create_sources(kinds)
        self.create_link(remote)
        self.mirror()
        self.finish()

    def topic(self, kind: str) -> str:
        """Return the name of the topic of a kind."""
        return f"{self._prefix}-{kind}"

    def create_sources(self, kinds: Mapping[str, Maker] = KINDS) -> None:
        """Create a source topic of each kind."""
        self.visible |= {self.topic(kind): make(self.source, self.topic(kind)) for kind, make in kinds.items()}

    def create_link(self, remote: str = "") -> None:
        """Create the link, with the sync of the scenario's group."""
        offsets = v1.ConsumerOffsetSync(enable=True, interval_ms=1000, group_filters=[v1.Filter(name=self._prefix)])
        self.engine.create_link(
            LINK,
            remote or self.source.bootstrap_servers,
            consumer_offset_sync=offsets,
            topic_config_sync=v1.TopicConfigSync(interval_ms=1000),
        )

    def check(self) -> dict[str, v1.LinkCheck]:
        """Return the rows of `link check` that predict a limit, by name."""
        request = v1.CheckLinkRequest(name=LINK, source_topics=list(self.visible), timeout_ms=60_000)
        rows = self.engine.links.CheckLink(request, timeout=90).checks
        return {row.check: row for row in rows if row.status in (v1.CHECK_STATUS_MISSING, v1.CHECK_STATUS_WARNING)}

    def mirror(self) -> None:
        """Create the mirror topics, and wait until they have everything."""
        for topic in self.visible:
            self.engine.create_mirror(LINK, topic)
        self.compare()

    def finish(self) -> None:
        """Sync a group, promote all topics, and require that nothing is wrong before and after."""
        self.sync_group()
        self.require_health()
        self.promote()
        self.require_health()

    def compare(self) -> None:
        """Wait until the mirror topics have caught up, and compare them."""
        for topic, visible in self.visible.items():
            self.engine.wait_until_caught_up(topic, self.source)
            there, here = self.source.bootstrap_servers, self.destination.bootstrap_servers
            assert_mirrors(there, here, topic, raw=False, records=visible)

    def sync_group(self) -> None:
        """Commit an offset in each topic at the source, and wait until the destination has it."""
        there, here = self.source.bootstrap_servers, self.destination.bootstrap_servers
        offsets = {topic: {0: topics.log_ends(there, topic)[0] - 1} for topic in self.visible}
        for topic, offset in offsets.items():
            groups.commit(there, self._prefix, topic, offset)
        wait_until(
            lambda: all(groups.committed(here, self._prefix, topic, 1) == at for topic, at in offsets.items()),
            "the offsets of the group",
        )

    def require_health(self) -> None:
        """Require that `status` has no problem for some rounds of the syncs. Some errors need three rounds to show."""
        quiet_since = time.monotonic()

        def stays_healthy() -> bool:
            nonlocal quiet_since
            if problems := list(self.engine.status().problems):
                quiet_since = time.monotonic()
            assert not problems, problems
            return time.monotonic() - quiet_since > 4

        wait_until(stays_healthy, "a healthy status", pause=0.3)

    def promote(self) -> None:
        """Promote all topics, and compare their records, their essential settings and the offsets of the group."""
        for topic in self.visible:
            self.engine.promote(topic)
        wait_until(lambda: all(self.engine.state(topic) == "STOPPED" for topic in self.visible), "the promotes")
        there, here = self.source.bootstrap_servers, self.destination.bootstrap_servers
        for topic in self.visible:
            assert _records(here, topic) == _records(there, topic), topic
            theirs, ours = topics.settings(there, topic), topics.settings(here, topic)
            for name in _KEPT_SETTINGS:
                assert ours[name] == theirs[name], f"{name} of {topic}"
        assert groups.offsets(here, self._prefix) == groups.offsets(there, self._prefix)


def _records(bootstrap: str, topic: str) -> dict[int, list[object]]:
    starts, ends = topics.log_starts(bootstrap, topic), topics.log_ends(bootstrap, topic)
    with reading.consumer(bootstrap, "read_committed") as consumer:
        return {index: list(reading.records(consumer, topic, index, starts[index], ends[index])) for index in ends}
