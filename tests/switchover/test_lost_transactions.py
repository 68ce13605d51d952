"""The cluster is lost at each step of a transaction. A disaster hits a step only by chance, so a proxy holds it."""

from contextlib import contextmanager
from itertools import permutations
from pathlib import Path

import pytest

from clusterlink_engine.devkit import jars, kafka
from tests.applications import programs
from tests.support import groups
from tests.support.request_faults import BUSY, SILENT, FaultyProxy
from tests.support.waiting import wait_until
from tests.switchover import disaster, roles
from tests.switchover.applications import FranzGo, Java, Librdkafka

pytestmark = pytest.mark.nightly


@pytest.fixture
def drill(new_drill, start_cluster, destination_cluster):
    drill = new_drill(start_cluster(), destination_cluster)
    drill.allows_reading_again = drill.has_lost_records = True  # A failover is not exactly-once.
    drill.link()
    return drill


@contextmanager
def _before_disaster(drill):
    """Serve the route, and yield the proxy between gateway and broker. Then kill the broker, and fail over."""
    (broker,) = drill.clusters["remote"].nodes
    with FaultyProxy(broker.port) as proxy:
        (drill.directory / "gateway-0.toml").write_text(
            f'remote_cluster.bootstrap_servers = "{proxy.bootstrap_servers}"'
        )
        drill.serve()
        yield proxy
        broker.kill()
    disaster.fail_over(drill)


def _hold(proxy, step, count, **other_faults):
    proxy.break_requests(step, SILENT, **other_faults)
    held = proxy.seen[step] + count
    wait_until(lambda: proxy.seen[step] >= held, "each library to wait for its response")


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
    with _before_disaster(drill) as proxy:
        drill.start(*applications)
        _hold(proxy, step, len(applications))
    drill.wait_for_progress()


@pytest.mark.parametrize(("in_flight", "queued"), list(permutations(["AddPartitionsToTxn", "TxnOffsetCommit"])))
def test_java_goes_on_without_the_offsets_of_its_lost_transaction(drill, request, in_flight, queued):
    libraries = jars.class_path(kafka.DEFAULT_VERSION)
    class_path = f"{programs.compiled(Path(__file__).with_name('LostTransaction.java'), libraries)}:{libraries}"
    with _before_disaster(drill) as proxy:
        proxy.break_requests(in_flight, BUSY, **{queued: BUSY})
        program = programs.Program(
            drill.directory, class_path, "LostTransaction", drill.bootstrap, drill.output, drill.name
        )
        request.addfinalizer(program.kill)
        wait_until(lambda: proxy.seen[in_flight] and proxy.seen[queued], "both requests to take turns")
        _hold(proxy, in_flight, 1, **{queued: BUSY})
    assert program.wait() == 0, (drill.directory / "log").read_text()[-2000:]
    local = drill.clusters["local"].bootstrap_servers
    assert wait_until(lambda: groups.offsets(local, drill.name), "the commit") == {(drill.output, 1): 1}
