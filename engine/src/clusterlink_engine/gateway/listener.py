"""The sockets on which a gateway accepts the clients of one port."""

import asyncio
import errno
import logging
import socket
from collections.abc import Callable
from contextlib import ExitStack

log = logging.getLogger(__name__)

_BACKLOG = 1024

# Maximum number of clients that are accepted before the connections get their turn.
_ACCEPTS_IN_A_ROW = 16

_EXHAUSTED = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_REST_SECONDS = 1.0


async def bind(host: str, port: int, *, reuse_port: bool) -> list[socket.socket]:
    """Return a listening socket for each address of a host.

    Raises:
        OSError, OverflowError: An address cannot be used.
    """
    found = await asyncio.get_running_loop().getaddrinfo(host, 0, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    addresses = dict.fromkeys((family, (address[0], port, *address[2:])) for family, *_, address in found)
    sockets: list[socket.socket] = []
    with ExitStack() as opened:
        for family, address in addresses:
            try:
                listening = socket.create_server(address, family=family, backlog=_BACKLOG, reuse_port=reuse_port)
            except OSError as error:
                # A name such as localhost can have an IPv6 address on a machine without IPv6.
                if error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL) or len(addresses) == 1:
                    raise
            else:
                sockets.append(opened.enter_context(listening))
        if not sockets:
            raise OSError(f"no address of {host} belongs to this machine")
        opened.pop_all()
    return sockets


class Listener:
    """Passes each client of a listening socket to a function, together with its host."""

    def __init__(self, listening: socket.socket, accepted: Callable[[socket.socket, str], None]) -> None:
        self._socket = listening
        self._accepted = accepted
        self._loop = asyncio.get_running_loop()
        listening.setblocking(False)
        self._watch()

    def close(self) -> None:
        """Stop listening."""
        if self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket)
            self._socket.close()

    def _watch(self) -> None:
        if self._socket.fileno() >= 0:
            self._loop.add_reader(self._socket, self._accept)

    def _accept(self) -> None:
        for _ in range(_ACCEPTS_IN_A_ROW):
            try:
                client, address = self._socket.accept()
            except OSError as error:
                if error.errno in _EXHAUSTED:
                    log.warning("cannot accept a client: %s; raise the limit of open files", error.strerror)
                    self._loop.remove_reader(self._socket)
                    self._loop.call_later(_REST_SECONDS, self._watch)
                return
            self._accepted(client, address[0])
