"""Each guard of a chain stops a real broker, and the log is wrong without it. `r` is a record, and `M` a marker."""

import asyncio
from contextlib import asynccontextmanager, closing
from functools import partial

import pytest

from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.base.errors import Side
from clusterlink_engine.devkit.kafka import DEFAULT_VERSION
from clusterlink_engine.replication.chain_requests import ChainRequests
from clusterlink_engine.replication.guard_check import Verdict, check_guards
from clusterlink_engine.security.connection import Security
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import choose_version
from clusterlink_engine.wire.protocol import produce
from clusterlink_engine.wire.protocol.write_txn_markers import Marker
from clusterlink_engine.wire.records import batch as batches
from tests.support import quotas, raw, topics
from tests.support.clusters import AgedCluster
from tests.support.waiting import MAX_WAIT
from tests.support.working_ahead import WorkingAheadProxy
from tests.support.zookeeper import ZooKeeperCluster

pytestmark = pytest.mark.change


_PRODUCER, _GENERATION, _STALE = 4711, 5, 4
_VERSIONS = [DEFAULT_VERSION, *(pytest.param(version, marks=pytest.mark.nightly) for version in ("2.8.2", "4.4.0"))]


@pytest.fixture(scope="module", params=_VERSIONS)
def kafka(request, log_directory):
    kind = ZooKeeperCluster if request.param.startswith("2.") else AgedCluster
    with kind(request.param, name="guards", log_directory=log_directory) as cluster:
        yield cluster


class Log:
    """A partition that begins with the marker with which the engine fences earlier chains."""

    def __init__(self, cluster, node, at):
        self.cluster, self.node, self.at = cluster, node, at
        self.opened = []

    async def requests(self):
        self.opened.append(await self.cluster.open(self.node))
        return ChainRequests(self.opened[-1], self.at, MAX_WAIT)

    def marker(self, epoch=1, generation=_GENERATION):
        return Marker(_PRODUCER, epoch, generation, ((self.at.topic, 0),))

    def batch(self, number, size=10):
        view = memoryview(
            bytearray(raw.keyed([b"a", b"b"], 1_700_000_000_000, bytes(range(256)) * (size // 256) or b"v"))
        )
        batches.patch(view, _PRODUCER, 1, 2 * number)
        return produce.ProducePartition(self.at.topic, self.at.topic_id, 0, view)

    async def mark(self, epoch):
        requests = await self.requests()
        marked = requests.markers(self.marker(epoch), 1)
        requests.connection.flush()
        await marked

    async def becomes(self, expected):
        """Wait for a log, and check that it stays so for a second."""
        requests = await self.requests()

        async def read(wait_ms, offset=1):
            response = requests.guard(offset, 1000, wait_ms)
            requests.connection.flush()
            found = [each.header for each in batches.split(requests.read(await response)[1])]
            return "".join("M" if each.attributes & 0x20 else "r" * each.records for each in found)

        async with asyncio.timeout(MAX_WAIT):
            while len(await read(50)) < len(expected):
                pass
        assert await read(1000) == expected


@asynccontextmanager
async def _log(kafka, name, limit=1_000_000):
    await asyncio.to_thread(topics.create, kafka.bootstrap_servers, name, is_empty=True)
    await asyncio.to_thread(topics.alter, kafka.bootstrap_servers, name, {"max.message.bytes": str(limit)})
    with closing(Cluster(Side.LOCAL, [kafka.bootstrap_servers], Security())) as cluster:
        topic = (await cluster.topics([name]))[name]
        log = Log(cluster, topic.partitions[0].leader, LogOffset(name, topic.topic_id, 0, 1))
        await log.mark(1)
        try:
            yield log
        finally:
            for connection in log.opened:
                connection.close()


async def _send(log, *, large=-1, generation=_GENERATION, acks=0, is_guarded=True):
    """Send three segments at once."""
    requests = await log.requests()
    connection = requests.connection
    for number in range(3):
        entry = log.batch(number, 20_000 if number == large else 10)
        if acks:
            version = choose_version(connection, produce.API_KEY, produce.LOWEST, produce.HIGHEST)
            connection.send(
                produce.API_KEY, version, produce.encode(version, [entry], timeout_ms=9000, acks=acks), flexible=True
            )
        else:
            requests.batches([entry])
        requests.sign_of_life()
        requests.markers(log.marker(generation=generation), 1)
        if is_guarded:
            requests.guard(3 * number + 3, 1)
    connection.flush()


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        pytest.param({}, "rrMrrMrrM", id="nothing is refused"),
        pytest.param({"large": 1}, "rrM", id="a batch is refused"),
        pytest.param({"large": 1, "acks": 1}, "rrMMM", id="the same with acks=1"),
        pytest.param(
            {"generation": _STALE, "is_guarded": False}, "rrrrrr", id="markers are refused, without the Fetch"
        ),
    ],
)
async def test_the_broker_stops_at_the_first_refusal(kafka, topic_name, options, expected):
    async with _log(kafka, topic_name, limit=300) as log:
        await _send(log, **options)
        await log.becomes(expected)


async def test_refused_markers_park_a_chain_until_a_successor_fences_it(kafka, topic_name):
    async with _log(kafka, topic_name) as log:
        await _send(log, generation=_STALE)
        await log.becomes("rr")
        await log.mark(2)
        await log.becomes("rrM")


async def test_the_broker_passes_the_test_of_the_guards_without_a_write(kafka, topic_name):
    async with _log(kafka, topic_name) as log:
        assert await check_guards(partial(log.cluster.open, log.node), log.at, MAX_WAIT) == Verdict()
        await log.becomes("")


@pytest.mark.parametrize(
    ("behind_refusals", "obstacle"),
    [
        (True, "it goes on after it has refused a batch with acks=0"),
        (False, "it carries out the requests behind a Fetch that waits"),
    ],
)
async def test_a_broker_that_works_ahead_fails_although_it_responds_in_order(
    kafka, topic_name, behind_refusals, obstacle
):
    port = int(kafka.bootstrap_servers.rpartition(":")[2])
    with WorkingAheadProxy(port, behind_refusals=behind_refusals) as proxy:
        async with _log(kafka, topic_name) as log:
            with closing(Cluster(Side.LOCAL, [proxy.bootstrap_servers], Security())) as cluster:
                await cluster.topics([topic_name])
                found = await check_guards(partial(cluster.open, log.node), log.at, MAX_WAIT)
            assert found == Verdict(obstacle, is_final=True)
            await log.becomes("")


@pytest.mark.nightly
async def test_a_chain_that_was_given_up_under_a_quota_writes_no_late_marker(kafka, topic_name):
    async with _log(kafka, f"{topic_name}-a") as guarded, _log(kafka, f"{topic_name}-b") as unguarded:
        await asyncio.to_thread(quotas.set_quota, kafka, "producer_byte_rate", 30)
        await guarded.becomes("")  # Meanwhile the broker gets the quota.
        try:
            for log in (guarded, unguarded):
                requests = await log.requests()
                requests.batches([log.batch(0, 256)])
                if log is guarded:
                    requests.sign_of_life()
                requests.markers(log.marker(), 1)
                requests.connection.flush()
            await asyncio.gather(guarded.becomes("rr"), unguarded.becomes("rr"))
            for log in (guarded, unguarded):
                log.opened[-2].close()
            await unguarded.becomes("rrM")
            await guarded.becomes("rr")
        finally:
            await asyncio.to_thread(quotas.set_quota, kafka, "producer_byte_rate", None)
