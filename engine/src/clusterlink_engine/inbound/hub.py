"""The engine's end of inbound links. To the rest of the process, it is an HTTP proxy on loopback."""

import asyncio
import base64
import hashlib
import hmac
import logging
import random
import secrets
import ssl
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.base.printable import printable
from clusterlink_engine.base.retries import CONNECTOR_FAILING, WORK, Trouble, Work
from clusterlink_engine.inbound import ENOUGH, GREETING, PARKED, PARKED_AT_HUB, REFUSED
from clusterlink_engine.inbound.pool import Attached, Pool
from clusterlink_engine.inbound.streams import BUFFER_BYTES, LINE_SECONDS, Stream, splice
from clusterlink_engine.model.links import Link
from clusterlink_engine.security import proxy

log = logging.getLogger(__name__)

# Connectors of a link.
_MAX_CONNECTORS = 32

# Connections that have not shown a token yet. A further one ends the oldest.
_STRANGERS = 128

_PING_SECONDS = 1.0

# Time after which a connector is asked again for an address that it alone does not reach.
_RETEST_SECONDS = 10.0

_MAX_NAME_LENGTH = 80


class Engine(NamedTuple):
    """What a hub asks about its engine.

    Attributes:
        links: Returns the links, or None while the process joins the engine.
        hubs: Returns the number of processes that accept connectors.
    """

    links: Callable[[], Mapping[str, Link] | None]
    hubs: Callable[[], int]


