"""The cluster is lost at each step of a transaction. A disaster hits a step only by chance, so a proxy holds it."""

from contextlib import contextmanager

import pytest

from clusterlink_engine.devkit import kafka
from tests.support.request_faults import BUSY, SILENT, FaultyProxy
from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import FranzGo, Java, Librdkafka

pytestmark = [pytest.mark.slow, pytest.mark.kafka]


@pytest.fixture
def drill(new_drill, start_cluster, destination_cluster):
    drill = new_drill(start_cluster(), destination_cluster)
    drill.allows_reading_again = drill.has_lost_records = True  # A failover is not exactly-once.
    drill.link()
    return drill


@contextmanager
def _before_disaster(drill, applications):
    """Run the applications, and yield the proxy between gateway and broker. Then kill the broker, and fail over."""
    (broker,) = drill.clusters["remote"].nodes
    with FaultyProxy(broker.port) as proxy:
        (drill.directory / "gateway-0.toml").write_text(
            f'remote_cluster.bootstrap_servers = "{proxy.bootstrap_servers}"'
        )
        drill.serve()
        drill.start(*applications)
        yield proxy
        broker.kill()
    disaster.fail_over(drill)


def _break(proxy, step, fault, count, **others):
    """Break the requests of a step, and wait for this number of them."""
    proxy.break_requests(step, fault, **others)
    expected = proxy.seen[step] + count
    wait_until(lambda: proxy.seen[step] >= expected, 60, f"{count} more of {step}")


@pytest.mark.parametrize(
    ("role", "step"),
    [
        *((roles.COPY, step) for step in ("AddPartitionsToTxn", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn")),
        (roles.TRANSACTIONAL, "EndTxn"),
    ],
    ids=lambda value: getattr(value, "name", value),
)
def test_applications_go_on_without_a_restart(drill, role, step):
    applications = [
        Librdkafka((roles.IDEMPOTENT, role), drill.directory),
        FranzGo((role,), drill.directory),
        Java(kafka.DEFAULT_VERSION, (role,), drill.directory),
    ]
    with _before_disaster(drill, applications) as proxy:
        _break(proxy, step, SILENT, len(applications))
    drill.wait_for_progress()


def test_java_goes_on_if_its_offsets_have_overtaken_its_partitions(drill):
    applications = [
        Librdkafka((roles.IDEMPOTENT,), drill.directory),
        Java(kafka.DEFAULT_VERSION, (roles.COPY,), drill.directory),
    ]
    with _before_disaster(drill, applications) as proxy:
        _break(proxy, "EndTxn", BUSY, 1)  # The next two faults must hit the same transaction.
        _break(proxy, "TxnOffsetCommit", SILENT, 1, AddPartitionsToTxn=BUSY)
    drill.wait_for_progress()
