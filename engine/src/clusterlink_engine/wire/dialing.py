"""TCP connections to the brokers of one cluster: resolve the host name, and try its addresses in parallel.

Resolving a name can block a thread for many seconds, and a cluster chooses the names of its
brokers. So each cluster has two threads of its own for this. It can delay its own connections, but
not those of other clusters. Each check of a link is a new client, whose threads outlive it. So the
number of threads is also limited for the process.
"""

import asyncio
import os
import socket
import threading
from functools import partial
from itertools import chain, zip_longest

from clusterlink_engine.security import tunnels
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.wire.racing import first_of

# Seconds before the next address is tried in parallel (RFC 8305, section 5).
_HEAD_START_SECONDS = 0.25

_MAX_THREADS = 2
_THREAD_NAME = "resolve"

# Maximum number of threads of the process that resolve names, before new clients may not start others.
_MAX_THREADS_OF_ALL = 64

_MAX_ADDRESSES = 32

Address = tuple[socket.AddressFamily, tuple[object, ...]]


class Dialer:
    """Connects to the brokers of one cluster. It belongs to one event loop."""

    def __init__(self, proxy: Proxy | None = None) -> None:
        self._proxy = proxy
        self._threads = asyncio.Semaphore(_MAX_THREADS)
        self._is_new = True  # Until the first name was resolved.
        # Names that are being resolved, each by one thread.
        self._lookups: dict[str, asyncio.Future[list[Address]]] = {}

    async def connect(self, host: str, port: int) -> socket.socket:
        """Connect to the first address of a host that accepts (RFC 8305).

        Raises:
            ValueError: The host is not a valid name.
            socket.gaierror: The name cannot be resolved.
            OSError: No address accepts the connection. The error is that of the first address.
        """
        if self._proxy is not None:
            return await self._connect_through(self._proxy, host, port)
        found = await self._resolve(host)
        attempts = [partial(_connect, family, (place[0], port, *place[2:])) for family, place in found]
        return await first_of(attempts, _HEAD_START_SECONDS)

    async def _connect_through(self, proxy: Proxy, host: str, port: int) -> socket.socket:
        """Connect through a proxy. Only the name of the proxy is resolved here."""
        try:
            found = await self._resolve(proxy.address[0])
        except (socket.gaierror, ValueError) as error:
            raise tunnels.TunnelError(proxy, "has a host name that cannot be resolved") from error
        attempts = [partial(tunnels.connect, proxy, str(place[0]), host, port) for _, place in found]
        return await first_of(attempts, _HEAD_START_SECONDS)

    async def _resolve(self, host: str) -> list[Address]:
        try:
            return _look_up(host, socket.AI_NUMERICHOST)
        except socket.gaierror:
            pass
        if host not in self._lookups:
            await self._threads.acquire()
            if host in self._lookups:  # Another caller has started the lookup in the meantime.
                self._threads.release()
            else:
                try:
                    self._lookups[host] = self._start(host)
                except BaseException:
                    self._threads.release()
                    raise
        return await asyncio.shield(self._lookups[host])

    def _start(self, host: str) -> "asyncio.Future[list[Address]]":
        """Resolve a name in a daemon thread, which does not delay the end of the process.

        Raises:
            socket.gaierror: There are too many threads.
        """
        if self._is_new and sum(thread.name == _THREAD_NAME for thread in threading.enumerate()) >= _MAX_THREADS_OF_ALL:
            raise socket.gaierror(socket.EAI_AGAIN, "too many other names are being resolved; check the name servers")
        loop = asyncio.get_running_loop()
        found: asyncio.Future[list[Address]] = loop.create_future()

        def done(addresses: list[Address], error: Exception | None) -> None:
            del self._lookups[host]
            self._threads.release()
            if error is None:
                self._is_new = False
                found.set_result(addresses)
            else:
                found.set_exception(error)
                found.exception()  # Mark the exception as retrieved, because all callers may be gone.

        def run() -> None:
            addresses: list[Address] = []
            failure: Exception | None = None
            try:
                addresses = _look_up(host, 0)
            except Exception as error:
                failure = error
            try:
                loop.call_soon_threadsafe(done, addresses, failure)
            except RuntimeError:  # The event loop was closed in the meantime.
                return

        try:
            threading.Thread(target=run, name=_THREAD_NAME, daemon=True).start()
        except RuntimeError as error:
            raise socket.gaierror(socket.EAI_AGAIN, "the process cannot start another thread") from error
        return found


def _look_up(host: str, flags: int) -> list[Address]:
    """Return the addresses of a host in the order to try them. IPv4 and IPv6 alternate."""
    found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=flags)
    places = [(family, place) for family, _, _, _, place in found]
    first = [entry for entry in places if entry[0] == places[0][0]]
    second = [entry for entry in places if entry[0] != places[0][0]]
    return [entry for entry in chain(*zip_longest(first, second)) if entry is not None][:_MAX_ADDRESSES]


async def _connect(family: socket.AddressFamily, place: tuple[object, ...]) -> socket.socket:
    connection = socket.socket(family, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        await asyncio.get_running_loop().sock_connect(connection, place)
    except BaseException as error:
        connection.close()
        if isinstance(error, OSError) and error.errno:
            raise OSError(error.errno, os.strerror(error.errno)) from None  # The message of asyncio contains no reason.
        raise
    return connection
