"""Relays between the applications and their brokers or gateway. They lose responses, and cut connections."""

import asyncio
import socket
import struct
from contextlib import suppress
from enum import Enum, auto

from clusterlink_engine.devkit import ports
from tests.support.proxy import PRODUCE, Proxy, read_frame

_HEADER = struct.Struct(">4xh2x4sh")  # Key, correlation id, and length of the client id.
_RESET = struct.pack("ii", 1, 0)


class Loss(Enum):
    """What happens to a connection from the response to its next Produce request on."""

    CUT = auto()  # It is cut in place of the response.
    SILENCE = auto()  # No response arrives any more, so its batches are still in doubt when a move cuts it.


class Relay(Proxy):
    """Proxy for one port."""

    def __init__(self, port, own_ports, losses):
        super().__init__(port, 0, own_port=own_ports[port], others=own_ports)
        self._losses = losses
        self._clients = set()

    def cut(self):
        """Close all connections."""
        self._loop.call_soon_threadsafe(lambda: [client.close() for client in self._clients])

    async def _connect(self, reader, writer):
        try:
            server_reader, server = await asyncio.open_connection("127.0.0.1", self._target)
        except OSError:
            return
        lost = {}  # By correlation id.

        async def pass_requests():
            while True:
                frame = await read_frame(reader)
                # The login that follows SaslHandshake 0 has no header. It is never taken for this key.
                key, correlation, size = _HEADER.unpack_from(frame)
                if key == PRODUCE and (loss := self._losses.pop(frame[_HEADER.size :][:size].decode(), None)):
                    lost[correlation] = loss
                server.write(frame)

        async def pass_responses():
            loss = None
            while loss is not Loss.CUT:
                frame = await read_frame(server_reader)
                correlation = frame[4:8]
                if not (loss := loss or lost.get(correlation)):
                    # Responses to Produce and Fetch name a new leader too (KIP-951). No record looks like an address.
                    writer.write(self._with_own_addresses(frame))

        both = [asyncio.create_task(pass_requests()), asyncio.create_task(pass_responses())]
        self._clients.add(writer)
        try:
            done, _ = await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
            with suppress(OSError, asyncio.IncompleteReadError):
                # franz-go and kafkajs tell a reset from an orderly end, so the relay must not change it into one.
                if isinstance(server_reader.exception(), ConnectionResetError):
                    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
                    writer.transport.abort()
                done.pop().result()
        finally:
            self._clients.discard(writer)
            server.close()
            for task in both:
                task.cancel()
            await asyncio.gather(*both, return_exceptions=True)


class Relays:
    """One relay for each port of a cluster or a gateway. They end with the stack.

    Attributes:
        losses: Loss by client id. An entry is removed when it has happened.
        bootstrap: Address of the first relay.
    """

    def __init__(self, server_ports, stack):
        self.losses = {}
        own_ports = {port: ports.free_port() for port in server_ports}
        self.by_port = {port: stack.enter_context(Relay(port, own_ports, self.losses)) for port in server_ports}
        self.bootstrap = self.by_port[server_ports[0]].bootstrap_servers
