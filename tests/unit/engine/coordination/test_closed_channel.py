"""What a process stores through a leader that disappears in the meantime."""

import asyncio

import grpc
import pytest
from grpc import aio

from clusterlink_engine.api.peers.service import send_events
from clusterlink_engine.base.errors import NotLeadingError


async def test_a_call_over_a_channel_that_is_closed_does_not_cancel_its_caller() -> None:
    """The task that stores the progress of partitions ended without a trace, and partitions stood still for ever."""
    asked = asyncio.Event()

    async def never_respond(_: bytes, __: object) -> bytes:
        asked.set()
        await asyncio.Event().wait()
        return b""

    handler = grpc.unary_unary_rpc_method_handler(never_respond)
    server = aio.server()
    server.add_generic_rpc_handlers(
        (grpc.method_handlers_generic_handler("clusterlink.peers.Work", {"Events": handler}),)
    )
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        channel = aio.insecure_channel(f"127.0.0.1:{port}")
        calls = [asyncio.create_task(send_events(channel, ())) for _ in range(2)]
        await asked.wait()
        calls[1].cancel()
        with pytest.raises(asyncio.CancelledError):
            await calls[1]
        await channel.close(None)
        with pytest.raises(NotLeadingError, match="was closed"):
            await calls[0]
    finally:
        await server.stop(None)
