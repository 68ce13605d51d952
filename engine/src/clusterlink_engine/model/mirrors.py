"""Stored records of a mirror topic, of its partitions, and of what remains when it is detached."""

from collections.abc import Collection, Iterable, Mapping
from enum import StrEnum
from typing import TypedDict, Unpack

from pydantic import Field

from clusterlink_engine.model import spans
from clusterlink_engine.model.diverged import Diverged, Ranges, above, offsets
from clusterlink_engine.model.doubts import LastBatches
from clusterlink_engine.model.lag import TopicLag, missing
from clusterlink_engine.model.links import EARLIEST, Direction, Link
from clusterlink_engine.model.owner_settings import FormerSettings, SourceSettings
from clusterlink_engine.model.seeds import GapStage, Seed
from clusterlink_engine.model.spans import Span, Spans
from clusterlink_engine.model.states import MirrorError, MirrorWarning
from clusterlink_engine.model.stored import Named, Stored
from clusterlink_engine.model.topic_settings import (
    CLEANUP_POLICY,
    FORCED,
    desired_settings,
    is_only_compacted,
    shortens_retention,
)
from clusterlink_proto.operations.table import Verb


class Phase(StrEnum):
    """Lifecycle phase of a mirror topic. Each phase is stored before its first step is taken."""

    CLEARING = "CLEARING"
    """The topic that the mirror replaces (`replaces`) has its last copies set aside, and is deleted. It may be gone."""
    CREATING = "CREATING"
    """The topic may already exist. Nothing was written to it."""
    COMPARING = "COMPARING"
    """An existing topic of unknown origin is being compared with the source. Nothing of it has changed."""
    CONTINUING = "CONTINUING"
    """An existing topic gets the settings of a mirror topic, and copying will continue at its end. Nothing is written yet."""
    SEEDING = "SEEDING"
    """The topic contains fillers that consumers must not see, and has temporary settings."""
    ACTIVE = "ACTIVE"
    """Only this link writes to the topic."""
    PROMOTING = "PROMOTING"
    """Like ACTIVE, until the mirror has everything that the source has."""
    FINISHING = "FINISHING"
    """Mirroring has ended. Partitions wait until no write is in doubt, and the topic gets its own settings back."""
    RELEASING = "RELEASING"
    """The engine does not copy to the topic any more, and the write guard is being removed. Other clients may
    already write to it."""
    STOPPED = "STOPPED"
    """The topic is a normal topic. The record remains as its history."""
    REVERSING = "REVERSING"
    """The direction was reversed. The new mirror gets the settings of a mirror topic, and nothing is written yet."""
    DETACHING = "DETACHING"
    """The engine no longer writes to the topic. The topic will be kept."""
    DELETING = "DELETING"
    """The topic is being deleted by its id. It may already be gone."""


# Phases in which records are copied from the source, unless the mirror topic or its link is paused.
MIRRORED = frozenset({Phase.SEEDING, Phase.ACTIVE, Phase.PROMOTING})

# Phases of a new or rebuilt mirror topic before anything is written to it.
STARTING = (Phase.CLEARING, Phase.CREATING, Phase.COMPARING, Phase.CONTINUING)

MAX_NEW_COPIES = 5
"""Topics of a link that restores and undos copy again at the same time. Until then, the old records exist only once."""


class TopicDisposal(StrEnum):
    """What happens to the topic when a mirror topic is deleted."""

    KEEP_TOPIC = "KEEP_TOPIC"
    """Keep the topic, and remember where mirroring stopped."""
    DELETE_TOPIC = "DELETE_TOPIC"
    """Delete the topic, unless the mirror topic is STOPPED, because other clients may have written to it since."""
    DELETE_TOPIC_WITH_DATA = "DELETE_TOPIC_WITH_DATA"
    """Delete the topic, even if other clients have written to it."""


