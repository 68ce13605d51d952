"""Floods at a gateway with a cap on its memory, in front of real brokers, beside an application that must not notice."""

import socket
import sys
import threading
import time
from contextlib import ExitStack, suppress

import psutil
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka.protocol.admin.topics import DeleteTopicsRequest
from kafka.protocol.consumer.fetch import FetchRequest
from kafka.protocol.metadata.api_versions import ApiVersionsRequest
from kafka.protocol.metadata.metadata import MetadataRequest
from kafka.protocol.sasl import SaslHandshakeRequest

from clusterlink_engine.devkit import kafka
from clusterlink_engine.devkit.settings import Listener
from tests.support.clusters import pair
from tests.support.gateway import frame_of
from tests.support.waiting import MAX_WAIT, wait_until
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.gateway import GatewayProcess

pytestmark = [pytest.mark.slow, pytest.mark.kafka, pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit")]

_USERS = {"app": "password-of-app", "stranger": "password-of-stranger"}
_CONNECTIONS, _LOGIN_SECONDS = 200, 5
_MIB = 1 << 20


class _Application(threading.Thread):
    """Writes and reads one record after another, and notes each error."""

    def __init__(self, bootstrap, topic):
        super().__init__(daemon=True)
        self.errors, self.rounds, self.is_ending, self._topic = [], 0, False, topic
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "app"}
        self.settings = {"bootstrap.servers": bootstrap, "sasl.password": _USERS["app"], **login}

    def run(self):
        settings = self.settings | {"error_cb": self.errors.append}
        producer = Producer(settings | {"retries": 0})
        consumer = Consumer(settings | {"group.id": "unused", "enable.auto.commit": False})
        _, end = consumer.get_watermark_offsets(TopicPartition(self._topic, 0), MAX_WAIT)
        consumer.assign([TopicPartition(self._topic, 0, end)])
        while not self.is_ending and not self.errors:
            producer.produce(self._topic, str(self.rounds), partition=0)
            producer.flush(MAX_WAIT)
            record = consumer.poll(MAX_WAIT)
            if record is None or record.value() != str(self.rounds).encode():
                self.errors.append(f"record {self.rounds} is missing")
            self.rounds += 1
        consumer.close()

    def goes_on(self):
        before = self.rounds
        wait_until(lambda: self.rounds > before + 3 or self.errors, MAX_WAIT, "the application to go on")
        assert not self.errors


def _connect(address):
    host, port = address.split(":")
    return socket.create_connection((host, int(port)), MAX_WAIT)


def _ask(connection, frame):
    """Return the response without its size, or None if the connection ends."""
    with suppress(ConnectionError):
        connection.sendall(frame)
        with connection.makefile("rb") as stream:
            if size := stream.read(4):
                return stream.read(int.from_bytes(size))
    return None


def _log_in(connection, user, password):
    """Log in as old clients do, with a bare token, and return both responses."""
    token = f"\0{user}\0{password}".encode()
    handshake = _ask(connection, frame_of(SaslHandshakeRequest(mechanism="PLAIN"), 0))
    return handshake, _ask(connection, len(token).to_bytes(4) + token)


def _stranger(stack, address):
    connection = stack.enter_context(_connect(address))
    assert _log_in(connection, "stranger", _USERS["stranger"])[1] == b""
    return connection


def _silent_sockets(stack, application, address):
    began = time.monotonic()
    sockets = [stack.enter_context(_connect(address)) for _ in range(3 * _CONNECTIONS)]
    for connection in sockets[-20::2]:
        _ask(connection, frame_of(ApiVersionsRequest(), 0))
    assert Producer(application.settings).list_topics(timeout=MAX_WAIT).brokers  # A new client gets in.
    for connection in sockets:
        with suppress(ConnectionError):
            assert connection.recv(1) == b""
    assert time.monotonic() - began < MAX_WAIT


def _unfinished_requests(stack, _, address):
    for _ in range(60):
        with suppress(ConnectionError):
            _stranger(stack, address).sendall((15 * _MIB).to_bytes(4) + bytes(14 * _MIB))


def _many_names(_, __, address):
    partition = FetchRequest.FetchTopic.FetchPartition(partition=0)
    topics = [FetchRequest.FetchTopic(topic=f"{number:0240}", partitions=[partition]) for number in range(9_999)]
    request = frame_of(FetchRequest(topics=topics, max_bytes=1), 4)
    for _ in range(60):
        with ExitStack() as stack:
            assert _ask(_stranger(stack, address), request) is not None


def _unread_responses(stack, _, address):
    """Each denied name comes back in the response. The requests are writes, so the gateway keeps reading for them."""
    request = frame_of(DeleteTopicsRequest(topic_names=[f"{number:0240}" for number in range(2_000)]), 1)
    for _ in range(20):
        connection = _stranger(stack, address)
        connection.settimeout(0.5)
        with suppress(TimeoutError, ConnectionError):
            connection.sendall(request * 60)


def test_floods_neither_exhaust_a_gateway_nor_disturb_an_application(new_drill, log_directory):
    remote, local = pair(
        name="guards",
        users=_USERS,
        listeners={"CLIENTS": Listener("SASL_PLAINTEXT")},
        settings={"super.users": "User:ANONYMOUS;User:app"},
        log_directory=log_directory,
    )
    with kafka.running(remote, local):
        drill = new_drill(remote, local)
        drill.link()
        drill.engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", drill.bootstrap)
        drill.gateways.append(
            gateway := GatewayProcess(ROUTE, "guarded", drill.bootstrap, drill.engine, drill.directory)
        )
        lines = [
            f'{side}_cluster.bootstrap_servers = "{each.servers("CLIENTS")}"' for side, each in drill.clusters.items()
        ]
        lines += ["[limits]", f"max_connections = {_CONNECTIONS}", f"login_timeout_ms = {_LOGIN_SECONDS * 1000}"]
        (drill.directory / "guarded.toml").write_text("\n".join([*lines, f"max_buffered_bytes = {32 * _MIB}"]))
        gateway.start()

        for password in (_USERS["app"], "wrong"):
            results = []
            for address in (remote.servers("CLIENTS"), drill.bootstrap):
                with _connect(address) as connection:
                    login = _log_in(connection, "app", password)
                    results.append((login, _ask(connection, frame_of(MetadataRequest(topics=[]), 1)) is None))
            assert results[0] == results[1]
            assert results[0][1] == (password != _USERS["app"])

        application = _Application(drill.bootstrap, drill.inputs[0])
        application.start()
        application.goes_on()
        process = psutil.Process(gateway._process.pid)
        process.rlimit(psutil.RLIMIT_DATA, (process.memory_info().data + 120 * _MIB,) * 2)
        for flood in (_silent_sockets, _unfinished_requests, _many_names, _unread_responses):
            with ExitStack() as stack:
                flood(stack, application, drill.bootstrap)
                application.goes_on()
        application.is_ending = True
        application.join()
        assert not application.errors
        assert "MemoryError" not in gateway.log()
        assert "password-of" not in gateway.log()
        with ExitStack() as stack:
            _silent_sockets(stack, application, drill.bootstrap)
            _unread_responses(stack, application, drill.bootstrap)
            drill.command("local")
        drill.kill()
        drill.engine.close()
        drill._stack.pop_all()  # The topics end with their clusters.
