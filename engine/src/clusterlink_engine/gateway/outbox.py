"""Responses of one connection that wait for the standby. They leave in order, and unchanged. No I/O."""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from clusterlink_engine.gateway.awaited import Awaited
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Frame
from clusterlink_engine.gateway.route import RouteView

# A connection with more than this reads no further request, and no further bytes of a Fetch response.
_MAX_BYTES, _MAX_PARCELS = 64 * 1024, 64

# Memory of one entry of `Awaited`.
_ENTRY_BYTES: Final = 150


class _Parcel(NamedTuple):
    data: Frame
    awaited: Awaited
    since: float
    size: int


class Outbox:
    """Last stop of all responses. Rules add to `Client.awaited` before the bytes that show an offset get here.

    Attributes:
        size: Memory of the held responses.
    """

    def __init__(self, route: RouteView, client: Client, write: Callable[[Frame], None]) -> None:
        self.size = 0
        self._route, self._client, self._write = route, client, write
        self._parcels: deque[_Parcel] = deque()
        self._is_cut = False

    @property
    def is_empty(self) -> bool:
        """Whether no response waits."""
        return not self._parcels

    @property
    def is_full(self) -> bool:
        """Whether the connection has to slow down."""
        return self.size >= _MAX_BYTES or len(self._parcels) >= _MAX_PARCELS

    def send(self, data: Frame) -> None:
        """Pass on bytes of a response, as soon as they and all earlier ones may leave."""
        awaited = self._client.awaited
        if self._is_cut:
            awaited.clear()
        elif awaited or self._parcels:
            self._client.awaited = []
            self._parcels.append(_Parcel(data, awaited, self._route.clock(), len(data) + _ENTRY_BYTES * len(awaited)))
            self.size += self._parcels[-1].size
            self.flush()
        else:
            self._write(data)

    def flush(self) -> None:
        """Pass on the responses that need not wait any more."""
        parcels, route = self._parcels, self._route
        if parcels and self._client.has_gone:
            self.drop()
        while parcels and route.standby.lets_pass(parcels[0].awaited, parcels[0].since):
            parcel = parcels.popleft()
            self.size -= parcel.size
            self._write(parcel.data)
        if parcels:
            route.waits[self] = parcels[0].since, parcels[0].awaited
        else:
            route.waits.pop(self, None)

    def drop(self) -> None:
        """Discard the held responses, and then also all later ones, because the connection ends."""
        self._is_cut = self._is_cut or bool(self._parcels)
        self._parcels.clear()
        self.size = 0
        self._route.waits.pop(self, None)