class PartitionFailure(Stored):
    """Reason for the permanent failure of a partition. It is set only once."""

    error: MirrorError
    message: str
    exact_below: int | None = None
    """If the logs of source and mirror differ, an offset below which they are known to be equal."""
    has_wrong_records: bool = False
    """Whether the engine itself has appended records that the source lacks at their offsets."""

    @property
    def exact_end(self) -> int | None:
        """Offset below which the mirror has the records of its source. None if all that was copied is exact."""
        is_gone = self.error is MirrorError.MIRROR_TOPIC_CHANGED and self.exact_below is None
        return 0 if is_gone else self.exact_below


class SourceAtFailover(Stored):
    """Last knowledge of the source when a mirror topic was failed over. It shows how many records are missing."""

    ends: dict[int, int] = Field(default_factory=dict)
    """High watermark of the source by partition. Unknown ones are missing."""
    heard_at: int = 0
    """Time in milliseconds since 1970 at which the source was last heard. 0 if it was never heard."""
    failed_over_at: int = 0
    """Time of the failover in milliseconds since 1970."""
    lag_ms: int = -1
    """Milliseconds by which the mirror topic was behind, -1 if unknown."""
    drill_ends: dict[int, int] = Field(default_factory=dict)
    """Log ends of the topic itself when its drill became real. The records below are test data, or copied ones."""


class Origin(Stored):
    """Where the records of a mirror topic begin. It is set when the topic becomes a mirror."""

    start: str = ""
    """Start of the mirror topic if it differs from `Link.mirror_start_offset`, in the same format."""
    first_offsets: dict[int, int] = Field(default_factory=dict)
    """First offset of each partition of the mirror, 0 if missing. The engine deletes all before it."""
    first_ends: dict[int, int] = Field(default_factory=dict)
    """End of each source partition when the topic was created, 0 if missing. Below it, the first copy is in progress."""
    start_offsets: dict[int, int] = Field(default_factory=dict)
    """Log end of each partition when this record started to write to it, 0 if missing. Other values
    occur only for a topic that has continued in place.
    Batches below these offsets can have the producer ids of other clients."""
    own_until: dict[int, int] = Field(default_factory=dict)
    """Offsets by partition below which the mirror has its own records, because it was the source
    when they were written. Aborted records exist there, too."""
    kept_retention: dict[str, str] = Field(default_factory=dict)
    """Retention that the topic had as the source, and keeps as the mirror. See `topic_settings.kept_retention`."""
    kept_settings: dict[str, str] = Field(default_factory=dict)
    """Settings that the local topic had as the source, and that the link did not synchronize. They take the place of
    the cluster's defaults. They are not added to `config`, which Terraform may declare."""
    former_settings: FormerSettings = FormerSettings()
    """What it needs to get its own settings back when it is the source again."""
    is_restored: bool = False
    """Whether a truncate-and-restore has made it the mirror."""
    left_at: int = 0
    """Time of the failover since which applications use the source on the local cluster, in milliseconds since 1970. It is
    set by a restore, and for a topic that was created there since. Otherwise 0."""
    has_stale_groups: bool = False
    """Whether groups have worked on the topic before it continued. Their offsets up to `start_offsets` are replaced."""
    test_records: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    """Offsets of the tails that the undo of a drill has kept or trimmed."""
    repairs: dict[int, int] = Field(default_factory=dict)
    """Number of repairs by partition. A change makes its owner start the partition again."""

    def recreated(self, first_offsets: Mapping[int, int]) -> "Origin":
        """Return the origin of a topic that is created again."""
        emptied: dict[str, object] = {
            name: {} for name in ("first_ends", "start_offsets", "own_until", "test_records", "repairs")
        }
        return self.model_copy(update={"first_offsets": dict(first_offsets), "has_stale_groups": False, **emptied})


class StopOptions(Stored):
    """Options of a promote, reverse or failover that its user has chosen."""

    quiet_ms: int = 0
    """Time for which nothing may have been written to the source."""
    blocks_producers: bool = False
    """Whether a promote blocks the producers of the source, and leaves them blocked."""
    ignores_groups: bool = False
    """Whether consumer groups that still work at the source are not waited for."""
    is_held: bool = False
    """Whether the gateways of a route hold the producers. Its switchover has synchronized the settings, and copies the
    offsets of groups itself."""
    skip_offsets: int = 0
    """Offsets that each partition skips after a failover, beyond those that its source is known to have had."""
    is_drill: bool = False
    """Whether production stays at the source during a failover, so that only test applications use the topic."""

    def plus(self, more: "StopOptions") -> "StopOptions":
        """Return these options with all that are chosen in `more`."""
        return self.model_copy(update=more.model_dump(exclude_defaults=True))


