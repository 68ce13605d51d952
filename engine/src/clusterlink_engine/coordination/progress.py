"""Store the progress of mirror partitions in the state topic, many at a time."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from itertools import islice

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import ClusterlinkError, StateFencedError, is_retriable
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.core.memory import Memory
from clusterlink_engine.model.applications import is_purged_by_streams
from clusterlink_engine.model.mirrors import PartitionFailure, PartitionProgress
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.state.view import View

log = logging.getLogger(__name__)

# Maximum number of partitions in one write.
_MAX_TOGETHER = 10_000

# Pause between two stores of a partition's last marker. A mirror that catches up sends hundreds a second.
_MARKER_SECONDS = 5.0


class ProgressKeeper:
    """Stores what the cursors of this process learn. Changes during a write are part of the next one."""

    def __init__(
        self,
        view: Callable[[], View],
        store: Callable[[Sequence[PartitionProgress]], Awaitable[None]],
        tasks: Tasks,
    ) -> None:
        """Configure where progress is stored.

        Args:
            view: Returns the state as this process knows it.
            store: Stores records, in this process or through the leader.
            tasks: Owner of the task that stores.
        """
        self._view = view
        self._store = store
        self._tasks = tasks
        self._new: dict[Cursor, None] = {}
        self._lost: Counter[Cursor] = Counter()
        self._failures: dict[Cursor, PartitionFailure] = {}
        self._warnings: dict[Cursor, dict[MirrorWarning, str]] = {}
        self._sending_markers: set[Cursor] = set()
        self._storing = False
        # Number of cursors that are stored together. It shrinks after a rejection, because one
        # partition that belongs to another process causes the whole write to be rejected.
        self._most = _MAX_TOGETHER

    def memory_changed(self, cursor: Cursor) -> None:
        """Store the memory of a partition. The partition may be waiting for that."""
        self._store_soon(cursor)

    def overtaken(self, cursor: Cursor, lost: int) -> None:
        """Store that the source deleted offsets before they were mirrored."""
        mirror = self._view().mirrors.get(cursor.topic)
        if mirror is not None and is_purged_by_streams(mirror.source_topic, mirror.desired):
            log.info(
                "%s-%d: Kafka Streams has purged %d processed offsets before they were mirrored", *cursor.key, lost
            )
        else:
            log.warning("%s-%d: the source deleted %d offsets before they were mirrored", *cursor.key, lost)
            self._lost[cursor] += lost
        self._store_soon(cursor)

    def failed(self, cursor: Cursor, refusal: FailureReason) -> None:
        """Store that a partition has failed. Only its first failure is kept."""
        self._failures.setdefault(cursor, PartitionFailure(**refusal._asdict()))
        self._store_soon(cursor)

    def warned(self, cursor: Cursor, warning: MirrorWarning, text: str) -> None:
        """Store why a partition may differ from its source.

        Args:
            cursor: The partition.
            warning: Kind of warning. A later text replaces an earlier one of the same kind.
            text: Complete sentence that names the partition. If it is empty, the warning is
                removed.
        """
        if text:
            log.warning("%s: %s", warning, text)
        self._warnings.setdefault(cursor, {})[warning] = text
        self._store_soon(cursor)

    def marker_sent(self, cursor: Cursor) -> None:
        """Store the last marker of a partition. No write waits for that, because only a warning depends on it."""
        if cursor not in self._sending_markers:
            self._sending_markers.add(cursor)
            self._tasks.start(f"storing the last marker of {cursor.core.name}", self._follow_markers(cursor))

    async def _follow_markers(self, cursor: Cursor) -> None:
        last_marker = -1
        # After the end of mirroring, a reverse or a restore may have deleted the record.
        while last_marker != cursor.write.last_marker and not cursor.is_ending:
            last_marker = cursor.write.last_marker
            self._store_soon(cursor)
            await asyncio.sleep(_MARKER_SECONDS)
        self._sending_markers.remove(cursor)

    def _store_soon(self, cursor: Cursor) -> None:
        self._new[cursor] = None
        if not self._storing:
            self._storing = True
            self._tasks.start("storing the progress of partitions", self._store_all())

    async def _store_all(self) -> None:
        """Store all changes, and retry until that succeeds."""
        backoff = Backoff(0.2, 10.0)
        while self._new:
            cursors = dict.fromkeys(islice(self._new, self._most))
            for cursor in cursors:
                del self._new[cursor]
            memories = {cursor: cursor.core.memory for cursor in cursors}
            lost = Counter({cursor: self._lost[cursor] for cursor in cursors})
            warnings = {cursor: self._warnings.pop(cursor, {}) for cursor in cursors}
            try:
                await self._store(
                    [
                        self._changed(cursor, memory, lost[cursor], warnings[cursor])
                        for cursor, memory in memories.items()
                    ]
                )
            except StateFencedError as error:
                if len(cursors) > 1:  # The others may still belong to this process.
                    self._most = len(cursors) // 2
                    self._put_back(cursors, warnings)
                    continue
                # The shard of the partition has moved, and its new owner learns the same by itself.
                log.warning("the progress of a partition is not stored: %s", error)
                for cursor in cursors:
                    cursor.fetch.ask_again()  # If the cursor still exists, it then stores its memory again.
                continue
            except ClusterlinkError as error:
                if not is_retriable(error):
                    raise
                log.warning("the progress of %d partitions is not stored yet: %s", len(cursors), error)
                self._put_back(cursors, warnings)
                for cursor in cursors:
                    cursor.is_unstorable = True
                await backoff.wait()
                continue
            backoff.reset()
            self._most = min(self._most * 2, _MAX_TOGETHER)
            self._lost -= lost
            for cursor, memory in memories.items():
                if cursor.core.memory != memory:
                    self._new[cursor] = None
                cursor.stored(memory)
                if cursor in self._failures:
                    cursor.settled.set()
        self._storing = False

    def _put_back(self, cursors: Iterable[Cursor], warnings: Mapping[Cursor, Mapping[MirrorWarning, str]]) -> None:
        """Schedule cursors again after a failed write, with their warnings unless there are newer ones."""
        self._new.update(dict.fromkeys(cursors))
        for cursor, found in warnings.items():
            self._warnings[cursor] = {**found, **self._warnings.get(cursor, {})}

    def _changed(
        self, cursor: Cursor, memory: Memory, lost: int, warnings: Mapping[MirrorWarning, str]
    ) -> PartitionProgress:
        present = self._view().progress(cursor.topic, cursor.topic_id, cursor.index)
        return present.model_copy(
            update={
                **memory._asdict(),
                "complete_at": cursor.core.lost_tombstones.proven_at,
                "last_batches": cursor.fetch.recent.saved if cursor.fetch.recent is not None else None,
                "lost_offsets": present.lost_offsets + lost,
                "last_marker": max(present.last_marker, cursor.write.last_marker),
                "failure": present.failure or self._failures.get(cursor),
                "warnings": {kind: text for kind, text in {**present.warnings, **warnings}.items() if text},
            }
        )
