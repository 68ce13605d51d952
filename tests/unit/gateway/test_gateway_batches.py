"""Produce through the rules: batches of producers from before a switchover, and what counts as use."""

import random

import pytest
from kafka.protocol.consumer.offsets import ListOffsetsResponse
from kafka.protocol.metadata.api_versions import ApiVersionsRequest
from kafka.protocol.producer.produce import ProduceResponse

from clusterlink_engine.gateway.clients import Client
from clusterlink_engine.gateway.exchange import Forward, Held, RefusalError, Reply
from clusterlink_engine.model.doubts import MAX_DOUBTS
from clusterlink_engine.model.producer_ids import virtual_id, written_id
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.records.batch import crc32c
from clusterlink_proto import v1
from tests.support.gateway import Talk, batch, orders, produce, produced, producer_of, route_with

OLD = virtual_id(5, 1)
_OUT_OF_ORDER = Code.OUT_OF_ORDER_SEQUENCE_NUMBER
_LOG_START = 17


def _table(*firsts, last=9, partitions=1, **fields):
    """Return a table in which the producer has batches of two records. Their offsets are 100 above their sequences."""
    batches = [v1.WrittenBatch(sequence=first, records=2, offset=100 + first, timestamp=55) for first in firsts]
    return [
        v1.ProducerSequence(
            topic="t", partition=index, producer_id=OLD, epoch=3, last_sequence=last, batches=batches, **fields
        )
        for index in range(partitions)
    ]


def _checked(talk, error=0):
    """Respond to the gateway's own requests like a broker that lets the client write. `error` is that of the leader."""
    indexes = [part.index for part in talk.sent.topic_data[0].partition_data]
    assert (talk.sent.acks, talk.step.kind) == (2, None)
    talk.respond(produced(dict.fromkeys(indexes, Code.INVALID_REQUIRED_ACKS)))
    topic = ListOffsetsResponse.ListOffsetsTopicResponse
    parts = [
        topic.ListOffsetsPartitionResponse(partition_index=index, error_code=error, offset=_LOG_START)
        for index in indexes
    ]
    return talk.respond(ListOffsetsResponse(topics=[topic(name="t", partitions=parts)]))


def _ask(route, *batch_fields, version=9, **fields):
    return _checked(Talk(route, produce(batch(OLD, *batch_fields), **fields), version))


def _look_up(route, talk, *firsts, **fields):
    """Settle the only doubt like the engine."""
    assert talk.is_held
    (doubt,) = route.sequences.report(route.clock())
    route.follow(orders(sequences=_table(*firsts, doubt_id=doubt.id, **fields)))
    return talk.wake()


def _parts(talk):
    return [part for topic in talk.got(ProduceResponse).responses for part in topic.partition_responses]


def _error(talk):
    (part,) = _parts(talk)
    return part.error_code


def _is_written(talk):
    return talk.sent.acks == -1 and talk.step.kind is Held.WRITES


# Repeated batches.


@pytest.mark.parametrize("version", range(3, 10))
def test_a_repeated_batch_gets_its_offset_when_the_engine_has_found_it(version):
    route = route_with(sequences=_table())
    talk = _ask(route, 3, 6, 2, version=version)
    assert route.sequences.has_news
    (part,) = _parts(_look_up(route, talk, 6, 8))
    assert (part.error_code, part.base_offset, part.log_append_time_ms) == (0, 106, 55)
    assert part.log_start_offset == (_LOG_START if version >= 5 else -1)
    assert not route.sequences.report(route.clock())
    assert ("t", 0, OLD) not in route.sequences.continued
    assert _parts(_ask(route, 3, 8, 2))[0].base_offset == 108


@pytest.mark.parametrize(("sequence", "count"), [(8, 1), (9, 1), (6, 4), (8, 3), (0, 2)])
def test_only_one_of_the_last_five_batches_is_confirmed(sequence, count):
    route = route_with(sequences=_table(2, 4, 6, 8, 10, last=11))
    assert _error(_ask(route, 3, sequence, count)) == _OUT_OF_ORDER


def test_a_repeated_batch_with_new_records_is_refused_without_the_engine():
    assert _error(_ask(route_with(sequences=_table()), 3, 8, 3)) == _OUT_OF_ORDER


def test_a_batch_that_is_not_found_is_neither_confirmed_nor_refused():
    now = [100.0]
    route = route_with(clock=lambda: now[0], sequences=_table(8))
    talk = _ask(route, 3, 6, 2)
    assert talk.wake().is_held
    now[0] += 3
    assert _error(talk.wake()) == Code.REQUEST_TIMED_OUT
    assert not route.sequences.report(0)


