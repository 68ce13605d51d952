"""Execution of API methods, for gRPC and HTTP alike: in this process if it leads, otherwise in the leader."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple

from google.protobuf.message import Message
from grpc import StatusCode, aio

from clusterlink_engine.api.access import is_command
from clusterlink_engine.api.audit import caller_metadata
from clusterlink_engine.api.convert_problems import status_without_leader
from clusterlink_engine.api.errors import FailedCall, plain_error, refusal_of
from clusterlink_engine.api.peers.transport import PeerTransport, no_connection
from clusterlink_engine.base.errors import ClusterlinkError, NotLeadingError, StateFencedError
from clusterlink_proto import rpc, v1

log = logging.getLogger(__name__)

Method = Callable[[Any], Awaitable[Any]]

FORWARDED = "clusterlink-forwarded"
RELAYED = "clusterlink-relayed"
_FORWARD_SECONDS = 300.0  # Applies to callers that set no deadline.
_CONNECT_SECONDS = 1.0
_STATUS = "GetStatus"
_LOOK_SECONDS = 0.25


class LeaseStatus(NamedTuple):
    """What a process knows about its place in the engine.

    Attributes:
        why_no_lease: Returns why it has no valid lease, as a sentence. Empty if it has one.
        other_hosts: Returns the addresses of the processes on other machines that can lead.
    """

    why_no_lease: Callable[[], str] = str
    other_hosts: Callable[[], Sequence[str]] = tuple


class Calls:
    """Methods of the API. Callers must be authenticated and authorized before.

    Only the leader executes methods. Other processes forward the calls to it. A process without
    a lease does not know who leads, so it relays them to the other hosts first. A method never raises
    an exception: it returns a `FailedCall`, because the traceback of an exception would keep the
    request in memory.
    """

    def __init__(
        self,
        transport: PeerTransport,
        place: Callable[[], str],
        standing: LeaseStatus | None = None,
        *,
        is_leader: bool = True,
    ) -> None:
        """Configure forwarding to the leader.

        Args:
            transport: Connections between the processes.
            place: Returns the address of the process to which calls are forwarded, or an empty text
                if there is none.
            standing: See there.
            is_leader: Whether the process at that address is the leader. Otherwise it may forward
                the calls once more.
        """
        self._transport = transport
        self._place = place
        self._standing = standing or LeaseStatus()
        self._marks = ((FORWARDED, "1"),) if is_leader else ()
        # Methods by service and name. Empty until this process becomes the leader.
        self._methods: Mapping[str, Mapping[str, Method]] = {}
        self._refuses = False
        self._running: set[asyncio.Task[Any]] = set()
        # Calls that wait for something to happen, here or in the leader.
        self._waiting: set[Any] = set()
        self._ended: set[Any] = set()

    def lead(self, methods: Mapping[str, Mapping[str, Method]]) -> None:
        """Execute calls in this process from now on, because it is the leader."""
        self._methods = methods

    async def resign(self, grace: float) -> None:
        """Execute no further calls as the leader. Let the current ones finish for at most `grace` seconds."""
        self._methods = {}
        self._end_waiting()
        if self._running:
            await asyncio.wait(self._running, timeout=grace)
        for call in self._running:
            call.cancel()
        await self.wait()

    def refuse(self) -> None:
        """Execute no further calls, because this process stops."""
        self._refuses = True
        self._end_waiting()

    async def watch_lease(self) -> None:
        """End the waiting calls whenever the lease expires, so that gateways ask again and reach the next leader."""
        had_lease = False
        while True:
            has_lease = not self._standing.why_no_lease()
            if had_lease and not has_lease and self._standing.other_hosts():
                self._end_waiting()
            had_lease = has_lease
            await asyncio.sleep(_LOOK_SECONDS)

    def _end_waiting(self) -> None:
        self._ended |= self._waiting
        for call in self._waiting:
            call.cancel()

    async def wait(self) -> None:
        """Wait for changes whose callers have disconnected."""
        await asyncio.gather(*self._running, return_exceptions=True)

    async def execute(
        self, service: str, method: str, request: Message, *, timeout: float | None = None, came_by: str = ""
    ) -> Message | FailedCall:
        """Execute a method here, or forward the call to the leader.

        A change runs to its end even if the caller disconnects or its deadline passes, because it
        must not stop between two steps. An unexpected exception becomes the status INTERNAL without
        details, which are in the log.

        Args:
            service: Short name of the service, for example LinkService.
            method: Name of the method.
            request: Request of the method.
            timeout: Seconds that remain for a forwarded call.
            came_by: FORWARDED or RELAYED if another process has passed the call on.
        """
        task = None
        try:
            if (why := self._standing.why_no_lease()) and (others := self._standing.other_hosts()):
                if (
                    not came_by
                    and (relayed := await self._relay(others, service, method, request, timeout)) is not None
                ):
                    return relayed
                raise NotLeadingError(f"{why} No other process leads that it reaches.")
            if not self._methods or self._refuses:
                place = "" if came_by == FORWARDED else self._place()
                if not place:
                    raise NotLeadingError(why or "There is no leader at the moment; try again in a few seconds.")
                return await self._forward(place, self._marks, service, method, request, timeout)
            task = asyncio.ensure_future(self._methods[service][method](request))
            self._running.add(task)
            task.add_done_callback(self._running.discard)
            is_change = is_command(f"/{v1.DESCRIPTOR.package}.{service}/{method}", request)
            response: Message = await (self._to_its_end(task) if is_change else self._unless_stopping(task, request))
            return response
        except NotLeadingError as error:
            # Between two leaders, callers wait. If this process has no lease, that can last, so they learn why.
            is_told = method == _STATUS and not came_by and self._standing.why_no_lease()
            return status_without_leader(str(error)) if is_told else refusal_of(error)
        except ClusterlinkError as error:
            return refusal_of(error)
        except Exception:
            log.exception("unexpected error in %s.%s", service, method)
            return FailedCall(StatusCode.INTERNAL, "Unexpected error in the engine; see its log for details.", ())
        finally:
            del request, task  # see `FailedCall`

    async def _relay(
        self, places: Sequence[str], service: str, method: str, request: Message, timeout: float | None
    ) -> Message | FailedCall | None:
        """Return the response of the first other host that knows a leader, or None."""
        channels = {place: self._transport.channel(place) for place in places}
        waits = (asyncio.wait_for(channel.channel_ready(), _CONNECT_SECONDS) for channel in channels.values())
        for place, error in zip(channels, await asyncio.gather(*waits, return_exceptions=True), strict=True):
            # Only a refusal proves that the call had no effect. So a broken connection ends the search.
            found = None if error else await self._forward(place, ((RELAYED, "1"),), service, method, request, timeout)
            if found is not None and not (isinstance(found, FailedCall) and _lacks_leader(found)):
                return found
        return None

    async def _forward(
        self,
        place: str,
        marks: Sequence[tuple[str, str]],
        service: str,
        method: str,
        request: Message,
        timeout: float | None,
    ) -> Message | FailedCall:
        stub = rpc.Stub(self._transport.channel(place), v1.DESCRIPTOR, service)
        call = getattr(stub, method)(
            request, metadata=(*marks, *caller_metadata()), timeout=timeout or _FORWARD_SECONDS
        )
        try:
            return await self._unless_stopping(call, request)
        except aio.AioRpcError as error:
            # The type stubs do not know that this is the type that `abort` accepts.
            metadata: Any = error.trailing_metadata()
            if error.code() is StatusCode.UNAVAILABLE and not metadata:
                # Otherwise the caller would take it for a fault of its own connection.
                raise NotLeadingError(no_connection(place, error.details() or "")) from None
            return FailedCall(error.code(), error.details() or "", tuple(metadata or ()))
        finally:
            del request, call  # see `FailedCall`

    async def _to_its_end(self, change: asyncio.Future[Message]) -> Message:
        """Await a change, which goes on if its caller disconnects."""
        try:
            return await asyncio.shield(change)
        except asyncio.CancelledError:
            if not change.cancelled():
                raise
            # Not a NotLeadingError, because callers repeat a command after that one.
            raise StateFencedError(
                "The engine process has lost the lead during this command. Check whether the command took "
                "effect, and run it again if not."
            ) from None

    async def _unless_stopping(self, call: Any, request: Message) -> Message:
        """Await a call. A long poll is cancelled when this process stops or loses its lease, so that its caller moves on."""
        if getattr(request, "wait_ms", 0):
            self._waiting.add(call)
        try:
            response: Message = await call
            return response
        except asyncio.CancelledError:
            if call not in self._ended:
                raise
            raise NotLeadingError(
                "The engine process stops, or has lost its lease; try again in a few seconds."
            ) from None
        finally:
            self._waiting.discard(call)
            self._ended.discard(call)
            del request, call  # see `FailedCall`


def _lacks_leader(call: FailedCall) -> bool:
    return plain_error(call)["reason"] == NotLeadingError.reason
