"""Find keys that a compacted source deleted while its mirror was behind, and write their tombstones.

`core.lost_tombstones` decides which holes must wait, and explains why there is an offset for each
tombstone. This module reads the logs: first the mirror's log to collect its keys, then the source's log.
If only the mirror has a key, the source deleted it.

The search reads both logs completely. So it runs for only one partition of the process at a time, obeys
the limits of the link, and sleeps for as long as it works. Meanwhile, records are copied up to the first
waiting hole.
"""

import asyncio
import logging
import secrets
import struct
import time
from collections.abc import Callable, Iterable
from functools import partial
from math import inf
from typing import NamedTuple

from clusterlink_engine.admin import partitions, single_batches
from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.base.errors import ClusterUnavailableError, KafkaError
from clusterlink_engine.base.printable import command_line
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.batch_header import DELETE_HORIZON_BIT
from clusterlink_engine.core.events import LogState
from clusterlink_engine.core.key_set import KeyRange, KeySet
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.throttle import Throttle, pause
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.records import record
from clusterlink_engine.wire.records.batch import Batch, TornBatchError

log = logging.getLogger(__name__)

_POLICY, _RETENTION = "cleanup.policy", "delete.retention.ms"
_DEFAULT_RETENTION = "86400000"

# Placeholder for a `delete.retention.ms` that the link is not permitted to read. The engine tries to read
# it again after this time.
_UNREADABLE = -1
_AGAIN_SECONDS = 60.0

# Maximum number of digests in memory. Each takes about 90 bytes in a set, so a search needs less than 64 MiB.
MAX_DIGESTS = 500_000

# Maximum memory of the keys whose tombstones have to be written, or may have to be. Each key takes some
# memory in addition to its bytes.
_MAX_KEY_BYTES = 8 * 1024 * 1024
_BESIDE_A_KEY = 150

# Delete horizon of a record batch. It replaces the base timestamp (KIP-534).
_HORIZON = struct.Struct(">q")
_HORIZON_AT = 27

_POLL_SECONDS = 0.05

# Seconds without progress after which a search releases its lock, so that other searches can run first.
_TIMEOUT_SECONDS = 30.0


class _GoneError(Exception):
    """This process does not copy the partition any more."""


class _Log(NamedTuple):
    """Offsets from `start` to `end` (exclusive) of a partition, and the node id of its leader."""

    cluster: Cluster
    node: int
    start: single_batches.LogOffset
    end: int


class _Expected:
    """Keys whose last record at the source is a tombstone that may be removed before it is fetched.

    Attributes:
        until: Offset below which no such key is missing here.
        end: Log end of the source when it was read.
    """

    def __init__(self, first: int, end: int, retention: int, soon: int) -> None:
        self.until = self.end = end
        self._first = first
        self._retention = retention
        self._soon = _now() + soon
        self._room = _MAX_KEY_BYTES
        self._offsets: dict[bytes, int] = {}

    def add(self, batch: Batch, offset: int, key: bytes, *, is_tombstone: bool) -> None:
        """Process a record of the source. Records must be in the order of their offsets."""
        if self._offsets and self._offsets.pop(key, None) is not None:
            self._room += len(key) + _BESIDE_A_KEY
        if not is_tombstone or not self._first <= offset < self.until:
            return
        if batch.header.attributes & DELETE_HORIZON_BIT:
            (horizon,) = _HORIZON.unpack_from(batch.view, _HORIZON_AT)
        else:
            horizon = batch.header.max_timestamp + self._retention
        if horizon < self._soon:
            self._room -= len(key) + _BESIDE_A_KEY
            if self._room < 0:
                self.until = offset
            else:
                self._offsets[key] = offset

    @property
    def tombstones(self) -> dict[int, bytes]:
        """Keys by offset."""
        return {offset: key for key, offset in self._offsets.items()}


