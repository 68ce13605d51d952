"""Links and mirror topics as one cluster has them. No I/O.

In Cluster Linking each cluster has a link of its own, and reports only the mirrors that it has. The
engine has one link, and mirror topics with a direction. So it also responds for the remote cluster of
a bidirectional link, and a request never changes a topic on another cluster than the one in its path.
"""

from typing import NamedTuple

from clusterlink_engine.api.plain import short_name
from clusterlink_proto import v1

# States that Cluster Linking does not have. A topic that is being created must not be read yet.
_RENAMED = {"CREATING": "PENDING_MIRROR", "SEEDING": "PENDING_MIRROR", "DEGRADED": "ACTIVE"}

# Confluent's Terraform provider cannot decode other states, and fails over only from ACTIVE and PAUSED.
_OF_PROVIDER = frozenset({"ACTIVE", "PAUSED", "FAILED", "PENDING_STOPPED", "STOPPED"})


class ClusterView(NamedTuple):
    """Cluster in the path of a request.

    Attributes:
        cluster_id: Id of that cluster.
        local_id: Id of the engine's local cluster.
        is_for_provider: Whether the client is Confluent's Terraform provider.
    """

    cluster_id: str
    local_id: str
    is_for_provider: bool = False

    @property
    def is_local(self) -> bool:
        """Whether this is the local cluster."""
        return self.cluster_id == self.local_id

    @property
    def away(self) -> "v1.MirrorDirection.ValueType":
        """Direction of mirror topics whose source is on this cluster."""
        return v1.MIRROR_DIRECTION_LOCAL_TO_REMOTE if self.is_local else v1.MIRROR_DIRECTION_REMOTE_TO_LOCAL

    def has_link(self, link: v1.Link) -> bool:
        """Return whether a link can have mirrors on this cluster."""
        is_remote = link.remote_cluster.cluster_id == self.cluster_id
        return self.is_local or (is_remote and link.mode == v1.LINK_MODE_BIDIRECTIONAL)

    def other_id(self, link: v1.Link) -> str:
        """Return the id of the cluster at the other end of a link."""
        return link.remote_cluster.cluster_id if self.is_local else self.local_id

    def has_mirror(self, mirror: v1.MirrorTopic) -> bool:
        """Return whether the topic on this cluster is the mirror, or was it before it was stopped."""
        return mirror.direction != self.away

    def lists(self, mirror: v1.MirrorTopic) -> bool:
        """Return whether this cluster reports a mirror topic. Every one has started on the local cluster."""
        return self.is_local or self.has_mirror(mirror)

    def status(self, mirror: v1.MirrorTopic) -> str:
        """Return the state of a mirror topic by a name that the client knows."""
        if not self.has_mirror(mirror):
            return "STOPPED"
        state = short_name(v1.MirrorTopicState.DESCRIPTOR, mirror.state)
        state = _RENAMED.get(state, state)
        if not self.is_for_provider or state in _OF_PROVIDER:
            return state
        if state == "PENDING_SYNCHRONIZE":
            return "PENDING_STOPPED"
        return "PAUSED" if mirror.paused else "ACTIVE"
