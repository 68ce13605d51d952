"""Runs the worker processes of `clusterlink serve --workers`: starts, restarts and stops them.

The supervisor does not mirror anything itself. It serves the HTTP endpoints for all workers and
lets one worker serve the API. It stops the leader last, so that the other workers can hand over
their partitions. If all stopped at once, each would become the leader for a moment. Workers notice
by their connection when the supervisor has ended.
"""

import asyncio
from collections.abc import Sequence

from grpc import aio

from clusterlink_engine.api.calls import Calls
from clusterlink_engine.api.peers.service import send_events
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.settings import Settings
from clusterlink_engine.supervisor.child import STOP_SECONDS
from clusterlink_engine.supervisor.workers import Workers, stop, terminate
from clusterlink_engine.web.server import listen_when_free
from clusterlink_engine.web.site import Site, web_server

# Time for the other workers to stop before the leader is stopped.
_FOLLOWERS_SECONDS = 12.0


async def supervise(settings: Settings, command: Sequence[str]) -> int:
    """Run the workers until SIGTERM or SIGINT and return the exit code.

    If a worker ends before any worker has started successfully, its exit code is returned.

    Args:
        settings: Settings of all workers.
        command: Command that starts a worker. The number and the connection of the worker are
            appended.
    """
    return await _Supervisor(settings, command).run()


class _Supervisor:
    """Worker processes of one command."""

    def __init__(self, settings: Settings, command: Sequence[str]) -> None:
        self._settings = settings
        self._workers = Workers(command, self._let_one_listen)
        self._tasks = self._workers.tasks

    async def run(self) -> int:
        """Run the workers. See `supervise`."""
        transport = PeerTransport(self._settings.api.peer_directory, self._settings.peers)
        calls = Calls(transport, self._place, is_leader=False)
        journal = Journal()
        journal.write_to(lambda events: send_events(self._channel(transport), events))
        self._tasks.start("events", journal.run())
        site = Site(self._settings, calls.execute, self._workers.metrics, self._is_ready, journal.add)
        web = web_server(self._settings, site.app)
        if self._settings.http.listen:
            self._tasks.start("listen for http", listen_when_free(web.start))
        try:
            code = await self._workers.run(self._settings.workers)
        finally:
            was_clean = await self._stop()
            await self._tasks.cancel()
            await web.stop()
            await transport.close()
        return code if code or was_clean else 1

    def _let_one_listen(self) -> None:
        """Let one running worker serve the API, if none does."""
        at_work = [worker for worker in self._workers.running.values() if worker.has_started]
        self._workers.has_started |= bool(at_work)
        if at_work and not any(worker.listens for worker in at_work):
            at_work[0].listen()

    async def _stop(self) -> bool:
        """Stop all workers, the leader last, and return whether all of them stopped cleanly."""
        deadline = asyncio.get_running_loop().time() + STOP_SECONDS - 1.0
        workers = list(self._workers.running.values())
        leads = await asyncio.gather(*(worker.ask("leads") for worker in workers))
        followers = [worker for worker, leading in zip(workers, leads, strict=True) if not leading]
        await terminate(followers, _FOLLOWERS_SECONDS)
        # A worker that has become the leader meanwhile, or stops slowly, gets a second signal,
        # which has no effect.
        return await stop(workers, deadline - asyncio.get_running_loop().time())

    # HTTP.

    def _place(self) -> str:
        """Return the address of a running worker, which executes calls or forwards them to the leader."""
        return next((worker.place for worker in self._workers.running.values() if worker.has_started), "")

    def _channel(self, transport: PeerTransport) -> aio.Channel | None:
        place = self._place()
        return transport.channel(place) if place else None

    async def _is_ready(self) -> bool:
        return any(await self._workers.ask("ready"))
