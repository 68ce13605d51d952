"""Which records a mirror keeps although Kafka Streams has purged them from a repartition topic. Pure.

The copied offsets are older than the purge. After a failover, the application needs the records from these offsets on,
because their results may not have been mirrored.
"""

from collections.abc import Mapping

from clusterlink_engine.model.applications import is_purged_by_streams
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import SyncedGroup


def owners(link: Link, mirror: MirrorTopic) -> list[str]:
    """Return the copied groups that may own a repartition topic, by their names on the cluster of the mirror.

    The name of the topic begins with the application id and a dash. Other readers must not keep its records for ever.
    """
    sync, topic = link.consumer_offset_sync, mirror.source_topic
    if not sync.enable or not is_purged_by_streams(topic, mirror.desired):
        return []
    prefix = link.topic_prefix if sync.group_prefix else ""
    ids = [topic[:end] for end, character in enumerate(topic) if character == "-"]
    return [prefix + group for group in select(sync.selection, ids)]


def kept_from(link: Link, mirror: MirrorTopic, groups: Mapping[str, SyncedGroup]) -> dict[int, int]:
    """Return by partition the offset from which a mirror keeps purged records. Empty if it keeps none."""
    names = owners(link, mirror)
    stored = (groups.get(f"{mirror.name}/{name}") for name in names)
    written = [record.written for record in stored if record is not None and record.topic_id == mirror.topic_id]
    # The newest commit may not have arrived, so the oldest one counts.
    return {
        index: min((min(marks[index])[0] for marks in written if marks.get(index)), default=0)
        for index in range(mirror.partition_count if names else 0)
    }
