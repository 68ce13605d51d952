"""An ordinary month in minutes: events drawn by a seed happen under load, and afterwards both sides are equal.

Each round has a seed of its own, which is in the log. The nightly form plays `CLUSTERLINK_TEST_ROUNDS` rounds from the seed
`CLUSTERLINK_TEST_SEED` on, and of the events only `CLUSTERLINK_TEST_EVENTS`, if that names some, separated by commas.
It deals the events of each side from shuffled decks, so that by default each event happens at least twice.
"""

import logging
import os
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

from clusterlink_engine.devkit import kafka, ports
from clusterlink_engine.devkit.kafka import KafkaCluster
from clusterlink_engine.devkit.settings import SASL
from tests.support import topics
from tests.support.chaos import LOCAL_EVENTS, SOURCE_EVENTS, USERS, Event, Scene
from tests.support.clusters import DESTINATION, AgedCluster
from tests.support.compare import compare_topics
from tests.support.engine import EngineProcess
from tests.support.load import Load
from tests.support.proxy import Proxy
from tests.support.seed import EFFORT, SEED
from tests.support.waiting import wait_until

StartEngine = Callable[..., EngineProcess]


log = logging.getLogger(__name__)

_DECK_ROUNDS = max(len(LOCAL_EVENTS), len(SOURCE_EVENTS))
_ROUNDS = int(os.environ.get("CLUSTERLINK_TEST_ROUNDS", 2 * _DECK_ROUNDS * EFFORT))
_EVENTS = set(filter(None, os.environ.get("CLUSTERLINK_TEST_EVENTS", "").split(",")))

# The quick form: two rounds, in which the engine and a broker of each side are killed.
_QUICK_SEED = 43
_QUICK_EVENTS = ((Scene.engine_killed, Scene.source_node_killed), (Scene.late_transaction, Scene.destination_killed))

# Rounds on the same topics, and how many of them are compared at once.
_ROUNDS_TOGETHER = _DECK_ROUNDS
_ROUNDS_COMPARED = 5


@pytest.fixture(scope="module")
def clusters(log_directory: object) -> Iterator[tuple[KafkaCluster, KafkaCluster]]:
    """Return a source of three brokers, and a destination that forgets producers of old records within a second."""
    source = AgedCluster(
        name="chaos-source",
        nodes=3,
        users=USERS,
        settings={
            "log.flush.start.offset.checkpoint.interval.ms": 60_000,  # Kafka's default, with which a log start can go back.
            "log.cleaner.backoff.ms": 200,
            "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
        },
        log_directory=log_directory,  # type: ignore[arg-type]
    )
    destination = AgedCluster(
        name="chaos-destination",
        past=DESTINATION,
        users=USERS,
        settings={"producer.id.expiration.check.interval.ms": 1000},
        log_directory=log_directory,  # type: ignore[arg-type]
    )
    with kafka.running(source, destination):
        yield source, destination


@pytest.fixture(scope="module")
def proxies(clusters: tuple[KafkaCluster, KafkaCluster]) -> Iterator[Sequence[Proxy]]:
    """Return a proxy before each broker of the source."""
    before = {node.ports[SASL]: ports.free_port() for node in clusters[0].nodes}
    with ExitStack() as stack:
        yield [stack.enter_context(Proxy(port, 1, own_port=own, others=before)) for port, own in before.items()]


@pytest.fixture
def start_own_engine(log_directory: Path) -> Iterator[StartEngine]:
    """Start engines; `start_engine` would start the clusters of the whole session, too."""
    with ExitStack() as stack:

        def start(bootstrap: str, **options: object) -> EngineProcess:
            engine = EngineProcess(bootstrap, log_directory, **options)  # type: ignore[arg-type]
            stack.callback(engine.close)
            engine.start()
            return engine

        yield start


def _blocks() -> list[object]:
    """Return the rounds of each test: their events by seed."""
    quick = pytest.param(dict(enumerate(_QUICK_EVENTS, _QUICK_SEED)), id="quick")
    seeds = range(SEED, SEED + _ROUNDS)
    blocks = (seeds[start : start + _ROUNDS_TOGETHER] for start in range(0, _ROUNDS, _ROUNDS_TOGETHER))
    slow = [
        pytest.param({seed: _deal(seed) for seed in block}, id=f"seed{block[0]}", marks=pytest.mark.nightly)
        for block in blocks
    ]
    return [quick, *slow]


