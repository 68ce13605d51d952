"""Stored record of a link."""

from collections.abc import Collection
from enum import StrEnum
from typing import Literal

from pydantic import Field

from clusterlink_engine.model.acls import AclFilter
from clusterlink_engine.model.filters import Filter, select
from clusterlink_engine.model.schema_sync import SchemaSync
from clusterlink_engine.model.stored import Named, Stored
from clusterlink_engine.security.connection import RemoteSecurity, Security, Tls
from clusterlink_engine.security.proxy import Proxy, to_connectors
from clusterlink_engine.security.sasl import Sasl
from clusterlink_proto.link.filters import ANY
from clusterlink_proto.link.table import FIELDS

EARLIEST, LATEST = "earliest", "latest"


class LinkMode(StrEnum):
    """Directions that the mirror topics of a link can have."""

    DESTINATION = "DESTINATION"
    """Only from the remote cluster to the local one."""
    BIDIRECTIONAL = "BIDIRECTIONAL"
    """From the remote cluster to the local one at first. Each mirror topic can be reversed, so no
    topic prefix is allowed."""


class Direction(StrEnum):
    """Which of the two topics is the mirror."""

    REMOTE_TO_LOCAL = "REMOTE_TO_LOCAL"
    LOCAL_TO_REMOTE = "LOCAL_TO_REMOTE"

    @property
    def reversed(self) -> "Direction":
        """Opposite direction."""
        return Direction.LOCAL_TO_REMOTE if self is Direction.REMOTE_TO_LOCAL else Direction.REMOTE_TO_LOCAL


class RemoteCluster(Stored):
    """Remote cluster of a link."""

    bootstrap_servers: tuple[str, ...]
    """Sorted addresses `host:port`, at least one."""
    cluster_id: str = ""
    """Cluster id that the remote cluster reported when the link was created, or that a user confirmed after
    that cluster was built again. A request for a new link may leave it empty to accept any cluster."""
    security_protocol: Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"] = "PLAINTEXT"
    sasl: Sasl | None = None
    tls: Tls | None = None
    proxy: Proxy | None = None
    connector_token_sha256: str = ""
    """Set if and only if the link is INBOUND."""

    @property
    def security(self) -> Security:
        """Security settings for connections."""
        proxy = self.proxy or to_connectors(self.connector_token_sha256)
        if proxy is None:
            return Security(security_protocol=self.security_protocol, sasl=self.sasl, tls=self.tls)
        return RemoteSecurity(security_protocol=self.security_protocol, sasl=self.sasl, tls=self.tls, proxy=proxy)


class TopicConfigSync(Stored):
    """Synchronization of topic settings from the source topics."""

    interval_ms: int = FIELDS["topic_config_sync.interval_ms"].default
    include: tuple[str, ...] = ()
    """Sorted names of the synchronized settings. Empty means the default list."""


class ConsumerOffsetSync(Stored):
    """Synchronization of the committed offsets of consumer groups."""

    enable: bool = False
    interval_ms: int = FIELDS["consumer_offset_sync.interval_ms"].default
    group_prefix: bool = False
    """Whether the names of groups get the link's topic prefix on the local cluster. Requires a prefix."""
    group_filters: tuple[Filter, ...] = ()
    """Sorted filters as the user has written them. See `selection`."""

    @property
    def selects_all(self) -> bool:
        """Whether no filter includes names, which means all groups that are not excluded."""
        return all(entry.filter_type == "EXCLUDE" for entry in self.group_filters)

    @property
    def selection(self) -> tuple[Filter, ...]:
        """Filters that select the groups to copy."""
        return (Filter(name=ANY), *self.group_filters) if self.selects_all else self.group_filters

    def overlooked(self, groups: Collection[str]) -> list[str]:
        """Return the groups that are not copied, although no filter excludes them."""
        exclusions = [entry for entry in self.group_filters if entry.filter_type == "EXCLUDE"]
        copied = set(select(self.selection, groups) if self.enable else ())
        return [name for name in select([Filter(name=ANY), *exclusions], groups) if name not in copied]


class AclSync(Stored):
    """Synchronization of ACLs from the source cluster. Mirror topics must have the names of their sources."""

    enable: bool = False
    interval_ms: int = FIELDS["acl_sync.interval_ms"].default
    filters: tuple[AclFilter, ...] = ()
    """Sorted filters, at least one if the synchronization is enabled."""


class AutoCreateMirrorTopics(Stored):
    """Selection of source topics for which mirror topics are created automatically."""

    enable: bool = False
    filters: tuple[Filter, ...] = ()
    """Sorted filters, with at least one INCLUDE if the feature is enabled."""


class LinkSpec(Named):
    """Attributes of a link that its user chooses.

    They are the fields of `clusterlink_proto.link.table`, and `model.specs` checks their values.
    """

    mode: LinkMode = LinkMode.DESTINATION
    """It can only change from DESTINATION to BIDIRECTIONAL."""
    connection_mode: Literal["OUTBOUND", "INBOUND"] = "OUTBOUND"
    remote: RemoteCluster
    topic_prefix: str = ""
    """Immutable, and unique among the links unless it is empty. Empty if the mode is BIDIRECTIONAL."""
    paused: bool = False
    mirror_start_offset: str = EARLIEST
    """Start of new mirror topics: "earliest", "latest" or an RFC 3339 time. Immutable."""
    retention_ms: int = 0
    """Retention of the mirror topics that have none of their own. See `MirrorTopic`."""
    deletion_protection: bool = False
    topic_config_sync: TopicConfigSync = TopicConfigSync()
    consumer_offset_sync: ConsumerOffsetSync = ConsumerOffsetSync()
    acl_sync: AclSync = AclSync()
    auto_create_mirror_topics: AutoCreateMirrorTopics = AutoCreateMirrorTopics()
    schema_sync: SchemaSync | None = None
    config: dict[str, str] = Field(default_factory=dict)
    property_texts: dict[str, str] = Field(default_factory=dict)
    """Properties as a client of Kafka REST v3 has written them. They have no effect, and may be stale."""


def stored_path(path: str) -> str:
    """Return the path in a `LinkSpec` for the path of a field in the API."""
    return path.replace("remote_cluster", "remote")


class Link(LinkSpec):
    """Connection from a remote cluster to the local one."""

    link_id: str
    """Unique id, assigned at creation and never reused."""
    client_token: str = ""
    """Token of the create request. A repeated request with the same token returns this link."""
    producer_id: int
    """Producer id from the local cluster (InitProducerId). All batches of this link on that cluster
    contain it. Immutable."""
    remote_producer_id: int = -1
    """Producer id from the remote cluster. It is -1 until the link writes there, and changes only with the cluster."""
    is_id_unconfirmed: bool = False
    """Whether a user has named the id of the remote cluster, and no connector has let the engine check that cluster yet."""

    @property
    def has_made_contact(self) -> bool:
        """Whether the remote cluster has passed the checks of a new link. Only an INBOUND link is stored before that."""
        return bool(self.remote.cluster_id) and not self.is_id_unconfirmed

    @property
    def is_managed_by_terraform(self) -> bool:
        """Whether Terraform has created it. None of our other clients sends a token."""
        return bool(self.client_token)

    def producer_id_of(self, direction: Direction) -> int:
        """Return the producer id for the cluster that has the mirror topics of a direction."""
        return self.producer_id if direction is Direction.REMOTE_TO_LOCAL else self.remote_producer_id
