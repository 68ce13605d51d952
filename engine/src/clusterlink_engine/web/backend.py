"""Steps of a call over HTTP, for the API as JSON and for Kafka REST v3 alike."""

from collections.abc import Callable, Coroutine
from contextlib import ExitStack
from typing import Any, Protocol, TypeVar

from google.protobuf.message import Message
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Send

from clusterlink_engine.api.access import Caller, Slots, with_role
from clusterlink_engine.api.audit import current_caller, name_client
from clusterlink_engine.api.errors import FailedCall
from clusterlink_engine.api.gate import Gate
from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_proto import v1

Result = TypeVar("Result")

JSON = "application/json"

# Larger requests take a place while they arrive, so that those which are never completed do not fill the
# memory. The numbers are those in total and of one caller.
_SMALL_BYTES = 64 * 1024
_MAX_LARGE, _MAX_LARGE_OF_ONE = 64, 32


Execute = Callable[[str, str, Any], Coroutine[Any, Any, Message | FailedCall]]
"""Executes a method of the API by service, name and request. See `api.calls.Calls.execute`."""


class OnLoop(Protocol):
    """Runs a coroutine on the event loop of the engine, and returns its result."""

    async def __call__(self, coroutine: Coroutine[Any, Any, Result], /) -> Result:
        """Run a coroutine."""


class Backend:
    """The API with its roles and limits, for the thread of the web server.

    Attributes:
        gate: Admits callers.
        turns: Conversions must take a turn. Python runs one thread at a time, so they take time from
            the event loop of the engine.
    """

    def __init__(self, gate: Gate, execute: Execute, on_loop: OnLoop, max_bytes: int) -> None:
        """Configure the limits.

        Args:
            gate: Admits callers.
            execute: Executes a method.
            on_loop: Runs a coroutine on the event loop of the engine.
            max_bytes: Largest request in bytes.
        """
        self.gate = gate
        self._execute = execute
        self._on_loop = on_loop
        self._max_bytes = max_bytes
        self._large = Slots(_MAX_LARGE, _MAX_LARGE_OF_ONE)
        self.turns = CallerTurns(current_caller)

    def identify(self, request: Request, *, allows_basic: bool = False) -> Caller:
        """Return the caller of a request. See `Access.identify` for `allows_basic`.

        Raises:
            UnauthenticatedError: The caller is unknown.
            TooManyCallsError: The caller calls too often.
        """
        given = request.headers.getlist("authorization")
        authorization = given[0] if len(given) == 1 else "" if given else None
        host = request.client.host if request.client is not None else ""
        # A page cannot change the user agent of its browser, so the console has a header of its own.
        name_client(request.headers.get("clusterlink-client") or request.headers.get("user-agent", ""))
        return self.gate.identify(authorization, request.state.names, host, allows_basic=allows_basic)

    async def read(self, request: Request, caller: Caller) -> bytes:
        """Return the body of a request.

        Raises:
            InvalidArgumentError: It is too large.
            TooManyCallsError: Too many large requests are arriving.
        """
        body = bytearray()
        with ExitStack() as place:
            async for part in request.stream():
                if len(body) <= _SMALL_BYTES < len(body) + len(part):
                    place.enter_context(self._large.occupy(caller.name))
                body += part
                if len(body) > self._max_bytes:
                    raise InvalidArgumentError(
                        f"The request is larger than {self._max_bytes:,} bytes (api.max_message_bytes).",
                        reason="TOO_LARGE",
                    )
        return bytes(body)

    async def execute(self, caller: Caller, service: str, method: str, request: Message) -> Message | FailedCall:
        """Authorize and execute a call on the event loop of the engine, which also gets the event of a refusal.

        Raises:
            PermissionDeniedError: The role of the caller is not sufficient.
        """

        async def admitted() -> Message | FailedCall:
            self.gate.authorize(caller, f"/{v1.DESCRIPTOR.package}.{service}/{method}", request)
            response = await self._execute(service, method, request)
            return response if isinstance(response, FailedCall) else with_role(response, caller)

        return await self._on_loop(admitted())

    async def respond(self, caller: Caller, response: Response, send: Send) -> None:
        """Send a response, and wait until the client has received it.

        Raises:
            TooManyCallsError: The caller has not received earlier responses. Nothing was sent.
        """
        with self.gate.unread(caller, len(response.body)):
            await send({"type": "http.response.start", "status": response.status_code, "headers": response.raw_headers})
            await send({"type": "http.response.body", "body": response.body, "more_body": True})
            await send({"type": "http.response.body"})  # uvicorn first waits until everything before was sent.


def require_json(headers: Headers) -> None:
    """Raise InvalidArgumentError unless the content of a request is marked as JSON."""
    if headers.get("content-type", "").partition(";")[0].strip().lower() != JSON:
        raise InvalidArgumentError(f"The call needs the header Content-Type: {JSON}.")