class Stopping(Stored):
    """Operation that stops or has stopped the mirroring."""

    stop: Verb | None = None
    """Always one for which `is_stop` is true."""
    options: StopOptions = StopOptions()
    was_paused: bool = False
    """Whether the mirror topic was paused before a promote or reverse. It is paused again if that is cancelled."""
    source_at_failover: SourceAtFailover | None = None
    """Set when a failover begins."""
    source_settings: SourceSettings | None = None
    """Set while a promote or reverse is FINISHING, which must not depend on the source."""
    leaderless: tuple[int, ...] = ()
    """Partitions that were unreachable when the others finished. Each one is finished, and removed
    from this list, as soon as it has a leader."""
    acknowledged_ends: dict[int, int] = Field(default_factory=dict)
    """Log ends of the former source up to which a user knows that it has records that are not here."""
    acknowledged_successor: str = ""
    """Id of the topic to which these ends belong, if it has replaced the former source."""
    settled_ends: dict[int, int] = Field(default_factory=dict)
    """Log ends of the former source up to which its records are here, or a user has dropped them."""
    groups_before_drill: tuple[str, ...] | None = None
    """Groups that had offsets of their own on the topic when its drill began. None if it had no drill."""
    ends_drill: bool = False
    """Whether a real failover has replaced a drill during which test applications could use the topic."""

    def acknowledged(self, successor_id: str = "") -> dict[int, int]:
        """Return the acknowledged log ends of the former source, or of the topic that has replaced it."""
        return self.acknowledged_ends if self.acknowledged_successor == successor_id else {}


class JointStop(Stored):
    """Mirror topics of one link and direction that are promoted or reversed together: all of them, or none."""

    id: str
    size: int
    """Number of mirror topics. If one has left before the point of no return, the others are cancelled."""


class Replacement(Stored):
    """Earlier topic of the same name, which is deleted to make room for the mirror."""

    replaces: str = ""
    """UUID of that topic. Set in the phases CLEARING and CREATING, and during `restoring`."""
    restoring: bool = False
    """Whether a restore or undo is in progress: the mirror lacks records below `end_offsets`, or the offsets of its groups."""
    given_up: dict[int, tuple[Span, ...]] = Field(default_factory=dict)
    """Offsets of that topic, or of the one that continues or is deleted, whose records the request has given up."""
    own_block: dict[str, str] = Field(default_factory=dict)
    """Settings that block the producers of that topic, with their earlier values, which are empty for a default. Stored
    before they are changed."""
    fills_source: bool = False
    """Whether the topic continues instead, and its source gets markers up to that offset. An undo only reads its source."""


class MirrorTopicChanges(TypedDict, total=False):
    """Fields of a mirror topic that can change without a change of its phase."""

    partition_count: int
    replication_factor: int
    config: dict[str, str]
    remote_config: dict[str, str]
    retention_ms: int
    inherits_retention: bool
    is_protected: bool
    automatic: bool
    client_token: str
    repairs_itself: bool
    source_in_drill: bool
    diverged: dict[int, tuple[Diverged, ...]]
    secured: dict[str, dict[int, tuple[Span, ...]]]
    last_markers: dict[str, dict[int, int]]
    desired: dict[str, str]
    warnings: dict[MirrorWarning, str]
    end_offsets: dict[int, int]
    producer_block: dict[str, str]
    blocks_explicit_limit: bool
    seed: Seed
    stopping: Stopping
    replacement: Replacement


