"""Fill gaps, which are offsets at which consumers must see nothing. A request covers many partitions."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from time import monotonic

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.transactions import (
    TransactionalProducer,
    add_partitions,
    end_transaction,
    init_producer,
)
from clusterlink_engine.base.aio import run_all
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.copy_plan import Gap
from clusterlink_engine.replication.broker_writer import BrokerWriter, ReadyQueue
from clusterlink_engine.replication.chain_writer import Chains
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection, choose_version
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.protocol import write_txn_markers as wire
from clusterlink_engine.wire.protocol.types import TopicPartition
from clusterlink_engine.wire.protocol.write_txn_markers import Marker

log = logging.getLogger(__name__)

# Maximum number of markers in a request, and for one partition in it. The broker appends them one by one.
_REQUEST_MARKERS = 1000
_PARTITION_MARKERS = 500

# Maximum size of a response, which has a topic name and an error code for each marker.
_MAX_RESPONSE_BYTES = 1024 * 1024

# Linger time, as a multiple of the duration of the last marker request. The batch before the next gap takes
# about as long, because it waits for the same replicas. The limit comes on top of one round trip: after a shorter wait,
# partitions fall into two groups that take turns, at half the speed.
_LINGER_FACTOR = 2.0
_MAX_LINGER_SECONDS = 0.05

_TRANSACTION_PARTITIONS = 200

# Error codes of partitions that cannot be added to a transaction. The broker then adds none of the other
# partitions in the request.
_OF_A_TOPIC = frozenset({Code.UNKNOWN_TOPIC_OR_PARTITION, Code.TOPIC_AUTHORIZATION_FAILED})

_MARKER_SECONDS = 10.0
_MARKER_POLL_SECONDS = 0.002
_MAX_POLL_SECONDS = 0.1

# Time for which partitions that have their marker wait for the completion of its transaction. It covers the
# failover of a broker that was killed (broker.session.timeout.ms is 9 s). It is limited, because a transaction
# cannot complete while one of its partitions is offline.
_COMPLETION_SECONDS = 15.0


@dataclass(frozen=True, slots=True)
class _Filling:
    """Gap that is being filled. `generation` is the generation of the cursor at the time of sending."""

    cursor: Cursor
    generation: int
    gap: Gap
    epoch: int

    @property
    def is_current(self) -> bool:
        """Whether the cursor still waits for the response."""
        return self.cursor.write.generation == self.generation


class MarkerWriter(BrokerWriter):
    """Writer that fills gaps with transaction markers (WriteTxnMarkers, API key 27).

    Each marker takes one offset, and consumers do not see it.

    The response has only one result for all markers of a partition, which does not prove that the gap is
    filled. Only the log end proves it. So each request is followed by a request for the log ends. The
    broker starts with the second request after it has responded to the first. This is true only within one
    connection, so a log end from another connection could be too old.

    The next markers are sent only after the response to the previous ones, which may wait for the
    replicas. The broker would not read another request before that. It could process this request much
    later, when the partition was already given up, probed and filled again. Batches may wait like this,
    because their sequence numbers protect them.

    One connection carries all markers of a broker, so that partitions can share requests. The price is that
    a partition with a stalled follower delays the gaps of all other partitions on this broker.

    Partitions with a backlog of transactions alternate between a batch and a gap. After each response, the
    writer lingers until these partitions have reached their next gaps. So they stay in step and share all
    requests, which leaves a busy broker more time for appending. Without such a backlog, nothing waits.

    Attributes:
        pending: Partitions of the request in flight.
    """

    def __init__(
        self,
        cluster: Cluster,
        node: int,
        timeout: float,
        *,
        on_moved: Callable[[], None],
        on_forbidden: Callable[[], None],
        chains: Chains | None = None,
    ) -> None:
        """Create the writer of one broker.

        Args:
            cluster: Cluster of the mirror topics.
            node: Node id of the broker.
            timeout: Timeout of a request in seconds.
            on_moved: Called when the broker may have lost the leadership of a partition.
            on_forbidden: Called when the cluster refuses markers because of a missing permission.
            chains: Chains to this broker. They may take a partition over after each gap.
        """
        super().__init__(cluster, node, timeout, on_moved)
        self.chains = chains
        self.pending: list[TopicPartition] = []
        self._on_forbidden = on_forbidden
        self._sent_at = 0.0
        # Cursors for whose next gaps the writer lingers, and the timer that ends this.
        self._expected: set[Cursor] = set()
        self._linger_timer: asyncio.TimerHandle | None = None

    def ready(self, cursor: Cursor) -> None:
        """Register that a cursor has a gap that may be filled."""
        super().ready(cursor)
        if cursor in self._expected:
            self._expected.remove(cursor)
            if not self._expected:
                self._stop_lingering()

    def _linger(self, fillings: Sequence[_Filling]) -> None:
        """Delay the next request for the partitions of the last one that will have another gap soon."""
        self._stop_lingering()
        self._expected = {filling.cursor for filling in fillings if filling.cursor.write.will_fill_soon}
        if self._expected:
            prober = fillings[0].cursor.prober
            limit = _MAX_LINGER_SECONDS + (prober.round_trip if prober is not None else 0.0)
            seconds = min(_LINGER_FACTOR * (monotonic() - self._sent_at), limit)
            self._linger_timer = asyncio.get_running_loop().call_later(seconds, self._stop_lingering)

    def _stop_lingering(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
            self._linger_timer = None
            self._expected.clear()
            self._wake_if_needed()

    def _may_send(self, connection: Connection) -> bool:
        # The connection is free one iteration of the event loop before `_responded` has processed the response.
        return not connection.pending and not self.pending and not self._expected

    def _send(self, connection: Connection) -> None:
        """Send markers for the next gaps, and request the log ends."""
        version = choose_version(connection, wire.API_KEY, wire.LOWEST, wire.HIGHEST)
        fillings: list[_Filling] = []
        markers = 0
        while self._ready and markers < _REQUEST_MARKERS:
            cursor = self._pop_ready()
            if cursor.write.gap_writer is not self or not cursor.write.may_fill:
                continue
            gap, epoch = cursor.write.next_gap(_PARTITION_MARKERS)
            fillings.append(_Filling(cursor, cursor.write.generation, gap, epoch))
            markers += gap.end - gap.first
        if not fillings:
            return
        self._sent_at = monotonic()
        body = wire.encode(_markers(fillings))
        marked = connection.send(
            wire.API_KEY, version, [body], flexible=True, most=_MAX_RESPONSE_BYTES, timeout=self._timeout
        )
        keys = [filling.cursor.key for filling in fillings]
        ends = logs.ask_log_ends(self._cluster, connection, keys, self._timeout)
        self.pending = keys
        ends.add_done_callback(partial(self._responded, connection, fillings, marked))

    def _responded(
        self,
        connection: Connection,
        fillings: "list[_Filling]",
        marked: "asyncio.Future[memoryview]",
        asked: "asyncio.Future[memoryview]",
    ) -> None:
        self._wake_if_needed()
        keys, self.pending = self.pending, []
        sent = [(filling.cursor, filling.generation) for filling in fillings]
        lost = [future.cancelled() or future.exception() is not None for future in (marked, asked)]
        if any(lost):
            self._lose(sent)
            return
        try:
            codes = wire.decode(marked.result(), keys, sum(filling.gap.end - filling.gap.first for filling in fillings))
            ends = logs.read_log_ends(connection, asked.result(), keys)
        except Exception as error:
            log.warning("%s", connection.violated(f"sent an undecodable WriteTxnMarkers response ({error!r})"))
            self._lose(sent)
            return
        self._backoff.reset()
        for filling in fillings:
            if not filling.is_current:
                continue
            key = filling.cursor.key
            code = codes[key] or ends[key].error
            if code:
                filling.cursor.fill_failed(code, "WriteTxnMarkers" if codes[key] else logs.LOG_END_REQUEST)
                if code == Code.CLUSTER_AUTHORIZATION_FAILED:
                    self._on_forbidden()
            else:
                filling.cursor.filled(ends[key].offset)
                if self.chains is not None:
                    self.chains.offer(filling.cursor)
        self._linger(fillings)


class _Transaction:
    """Empty transaction, and the partitions that can still get its marker.

    Attributes:
        pending: Fillings whose markers were not seen yet, by partition.
    """

    def __init__(self, cluster: Cluster, fillings: Sequence[_Filling]) -> None:
        self.pending = {filling.cursor.key: filling for filling in fillings}
        self._cluster = cluster
        self._incomplete_until = monotonic() + _COMPLETION_SECONDS

    async def wait_until_complete(self, producer: TransactionalProducer) -> None:
        """Wait for a limited time until the coordinator repeats no marker of the ended transaction any more.

        The coordinator refuses a repeated EndTxn until then, and afterwards accepts it without any effect. Unlike
        DescribeTransactions, this works with each cluster and each user that can write the transaction.

        Raises:
            KafkaError: The request failed, for example because the coordinator has moved.
        """
        pause = _MARKER_POLL_SECONDS
        while monotonic() < self._incomplete_until:
            await asyncio.sleep(pause)
            try:
                await end_transaction(self._cluster, producer)
                self._incomplete_until = 0.0
            except BrokerRefusedError as error:
                if error.code != Code.CONCURRENT_TRANSACTIONS:
                    raise
                pause = min(1.5 * pause, _MAX_POLL_SECONDS)

    async def wait_for_markers(self) -> None:
        """Read the high watermarks until they have moved or cannot be read. Then pass the log ends to the cursors.

        The log end alone would not be enough. A new leader can lack a marker that was only in the log of the old
        one. The high watermark alone would not show a repeated marker that is not replicated yet.

        Each leader is asked separately, so a broker that is down does not delay the partitions of the others.
        """
        current = [filling for filling in self.pending.values() if filling.is_current]
        await run_all([self._wait_at(node, fillings) for node, fillings in _by_leader(current).items()])

    def give_up(self) -> None:
        """Tell the cursors that still wait for their markers to probe their logs."""
        for filling in self.pending.values():
            if filling.is_current and filling.cursor.write.is_filling:
                filling.cursor.lost()

    def replicated(self, key: TopicPartition, high_watermark: int) -> None:
        """Release a partition if its high watermark shows the marker, and it need not wait for the completion."""
        filling = self.pending.get(key)
        if filling is not None and high_watermark == filling.gap.end and monotonic() >= self._incomplete_until:
            del self.pending[key]

    async def _wait_at(self, node: int, waiting: Sequence[_Filling]) -> None:
        while waiting:
            try:
                marks = await logs.high_watermarks(self._cluster, node, [filling.cursor.key for filling in waiting])
                moved = [
                    filling.cursor.key
                    for filling in waiting
                    if marks[filling.cursor.key] != logs.LogEnd(filling.gap.first, 0)
                ]
                ends = await logs.log_ends(self._cluster, node, moved) if moved else {}
            except KafkaError as error:
                log.warning("cannot check whether broker %d has filled gaps: %s", node, error)
                return
            for filling in waiting:
                if filling.is_current and (key := filling.cursor.key) in ends:
                    self._report(filling, marks[key], ends[key])
            waiting = [filling for filling in waiting if filling.is_current and filling.cursor.write.is_filling]
            if waiting:
                await asyncio.sleep(_MARKER_POLL_SECONDS)

    def _report(self, filling: _Filling, high_watermark: logs.LogEnd, end: logs.LogEnd) -> None:
        if code := high_watermark.error or end.error:
            filling.cursor.fill_failed(code, "ListOffsets" if high_watermark.error else logs.LOG_END_REQUEST)
        elif high_watermark.offset < filling.gap.first:
            filling.cursor.filled(high_watermark.offset)  # The log has lost records.
        else:
            self.replicated(filling.cursor.key, high_watermark.offset)
            filling.cursor.filled(end.offset)


class TransactionWriter(ReadyQueue):
    """Writer that fills gaps with empty transactions.

    A transaction writes a marker to each of its partitions, at least once. So they continue only when it is
    complete. Otherwise a repeated marker could land among later records. Several transactional ids work side by
    side, because an id has only one transaction at a time.

    A transaction that was interrupted still writes its markers, also if it is aborted. So its partitions are
    pending until the transactional id has been claimed again. If that takes too long, a replicated marker is enough.
    """

    def __init__(
        self,
        cluster: Cluster,
        producers: Sequence[TransactionalProducer],
        on_claimed: Callable[[TransactionalProducer], Awaitable[None]],
    ) -> None:
        """Create the writer.

        Args:
            cluster: Cluster of the mirror topics.
            producers: One producer for each transactional id.
            on_claimed: Awaited after a transactional id was claimed again. Its producer id can be a new one.
        """
        super().__init__()
        self._cluster = cluster
        self._producers = producers
        self._on_claimed = on_claimed
        # Last transaction of each transactional id.
        self._last = {producer.transactional_id: _Transaction(cluster, []) for producer in producers}

    @property
    def pending(self) -> set[TopicPartition]:
        """Partitions that can still get the marker of a transaction."""
        return {key for transaction in self._last.values() for key in transaction.pending}

    def replicated(self, key: TopicPartition, high_watermark: int) -> None:
        """Process the high watermark of a pending partition, which can show that it has its marker."""
        for transaction in self._last.values():
            transaction.replicated(key, high_watermark)

    async def run(self) -> None:
        """Fill gaps until the task is cancelled. Back off and retry after errors."""
        await run_all([self._work(producer) for producer in self._producers])

    async def _work(self, producer: TransactionalProducer) -> None:
        backoff = Backoff(0.05, 5.0)
        while True:
            try:
                await self._use(producer, backoff)
            except KafkaError as error:
                log.warning("cannot fill gaps with transactions: %s", error)
                backoff.failed(error)
            producer = await self._again(producer, backoff)

    async def _use(self, producer: TransactionalProducer, backoff: Backoff) -> None:
        """Fill gaps until a request fails, or until a marker is in doubt."""
        while not self._last[producer.transactional_id].pending:
            if not self._ready:
                self._wake.clear()
                await self._wake.wait()
            elif lease := self._doubted_lease():
                await lease.confirmed()
            else:
                await self._fill(producer)
                backoff.reset()

    async def _again(self, producer: TransactionalProducer, backoff: Backoff) -> TransactionalProducer:
        """Claim the transactional id again. This ends its last transaction, and waits for the markers.

        The claim fails as long as one partition of the transaction is offline. The others must not wait for
        that, so the probers report their high watermarks to `replicated` in the meantime.
        """
        name = producer.transactional_id
        claimed = await self._claim(name, backoff)
        self._last[name] = _Transaction(self._cluster, [])
        await self._on_claimed(claimed)
        return claimed

    async def _claim(self, name: str, backoff: Backoff) -> TransactionalProducer:
        while True:
            await backoff.wait()
            try:
                return await init_producer(self._cluster, name)
            except KafkaError as error:
                backoff.failed(error)
                waiting = [f"{topic}-{index}" for topic, index in self._last[name].pending]
                log.warning(
                    "cannot claim a transactional id to fill gaps: %s; partitions that wait for it: %s",
                    error,
                    some_of(waiting) or "none",
                )

    async def _fill(self, producer: TransactionalProducer) -> None:
        """Fill one offset in each of several partitions."""
        fillings: list[_Filling] = []
        while self._ready and len(fillings) < _TRANSACTION_PARTITIONS:
            cursor = self._pop_ready()
            if cursor.write.gap_writer is self and cursor.write.may_fill:
                gap, epoch = cursor.write.next_gap(1)
                fillings.append(_Filling(cursor, cursor.write.generation, gap, epoch))
        if not fillings:
            return
        transaction = self._last[producer.transactional_id] = _Transaction(self._cluster, fillings)
        added: Sequence[_Filling] = []
        try:
            added = await self._add(producer, fillings)
            transaction.pending = {filling.cursor.key: filling for filling in added}
            if added:
                await end_transaction(self._cluster, producer)
                await transaction.wait_until_complete(producer)
                async with asyncio.timeout(_MARKER_SECONDS):
                    await transaction.wait_for_markers()
        except BrokerRefusedError as error:
            if not added and error.code == Code.CONCURRENT_TRANSACTIONS:
                # The previous transaction still blocks the id, so this one has not begun and writes no markers.
                transaction.give_up()
                transaction.pending.clear()
            raise
        except TimeoutError:
            log.info("%d gaps were not filled within %.0f seconds", len(transaction.pending), _MARKER_SECONDS)
        finally:
            transaction.give_up()

    async def _add(self, producer: TransactionalProducer, fillings: Sequence[_Filling]) -> Sequence[_Filling]:
        """Add partitions to a transaction. Return the fillings whose partitions were added.

        The broker adds all partitions or none. So if a topic is refused, the others are added without it.
        Otherwise one topic without permission would block all.
        """
        deadline = monotonic() + _MARKER_SECONDS
        while fillings:
            codes = await add_partitions(self._cluster, producer, [filling.cursor.key for filling in fillings])
            if not any(codes.values()):
                break
            own = {key: code for key, code in codes.items() if code in _OF_A_TOPIC}
            if own:
                for filling in fillings:
                    if filling.cursor.key in own and filling.is_current:
                        filling.cursor.fill_failed(own[filling.cursor.key], "AddPartitionsToTxn")
                fillings = [filling for filling in fillings if filling.cursor.key not in own]
                continue
            code = next(filter(None, codes.values()))
            if code != Code.CONCURRENT_TRANSACTIONS or monotonic() > deadline:
                raise broker_error(code, f'AddPartitionsToTxn of "{producer.transactional_id}"', self._cluster.side)
            await asyncio.sleep(_MARKER_POLL_SECONDS)
        return fillings


def _by_leader(fillings: Iterable[_Filling]) -> dict[int, list[_Filling]]:
    """Group fillings by the node id of their present leader. Omit partitions without a leader."""
    groups: dict[int, list[_Filling]] = {}
    for filling in fillings:
        if filling.cursor.write.sink is not None:
            groups.setdefault(filling.cursor.write.sink.node, []).append(filling)
    return groups


def _markers(fillings: Sequence[_Filling]) -> list[Marker]:
    """Return request entries that append one marker for each offset of the gaps.

    A partition can be in many entries, but only once in each entry. Otherwise the broker never responds.
    """
    markers: list[Marker] = []
    remaining = list(fillings)
    count = 0
    while remaining:
        groups: dict[tuple[int, int, int], list[TopicPartition]] = {}
        for filling in remaining:
            cursor = filling.cursor
            groups.setdefault((cursor.write.producer_id, filling.epoch, cursor.write.grant.generation), []).append(
                cursor.key
            )
        markers.extend(Marker(*owner, tuple(partitions)) for owner, partitions in groups.items())
        count += 1
        remaining = [filling for filling in remaining if filling.gap.end - filling.gap.first > count]
    return markers
