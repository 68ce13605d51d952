"""Invariant 1: an acknowledged record is on a cluster or set aside, unless its owner deleted it or a request said so.

A preview excuses nothing. The ledger also demands that each topic keeps each record that it has ever had, at its offset,
until there is a reason. It needs no other copy if its owner has deleted it, its retention has ended, compaction has replaced
it, one of these has happened at a source while the topic followed it, or a request has given it up. It may move if a command
deletes or trims the topic, or if the topic begins to follow a source that has deleted it.
"""

import time
from dataclasses import dataclass, field

from tests.operators.settings import RETENTION, Choices
from tests.operators.snapshot import Violation


@dataclass
class Copy:
    """Account of one topic on one cluster.

    Attributes:
        choices: Settings that its owner has chosen. They survive a rebuild or restore.
        id: Id of the topic that has the records.
        had: Acknowledged records that were seen in it.
        ended: Records that its owner has given up, so that a following mirror may delete them too.
        deleted: Those of them that its owner has deleted by hand. Only a mirror that followed then may do the same.
        excused: Records that it may lose for good for other reasons.
        movable: Records that it may lose if they have another copy.
        foreign: Records that clients have written to it while it was a mirror.
        is_doomed: Whether a command deletes the topic for good.
        is_new: Whether its side has been active since it was created, and it has never been mirrored.
    """

    choices: Choices
    id: str = ""
    had: set = field(default_factory=set)
    ended: set = field(default_factory=set)
    deleted: set = field(default_factory=set)
    excused: set = field(default_factory=set)
    movable: set = field(default_factory=set)
    foreign: set = field(default_factory=set)
    is_doomed: bool = False
    is_new: bool = False


class Ledger:
    """Acknowledged records and chosen settings of a play.

    Attributes:
        acknowledged: All records that a broker has acknowledged, each with that time in milliseconds.
        detached: Source topics whose mirror topics a user has deleted.
        copies: Accounts by place.
    """

    def __init__(self, read_set_aside):
        self._read_set_aside = read_set_aside
        self._only_aside = set()
        self.acknowledged = {}
        self.detached = set()
        self.copies = {}

    def created(self, place, chosen, log, *, is_active):
        """Note that an owner has created a topic with these settings, and with the records of its past."""
        self.copies[place] = Copy(Choices(place.side, chosen), log.id, is_new=is_active)
        self.written(place, log.records)

    def written(self, place, records):
        """Note that a broker has acknowledged records."""
        self.acknowledged.update(dict.fromkeys(records, time.time() * 1000))
        copy = self.copies[place]
        copy.had.update(records)
        if copy.choices.role == "mirror":
            copy.foreign.update(records)

    def trimmed(self, place, starts, snapshot):
        """Note that an owner has deleted the records below some offsets."""
        copy = self.copies[place]
        records = {record for record in copy.had if record.offset < starts[record.partition]} - copy.deleted
        copy.ended |= records
        copy.deleted |= records
        for mirror in snapshot.mirrors.values():
            if mirror.source == place and self.copies[mirror.place].choices.follows:
                self.copies[mirror.place].excused |= records

    def destroyed(self, place):
        """Note that an owner has deleted a topic. Its mirror has to keep the records."""
        copy = self.copies[place]
        copy.id, copy.had, copy.ended, copy.deleted, copy.excused, copy.movable = "", *(set() for _ in range(5))

    def update(self, snapshot):
        """Take a snapshot into account.

        Raises:
            Violation: A topic has lost a record without a reason.
        """
        self._assign_roles(snapshot)
        sources = {mirror.place: mirror.source for mirror in snapshot.mirrors.values()}
        for copy in self.copies.values():
            if (limit := copy.choices.shortest_ms) is not None:
                old = {record for record in copy.had if 0 <= record.timestamp < time.time() * 1000 - limit}
                # Kafka deletes a record without a timestamp together with the others of its segment.
                expiring = {record.partition for record in old}
                copy.ended |= old | {one for one in copy.had if one.timestamp < 0 and one.partition in expiring}
        for place, copy in list(self.copies.items()):
            source = self.copies.get(sources.get(place))
            copy.is_new &= place.side == snapshot.active_side
            if source is not None and copy.choices.follows:
                copy.excused |= source.ended - source.deleted
                copy.movable |= source.deleted
            if place.side in snapshot.running:
                self._check(place, copy, source, snapshot)

    def _assign_roles(self, snapshot):
        for place in snapshot.logs.keys() - self.copies.keys():
            self.copies[place] = Copy(Choices(place.side))
        include = snapshot.link.topic_config_sync if snapshot.link else None
        include = () if include is None or include.include_is_default else include.include
        alone = set(self.copies)
        for mirror in snapshot.mirrors.values():
            alone -= {mirror.source, mirror.place}
            self.copies[mirror.source].is_new = False
            source = self.copies[mirror.source].choices
            choices = self.copies.setdefault(mirror.place, Copy(Choices(mirror.place.side))).choices
            is_blocked = mirror.is_stopped and mirror.message.producers_blocked and snapshot.has_source(mirror)
            source.be_normal(is_orderly=mirror.state != "PENDING_SETUP_FOR_RESTORE", is_blocked=is_blocked)
            if mirror.is_stopped:
                choices.be_normal(is_orderly=mirror.stop != "FAILOVER")
            else:
                choices.be_mirror(mirror, source, include)
        for place in alone:
            self.copies[place].choices.be_alone()

    def _check(self, place, copy, source, snapshot):
        log, present = snapshot.logs.get(place), snapshot.records(place)
        lost = copy.had - present - copy.ended - copy.excused
        if copy.choices.is_compacted:
            known = copy.had | present | (source.had if source else set())
            newest = {(record.partition, record.key): record.offset for record in sorted(known)}
            lost = {record for record in lost if newest[record.partition, record.key] == record.offset}
        if unmovable := lost - copy.movable:
            nowhere = unmovable.difference(*(other.records for other in snapshot.logs.values()))
            detail = f"{place} has lost {_offsets(unmovable)}; {len(nowhere)} of them are on no cluster"
            raise Violation(1, "records are lost", detail)
        self._require_copies(place, {record for record in lost if not _has_expired(copy, record)}, snapshot)
        copy.had -= lost
        if copy.id and (log is None or log.id != copy.id):
            copy = self.copies[place] = Copy(Choices(place.side) if copy.is_doomed else copy.choices)
        copy.id = log.id if log else ""
        copy.had |= present & self.acknowledged.keys()

    def _require_copies(self, place, moved, snapshot):
        # A cluster that is down still has its records.
        others = (
            copy.had for other, copy in self.copies.items() if other != place and other.side not in snapshot.running
        )
        self._only_aside |= (alone := moved.difference(*(log.records for log in snapshot.logs.values()), *others))
        if alone and (missing := alone - self._read_set_aside()):
            raise Violation(1, "last copies are lost", f"{place} has lost {_offsets(missing)}, which are not set aside")

    def close(self):
        """Check that all records are still set aside which had no other copy."""
        if self._only_aside and (missing := self._only_aside - self._read_set_aside()):
            raise Violation(1, "last copies are lost", f"{_offsets(missing)} are no longer set aside")


def _has_expired(copy, record):
    """Return whether the retention has ended that the owner has chosen for a topic, also if it is a mirror now."""
    limits = [int(value) for value in copy.choices.values.get(RETENTION, ()) if value != "-1"]
    return bool(limits) and 0 <= record.timestamp < time.time() * 1000 - min(limits)


def _offsets(records):
    return ", ".join(f"{record.partition}@{record.offset}" for record in sorted(records)) + " (partition@offset)"
