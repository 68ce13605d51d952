"""Topics as applications leave them: small batches in every codec, compaction, and offsets in the billions."""

import re
from collections.abc import Mapping
from dataclasses import replace

import pytest

from clusterlink_engine.core.log_start import TRIM_STEP
from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.exactness.test_kinds_of_source import assert_exact
from tests.support import produce, raw, topics
from tests.support.clusters import DESTINATION
from tests.support.equality import assert_becomes_equal
from tests.support.segments import CODECS, Shape, plant
from tests.support.waiting import wait_until

_MAX_BYTES = 200_000

_SHAPES = {
    "single": Shape(records=3000, batch=1),
    "small": Shape(records=6000, batch=15),
    "append-time": Shape(records=3000, batch=15, has_append_time=True),
    "compacted": Shape(records=4000, batch=20, stride=50),
    # The last batch has holes, so its last record must close the segment.
    "sparse": Shape(records=200, stride=1000),
    "changelog": Shape(records=5000, batch=2, stride=40, is_transactional=True, abort_every=700),
}


def _plant(cluster: KafkaCluster, shapes: Mapping[str, Shape]) -> None:
    for name, shape in shapes.items():
        config = shape.config | {"max.message.bytes": str(_MAX_BYTES)}
        topics.create(cluster.bootstrap_servers, name, shape.partitions, config=config, is_empty=True)
    plant(cluster, shapes)


@pytest.mark.nightly(but="lz4-auto")
@pytest.mark.parametrize(("codec", "code"), [*((codec, "auto") for codec in CODECS), ("zstd", "python")])
def test_each_shape_is_copied_exactly_in_large_batches(
    start_cluster, destination_cluster, start_engine, topic_name, codec: str, code: str
) -> None:
    """All keys are unique, so the log cleaner must leave exactly the source's records, with timestamps and headers."""
    source, engine = start_cluster(), start_engine(settings={"replication": {"record_code": code}})
    shapes = {f"{topic_name}-{name}": replace(shape, partitions=1, codec=codec) for name, shape in _SHAPES.items()}
    _plant(source, shapes)
    engine.create_link("link", source.bootstrap_servers)
    for name in shapes:
        engine.create_mirror("link", name)
    for name, shape in shapes.items():
        assert_exact(source, destination_cluster, engine, name, shape.records - 8 * shape.is_transactional)
        leader = raw.leaders(destination_cluster.bootstrap_servers, name)[0]
        batches = [batch for _, batch in raw.batches(leader, name, 0, 0, shape.end)]
        assert max(map(len, batches)) <= _MAX_BYTES
        assert shape.is_transactional or not any(raw.attributes(batch) & raw.CONTROL for batch in batches)
        log = destination_cluster.nodes[0].log_file.read_text()
        assert len(re.findall(rf"={name}-0,.*Rolled new log segment", log)) == (shape.stride > 1), name
        assert len(batches) < max(shape.batches / 3, 40), name
        with_records = [batch for batch in batches if b"key-" in bytes(raw.uncompressed(batch))]
        assert {raw.attributes(batch) & raw.CODEC for batch in with_records} == {list(CODECS).index(codec)}


@pytest.mark.nightly(effort=2)
@pytest.mark.timeout(3000)
def test_a_mirror_beyond_offset_two_to_the_32(start_cluster, start_engine) -> None:
    """Sequences wrap twice, the second time among the records. Only the engine deletes fillers, and it is killed once."""
    source = start_cluster()
    settings = {"log.cleaner.backoff.ms": 3_600_000, "log.retention.check.interval.ms": 3_600_000}
    destination = start_cluster(past=DESTINATION, settings=settings, java_options=("-Xmx1g", "-XX:+UseSerialGC"))
    shape, mirror = Shape(records=20_000, partitions=1, batch=1, start=2**32 - 10_000), destination.bootstrap_servers
    _plant(source, {"old": shape})
    engine = start_engine(mirror)
    engine.create_link("link", source.bootstrap_servers)
    engine.create_mirror("link", "old")
    for offset in range(2**28, 2**32, 2**28):
        wait_until(lambda offset=offset: topics.log_ends(mirror, "old")[0] >= offset, f"offset {offset}", deadline=300)
        assert topics.log_starts(mirror, "old")[0] > offset - 2 * TRIM_STEP
        if offset == 2**31:
            engine.kill()
            engine.start()
    assert_becomes_equal(source, destination, "old", deadline=400)
    engine.kill()
    produce.write(source.bootstrap_servers, "old", produce.varied(100))
    engine.start()
    assert_exact(source, destination, engine, "old", shape.records + 100)
    assert not engine.status().problem_count
