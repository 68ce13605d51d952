"""Kinds of facts of the link check. `need` is the requirement for which a cluster was asked. Pure."""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.base.errors import KafkaError, Side
from clusterlink_engine.checks.facts.certificates import Certificates
from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.checks.grants import Grantee
from clusterlink_engine.checks.permissions import Feature, Permission
from clusterlink_engine.model.states import WriteGuardMethod

AUTO_CREATE = "auto.create.topics.enable"
DELETE_TOPICS = "delete.topic.enable"
REQUEST_BYTES = "socket.request.max.bytes"
BROKER_SETTINGS = (AUTO_CREATE, DELETE_TOPICS, REQUEST_BYTES)

CLUSTER_ID = Requirement("cluster id", Side.REMOTE, Feature.RECORDS, is_required=True)
DISK_SPACE = Requirement("disk space", Side.LOCAL, Feature.RECORDS)
TOPIC_SETTINGS = Requirement("topic settings", Side.LOCAL, "settings of mirror topics")
"""The provider recognizes limits of topics by this purpose, and shows their warnings in a plan."""


class Unchecked(NamedTuple):
    """Requirement about which nothing could be observed."""

    need: Requirement
    reason: str


class Bootstrap(NamedTuple):
    """Attempts to connect and log in, with the error of each bootstrap server, or None."""

    side: Side
    grantee: Grantee
    errors: Collection[KafkaError | None]


class Version(NamedTuple):
    """Requests that a cluster lacks for a feature, as sentences, or None if it has all."""

    need: Requirement
    lacks: str | None


class Brokers(NamedTuple):
    """Advertised addresses of a cluster, and a sentence for each that is unreachable."""

    need: Requirement
    addresses: Sequence[str]
    failures: Sequence[str]


class Identity(NamedTuple):
    """Id of the remote cluster, and the link's, if it has one. `is_local` is None if a comparison had no result."""

    need: Requirement
    cluster_id: str
    expected: str
    is_local: bool | None = False
    has_prefix: bool = False

    @property
    def is_unexpected(self) -> bool:
        """Whether the link names another cluster."""
        return self.expected not in ("", self.cluster_id)


class Clock(NamedTuple):
    """Time that a controller reported, between two readings of the engine's clock, in seconds."""

    need: Requirement
    sent_at: float
    reported: float
    received_at: float


class ResourceAccess(NamedTuple):
    """Attempts to use a permission on `names`. `unclear` has the errors that prove neither a grant nor a refusal."""

    permission: Permission
    grantee: Grantee
    names: Sequence[str]
    refused: Sequence[str]
    unclear: Mapping[str, str]
    note: str = ""


class ClusterPermission(NamedTuple):
    """Attempt to use a permission on the cluster itself. The last two attributes are only observed for markers."""

    permission: Permission
    grantee: Grantee
    is_allowed: bool
    offers_markers: bool = True
    may_alter: bool = False


class Authorizer(NamedTuple):
    """Whether a cluster has an authorizer, and therefore ACLs."""

    need: Requirement
    exists: bool


class DefaultAccess(NamedTuple):
    """Whether resources without ACLs were seen to be open to all, and whether clients log in with IAM."""

    need: Requirement
    is_open: bool
    uses_iam: bool = False


class BrokerSetting(NamedTuple):
    """Value of the setting `need.name`. For `REQUEST_BYTES`, also the largest batch that a source topic allows."""

    need: Requirement
    value: str
    largest_batch: int = 0


class RefusedSettings(NamedTuple):
    """Combinations of settings that were tried for a new topic, each with the names that were rejected or ignored."""

    tried: Sequence[tuple[Mapping[str, str], Collection[str]]]
    combinations: int
    defaults: Mapping[str, str]


class AllowedSettings(NamedTuple):
    """Limits of the local cluster for topics, beside the settings of the sources. None means that it was not tried."""

    sources: Mapping[str, Mapping[str, str]]
    max_bytes: int
    allows_gaps: bool | None = None
    allows_policy_change: bool | None = None
    allows_tiering: bool | None = None


class Writing(NamedTuple):
    """How the engine fills gaps, and how it handles foreign writes, or None while that is unknown."""

    gap_filling: str
    write_guard: WriteGuardMethod | None
    uses_iam: bool = False


class Secrets(NamedTuple):
    """Whether a new link has secrets, and the engine a key for them."""

    exist: bool
    can_encrypt: bool


class SetAsideReaders(NamedTuple):
    """Warning about users who could read more in the set-aside topic than in the mirror topics. It may be empty."""

    need: Requirement
    text: str


_Connection = Bootstrap | Version | Brokers | Identity | Certificates
_Access = ResourceAccess | ClusterPermission | Authorizer | DefaultAccess | SetAsideReaders
LinkFact = (
    Unchecked | _Connection | _Access | Clock | BrokerSetting | RefusedSettings | AllowedSettings | Writing | Secrets
)