def _happens(event: str) -> bool:
    return event in _EVENTS or not _EVENTS


def _deal(seed: int) -> list[Event]:
    """Deal an event of each side, in any order. The seeds from 1 on go through one shuffled deck after the other."""
    dealt = []
    for side, events in (("local", LOCAL_EVENTS), ("source", SOURCE_EVENTS)):
        if deck := [event for event in events if _happens(event.__name__)]:
            number, position = divmod(seed - 1, len(deck))
            random.Random(f"{side}-{number}").shuffle(deck)
            dealt.append(deck[position])
    random.Random(f"order-{seed}").shuffle(dealt)
    return dealt


# On a machine that has other work, the rounds add up to more than the usual.
@pytest.mark.change
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("rounds", _blocks())
def test_events_under_load(
    clusters: tuple[KafkaCluster, KafkaCluster],
    proxies: Sequence[Proxy],
    start_own_engine: StartEngine,
    topic_name: str,
    rounds: Mapping[int, Sequence[Event]],
) -> None:
    """Nothing is lost, doubled or shifted, no mirror topic stays other than ACTIVE, and groups are where they were."""
    source, destination = clusters
    first = min(rounds)
    with ExitStack() as stack:
        load = stack.enter_context(Load(source.bootstrap_servers, topic_name, first))
        scene = Scene(source, destination, proxies, load, start_own_engine, topic_name, random.Random(first))
        stack.callback(scene.close)
        for seed, events in rounds.items():
            scene.randomness = random.Random(seed)
            log.warning("seed %d: %s", seed, ", ".join(event.__name__ for event in events))
            scene.play(events)
            if seed % _ROUNDS_COMPARED == 0 or seed == max(rounds):
                scene.compare()
        assert scene.engine.stop() == 0


@pytest.mark.nightly
@pytest.mark.timeout(3600)
def test_how_often_a_dying_broker_fails_a_partition_that_is_filled_by_transactions(
    clusters: tuple[KafkaCluster, KafkaCluster], start_own_engine: StartEngine, topic_name: str
) -> None:
    """Its coordinator may write a marker twice. Then the partition is FAILED, with the reason; a shift is never let pass."""
    source, destination = clusters
    randomness = random.Random(SEED)
    engine = start_own_engine(destination.bootstrap_servers, settings={"replication": {"gap_filling": "transactions"}})
    failures, rounds = 0, 10
    with Load(source.bootstrap_servers, topic_name, SEED) as load:
        engine.create_link("link", source.bootstrap_servers, topic_config_sync={"include": ["segment.bytes"]})
        name = f"{topic_name}-transactions"
        engine.create_mirror("link", name)
        engine.wait_until_caught_up(name, source)
        for number in range(rounds):
            load.start()
            time.sleep(randomness.uniform(0, 0.8))
            destination.nodes[0].kill()
            time.sleep(randomness.uniform(0, 0.4))
            destination.nodes[0].start()
            time.sleep(randomness.uniform(0, 0.8))
            load.stop()
            wait_until(lambda: _is_done(engine, source, name), "the mirror to catch up, or to fail")
            if engine.state(name) == "FAILED":
                failures += 1
                found = [partition for partition in engine.mirror(name).partitions if partition.error]
                log.warning("round %d: %s", number, found[0].error_message)
                assert found[0].error == "FOREIGN_WRITE"
                engine.delete_mirror(name)
                engine.create_mirror("link", name)
                engine.wait_until_caught_up(name, source)
            else:
                found_equal = compare_topics(source.bootstrap_servers, destination.bootstrap_servers, name, raw=False)
                assert found_equal.equal, str(found_equal)
    log.warning("%d of %d kills failed the mirror", failures, rounds)
    assert engine.stop() == 0


def _is_done(engine: EngineProcess, source: KafkaCluster, name: str) -> bool:
    """Return whether each partition has failed, or ends where its source ends."""
    ends = topics.log_ends(source.bootstrap_servers, name)
    return all(
        partition.error or partition.log_end_offset == ends[partition.partition]
        for partition in engine.mirror(name).partitions
    )
