"""An engine process dies while a proxy keeps its batches back. They reach the broker after the failover."""

import time
from contextlib import ExitStack

import pytest

from tests.support import clusters, cutover, produce, raw, set_aside, topics
from tests.support.outages import frozen
from tests.support.proxy import PRODUCE, Proxy
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.change, pytest.mark.empty_topics]

_TWO_DAYS_MS = 2 * 86_400_000


def _records(name, count, timestamp=None):
    return [produce.Record(b"%s-%d" % (name, n), b"value", timestamp=timestamp) for n in range(count)]


def _keys(records):
    return [record.key for record in records]


def _log(cluster, topic):
    return sorted(set_aside.in_topic(cluster, topic))


def _control_batches(cluster, topic):
    """Return the offsets of the control batches in the segment files."""
    files = sorted(cluster.directory.glob(f"node-*/data/{topic}-0/*.log"))
    batches = [each for file in files for each in raw.split(file.read_bytes())]
    assert batches
    return [raw.base_offset(batch) for _, batch in batches if raw.attributes(batch) & raw.CONTROL]


class _Disaster:
    """Mirror of one partition, whose engine reaches the destination through a proxy until it is killed."""

    def __init__(self, source, destination, start_engine, topic, network):
        self.source, self.destination, self.topic, self._network = source, destination, topic, network
        self._start_engine = start_engine
        self.engine = start_engine(network.bootstrap_servers)
        servers = source.bootstrap_servers
        self.engine.run("link", "create", "link", "--remote-bootstrap-server", servers, "--mode", "BIDIRECTIONAL")
        self.engine.create_mirror("link", topic)
        self.engine.wait_until_caught_up(topic, source)

    @property
    def end(self):
        return topics.log_ends(self.destination.bootstrap_servers, self.topic)[0]

    def write(self, cluster, records):
        """Write one batch."""
        produce.write(cluster.bootstrap_servers, self.topic, records, settings={"linger.ms": 100})

    def fail_over(self, late, lost):
        """Fail over while the batch with the records `late` is on its way, and return the cut."""
        cut = self.end
        self._network.stall(frozenset({PRODUCE}), containing=late[0].key)
        self.write(self.source, late)
        wait_until(lambda: self._network.held, "the batch to be on its way")
        self.engine.kill()
        self.write(self.source, lost)
        with frozen(self.source):
            self.engine = self._start_engine(self.destination.bootstrap_servers, state_topic=self.engine.state_topic)
            self.engine.run("failover", "link", "--yes")
        wait_until(lambda: self.engine.status().record_sets, "the tail to be set aside before the batch arrives")
        assert self.end == self.engine.mirror(self.topic).cut_offsets[0] == cut
        return cut

    def release(self, count):
        end = self.end
        self._network.heal()
        wait_until(lambda: self.end == end + count, "the broker to append the late batch")

    def fail_back_and_replay(self, *options):
        self.engine.run("failback", "link", "--yes", *options)
        self.engine.run("replay", "link", "--yes")
        source_end = topics.log_ends(self.source.bootstrap_servers, self.topic)[0]
        wait_until(lambda: self.end == source_end, "the replayed records to be mirrored")


@pytest.fixture
def begin(source_cluster, destination_cluster, start_engine, topic_name):
    """Provide a function that mirrors the topic, which must exist by then."""

    def run(destination=destination_cluster):
        network = stack.enter_context(Proxy(destination.nodes[0].port, 1))
        return _Disaster(source_cluster, destination, start_engine, topic_name, network)

    with ExitStack() as stack:
        yield run


def test_an_engine_that_is_killed_during_the_outage_leaves_no_marker(
    source_cluster, destination_cluster, start_engine, topic_name
):
    engine = cutover.linked(source_cluster, start_engine(), topic_name, [topic_name])
    ends = topics.log_ends(destination_cluster.bootstrap_servers, topic_name)
    with frozen(source_cluster):
        engine.kill()
        engine.start()
        engine.run("failover", "link", "--yes")
    assert topics.log_ends(destination_cluster.bootstrap_servers, topic_name) == ends
    assert not _control_batches(destination_cluster, topic_name)