def test_later_batches_displace_those_of_an_earlier_lookup():
    route = route_with(sequences=_table(0, 2, 4, 6, 8, has_continued=True))
    assert _error(_look_up(route, _ask(route, 3, 2, 2), 2, 4, 6, 8, 10, has_continued=True)) == 0
    assert _is_written(_look_up(route, _ask(route, 3, 2, 2), 4, 6, 8, 10, 12, has_continued=True)), "to be refused"


def test_a_batch_of_an_ended_transaction_is_not_confirmed():
    assert _error(_ask(route_with(sequences=_table(8)), 3, 8, 2, name="x")) == _OUT_OF_ORDER


def test_a_damaged_batch_is_left_to_the_broker():
    assert _is_written(Talk(route_with(sequences=_table(8)), produce(batch(OLD, 3, 8, 2)[:-1] + b"?"), 9))


def test_sequences_wrap_around():
    route = route_with(sequences=_table(2**31 - 1, last=0))
    assert _error(_ask(route, 3, 2**31 - 1, 2)) == 0
    assert _is_written(Talk(route_with(sequences=_table(last=2**31 - 1)), produce(batch(OLD, 3, 0)), 9))


def test_other_batches_of_the_request_are_written_and_the_partitions_keep_their_order():
    route = route_with(sequences=_table(8, partitions=3))
    talk = _checked(Talk(route, produce(batch(OLD, 3, 8, 2), batch(OLD, 3, 10), batch(OLD, 3, 9)), 9))
    assert [part.index for part in talk.sent.topic_data[0].partition_data] == [1]
    parts = _parts(talk.respond(produced({1: 0})))
    assert [(part.index, part.error_code) for part in parts] == [(0, 0), (1, 0), (2, _OUT_OF_ORDER)]
    assert [("t", index, OLD) in route.sequences.continued for index in range(3)] == [False, True, False]


@pytest.mark.parametrize("entries", [[], _table()], ids=["no entry", "gap"])
@pytest.mark.parametrize(
    ("software", "api_versions", "version", "must_repeat"),
    [
        pytest.param("librdkafka 2.16.0", 3, 7, True, id="librdkafka"),
        pytest.param("", 0, 7, True, id="old librdkafka"),
        pytest.param("", None, 9, True, id="old franz-go"),
        pytest.param("sarama v1.62.0", 3, 9, False, id="sarama"),
        pytest.param("", 2, 7, False, id="kafkajs"),
        pytest.param("", None, 7, False, id="further connection of kafkajs"),
    ],
)
def test_after_a_failover_only_a_client_with_several_batches_in_flight_repeats_its_first(
    entries, software, api_versions, version, must_repeat
):
    route, client = route_with(failover_generation=2, sequences=entries), Client("10.0.0.1")
    if api_versions is not None:
        Talk(route, ApiVersionsRequest(), api_versions, client)
    client.software = software
    if must_repeat:
        assert _error(_checked(Talk(route, produce(batch(OLD, 3, 14)), version, client))) == Code.REQUEST_TIMED_OUT
    assert _is_written(Talk(route, produce(batch(OLD, 3, 14)), version, client))


def test_a_batch_for_another_leader_does_not_delay_later_ones():
    route = route_with(failover_generation=2)
    talk = _checked(Talk(route, produce(batch(OLD, 3, 14)), 9), Code.NOT_LEADER_OR_FOLLOWER)
    assert (_error(talk), _error(_ask(route, 3, 100))) == (Code.NOT_LEADER_OR_FOLLOWER, Code.REQUEST_TIMED_OUT)
    assert _is_written(Talk(route, produce(batch(OLD, 3, 100)), 9))


def test_a_repeated_batch_without_acknowledgement_is_dropped():
    talk = _ask(route_with(sequences=_table(8)), 3, 8, 2, acks=0)
    assert (talk.sent, talk.response, talk.is_held) == (None, None, False)


# What the broker decides first.


@pytest.mark.parametrize("sequence", [6, 8, 20])
@pytest.mark.parametrize("error", [Code.TOPIC_AUTHORIZATION_FAILED, Code.UNKNOWN_TOPIC_OR_PARTITION])
def test_a_client_that_may_not_write_gets_the_error_of_the_broker_and_causes_no_lookup(error, sequence):
    route = route_with(sequences=_table(8))
    talk = Talk(route, produce(batch(OLD, 3, sequence, 2)), 9)
    assert len(talk.sent.topic_data[0].partition_data[0].records) == 61, "the trial has no records"
    assert _error(talk.respond(produced({0: error}))) == error
    assert not route.sequences.report(0)
    assert not talk.client.written_topics


def test_only_the_leader_confirms_a_batch():
    talk = Talk(route_with(sequences=_table(8)), produce(batch(OLD, 3, 8, 2)), 9)
    assert _error(_checked(talk, Code.NOT_LEADER_OR_FOLLOWER)) == Code.NOT_LEADER_OR_FOLLOWER


# The first batch.


