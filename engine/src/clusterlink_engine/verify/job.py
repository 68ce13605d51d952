"""Verification of one mirror topic against its source topic, as the command line and the engine run it."""

from collections.abc import Iterator

from pydantic import BaseModel, ConfigDict

from clusterlink_engine.model.resources import Direction, Link, MirrorTopic, Phase
from clusterlink_engine.security.librdkafka import librdkafka_settings
from clusterlink_engine.settings import LocalCluster
from clusterlink_engine.verify.comparing import Options, PartitionReport, Progress, compare
from clusterlink_engine.verify.reading import Topic, UnreadableError

PROMOTED = "is a normal topic since its promotion or failover, so it may have records of other clients"
NOT_YET = "is being created, promoted or reversed; try again later"


class Job(BaseModel):
    """Mirror topic to compare, with the access to both clusters. It contains secrets, so never print it."""

    model_config = ConfigDict(extra="forbid", frozen=True, hide_input_in_errors=True)

    local: LocalCluster
    link: Link
    mirror: MirrorTopic
    options: Options = Options()
    partitions: frozenset[int] = frozenset()
    """Partitions to compare. Empty for all."""
    bytes_per_second: int = 0
    """Limit for reading from the remote cluster. 0 for no limit."""


def obstacle(mirror: MirrorTopic) -> str:
    """Return why a mirror topic cannot be compared at the moment. Empty if it can."""
    if mirror.phase in (Phase.ACTIVE, Phase.PROMOTING):
        return ""
    return PROMOTED if mirror.phase is Phase.STOPPED else NOT_YET


def run(job: Job, progress: Progress) -> Iterator[PartitionReport]:
    """Compare a mirror topic, and yield the report of each partition as soon as it is complete.

    Raises:
        UnreadableError: One of the topics is unreadable.
    """
    local, remote, mirror = job.local, job.link.remote, job.mirror
    here = librdkafka_settings(local.bootstrap_servers, local)
    there = librdkafka_settings(remote.bootstrap_servers, remote.security)
    if mirror.direction is Direction.REMOTE_TO_LOCAL:
        source = Topic("source", mirror.source_topic, there, job.bytes_per_second)
        copy = Topic("mirror", mirror.name, here)
    else:
        source = Topic("source", mirror.source_topic, here)
        copy = Topic("mirror", mirror.name, there, job.bytes_per_second)
    partitions, wanted = copy.partitions(), job.partitions
    missing = (wanted or set(partitions)) - set(source.partitions())
    if missing or wanted - set(partitions):
        raise UnreadableError(f'"{mirror.source_topic}" has no partition {min(missing or wanted - set(partitions))}.')
    compacted = copy.is_compacted()
    for partition in partitions:
        if not wanted or partition in wanted:
            yield compare(
                source,
                copy,
                partition,
                mirror.origin.first_offsets.get(partition, 0),
                own_until=mirror.origin.own_until.get(partition, 0),
                compacted=compacted,
                options=job.options,
                progress=progress,
            )
