"""The source's end of an inbound link. It has no state, opens no port, and reaches only the addresses that it allows."""

import asyncio
import logging
import secrets
import ssl
from collections.abc import Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from http import HTTPStatus

from clusterlink_engine.base.address import format_address, parse_address
from clusterlink_engine.base.aio import wait_for
from clusterlink_engine.base.errors import UnauthenticatedError
from clusterlink_engine.base.printable import printable
from clusterlink_engine.inbound import GREETING, PARKED, REFUSED
from clusterlink_engine.inbound.streams import BUFFER_BYTES, LINE_SECONDS, MAX_TUNNELS, Stream, splice

log = logging.getLogger(__name__)

Address = tuple[str, int]

# New connections at a time, for each known hub and at most.
_DIALS, _MAX_DIALS = 4, 32

# Pause between two rounds of them while all hubs have enough, and while one has not got its replacement.
_PAUSE_SECONDS, _SOON_SECONDS, _SOON_ROUNDS = 2.0, 0.1, 10

_FORGET_SECONDS = 60.0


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


class Connector:
    """Connector of one link to one address of the engine."""

    def __init__(self, link: str, token: str, engine: Address, tls: ssl.SSLContext, allowed: Sequence[Address]) -> None:
        self._greeting = GREETING, link, secrets.token_hex(8), token
        self._link, self._engine, self._tls, self._allowed = link, engine, tls, allowed
        self._tasks: set[asyncio.Task[None]] = set()
        self._hubs: dict[str, float] = {}  # The time at which each was last seen.
        self._is_used = asyncio.Event()
        self._said: dict[str, str] = {}

    async def run(self) -> None:
        """Keep connections parked until cancelled. Raise UnauthenticatedError if the first certificate is not trusted."""
        clock, soon = asyncio.get_running_loop().time, 0
        while True:
            self._is_used.clear()
            self._hubs = {hub: at for hub, at in self._hubs.items() if clock() - at < _FORGET_SECONDS}
            count = min(_DIALS * max(len(self._hubs), 1), _MAX_DIALS, MAX_TUNNELS - len(self._tasks))
            if any(await asyncio.gather(*(self._dial() for _ in range(count)))):
                continue
            is_used = await wait_for(self._is_used, _SOON_SECONDS if soon and len(self._hubs) > 1 else _PAUSE_SECONDS)
            soon = _SOON_ROUNDS if is_used else max(soon - 1, 0)

    async def _dial(self) -> bool:
        """Open a connection to the engine, and return whether a hub has parked it."""
        address, stream = format_address(*self._engine), None
        try:
            opening = asyncio.open_connection(*self._engine, ssl=self._tls, limit=BUFFER_BYTES)
            stream = Stream(*await asyncio.wait_for(opening, LINE_SECONDS)).tuned()
            stream.say(*self._greeting)
            response, *hub = await stream.line()
        except (OSError, ValueError) as error:
            if isinstance(error, ssl.SSLCertVerificationError) and not self._said:
                text = (
                    f"The certificate of the engine at {address} is not trusted: {error.verify_message}. Use --ca-file."
                )
                raise UnauthenticatedError(text) from error
            response, hub = "", []
            reason = getattr(error, "strerror", None) or "it does not respond"
            self._say(
                "engine", f"cannot reach the engine at {address}: {reason}; check its setting api.connector_listen"
            )
        if response == REFUSED:
            self._say(
                "engine",
                f'the engine refuses the token; check that its link "{self._link}" exists, is INBOUND, and has the hash of '
                "this token as connector_token_sha256",
            )
        elif hub:
            self._hubs[hub[0][:16]] = asyncio.get_running_loop().time()
            self._say("engine", f"connected to the engine at {address}", logging.INFO)
        if stream is not None and response == PARKED:
            self._tasks.add(task := asyncio.create_task(self._serve(stream)))
            task.add_done_callback(self._tasks.discard)
        elif stream is not None:
            stream.reset()
        return response == PARKED

    async def _serve(self, engine: Stream) -> None:
        try:
            with suppress(OSError, ValueError):
                try:
                    host, port = parse_address("".join(await engine.line(None)))
                finally:
                    self._is_used.set()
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
