"""Sentences that explain what a mirror topic is waiting for."""

from collections.abc import Collection, Mapping, Sequence
from datetime import UTC, datetime

from clusterlink_engine.base.errors import KafkaError, Side
from clusterlink_engine.base.printable import duration, some_of
from clusterlink_engine.model.lag import SILENT_MS
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.quotas import quota_text
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.replication.status import Blocker, PartitionStatus
from clusterlink_engine.wire.error_codes import Code, name_of

# A rate that was measured over a shorter time is unreliable.
_RATE_SECONDS = 2.0


def promoting(error: KafkaError | None, heard_at: int, now: int, waits_for: str | None) -> str:
    """Return what a promote or reverse waits for. The text is never empty, because the first look may take long.

    Args:
        error: Reason why the remote cluster is unavailable, or None.
        heard_at: Time at which the source was last heard, in milliseconds since 1970; 0 if never.
        now: Current time, in the same unit.
        waits_for: Result of the last look at the source, or None.
    """
    if error is not None:
        return f"the remote cluster is unavailable: {error}"
    if heard_at and now - heard_at > SILENT_MS:
        since = datetime.fromtimestamp(heard_at / 1000, UTC)
        return f"the source has not responded since {since:%H:%M:%S} UTC; a failover does not wait for it"
    return waits_for or "checking that the mirror has all records of the source"


Statuses = Mapping[int, PartitionStatus]


def state_detail(
    state: MirrorTopicState, mirror: MirrorTopic, failed: Collection[int], statuses: Statuses, seconds: float | None
) -> str:
    """Return what the mirror topic is waiting for. The text is empty if the state needs no explanation.

    Args:
        state: Current state of the mirror topic.
        mirror: Stored record of the mirror topic.
        failed: Partitions that failed permanently.
        statuses: Status of the partitions that are being mirrored.
        seconds: Time since the mirror topic entered the state. None if it does not move, so that no time is estimated.
    """
    if state in (MirrorTopicState.SEEDING, MirrorTopicState.PENDING_RESTORE):
        return "; ".join(filter(None, [_seeding(mirror, statuses, seconds), _quotas(mirror, statuses)]))
    if state is MirrorTopicState.SOURCE_UNAVAILABLE:
        return _unreadable(statuses)
    if state is MirrorTopicState.FAILED:
        rest = "the others continue" if len(failed) < mirror.partition_count else "nothing is mirrored"
        return f"{len(failed)} of {mirror.partition_count} partitions failed; {rest}"
    is_copied = state in (MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED)
    return (_blockage(mirror, statuses) or _quotas(mirror, statuses)) if is_copied else ""


def _quotas(mirror: MirrorTopic, statuses: Statuses) -> str:
    quotas = sorted({status.quota for status in statuses.values() if status.quota})
    return "; ".join(quota_text(quota, mirror.direction) for quota in quotas)


def _seeding(mirror: MirrorTopic, statuses: Statuses, seconds: float | None) -> str:
    targets = {index: _seeded_until(mirror, index, status) for index, status in statuses.items()}
    total = sum(targets.values())
    done = sum(min(max(statuses[index].log_end, 0), target) for index, target in targets.items())
    before = sum(min(max(statuses[index].began_at, 0), target) for index, target in targets.items())
    if done < total:
        sentence = f"seeding: {done:,} of {total:,} offsets"
        if done <= before or seconds is None or seconds < _RATE_SECONDS:
            return sentence
        return f"{sentence}, about {duration(seconds * (total - done) / (done - before))} left"
    if total:
        return "seeding: all fillers are written; waiting for the brokers to delete them"
    if any(status.fillers_may_return for status in statuses.values()):
        return "seeding: the fillers are deleted; waiting up to a minute for the brokers to write this to disk"
    return ""


def _seeded_until(mirror: MirrorTopic, index: int, status: PartitionStatus) -> int:
    """Return the offset below which a partition is filled with records that consumers must not see."""
    if mirror.phase is Phase.SEEDING:
        return max(mirror.origin.first_offsets.get(index, 0), mirror.seed.seed_until.get(index, 0))
    # Retention of the source has deleted records that were not mirrored yet.
    return status.fetch_offset if status.is_seeding else 0


def _unreadable(statuses: Statuses) -> str:
    without_leader = _blocked_by(Blocker.NO_SOURCE_LEADER, statuses)
    if without_leader:
        return f"the source has no leader for {_partitions(without_leader)}"
    refused = _blocked_by(Blocker.FETCH_REFUSED, statuses)
    if not refused:
        return ""
    first = statuses[refused[0]].fetch_error
    if first == Code.NETWORK_EXCEPTION:  # The engine's own code for a fetch without a response.
        return f"the source does not respond to fetches of {_partitions(refused)}"
    return f"the source rejects fetches of {_partitions(refused)}: {name_of(first)}"


def _blocked_by(blocker: Blocker, statuses: Statuses) -> list[int]:
    return sorted(index for index, status in statuses.items() if status.blocked_by is blocker)


def _blockage(mirror: MirrorTopic, statuses: Statuses) -> str:
    away = _blocked_by(Blocker.NO_MIRROR_LEADER, statuses)
    if away:
        side = Side.LOCAL if mirror.direction is Direction.REMOTE_TO_LOCAL else Side.REMOTE
        return f"the {side} cluster has no available leader for {_partitions(away)}"
    waiting = _blocked_by(Blocker.STATE_NOT_WRITABLE, statuses)
    if waiting:
        return f"{_partitions(waiting)} cannot continue until the state topic is writable again"
    if full := _blocked_by(Blocker.DISK_FULL, statuses):
        return f"a disk with a replica of {_partitions(full)} is nearly full"
    refused = _blocked_by(Blocker.WRITE_REFUSED, statuses)
    if refused:
        error = name_of(statuses[refused[0]].write_error)
        return f"the mirror's cluster rejects the next batch of {_partitions(refused)}: {error}"
    waiting = _blocked_by(Blocker.OPEN_TRANSACTION, statuses)
    if not waiting:
        return ""
    first, *others = waiting
    offset = statuses[first].source_last_stable
    sentence = f"waiting for an open transaction at the last stable offset {offset:,} of partition {first}"
    return f"{sentence}; the same applies to {_partitions(others)}" if others else sentence


def _partitions(indexes: Sequence[int]) -> str:
    return f"partition {some_of(sorted(indexes), 1)}"
