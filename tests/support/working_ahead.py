"""A proxy that makes a real broker work ahead: it carries out requests at once, and only the responses keep their order."""

import asyncio
import struct
from contextlib import suppress

from tests.support.proxy import FETCH, PRODUCE, Proxy, acks_of, read_frame


class WorkingAheadProxy(Proxy):
    """Sends each Fetch over a connection of its own, so that nothing waits for it, and it waits for nothing.

    Attributes:
        behind_refusals: Whether a Fetch is also carried out behind a batch with acks=0 that the broker has refused.
        is_in_order: Whether it passes everything on as it is, like a broker that has just won a race.
    """

    def __init__(self, port, *, behind_refusals=True, delay=0.0):
        super().__init__(port, 0)
        self._delay = delay
        self.behind_refusals, self.is_in_order = behind_refusals, False

    async def _connect(self, reader, writer):
        with suppress(OSError):
            main = await asyncio.open_connection("127.0.0.1", self._target, limit=1 << 26)
            due, started = asyncio.Queue(), []
            started += [
                asyncio.ensure_future(self._carry_out(reader, main, due, started)),
                asyncio.ensure_future(self._respond_in_order(due, writer)),
            ]
            try:
                await asyncio.wait(started[:2], return_when=asyncio.FIRST_COMPLETED)
            finally:
                main[1].transport.abort()
                for task in started:
                    task.cancel()
                await asyncio.gather(*started, return_exceptions=True)

    async def _carry_out(self, reader, main, due, started):
        in_turn, is_behind_batch = asyncio.Lock(), False

        async def next_response():
            async with in_turn:
                return await read_frame(main[0])

        while True:
            frame = await read_frame(reader)
            (key,) = struct.unpack_from(">h", frame, 4)
            is_held = self.is_in_order or (is_behind_batch and not self.behind_refusals)
            if key == FETCH and not is_held:
                started.append(asyncio.ensure_future(self._ask_alone(frame)))
                due.put_nowait((key, started[-1]))
                continue
            main[1].write(frame)
            if key == PRODUCE and acks_of(frame) == 0:
                is_behind_batch = True
                started.append(asyncio.ensure_future(_sign_of_close(main[0])))
                due.put_nowait((None, started[-1]))
            else:
                started.append(asyncio.ensure_future(next_response()))
                due.put_nowait((key, started[-1]))

    async def _ask_alone(self, frame):
        reader, writer = await asyncio.open_connection("127.0.0.1", self._target, limit=1 << 26)
        try:
            writer.write(frame)
            return await read_frame(reader)
        finally:
            writer.transport.abort()

    async def _respond_in_order(self, due, writer):
        while True:
            key, response = await due.get()
            frame = await response
            await asyncio.sleep(self._delay)
            if key is not None:
                writer.write(frame if key in (PRODUCE, FETCH) else self._with_own_addresses(frame))
                await writer.drain()


async def _sign_of_close(reader):
    """Raise an error if the broker closes its connection now, so that the close keeps its place among the responses."""
    for _ in range(20):
        await asyncio.sleep(0.01)
        if reader.at_eof() or reader.exception():
            raise ConnectionResetError
