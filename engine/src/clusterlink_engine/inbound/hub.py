"""The engine's end of inbound links. To the rest of the process, it is an HTTP proxy on loopback."""

import asyncio
import base64
import hashlib
import hmac
import logging
import secrets
import ssl
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus

from clusterlink_engine.base.address import parse_address
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.inbound import ENOUGH, GREETING, PARKED, REFUSED
from clusterlink_engine.inbound.streams import BUFFER_BYTES, LINE_SECONDS, MAX_TUNNELS, Stream, splice
from clusterlink_engine.model.links import Link
from clusterlink_engine.security import proxy

log = logging.getLogger(__name__)

# Parked connections of a connector, and of a link.
_PARKED, _PARKED_OF_LINK = 8, 64

# Connections that have not shown a token yet. A further one ends the oldest.
_STRANGERS = 128

# Time for a connector to replace its parked connections, and to reach a broker.
_WAIT_SECONDS = 12.0

_LOOK_SECONDS = 0.02


class _Pool:
    """Connections of the connectors of one token, by the ids of these."""

    def __init__(self) -> None:
        self.parked: list[tuple[str, Stream]] = []
        self.open: Counter[str] = Counter()
        self.used_at = -_WAIT_SECONDS

    def waiting(self) -> list[tuple[str, Stream]]:
        """Return the parked connections that are still open."""
        for _, stream in self.parked:
            if stream.reader.at_eof() or stream.reader.exception():
                stream.reset()
        self.parked = [entry for entry in self.parked if not entry[1].writer.is_closing()]
        return self.parked

    async def take(self) -> tuple[str, Stream] | None:
        """Return a connection of the connector with the least work. None if there is no connector."""
        clock = asyncio.get_running_loop().time
        while not self.waiting() and clock() < self.used_at + LINE_SECONDS:  # noqa: ASYNC110 - time ends it too
            await asyncio.sleep(_LOOK_SECONDS)
        found = min(self.parked, key=lambda entry: self.open[entry[0]], default=None)
        if found is not None:
            self.parked.remove(found)
            self.used_at = clock()
        return found


class Hub:
    """Listeners of one process. All workers of a machine share the port."""

    def __init__(self, listen: str, tls: Callable[[], ssl.SSLContext], links: Callable[[], Mapping[str, Link]]) -> None:
        self._listen, self._tls, self._links = listen, tls, links
        self._id, self._password = secrets.token_hex(4), secrets.token_urlsafe(32)
        self._pools: defaultdict[str, _Pool] = defaultdict(_Pool)  # By the hash of the token.
        self._strangers: dict[Stream, None] = {}
        self._servers: list[asyncio.Server] = []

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
        proxy.use_hub(inner.sockets[0].getsockname()[1], self._password)

    def close(self) -> None:
        """Stop listening. The tunnels end with the connections that use them."""
        for server in self._servers:
            server.close()
        for pool in self._pools.values():
            for _, stream in pool.parked:
                stream.reset()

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
            greeting, name, connector, token = await stream.line()
            link, hashed = self._links().get(name), hashlib.sha256(token.encode()).hexdigest()
            self._drop_old_tokens()
            if (
                greeting != GREETING
                or link is None
                or not hmac.compare_digest(hashed, link.remote.connector_token_sha256)
            ):
                stream.say(REFUSED)
            elif (
                len(parked := self._pools[hashed].waiting()) >= _PARKED_OF_LINK
                or sum(each == connector for each, _ in parked) >= _PARKED
            ):
                stream.say(ENOUGH, self._id)
            else:
                parked.append((connector, stream))
                stream.say(PARKED, self._id)
                return
            await stream.close()
        except (OSError, ValueError):
            stream.reset()
        finally:
            self._strangers.pop(stream, None)

    def _drop_old_tokens(self) -> None:
        """End the waiting connections of tokens that no link has any more. Their connectors keep dialling, so this runs."""
        for hashed in self._pools.keys() - {link.remote.connector_token_sha256 for link in self._links().values()}:
            for _, stream in self._pools.pop(hashed).parked:
                stream.reset()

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

    async def _tunnel(self, client: Stream, pool: _Pool, address: str) -> None:
        status = HTTPStatus.TOO_MANY_REQUESTS if pool.open.total() >= MAX_TUNNELS else HTTPStatus.SERVICE_UNAVAILABLE
        while status is HTTPStatus.SERVICE_UNAVAILABLE and (found := await pool.take()) is not None:
            connector, stream = found
            pool.open[connector] += 1
            try:
                with suppress(OSError, ValueError):  # The connector is gone, and another one may be there.
                    stream.say(address)
                    status = HTTPStatus(int("".join(await stream.line(_WAIT_SECONDS))))
                if status is HTTPStatus.OK:
                    client.writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
                    await splice(client, stream)
                    return
            finally:
                pool.open -= Counter([connector])
                stream.reset()
        client.writer.write(f"HTTP/1.1 {status.value} {status.phrase}\r\n\r\n".encode())
        await client.close()
