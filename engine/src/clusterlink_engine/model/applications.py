"""Decide which topics of a promote must wait for applications that still work at the source. No I/O.

A promote freezes the offsets of a consumer group on a topic when it stops that topic. If the group goes on, and its
output is stopped later, it processes the same records again on the other cluster. If its output is stopped earlier, the
results are missing there. The engine does not know which topics a group writes to, so it waits with all of them.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from clusterlink_engine.base.printable import counted, duration, some_of
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.properties import OFFSET_WAIT_MS, value_of

# Ends of the names that Kafka Streams gives its internal topics. Those with "subscription" are for foreign-key joins.
_REPARTITION = re.compile(r"-repartition$|-subscription-(registration|response)(-\d+)?-topic$", re.IGNORECASE)
_CHANGELOG = "-changelog"


def is_of_streams(topic: str) -> bool:
    """Return whether a topic has the name of an internal topic of Kafka Streams."""
    return topic.endswith(_CHANGELOG) or bool(_REPARTITION.search(topic))


def is_purged_by_streams(topic: str, settings: Mapping[str, str]) -> bool:
    """Return whether only Kafka Streams deletes records of a topic. It does after it has committed their offsets."""
    limits = (settings.get(name, "-1") for name in ("retention.ms", "retention.bytes"))
    return bool(_REPARTITION.search(topic)) and all(limit == "-1" for limit in limits)


def purge_delay_ms(link: Link, mirror: MirrorTopic) -> int:
    """Return for how long a mirror keeps records that Kafka Streams has purged from its source.

    The copied offsets are older than the purge. After a failover, the application needs the records from these offsets
    on, because their results may not have been mirrored.
    """
    sync = link.consumer_offset_sync
    if not sync.enable or not is_purged_by_streams(mirror.source_topic, mirror.desired):
        return 0
    return 2 * (sync.interval_ms + value_of(link.config, OFFSET_WAIT_MS))


class WorkingGroup(NamedTuple):
    """Consumer group with members at the source. Topics are source topics of mirror topics.

    Attributes:
        name: Name of the group at the source.
        offsets: Committed offset by topic that it reads, and by partition. A topic can have none.
        backlog: Number of offsets that it has not processed, by topic. Topics without any are missing.
    """

    name: str
    offsets: Mapping[str, Mapping[int, int]]
    backlog: Mapping[str, int]

    def owns(self, topic: str) -> bool:
        """Return whether a topic has the name that Kafka Streams gives the internal topics of this group."""
        return topic.startswith(f"{self.name}-") and is_of_streams(topic)


@dataclass(slots=True)
class GroupVerdict:
    """What the groups mean for the topics of a promote.

    Attributes:
        waits: Sentence about what a topic waits for, by topic.
        futile: Those of the waiting topics whose groups get new input, so that they finish only if producers stop.
        warnings: Sentences about groups that are not waited for any longer, by topic.
        inputs: Topics that groups read which are idle now. A new record there makes them work again.
    """

    waits: dict[str, str] = field(default_factory=dict)
    futile: set[str] = field(default_factory=set)
    warnings: dict[str, str] = field(default_factory=dict)
    inputs: set[str] = field(default_factory=set)


class GroupWatch:
    """Progress of the consumer groups on one source cluster, while topics are being promoted."""

    def __init__(self) -> None:
        # By group: the offsets that count as its progress, and since when it has had them.
        self._seen: dict[str, tuple[object, float]] = {}

    def judge(
        self,
        groups: Iterable[WorkingGroup],
        promoted: Collection[str],
        *,
        recent: Collection[str],
        live: Collection[str],
        now: float,
        timeout: float,
    ) -> GroupVerdict:
        """Judge all groups and topics at one moment.

        Args:
            groups: Synchronized groups with members. Their offsets were read before the log ends of `promoted`, or
                these have not changed since.
            promoted: Topics that are being promoted or reversed.
            recent: Those of them that may have been written within `timeout`.
            live: Those of them that were written since their promote began.
            now: Time in seconds.
            timeout: Time in seconds to wait for a group that commits nothing.
        """
        verdict = GroupVerdict()
        seen: dict[str, tuple[object, float]] = {}
        stalled: dict[str, list[WorkingGroup]] = {}
        for group in groups:
            unread = [topic for topic in promoted if topic in group.backlog]
            concerned = unread or [topic for topic in promoted if group.owns(topic)]
            if not group.backlog:
                verdict.inputs.update(group.offsets)
                continue
            # Progress on other topics must not delay the promote for ever, if the group has stopped to read these.
            progress = {
                topic: offsets
                for topic, offsets in group.offsets.items()
                if not unread or topic in promoted or group.owns(topic)
            }
            before, since = self._seen.get(group.name, (None, now))
            since = since if before == progress else now
            seen[group.name] = progress, since
            if now - since >= timeout:
                for topic in concerned:
                    stalled.setdefault(topic, []).append(group)
                continue
            if not unread:
                verdict.inputs.update(group.offsets)
            # A group that works on other topics can only be the writer of a topic that was written lately.
            delayed = promoted if concerned else recent
            is_futile = not unread or any(topic in live and not group.owns(topic) for topic in group.offsets)
            for topic in delayed:
                if topic not in verdict.waits or not is_futile:
                    verdict.waits[topic] = _working(group, unread, timeout - (now - since), is_suspect=not concerned)
                    if is_futile:
                        verdict.futile.add(topic)
                    else:
                        verdict.futile.discard(topic)
        self._seen = seen
        verdict.warnings = {topic: _stalled(some, timeout) for topic, some in stalled.items()}
        return verdict


def _working(group: WorkingGroup, unread: Collection[str], left: float, *, is_suspect: bool) -> str:
    topics = sorted(unread or group.backlog)
    count = counted(sum(group.backlog[topic] for topic in topics), "record")
    text = f'the group "{group.name}" has members at the source and has not processed {count} of {some_of(topics, 3)}'
    if is_suspect:
        return f"{text}; it may be the writer of this topic, which has to be quiet for longer"
    return f"{text}; if it commits nothing, the wait ends in {duration(left)}"


def _stalled(groups: Collection[WorkingGroup], timeout: float) -> str:
    names = some_of([f'"{group.name}" ({counted(sum(group.backlog.values()), "record")})' for group in groups])
    return (
        f"These consumer groups had members and unprocessed records at the source, but committed nothing for "
        f"{duration(timeout)}, so the promote went on: {names}. Whatever they process there from now on is processed "
        "again on this cluster. Stop them at the source."
    )
