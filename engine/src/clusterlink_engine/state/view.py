"""Records of links, mirror topics and partitions in memory. The leader sends them to the other processes."""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from clusterlink_engine.model import diverged
from clusterlink_engine.model.active_side import OlderTopics
from clusterlink_engine.model.contacts import LastContacts
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import (
    DetachedMirror,
    FormerMirror,
    MirrorTopic,
    PartitionFailure,
    PartitionProgress,
)
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.schema_links import copies_schemas_of
from clusterlink_engine.model.schema_sync import RegistryModes
from clusterlink_engine.model.shards import ShardAssignment, gap_producers_on
from clusterlink_engine.model.start_offsets import older_partitions, record_name
from clusterlink_engine.model.states import ABOUT_RECORDS, MirrorWarning
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.synced import GuardAcl, SavedOffsets, SyncedAcls, SyncedGroup
from clusterlink_engine.state.records import key_of

Listener = Callable[[Mapping[str, Stored | None]], None]


class View:
    """Stored records by name. Readers may access the dictionaries at any time, and must not change them.

    Attributes:
        listeners: Called after every change with the changed records by key. None stands for a
            deleted record.
    """

    def __init__(self) -> None:
        self.links: dict[str, Link] = {}
        self.mirrors: dict[str, MirrorTopic] = {}
        self.detached: dict[str, DetachedMirror] = {}
        self.partitions: dict[str, PartitionProgress] = {}
        self.allocations: dict[str, ShardAssignment] = {}
        self.acls: dict[str, SyncedAcls] = {}
        self.offsets: dict[str, SavedOffsets] = {}
        self.denials: dict[str, GuardAcl] = {}
        self.groups: dict[str, SyncedGroup] = {}
        self.former: dict[str, FormerMirror] = {}
        self.older: dict[str, OlderTopics] = {}
        self.routes: dict[str, Route] = {}
        self.operations: dict[str, Operation] = {}
        self.sets: dict[str, RecordSet] = {}
        self.modes: dict[str, RegistryModes] = {}
        self.contacts: dict[str, LastContacts] = {}
        self.listeners: list[Listener] = []
        # Partitions that have failed, or have warnings or fillers, by mirror topic and partition number.
        self._notable: dict[str, dict[int, PartitionProgress]] = {}
        # Keys of the records of partitions and of groups, by their kind and mirror topic.
        self._keys: dict[tuple[str, str], dict[str, None]] = {}
        self._tables: dict[str, dict[str, Any]] = {
            "link": self.links,
            "mirror": self.mirrors,
            "detached": self.detached,
            "partition": self.partitions,
            "allocation": self.allocations,
            "acls": self.acls,
            "offsets": self.offsets,
            "denial": self.denials,
            "group": self.groups,
            "former": self.former,
            "older": self.older,
            "route": self.routes,
            "operation": self.operations,
            "set": self.sets,
            "modes": self.modes,
            "contact": self.contacts,
        }

    def apply(self, changes: Mapping[str, Stored | None]) -> None:
        """Apply changed records by key, and call the listeners."""
        self.put(changes)
        for listener in self.listeners:
            listener(changes)

    def put(self, changes: Mapping[str, Stored | None]) -> None:
        """Apply changed records by key, without calling the listeners."""
        for key, value in changes.items():
            kind, _, name = key.partition("/")
            if value is None:
                self._tables[kind].pop(name, None)
            else:
                self._tables[kind][name] = value
            if kind == "partition":
                self._note(name)
                self._index((kind, name.rpartition("/")[0]), key, exists=value is not None)
            elif kind == "group":
                self._index((kind, name.partition("/")[0]), key, exists=value is not None)

    def _index(self, place: tuple[str, str], key: str, *, exists: bool) -> None:
        """Update the keys by mirror topic. Without them, a deletion of each topic would look at all records."""
        keys = self._keys.setdefault(place, {})
        if exists:
            keys[key] = None
        else:
            keys.pop(key, None)
            if not keys:
                del self._keys[place]

    def _note(self, name: str) -> None:
        """Update the index of notable partitions. The states of mirror topics read it twice per second."""
        topic, _, index = name.rpartition("/")
        progress = self.partitions.get(name)
        if progress is not None and (progress.failure is not None or progress.warnings or progress.fillers[0]):
            self._notable.setdefault(topic, {})[int(index)] = progress
        elif topic in self._notable:
            self._notable[topic].pop(int(index), None)

    def get(self, key: str) -> Stored | None:
        """Return a record by its key."""
        kind, _, name = key.partition("/")
        found: Stored | None = self._tables[kind].get(name)
        return found

    def everything(self) -> dict[str, Stored]:
        """Return all records by key."""
        return {key_of(kind, name): value for kind, table in self._tables.items() for name, value in table.items()}

    def progress(self, topic: str, topic_id: str, index: int) -> PartitionProgress:
        """Return the progress of a partition, or a new record if there is none."""
        name = f"{topic}/{index}"
        found = self.partitions.get(name)
        return (
            found
            if found is not None and found.topic_id == topic_id
            else PartitionProgress(name=name, topic_id=topic_id)
        )

    def partition_keys(self, topic: str) -> list[str]:
        """Return the keys of the stored progress of a mirror topic's partitions."""
        return list(self._keys.get(("partition", topic), ()))

    def group_keys(self, topics: Collection[str]) -> list[str]:
        """Return the keys of the stored consumer groups on mirror topics."""
        return [key for topic in topics for key in self._keys.get(("group", topic), ())]

    def writers_of(self, mirror: MirrorTopic) -> set[int]:
        """Return the producer ids with which the engine writes to a mirror topic."""
        link = self.links[mirror.link]
        every = [each for assignment in self.allocations.values() for each in assignment.gap_producer_ids]
        cluster = link.link_id if mirror.direction is Direction.LOCAL_TO_REMOTE else ""
        return {link.producer_id_of(mirror.direction), *gap_producers_on(cluster, every)}

    def failures(self, mirror: MirrorTopic) -> dict[int, PartitionFailure]:
        """Return the permanent failures of a mirror topic's partitions, by partition."""
        found = dict(mirror.failures)
        for index, progress in self._notable_of(mirror):
            if progress.failure is not None:
                found.setdefault(index, progress.failure)
        return found

    def exact_ends(self, mirror: MirrorTopic) -> dict[int, int]:
        """Return where the exact records end, for the partitions that differ from their source."""
        return {
            index: end for index, failure in self.failures(mirror).items() if (end := failure.exact_end) is not None
        }

    def idle(self, mirror: MirrorTopic) -> Collection[int]:
        """Return the partitions of a mirror topic that are paused or have failed."""
        link = self.links.get(mirror.link)
        is_paused = mirror.paused or (link is not None and link.paused)
        return range(mirror.partition_count) if is_paused else self.failures(mirror).keys()

    def warnings(self, mirror: MirrorTopic) -> dict[MirrorWarning, str]:
        """Return why a mirror topic may differ from its source, with one text for each kind of warning."""
        found = {warning: [text] for warning, text in mirror.warnings.items()}
        for _, progress in self._notable_of(mirror):
            for warning, text in progress.warnings.items():
                found.setdefault(warning, []).append(text)
        if mirror.diverged and (ranges := mirror.visible_ranges):
            found[MirrorWarning.DIVERGED] = [diverged.warning(ranges)]
        return {warning: _summary(texts) for warning, texts in sorted(found.items())}

    def record_warnings(self, mirror: MirrorTopic) -> dict[MirrorWarning, str]:
        """Return the warnings that stay valid as long as no record is copied again."""
        return {kind: text for kind, text in self.warnings(mirror).items() if kind in ABOUT_RECORDS}

    def has_fillers(self, mirror: MirrorTopic) -> bool:
        """Return whether a partition may still contain fillers for records that its source deleted too early."""
        return any(progress.fillers[0] for _, progress in self._notable_of(mirror))

    def last_markers(self, mirror: MirrorTopic) -> dict[str, dict[int, int]]:
        """Return `MirrorTopic.last_markers`, together with those in the progress of its partitions."""
        more: dict[str, dict[int, int]] = {}
        for key in self.partition_keys(mirror.name):
            progress = self.partitions[key.partition("/")[2]]
            if progress.last_marker >= 0:
                more.setdefault(progress.topic_id, {})[int(key.rpartition("/")[2])] = progress.last_marker
        return mirror.with_markers(more).last_markers if more else mirror.last_markers

    def _notable_of(self, mirror: MirrorTopic) -> list[tuple[int, PartitionProgress]]:
        return [
            (index, progress)
            for index, progress in sorted(self._notable.get(mirror.name, {}).items())
            if progress.topic_id == mirror.topic_id and index < mirror.partition_count
        ]

    def managed_topics(self) -> set[str]:
        """Return the local topics that belong to a mirror topic, or did until a user ended that."""
        return {*self.mirrors, *self.former, *self.detached}

    def older_topics(self, link: Link) -> OlderTopics | None:
        """Return the topics that the local cluster had when it became the active one of a link, if that is stored."""
        found = self.older.get(link.name)
        return found if found is not None and found.link_id == link.link_id else None

    def older_sources(self, link: Link) -> OlderTopics | None:
        """Return the source topics that are older than a link that starts at `latest`, if that is stored."""
        found = self.older.get(record_name(link.name))
        return found if found is not None and found.link_id == link.link_id else None

    def started_late(self, mirror: MirrorTopic, link: Link) -> int:
        """Return the number of partitions to which the start offset of a mirror topic applies. The others are copied whole."""
        older = None if mirror.origin.start else self.older_sources(link)
        return older_partitions(older, mirror.source_topic, mirror.source_topic_id, mirror.partition_count)

    def schema_link(self, link: Link) -> Link | None:
        """Return the link that copies the schemas for the mirror topics of a link, if there is one."""
        return next((other for other in self.links.values() if copies_schemas_of(other, link)), None)

    def mirrors_of(self, link: str) -> list[MirrorTopic]:
        """Return the mirror topics of a link, sorted by name."""
        return [mirror for _, mirror in sorted(self.mirrors.items()) if mirror.link == link]


def _summary(texts: Sequence[str]) -> str:
    """Join warnings of one kind. Only the first three are included, because a topic can have thousands of partitions."""
    shown = " ".join(texts[:3])
    return f"{shown} The same applies to {len(texts) - 3} more partitions." if len(texts) > 3 else shown
