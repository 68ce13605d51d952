"""Status of a partition that this process mirrors."""

from collections.abc import Collection, Iterable
from enum import StrEnum
from functools import reduce
from typing import NamedTuple

from clusterlink_engine.core.events import LogState
from clusterlink_engine.model.lag import Heard, PartitionLag, TopicLag, silence_ms, total
from clusterlink_engine.model.quotas import READ_QUOTA, WRITE_QUOTA
from clusterlink_engine.replication.cursor import Cursor

RECENTLY = -1
"""Replaces a recent `heard_at` in reports, so that the status of an idle partition does not change all the time."""


class Blocker(StrEnum):
    """Reason why a partition cannot be copied at the moment. It continues by itself when the reason is gone."""

    NO_SOURCE_LEADER = "NO_SOURCE_LEADER"
    """The source has no leader for the partition."""
    FETCH_REFUSED = "FETCH_REFUSED"
    """The source rejects fetches, or does not respond to them."""
    NO_MIRROR_LEADER = "NO_MIRROR_LEADER"
    """The cluster with the mirror has no available leader for the partition."""
    STATE_NOT_WRITABLE = "STATE_NOT_WRITABLE"
    """The state topic cannot be written, and has to be before the next batch."""
    DISK_FULL = "DISK_FULL"
    """A disk with a replica of the mirror is nearly full."""
    WRITE_REFUSED = "WRITE_REFUSED"
    """The cluster with the mirror rejects the next batch."""
    OPEN_TRANSACTION = "OPEN_TRANSACTION"
    """All missing records are behind an open transaction at the source."""


