"""A broker's responses from a file: a connection that returns recorded responses, damaged or not."""

import asyncio
import base64
import json
import struct
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import patch

from clusterlink_engine.base.errors import Side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.output import output_of

RECORDED = Path(__file__).with_name("responses.jsonl")
TIMEOUT = 5.0
SCRAM = "scram"
USERS = {"alice": "s"}
SECURITY = {
    is_scram: Security(
        security_protocol="SASL_PLAINTEXT",
        sasl=Sasl(mechanism="SCRAM-SHA-256" if is_scram else "PLAIN", username="alice", password="s"),  # noqa: S106
    )
    for is_scram in (False, True)
}


class Response(NamedTuple):
    """The body of a response, with the tagged fields of its header where it has some."""

    api_key: int
    version: int
    body: bytes


class Recording(NamedTuple):
    """The responses of a broker while a scenario went its way; `oldest` if it was asked in the oldest versions."""

    scenario: str
    oldest: bool
    responses: list[Response]


def load() -> list[Recording]:
    """Read all recordings."""
    return [
        Recording(
            line["scenario"],
            line["oldest"],
            [Response(key, version, base64.b64decode(body)) for key, version, body in line["responses"]],
        )
        for line in map(json.loads, RECORDED.read_text().splitlines())
    ]


class _Replay(asyncio.Transport):
    """Transport that responds to each request with what was recorded for its kind, in the order of the recording.

    Attributes:
        connection: Open connection that uses the transport.
    """

    def __init__(self, recording: Recording, hurt: Callable[[Response], bytes | bytearray]) -> None:
        super().__init__({"sslcontext": object()})  # So each request arrives as one piece.
        self.connection = connection = Connection(Side.REMOTE, "replay:9092", TIMEOUT)
        connection._transport, connection.output = self, output_of(self, connection.writable)
        self._waiting: dict[tuple[int, int], list[Response]] = defaultdict(list)
        for response in recording.responses:
            self._waiting[response.api_key, response.version].append(response)
            lowest, highest = connection.versions.get(response.api_key, (response.version, response.version))
            connection.versions[response.api_key] = min(lowest, response.version), max(highest, response.version)
        self._hurt = hurt

    def write(self, data: Any) -> None:
        request = self.connection._pending.popleft()
        self.connection._watch_deadlines()
        responses = self._waiting[struct.unpack_from(">4xhh", data)]
        body = self._hurt(responses.pop(0) if len(responses) > 1 else responses[0])
        request.future.set_result(memoryview(body if isinstance(body, bytearray) else bytearray(body))[: request.most])

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass

    def abort(self) -> None:
        del self.connection  # Otherwise only the garbage collector would free long responses.


class AskedCluster(Cluster):
    """A cluster with a topic that scenarios are about."""

    topic_id = "0123456789abcdef" * 2


class ReplayedCluster(AskedCluster):
    """A cluster whose brokers all are the recording."""

    def __init__(self, recording: Recording, hurt: Callable[[Response], bytes | bytearray]) -> None:
        super().__init__(Side.REMOTE, ["127.0.0.1:9"], SECURITY[recording.scenario == SCRAM], timeout=TIMEOUT)
        self._brokers = {1: ("127.0.0.1", 9)}
        self._recording = recording
        self._hurt = hurt

    async def _open(self, *_: Any) -> Connection:
        connection = _Replay(self._recording, self._hurt).connection

        async def opened(*_: Any, **__: Any) -> Connection:
            return connection

        with patch("clusterlink_engine.wire.cluster.Connection", SimpleNamespace(open=opened)):
            return await super()._open("127.0.0.1", 9)

    async def _api_versions(self, connection: Connection) -> dict[int, tuple[int, int]]:
        await super()._api_versions(connection)
        return connection.versions  # those of the recording, whatever was offered
