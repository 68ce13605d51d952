"""Several requests in flight on one connection, and its orderly end."""

import asyncio
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kafka.protocol.consumer import fetch
from kafka.protocol.metadata.api_versions import ApiVersionsRequest

from clusterlink_engine.gateway.connection_states import TRANSITIONS, ConnectionEvent, ConnectionState
from clusterlink_engine.gateway.exchange import Forward, Held, Reply, Send
from clusterlink_engine.gateway.holds import Holds
from clusterlink_engine.gateway.pipeline import MAX_IN_FLIGHT, Pipeline
from clusterlink_engine.gateway.traffic import Traffic
from tests.support.gateway import batch, frame_of, produce
from tests.support.gateway_scene import WRITE, gateway_scene, read_frame, runs, soon


def _framed(data):
    return len(data).to_bytes(4) + data


def _numbered(frame, number):
    return bytes(frame[:8]) + struct.pack(">i", number) + bytes(frame[12:])


def _in_flight(scene):
    return scene.gateway.route.holds.in_flight[Held.WRITES]


async def _served(scene):
    """Return a client whose first write the broker has accepted. The broker responds to nothing after it."""
    reader, writer = await scene.client(WRITE)
    assert await read_frame(reader) is not None
    scene.responds.clear()
    return reader, writer


def _rule(kind, name):
    if kind == "own":
        return _framed(name)
    if kind == "twice":
        yield Send(_framed(b"first step"))
    if kind == "relay":
        yield Forward(_framed(name), Held.WRITES, Reply.RELAY)
        return None
    if kind == "none":
        yield Forward(b"", reply=Reply.NONE)
        return None
    return (yield Forward(_framed(name), Held.WRITES))


@given(st.lists(st.sampled_from(["own", "twice", "relay", "read", "none"]), max_size=50), st.randoms())
def test_responses_keep_the_order_of_the_requests_however_the_bytes_are_cut(kinds, randomness):
    holds, at_broker, at_client = Holds(), bytearray(), bytearray()
    pipeline = Pipeline(holds, Traffic(), at_broker.extend, at_client.extend)
    requests = [(kind, b"x" * number) for number, kind in enumerate(kinds)]
    expected = b"".join(_framed(name) for kind, name in requests if kind != "none")
    while requests or at_broker:
        if requests and pipeline.has_room and (not at_broker or randomness.random() < 0.5):
            pipeline.start(_rule(*requests.pop(0)), 1)
        else:
            chunk = bytes(at_broker[: randomness.randint(1, 40)])
            del at_broker[: len(chunk)]
            pipeline.receive(memoryview(chunk))
    assert at_client == expected
    assert (pipeline.is_empty, pipeline.request_bytes, pipeline.writes, holds.in_flight.total()) == (True, 0, 0, 0)


@pytest.mark.parametrize("first", [state for state in ConnectionState if state is not ConnectionState.CLOSED])
def test_a_connection_can_be_closed_in_every_state(first):
    closing = TRANSITIONS[first].get(ConnectionEvent.CLOSE, first)
    assert TRANSITIONS[closing][ConnectionEvent.SOCKETS_CLOSED] is ConnectionState.CLOSED


@runs
async def test_writes_are_in_flight_together_up_to_a_limit():
    async with gateway_scene() as scene:
        reader, writer = await _served(scene)
        writer.write(b"".join(_numbered(WRITE, number) for number in range(100)))
        await soon(lambda: _in_flight(scene))
        assert _in_flight(scene) == MAX_IN_FLIGHT
        scene.responds.set()
        assert [int.from_bytes((await read_frame(reader))[:4]) for _ in range(100)] == list(range(100))


