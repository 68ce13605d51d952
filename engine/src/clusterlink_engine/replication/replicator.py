"""Replicate the mirror topics of one link in one direction."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from zlib import crc32

from clusterlink_engine.admin.log_dirs import log_start_interval
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.core.memory import Memory, newest_epoch
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic, PartitionProgress, Phase
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.properties import CHAINED_WRITES, CLIENT_RACK, value_of
from clusterlink_engine.model.setting_limits import MAX_BYTES
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.replication import merging
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.deleted_keys import DeletedKeys
from clusterlink_engine.replication.destination import Destination
from clusterlink_engine.replication.encoder import Encoder
from clusterlink_engine.replication.fetch_sizes import FetchLimits
from clusterlink_engine.replication.follower_source import FollowerSource
from clusterlink_engine.replication.followers import Followers
from clusterlink_engine.replication.lease import WriteGrant
from clusterlink_engine.replication.memory_budget import Budget
from clusterlink_engine.replication.metadata import FormerLeaders, MetadataWatch
from clusterlink_engine.replication.per_broker import PerBroker
from clusterlink_engine.replication.roles import Watcher
from clusterlink_engine.replication.second_opinion import SecondOpinion
from clusterlink_engine.replication.source import Source
from clusterlink_engine.replication.throttle import Throttle
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import Metadata
from clusterlink_engine.wire.records.splitting import Splitter, cut_compiled

# Maximum wait for the responses to batches in flight. They usually take milliseconds, but an unavailable
# broker must not delay a pause.
DRAIN_SECONDS = 10.0

# Seconds between two checks of a log start that is being moved.
_LOOK_SECONDS = 0.2

# Fetch loops for each broker, for the partitions that clients wait for. With a single one, a record would wait for the
# round trip of the fetch that another partition has just ended.
_AWAITED_LOOPS = 8


class Replicator:
    """Owner of the cursors. It assigns each cursor to the fetch loop of its leader, or of a follower in its rack.

    Attributes:
        cluster: Source cluster.
        watch: Reader of the source cluster's metadata.
    """

    def __init__(
        self,
        link: Link,
        cluster: Cluster,
        *,
        destination: Destination,
        producer_id: Callable[[], int],
        budget: Budget,
        throttle: Throttle,
        tasks: Tasks,
        progress: Callable[[str, str, int], PartitionProgress],
        on_retired: Callable[[Cursor], None],
        on_metadata: Callable[[Metadata], None],
        watcher: Watcher[Cursor],
        splitter: Splitter,
        merges: bool,
        rack: str = "",
    ) -> None:
        """Create the replication of a link.

        Args:
            link: Stored link.
            cluster: Source cluster.
            destination: Destination that writes the mirror topics.
            producer_id: Function that returns the link's producer id on the destination cluster.
            budget: Memory limit for fetched frames.
            throttle: Throttle of the link.
            tasks: Owner of this link's tasks.
            progress: Function that returns the stored progress of a mirror partition. Its arguments are the
                topic, the topic id and the partition number.
            on_retired: Called when a cursor has stopped and has no requests in flight any more.
            on_metadata: Called with the source cluster's metadata each time they were read.
            watcher: Callbacks of the cursors.
            splitter: Function that splits fetched records into batches.
            merges: Whether to merge small batches.
            rack: Rack of this process, which replaces that of the link. Empty if it is unknown.
        """
        self.cluster = cluster
        max_age = value_of(link.config, "metadata.max.age.ms") / 1000
        self.watch = MetadataWatch(cluster, max_age, self._refreshed, self._unassign_all)
        self._link = link
        self._destination = destination
        self._producer_id = producer_id
        self._budget = budget
        self._throttle = throttle
        self._tasks = tasks
        self._on_metadata = on_metadata
        self._on_retired = on_retired
        self._progress = progress
        self._on_overtaken = watcher.overtaken
        self._watcher = Watcher(
            failed=watcher.failed,
            memory_changed=watcher.memory_changed,
            overtaken=self._overtaken,
            marker_sent=watcher.marker_sent,
            warned=watcher.warned,
            holes_wait=self._find_deleted_keys,
            finished=watcher.finished,
        )
        self._splitter = splitter
        self._merges = merges
        self._encoder = Encoder(budget, cluster.turns, compiled=splitter is cut_compiled)
        self._limits = FetchLimits.of(link.config)
        self._deleted_keys = DeletedKeys(cluster, destination.cluster, throttle, budget.search_turn)
        self._searched: set[Cursor] = set()
        self._cursors: dict[str, dict[int, Cursor]] = {}
        self._retiring: dict[Cursor, asyncio.Task[None]] = {}
        # Metadata from which all cursors were assigned, except those without a fetch loop.
        self._assigned_by: Metadata | None = None
        # The first loop of a broker has all partitions that no client waits for.
        self._sources = [
            PerBroker[Source](tasks, f"fetching from {cluster.side} broker") for _ in range(1 + _AWAITED_LOOPS)
        ]
        self._former = FormerLeaders(self.watch)
        self._rack = rack or link.config.get(CLIENT_RACK, "")
        self._followers = Followers(self._rack, self.watch, self._all, self._assign)
        self._follower_sources = PerBroker[Source](tasks, f"fetching from {cluster.side} follower")

    @property
    def destination_watch(self) -> MetadataWatch:
        """Metadata of the cluster that is written to."""
        return self._destination.watch

    @property
    def grace_seconds(self) -> float:
        """See `Destination`."""
        return self._destination.grace_seconds

    def start(self) -> None:
        """Start to read metadata, and to encode."""
        self._tasks.start("encoding batches", self._encoder.run())
        self._tasks.start(f"reading metadata of the {self.cluster.side} cluster", self.watch.run())
        self._tasks.start("checking idle partitions", SecondOpinion(self.watch, self._all).run())
        if self._rack:
            self._tasks.start("choosing followers", self._followers.run())

    def cursors(self, topic: str) -> list[Cursor]:
        """Return this process's cursors of a mirror topic, including those that are being retired."""
        return list(self._cursors.get(topic, {}).values())

    def topics(self) -> list[str]:
        """Return the mirror topics for which this process has cursors."""
        return list(self._cursors)

    def mirror(self, mirror: MirrorTopic, grants: Mapping[int, WriteGrant]) -> None:
        """Mirror exactly these partitions of a topic. Start missing ones, and retire all others.

        If a partition is still being retired, it starts again at the next call after that has finished.
        """
        cursors = self._cursors.get(mirror.name, {})
        for index, cursor in list(cursors.items()):
            if grants.get(index) is not cursor.write.grant or cursor.repairs != mirror.origin.repairs.get(index, 0):
                self._retire(cursor, DRAIN_SECONDS)
        for index, grant in grants.items():
            if index in cursors:
                continue
            cursor = Cursor(
                self._core(mirror, index, grant),
                topic=mirror.name,
                topic_id=mirror.topic_id,
                index=index,
                source_topic=mirror.source_topic,
                source_topic_id=mirror.source_topic_id,
                producer_id=self._producer_id(),
                grant=grant,
                watcher=self._watcher,
                splitter=self._splitter,
                merges=self._merges,
            )
            self._cursors.setdefault(mirror.name, {})[index] = cursor
            cursor.repairs = mirror.origin.repairs.get(index, 0)
            cursor.write.encoder, cursor.write.throttle = self._encoder, self._throttle
            cursor.write.queue.can_expire = mirror.seed.can_expire
            cursor.write.may_chain = bool(value_of(self._link.config, CHAINED_WRITES))
            self._destination.add(cursor)
            progress = self._progress(mirror.name, mirror.topic_id, index)
            if MirrorWarning.DELETED_KEYS_MAY_REMAIN in progress.warnings:
                cursor.core.lost_tombstones.resume()
                self._find_deleted_keys(cursor)
            if cursor.core.is_overtaken:  # It is unknown how long ago, so assume that it just happened.
                self._watch_fillers(cursor)
            self.watch.watch(mirror.source_topic)
        follows = mirror.follows_log_start
        for cursor in self.cursors(mirror.name):
            cursor.retain(by_itself=not follows)
            cursor.fetch.is_final = mirror.phase is Phase.PROMOTING
            if cursor.fetch.is_final and cursor.fetch.follower is not None:
                self._move(cursor, cursor.fetch.leader)  # A follower has each record up to half a second later.
            cursor.write.merging.topic_bytes = max(whole_number(mirror.desired.get(MAX_BYTES), merging.MAX_BYTES), 0)

    def set_awaited(self, topic: str, *, is_awaited: bool) -> None:
        """Set whether clients wait for the records of a mirror topic."""
        for cursor in self.cursors(topic):
            if cursor.fetch.is_awaited == is_awaited:
                continue  # A move would take it away from its follower.
            cursor.fetch.is_awaited = is_awaited
            if cursor.fetch.source is not None:
                self._move(cursor, cursor.fetch.leader)

    def _core(self, mirror: MirrorTopic, index: int, grant: WriteGrant) -> Partition:
        progress = self._progress(mirror.name, mirror.topic_id, index)
        core = Partition(
            f"{mirror.name}-{index}",
            self._producer_id(),
            mirror.origin.start_offsets.get(index, 0),
            first_offset=mirror.origin.first_offsets.get(index, 0),
            settled=grant.settled,
            memory=Memory(progress.source_epochs, progress.fillers, progress.trimmed_to),
            complete_at=progress.complete_at,
            lacks_records=MirrorWarning.RECORDS_MAY_BE_MISSING in progress.warnings,
            diverged=next(((each.first, each.end) for each in reversed(mirror.diverged.get(index, ()))), (0, 0)),
        )
        if mirror.phase is Phase.SEEDING:
            core.gaps.bulk_until = mirror.seed.seed_until.get(index, 0)
            core.gaps.fills_holes = mirror.seed.fills_holes
            core.write_limit = mirror.write_limit(index)
        return core

    def _find_deleted_keys(self, cursor: Cursor) -> None:
        """Start a search for keys that the source deleted while the partition was behind, if none is running."""
        if cursor not in self._searched:
            self._searched.add(cursor)
            self._tasks.start(f"find deleted keys of {cursor.core.name}", self._search(cursor))

    async def _search(self, cursor: Cursor) -> None:
        kind = MirrorWarning.DELETED_KEYS_MAY_REMAIN
        warned = self._progress(cursor.topic, cursor.topic_id, cursor.index).warnings.get(kind, "")

        def warn(text: str) -> None:
            nonlocal warned
            if text != warned:
                warned = text
                self._watcher.warned(cursor, kind, text)

        try:
            await self._deleted_keys.search(cursor, warn)
        finally:
            self._searched.discard(cursor)

    def _overtaken(self, cursor: Cursor, lost: int) -> None:
        self._on_overtaken(cursor, lost)
        self._watch_fillers(cursor)

    def _watch_fillers(self, cursor: Cursor) -> None:
        if not cursor.fillers_may_return:
            cursor.fillers_may_return = True
            self._tasks.start(f"fillers of {cursor.core.name}", self._wait_for_log_start(cursor))

    async def _wait_for_log_start(self, cursor: Cursor) -> None:
        """Wait until the fillers of an overtaken mirror are deleted, also on the disks of its brokers."""
        core = cursor.core
        deleted: tuple[tuple[int, int], int] | None = None
        while not cursor.is_ending:
            if cursor.prober is None or core.log_start < core.memory.fillers[1]:
                await asyncio.sleep(_LOOK_SECONDS)
                continue
            # In the meantime, more fillers may have been written, or a broker may have crashed and restored
            # deleted ones.
            before, deleted = deleted, (core.memory.fillers, cursor.write.generation)
            if before == deleted:
                cursor.forget_fillers()
                break
            await asyncio.sleep(await log_start_interval(self._destination.cluster, cursor.prober.node))
        cursor.fillers_may_return = False

    def retire(self, topic: str) -> None:
        """Stop mirroring a topic."""
        for cursor in self.cursors(topic):
            self._retire(cursor, DRAIN_SECONDS)

    def _retire(self, cursor: Cursor, timeout: float) -> None:
        if cursor not in self._retiring:
            name = f"retire {cursor.topic}-{cursor.index}"
            self._retiring[cursor] = self._tasks.start(name, self._drain(cursor, timeout))

    async def _drain(self, cursor: Cursor, timeout: float) -> None:
        """Stop a cursor. Wait at most `timeout` seconds for the responses in flight."""
        self._move(cursor, -1)
        await cursor.drain(timeout)
        self._move(cursor, -1)  # New metadata may have assigned the cursor again in the meantime.
        self._encoder.remove(cursor)
        self._destination.remove(cursor)
        self.watch.unwatch(cursor.source_topic)
        cursors = self._cursors[cursor.topic]
        del cursors[cursor.index], self._retiring[cursor]
        self._former.forget(cursor)
        if not cursors:
            del self._cursors[cursor.topic]
        self._on_retired(cursor)

    async def stop(self, timeout: float) -> None:
        """Stop mirroring all topics. Wait at most `timeout` seconds for the responses in flight."""
        for cursor in list(self._all()):
            self._retire(cursor, timeout)
        await asyncio.gather(*self._retiring.values())

    def _all(self) -> Iterable[Cursor]:
        for cursors in self._cursors.values():
            yield from cursors.values()

    def _refreshed(self, metadata: Metadata) -> None:
        is_new, self._assigned_by = metadata is not self._assigned_by, metadata
        left_alone: set[Cursor] = set()
        for cursor in self._all():
            if not is_new and cursor.fetch.source is not None:
                continue
            if self._is_outdated(cursor, metadata):
                left_alone.add(cursor)
            else:
                self._place(cursor, metadata)
        if left_alone:
            self._assigned_by = None
            self._former.ask_another()
        in_use = {cursor.fetch.source.node for cursor in left_alone if cursor.fetch.source is not None}
        for loops in (*self._sources, self._follower_sources):
            loops.end_others(metadata.brokers.keys() | in_use)
        self._on_metadata(metadata)

    def _is_outdated(self, cursor: Cursor, metadata: Metadata) -> bool:
        """Return whether a broker reports a leader that is older than the last fetched leader epoch."""
        reported = metadata.partition(cursor.source_topic, cursor.source_topic_id, cursor.index)
        return self._former.is_named(cursor, reported, newest_epoch(cursor.core.source_epochs), metadata)

    def _place(self, cursor: Cursor, metadata: Metadata) -> None:
        # Fetch before version 13 uses topic names, so a re-created topic could be fetched instead of the old one.
        leader = metadata.leader_of(cursor.source_topic, cursor.source_topic_id, cursor.index)
        read = cursor.fetch.follower
        if read is None or read.leader != leader or read.node != self._followers.choice(cursor, metadata):
            self._move(cursor, leader)
        cursor.lookup.at_source |= cursor.source_topic in metadata.topics
        cursor.lookup.is_denied = metadata.denies(cursor.source_topic, cursor.source_topic_id, cursor.index)

    def _unassign_all(self) -> None:
        for cursor in self._all():
            self._move(cursor, -1)

    def _move(self, cursor: Cursor, leader: int) -> None:
        """Fetch a partition from its leader, or not at all for -1."""
        cursor.fetch.follower = None
        self._assign(cursor, leader)

    def _assign(self, cursor: Cursor, node: int) -> None:
        if node < 0:
            source = None
        elif cursor.fetch.follower is None:
            source = self._source(cursor, node)
        else:
            source = self._follower_source(node)
        if cursor.fetch.source is not source:
            if cursor.fetch.source is not None:
                cursor.fetch.source.remove(cursor)
            if source is not None:
                source.add(cursor)

    def _source(self, cursor: Cursor, node: int) -> Source:
        def make() -> Source:
            return Source(
                self.cluster,
                node,
                self._budget,
                self._throttle,
                self._limits,
                self.watch.refresh_soon,
                self._destination.cluster,
                is_awaited=cursor.fetch.is_awaited,
            )

        number = 1 + (crc32(cursor.topic.encode()) + cursor.index) % _AWAITED_LOOPS if cursor.fetch.is_awaited else 0
        return self._sources[number].get(node, make)

    def _follower_source(self, node: int) -> Source:
        def make() -> Source:
            return FollowerSource(
                self.cluster,
                node,
                self._budget,
                self._throttle,
                self._limits,
                self.watch.refresh_soon,
                rack=self._rack,
                give_back=self._followers.give_back,
            )

        return self._follower_sources.get(node, make)