class DeletedKeys:
    """Search for deleted keys in the partitions of one link, in one direction."""

    def __init__(
        self, source: Cluster, mirror: Cluster, throttle: Throttle, turn: asyncio.Lock, max_digests: int = MAX_DIGESTS
    ) -> None:
        """Create the search without starting it.

        Args:
            source: Cluster of the source topics.
            mirror: Cluster of the mirror topics.
            throttle: Throttle of the link.
            turn: Lock that allows only one search of the process to read logs.
            max_digests: Maximum number of keys that are compared in one pass.
        """
        self._source = source
        self._mirror = mirror
        self._throttle = throttle
        self._turn = turn
        self._most = max_digests

    async def search(self, cursor: Cursor, warn: Callable[[str], None]) -> None:
        """Search until no hole of a partition waits any more, or this process stops copying the partition.

        Args:
            cursor: Cursor of the partition.
            warn: Called with a message when deleted keys may remain on the mirror, and with an empty text
                when none remain.
        """
        backoff = Backoff(0.2, 30.0, topic=cursor.topic, activity="the search for deleted keys")
        name, lost = cursor.core.name, cursor.core.lost_tombstones
        end = 0  # Offset up to which tombstones of the last search may have to be written.
        is_assumed = False
        while not cursor.is_ending:
            try:
                if not lost.is_sought:
                    if cursor.core.log_end < end:
                        await self._until(cursor, partial(_is_past, cursor, end))
                        continue
                    lost.finish()
                    if not is_assumed:
                        warn("")
                        return
                    warn(
                        f"{name}: the engine is not permitted to read {_RETENTION} of the source topic, so it assumes one "
                        "day. If the value is shorter, keys that the source deleted may remain on the mirror. Grant "
                        "DESCRIBE_CONFIGS on the source topic. Then the engine searches for these keys, and this warning ends."
                    )
                    await self._until(cursor, partial(_is_over, time.monotonic() + _AGAIN_SECONDS))
                    lost.resume()
                retention = await self._retention(cursor)
                is_assumed = retention == _UNREADABLE
                if is_assumed:
                    retention = int(_DEFAULT_RETENTION)
                if not lost.update_settings(_now(), retention):
                    lost.release()
                    cursor.plan_again()
                    continue
                warn(
                    f"{name}: the source may have deleted keys while the mirror was behind for longer than {_RETENTION}. "
                    "The engine is searching for these keys. This warning ends after the search."
                )
                async with self._turn:
                    end, left = await self._search(cursor, retention or 0)
                if left:
                    warn(
                        f"{name}: {left} keys that the source deleted remain on the mirror, because its log has no free "
                        f"offset for their tombstones. Run `{command_line('mirror rebuild', [cursor.topic])}` to remove them."
                    )
                    return
            except (KafkaError, TornBatchError) as error:
                log.warning("%s: the search for deleted keys failed: %s", name, error)
                await backoff.wait()
            except _GoneError:
                return

    async def _retention(self, cursor: Cursor) -> int | None:
        """Return the `delete.retention.ms` of a source topic.

        Return None if the topic is not compacted, and _UNREADABLE if the permission is missing.
        """
        found = await topic_settings(self._source, [cursor.source_topic], (_POLICY, _RETENTION))
        settings = found.get(cursor.source_topic)
        if settings is None:
            return _UNREADABLE
        if "compact" not in settings.get(_POLICY, "compact"):
            return None
        # An invalid value can mean anything, so assume that any tombstone may be lost.
        return max(whole_number(settings.get(_RETENTION, _DEFAULT_RETENTION)), 0)

    async def _search(self, cursor: Cursor, retention: int) -> tuple[int, int]:
        """Write tombstones for all keys that only the mirror has.

        Returns:
            Log end of the source, and the number of keys without a hole for their tombstone.
        """
        lost = cursor.core.lost_tombstones
        lost.forget()
        began, secret = _now(), secrets.token_bytes(16)
        expected: _Expected | None = None
        found = left = 0
        ranges = [KeyRange()]
        while ranges:
            keys = KeySet(ranges.pop(), self._most, secret)
            mirror, source = await self._logs(cursor)
            await self._read(mirror, partial(_add, keys, mirror))
            ranges += keys.left_out
            if expected is None:
                expected = _Expected(mirror.end, source.end, retention, lost.soon)
                await self._read(source, partial(_remove, keys, expected))
                lost.expect(expected.tombstones)
            else:
                await self._read(source, partial(_remove, keys, None))
            keys.discard(lost.expected(cursor.core.log_end))
            while len(keys) and not left:
                missing = _Missing(keys)
                await self._read(mirror, missing.collect)
                if not missing.keys:
                    break  # The mirror's cleaner has already removed the records.
                found += len(missing.keys)
                left += await self._write(cursor, missing.keys, source.end)
        assert expected is not None  # noqa: S101 - there is at least one range
        is_complete = not left and expected.until >= expected.end
        lost.searched(began, expected.until, is_complete=is_complete, took=_now() - began)
        cursor.plan_again()
        log.info("%s: the source deleted %d keys that were on the mirror", cursor.core.name, found)
        return expected.end, left

    async def _write(self, cursor: Cursor, keys: list[bytes], until: int) -> int:
        """Write tombstones into the next holes below an offset. Return the number of keys without a hole."""
        lost = cursor.core.lost_tombstones
        lost.add(keys, until)
        cursor.plan_again()
        await self._until(
            cursor,
            lambda: lost.are_written(cursor.core.log_end) or cursor.core.log_end >= until,
            timeout=_TIMEOUT_SECONDS,
        )
        return lost.give_up()

    async def _logs(self, cursor: Cursor) -> tuple[_Log, _Log]:
        """Return the mirror's log and the source's log, both from the start of the source's log."""
        await self._until(cursor, lambda: cursor.core.log_state is LogState.COPYING, timeout=_TIMEOUT_SECONDS)
        if cursor.fetch.source is None or cursor.prober is None:
            raise ClusterUnavailableError(f"{cursor.core.name} currently has no leader.", side=self._source.side)
        # The cursor can lose both while the source responds.
        node, local_node, key = cursor.fetch.leader, cursor.prober.node, (cursor.source_topic, cursor.index)
        start = (await partitions.log_starts(self._source, node, [key]))[key]
        end = (await partitions.last_stable_offsets(self._source, node, [key]))[key]
        if start.error or end.error:
            raise ClusterUnavailableError(f"The log ends of {key[0]}-{key[1]} cannot be read.", side=self._source.side)
        first = max(start.offset, cursor.core.log_start)
        ours = single_batches.LogOffset(cursor.topic, cursor.topic_id, cursor.index, first)
        theirs = single_batches.LogOffset(cursor.source_topic, cursor.source_topic_id, cursor.index, start.offset)
        return (
            _Log(self._mirror, local_node, ours, cursor.core.log_end),
            _Log(self._source, node, theirs, end.offset),
        )

    async def _read(self, log: _Log, take: Callable[[list[Batch]], None]) -> None:
        """Pass the batches of a log to a function, in order.

        The function runs in a thread. After each call, sleep for as long as the call took.
        """
        loop = asyncio.get_running_loop()
        is_limited = log.cluster is self._source

        async def obey(size: int, throttle_ms: int) -> None:
            await asyncio.sleep(pause(throttle_ms))
            if is_limited:
                self._throttle.consume(size)
                await self._throttle.wait()

        async for batches in committed_batches(log.cluster, log.node, log.start, log.end, obey):
            began = loop.time()
            await asyncio.to_thread(take, batches)
            await asyncio.sleep(loop.time() - began)

    async def _until(self, cursor: Cursor, condition: Callable[[], bool], timeout: float = inf) -> None:
        """Wait until a condition is met.

        Raises:
            _GoneError: This process does not copy the partition any more.
            ClusterUnavailableError: Nothing was written to the partition for `timeout` seconds.
        """
        loop = asyncio.get_running_loop()
        log_end, moved_at = cursor.core.log_end, loop.time()
        while not condition():
            if cursor.is_ending:
                raise _GoneError
            if cursor.core.log_end != log_end:
                log_end, moved_at = cursor.core.log_end, loop.time()
            elif loop.time() - moved_at > timeout:
                raise ClusterUnavailableError(f"{cursor.core.name} makes no progress.", side=self._mirror.side)
            await asyncio.sleep(_POLL_SECONDS)


