"""Calls of a broker with messages of kafka-python."""

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Any

from clusterlink_engine.wire import validation
from clusterlink_engine.wire.arrivals import Arrivals
from clusterlink_engine.wire.connection import API_VERSIONS, MAX_RESPONSE_BYTES, Connection
from clusterlink_engine.wire.last_result import LastResult

# Larger responses are decoded in a thread, so that other links can use the event loop.
_DECODED_AT_ONCE_BYTES = 128 * 1024


async def call(
    connection: Connection,
    request: Any,
    response: Any,
    version: int,
    *,
    timeout: float | None = None,
    use: Callable[[Any], Any] = lambda reply: reply,
    last: LastResult[Any] | None = None,
) -> Any:
    """Send a message of kafka-python as soon as the connection is writable, and return the converted response.

    Args:
        connection: Open connection to a broker.
        request: Message of kafka-python.
        response: Class of the response.
        version: Version of both.
        timeout: Time limit in seconds, or None for the default of the connection.
        use: See `decoded`.
        last: Last result of a request that is repeated.

    Raises:
        KafkaError: See `Connection.send`. Also raised if the response cannot be decoded.
    """
    await connection.drain()
    body = await ask(connection, request, version, timeout=timeout)
    decode = partial(decoded, connection, response, body, version, use)
    return await (decode() if last is None else last.of(body, decode))


async def exchange(
    connection: Connection, request: Any, response: Any, version: int, *, timeout: float | None = None
) -> Any:
    """Send a message immediately, without waiting for `Connection.drain`. This is only for authentication.

    Raises:
        KafkaError: See `call`.
    """
    return await decoded(connection, response, await ask(connection, request, version, timeout=timeout), version)


async def ask(
    connection: Connection, request: Any, version: int, *, most: int = MAX_RESPONSE_BYTES, timeout: float | None = None
) -> memoryview:
    """Send a message of kafka-python immediately, and return the raw body of the response.

    Raises:
        KafkaError: See `Connection.send`.
    """
    flexible = bool(request.flexible_version_q(version))
    body = await connection.send(
        request.API_KEY, version, [request.encode(version=version)], flexible=flexible, most=most, timeout=timeout
    )
    # The response to ApiVersions always has header version 0 (KIP-511).
    if flexible and request.API_KEY != API_VERSIONS:
        body = body[1:]  # The response header has no tagged fields.
    return body


async def decoded(
    connection: Connection,
    response: Any,
    body: memoryview,
    version: int,
    use: Callable[[Any], Any] = lambda reply: reply,
) -> Any:
    """Decode the body of a response that arrived on this connection.

    Args:
        connection: Connection on which the response arrived.
        response: Class of kafka-python.
        body: Response without its header.
        version: Version of the request.
        use: Converts the decoded message to the result. It runs in the same thread as the
            decoding, which is a separate one for large responses. It raises ValueError if the
            content is invalid.

    Raises:
        ProtocolViolationError: The response cannot be decoded. The connection is closed.
    """

    def decode(max_memory: int) -> Any:
        return use(validation.decode(response, body, version, max_memory))

    try:
        if len(body) <= _DECODED_AT_ONCE_BYTES:
            with contextlib.suppress(validation.TooLargeError):
                return decode(validation.MAX_MEMORY_AT_ONCE)
        async with Arrivals.of_loop().turn:
            return await asyncio.to_thread(decode, validation.MAX_MEMORY)
    except Exception as error:
        request = response.__name__.replace("Response", "Request")
        raise connection.violated(f"sent an undecodable response to {request} ({error})") from error
