"""A consumer with its library's default settings cannot tell a mirror from its source.

Each library reads a part of each log, closes, and continues in the same group. It must get every record once, with its
offset, key, value and timestamp, on both clusters: after the first copy, after a failover and after a failback.

A transactional log is compared in the same way, with three differences that the libraries cause:

* Timing decides whether librdkafka skips records when it closes, also at the source. So on both clusters, it may lack
  records before the source's last marker, but no others.
* Most libraries read uncommitted records by default. They get the aborted ones at the source, but not on the mirror.
* kafka-go and kafka-python 2.0.2 return markers as records on both clusters. These are left out.

kafka-go also has two flaws at any source. It returns an empty value as null. And it ignores LogAppendTime, and returns
the producer's timestamp, which the mirror does not have. So its timestamps of that log are not compared.
"""

import json
import random
import secrets
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest

from clusterlink_engine.devkit import kafka
from clusterlink_proto import v1
from tests.comparison.libraries.librdkafka import CURRENT
from tests.comparison.library import registered
from tests.support import clusters, produce, reading, segments, sources, topics
from tests.support.waiting import wait_until

pytestmark = pytest.mark.empty_topics

_PART = 5
_SIDE_BY_SIDE = 3
_CODEC = "gzip"  # kafkajs has no other one by default.
_APPEND_TIME, _TRANSACTIONAL = "append-time", "transactional"
_SHOW_MARKERS = ("kafka-go-0.4.51", "kafka-python-2.0.2")
_KAFKA_DEFAULTS = {"segment.ms": "604800000", "delete.retention.ms": "86400000", "min.cleanable.dirty.ratio": "0.5"}


class _Record(NamedTuple):
    offset: int
    key: str | None
    value: str | None
    timestamp: int


def _records(cluster, topic):
    """Return the committed records of a topic, from a consumer that commits no offsets."""

    def text(part):
        return None if part is None else part.decode("latin-1")

    bootstrap = cluster.bootstrap_servers
    start, end = topics.log_starts(bootstrap, topic)[0], topics.log_ends(bootstrap, topic)[0]
    with reading.consumer(bootstrap, "read_committed") as reader:
        found = reading.records(reader, topic, 0, start, end)
        return [_Record(offset, text(key), text(value), timestamp) for offset, (key, value, *_, timestamp) in found]


def _write(cluster, topic, count):
    """Write records with new keys."""
    records = [produce.Record(secrets.token_hex(8).encode(), b"%d" % number) for number in range(count)]
    produce.write(cluster.bootstrap_servers, topic, records)


def _compacted(cluster, topic, *, keys, writes):
    """Create a cleaned log with tombstones. Its active segment repeats keys, and the cleaner leaves it alone."""
    bootstrap, randomness = cluster.bootstrap_servers, random.Random(keys)

    def changes(count, among):
        for number in range(count):
            yield produce.Record(b"key-%d" % randomness.randrange(among), b"%d" % number if number % 10 else None)

    def is_cleaned():
        _write(cluster, topic, 1)  # It closes the active segment.
        found = _records(cluster, topic)
        return len({record.key for record in found}) == len(found)

    topics.create(bootstrap, topic, config={**sources.COMPACTED, "delete.retention.ms": "86400000"})
    produce.write(bootstrap, topic, changes(writes, keys), _CODEC, {"batch.num.messages": 50})
    wait_until(is_cleaned, f"the cleaner of {topic}", pause=0.3)
    assert any(record.value is None for record in _records(cluster, topic))
    topics.alter(bootstrap, topic, _KAFKA_DEFAULTS)
    wait_until(lambda: topics.settings(bootstrap, topic).items() >= _KAFKA_DEFAULTS.items(), f"the settings of {topic}")
    for _ in range(3):
        produce.write(bootstrap, topic, changes(20, 10))


def _create_logs(cluster):
    """Create a topic for each kind of log, and return their names. Each ends in a record that every library returns."""
    bootstrap = cluster.bootstrap_servers
    topics.create(bootstrap, "plain")
    topics.create(bootstrap, "starts-above-0")
    produce.write(bootstrap, "starts-above-0", [produce.Record(b"old", b"value")] * 3_300, _CODEC)
    topics.delete_records(bootstrap, "starts-above-0", {0: 3_217})
    _compacted(cluster, "compacted-small", keys=100, writes=400)
    _compacted(cluster, "compacted-large", keys=2_000, writes=60_000)
    topics.create(bootstrap, _APPEND_TIME, config={"message.timestamp.type": "LogAppendTime"})
    topics.create(bootstrap, _TRANSACTIONAL)
    sources.write_transactions(bootstrap, _TRANSACTIONAL, partitions=1, rounds=20, seed=7)
    sources.abort(bootstrap, _TRANSACTIONAL, partitions=1, records=3)
    names = ["plain", "starts-above-0", "compacted-small", "compacted-large", _APPEND_TIME, _TRANSACTIONAL]
    for name in names:
        _write(cluster, name, 600)  # Java's consumer takes 500 records in one poll.
    return names


def _read_in_two_runs(library, ends, directory):
    """Return what a library reads of some logs, by cluster and topic. `ends` has the last offset of each."""
    found = {log: [] for log in ends}
    logs = {f"{library.id}-{topic}-{secrets.token_hex(4)}": (cluster, topic) for cluster, topic in ends}  # By group.
    for most in (_PART, 2**31 - 1):
        commands = [
            f"read {group} address={cluster.bootstrap_servers} topic={topic} group={group} "
            f"most={most} last={ends[cluster, topic]}"
            for group, (cluster, topic) in logs.items()
        ]
        for event in _run(library, commands, directory):
            assert "error" not in event, event
            if event["event"] == "record":
                found[logs[event["member"]]].append(_Record(*(event[name] for name in _Record._fields)))
    return found


