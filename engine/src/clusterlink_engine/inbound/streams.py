"""Connections of a tunnel: their lines, and the passing on of their bytes in bounded memory."""

import asyncio
import socket
import struct
from contextlib import suppress
from typing import NamedTuple

BUFFER_BYTES = 256 * 1024
"""A connection reads twice that ahead, and keeps as much for its peer."""

MAX_TUNNELS = 1024
"""Of a connector, and of a link in one engine process."""

LINE_SECONDS = 5.0

# A firewall forgets a silent connection, and a site that has vanished sends no reset.
_OPTIONS = {"TCP_KEEPIDLE": 5, "TCP_KEEPINTVL": 2, "TCP_KEEPCNT": 5}


class Stream(NamedTuple):
    """TCP connection, with or without TLS."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def tuned(self) -> "Stream":
        """Set the options of the socket. An end without `close` resets it, so that no request arrives late."""
        with suppress(OSError):  # It has ended already.
            own = self.writer.get_extra_info("socket")
            own.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            own.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            for name in _OPTIONS.keys() & dir(socket):
                own.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), _OPTIONS[name])
        return self

    @property
    def peer(self) -> tuple[str, int]:
        """IP address and port of the other end."""
        host, port, *_ = self.writer.get_extra_info("peername") or ("", 0)
        return host, port

    def say(self, *words: object) -> None:
        """Send a line."""
        self.writer.write(" ".join(map(str, words)).encode() + b"\n")

    async def line(self, seconds: float | None = LINE_SECONDS) -> list[str]:
        """Return the words of the next line. Raise OSError, which includes TimeoutError."""
        try:
            return (await asyncio.wait_for(self.reader.readuntil(), seconds)).decode(errors="replace").split()
        except (asyncio.IncompleteReadError, asyncio.LimitOverrunError):
            raise ConnectionResetError(0, "the connection has ended") from None

    async def close(self) -> None:
        """End the connection after what was written."""
        with suppress(OSError):
            self.writer.get_extra_info("socket").setsockopt(
                socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 0, 0)
            )
            self.writer.close()
            await asyncio.wait_for(self.writer.wait_closed(), LINE_SECONDS)
        self.reset()

    def reset(self) -> None:
        """End the connection at once."""
        self.writer.transport.abort()


async def splice(engine: Stream, broker: Stream) -> None:
    """Pass bytes on in both directions, until one side ends. What the broker has sent last still arrives."""

    async def pipe(source: Stream, target: Stream) -> None:
        with suppress(OSError):
            while data := await source.reader.read(2 * BUFFER_BYTES):
                target.writer.write(data)
                await target.writer.drain()

    requests, responses = asyncio.create_task(pipe(engine, broker)), asyncio.create_task(pipe(broker, engine))
    try:
        await asyncio.wait([requests, responses], return_when=asyncio.FIRST_COMPLETED)
        if responses.done():
            await engine.close()
    finally:
        for task, stream in ((requests, engine), (responses, broker)):
            task.cancel()
            stream.reset()
