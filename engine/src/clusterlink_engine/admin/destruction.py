"""The gate for all requests that can destroy records: DeleteRecords, DeleteTopics, and settings that let brokers do so.

The engine deletes a record only if the other cluster has it, if it was set aside, if its owner has deleted it, or if the
request says so. Each request needs a reason with that evidence, and the gate compares the request with it. `make check`
keeps other modules from sending these requests.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from uuid import UUID

from kafka.protocol.admin import IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse
from kafka.protocol.admin.topics import (
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
)

from clusterlink_engine.admin.brokers import TOPIC, by_name
from clusterlink_engine.admin.partitions import LogEnd
from clusterlink_engine.admin.topic_creation import TOPIC_TIMEOUT_MS
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.model import spans
from clusterlink_engine.model.cleaner_holds import LAGS
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, FORCED, RETENTION, has_policy, same_value
from clusterlink_engine.model.transitions import everything
from clusterlink_engine.wire.cluster import Cluster, as_many
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition, by_topic

INCREMENTAL_ALTER_CONFIGS = (0, 1)  # API key 44 (KIP-339)
SET, DELETE = 0, 1  # Operations of IncrementalAlterConfigs.
_DELETE_TOPICS = (6, 6)  # API key 20; version 6 accepts the topic id (KIP-516)
_DELETE_RECORDS = (1, 2)  # API key 21, KIP-107

# Time limit of DeleteRecords. Other requests wait for the same connection, and a replica that does
# not follow would block them.
_DELETE_RECORDS_MS = 2_000

# How long a compacted topic keeps tombstones and replaced records.
_COMPACTION_DELAYS = ("delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms")

Changes = Mapping[str, str | None]
"""Settings by name. None stands for the default of the cluster."""


class Reason:
    """Why something may be destroyed. This base class covers nothing."""

    def covers_records(self, below: int) -> bool:  # noqa: ARG002
        """Return whether the records of a partition below an offset may be deleted."""
        return False

    def covers_topic(self, topic_id: str) -> bool:  # noqa: ARG002
        """Return whether a topic may be deleted."""
        return False

    def covers_setting(self, name: str, value: str | None) -> bool:  # noqa: ARG002
        """Return whether a topic may get a setting that lets brokers remove records."""
        return False


NO_REASON = Reason()


@dataclass(frozen=True)
class Fillers(Reason):
    """The engine's fillers end at this offset, and the source has deleted all before them.

    A trim counts as fillers, and is stored only after `require_copies`.
    """

    end: int

    def covers_records(self, below: int) -> bool:
        """See `Reason`."""
        return below <= self.end


@dataclass(frozen=True)
class SourceDeleted(Reason):
    """The source has deleted the records below its log start while the mirror followed it.

    A topic begins to follow only after `require_copies` for what its source had deleted before.
    """

    log_start: int

    def covers_records(self, below: int) -> bool:
        """See `Reason`."""
        return below <= self.log_start


@dataclass(frozen=True)
class FirstCopy(Reason):
    """The topic is a first copy that no consumer may read yet, and brokers are to remove its fillers."""

    mirror: MirrorTopic

    def covers_setting(self, name: str, value: str | None) -> bool:  # noqa: ARG002
        """See `Reason`."""
        return self.mirror.phase in (Phase.CREATING, Phase.SEEDING)


@dataclass(frozen=True)
class OwnerChose(Reason):
    """The value is the mirror's own, or that of its source. An own retention takes precedence."""

    mirror: MirrorTopic
    source: Mapping[str, str] = field(default_factory=dict)
    defaults: Mapping[str, str] = field(default_factory=dict)

    def covers_setting(self, name: str, value: str | None) -> bool:
        """See `Reason`. The default of the cluster is covered if no value was chosen, or if it is known to be that value."""
        mirror = self.mirror
        origins: list[Mapping[str, str]] = [mirror.overrides, mirror.own_retention]
        if name not in mirror.own_retention:
            origins += [self.source, mirror.desired]
        if name not in FORCED:  # Otherwise the value after seeding is that of mirroring, not of the owner.
            origins.append(mirror.seed.seeded_settings)
        chosen = [settings[name] for settings in origins if name in settings]
        if value is None and not chosen:
            return True
        effective = self.defaults.get(name) if value is None else value
        return effective is not None and any(same_value(effective, choice) for choice in chosen)


