"""Buffers of a request that a transport sends later."""

import asyncio
from typing import Any

from clusterlink_engine.wire.output import Output


class _Renegotiating(asyncio.Transport):
    """TLS transport that cannot encrypt. Like that of asyncio, it keeps what it gets without a copy."""

    def __init__(self) -> None:
        super().__init__({"sslcontext": object()})
        self.backlog: list[Any] = []

    def write(self, data: Any) -> None:
        self.backlog.append(data)

    def writelines(self, list_of_data: Any) -> None:
        self.backlog.extend(list_of_data)


def test_tls_does_not_send_what_a_buffer_contains_later() -> None:
    """A broker could acknowledge a batch that it had not received, and then get records of another link."""
    transport, buffer = _Renegotiating(), bytearray(b"own")
    Output(transport).write([b"head ", memoryview(buffer)])
    buffer[:] = b"not"
    assert b"".join(transport.backlog) == b"head own"
