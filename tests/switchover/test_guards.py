"""Floods and denied requests at a gateway in front of real brokers, beside applications that must not notice."""

import json
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace

import psutil
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType
from kafka.protocol.admin.topics import DeleteTopicsRequest
from kafka.protocol.consumer import group
from kafka.protocol.consumer.fetch import FetchRequest, FetchResponse
from kafka.protocol.metadata.api_versions import ApiVersionsRequest
from kafka.protocol.metadata.metadata import MetadataRequest
from kafka.protocol.producer import transaction
from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse
from kafka.protocol.sasl import SaslHandshakeRequest, SaslHandshakeResponse

from clusterlink_engine.devkit import kafka
from clusterlink_engine.devkit.settings import Listener
from clusterlink_engine.wire.error_codes import Code
from tests.support import cutover, raw, rights
from tests.support.clusters import DESTINATION, SOURCE, AgedCluster, pair
from tests.support.gateway import frame_of
from tests.support.waiting import MAX_WAIT, wait_until
from tests.switchover import roles
from tests.switchover.applications import Librdkafka
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.gateway import GatewayProcess

pytestmark = [pytest.mark.nightly, pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit")]

_USERS = {"app": "password-of-app", "stranger": "password-of-stranger"}
_CONNECTIONS, _LOGIN_SECONDS = 200, 5
_MIB = 1 << 20
_MAX_ROUNDS = 20_000
_DENIALS = {
    Code.TOPIC_AUTHORIZATION_FAILED,
    Code.GROUP_AUTHORIZATION_FAILED,
    Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    34,  # ILLEGAL_SASL_STATE.
}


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
        wait_until(lambda: self.rounds > before + 3 or self.errors, "the application to go on")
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


def _sasl(user, mechanism):
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism}
    return login | {"sasl.username": user, "sasl.password": _USERS.get(user, "password")}


def _denied_requests(topic, group_id, member_id, name):
    """Return requests with their versions and their kinds of responses. Kafka 4 lacks the version of the last one."""
    part = ProduceRequest.TopicProduceData.PartitionProduceData(index=0, records=raw.keyed([None], 1))
    written = [ProduceRequest.TopicProduceData(name=topic, partition_data=[part])]
    read = [FetchRequest.FetchTopic(topic=topic, partitions=[FetchRequest.FetchTopic.FetchPartition(partition=0)])]

    def offsets(kind):
        return [kind(name=topic, partitions=[getattr(kind, kind.__name__.replace("Topic", "Partition"))()])]

    member = {"group_id": group_id, "member_id": member_id}
    protocols = [group.JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")]
    joining = {"session_timeout_ms": 10_000, "protocol_type": "consumer", "protocols": protocols}
    static = {"group_id": group_id, "member_id": "", "group_instance_id": name}
    added = [transaction.AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name=topic, partitions=[0])]
    committed = offsets(group.OffsetCommitRequest.OffsetCommitRequestTopic)
    in_transaction = offsets(transaction.TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic)
    producer = {"transactional_id": name, "producer_id": 1, "producer_epoch": 0}
    return [
        (SaslHandshakeRequest(mechanism="NOPE"), 1, SaslHandshakeResponse),
        (FetchRequest(topics=read), 4, FetchResponse),
        (ProduceRequest(acks=-1, topic_data=written), 3, ProduceResponse),
        (group.OffsetCommitRequest(**member, topics=committed), 7, group.OffsetCommitResponse),
        (group.JoinGroupRequest(**member, **joining), 2, group.JoinGroupResponse),
        (group.JoinGroupRequest(**static, **joining), 5, group.JoinGroupResponse),
        (group.SyncGroupRequest(**member), 0, group.SyncGroupResponse),
        (group.HeartbeatRequest(**member), 0, group.HeartbeatResponse),
        (group.LeaveGroupRequest(**member), 0, group.LeaveGroupResponse),
        (transaction.InitProducerIdRequest(transactional_id=name), 0, transaction.InitProducerIdResponse),
        (
            transaction.AddPartitionsToTxnRequest(v3_and_below_transactional_id=name, v3_and_below_topics=added),
            0,
            transaction.AddPartitionsToTxnResponse,
        ),
        (transaction.AddOffsetsToTxnRequest(**producer, group_id=group_id), 0, transaction.AddOffsetsToTxnResponse),
        (
            transaction.TxnOffsetCommitRequest(**producer, group_id=group_id, topics=in_transaction),
            0,
            transaction.TxnOffsetCommitResponse,
        ),
        (transaction.EndTxnRequest(**producer, committed=True), 0, transaction.EndTxnResponse),
        (group.OffsetCommitRequest(**member, topics=committed), 1, group.OffsetCommitResponse),
    ]


def _errors(fields):
    """Return all error codes in a response."""
    if isinstance(fields, list):
        return {error for item in fields for error in _errors(item)}
    if not isinstance(fields, dict):
        return set()
    return {value for key, value in fields.items() if key.endswith("error_code")} | _errors(list(fields.values()))


