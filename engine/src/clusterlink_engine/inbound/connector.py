"""The source's end of an inbound link. It has no state, opens no port, and reaches only the addresses that it allows."""

import asyncio
import logging
import secrets
import socket
import ssl
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from http import HTTPStatus

from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.aio import run_all, wait_for
from clusterlink_engine.base.errors import UnauthenticatedError
from clusterlink_engine.base.printable import printable
from clusterlink_engine.inbound import GREETING, PARKED, PARKED_AT_HUB, PING, PONG, REFUSED
from clusterlink_engine.inbound.streams import BUFFER_BYTES, LINE_SECONDS, MAX_TUNNELS, Stream, splice

log = logging.getLogger(__name__)

Address = tuple[str, int]

# New connections at a time, for each known hub and at most.
_DIALS, _MAX_DIALS = 4, 32

# Pauses between two rounds that have parked nothing: just after a change, and later.
_SOON_SECONDS, _PAUSE_SECONDS = 0.1, 2.0

# A hub that is not found within a minute may have no address in --engine, so the search slows down.
_EAGER_SECONDS, _LONG_PAUSE_SECONDS = 60.0, 30.0


def is_allowed(patterns: Sequence[Address], host: str, port: int) -> bool:
    """Return whether an address matches a pattern. A `*` stays inside one part of a name, so it cannot span domains."""
    parts = host.lower().split(".")

    def matches(pattern: str) -> bool:
        own = pattern.lower().split(".")
        if (
            len(own) == 4
            and own[0].isdigit()
            and not "".join(own).strip("*0123456789")
            and not "".join(parts).isdigit()
        ):
            return False  # A pattern for IP addresses, such as 10.0.*.*, would also match names.
        return len(own) == len(parts) and all(map(fnmatchcase, parts, own))

    return any(port == allowed and matches(name) for name, allowed in patterns)


class _Entrance:
    """One address of the engine, behind which there can be several hubs.

    Attributes:
        connector_id: Name of this connector there.
        parked: Number of the parked connections, for each hub that has some.
        has_changed: Set when connections may be missing that were not before.
    """

    def __init__(self, address: Address) -> None:
        self.address = address
        self.connector_id = f"{secrets.token_hex(4)}@{''.join(socket.gethostname().split())}"
        self.parked: Counter[str] = Counter()
        self.has_changed = asyncio.Event()
        self._changed_at = time.monotonic()

    def change(self) -> None:
        """Register that connections may be missing."""
        self._changed_at = time.monotonic()
        self.has_changed.set()

    def pause(self) -> float:
        """Return the seconds until the next round."""
        if not self.parked:
            return _PAUSE_SECONDS
        age = time.monotonic() - self._changed_at
        if age < _PAUSE_SECONDS / 2:
            return _SOON_SECONDS
        return _PAUSE_SECONDS if age < _EAGER_SECONDS else _LONG_PAUSE_SECONDS


