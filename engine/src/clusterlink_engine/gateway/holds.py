"""Which requests a gateway holds in each phase of a switchover, and when it has done what the phase demands. No I/O."""

from collections import Counter
from collections.abc import Generator, Mapping
from math import inf

from clusterlink_engine.gateway.exchange import WAIT, Frame, Held
from clusterlink_proto import v1

_WRITES = frozenset({Held.NEW_TRANSACTIONS, Held.WRITES})
_HELD: Mapping[int, frozenset[Held]] = {
    v1.ROUTE_PHASE_DRAINING: frozenset({Held.NEW_TRANSACTIONS}),
    v1.ROUTE_PHASE_HOLDING: _WRITES,
    v1.ROUTE_PHASE_COMMITTING: _WRITES,
    v1.ROUTE_PHASE_ROLLING_BACK: _WRITES,
    v1.ROUTE_PHASE_REVERSING: _WRITES,
    v1.ROUTE_PHASE_COPYING_GROUPS: frozenset(Held),
    v1.ROUTE_PHASE_FENCING: frozenset(Held),
    v1.ROUTE_PHASE_FAILING_OVER: frozenset(Held),
}

# In these phases the gateway has not promised anything yet, so clients do not depend on the engine.
_MAY_RELEASE = (v1.ROUTE_PHASE_DRAINING, v1.ROUTE_PHASE_HOLDING)
_WITHOUT_PROMISE = (*_MAY_RELEASE, v1.ROUTE_PHASE_COMMITTING, v1.ROUTE_PHASE_ROLLING_BACK)


class Holds:
    """Held kinds of requests, and the requests in flight.

    Attributes:
        in_flight: Number of requests without a response from the broker, also of clients that have gone.
        release_at: Time at which `release` is due, or infinity.
        abandoned_attempt: Last switchover in which the gateway has released the requests by itself.
        pause_seconds: Length of the hold in the latest switchover, once the desired state has ended it.
    """

    def __init__(self) -> None:
        self.in_flight: Counter[Held] = Counter()
        self.release_at = inf
        self.abandoned_attempt = 0
        self.pause_seconds = 0.0
        self._held_since = inf
        self._attempt = 0
        self._is_abandoned = False
        self._held: frozenset[Held] = frozenset()

    def follow(self, desired: v1.GatewayOrders, now: float) -> None:
        """Hold what the desired state says, unless its switchover was abandoned."""
        if desired.attempt != self._attempt:
            self._attempt, self.pause_seconds, self._held_since = desired.attempt, 0.0, inf
        was_holding = bool(self._held)
        self._is_abandoned = desired.attempt == self.abandoned_attempt and desired.phase in _WITHOUT_PROMISE
        self._held = frozenset() if self._is_abandoned else _HELD.get(desired.phase, frozenset())
        if self._held:
            self._held_since = min(self._held_since, now)
        elif was_holding:
            self.pause_seconds = max(now - self._held_since, 0.0)
        may_release = desired.phase in _MAY_RELEASE and not self._is_abandoned
        self.release_at = now + desired.release_after_ms / 1000 if may_release else inf

    def release(self) -> None:
        """Abandon the switchover, because its time limit has passed. It can never be confirmed afterwards."""
        self.abandoned_attempt, self._is_abandoned = self._attempt, True
        self._held, self.release_at = frozenset(), inf

    @property
    def is_complete(self) -> bool:
        """Whether everything is held that the phase demands, and none of it is in flight."""
        return not self._is_abandoned and not any(self.in_flight[kind] for kind in self._held)

    def wait(self, kind: Held) -> Generator[None, Frame, None]:
        """Wait while a kind of requests is held."""
        while kind in self._held:
            yield WAIT
