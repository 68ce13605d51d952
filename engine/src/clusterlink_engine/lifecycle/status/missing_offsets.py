"""Compare mirror topics with the log ends of their sources."""

from collections.abc import Mapping

from clusterlink_engine.base.printable import counted, some_of
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.wire.error_codes import name_of


def missing_offsets(
    partition_count: int, statuses: Mapping[int, PartitionStatus], source_ends: Mapping[int, int]
) -> tuple[str | None, int]:
    """Return a sentence about the offsets that a mirror topic lacks, and their number.

    The sentence is None if it has all. The number is 0 as long as it is unknown.

    Args:
        partition_count: Number of partitions of the mirror topic.
        statuses: Status of each partition that a process has reported.
        source_ends: Log end of each partition of the source.
    """
    if len(source_ends) != partition_count:
        return "the mirror topic is getting the new partitions of its source", 0
    # How much of these is missing is not known yet.
    unread = [index for index in source_ends if index not in statuses or not statuses[index].is_copying]
    leaderless = [index for index in unread if index in statuses and not statuses[index].has_sink]
    if leaderless:
        partitions = some_of(sorted(leaderless), 1)
        return f"the cluster of the mirror topic has no available leader for partition {partitions}", 0
    rejected = {
        index: statuses[index].write_error for index in unread if index in statuses and statuses[index].write_error
    }
    if rejected:
        partitions = some_of(sorted(rejected), 1)
        why = name_of(rejected[min(rejected)])
        return f"the cluster of the mirror topic rejects the next batch of partition {partitions}: {why}", 0
    if unread:
        return f"the log end of {counted(len(unread), 'partition')} of the mirror topic is being read", 0
    lags = {index: end - statuses[index].log_end for index, end in source_ends.items()}
    behind = [index for index, lag in lags.items() if lag > 0]
    if not behind:
        return None, 0
    blocked = [index for index in behind if statuses[index].waits_for_transaction]
    why = f", {len(blocked)} of which wait for an open transaction" if blocked else ""
    count = sum(lags[index] for index in behind)
    verb = "is" if count == 1 else "are"
    return f"{counted(count, 'offset')} {verb} missing in {counted(len(behind), 'partition')}{why}", count
