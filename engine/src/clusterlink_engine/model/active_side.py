"""Which local topics a link mirrors to its remote cluster automatically. Pure.

The local cluster is active from the moment at which the last mirror topic stops following the remote one. Topics that are
created there from then on belong to the applications that have moved. Older ones belong to others, so neither
a filter nor a failback copies them. Kafka does not know when a topic was created, so the names of the older ones are stored.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable
from zlib import crc32

from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, SourceAtFailover, Stopping
from clusterlink_engine.model.names import is_internal
from clusterlink_engine.model.stored import Named
from clusterlink_proto.operations.table import Verb

_NOT_FOLLOWING = (Phase.FINISHING, Phase.RELEASING, Phase.STOPPED, Phase.DETACHING, Phase.DELETING)


class OlderTopics(Named):
    """Topics that the local cluster had when it became active. It exists while that cluster is active.

    The name is the link's name. `model.start_offsets` keeps such a record of the remote cluster, with another name.
    """

    link_id: str
    checksums: tuple[int, ...]
    """Sorted CRC-32 of each name, which keeps the record small. A new topic with such a checksum is not copied."""

    @classmethod
    def of(cls, link: Link, topics: Iterable[str]) -> "OlderTopics":
        """Return the record for the topics that the local cluster has now."""
        return cls(name=link.name, link_id=link.link_id, checksums=tuple(sorted(set(map(_checksum, topics)))))

    def newer(self, topics: Iterable[str]) -> list[str]:
        """Return the topics that were created later."""
        return [name for name in topics if not self.has(name)]

    def has(self, topic: str) -> bool:
        """Return whether a topic is one of them."""
        at = bisect_left(self.checksums, checksum := _checksum(topic))
        return checksum in self.checksums[at : at + 1]


def _checksum(topic: str) -> int:
    return crc32(topic.encode())


def has_moved(mirrors: Iterable[MirrorTopic], link: str) -> bool:
    """Return whether applications may use a topic of a link on the local cluster. Otherwise it is not active any more."""
    own = [mirror for mirror in mirrors if mirror.link == link]
    inbound = [mirror for mirror in own if mirror.direction is Direction.REMOTE_TO_LOCAL]
    has_stopped = len(following(inbound, link, Direction.REMOTE_TO_LOCAL)) < len(inbound)
    return has_stopped or any(mirror.has_left_remote for mirror in own)


def left_at(mirrors: Iterable[MirrorTopic]) -> int:
    """Return the time of the failover that has moved the applications of some mirror topics to the local cluster, or 0."""
    return max(map(_left_at, mirrors), default=0)


def _left_at(mirror: MirrorTopic) -> int:
    if mirror.direction is Direction.LOCAL_TO_REMOTE:
        return mirror.origin.left_at if mirror.has_left_remote else 0
    return mirror.failed_over_at if mirror.is_failed_over else 0


def created_since(older: OlderTopics, link: Link, topics: Iterable[str]) -> list[str]:
    """Return those local topics that a failback takes along: the new ones. If the link has filters, they must select them."""
    automatic = link.auto_create_mirror_topics
    new = [name for name in older.newer(topics) if not is_internal(name)]
    return select(automatic.filters, new) if automatic.enable else new


def never_copied(mirror: MirrorTopic, failed_over_at: int) -> MirrorTopic:
    """Return the record of a topic as if it had been failed over before it had a record."""
    stopping = Stopping(stop=Verb.FAILOVER, source_at_failover=SourceAtFailover(failed_over_at=failed_over_at))
    ends = dict.fromkeys(range(mirror.partition_count), 0)
    return mirror.model_copy(update={"phase": Phase.STOPPED, "stopping": stopping, "end_offsets": ends})


def left_behind(mirrors: Collection[MirrorTopic]) -> list[MirrorTopic]:
    """Return the topics that were created after a failover, and have not returned with all the others."""
    away = [mirror for mirror in mirrors if _left_at(mirror)]
    are_others_away = any(mirror.origin.is_restored or mirror.is_failed_over for mirror in away)
    has_returned = any(following([mirror], mirror.link, Direction.REMOTE_TO_LOCAL) for mirror in mirrors)
    return away if has_returned and not are_others_away else []


def following(mirrors: Iterable[MirrorTopic], link: str, direction: Direction) -> list[MirrorTopic]:
    """Return the mirror topics of a link that follow their sources in a direction, or will do so."""
    return [
        mirror
        for mirror in mirrors
        if mirror.link == link and mirror.direction is direction and mirror.phase not in _NOT_FOLLOWING
    ]
