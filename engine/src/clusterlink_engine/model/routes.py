"""Stored records of routes and their switchovers, and the order of their phases.

A route shows one cluster to the clients of its gateways, and says which cluster of a link is behind it.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import NamedTuple, TypedDict, Unpack

from pydantic import Field

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.doubts import DoubtResult, SequenceKey
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.stored import Named, Stored

DEFAULT_MAX_PAUSE_MS = 5000

# The record of a route is stored several times while writes are held, so each entry lengthens the write stall.
MAX_TABLE_ENTRIES = 10_000
MAX_SERVED_IDS = 2000


class RoutePhase(StrEnum):
    """Phase of a route. Each phase is stored before its first step is taken. The .proto file describes them."""

    READY = "READY"
    PREPARING = "PREPARING"
    DRAINING = "DRAINING"
    HOLDING = "HOLDING"
    COMMITTING = "COMMITTING"
    ROLLING_BACK = "ROLLING_BACK"
    REVERSING = "REVERSING"
    COPYING_GROUPS = "COPYING_GROUPS"
    SETTLING = "SETTLING"
    FENCING = "FENCING"
    FAILING_OVER = "FAILING_OVER"


NEXT_PHASES: Mapping[RoutePhase, frozenset[RoutePhase]] = {
    RoutePhase.READY: frozenset({RoutePhase.PREPARING, RoutePhase.FENCING}),
    RoutePhase.PREPARING: frozenset({RoutePhase.DRAINING, RoutePhase.READY, RoutePhase.FENCING}),
    RoutePhase.DRAINING: frozenset({RoutePhase.HOLDING, RoutePhase.READY, RoutePhase.FENCING}),
    RoutePhase.HOLDING: frozenset({RoutePhase.COMMITTING, RoutePhase.READY, RoutePhase.FENCING}),
    RoutePhase.COMMITTING: frozenset({RoutePhase.REVERSING, RoutePhase.ROLLING_BACK}),
    RoutePhase.ROLLING_BACK: frozenset({RoutePhase.READY, RoutePhase.FENCING}),
    RoutePhase.REVERSING: frozenset({RoutePhase.COPYING_GROUPS}),
    RoutePhase.COPYING_GROUPS: frozenset({RoutePhase.SETTLING}),
    RoutePhase.SETTLING: frozenset({RoutePhase.READY, RoutePhase.FENCING}),
    RoutePhase.FENCING: frozenset({RoutePhase.FAILING_OVER}),
    RoutePhase.FAILING_OVER: frozenset({RoutePhase.SETTLING}),
}

# Phases in which gateways release the writes by themselves at the deadline.
SELF_RELEASING = frozenset({RoutePhase.DRAINING, RoutePhase.HOLDING})

# Phases in which producers wait.
HOLDING_WRITES = frozenset(RoutePhase) - {RoutePhase.READY, RoutePhase.PREPARING, RoutePhase.SETTLING}

# Phases in which gateways accept no connection.
FENCED = frozenset({RoutePhase.FENCING, RoutePhase.FAILING_OVER})

# Phases after the point of no return.
IRREVERSIBLE = FENCED | frozenset({RoutePhase.REVERSING, RoutePhase.COPYING_GROUPS, RoutePhase.SETTLING})


class Acknowledge(StrEnum):
    """When clients learn of a record. The .proto file describes the values."""

    ASYNC = "ASYNC"
    SYNC = "SYNC"


class SwitchoverResult(StrEnum):
    """Outcome of a switchover."""

    RUNNING = "RUNNING"
    COMPLETED = "COMPLETED"
    ROLLED_BACK = "ROLLED_BACK"


class TopicIds(NamedTuple):
    """Ids of a topic in hexadecimal digits: the one that clients see for ever, and the one on the active cluster."""

    virtual_id: str
    active_id: str


class ProducerSequence(NamedTuple):
    """Last sequence number that a producer wrote to a partition before a switchover, in the values of the client.

    Attributes:
        since: Time in milliseconds since 1970 at which the entry was read, or at which the producer has continued.
        has_continued: Whether the active cluster has the batch after it.
        lookup: Last batches of the producer, if a failover has stored them or a gateway has recently asked for them.
    """

    topic: str
    partition: int
    producer_id: int
    epoch: int
    last_sequence: int
    since: int = 0
    has_continued: bool = False
    lookup: DoubtResult | None = None

    @property
    def key(self) -> SequenceKey:
        """What identifies the entry in its table."""
        return self.topic, self.partition, self.producer_id


class MovedTransactionalId(NamedTuple):
    """Producer id and epoch that a client got before a switchover, and those that replace them on the active cluster."""

    name: str
    virtual_id: int
    virtual_epoch: int
    active_id: int
    active_epoch: int
    has_committed: bool = False


class ProducerTables(Stored):
    """What gateways need to know about the producers that have worked before a switchover."""

    sequences: tuple[ProducerSequence, ...] = ()
    transactional_ids: tuple[MovedTransactionalId, ...] = ()


class PreparedId(NamedTuple):
    """Producer id and epoch that a cluster has issued for a transactional id."""

    producer_id: int
    epoch: int


class Placeholder(NamedTuple):
    """Member with which the engine has joined a classic group on the target."""

    member_id: str
    generation: int


class GroupHandover(Stored):
    """Group whose members have joined on the other cluster. They are migrating members on the active one."""

    group: str
    uses_consumer_protocol: bool = False
    members: tuple[str, ...] = ()
    """Member ids."""
    idle_members: tuple[str, ...] = ()
    """Those that have no partitions to give up, so that they count as arrived."""
    instances: dict[str, str] = Field(default_factory=dict)
    """Member ids of the static migrating members, by instance id."""
    placeholder: Placeholder | None = None
    is_complete: bool = False
    """Whether all migrating members have arrived, or were given up."""


class Switchover(Stored):
    """Running or last switchover of a route. Times are milliseconds since 1970, and 0 until they are known."""

    attempt: int
    """Number of the switchovers that were started on the route, including this one."""
    to: Side
    max_pause_ms: int
    topics: tuple[str, ...] = ()
    """Mirror topics that move. They are fixed at the start."""
    groups: tuple[str, ...] = ()
    """Consumer groups that move. The offset sync leaves them alone until this is emptied, after the switchover."""
    result: SwitchoverResult = SwitchoverResult.RUNNING
    message: str = ""
    """What it waits for, or why it is aborted."""
    warnings: tuple[str, ...] = ()
    started_at: int = 0
    ended_at: int = 0
    deadline: int = 0
    """End of `max_pause_ms`. Set with the phase DRAINING."""
    groups_held_at: int = 0
    """Start of the phase COPYING_GROUPS."""
    pause_ms: int = 0
    """Time for which writes were held."""
    joint_stop_id: str = ""
    """Id of the joint stop that reverses the topics."""
    abort_reason: str = ""
    """Why it has to be aborted, for example because a gateway was replaced. No effect after the point of no return."""
    placeholders: dict[str, Placeholder] = Field(default_factory=dict)
    """Placeholders by group."""
    prepared_ids: dict[str, PreparedId] = Field(default_factory=dict)
    """Producer ids on the target, by transactional id."""
    pending: ProducerTables = ProducerTables()
    """Tables that become valid with the phase SETTLING. Stored with the phase COMMITTING."""
    end_sums: dict[str, int] = Field(default_factory=dict)
    """Sum of the log ends of each source before `pending` was read. Any write after that raises it."""

    @property
    def held_at(self) -> int:
        """Time at which the write stall began."""
        return self.deadline - self.max_pause_ms if self.deadline else 0


class Loss(NamedTuple):
    """Offsets that clients have seen and the local cluster lacks, their partitions, and why there may be more."""

    records: int
    partitions: int
    unknown_reason: str = ""


class RouteFailover(Stored):
    """What the last failover of a route has in addition to its `Switchover`."""

    attempt: int
    """That of its `Switchover`."""
    generation: int
    """Generation that it begins."""
    skip_offsets: int = 0
    dead_gateways: tuple[str, ...] = ()
    """Gateways that it does not wait for."""
    seen_ends: dict[str, tuple[int, ...]] = Field(default_factory=dict)
    """By topic and partition, the offset after the last record that a client could see. Only in the phase FAILING_OVER."""
    unknown_reason: str = ""
    """Why clients may have seen more."""
    loss: Loss | None = None
    """Set with the phase SETTLING."""
    has_exact_sequences: bool = False
    """Whether no producer can have an acknowledged batch after its entry in the table of sequences."""
    transactional_ids: dict[str, PreparedId] = Field(default_factory=dict)
    """Producer id and epoch that the last producer of each transactional id knew."""
    has_fenced_old_cluster: bool = False
    """Whether the old cluster has responded again, blocks the topics, and has ended members and transactions."""


class RouteSpec(Named):
    """Attributes of a route that its user chooses."""

    link: str
    """Name of a BIDIRECTIONAL link. Immutable."""
    advertise: str
    """`host:port` at which clients reach the gateways. Immutable."""
    topics: tuple[str, ...] = ()
    """Sorted names of mirror topics. Empty for all of the link."""
    max_pause_ms: int = DEFAULT_MAX_PAUSE_MS
    acknowledge: Acknowledge = Acknowledge.ASYNC
    sync_timeout_ms: int = 0
    allow_release: bool = False

    @property
    def is_synchronous(self) -> bool:
        """Whether clients are to wait for the standby."""
        return self.acknowledge is Acknowledge.SYNC

    @property
    def may_degrade(self) -> bool:
        """Whether a gateway may go on without the standby, and so without the engine's knowledge."""
        return bool(self.sync_timeout_ms) or self.allow_release

    def covers(self, mirror: MirrorTopic) -> bool:
        """Return whether a mirror topic moves with the route."""
        return mirror.link == self.link and (not self.topics or mirror.name in self.topics)

    def mirrors_among(self, mirrors: Iterable[MirrorTopic]) -> list[MirrorTopic]:
        """Return the mirror topics that move with the route, sorted by name."""
        return sorted(filter(self.covers, mirrors), key=lambda mirror: mirror.name)


