"""Read where an existing topic would continue as a mirror. `model.treatment` judges the result."""

import asyncio
from collections.abc import Hashable, Mapping
from dataclasses import replace
from typing import NamedTuple

from clusterlink_engine.admin.log_comparison import ComparedLog, find_common
from clusterlink_engine.admin.open_transactions import sees_all_transactions
from clusterlink_engine.admin.partitions import high_watermarks
from clusterlink_engine.admin.topic_offsets import read_offsets
from clusterlink_engine.base.aio import all_of, both, now_ms
from clusterlink_engine.base.errors import BrokerRefusedError, ClusterUnavailableError
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.late_records import LateBatchSearch
from clusterlink_engine.lifecycle.status.log_ends import copied_ends
from clusterlink_engine.model.admission import replaced_topic
from clusterlink_engine.model.common_end import Common
from clusterlink_engine.model.continuation import Continuation, LogPair
from clusterlink_engine.model.diverged import Ranges
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.routes import source_side
from clusterlink_engine.model.states import MirrorError, MirrorWarning
from clusterlink_engine.model.topic_settings import has_policy, is_mirror, is_only_compacted, retention_of
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.set_aside.reading import TopicLog
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_proto.operations.table import Verb

# Partitions that are compared at the same time. Each holds one response of both clusters.
_AT_ONCE = 200

# A preview, the check of the plan and the command itself ask for the same partitions.
_MAX_KEPT = 100_000

_READ_SECONDS = 5.0

# Of a comparison that has met deleted records.
_REPETITIONS = 3

_MORE_PARTITIONS = "it has more partitions than its source"
_HANGING = "it has a hanging transaction, which no timeout ends (kafka-transactions.sh can find and abort it)"


class ClusterTopic(NamedTuple):
    """Topic on one cluster of a link."""

    site: ClusterHandle
    topic: TopicInfo


class TopicPair(NamedTuple):
    """Topic that is to become the mirror, on its cluster, and its source. `own` is None if it does not exist."""

    site: ClusterHandle
    own: TopicInfo | None
    source: ClusterTopic
    found: Continuation

    def grows_source(self, mirror: MirrorTopic) -> bool:
        """Return whether the source first gets the partitions that only the other topic has."""
        if self.own is None or len(self.own.partitions) <= len(self.source.topic.partitions):
            return False
        if self.site.cluster.side is not source_side(mirror.direction):  # A drill must not change production.
            return False
        # No owner has chosen the partitions of a topic that a consumer has created by asking for it.
        return self.own.topic_id == mirror.source_topic_id or not self.found.is_empty


class _Offsets(NamedTuple):
    starts: Mapping[int, int]
    stable: Mapping[int, int]
    ends: Mapping[int, int]
    settings: Mapping[str, str]


