"""Say which records only one cluster has, what becomes of them, and what the other direction moves."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from enum import Enum, auto
from typing import NamedTuple

from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import all_of, both, now_ms
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import byte_size, command_line, counted, day_of, duration, printable, some_of
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, TopicPair
from clusterlink_engine.model import spans
from clusterlink_engine.model.continuation import Differences, offsets_of
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.record_sets import RecordCount, RecordSet, total
from clusterlink_engine.model.record_totals import RecordTotal
from clusterlink_engine.set_aside.sets import RecordSets

# Speed at which one core sets records aside.
_BYTES_PER_SECOND, _RECORDS_PER_SECOND = 30e6, 80_000

# A timestamp that is further ahead says nothing about the time of the write.
_MAX_SKEW_MS = 3_600_000

# Topics in a command that users paste.
_MAX_REPLAYED = 12

_LATE_PRODUCER = (
    "A producer has written to {} since the failover. Stop it or move it first, because these topics become mirrors. If "
    "the applications have never left that cluster, undo the failover instead."
)

Compared = Sequence[tuple[MirrorTopic, TopicPair]]


class Fate(Enum):
    """What becomes of the last copies that a command deletes."""

    SET_ASIDE = auto()
    DISCARDED = auto()
    CANNOT_BE_SET_ASIDE = auto()


class LastCopyNotes(NamedTuple):
    """Sentences of a preview about last copies, and their facts. `until` is the end of their time in a set, or 0."""

    fate: Fate | None = None
    notes: Sequence[str] = ()
    warnings: Sequence[str] = ()
    records: RecordTotal | None = None
    until: int = 0


class Return(NamedTuple):
    """What restores copy to the former sources. `note` is empty if that is nothing."""

    note: str
    records: RecordTotal
    group_count: int


async def describe(
    last_copies: LastCopies, compared: Compared, differences: Differences, *, discards: bool
) -> LastCopyNotes:
    """Say how many last copies give up their offsets or lie in new ranges, and where they go.

    Raises:
        FailedPreconditionError: Those that are deleted do not fit on the disks of the local cluster.
        KafkaError: A cluster does not respond.
    """

    async def count(mirror: MirrorTopic, pair: TopicPair) -> tuple[RecordCount, RecordCount]:
        if pair.own is None:
            return RecordCount(), RecordCount()
        own, deleted = ClusterTopic(pair.site, pair.own), offsets_of(pair.found.losses(differences))
        kept = spans.without(pair.found.tails, deleted)
        return await both(last_copies.tally(mirror, own, deleted), last_copies.tally(mirror, own, kept))

    tallies = await all_of(count(*each) for each in compared)
    having = [each for each, found in zip(compared, tallies, strict=True) if total(found).records]
    if not having:
        return LastCopyNotes()
    deleted, every = total(found for found, _ in tallies), total(total(found) for found in tallies)
    has = "has" if len(having) == 1 else "have"
    what = f"{named([mirror.name for mirror, _ in having])} {has} {_records(every)} that only {_cluster(having)} has."
    warnings = [_LATE_PRODUCER.format(_cluster(having))] if every.newer else []
    until = last_copies.sets.expires_at(now_ms())
    if discards:
        fate, where = Fate.DISCARDED, "They are not set aside, so they are lost when they are deleted."
    elif why := await last_copies.sets.topic.obstacle():
        fate = Fate.CANNOT_BE_SET_ASIDE
        where = f"They cannot be set aside, because {why}. So they are lost when they are deleted."
    else:
        await last_copies.sets.require_room(deleted.size)
        seconds = max(every.size / _BYTES_PER_SECOND + every.records / _RECORDS_PER_SECOND, 1)
        fate = Fate.SET_ASIDE
        where = f"They are set aside {_until(until)}: {byte_size(every.size)}, about {duration(seconds)}."
    by_topic = {mirror.name: total(found).records for (mirror, _), found in zip(compared, tallies, strict=True)}
    records = RecordTotal(by_topic, every.is_exact, caveat=_newer(every).lstrip())
    return LastCopyNotes(fate, [what + _newer(every), where], warnings, records, until)


async def describe_return(last_copies: LastCopies, link: Link, compared: Compared) -> Return:
    """Say what restores copy to the former sources. After a drill, these are the records and offsets of the test.

    Raises:
        KafkaError: A cluster does not respond.
    """

    async def count(mirror: MirrorTopic, pair: TopicPair) -> RecordCount:
        logs = pair.found.partitions
        ends = await pair.source.site.topics.stable_ends(pair.source.topic)
        firsts = {index: logs[index].common.end if index in logs else 0 for index in ends}
        if pair.found.obstacle:  # The topic may be empty, and get all records. Only the new ones are news.
            firsts = {index: mirror.end_offsets.get(index, 0) for index in ends}
        return await last_copies.tally(mirror, pair.source, spans.without(spans.below(ends), spans.below(firsts)))

    tallies, moved = await all_of(count(*each) for each in compared), set[str]()
    with suppress(KafkaError):  # The restore itself waits until a cluster that has returned knows its groups.
        moved = {group for some in await all_of(_moved_groups(link, *each) for each in compared) for group in some}
    records, cluster = total(tallies), _cluster(compared)
    groups = f" and the offsets of {counted(len(moved), 'group')} ({some_of(sorted(moved), 3)})" if moved else ""
    undo = command_line("failover", [link.name], undo=True, keep_diverged=True)
    note = (
        f"{cluster[0].upper()}{cluster[1:]} gets {_records(records, 'new record')}{groups}. If the failover was a drill, "
        f"that is test data. Then run `{undo}` instead."
    )
    by_topic = {mirror.name: found.records for (mirror, _), found in zip(compared, tallies, strict=True)}
    return Return(note if records.records or moved else "", RecordTotal(by_topic, records.is_exact), len(moved))


async def _moved_groups(link: Link, mirror: MirrorTopic, pair: TopicPair) -> list[str]:
    """Return the copied groups that are further on the new source than the failover has left them."""
    sync = link.consumer_offset_sync
    if not sync.enable:
        return []
    ours, theirs = await all_of(
        committed_offsets(end.cluster, mirror.name, with_undecided=False) for end in (pair.site, pair.source.site)
    )

    def has_moved(group: str) -> bool:
        known = ours.get(group, {})
        return any(index not in known or known[index].offset < now.offset for index, now in theirs[group].items())

    return [printable(group) for group in select(sync.group_filters, theirs) if has_moved(group)]


def describe_sets(sets: RecordSets, found: Sequence[RecordSet]) -> str:
    """Say what an operation has set aside, and how to get it. Empty if that is nothing."""
    if not found:
        return ""
    tally, links = total(each.tally for each in found), sorted({each.link for each in found})
    topics = counted(len({each.mirror_topic for each in found}), "topic")
    until = _until(sets.expires_at(min(each.created_at for each in found)))
    was, them = ("was", "it") if tally.records == 1 else ("were", "them")
    command = command_line("set-aside save", [links[0], "saved/"])
    text = f"{_records(tally)} of {topics} {was} set aside {until}. Save {them}: {command}"
    if lost := sorted({each.mirror_topic for each in found if each.to_replay and each.link == links[0]}):
        replay = command_line("replay", [links[0]], topic=lost[:_MAX_REPLAYED])
        which = f"those of the first {_MAX_REPLAYED} of {len(lost):,} topics" if len(lost) > _MAX_REPLAYED else them
        text += f"\nGive {which} back to the applications: {replay}"
    return text


def named(names: Sequence[str]) -> str:
    """Return the number of topics, with the first names."""
    return f"{counted(len(names), 'topic')} ({some_of(names, 3)})"


def _cluster(compared: Compared) -> str:
    sides = {pair.site.cluster.side for _, pair in compared}
    return f"the {sides.pop()} cluster" if len(sides) == 1 else "one cluster"


def _records(tally: RecordCount, noun: str = "record") -> str:
    return counted(tally.records, noun) if tally.is_exact else f"about {counted(tally.records, noun)}"


def _newer(tally: RecordCount) -> str:
    if not tally.newer:
        return ""
    count = f"{'' if tally.is_exact else 'About '}{tally.newer:,} {'is' if tally.newer == 1 else 'are'}"
    if not 0 < tally.newest_at <= now_ms() + _MAX_SKEW_MS:
        return f" {count} newer than the failover."
    day = "" if day_of(tally.newest_at) == day_of(now_ms()) else f" on {day_of(tally.newest_at)}"
    time = datetime.fromtimestamp(tally.newest_at / 1000, UTC)
    return f" {count} newer than the failover, the last from {time:%H:%M} UTC{day}."


def _until(expires_at: int) -> str:
    return f"until {day_of(expires_at)}" if expires_at else "without a time limit"
