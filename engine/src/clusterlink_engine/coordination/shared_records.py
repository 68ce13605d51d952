"""Select the records of the state that the leader sends to another process. This module is pure.

Every process gets all links and mirror topics. Only the owner of a partition gets its progress, together with the grant
of its shard. Otherwise each process would decode and keep a record for every partition of the engine.
"""

from collections.abc import Collection, Mapping

from clusterlink_engine.coordination.assignment import shard_of
from clusterlink_engine.model.resources import PartitionProgress, Stored
from clusterlink_engine.state.records import encode, key_of
from clusterlink_engine.state.view import View


def is_for_all(key: str, value: Stored | None) -> bool:
    """Return whether every process needs a record, or has to know that it was deleted (None)."""
    if isinstance(value, PartitionProgress):
        return value.failure is not None  # A failed partition does not count when the read limits are shared.
    return key.startswith(("link/", "mirror/", "partition/"))


def shard_of_record(progress: PartitionProgress) -> int:
    """Return the shard of the partition that a record describes."""
    topic, _, index = progress.name.rpartition("/")
    return shard_of(topic, int(index))


def progress_in(shards: Collection[int], view: View) -> dict[str, Stored]:
    """Return the progress of all partitions in some shards, by key."""
    return {
        key_of("partition", name): progress
        for name, progress in view.partitions.items()
        if shard_of_record(progress) in shards
    }


def encoded(records: Mapping[str, Stored | None]) -> dict[str, str | None]:
    """Return records as a command contains them."""
    return {key: encode(key, value).decode() if value is not None else None for key, value in records.items()}