class PartitionStatus(NamedTuple):
    """Status of a partition at one point in time. Unknown offsets are -1.

    Attributes:
        log_state: Name of the core's state (LogState).
        log_start: Log start of the mirror.
        log_end: Acknowledged log end of the mirror.
        began_at: Log end of the mirror when this process became the owner of the partition.
        fetch_offset: Offset at which the next fetch starts.
        source_high_watermark: High watermark in the last response of the source.
        source_last_stable: Last stable offset in the last response of the source.
        waits_for_transaction: Whether the mirror waits only for the end of an open transaction at the source.
        is_seeding: Whether the mirror starts with fillers, or will get such fillers. It can still finish.
            The process then deletes the fillers first, without the source, and sets `is_finished` afterwards.
        has_source: Whether the source has a leader, or this is still unknown.
        has_sink: Whether the mirror has a leader that responds, or this is still unknown.
        fetch_error: Kafka's error code of the last fetch, or 0 if it succeeded.
        write_error: Kafka's error code of the last refused batch, or 0 after a batch was appended.
        offsets_filled: Number of offsets that this process has filled with markers or empty transactions.
        is_settled: Whether both logs have been read, or the failure of the partition is stored.
        bulk_until: Offset below which the gaps of a compacted topic are filled with records.
        fills_holes: Whether holes are filled with such records at any offset.
        gap_fillers_end: Offset after the last batch with such records, or 0 if this process wrote none.
        write_limit: No batch or gap that ends above this offset is written. -1 means no limit.
        waits_at: End offset of the next portion if only `write_limit` prevents its writing. Otherwise -1.
        is_finished: Whether the mirroring has ended, after which the link never writes again.
        fillers_may_return: Whether a crash of the mirror's brokers could restore deleted fillers.
        behind_since: Time since which the mirror has been behind, in milliseconds since 1970. 0 if it is not
            behind.
        waits_for_state: Whether writes wait because required data cannot be stored in the state topic.
        heard_at: Time at which the source was last heard, in milliseconds since 1970. 0 if it was never heard.
        records_written: Number of records that this process has written to the mirror.
        asks_source: Whether the source is asked for records. See `Cursor.asks_source`.
        end_since: Time since which the source has had its log end, as far as this process has seen. 0 if unknown.
        end_has_moved: Whether this process has seen a write to the source. Then `end_since` is the time of the last one.
        is_slowed: Whether its backlog is slowed down for clients of the destination.
        awaits_responses: Whether the end of the mirroring waits for requests in flight.
        bytes_written: Size of the records that this process has written to the mirror.
        fillers_until: Offset below which the mirror gets fillers instead of the source's records.
        quota: Name of the brokers' quota that delays the partition. Empty if none does.
        waits_for_disk: Whether writes wait because a disk is nearly full.
        is_catching_up: Whether the mirror still lacks records that the source had when this process first asked.
    """

    log_state: str
    log_start: int
    log_end: int
    began_at: int
    fetch_offset: int
    source_high_watermark: int
    source_last_stable: int
    waits_for_transaction: bool
    is_seeding: bool
    has_source: bool
    has_sink: bool
    fetch_error: int
    write_error: int
    offsets_filled: int
    is_settled: bool
    bulk_until: int
    fills_holes: bool
    gap_fillers_end: int
    write_limit: int
    waits_at: int
    is_finished: bool
    fillers_may_return: bool
    behind_since: int
    waits_for_state: bool = False
    heard_at: int = 0
    records_written: int = 0
    asks_source: bool = True
    end_since: int = 0
    end_has_moved: bool = False
    is_slowed: bool = False
    awaits_responses: bool = False
    bytes_written: int = 0
    fillers_until: int = 0
    quota: str = ""
    waits_for_disk: bool = False
    is_catching_up: bool = False

    @property
    def is_copying(self) -> bool:
        """Whether the log end of the mirror is known, and batches are appended."""
        return self.log_state == LogState.COPYING.value

    def lag(self, recently: int = 0) -> PartitionLag | None:
        """Return the lag, or None if it is unknown. `recently` is the time for which `RECENTLY` stands."""
        heard_at = recently if self.heard_at == RECENTLY else self.heard_at
        if self.log_end < 0 or self.source_high_watermark < 0 or not heard_at:
            return None
        return PartitionLag(self.log_end, self.source_high_watermark, self.behind_since, heard_at, self.fillers_until)

    @property
    def has_failed(self) -> bool:
        """Whether the partition has failed permanently."""
        return self.log_state == LogState.FAILED.value

    @property
    def blocked_by(self) -> Blocker | None:
        """Reason why the mirror cannot continue at the moment. None if it can, or never will."""
        if self.has_failed or self.is_finished:
            return None
        reasons = (
            (not self.has_source, Blocker.NO_SOURCE_LEADER),
            (self.fetch_error, Blocker.FETCH_REFUSED),
            (not self.has_sink, Blocker.NO_MIRROR_LEADER),
            (self.waits_for_state, Blocker.STATE_NOT_WRITABLE),
            (self.waits_for_disk, Blocker.DISK_FULL),
            (self.write_error, Blocker.WRITE_REFUSED),
            (self.waits_for_transaction, Blocker.OPEN_TRANSACTION),
        )
        return next((blocker for applies, blocker in reasons if applies), None)


class Silence(NamedTuple):
    """Time without writes to a source topic. Times are in milliseconds since 1970, and 0 if unknown.

    Attributes:
        since: Time since which no partition has been written, as far as the engine has seen.
        last_write: Time of the last write that the engine has seen.
    """

    since: int
    last_write: int


def silence_of(statuses: Collection[PartitionStatus]) -> Silence:
    """Return the silence of the partitions of one source topic."""
    return Silence(
        max((status.end_since for status in statuses), default=0),
        max((status.end_since for status in statuses if status.end_has_moved), default=0),
    )


