"""Decide for the groups that move between two active sites, at the site of the mirror. See `model.two_sites`.

The offset writer commits what is to be copied, as for any other group.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from clusterlink_engine.admin.consumer_groups import ListedGroup, describe_listed
from clusterlink_engine.admin.group_offsets import UNDECIDED, Committed, Offsets, by_topic, fetch_by_name, fetch_offsets
from clusterlink_engine.base.aio import Turns
from clusterlink_engine.model import two_sites
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.synced import SyncedGroup
from clusterlink_engine.model.two_sites import ABSENT, Agreement, Decision, MirrorLog, Receipt, Site, Verdict
from clusterlink_engine.sync import moving_reports, site_notes
from clusterlink_engine.sync.group_offsets import LogRange, at_range_starts, known_commits, mark_of, nearest
from clusterlink_engine.sync.offset_ages import OffsetAges
from clusterlink_engine.sync.offset_writer import Mirrors, OffsetWriter
from clusterlink_engine.sync.site_notes import MirrorNote
from clusterlink_engine.sync.source_offsets import SourceOffsets, SourceOffsetSnapshot, reading_errors
from clusterlink_engine.sync.task import NO_EFFECT, TaskError
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.types import TopicPartition

# The other site may have a longer interval, and waits for the output of the group.
_MIN_RETURN_SECONDS, _RETURN_INTERVALS = 120.0, 4


@dataclass(slots=True)
class OtherSite:
    """What the site of the source has of some groups, by mirror topic and partition.

    Attributes:
        snapshot: Their offsets. A group that could not be read is missing.
        receipts: Receipts, which were read after the offsets. A group is missing if they could not be read.
        receipts_read_at: Time after that, on the clock of the event loop.
        forbidden: Groups whose receipts the link may not read.
        log_starts: Log starts of the partitions whose mirrors start after an offset.
    """

    snapshot: SourceOffsetSnapshot
    receipts: dict[str, dict[TopicPartition, Receipt]] = field(default_factory=dict)
    receipts_read_at: float = 0.0
    forbidden: set[str] = field(default_factory=set)
    log_starts: dict[TopicPartition, int] = field(default_factory=dict)


@dataclass(slots=True)
class _Group:
    """Group during its synchronization.

    Attributes:
        name: Its name at both sites.
        listed: What its local coordinator says about it, if it exists.
        present: Its offsets on the mirror topics.
        published: Notes that this site has for it.
        records: Its records by mirror topic, with the new agreements.
        decisions: Decision for each partition.
        logs: Logs of the mirror topics, as the decisions of all groups of a coordinator have seen them.
        has_receipt: Whether the other site has taken an offer since the last run.
    """

    name: str
    listed: ListedGroup | None
    present: Offsets
    published: Offsets
    logs: dict[str, Mapping[int, LogRange]]
    records: dict[str, SyncedGroup] = field(default_factory=dict)
    decisions: dict[TopicPartition, Decision] = field(default_factory=dict)
    has_receipt: bool = False

    @property
    def has_members(self) -> bool:
        return self.listed is not None and self.listed.has_members

    def having(self, *verdicts: Verdict) -> list[TopicPartition]:
        return [key for key, decision in self.decisions.items() if decision.verdict in verdicts]


class MovingGroups:
    """The part of the engine of the mirror. Methods raise KafkaError, and StateUnavailableError if they store.

    Attributes:
        has_drill: Whether test consumers may have committed on the mirror topics since the last run. A drill need not
            include all of them.
    """

    def __init__(
        self,
        source: SourceOffsets,
        destination: Cluster,
        link: Callable[[], Link],
        mirrors: Mirrors,
        writer: OffsetWriter,
        ages: OffsetAges,
        may_write: Callable[[], Awaitable[bool]],
    ) -> None:
        self.has_drill = False
        self._source = source
        self._destination = destination
        self._link = link
        self._mirrors = mirrors
        self._writer = writer
        self._ages = ages
        self._may_write = may_write
        self._turns: defaultdict[int, asyncio.Lock] = defaultdict(asyncio.Lock)  # By local coordinator.
        # By group, on the clock of the event loop.
        self._judged_at: dict[str, float] = {}
        self._unreturned_since: dict[str, float] = {}

    def keep(self, groups: Collection[str]) -> None:
        """Forget all other groups."""
        self._judged_at = {group: at for group, at in self._judged_at.items() if group in groups}
        self._unreturned_since = {group: at for group, at in self._unreturned_since.items() if group in groups}

    async def read(
        self, groups: Collection[str], working: Collection[str], mirrors: Sequence[MirrorTopic]
    ) -> OtherSite:
        """Read the site of the source. `working` are the groups with members there."""
        cluster, clock = self._source.cluster, asyncio.get_running_loop().time
        found = OtherSite(SourceOffsetSnapshot(clock(), working=set(working)))
        offsets, refusals = await fetch_by_name(cluster, groups)
        names = {group: site_notes.receipts_group(self._link().topic_prefix, group) for group in offsets}
        receipts, unread = await site_notes.read_notes(cluster, names)
        found.receipts_read_at = clock()
        found.forbidden = {
            group for group, name in names.items() if unread.get(name) == Code.GROUP_AUTHORIZATION_FAILED
        }
        found.snapshot.errors = reading_errors(cluster, refusals)
        found.snapshot.errors += [_not_returned(error) for error in reading_errors(cluster, unread)]
        # Offsets belong to the name of a topic. After it was re-created, they may be those of the new topic.
        same = await cluster.unchanged({mirror.source_topic: mirror.source_topic_id for mirror in mirrors})
        renamed = {mirror.source_topic: mirror.name for mirror in mirrors if mirror.source_topic in same}
        for group, committed in offsets.items():
            found.snapshot.offsets[group] = _renamed(committed, renamed)
        for group, committed in receipts.items():
            found.receipts[group] = {
                key: site_notes.decoded_receipt(value) for key, value in _renamed(committed, renamed).items()
            }
            _without_drill(found, group)
        found.log_starts = await self._log_starts(found.snapshot, renamed)
        return found

    async def _log_starts(
        self, snapshot: SourceOffsetSnapshot, renamed: Mapping[str, str]
    ) -> dict[TopicPartition, int]:
        sources = {mirror: source for source, mirror in renamed.items()}
        logs = {
            topic: self._mirrors.logs(topic) for topic in {key[0] for some in snapshot.offsets.values() for key in some}
        }
        wanted = {
            (sources[topic], index)
            for offsets in snapshot.offsets.values()
            for (topic, index), committed in offsets.items()
            if committed.offset < logs[topic].get(index, (0, 0))[0]
        }
        starts = await self._source.log_starts(wanted) if wanted else {}
        return {(renamed[topic], index): start for (topic, index), start in starts.items()}

    async def sync(
        self, node: int, names: Collection[str], other: OtherSite, *, is_ahead: bool = False, is_last: bool = False
    ) -> list[TaskError]:
        """Decide for some groups of a local coordinator, and carry that out. See `OffsetWriter.write`."""
        async with self._turns[node]:
            # A receipt that was counted already can be newer than these offsets.
            current = [name for name in names if other.snapshot.read_at >= self._judged_at.get(name, 0.0)]
            self._judged_at.update(dict.fromkeys(current, other.receipts_read_at))
            async with self._writer.turn(node):
                groups, errors = await self._decide(node, current, other)
                await self._writer.store([record for group in groups for record in group.records.values()])
            errors += await self._publish(groups)
            errors += await self._copy(node, groups, other, is_ahead=is_ahead, is_last=is_last)
        errors += [error for group in groups for error in self._report(group, other)]
        if is_last and len(current) < len(names):
            errors.append(TaskError(NO_EFFECT, "Another run was copying the offsets of groups at two sites."))
        return errors

    async def _decide(
        self, node: int, names: Collection[str], other: OtherSite
    ) -> tuple[list[_Group], list[TaskError]]:
        before = {mirror.name: mirror.origin for mirror in self._mirrors.all()}
        published, unread = await site_notes.read_notes(self._destination, self._offers_groups(names))
        listed = {group.group_id: group for group in await describe_listed(self._destination, node)}
        present, refusals = await fetch_offsets(self._destination, node, names, before.keys(), with_undecided=True)
        # An offset may be that of a drill, unless its mirror has worked all the time.
        mirrors = {mirror.name: mirror for mirror in self._mirrors.all() if before.get(mirror.name) is mirror.origin}
        forbidden = {name for name, code in unread.items() if code == Code.GROUP_AUTHORIZATION_FAILED}
        groups, turns, recorded = [], Turns(), self._recorded_topics()
        logs: dict[str, Mapping[int, LogRange]] = {}
        for name, offers in self._offers_groups(present).items():
            await turns.share()
            if offers in forbidden or name in published:
                groups.append(group := _Group(name, listed.get(name), present[name], published.get(name, {}), logs))
                with_offsets = {topic for topic, _ in (*group.present, *other.snapshot.offsets[name])}
                # An agreement must also learn that both sites have deleted their offsets.
                for topic in (with_offsets | recorded[name]) & mirrors.keys():
                    self._decide_topic(group, mirrors[topic], other)
        errors = [
            *reading_errors(self._destination, refusals),
            *map(_not_returned, reading_errors(self._destination, unread)),
        ]
        return groups, errors

    def _recorded_topics(self) -> defaultdict[str, set[str]]:
        """Return the topics on which each group has a stored record."""
        found: defaultdict[str, set[str]] = defaultdict(set)
        for name in self._mirrors.groups():
            topic, _, group = name.partition("/")
            found[group].add(topic)
        return found

    def _decide_topic(self, group: _Group, mirror: MirrorTopic, other: OtherSite) -> None:
        theirs = other.snapshot.offsets[group.name]
        record = known_commits(
            mirror,
            self._mirrors.group(mirror.name, group.name),
            group.name,
            by_topic(theirs).get(mirror.name, {}),
            by_topic(group.present).get(mirror.name, {}),
            may_have_worked=group.listed is None or bool(group.listed.protocol_type),
        )
        agreements, written = dict(record.agreements), dict(record.written)
        if mirror.name not in group.logs:
            group.logs[mirror.name] = self._mirrors.logs(mirror.name)
        for index, log in group.logs[mirror.name].items():
            key = mirror.name, index
            source, ours, agreement = theirs.get(key), group.present.get(key), agreements.get(index)
            receipt = _receipt(group.name, key, agreement, other)
            if UNDECIDED in (source, ours) or receipt is None or not (source or ours or agreement):
                continue
            is_void = ours is not None and mark_of(ours) in written.get(index, ())
            agreement = agreement or two_sites.first_agreement(_offset(ours), receipt, is_void=is_void)
            if self.has_drill and ours is not None:
                agreement = two_sites.confirmed(agreement, ours.offset)
                agreement = agreement.on(agreement.source, ours.offset)
            decision = two_sites.at_mirror(
                agreement,
                Site(_offset(source), group.name in other.snapshot.working),
                receipt,
                Site(_offset(ours), group.has_members),
                _mirror_log(mirror, index, log, source, other.log_starts.get(key, 0)),
            )
            if decision.offer is not None and group.name in other.forbidden:  # Its receipt could not be read.
                decision = Decision(Verdict.WAIT, agreement)
            group.decisions[key] = decision
            group.has_receipt |= receipt.number != agreement.receipt and receipt.offset != ABSENT
            agreements[index] = decision.agreement
            if ours is not None and decision.verdict in (Verdict.COPY, Verdict.AGREED) and not is_void:
                written[index] = (mark_of(ours),)  # So the writer may replace it, or commit it again.
        group.records[mirror.name] = record.model_copy(update={"agreements": agreements, "written": written})

    def _offers_groups(self, groups: Collection[str]) -> dict[str, str]:
        return {group: site_notes.offers_group(self._link().topic_prefix, group) for group in groups}

    async def _publish(self, groups: Sequence[_Group]) -> list[TaskError]:
        """Publish the offers and conflicts, and withdraw those that have ended."""
        ids = {mirror.name: mirror.source_topic_id for mirror in self._mirrors.all()}
        changes: dict[str, Offsets] = {}
        for group in groups:
            for key, (verdict, _, offer) in group.decisions.items():
                note = MirrorNote(has_conflict=verdict is Verdict.CONFLICT)
                if offer is not None and key[0] in ids:
                    ours = group.present[key]
                    note = MirrorNote(offer, ids[key[0]], ours.metadata if ours.offset == offer.offset else "")
                if MirrorNote.decoded(note.encoded()) != MirrorNote.decoded(group.published.get(key)):
                    changes.setdefault(group.name, {})[key] = note.encoded()
        if not changes or not await self._may_write():
            return []
        refusals = await site_notes.write_notes(self._destination, self._offers_groups(changes), changes)
        return [_not_returned(error) for error in moving_reports.committing_errors(self._destination, refusals)]

    async def _copy(
        self, node: int, groups: Sequence[_Group], other: OtherSite, *, is_ahead: bool, is_last: bool
    ) -> list[TaskError]:
        """Let the writer commit the copies, and store which have arrived."""
        snapshot = SourceOffsetSnapshot(other.snapshot.read_at)
        for group in groups:
            theirs = other.snapshot.offsets[group.name]
            keys = [] if group.has_members else group.having(Verdict.COPY, Verdict.AGREED)
            snapshot.offsets[group.name] = {key: theirs[key] for key in keys if key in theirs}
            for topic in group.records.keys() - {topic for topic, _ in keys}:
                self._ages.left_alone(group.name, topic)
        names = [name for name, offsets in snapshot.offsets.items() if offsets]
        if not names:
            return []
        errors = await self._writer.write(
            node, names, snapshot, self._mirrors.all(), is_ahead=is_ahead, is_last=is_last, decided_logs=groups[0].logs
        )
        if copied := [group for group in groups if group.having(Verdict.COPY)]:
            async with self._writer.turn(node):
                await self._confirm(node, copied)
        return errors

    async def _confirm(self, node: int, groups: Sequence[_Group]) -> None:
        """Store the agreements after their commits. Until then, a deletion would look like a commit that has failed."""
        present, _ = await fetch_offsets(self._destination, node, [group.name for group in groups], stable=False)
        records = []
        for group in (group for group in groups if group.name in present):
            for topic in {topic for topic, _ in group.having(Verdict.COPY)}:
                if (record := self._mirrors.group(topic, group.name)) is not None and self._mirrors.is_synced(topic):
                    agreements = {
                        index: two_sites.confirmed(agreement, _offset(present[group.name].get((topic, index))))
                        for index, agreement in record.agreements.items()
                    }
                    records.append(record.model_copy(update={"agreements": agreements}))
        await self._writer.store(records)

    def _report(self, group: _Group, other: OtherSite) -> list[TaskError]:
        verdicts = {key: decision.verdict for key, decision in group.decisions.items()}
        errors = list(moving_reports.of_verdicts(group.name, verdicts))
        now, link = asyncio.get_running_loop().time(), self._link()
        limit = max(_MIN_RETURN_SECONDS, _RETURN_INTERVALS * link.consumer_offset_sync.interval_ms / 1000)
        unreturned = any(
            _offset(group.present.get(key)) != group.decisions[key].agreement.mirror
            for key in group.having(Verdict.OFFER, Verdict.WAIT)
        )
        if not unreturned or group.has_receipt or group.name in other.snapshot.working:
            self._unreturned_since.pop(group.name, None)
        elif now - self._unreturned_since.setdefault(group.name, now) > limit:
            errors.append(moving_reports.not_taken(group.name, link.topic_prefix, limit))
        return errors


def _offset(committed: Committed | None) -> int:
    return ABSENT if committed is None else committed.offset


def _without_drill(other: OtherSite, group: str) -> None:
    """Replace what test consumers have made of a group at the other site. See `frozen_offsets`."""
    offsets = other.snapshot.offsets[group]
    for key, receipt in other.receipts[group].items():
        if receipt.before_drill is None:
            continue
        other.snapshot.working.discard(group)
        if receipt.before_drill == ABSENT:
            offsets.pop(key, None)
        elif _offset(offsets.get(key)) != receipt.before_drill:
            offsets[key] = Committed(receipt.before_drill, "")


def _renamed(offsets: Offsets, names: Mapping[str, str]) -> Offsets:
    return {(names[topic], index): committed for (topic, index), committed in offsets.items() if topic in names}


def _receipt(group: str, key: TopicPartition, agreement: Agreement | None, other: OtherSite) -> Receipt | None:
    """Return the receipt for a partition, or None if it is unknown."""
    if group in other.receipts:
        return other.receipts[group].get(key, Receipt())
    # Without an offer there is no receipt. So offsets are copied to the mirror also if the link may read no notes.
    if group in other.forbidden and not (agreement and agreement.has_offered):
        return Receipt(agreement.receipt if agreement else 0)
    return None


def _mirror_log(
    mirror: MirrorTopic, index: int, log: LogRange, source: Committed | None, source_start: int
) -> MirrorLog:
    """Describe a partition of a mirror for a group that has the offset `source` at the other site."""
    start, end = log
    key = mirror.name, index
    copy = nearest(at_range_starts({key: source}, {mirror.name: mirror})[key], log).offset if source else ABSENT
    ranges = [(each.first, each.end) for each in mirror.diverged.get(index, ())]
    return MirrorLog(end, copy, ranges, head=(source_start, start))


def _not_returned(error: TaskError) -> TaskError:
    """Mark an error with notes as one that does not keep offsets from the mirror topics."""
    return replace(error, ends_with_mirroring=True)
