"""Reading log ends at a broker that refuses a part of what it is asked."""

import asyncio
import struct
from collections.abc import AsyncIterator

import pytest
from kafka.protocol.admin import DeleteRecordsResponse, DescribeConfigsRequest, DescribeConfigsResponse
from kafka.protocol.admin.transactions import DescribeProducersRequest, DescribeProducersResponse
from kafka.protocol.consumer.fetch import FetchRequest

from clusterlink_engine import replication
from clusterlink_engine.admin.own_producer import producer_states
from clusterlink_engine.base import retries
from clusterlink_engine.base.errors import ProtocolViolationError
from clusterlink_engine.core.batch_header import BatchHeader
from clusterlink_engine.core.copy_plan import Gap
from clusterlink_engine.core.events import AppendError, LogState
from clusterlink_engine.core.partition import Partition
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.replication.cursor import Cursor
from clusterlink_engine.replication.prober import Prober
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.records.batch import patch
from tests.fake_broker.broker import FETCH, LIST_OFFSETS, LOG_ENDS, NODE, TOPIC, FakeBroker, Request, frame, sending
from tests.fake_broker.mirroring import (
    PRODUCER_ID,
    batch,
    cursor,
    ends_asked,
    ends_response,
    fetch_response,
    offsets_response,
)
from tests.support.fetches import response
from tests.support.waiting import until

_DELETE_RECORDS, _DESCRIBE_CONFIGS, _DESCRIBE_PRODUCERS = 21, 32, 61


async def nothing_remembered(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    """No partition knows any producer: only the last batch says whose a log is."""
    asked = DescribeProducersRequest.decode(request.body, version=request.version)
    topic = DescribeProducersResponse.TopicResponse
    topics = [
        topic(
            name=each.name,
            partitions=[
                topic.PartitionResponse(partition_index=index, error_code=0, error_message=None, active_producers=[])
                for index in each.partition_indexes
            ],
        )
        for each in asked.topics
    ]
    response = DescribeProducersResponse(throttle_time_ms=0, topics=topics)
    writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=request.version))))