class CopyStatus(NamedTuple):
    """Sum of several partitions of a mirror topic, for overviews. It is computed often, so it is small.

    Attributes:
        lag: Lag of the partitions.
        known_partitions: Number of partitions whose lag is known.
        records_written: Number of records that the process has written to the partitions that it has.
        heard: Last responses of the source, or None if it is asked for none of the partitions.
        position: Sum of the log ends of the mirror. It changes with each record and gap.
        behind_transactions: Number of partitions that wait only for an open transaction at the source.
        unwritable: Number of partitions whose mirror has no leader that responds.
        slowed: Number of partitions whose backlog is slowed down for clients of the destination.
        bytes_written: Size of the records that the process has written.
        quotas: Values of `PartitionStatus.quota` that are not empty.
        without_room: Number of partitions that wait because a disk is nearly full.
    """

    lag: TopicLag
    known_partitions: int
    records_written: int
    heard: Heard | None
    position: int = 0
    behind_transactions: int = 0
    unwritable: int = 0
    slowed: int = 0
    bytes_written: int = 0
    quotas: Collection[str] = ()
    without_room: int = 0


def copy_status_at(cursors: Iterable[Cursor], now: int) -> CopyStatus:
    """Add up the lags of cursors as `copy_status_over` does, without a status for each cursor.

    `now` is in milliseconds since 1970.
    """
    written = position = behind_transactions = unwritable = slowed = size = without_room = 0
    first_heard, last_heard = now + 1, -1
    lags: list[PartitionLag | None] = []
    quotas: set[str] = set()
    for cursor in cursors:
        core, lag = cursor.core, cursor.fetch.lag
        written += cursor.write.written.records
        size += cursor.write.written.size
        log_end, source_end, heard_at = core.log_end, core.source_high_watermark, lag.heard_at
        position += log_end
        unwritable += not _has_sink(cursor)
        quotas.add(_quota(cursor))
        if cursor.asks_source:
            silent_since = now - silence_ms(heard_at, now)
            first_heard, last_heard = min(first_heard, silent_since), max(last_heard, silent_since)
        if log_end < 0 or source_end < 0 or not heard_at:
            lags.append(None)
            continue
        lags.append(PartitionLag(log_end, source_end, lag.since(log_end), heard_at, core.fillers_until))
        if source_end > log_end:
            behind_transactions += core.waits_for_transaction
            slowed += _is_slowed(cursor)
            without_room += cursor.write.waits_for_disk
    found, heard = total(lags, now), Heard(first_heard, last_heard) if last_heard >= 0 else None
    known = len(lags) - found.unknown_partitions
    return CopyStatus(
        found,
        known,
        written,
        heard,
        position,
        behind_transactions,
        unwritable,
        slowed,
        size,
        quotas - {""},
        without_room,
    )


def copy_status_over(statuses: Collection[PartitionStatus], now: int, recently: int = 0) -> CopyStatus:
    """Add up the lags of statuses. `now` is in milliseconds since 1970. See `PartitionStatus.lag` for `recently`."""
    lag = total((status.lag(recently) for status in statuses), now)
    written = sum(status.records_written for status in statuses)
    # Late reports say nothing about the source, so it does not count as silent because of them.
    asked = (status.heard_at for status in statuses if status.asks_source)
    times = [now if heard_at == RECENTLY else now - silence_ms(heard_at, now) for heard_at in asked]
    heard = Heard(min(times), max(times)) if times else None
    position, behind_transactions = (
        sum(status.log_end for status in statuses),
        sum(status.waits_for_transaction for status in statuses),
    )
    unwritable = sum(not status.has_sink for status in statuses)
    known, slowed = len(statuses) - lag.unknown_partitions, sum(status.is_slowed for status in statuses)
    size = sum(status.bytes_written for status in statuses)
    quotas = {status.quota for status in statuses if status.quota}
    without_room = sum(status.waits_for_disk for status in statuses)
    return CopyStatus(
        lag, known, written, heard, position, behind_transactions, unwritable, slowed, size, quotas, without_room
    )