class Connector:
    """Connector of one link."""

    def __init__(
        self, link: str, token: str, engines: Sequence[Address], tls: ssl.SSLContext, allowed: Sequence[Address]
    ) -> None:
        self._link, self._token, self._tls, self._allowed = link, token, tls, allowed
        self._entrances = [_Entrance(address) for address in engines]
        self._tasks: set[asyncio.Task[None]] = set()
        self._hubs: int | None = None  # As a hub has last said.
        self._said: dict[str, str] = {}

    async def run(self) -> None:
        """Keep connections parked until cancelled. Raise UnauthenticatedError if the first certificate is not trusted."""
        await run_all(map(self._keep_parked, self._entrances))

    async def _keep_parked(self, entrance: _Entrance) -> None:
        while True:
            entrance.has_changed.clear()
            if not self._lacks_connections(entrance):
                await entrance.has_changed.wait()
                continue
            count = min(max(_DIALS * len(entrance.parked), 1), _MAX_DIALS, MAX_TUNNELS - len(self._tasks))
            if not any(await asyncio.gather(*(self._dial(entrance) for _ in range(count)))):
                await wait_for(entrance.has_changed, entrance.pause())

    def _lacks_connections(self, entrance: _Entrance) -> bool:
        found = {hub for each in self._entrances for hub in each.parked}
        if self._hubs is None or len(found) < self._hubs:
            return True
        return min(entrance.parked.values(), default=0) < PARKED_AT_HUB

    async def _dial(self, entrance: _Entrance) -> bool:
        """Open a connection to the engine, and return whether a hub has parked it."""
        address, stream = format_address(*entrance.address), None
        try:
            opening = asyncio.open_connection(*entrance.address, ssl=self._tls, limit=BUFFER_BYTES)
            stream = Stream(*await asyncio.wait_for(opening, LINE_SECONDS)).tuned()
            stream.say(GREETING, self._link, entrance.connector_id, self._token)
            response, *hub = await stream.line()
        except (OSError, ValueError) as error:
            if isinstance(error, ssl.SSLCertVerificationError) and address not in self._said:
                text = (
                    f"The certificate of the engine at {address} is not trusted: {error.verify_message}. Use --ca-file."
                )
                raise UnauthenticatedError(text) from error
            response, hub = "", []
            reason = getattr(error, "strerror", None) or "it does not respond"
            self._say(
                address, f"cannot reach the engine at {address}: {reason}; check its setting api.connector_listen"
            )
        if response == REFUSED:
            self._say(
                address,
                f'the engine refuses the token; check that its link "{self._link}" exists, is INBOUND, and has the hash of '
                "this token as connector_token_sha256",
            )
        elif hub:
            self._say(address, f"connected to the engine at {address}", logging.INFO)
        if stream is not None and response == PARKED and hub:
            entrance.parked[hub[0]] += 1
            self._tasks.add(task := asyncio.create_task(self._serve(stream, entrance, hub[0])))
            task.add_done_callback(self._tasks.discard)
            return True
        if stream is not None:
            stream.reset()
        return False

    async def _wanted_address(self, engine: Stream) -> Address:
        """Respond to pings, until the hub asks for an address."""
        while (words := await engine.line(None))[:1] == [PING]:
            engine.say(PONG)
            if (hubs := int(words[-1])) != self._hubs:
                self._hubs = hubs
                for entrance in self._entrances:
                    entrance.change()
        return parse_address("".join(words))

    async def _serve(self, engine: Stream, entrance: _Entrance, hub: str) -> None:
        try:
            with suppress(OSError, ValueError):
                try:
                    host, port = await self._wanted_address(engine)
                finally:
                    entrance.parked -= Counter([hub])
                    entrance.change()
                broker = await self._open(host, port)
                if isinstance(broker, Stream):
                    engine.say(HTTPStatus.OK.value)
                    await splice(engine, broker)
                else:
                    engine.say(broker.value)
                    await engine.close()
        finally:
            engine.reset()

    async def _open(self, host: str, port: int) -> Stream | HTTPStatus:
        address = printable(format_address(host, port))
        if not is_allowed(self._allowed, host, port):
            self._say("allowed", f"the engine has asked for {address}, which no --allow matches")
            return HTTPStatus.FORBIDDEN
        try:
            return Stream(
                *await asyncio.wait_for(asyncio.open_connection(host, port, limit=BUFFER_BYTES), LINE_SECONDS)
            ).tuned()
        except OSError as error:
            self._say("broker", f"cannot connect to {address}: {error.strerror or 'it does not respond'}")
            return HTTPStatus.BAD_GATEWAY

    def _say(self, subject: str, text: str, level: int = logging.WARNING) -> None:
        """Log a text, unless it is the last one about its subject."""
        if self._said.get(subject) != text:
            self._said[subject] = text
            log.log(level, "%s", text)