async def list_offsets(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    (timestamp,) = struct.unpack_from(">q", request.body, len(request.body) - 11)
    end = 0 if timestamp == -2 else 3
    writer.write(frame(request.correlation, offsets_response(request, {0: end, 1: end})))


async def damaged_partition_0(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
    """Its last batch cannot be read; that of any other partition is the link's own."""
    data = batch(0)
    patch(memoryview(data), PRODUCER_ID, 0, 0)
    (topic,) = FetchRequest.decode(request.body, version=request.version).topics
    error = Code.CORRUPT_MESSAGE if topic.partitions[0].partition == 0 else 0
    records = b"" if error else bytes(data)
    writer.write(frame(request.correlation, fetch_response(request, lambda *_: records, error_code=error)))


def begun(index: int, prober: Prober) -> Cursor:
    """Return a partition whose mirror was never looked at."""
    made = cursor(index)
    made.core = Partition(f"mirror-{TOPIC}-{index}", PRODUCER_ID)
    made.probe.wanted = made.core.first_probe
    prober.add(made)
    return made


@pytest.fixture
async def prober(broker: FakeBroker, cluster: Cluster) -> AsyncIterator[Prober]:
    broker.offered |= {_DESCRIBE_PRODUCERS: (0, 0), FETCH: (12, 12)}
    broker.handlers |= {
        _DESCRIBE_PRODUCERS: nothing_remembered,
        LIST_OFFSETS: list_offsets,
        LOG_ENDS: sending(lambda asked: frame(asked.correlation, ends_response(asked, {0: 3, 1: 3}))),
        FETCH: damaged_partition_0,
    }
    await cluster.metadata([TOPIC])
    made = Prober(
        cluster,
        NODE,
        grace=0.01,
        watch_interval=3600,
        on_moved=lambda: None,
        pending=set,
        on_replicated=lambda *_: None,
    )
    task = asyncio.ensure_future(made.run())
    yield made
    assert not task.done(), "a prober comes back from everything"
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_one_log_that_cannot_be_read_delays_no_other(broker: FakeBroker, prober: Prober) -> None:
    damaged, other = begun(0, prober), begun(1, prober)
    await until(lambda: other.core.log_state is LogState.COPYING, "the other partition to be read")
    assert other.core.log_end == 3
    seen = broker.count(FETCH)
    await until(lambda: broker.count(FETCH) > seen + 1, "the damaged one to be looked at again, and again")
    assert damaged.core.log_state is LogState.PROBING
    assert damaged.probe.wanted is not None


@pytest.fixture
async def trimming(broker, prober, monkeypatch):
    """Return a partition whose first DeleteRecords was sent, and gets no response."""
    monkeypatch.setattr(retries, "STALL_SECONDS", 2.0)

    async def ignore_first(_, request, writer):
        if broker.count(_DELETE_RECORDS) > 1:
            topic = DeleteRecordsResponse.DeleteRecordsTopicResult
            result = topic.DeleteRecordsPartitionResult(partition_index=0, low_watermark=5)
            deleted = DeleteRecordsResponse(topics=[topic(name=made.topic, partitions=[result])])
            writer.write(frame(request.correlation, b"\0" + bytes(deleted.encode(version=2))))

    monkeypatch.setattr(retries, "_TROUBLES", retries.WeakSet())
    broker.offered[_DELETE_RECORDS], broker.handlers[_DELETE_RECORDS] = (2, 2), ignore_first
    made = cursor(0)
    made.core.fetched(response(log_start=5, end=5, last_stable=5))
    made.trim_to = 5
    prober.add(made)
    await until(lambda: broker.count(_DELETE_RECORDS), "the request")
    return made


def _causes(made):
    return [stall.cause for stall in retries.stalls() if stall.topic == made.topic]


async def test_a_deletion_that_hangs_is_reported_until_one_succeeds(broker, prober, trimming):
    await until(lambda: not prober.is_reachable, "the timeout")
    assert _causes(trimming) == [
        f"DeleteRecords for {trimming.core.name} fails: {broker.address} did not respond in time to DeleteRecords."
    ]
    trimming.trim_to = 5
    prober.wake(trimming)
    await until(lambda: not _causes(trimming), "the end of the trouble")


async def test_a_deletion_that_hangs_is_no_problem_of_a_partition_that_has_left(prober, trimming):
    prober.remove(trimming)
    await until(lambda: not prober.is_reachable, "the timeout")
    assert _causes(trimming) == []


async def test_partitions_whose_logs_do_not_exist_yet_share_all_requests(broker: FakeBroker, prober: Prober) -> None:
    refusals, sizes = 3, []

    async def creating(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        sizes.append(len(ends_asked(request)))
        error = Code.NOT_LEADER_OR_FOLLOWER if len(sizes) <= refusals else 0
        writer.write(frame(request.correlation, ends_response(request, {}, error)))

    broker.handlers[LOG_ENDS] = creating
    broker.handlers[LIST_OFFSETS] = sending(lambda asked: frame(asked.correlation, offsets_response(asked, {})))
    cursors = [begun(index, prober) for index in range(200)]
    await until(lambda: all(one.core.log_state is LogState.COPYING for one in cursors), "all logs to be read")
    assert sizes == [200] * (refusals + 2)
    assert broker.count(LIST_OFFSETS) == 2
    assert broker.count(_DESCRIBE_PRODUCERS) == 1


async def test_a_batch_is_refused_for_good_only_with_the_right_settings(
    broker: FakeBroker, prober: Prober, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The leader itself is asked for them, and it must refuse the batch once more after it has shown them."""
    monkeypatch.setattr(replication.write_refusal, "ALLOWED_SECONDS", 0.0)
    limit = "1000"

    async def describe(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        asked = DescribeConfigsRequest.decode(request.body, version=request.version).resources
        result = DescribeConfigsResponse.DescribeConfigsResult
        setting = result.DescribeConfigsResourceResult(
            *("max.message.bytes", limit), read_only=False, config_source=1, is_sensitive=False, synonyms=[]
        )
        results = [
            result(
                error_code=0, error_message=None, resource_type=2, resource_name=each.resource_name, configs=[setting]
            )
            for each in asked
        ]
        response = DescribeConfigsResponse(throttle_time_ms=0, results=results)
        writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=request.version))))

    broker.offered[_DESCRIBE_CONFIGS] = (1, 4)
    broker.handlers[_DESCRIBE_CONFIGS] = describe
    refused = begun(1, prober)
    core = refused.core

    async def refuse() -> None:
        """Let the leader refuse the next batch, and wait until its log was read after that."""
        await until(lambda: core.log_state is LogState.COPYING, "the log to be read")
        header = BatchHeader(3, 5, 3, 0, 2, 100, 9, 0, 0)
        core.fetched(response(header))
        core.begin_send(header)
        refused.write.refusal.note(Code.MESSAGE_TOO_LARGE, asyncio.get_running_loop().time())
        refused._carry_out(core.acknowledged(AppendError.REFUSED, -1, "MESSAGE_TOO_LARGE"))
        await until(lambda: core.log_state is not LogState.PROBING, "the log to be read again")

    for _ in range(3):
        await refuse()
        assert core.failure is None
    limit = "2147483647"
    await refuse()
    assert core.failure is None
    await refuse()
    assert core.failure is not None
    assert core.failure.error is MirrorError.RECORDS_REFUSED


@pytest.mark.parametrize("epoch", [-1, 2**15, 2**31 - 1])
async def test_an_epoch_that_no_batch_can_have_is_not_used(broker: FakeBroker, cluster: Cluster, epoch: int) -> None:
    """It has 32 bits in this response and 16 in a batch, so the next batch could not be written, which ended the engine."""

    async def describe(_: FakeBroker, request: Request, writer: asyncio.StreamWriter) -> None:
        partition = DescribeProducersResponse.TopicResponse.PartitionResponse
        producer = partition.ProducerState(
            producer_id=PRODUCER_ID,
            producer_epoch=epoch,
            last_sequence=5,
            last_timestamp=-1,
            coordinator_epoch=-1,
            current_txn_start_offset=-1,
        )
        partitions = [partition(partition_index=0, error_code=0, error_message=None, active_producers=[producer])]
        topics = [DescribeProducersResponse.TopicResponse(name=TOPIC, partitions=partitions)]
        response = DescribeProducersResponse(throttle_time_ms=0, topics=topics)
        writer.write(frame(request.correlation, b"\0" + bytes(response.encode(version=request.version))))

    broker.handlers[_DESCRIBE_PRODUCERS] = describe
    await cluster.metadata([TOPIC])
    with pytest.raises(ProtocolViolationError, match=f"the producer epoch {epoch}"):
        await producer_states(cluster, NODE, {(TOPIC, 0): PRODUCER_ID})


async def test_a_late_error_of_a_former_leader_does_not_discard_what_is_queued() -> None:
    """The partition has continued with its new leader. Nothing would fetch the discarded records again."""
    made = cursor(0)
    made.write.queue.add(Gap(0, 1))
    assert made.write.queue
    made.unreadable("not the leader")
    assert made.write.queue
    assert made.probe.wanted is None
