"""What decisions know beyond the stored state. `gathering` reads it. Times are milliseconds since 1970."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.base.errors import ClusterlinkError, Side
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.finding import Finding
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.continuation import Continuation, Truncation
from clusterlink_engine.model.estimates import Estimated
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.record_sets import RecordCount
from clusterlink_engine.operations.steps import FailRouteOver


class Validation(NamedTuple):
    """Result of the dry run of a restore, undo or repair. `last_copies` are the records that it would delete."""

    name: str
    error: ClusterlinkError | None
    last_copies: tuple[Truncation, ...] = ()


class TopicsAtWork(NamedTuple):
    """Mirror topics for which a plan waits: their number, and the first one that says what it waits for."""

    number: int = 0
    name: str = ""
    detail: str = ""


class ComparedTopic(NamedTuple):
    """Topic that is to become a mirror, with its cluster and its logs beside those of its source. See `TopicPair`."""

    mirror: MirrorTopic
    side: Side
    logs: Continuation
    last_copies: Sequence[Truncation] = ()
    grows_source: bool = False


class LastCopyFacts(NamedTuple):
    """Records that only the topics which become mirrors have.

    Attributes:
        deleted: Those that the request deletes, by mirror topic.
        kept: Those that stay in a diverged range, by mirror topic.
        older: Number of the deleted ones that are older than the other topic.
        obstacle: Why they cannot be set aside, as a clause. Empty if they can, or need not.
        unwanted_readers: Warning about the users who could read them there.
    """

    at: int
    deleted: Mapping[str, RecordCount] = {}
    kept: Mapping[str, RecordCount] = {}
    obstacle: str = ""
    unwanted_readers: str = ""
    older: int = 0


class Costs(NamedTuple):
    """Estimates for the parts of a restore. One is None if its part is empty, or has several links or directions.

    Attributes:
        continuing: Of the topics that continue.
        copied_again: Of those that are deleted.
        together: Of both parts, which share the bandwidth.
        keeping: Of all topics if the user chose to keep diverged records instead.
    """

    continuing: Estimated | None = None
    copied_again: Estimated | None = None
    together: Estimated | None = None
    keeping: Estimated | None = None


class NewWork(NamedTuple):
    """What applications have done on the topics of a link since the failover, and a restore copies to the former source.

    Attributes:
        records: New records, by mirror topic.
        groups: Groups that have moved on.
    """

    link: str
    records: Mapping[str, RecordCount]
    groups: Sequence[str]


class RestoreFacts(NamedTuple):
    """Facts for the preview of restores, undos or repairs.

    Attributes:
        registry_doubts: Sentences about single topics.
        one_way_link: Name of their link if it is not BIDIRECTIONAL yet.
        still_written: Time of the last record of each topic whose producers still run.
    """

    topics: Sequence[ComparedTopic]
    last_copies: LastCopyFacts
    costs: Costs = Costs()
    registry_doubts: Sequence[str] = ()
    new_work: Sequence[NewWork] = ()
    one_way_link: str = ""
    still_written: Mapping[str, int] = {}


class NewTopics(NamedTuple):
    """Topics that were created on the local cluster since the failover.

    Attributes:
        returning: Those that a failback takes along.
        staying: Those whose names belong to topics with records on the remote cluster.
    """

    returning: Sequence[str] = ()
    staying: Sequence[str] = ()


class DirectClients(NamedTuple):
    """What the applications without a gateway would lack on the remote cluster, and whether the local one refuses them."""

    lacking: Sequence[Finding] = ()
    is_guarded: bool = False


class RouteCheck(NamedTuple):
    """Findings of the dry run of a switchover."""

    refusals: Sequence[Finding]
    risks: Sequence[Finding]


class ReverseFacts(NamedTuple):
    """Facts for the last stage of a failback.

    Attributes:
        errors: Refusals in the dry run of the reverse.
        groups: Groups that have members on the local cluster.
        groups_before_range: Clauses about the groups that have not passed a diverged range.
    """

    at: int
    topics: Sequence[Described]
    errors: Sequence[ClusterlinkError]
    groups: Sequence[AffectedGroup]
    groups_before_range: Sequence[str]
    readiness: Sequence[Finding]


class Preview(NamedTuple):
    """See ChangeMirrorTopicsResponse in the API. `readiness` has each finding with the name of its link."""

    groups: Sequence[AffectedGroup] = ()
    groups_error: str = ""
    readiness: Sequence[tuple[str, Finding]] = ()
    source_text: str = ""
    consequences: Sequence[Finding] = ()
    applications: Sequence[Finding] = ()
    lag_text: str = ""


class RouteLoss(NamedTuple):
    """Failover of a route that is possible, with its mirror topics and sentences about what it would lose."""

    step: FailRouteOver
    topics: Sequence[str]
    text: str


class FailoverOutlook(NamedTuple):
    """Facts for the preview of the failover of a link.

    Attributes:
        source_text: Warning that the source still responds.
        lags: Of the mirror topics without a route that can fail over.
        running: Those whose failover has begun.
    """

    at: int
    routes: Sequence[RouteLoss]
    source_text: str
    lags: Mapping[str, TopicLag]
    running: TopicsAtWork


class FailoverResult(NamedTuple):
    """Facts about a failover that is complete.

    Attributes:
        route_losses: Sentences about what each route has lost, by its name.
        topics: Mirror topics without a route.
        lags: What these lacked at their failover.
        local_servers: Addresses of the local cluster for clients.
    """

    route_losses: Mapping[str, str]
    topics: Sequence[Described]
    lags: Mapping[str, TopicLag]
    local_servers: Sequence[str]
