"""`clusterlink verify` finds what is wrong with a mirror, in every way that one can be wrong, and nothing with a good one."""

import json
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import grpc
import psutil
import pytest
from confluent_kafka import Producer
from google.protobuf.field_mask_pb2 import FieldMask

from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.model.links import Link, RemoteCluster
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.state import records
from clusterlink_proto import v1
from tests.support import aging, produce, sources, topics
from tests.support.clusters import AS_WRITTEN
from tests.support.compare import compare_topics
from tests.support.engine import EngineProcess
from tests.support.waiting import wait_until

pytestmark = pytest.mark.change


StartEngine = Callable[..., EngineProcess]
Records = list[produce.Record]

_GOOD = [
    produce.Record(b"key-%d" % (number % 7), b"value-%d" % number, [("h", b"%d" % number)], 1_700_000_000_000 + number)
    for number in range(40)
]


@dataclass(frozen=True)
class Response:
    """What the command said."""

    code: int
    report: Any
    errors: str

    @property
    def kinds(self) -> set[str]:
        found = (one for topic in self.report["topics"] for part in topic["partitions"] for one in part["differences"])
        return {one["kind"] for one in found}


def verify(config: Path, *arguments: str) -> Response:
    """Run the command with a report in JSON."""
    command = [sys.executable, "-m", "clusterlink_engine", "verify", "--config", str(config), "-o", "json", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert "Traceback" not in done.stderr, done.stderr
    return Response(done.returncode, json.loads(done.stdout) if done.stdout else None, done.stderr)


class ByHand:
    """A mirror that was written by hand, and a state that says that it is one."""

    def __init__(self, source: KafkaCluster, destination: KafkaCluster, topic: str, directory: Path) -> None:
        self.source, self.destination, self.topic = source.bootstrap_servers, destination.bootstrap_servers, topic
        self.config = directory / "clusterlink.toml"
        self.state = state = f"_state-{topic}"
        self.config.write_text(
            f'[local_cluster]\nbootstrap_servers = ["{self.destination}"]\n[state]\ntopic = "{state}"\n'
        )
        topics.create(self.destination, state)
        remote = RemoteCluster(bootstrap_servers=(self.source,), cluster_id=source.cluster_id)
        self._store(state, "link/link", Link(name="link", link_id="1", remote=remote, producer_id=1))
        self.add_mirror(topic, Phase.ACTIVE)

    def add_mirror(self, name: str, phase: Phase) -> None:
        mirror = MirrorTopic(
            name=name,
            link="link",
            source_topic=name,
            source_topic_id="0" * 32,
            topic_id="1" * 32,
            partition_count=1,
            replication_factor=1,
            phase=phase,
        )
        self._store(self.state, f"mirror/{name}", mirror)

    def _store(self, topic: str, key: str, value: Stored) -> None:
        producer = Producer({"bootstrap.servers": self.destination})
        producer.produce(topic, records.encode(key, value), key)
        assert producer.flush(30) == 0

    def write(self, source: Records, mirror: Records, config: dict[str, str] | None = None) -> None:
        for bootstrap, content in ((self.source, source), (self.destination, mirror)):
            topics.create(bootstrap, self.topic, config={**AS_WRITTEN, **(config or {})}, is_empty=True)
            produce.write(bootstrap, self.topic, content)


@pytest.fixture
def by_hand(source_cluster: KafkaCluster, destination_cluster: KafkaCluster, topic_name: str, tmp_path: Path) -> ByHand:
    return ByHand(source_cluster, destination_cluster, topic_name, tmp_path)


def _changed(place: int, **changes: object) -> Records:
    return [replace(record, **changes) if number == place else record for number, record in enumerate(_GOOD)]  # type: ignore[arg-type]


BROKEN = {
    "a missing record at the end": (_GOOD[:-1], {"log end"}),
    "a missing record, and the tail shifted": (
        [*_GOOD[:20], *_GOOD[21:]],
        {"key, value, headers, timestamp", "log end"},
    ),
    "a changed byte": (_changed(7, value=b"valuf-7"), {"value"}),
    "a changed key": (_changed(7, key=b"another"), {"key"}),
    "a changed header": (_changed(7, headers=[("h", b"other")]), {"headers"}),
    "a wrong timestamp": (_changed(7, timestamp=1), {"timestamp"}),
    "a visible filler": ([*_GOOD, produce.Record(None, b"", timestamp=1)], {"log end"}),
    "a filler instead of a record": (_changed(7, key=None, value=None, headers=()), {"key, value, headers"}),
}


@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_mirror_is_found(by_hand: ByHand, name: str) -> None:
    """By the command, and by the tests' own verification, which shares no code with it."""
    mirror, kinds = BROKEN[name]
    by_hand.write(_GOOD, mirror)
    response = verify(by_hand.config, "link", by_hand.topic, "--at-rest")
    assert response.code == 1
    assert kinds <= response.kinds
    assert response.report["equal"] is False
    assert not compare_topics(by_hand.source, by_hand.destination, by_hand.topic, raw=False).equal


def test_a_good_mirror(by_hand: ByHand) -> None:
    by_hand.write(_GOOD, _GOOD)
    response = verify(by_hand.config, "link", "--at-rest")
    assert (response.code, response.report["equal"]) == (0, True)
    (topic,) = response.report["topics"]
    (partition,) = topic["partitions"]
    assert partition["records"] == len(_GOOD)
    assert partition["source"] == partition["mirror"] == {"start": 0, "end": len(_GOOD)}


@pytest.mark.nightly
def test_promoted_topics_are_skipped_unless_they_are_named(by_hand: ByHand) -> None:
    by_hand.write(_GOOD, _GOOD)
    by_hand.add_mirror("promoted", Phase.STOPPED)
    response = verify(by_hand.config, "link")
    assert (response.code, len(response.report["topics"]), list(response.report["skipped"])) == (0, 1, ["promoted"])
    assert "skipped: promoted is a normal topic since its promotion or failover" in response.errors
    named = verify(by_hand.config, "link", "promoted")
    assert (named.code, named.report) == (3, None)
    by_hand.add_mirror("new", Phase.SEEDING)
    assert verify(by_hand.config, "link").code == 3


def test_a_lag_is_told_and_a_difference_only_at_rest(by_hand: ByHand) -> None:
    by_hand.write(_GOOD, _GOOD[:30])
    response = verify(by_hand.config, "link")
    assert (response.code, response.report["topics"][0]["partitions"][0]["lag"]) == (0, 10)
    assert verify(by_hand.config, "link", "--at-rest").code == 1


@pytest.mark.nightly
def test_ranges_and_samples(by_hand: ByHand) -> None:
    """A difference outside of what is compared is not found; the same seed compares the same."""
    many = [produce.Record(b"%d" % number, b"v", timestamp=1_700_000_000_000) for number in range(10_000)]
    other = [*many[:9_000], replace(many[9_000], value=b"w"), *many[9_001:]]
    by_hand.write(many, other)
    assert verify(by_hand.config, "link", "--to", "9000").code == 0
    assert verify(by_hand.config, "link", "--from", "9001").code == 0
    assert verify(by_hand.config, "link", "--from", "9000", "--to", "9001").code == 1
    sampled = [verify(by_hand.config, "link", "--sample", "40", "--seed", str(seed)) for seed in (1, 1, 2, 3, 4, 5)]
    ranges = [response.report["topics"][0]["partitions"][0]["ranges"] for response in sampled]
    assert ranges[0] == ranges[1]
    assert all(sum(end - start for start, end in chosen) == 4_000 for chosen in ranges)
    for response, chosen in zip(sampled, ranges, strict=True):
        assert response.code == any(start <= 9_000 < end for start, end in chosen)


_KEYED = [produce.Record(b"key-%d" % (number % 5), b"%d" % number, timestamp=1_700_000_000_000) for number in range(20)]
COMPACTED = {
    "the last value of a key is missing": (_KEYED[:-1], 1),
    "the last value of a key is another one": ([*_KEYED[:-1], replace(_KEYED[-1], value=b"x")], 1),
    "nothing": (_KEYED, 0),
}


@pytest.mark.nightly
@pytest.mark.parametrize("name", COMPACTED)
def test_a_compacted_mirror(by_hand: ByHand, name: str) -> None:
    mirror, code = COMPACTED[name]
    by_hand.write(_KEYED, mirror, {"cleanup.policy": "compact"})
    assert verify(by_hand.config, "link", "--at-rest", "--key-passes", "3").code == code


@pytest.mark.nightly
def test_a_mirror_that_was_cleaned_at_another_time(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Made by the engine, with transactions and gaps, from a source that was cleaned while the mirror was not."""
    sources.compacted("zstd")(source_cluster, topic_name)
    other = f"{topic_name}-transactions"
    sources.committed(source_cluster, other)
    engine = start_engine()
    engine.create_link("link", source_cluster.bootstrap_servers, topic_config_sync={"include": ["segment.bytes"]})
    engine.create_mirror("link", topic_name, config={"min.compaction.lag.ms": "9223372036854775807"})
    engine.create_mirror("link", other)
    sources.write_keyed(source_cluster.bootstrap_servers, topic_name, "zstd", rounds=3, keys=150)
    engine.wait_until_caught_up(topic_name, source_cluster)
    engine.wait_until_caught_up(other, source_cluster)
    response = verify(engine.config_file, "link")
    assert response.code == 0, response.report
    assert engine.stop() == 0
    assert verify(engine.config_file, "link", other, "--at-rest", "--strict").code == 0


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["missing"], 3, 'There is no link "missing"'),
        (["link", "nothing"], 3, 'has no mirror topic "nothing"'),
        (["link", "--partition", "7"], 3, "has no partition 7"),
        (["link", "--sample", "0"], 2, "--sample must be above 0 and at most 100"),
        ([], 2, "the following arguments are required: LINK"),
    ],
)
def test_what_cannot_be_compared(by_hand: ByHand, arguments: Sequence[str], code: int, message: str) -> None:
    by_hand.write(_GOOD, _GOOD)
    response = verify(by_hand.config, *arguments)
    assert response.code == code
    assert message in response.errors


@pytest.mark.nightly
def test_a_cluster_that_is_away(tmp_path: Path) -> None:
    config = tmp_path / "clusterlink.toml"
    config.write_text('[local_cluster]\nbootstrap_servers = ["127.0.0.1:1"]\n')
    response = verify(config, "link")
    assert response.code == 3
    assert "could not be read to its end" in response.errors


def test_the_engine_compares(
    source_cluster: KafkaCluster, destination_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """By the same code, in a process that ends with the verification."""
    source, other = source_cluster.bootstrap_servers, f"{topic_name}-other"
    engine = start_engine()
    engine.create_link("link", source)
    for name in (topic_name, other):
        topics.create(source, name, config={"retention.ms": "-1"})
        produce.write(source, name, _GOOD)
        engine.create_mirror("link", name)
        engine.wait_until_caught_up(name, source_cluster)
    found = engine.verify_by_engine("link", at_rest=True)
    assert (found.state, found.detail, found.compared_count) == (v1.VERIFICATION_STATE_EQUAL, "", 2)
    end = aging.LOG_END + len(_GOOD)
    assert found.records_compared == 2 * (aging.VISIBLE_RECORDS + len(_GOOD))
    assert found.offset_count == 2 * (end - aging.LOG_START)
    assert not engine.workers()

    engine.pause(other)
    produce.write(destination_cluster.bootstrap_servers, other, _GOOD[:1])
    found = engine.verify_by_engine("link")
    assert (found.state, found.compared_count, found.difference_count) == (v1.VERIFICATION_STATE_DIFFERENT, 2, 1)
    assert [(one.mirror_topic, one.kind, one.offset) for one in found.differences] == [(other, "log end", end)]

    def events() -> list[str]:
        with engine.api() as api:
            found = api.engine.ListEvents(v1.ListEventsRequest(link="link"), timeout=30).events
        return [event.state for event in found if "compared" in event.message]

    wait_until(lambda: events() == ["EQUAL", "DIFFERENT"], "the results in the history")


@pytest.mark.nightly
def test_the_leader_dies_while_it_compares(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """Its process for the verification ends with it, and the next leader says that the verification must start again."""
    source = source_cluster.bootstrap_servers
    engine = start_engine(workers=2)
    engine.create_link("link", source)
    topics.create(source, topic_name, config={"retention.ms": "-1"})
    produce.write(source, topic_name, produce.varied(5_000, 1))
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    link = v1.Link(name="link", config={"cluster.link.io.max.bytes.per.second": "2000"})
    update = v1.UpdateLinkRequest(link=link, update_mask=FieldMask(paths=["config"]))
    engine.links.UpdateLink(update, timeout=60)
    request = v1.VerifyMirrorTopicsRequest(link="link", id="mine")
    engine.mirror_topics.VerifyMirrorTopics(request, timeout=60)

    def comparing() -> list[psutil.Process]:
        found = psutil.Process(engine.pid).children(recursive=True)
        return [process for process in found if "clusterlink_engine.verify" in process.cmdline()]

    (process,) = wait_until(comparing, "the process that compares")
    psutil.Process(process.ppid()).kill()
    wait_until(lambda: not process.is_running(), "its end")

    def is_unknown() -> bool:
        try:
            engine.mirror_topics.GetVerification(v1.GetVerificationRequest(id="mine"), timeout=60)
        except grpc.RpcError as error:
            return error.code() is grpc.StatusCode.NOT_FOUND
        return False

    wait_until(is_unknown, "the next leader")
    update.link.config.clear()
    engine.links.UpdateLink(update, timeout=60)
    found = engine.verify_by_engine("link", id="mine")
    assert (found.state, found.records_compared) == (v1.VERIFICATION_STATE_EQUAL, aging.VISIBLE_RECORDS + 5_000)


@pytest.mark.nightly
def test_a_verification_takes_bounded_memory(
    source_cluster: KafkaCluster, start_engine: StartEngine, topic_name: str
) -> None:
    """However many keys a compacted topic has."""
    source, keys = source_cluster.bootstrap_servers, 300_000
    engine = start_engine()
    engine.create_link("link", source)
    topics.create(source, topic_name, config={"cleanup.policy": "compact"})
    producer = Producer({"bootstrap.servers": source, "linger.ms": 50, "queue.buffering.max.messages": 2 * keys})
    for number in range(keys):
        producer.produce(topic_name, b"value %d" % number * 5, b"key %d" % number)
    assert producer.flush(120) == 0
    engine.create_mirror("link", topic_name)
    engine.wait_until_caught_up(topic_name, source_cluster)
    request = v1.VerifyMirrorTopicsRequest(link="link", id="mine")
    engine.mirror_topics.VerifyMirrorTopics(request, timeout=60)
    largest = 0

    def has_ended() -> bool:
        nonlocal largest
        for process in psutil.Process(engine.pid).children():
            with suppress(psutil.NoSuchProcess):
                largest = max(largest, process.memory_info().rss)
        found = engine.mirror_topics.GetVerification(v1.GetVerificationRequest(id="mine"), timeout=60)
        return bool(found.state > v1.VERIFICATION_STATE_RUNNING)

    wait_until(has_ended, "the verification to end", pause=1, deadline=900)
    assert engine.wait_for_verification("mine").state == v1.VERIFICATION_STATE_EQUAL
    assert 30 < largest / 2**20 < 300, largest
