"""Fetch from one broker of the source cluster, for some of the cursors.

One request is in flight at a time. The next one is sent while the records of the last response are
written to the mirrors.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from time import monotonic, time_ns
from typing import NamedTuple

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin import single_batches
from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import ClusterTimeoutError, KafkaError, ProtocolViolationError
from clusterlink_engine.base.retries import Backoff, Delays
from clusterlink_engine.replication.aborted import Transactional, completed
from clusterlink_engine.replication.continuity import Continuity
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.fetch_sizes import FetchLimits, FetchSizes
from clusterlink_engine.replication.intake import process_response
from clusterlink_engine.replication.lag import Contact
from clusterlink_engine.replication.memory_budget import Budget, Frame
from clusterlink_engine.replication.remote_reads import REMOTE_WAIT_MS, STUCK_ACTIVITY, STUCK_CAUSE, RemoteReads
from clusterlink_engine.replication.throttle import LONG_THROTTLE_MS, Quota, Throttle
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import Code, is_moved, name_of
from clusterlink_engine.wire.metadata import NO_TOPIC_ID
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.protocol.fetch_session import FetchRequest, FetchSession
from clusterlink_engine.wire.records import batch, old_formats
from clusterlink_engine.wire.records.portions import extra_bytes
from clusterlink_engine.wire.records.transactions import has_transactions

log = logging.getLogger(__name__)

# Memory by which all responses together may exceed the budget. Each broker can be asked while there is free
# memory, and then respond with one batch of up to 128 MiB.
_MAX_EXCESS = fetch.largest_response(0)

# Partitions that are missing in a request have to be added soon. A long poll for the other partitions
# would delay them, so the broker may wait only this long. This applies while a partition is omitted
# because the memory is full. It also applies for one second after a partition was added whose mirror
# has no known log end yet.
_SHORT_WAIT_MS = 10
_COMING_SECONDS = 1.0

# A partition that moves to another leader or engine process waits for the fetch in flight, and so do its clients.
_AWAITED_WAIT_MS = 100

# A broker looks at all partitions of a session for each request, also at idle ones. So the wait for coming partitions
# is this much longer for each of them. Otherwise empty responses would take a whole core of the broker.
_COMING_WAIT_MS_EACH = 0.025

# A fetch that took longer is followed by one with a short wait. The source counts as heard when a fetch is sent, so
# the lag of an idle partition would otherwise become as old as two long polls.
_CONFIRM_SECONDS = 1.0

# A response is decoded in a thread if it may contain more partitions than this. The second value is the
# minimum size of a partition in a response.
_DECODED_AT_ONCE = 5000
_MIN_PARTITION_BYTES = 35

# Seconds between two checks whether there is memory for omitted partitions, plus seconds for each of
# these partitions. A partition that reports free memory itself is checked at once.
_LOOK_AGAIN_SECONDS = 0.01
_LOOK_AGAIN_SECONDS_EACH = 20e-6

# After a response with fewer bytes, the next request waits for this time. If single records arrive
# often, one request then fetches several of them. This saves work, because each request costs time in
# three processes: at 1,000 single records per second, a third of the CPU time. A wait of 5 ms adds
# latency without a measurable gain. A record that arrives after a longer pause is not delayed.
_SMALL_RESPONSE_BYTES = 64 * 1024
_GATHER_SECONDS = 0.003

# A partition has a backlog if its source has had the next record for this time, and one fetch was not enough.
_BACKLOG_MS = 1000


class _Pause(NamedTuple):
    """Pause before the next fetch: the broker's throttle time, and the earliest time on the loop's clock."""

    throttle_ms: int
    until: float


class Source:
    """Fetch loop of one source broker.

    Before each request, it evaluates only the cursors that reported a change. So idle partitions cost
    nothing.

    Attributes:
        node: Node id of the broker.
        quota: Its quota for fetches.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        budget: Budget,
        throttle: Throttle,
        limits: FetchLimits,
        on_moved: Callable[[], None],
        destination: Cluster | None = None,
        *,
        is_awaited: bool = False,
    ) -> None:
        """Start without cursors. If clients wait for their records, the limits of the bandwidth do not apply."""
        self.node = node
        self.quota = Quota()
        self._is_awaited = is_awaited
        self._rack = ""  # A leader that gets one would refer to a follower instead of returning records.
        self._throttle = throttle
        self._limits = limits
        self._sizes = FetchSizes(limits, cluster.timeout)
        self._reads: RemoteReads[Cursor] = RemoteReads()
        self._cluster = cluster
        self._budget = budget
        self._on_moved = on_moved
        self._destination = destination
        # Only set if the broker cannot report each re-created topic and each truncated log.
        self._continuity: Continuity | None = None
        self._lacks_ids = False
        self._cursors: dict[tuple[str, int], Cursor] = {}
        self._changed: dict[Cursor, None] = {}
        # Cursors that are omitted only because the memory is full, because enough was read ahead, or because their
        # backlog is throttled for clients.
        self._crowded: dict[Cursor, None] = {}
        self._look_again_at = 0.0
        # End of the time in which requests use a short wait, because new partitions are expected. On
        # the loop's clock.
        self._short_until = 0.0
        # Cursors whose source has more records than the last response contained.
        self._behind: set[Cursor] = set()
        # Those of them whose backlog may have to be throttled for clients of the destination.
        self._backlogs: set[Cursor] = set()
        self._work = asyncio.Event()
        self._contact = Contact()
        self._needs_confirmation = False
        self._session: FetchSession[Cursor] = FetchSession(fetch.HIGHEST)
        self._version = fetch.HIGHEST
        # A broker without new records delays its response. If a broker does not do this, the loop backs
        # off, so that it does not send requests at full speed.
        self._haste = Delays(0.005, 1.0)
        self._backoff = Backoff(0.1, 5.0)
        self._faults = 0
        # Log starts of the source partitions that the broker has reported twice.
        self._starts: dict[tuple[str, int], int] = {}

    def add(self, cursor: Cursor) -> None:
        """Start to fetch for a cursor."""
        cursor.fetch.source = self
        self._cursors[cursor.key] = cursor
        self._lacks_ids |= cursor.source_topic_id == NO_TOPIC_ID
        self.changed(cursor)

    def remove(self, cursor: Cursor) -> None:
        """Stop fetching for a cursor."""
        self._starts.pop(cursor.key, None)
        self._reads.request(cursor, 0, has_records=False)
        self._behind.discard(cursor)
        self._end_backlog(cursor)
        self._interrupt([cursor])
        cursor.fetch.lag.unfollow(self._contact)
        if self._cursors.pop(cursor.key, None) is not None:
            cursor.fetch.source = None
            self.changed(cursor)
        if not self._cursors:
            self._backoff.reset()

    def changed(self, cursor: Cursor) -> None:
        """Re-evaluate this cursor before the next fetch, because its offset or eligibility may have changed."""
        self._changed[cursor] = None
        self._work.set()

    def renew(self, cursor: Cursor) -> None:
        """Make the broker report the log start and high watermark of the cursor's partition again."""
        self._session.renew(self._partition(cursor).key(self._version))
        self.changed(cursor)

    def accepts(self, cursor: Cursor, batches: Sequence[batch.Batch]) -> bool:  # noqa: ARG002 - for FollowerSource
        """Return whether the cursor may copy these batches of a response. Those of a leader it always may."""
        return True

    async def run(self) -> None:
        """Fetch until the task is cancelled. Back off and reconnect after errors."""
        while True:
            while not self._cursors:
                self._changed.clear()
                self._work.clear()
                await self._work.wait()
            try:
                await self._use_connection()
            except KafkaError as error:
                self._connection_failed(error)
            if not self._cursors:  # They have other leaders now, or are not mirrored any more.
                self._backoff.reset()
            else:
                await self._backoff.wait()

    def _connection_failed(self, error: KafkaError) -> None:
        log.warning("cannot fetch from broker %d of the %s cluster: %s", self.node, self._cluster.side, error)
        self._backoff.failed(error)
        self._on_moved()
        if isinstance(error, ClusterTimeoutError):
            self._sizes.shrink()
        self._faults += 1
        if self._faults > 1:  # Each restart of a broker causes one error.
            for cursor in self._cursors.values():
                cursor.fetch.retry.error = _code_of(error)

    async def _use_connection(self) -> None:
        connection = await self._cluster.open(self.node, self._budget.frames)
        try:
            self._version = single_batches.fetch_version(connection, by_id=not self._lacks_ids)
            self._interrupt(self._cursors.values())
            self._begin_session()
            while True:
                if not self._is_awaited:
                    await self._throttle.wait()
                await self._budget.wait()
                await connection.drain()
                if self._lacks_ids and self._version >= fetch.BY_ID:
                    return  # The next connection uses topic names.
                self._update()
                if self._session.wanted:
                    await self._pause(await self._fetch(connection))
                    self._backoff.reset()
                    self._faults = 0
                else:
                    await self._wait_for_work()
        finally:
            connection.close()

    def _interrupt(self, cursors: Iterable[Cursor]) -> None:
        if self._continuity is not None:
            self._continuity.interrupt(cursors)

    def _begin_session(self) -> None:
        """Begin a new fetch session, in which the broker reports all partitions again."""
        self._session = FetchSession(self._version, self._session.id)
        self._changed.update(dict.fromkeys(self._cursors.values()))

    def _update(self) -> None:
        """Update the partitions of the fetch session to match the state of the cursors."""
        self._sizes.share(len(self._behind) - self._reads.skipped)
        now = monotonic()
        if now >= self._look_again_at:
            self._changed.update(self._crowded)
            self._look_again_at = now + _LOOK_AGAIN_SECONDS + _LOOK_AGAIN_SECONDS_EACH * len(self._crowded)
        changed, self._changed = self._changed, {}
        self._work.clear()
        for cursor in changed:
            self._crowded.pop(cursor, None)
            has_records = cursor.fetch.source is self and _unfetched(cursor) > 0
            if cursor.fetch.source is self and cursor.may_fetch(now):
                if allowed := self._allowance(cursor, now):
                    self._session.want(cursor, self._partition(cursor, allowed))
                    self._reads.request(cursor, allowed, has_records=has_records)
                    cursor.fetch.lag.follow(self._contact)
                    if self._continuity is not None:
                        self._continuity.included(cursor)
                    continue
                self._crowded[cursor] = None
            elif cursor.fetch.source is self and cursor.is_coming:
                self._short_until = now + _COMING_SECONDS
            self._session.drop(cursor, self._partition(cursor).key(self._version))
            self._reads.request(cursor, 0, has_records=has_records)
            if self._continuity is not None:
                self._continuity.left_out(cursor)
            cursor.fetch.lag.unfollow(self._contact)

    def _allowance(self, cursor: Cursor, now: float) -> int:
        """Return how many bytes of a partition the next fetch may request. 0 means that the partition has to wait."""
        if not cursor.write.has_room(self._budget) or cursor.write.has_read_ahead(self._sizes.read_ahead_bytes):
            return 0
        most, sink = self._reads.limit(cursor, self._sizes.partition_bytes), cursor.write.sink
        budget = self._client_budget(cursor) if cursor in self._behind else None
        if sink is None or budget is None:
            self._end_backlog(cursor)
            return most
        self._backlogs.add(cursor)
        allowed = sink.clients.allowance(cursor, _unfetched(cursor), most, budget, now)
        if sink.clients.slows(cursor):
            self._throttle.slowed(now)
        return allowed

    def _client_budget(self, cursor: Cursor) -> float | None:
        """Return the budget of the destination's clients if a partition that is behind has a backlog that must keep it."""
        since = cursor.fetch.lag.since(cursor.core.log_end)
        is_old = 0 < since <= time_ns() // 1_000_000 - _BACKLOG_MS
        # Records that arrive while a backlog waits are seen late, so they would seem new, and end the backlog early.
        is_backlog = (is_old or cursor in self._backlogs) and _unfetched(cursor) > 0
        return self._throttle.client_budget(cursor.topic) if is_backlog else None

    def _end_backlog(self, cursor: Cursor) -> None:
        if cursor in self._backlogs:
            self._backlogs.remove(cursor)
            if cursor.write.sink is not None:
                cursor.write.sink.clients.turns.forget(cursor)

    def _partition(self, cursor: Cursor, max_bytes: int = 0) -> fetch.FetchPartition:
        core = cursor.core
        return fetch.FetchPartition(
            cursor.source_topic,
            cursor.source_topic_id,
            cursor.index,
            core.fetch_offset,
            max_bytes,
            core.last_fetched_epoch,
        )

    async def _wait_for_work(self) -> None:
        """Wait until a cursor has changed, or until omitted cursors have to be checked for free memory."""
        now = monotonic()
        await wait_for(self._work, self._look_again_at - now if self._crowded else None)

    async def _fetch(self, connection: Connection) -> _Pause:
        """Fetch once, and return the pause before the next fetch.

        The caller waits, because waiting here would keep the response in memory after the budget has released it.
        """
        limits, session = self._limits, self._session
        request = session.request()
        max_bytes = max(1, min(self._sizes.response_bytes, self._budget.room))
        if not self._is_awaited:
            max_bytes = self._throttle.at_once(max_bytes)
        max_wait_ms = min(limits.max_wait_ms, self._longest_wait_ms())
        is_complete = not session.is_behind
        if is_complete and self._reads.needs_time:
            max_wait_ms = max(limits.max_wait_ms, REMOTE_WAIT_MS)
        body = fetch.encode(
            self._version,
            request.partitions,
            max_wait_ms=max_wait_ms,
            min_bytes=1 if self._is_awaited else limits.min_bytes,
            max_bytes=max_bytes,
            session=request.session,
            forgotten=request.forgotten,
            rack=self._rack,
        )
        asked_at = monotonic()
        self._contact.asked_at = time_ns() // 1_000_000
        self._contact.due_at = self._contact.asked_at + max_wait_ms
        most = fetch.largest_response(max_bytes)
        flexible = self._version >= fetch.FLEXIBLE
        view = await connection.send(fetch.API_KEY, self._version, [body], flexible=flexible, most=most)
        self._contact.due_at = 0
        response = await self._decoded(connection, view, max_bytes)
        came_at = monotonic()
        self._needs_confirmation = came_at - asked_at > _CONFIRM_SECONDS
        sizes = [len(entry.records) for entry in response.partitions if entry.records]
        self._throttle.consume(sum(sizes), is_limited=not self._is_awaited)
        delay = connection.response_began_at - asked_at
        self._sizes.responded(sizes, max_bytes, delay, came_at - connection.response_began_at)
        if is_complete and self._reads.pending and not response.error and not response.throttle_ms:
            self._check_reads(response, max_bytes, max_wait_ms, delay)
        if response.throttle_ms > 0:
            self._throttled(connection, response)
        extra = extra_bytes(response.partitions)
        if self._budget.used + len(view) + extra > self._budget.limit + _MAX_EXCESS:
            if not response.error:
                session.responded(response.session_id)
            self._begin_session()  # The records are fetched again when there is memory for them.
            return _Pause(response.throttle_ms, came_at)
        frame = Frame(self._budget, view)
        frame.count(extra)
        try:
            if response.error:
                if not session.failed(response.error):
                    raise connection.violated(f"refused a Fetch request for all partitions: {name_of(response.error)}")
                has_moved = False
            else:
                session.responded(response.session_id)
                usable = await self._with_all_aborted(connection, self._screened(response))
                has_moved = await self._process_response(usable, frame, min(delay, max_wait_ms / 1000))
                # Afterwards, because a partition with an error has not been heard.
                if _confirms_the_rest(request, response):
                    self._contact.responded()
        finally:
            frame.count(-extra)
            frame.finish()
        if has_moved:
            self._haste.reset()
        elif monotonic() - asked_at < max_wait_ms / 1000:
            return _Pause(response.throttle_ms, monotonic() + self._haste.next())
        gathers = 0 < sum(sizes) < _SMALL_RESPONSE_BYTES and not self._is_awaited
        return _Pause(response.throttle_ms, came_at + (_GATHER_SECONDS if gathers else 0.0))

    def _throttled(self, connection: Connection, response: fetch.FetchResponse) -> None:
        self.quota.throttled(response.throttle_ms)
        connection.throttled(response.throttle_ms)
        if response.throttle_ms >= LONG_THROTTLE_MS:  # A large fetch may never fit into a quota that others use, too.
            self._sizes.shrink()

    def _check_reads(self, response: fetch.FetchResponse, max_bytes: int, wait_ms: int, delay: float) -> None:
        """Request less of the partitions that the broker could not read in time, or report that they are stuck."""
        served: dict[Cursor, int] = {}
        for entry in response.partitions:
            if (entry.records or entry.error) and (asked := self._session.asked((entry.topic, entry.partition))):
                served[asked.owner] = len(entry.records)
                asked.owner.recovered(STUCK_ACTIVITY)
        for cursor in self._reads.responded(served, max_bytes, wait_ms, delay):
            self.changed(cursor)
            if self._reads.is_at_minimum(cursor):
                cursor.troubled(STUCK_ACTIVITY, STUCK_CAUSE)

    def _longest_wait_ms(self) -> int:
        """Return how long the broker may delay its next response without delaying partitions that are not in it."""
        if self._crowded or self._session.is_behind or self._needs_confirmation:
            return _SHORT_WAIT_MS
        if monotonic() < self._short_until:
            return _SHORT_WAIT_MS + int(_COMING_WAIT_MS_EACH * self._session.sent)
        return _AWAITED_WAIT_MS if self._is_awaited else self._limits.max_wait_ms

    async def _pause(self, pause: _Pause) -> None:
        if pause.throttle_ms:
            await self._throttle.obey(pause.throttle_ms)
        if pause.until > monotonic():
            await asyncio.sleep(pause.until - monotonic())

    async def _decoded(self, connection: Connection, view: memoryview, max_bytes: int) -> fetch.FetchResponse:
        """Decode a response. Use a thread if it may contain very many partitions."""
        decode = partial(fetch.decode, self._version, view, self._session.sent, max_bytes)
        is_long = self._session.sent > _DECODED_AT_ONCE and len(view) > _DECODED_AT_ONCE * _MIN_PARTITION_BYTES
        try:
            return await asyncio.to_thread(decode) if is_long else decode()
        except Exception as error:
            raise connection.violated(f"sent an undecodable Fetch response ({error})") from error

    def _screened(self, response: fetch.FetchResponse) -> fetch.FetchResponse:
        """Return what the cursors may see of a response. For a leader, that is all of it."""
        return response

    async def _with_all_aborted(self, connection: Connection, response: fetch.FetchResponse) -> fetch.FetchResponse:
        """Return a response that lists all aborted transactions of its records. See `aborted`."""
        transactional: list[Transactional] = []
        for place, entry in enumerate(response.partitions):
            asked = self._session.asked((entry.topic, entry.partition)) if entry.records else None
            if asked is None or entry.error:
                continue
            cursor = asked.owner
            is_plain = not cursor.fetch.transactions.by_producer and not has_transactions(entry.records)
            if not is_plain and cursor.fetch.is_served_by(self) and cursor.core.fetch_offset == asked.partition.offset:
                transactional.append(Transactional(cursor, asked.partition, place))
        if not transactional:
            return response
        fetch_more = partial(self._fetch_lists, connection)
        return await completed(response, transactional, self._version, fetch_more, self._cluster.turns)

    async def _fetch_lists(self, connection: Connection, wanted: list[fetch.FetchPartition]) -> fetch.FetchResponse:
        """Fetch single batches outside of the session, for their lists of aborted transactions."""
        size = sum(each.max_bytes for each in wanted)
        body = fetch.encode(self._version, wanted, max_wait_ms=REMOTE_WAIT_MS, min_bytes=1, max_bytes=size)
        await connection.drain()
        flexible, most = self._version >= fetch.FLEXIBLE, fetch.largest_response(size)
        view = await connection.send(fetch.API_KEY, self._version, [body], flexible=flexible, most=most)
        self._throttle.consume(len(view), is_limited=not self._is_awaited)
        try:
            response = fetch.decode(self._version, view, len(wanted), size)
        except Exception as error:
            raise connection.violated(f"sent an undecodable Fetch response ({error})") from error
        if response.throttle_ms > 0:
            self._throttled(connection, response)
        return response

    async def _unproven(self, response: fetch.FetchResponse, waited: float) -> set[Cursor]:
        """Return the cursors whose part of a response may come from another log than the mirrored one."""
        if self._continuity is None:
            is_old = self._lacks_ids or self._version < fetch.FLEXIBLE
            if self._destination is None or not (is_old or _has_old_format(response)):
                return set()
            self._continuity = Continuity(self._cluster, self.node, self._destination)
        usable: list[tuple[Cursor, fetch.FetchedPartition]] = []
        for entry in response.partitions:
            asked = self._session.asked((entry.topic, entry.partition))
            if asked is None or asked.owner.fetch.source is not self:
                continue
            if entry.error:
                self._continuity.interrupt([asked.owner])
            elif asked.owner.core.fetch_offset == asked.partition.offset:
                usable.append((asked.owner, entry))
        return await self._continuity.unproven(usable, waited)

    async def _process_response(self, response: fetch.FetchResponse, frame: Frame, waited: float = 0.0) -> bool:
        """Pass the fetched records to the cursors. Return whether at least one cursor advanced.

        `waited` is the time in seconds for which the broker has delayed its response.
        """
        unproven = await self._unproven(response, waited)
        out_of_range: list[Cursor] = []
        has_moved = False
        for entry in response.partitions:
            await self._cluster.turns.share()
            asked = self._session.asked((entry.topic, entry.partition))
            if asked is None:
                continue
            cursor, offset = asked.owner, asked.partition.offset
            if not cursor.fetch.is_served_by(self) or cursor.core.fetch_offset != offset or cursor in unproven:
                # The cursor moved, stopped or was reset while the request was in flight. A plan for this
                # response would begin at the wrong offset.
                continue
            if entry.error == Code.OFFSET_OUT_OF_RANGE:
                out_of_range.append(cursor)
            elif entry.error:
                cursor.fetch.failed(entry.error)
                if is_moved(entry.error):
                    self._on_moved()
            else:
                await self._deliver(cursor, asked.partition, entry, frame)
            advanced = cursor.core.fetch_offset - offset
            has_moved |= advanced != 0
            if cursor in self._backlogs and cursor.write.sink is not None:
                cursor.write.sink.clients.turns.fetched(cursor, len(entry.records), advanced, _unfetched(cursor))
            if not entry.error and cursor.fetch.is_served_by(self) and cursor.core.fetch_offset < entry.high_watermark:
                self._behind.add(cursor)
            else:
                self._behind.discard(cursor)
        if out_of_range:
            await self._look_at_ends(out_of_range)
        return has_moved

    async def _deliver(
        self, cursor: Cursor, asked: fetch.FetchPartition, entry: fetch.FetchedPartition, frame: Frame
    ) -> None:
        offset = asked.offset
        try:
            if not self._has_possible_ends(entry, offset):
                raise batch.TornBatchError("the log start and the log ends are inconsistent")
            log_start = await self._confirmed_start(cursor, entry.log_start_offset)
            # A broker reads the high watermark first. Both offsets can move before it reads the last stable offset.
            last_stable = min(entry.last_stable_offset, entry.high_watermark)
            if log_start != entry.log_start_offset or last_stable != entry.last_stable_offset:
                entry = entry._replace(log_start_offset=log_start, last_stable_offset=last_stable)
            is_old = batch.is_old(entry.records)
            if is_old:
                async with frame.turn:
                    entry = entry._replace(records=await asyncio.to_thread(old_formats.converted, entry.records))
            if not cursor.fetch.is_served_by(self) or cursor.core.fetch_offset != offset:
                return
            if is_old:
                await self._deliver_converted(cursor, entry)
                return
            # The requested size limits the records. Only the first batch can be larger.
            first = batch.peek(entry.records) if len(entry.records) > asked.max_bytes else None
            most = max(asked.max_bytes, first.size if first is not None else 0)
            await process_response(cursor, entry, most, frame, self._cluster.turns)
        except batch.TornBatchError as error:
            log.error("%s-%d: the source sent damaged records: %s", cursor.source_topic, cursor.index, error)
            cursor.fetch.failed(Code.CORRUPT_MESSAGE)

    async def _deliver_converted(self, cursor: Cursor, entry: fetch.FetchedPartition) -> None:
        """Pass on batches that have a buffer of their own, and count it like a response."""
        frame = Frame(self._budget, entry.records)
        frame.lend()
        try:
            await process_response(cursor, entry, len(entry.records), frame, self._cluster.turns)
        finally:
            frame.finish()

    @staticmethod
    def _has_possible_ends(entry: fetch.FetchedPartition, offset: int) -> bool:
        """Return whether the reported log start and ends are possible for a log that contains the fetch offset.

        For an offset outside the log, the broker would return OFFSET_OUT_OF_RANGE, because it reads the log
        start before the records. So a response with other values is damaged, and must not decide which
        records the mirror deletes.
        """
        start, stable, end = entry.log_start_offset, entry.last_stable_offset, entry.high_watermark
        return 0 <= start <= min(offset, end) and stable >= 0

    async def _confirmed_start(self, cursor: Cursor, log_start: int) -> int:
        """Return the start of the source's log. If it moved, ask the broker again to confirm it.

        The confirmation is needed because the mirror's records below this offset are deleted.
        """
        known = max(self._starts.get(cursor.key, 0), cursor.core.log_start)
        if log_start <= known:
            return log_start
        partition = cursor.source_topic, cursor.index
        found = (await logs.log_starts(self._cluster, self.node, [partition]))[partition]
        if found.error:
            cursor.fetch.ask_again()
            return min(known, log_start)
        self._starts[cursor.key] = min(found.offset, log_start)
        return self._starts[cursor.key]

    async def _look_at_ends(self, cursors: list[Cursor]) -> None:
        """Find out why the fetch offsets are out of range.

        Either the source's log was truncated, or records were deleted before they were mirrored.
        """
        partitions = [(cursor.source_topic, cursor.index) for cursor in cursors]
        starts = await logs.log_starts(self._cluster, self.node, partitions)
        ends = await logs.log_ends(self._cluster, self.node, partitions)
        for cursor, partition in zip(cursors, partitions, strict=True):
            start, end = starts[partition], ends[partition]
            cursor.fetch.failed(Code.OFFSET_OUT_OF_RANGE)
            if start.error or end.error:
                self._on_moved()
            else:
                cursor.out_of_range(start.offset, end.offset)


def _unfetched(cursor: Cursor) -> int:
    """Return the number of offsets that a partition could fetch at its last response, and has not fetched."""
    return cursor.core.source_last_stable - cursor.core.fetch_offset


def _confirms_the_rest(request: FetchRequest, response: fetch.FetchResponse) -> bool:
    """Return whether the partitions that a response leaves out are unchanged.

    A broker leaves out all of them if a quota is exceeded. Only within a session does it leave out unchanged ones.
    """
    if request.session.epoch <= 0:
        return len(response.partitions) >= len(request.partitions)
    return bool(response.partitions) or response.throttle_ms <= 0


def _has_old_format(response: fetch.FetchResponse) -> bool:
    return any(batch.is_old(entry.records) for entry in response.partitions)


def _code_of(error: KafkaError) -> Code:
    """Return Kafka's error code that best describes a fetch without a usable response."""
    return Code.CORRUPT_MESSAGE if isinstance(error, ProtocolViolationError) else Code.NETWORK_EXCEPTION
