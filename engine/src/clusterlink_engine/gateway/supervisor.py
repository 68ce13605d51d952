"""Supervisor of `clusterlink gateway serve --workers`. It serves no client, but the HTTP endpoints of all workers.

The workers listen on the same ports, and the kernel spreads the connections. Each reports to the engine by itself.
"""

import asyncio
import logging
import signal
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from time import monotonic

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.gateway.endpoints import endpoints
from clusterlink_engine.gateway.port_claims import PortClaims
from clusterlink_engine.gateway.process import greeting, stop_seconds, unavailable
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from clusterlink_engine.supervisor.workers import Worker, Workers, stop
from clusterlink_engine.web.monitoring import STUCK_SECONDS

log = logging.getLogger(__name__)

_LOOK_SECONDS = 0.25


async def supervise(settings: GatewaySettings, command: Sequence[str], say: Callable[[str], None]) -> int:
    """Run the workers until SIGTERM or SIGINT, and return the exit code.

    Args:
        settings: Settings of all workers.
        command: See `Workers`.
        say: Gets one line when all workers are ready. If one ends before that, all end, with its exit code.

    Raises:
        InvalidArgumentError: The gateway cannot listen.
    """
    await Gateway(settings).check_port()
    host, port = parse_address(settings.listen)
    with ExitStack() as stack:
        claims = PortClaims(host, stack)
        if not claims.claim([port]):
            raise unavailable(host, port)
        return await _Supervisor(settings, Workers(command, grant=claims.claim), say).run()


class _Supervisor:
    def __init__(self, settings: GatewaySettings, workers: Workers, say: Callable[[str], None]) -> None:
        self._settings = settings
        self._workers = workers
        self._say = say
        self._ready: set[Worker] = set()

    async def run(self) -> int:
        workers = self._workers
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, self._release)
        async with endpoints(self._settings.http, workers.metrics, self._is_ready):
            workers.tasks.start("watch the workers", self._watch())
            try:
                code = await workers.run(self._settings.workers)
            finally:
                was_clean = await stop(list(workers.running.values()), stop_seconds(self._settings))
                await workers.tasks.cancel()
        return code if code or was_clean else 1

    def _release(self) -> None:
        for worker in self._ready:  # The signal would end one that is still starting.
            worker.signal(signal.SIGUSR1)

    async def _is_ready(self) -> bool:
        return not self._workers.is_ending and not self._ready.isdisjoint(self._workers.running.values())

    async def _watch(self) -> None:
        """Note which workers are ready. Kill a stuck one, because the kernel keeps giving it connections."""
        heard_at: dict[Worker, float] = {}
        while True:
            asked = [worker for worker in self._workers.running.values() if worker.has_started]
            responses = dict(zip(asked, await asyncio.gather(*(worker.ask("ready") for worker in asked)), strict=True))
            self._ready = {worker for worker in asked if responses[worker]}
            now = monotonic()
            heard_at = {worker: heard_at.get(worker, now) if responses[worker] is None else now for worker in asked}
            for worker, at in heard_at.items():
                if now - at > STUCK_SECONDS:
                    log.error("worker %d has not responded for %.0f s; killing it", worker.number, now - at)
                    worker.signal(signal.SIGKILL)
            if not self._workers.has_started and len(self._ready) == self._settings.workers:
                self._workers.has_started = True
                self._say(greeting(self._settings))
            await asyncio.sleep(_LOOK_SECONDS)
