"""A TCP server for mocks and proxies that closes every connection that it has accepted.

`asyncio.start_server` sets a connection up in a later task. If the server closes before that, the socket stays open,
and its ResourceWarning fails whichever test is running at the next garbage collection.
"""

import asyncio
import socket
from contextlib import asynccontextmanager, suppress


@asynccontextmanager
async def listening(serve, port=0, *, limit=1 << 16):
    """Call `serve(reader, writer)` for each connection to a port of loopback, and provide the port."""
    loop = asyncio.get_running_loop()
    connections = {}

    async def run(accepted):
        reader, writer = await asyncio.open_connection(sock=accepted, limit=limit)
        try:
            await serve(reader, writer)
            writer.close()
            with suppress(OSError):
                await writer.wait_closed()  # What was written still arrives.
        finally:
            writer.transport.abort()

    def accept():
        with suppress(BlockingIOError, ConnectionAbortedError):
            accepted, _ = server.accept()
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            task = loop.create_task(run(accepted))
            connections[task] = accepted
            task.add_done_callback(connections.pop)

    with socket.create_server(("127.0.0.1", port), backlog=100) as server:
        server.setblocking(False)
        loop.add_reader(server, accept)
        try:
            yield server.getsockname()[1]
        finally:
            loop.remove_reader(server)
            remaining = dict(connections)
            for task in remaining:
                task.cancel()
            await asyncio.gather(*remaining, return_exceptions=True)
            await asyncio.sleep(0)  # Transports close their sockets in the next pass of the loop.
            for accepted in remaining.values():
                accepted.close()  # Its task may never have begun.