class Hub:
    """Listeners of one process. All workers of a machine share the port."""

    def __init__(self, listen: str, tls: Callable[[], ssl.SSLContext], engine: Engine) -> None:
        self._listen, self._tls, self._engine = listen, tls, engine
        self._id, self._password = secrets.token_hex(4), secrets.token_urlsafe(32)
        self._pools: defaultdict[str, Pool] = defaultdict(Pool)  # By the hash of the token.
        self._carriers: dict[int, tuple[Pool, Attached]] = {}  # By the port of the client.
        self._strangers: dict[Stream, None] = {}
        self._servers: list[asyncio.Server] = []
        self._watching: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        """Listen, and let the links of this process use the hub. Raise InvalidArgumentError if the address is taken."""
        try:
            outer = await asyncio.start_server(
                self._park, *parse_address(self._listen), limit=BUFFER_BYTES, reuse_port=True
            )
        except OSError as error:
            raise InvalidArgumentError(
                f"api.connector_listen: cannot listen on {self._listen}: {error.strerror}"
            ) from error
        inner = await asyncio.start_server(self._connect, "127.0.0.1", 0, limit=BUFFER_BYTES)
        self._servers = [outer, inner]
        proxy.use_hub(inner.sockets[0].getsockname()[1], self._password, self._saw_cluster)

    def close(self) -> None:
        """Stop listening. The tunnels end with the connections that use them."""
        for server in self._servers:
            server.close()
        for pool in self._pools.values():
            for connector in pool.connectors.values():
                connector.close()
        for task in self._watching:
            task.cancel()

    def _admit(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Stream:
        if len(self._strangers) >= _STRANGERS:
            del self._strangers[oldest := next(iter(self._strangers))]
            oldest.reset()
        self._strangers[stream := Stream(reader, writer).tuned()] = None
        return stream

    async def _park(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        stream = self._admit(reader, writer)
        try:
            await writer.start_tls(self._tls(), ssl_handshake_timeout=LINE_SECONDS)
            greeting, name, connector_id, token = await stream.line()
            links, hashed = self._engine.links(), hashlib.sha256(token.encode()).hexdigest()
            link = links.get(name) if links is not None and greeting == GREETING else None
            if links is None:
                stream.say(ENOUGH, self._id)  # The token may be right, so the connector must not report it.
            elif link is None or not hmac.compare_digest(hashed, link.remote.connector_token_sha256):
                stream.say(REFUSED)
            elif self._keep(stream, link, connector_id):
                stream.say(PARKED, self._id)
                return
            else:
                stream.say(ENOUGH, self._id)
            await stream.close()
        except (OSError, ValueError):
            stream.reset()
        finally:
            self._strangers.pop(stream, None)

    def _keep(self, stream: Stream, link: Link, connector_id: str) -> bool:
        """Park a connection, unless there are enough. Return whether it is parked."""
        pool = self._pools[link.remote.connector_token_sha256]
        if connector_id not in pool.connectors:
            if len(pool.connectors) >= _MAX_CONNECTORS and not pool.make_room():
                return False
            name = f"{printable(connector_id[:_MAX_NAME_LENGTH])} (from {stream.peer[0]})"
            pool.connectors[connector_id] = new = Attached(name)
            self._watching.add(task := asyncio.create_task(self._watch(link, connector_id, new)))
            task.add_done_callback(self._watching.discard)
        connector = pool.connectors[connector_id]
        if len(connector.parked) >= PARKED_AT_HUB:
            return False
        connector.park(stream)
        return True

    def _accepts(self, hashed: str) -> bool:
        links = self._engine.links()
        return links is None or any(link.remote.connector_token_sha256 == hashed for link in links.values())

    async def _watch(self, link: Link, connector_id: str, connector: Attached) -> None:
        """Test a connector for as long as it is there, and report what it fails at."""
        WORK.set(Work(link=link.name))
        hashed = link.remote.connector_token_sha256
        pool = self._pools[hashed]
        trouble = Trouble(_PING_SECONDS, activity=f"the connector {connector.name}", code=CONNECTOR_FAILING)
        pinging: asyncio.Task[None] | None = None
        retested, retest_at = "", 0.0
        try:
            while pool.connectors.get(connector_id) is connector and connector.is_present and self._accepts(hashed):
                if pinging is None or pinging.done() or connector.is_silent:
                    pinging = asyncio.create_task(connector.ping(self._engine.hubs()))
                if connector.is_silent and pool.others(connector):
                    connector.end_tunnels()  # Otherwise each would wait for its request timeout.
                missed = pool.missed_by(connector)
                # After an outage of the source it misses all addresses, so one success is followed by the next test.
                if missed and connector.parked and (retested not in missed or time.monotonic() > retest_at):
                    retested, retest_at = random.choice(missed), time.monotonic() + _RETEST_SECONDS
                    pool.discard(connector.dial(retested))
                if fault := _fault(pool, connector):
                    trouble.failed(fault)
                else:
                    trouble.reset()
                await asyncio.sleep(_PING_SECONDS)
        finally:
            trouble.reset()
            connector.close()
            if pool.connectors.get(connector_id) is connector:
                del pool.connectors[connector_id]

    def _saw_cluster(self, client_port: int, is_expected: bool) -> bool:
        """Register which cluster a tunnel has led to. Return whether another connector may lead to the right one."""
        if client_port not in self._carriers:
            return False
        pool, connector = self._carriers[client_port]
        if not is_expected:
            connector.misled_at = time.monotonic()
        elif connector.leads_elsewhere:  # It was repaired, or the link expects another cluster than before.
            for each in pool.connectors.values():
                each.misled_at = None
        return bool(pool.others(connector))

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a request CONNECT, whose user name has the hash of the link's token."""
        client = self._admit(reader, writer)
        try:
            with suppress(OSError, ValueError):
                (_, address, _), login = await client.line(), b""
                async with asyncio.timeout(LINE_SECONDS):
                    while words := await client.line():
                        login = base64.b64decode(words[-1]) if words[0].lower() == "proxy-authorization:" else login
                user, _, password = login.decode().partition(":")
                self._strangers.pop(client, None)
                if hmac.compare_digest(password.encode(), self._password.encode()):
                    await self._tunnel(client, self._pools[user.removeprefix(proxy.HUB_USER)], address)
        finally:
            self._strangers.pop(client, None)
            client.reset()

    async def _tunnel(self, client: Stream, pool: Pool, address: str) -> None:
        opened = await pool.open(address)
        if isinstance(opened, HTTPStatus):
            client.writer.write(f"HTTP/1.1 {opened.value} {opened.phrase}\r\n\r\n".encode())
            await client.close()
            return
        port = client.peer[1]
        opened.connector.tunnels.add(opened.stream)
        self._carriers[port] = pool, opened.connector
        try:
            client.writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await splice(client, opened.stream)
        finally:
            opened.connector.tunnels.discard(opened.stream)
            self._carriers.pop(port, None)
            opened.stream.reset()


def _fault(pool: Pool, connector: Attached) -> str:
    """Return a sentence about what is wrong with a connector. Empty if nothing is, or if all have the same fault."""
    if connector.is_silent:
        return "It is connected, but does not respond."
    if connector.leads_elsewhere and pool.others(connector):
        return "It reaches another cluster under the names of the brokers."
    for address in pool.missed_by(connector):
        if connector.results[address] is HTTPStatus.FORBIDDEN:
            return f"Its --allow options do not include {address}."
        return f"It cannot reach {address}, which another connector reaches."
    return ""
