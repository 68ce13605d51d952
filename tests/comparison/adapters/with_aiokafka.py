"""Adapter for aiokafka. Each member has its own event loop. See ../README.md."""

import asyncio
import itertools
import logging
from functools import partial

import serving
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, admin, errors
from aiokafka.admin.config_resource import ConfigResource

_POLL_MS = 300


async def produce(member):
    if member.task["mode"] == "transactional":
        await _transact(member)
        return
    async with AIOKafkaProducer(
        enable_idempotence=member.task["mode"] == "idempotent", **_settings(member)
    ) as producer:
        while not member.closing.is_set():
            partition, value = member.next_record()
            try:
                future = await producer.send(member.task["topic"], value, partition=partition)
            except errors.KafkaError as error:
                _say_failed(member, value, error)
            else:
                future.add_done_callback(partial(_say_outcome, member, value))
            await asyncio.sleep(serving.PAUSE_SECONDS)


async def consume(member):
    settings = {"isolation_level": "read_committed"} if member.task["mode"] == "read_committed" else {}
    async with _subscribed(member, **settings) as consumer:
        while not member.closing.is_set():
            polled = await _poll(member, consumer)
            _say_read(member, polled)
            for place in polled:
                member.say("position", partition=place.partition, offset=await consumer.position(place))


async def read(member):
    task = member.task
    async with AIOKafkaConsumer(
        task["topic"], bootstrap_servers=task["address"], group_id=task["group"], auto_offset_reset="earliest"
    ) as consumer:
        async for message in consumer:
            if not member.take(message.offset, message.key, message.value, message.timestamp):
                break
        await asyncio.sleep(serving.WORK_SECONDS)


async def copy(member):
    async with (
        AIOKafkaProducer(transactional_id=member.name, **_settings(member)) as producer,
        _subscribed(member, isolation_level="read_committed", enable_auto_commit=False) as consumer,
    ):
        while not member.closing.is_set():
            if not (polled := await _poll(member, consumer)):
                continue
            try:
                async with producer.transaction():
                    for record in itertools.chain(*polled.values()):
                        await producer.send(member.task["output"], record.value, partition=record.partition)
                    offsets = {place: records[-1].offset + 1 for place, records in polled.items()}
                    await producer.send_offsets_to_transaction(offsets, member.task["group"])
            except errors.KafkaError as error:
                member.say("error", error=repr(error))
                for place in consumer.assignment():
                    consumer.seek(place, await consumer.committed(place) or 0)
            else:
                _say_read(member, polled)


def administer(member):
    topic = member.task["topic"]

    async def started():
        client = admin.AIOKafkaAdminClient(**_settings(member))
        await client.start()
        return client

    def checked(code, value=None):
        if code:
            raise errors.for_code(code)
        return value

    def configure(call, retention):
        (response,) = run(call([ConfigResource("topic", topic, {"retention.ms": retention})]))
        code, *_, entries = response.resources[0]
        return checked(code, entries)

    with asyncio.Runner() as runner:
        run = runner.run
        client = run(started())
        new = admin.NewTopic(topic, serving.PARTITIONS, 1, topic_configs={"retention.ms": serving.CREATED})
        member.call("create_topic", lambda: checked(run(client.create_topics([new])).topic_errors[0][1]))
        member.call("describe_configs", lambda: configure(client.describe_configs, None)[0][1])
        member.call("alter_configs", lambda: configure(client.alter_configs, serving.ALTERED))
        member.call("describe_altered_configs", lambda: configure(client.describe_configs, None)[0][1])
        member.call(
            "list_groups", lambda: member.task["group"] in [name for name, *_ in run(client.list_consumer_groups())]
        )
        member.call("describe_cluster", lambda: len(run(client.describe_cluster())["brokers"]))
        run(client.close())


async def _transact(member):
    async with AIOKafkaProducer(transactional_id=member.name, **_settings(member)) as producer:
        for turn in itertools.count(1):
            if member.closing.is_set():
                return
            values, futures = [], []
            try:
                await producer.begin_transaction()
                for _ in range(serving.RECORDS_IN_TRANSACTION):
                    partition, value = member.next_record()
                    values.append(value)
                    futures.append(await producer.send(member.task["topic"], value, partition=partition))
                    await asyncio.sleep(serving.PAUSE_SECONDS)
                if turn % serving.ABORTS_EVERY == 0:
                    await producer.flush()
                    await producer.abort_transaction()
                    continue
                await producer.commit_transaction()
            except errors.KafkaError as error:
                for value in values:
                    _say_failed(member, value, error)
                await producer.abort_transaction()
            else:
                for value, future in zip(values, futures, strict=True):
                    _say_outcome(member, value, future)


def _settings(member):
    login = {"sasl_mechanism": "PLAIN", "sasl_plain_username": member.user, "sasl_plain_password": member.password}
    own = {"bootstrap_servers": member.bootstrap, "client_id": member.name, "security_protocol": "SASL_PLAINTEXT"}
    return own | login


def _subscribed(member, **more):
    task = member.task
    return AIOKafkaConsumer(
        task["topic"], group_id=task["group"], auto_offset_reset="earliest", **_settings(member), **more
    )


async def _poll(member, consumer):
    try:
        return await consumer.getmany(timeout_ms=_POLL_MS)
    except errors.KafkaError as error:
        member.say("error", error=repr(error))
        await asyncio.sleep(serving.PAUSE_SECONDS)
        return {}


def _say_outcome(member, value, future):
    if error := future.exception():
        _say_failed(member, value, error)
    else:
        member.say_record("acknowledged", future.result().partition, future.result().offset, value)


def _say_failed(member, value, error):
    member.say("failed", value=value.decode(), error=repr(error))


def _say_read(member, polled):
    for record in itertools.chain(*polled.values()):
        member.say_record("read", record.partition, record.offset, record.value)


def _in_loop(work):
    return lambda member: asyncio.run(work(member))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(threadName)s %(name)s %(message)s")
    serving.serve(
        produce=_in_loop(produce), consume=_in_loop(consume), read=_in_loop(read), copy=_in_loop(copy), admin=administer
    )
