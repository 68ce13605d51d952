"""Keep the copied offsets usable while no newer ones arrive. It never asks the source.

A consumer without a valid offset follows `auto.offset.reset`, and the default `latest` skips its backlog. That happens
if Kafka has expired the offset, if the log start has passed it, or if the first copy of the offset still waits.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import closing
from math import inf

from clusterlink_engine.admin.brokers import broker_settings
from clusterlink_engine.admin.consumer_groups import SHARE, chunks, describe_listed
from clusterlink_engine.admin.group_offsets import (
    Committed,
    Offsets,
    by_topic,
    commit_offsets,
    fetch_offsets,
    read_offsets,
)
from clusterlink_engine.base.aio import Turns, all_of
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import Mark, SyncedGroup
from clusterlink_engine.sync.group_offsets import REPEAT_SECONDS, mark_of
from clusterlink_engine.sync.offset_writer import Mirrors, OffsetWriter
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.protocol.types import TopicPartition

# Commits do not extend the life of a classic group that once had members. So its offsets are looked for more often than
# they are repeated, and put back when they have expired.
_LOOK_SECONDS = 120.0

_FIRST_SECONDS = 5.0

_RETENTION = "offsets.retention.minutes"
_REPEATS_PER_RETENTION = 4

Partitions = Mapping[str, Collection[TopicPartition]]
"""Partitions of mirror topics by group."""


def renewed(there: Committed | None, marks: Sequence[Mark], log_start: int | None) -> Committed | None:
    """Return the offset that a group should have in a partition. None if the engine has to leave it as it is.

    Args:
        there: Offset that it has.
        marks: Commits of the engine.
        log_start: Start of the mirror, if it is known.
    """
    if there is not None:
        if mark_of(there) not in marks:
            return None
        return there if there.offset >= (log_start or 0) else Committed(log_start or 0, "")
    if marks:
        return Committed(max(min(marks)[0], log_start or 0), "")
    return None if log_start is None else Committed(log_start, "")


class OffsetRenewal:
    """Renews the engine's own commits of one link and direction. Methods raise KafkaError and StateUnavailableError."""

    def __init__(
        self,
        destination: Cluster,
        mirrors: Mirrors,
        writer: OffsetWriter,
        is_gone: Callable[[str, str], bool],
        may_write: Callable[[], Awaitable[bool]],
    ) -> None:
        """Configure it. `is_gone` says whether the source lacks a group on a topic. Such offsets may expire."""
        self._destination = destination
        self._mirrors = mirrors
        self._writer = writer
        self._is_gone = is_gone
        self._may_write = may_write
        self._period: float | None = None
        # The first look leaves the sync time to find out which groups are gone. Otherwise each restart would renew them.
        self._looked_at, self._repeated_at = asyncio.get_running_loop().time(), -inf

    async def renew_if_due(self) -> None:
        """Renew all stored commits, if it is time for that."""
        now = asyncio.get_running_loop().time()
        if now - self._looked_at < min(self._period or _FIRST_SECONDS, _LOOK_SECONDS):
            return
        self._looked_at = now
        if not (stored := await self._stored()):
            return
        if self._period is None:
            self._period = await self._read_period()
            return
        repeats = now - self._repeated_at >= self._period
        await self.renew(stored, repeats=repeats)
        if repeats:
            self._repeated_at = now

    async def _read_period(self) -> float:
        node = min((await self._destination.metadata([])).brokers)
        minutes = (await broker_settings(self._destination, node, [_RETENTION]) or {}).get(_RETENTION) or ""
        retention = max(int(minutes), 1) * 60 if minutes.isdecimal() else inf
        return min(retention / _REPEATS_PER_RETENTION, REPEAT_SECONDS)

    async def _stored(self) -> Partitions:
        found: defaultdict[str, list[TopicPartition]] = defaultdict(list)
        following, turns = self._mirrors.following(), Turns()
        for name in list(self._mirrors.groups()):
            await turns.share()
            topic, _, group = name.partition("/")
            if topic in following and not self._is_gone(group, topic) and (record := self._mirrors.group(topic, group)):
                found[group] += [(topic, index) for index in record.written]
        return found

    async def renew(self, wanted: Partitions, *, repeats: bool = False) -> None:
        """Give groups a valid offset in some partitions. With `repeats`, also commit those again that are valid."""
        by_node, _ = await self._writer.coordinators([group for group, keys in wanted.items() if keys])
        await all_of(self._renew_at(node, groups, wanted, repeats=repeats) for node, groups in by_node.items())

    async def _renew_at(self, node: int, groups: Collection[str], wanted: Partitions, *, repeats: bool) -> None:
        listed = await describe_listed(self._destination, node)
        others = {group.group_id for group in listed if group.has_members or group.type == SHARE}
        for some in chunks(set(groups) - others):
            async with self._writer.turn(node):
                present, _ = await fetch_offsets(self._destination, node, some, with_undecided=True)
                mirrors, commits, records = self._following(), {}, []
                for group, offsets in present.items():
                    commits[group], changed = self._plan(group, wanted[group], offsets, mirrors, repeats=repeats)
                    records += changed
                await self._writer.store(records)
                if any(commits.values()):
                    with closing(await self._destination.open(node)) as connection:
                        for group in filter(commits.__getitem__, commits):
                            await self._commit(connection, group, commits[group], present[group])

    def _following(self) -> dict[str, MirrorTopic]:
        """Return the mirror topics whose offsets are renewed. A restore commits those of its topics itself."""
        following = (each for each in self._mirrors.outputs() if self._mirrors.is_following(each.name))
        return {mirror.name: mirror for mirror in following if not mirror.is_restoring}

    def _plan(
        self,
        group: str,
        keys: Collection[TopicPartition],
        present: Offsets,
        mirrors: Mapping[str, MirrorTopic],
        *,
        repeats: bool,
    ) -> tuple[Offsets, list[SyncedGroup]]:
        """Return the commits for a group, and the records to store before them."""
        commits: Offsets = {}
        records, there = [], by_topic(present)
        indexes: defaultdict[str, list[int]] = defaultdict(list)
        for topic, index in keys:
            indexes[topic].append(index)
        for topic in indexes.keys() & mirrors.keys():
            record, offsets = self._mirrors.group(topic, group), there.get(topic, {})
            if record is None or record.topic_id != mirrors[topic].topic_id:
                if offsets:
                    continue  # Only the sync can tell whose they are.
                record = SyncedGroup(name=f"{topic}/{group}", topic_id=mirrors[topic].topic_id)
            written, logs = dict(record.written), self._mirrors.logs(topic)
            for index in indexes[topic]:
                before, marks = offsets.get(index), written.get(index, ())
                value = renewed(before, marks, logs[index][0] if index in logs else None)
                if value is None or (value == before and not repeats):
                    continue
                if value != before and index in record.agreements:
                    continue  # Between two active sites, a changed offset would travel.
                commits[topic, index] = value
                if mark_of(value) not in marks:
                    # The last commit may still be pending in a broker.
                    kept = (*marks[-1:], *([mark_of(before)] if before else ()))
                    written[index] = (*dict.fromkeys(kept), mark_of(value))
            if written != record.written:
                records.append(record.model_copy(update={"written": written}))
        return commits, records

    async def _commit(self, connection: Connection, group: str, commits: Offsets, before: Offsets) -> None:
        """Commit the offsets that the group has not changed meanwhile. The sync reports what a cluster refuses."""
        now = await read_offsets(connection, group) if await self._may_write() else None
        if now is None or not await self._may_write() or self._mirrors.is_moving(group):
            return
        offsets = {
            key: value
            for key, value in commits.items()
            if now.get(key) == before.get(key) and self._mirrors.is_following(key[0])
        }
        if offsets:
            with self._writer.committing(group):
                await commit_offsets(connection, group, offsets)
