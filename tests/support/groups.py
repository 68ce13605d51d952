"""Consumer groups: where they are, moved from outside, and with members."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient

from tests.support.waiting import wait_until

_LOADING = {KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS}


def _consumer(bootstrap: str, group: str, **settings: object) -> Consumer:
    config: dict[str, Any] = {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        "log_level": 0,
        **settings,
    }
    return Consumer(config)


def commit(bootstrap: str, group: str, topic: str, offsets: Mapping[int, int], metadata: str = "") -> None:
    """Commit offsets for a group without members, in leader epoch 0."""
    consumer = _consumer(bootstrap, group)
    try:
        partitions = [TopicPartition(topic, index, offset, metadata, 0) for index, offset in offsets.items()]
        response = wait_until(lambda: _commit_if_loaded(consumer, partitions), f"the coordinator of {group}")
    finally:
        consumer.close()
    if isinstance(response, KafkaException):
        raise response
    assert response is not None
    assert all(partition.error is None for partition in response), response


def _commit_if_loaded(
    consumer: Consumer, partitions: list[TopicPartition]
) -> list[TopicPartition] | KafkaException | None:
    """Return the result or the error of a commit, or None while a broker that has just started loads its groups."""
    try:
        return consumer.commit(offsets=partitions, asynchronous=False)
    except KafkaException as error:
        return None if error.args[0].code() in _LOADING else error


def delete(bootstrap: str, group: str) -> None:
    """Delete a group without members, and its offsets."""
    admin = AdminClient({"bootstrap.servers": bootstrap})  # must live until the response is there
    admin.delete_consumer_groups([group])[group].result(30)


def committed(bootstrap: str, group: str, topic: str, partitions: int) -> dict[int, int]:
    """Return the committed offsets of a group by partition, without partitions that have none."""
    return {index: offset for index, (offset, *_) in _committed(bootstrap, group, topic, partitions).items()}


def offsets(bootstrap: str, group: str) -> dict[tuple[str, int], int]:
    """Return all committed offsets of a group, by topic and partition."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    found = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(30)
    return {(place.topic, place.partition): place.offset for place in found.topic_partitions}


def metadata(bootstrap: str, group: str, topic: str, partitions: int) -> dict[int, tuple[str, int | None]]:
    """Return the metadata text and the leader epoch of each committed offset. None means that there is no epoch."""
    found = _committed(bootstrap, group, topic, partitions)
    return {index: (text, leader_epoch) for index, (_, text, leader_epoch) in found.items()}


def _committed(bootstrap: str, group: str, topic: str, partitions: int) -> dict[int, tuple[int, str, int | None]]:
    consumer = _consumer(bootstrap, group)
    try:
        wanted = [TopicPartition(topic, index) for index in range(partitions)]
        found = consumer.committed(wanted, timeout=30)
        return {
            entry.partition: (entry.offset, entry.metadata or "", entry.leader_epoch)
            for entry in found
            if entry.offset >= 0
        }
    finally:
        consumer.close()


@contextmanager
def member(bootstrap: str, group: str, topic: str, **settings: object) -> Iterator[Consumer]:
    """Provide a member of a group that has its partitions. It leaves at the end."""
    consumer = _consumer(bootstrap, group, **settings)
    try:
        consumer.subscribe([topic])

        def assigned() -> bool:
            consumer.poll(0.2)
            return bool(consumer.assignment())

        wait_until(assigned, f"{group} to have partitions")
        yield consumer
    finally:
        consumer.close()


class MovingGroup:
    """A group of one consumer that moves between clusters; it reads what is committed.

    Attributes:
        seen: Partition and offset of each record, in the order in which they came.
    """

    def __init__(self, group: str, topic: str, partitions: int) -> None:
        self.seen: list[tuple[int, int]] = []
        self._group = group
        self._topic = topic
        self._partitions = partitions

    def read(self, bootstrap: str, *, most: int = sys.maxsize) -> None:
        """Goes on where the group is on this cluster, to the ends or for `most` records, and commits."""
        options = {"isolation.level": "read_committed", "enable.partition.eof": True}
        with member(bootstrap, self._group, self._topic, **options) as consumer:
            for place in consumer.committed(consumer.assignment(), timeout=30):
                consumer.seek(
                    TopicPartition(
                        self._topic, place.partition, place.offset if place.offset >= 0 else OFFSET_BEGINNING
                    )
                )
            ended: set[int] = set()
            while len(ended) < self._partitions and most > 0:
                message = consumer.poll(30)
                assert message is not None, "nothing came for 30 s"
                if message.error() is not None:
                    ended.add(message.partition() or 0)
                    continue
                self.seen.append((message.partition() or 0, message.offset() or 0))
                most -= 1
            places = [place for place in consumer.position(consumer.assignment()) if place.offset >= 0]
            if places:
                consumer.commit(offsets=places, asynchronous=False)

    def places(self, bootstrap: str) -> dict[int, int]:
        """Where it is on a cluster; partitions without a commit are left out."""
        return committed(bootstrap, self._group, self._topic, self._partitions)


# A version of Kafka that can set the start offsets of share groups, and the settings that a single broker needs for them.
SHARE_VERSION = "4.4.0"
SHARE_GROUPS = {
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    "share.coordinator.state.topic.num.partitions": 2,
}
