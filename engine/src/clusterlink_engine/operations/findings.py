"""What decisions find: the status of an operation, the notes of its preview, and its warnings. `words` say them.

Times are milliseconds since 1970. The runner keeps the warnings of a running operation in a set, so those must be hashable.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.recovery import Recovery
from clusterlink_engine.model.copy_cost import Estimate
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.lost_records import Part
from clusterlink_engine.model.record_sets import RecordCount, RecordSet
from clusterlink_engine.model.replays import ReplayTarget
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.silence import Rhythm
from clusterlink_engine.operations.facts import NewWork, TopicsAtWork


class Found:
    """Base of all findings."""


class Notice(Found, Enum):
    """Finding that has no details."""

    NONE = auto()
    STARTING = auto()
    GOING_ON = auto()
    UNATTENDED = auto()
    UNEXPECTED_ERROR = auto()
    CANCELLED = auto()
    REPLACED_BY_FAILOVER = auto()
    ENDED_EARLIER = auto()
    ABANDONED = auto()
    STARTING_FAILOVER = auto()
    IRREVERSIBLE = auto()
    NO_DRILL = auto()
    PREPARING_LINK = auto()
    LINK_RESUMED = auto()
    MODE_CHANGED = auto()
    FENCING_OLD_CLUSTER = auto()
    CHECKING_PRODUCERS = auto()
    UNGUARDED = auto()
    WITHOUT_MARKERS = auto()
    EFFECT_OF_ADOPTION = auto()
    EFFECT_OF_REPLAY = auto()


@dataclass(frozen=True)
class Quoted(Found):
    """Sentences of a check, of an error or of a stored record."""

    text: str


@dataclass(frozen=True)
class Delayed(Found):
    """The operation waits for an obstacle that ends by itself."""

    cause: str


@dataclass(frozen=True)
class Extent(Found):
    """Number of the mirror topics that a preview moves. Only the short form says it."""

    topic_count: int
    has_routes: bool = False


# Progress of mirror topics and routes.


@dataclass(frozen=True)
class TopicsPending(Found):
    """Some of `total` mirror topics have not completed their change."""

    topics: TopicsAtWork
    total: int


@dataclass(frozen=True)
class TopicsNotChanged(Found):
    """Some of `total` mirror topics were refused or have failed. `message` is that of the first one."""

    names: Sequence[str]
    total: int
    message: str


@dataclass(frozen=True)
class TopicsChanged(Found):
    """All mirror topics have completed their change."""

    total: int


@dataclass(frozen=True)
class RouteMoving(Found):
    """A switchover or failover of a route is in progress."""

    route: Route


# Restores, undos and repairs.


class Fate(Enum):
    """What becomes of the last copies that a command deletes."""

    SET_ASIDE = auto()
    DISCARDED = auto()
    CANNOT_BE_SET_ASIDE = auto()
    """So the command is refused."""
    STAY = auto()
    """They cannot be set aside, but the command deletes none, because they lie in diverged ranges."""


@dataclass(frozen=True)
class LastCopies(Found):
    """Records that only one cluster has.

    Attributes:
        counts: By mirror topic, without those that have none.
        side: Their cluster. None if it differs between the topics.
        obstacle: Why they cannot be set aside, as a clause.
        at: Time of the count.
        older: Number of those that are older than the other topic, so that no replay returns them.
    """

    counts: Mapping[str, RecordCount]
    side: Side | None
    fate: Fate
    obstacle: str
    at: int
    older: int = 0


@dataclass(frozen=True)
class LateProducer(Found):
    """Producers have written to former sources since the failover, but no longer seem to. The latest topic comes first."""

    topics: tuple[str, ...]
    side: Side | None


@dataclass(frozen=True)
class StillWritten(Found):
    """Producers write to topics that are to become mirrors, so the operation would be refused."""

    topics: tuple[str, ...]
    side: Side | None
    last_write_at: int


@dataclass(frozen=True)
class GroupsStillThere(Found):
    """Groups have members on the former sources. A broker lists stopped consumers until their sessions end."""

    groups: tuple[str, ...]


@dataclass(frozen=True)
class Continuing(Found):
    """Topics that stay. `cost` is that of the records which they lack."""

    names: Sequence[str]
    cost: Estimate | None


@dataclass(frozen=True)
class Diverging(Found):
    """Offsets at which the clusters will have different records, until a time or with 0 for ever."""

    offsets: int
    until: int
    sets_both_sides_aside: bool


@dataclass(frozen=True)
class Trimmed(Found):
    """Partitions that lose all records below an offset.

    Attributes:
        starts: Topic, partition and new log start.
        removed: Number of these offsets.
        shared: Number of those whose records the source has too.
    """

    starts: Sequence[tuple[str, int, int]]
    removed: int
    shared: int


@dataclass(frozen=True)
class CopiedAgain(Found):
    """Topics that are deleted.

    Attributes:
        side: Their cluster. None if it differs between them.
        obstacle: Why the first one cannot continue, as a clause. Empty in the usual case that they have lost records.
    """

    names: Sequence[str]
    side: Side | None
    obstacle: str
    cost: Estimate | None


@dataclass(frozen=True)
class CouldKeep(Found):
    """What the same command would do if it kept diverged records. It would still delete the `compacted` topics."""

    compacted: Sequence[str]
    cost: Estimate | None
    diverging: Diverging | None


@dataclass(frozen=True)
class OlderRecordsMissing(Found):
    """Topics that continue without older records of their sources. `one_way_link` is their link if it is not BIDIRECTIONAL."""

    names: tuple[str, ...]
    offsets: int
    is_failback: bool
    one_way_link: str


@dataclass(frozen=True)
class PartitionsToAdd(Found):
    """Active topics get the partitions that only their former sources have. `counts` has their new numbers."""

    counts: Mapping[str, int]


@dataclass(frozen=True)
class Returning(Found):
    """The former sources get what the applications have done since the failover."""

    work: NewWork
    side: Side | None


@dataclass(frozen=True)
class SetAside(Found):
    """Sets that an operation has written. `parts` is their account."""

    sets: Sequence[RecordSet]
    parts: Sequence[Part]


# Failover of a link.


@dataclass(frozen=True)
class RouteFailsOver(Found):
    """A route is to fail over. `loss` has sentences about what it would lose."""

    route: str
    topics: Sequence[str]
    loss: str


@dataclass(frozen=True)
class ExpectedLoss(Found):
    """What the mirror topics without a route lack. The long form has that from the preview of their change."""

    lags: Mapping[str, TopicLag]
    at: int
    without_replay: Collection[str] = ()


@dataclass(frozen=True)
class ReverseCancelled(Found):
    """The last stage of a failback is taken back."""

    names: Sequence[str]


@dataclass(frozen=True)
class FailbackReplaced(Found):
    """A failback in progress is cancelled."""

    operation: str


@dataclass(frozen=True)
class EmptyRoute(Found):
    """A route does not fail over, because it has no mirror topics."""

    route: str


@dataclass(frozen=True)
class TopicWarning(Found):
    """Warning about one of perhaps thousands of mirror topics, or its refusal."""

    name: str
    text: str


@dataclass(frozen=True)
class FailingOver(Found):
    """The mirror topics without a route are failing over."""

    total: int
    progress: Found


@dataclass(frozen=True)
class AlreadyFailingOver(Found):
    """A preview has found a failover that another command has begun."""

    topics: TopicsAtWork


@dataclass(frozen=True)
class NotFailedOver(Found):
    """Mirror topics that the failover has left."""

    names: Sequence[str]
    are_not_ready: bool


@dataclass(frozen=True)
class RouteFailedOver(Found):
    """A route has failed over. `loss` has sentences about what it has lost."""

    route: str
    loss: str


@dataclass(frozen=True)
class FailedOver(Found):
    """The failover of a link is complete.

    Attributes:
        topic_count: Number of all its mirror topics.
        direct: Names of those without a route.
        lags: What these lacked at the time `at`.
    """

    link: str
    topic_count: int
    routes: Sequence[RouteFailedOver]
    direct: Sequence[str]
    lags: Mapping[str, TopicLag]
    at: int
    recovery: Recovery | None
    is_drill: bool = False
    without_replay: Collection[str] = ()


# Failback.


@dataclass(frozen=True)
class MirroringResumed(Found):
    """Paused mirror topics are resumed."""

    names: Sequence[str]


@dataclass(frozen=True)
class RouteReturns(Found):
    """A route is to switch over to the remote cluster."""

    route: str


@dataclass(frozen=True)
class DirectApplications(Found):
    """The applications of some mirror topics have no gateway, so a user has to move them."""

    names: Sequence[str]
    is_guarded: bool


@dataclass(frozen=True)
class Risk(Found):
    """Risk of a switchover that the user accepts with the preview."""

    code: str
    text: str


@dataclass(frozen=True)
class PausedMeanwhile(Found):
    """Mirror topics were paused after the failback began. Without names, it was the link."""

    names: Sequence[str]


@dataclass(frozen=True)
class TakenAlong(Found):
    """Topics that were created on the local cluster since the failover return with the others."""

    names: Sequence[str]


@dataclass(frozen=True)
class NamesTaken(Found):
    """New topics cannot return, because the remote cluster has other topics with their names."""

    names: tuple[str, ...]


@dataclass(frozen=True)
class UnconfirmedTopics(Found):
    """Topics were created on the local cluster after the preview, and may belong to others."""

    names: Sequence[str]


@dataclass(frozen=True)
class AwaitingSilence(Found):
    """A topic has not been silent for long enough to show that its producers have stopped."""

    rhythm: Rhythm
    side: Side


@dataclass(frozen=True)
class Restoring(Found):
    """Restores are being started."""

    left: int
    done: int


@dataclass(frozen=True)
class WaitingForTurn(Found):
    """Restores wait, because too many topics are being copied again."""

    left: int
    copying: TopicsAtWork


@dataclass(frozen=True)
class CopyingBack(Found):
    """The mirrors on the remote cluster still lack records."""

    records: int
    topics: TopicsAtWork


@dataclass(frozen=True)
class MirrorsFailed(Found):
    """Mirrors on the remote cluster have failed. `error` is that of the first one."""

    names: Sequence[str]
    error: str


@dataclass(frozen=True)
class SwitchingOver(Found):
    """The switchover of a route is being started."""

    route: str


@dataclass(frozen=True)
class SwitchoverAborted(Found):
    """A switchover that this failback has started was aborted."""

    route: str
    message: str


@dataclass(frozen=True)
class SwitchoverRefused(Found):
    """The checks of a route have found obstacles that do not end by themselves."""

    route: str
    obstacles: Sequence[str]


@dataclass(frozen=True)
class RisksNotAccepted(Found):
    """The checks of a route have found risks that no preview has shown."""

    route: str
    risks: Sequence[str]


@dataclass(frozen=True)
class ReverseRefused(Found):
    """The dry run of the reverse has failed."""

    errors: Sequence[str]


@dataclass(frozen=True)
class GroupsBeforeRange(Found):
    """Groups have not passed a diverged range."""

    clauses: Sequence[str]


@dataclass(frozen=True)
class ClientsRunning(Found):
    """Groups that have members on the local cluster, and topics that are written there, the latest first."""

    groups: Sequence[str]
    topics: Sequence[str]
    last_write_at: int = 0


@dataclass(frozen=True)
class Reversing(Found):
    """Mirror topics are being reversed."""

    topics: TopicsAtWork


@dataclass(frozen=True)
class RouteLeads(Found):
    """Cluster to which a route leads at the end."""

    route: str
    side: Side


@dataclass(frozen=True)
class LeftAlone(Found):
    """Mirror topics that no failback moves. The source of those that are `outbound` stays on the local cluster."""

    names: Sequence[str]
    outbound: Sequence[str] = ()


@dataclass(frozen=True)
class NothingToFailBack(Found):
    """A preview has found no mirror topic that has left the remote cluster."""

    link: str
    left_alone: LeftAlone | None


@dataclass(frozen=True)
class FailedBack(Found):
    """The failback is complete. `direct_servers` is empty unless applications without a gateway have to move."""

    link: str
    topic_count: int
    routes: Sequence[RouteLeads]
    direct_servers: Sequence[str]
    is_managed_by_terraform: bool
    left_alone: LeftAlone | None
    is_guarded: bool = True


# Adoption.


@dataclass(frozen=True)
class ComparedWithSource(Found):
    """All records of some topics are read. `size` is None if it is unknown."""

    names: Sequence[str]
    size: float | None
    seconds: float


# Replay.


@dataclass(frozen=True)
class ReplayAmount:
    """Number of records to replay. Unless it `is_exact`, it is an upper bound."""

    records: int
    is_exact: bool


@dataclass(frozen=True)
class RecordsToReplay(Found):
    """Lost records of one mirror topic.

    Attributes:
        are_kept: Whether they also stay in a diverged range of the target.
    """

    amount: ReplayAmount
    target: ReplayTarget
    are_kept: bool


@dataclass(frozen=True)
class MoreToReplay(Found):
    """Lost records of the mirror topics that a preview does not name."""

    amount: ReplayAmount
    topic_count: int


@dataclass(frozen=True)
class LeftOut(Found):
    """Records in the sets of a link that its replay does not take."""

    parts: Sequence[Part]


@dataclass(frozen=True)
class FromTransactions(Found):
    """A replay takes records of transactions, because it names their topics."""

    names: tuple[str, ...]


@dataclass(frozen=True)
class PartitionsAdded(Found):
    """Topics have got more partitions since their records were lost."""

    names: tuple[str, ...]


@dataclass(frozen=True)
class NothingToReplay(Found):
    """A link has no records that a replay takes."""

    link: str
    is_failed_over: bool


@dataclass(frozen=True)
class Replaying(Found):
    """A replay is in progress."""

    records: int
    progress: Found


@dataclass(frozen=True)
class Replayed(Found):
    """A replay is complete. It has left out `outdated` records, because their keys have newer values."""

    records: int
    topic_count: int
    outdated: int = 0


def awaited_topic(status: Found) -> str:
    """Return the mirror topic that a status names as the one that it waits for. Empty if it names none."""
    match status:
        case TopicsPending(topics=topics) | CopyingBack(topics=topics) | Reversing(topics=topics):
            return topics.name
        case WaitingForTurn(copying=topics):
            return topics.name
        case FailingOver(progress=progress) | Replaying(progress=progress):
            return awaited_topic(progress)
    return ""
