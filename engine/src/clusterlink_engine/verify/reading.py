"""Reads a topic as a consumer sees it, in one isolation level."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from typing import Any, NamedTuple

from confluent_kafka import (
    TIMESTAMP_CREATE_TIME,
    TIMESTAMP_LOG_APPEND_TIME,
    TIMESTAMP_NOT_AVAILABLE,
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    Message,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType
from confluent_kafka.admin._listoffsets import OffsetSpec

COMMITTED, UNCOMMITTED = "read_committed", "read_uncommitted"

_CALL_SECONDS = 30.0
_IDLE_SECONDS = 60.0
_LUMP = 20_000
_LUMP_SECONDS = 0.05

# A partition that is new, or whose leader changes, returns these errors for a moment.
_NO_LEADER = (
    KafkaError.UNKNOWN_TOPIC_OR_PART,
    KafkaError.LEADER_NOT_AVAILABLE,
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.FENCED_LEADER_EPOCH,
    KafkaError.UNKNOWN_LEADER_EPOCH,
    KafkaError.OFFSET_NOT_AVAILABLE,
    KafkaError._UNKNOWN_PARTITION,  # noqa: SLF001 - the library's public constant
)
_LEADER_SECONDS, _RETRY_SECONDS = 10.0, 0.2

# Records to read at a time if the speed is limited, so that the pauses are short.
_SLOW_LUMP = 200

# Limits for the records that a consumer has read ahead.
_AHEAD_KILOBYTES, _AHEAD_RECORDS = 16 << 10, 20_000

_CONSUMER = {
    "group.id": "clusterlink-verify",  # The library requires a group id, but no offsets are committed.
    "enable.auto.commit": False,
    "enable.partition.eof": True,
    "auto.offset.reset": "earliest",
    "check.crcs": True,
    "fetch.wait.max.ms": 50,
    "queued.max.messages.kbytes": _AHEAD_KILOBYTES,
    "queued.min.messages": _AHEAD_RECORDS,
}

# Key, value, headers, timestamp type, timestamp in milliseconds.
Content = tuple[bytes | None, bytes | None, tuple[tuple[str, bytes | None], ...], int, int]


class UnreadableError(Exception):
    """A cluster, topic or partition is unreadable. The message says which one and why."""


class Bounds(NamedTuple):
    """Log start and log end of a partition, as a consumer of an isolation level sees them."""

    start: int
    end: int


class Clients:
    """Clients of one cluster, which its topics share. A new client takes several round trips until it can read."""

    def __init__(self, settings: Mapping[str, Any]) -> None:
        """Take the settings of a librdkafka client. Nothing is contacted yet."""
        self._settings = {**settings, "log_level": 0}
        self._idle: dict[str, Consumer] = {}

    @cached_property
    def admin(self) -> AdminClient:
        """Client for everything but records."""
        return AdminClient(dict(self._settings))

    @contextmanager
    def consumer(self, isolation: str, starts: list[TopicPartition]) -> Iterator[Consumer]:
        """Provide a consumer that reads from some offsets on. One that has met an error is not used again."""
        consumer = self._idle.pop(isolation, None)
        if consumer is None:
            consumer = Consumer({**self._settings, **_CONSUMER, "isolation.level": isolation})
        try:
            consumer.assign(starts)
            yield consumer
            consumer.unassign()
            self._idle.setdefault(isolation, consumer)
        finally:
            if self._idle.get(isolation) is not consumer:
                consumer.close()

    def close(self) -> None:
        """Close the consumers."""
        while self._idle:
            self._idle.popitem()[1].close()


class Topic:
    """Topic on one cluster, as its consumers see it."""

    def __init__(self, side: str, name: str, clients: Clients, bytes_per_second: int = 0) -> None:
        """Configure the topic. Nothing is contacted yet.

        Args:
            side: "source" or "mirror", for messages.
            name: Name of the topic.
            clients: Clients of its cluster.
            bytes_per_second: Limit for the values of the records that are read. 0 for no limit.
        """
        self.side = side
        self.name = name
        self.clients = clients
        self.bytes_per_second = bytes_per_second

    def partitions(self) -> list[int]:
        """Return the numbers of the partitions.

        Raises:
            UnreadableError: The cluster does not respond, or the topic does not exist.
        """
        try:
            found = self.clients.admin.list_topics(self.name, timeout=_CALL_SECONDS).topics[self.name]
        except KafkaException as error:
            raise UnreadableError(f"The {self.side} cluster does not respond: {error.args[0].str()}.") from error
        if found.error is not None:
            raise UnreadableError(f'Cannot read the {self.side} topic "{self.name}": {found.error.str()}.')
        return sorted(found.partitions)

    def bounds(self, partition: int, isolation: str) -> Bounds:
        """Return log start and log end of a partition.

        Raises:
            UnreadableError: The request failed.
        """
        level = IsolationLevel.READ_COMMITTED if isolation == COMMITTED else IsolationLevel.READ_UNCOMMITTED
        specs = (OffsetSpec.earliest(), OffsetSpec.latest())  # type: ignore[no-untyped-call]
        return Bounds(*(self._offset(partition, spec, level) for spec in specs))

    def _offset(self, partition: int, spec: OffsetSpec, level: IsolationLevel) -> int:
        where, deadline = TopicPartition(self.name, partition), time.monotonic() + _LEADER_SECONDS
        while True:
            try:
                future = self.clients.admin.list_offsets({where: spec}, isolation_level=level)[where]
                return int(future.result(_CALL_SECONDS).offset)
            except KafkaException as error:
                if error.args[0].code() not in _NO_LEADER or time.monotonic() > deadline:
                    raise self._unreadable(partition, error.args[0]) from error
            except TimeoutError as error:
                raise UnreadableError(f"The {self.side} cluster did not respond within {_CALL_SECONDS:g} s.") from error
            time.sleep(_RETRY_SECONDS)
            self.partitions()  # This renews the leaders that the client knows.

    def is_compacted(self) -> bool:
        """Return whether the topic is compacted.

        Raises:
            UnreadableError: The request failed.
        """
        resource = ConfigResource(ResourceType.TOPIC, self.name)
        try:
            settings = self.clients.admin.describe_configs([resource])[resource].result(_CALL_SECONDS)
        except KafkaException as error:
            raise UnreadableError(
                f'Cannot read the settings of the {self.side} topic "{self.name}": {error.args[0].str()}.'
            ) from error
        except TimeoutError as error:
            raise UnreadableError(f"The {self.side} cluster did not respond within {_CALL_SECONDS:g} s.") from error
        return "compact" in (settings["cleanup.policy"].value or "")

    def records(self, partition: int, isolation: str, start: int, end: int) -> Iterator[tuple[int, Content]]:
        """Yield offset and content of each visible record from `start` up to `end`, exclusive.

        If the log start moves beyond the current position, reading continues there.

        Raises:
            UnreadableError: An error occurred, or no record arrived for a minute.
        """
        if start >= end:
            return
        with self.clients.consumer(isolation, [TopicPartition(self.name, partition, start)]) as consumer:
            yield from self._consumed(consumer, partition, end)

    def next_committed(self, partition: int, start: int, end: int) -> int:
        """Return the offset of the first committed record from `start` on, or `end`. It always asks the broker.

        Raises:
            UnreadableError: See `records`.
        """
        with self.clients.consumer(COMMITTED, [TopicPartition(self.name, partition, start)]) as consumer:
            return next((offset for offset, _ in self._consumed(consumer, partition, end)), end)

    def _consumed(self, consumer: Consumer, partition: int, end: int) -> Iterator[tuple[int, Content]]:
        heard_at = time.monotonic()
        limit = self.bytes_per_second
        while True:
            lump = consumer.consume(_SLOW_LUMP if limit else _LUMP, _LUMP_SECONDS)
            if lump:
                if limit:
                    time.sleep(sum(map(len, lump)) / limit)
                heard_at = time.monotonic()
            elif time.monotonic() - heard_at > _IDLE_SECONDS:
                raise UnreadableError(
                    f"{self.name}-{partition} of the {self.side} cluster returned no records for {_IDLE_SECONDS:g} s."
                )
            for message in lump:
                error = message.error()
                if error is None:
                    offset = int(message.offset() or 0)
                    if offset >= end:
                        return
                    yield offset, content_of(message)
                elif error.code() == KafkaError._PARTITION_EOF:  # noqa: SLF001 - the library's public constant
                    return
                elif error.code() == KafkaError.GROUP_AUTHORIZATION_FAILED:
                    continue  # The library looks for the coordinator of its group, but reads without it.
                elif not error.retriable():
                    raise self._unreadable(partition, error)

    def _unreadable(self, partition: int, error: KafkaError) -> UnreadableError:
        return UnreadableError(f"Cannot read {self.name}-{partition} of the {self.side} cluster: {error.str()}.")


def content_of(message: Message) -> Content:
    """Return what is compared of a record."""
    headers = message.headers()
    return message.key(), message.value(), tuple(headers) if headers else (), *message.timestamp()  # type: ignore[arg-type] # a list of pairs


def as_mirrored(content: Content) -> Content:
    """Return the expected copy of a source record. Append times become timestamps that the producer has set.

    Messages of format 0 have no timestamp, and get -1.
    """
    key, value, headers, kind, timestamp = content
    if kind == TIMESTAMP_NOT_AVAILABLE:
        return key, value, headers, TIMESTAMP_CREATE_TIME, -1
    return (key, value, headers, TIMESTAMP_CREATE_TIME if kind == TIMESTAMP_LOG_APPEND_TIME else kind, timestamp)
