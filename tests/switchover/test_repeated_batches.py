"""The same batches go to a broker directly, and through gateways with switchovers. All responses must be equal."""

from functools import partial

import pytest
from confluent_kafka.admin import AclOperation, ResourcePatternType, ResourceType
from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse
from kafka.record.default_records import DefaultRecordBatchBuilder

from clusterlink_engine.devkit import ports
from clusterlink_engine.wire.error_codes import Code
from tests.support import calls, cutover, rights, topics
from tests.support.waiting import wait_until
from tests.switchover.drill import LINK, ROUTE
from tests.switchover.gateway import GatewayProcess
from tests.switchover.raw_producer import NOW, PASSING, RawProducer, connected

_PORTS = 3  # One to bootstrap, and one for the broker of each cluster.
_producer = partial(RawProducer, logs_in=True)
_OUT_OF_ORDER = Code.OUT_OF_ORDER_SEQUENCE_NUMBER


class _Twins:
    """Two producers with equal topics. One writes to a broker, and the other one through the gateways of a route."""

    def __init__(self, drill, gateways):
        self.drill, self.ports = drill, []
        drill.link()
        self._alone = f"{drill.name}-alone"
        drill.create(self._alone)
        wanted = [
            (kind, drill.name, ResourcePatternType.PREFIXED, AclOperation.WRITE)
            for kind in (ResourceType.TOPIC, ResourceType.TRANSACTIONAL_ID)
        ]
        for cluster in drill.clusters.values():
            rights.grant(cluster.bootstrap_servers, "alice", wanted)
        drill.engine.run("route", "create", ROUTE, "--link", LINK, "--advertise", drill.bootstrap)
        for index in range(gateways):
            self.ports.append(ports.free_ports(_PORTS).start)
            name = f"gateway-{index}"
            (drill.directory / f"{name}.toml").write_text(
                "".join(
                    f'[{side}_cluster]\nbootstrap_servers = "{cluster.sasl_bootstrap_servers}"\n'
                    for side, cluster in drill.clusters.items()
                )
            )
            drill.gateways.append(
                GatewayProcess(ROUTE, name, f"127.0.0.1:{self.ports[-1]}", drill.engine, drill.directory)
            )
            drill.gateways[-1].start()
        self.start()

    def start(self, *, is_transactional=False):
        """Replace the producers by new ones."""
        names = [f"{self.drill.name}-{way}" if is_transactional else None for way in ("direct", "moved")]
        for cluster in self.drill.clusters.values() if is_transactional else ():
            calls.coordinator_of(cluster, names[0], calls.TRANSACTION)  # It creates the topic of the coordinators.
        port = int(self.drill.clusters["remote"].sasl_bootstrap_servers.rpartition(":")[2])
        self.direct = _producer(self._alone, port, names[0])
        self.moved = _producer(self.drill.inputs[0], self.ports[0], names[1])

    def expect(self, error, sequence, count=1, *, version=9, **options):
        """Send a batch to partition 0 both ways."""
        assert self.send({0: (sequence, count)}, version, **options) == {0: error}

    def send(self, batches, version=9, **options):
        """Send batches both ways, assert that the responses are equal, and return their error codes."""
        direct = self.direct.send(batches, version, **options)
        assert self.moved.send(batches, version, **options) == direct
        return {index: fields[0] for index, fields in direct.items()}

    def assert_logs_are_equal(self, side):
        direct, moved = self.drill.log("remote", self._alone), self.drill.log(side, self.moved.topic)
        assert direct
        assert [record[1:] for record in moved] == [record[1:] for record in direct]


@pytest.mark.change
def test_a_gateway_responds_to_repeated_and_wrong_batches_like_a_broker(new_drill, secured_clusters):
    twins = _Twins(new_drill(*secured_clusters), gateways=1)
    for sequence in range(0, 12, 2):
        assert twins.send({0: (sequence, 2), 1: (sequence, 2)}) == {0: 0, 1: 0}
    twins.expect(_OUT_OF_ORDER, 0, 2)
    twins.drill.command("local")

    twins.expect(0, 10, 2)
    twins.expect(0, 2, 2, version=3)
    twins.expect(_OUT_OF_ORDER, 0, 2)  # It is the sixth from the end, and the old cluster has refused it.
    for sequence, count in ((10, 1), (11, 1), (8, 4), (10, 3), (13, 1)):
        twins.expect(_OUT_OF_ORDER, sequence, count, version=7)
    twins.expect(Code.CORRUPT_MESSAGE, 10, 2, is_damaged=True)
    twins.expect(_OUT_OF_ORDER, 1, epoch=1)
    assert twins.send({1: (8, 2), 0: (12, 1)}) == {0: 0, 1: 0}
    twins.expect(_OUT_OF_ORDER, 2, 2)  # The new batch has displaced it.
    twins.expect(0, 4, 2)
    twins.expect(0, 12)
    twins.assert_logs_are_equal("local")

    for cluster in secured_clusters:
        rights.take_all_away(cluster.bootstrap_servers, "alice")
    for sequence in (10, 0, 20):
        assert twins.send({1: (sequence, 2)}) == {1: Code.TOPIC_AUTHORIZATION_FAILED}