@pytest.mark.nightly(but="^(first|behind)$")
@pytest.mark.parametrize(
    "case", ["first", "behind", "far behind", "transactions", "append time", "forgotten", "keep", "trim"]
)
def test_a_late_batch_is_appended_and_a_replay_does_not_repeat_it(
    source_cluster, destination_cluster, start_cluster, topic_name, begin, case
):
    config = {"message.timestamp.type": "LogAppendTime"} if case == "append time" else {}
    topics.create(source_cluster.bootstrap_servers, topic_name, config=config)
    # A broker forgets a producer a day after the timestamp of its newest record.
    timestamp = time.time_ns() // 1_000_000 - _TWO_DAYS_MS if case == "forgotten" else None
    copied, late, lost = (_records(name, 10, timestamp) for name in (b"copied", b"late", b"lost"))
    lost.append(late[0])  # An equal record is not the same record.
    new = _records(b"new", 0 if case == "first" else 5)
    if case == "far behind":
        new += produce.random_bytes(12, 900_000)
    produce.write(source_cluster.bootstrap_servers, topic_name, copied)
    if case == "transactions":
        producer = cutover.transactional(source_cluster, topic_name)
        for record in _records(b"committed", 2):
            producer.begin_transaction()
            producer.produce(topic_name, record.value, record.key)
            producer.commit_transaction(60)
            copied.append(record)
    destination = destination_cluster
    if case == "forgotten":
        settings = {"producer.id.expiration.check.interval.ms": 100}
        destination = start_cluster(past=clusters.DESTINATION, settings=settings)
    disaster = begin(destination)

    cut = disaster.fail_over(late, lost)
    disaster.write(destination, new)
    disaster.release(len(late))
    log = _log(destination, topic_name)
    assert _keys(log) == _keys([*copied, *new, *late])
    assert log[-len(late)].offset == cut + len(new)
    assert len(_control_batches(destination, topic_name)) == (2 if case == "transactions" else 0)

    disaster.fail_back_and_replay(*(["--differences", case] if case in ("keep", "trim") else []))
    assert _keys(set_aside.replayed(destination, topic_name)) == _keys(lost)
    # A kept tail stays at the former source, and a trim deletes the older records of both topics.
    for cluster in {"keep": [destination], "trim": []}.get(case, [source_cluster, destination]):
        assert _keys(_log(cluster, topic_name)) == _keys([*copied, *new, *late, *lost])
    if case != "keep":
        wait_until(lambda: not disaster.engine.status().problems, "a healthy link")


@pytest.mark.nightly
@pytest.mark.parametrize("case", ["first", "behind", "whole tail"])
@pytest.mark.parametrize("order", ["replay-failback", "failback-replay"])
def test_a_set_gives_up_what_a_late_batch_has_brought(
    source_cluster, destination_cluster, topic_name, begin, order, case
):
    topics.create(source_cluster.bootstrap_servers, topic_name)
    copied, late = _records(b"copied", 3), _records(b"late", 3)
    new, lost = _records(b"new", 0 if case == "first" else 2), _records(b"lost", 0 if case == "whole tail" else 2)
    produce.write(source_cluster.bootstrap_servers, topic_name, copied)
    disaster = begin()
    disaster.fail_over(late, lost)
    disaster.write(destination_cluster, new)
    disaster.release(len(late))
    for command in order.split("-"):
        disaster.engine.run(command, "link", "--yes")
    assert _keys(_log(source_cluster, topic_name)) == _keys([*copied, *new, *late, *lost])
    wait_until(lambda: not disaster.engine.status().problems, "a healthy link")


@pytest.mark.nightly
def test_a_late_record_of_a_compacted_topic_does_not_hide_a_newer_lost_value(
    source_cluster, destination_cluster, topic_name, begin
):
    topics.create(source_cluster.bootstrap_servers, topic_name, config={"cleanup.policy": "compact"})
    produce.write(source_cluster.bootstrap_servers, topic_name, _records(b"copied", 3))
    disaster = begin()
    late = [produce.Record(key, b"late") for key in (b"only late", b"lost too", b"new too")]
    disaster.fail_over(late, [produce.Record(key, b"lost") for key in (b"lost too", b"new too")])
    disaster.write(destination_cluster, _records(b"new", 1))
    disaster.release(len(late))
    disaster.write(destination_cluster, [produce.Record(b"new too", b"new")])
    disaster.fail_back_and_replay()
    assert _keys(set_aside.replayed(source_cluster, topic_name)) == [b"lost too"]
    values = {record.key: record.value for record in _log(source_cluster, topic_name)}
    assert [values[record.key] for record in late] == [b"late", b"lost", b"new"]