class _Missing:
    """Keys whose digests remain in a set. Their number is limited by the available memory."""

    def __init__(self, digests: KeySet) -> None:
        self.keys: list[bytes] = []
        self._digests = digests
        self._room = _MAX_KEY_BYTES

    def collect(self, batches: Iterable[Batch]) -> None:
        """Collect the keys from batches of the mirror."""
        for batch in batches:
            for _, key, _ in record.keys(batch):
                if self._room > 0 and self._digests.remove(key):
                    self.keys.append(key)
                    self._room -= len(key) + _BESIDE_A_KEY


def _add(keys: KeySet, log: _Log, batches: Iterable[Batch]) -> None:
    """Add the keys of the mirror's batches."""
    for batch in batches:
        keys.update(
            (key, is_tombstone)
            for offset, key, is_tombstone in record.keys(batch)
            if log.start.offset <= offset < log.end
        )


def _remove(keys: KeySet, tombstones: _Expected | None, batches: Iterable[Batch]) -> None:
    """Remove the keys of the source's batches."""
    for batch in batches:
        for offset, key, is_tombstone in record.keys(batch):
            keys.discard((key,))
            if tombstones is not None:
                tombstones.add(batch, offset, key, is_tombstone=is_tombstone)


def _is_over(end: float) -> bool:
    return time.monotonic() >= end


def _is_past(cursor: Cursor, end: int) -> bool:
    return cursor.core.log_end >= end or cursor.core.lost_tombstones.is_sought


def _now() -> int:
    return time.time_ns() // 1_000_000
