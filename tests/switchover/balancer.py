"""Spread connections over gateways: `python balancer.py FILE`.

The file has JSON: `port` and `count` for its own ports on 127.0.0.1, and `gateways` with the host and first port of each.
"""

import asyncio
import itertools
import json
import socket
import struct
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path


async def _serve(port, count, gateways):
    turns = itertools.count()

    async def connect(index, reader, writer):
        first = next(turns) % len(gateways)
        for host, base in gateways[first:] + gateways[:first]:
            with suppress(OSError):
                far_reader, far_writer = await asyncio.open_connection(host, base + index)
                await asyncio.gather(_carry(reader, far_writer), _carry(far_reader, writer))
                return
        _reset(writer)
        writer.close()

    for index in range(count):
        await asyncio.start_server(partial(connect, index), "127.0.0.1", port + index)
    await asyncio.Event().wait()


async def _carry(reader, writer):
    """Pass bytes on, and also a reset, as a balancer for packets does."""
    try:
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()
    except OSError:
        _reset(writer)
    writer.close()


def _reset(writer):
    with suppress(OSError):
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


if __name__ == "__main__":
    asyncio.run(_serve(**json.loads(Path(sys.argv[1]).read_text())))