@dataclass(frozen=True)
class OtherCopies(Reason):
    """Each record of a topic below some offsets has another copy, or needs none.

    Attributes:
        topic_id: Id of the topic.
        other_topic_id: Id of the topic that has the other copies. A topic is never a copy of itself.
        ends: Those offsets. For the deletion of the topic, its final log ends.
        elsewhere: See `Continuation.elsewhere`.
        set_aside: Offsets in a stored set, which the topic of the sets still has.
        given_up: Offsets whose records the request has given up.
    """

    topic_id: str
    other_topic_id: str
    ends: Mapping[int, int]
    elsewhere: Spans
    set_aside: Spans = field(default_factory=dict)
    given_up: Spans = field(default_factory=dict)

    @property
    def last_copies(self) -> Spans:
        """Offsets for which there is no evidence."""
        return spans.without(spans.below(self.ends), self.elsewhere, self.set_aside, self.given_up)

    @property
    def is_complete(self) -> bool:
        """Whether it shows another copy of each record that needs one."""
        return self.other_topic_id != self.topic_id and not self.last_copies

    def covers_topic(self, topic_id: str) -> bool:
        """See `Reason`."""
        return topic_id == self.topic_id and self.is_complete


@dataclass(frozen=True)
class Requested(Reason):
    """A stored request gives up all records of the topic with this id."""

    mirror: MirrorTopic

    def covers_topic(self, topic_id: str) -> bool:
        """See `Reason`."""
        mirror, before = self.mirror, self.mirror.before or self.mirror
        if not topic_id or mirror.phase not in (Phase.CLEARING, Phase.DELETING):
            return False
        if topic_id == mirror.source_topic_id:  # No request to delete a mirror means its source.
            return False
        # Any command deletes a first copy, also one that is to keep the topic.
        is_purpose = mirror.phase is Phase.DELETING and before.phase is not Phase.SEEDING
        is_given_up = not spans.without(everything(before), mirror.replacement.given_up)
        return topic_id == (mirror.topic_id or mirror.replacement.replaces) and (is_purpose or is_given_up)


@dataclass(frozen=True)
class Dropped(Reason):
    """A user has dropped the sets that the topic of the sets has below this offset."""

    end: int

    def covers_records(self, below: int) -> bool:
        """See `Reason`."""
        return below <= self.end


@dataclass(frozen=True)
class NeverWritten(Reason):
    """The topic with this id has never had a record, according to its log ends."""

    topic_id: str
    log_ends: Mapping[int, int]

    def covers_topic(self, topic_id: str) -> bool:
        """See `Reason`."""
        return topic_id == self.topic_id and not any(self.log_ends.values())


class EngineTopic(Reason):
    """The topic belongs to the engine, and has its state, events or sets."""

    def covers_setting(self, name: str, value: str | None) -> bool:  # noqa: ARG002
        """See `Reason`."""
        return True


class CleanerHeld(Reason):
    """A replay delays the compaction of a topic, or gives it the delays of its owner back."""

    def covers_setting(self, name: str, value: str | None) -> bool:  # noqa: ARG002
        """See `Reason`."""
        return name in LAGS


def _removes_records(name: str, value: str | None) -> bool:
    """Return whether a setting can make brokers remove records earlier than before."""
    if name == CLEANUP_POLICY:
        return value is None or has_policy({name: value}, "compact")
    return name in _COMPACTION_DELAYS or (name in RETENTION and value != "-1")


def _refusal(cluster: Cluster, what: str) -> BrokerRefusedError:
    """Return the error of the gate. Callers treat it like that of a cluster's policy, which `status` shows."""
    text = (
        f"The engine refuses to {what} on the {cluster.side} cluster, because it knows no reason to destroy these "
        "records. Nothing was changed. If this lasts, report it with the engine's log."
    )
    return BrokerRefusedError(
        text, side=cluster.side, code=Code.POLICY_VIOLATION, name="DESTRUCTION_REFUSED", retriable=False
    )


def require_copies(cluster: Cluster, topic: str, reason: OtherCopies) -> None:
    """Check the evidence before a state is stored with which the data path moves log starts up to `reason.ends`.

    Raises:
        BrokerRefusedError: A record below them has no other copy.
    """
    if not reason.is_complete:
        raise _refusal(cluster, f'move the log starts of the topic "{topic}"')


