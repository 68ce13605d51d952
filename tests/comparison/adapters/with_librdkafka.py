"""Adapter for confluent-kafka 1.9 and newer. See ../README.md.

Its mode `kip848` has the group protocol `consumer`. Three modes use the cooperative-sticky assignor: `cooperative` with
`poll()`, `cooperative-batches` with `consume()`, and `cooperative-positions` with `consume()` and commits of `position()` in
place of automatic ones.
"""

import itertools
import time

import serving
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition, admin

_TIMEOUT = 60
_BATCH = 100
_COOPERATIVE = {"partition.assignment.strategy": "cooperative-sticky"}
_MODES = {
    "default": {},
    "idempotent": {"enable.idempotence": True},
    "read_committed": {"isolation.level": "read_committed"},
    "kip848": {"group.protocol": "consumer"},
    "cooperative": _COOPERATIVE,
    "cooperative-batches": _COOPERATIVE,
    "cooperative-positions": {**_COOPERATIVE, "enable.auto.commit": False},
}


def produce(member):
    if member.task["mode"] == "transactional":
        _transact(member)
        return
    producer = Producer(_settings(member, _MODES[member.task["mode"]]))
    while not member.closing.wait(serving.PAUSE_SECONDS):
        _send(member, producer, lambda error, message: _report(member, error, message))
        producer.poll(0)
    producer.flush()


def consume(member):
    mode = member.task["mode"]
    consumer = _subscribed(member, _MODES[mode])
    while not member.closing.is_set():
        polled = consumer.consume(_BATCH, 0.3) if mode.startswith("cooperative-") else [consumer.poll(0.3)]
        messages = _records(member, polled)
        _say_read(member, messages)
        positions = _positions(consumer, messages)
        for position in positions:
            member.say("position", partition=position.partition, offset=position.offset)
        if positions and mode == "cooperative-positions":
            try:
                consumer.commit(offsets=positions, asynchronous=False)
            except KafkaException as error:
                member.say("error", error=_text(error))
    consumer.close()


def read(member):
    address, group = member.task["address"], member.task["group"]
    consumer = Consumer({"bootstrap.servers": address, "group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([member.task["topic"]])
    wants_more = True
    while wants_more:
        for message in _records(member, [consumer.poll(0.3)]):
            wants_more = member.take(message.offset(), message.key(), message.value(), message.timestamp()[1])
    time.sleep(serving.WORK_SECONDS)
    consumer.close()


def copy(member):
    producer = _transactional(member)
    consumer = _subscribed(member, {"enable.auto.commit": False})
    while not member.closing.is_set():
        if not (messages := _records(member, consumer.consume(_BATCH, 0.3))):
            continue
        try:
            producer.begin_transaction()
            for message in messages:
                producer.produce(member.task["output"], message.value(), partition=message.partition())
            group = consumer.consumer_group_metadata()
            _retried(producer.send_offsets_to_transaction, _positions(consumer, messages), group)
            _retried(producer.commit_transaction)
        except KafkaException as error:
            member.say("error", error=_text(error))
            _abort(producer, error)
            for place in consumer.committed(consumer.assignment()):
                place.offset = place.offset if place.offset >= 0 else OFFSET_BEGINNING
                consumer.seek(place)
        else:
            _say_read(member, messages)
    consumer.close()


def administer(member):
    client, topic = admin.AdminClient(_settings(member, {})), member.task["topic"]

    def result(futures):
        (future,) = futures.values()
        return future.result(_TIMEOUT)

    def retention():
        return result(client.describe_configs([admin.ConfigResource("topic", topic)]))["retention.ms"].value

    def increment():
        entry = admin.ConfigEntry(
            "retention.ms", serving.INCREMENTED, incremental_operation=admin.AlterConfigOpType.SET
        )
        result(client.incremental_alter_configs([admin.ConfigResource("topic", topic, incremental_configs=[entry])]))

    new = admin.NewTopic(topic, serving.PARTITIONS, 1, config={"retention.ms": serving.CREATED})
    altered = admin.ConfigResource("topic", topic, {"retention.ms": serving.ALTERED})
    member.call("create_topic", lambda: result(client.create_topics([new])))
    member.call("describe_configs", retention)
    member.call("alter_configs", lambda: result(client.alter_configs([altered])))
    if hasattr(client, "incremental_alter_configs"):
        member.call("incremental_alter_configs", increment)
    member.call("describe_altered_configs", retention)
    member.call(
        "list_groups", lambda: member.task["group"] in [each.id for each in client.list_groups(timeout=_TIMEOUT)]
    )
    if hasattr(client, "describe_cluster"):
        member.call("describe_cluster", lambda: len(client.describe_cluster().result(_TIMEOUT).nodes))
    else:
        member.call("describe_cluster", lambda: len(client.list_topics(timeout=_TIMEOUT).brokers))


def _transact(member):
    producer = _transactional(member)
    for turn in itertools.count(1):
        if member.closing.is_set():
            return
        values, sent = [], []
        try:
            producer.begin_transaction()
            for _ in range(serving.RECORDS_IN_TRANSACTION):
                values.append(_send(member, producer, lambda _, message, sent=sent: sent.append(message)))
                time.sleep(serving.PAUSE_SECONDS)  # Sets the rate of the load.
            if turn % serving.ABORTS_EVERY == 0:
                producer.flush()
                _retried(producer.abort_transaction)
                continue
            _retried(producer.commit_transaction)
        except KafkaException as error:
            for value in values:
                member.say("failed", value=value.decode(), error=_text(error))
            _abort(producer, error)
        else:
            for message in sent:
                _report(member, None, message)


def _text(error):
    error = error.args[0] if isinstance(error, KafkaException) else error
    return f"{error.name()} {error.str()}"


def _settings(member, more):
    login = {"sasl.mechanism": "PLAIN", "sasl.username": member.user, "sasl.password": member.password}
    own = {"bootstrap.servers": member.bootstrap, "client.id": member.name, "security.protocol": "SASL_PLAINTEXT"}
    return own | login | more


def _send(member, producer, on_delivery):
    partition, value = member.next_record()
    producer.produce(member.task["topic"], value, partition=partition, on_delivery=on_delivery)
    return value


def _report(member, error, message):
    if error:
        member.say("failed", value=message.value().decode(), error=_text(error))
    else:
        member.say_record("acknowledged", message.partition(), message.offset(), message.value())


def _transactional(member):
    producer = Producer(_settings(member, {"transactional.id": member.name}))
    _retried(producer.init_transactions)
    return producer


def _abort(producer, error):
    if not error.args[0].txn_requires_abort():
        raise error
    _retried(producer.abort_transaction)


def _retried(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def _subscribed(member, more):
    consumer = Consumer(_settings(member, {"group.id": member.task["group"], "auto.offset.reset": "earliest", **more}))
    consumer.subscribe([member.task["topic"]], on_lost=lambda *_: member.say("error", error="PARTITIONS_LOST"))
    return consumer


def _records(member, polled):
    messages = [message for message in polled if message is not None]
    for message in messages:
        if message.error():
            member.say("error", error=_text(message.error()))
    return [message for message in messages if not message.error()]


def _say_read(member, messages):
    for message in messages:
        member.say_record("read", message.partition(), message.offset(), message.value())


def _positions(consumer, messages):
    places = {(message.topic(), message.partition()) for message in messages}
    return consumer.position([TopicPartition(*place) for place in places]) if places else []


if __name__ == "__main__":
    serving.serve(produce=produce, consume=consume, read=read, copy=copy, admin=administer)
