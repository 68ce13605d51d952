"""Pause the partitions that have a replica on a disk that is nearly full, because a broker dies when it is.

A copy can write gigabytes between two looks at fixed times. So each look allows a part of the room that it has found,
and writes wait for the next look when they have used that up.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from math import inf
from time import monotonic

from clusterlink_engine.admin.log_dirs import disks
from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.printable import byte_size
from clusterlink_engine.model.disks import Disk
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.types import TopicPartition

log = logging.getLogger(__name__)

# Other processes write too.
_SHARE_OF_ROOM = 1 / 8
_FIRST_BYTES = 1024 * 1024

# Time between two looks while something is written or paused, and the time limit for a broker.
_LOOK_SECONDS, _RESPONSE_SECONDS = 2.0, 2.0

# Time limit for the list of all partitions of a broker.
_LISTING_SECONDS = 15.0

# Time between two looks while only the writes in flight use up the room.
_SOON_SECONDS = 0.05

# Pause after a broker has reported no disks. It may log each refusal.
_SILENT_SECONDS = 300.0


class DiskGuard:
    """Guard of the disks of one cluster."""

    def __init__(
        self, cluster: Cluster, min_free: int | None, in_flight: Callable[[], int], on_room: Callable[[], None]
    ) -> None:
        """Start without any knowledge.

        Args:
            cluster: Cluster of the mirror topics.
            min_free: Value of the setting. See `Disk.room`.
            in_flight: Returns the bytes that were sent, and are not acknowledged yet.
            on_room: Called when writes that had to wait may be allowed.
        """
        self._cluster, self._min_free, self._on_room = cluster, min_free, on_room
        self._in_flight, self._unseen = in_flight, 0
        self._allowed: float = inf if min_free == 0 else _FIRST_BYTES
        self._look_at = inf if min_free == 0 else 0.0
        self._disks: dict[int, Sequence[Disk]] = {}
        self._silent_until: dict[int, float] = {}
        self._unlisted: set[int] = set()  # Brokers with a full disk whose partitions are unknown.
        self._full: Collection[TopicPartition] = ()
        self._is_due = asyncio.Event()

    def is_full(self, key: TopicPartition) -> bool:
        """Return whether a partition is paused."""
        return key in self._full

    def allows(self, key: TopicPartition) -> bool:
        """Return whether a batch may be written to a partition now."""
        return self._allowed > 0 and key not in self._full

    def written(self, size: int) -> None:
        """Register a batch."""
        self._allowed -= size
        self._unseen += size
        if self._allowed <= 0 or monotonic() > self._look_at:
            self._is_due.set()

    async def run(self) -> None:
        """Look at the disks whenever that is due, until cancelled."""
        while True:
            await wait_for(self._is_due, _SOON_SECONDS if self._allowed <= 0 else _LOOK_SECONDS if self._full else None)
            nodes, self._unseen = self._cluster.brokers, self._in_flight()
            await asyncio.gather(
                *(self._read(node) for node in nodes if monotonic() > self._silent_until.get(node, -inf))
            )
            self._disks = {node: found for node, found in self._disks.items() if node in nodes}
            rooms = [(disk.room(self._min_free), disk) for found in self._disks.values() for disk in found]
            full = {key for room, disk in rooms if room <= 0 for key in disk.partitions}
            if full and not self._full:
                disk = min(rooms, key=lambda each: each[0])[1]
                text = "copying pauses, because a disk of broker %d of the %s cluster has only %s free"
                log.warning(text, disk.node, self._cluster.side, byte_size(disk.free))
            had_to_wait, self._full = self._allowed <= 0 or full != set(self._full), full
            # A new partition can be on a full disk, and only the next look shows that.
            least = min((room if room > 0 else disk.free for room, disk in rooms), default=inf)
            self._unlisted.intersection_update(nodes)
            self._allowed = 0 if self._unlisted else max(least * _SHARE_OF_ROOM, _FIRST_BYTES) - self._unseen
            self._look_at = monotonic() + _LOOK_SECONDS
            self._is_due.clear()
            if had_to_wait and self._allowed > 0:
                self._on_room()

    async def _read(self, node: int) -> None:
        with suppress(KafkaError, TimeoutError):  # Its last response counts.
            found = await asyncio.wait_for(disks(self._cluster, node), _RESPONSE_SECONDS)
            if not found:
                self._silent_until[node] = monotonic() + _SILENT_SECONDS
            if any(disk.room(self._min_free) <= 0 for disk in found):
                if not any(disk.partitions for disk in self._disks.get(node, ())):
                    self._allowed, self._disks[node] = 0, found
                    self._unlisted.add(node)
                found = await asyncio.wait_for(disks(self._cluster, node, with_partitions=True), _LISTING_SECONDS)
            self._disks[node] = found
            self._unlisted.discard(node)