class Glance(NamedTuple):
    """Summary of several partitions, for the state of a mirror topic. It is computed often, so it is small.

    Attributes:
        is_readable: Whether no partition is known to be unavailable at the source.
        is_seeding: Whether a mirror starts with fillers, or will get such fillers.
    """

    is_readable: bool
    is_seeding: bool

    def beside(self, other: "Glance") -> "Glance":
        """Combine two summaries."""
        return Glance(self.is_readable and other.is_readable, self.is_seeding or other.is_seeding)


NOTHING = Glance(is_readable=True, is_seeding=False)


def glance_at(cursors: Iterable[Cursor]) -> Glance:
    """Summarize cursors. Build a full status only for those that can change the result."""
    found = NOTHING
    for cursor in cursors:
        is_seeding = cursor.core.is_seeding or cursor.fillers_may_return
        if cursor.fetch.retry.error or (cursor.fetch.source is None and cursor.lookup.at_source) or is_seeding:
            found = found.beside(_glance_of(status_of(cursor)))
    return found


def glance_over(statuses: Iterable[PartitionStatus]) -> Glance:
    """Summarize statuses."""
    return reduce(Glance.beside, map(_glance_of, statuses), NOTHING)


def _glance_of(status: PartitionStatus) -> Glance:
    return Glance(status.has_source and not status.fetch_error, status.is_seeding or status.fillers_may_return)


def status_of(cursor: Cursor) -> PartitionStatus:
    """Return the current status of a cursor."""
    core = cursor.core
    waits_at = cursor.write.waits_at
    return PartitionStatus(
        log_state=core.log_state.value,
        log_start=core.log_start,
        log_end=core.log_end,
        began_at=core.began_at,
        fetch_offset=core.fetch_offset,
        source_high_watermark=core.source_high_watermark,
        source_last_stable=core.source_last_stable,
        waits_for_transaction=core.waits_for_transaction,
        is_seeding=core.is_seeding,
        has_source=cursor.fetch.source is not None or not cursor.lookup.at_source,
        has_sink=_has_sink(cursor),
        fetch_error=cursor.fetch.retry.error,
        write_error=cursor.write.refusal.code,
        offsets_filled=cursor.write.written.offsets_filled,
        is_settled=cursor.settled.is_set(),
        bulk_until=core.gaps.bulk_until,
        fills_holes=core.gaps.fills_holes,
        gap_fillers_end=core.gaps.fillers_end,
        write_limit=-1 if core.write_limit is None else core.write_limit,
        waits_at=-1 if waits_at is None else waits_at,
        is_finished=cursor.finishing.is_done,
        fillers_may_return=cursor.fillers_may_return,
        behind_since=cursor.fetch.lag.since(core.log_end),
        waits_for_state=core.waits_for_store and cursor.is_unstorable,
        heard_at=cursor.fetch.lag.heard_at,
        records_written=cursor.write.written.records,
        asks_source=cursor.asks_source,
        end_since=cursor.fetch.lag.end_since,
        end_has_moved=cursor.fetch.lag.has_moved,
        is_slowed=_is_slowed(cursor),
        awaits_responses=core.is_finishing and core.has_flights,
        bytes_written=cursor.write.written.size,
        fillers_until=core.fillers_until,
        quota=_quota(cursor),
        waits_for_disk=cursor.write.waits_for_disk,
        is_catching_up=core.log_end < cursor.fetch.lag.first_end,
    )


def _quota(cursor: Cursor) -> str:
    core, sink, source = cursor.core, cursor.write.sink, cursor.fetch.source
    if sink is not None and core.log_end < core.fetch_offset and sink.quota.is_exceeded:
        return WRITE_QUOTA
    return READ_QUOTA if source is not None and source.quota.is_exceeded and not cursor.is_ending else ""


def _has_sink(cursor: Cursor) -> bool:
    if cursor.write.sink is None:
        return not cursor.lookup.at_mirror
    return cursor.prober is None or cursor.prober.is_reachable


def _is_slowed(cursor: Cursor) -> bool:
    return cursor.write.sink is not None and cursor.write.sink.clients.slows(cursor)
