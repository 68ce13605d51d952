"""Worker processes of an engine or a gateway: start, restart, ask and stop them."""

import asyncio
import json
import logging
import signal
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Self

from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.observability.exposition import merge
from clusterlink_engine.supervisor.child import EXIT_REPLACED, LINE_BYTES

log = logging.getLogger(__name__)

_RESPONSE_SECONDS = 4.0

# The restart delay is reset after a worker has run for this time.
_STEADY_SECONDS = 60.0


class Worker:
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

    async def read(self, on_started: Callable[[], None], grant: Callable[[Any], Any]) -> None:
        """Process the messages of the worker until it ends."""
        try:
            while line := await self._reader.readline():
                message = json.loads(line)
                if message.get("started"):
                    self.has_started, self.place = True, message["place"]
                    on_started()
                if "request" in message:
                    self._send({"granted": grant(message["request"])})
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


class Workers:
    """Worker processes of one command.

    Attributes:
        running: Workers by their number.
        has_started: Whether the start has succeeded. The owner sets it. Until then, the end of a worker ends the command.
        tasks: Tasks of the supervisor. The failure of one ends the command.
    """

    def __init__(
        self,
        command: Sequence[str],
        on_change: Callable[[], None] = lambda: None,
        grant: Callable[[Any], Any] = lambda _: None,
    ) -> None:
        """Configure the workers.

        Args:
            command: Command that starts a worker. The number and the connection of the worker are appended.
            on_change: Called when a worker has started or has ended.
            grant: Returns the response to a request of a worker.
        """
        self.running: dict[int, Worker] = {}
        self.has_started = False
        self.tasks = Tasks(self._failed)
        self._command = command
        self._on_change = on_change
        self._grant = grant
        self._ended: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    @property
    def is_ending(self) -> bool:
        """Whether the command ends."""
        return self._ended.done()

    async def run(self, count: int) -> int:
        """Keep workers running until SIGTERM, SIGINT or a final end of one, and return the exit code. Call `stop` next."""
        for asked in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(asked, self._end, 0)
        for number in range(1, count + 1):
            self.tasks.start(f"worker {number}", self._keep(number))
        return await asyncio.shield(self._ended)

    async def ask(self, what: str) -> list[Any]:
        """Return the responses of all workers to a question. See `Worker.ask`."""
        return await asyncio.gather(*(worker.ask(what) for worker in self.running.values()))

    async def metrics(self) -> str:
        """Return the metrics of all workers."""
        return merge(rendered for rendered in await self.ask("metrics") if rendered)

    def _end(self, code: int) -> None:
        if not self._ended.done():
            self._ended.set_result(code)

    def _failed(self, error: BaseException) -> None:
        if not self._ended.done():
            self._ended.set_exception(error)

    async def _keep(self, number: int) -> None:
        """Start a worker, and restart it whenever it ends."""
        backoff, clock = Delays(1.0, 30.0), asyncio.get_running_loop().time
        while not self._ended.done():
            worker = self.running[number] = await Worker.start(number, self._command)
            began = clock()
            reading = self.tasks.start(f"words of worker {number}", worker.read(self._on_change, self._grant))
            code = await worker.process.wait()
            await reading
            del self.running[number]
            if code == EXIT_REPLACED:
                self._end(code)
            if self._ended.done():
                return
            how = f"was killed by signal {-code}" if code < 0 else f"ended with exit code {code}"
            if not self.has_started:
                log.error("worker %d %s during the start", number, how)
                self._end(code if code > 0 else 1)
                return
            if clock() - began > _STEADY_SECONDS:
                backoff.reset()
            delay = backoff.next()
            log.error("worker %d %s; restarting it in %.1f s", number, how, delay)
            self._on_change()
            await asyncio.sleep(delay)


async def terminate(workers: Sequence[Worker], seconds: float) -> None:
    """Send SIGTERM to workers, and wait for at most `seconds` until they have ended."""
    for worker in workers:
        worker.signal(signal.SIGTERM)
    ending = [asyncio.ensure_future(worker.process.wait()) for worker in workers]
    if ending:
        _, pending = await asyncio.wait(ending, timeout=max(seconds, 0.0))
        for late in pending:
            late.cancel()


async def stop(workers: Sequence[Worker], seconds: float) -> bool:
    """Stop workers, kill them after `seconds`, and return whether all of them stopped cleanly."""
    await terminate(workers, seconds)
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
