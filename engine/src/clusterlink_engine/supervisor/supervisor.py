"""Runs the worker processes of `clusterlink serve --workers`: starts, restarts and stops them.

The supervisor does not mirror anything itself. It serves the HTTP endpoints for all workers and
lets one worker serve the API. It stops the leader last, so that the other workers can hand over
their partitions. If all stopped at once, each would become the leader for a moment. Workers notice
by their connection when the supervisor has ended.
"""

import asyncio
import json
import logging
import signal
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Self

from grpc import aio

from clusterlink_engine.aio import Tasks
from clusterlink_engine.api.calls import Calls
from clusterlink_engine.api.peers.service import send_events
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.observability.exposition import merge
from clusterlink_engine.retries import Delays
from clusterlink_engine.settings import Settings
from clusterlink_engine.supervisor.child import LINE_BYTES, STOP_SECONDS
from clusterlink_engine.web.server import WebServer, listen_when_free
from clusterlink_engine.web.site import Site

log = logging.getLogger(__name__)

_RESPONSE_SECONDS = 4.0

# The restart delay is reset after a worker has run for this time.
_STEADY_SECONDS = 60.0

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


class _Worker:
    """Worker process and the connection to it.

    Attributes:
        number: Number of the worker, starting at 1.
        process: Operating system process.
        has_started: Whether the worker is running. Set by `read`.
        place: Address at which the worker accepts calls from this process. Set by `read`.
        listens: Whether the worker serves the API.
    """

    def __init__(
        self,
        number: int,
        process: asyncio.subprocess.Process,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
    ) -> None:
        self.number = number
        self.process = process
        self.has_started = False
        self.place = ""
        self.listens = False
        self._reader = reader
        self._writer = writer
        self._asked = 0
        self._waiting: dict[int, asyncio.Future[Any]] = {}

    @classmethod
    async def start(cls, number: int, command: Sequence[str]) -> Self:
        """Start a worker in its own process group.

        A terminal sends signals to the whole group, but only the supervisor knows in which order the
        workers must stop.
        """
        ours, its = socket.socketpair()
        with its:
            descriptor = its.fileno()
            process = await asyncio.create_subprocess_exec(
                *command, str(number), str(descriptor), pass_fds=[descriptor], process_group=0
            )
        reader, writer = await asyncio.open_unix_connection(sock=ours, limit=LINE_BYTES)
        return cls(number, process, reader, writer)

    async def read(self, on_started: Callable[[], None]) -> None:
        """Process the messages of the worker until it ends."""
        try:
            while line := await self._reader.readline():
                message = json.loads(line)
                if message.get("started"):
                    self.has_started, self.place = True, message["place"]
                    on_started()
                waiting = self._waiting.get(message.get("to", 0))
                if waiting is not None and not waiting.done():
                    waiting.set_result(message["response"])
        except ConnectionError:
            pass  # The worker was killed.
        finally:
            self._writer.close()
            for waiting in self._waiting.values():
                waiting.cancel()

    async def ask(self, what: str) -> Any:
        """Return the worker's response to a question, or None if it is not running or does not respond."""
        if not self.has_started:
            return None
        self._asked += 1
        number, waiting = self._asked, asyncio.get_running_loop().create_future()
        self._waiting[number] = waiting
        self._send({"ask": what, "number": number})
        try:
            await asyncio.wait([waiting], timeout=_RESPONSE_SECONDS)
            return waiting.result() if waiting.done() and not waiting.cancelled() else None
        finally:
            del self._waiting[number]

    def listen(self) -> None:
        """Let this worker serve the API."""
        self.listens = True
        self._send({"listen": True})

    def _send(self, message: Mapping[str, Any]) -> None:
        self._writer.write(json.dumps(message).encode() + b"\n")  # Writing to a worker that has ended has no effect.

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the worker, if it is still running."""
        if self.process.returncode is None:
            self.process.send_signal(number)


class _Supervisor:
    """Worker processes of one command."""

    def __init__(self, settings: Settings, command: Sequence[str]) -> None:
        self._settings = settings
        self._command = command
        self._workers: dict[int, _Worker] = {}
        self._has_started = False
        self._ended: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._tasks = Tasks(self._failed)

    async def run(self) -> int:
        """Run the workers. See `supervise`."""
        for asked in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(asked, self._end, 0)
        transport = PeerTransport(self._settings.api.peer_directory, self._settings.peers)
        calls = Calls(transport, self._place, is_leader=False)
        journal = Journal()
        journal.write_to(lambda events: send_events(self._channel(transport), events))
        self._tasks.start("events", journal.run())
        site = Site(self._settings, calls.execute, self._metrics, self._is_ready, journal.add)
        web = WebServer(self._settings, site.app)
        if self._settings.http.listen:
            self._tasks.start("listen for http", listen_when_free(web.start))
        for number in range(1, self._settings.workers + 1):
            self._tasks.start(f"worker {number}", self._keep(number))
        try:
            code = await asyncio.shield(self._ended)
        finally:
            was_clean = await self._stop()
            await self._tasks.cancel()
            await web.stop()
            await transport.close()
        return code if code or was_clean else 1

    def _end(self, code: int) -> None:
        if not self._ended.done():
            self._ended.set_result(code)

    def _failed(self, error: BaseException) -> None:
        if not self._ended.done():
            self._ended.set_exception(error)

    # Workers.

    async def _keep(self, number: int) -> None:
        """Start a worker, and restart it whenever it ends."""
        backoff, clock = Delays(1.0, 30.0), asyncio.get_running_loop().time
        while not self._ended.done():
            worker = self._workers[number] = await _Worker.start(number, self._command)
            began = clock()
            reading = self._tasks.start(f"words of worker {number}", worker.read(self._let_one_listen))
            code = await worker.process.wait()
            await reading
            del self._workers[number]
            if self._ended.done():
                return
            how = f"was killed by signal {-code}" if code < 0 else f"ended with exit code {code}"
            if not self._has_started:
                log.error("worker %d %s before any worker had started", number, how)
                self._end(code if code > 0 else 1)
                return
            if clock() - began > _STEADY_SECONDS:
                backoff.reset()
            delay = backoff.next()
            log.error("worker %d %s; restarting it in %.1f s", number, how, delay)
            self._let_one_listen()
            await asyncio.sleep(delay)

    def _let_one_listen(self) -> None:
        """Let one running worker serve the API, if none does."""
        at_work = [worker for worker in self._workers.values() if worker.has_started]
        self._has_started |= bool(at_work)
        if at_work and not any(worker.listens for worker in at_work):
            at_work[0].listen()

    async def _stop(self) -> bool:
        """Stop all workers, the leader last, and return whether all of them stopped cleanly."""
        deadline = asyncio.get_running_loop().time() + STOP_SECONDS - 1.0
        workers = list(self._workers.values())
        leads = await asyncio.gather(*(worker.ask("leads") for worker in workers))
        followers = [worker for worker, leading in zip(workers, leads, strict=True) if not leading]
        await _terminate(followers, _FOLLOWERS_SECONDS)
        # A worker that has become the leader meanwhile, or stops slowly, gets a second signal,
        # which has no effect.
        await _terminate(workers, deadline - asyncio.get_running_loop().time())
        for worker in workers:
            if worker.process.returncode is None:
                log.error("worker %d did not stop in time; killing it", worker.number)
                worker.signal(signal.SIGKILL)
                await worker.process.wait()
        # A worker that SIGTERM ended before it had installed its signal handlers counts as a clean
        # stop.
        return all(
            worker.process.returncode == 0 or (not worker.has_started and worker.process.returncode == -signal.SIGTERM)
            for worker in workers
        )

    # HTTP.

    def _place(self) -> str:
        """Return the address of a running worker, which executes calls or forwards them to the leader."""
        return next((worker.place for worker in self._workers.values() if worker.has_started), "")

    def _channel(self, transport: PeerTransport) -> aio.Channel | None:
        place = self._place()
        return transport.channel(place) if place else None

    async def _metrics(self) -> str:
        texts = await asyncio.gather(*(worker.ask("metrics") for worker in self._workers.values()))
        return merge(text for text in texts if text)

    async def _is_ready(self) -> bool:
        return any(await asyncio.gather(*(worker.ask("ready") for worker in self._workers.values())))


async def _terminate(workers: Sequence[_Worker], seconds: float) -> None:
    """Send SIGTERM to workers, and wait for at most `seconds` until they have ended."""
    for worker in workers:
        worker.signal(signal.SIGTERM)
    ending = [asyncio.ensure_future(worker.process.wait()) for worker in workers]
    if ending:
        _, pending = await asyncio.wait(ending, timeout=max(seconds, 0.0))
        for late in pending:
            late.cancel()
