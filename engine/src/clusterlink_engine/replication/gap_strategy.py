"""Choose how the gaps of mirror topics on a cluster are filled.

Gaps are filled with transaction markers. If the local cluster does not offer them, or refuses them
because of a missing permission, they are filled with empty transactions there.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from enum import StrEnum

from clusterlink_engine.admin.markers import may_write_markers
from clusterlink_engine.admin.transactions import TransactionalProducer, init_producer
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.retries import Backoff
from clusterlink_engine.core.gap_filling import MarkerFilling, TransactionFilling
from clusterlink_engine.replication.broker_writer import ReadyQueue
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.gap_writers import MarkerWriter, TransactionWriter
from clusterlink_engine.replication.per_broker import PerBroker
from clusterlink_engine.settings import Replication
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.protocol.types import TopicPartition

log = logging.getLogger(__name__)

_IDS_OF_A_SLOT = 3

# Time for which the cluster must refuse markers before this process uses transactions instead. They are
# slower, and it uses them until it ends, so a permission that is missing for a moment must not cause that.
_FORBIDDEN_SECONDS = 20.0

# A refusal after a longer pause than this does not belong to the earlier ones.
_PAUSE_SECONDS = 60.0


def transactional_ids(state_topic: str, slot: int) -> list[str]:
    """Return the transactional ids of a slot. Each process has its own slot."""
    first = slot * _IDS_OF_A_SLOT
    return [f"clusterlink-{state_topic}-gaps-{number}" for number in range(first, first + _IDS_OF_A_SLOT)]


def fills_gaps(transactional_id: str) -> bool:
    """Return whether a transactional id is one of `transactional_ids`, of any engine."""
    return transactional_id.startswith("clusterlink-") and transactional_id.rstrip("0123456789").endswith("-gaps-")


class GapFillingMethod(StrEnum):
    """Method that fills gaps."""

    MARKERS = "MARKERS"
    TRANSACTIONS = "TRANSACTIONS"


class GapStrategy:
    """Strategy for remote clusters, which always uses markers.

    Attributes:
        method: Method that fills gaps. None until it is determined.
        on_change: Function that is called when partitions have to be assigned to other writers, or when
            leaders may have moved. Set by the destination.
    """

    def __init__(self, cluster: Cluster, settings: Replication, tasks: Tasks) -> None:
        """Create the strategy.

        Args:
            cluster: Cluster of the mirror topics. The engine needs the permission ALTER or CLUSTER_ACTION on
                it.
            settings: Settings of the data path, such as timeouts.
            tasks: Owner of the writers' tasks.
        """
        self.method: GapFillingMethod | None = GapFillingMethod.MARKERS
        self.on_change: Callable[[], None] = lambda: None
        self._cluster = cluster
        self._settings = settings
        self._tasks = tasks
        self._markers: PerBroker[MarkerWriter] = PerBroker(tasks, f"filling gaps at {cluster.side} broker")

    def writer(self, node: int) -> ReadyQueue | None:
        """Return the writer for the partitions that a broker leads. Return None while the method is unknown."""

        def make() -> MarkerWriter:
            return MarkerWriter(
                self._cluster,
                node,
                self._settings.request_timeout_ms / 1000,
                on_moved=self._moved,
                on_forbidden=self._forbidden,
            )

        return self._markers.get(node, make)

    def pending(self, node: int) -> set[TopicPartition]:
        """Return the partitions to which a broker can still append a marker, even if their cursors have given it up."""
        return {key for writer in self._markers if writer.node == node for key in writer.pending}

    def replicated(self, key: TopicPartition, high_watermark: int) -> None:
        """Process the high watermark of a pending partition. A marker request is pending until its response."""

    def end_others(self, nodes: Collection[int]) -> None:
        """End the writers of all other brokers. Their partitions must already have other writers."""
        self._markers.end_others(nodes)

    def add(self, cursor: Cursor) -> None:
        """Register a cursor that is written from now on."""

    def remove(self, cursor: Cursor) -> None:
        """Remove a cursor that is not written any more."""

    def _moved(self) -> None:
        self.on_change()

    def _forbidden(self) -> None:
        """Do nothing if the cluster refuses markers. Each partition reports the error and retries."""


class LocalGapStrategy(GapStrategy):
    """Strategy for the local cluster, which uses the method that the cluster permits.

    Attributes:
        claimed: Producer ids of the transactional ids that this process has claimed.
    """

    def __init__(
        self,
        cluster: Cluster,
        settings: Replication,
        tasks: Tasks,
        *,
        state_topic: str,
        on_claimed: Callable[[], None],
    ) -> None:
        """Create the strategy. `run` determines the method.

        Args:
            cluster: Local cluster.
            settings: Settings of the data path, such as the method and timeouts.
            tasks: Owner of the writers' tasks.
            state_topic: Name of the state topic, which must exist. The transactional ids contain it.
            on_claimed: Called when `claimed` has new ids. No gap is filled before they are passed to `know`.
        """
        super().__init__(cluster, settings, tasks)
        self.method = None
        self.claimed: frozenset[int] = frozenset()
        self._state_topic = state_topic
        self._on_claimed = on_claimed
        self._slot: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._known = asyncio.Event()
        self._transactions: TransactionWriter | None = None
        self._producers: list[TransactionalProducer] = []
        self._producer_ids: frozenset[int] = frozenset()
        self._cursors: set[Cursor] = set()
        # First and last of the refusals that belong together, on the clock of the event loop.
        self._forbidden_since = self._forbidden_at = -_PAUSE_SECONDS

    def use_slot(self, slot: int) -> None:
        """Use the transactional ids of this slot. Later calls have no effect."""
        if not self._slot.done():
            self._slot.set_result(slot)

    def know(self, producer_ids: Iterable[int]) -> None:
        """Set the producer ids that may have filled gaps.

        Every other process knows them already, or will know them before it writes.
        """
        if not self._producer_ids.issuperset(producer_ids):
            self._producer_ids |= frozenset(producer_ids)
            for cursor in self._cursors:
                self._tell(cursor)
        if self.claimed <= self._producer_ids:
            self._known.set()

    async def run(self) -> None:
        """Determine how gaps can be filled. Retry until this succeeds.

        The transactional ids are claimed with both methods. An earlier owner may have left an open
        transaction, which would otherwise write its markers later.
        """
        names = transactional_ids(self._state_topic, await self._slot)
        backoff = Backoff(0.1, 5.0)
        method: GapFillingMethod | None = None
        while method is None:
            try:
                while len(self._producers) < len(names):
                    self._producers.append(await init_producer(self._cluster, names[len(self._producers)]))
                method = await self._find_out()
            except KafkaError as error:
                log.warning("cannot determine how to fill gaps: %s", error)
                await backoff.wait()
        await self._publish(self._producers)
        self._use(method)

    async def _publish(self, producers: Iterable[TransactionalProducer]) -> None:
        """Wait until all processes know these producers."""
        self.claimed |= {producer.producer_id for producer in producers}
        self._known.clear()
        self._on_claimed()
        self.know(())  # The ids may already be known from an earlier process.
        await self._known.wait()

    async def _find_out(self) -> GapFillingMethod:
        if self._settings.gap_filling != "auto":
            return GapFillingMethod(self._settings.gap_filling.upper())
        allowed = await may_write_markers(self._cluster, self._state_topic)
        return GapFillingMethod.MARKERS if allowed else GapFillingMethod.TRANSACTIONS

    def writer(self, node: int) -> ReadyQueue | None:
        """Return the writer for the partitions that a broker leads. See GapStrategy."""
        if self.method is not GapFillingMethod.MARKERS:
            return self._transactions
        return super().writer(node)

    def pending(self, node: int) -> set[TopicPartition]:
        """See GapStrategy. The marker of a transaction goes to any broker that leads the partition."""
        return super().pending(node) | (self._transactions.pending if self._transactions is not None else set())

    def replicated(self, key: TopicPartition, high_watermark: int) -> None:
        """See GapStrategy. The marker of a transaction is pending until it is replicated."""
        if self._transactions is not None:
            self._transactions.replicated(key, high_watermark)

    def add(self, cursor: Cursor) -> None:
        """Register a cursor, and tell it now and after each change how its gaps are filled."""
        self._cursors.add(cursor)
        self._tell(cursor)

    def remove(self, cursor: Cursor) -> None:
        """Remove a cursor that is not written any more."""
        self._cursors.discard(cursor)

    def _tell(self, cursor: Cursor) -> None:
        filling = TransactionFilling if self.method is GapFillingMethod.TRANSACTIONS else MarkerFilling
        cursor.core.fill_by(filling(self._producer_ids))

    async def _claimed(self, producer: TransactionalProducer) -> None:
        await self._publish([producer])

    def _use(self, method: GapFillingMethod) -> None:
        self.method = method
        log.info("gaps are filled by %s", "markers" if method is GapFillingMethod.MARKERS else "empty transactions")
        if method is GapFillingMethod.TRANSACTIONS and self._transactions is None:
            self._transactions = TransactionWriter(self._cluster, self._producers, self._claimed)
            self._tasks.start("filling gaps", self._transactions.run())
        for cursor in self._cursors:
            self._tell(cursor)
        self.on_change()

    def _forbidden(self) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._forbidden_at >= _PAUSE_SECONDS:
            self._forbidden_since = now
        self._forbidden_at = now
        if now - self._forbidden_since < _FORBIDDEN_SECONDS:
            return  # The partitions try again.
        if self._settings.gap_filling == "auto" and self.method is GapFillingMethod.MARKERS:
            log.warning("the local cluster refuses markers, because the permission ALTER on the cluster is missing now")
            self._use(GapFillingMethod.TRANSACTIONS)
