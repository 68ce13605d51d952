"""The connectors of one link, as one hub knows them, and the choice among them.

A connector can hang, lack a route or an `--allow` for a broker, or run at a site where the names of the
brokers mean another cluster. In each case the other connectors carry the link.
"""

import asyncio
import time
from contextlib import suppress
from http import HTTPStatus
from typing import NamedTuple

from clusterlink_engine.inbound import PING
from clusterlink_engine.inbound.streams import LINE_SECONDS, MAX_TUNNELS, Stream

# A connector responds within this time, even if the broker does not.
_SILENT_SECONDS = LINE_SECONDS + 1.0

# Time that a connector has for itself, before the next one is asked too.
_HEAD_START_SECONDS = 1.0

# Time for a connector to replace its parked connections, and to reach a broker.
_OPEN_SECONDS = 12.0

# Time after which a connector that has reached another cluster gets one more tunnel, because it may be repaired.
_MISLED_SECONDS = 60.0

_LOOK_SECONDS = 0.02

_Asking = asyncio.Task[tuple[Stream, str] | None]
_Dialing = asyncio.Task[Stream | HTTPStatus | None]


class Attached:
    """A connector with connections to this hub.

    Attributes:
        name: Name for messages.
        tunnels: Its connections that lead to a broker.
        results: What it has last said about each address.
        misled_at: When a connection through it has last reached another cluster than that of the link, or None.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.tunnels: set[Stream] = set()
        self.results: dict[str, HTTPStatus] = {}
        self.misled_at: float | None = None
        self._parked: list[Stream] = []
        self._asked_at: dict[Stream, float] = {}
        self._responded_at = -LINE_SECONDS

    @property
    def parked(self) -> list[Stream]:
        """Its connections that wait for an address."""
        for stream in self._parked:
            if stream.reader.at_eof() or stream.reader.exception():
                stream.reset()
        self._parked = [stream for stream in self._parked if not stream.writer.is_closing()]
        return self._parked

    def park(self, stream: Stream) -> None:
        """Keep a connection that it has just opened, or on which it has just responded."""
        self._parked.append(stream)
        # It runs. So a firewall has dropped the connections on which it owes a response.
        for overdue in self._overdue():
            overdue.reset()

    def _overdue(self) -> list[Stream]:
        return [stream for stream, since in self._asked_at.items() if time.monotonic() - since > _SILENT_SECONDS]

    @property
    def leads_elsewhere(self) -> bool:
        """Whether it has reached another cluster, and not the right one since."""
        return self.misled_at is not None

    @property
    def deserves_a_tunnel(self) -> bool:
        """Whether it has not reached another cluster lately."""
        return self.misled_at is None or time.monotonic() - self.misled_at > _MISLED_SECONDS

    @property
    def is_present(self) -> bool:
        """Whether it has a connection, or is about to replace those that were used."""
        is_replacing = time.monotonic() < self._responded_at + LINE_SECONDS
        return bool(self.parked or self._asked_at or self.tunnels) or is_replacing

    @property
    def is_silent(self) -> bool:
        """Whether it owes a response for too long."""
        return bool(self._overdue())

    @property
    def load(self) -> int:
        """Number of its connections that are in use."""
        return len(self.tunnels) + len(self._asked_at)

    def ask(self, *words: object) -> _Asking:
        """Send a line on a parked connection. The task returns it with the response, or None if it has ended.

        There is no time limit, because the late response shows that a silent connector works again.
        """
        stream = self.parked.pop(0)
        self._asked_at[stream] = time.monotonic()
        return asyncio.create_task(self._response(stream, words))

    async def _response(self, stream: Stream, words: tuple[object, ...]) -> tuple[Stream, str] | None:
        try:
            stream.say(*words)
            return stream, "".join(await stream.line(None))
        except OSError:
            stream.reset()
            return None
        finally:
            del self._asked_at[stream]

    async def ping(self, hubs: int) -> None:
        """Let the connector show that it runs, and tell it how many hubs there are."""
        if self.parked and (response := await self.ask(PING, hubs)) is not None:
            self.park(response[0])

    def dial(self, address: str) -> _Dialing:
        """Ask for a broker. The task returns the tunnel, the refusal, or None if the connection has ended."""
        return asyncio.create_task(self._result(address, self.ask(address)))

    async def _result(self, address: str, asking: _Asking) -> Stream | HTTPStatus | None:
        response = await asking
        if response is None:
            return None
        stream, code = response
        self._responded_at = time.monotonic()
        self.results[address] = HTTPStatus.BAD_GATEWAY
        with suppress(ValueError):
            self.results[address] = HTTPStatus(int(code))
        if self.results[address] is HTTPStatus.OK:
            return stream
        stream.reset()
        return self.results[address]

    def end_tunnels(self) -> None:
        """End its tunnels, so that their users connect again."""
        for stream in self.tunnels:
            stream.reset()

    def close(self) -> None:
        """End its connections that are not tunnels yet."""
        for stream in (*self._parked, *self._asked_at):
            stream.reset()


class Tunnel(NamedTuple):
    """Connection to a broker, and the connector that carries it."""

    connector: Attached
    stream: Stream


class Pool:
    """The connectors that have shown one token.

    Attributes:
        connectors: The connectors, by their ids.
    """

    def __init__(self) -> None:
        self.connectors: dict[str, Attached] = {}
        self._late: set[_Dialing] = set()

    def others(self, connector: Attached) -> list[Attached]:
        """Return the other connectors that can take over its work."""
        return [
            other
            for other in self.connectors.values()
            if other is not connector and other.is_present and not other.is_silent and not other.leads_elsewhere
        ]

    def make_room(self) -> bool:
        """Drop the oldest silent connector, and return whether there was one."""
        silent = next((name for name, connector in self.connectors.items() if connector.is_silent), None)
        if silent is not None:
            self.connectors.pop(silent).close()
        return silent is not None

    def missed_by(self, connector: Attached) -> list[str]:
        """Return the addresses that a connector does not reach, although another one does."""
        failed = [address for address, result in connector.results.items() if result is not HTTPStatus.OK]
        others = self.others(connector)
        return [address for address in failed if any(other.results.get(address) is HTTPStatus.OK for other in others)]

    async def open(self, address: str) -> Tunnel | HTTPStatus:
        """Return a tunnel through the first connector that reaches an address, or else why there is none."""
        if sum(connector.load for connector in self.connectors.values()) >= MAX_TUNNELS:
            return HTTPStatus.TOO_MANY_REQUESTS
        refusals: dict[Attached, HTTPStatus] = {}
        dialing: dict[_Dialing, Attached] = {}
        deadline = time.monotonic() + _OPEN_SECONDS
        try:
            while time.monotonic() < deadline:
                untried = [each for each in self._usable() if each not in refusals and each not in dialing.values()]
                if not untried and not dialing:
                    break
                best = min(
                    (each for each in untried if each.parked), key=lambda each: _rank(each, address), default=None
                )
                if best is not None:
                    dialing[best.dial(address)] = best
                for task in await _done(set(dialing), _LOOK_SECONDS if best is None else _HEAD_START_SECONDS):
                    connector, result = dialing.pop(task), task.result()
                    if isinstance(result, Stream):
                        return Tunnel(connector, result)
                    if result is not None:
                        refusals[connector] = result
            return max(refusals.values(), default=HTTPStatus.SERVICE_UNAVAILABLE)
        finally:
            for task in dialing:
                self.discard(task)

    def discard(self, dialing: _Dialing) -> None:
        """Let an attempt go on for the sake of its result, and end the tunnel that it may open."""
        self._late.add(dialing)
        dialing.add_done_callback(self._end_late)

    def _end_late(self, dialing: _Dialing) -> None:
        self._late.discard(dialing)
        if not dialing.cancelled() and isinstance(stream := dialing.result(), Stream):
            stream.reset()

    def _usable(self) -> list[Attached]:
        responding = [each for each in self.connectors.values() if each.is_present and not each.is_silent]
        # If all lead elsewhere, the link must see that cluster, to say what has happened.
        return [each for each in responding if each.deserves_a_tunnel] or responding


def _rank(connector: Attached, address: str) -> tuple[bool, int]:
    """Sort by an earlier failure first and by load second, because a failing connector always has the least load."""
    has_failed = connector.results.get(address, HTTPStatus.OK) is not HTTPStatus.OK
    return has_failed, connector.load


async def _done(tasks: set[_Dialing], seconds: float) -> set[_Dialing]:
    if not tasks:
        await asyncio.sleep(seconds)
        return set()
    return (await asyncio.wait(tasks, timeout=seconds, return_when=asyncio.FIRST_COMPLETED))[0]