class Continuations:
    """Comparisons of the ends of logs. All methods raise KafkaError if a cluster does not respond."""

    def __init__(self, context: LeaderContext) -> None:
        self._state, self._local_worker = context.state, context.local_worker
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._known: dict[Hashable, Common] = {}
        self._late_batches = LateBatchSearch()

    async def of(self, mirror: MirrorTopic, verb: Verb) -> TopicPair:
        """Compare both topics of a STOPPED mirror topic, or for a repair its failed partitions.

        Raises:
            FailedPreconditionError: One of the topics was replaced.
        """
        flow = self._local_worker.flow(mirror)
        former = (flow.source, mirror.source_topic, mirror.source_topic_id)
        latter = (flow.destination, mirror.name, mirror.topic_id)
        (end, name, own_id), (source_end, source_name, source_id) = (
            (former, latter) if verb is Verb.RESTORE else (latter, former)
        )
        own, source_topic = await both(end.topics.find(name), source_end.topics.find(source_name))
        is_own_replaced = own is None or own.topic_id != own_id
        is_source_replaced = source_topic is None or source_topic.topic_id != source_id
        if source_topic is None or (is_source_replaced and (is_own_replaced or verb is Verb.REPAIR)):
            raise replaced_topic(mirror, source_name, source_end.cluster.side, verb)
        source = ClusterTopic(source_end, source_topic)
        if is_own_replaced and verb is Verb.REPAIR:
            raise replaced_topic(mirror, name, end.cluster.side, verb)
        if own is None:
            return TopicPair(end, own, source, Continuation({}, obstacle="the topic was deleted"))
        if is_own_replaced:
            return TopicPair(end, own, source, await self.of_stranger(mirror, ClusterTopic(end, own), source))
        if verb is Verb.REPAIR:
            expected = await self._exact_ends(mirror, ClusterTopic(end, own))
        else:
            expected = {index: mirror.end_offsets.get(index, 0) for index in own.partitions}
        found = await self.between(mirror, ClusterTopic(end, own), source, expected, mirror.visible_ranges)
        if verb is Verb.RESTORE and found.obstacle == _MORE_PARTITIONS:  # See `TopicPair.grows_source`.
            found = found._replace(obstacle="")
        if is_source_replaced:
            if not await _is_brought_back(source, found, verb):
                raise replaced_topic(mirror, source_name, source_end.cluster.side, verb)
            found = found._replace(obstacle="another recovery has created its source again")
        elif verb is Verb.RESTORE and mirror.is_failed_over:
            producer_id = self._state.links[mirror.link].producer_id_of(mirror.direction)
            found = await self._late_batches.added_to(found, TopicLog(end, own), TopicLog(*source), producer_id)
        found = await self._with_obstacles(mirror, verb, ClusterTopic(end, own), found)
        return TopicPair(end, own, source, found)

    async def _with_obstacles(
        self, mirror: MirrorTopic, verb: Verb, own: ClusterTopic, found: Continuation
    ) -> Continuation:
        """Add what keeps a topic from continuing, apart from its records."""
        if verb is not Verb.RESTORE and self._has_fillers(mirror, found):
            found = self._behind_fillers(mirror, found)._replace(
                obstacle="its first copy is not complete, or has fillers"
            )
        found = found._replace(
            begins_to_follow=verb is not Verb.RESTORE and not mirror.own_retention,
            begins_to_compact=found.begins_to_compact and verb is not Verb.REPAIR,
        )
        # The engine's own empty transactions may be open on a working mirror.
        if verb is not Verb.REPAIR and await own.site.topics.has_open_transaction(own.topic.name):
            found = found._replace(is_open=True)
        elif verb is not Verb.REPAIR and found.is_open and await _has_hanging_transaction(own):
            found = found._replace(obstacle=found.obstacle or _HANGING)
        return found

    async def of_stranger(self, mirror: MirrorTopic, own: ClusterTopic, source: ClusterTopic) -> Continuation:
        """Compare a topic that another client has created under the name of the one that was to become the mirror."""
        alone = await _in_place_of_deleted(own)
        if alone.is_empty:
            return alone
        expected = {index: mirror.end_offsets.get(index, 0) for index in alone.partitions}
        compared = await self.between(mirror, own, source, expected, {})
        return compared._replace(obstacle=alone.obstacle) if has_equal_records(compared) else alone

    async def of_whole(self, mirror: MirrorTopic, own: ClusterTopic, *, without_source: bool = False) -> Continuation:
        """Compare all partitions of a mirror whose topic is to be deleted.

        With `without_source`, the source counts as having none of its records. So a source that is gone for good does not
        keep a user from going on.
        """
        if mirror.topic_id and own.topic.topic_id != mirror.topic_id:
            return await _in_place_of_deleted(own)
        source_end = self._local_worker.flow(mirror).source
        source = None if without_source else await source_end.topics.find(mirror.source_topic)
        starts, ends = await _bounds(own)
        # Only the engine's own batches are known to come from the source. Foreign ones may be unnoticed yet.
        copied = await copied_ends(
            self._state, own.site.cluster, {mirror.name: ends}, _READ_SECONDS, {mirror.name: mirror}
        )
        expected = dict.fromkeys(ends, 0) | copied.get(mirror.name, {})
        expected |= {
            index: min(end, expected[index]) for index, end in self._state.exact_ends(mirror).items() if index in ends
        }
        if source is not None:
            found = await self.between(mirror, own, ClusterTopic(source_end, source), expected, mirror.visible_ranges)
            if source.topic_id != mirror.source_topic_id:
                found = found.with_new_source()
            if has_policy(mirror.desired, "compact"):  # A first copy gets that policy only at its end.
                found = found._replace(begins_to_compact=False)
        else:
            found = Continuation(
                {index: LogPair.alone(starts[index], ends[index], expected[index]) for index in starts}
            )
        return self._behind_fillers(mirror, found)._replace(obstacle="it is copied again")

    async def at_start(self, mirror: MirrorTopic, own: ClusterTopic, source: ClusterTopic) -> Continuation:
        """Return both logs of a topic that is CONTINUING. Its command has compared them, and has stored the ranges."""
        found = await self.between(mirror, own, source, {}, mirror.diverged)
        return found._replace(begins_to_follow=not mirror.own_retention)

    async def between(
        self,
        mirror: MirrorTopic,
        own: ClusterTopic,
        source: ClusterTopic,
        expected: Mapping[int, int | None],
        ranges: Ranges,
    ) -> Continuation:
        """Compare the partitions that `expected` names, which were equal up to these offsets. None stands for the log end."""
        # Retention or Kafka Streams may delete records after the log starts were read.
        for _ in range(_REPETITIONS):
            try:
                return await self._between(mirror, own, source, expected, ranges)
            except BrokerRefusedError as error:
                if error.code != Code.OFFSET_OUT_OF_RANGE:
                    raise
        return await self._between(mirror, own, source, expected, ranges)

    async def _between(
        self,
        mirror: MirrorTopic,
        own: ClusterTopic,
        source: ClusterTopic,
        expected: Mapping[int, int | None],
        ranges: Ranges,
    ) -> Continuation:
        ours, theirs = await both(_offsets(own), _offsets(source))
        is_compacted = has_policy(ours.settings, "compact") or has_policy(theirs.settings, "compact")
        expired, source_expired = await both(_expired(own, ours, theirs), _expired(source, theirs, ours))

        def pair(index: int, expected_end: int, common: Common) -> LogPair:
            return LogPair(
                start=ours.starts[index],
                end=ours.ends[index],
                source_start=theirs.starts.get(index, 0),
                source_end=theirs.stable.get(index, 0),
                expected=expected_end,
                common=common,
                expired=expired.get(index, 0),
                source_expired=source_expired.get(index, 0),
            )

        def working(index: int) -> LogPair:
            return pair(index, ours.ends[index], Common.assumed(ours.ends[index]))

        async def compared(index: int) -> LogPair:
            start, end, hint = ours.starts[index], ours.ends[index], expected[index]
            source_start, source_end = theirs.starts.get(index, 0), theirs.stable.get(index, 0)
            hint = end if hint is None else hint
            # Beyond the copied records of a compacted topic, a record that only one log has would go unnoticed.
            high = min(ours.stable[index], source_end, hint if is_compacted else end)
            low = max(start, source_start)
            common = Common.assumed(max(min(hint, high), min(start, high)))
            if low < high:
                common = await self._common(
                    mirror, own, source, index, (low, hint, high), ranges, is_compacted=is_compacted
                )
                if common.last_equal is None and start < source_start:  # Its own records before that prove nothing.
                    common = common._replace(end=min(common.end, max(hint, start)))
            return pair(index, hint, common)

        indexes = sorted(expected.keys() & ours.ends.keys())
        return Continuation(
            dict(zip(indexes, await all_of(map(compared, indexes)), strict=True)),
            ranges,
            is_compacted,
            obstacle="" if theirs.ends.keys() >= set(indexes) else _MORE_PARTITIONS,
            is_open=any(ours.stable[index] < ours.ends[index] for index in indexes),
            retention_ms=whole_number(retention_of(theirs.settings).get("retention.ms"), -1),
            working={index: working(index) for index in ours.ends.keys() - expected.keys()},
            begins_to_compact=is_compacted and not has_policy(ours.settings, "compact"),
            source_id=source.topic.topic_id,
        )

    async def _common(
        self,
        mirror: MirrorTopic,
        own: ClusterTopic,
        source: ClusterTopic,
        index: int,
        offsets: tuple[int, int, int],
        ranges: Ranges,
        *,
        is_compacted: bool,
    ) -> Common:
        epochs, known = self._state.progress(mirror.name, mirror.topic_id, index).source_epochs, ranges.get(index, ())
        logs = [
            ComparedLog(end.cluster, topic, epochs if topic.topic_id == mirror.source_topic_id else ())
            for end, topic in (own, source)
        ]
        # A log cannot be cut without a new leader epoch.
        key = (
            index,
            offsets,
            known,
            is_compacted,
            *((log.topic.topic_id, log.topic.partitions[index].leader_epoch) for log in logs),
        )
        if (common := self._known.get(key)) is None:
            async with self._slots:
                common = await find_common(logs[0], logs[1], index, offsets, known, is_compacted=is_compacted)
            self._known[key] = common
            if len(self._known) > _MAX_KEPT:
                del self._known[next(iter(self._known))]
        return common

    async def _exact_ends(self, mirror: MirrorTopic, own: ClusterTopic) -> dict[int, int | None]:
        """Return up to which offsets the failed partitions of a mirror are expected to be exact."""
        failures = self._state.failures(mirror)
        found = {index: failure.exact_below for index, failure in failures.items()}
        if has_policy(mirror.desired, "compact"):
            return found
        # A new owner of a partition only knows where the link has begun. From there, all would have to be read.
        vague = [
            index
            for index, end in found.items()
            if end is not None and end <= mirror.origin.start_offsets.get(index, 0)
        ]
        ends = await own.site.topics.log_ends(own.topic) if vague else {}
        asked = {mirror.name: {index: ends[index] for index in vague}}
        copied = (await copied_ends(self._state, own.site.cluster, asked, _READ_SECONDS)).get(mirror.name, {})
        # If its own batches follow a foreign record, the search for their end says nothing.
        return found | {
            index: end
            for index, end in copied.items()
            if end < ends[index] or failures[index].error is not MirrorError.FOREIGN_WRITE
        }

    def _fillers_end(self, mirror: MirrorTopic, index: int) -> int:
        progress = self._state.progress(mirror.name, mirror.topic_id, index)
        return max(progress.fillers[1], mirror.origin.first_offsets.get(index, 0))

    def _has_fillers(self, mirror: MirrorTopic, found: Continuation) -> bool:
        is_seeding = any(log.start < self._fillers_end(mirror, index) for index, log in found.partitions.items())
        return is_seeding or MirrorWarning.FILLERS_MAY_REMAIN in self._state.warnings(mirror)

    def _behind_fillers(self, mirror: MirrorTopic, found: Continuation) -> Continuation:
        """Let the logs start behind their fillers, which may be billions. Clients may have written where others were due."""
        logs = {
            index: replace(log, start=max(log.start, min(self._fillers_end(mirror, index), log.expected, log.end)))
            for index, log in found.partitions.items()
        }
        return found._replace(partitions=logs)


