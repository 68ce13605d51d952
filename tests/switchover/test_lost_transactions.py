"""The cluster is lost at each step of a transaction. A disaster hits a step only by chance, so a proxy holds it."""

import pytest

from clusterlink_engine.devkit import kafka
from tests.support.request_faults import SILENT, FaultyProxy
from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import FranzGo, Java, Librdkafka

pytestmark = [pytest.mark.slow, pytest.mark.kafka]


@pytest.mark.parametrize(
    ("role", "step"),
    [
        *((roles.COPY, step) for step in ("AddPartitionsToTxn", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn")),
        (roles.TRANSACTIONAL, "EndTxn"),
    ],
    ids=lambda value: getattr(value, "name", value),
)
def test_applications_go_on_without_a_restart(new_drill, start_cluster, destination_cluster, role, step):
    drill = new_drill(start_cluster(), destination_cluster)
    (broker,) = drill.clusters["remote"].nodes
    drill.allows_reading_again = drill.has_lost_records = True  # A failover is not exactly-once.
    drill.link()
    applications = [
        Librdkafka((roles.IDEMPOTENT, role), drill.directory),
        FranzGo((role,), drill.directory),
        Java(kafka.DEFAULT_VERSION, (role,), drill.directory),
    ]
    with FaultyProxy(broker.port) as proxy:
        (drill.directory / "gateway-0.toml").write_text(
            f'remote_cluster.bootstrap_servers = "{proxy.bootstrap_servers}"'
        )
        drill.serve()
        drill.start(*applications)
        proxy.break_requests(step, SILENT)
        held = proxy.seen[step] + len(applications)
        wait_until(lambda: proxy.seen[step] >= held, 60, "each library to wait for its response")
        broker.kill()
    disaster.fail_over(drill)
    drill.wait_for_progress()
