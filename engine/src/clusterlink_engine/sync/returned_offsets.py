"""Take the offsets that the engine of another active site offers for the topics of this one. See `model.two_sites`."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from clusterlink_engine.admin.group_membership import with_members
from clusterlink_engine.admin.group_offsets import (
    UNDECIDED,
    Committed,
    Offsets,
    commit_at_coordinators,
    fetch_by_name,
    is_in_use,
)
from clusterlink_engine.base.aio import both
from clusterlink_engine.model.two_sites import ABSENT, Receipt, Site, at_source
from clusterlink_engine.sync import site_notes
from clusterlink_engine.sync.group_offsets import REPEAT_SECONDS
from clusterlink_engine.sync.moving_reports import committing_errors, conflict
from clusterlink_engine.sync.site_notes import MirrorNote
from clusterlink_engine.sync.source_offsets import reading_errors
from clusterlink_engine.sync.task import TaskError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.types import TopicPartition

# Few groups, because a repeat overwrites a reset that comes between its read and its commit.
_REPEATED_AT_ONCE = 8


class Offered(NamedTuple):
    """Notes of the other site about some groups.

    Attributes:
        prefixes: Prefix that local topics have at the other site, by group.
        notes: Notes by group, and by the local name of each partition.
        working: Groups that have members at the other site.
        errors: Errors of the groups whose notes cannot be read.
    """

    prefixes: Mapping[str, str]
    notes: Mapping[str, Mapping[TopicPartition, MirrorNote]]
    working: Collection[str]
    errors: list[TaskError]

    @property
    def has_offers(self) -> bool:
        """Whether any group has worked at the other site, so that its output there has to arrive first."""
        return any(note.offer for notes in self.notes.values() for note in notes.values())


Receipts = dict[str, dict[TopicPartition, Receipt]]
"""Receipts by group and partition."""


class ReturnedOffsets:
    """The part of the engine of the source. Methods raise KafkaError."""

    def __init__(
        self,
        remote: Cluster,
        local: Cluster,
        is_mirror: Callable[[str], bool],
        may_write: Callable[[], Awaitable[bool]],
    ) -> None:
        self._is_mirror = is_mirror
        self._remote = remote
        self._local = local
        self._may_write = may_write
        self._repeated_at: dict[str, float] = {}

    async def read(self, prefixes: Mapping[str, str], working: Collection[str]) -> Offered:
        """Return what the other site says about some groups. The arguments are as in `Offered`."""
        names = {group: site_notes.offers_group(prefix, group) for group, prefix in prefixes.items()}
        found, refusals = await site_notes.read_notes(self._remote, names)
        notes = {
            group: {
                (topic.removeprefix(prefixes[group]), index): MirrorNote.decoded(committed)
                for (topic, index), committed in commits.items()
                if topic.startswith(prefixes[group])
            }
            for group, commits in found.items()
        }
        return Offered(prefixes, notes, working, reading_errors(self._remote, refusals))

    async def take(self, offered: Offered) -> list[TaskError]:
        """Commit the offers that still apply, and publish their receipts."""
        names = {group: site_notes.receipts_group(offered.prefixes[group], group) for group in offered.notes}
        (published, unread), working = await both(
            site_notes.read_notes(self._local, names), with_members(self._local, offered.notes)
        )
        present, refusals = await fetch_by_name(self._local, published)
        errors = [*offered.errors, *reading_errors(self._local, unread | refusals), *_conflicts(offered)]
        topics = await self._local.topics({topic for notes in offered.notes.values() for topic, _ in notes})
        receipts: Receipts = {}
        for group, offsets in present.items():
            for key, note in offered.notes[group].items():
                is_same_topic = key[0] in topics and topics[key[0]].topic_id == note.topic_id
                before = site_notes.decoded_receipt(published[group].get(key))
                site = Site(_offset(offsets, key), group in working)
                after = at_source(before, note.offer if is_same_topic else None, site)
                if after != before and offsets.get(key) != UNDECIDED:
                    receipts.setdefault(group, {})[key] = after
        errors += await self._publish(names, receipts)
        errors += await self._commit(offered, receipts)
        errors += await self._confirm(names, receipts)
        active = {*offered.working, *receipts}.intersection(present) - working
        await self._repeat(active)
        return errors

    async def _publish(self, names: Mapping[str, str], receipts: Receipts) -> list[TaskError]:
        """Publish receipts. Remove those that may not be published, because their offsets must not be committed."""
        if not receipts or not await self._may_write():
            receipts.clear()
            return []
        notes = {
            group: {key: site_notes.encoded_receipt(receipt) for key, receipt in some.items()}
            for group, some in receipts.items()
        }
        refusals = await site_notes.write_notes(self._local, names, notes)
        for group in [group for group in receipts if names[group] in refusals]:
            del receipts[group]
        return committing_errors(self._local, refusals)

    async def _commit(self, offered: Offered, receipts: Receipts) -> list[TaskError]:
        """Commit the offsets of pending receipts, unless a group has committed another one meanwhile."""
        present, _ = await fetch_by_name(self._local, receipts)
        commits = {
            group: {
                key: Committed(receipt.offset, offered.notes[group][key].metadata)
                for key, receipt in receipts[group].items()
                if receipt.is_pending and _offset(offsets, key) == receipt.replaces and offsets.get(key) != UNDECIDED
            }
            for group, offsets in present.items()
        }
        if not commits or not await self._may_write():
            return []
        refusals = await commit_at_coordinators(self._local, commits)
        too_long = [group for group, code in refusals.items() if code == Code.OFFSET_METADATA_TOO_LARGE]
        bare = {group: {key: Committed(each.offset, "") for key, each in commits[group].items()} for group in too_long}
        refusals = {group: code for group, code in refusals.items() if group not in bare and not is_in_use(code)}
        return committing_errors(self._local, refusals | await commit_at_coordinators(self._local, bare))

    async def _confirm(self, names: Mapping[str, str], receipts: Receipts) -> list[TaskError]:
        """Say for each pending receipt whether its offset is there now."""
        present, _ = await fetch_by_name(self._local, receipts)
        final = {
            group: {
                key: at_source(receipt, None, Site(_offset(offsets, key)))
                for key, receipt in receipts[group].items()
                if receipt.is_pending
            }
            for group, offsets in present.items()
        }
        return await self._publish(names, final)

    async def _repeat(self, groups: Collection[str]) -> None:
        """Commit the offsets of groups again that work at the other site. Those of idle partitions would expire here."""
        now = asyncio.get_running_loop().time()
        self._repeated_at = {group: at for group, at in self._repeated_at.items() if now - at < REPEAT_SECONDS}
        due = [group for group in groups if group not in self._repeated_at]
        if not due or not await self._may_write():
            return
        self._repeated_at.update(dict.fromkeys(due, now))
        for start in range(0, len(due), _REPEATED_AT_ONCE):
            present, _ = await fetch_by_name(self._local, due[start : start + _REPEATED_AT_ONCE])
            own = {group: self._on_sources(offsets) for group, offsets in present.items()}
            await commit_at_coordinators(self._local, own)  # Other topics of the group may refuse that.

    def _on_sources(self, offsets: Offsets) -> Offsets:
        """Leave out mirror topics. Their writer may commit a copy meanwhile, and the older offset would look like a change."""
        return {key: value for key, value in offsets.items() if value != UNDECIDED and not self._is_mirror(key[0])}


def _offset(offsets: Offsets, key: TopicPartition) -> int:
    return offsets[key].offset if key in offsets else ABSENT


def _conflicts(offered: Offered) -> Iterator[TaskError]:
    for group, notes in offered.notes.items():
        if partitions := [key for key, note in notes.items() if note.has_conflict]:
            yield conflict(group, partitions)
