"""Throttle the backlogs that are written to one broker, so that its other clients come first.

Backlogs wait before they are fetched, not before they are written. So they hold no memory that live traffic needs.
Only fillers wait before they are written. The rules are in `core.backlog_rate` and `core.backlog_turns`.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Mapping
from math import inf
from time import monotonic

from clusterlink_engine.admin.log_dirs import topic_sizes
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.core.backlog_rate import BacklogRate
from clusterlink_engine.core.backlog_turns import BacklogTurns
from clusterlink_engine.wire.cluster import Cluster

log = logging.getLogger(__name__)

# The pause between two looks at the broker's logs doubles from the first value to the second. It is at least a
# multiple of the time that a look takes, because a broker can have thousands of logs.
_FIRST_PAUSE_SECONDS, _PAUSE_SECONDS = 0.25, 1.0
_PAUSE_FACTOR = 10

# The fastest of this many looks counts as the round trip of the network.
_LOOKS = 30

# Pause after the broker has refused to describe its logs. It may log each refusal.
_REFUSED_SECONDS = 300.0

# The logs are watched for this time after the last backlog.
_WATCH_SECONDS = 30.0

# Backlogs count as slowed down for this time after the rate was used up, so that their status is steady.
_SLOWED_SECONDS = 2.0


class ClientsFirst:
    """Limit for the backlogs of one broker.

    Attributes:
        rate: Rate of the backlogs.
        turns: Turns of the partitions. The fetch loops pass their progress to it.
    """

    def __init__(self, cluster: Cluster, node: int, is_own: Callable[[str], bool]) -> None:
        """Start without a limit. `is_own` returns whether the engine itself writes to a topic."""
        self.rate = BacklogRate()
        self.turns = BacklogTurns()
        self._cluster = cluster
        self._node = node
        self._is_own = is_own
        self._has_backlog = asyncio.Event()
        self._backlog_at = self._used_up_at = -inf
        self._budgets: dict[float, float] = {}  # Time at which a backlog last had each. Links share a broker.
        self._looks: deque[float] = deque(maxlen=_LOOKS)
        self._round_trip = 0.0
        self._fillers_at = -inf  # Time at which the rate allows more fillers.
        self._paced: dict[object, float] = {}  # The same, as each partition last saw it.

    def allowance(self, partition: object, lag: int, most: int, budget: float, now: float) -> int:
        """Return how many bytes of a backlog may be fetched now, or 0. See `BacklogTurns.allowance` and `BacklogRate`."""
        self._note_backlog(budget, now)
        if self.rate.limit == inf:
            self.turns.forget(partition)
            return most
        allowed = self.turns.allowance(partition, lag, most, self.rate.limit, now)
        if self.turns.is_used_up:
            self._used_up_at = now
        return allowed

    def pace(self, partition: object, size: int, budget: float, now: float) -> float:
        """Register that fillers with this weight in bytes are being written. Return the earliest time for further ones."""
        self._note_backlog(budget, now)
        if self.rate.limit == inf:
            return now
        self._fillers_at = self._paced[partition] = max(self._fillers_at, now) + size / self.rate.limit
        return self._fillers_at

    def _note_backlog(self, budget: float, now: float) -> None:
        self._backlog_at, self._budgets[budget] = now, now
        self._has_backlog.set()

    def forget(self, partition: object) -> None:
        """Forget a partition that is not written to this broker any more."""
        self.turns.forget(partition)
        self._paced.pop(partition, None)

    def responded(self, sent_at: float, previous_at: float, now: float, size: int) -> None:
        """Register the response to a write. `previous_at` is the time of the response before it on its connection.

        Other clients wait neither for the engine's network nor behind its earlier requests.
        """
        if self.rate.has_clients:
            self.rate.responded(now, now - max(sent_at + self._round_trip, previous_at), size)

    def slows(self, partition: object) -> bool:
        """Return whether the backlog of a partition is being slowed down, and does not wait for another reason."""
        since = monotonic() - _SLOWED_SECONDS
        is_paced = self._paced.get(partition, -inf) >= since
        return is_paced or (self._used_up_at >= since and self.turns.has_asked(partition, since))

    async def run(self) -> None:
        """Find out whether other clients write to the broker, whenever there is a backlog. Run until cancelled."""
        while True:
            await self._has_backlog.wait()
            await self._watch()
            self.rate = BacklogRate()
            self._has_backlog.clear()

    async def _watch(self) -> None:
        """Compare the sizes of the broker's logs from time to time, until there is no backlog any more."""
        before: Mapping[str, int] = {}
        pause = _FIRST_PAUSE_SECONDS
        while (began := monotonic()) - self._backlog_at < _WATCH_SECONDS:
            try:
                sizes = await topic_sizes(self._cluster, self._node)
            except KafkaError as error:
                log.debug("cannot read the log sizes of broker %d: %s", self._node, error)
                await asyncio.sleep(_PAUSE_SECONDS)
                continue
            if sizes is None:
                log.info(
                    "backlogs are not throttled for the clients of broker %d of the %s cluster, because it does not "
                    "describe its logs; the engine needs DESCRIBE on the cluster for this",
                    self._node,
                    self._cluster.side,
                )
                self.rate = BacklogRate()
                await asyncio.sleep(_REFUSED_SECONDS)
                return
            # By convention, the names of internal topics begin with an underscore.
            others = {name: size for name, size in sizes.items() if not name.startswith("_") and not self._is_own(name)}
            self._looks.append(monotonic() - began)
            self._round_trip = min(self._looks)
            self._budgets = {
                budget: at for budget, at in self._budgets.items() if at >= self._backlog_at - _SLOWED_SECONDS
            }
            self.rate.budget = min(self._budgets, default=inf)
            self.rate.looked(
                monotonic(), clients_wrote=any(size > before.get(name, size) for name, size in others.items())
            )
            before = others
            await asyncio.sleep(max(pause, _PAUSE_FACTOR * (monotonic() - began)))
            pause = min(2 * pause, _PAUSE_SECONDS)
