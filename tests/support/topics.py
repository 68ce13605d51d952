"""Small helpers around confluent-kafka that most tests need."""

from collections.abc import Iterable, Mapping

from confluent_kafka import KafkaError, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    ResourceType,
)
from confluent_kafka.admin._listoffsets import OffsetSpec
from confluent_kafka.cimpl import NewTopic

from tests.support import clusters
from tests.support.waiting import wait_until

_TIMEOUT = 30.0
_POLICY = "cleanup.policy"

are_empty = False
"""Whether the running test has the marker `empty_topics`."""


def admin(bootstrap: str) -> AdminClient:
    """Return an admin client that does not write to standard error."""
    return AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})


def create(
    bootstrap: str,
    topic: str,
    partitions: int = 1,
    replicas: int = 1,
    config: Mapping[str, str] | None = None,
    *,
    is_empty: bool = False,
) -> None:
    """Create a topic and wait until it has leaders.

    On a source cluster it has a past: leader changes and old records (see `aging.write_past`). It has no records with
    `is_empty`, or in a test with the marker `empty_topics`.
    """
    client, cluster, config = admin(bootstrap), clusters.at(bootstrap), dict(config or {})
    is_empty = is_empty or are_empty or cluster is None or not cluster.past.leader_epochs
    # Kafka deletes no records of a topic that is only compacted.
    becomes_compacted = not is_empty and config.get(_POLICY) == "compact"
    first = {**config, _POLICY: "delete"} if becomes_compacted else config
    new = NewTopic(topic, num_partitions=partitions, replication_factor=replicas, config=first)
    client.create_topics([new])[topic].result(_TIMEOUT)

    def led() -> bool:
        found = client.list_topics(topic, timeout=_TIMEOUT).topics[topic].partitions
        return len(found) == partitions and all(p.leader >= 0 for p in found.values())

    wait_until(led, f"leaders of {topic}")
    if cluster is not None:
        cluster.age_topic(topic, is_empty=is_empty)
    if becomes_compacted:
        alter(bootstrap, topic, {_POLICY: "compact"})
        wait_until(lambda: settings(bootstrap, topic)[_POLICY] == "compact", f"{topic} to be compacted")


def create_many(bootstrap: str, names: Iterable[str], partitions: int = 1) -> None:
    """Create empty topics with one request. They have no past, because each would take a third of a second."""
    client = admin(bootstrap)
    created = client.create_topics([NewTopic(name, num_partitions=partitions, replication_factor=1) for name in names])
    for future in created.values():
        future.result(_TIMEOUT)


def leaders(bootstrap: str, topic: str) -> dict[int, int]:
    """Return the node id of the leader of each partition."""
    found = admin(bootstrap).list_topics(topic, timeout=_TIMEOUT).topics[topic].partitions
    return {index: partition.leader for index, partition in found.items()}


def log_ends(bootstrap: str, topic: str) -> dict[int, int]:
    """Return the high watermark of each partition."""
    return _offsets(bootstrap, topic, OffsetSpec.latest())  # type: ignore[no-untyped-call]


def log_starts(bootstrap: str, topic: str) -> dict[int, int]:
    """Return the log start of each partition."""
    return _offsets(bootstrap, topic, OffsetSpec.earliest())  # type: ignore[no-untyped-call]


def delete_records(bootstrap: str, topic: str, before: Mapping[int, int]) -> None:
    """Move the log start of partitions."""
    client = admin(bootstrap)  # without a reference, the client drops its requests
    futures = client.delete_records([TopicPartition(topic, p, o) for p, o in before.items()])
    for future in futures.values():
        future.result(_TIMEOUT)


def _offsets(bootstrap: str, topic: str, spec: OffsetSpec) -> dict[int, int]:
    client = admin(bootstrap)
    partitions = sorted(client.list_topics(topic, timeout=_TIMEOUT).topics[topic].partitions)
    futures = client.list_offsets({TopicPartition(topic, p): spec for p in partitions})
    return {asked.partition: future.result(_TIMEOUT).offset for asked, future in futures.items()}


def settings(bootstrap: str, topic: str) -> dict[str, str]:
    """Return the effective settings of a topic."""
    resource = ConfigResource(ResourceType.TOPIC, topic)
    client = admin(bootstrap)
    entries = client.describe_configs([resource])[resource].result(_TIMEOUT)
    return {name: entry.value for name, entry in entries.items()}


def own_settings(bootstrap: str, topic: str) -> dict[str, str]:
    """Return the settings that a topic has itself."""
    client = admin(bootstrap)
    (future,) = client.describe_configs([ConfigResource(ResourceType.TOPIC, topic)]).values()
    return {name: entry.value for name, entry in future.result(_TIMEOUT).items() if entry.source == 1}


def alter(bootstrap: str, topic: str, changes: Mapping[str, str]) -> None:
    """Set some settings of a topic."""
    _alter(bootstrap, ResourceType.TOPIC, topic, changes)


def alter_broker(bootstrap: str, node: int, changes: Mapping[str, str]) -> None:
    """Set some settings of a broker."""
    _alter(bootstrap, ResourceType.BROKER, str(node), changes)


def _alter(bootstrap: str, kind: ResourceType, name: str, changes: Mapping[str, str]) -> None:
    entries = [ConfigEntry(n, v, incremental_operation=AlterConfigOpType.SET) for n, v in changes.items()]
    resource = ConfigResource(kind, name, incremental_configs=entries)
    client = admin(bootstrap)
    client.incremental_alter_configs([resource])[resource].result(_TIMEOUT)


def grow(bootstrap: str, topic: str, partitions: int) -> None:
    """Add partitions to a topic."""
    client = admin(bootstrap)
    client.create_partitions([NewPartitions(topic, partitions)])[topic].result(_TIMEOUT)


def exists(bootstrap: str, topic: str) -> bool:
    """Return whether there is a topic of that name."""
    return topic in admin(bootstrap).list_topics(timeout=_TIMEOUT).topics


def topic_id(bootstrap: str, topic: str) -> str:
    """Return the id of a topic, or an empty text if it does not exist."""
    client = admin(bootstrap)
    try:
        return str(client.describe_topics(TopicCollection([topic]))[topic].result(_TIMEOUT).topic_id)
    except KafkaException:
        return ""


def delete(bootstrap: str, topic: str) -> None:
    """Delete a topic, if it is there, and wait until it is gone."""
    client = admin(bootstrap)
    try:
        client.delete_topics([topic])[topic].result(_TIMEOUT)
    except KafkaException as error:  # a broker lists for a moment what was deleted just now
        if error.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
            raise
    wait_until(lambda: not exists(bootstrap, topic), f"{topic} to be gone")
