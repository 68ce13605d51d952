"""The half of a cursor that faces the source: whether and where its partition is fetched."""

import asyncio
import logging
from collections.abc import Callable
from time import monotonic
from typing import Generic

from clusterlink_engine.core.events import LogState
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.replication.cursor_parts import FetchRetry, FollowerRead
from clusterlink_engine.replication.lag import Lag
from clusterlink_engine.replication.recent_batches import RecentBatches
from clusterlink_engine.replication.roles import C, FetchLoop
from clusterlink_engine.wire.error_codes import name_of
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records.splitting import Splitter
from clusterlink_engine.wire.records.transactions import OpenTransactions

log = logging.getLogger(__name__)


class FetchState(Generic[C]):
    """State of the fetches of one partition.

    Attributes:
        source: Loop that fetches the partition. Set by the loop itself. None if there is no leader.
        splitter: Function that splits fetched records into batches.
        recent: Last batches of the source's producers, if a route may fail over to this mirror. Set by the worker.
        admits: Returns whether a response may be used, if the source can have a drill. Set by the worker.
        usable: Returns the part of a response that may be used, if it has offsets of connectors. Set by the worker.
        transactions: Transactions of the source that are open behind the fetched records.
        is_awaited: Whether clients wait for the mirror. Set by the replicator.
        is_final: Whether a promote waits for its last records. Set by the replicator.
        follower: State of the read, if `source` is a follower. See `Followers`.
        leader_until: Time before which no follower is read, on the loop's clock.
    """

    def __init__(self, cursor: C, topic: str, source_name: str, splitter: Splitter) -> None:
        """Start without a fetch loop. `topic` is the mirror topic, and `source_name` names the source partition."""
        self.source: FetchLoop[C] | None = None
        self.splitter = splitter
        self.retry = FetchRetry(topic)
        self.lag = Lag()
        self.recent: RecentBatches | None = None
        self.admits: Callable[[FetchedPartition], bool] | None = None
        self.usable: Callable[[FetchedPartition], FetchedPartition | None] | None = None
        self.transactions = OpenTransactions()
        self.is_awaited = False
        self.is_final = False
        self.follower: FollowerRead | None = None
        self.leader_until = 0.0
        self._cursor = cursor
        self._source_name = source_name

    @property
    def leader(self) -> int:
        """Node id of the source's leader, or -1 if the partition is not fetched."""
        if self.follower is not None:
            return self.follower.leader
        return -1 if self.source is None else self.source.node

    def is_served_by(self, source: object) -> bool:
        """Return whether the partition is still with a fetch loop. That can change during each `await`."""
        return self.source is source

    def responded(self, core: Partition, high_watermark: int, now: int) -> None:
        """Register a response that the core has processed. `now` is in milliseconds since 1970."""
        # The encoder finds a damaged batch while the next fetch is in flight. That response does not end the failure.
        if core.log_state is not LogState.PROBING:
            self.retry.reset()
        self.lag.seen(now, high_watermark)

    def failed(self, code: int) -> None:
        """Back off after the source returned an error for this partition."""
        self.retry.error = code
        self.back_off(f"Fetch of {self._source_name} ends with {name_of(code)}.")
        log.debug("fetch of %s refused: %s", self._source_name, name_of(code))

    def back_off(self, cause: str) -> None:
        """Delay the next fetch, because the last response for this partition cannot be used."""
        self.lag.unfollow()
        self.retry.back_off(cause, monotonic())
        asyncio.get_running_loop().call_at(self.retry.not_before, self.changed)
        self.ask_again()

    def ask_again(self) -> None:
        """Make the source report the log start and high watermark again. It reports them only when they change."""
        if self.source is not None:
            self.source.renew(self._cursor)

    def changed(self) -> None:
        """Make the fetch loop re-evaluate the cursor, because its offset or eligibility may have changed."""
        if self.source is not None:
            self.source.changed(self._cursor)