class RouteChanges(TypedDict, total=False):
    """Fields of a route that can change, except its phase."""

    topics: tuple[str, ...]
    max_pause_ms: int
    active: Side
    generation: int
    cluster_ids: dict[Side, str]
    broker_ports: dict[int, int]
    apis: dict[int, tuple[int, int]]
    topic_ids: dict[str, TopicIds]
    bootstrap_servers: dict[Side, tuple[str, ...]]
    gateways: dict[str, str]
    switchover: Switchover
    tables: ProducerTables
    served_ids: dict[str, PreparedId]
    handovers: tuple[GroupHandover, ...]
    failover: RouteFailover
    abandoned_topics: tuple[str, ...]
    protected_topics: dict[str, str]
    protection_revision: int
    is_proven: bool
    unmirrored_topics: tuple[str, ...]


class Route(RouteSpec):
    """Route with all that its gateways and its switchovers need. Only `changed` and `entering` make a new revision."""

    revision: int = 1
    phase: RoutePhase = RoutePhase.READY
    phase_revision: int = 1
    """Revision at which the phase began."""
    active: Side
    """Cluster that the clients use."""
    generation: int = 1
    """1, plus the number of completed switchovers and failovers."""
    cluster_id: str
    """Cluster id that clients see. Immutable."""
    cluster_ids: dict[Side, str] = Field(default_factory=dict)
    """Real ids of both clusters. Only that of the standby cluster follows the link."""
    broker_ports: dict[int, int] = Field(default_factory=dict)
    """Advertised ports by broker id. An id keeps its port for ever."""
    apis: dict[int, tuple[int, int]] = Field(default_factory=dict)
    """Lowest and highest version that both clusters support, by API key."""
    topic_ids: dict[str, TopicIds] = Field(default_factory=dict)
    bootstrap_servers: dict[Side, tuple[str, ...]] = Field(default_factory=dict)
    """Addresses with which the engine reaches the clusters. They are stored so that a change makes a new revision."""
    gateways: dict[str, str] = Field(default_factory=dict)
    """Incarnations by name. A gateway is stored before it gets the desired state."""
    was_served: bool = False
    """Whether an earlier revision had gateways."""
    switchover: Switchover | None = None
    tables: ProducerTables = ProducerTables()
    served_ids: dict[str, PreparedId] = Field(default_factory=dict)
    """Transactional ids that gateways have reported in this generation. An idle producer has no connection that shows it."""
    handovers: tuple[GroupHandover, ...] = ()
    """Groups of the last switchover that has reached SETTLING, or of the last failover that has left FENCING."""
    failover: RouteFailover | None = None
    abandoned_topics: tuple[str, ...] = ()
    """Topics that were failed over without the route, or are still mirrors after its failover. They get no records."""
    protected_topics: dict[str, str] = Field(default_factory=dict)
    """Ids of the mirror topics for which clients wait, by name. See `model.protection`."""
    protection_revision: int = 0
    """Revision at which these topics, or the conditions of a release, have last changed."""
    is_proven: bool = False
    """Whether these mirror topics have all that clients have seen, and no gateway can show them more."""
    unmirrored_topics: tuple[str, ...] = ()
    """Topics without a mirror that clients of a synchronous route have written. Their records outlast these clients."""

    @property
    def is_failover(self) -> bool:
        """Whether `switchover` is that of a failover."""
        return self.failover is not None and self.failover.attempt == self.attempt

    @property
    def is_after_failover(self) -> bool:
        """Whether a failover began the current generation."""
        return self.failover is not None and self.failover.generation == self.generation

    def is_moving_to(self, side: Side) -> bool:
        """Return whether a switchover or failover to a cluster is in progress."""
        return self.is_switching and self.switchover is not None and self.switchover.to is side

    def has_begun_to_move(self, side: Side, *, after: int) -> bool:
        """Return whether its last switchover or failover leads to a cluster, and has begun after a time."""
        return self.switchover is not None and self.switchover.to is side and self.switchover.started_at > after

    @property
    def is_switching(self) -> bool:
        """Whether a switchover runs."""
        return self.phase is not RoutePhase.READY

    @property
    def attempt(self) -> int:
        """Number of the switchovers that were started."""
        return self.switchover.attempt if self.switchover else 0

    def changed(self, **changes: Unpack[RouteChanges]) -> "Route":
        """Return the next revision, in the same phase."""
        was_served = self.was_served or bool(self.gateways)
        return self.model_copy(update={**changes, "revision": self.revision + 1, "was_served": was_served})

    def entering(self, phase: RoutePhase, **changes: Unpack[RouteChanges]) -> "Route":
        """Return the next revision, in another phase.

        Raises:
            ValueError: The phase cannot follow the current one.
        """
        if phase not in NEXT_PHASES[self.phase]:
            raise ValueError(f"the phase {phase} cannot follow {self.phase}")
        return self.changed(**changes).model_copy(update={"phase": phase, "phase_revision": self.revision + 1})

    def protects(self, mirror: MirrorTopic) -> bool:
        """Return whether a mirror topic is protected."""
        return self.protected_topics.get(mirror.name) == mirror.topic_id

    def protecting(self, topics: dict[str, str]) -> "Route":
        """Return the next revision with these protected topics. The gateways have to confirm them before they count."""
        return self.changed(protected_topics=topics, protection_revision=self.revision + 1, is_proven=False)

    def with_gateways(self, gateways: dict[str, str], abort_reason: str = "") -> "Route":
        """Return the next revision with other gateways, and give a running switchover a reason to abort."""
        running = self.switchover if self.is_switching and self.phase not in IRREVERSIBLE else None
        if running is None or running.abort_reason:
            return self.changed(gateways=gateways)
        return self.changed(gateways=gateways, switchover=running.model_copy(update={"abort_reason": abort_reason}))


def other_side(side: Side) -> Side:
    """Return the other cluster of a link."""
    return Side.LOCAL if side is Side.REMOTE else Side.REMOTE


def source_side(direction: Direction) -> Side:
    """Return the cluster that has the source topics of a direction."""
    return Side.REMOTE if direction is Direction.REMOTE_TO_LOCAL else Side.LOCAL
