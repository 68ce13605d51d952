"""Adapter for kafka-python 2.0 and 3. The producer of version 3 is idempotent by default. See ../README.md."""

import itertools
import logging
import sys
import time
from functools import partial
from importlib import metadata

if _IS_OLD := metadata.version("kafka-python") == "2.0.2":
    import six

    # From Python 3.12 on, this version cannot import this module of its own copy of six.
    sys.modules["kafka.vendor.six.moves"] = six.moves

import kafka
import serving
from kafka import admin, errors

_POLL_MS = 300


def produce(member):
    if member.task["mode"] == "transactional":
        _transact(member)
        return
    producer = kafka.KafkaProducer(**_settings(member))
    while not member.closing.wait(serving.PAUSE_SECONDS):
        partition, value = member.next_record()
        future = producer.send(member.task["topic"], value, partition=partition)
        future.add_callback(partial(_say_acknowledged, member, value)).add_errback(partial(_say_failed, member, value))
    producer.close()


def consume(member):
    settings = {"isolation_level": "read_committed"} if member.task["mode"] == "read_committed" else {}
    consumer = _subscribed(member, **settings)
    while not member.closing.is_set():
        polled = _poll(member, consumer)
        _say_read(member, polled)
        for place in polled:
            member.say("position", partition=place.partition, offset=consumer.position(place))
    consumer.close()


def read(member):
    task = member.task
    consumer = kafka.KafkaConsumer(
        task["topic"], bootstrap_servers=task["address"], group_id=task["group"], auto_offset_reset="earliest"
    )
    for message in consumer:
        if not member.take(message.offset, message.key, message.value, message.timestamp):
            break
    time.sleep(serving.WORK_SECONDS)
    consumer.close()


def copy(member):
    producer = _transactional(member)
    consumer = _subscribed(member, isolation_level="read_committed", enable_auto_commit=False)
    while not member.closing.is_set():
        if not (polled := _poll(member, consumer)):
            continue
        try:
            producer.begin_transaction()
            for record in itertools.chain(*polled.values()):
                producer.send(member.task["output"], record.value, partition=record.partition)
            offsets = {place: kafka.OffsetAndMetadata(consumer.position(place), "", -1) for place in polled}
            producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
            producer.commit_transaction()
        except errors.KafkaError as error:
            member.say("error", error=repr(error))
            producer.abort_transaction()
            for place in consumer.assignment():
                consumer.seek(place, consumer.committed(place) or 0)
        else:
            _say_read(member, polled)
    consumer.close()
    producer.close()


def administer(member):
    client = kafka.KafkaAdminClient(**_settings(member))
    (_administer_old if _IS_OLD else _administer)(member, client, member.task["topic"])
    member.call("describe_cluster", lambda: len(client.describe_cluster()["brokers"]))
    client.close()


def _administer(member, client, topic):
    def retention():
        return client.describe_configs([_resource(topic, None)])["topic"][topic]["retention.ms"]["value"]

    def alter(value, incremental):
        outcome = client.alter_configs([_resource(topic, value)], incremental=incremental)["topic"][topic]
        if outcome != "OK":
            raise errors.KafkaError(outcome)

    new = {"num_partitions": serving.PARTITIONS, "replication_factor": 1, "configs": {"retention.ms": serving.CREATED}}
    member.call("create_topic", lambda: client.create_topics({topic: new}))
    member.call("describe_configs", retention)
    member.call("alter_configs", lambda: alter(serving.ALTERED, incremental=False))
    member.call("incremental_alter_configs", lambda: alter(serving.INCREMENTED, incremental=True))
    member.call("describe_altered_configs", retention)
    member.call("list_groups", lambda: member.task["group"] in [each["group_id"] for each in client.list_groups()])


def _administer_old(member, client, topic):
    def result(response):
        code, *_, last = response.resources[0]
        if code:
            raise errors.for_code(code)
        return last

    def retention():
        return result(*client.describe_configs([_resource(topic, None)]))[0][1]

    new = admin.NewTopic(topic, serving.PARTITIONS, 1, topic_configs={"retention.ms": serving.CREATED})
    member.call("create_topic", lambda: client.create_topics([new]))
    member.call("describe_configs", retention)
    member.call("alter_configs", lambda: result(client.alter_configs([_resource(topic, serving.ALTERED)])))
    member.call("describe_altered_configs", retention)
    member.call("list_groups", lambda: member.task["group"] in dict(client.list_consumer_groups()))


def _resource(topic, retention):
    return admin.ConfigResource("topic", topic, {"retention.ms": retention})


def _transact(member):
    producer = _transactional(member)
    for turn in itertools.count(1):
        if member.closing.is_set():
            break
        values, futures = [], []
        try:
            producer.begin_transaction()
            for _ in range(serving.RECORDS_IN_TRANSACTION):
                partition, value = member.next_record()
                values.append(value)
                futures.append(producer.send(member.task["topic"], value, partition=partition))
                time.sleep(serving.PAUSE_SECONDS)  # Sets the rate of the load.
            if turn % serving.ABORTS_EVERY == 0:
                producer.flush()
                producer.abort_transaction()
                continue
            producer.commit_transaction()
        except errors.KafkaError as error:
            for value in values:
                _say_failed(member, value, error)
            producer.abort_transaction()
        else:
            for value, future in zip(values, futures, strict=True):
                _say_acknowledged(member, value, future.get())
    producer.close()


def _settings(member):
    login = {"sasl_mechanism": "PLAIN", "sasl_plain_username": member.user, "sasl_plain_password": member.password}
    own = {"bootstrap_servers": member.bootstrap, "client_id": member.name, "security_protocol": "SASL_PLAINTEXT"}
    return own | login


def _transactional(member):
    producer = kafka.KafkaProducer(transactional_id=member.name, **_settings(member))
    producer.init_transactions()
    return producer


def _subscribed(member, **more):
    class Listener(kafka.ConsumerRebalanceListener):
        def on_partitions_assigned(self, _assigned):
            pass

        def on_partitions_revoked(self, _revoked):
            pass

        def on_partitions_lost(self, _lost):
            member.say("error", error="partitions lost")

    task = member.task
    consumer = kafka.KafkaConsumer(group_id=task["group"], auto_offset_reset="earliest", **_settings(member), **more)
    consumer.subscribe([task["topic"]], listener=Listener())
    if not _IS_OLD:
        # Late metadata causes a second join, which hangs for good if a poll ends during it, also without a gateway.
        consumer.partitions_for_topic(task["topic"])
    return consumer


def _poll(member, consumer):
    try:
        return consumer.poll(_POLL_MS)
    except errors.KafkaError as error:
        member.say("error", error=repr(error))
        member.closing.wait(serving.PAUSE_SECONDS)
        return {}


def _say_acknowledged(member, value, written):
    member.say_record("acknowledged", written.partition, written.offset, value)


def _say_failed(member, value, error):
    member.say("failed", value=value.decode(), error=repr(error))


def _say_read(member, polled):
    for record in itertools.chain(*polled.values()):
        member.say_record("read", record.partition, record.offset, record.value)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(threadName)s %(name)s %(message)s")
    serving.serve(produce=produce, consume=consume, read=read, copy=copy, admin=administer)