def _be_denied(connection, client_id, *names):
    """Send each request, and assert that it is denied. Return False if the connection ends before."""
    for request, version, kind in _denied_requests(*names):
        request.API_VERSION = version
        request.with_header(7, client_id)
        if (response := _ask(connection, request.encode(header=True, framed=True))) is None:
            return False
        errors = _errors(kind.decode(response, version=version, header=True).to_dict())
        assert errors, kind
        assert errors <= _DENIALS, (kind, errors)
    return True


def _keep_trying(address, borrowed, is_ending):
    """Use the names of applications and long new ones in turn, and return the number of connections."""
    for number in range(_MAX_ROUNDS):
        if is_ending.wait(0.02):
            return number
        names = borrowed[number // 2 % len(borrowed)] if number % 2 else [f"{number:0240}"] * 5
        with suppress(ConnectionError), _connect(address) as connection:  # A switchover closes all connections.
            if _log_in(connection, "stranger", _USERS["stranger"])[1] is not None:
                _be_denied(connection, *names)
    raise AssertionError("the switchovers have not ended")


def test_a_login_without_acls_neither_blocks_nor_aborts_a_switchover(new_drill, log_directory):
    """The target lacks request versions, a mechanism and a user of the strangers. Each would refuse an accepted client."""
    settings, options = {"super.users": "User:ANONYMOUS;User:app"}, {"users": _USERS, "log_directory": log_directory}
    remote = AgedCluster("3.9.2", 1, settings, past=SOURCE, name="denied-old", **options)
    settings = settings | {"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512"}
    local = AgedCluster(kafka.DEFAULT_VERSION, 1, settings, past=DESTINATION, name="denied-new", **options)
    with kafka.running(remote, local), ExitStack() as stack:
        remote.set_password("visitor", "password")
        drill = new_drill(remote, local)
        for end in (drill._stack.pop_all, drill.engine.close, drill.kill):  # The topics end with their clusters.
            stack.callback(end)
        right = ResourceType.TOPIC, drill.name, ResourcePatternType.PREFIXED, AclOperation.ALL
        for cluster in (remote, local):  # The checks assume that a topic without any ACL admits every user.
            rights.grant(cluster.bootstrap_servers, "app", [right])
        drill.link()
        lines = (
            f'{side}_cluster.bootstrap_servers = "{one.sasl_bootstrap_servers}"' for side, one in drill.clusters.items()
        )
        (drill.directory / "gateway-0.toml").write_text("\n".join(lines))
        drill.serve()
        healthy = roles.IDEMPOTENT, roles.TRANSACTIONAL, roles.STATIC
        drill.start(
            Librdkafka([replace(role, settings=_sasl("app", "SCRAM-SHA-512")) for role in healthy], drill.directory)
        )

        def clients():
            return cutover.as_json(drill.engine, "route", "clients", ROUTE)["clients"]

        topic, group_id = drill.inputs[0], f"{drill.name}-librdkafka-static"
        borrowed = [
            (client["client_id"], topic, group_id, member_id, name)
            for client in clients()
            for member_id in client["member_ids"]
            for name in (client["client_id"], f"{drill.name}-librdkafka-transactional-0")
        ]
        assert len(borrowed) == 4

        # More client ids than a report has room for, and more names than a connection may use.
        for number in range(2_100):
            with ExitStack() as short:
                request = group.HeartbeatRequest(version=0, group_id=f"{number:020000}", member_id="")
                request.with_header(7, f"{number:01000}")
                assert _ask(_stranger(short, drill.bootstrap), request.encode(header=True, framed=True))
        partitions = [FetchRequest.FetchTopic.FetchPartition(partition=0)]
        topics = [FetchRequest.FetchTopic(topic=f"{number:0240}", partitions=partitions) for number in range(11_000)]
        assert _ask(_stranger(stack, drill.bootstrap), frame_of(FetchRequest(topics=topics), 4))
        for names in borrowed:
            assert _be_denied(_stranger(stack, drill.bootstrap), *names)
        visitors = [
            Producer({"bootstrap.servers": drill.bootstrap, "log_level": 0, **_sasl("visitor", mechanism)})
            for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512")
        ]
        for visitor in visitors:
            assert visitor.list_topics(topic, MAX_WAIT).topics[topic].error.code() == Code.TOPIC_AUTHORIZATION_FAILED

        is_ending = threading.Event()
        trying = stack.enter_context(ThreadPoolExecutor(1)).submit(_keep_trying, drill.bootstrap, borrowed, is_ending)
        stack.callback(is_ending.set)
        # The lists of SCRAM users differ, whether or not that user connects.
        for side, expected in (("local", [("USER_MISSING", False, True)]), ("remote", [])):
            found = json.loads(drill.command(side, "--dry-run").stdout)["findings"]
            assert [(one["code"], one["refuses"], "have no ACLs" in one["message"]) for one in found] == expected, found
            drill.switch(side)
            assert {client["user"] for client in clients()} == {"app"}
        is_ending.set()
        assert trying.result() > 2 * len(borrowed)
        drill.finish("remote")