class MirrorTopic(Named):
    """Mirror topic of a link, named like the topic on the local cluster.

    The fields refer to "source" and "mirror" in the current direction. After a reversal both topics
    have the same name.

    Only `model.transitions` changes the phase. It also empties the fields that are not valid in the new phase.
    """

    # Identity.

    link: str
    """Name of the link. Immutable."""
    source_topic: str
    """Name of the source topic. Immutable."""
    source_topic_id: str
    """UUID of the source topic in hexadecimal digits. A topic with another id is a different topic,
    even if its name is the same."""
    topic_id: str = ""
    """UUID of the mirror topic. Empty only in the phases CLEARING and CREATING."""
    direction: Direction = Direction.REMOTE_TO_LOCAL
    """Current direction. It changes only at the end of RELEASING or STOPPED, when nothing is written."""
    client_token: str = ""
    automatic: bool = False
    """Whether the link created the mirror topic automatically, and no client has taken it over."""
    renamed: bool = False
    """Whether the name is not the link's prefix followed by the name of the source topic. Immutable."""

    # Valid in all phases.

    phase: Phase = Phase.CREATING
    paused: bool = False
    partition_count: int
    """Number of partitions of the mirror topic. It only grows, following the source topic."""
    replication_factor: int
    """Replication factor. At least 1 from ACTIVE on. Before that, -1 means the default of the cluster."""
    config: dict[str, str] = Field(default_factory=dict)
    """Settings of the topic on the local cluster, while it is the mirror, that the link does not synchronize."""
    remote_config: dict[str, str] = Field(default_factory=dict)
    """Same as `config` for the topic on the remote cluster. Set to its own settings when the
    direction is reversed. While that topic is the source of a mirror with another retention, it also has its retention."""
    retention_ms: int = 0
    """Retention of the topic on the local cluster, -1 for no limit. 0 if its log start follows the source."""
    inherits_retention: bool = False
    """Whether `retention_ms` is that of its link, and changes with it."""
    is_protected: bool = False
    """Whether its deletion is refused."""
    desired: dict[str, str] = Field(default_factory=dict)
    """Values that the topic gets when it is STOPPED, for settings that mirroring overrides.
    Overridden settings without a value here get the default of the cluster."""
    repairs_itself: bool = False
    """Whether the engine repairs partitions that have parted from their source, and keeps their tails."""
    source_in_drill: bool = False
    """Whether its source is in a drill of another engine, so that nothing is copied. It counts only in the phase ACTIVE."""
    restored_at: int = 0
    """Time of the last restore or undo in milliseconds since 1970. Only Terraform needs it, so it is 0 for others."""
    diverged: dict[int, tuple[Diverged, ...]] = Field(default_factory=dict)
    """Ranges in which both topics differ, by partition. Trimmed ones stay while the source has their offsets."""
    secured: dict[str, dict[int, tuple[Span, ...]]] = Field(default_factory=dict)
    """Parts of these ranges whose records are set aside or given up, by the id of each topic."""
    last_markers: dict[str, dict[int, int]] = Field(default_factory=dict)
    """Like `PartitionProgress.last_marker`, by the id of each topic and by partition. It has the markers that were
    written on request, and those of progress records that were deleted while their topic stayed."""
    origin: Origin = Origin()
    replacement: Replacement = Replacement()
    end_offsets: dict[int, int] = Field(default_factory=dict)
    """End of the records that came from the source, by partition. Set when
    the partitions have finished. During a restore, the offsets that complete it."""
    producer_block: dict[str, str] = Field(default_factory=dict)
    """Settings of the source that block its producers, with their original values. Stored before
    they are changed, and emptied after they are restored."""
    blocks_explicit_limit: bool = False
    """Whether the owner of the source had set those values, which may equal the defaults."""
    warnings: dict[MirrorWarning, str] = Field(default_factory=dict)
    """Reasons why the mirror may differ from its source, as sentences. Warnings of single
    partitions are in `PartitionProgress`."""
    failures: dict[int, PartitionFailure] = Field(default_factory=dict)
    """Failures by partition that are not in `PartitionProgress`. None is added here. See `migrations`."""
    knows_groups: bool = False
    """Whether all offsets that the engine has committed for groups on this topic are stored (`SyncedGroup`). That is not
    so for a topic that was adopted, or detached in the meantime."""

    # Valid in some phases: see `transition_table.VALID_IN`.

    seed: Seed = Seed()
    stopping: Stopping = Stopping()
    joint_stop: JointStop | None = None
    with_link: bool = False
    """See `DetachedMirror`."""
    before: "MirrorTopic | None" = None
    """Record to restore if the cluster refuses to delete the topic."""

    @property
    def is_managed_by_terraform(self) -> bool:
        """Whether Terraform has created it. None of our other clients sends a token, but the engine has its own."""
        return bool(self.client_token) and not self.automatic

    @property
    def visible_ranges(self) -> Ranges:
        """Diverged ranges that were not trimmed."""
        return above(self.diverged, self.origin.first_offsets)

    @property
    def has_lasting_range(self) -> bool:
        """Whether it has a diverged range that no retention will delete."""
        return any(not each.ends_at for some in self.visible_ranges.values() for each in some)

    def unsecured(self, topic_id: str) -> Spans:
        """Return the offsets in diverged ranges at which one of both topics may have the only copy of a record."""
        return spans.without(offsets(self.visible_ranges), self.secured.get(topic_id, {})) if self.diverged else {}

    def with_secured(self, more: Mapping[str, Spans]) -> "MirrorTopic":
        """Return the record with further parts of its ranges as secured, and without those of ranges that have ended."""
        ranges = offsets(self.diverged)
        found = {
            topic_id: spans.common(spans.union(self.secured.get(topic_id, {}), more.get(topic_id, {})), ranges)
            for topic_id in (self.topic_id, self.source_topic_id)
        }
        return self.changed(secured={topic_id: some for topic_id, some in found.items() if some})

    def with_markers(self, more: Mapping[str, Mapping[int, int]]) -> "MirrorTopic":
        """Return the record with further `last_markers`, and without those of topics that were replaced."""
        found: dict[str, dict[int, int]] = {}
        for topic_id in (self.topic_id, self.source_topic_id):
            for index, offset in [*self.last_markers.get(topic_id, {}).items(), *more.get(topic_id, {}).items()]:
                of_topic = found.setdefault(topic_id, {})
                of_topic[index] = max(offset, of_topic.get(index, -1))
        return self.changed(last_markers=found)

    @property
    def follows_log_start(self) -> bool:
        """Whether the mirror deletes what its source deletes. It waits until its side of each range is set aside."""
        return not self.own_retention and not self.unsecured(self.topic_id)

    @property
    def overrides(self) -> dict[str, str]:
        """Settings of the mirror topic that the link does not synchronize."""
        kept, retention = self.origin.kept_retention, self.own_retention
        if CLEANUP_POLICY in kept and is_only_compacted(self.desired):
            retention = {name: kept[name] for name in retention}
        return retention | (self.remote_config if self.direction is Direction.LOCAL_TO_REMOTE else self.config)

    @property
    def own_retention(self) -> dict[str, str]:
        """Retention settings of the topic that is the mirror now. Empty if its log start follows the source."""
        if self.retention_ms and self.direction is Direction.REMOTE_TO_LOCAL and not self.origin.kept_retention:
            # The size limit of the source would cut an archive down when it becomes a normal topic.
            return {"retention.ms": str(self.retention_ms), "retention.bytes": "-1"}
        kept = self.origin.kept_retention
        # A limit that had no effect in a compacted topic must not get one if the source changes its policy.
        return {name: "-1" for name in kept if name != CLEANUP_POLICY} if CLEANUP_POLICY in kept else kept

    def is_shortened_by(self, retention_ms: int) -> bool:
        """Return whether another value of `retention_ms` may delete records, now or when it is a mirror again."""
        if retention_ms == self.retention_ms or self.direction is Direction.LOCAL_TO_REMOTE:
            return False
        origin = self.origin.model_copy(update={"kept_retention": {}})
        after = self.model_copy(update={"retention_ms": retention_ms, "origin": origin})
        return shortens_retention(self.own_retention, after.own_retention, self.desired)

    @property
    def chosen_retention_ms(self) -> int:
        """Retention that a user has chosen for this mirror topic itself, or 0."""
        return 0 if self.inherits_retention else self.retention_ms

    @property
    def retention_ms_of_source(self) -> int:
        """Value of `retention_ms` for the topic that is the source now, for the time when it is the mirror."""
        return self.retention_ms if self.direction is Direction.LOCAL_TO_REMOTE else 0

    @property
    def stop(self) -> Verb | None:
        """Operation that stops or has stopped the mirroring."""
        return self.stopping.stop

    @property
    def is_in_drill(self) -> bool:
        """Whether its failover is a drill that has neither ended nor become real."""
        return self.stopping.options.is_drill and self.phase in (Phase.FINISHING, Phase.RELEASING, Phase.STOPPED)

    @property
    def waits_for_source_drill(self) -> bool:
        """Whether it copies nothing until the drill of its source has ended."""
        return self.source_in_drill and self.phase is Phase.ACTIVE

    @property
    def is_failed_over(self) -> bool:
        """Whether a real failover has begun or is complete, so that applications use this topic instead of its source."""
        return self.stop is Verb.FAILOVER and not self.stopping.options.is_drill

    @property
    def failed_over_at(self) -> int:
        """Time of its failover in milliseconds since 1970, or 0."""
        source = self.stopping.source_at_failover
        return source.failed_over_at if source else 0

    @property
    def is_being_reversed(self) -> bool:
        """Whether a reverse has begun, and the direction has not changed yet."""
        return self.stop is not None and self.stop.is_reverse

    @property
    def is_restoring(self) -> bool:
        """Whether a restore or undo is in progress."""
        return self.replacement.restoring

    @property
    def is_copied_again(self) -> bool:
        """Whether a restore or undo that deletes its topic is in progress."""
        return self.is_restoring and bool(self.replacement.replaces)

    @property
    def has_left_remote(self) -> bool:
        """Whether its topic on the local cluster is the source only until a failback.

        That is so after a restore or a reverse, and for a topic that the link has found there meanwhile.
        """
        is_turned = self.origin.is_restored or bool(self.origin.own_until or self.origin.left_at) or self.automatic
        is_ending = self.phase in (Phase.STOPPED, Phase.DETACHING, Phase.DELETING)
        return self.direction is Direction.LOCAL_TO_REMOTE and is_turned and not is_ending

    @property
    def needs_block(self) -> bool:
        """Whether the producers of the source are to be blocked, or to stay blocked."""
        return self.is_being_reversed or self.phase is Phase.REVERSING or self.stopping.options.blocks_producers

    def without_block(self, explicit: Mapping[str, str]) -> dict[str, str]:
        """Return the explicit settings of the source as they were before its producers were blocked."""
        others = {name: value for name, value in explicit.items() if name not in self.producer_block}
        return others | (self.producer_block if self.blocks_explicit_limit else {})

    def write_limit(self, index: int) -> int | None:
        """Return the offset up to which a partition may be written at first, because it is being seeded.

        None means no limit.
        """
        if self.phase is not Phase.SEEDING:
            return None
        first = self.origin.first_offsets.get(index, 0)
        if self.seed.has_head or self.seed.stage is GapStage.ABANDONED:
            return first
        return self.seed.seed_until.get(index, first) if self.seed.stage is GapStage.FILLING else None

    @property
    def seeded_offsets(self) -> int:
        """Number of offsets whose gaps get fillers."""
        return sum(end - self.origin.first_offsets.get(index, 0) for index, end in self.seed.seed_until.items())

    def missing_of(self, source: SourceAtFailover) -> TopicLag:
        """Return the records that it lacked at its failover."""
        ends = {index: max(end, self.origin.first_offsets.get(index, 0)) for index, end in self.end_offsets.items()}
        return missing(source.ends, ends, self.partition_count, source.heard_at, source.failed_over_at)

    def start_on(self, link: Link) -> str:
        """Return where a first copy starts. The link's start does not apply to the remote cluster, which needs all records."""
        return self.origin.start or (
            link.mirror_start_offset if self.direction is Direction.REMOTE_TO_LOCAL else EARLIEST
        )

    def desired_from(self, source: Mapping[str, str], include: Collection[str]) -> dict[str, str]:
        """Return the value of `desired` for these settings of the source, and the include list of the link."""
        kept = {name: value for name, value in self.origin.kept_settings.items() if name in FORCED}
        return kept | desired_settings(source, include=include, overrides=self.overrides)

    def with_first_ends(self, ends: Mapping[int, int]) -> "MirrorTopic":
        """Return the record of a new topic that knows where its first copy ends."""
        return self.model_copy(update={"origin": self.origin.model_copy(update={"first_ends": dict(ends)})})

    def with_source_retention(self, retention: Mapping[str, str]) -> "MirrorTopic":
        """Return the record that remembers the retention of its source, if the mirror does not get it at a failover."""
        is_synced = retention.keys() <= self.desired.keys()
        is_needed = self.own_retention or not is_synced or not retention.keys().isdisjoint(self.remote_config)
        if not is_needed or self.direction is Direction.LOCAL_TO_REMOTE:
            return self
        return self.changed(remote_config={**self.remote_config, **retention})

    def changed(self, **changes: Unpack[MirrorTopicChanges]) -> "MirrorTopic":
        """Return the record with other values, in the same phase."""
        return self.model_copy(update=changes)


