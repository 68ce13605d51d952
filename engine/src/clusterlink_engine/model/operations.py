"""Stored record of an operation: what a user has asked for and confirmed. How far it is follows from other records."""

from collections.abc import Mapping
from enum import StrEnum
from hashlib import blake2b
from typing import Annotated

from pydantic import Field

from clusterlink_engine.model.continuation import Tails, Use
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, StopOptions
from clusterlink_engine.model.stored import Named, Since, Stored


class Kind(StrEnum):
    """What an operation does. The first two are for a whole link, and the others for mirror topics."""

    LINK_FAILOVER = "LINK_FAILOVER"
    FAILBACK = "FAILBACK"
    PROMOTE = "PROMOTE"
    FAILOVER = "FAILOVER"
    REVERSE_AND_START = "REVERSE_AND_START"
    REVERSE_AND_PAUSE = "REVERSE_AND_PAUSE"
    TRUNCATE_AND_RESTORE = "TRUNCATE_AND_RESTORE"
    UNBLOCK_PRODUCERS = "UNBLOCK_PRODUCERS"
    UNDO_FAILOVER = "UNDO_FAILOVER"
    REPAIR = "REPAIR"
    ADOPT = "ADOPT"

    @property
    def is_for_link(self) -> bool:
        """Whether it is for a whole link."""
        return self in (Kind.LINK_FAILOVER, Kind.FAILBACK)

    @property
    def is_reverse(self) -> bool:
        """Whether it swaps source and mirror without a copy."""
        return self in (Kind.REVERSE_AND_START, Kind.REVERSE_AND_PAUSE)

    @property
    def use(self) -> Use | None:
        """How it makes existing topics of mirror topics their mirrors, if it does."""
        return Use.RESTORE if self is Kind.FAILBACK else next((use for use in Use if use.value == self.value), None)

    @property
    def is_stored(self) -> bool:
        """Whether it has several stages. Of the others, the phases of mirror topics and routes say everything."""
        return self in (Kind.FAILBACK, Kind.TRUNCATE_AND_RESTORE, Kind.UNDO_FAILOVER)


def checksum(name: str, direction: Direction) -> int:
    """Return what stands for a mirror topic with the direction that it is to have. A number of JSON holds its 48 bits."""
    return int.from_bytes(blake2b(f"{name} {direction}".encode(), digest_size=6).digest())


class Confirmation(Stored):
    """What the preview that a user has accepted has shown. The names of 10,000 mirror topics would not fit into a record."""

    at: int = 0
    """Time of the preview in milliseconds since 1970."""
    topics: frozenset[int] = frozenset()
    """`checksum` of each mirror topic."""
    routes: tuple[str, ...] = ()
    losses: dict[int, tuple[int, ...]] = Field(default_factory=dict)
    """See `loss_of`, by `checksum`. Topics that lose nothing are left out."""
    deleted: frozenset[int] = frozenset()
    """`checksum` of each mirror topic, with its present direction, whose topic is deleted and copied again."""
    risk_codes: tuple[str, ...] = ()
    changes_mode: bool = False

    def deletes(self, mirror: MirrorTopic) -> bool:
        """Return whether the topic that becomes the mirror may be deleted."""
        return checksum(mirror.name, mirror.direction) in self.deleted

    def accepted_ends(self, mirror: MirrorTopic) -> dict[int, int]:
        """Return the log ends up to which the topic that becomes the mirror may be discarded."""
        beyond = self.losses.get(checksum(mirror.name, mirror.direction.reversed), (0,) * mirror.partition_count)
        return {index: mirror.end_offsets.get(index, 0) + size for index, size in enumerate(beyond)}


def loss_of(mirror: MirrorTopic, ends: Mapping[int, int]) -> dict[int, tuple[int, ...]]:
    """Return the entry of `Confirmation.losses` for the log ends of the topic that becomes the mirror, or none."""
    beyond = tuple(ends.get(index, 0) - mirror.end_offsets.get(index, 0) for index in range(max(ends, default=-1) + 1))
    return {checksum(mirror.name, mirror.direction.reversed): beyond} if any(beyond) else {}


class Operation(Named):
    """Request of a user. The .proto file describes the options. Its name is the id of the operation."""

    kind: Kind
    link: str = ""
    names: tuple[str, ...] = Field(default=(), exclude=True)
    """Mirror topics that the user has named. They are not stored, because `confirmation` has those that change."""
    is_for_all: bool = False
    direction: Direction | None = None
    options: StopOptions = StopOptions()
    is_together: bool = False
    is_forced: bool = False
    start: str = ""
    tails: Tails = Tails.DELETE
    dead_gateways: tuple[str, ...] = ()
    ignores_transactions: bool = False
    accepts_risks: bool = False
    waits_for_copy: bool = False
    saves_records: bool = False
    discards: Annotated[bool, Since(14)] = False
    discards_shown: Annotated[bool, Since(14)] = False
    """Whether its user has seen a preview which said that records cannot be set aside, and so are discarded."""
    is_unattended: bool = False
    resumes: bool = False
    """Whether a failback still has to resume what is paused. It does not undo a later pause."""
    confirmation: Confirmation = Confirmation()
    caller: str = ""
    client: str = ""
    """As in an event. The history names both for each step."""
    started_at: int = 0

    def oldest_format(self) -> int:
        """See `Stored`."""
        return 13