@pytest.mark.nightly
def test_the_last_five_batches_are_known_across_gateways_restarts_and_switchovers(new_drill, secured_clusters):
    twins = _Twins(drill := new_drill(*secured_clusters), gateways=2)
    for sequence in range(4):
        twins.expect(0, sequence)
    drill.command("local")
    twins.moved.port = twins.ports[1]
    twins.expect(0, 4)
    twins.moved.port = twins.ports[0]
    twins.expect(0, 5)  # This gateway has not seen the first batch.
    other = _producer(drill.inputs[0], twins.ports[0]), _producer(twins.direct.topic, twins.direct.port)
    for producer in other:  # The same sequence numbers must not be mistaken, and they make the search longer.
        for sequence, count in ((0, 1), (1, 1), (2, 500)):
            producer.send({0: (sequence, count)}, 9)
    drill.command("remote")
    drill.command("local")

    drill.gateways[0].kill()
    drill.gateways[0].start()
    for sequence in (5, 4, 3, 1):
        twins.expect(0, sequence)
    twins.expect(_OUT_OF_ORDER, 0)
    twins.expect(_OUT_OF_ORDER, 2, 500)
    drill.engine.kill()
    drill.engine.start()
    twins.moved.port = twins.ports[1]
    twins.expect(0, 1)
    twins.expect(0, 6)
    twins.expect(_OUT_OF_ORDER, 1)
    twins.expect(0, 0, epoch=1)
    twins.expect(Code.INVALID_PRODUCER_EPOCH, 5)
    twins.assert_logs_are_equal("local")


@pytest.mark.nightly
def test_old_epochs_append_times_and_ended_transactions_get_the_responses_of_a_broker(new_drill, secured_clusters):
    twins = _Twins(drill := new_drill(*secured_clusters), gateways=1)
    plain = twins.direct, twins.moved
    twins.expect(0, 0, epoch=1)
    topics.alter(secured_clusters[0].bootstrap_servers, drill.output, {"message.timestamp.type": "LogAppendTime"})
    stamped = _producer(drill.output, twins.ports[0])
    twins.start(is_transactional=True)
    for producer in (twins.direct, twins.moved):
        producer.begin()
    assert twins.send({0: (0, 3), 1: (0, 3)}) == {0: 0, 1: 0}
    for producer in (twins.direct, twins.moved):
        producer.commit()
    first = stamped.send({0: (0, 2)}, 9)
    assert first[0][2] > NOW + 1
    drill.command("local")

    assert stamped.send({0: (0, 2)}, 9) == first
    # After this refusal, a broker refuses higher sequence numbers in the partition too. So another one gets those.
    assert twins.send({1: (0, 3)}) == {1: Code.INVALID_TXN_STATE}
    for producer in (twins.direct, twins.moved):
        producer.begin()
    twins.expect(_OUT_OF_ORDER, 4)
    twins.expect(0, 3)
    twins.expect(0, 3)
    twins.expect(_OUT_OF_ORDER, 1)
    for producer in (twins.direct, twins.moved):
        producer.commit()
    twins.direct, twins.moved = plain
    twins.expect(Code.INVALID_PRODUCER_EPOCH, 1)
    twins.expect(0, 0, epoch=1)
    twins.assert_logs_are_equal("local")


@pytest.mark.nightly
def test_a_batch_stays_in_doubt_while_its_cluster_is_dead_and_delays_nothing(new_drill, secured_clusters):
    twins = _Twins(drill := new_drill(*secured_clusters), gateways=1)
    producer, old = twins.moved, secured_clusters[0].nodes[0]
    drill.command("local")
    on_active = producer.send({1: (0, 1)}, 9)[1][:2]
    drill.command("remote")
    on_old = producer.send({0: (0, 1)}, 9)[0][:2]
    drill.command("local")
    old.kill()
    try:
        assert producer.send({1: (0, 1)}, 9)[1][:2] == on_active
        producer.passing = ()
        assert producer.send({0: (0, 1)}, 9)[0][0] == Code.REQUEST_TIMED_OUT
        assert producer.send({0: (1, 1)}, 9)[0][0] == Code.NONE
        wait_until(lambda: f"{producer.topic}-0 were not found" in drill.engine.log(), "the warning")
    finally:
        old.start()
    producer.passing = PASSING
    assert producer.send({0: (0, 1)}, 9)[0][:2] == on_old


@pytest.mark.nightly
def test_a_write_without_acknowledgement_is_reported_only_if_the_broker_accepts_it(new_drill, secured_clusters):
    twins = _Twins(drill := new_drill(*secured_clusters), gateways=1)
    topics.create(secured_clusters[0].bootstrap_servers, forbidden := f"forbidden-{drill.name}")
    for port in (twins.direct.port, twins.moved.port):
        with connected(port) as connection, pytest.raises(AssertionError, match="closed the connection"):
            connection.call(_unacknowledged(forbidden), ProduceResponse, 9)
    with connected(twins.moved.port) as connection:
        connection.send(_unacknowledged(drill.output), 9)

    def clients():
        return [each for each in cutover.as_json(drill.engine, "route", "clients", ROUTE)["clients"] if each["gateway"]]

    (client,) = wait_until(clients, "the report")
    assert (client["written_topics"], client["uses_acks_zero"], client["lacks_idempotence"]) == (
        [drill.output],
        True,
        True,
    )
    assert [record.value for record in drill.log("remote", drill.output)] == ["once"]


def _unacknowledged(topic):
    builder, kind = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20), ProduceRequest.TopicProduceData
    builder.append(0, NOW, None, b"once", [])
    parts = [kind.PartitionProduceData(index=0, records=bytes(builder.build()))]
    return ProduceRequest(transactional_id=None, acks=0, topic_data=[kind(name=topic, partition_data=parts)])
