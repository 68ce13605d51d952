"""One client for many questions: what tests ask often, without a new connection each time."""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin._listoffsets import OffsetSpec

from tests.support import topics

# Shorter than a round may last, though brokers are away meanwhile.
_SECONDS = 8.0


class Bounds(NamedTuple):
    """Where a log starts and ends."""

    start: int
    end: int


class Observer:
    """Looks at the logs and groups of a cluster, and moves groups without members."""

    def __init__(self, bootstrap: str) -> None:
        self._bootstrap = bootstrap
        self._client = topics.admin(bootstrap)
        self._consumers: dict[str, Consumer] = {}

    def bounds(self, names: Collection[str]) -> dict[tuple[str, int], Bounds]:
        """Return log start and high watermark of each partition of some topics."""
        found = self._client.list_topics(timeout=_SECONDS).topics
        partitions = [TopicPartition(name, index) for name in names for index in found[name].partitions]
        starts, ends = (
            {
                (place.topic, place.partition): future.result(2 * _SECONDS).offset
                for place, future in self._client.list_offsets(
                    dict.fromkeys(partitions, spec), request_timeout=_SECONDS
                ).items()
            }
            for spec in (OffsetSpec.earliest(), OffsetSpec.latest())  # type: ignore[no-untyped-call]
        )
        return {key: Bounds(starts[key], ends[key]) for key in ends}

    def places(self, group: str, partitions: Iterable[tuple[str, int]]) -> dict[tuple[str, int], int]:
        """Return what a group has committed for these partitions; those without a commit are left out."""
        asked = [TopicPartition(*key) for key in partitions]
        found = self._consumer(group).committed(asked, timeout=_SECONDS)
        return {(place.topic, place.partition): place.offset for place in found if place.offset >= 0}

    def move(self, group: str, places: Mapping[tuple[str, int], int]) -> None:
        """Commit offsets for a group."""
        offsets = [TopicPartition(*key, offset) for key, offset in places.items()]
        response = self._consumer(group).commit(offsets=offsets, asynchronous=False)
        assert all(place.error is None for place in response), response

    def _consumer(self, group: str) -> Consumer:
        """Return the client of a group; it never joins."""
        if group not in self._consumers:
            settings = {"group.id": group, "enable.auto.commit": False, "log_level": 0}
            # A commit waits no longer than requests may.
            timeouts = {"socket.timeout.ms": int(_SECONDS * 1000)}
            self._consumers[group] = Consumer({"bootstrap.servers": self._bootstrap, **settings, **timeouts})
        return self._consumers[group]

    def close(self) -> None:
        """Close the clients of groups."""
        for consumer in self._consumers.values():
            consumer.close()
