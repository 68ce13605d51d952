"""A real gateway between sockets of a test and a scripted broker."""

import asyncio
import struct
from contextlib import asynccontextmanager, suppress

from kafka.protocol.consumer import fetch, group
from kafka.protocol.metadata.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kafka.protocol.metadata.metadata import MetadataResponse
from kafka.protocol.sasl import SaslHandshakeResponse

from clusterlink_engine.devkit.ports import free_port
from clusterlink_engine.gateway.exchange import Request
from clusterlink_engine.gateway.server import Gateway
from clusterlink_engine.gateway.settings import GatewaySettings
from tests.support.gateway import batch, frame_of, orders, produce, produced

WRITE = bytes(frame_of(produce(batch(5)), 9))
_RESPONSES = {
    0: lambda: produced({0: 0}),
    SaslHandshakeResponse.API_KEY: SaslHandshakeResponse,
    ApiVersionsResponse.API_KEY: ApiVersionsResponse,
    group.HeartbeatResponse.API_KEY: group.HeartbeatResponse,
}
_PROBE = bytes(Request.of(ApiVersionsRequest(version=0)).frame[4:])


async def read_frame(reader):
    """Return the next frame without its size, or None at the end of the connection."""
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        async with asyncio.timeout(10):
            return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
    return None


async def soon(condition):
    async with asyncio.timeout(10):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0.005)


class _Scene:
    """A gateway, and a broker that responds to a few kinds of requests, and to the others with their own bytes.

    Attributes:
        keys: API keys of all requests that the broker has got, except the one with which the gateway tries it.
        fetched: Frame with which the broker responds to Fetch.
    """

    def __init__(self, settings):
        self.keys, self.fetched = [], frame_of(fetch.FetchResponse(), 12)
        self.port, self.requests, self.responds, self.writers = free_port(), [], asyncio.Event(), []
        self.responds.set()
        self.gateway = Gateway(GatewaySettings(route="r", listen=f"127.0.0.1:{self.port}", **settings))

    async def broker(self, reader, writer):
        self.writers.append(writer)
        while (request := await read_frame(reader)) is not None:
            if request == _PROBE:
                writer.write(frame_of(ApiVersionsResponse(), 0))
                continue
            self.keys.append(int.from_bytes(request[:2]))
            if self.keys[-1] == MetadataResponse.API_KEY:
                writer.write(frame_of(MetadataResponse(cluster_id="second"), int.from_bytes(request[2:4])))
                continue
            self.requests.append(request)
            await self.responds.wait()
            response = self._response(request)
            for part in (response[:2], response[2:5], response[5:]):
                writer.write(part)
                await asyncio.sleep(0.001)
        writer.close()

    def _response(self, request):
        key, version, correlation = struct.unpack_from(">hhi", request)
        if key == fetch.FetchRequest.API_KEY:
            return self.fetched
        if key not in _RESPONSES:
            return len(request).to_bytes(4) + request
        frame = frame_of(_RESPONSES[key](), version)
        struct.pack_into(">i", frame, 4, correlation)
        return frame

    async def follow(self, phase="READY", **fields):
        await self.gateway.follow(orders(phase, bootstrap_servers=[self.servers], broker_ports={}, **fields))

    async def client(self, data=b"", tls=None):
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, ssl=tls)
        self.writers.append(writer)
        writer.write(data)
        return reader, writer


@asynccontextmanager
async def gateway_scene(settings=None, broker_tls=None, **limits):
    scene = _Scene({"limits": limits, **(settings or {})})
    server = await asyncio.start_server(scene.broker, "127.0.0.1", 0, ssl=broker_tls)
    scene.servers = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    await scene.follow()
    try:
        yield scene
    finally:
        scene.gateway.close()
        server.close()
        scene.responds.set()
        for writer in scene.writers:
            writer.transport.abort()
        await asyncio.sleep(0.02)


def runs(test):
    def run():
        asyncio.run(test())

    return run
