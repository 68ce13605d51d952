"""A thread that decodes a long response lets the event loop run, also if its code is compiled."""

import asyncio
import gc
import struct
import time
from collections.abc import Callable
from itertools import pairwise

import pytest
from kafka.protocol.metadata.metadata import MetadataResponse

from clusterlink_engine.core.key_set import KeyRange, KeySet
from clusterlink_engine.wire import validation
from clusterlink_engine.wire.protocol import fetch
from clusterlink_engine.wire.protocol.primitives import varint


def _metadata() -> None:
    tags = 1_000_000
    body = bytes(4) + b"\1\0" + bytes(4) + b"\1" + varint(tags) + b"\x7f\0" * tags
    with pytest.raises(validation.TooLargeError):
        validation.decode(MetadataResponse, memoryview(body), 12, 60 << 20)


def _fetch() -> fetch.FetchResponse:
    count = 100_000
    partition = struct.pack(">ihqqq", 0, 0, 0, 0, 0) + bytes(7)
    body = bytes(11) + b"\2" + bytes(16) + varint(count + 1) + partition * count + bytes(2)
    return fetch.decode(13, memoryview(body), count)


def _keys() -> None:
    KeySet(KeyRange(), 200_000, b"secret").update([(b"key", False)] * 300_000)


@pytest.mark.parametrize("decode", [_metadata, _fetch, _keys])
async def test_the_event_loop_runs_while_a_thread_decodes(decode: Callable[[], object]) -> None:
    times = [time.process_time()]
    decoding = asyncio.create_task(asyncio.to_thread(decode))
    gc.disable()  # A collection would stop all threads.
    try:
        while not decoding.done():
            await asyncio.sleep(0.001)
            times.append(time.process_time())
    finally:
        gc.enable()
    await decoding
    assert max(later - earlier for earlier, later in pairwise(times)) < 0.6 * (times[-1] - times[0])
