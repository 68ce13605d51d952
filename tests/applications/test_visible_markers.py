"""Libraries that return a marker as if it were a record: kafka-go, and kafka-python up to 2.0.5."""

import os
import secrets
import subprocess
import sys
from pathlib import Path

import pytest

from tests.applications import endings, programs
from tests.support import produce, raw, reading, sources, topics
from tests.support.waiting import MAX_WAIT, wait_until

pytestmark = [pytest.mark.nightly, pytest.mark.empty_topics]

_HERE = Path(__file__).parent
_AFFECTED = ["kafka-go 0.4.51", "kafka-python 2.0.2"]
_LAST_AFFECTED, _FIRST_CORRECT = "kafka-python 2.0.5", "kafka-python 2.0.6"

_KAFKA_DEFAULTS = {"segment.ms": "604800000", "delete.retention.ms": "86400000", "min.cleanable.dirty.ratio": "0.5"}
_EAGER = {"segment.ms": "1", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0.0"}


def _read(library, cluster, topic, group=None):
    """Return offset, key and value of all that a library returns in a group. The log must end in a record."""
    name, version = library.split()
    environment = dict(os.environ)
    if name == "kafka-go":
        command = [programs.built(_HERE / "kafkago", f"github.com/segmentio/kafka-go@v{version}")]
    else:
        command = [sys.executable, "-P", _HERE / "kafka_python.py"]
        environment["PYTHONPATH"] = str(programs.installed(f"{name}=={version}", "six==1.17.0"))
    end = topics.log_ends(cluster.bootstrap_servers, topic)[0]
    command += [cluster.bootstrap_servers, topic, group or secrets.token_hex(8), str(end)]
    printed = subprocess.check_output(command, env=environment, text=True, timeout=MAX_WAIT)
    rows = (line.split(",") for line in printed.splitlines())
    return [(int(offset), bytes.fromhex(key), bytes.fromhex(value)) for offset, key, value in rows]


def _records(cluster, topic):
    """Return what librdkafka reads, in the form of `_read`."""
    end = topics.log_ends(cluster.bootstrap_servers, topic)[0]
    with reading.consumer(cluster.bootstrap_servers, "read_committed") as reader:
        return [(offset, key, value) for offset, (key, value, *_) in reading.records(reader, topic, 0, 0, end)]


def _write(cluster, topic, count):
    """Write records with new keys."""
    records = [produce.Record(secrets.token_hex(8).encode(), b"%d" % number) for number in range(count)]
    produce.write(cluster.bootstrap_servers, topic, records)


def _without_markers(records):
    """Skip markers by the rule in the docs."""
    return [(offset, key, value) for offset, key, value in records if (key, len(value)) != (bytes(4), 6)]


def _markers(cluster, topic):
    """Return the number of markers in a log. The cleaner leaves an empty batch of the last one, which does not count."""
    bootstrap = cluster.bootstrap_servers
    batches = raw.batches(raw.leaders(bootstrap, topic)[0], topic, 0, 0, topics.log_ends(bootstrap, topic)[0])
    return sum(bool(raw.attributes(batch) & raw.CONTROL) and any(batch[57:61]) for _, batch in batches)


@pytest.fixture
def engine(source_cluster, start_engine, topic_name):
    """Provide an engine that mirrors ten records."""
    topics.create(source_cluster.bootstrap_servers, topic_name)
    _write(source_cluster, topic_name, 10)
    engine = start_engine()
    endings.mirror(engine, source_cluster, topic_name)
    return engine


def test_a_promote_adds_nothing(source_cluster, destination_cluster, engine, topic_name):
    endings.promote(engine, topic_name)
    for library in _AFFECTED:
        assert _read(library, destination_cluster, topic_name) == _records(source_cluster, topic_name), library


def test_reverses_add_nothing(source_cluster, destination_cluster, engine, topic_name):
    for active in (destination_cluster, source_cluster) * 2:
        endings.reverse(engine, topic_name, active)
        _write(active, topic_name, 10)
    engine.wait_until_caught_up(topic_name, source_cluster)
    written = _records(source_cluster, topic_name)
    assert [offset for offset, *_ in written] == list(range(50))
    for library in _AFFECTED:
        for cluster in (source_cluster, destination_cluster):
            assert _read(library, cluster, topic_name) == written, library


def test_a_failover_after_a_crash_shows_no_library_a_marker(source_cluster, destination_cluster, engine, topic_name):
    endings.fail_over_after_a_crash(engine, source_cluster, destination_cluster, topic_name)
    _write(destination_cluster, topic_name, 5)
    written = _records(destination_cluster, topic_name)
    assert [offset for offset, *_ in written] == list(range(15))
    for library in (*_AFFECTED, _LAST_AFFECTED, _FIRST_CORRECT):
        assert _read(library, destination_cluster, topic_name) == written, library


def test_the_markers_of_a_mirror_that_fell_behind_are_returned_until_new_records_let_the_cleaner_remove_them(
    source_cluster, destination_cluster, start_engine, topic_name
):
    source, mirror = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    topics.create(source, topic_name, config={**sources.COMPACTED, **_KAFKA_DEFAULTS})
    engine = start_engine()
    endings.mirror(engine, source_cluster, topic_name)
    engine.pause(topic_name)
    wait_until(lambda: engine.state(topic_name) == "PAUSED", "the pause")
    topics.alter(source, topic_name, sources.COMPACTED)
    produce.write(source, topic_name, [produce.Record(b"%d" % (number % 100), b"value") for number in range(400)])

    def is_compacted():
        _write(source_cluster, topic_name, 1)
        return _records(source_cluster, topic_name)[0][0] == 300

    wait_until(is_compacted, "the cleaner of the source", pause=0.5)
    topics.alter(source, topic_name, _KAFKA_DEFAULTS)
    engine.resume(topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    written = _records(source_cluster, topic_name)
    assert _read(_FIRST_CORRECT, destination_cluster, topic_name) == written
    for library in (*_AFFECTED, _LAST_AFFECTED):
        found = _read(library, destination_cluster, topic_name)
        assert len(found) == len(written) + 300, library
        assert _without_markers(found) == written, library

    topics.alter(source, topic_name, _EAGER)
    wait_until(lambda: topics.settings(mirror, topic_name).items() >= _EAGER.items(), "the settings")

    def is_cleaned():
        _write(source_cluster, topic_name, 1)
        return not _markers(destination_cluster, topic_name)

    wait_until(is_cleaned, "the cleaner of the mirror", pause=0.5)
    engine.kill()  # A new process judges the log by what is left of it.
    engine.start()
    _write(source_cluster, topic_name, 1)
    engine.wait_until_caught_up(topic_name, source_cluster)
    for library in _AFFECTED:
        assert _read(library, destination_cluster, topic_name) == _records(source_cluster, topic_name), library
