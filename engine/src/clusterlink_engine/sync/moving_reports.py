"""Errors of groups that move between two active sites. Pure."""

from collections.abc import Collection, Iterator, Mapping

from clusterlink_engine.base.printable import duration, quoted_name, some_of
from clusterlink_engine.model.two_sites import Verdict
from clusterlink_engine.sync.task import (
    CONSUMER_GROUP_IN_USE_ERROR,
    LEFT_ALONE,
    OFFSETS_DIFFER,
    OFFSETS_NOT_RETURNED,
    TaskError,
    task_error,
)
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import broker_error
from clusterlink_engine.wire.protocol.types import TopicPartition


def of_verdicts(group: str, verdicts: Mapping[TopicPartition, Verdict]) -> Iterator[TaskError]:
    """Yield what an operator has to know about the verdicts for a group."""

    def having(verdict: Verdict) -> list[TopicPartition]:
        return [key for key, found in verdicts.items() if found is verdict]

    if having(Verdict.BOTH_WORK):
        text = (
            f"The group {quoted_name(group)} has members at both sites, so none of its "
            "offsets are copied. Stop it at one of them."
        )
        yield TaskError(CONSUMER_GROUP_IN_USE_ERROR, text, is_retriable=False)
    if partitions := having(Verdict.CONFLICT):
        yield conflict(group, partitions)
    if partitions := having(Verdict.NOT_EXACT):
        text = (
            f"The group {quoted_name(group)} has passed offsets of {_some(partitions)} at "
            "which only the other site has the records, so "
            "its offsets there stay as they are. Run it at the other site until it has processed these records. It will "
            "repeat the later ones."
        )
        yield TaskError(OFFSETS_NOT_RETURNED, text, is_retriable=False, ends_with_mirroring=True)
    if partitions := having(Verdict.DELETED_ON_MIRROR):
        text = (
            f"The offsets of the group {quoted_name(group)} on {_some(partitions)} were "
            "deleted at this site, but not at the other one. "
            "Delete them there too. Otherwise they return with its next commit there."
        )
        yield TaskError(OFFSETS_DIFFER, text, is_retriable=False)
    if partitions := having(Verdict.DELETED_ON_SOURCE):
        text = (
            f"The group {quoted_name(group)} has offsets on {_some(partitions)} only at "
            "this site. Delete them if it is to start again."
        )
        yield TaskError(LEFT_ALONE, text, is_retriable=False)


def conflict(group: str, partitions: Collection[TopicPartition]) -> TaskError:
    """Return the error of a group whose offsets both sites have changed."""
    text = (
        f"The offsets of the group {quoted_name(group)} on {_some(partitions)} were "
        "changed at both sites, so none are copied. Start the "
        "group at the site that has the right ones, or reset it to the same offsets at both."
    )
    return TaskError(OFFSETS_DIFFER, text, is_retriable=False)


def not_taken(group: str, prefix: str, seconds: float) -> TaskError:
    """Return the error of a group whose changed offsets have not arrived at the other site."""
    text = (
        f"Offsets of the group {quoted_name(group)} have not arrived at the other site "
        f"for more than {duration(seconds)}, so it would "
        "repeat records there. Check that the engine of that site runs this version, that its link has remote_prefix "
        f'"{prefix}" for the group, and that `clusterlink link check` finds nothing there.'
    )
    return TaskError(OFFSETS_NOT_RETURNED, text, ends_with_mirroring=True)


def used_in_drill(group: str) -> TaskError:
    """Return the error of a group whose test consumers still run after a drill."""
    text = (
        f"The group {quoted_name(group)} got members at this site during a drill, so its "
        "offsets here are not copied to the other one. "
        "Stop them. The group then gets the offsets back that it had before the drill."
    )
    return TaskError(CONSUMER_GROUP_IN_USE_ERROR, text, is_retriable=False)


def committing_errors(cluster: Cluster, codes: Mapping[str, int]) -> list[TaskError]:
    """Return an error for each group whose commit a cluster has refused. `codes` are Kafka's error codes."""
    return [
        task_error(broker_error(code, f"Committing offsets of the group {quoted_name(group)}", cluster.side))
        for group, code in codes.items()
    ]


def _some(partitions: Collection[TopicPartition]) -> str:
    return some_of([f"{topic}-{index}" for topic, index in sorted(partitions)], 1)
