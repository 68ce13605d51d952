"""Many small topics with consumer groups, as real links have them."""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from threading import Event, Thread

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType
from confluent_kafka.cimpl import NewTopic

from benchmarks.clusters import TIMEOUT
from clusterlink_engine.model.topic_settings import BLOCK
from tests.support import groups

PARTITIONS, RECORDS = 2, 20

_TOGETHER, _TOPICS_PER_GROUP = 200, 10
_WATCHED, _LOOK_SECONDS = 20, 0.1


def create(bootstrap_servers: str, prefix: str, count: int) -> list[str]:
    """Create topics with records, and a group for each tenth. Return their names."""
    admin, names = _admin(bootstrap_servers), [f"{prefix}{number:04}" for number in range(count)]
    for first in range(0, count, _TOGETHER):
        new = [NewTopic(name, PARTITIONS, 1) for name in names[first : first + _TOGETHER]]
        for future in admin.create_topics(new, operation_timeout=TIMEOUT, request_timeout=TIMEOUT).values():
            future.result()
    write(bootstrap_servers, names, RECORDS)
    for name in names[::_TOPICS_PER_GROUP]:
        groups.commit(bootstrap_servers, name, name, dict.fromkeys(range(PARTITIONS), RECORDS // PARTITIONS))
    return names


def write(bootstrap_servers: str, names: Sequence[str], records: int) -> None:
    """Add records to each topic."""
    producer = Producer({"bootstrap.servers": bootstrap_servers, "linger.ms": 200, "enable.idempotence": True})
    producer.list_topics(timeout=TIMEOUT)
    for name in names:
        for number in range(records):
            producer.produce(name, b"%d at %d" % (number, time.time_ns()), partition=number % PARTITIONS)
    assert producer.flush(TIMEOUT) == 0


@contextmanager
def blocks(bootstrap_servers: str, names: Sequence[str]) -> Iterator[dict[str, float]]:
    """Watch some of the topics, and yield for how many seconds the producers of each have been blocked."""
    admin, ended = _admin(bootstrap_servers), Event()
    watched = [ConfigResource(ResourceType.TOPIC, name) for name in names[:: max(len(names) // _WATCHED, 1)]]
    seconds = {resource.name: 0.0 for resource in watched}

    def watch() -> None:
        before = time.monotonic()
        while not ended.wait(_LOOK_SECONDS):
            found = {each.name: future.result(TIMEOUT) for each, future in admin.describe_configs(watched).items()}
            now = time.monotonic()
            for name, settings in found.items():
                if all(settings[key].value == value for key, value in BLOCK.items()):
                    seconds[name] += now - before
            before = now

    thread = Thread(target=watch)
    thread.start()
    try:
        yield seconds
    finally:
        ended.set()
        thread.join()


def _admin(bootstrap_servers: str) -> AdminClient:
    return AdminClient({"bootstrap.servers": bootstrap_servers, "log_level": 0})
