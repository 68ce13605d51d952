"""Connection of a worker process to its supervisor: one JSON object per line, over a socket pair."""

import asyncio
import json
import os
import select
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

# Time for a process to stop before it is killed.
STOP_SECONDS = 30.0

# Exit code of a worker whose place another command has taken. Its supervisor ends too.
EXIT_REPLACED = 3

# The metrics of 100,000 partitions are sent as one line.
LINE_BYTES = 256 * 1024 * 1024


class Supervised:
    """Worker process that stops together with its supervisor.

    Attributes:
        number: Number of the worker, starting at 1.
        may_listen: Set when this worker becomes the one that serves the API.
    """

    def __init__(self, number: int, connection: int) -> None:
        """Use the file descriptor of the connection to the supervisor."""
        self.number = number
        self.may_listen = asyncio.Event()
        self._socket = socket.socket(fileno=connection)
        self._writer: asyncio.StreamWriter | None = None
        self._is_connected = asyncio.Event()
        self._granted: asyncio.Queue[Any] = asyncio.Queue()

    def end_with(self, end: Callable[[], None], seconds: float = STOP_SECONDS) -> None:
        """Call `end` on the event loop when the supervisor has ended. Kill this process `seconds` later."""
        watched = os.dup(self._socket.fileno())
        loop = asyncio.get_running_loop()

        def watch() -> None:
            hang_up = select.poll()
            hang_up.register(watched, 0)  # Without event flags, poll reports only that the other end was closed.
            hang_up.poll()
            try:
                loop.call_soon_threadsafe(end)
            except RuntimeError:
                return  # The event loop is already closed, so the process is ending.
            time.sleep(seconds)
            os._exit(1)

        threading.Thread(target=watch, name="supervisor", daemon=True).start()

    async def run(self, handlers: Mapping[str, Callable[[], Awaitable[Any]]], place: str = "") -> None:
        """Execute the commands of the supervisor and respond to its questions until it has ended.

        Args:
            handlers: Functions that respond to questions, by question.
            place: Address at which the supervisor can call the API of this worker.
        """
        reader, self._writer = await asyncio.open_unix_connection(sock=self._socket, limit=LINE_BYTES)
        self._send({"started": True, "place": place})
        self._is_connected.set()
        try:
            while line := await reader.readline():
                message = json.loads(line)
                if message.get("listen"):
                    self.may_listen.set()
                if "granted" in message:
                    self._granted.put_nowait(message["granted"])
                if "ask" in message:
                    self._send({"to": message["number"], "response": await handlers[message["ask"]]()})
        except ConnectionError:
            pass
        finally:
            self._writer.close()
            self._granted.put_nowait(None)

    async def request(self, wanted: Any) -> Any:
        """Return the supervisor's response to a request, or None if it has ended. Make one request at a time."""
        await self._is_connected.wait()
        if self._writer is None or self._writer.is_closing():
            return None
        self._send({"request": wanted})
        return await self._granted.get()

    def _send(self, message: Mapping[str, Any]) -> None:
        assert self._writer is not None  # noqa: S101 - it is called after the start of `run`
        self._writer.write(json.dumps(message).encode() + b"\n")
