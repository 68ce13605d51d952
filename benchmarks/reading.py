"""Consumers that read a backlog, or a steady stream of records with their latency."""

import time
from collections.abc import Mapping
from dataclasses import dataclass

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from benchmarks.clusters import TIMEOUT, Topics, Unfinished
from benchmarks.writing import END, SENT


@dataclass(frozen=True)
class Latencies:
    """The number of records, and their sorted latencies in milliseconds since the producer's call.

    The latencies do not include records of the warm-up.
    """

    count: int
    milliseconds: list[float]

    def percentile(self, part: float) -> float:
        """Return a percentile of the latencies."""
        return self.milliseconds[min(len(self.milliseconds) - 1, int(len(self.milliseconds) * part))]


def read(bootstrap: str, topics: Topics, run_in_seconds: float, deadline_seconds: float) -> Latencies:
    """Read all partitions from the beginning until the last record of each.

    Args:
        bootstrap: Bootstrap servers of the cluster.
        topics: Topics to read.
        run_in_seconds: Duration of the warm-up, which begins with the first record.
        deadline_seconds: Time limit for all records.

    Raises:
        Unfinished: The last records did not arrive.
    """
    began = time.monotonic()
    consumer = _consumer(bootstrap, topics)
    left = sum(topics.values())
    first, count, times = 0, 0, []
    while left:
        if time.monotonic() - began > deadline_seconds:
            raise Unfinished(f"{count} records came, and not all of the rest within {deadline_seconds:.0f} s")
        message = consumer.poll(0.1)
        if message is None:
            continue
        assert message.error() is None, f"cannot be read: {message.error()}"
        value = message.value() or b""
        if value == END:
            left -= 1
        elif len(value) >= SENT.size:
            (sent,) = SENT.unpack_from(value)
            count += 1
            first = first or sent
            if sent - first >= run_in_seconds * 1e9:
                times.append((time.monotonic_ns() - sent) / 1e6)
    consumer.close()
    return Latencies(count, sorted(times))


def read_backlog(bootstrap: str, topics: Topics, count: int) -> None:
    """Read `count` records from the beginning.

    Raises:
        Unfinished: They did not arrive.
    """
    # By default, librdkafka stops fetching for a second whenever its queue is full.
    consumer, end = _consumer(bootstrap, topics, {"fetch.queue.backoff.ms": 10}), time.monotonic() + TIMEOUT
    while count > 0:
        if time.monotonic() > end:
            raise Unfinished(f"{count} records did not come within {TIMEOUT:.0f} s")
        count -= sum(message.error() is None for message in consumer.consume(min(count, 10_000), 0.1))
    consumer.close()


def _consumer(bootstrap: str, topics: Topics, settings: Mapping[str, int] | None = None) -> Consumer:
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "reading",
            "enable.auto.commit": False,
            "isolation.level": "read_committed",
            "log_level": 0,
            **(settings or {}),
        }
    )
    consumer.assign([TopicPartition(t, p, OFFSET_BEGINNING) for t, count in topics.items() for p in range(count)])
    return consumer
