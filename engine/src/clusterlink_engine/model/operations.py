"""Request for an operation: what a user has asked for and confirmed. How far it is follows from other records."""

from collections.abc import Iterable, Mapping
from hashlib import blake2b
from typing import NamedTuple

from pydantic import Field

from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, StopOptions, TopicDisposal
from clusterlink_engine.model.stored import Named, Stored
from clusterlink_engine.model.treatment import Differences, Treatment
from clusterlink_proto.operations.table import OPERATIONS, OperationSpec, Verb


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


class Accepted(NamedTuple):
    """What a caller has accepted for the one topic that becomes the mirror.

    Attributes:
        ends: Its log ends in the caller's own preview. The command is refused if it has received records since.
        may_delete: Whether it may be deleted and copied again.
    """

    ends: dict[int, int] | None = None
    may_delete: bool = True


class Operation(Named):
    """Request of a user, from the API to the commands. `clusterlink_proto.operations.options` describes its options.

    If a planner runs it, its name is the id of the operation, and each step for mirror topics is such a request too.
    """

    name: str = ""
    kind: Verb
    link: str = ""
    """Link of all its mirror topics. If it is empty, any link is accepted."""
    names: tuple[str, ...] = Field(default=(), exclude=True)
    """Mirror topics that the user has named. They are not stored, because `confirmation` has those that change."""
    is_for_all: bool = False

    direction: Direction | None = None
    options: StopOptions = StopOptions()
    is_together: bool = False
    is_forced: bool = False
    start: str = ""
    differences: Differences = Differences.RECOPY
    dead_gateways: tuple[str, ...] = ()
    ignores_transactions: bool = False
    accepts_risks: bool = False
    waits_for_copy: bool = False
    is_unattended: bool = False
    discards: bool = False
    disposal: TopicDisposal | None = Field(default=None, exclude=True)

    skips_transactions: bool = False
    """Whether a replay leaves out the records of transactions, because its user has named no topics."""
    resumes: bool = False
    """Whether a failback still has to resume what is paused. It does not undo a later pause."""
    is_automatic: bool = Field(default=False, exclude=True)
    """Whether adopted topics count as automatic mirror topics, because the link selects them."""
    is_unseen: bool = Field(default=False, exclude=True)
    """Whether no user sees its preview."""
    confirmation: Confirmation = Confirmation()
    accepted: Accepted = Field(default=Accepted(), exclude=True)
    caller: str = ""
    client: str = ""
    """As in an event. The history names both for each step."""
    started_at: int = 0

    @property
    def row(self) -> OperationSpec:
        """Its row in the table of operations."""
        return OPERATIONS[self.kind]

    @property
    def topic_verb(self) -> Verb:
        """What it first does with each of its mirror topics."""
        return {Verb.FAILBACK: Verb.RESTORE, Verb.LINK_FAILOVER: Verb.FAILOVER}.get(self.kind, self.kind)

    @property
    def trims(self) -> bool:
        """Whether it deletes the records of a partition up to the end of its last diverged range."""
        return self.differences is Differences.TRIM

    @property
    def recopies(self) -> bool:
        """Whether it deletes each topic that cannot continue, and copies it again."""
        return self.differences is Differences.RECOPY

    @property
    def needs_equal_logs(self) -> bool:
        """Whether a topic continues only if its source has all its records."""
        return self.differences.needs_equal_logs

    def treatment(self, logs: Continuation) -> Treatment:
        """Return what it does with a topic that becomes a mirror."""
        return Treatment(logs, self.differences)

    def step(self, verb: Verb, names: Iterable[str], **changes: object) -> "Operation":
        """Return the request for some mirror topics that has its options."""
        return self.model_copy(update={"kind": verb, "names": tuple(names), "is_for_all": False, **changes})