def _run(library, commands, directory):
    """Run commands side by side in the adapter of a library, and return their events."""
    events = directory / f"{library.id}.jsonl"
    command = [*library.command(), "", "", ""]  # Each command has its own address, and no login.
    with (
        events.open("wb") as out,
        (directory / f"{library.id}.log").open("ab") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=log, text=True) as process,
    ):
        try:
            print(*commands, sep="\n", file=process.stdin, flush=True)
            wait_until(
                lambda: events.read_bytes().count(b'"closed"') == len(commands), f"{library.id} to read and close"
            )
            process.stdin.close()
            process.wait()
        finally:
            process.kill()
    return [json.loads(line) for line in events.read_bytes().splitlines()]


def _difference(found, expected):
    """Describe how the records of a consumer differ from the expected ones. Empty if they do not."""
    if found == expected:
        return ""
    skipped, unexpected = len(set(expected) - set(found)), len(set(found) - set(expected))
    return f"{len(found)} records instead of {len(expected)}, {skipped} skipped and {unexpected} unexpected"


def _faults(libraries, source, mirror, names, directory):
    """Yield each way in which the mirror differs from the source. It may have newer records, as after a failover."""
    committed = {(cluster, name): _records(cluster, name) for cluster in (source, mirror) for name in names}
    ends = {log: records[-1].offset for log, records in committed.items()}
    roles = {source: "source", mirror: "mirror"}
    for cluster, name in committed:
        if name != _TRANSACTIONAL and (markers := segments.control_batches(cluster, name)):
            yield f"{name}: the files of the {roles[cluster]} have {len(markers)} control batches"
    last_marker = max(segments.control_batches(source, _TRANSACTIONAL))
    with ThreadPoolExecutor(_SIDE_BY_SIDE) as pool:
        results = list(pool.map(lambda library: _read_in_two_runs(library, ends, directory), libraries))
    for library, logs in zip(libraries, results, strict=True):
        for (cluster, name), read in logs.items():
            newer = [record for record in committed[cluster, name] if record.offset > ends[source, name]]
            found, expected = read, committed[source, name] + newer
            if name == _TRANSACTIONAL:
                if library.name == "librdkafka":
                    expected = [record for record in expected if record.offset > last_marker or record in found]
                if cluster is source:
                    offsets = {record.offset for record in expected}
                    found = [record for record in found if record.offset in offsets]
                elif library.id in _SHOW_MARKERS:
                    found = [record for record in found if record.key != "\0" * 4]
            if library.name == "kafka-go":
                expected = [record._replace(value=record.value or None) for record in expected]
                if name == _APPEND_TIME:
                    found, expected = ([record._replace(timestamp=0) for record in some] for some in (found, expected))
            if text := _difference(found, expected):
                yield f"{name}: {library.id} reads from the {roles[cluster]} {text}"


def _groups_of_libraries():
    """Yield the libraries that share clusters. The project's own librdkafka needs no build."""
    yield pytest.param([CURRENT], id="librdkafka", marks=pytest.mark.change)
    others = [library for library in registered() if library is not CURRENT]
    for version in sorted({library.kafka for library in others}):
        some = [library for library in others if library.kafka == version]
        needs = pytest.mark.needs(*{program for library in some for program in library.needs})
        yield pytest.param(some, id=f"others-on-{version}", marks=[pytest.mark.nightly, needs])


@pytest.fixture
def own_pair(libraries, log_directory):
    """Provide a source and a destination with quick cleaners."""
    settings = {"log.cleaner.backoff.ms": 200}
    both = clusters.pair(libraries[0].kafka, settings=settings, name="equivalence", log_directory=log_directory)
    with kafka.running(*both):
        yield both


@pytest.mark.parametrize("libraries", list(_groups_of_libraries()))
def test_default_consumers_read_the_same_on_both_clusters(libraries, own_pair, start_engine, tmp_path):
    source, mirror = own_pair
    names, faults = _create_logs(source), []

    def compare(when):
        faults.extend(f"after {when}, {fault}" for fault in _faults(libraries, source, mirror, names, tmp_path))

    def catch_up():
        for name in names:
            engine.wait_until_caught_up(name, source)

    engine = start_engine(mirror.bootstrap_servers)
    engine.create_link("link", source.bootstrap_servers, mode=v1.LINK_MODE_BIDIRECTIONAL)
    for name in names:
        engine.create_mirror("link", name)
    catch_up()
    compare("the first copy")

    source.nodes[0].kill()
    engine.kill()
    engine.start()
    engine.run("failover", "link", "--yes")
    source.nodes[0].start()
    wait_until(lambda: all(topics.log_ends(source.bootstrap_servers, name) for name in names), "the old source")
    for name in names:
        _write(mirror, name, 10)
    compare("the failover")

    # These two lose their tails, so the failback copies them again. The others continue in place.
    for name in ("starts-above-0", "compacted-large"):
        _write(source, name, 3)
    wait_until(lambda: engine.run("failback", "link", "--yes", "--timeout", "100"), "the failback", pause=1)
    for name in names:
        _write(source, name, 10)
    catch_up()
    compare("the failback")
    assert not faults, "\n".join(["the clusters differ:", *faults])
