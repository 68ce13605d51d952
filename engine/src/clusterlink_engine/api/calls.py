"""Execution of API methods, for gRPC and HTTP alike: in this process if it leads, otherwise in the leader."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from google.protobuf.message import Message
from grpc import StatusCode, aio

from clusterlink_engine.api.access import is_command
from clusterlink_engine.api.audit import caller_metadata
from clusterlink_engine.api.errors import FailedCall, refusal_of
from clusterlink_engine.api.peers.transport import PeerTransport
from clusterlink_engine.errors import ClusterlinkError, NotLeadingError
from clusterlink_proto import rpc, v1

log = logging.getLogger(__name__)

Method = Callable[[Any], Awaitable[Any]]

FORWARDED = "clusterlink-forwarded"
_FORWARD_SECONDS = 300.0  # Applies to callers that set no deadline.


class Calls:
    """Methods of the API. Callers must be authenticated and authorized before.

    Only the leader executes methods. Other processes forward the calls to it. A method never raises
    an exception: it returns a `FailedCall`, because the traceback of an exception would keep the
    request in memory.
    """

    def __init__(self, transport: PeerTransport, place: Callable[[], str], *, is_leader: bool = True) -> None:
        """Configure forwarding to the leader.

        Args:
            transport: Connections between the processes.
            place: Returns the address of the process to which calls are forwarded, or an empty text
                if there is none.
            is_leader: Whether the process at that address is the leader. Otherwise it may forward
                the calls once more.
        """
        self._transport = transport
        self._place = place
        self._marks = ((FORWARDED, "1"),) if is_leader else ()
        # Methods by service and name. Empty until this process becomes the leader.
        self._methods: Mapping[str, Mapping[str, Method]] = {}
        self._refuses = False
        self._running: set[asyncio.Task[Any]] = set()
        # Calls that wait for something to happen, here or in the leader.
        self._waiting: set[Any] = set()

    def lead(self, methods: Mapping[str, Mapping[str, Method]]) -> None:
        """Execute calls in this process from now on, because it is the leader."""
        self._methods = methods

    def refuse(self) -> None:
        """Execute no further calls, because this process stops."""
        self._refuses = True
        for call in self._waiting:
            call.cancel()

    async def wait(self) -> None:
        """Wait for changes whose callers have disconnected."""
        await asyncio.gather(*self._running, return_exceptions=True)

    async def execute(
        self, service: str, method: str, request: Message, *, timeout: float | None = None, was_forwarded: bool = False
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
            was_forwarded: Whether another process has forwarded the call. It is not forwarded again.
        """
        task = None
        try:
            if not self._methods or self._refuses:
                place = "" if was_forwarded else self._place()
                if not place:
                    raise NotLeadingError("There is no leader at the moment; try again in a few seconds.")
                return await self._forward(place, service, method, request, timeout)
            task = asyncio.ensure_future(self._methods[service][method](request))
            self._running.add(task)
            task.add_done_callback(self._running.discard)
            is_change = is_command(f"/{v1.DESCRIPTOR.package}.{service}/{method}", request)
            response: Message = await (asyncio.shield(task) if is_change else self._unless_stopping(task, request))
            return response
        except ClusterlinkError as error:
            return refusal_of(error)
        except Exception:
            log.exception("unexpected error in %s.%s", service, method)
            return FailedCall(StatusCode.INTERNAL, "Unexpected error in the engine; see its log for details.", ())
        finally:
            del request, task  # see `FailedCall`

    async def _forward(
        self, place: str, service: str, method: str, request: Message, timeout: float | None
    ) -> Message | FailedCall:
        stub = rpc.Stub(self._transport.channel(place), v1.DESCRIPTOR, service)
        call = getattr(stub, method)(
            request, metadata=(*self._marks, *caller_metadata()), timeout=timeout or _FORWARD_SECONDS
        )
        try:
            return await self._unless_stopping(call, request)
        except aio.AioRpcError as error:
            # The type stubs do not know that this is the type that `abort` accepts.
            metadata: Any = error.trailing_metadata()
            return FailedCall(error.code(), error.details() or "", tuple(metadata or ()))
        finally:
            del request, call  # see `FailedCall`

    async def _unless_stopping(self, call: Any, request: Message) -> Message:
        """Await a call. A long poll is cancelled when this process stops, so that the next one can take over."""
        if getattr(request, "wait_ms", 0):
            self._waiting.add(call)
        try:
            response: Message = await call
            return response
        except asyncio.CancelledError:
            if not self._refuses or call not in self._waiting:
                raise
            raise NotLeadingError("The engine process stops; try again in a few seconds.") from None
        finally:
            self._waiting.discard(call)
            del request, call  # see `FailedCall`
