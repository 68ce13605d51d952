"""States and error names of links and mirror topics, as in Cluster Linking, and the rules that derive them."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Generic, TypeVar

from clusterlink_engine.base.printable import some_of


class LinkState(StrEnum):
    """Current state of a link. It is derived, never stored."""

    ACTIVE = "ACTIVE"
    PAUSED = "PAUSED"
    """A user paused the link. Its mirror topics are LINK_PAUSED."""
    UNAVAILABLE = "UNAVAILABLE"
    """The remote cluster does not respond. The link recovers automatically."""
    FAILED = "FAILED"
    """The remote cluster is not the one that the link was created for. A user has to correct this."""

    @property
    def ends_by_itself(self) -> bool:
        """Whether the state ends without any action of a user."""
        return self is LinkState.UNAVAILABLE


PARTLY_SILENT = "PARTLY_SILENT"
"""State of a link's problem if some partitions of the source cannot be read, but others can.

A failover of all mirror topics would be wrong then, because most of them still follow their source.
"""


SOURCE_IN_DRILL = "SOURCE_IN_DRILL"
"""Code of the problem that the source of a mirror topic is in a drill of another engine."""

EXTRA_PARTITIONS = "EXTRA_PARTITIONS"
"""Code of the problem that another client has added partitions to a mirror topic."""


class MirrorTopicState(StrEnum):
    """Current state of a mirror topic, derived from its record, its link and its partitions."""

    CREATING = "CREATING"
    """The request is stored. The topic may not exist yet."""
    SEEDING = "SEEDING"
    """Offsets for which the source no longer has records are being filled."""
    ACTIVE = "ACTIVE"
    DEGRADED = "DEGRADED"
    """Mirroring continues as in ACTIVE, but the mirror may differ from its source. The warnings say
    why, and an operator has to look."""
    PAUSED = "PAUSED"
    LINK_PAUSED = "LINK_PAUSED"
    SOURCE_UNAVAILABLE = "SOURCE_UNAVAILABLE"
    FAILED = "FAILED"
    """At least one partition failed permanently. The others continue."""
    LINK_FAILED = "LINK_FAILED"
    PENDING_STOPPED = "PENDING_STOPPED"
    """The mirror topic is being promoted or failed over."""
    STOPPED = "STOPPED"
    """The topic is a normal topic."""
    PENDING_SYNCHRONIZE = "PENDING_SYNCHRONIZE"
    """Before a reversal, the mirror receives the last records of its source."""
    PENDING_MIRROR = "PENDING_MIRROR"
    """The direction was reversed. The former source is being set up as the mirror."""
    PENDING_SETUP_FOR_RESTORE = "PENDING_SETUP_FOR_RESTORE"
    """A restore or undo deletes the topic, and will re-create it as the mirror."""
    PENDING_RESTORE = "PENDING_RESTORE"
    """The mirror gets the records that it lacks after a restore or undo, and its groups get their offsets."""

    @property
    def ends_by_itself(self) -> bool:
        """Whether the state ends without any action of a user."""
        return self in {
            MirrorTopicState.CREATING,
            MirrorTopicState.SEEDING,
            MirrorTopicState.SOURCE_UNAVAILABLE,
            MirrorTopicState.PENDING_STOPPED,
            MirrorTopicState.PENDING_SYNCHRONIZE,
            MirrorTopicState.PENDING_MIRROR,
            MirrorTopicState.PENDING_SETUP_FOR_RESTORE,
            MirrorTopicState.PENDING_RESTORE,
        }


class MirrorError(StrEnum):
    """Reason why a mirror partition, and therefore the mirror topic, has failed."""

    FOREIGN_WRITE = "FOREIGN_WRITE"
    """Another client wrote to the mirror topic. The message names the offsets."""
    MIRROR_TOPIC_CHANGED = "MIRROR_TOPIC_CHANGED"
    """Another client deleted or re-created the mirror topic, or the topic lost records."""
    SOURCE_TOPIC_MAY_BE_DELETED = "SOURCE_TOPIC_MAY_BE_DELETED"
    """The source topic has been missing for longer than `cluster.link.retry.timeout.ms`."""
    SOURCE_TOPIC_ID_CHANGED = "SOURCE_TOPIC_ID_CHANGED"
    """The source topic was deleted and re-created. Records of the two topics are never mixed."""
    SOURCE_PARTITIONS_DECREASED = "SOURCE_PARTITIONS_DECREASED"
    """The source topic has fewer partitions than the mirror topic."""
    UNEXPECTED_TRUNCATION = "UNEXPECTED_TRUNCATION"
    """The source lost records that the mirror has: its log ends earlier, or has other leader epochs there."""
    ABORTED_RECORDS_COPIED = "ABORTED_RECORDS_COPIED"
    """The source returned records as committed, and their abort marker later."""
    UNSUPPORTED_MESSAGE_FORMAT = "UNSUPPORTED_MESSAGE_FORMAT"
    """Messages of format 0 or 1 were not converted."""
    RECORDS_REFUSED = "RECORDS_REFUSED"
    """The mirror's cluster refuses a batch although the settings of the topic allow it, for example because of its size."""


LOST_AT_SOURCE = frozenset(
    {
        MirrorError.SOURCE_TOPIC_MAY_BE_DELETED,
        MirrorError.SOURCE_TOPIC_ID_CHANGED,
        MirrorError.SOURCE_PARTITIONS_DECREASED,
        MirrorError.UNEXPECTED_TRUNCATION,
    }
)
"""Errors after which the mirror can have the only copy of records. A rebuild would delete it."""

ONLY_COPY = (
    "The mirror topic may have the only copy of records that the source has lost. A failover keeps them, and a new copy "
    "takes them out of the topic."
)