@pytest.mark.parametrize(("name", "epoch", "first"), [(None, 3, 10), ("x", 3, 10), (None, 4, 0)])
def test_no_batch_overtakes_the_first(name, epoch, first):
    route = route_with(sequences=_table())
    talk = Talk(route, produce(batch(OLD, epoch, first), name=name), 9)
    assert not isinstance(talk.step, Forward), "the next request needs its result"
    talk.respond(produced({0: Code.NOT_ENOUGH_REPLICAS_AFTER_APPEND}))
    assert _error(_look_up(route, _ask(route, epoch, first + 1, name=name))) == _OUT_OF_ORDER
    Talk(route, produce(batch(OLD, epoch, first), name=name), 9, talk.client).respond(produced({0: 0}))
    route.follow(orders(sequences=_table()))
    assert isinstance(Talk(route, produce(batch(OLD, epoch, first + 1), name=name), 9, talk.client).step, Forward)


def test_the_first_batch_may_have_gone_through_another_gateway():
    route = route_with(sequences=_table(doubt_id=1))
    assert _is_written(_look_up(route, _ask(route, 3, 11), has_continued=True))


def test_a_batch_of_an_earlier_epoch_is_refused():
    assert _error(_ask(route_with(sequences=_table()), 2, 10)) == Code.INVALID_PRODUCER_EPOCH


# Waiting.


def test_a_waiting_request_does_not_delay_a_switchover_and_its_other_batches_are_held():
    route = route_with(sequences=_table())
    alone = _ask(route, 3, 8, 2)
    mixed = _checked(Talk(route, produce(batch(OLD, 3, 8, 2), batch(OLD, 3, 0)), 9))
    route.follow(orders("DRAINING", sequences=_table()))
    assert _error(alone.wake()) == Code.REQUEST_TIMED_OUT
    route.follow(orders("HOLDING", sequences=_table()))
    assert mixed.wake().is_held
    route.follow(orders(sequences=_table()))
    assert _is_written(mixed.wake())


def test_doubts_are_bounded_in_number_and_in_time():
    route = route_with(sequences=_table(partitions=MAX_DOUBTS + 1))
    _checked(Talk(route, produce(*[batch(OLD, 3, 8, 2)] * (MAX_DOUBTS + 1)), 9))
    assert len(route.sequences.report(route.clock())) == MAX_DOUBTS
    assert not route.sequences.report(route.clock() + 3)


# Use.


@pytest.mark.parametrize("version", range(3, 10))
def test_only_an_accepted_write_counts_as_use(version):
    route, client = route_with(), Client("10.0.0.1")

    def write(errors):
        response = produced(errors)
        for part in response.responses[0].partition_responses:
            part.error_message = "why"
            part.record_errors = [part.BatchIndexAndErrorMessage(batch_index=0, batch_index_error_message="because")]
        talk = Talk(route, produce(batch(OLD), batch(-1)), version, client).respond(response)
        assert [part.error_code for part in _parts(talk)] == list(errors.values())
        return client.written_topics, client.lacks_idempotence

    assert write({0: Code.TOPIC_AUTHORIZATION_FAILED, 1: Code.TOPIC_AUTHORIZATION_FAILED}) == (set(), False)
    assert write({0: 0, 1: Code.NOT_LEADER_OR_FOLLOWER}) == ({"t"}, False)
    assert write({0: 0, 1: Code.REQUEST_TIMED_OUT}) == ({"t"}, True)
    step = Talk(route, produce(batch(OLD), batch(-1)), version, client).step
    assert (type(step), step.reply) == (Forward, Reply.RELAY)


def test_the_first_write_without_acknowledgement_is_acknowledged_to_the_gateway():
    route, client = route_with(), Client("10.0.0.1")
    with pytest.raises(RefusalError, match="acks=0"):
        Talk(route, produce(batch(-1), acks=0), 9, client).respond(produced({0: Code.TOPIC_AUTHORIZATION_FAILED}))
    assert (client.written_topics, client.uses_acks_zero) == (set(), False)
    talk = Talk(route, produce(batch(-1), acks=0), 9, client)
    assert talk.sent.acks == 1
    assert talk.respond(produced({0: 0})).response is None
    assert (client.written_topics, client.uses_acks_zero) == ({"t"}, True)
    talk = Talk(route, produce(batch(-1), acks=0), 9, client)
    assert (talk.sent.acks, talk.step.reply) == (0, Reply.NONE)


@pytest.mark.parametrize("size", [0, 1, 65_524, 65_525, 65_526, 200_000])
def test_a_batch_of_any_size_keeps_a_valid_checksum(size):
    content = bytearray(batch(OLD, 3, 10) + random.Random(size).randbytes(size))
    content[17:21] = crc32c(bytes(content[21:])).to_bytes(4)
    (part,) = Talk(route_with(), produce(bytes(content)), 9).sent.topic_data[0].partition_data
    assert producer_of(part.records) == (written_id(OLD, 2), 3, 10)
