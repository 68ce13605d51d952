"""Plan the start of a new mirror topic: its first offsets, and whether it must be seeded."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from sys import maxsize

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.topic_limits import Candidate, TopicLimits
from clusterlink_engine.admin.topic_offsets import read_offsets
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import BrokerRefusedError, FailedPreconditionError
from clusterlink_engine.model.links import EARLIEST, LATEST
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.seeding_settings import NEEDED_FOR_GAPS, filling_settings, trimmable
from clusterlink_engine.model.seeds import GapStage
from clusterlink_engine.model.topic_settings import has_policy
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import TopicInfo


@dataclass(frozen=True, slots=True)
class StartPlan:
    """Start of a mirror topic.

    Attributes:
        first_offsets: First offset of each partition that does not start at 0.
        first_ends: See `Origin`.
        stage: FILLING if gaps get fillers.
        settings: Settings with which the topic is created for its seeding. Empty if no seeding is necessary.
    """

    first_offsets: dict[int, int] = field(default_factory=dict)
    first_ends: dict[int, int] = field(default_factory=dict)
    stage: GapStage = GapStage.NONE
    settings: Mapping[str, str] = field(default_factory=dict)


def source_is_gone(mirror: MirrorTopic) -> FailedPreconditionError:
    """Return the error of a new mirror topic whose source topic does not exist any more."""
    return FailedPreconditionError(
        f'The source topic "{mirror.source_topic}" was deleted or re-created during this request; try again.',
        field="mirror_topic.source_topic",
        reason="SOURCE_TOPIC_NOT_FOUND",
    )


def with_leaders(topic: TopicInfo) -> TopicInfo:
    """Return a topic without its partitions that have no leader."""
    return replace(topic, partitions={index: each for index, each in topic.partitions.items() if each.leader >= 0})


async def plan_start(
    source: Topics,
    limits: TopicLimits,
    mirror: MirrorTopic,
    start: str,
    settings: Mapping[str, str],
    *,
    has_cleaner: bool = True,
    older: int = maxsize,
) -> StartPlan:
    """Return the plan for a new mirror topic, after reading the log offsets of its source topic.

    Args:
        source: Topics of the source cluster.
        limits: Limits of the destination.
        mirror: New mirror topic.
        start: Where mirroring starts, in the format of `Link.mirror_start_offset`.
        settings: Settings of the mirror topic after its seeding.
        has_cleaner: False if the destination has failed to remove fillers from the gaps of this topic.
        older: Number of partitions to which `latest` applies. See `model.start_offsets`.

    Raises:
        FailedPreconditionError: The source topic was re-created in the meantime.
        KafkaError: A cluster does not respond, or rejects a request.
    """
    topic = await source.described(mirror.source_topic)
    if topic is None or topic.topic_id != mirror.source_topic_id:
        raise source_is_gone(mirror)
    cluster, is_compacted = source.cluster, has_policy(settings, "compact")
    led = with_leaders(topic)
    if led.partitions and start == EARLIEST:
        # The others start at offset 0, like partitions that are added later. They follow the log start of their source
        # when it has a leader again. Any other start needs an offset of each partition.
        topic = led
    starts, ends = await both(source.log_starts(topic), read_offsets(cluster, topic, logs.last_stable_offsets))
    wanted = dict(starts)
    if start == LATEST:
        wanted |= {index: end for index, end in ends.items() if index < older}
    elif start != EARLIEST:
        time = int(datetime.fromisoformat(start).timestamp() * 1000)
        found = await read_offsets(
            cluster, topic, lambda cluster, node, partitions: logs.offsets_at(cluster, node, partitions, time)
        )
        wanted = {index: offset if offset >= 0 else ends[index] for index, offset in found.items()}
    first = {index: max(offset, starts[index]) for index, offset in wanted.items() if max(offset, starts[index]) > 0}
    first_ends = {index: end for index, end in ends.items() if end > first.get(index, 0)}
    new = Candidate(mirror.name, mirror.partition_count, mirror.replication_factor)
    if is_compacted and first_ends and has_cleaner and await removes_fillers(limits, new):
        return StartPlan(first, first_ends, GapStage.FILLING, filling_settings(settings))
    # Some clusters never change the policy of a topic, and tiered storage allows only `delete`.
    return StartPlan(first, first_ends, settings=trimmable(settings) if first else {})


async def removes_fillers(limits: TopicLimits, new: Candidate) -> bool:
    """Return whether the destination has a log cleaner, and allows the settings with which it removes fillers."""
    if not await limits.has_cleaner():
        return False
    try:
        return await limits.allows(new, NEEDED_FOR_GAPS)
    except BrokerRefusedError as error:
        if error.code != Code.TOPIC_ALREADY_EXISTS:
            raise
    # An earlier attempt has created the topic.
    return await limits.allows_change(new.name, NEEDED_FOR_GAPS)
