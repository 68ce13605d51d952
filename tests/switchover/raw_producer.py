"""A producer that a test controls request by request."""

import time
from contextlib import contextmanager

from kafka.protocol.producer import transaction as txn
from kafka.protocol.producer.produce import ProduceRequest, ProduceResponse
from kafka.protocol.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)
from kafka.record.default_records import DefaultRecordBatchBuilder

from clusterlink_engine.wire.error_codes import Code
from tests.support import raw
from tests.support.waiting import wait_until

NOW = int(time.time() * 1000)

# A client repeats its request after these errors. A gateway gives the first one if the engine is slow.
PASSING = (
    Code.REQUEST_TIMED_OUT,
    Code.NOT_LEADER_OR_FOLLOWER,
    Code.COORDINATOR_LOAD_IN_PROGRESS,
    Code.NOT_COORDINATOR,
    Code.CONCURRENT_TRANSACTIONS,
)


class RawProducer:
    """Producer of one topic that chooses its sequence numbers, with a new connection for each request."""

    def __init__(self, topic, port, name=None, *, logs_in=False):
        self._logs_in = logs_in
        self.topic, self.port, self.name, self.passing = topic, port, name, PASSING
        asked = txn.InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60_000)
        response = self._settled(asked, txn.InitProducerIdResponse, 1, lambda response: [response.error_code])
        self.id, self.epoch = response.producer_id, response.producer_epoch

    def send(self, batches, version, epoch=0, *, is_damaged=False):
        """Send the first sequence and the count of records for each partition. Return the fields of the responses."""
        kind, parts = ProduceRequest.TopicProduceData, []
        for index, (sequence, count) in batches.items():
            builder = DefaultRecordBatchBuilder(2, 0, bool(self.name), self.id, self.epoch + epoch, sequence, 1 << 20)
            for number in range(count):
                builder.append(number, NOW + sequence + number, None, f"{epoch}:{sequence + number}".encode(), [])
            records = bytes(builder.build())
            parts.append(kind.PartitionProduceData(index=index, records=records[:-1] + b"?" if is_damaged else records))
        asked = ProduceRequest(
            transactional_id=self.name,
            acks=-1,
            timeout_ms=20_000,
            topic_data=[kind(name=self.topic, partition_data=parts)],
        )
        response = self._settled(
            asked, ProduceResponse, version, lambda got: [part.error_code for part in parts_of(got)]
        )
        return {
            part.index: (part.error_code, part.base_offset, part.log_append_time_ms, part.log_start_offset)
            for part in parts_of(response)
        }

    def begin(self):
        kind = txn.AddPartitionsToTxnRequest
        asked = kind(
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=self.id,
            v3_and_below_producer_epoch=self.epoch,
            v3_and_below_topics=[kind.AddPartitionsToTxnTopic(name=self.topic, partitions=[0, 1])],
        )

        def errors(response):
            return [
                part.partition_error_code for part in response.results_by_topic_v3_and_below[0].results_by_partition
            ]

        assert errors(self._settled(asked, txn.AddPartitionsToTxnResponse, 1, errors)) == [0, 0]

    def commit(self):
        asked = txn.EndTxnRequest(
            transactional_id=self.name, producer_id=self.id, producer_epoch=self.epoch, committed=True
        )
        assert not self._settled(asked, txn.EndTxnResponse, 1, lambda response: [response.error_code]).error_code

    def _settled(self, request, kind, version, errors):
        def call():
            with connected(self.port, logs_in=self._logs_in) as connection:
                response = connection.call(request, kind, version)
            assert not set(errors(response)).intersection(self.passing), response
            return [response]

        return wait_until(call, "a final response")[0]


@contextmanager
def connected(port, *, logs_in=True):
    with raw.Connection("127.0.0.1", port) as connection:
        if logs_in:
            connection.call(SaslHandshakeRequest(mechanism="PLAIN"), SaslHandshakeResponse, 1)
            connection.call(SaslAuthenticateRequest(auth_bytes=b"\0alice\0s"), SaslAuthenticateResponse, 1)
        yield connection


def parts_of(response):
    return [part for topic in response.responses for part in topic.partition_responses]
