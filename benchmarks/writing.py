"""The writers of the source: backlogs, steady streams of records, and transactions."""

import os
import struct
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from threading import Barrier
from typing import Any

from confluent_kafka import KafkaError, Message, Producer

from benchmarks.clusters import TIMEOUT, Topics

SENT = struct.Struct(">q")
"""First bytes of a value: the time at which the producer received the record (`time.monotonic_ns`)."""
END = b"end"
"""Value of the last record in each partition."""

_SLICE_SECONDS = 0.002
_MAX_WRITING_SECONDS = 3600


@dataclass(frozen=True)
class Backlog:
    """Records that exist before the copying begins.

    Attributes:
        count: Number of records, distributed evenly over the partitions.
        value_bytes: Size of a value.
        random_part: Incompressible part of a value.
        codec: Compression codec of the batches.
        batch_bytes: Maximum size of a batch before compression.
        batch_records: Maximum number of records in a batch.
        is_idempotent: Whether the producer is idempotent.
    """

    count: int
    value_bytes: int = 1000
    random_part: float = 1.0
    codec: str = "none"
    batch_bytes: int = 65_536
    batch_records: int = 1_000_000
    is_idempotent: bool = False

    def write(self, bootstrap: str, topic: str, partitions: int) -> None:
        """Write the records."""
        producer = _Producer(
            bootstrap,
            {
                "compression.type": self.codec,
                "enable.idempotence": self.is_idempotent,
                "batch.size": self.batch_bytes,
                "batch.num.messages": self.batch_records,
                "linger.ms": 1000 if self.batch_records > 1 else 0,
                "queue.buffering.max.kbytes": 256 << 10,
                "queue.buffering.max.messages": 100_000,  # write the rest in time
            },
        )
        pool = os.urandom(16 << 20)
        size = int(self.value_bytes * self.random_part)
        rest = b"." * (self.value_bytes - size)
        for number in range(self.count):
            at = number * 7919 % (len(pool) - size)
            producer.write(topic, pool[at : at + size] + rest, number % partitions)
            if number % 1000 == 0:
                producer.poll()
        producer.finish()


def write_one_each(bootstrap: str, topics: Topics, value: bytes) -> None:
    """Write one record to each partition."""
    producer = _Producer(bootstrap, {"linger.ms": 5})
    for topic, partitions in topics.items():
        for partition in range(partitions):
            producer.write(topic, value, partition)
    producer.finish()


def write_steadily(bootstrap: str, topics: Topics, rate: float, seconds: float, value_bytes: int) -> int:
    """Write single records at a steady rate to all partitions in turn, and return their number."""
    producer = _Producer(bootstrap, {})
    partitions = [(topic, partition) for topic, count in topics.items() for partition in range(count)]
    rest = b"." * (value_bytes - SENT.size)
    began, written = time.monotonic(), 0
    while (passed := time.monotonic() - began) < seconds:
        while written < passed * rate:
            topic, partition = partitions[written % len(partitions)]
            producer.write(topic, SENT.pack(time.monotonic_ns()) + rest, partition)
            written += 1
        producer.poll()
        time.sleep(_SLICE_SECONDS)
    producer.finish()
    return written


def time_writes(bootstrap: str, topic: str, rate: float, value_bytes: int, stop: Path) -> list[tuple[float, float]]:
    """Write single records at a steady rate until the file `stop` exists.

    Return the time of each acknowledgement, and the seconds that it took.
    """
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "log_level": 0,
            "linger.ms": 0,
            "enable.idempotence": True,
            "socket.nagle.disable": True,
        }
    )
    times: list[tuple[float, float]] = []

    def delivered(error: KafkaError | None, message: Message) -> None:
        assert error is None, error
        times.append((time.monotonic(), message.latency() or 0.0))

    value = b"." * value_bytes
    began, written = time.monotonic(), 0
    while (passed := time.monotonic() - began) < _MAX_WRITING_SECONDS and not stop.exists():
        while written < passed * rate:
            producer.produce(topic, value, on_delivery=delivered)
            written += 1
        # It returns at each acknowledgement, so that waiting does not add to the time.
        producer.poll(max(_SLICE_SECONDS, 0.1 / rate))
    assert producer.flush(TIMEOUT) == 0, "the cluster did not take all records"
    return times


def requests_per_second(bootstrap: str, topic: str, in_flight: int, batch_bytes: int, seconds: float) -> float:
    """Write batches of one record as fast as an idempotent producer can, and return their rate after its start."""
    settings = {"enable.idempotence": True, "max.in.flight": in_flight, "socket.nagle.disable": True}
    producer = _Producer(bootstrap, settings | {"batch.num.messages": 1, "queue.buffering.max.messages": 4 * in_flight})
    value, count = os.urandom(batch_bytes), 0
    producer.write(topic, value, 0)
    producer.finish()
    began = time.monotonic()
    while time.monotonic() - began < seconds:
        producer.write(topic, value, 0)
        count += 1
    producer.finish()
    return count / (time.monotonic() - began)


def write_transactions(
    bootstrap: str, topics: Topics, commits: float, seconds: float, value_bytes: int, records: int, writers: int
) -> int:
    """Commit transactions at a steady rate, each with some records in one partition, and return their number.

    All writers start after each has a producer id. The number is lower than the rate implies if the
    broker is too slow.
    """
    ((topic, partitions),) = topics.items()
    ready = Barrier(writers, timeout=TIMEOUT)

    def commit(number: int) -> int:
        identity = f"{topic}-{number}-{time.monotonic_ns()}"
        producer = _Producer(bootstrap, {"linger.ms": 0, "transactional.id": identity})
        producer.begin()
        ready.wait()
        return producer.commit(topic, partitions, commits / writers, seconds, value_bytes, records, number)

    with ThreadPoolExecutor(writers) as pool:
        return sum(pool.map(commit, range(writers)))


class _Producer:
    """A producer that checks every response."""

    def __init__(self, bootstrap: str, settings: Mapping[str, object]) -> None:
        self._producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, **settings})
        self._refused: list[KafkaError] = []

    def write(self, topic: str, value: bytes, partition: int) -> None:
        while True:
            try:
                self._producer.produce(topic, value, partition=partition, on_delivery=self._delivered)
            except BufferError:
                self._producer.poll(0.1)  # its queue is full
            else:
                return

    def poll(self) -> None:
        self._producer.poll(0)

    def finish(self) -> None:
        assert self._producer.flush(TIMEOUT) == 0, "the source did not take all records"
        assert not self._refused, f"the source refused {len(self._refused)} records: {self._refused[0]}"

    def begin(self) -> None:
        self._producer.init_transactions(TIMEOUT)

    def commit(
        self, topic: str, partitions: int, rate: float, seconds: float, size: int, records: int, turn: int
    ) -> int:
        rest = b"." * (size - SENT.size)
        began, done = time.monotonic(), 0
        while time.monotonic() - began < seconds:
            self._producer.begin_transaction()
            for _ in range(records):
                self.write(topic, SENT.pack(time.monotonic_ns()) + rest, (turn + done) % partitions)
            self._producer.commit_transaction(TIMEOUT)
            done += 1
            time.sleep(max(0.0, began + done / rate - time.monotonic()))
        self.finish()
        return done

    def _delivered(self, error: KafkaError | None, _: Message) -> Any:
        if error is not None:
            self._refused.append(error)
