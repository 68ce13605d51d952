"""Read many small topics with the same requests, before they are compared one by one.

This only saves round trips. What fails or is too large is left out, and the comparison then asks the clusters itself.
"""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from typing import Any, TypeVar

from confluent_kafka import IsolationLevel, KafkaError, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import ConfigResource, OffsetSpec, ResourceType

from clusterlink_engine.verify.reading import COMMITTED, UNCOMMITTED, Bounds, Clients, Content, Topic, content_of

# Offsets of a partition, which a sample compares completely too; and offsets and bytes of each of the three readings.
_MAX_OFFSETS, _ALL_OFFSETS, _ALL_BYTES = 2_000, 50_000, 16 << 20

_WAIT_SECONDS, _LUMP, _LUMP_SECONDS = 5.0, 200, 0.02

Key = TypeVar("Key")


class KnownTopic(Topic):
    """Topic with the results of an earlier reading. A comparison that reads the bounds again gets present values."""

    def __init__(self, side: str, name: str, clients: Clients, bytes_per_second: int = 0) -> None:
        super().__init__(side, name, clients, bytes_per_second)
        self.known_partitions: list[int] = []
        self.known_compaction: bool | None = None
        self.known_bounds: dict[int, Bounds] = {}
        self.known_records: dict[int, dict[str, list[tuple[int, Content]]]] = {}

    def partitions(self) -> list[int]:
        """See `Topic`."""
        found, self.known_partitions = self.known_partitions, []
        return found or super().partitions()

    def is_compacted(self) -> bool:
        """See `Topic`."""
        found, self.known_compaction = self.known_compaction, None
        return super().is_compacted() if found is None else found

    def bounds(self, partition: int, isolation: str) -> Bounds:
        """See `Topic`."""
        if partition in self.known_bounds:
            return self.known_bounds.pop(partition)
        self.known_records.pop(partition, None)
        return super().bounds(partition, isolation)

    def records(self, partition: int, isolation: str, start: int, end: int) -> Iterator[tuple[int, Content]]:
        """See `Topic`."""
        known = self.known_records.get(partition, {}).get(isolation)
        if known is None:
            return super().records(partition, isolation, start, end)
        return (record for record in known if start <= record[0] < end)


def read_ahead(pairs: Sequence[tuple[KnownTopic, KnownTopic]]) -> int:
    """Read pairs of a source and its mirror, all of one link and direction, and return for how many there was room.

    As in a comparison, mirrors are asked first.
    """
    count = len(pairs)
    sources, mirrors = ([pair[side] for pair in pairs] for side in (0, 1))
    with suppress(KafkaException):
        _describe(mirrors)
        _describe(sources)
        _read_compaction(mirrors)
        ours, theirs = (
            _bounds(mirrors, IsolationLevel.READ_UNCOMMITTED),
            _bounds(sources, IsolationLevel.READ_COMMITTED),
        )
        small: list[tuple[KnownTopic, KnownTopic, int]] = []
        left = _ALL_OFFSETS
        for number, (source, mirror) in enumerate(pairs):
            if left < _MAX_OFFSETS:
                count = number
                break
            for index in mirror.known_partitions:
                there, here = theirs.get((source.name, index)), ours.get((mirror.name, index))
                # The bounds of a large partition could be hours old at its turn.
                if (
                    there
                    and here
                    and (size := max(there.end - there.start, here.end - here.start)) <= min(_MAX_OFFSETS, left)
                ):
                    source.known_bounds[index], mirror.known_bounds[index], left = there, here, left - size
                    small.append((source, mirror, index))
        _read_records([(source, index) for source, _, index in small], COMMITTED)
        for isolation in (COMMITTED, UNCOMMITTED):
            _read_records([(mirror, index) for _, mirror, index in small], isolation)
    return count


def _results(futures: Mapping[Key, "Future[Any]"]) -> dict[Key, Any]:
    done, _ = wait(futures.values(), _WAIT_SECONDS)
    return {key: future.result() for key, future in futures.items() if future in done and future.exception() is None}


def _describe(topics: Sequence[KnownTopic]) -> None:
    names = TopicCollection(list({topic.name for topic in topics}))
    found = _results(topics[0].clients.admin.describe_topics(names))
    for topic in (topic for topic in topics if topic.name in found):
        topic.known_partitions = sorted(partition.id for partition in found[topic.name].partitions)


def _read_compaction(topics: Sequence[KnownTopic]) -> None:
    asked = {ConfigResource(ResourceType.TOPIC, topic.name): topic for topic in topics if topic.known_partitions}
    for resource, settings in _results(topics[0].clients.admin.describe_configs(list(asked)) if asked else {}).items():
        asked[resource].known_compaction = "compact" in (settings["cleanup.policy"].value or "")


def _bounds(topics: Sequence[KnownTopic], level: IsolationLevel) -> dict[tuple[str, int], Bounds]:
    places = [TopicPartition(topic.name, index) for topic in topics for index in topic.known_partitions]
    if not places:
        return {}
    specs = (OffsetSpec.earliest(), OffsetSpec.latest())  # type: ignore[no-untyped-call]
    admin = topics[0].clients.admin
    starts, ends = (_results(admin.list_offsets(dict.fromkeys(places, spec), isolation_level=level)) for spec in specs)
    return {(at.topic, at.partition): Bounds(starts[at].offset, ends[at].offset) for at in starts if at in ends}


def _read_records(partitions: Iterable[tuple[KnownTopic, int]], isolation: str) -> None:
    """Read partitions from their known start to their known end, and keep those that are complete."""
    unread = {(topic.name, index): topic for topic, index in partitions if _has_offsets(topic.known_bounds[index])}
    if not unread:
        return
    first, size, heard_at = next(iter(unread.values())), 0, time.monotonic()
    found: dict[tuple[str, int], list[tuple[int, Content]]] = {key: [] for key in unread}
    starts = [TopicPartition(name, index, topic.known_bounds[index].start) for (name, index), topic in unread.items()]
    with first.clients.consumer(isolation, starts) as consumer:
        while unread and size < _ALL_BYTES and time.monotonic() - heard_at < _WAIT_SECONDS:
            for message in consumer.consume(_LUMP, _LUMP_SECONDS):
                key, offset, error = (
                    (message.topic() or "", message.partition() or 0),
                    message.offset() or 0,
                    message.error(),
                )
                if key not in unread:
                    continue
                end = unread[key].known_bounds[key[1]].end
                if error is None and offset < end:
                    found[key].append((offset, content := content_of(message)))
                    size += len(message) + len(content[0] or b"") + sum(len(value or b"") for _, value in content[2])
                    if first.bytes_per_second:
                        time.sleep(len(message) / first.bytes_per_second)
                elif error is None or error.code() == KafkaError._PARTITION_EOF:  # noqa: SLF001 - the library's public constant
                    unread.pop(key).known_records.setdefault(key[1], {})[isolation] = found[key]
                else:
                    del unread[key]
                heard_at = time.monotonic()


def _has_offsets(bounds: Bounds) -> bool:
    return bounds.start < bounds.end
