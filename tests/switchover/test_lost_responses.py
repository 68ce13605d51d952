"""Acknowledgements are lost before a switchover, and the first batch after it is refused.

A killed gateway loses an acknowledgement only by chance, so a proxy in front of the gateway does it on purpose.
"""

import asyncio
import struct
from contextlib import ExitStack, suppress
from dataclasses import dataclass

import pytest
from confluent_kafka import Producer

from clusterlink_engine.devkit import ports
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.framing import SIZE
from tests.support.proxy import PRODUCE, Proxy, read_frame
from tests.support.schemas import Codec
from tests.support.waiting import wait_until
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.gateway import GatewayProcess

pytestmark = pytest.mark.nightly


_NO_VALUE = b"no such value"
_PORTS = 3  # One to bootstrap, and one for the broker of each cluster.


@dataclass
class _Plan:
    """Faults of all ports. Their requests are found by the value of a record, and each fault happens once.

    Attributes:
        loses_from: Value from which on the responses of a connection are dropped. It stays open.
        refuses: Value whose request is refused as by a former leader, when the next request has been sent.
        faults: Number of responses that were dropped or replaced.
    """

    loses_from: bytes = _NO_VALUE
    refuses: bytes = _NO_VALUE
    faults: int = 0


class _Saboteur(Proxy):
    """Proxy for one port of the gateway."""

    def __init__(self, plan, port, own_port):
        super().__init__(port, 0, own_port=own_port)
        self._plan = plan

    async def _connect(self, reader, writer):
        gateway_reader, gateway = await asyncio.open_connection("127.0.0.1", self._target)
        plan, is_losing = self._plan, False

        async def pass_requests():
            nonlocal is_losing
            while True:
                frame = await read_frame(reader)
                if plan.loses_from in frame:
                    is_losing, plan.loses_from = True, _NO_VALUE
                elif plan.refuses in frame:
                    plan.refuses, plan.faults = _NO_VALUE, plan.faults + 1
                    refusal, frame = _refusal(frame), await read_frame(reader)
                    writer.write(refusal)
                gateway.write(frame)

        async def pass_responses():
            while True:
                frame = await read_frame(gateway_reader)
                if is_losing:
                    plan.faults += 1
                else:
                    writer.write(frame)

        both = [asyncio.create_task(pass_requests()), asyncio.create_task(pass_responses())]
        try:
            with suppress(OSError, asyncio.IncompleteReadError):
                await asyncio.gather(*both)
        finally:
            gateway.close()
            for task in both:
                task.cancel()


def _refusal(frame):
    key, version, _, id_size = struct.unpack_from(">hhih", frame, SIZE.size)
    assert key == PRODUCE
    codec = Codec("ProduceResponse", version)
    request = Codec("ProduceRequest", version).decode(frame[14 + id_size + codec.is_flexible :])
    response = (
        frame[8:12] + b"\0" * codec.is_flexible + codec.encode(codec.respond(request, Code.NOT_LEADER_OR_FOLLOWER))
    )
    return SIZE.pack(len(response)) + response


def test_batches_in_doubt_and_a_refused_first_batch_are_written_once_and_in_order(
    new_drill, source_cluster, destination_cluster
):
    drill = new_drill(source_cluster, destination_cluster)
    drill.link()
    advertised, listening = ports.free_ports(_PORTS), ports.free_ports(_PORTS)
    drill.engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", f"127.0.0.1:{advertised.start}")
    drill.gateways.append(
        GatewayProcess(ROUTE, "gateway", f"127.0.0.1:{listening.start}", drill.engine, drill.directory)
    )
    drill.gateways[0].start()
    topic, sent, results, plan = drill.inputs[0], [], [], _Plan()

    def delivered(error, message):
        results.append((error, message.offset(), message.value().decode()))

    def send(count):
        for _ in range(count):
            sent.append(f"<record {len(sent)}>")
            producer.produce(topic, sent[-1], partition=0, on_delivery=delivered)

    with ExitStack() as stack:
        proxies = [
            stack.enter_context(_Saboteur(plan, port, own)) for port, own in zip(listening, advertised, strict=True)
        ]
        settings = {"enable.idempotence": True, "batch.num.messages": 1, "log_level": 0}
        producer = Producer({"bootstrap.servers": proxies[0].bootstrap_servers, **settings})
        send(1)
        assert producer.flush(60) == 0
        for old, new in (("remote", "local"), ("local", "remote")):
            plan.faults, plan.loses_from = 0, f"<record {len(sent)}>".encode()
            send(3)
            wait_until(lambda old=old: len(drill.log(old, topic)) == len(sent), "the unacknowledged writes")
            drill.command(new)
            assert producer.flush(60) == 0
            assert plan.faults >= 3
            assert [record.value for record in drill.log(new, topic)] == sent, "a repeated batch is a duplicate"

            plan.faults, plan.refuses = 0, f"<record {len(sent)}>".encode()
            send(4)
            assert producer.flush(60) == 0
            assert plan.faults == 1
            assert [record.value for record in drill.log(new, topic)] == sent, "no batch overtakes the first"
    assert results == [(None, record.offset, record.value) for record in drill.log("remote", topic)]
