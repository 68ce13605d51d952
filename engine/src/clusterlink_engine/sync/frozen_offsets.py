"""Keep the offsets of test consumers from reaching the other active site, during a drill and after it.

A test consumer that uses production's group also commits on this site's own topics, which the other site mirrors. So
before a drill begins, the receipts of each group that moves between the sites get the offsets that it has now. The other
engine uses these in place of the real ones. When the drill has ended, they are committed again.

A group with members at the start of the drill works at this site, and is left alone.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from math import inf

from clusterlink_engine.admin.consumer_groups import SHARE, describe_listed
from clusterlink_engine.admin.group_membership import with_members
from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed, Offsets, commit_at_coordinators, fetch_by_name
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import NotLeadingError
from clusterlink_engine.model.filters import remote_prefixes
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.two_sites import ABSENT, Receipt
from clusterlink_engine.sync import site_notes
from clusterlink_engine.sync.group_offsets import REPEAT_SECONDS
from clusterlink_engine.sync.moving_reports import committing_errors, used_in_drill
from clusterlink_engine.sync.offset_writer import Mirrors
from clusterlink_engine.sync.task import TaskError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition

Receipts = Mapping[str, Mapping[TopicPartition, Receipt]]
"""Receipts by group and partition."""


class FrozenOffsets:
    """The part of the engine of the site that has the drill. Methods raise KafkaError.

    Attributes:
        lock: Needed to read and then change receipts.
        errors: Why offsets are still frozen although the drill has ended.
    """

    def __init__(
        self, local: Cluster, link: Callable[[], Link], mirrors: Mirrors, may_write: Callable[[], Awaitable[bool]]
    ) -> None:
        self.lock = asyncio.Lock()
        self.errors: list[TaskError] = []
        self._local = local
        self._link = link
        self._mirrors = mirrors
        self._may_write = may_write
        self._may_have_any = True  # An earlier process may have frozen some.
        self._is_frozen = False
        self._repeated_at = -inf

    @property
    def is_in_drill(self) -> bool:
        """Whether a topic of the link is in a drill."""
        return any(mirror.is_in_drill for mirror in self._mirrors.outputs())

    async def freeze(self) -> None:
        """Publish the offsets that groups have before a drill. Groups that are still frozen keep their earlier ones."""
        async with self.lock:
            if self._is_frozen or not self.is_in_drill:
                return
            self._may_have_any = True
            names, receipts = await self._read_receipts()
            idle = receipts.keys() - _frozen(receipts).keys() - await with_members(self._local, receipts)
            present, _ = await fetch_by_name(self._local, idle)
            mirrors = {mirror.name for mirror in self._mirrors.outputs()}
            used = {topic for offsets in present.values() for topic, _ in offsets} - mirrors
            topics = await self._local.topics({topic for topic in used if not self._mirrors.is_mirror(topic)})
            notes = {
                group: {
                    key: receipts[group].get(key, Receipt())._replace(before_drill=_offset(offsets, key))
                    for topic in topics.keys() & {topic for topic, _ in offsets}
                    for key in ((topic, index) for index in topics[topic].partitions)
                }
                for group, offsets in present.items()
            }
            await self._publish(names, notes)
            self._is_frozen = True

    async def tend(self) -> None:
        """Keep the notes of a drill from expiring, and put the offsets back when it has ended."""
        if not self._may_have_any:
            return
        async with self.lock:
            now = asyncio.get_running_loop().time()
            if not self.is_in_drill:
                self._is_frozen = False
                await self._thaw()
            elif now - self._repeated_at >= REPEAT_SECONDS:
                names, receipts = await self._read_receipts()
                await self._publish(names, _frozen(receipts))
                self._repeated_at = now

    async def _thaw(self) -> None:
        names, receipts = await self._read_receipts()
        frozen = _frozen(receipts)
        working = await with_members(self._local, frozen)
        present, _ = await fetch_by_name(self._local, frozen.keys() - working)
        commits = {
            group: {
                key: Committed(receipt.before_drill, "")  # Committing ABSENT removes an offset.
                for key, receipt in frozen[group].items()
                if receipt.before_drill is not None and receipt.before_drill != _offset(offsets, key)
            }
            for group, offsets in present.items()
            if UNDECIDED not in offsets.values()
        }
        if not await self._may_write():
            return
        refusals = await commit_at_coordinators(self._local, commits)
        done = commits.keys() - refusals.keys()
        if self._mirrors.failed_over():  # The drill has become real, so these members are production.
            done |= working
        # A new number makes the other engine read the offsets again. It may have read the test's just before.
        ended = {group: {key: Receipt(each.number + 1) for key, each in frozen[group].items()} for group in done}
        await self._publish(names, ended)
        self.errors = [*map(used_in_drill, sorted(working - done)), *committing_errors(self._local, refusals)]
        self._may_have_any = done != frozen.keys()

    async def _read_receipts(self) -> tuple[dict[str, str], Receipts]:
        """Return the groups with the receipts of the local groups that move between the sites, and these receipts."""
        brokers = (await self._local.metadata([])).brokers
        listed = await all_of(describe_listed(self._local, node) for node in brokers)
        groups = [group.group_id for some in listed for group in some if group.type != SHARE]
        prefixes = remote_prefixes(self._link().consumer_offset_sync.group_filters, groups)
        names = {group: site_notes.receipts_group(prefix, group) for group, prefix in prefixes.items()}
        found, refusals = await site_notes.read_notes(self._local, names)
        self._require_success(refusals.values())
        return names, {
            group: {key: site_notes.decoded_receipt(note) for key, note in notes.items()}
            for group, notes in found.items()
        }

    async def _publish(self, names: Mapping[str, str], receipts: Receipts) -> None:
        if not await self._may_write():
            raise NotLeadingError("Another process leads the engine now.")
        notes = {
            group: {key: site_notes.encoded_receipt(receipt) for key, receipt in some.items()}
            for group, some in receipts.items()
        }
        self._require_success((await site_notes.write_notes(self._local, names, notes)).values())

    def _require_success(self, codes: Collection[int]) -> None:
        # The sync reports a missing permission. It must not keep a drill from ending, or from becoming real.
        for code in set(codes) - {Code.GROUP_AUTHORIZATION_FAILED, Code.TOPIC_AUTHORIZATION_FAILED}:
            raise broker_error(code, "Noting a drill for the other site", self._local.side)


def _frozen(receipts: Receipts) -> Receipts:
    found = {
        group: {key: receipt for key, receipt in some.items() if receipt.before_drill is not None}
        for group, some in receipts.items()
    }
    return {group: some for group, some in found.items() if some}


def _offset(offsets: Offsets, key: TopicPartition) -> int:
    return offsets[key].offset if key in offsets else ABSENT
