"""Find out which brokers of a remote cluster this process reaches, also while it has no partitions there."""

import asyncio
from collections.abc import Callable
from time import monotonic

from clusterlink_engine.admin.brokers import ping
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model.reach import ALL_BROKERS, BrokerReach
from clusterlink_engine.replication.metadata import MetadataWatch
from clusterlink_engine.wire.connection import Connection

_PAUSE_SECONDS, _RESPONSE_SECONDS = 1.0, 4.0


class BrokerProbe:
    """Asks each broker every second. It has connections of its own, because a quota can delay the others for long."""

    def __init__(self, watch: MetadataWatch, is_paused: Callable[[], bool]) -> None:
        self._watch, self._is_paused = watch, is_paused
        self._connections: dict[int, Connection] = {}
        self._sight: BrokerReach | None = None
        self._changed_at = 0.0

    @property
    def sight(self) -> BrokerReach | None:
        """Result of the last round. None before the first one."""
        return self._sight and self._sight._replace(seconds=monotonic() - self._changed_at)

    async def run(self) -> None:
        """Probe until cancelled."""
        began = monotonic()
        try:
            while True:
                if self._is_paused():
                    self._note({})
                elif (known := self._watch.latest) is not None:
                    self._close(*self._connections.keys() - known.brokers.keys())
                    errors = await asyncio.gather(*map(self._ask, known.brokers))
                    self._note(dict(zip(known.brokers, errors, strict=True)))
                elif monotonic() - began > _RESPONSE_SECONDS:
                    self._note({ALL_BROKERS: str(self._watch.error or "No bootstrap server has responded.")})
                await asyncio.sleep(_PAUSE_SECONDS)
        finally:
            self._close(*self._connections)

    async def _ask(self, node: int) -> str:
        """Return why a broker does not respond. Empty if it does."""
        try:
            async with asyncio.timeout(_RESPONSE_SECONDS):
                if node not in self._connections or not self._connections[node].is_open:
                    self._connections[node] = await self._watch.cluster.open(node)
                await ping(self._connections[node])
        except (KafkaError, TimeoutError) as error:
            self._close(node)
            self._watch.refresh_soon()  # It may have another address now.
            return str(error) or f"Broker {node} has not responded within {_RESPONSE_SECONDS:g} s."
        return ""

    def _note(self, errors: dict[int, str]) -> None:
        missed = sorted(node for node, error in errors.items() if error)
        sight = BrokerReach(sorted(errors.keys() - set(missed)), missed, error=errors[missed[0]] if missed else "")
        if self._sight is None or self._sight[:2] != sight[:2]:
            self._changed_at = monotonic()
        self._sight = sight

    def _close(self, *nodes: int) -> None:
        for node in self._connections.keys() & set(nodes):
            self._connections.pop(node).close()