async def delete_records(
    cluster: Cluster, node: int, wanted: Mapping[TopicPartition, tuple[int, Reason]]
) -> dict[TopicPartition, LogEnd | BrokerRefusedError]:
    """Delete the records below an offset of each partition. Return its new log start, or the refusal of the gate.

    Raises:
        KafkaError: The request failed. Records may have been deleted.
    """
    found: dict[TopicPartition, LogEnd | BrokerRefusedError] = {
        (name, index): _refusal(cluster, f"delete the records of {name}-{index} below offset {below}")
        for (name, index), (below, reason) in wanted.items()
        if not reason.covers_records(below)
    }
    topic_class = DeleteRecordsRequest.DeleteRecordsTopic
    partition_class = topic_class.DeleteRecordsPartition
    topics = [
        topic_class(
            name=name,
            partitions=[partition_class(partition_index=index, offset=wanted[name, index][0]) for index in indexes],
        )
        for name, indexes in by_topic([key for key in wanted if key not in found]).items()
    ]
    if topics:
        request = DeleteRecordsRequest(topics=topics, timeout_ms=_DELETE_RECORDS_MS)
        for topic in (await cluster.call(node, request, DeleteRecordsResponse, _DELETE_RECORDS)).topics:
            for partition in topic.partitions:
                found[topic.name, partition.partition_index] = LogEnd(partition.low_watermark, partition.error_code)
    return found


async def delete_topic(cluster: Cluster, topic_id: str, reason: Reason) -> None:
    """Delete a topic by its id, so that a new topic of the same name is not affected.

    Raises:
        BrokerRefusedError: The gate or the cluster refuses, for example with UNKNOWN_TOPIC_ID if the topic is gone.
        KafkaError: The request failed. The topic may have been deleted.
    """
    if not reason.covers_topic(topic_id):
        raise _refusal(cluster, f"delete the topic with id {topic_id}")
    topic = DeleteTopicsRequest.DeleteTopicState(name=None, topic_id=UUID(topic_id))
    request = DeleteTopicsRequest(topics=[topic], timeout_ms=TOPIC_TIMEOUT_MS)
    response = await cluster.call_controller(
        request, DeleteTopicsResponse, _DELETE_TOPICS, lambda reply: (result.error_code for result in reply.responses)
    )
    result = as_many(cluster, "DeleteTopics", response.responses, 1)[0]
    if result.error_code:
        raise broker_error(
            result.error_code, f"Deleting the topic with id {topic_id}", cluster.side, result.error_message
        )


async def alter_topics(
    cluster: Cluster, wanted: Mapping[str, tuple[Changes, Reason]], *, validate_only: bool = False
) -> dict[str, BrokerRefusedError | None]:
    """Change settings of topics. Return the error of each topic, if the gate or the cluster refuses any of its changes.

    Raises:
        KafkaError: The request failed. Settings may have been changed.
    """
    found: dict[str, BrokerRefusedError | None] = {
        topic: _refusal(cluster, f'set {name} of the topic "{topic}" to {value or "its default"}')
        for topic, (changes, reason) in wanted.items()
        for name, value in changes.items()
        if not validate_only and _removes_records(name, value) and not reason.covers_setting(name, value)
    }
    resource_class = IncrementalAlterConfigsRequest.AlterConfigsResource
    entry = resource_class.AlterableConfig
    resources = [
        resource_class(
            resource_type=TOPIC,
            resource_name=topic,
            configs=[
                entry(name=name, config_operation=DELETE if value is None else SET, value=value)
                for name, value in changes.items()
            ],
        )
        for topic, (changes, _) in wanted.items()
        if topic not in found
    ]
    if not resources:
        return found
    request = IncrementalAlterConfigsRequest(resources=resources, validate_only=validate_only)
    response = await cluster.call(-1, request, IncrementalAlterConfigsResponse, INCREMENTAL_ALTER_CONFIGS)
    sent = [topic for topic in wanted if topic not in found]
    for topic, result in by_name(cluster, "IncrementalAlterConfigs", response.responses, sent).items():
        what = f'Changing settings of the topic "{topic}"'
        code = result.error_code
        found[topic] = broker_error(code, what, cluster.side, result.error_message) if code else None
    return found
