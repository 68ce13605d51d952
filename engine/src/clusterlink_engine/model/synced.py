"""Stored records of the ACLs and group offsets that the engine has written to a cluster."""

from pydantic import Field

from clusterlink_engine.model.acls import Acl, denial
from clusterlink_engine.model.stored import Named
from clusterlink_engine.model.two_sites import Agreement


class SyncedAcls(Named):
    """ACLs on the local cluster that a link has created or may have created. The name is the link's name.

    Stored before ACLs are created, and after they are deleted.
    """

    acls: tuple[Acl, ...] = ()


class GuardAcl(Named):
    """ACL that the write guard has created or may have created. The name is the topic's name.

    Stored before the ACL is created, and removed after it is deleted.
    """

    operation: str = "WRITE"
    """Denied operation. It differs from WRITE only for the test ACL, which protects nothing."""

    @property
    def acl(self) -> Acl:
        """ACL as Kafka stores it."""
        return denial(self.name, self.operation)


class SavedOffsets(Named):
    """Offsets of consumer groups on a topic that is re-created as a mirror. The name is the mirror topic's name.

    Stored before the topic is deleted, and removed after the offsets are restored.
    """

    offsets: dict[str, dict[int, tuple[int, str]]] = Field(default_factory=dict)
    """Offset and metadata text by group and partition. The offsets are limited to what both topics had."""


Mark = tuple[int, int]
"""Committed offset, and the CRC-32 of its metadata (0 if there is none)."""


class SyncedGroup(Named):
    """Offsets that the engine has committed for a consumer group on a mirror topic.

    The name consists of the mirror topic's name, a slash and the group's name on the cluster of the
    mirror. The record is stored before the offsets are committed, so that the engine can
    distinguish its own commits from those of the group. It applies only to the topic with this id.
    """

    topic_id: str
    written: dict[int, tuple[Mark, ...]] = Field(default_factory=dict)
    """Commits by partition that the engine may replace. One of them is the current one, unless the
    group has committed an offset itself."""
    copied: dict[int, Mark] = Field(default_factory=dict)
    """Last copied commit of the source by partition. After a reversal the engine may replace it.
    Empty unless the link is BIDIRECTIONAL."""
    agreements: dict[int, Agreement] = Field(default_factory=dict)
    """By partition, for a group that moves between two active sites."""
    is_ahead: bool = False
    """Whether offsets were committed while a mirror topic that holds no offsets may have lacked the group's output."""
