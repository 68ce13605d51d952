"""Free disk space of brokers, and how much of it a copy may use. Pure."""

from collections.abc import Collection
from typing import NamedTuple

from clusterlink_engine.base.printable import byte_size

SETTING = "replication.min_free_disk_bytes"

# What stays free without the setting: a share of each disk, up to a size.
_DEFAULT_SHARE, _DEFAULT_BYTES = 0.05, 10 * 2**30


class Disk(NamedTuple):
    """Disk of a broker, with its free and total bytes, and those of its partitions that were asked for."""

    node: int
    free: int
    total: int
    partitions: Collection[tuple[str, int]] = ()

    def room(self, min_free: int | None) -> int:
        """Return the bytes that may still be copied to it. `min_free` is the value of the setting."""
        return self.free - (min(int(self.total * _DEFAULT_SHARE), _DEFAULT_BYTES) if min_free is None else min_free)


class Space(NamedTuple):
    """Bytes that all replicas of a copy need, and the room that they have. `room` is None if no broker reports it."""

    needed: float
    room: float | None
    replicas: int

    @classmethod
    def of(cls, size: float, partitions: int, replicas: int, rooms: Collection[int]) -> "Space":
        """Compare a copy with the room on each disk. Kafka spreads replicas evenly, so the fullest disk decides."""
        room = max(min(rooms), 0) * min(len(rooms), partitions * replicas) if rooms else None
        return cls(size * replicas, room, replicas)

    @property
    def is_lacking(self) -> bool:
        """Whether the copy is known not to fit."""
        return self.room is not None and self.needed > self.room

    @property
    def text(self) -> str:
        """Sentences for users. Empty if the copy fits."""
        if self.room is None:
            return (
                "It is unknown whether it fits on the disks: the brokers have reported no free space, which needs Kafka 3.3 "
                "and DESCRIBE on the cluster. Without that, nothing stops it before they are full."
            )
        if not self.is_lacking:
            return ""
        replicas = f" for {self.replicas} replicas" if self.replicas > 1 else ""
        return (
            f"It does not fit on the disks: it needs {byte_size(self.needed)}{replicas}, and they have room for "
            f"{byte_size(self.room)}. Copying will pause before they are full."
        )
