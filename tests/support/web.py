"""A web server without Kafka, and requests to it as they go over the wire."""

import asyncio
import http.client
import json
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from google.protobuf.message import Message

from clusterlink_engine.api.audit import caller_metadata
from clusterlink_engine.api.errors import FailedCall
from clusterlink_engine.model.events import Event
from clusterlink_engine.settings import Settings
from clusterlink_engine.web.site import Site, web_server
from clusterlink_proto import v1
from tests.support.waiting import MAX_WAIT


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class FakeProcess:
    """Engine process that only remembers what it was asked."""

    def __init__(self, api: Mapping[str, Any], http: Mapping[str, Any]) -> None:
        self.ready = False
        self.events: list[Event] = []
        self.asked: list[tuple[str, str, Message]] = []
        self.response: Message | FailedCall = v1.Engine(version="1.2.3")
        self.responses: dict[str, Message] = {}  # By method, instead of `response`.
        self.callers: list[str] = []
        local = {"bootstrap_servers": "broker:9092"}
        settings = Settings.model_validate(
            {"local_cluster": local, "api": api, "http": {"listen": "127.0.0.1:0", **http}}
        )
        self.server = web_server(
            settings,
            Site(settings, self.execute, self.metrics, self.is_ready, self.add_event).app,
        )

    def add_event(self, event: Event, _: str) -> None:
        self.events.append(event)

    async def execute(self, service: str, method: str, request: Message) -> Message | FailedCall:
        self.asked.append((service, method, request))
        self.callers.append(caller_metadata()[0][1].decode())
        return self.responses.get(method, self.response)

    async def metrics(self) -> str:
        return "# nothing\n"

    async def is_ready(self) -> bool:
        return self.ready

    async def get(self, path: str, tls: ssl.SSLContext | None = None, **headers: str) -> Response:
        """Get a page. Names of headers are written with underscores."""
        return await asyncio.to_thread(ask, self.server.address, "GET", path, headers=headers, tls=tls)

    async def post(self, method: str, body: Any = None, tls: ssl.SSLContext | None = None, **headers: str) -> Response:
        """Call a method, for example LinkService/GetLink."""
        data = body if isinstance(body, bytes) else json.dumps(body or {}).encode()
        given = {"Content-Type": "application/json", **headers}
        path = f"/api/{method}"
        return await asyncio.to_thread(ask, self.server.address, "POST", path, headers=given, body=data, tls=tls)


def place(address: str) -> tuple[str, int]:
    """Return the host and the port of a URL."""
    found = urlsplit(address)
    return str(found.hostname), int(found.port or 0)


def ask(
    address: str,
    method: str,
    path: str,
    *,
    headers: Mapping[str, str] | None = None,
    body: bytes | None = None,
    tls: ssl.SSLContext | None = None,
) -> Response:
    """Send a request to a server with this URL."""
    host, port = place(address)
    connection = (
        http.client.HTTPConnection(host, port, timeout=MAX_WAIT)
        if tls is None
        else http.client.HTTPSConnection(host, port, timeout=MAX_WAIT, context=tls)
    )
    try:
        given = {name.replace("_", "-"): value for name, value in (headers or {}).items()}
        connection.request(method, path, body, given)
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
    finally:
        connection.close()


@asynccontextmanager
async def serving(http: Mapping[str, Any] | None = None, **api: Any) -> AsyncIterator[FakeProcess]:
    """Provide a listening server with these settings of `http` and `api`."""
    process = FakeProcess(api, http or {})
    await process.server.start()
    try:
        yield process
    finally:
        await process.server.stop()
