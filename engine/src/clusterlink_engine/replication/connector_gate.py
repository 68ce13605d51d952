"""Keep the positions of source connectors from being mirrored before their output. A failover would make them skip input."""

import asyncio
from math import inf
from typing import Protocol

from clusterlink_engine.base.aio import Tasks, now_ms
from clusterlink_engine.base.printable import some_of
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.wire.protocol.fetch import FetchedPartition
from clusterlink_engine.wire.records import batch

# After this time without a fetch, the partition says what it waits for.
_QUIET_SECONDS = 5.0


class Outputs(Protocol):
    """Other mirror topics of the link."""

    @property
    def behind(self) -> list[str]:
        """Those that are being waited for."""

    async def arrived(self) -> None:
        """Return when they have all records that their sources have now."""


class ConnectorGate:
    """Limit of the responses for one cursor."""

    def __init__(self, cursor: Cursor, outputs: Outputs, tasks: Tasks) -> None:
        self._cursor, self._outputs, self._tasks = cursor, outputs, tasks
        self._safe_end = 0
        self._waiting: asyncio.Task[None] | None = None

    def usable(self, response: FetchedPartition) -> FetchedPartition | None:
        """Return the start of a response whose output has arrived. If there is none, wait, and fetch it again.

        Raises:
            TornBatchError: The records are damaged.
        """
        batches = batch.split(response.records)
        safe = [each for each in batches if each.header.base_offset < self._safe_end]
        if len(safe) == len(batches):
            return response
        if safe:
            return response._replace(records=response.records[: sum(len(each.view) for each in safe)])
        core, fetch = self._cursor.core, self._cursor.fetch
        core.source_high_watermark, core.source_last_stable = response.high_watermark, response.last_stable_offset
        fetch.lag.seen(now_ms(), response.high_watermark)
        name = core.name
        if self._waiting is None or self._waiting.done():
            self._waiting = self._tasks.start(f"wait for the output of {name}", self._wait(response.last_stable_offset))
        fetch.retry.not_before = inf
        fetch.changed()
        self._tasks.start(f"fetch {name} again", self._fetch_after(self._waiting))
        return None

    async def _wait(self, end: int) -> None:
        """Wait for the output below a last stable offset. That of an open transaction is not waited for."""
        await self._outputs.arrived()
        self._safe_end = end

    async def _fetch_after(self, waiting: asyncio.Task[None]) -> None:
        fetch = self._cursor.fetch
        await asyncio.wait([waiting], timeout=_QUIET_SECONDS)
        if waiting.done():
            fetch.retry.not_before = 0.0
            fetch.ask_again()
        else:
            names = some_of(self._outputs.behind)
            fetch.back_off(
                f"Newer offsets of connectors are copied when these mirror topics have their output: {names}."
            )
