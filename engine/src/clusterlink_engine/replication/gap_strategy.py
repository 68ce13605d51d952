"""Choose how the gaps of mirror topics on a cluster are filled.

Gaps are filled with transaction markers. If a cluster does not offer them, or refuses them because of a
missing permission, they are filled with empty transactions there.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from enum import StrEnum
from weakref import WeakSet

from clusterlink_engine.admin.markers import may_write_markers
from clusterlink_engine.admin.permission_probe import attempt, verdict
from clusterlink_engine.admin.transactions import TransactionalProducer, init_producer
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import KafkaError, Side
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.gap_filling import MarkerFilling, TransactionFilling
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.shards import gap_producer_on, gap_producers_on
from clusterlink_engine.replication.broker_writer import ReadyQueue
from clusterlink_engine.replication.chain_writer import Chains
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.gap_writers import MarkerWriter, TransactionWriter
from clusterlink_engine.replication.guard_check import GuardTest
from clusterlink_engine.replication.per_broker import PerBroker
from clusterlink_engine.settings import Replication
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.types import TopicPartition

log = logging.getLogger(__name__)

_IDS_OF_A_SLOT = 3

# After this time, a remote cluster that does not respond has ended the transactions by itself.
_FENCE_SECONDS = 25.0

# Time for which the cluster must refuse markers before this process uses transactions instead. They are
# slower, and it uses them until it ends, so a permission that is missing for a moment must not cause that.
_FORBIDDEN_SECONDS = 20.0

# A refusal after a longer pause than this does not belong to the earlier ones.
_PAUSE_SECONDS = 60.0


def transactional_ids(owner: str, slot: int) -> list[str]:
    """Return the transactional ids of a slot. Each process has its own slot.

    `owner` is the state topic for the local cluster. For a remote one it is the link's id, because engines can share that.
    """
    first = slot * _IDS_OF_A_SLOT
    return [f"clusterlink-{owner}-gaps-{number}" for number in range(first, first + _IDS_OF_A_SLOT)]


def fills_gaps(transactional_id: str) -> bool:
    """Return whether a transactional id is one of `transactional_ids`, of any engine."""
    return transactional_id.startswith("clusterlink-") and transactional_id.rstrip("0123456789").endswith("-gaps-")


async def may_fill_gaps(remote: Cluster, link_id: str) -> bool:
    """Return whether a link may fill gaps on its remote cluster in any way.

    Raises:
        KafkaError: The cluster does not respond.
    """
    return await may_write_markers(remote, link_id) or await _may_use_transactions(remote, link_id)


async def _may_use_transactions(remote: Cluster, link_id: str) -> bool:
    name = f"clusterlink-{link_id}-check"  # It is never used, so the attempt cannot disturb a transaction.
    return bool(
        verdict((await attempt(remote, AclResourceType.TRANSACTIONAL_ID, AclOperation.WRITE, [name])).get(name, -1))
    )


class GapProducers:
    """Producer ids with which the processes of the engine fill gaps on any cluster. See `shards.gap_producer_on`.

    Attributes:
        slot: Slot of this process, as soon as it has one.
        claimed: Those of the transactional ids that this process has claimed.
        known: All that may have filled gaps. Every other process knows them, or will before it writes.
        users: Strategies that are told of new ones.
    """

    def __init__(self, on_claimed: Callable[[], None]) -> None:
        """Start without any. `on_claimed` is called when `claimed` has new ids, which must then be passed to `know`."""
        self.slot: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self.claimed: frozenset[int] = frozenset()
        self.known: frozenset[int] = frozenset()
        self.users: WeakSet[GapStrategy] = WeakSet()
        self._on_claimed = on_claimed
        self._are_known = asyncio.Event()

    def use_slot(self, slot: int) -> None:
        """Use the transactional ids of this slot. Later calls have no effect."""
        if not self.slot.done():
            self.slot.set_result(slot)

    def know(self, producer_ids: Iterable[int]) -> None:
        """Add to `known`."""
        if not self.known.issuperset(producer_ids):
            self.known |= frozenset(producer_ids)
            for user in self.users:
                user.tell_all()
        if self.claimed <= self.known:
            self._are_known.set()

    async def publish(self, producer_ids: Iterable[int]) -> None:
        """Wait until all processes know these ids."""
        self.claimed |= frozenset(producer_ids)
        self._are_known.clear()
        self._on_claimed()
        self.know(())  # The ids may already be known from an earlier process.
        await self._are_known.wait()


class GapFillingMethod(StrEnum):
    """Method that fills gaps."""

    MARKERS = "MARKERS"
    TRANSACTIONS = "TRANSACTIONS"


class GapStrategy:
    """Strategy for one cluster, which uses the method that the cluster permits.

    Attributes:
        method: Method that fills gaps. None until it is determined.
        producers: Producer ids of the empty transactions.
        on_change: Function that is called when partitions have to be assigned to other writers, or when
            leaders may have moved. Set by the destination.
    """

    def __init__(
        self, cluster: Cluster, settings: Replication, tasks: Tasks, producers: GapProducers, owner: str
    ) -> None:
        """Create the strategy. `run` determines the method.

        Args:
            cluster: Cluster of the mirror topics.
            settings: Settings of the data path, such as the method and timeouts.
            tasks: Owner of the writers' tasks.
            producers: See the attribute.
            owner: See `transactional_ids`.
        """
        self.method: GapFillingMethod | None = None
        self.producers = producers
        self.on_change: Callable[[], None] = lambda: None
        self._cluster = cluster
        self._settings = settings
        self._tasks = tasks
        self._owner = owner
        self._link_id = owner if cluster.side is Side.REMOTE else ""
        self._markers: PerBroker[MarkerWriter] = PerBroker(tasks, f"filling gaps at {cluster.side} broker")
        self._transactions: TransactionWriter | None = None
        self._choosing: asyncio.Task[None] | None = None
        self._claimed: list[TransactionalProducer] = []
        self._cursors: set[Cursor] = set()
        self._filling: MarkerFilling = MarkerFilling(gap_producers_on(self._link_id, producers.known))
        # First and last of the refusals that belong together, on the clock of the event loop.
        self._forbidden_since = self._forbidden_at = -_PAUSE_SECONDS
        producers.users.add(self)

    async def run(self) -> None:
        """Determine how gaps can be filled. Retry until this succeeds.

        Transactional ids that were ever used are claimed with both methods. An earlier owner may have left an open
        transaction, which would otherwise write its markers later.
        """
        names = transactional_ids(self._owner, await asyncio.shield(self.producers.slot))
        backoff = Backoff(0.1, 5.0)
        while True:
            try:
                method = await self._find_out()
                needs_ids = not self._link_id or method is GapFillingMethod.TRANSACTIONS or await self._has_used_ids()
                while needs_ids and len(self._claimed) < len(names):
                    self._claimed.append(await init_producer(self._cluster, names[len(self._claimed)]))
                break
            except KafkaError as error:
                log.warning("cannot determine how to fill gaps on the %s cluster: %s", self._cluster.side, error)
                await backoff.wait()
        if self._claimed:
            await self._publish(*self._claimed)
        self._use(method)

    async def fence(self, slot: int) -> None:
        """End the transactions that a dead process has left on a remote cluster. Otherwise their time limit does."""
        names, backoff = transactional_ids(self._owner, slot) if self._filling.other_ids else [], Backoff(0.1, 2.0)
        try:
            async with asyncio.timeout(_FENCE_SECONDS):
                while names:
                    try:
                        await init_producer(self._cluster, names[-1])
                        names.pop()
                    except KafkaError:
                        await backoff.wait()
        except TimeoutError:
            log.warning("cannot end the transactions of %s on the remote cluster, so they had to expire", names[-1])

    async def _has_used_ids(self) -> bool:
        return bool(self._filling.other_ids) and await _may_use_transactions(self._cluster, self._link_id)

    async def _publish(self, *claimed: TransactionalProducer) -> None:
        await self.producers.publish(gap_producer_on(self._link_id, each.producer_id) for each in claimed)

    async def _find_out(self) -> GapFillingMethod:
        if self._settings.gap_filling != "auto" and not self._link_id:
            return GapFillingMethod(self._settings.gap_filling.upper())
        if await may_write_markers(self._cluster, self._owner):
            return GapFillingMethod.MARKERS
        # Without any permission, records are copied up to the first gap, and each partition says what it lacks.
        is_usable = not self._link_id or await _may_use_transactions(self._cluster, self._link_id)
        return GapFillingMethod.TRANSACTIONS if is_usable else GapFillingMethod.MARKERS

    def writer(self, node: int) -> ReadyQueue | None:
        """Return the writer for the partitions that a broker leads. Return None while the method is unknown."""

        def make() -> MarkerWriter:
            timeout = self._settings.request_timeout_ms / 1000
            chains = Chains(self._cluster, node, timeout, self._tasks)
            return MarkerWriter(
                self._cluster, node, timeout, on_moved=self._moved, on_forbidden=self._forbidden, chains=chains
            )

        return self._markers.get(node, make) if self.method is GapFillingMethod.MARKERS else self._transactions

    @property
    def chain_obstacle(self) -> str:
        """Why gaps cannot be chained. Empty if no reason is known."""
        if self.method is GapFillingMethod.TRANSACTIONS:
            return "the cluster allows no markers"
        for writer in self._markers:
            if writer.chains is not None and writer.chains.guard_test is GuardTest.FAILED:
                return f"broker {writer.node} has failed their test: {writer.chains.obstacle}"
        return ""

    @property
    def chain_text(self) -> str:
        """How gaps are written, in words for users."""
        if obstacle := self.chain_obstacle:
            return f"each waits for the one before, because {obstacle}"
        tests = [writer.chains.guard_test for writer in self._markers if writer.chains is not None]
        if GuardTest.PASSED in tests:
            return "chained while they have a backlog"
        return "each waits for the one before, as no backlog at a distant broker has needed a chain"

    def pending(self, node: int) -> set[TopicPartition]:
        """Return the partitions to which a broker can still append a marker, even if their cursors have given it up.

        The marker of a transaction goes to any broker that leads the partition.
        """
        own = {key for writer in self._markers if writer.node == node for key in writer.pending}
        return own | (self._transactions.pending if self._transactions is not None else set())

    def replicated(self, key: TopicPartition, high_watermark: int) -> None:
        """Process the high watermark of a pending partition. The marker of a transaction is pending until it is replicated."""
        if self._transactions is not None:
            self._transactions.replicated(key, high_watermark)

    def end_others(self, nodes: Collection[int]) -> None:
        """End the writers of all other brokers. Their partitions must already have other writers."""
        self._markers.end_others(nodes)

    def add(self, cursor: Cursor) -> None:
        """Register a cursor, and tell it now and after each change how its gaps are filled."""
        self._cursors.add(cursor)
        cursor.core.fill_by(self._filling)

    def remove(self, cursor: Cursor) -> None:
        """Remove a cursor that is not written any more."""
        self._cursors.discard(cursor)

    def tell_all(self) -> None:
        """Tell all cursors the method, and the producer ids of empty transactions."""
        kind = TransactionFilling if self.method is GapFillingMethod.TRANSACTIONS else MarkerFilling
        self._filling = kind(gap_producers_on(self._link_id, self.producers.known))
        for cursor in self._cursors:
            cursor.core.fill_by(self._filling)

    def _use(self, method: GapFillingMethod) -> None:
        self.method = method
        way = "markers" if method is GapFillingMethod.MARKERS else "empty transactions"
        log.info("gaps%s are filled by %s", " on the remote cluster" if self._link_id else "", way)
        if method is GapFillingMethod.TRANSACTIONS and self._transactions is None:
            self._transactions = TransactionWriter(self._cluster, self._claimed, self._publish)
            self._tasks.start("filling gaps", self._transactions.run())
        self.tell_all()
        self.on_change()

    def _moved(self) -> None:
        self.on_change()

    def _forbidden(self) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._forbidden_at >= _PAUSE_SECONDS:
            self._forbidden_since = now
        self._forbidden_at = now
        if now - self._forbidden_since < _FORBIDDEN_SECONDS:
            return  # The partitions report the error, and try again.
        if self._link_id and self._transactions is None:
            # The link may have got the permission for transactions in the meantime.
            self._forbidden_since = now
            if self._choosing is None or self._choosing.done():
                self._choosing = self._tasks.start("choosing how gaps are filled", self.run())
        elif self._settings.gap_filling == "auto" and self.method is GapFillingMethod.MARKERS:
            log.warning("the local cluster refuses markers, because the permission ALTER on the cluster is missing now")
            self._use(GapFillingMethod.TRANSACTIONS)
