"""One remote cluster and some callers attack a real engine in every way that is known; its other links do not notice."""

import time
from collections.abc import Callable, Iterator
from statistics import median

import psutil
import pytest

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.devkit.kafka import KafkaCluster
from tests.support import produce, topics
from tests.support.attack import Attack, damaged
from tests.support.compare import assert_mirrors
from tests.support.engine import EngineProcess
from tests.support.proxy import Proxy

_TOKENS = {"operator-of-the-test": "admin", "attacker": "admin"}
_LINKS = ("a", "b", "c")
_MAX_RESIDENT = 500 << 20
_RECORDS = 2000


@pytest.mark.change
@pytest.mark.parametrize("seconds", [10, pytest.param(120, marks=pytest.mark.nightly)])
def test_other_links_do_not_notice_an_attack(
    source_cluster: KafkaCluster,
    destination_cluster: KafkaCluster,
    start_engine: Callable[..., EngineProcess],
    topic_name: str,
    seconds: int,
) -> None:
    source, destination = source_cluster.bootstrap_servers, destination_cluster.bootstrap_servers
    known = [{"name": name, "role": role, "sha256": hash_of(name)} for name, role in _TOKENS.items()]
    # An engine that stands still for its session ends; this one has the session of real ones.
    settings = {"api": {"tokens": known}, "replication": {"session_ms": 6000}}
    engine = start_engine(settings=settings, token="operator-of-the-test")  # noqa: S106
    process = psutil.Process(engine.pid)
    good, bad = f"{topic_name}-good", f"{topic_name}-bad"
    for topic in (good, bad):
        topics.create(source, topic, partitions=3)
    for link in _LINKS:
        engine.create_link(link, source, topic_prefix=f"{link}.")
        engine.create_mirror(link, good)

    def rounds(until: float) -> Iterator[float]:
        """Write records, and wait until all links have mirrored them; yields the seconds that took."""
        while True:
            produce.write(source, good, produce.varied(_RECORDS, 3))
            written = time.monotonic()
            for link in _LINKS:
                assert engine.running, f"the engine has ended:\n{engine.log_tail()}"
                engine.wait_until_caught_up(f"{link}.{good}", source_cluster)
            yield time.monotonic() - written
            if time.monotonic() > until:
                return

    with Proxy(source_cluster.nodes[0].port, seed=1) as proxy:
        config = {"metadata.max.age.ms": "1000", "request.timeout.ms": "3000"}
        engine.create_link("bad", proxy.bootstrap_servers, topic_prefix="bad.", config=config)
        engine.create_mirror("bad", bad)
        produce.write(source, bad, produce.varied(_RECORDS, 3))
        engine.wait_until_caught_up(f"bad.{bad}", source_cluster)
        before = list(rounds(time.monotonic() + seconds / 5))
        memory = process.memory_info().rss
        proxy.damage(0.7, damaged)
        during, largest = [], memory
        with Attack(engine.endpoint, "attacker") as attack:
            for lag in rounds(time.monotonic() + seconds):
                during.append(lag)
                largest = max(largest, process.memory_info().rss)
                engine.run("health")
        proxy.heal()
    print(
        f"{seconds} s: {proxy.faults} hostile responses, {dict(attack.done)}; until {_RECORDS} records were on three links: "
        f"median {median(before):.2f} s and {max(before):.2f} s at most before, {median(during):.2f} s and "
        f"{max(during):.2f} s during the attack; memory {memory >> 20} MiB before, {largest >> 20} MiB at most"
    )
    assert engine.running, engine.log_tail()
    assert largest < _MAX_RESIDENT
    assert proxy.faults > 5
    assert all(attack.done.values())
    assert len(attack.done) == 5
    for link in _LINKS:
        assert_mirrors(source, destination, good, f"{link}.{good}")
    assert "Traceback" not in engine.log()
