"""Invariant 1: no acknowledged record is lost.

The ledger demands more than one copy somewhere. Each topic must keep each record that it has ever had, at its offset,
until there is a reason: its owner has deleted the record, or its retention has ended; compaction has replaced it; one
of these has happened at a source that the topic follows; or a preview that the operator accepted has counted it.
"""

import time
from dataclasses import dataclass, field

from tests.operators.scene import Violation
from tests.operators.settings import Choices


@dataclass
class Copy:
    """Account of one topic on one cluster.

    Attributes:
        choices: Settings that its owner has chosen. They survive a rebuild or restore.
        id: Id of the topic that has the records.
        had: Acknowledged records that were seen in it.
        ended: Records that its owner has given up, so that a following mirror may delete them too.
        excused: Records that it may lose for other reasons.
        foreign: Records that clients have written to it while it was a mirror.
        is_doomed: Whether an accepted preview has announced that the topic is deleted for good.
        is_new: Whether its side has been active since it was created, and it has never been mirrored.
    """

    choices: Choices
    id: str = ""
    had: set = field(default_factory=set)
    ended: set = field(default_factory=set)
    excused: set = field(default_factory=set)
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

    def __init__(self):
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

    def destroyed(self, place):
        """Note that an owner has deleted a topic. Its mirror has to keep the records."""
        copy = self.copies[place]
        copy.id, copy.had, copy.ended, copy.excused = "", set(), set(), set()

    def update(self, scene):
        """Take a scene into account.

        Raises:
            Violation: A topic has lost a record without a reason.
        """
        self._assign_roles(scene)
        sources = {mirror.place: mirror.source for mirror in scene.mirrors.values()}
        for copy in self.copies.values():
            if (limit := copy.choices.shortest_ms) is not None:
                old = {record for record in copy.had if 0 <= record.timestamp < time.time() * 1000 - limit}
                # Kafka deletes a record without a timestamp together with the others of its segment.
                expiring = {record.partition for record in old}
                copy.ended |= old | {one for one in copy.had if one.timestamp < 0 and one.partition in expiring}
        for place, copy in list(self.copies.items()):
            source = self.copies.get(sources.get(place))
            copy.is_new &= place.side == scene.active_side
            if source is not None and copy.choices.follows:
                copy.excused |= source.ended
            if place.side in scene.running:
                self._check(place, copy, source, scene)

    def _assign_roles(self, scene):
        for place in scene.logs.keys() - self.copies.keys():
            self.copies[place] = Copy(Choices(place.side))
        include = scene.link.topic_config_sync if scene.link else None
        include = () if include is None or include.include_is_default else include.include
        alone = set(self.copies)
        for mirror in scene.mirrors.values():
            alone -= {mirror.source, mirror.place}
            self.copies[mirror.source].is_new = False
            source = self.copies[mirror.source].choices
            choices = self.copies.setdefault(mirror.place, Copy(Choices(mirror.place.side))).choices
            is_blocked = mirror.is_stopped and mirror.message.producers_blocked and scene.has_source(mirror)
            source.be_normal(is_orderly=mirror.state != "PENDING_SETUP_FOR_RESTORE", is_blocked=is_blocked)
            if mirror.is_stopped:
                choices.be_normal(is_orderly=mirror.stop != "FAILOVER")
            else:
                choices.be_mirror(mirror, source, include)
        for place in alone:
            self.copies[place].choices.be_alone()

    def _check(self, place, copy, source, scene):
        log, present = scene.logs.get(place), scene.records(place)
        lost = copy.had - present - copy.ended - copy.excused
        if copy.choices.is_compacted:
            known = copy.had | present | (source.had if source else set())
            newest = {(record.partition, record.key): record.offset for record in sorted(known)}
            lost = {record for record in lost if newest[record.partition, record.key] == record.offset}
        if lost and not copy.is_doomed:
            nowhere = lost.difference(*(other.records for other in scene.logs.values()))
            offsets = ", ".join(f"{record.partition}@{record.offset}" for record in sorted(lost))
            detail = f"{place} has lost {offsets} (partition@offset); {len(nowhere)} of them are on no cluster"
            raise Violation(1, "records are lost", detail)
        if copy.id and (log is None or log.id != copy.id):
            copy = self.copies[place] = Copy(Choices(place.side) if copy.is_doomed else copy.choices)
        copy.id = log.id if log else ""
        copy.had |= present & self.acknowledged.keys()