class MirrorWarning(StrEnum):
    """Reason why a mirror topic that is still being mirrored may differ from its source."""

    DELETED_KEYS_MAY_REMAIN = "DELETED_KEYS_MAY_REMAIN"
    """The source removed tombstones of a compacted topic before they were mirrored."""
    RECORDS_MAY_BE_MISSING = "RECORDS_MAY_BE_MISSING"
    """Another client deleted records of the mirror, or changed a setting that deletes records."""
    PARTITIONS_MISSING = "PARTITIONS_MISSING"
    """The source has more partitions, but the cluster of the mirror refused to add them. Their
    records are not copied."""
    SETTINGS_REFUSED = "SETTINGS_REFUSED"
    """The cluster of the mirror rejected settings that the topic should have."""
    OFFSETS_REFUSED = "OFFSETS_REFUSED"
    """The last offsets of consumer groups could not be synchronized before the mirror topic was stopped."""
    FILLERS_MAY_REMAIN = "FILLERS_MAY_REMAIN"
    """The topic was failed over while it contained fillers, and the cluster has not deleted all of them."""
    OFFSETS_NOT_SKIPPED = "OFFSETS_NOT_SKIPPED"
    """A failover was to skip offsets, but the cluster has refused the markers."""
    DIVERGED = "DIVERGED"
    """The mirror has kept its own records in some ranges of offsets, and lacks those of its source there."""


ABOUT_RECORDS = frozenset(MirrorWarning) - {
    MirrorWarning.SETTINGS_REFUSED,
    MirrorWarning.OFFSETS_REFUSED,
    MirrorWarning.OFFSETS_NOT_SKIPPED,
    MirrorWarning.DIVERGED,
}
"""Stored warnings about differences between the records of two topics. They apply in both directions."""


class WriteGuardMethod(StrEnum):
    """How the engine handles writes of other clients to mirror topics."""

    ACL = "ACL"
    """An ACL denies them."""
    DETECTION_ONLY = "DETECTION_ONLY"
    """The engine detects them afterwards."""


def link_state(*, paused: bool = False, is_reachable: bool = True, is_another_cluster: bool = False) -> LinkState:
    """Return the state of a link. A remote cluster is reachable if it responds and accepts the credentials.

    States that need a user come first, then states that a user requested, then temporary states.
    """
    conditions = {
        LinkState.FAILED: is_another_cluster,
        LinkState.PAUSED: paused,
        LinkState.UNAVAILABLE: not is_reachable,
    }
    return next((state for state, applies in conditions.items() if applies), LinkState.ACTIVE)


@dataclass(frozen=True, slots=True)
class MirrorTopicFacts:
    """Facts from which the state of a mirror topic is derived."""

    link: LinkState = LinkState.ACTIVE
    exists: bool = True
    """Whether its topic exists and is not being created or deleted."""
    is_stopped: bool = False
    """Whether its topic is a normal topic."""
    is_stopping: bool = False
    """Whether it is being promoted or failed over."""
    is_synchronizing: bool = False
    """Whether its direction will be reversed."""
    is_reversing: bool = False
    """Whether its direction was reversed, and mirroring has not started yet."""
    is_clearing: bool = False
    """Whether the topic that it replaces exists, or may exist."""
    is_restoring: bool = False
    """Whether its topic was re-created and is not complete yet."""
    has_failed: bool = False
    """Whether at least one partition failed permanently."""
    paused: bool = False
    is_source_readable: bool = True
    """Whether each partition of the source has a leader that responds."""
    is_seeding: bool = False
    has_warnings: bool = False
    """Whether the mirror may differ from its source."""


def mirror_topic_state(facts: MirrorTopicFacts) -> MirrorTopicState:
    """Return the state of a mirror topic, with the same precedence as `link_state`."""
    conditions = {
        MirrorTopicState.PENDING_SETUP_FOR_RESTORE: facts.is_clearing,
        MirrorTopicState.CREATING: not facts.exists,
        MirrorTopicState.STOPPED: facts.is_stopped,
        MirrorTopicState.PENDING_STOPPED: facts.is_stopping,
        MirrorTopicState.PENDING_SYNCHRONIZE: facts.is_synchronizing,
        MirrorTopicState.PENDING_MIRROR: facts.is_reversing,
        MirrorTopicState.FAILED: facts.has_failed,
        MirrorTopicState.LINK_FAILED: facts.link is LinkState.FAILED,
        MirrorTopicState.PAUSED: facts.paused,
        MirrorTopicState.LINK_PAUSED: facts.link is LinkState.PAUSED,
        MirrorTopicState.SOURCE_UNAVAILABLE: facts.link is LinkState.UNAVAILABLE or not facts.is_source_readable,
        MirrorTopicState.PENDING_RESTORE: facts.is_restoring,
        MirrorTopicState.SEEDING: facts.is_seeding,
        MirrorTopicState.DEGRADED: facts.has_warnings,
    }
    return next((state for state, applies in conditions.items() if applies), MirrorTopicState.ACTIVE)


S = TypeVar("S", LinkState, MirrorTopicState)


@dataclass(frozen=True, slots=True)
class Entered(Generic[S]):
    """State, and the time at which it was first observed."""

    state: S
    since: datetime


def follow(before: Entered[S] | None, state: S, now: datetime) -> Entered[S]:
    """Return the current state with the time of its first observation."""
    return before if before is not None and before.state is state else Entered(state, now)


def describe_leaderless(indexes: Sequence[int]) -> str | None:
    """Return a sentence for operators about partitions that had no leader at a stop. None if there are none."""
    if not indexes:
        return None
    noun, verb = ("partition", "has") if len(indexes) == 1 else ("partitions", "have")
    return f"{noun} {some_of(indexes, 10)} {verb} no leader that accepts writes; producers can write to all others"
