"""Try a cluster as a gateway's clients would reach it.

A gateway has no login, so it checks only the connection and the offered SASL mechanisms. If some clients have no login
either, it also checks the cluster id and every broker.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager
from ssl import SSLContext
from typing import Any, NamedTuple

from kafka.protocol.metadata.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kafka.protocol.metadata.metadata import MetadataRequest, MetadataResponse
from kafka.protocol.sasl import SaslHandshakeRequest, SaslHandshakeResponse

from clusterlink_engine.base.address import format_address
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.printable import printable, quoted_name, some_of
from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Request
from clusterlink_engine.gateway.route import Address
from clusterlink_engine.security.expiry import SERVERS, chain_of
from clusterlink_engine.wire.framing import SIZE

NO_LOGIN = ""
"""Stands for the SASL mechanism of a client without a login."""

_BROKER_SECONDS = 5.0
_MAX_RESPONSE_BYTES = 1024 * 1024


class Endpoint(NamedTuple):
    """Cluster as a gateway reaches it, and the SASL mechanisms that it has to offer."""

    servers: tuple[Address, ...]
    tls: SSLContext | None
    cluster_id: str
    mechanisms: frozenset[str]


class _UnusableError(Exception):
    """Clients could not work there. The message is a clause about one broker.

    Attributes:
        mechanism: Login of the clients that are concerned. None if all are.
    """

    def __init__(self, message: str, mechanism: str | None = None) -> None:
        super().__init__(message)
        self.mechanism = mechanism


async def problem_of(endpoint: Endpoint, clients: Collection[Client] = ()) -> str | None:
    """Return why clients could not work on a cluster. None if nothing speaks against it."""
    problems = await all_of(_problem_at(server, endpoint) for server in endpoint.servers)
    if not problems or not all(text for text, _ in problems):
        return None
    text, mechanism = problems[0]
    concerned = {
        (client.client_id, client.host) for client in clients if client.mechanism == mechanism and client.names
    }
    names = some_of([f"{quoted_name(client_id)} at {host}" for client_id, host in sorted(concerned)])
    return printable(f"{text} ({names})" if names else text)


async def _problem_at(server: Address, endpoint: Endpoint) -> tuple[str, str | None]:
    try:
        await _try_logins(server, endpoint.tls, endpoint.mechanisms - {NO_LOGIN})
        if NO_LOGIN in endpoint.mechanisms:
            await all_of(_try_logins(broker, endpoint.tls, ()) for broker in await _brokers(server, endpoint))
    except _UnusableError as error:
        return str(error), error.mechanism
    return "", None


async def _try_logins(broker: Address, tls: SSLContext | None, mechanisms: Collection[str]) -> None:
    async with _Talk.at(broker, tls, "check whether it needs TLS") as talk:
        await talk.ask(ApiVersionsRequest(version=0), ApiVersionsResponse)
    for mechanism in sorted(mechanisms):
        async with _Talk.at(broker, tls, "check whether its listener has SASL") as talk:
            response = await talk.ask(SaslHandshakeRequest(version=1, mechanism=mechanism), SaslHandshakeResponse)
        if response.error_code:
            text = f"{format_address(*broker)} does not offer the login {mechanism}, which clients use"
            raise _UnusableError(text, mechanism)


async def _brokers(server: Address, endpoint: Endpoint) -> Sequence[Address]:
    async with _Talk.at(server, endpoint.tls, "it may need a login, which some clients do not have", NO_LOGIN) as talk:
        asked = MetadataRequest(version=4, topics=[], allow_auto_topic_creation=False)
        response = await talk.ask(asked, MetadataResponse)
    if endpoint.cluster_id and response.cluster_id != endpoint.cluster_id:
        raise _UnusableError(
            f'{format_address(*server)} belongs to the cluster "{response.cluster_id}", not to "{endpoint.cluster_id}"'
        )
    return [(broker.host, broker.port) for broker in response.brokers]


class _Talk(NamedTuple):
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    @classmethod
    @asynccontextmanager
    async def at(
        cls, broker: Address, tls: SSLContext | None, hint: str, mechanism: str | None = None
    ) -> AsyncIterator["_Talk"]:
        """Connect to a broker, and describe each failure. `hint` is for one that ends the connection or sends nonsense."""
        address, writer = format_address(*broker), None
        try:
            async with asyncio.timeout(_BROKER_SECONDS):
                reader, writer = await asyncio.open_connection(*broker, ssl=tls)
                SERVERS.note(tls, chain_of(writer.get_extra_info("ssl_object")), address)
                yield cls(reader, writer)
        except Exception as error:  # Any program can be at that address.
            if writer is not None:
                raise _UnusableError(f"{address} does not respond like a broker; {hint}", mechanism) from error
            reason = str(error) or ("the TLS handshake failed" if isinstance(error, ConnectionError) else "no response")
            raise _UnusableError(f"there is no connection to {address}: {reason}") from error
        finally:
            if writer is not None:
                writer.transport.abort()

    async def ask(self, message: Any, kind: Any) -> Any:
        request = Request.of(message)
        self.writer.write(request.frame)
        head = await self.reader.readexactly(SIZE.size)
        (size,) = SIZE.unpack(head)
        if size > _MAX_RESPONSE_BYTES:
            raise ValueError(size)
        return request.decode_response(kind, head + await self.reader.readexactly(size))