@runs
async def test_a_response_of_the_gateway_itself_waits_for_the_earlier_ones():
    too_new = bytearray(frame_of(ApiVersionsRequest(), 3))
    too_new[6:8] = (99).to_bytes(2)
    async with gateway_scene() as scene:
        reader, writer = await _served(scene)
        writer.write(_numbered(WRITE, 1) + _numbered(too_new, 2) + _numbered(WRITE, 3))
        await soon(lambda: _in_flight(scene) == 2)
        scene.responds.set()
        assert [int.from_bytes((await read_frame(reader))[:4]) for _ in range(3)] == [1, 2, 3]


@runs
async def test_a_write_behind_a_long_poll_does_not_delay_a_hold():
    async with gateway_scene() as scene:
        _, writer = await _served(scene)
        writer.write(frame_of(fetch.FetchRequest(), 12) + WRITE)
        await soon(lambda: len(scene.requests) == 2)
        await scene.follow("HOLDING")
        assert scene.gateway.report("a").confirms


@runs
async def test_a_hold_waits_for_all_writes_of_a_connection_that_the_gateway_has_closed():
    async with gateway_scene() as scene:
        reader, writer = await _served(scene)
        writer.write(WRITE * 3)
        await soon(lambda: _in_flight(scene) == 3)
        await scene.follow("HOLDING", generation=3)
        assert await read_frame(reader) is None
        await asyncio.sleep(1.2)  # Longer than the time for which a write to a lost broker is in doubt.
        assert not scene.gateway.report("a").confirms
        scene.responds.set()
        await soon(lambda: scene.gateway.report("a").confirms)
        assert len(scene.requests) == 4


@runs
async def test_pipelining_never_costs_a_connection_its_memory():
    large = bytes(frame_of(produce(batch(-1) + bytes(200_000)), 9))
    async with gateway_scene(max_buffered_bytes=1 << 20) as scene:
        reader, writer = await _served(scene)
        writer.write(large * 20)
        await soon(lambda: _in_flight(scene))
        await asyncio.sleep(0.1)  # For the gateway to read all that it would.
        scene.responds.set()
        assert None not in [await read_frame(reader) for _ in range(20)]


@runs
async def test_the_requests_before_a_bad_one_get_their_responses():
    async with gateway_scene() as scene:
        reader, writer = await _served(scene)
        writer.write(WRITE * 2 + b"\xff" * 100_000)
        await soon(lambda: _in_flight(scene) == 2)
        scene.responds.set()
        assert [await read_frame(reader) is not None for _ in range(3)] == [True, True, False]


@runs
async def test_draining_responds_to_exactly_the_requests_that_the_broker_has_got():
    """The client reads late, and has sent far more than the gateway has read. A reset would cost it the responses."""
    async with gateway_scene() as scene:
        reader, writer = await _served(scene)
        writer.transport.pause_reading()
        writer.write(WRITE * 5000)
        await soon(lambda: _in_flight(scene))
        draining = asyncio.create_task(scene.gateway.drain(30))
        await soon(lambda: scene.gateway.states()[ConnectionState.DRAINING])
        with pytest.raises(ConnectionRefusedError):
            await scene.client()
        scene.responds.set()
        await soon(lambda: scene.gateway.states()[ConnectionState.CLOSING])
        writer.transport.resume_reading()
        responses = 0
        while await read_frame(reader) is not None:
            responses += 1
        writer.close()
        await draining
        assert responses == len(scene.requests) - 1 == MAX_IN_FLIGHT


@runs
async def test_draining_ends_a_held_request_and_does_not_wait_for_a_silent_broker():
    async with gateway_scene() as scene:
        held, held_writer = await _served(scene)
        await scene.client(WRITE)
        await soon(lambda: _in_flight(scene))
        await scene.follow("HOLDING")
        held_writer.write(WRITE)
        await soon(lambda: scene.gateway.held_requests == 1)
        await scene.gateway.drain(0.1)
        assert await read_frame(held) is None
        assert (len(scene.requests), scene.gateway.held_requests, scene.gateway.states()[ConnectionState.DRAINING]) == (
            2,
            0,
            1,
        )
