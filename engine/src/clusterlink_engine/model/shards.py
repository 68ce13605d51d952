"""Stored records of the engine processes, and of the shards that they may write."""

from collections.abc import Iterable
from zlib import crc32

from pydantic import Field

from clusterlink_engine.model.stored import Named, Stored


class Grant(Stored):
    """Permission of a process to write to the mirror partitions of a shard while its write lease is valid."""

    member_id: str
    """Id of the engine process as a member of the consumer group."""
    generation: int
    """Number that is higher than that of every earlier grant. Markers contain it as the coordinator epoch."""
    settled: bool
    """Whether no write of an earlier owner could be pending in a broker when the grant was given."""


class ShardOwner(Stored):
    """Engine process that has, or had, shards."""

    slot: int
    """Number in its transactional ids. Two live processes never have the same one."""
    host: str
    pid: int
    process: str
    """Result of `process_identity.identity`. On the same machine it shows whether the process has ended."""
    expelled_for: float = 0.0
    """Session timeout in seconds if the leader has removed the process from the group, or was about
    to. Its write lease can last that long afterwards. 0 for other processes, because the group
    coordinator removes them only after their leases have expired."""


class ShardAssignment(Named):
    """Assignment of shards to processes, stored before the processes are notified. There is one record, named "all"."""

    generation: int = 0
    """Generation of the newest grant."""
    grants: dict[int, Grant] = Field(default_factory=dict)
    """Grants by shard. No process writes to a shard without a grant."""
    unsettled: tuple[int, ...] = ()
    """Shards without a grant whose last owner may have a write pending in a broker."""
    lanes: tuple[str, ...] = ()
    """Directions of links whose partitions have shards of their own, because only some processes can take them."""
    workers: dict[str, ShardOwner] = Field(default_factory=dict)
    """Processes by member id: all that have grants, and candidates for new grants."""
    gap_producer_ids: tuple[int, ...] = ()
    """Producer ids of all transactional ids that fill gaps or may have filled some, as `gap_producer_on` returns them."""


def gap_producer_on(link_id: str, producer_id: int) -> int:
    """Return a producer id together with its cluster: the remote one of a link, or the local one if `link_id` is empty.

    Each cluster counts its own ids. So the bits above those of an id say whose it is.
    """
    return (crc32(link_id.encode()) + 1 if link_id else 0) << 64 | producer_id


def gap_producers_on(link_id: str, every: Iterable[int]) -> list[int]:
    """Return the producer ids of one cluster, from results of `gap_producer_on`."""
    base = gap_producer_on(link_id, 0)
    return [each - base for each in every if each >> 64 == base >> 64]
