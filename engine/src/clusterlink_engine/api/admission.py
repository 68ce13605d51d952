"""Interceptor that authenticates, authorizes and limits the calls of users."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import grpc
from google.protobuf.message import DecodeError
from grpc import aio

from clusterlink_engine.api.access import (
    HEALTH_WATCH,
    PUBLIC_METHODS,
    Caller,
    Slots,
    names_of,
    with_role,
)
from clusterlink_engine.api.audit import name_client
from clusterlink_engine.api.errors import refusal_of
from clusterlink_engine.api.gate import Gate
from clusterlink_engine.api.request_limits import check_sizes
from clusterlink_engine.base.errors import ClusterlinkError, InvalidArgumentError
from clusterlink_engine.base.rates import Rates
from clusterlink_engine.events.journal import Add
from clusterlink_engine.security.expiry import CALLERS
from clusterlink_engine.settings import Api

# Time for a caller to send the request after it has started a call.
_REQUEST_SECONDS = 5.0

# Almost all requests arrive with the start of their call. Others take memory while they arrive, so after
# this time they need a place: of known callers, and of clients without a token, which only ask for the
# health. The numbers are those in total and of one caller or address.
_PROMPT_SECONDS = 0.1
_MAX_LATE, _MAX_LATE_OF_ONE = 64, 32
_MAX_LATE_UNKNOWN, _MAX_LATE_UNKNOWN_OF_ONE = 32, 8

# Concurrent long-lived calls (`Health/Watch` and reflection), in total and from one address.
_MAX_WATCHERS, _MAX_WATCHERS_OF_ONE = 32, 4


class Admission(aio.ServerInterceptor):  # type: ignore[type-arg] # the class is not generic at run time
    """Admits or rejects calls. Unknown callers are rejected before their request is read.

    A call occupies a slot only after its request has arrived, so a caller that sends no request does
    not block others. It keeps the slot until the client has received the response, because a large
    response takes memory until then. `Health/Check` has no limit, because a rejection costs as much as a response.
    `Health/Watch` and reflection are long-lived calls, so they share a few slots of their own.
    """

    def __init__(self, api: Api, add_event: Add) -> None:
        """Configure the limits from the settings of the API. `add_event` takes the events of refused commands."""
        self._gate = Gate(api, time.monotonic, add_event)
        self._reflections = Rates(api.max_calls_per_second, time.monotonic)
        self._watchers = Slots(_MAX_WATCHERS, _MAX_WATCHERS_OF_ONE)
        self._late = Slots(_MAX_LATE, _MAX_LATE_OF_ONE)
        self._late_unknown = Slots(_MAX_LATE_UNKNOWN, _MAX_LATE_UNKNOWN_OF_ONE)

    async def intercept_service(
        self, continuation: Callable[[Any], Awaitable[Any]], details: grpc.HandlerCallDetails
    ) -> Any:
        """Wrap the handler of a method with the checks of this class."""
        handler = await continuation(details)
        method = details.method
        if handler is None:
            return None
        if handler.request_streaming:
            # Only reflection takes a stream of requests. Any other such method is rejected until it
            # is supported here.
            return self._reflection(handler) if method in PUBLIC_METHODS else None
        serve, encode = handler.unary_stream or handler.unary_unary, handler.response_serializer

        async def admitted(_: AsyncIterator[bytes], context: aio.ServicerContext[Any, Any]) -> None:
            request: Any = None
            try:
                host = context.peer().rpartition(":")[0]
                caller = self._identify(context, host, method) if method not in PUBLIC_METHODS else None
                late = self._late_unknown.occupy(host) if caller is None else self._late.occupy(caller.name)
                request = await _received(context, late)
                with self._slot(method, caller, host):
                    request = _parsed(request, handler.request_deserializer)
                    if caller is not None:
                        self._gate.authorize(caller, method, request)
                    response = await serve(request, context)
                    if handler.unary_stream:
                        return  # The method has sent its responses.
                    data = encode(with_role(response, caller) if caller is not None else response)
                    del response  # It is several times as large.
                    with self._gate.unread(caller, len(data)) if caller is not None else nullcontext():
                        await context.write(data)
                    return
            except ClusterlinkError as error:
                refusal = refusal_of(error)
            finally:
                request = None  # see `FailedCall`
            await context.abort(*refusal)

        # A stream handler gets control before the request arrives, and until the response was sent. On the
        # wire there is no difference.
        return grpc.stream_stream_rpc_method_handler(admitted, None, encode if handler.unary_stream else None)

    def _reflection(self, handler: Any) -> Any:
        """Return the handler of reflection with limits for its streams and for the requests in them."""

        async def requests_of(host: str, requests: AsyncIterator[Any]) -> AsyncIterator[Any]:
            async for request in requests:
                self._reflections.acquire(host)
                yield request

        async def admitted(requests: AsyncIterator[Any], context: aio.ServicerContext[Any, Any]) -> AsyncIterator[Any]:
            host = context.peer().rpartition(":")[0]
            try:
                with self._watchers.occupy(host):
                    async for found in handler.stream_stream(requests_of(host, requests), context):
                        yield found
                    return
            except ClusterlinkError as error:
                refusal = refusal_of(error)
            await context.abort(*refusal)

        return grpc.stream_stream_rpc_method_handler(
            admitted, handler.request_deserializer, handler.response_serializer
        )

    def _slot(self, method: str, caller: Caller | None, host: str) -> AbstractContextManager[None]:
        if caller is not None:
            return self._gate.slot(caller, method)
        return self._watchers.occupy(host) if method == HEALTH_WATCH else nullcontext()

    def _identify(self, context: aio.ServicerContext[Any, Any], host: str, method: str) -> Caller:
        given = [str(value) for key, value in context.invocation_metadata() or () if key == "authorization"]
        authorization = given[0] if len(given) == 1 else "" if given else None
        name_client(str(dict(context.invocation_metadata() or ()).get("user-agent", "")))
        certificate = context.auth_context()
        caller = self._gate.identify(authorization, names_of(certificate), host, method=method)
        for text in certificate.get("x509_pem_cert", ()):
            CALLERS.note("api", text.decode(errors="replace"))
        return caller


async def _received(context: aio.ServicerContext[Any, Any], late: AbstractContextManager[None]) -> bytes:
    """Return the request of a call. `late` is entered if it does not arrive with the start of the call."""
    # The request iterator of gRPC would keep a reference to the request.
    reading: asyncio.Future[Any] = asyncio.ensure_future(context.read())
    try:
        await asyncio.wait({reading}, timeout=_PROMPT_SECONDS)
        if not reading.done():
            with late:
                await asyncio.wait({reading}, timeout=_REQUEST_SECONDS)
        if not reading.done():
            raise InvalidArgumentError(
                f"No request arrived within {_REQUEST_SECONDS:g} s after the start of the call; try again."
            )
        data = reading.result()
    finally:
        reading.cancel()
    if not isinstance(data, bytes):
        raise InvalidArgumentError("The call ended without a request.")
    return data


def _parsed(data: bytes, parse: Callable[[bytes], Any]) -> Any:
    try:
        request = parse(data)
    except DecodeError as error:
        raise InvalidArgumentError(
            "The request cannot be decoded; check that client and engine have compatible versions."
        ) from error
    check_sizes(request)
    return request