async def _in_place_of_deleted(own: ClusterTopic) -> Continuation:
    """Return the logs of a topic that a tool or an application has created again. The source has none of its records."""
    starts, ends = await _bounds(own)
    logs = {index: LogPair.alone(starts[index], end) for index, end in ends.items()}
    return Continuation(logs, obstacle="the topic was deleted and created again")


def has_equal_records(found: Continuation) -> bool:
    """Return whether both topics have a record at the same offset, so that they come from one topic."""
    return any(log.common.last_equal is not None for log in found.partitions.values())


async def _is_brought_back(source: ClusterTopic, found: Continuation, verb: Verb) -> bool:
    """Return whether a source that was re-created takes the place of the old one, because a recovery has filled it."""
    _, explicit = await source.site.admin.settings_and_own(source.topic.name)
    is_unfinished = verb is Verb.RESTORE and is_mirror(explicit)  # A failback would have to block its writer.
    return has_equal_records(found) and not is_unfinished


async def _expired(own: ClusterTopic, ours: _Offsets, theirs: _Offsets) -> dict[int, int]:
    """Return the offsets below which the retention of both topics has ended, if a log starts before the other one."""
    limits = [
        -1 if is_only_compacted(settings) else whole_number(retention_of(settings).get("retention.ms"), -1)
        for settings in (ours.settings, theirs.settings)
    ]
    if min(limits) < 0 or all(start >= theirs.starts.get(index, 0) for index, start in ours.starts.items()):
        return {}
    # In whole seconds, so that topics with the same retention share a request.
    times = (0, max(now_ms() // 1000 * 1000 - max(limits), 0))
    first_timed, first_live = await all_of(own.site.topics.offsets_at(own.topic, time) for time in times)
    # Records without timestamps expire only with a later one that has.
    timed = [index for index, offset in first_timed.items() if 0 <= offset != first_live[index]]
    return {index: ours.ends[index] if first_live[index] < 0 else first_live[index] for index in timed}


async def _offsets(side: ClusterTopic) -> _Offsets:
    topics, topic = side.site.topics, side.topic
    (starts, stable), (settings, _) = await both(
        both(topics.log_starts(topic), topics.stable_ends(topic)), side.site.admin.settings_and_own(topic.name)
    )
    ends = await topics.log_ends(topic)
    _require_ordered(side, ends, starts, stable)
    return _Offsets(starts, stable, ends, settings)


async def _bounds(side: ClusterTopic) -> tuple[dict[int, int], dict[int, int]]:
    """Return the log starts and the log ends. In this order, no start can pass the end that was read."""
    starts = await side.site.topics.log_starts(side.topic)
    ends = await side.site.topics.log_ends(side.topic)
    _require_ordered(side, ends, starts)
    return starts, ends


def _require_ordered(side: ClusterTopic, ends: Mapping[int, int], *earlier: Mapping[int, int]) -> None:
    """Raise ClusterUnavailableError if a log ends before an offset that was read earlier, as after an unclean election."""
    for offsets in earlier:
        for index, offset in offsets.items():
            if offset > ends.get(index, offset):
                cluster = side.site.cluster
                text = f"The log of {side.topic.name}-{index} on the {cluster.side} cluster has just become shorter. Try again."
                raise ClusterUnavailableError(text, side=cluster.side)


async def _has_hanging_transaction(side: ClusterTopic) -> bool:
    """Return whether a log has an open transaction that no coordinator knows, as after a cut that has taken its marker."""
    (end, topic), cluster = side, side.site.cluster
    # In this order, a transaction that begins or ends meanwhile does not count.
    written = await read_offsets(cluster, topic, high_watermarks)
    if await end.topics.has_open_transaction(topic.name) or not await sees_all_transactions(cluster):
        return False
    return any(stable < written[index] for index, stable in (await end.topics.stable_ends(topic)).items())