def by_flow(mirrors: Iterable[MirrorTopic]) -> dict[tuple[str, Direction], list[MirrorTopic]]:
    """Group mirror topics by link and direction."""
    flows: dict[tuple[str, Direction], list[MirrorTopic]] = {}
    for mirror in mirrors:
        flows.setdefault((mirror.link, mirror.direction), []).append(mirror)
    return flows


class PartitionProgress(Named):
    """Progress of a mirror partition. The name is the mirror topic's name, a slash and the partition number.

    It applies only to the topic with this id. The owner of the partition stores each change.
    """

    topic_id: str
    source_epochs: tuple[tuple[int, int], ...] = ()
    """Leader epochs of the source and the first offset that was fetched in each. Epoch -1 marks the
    start of a gap without an epoch. Stored before the first record of an epoch is written."""
    fillers: tuple[int, int] = (0, 0)
    """Range of offsets (start, exclusive end) that is filled because the source has deleted its
    records there. Stored before the first filler is written, so that any later owner can delete the
    fillers, even without the source."""
    trimmed_to: int = 0
    """Highest log start offset of the mirror that is explained: the engine moved it, or has reported a warning."""
    lost_offsets: int = 0
    """Number of offsets that the source deleted before they were mirrored."""
    last_marker: int = -1
    """Offset of the last marker that was written where the source has no batch, or -1. It may have been removed since."""
    failure: PartitionFailure | None = None
    """Permanent failure. Nothing is written to a failed partition again."""
    warnings: dict[MirrorWarning, str] = Field(default_factory=dict)
    """Reasons why the partition may differ from its source, as sentences that name the partition."""
    complete_at: int = 0
    """Time in milliseconds since 1970 up to which deletions in a compacted source were repeated on
    the mirror. 0 if unknown."""
    last_batches: LastBatches | None = None
    """For the failover of a route. Stored while the source does not respond, and at a failover."""


class FormerMirror(Named):
    """Mirror topic that the engine no longer manages, while its topic remains as a normal topic of the same name.

    The link must not change the ACLs of that topic. The record is deleted with the link, or when
    the topic becomes a mirror topic again.
    """

    link: str


class DetachedMirror(Named):
    """Position of a detached mirror topic, so that a later create request can continue from there."""

    retention_ms: int = 0
    """See `MirrorTopic`."""
    renamed_on: str = ""
    """Name of the link if the mirror topic was `renamed`. Otherwise the prefix in its name shows the link."""
    source_topic: str
    source_topic_id: str
    topic_id: str
    remote_cluster_id: str
    log_ends: dict[int, int]
    """Log end by partition after the last acknowledged write. If it differs later, another client
    has written to the topic."""
    unread: tuple[int, ...] = ()
    """Partitions that had no leader, so they are missing in `log_ends`."""
    failure: str = ""
    """Failure of the mirror topic when it was detached. A failed topic is not attached again."""
    with_link: bool = False
    """Whether it was detached only because its link was deleted. Then the next link that selects it continues it."""
    diverged: dict[int, tuple[Diverged, ...]] = Field(default_factory=dict)
    """See `MirrorTopic.visible_ranges`."""
