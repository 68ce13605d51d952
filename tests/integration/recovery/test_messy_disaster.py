"""A messy disaster fits on one screen: a compacted topic, transactions, a group that is behind, and a forgotten producer.

`-s` shows the transcript.
"""

import threading
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from clusterlink_proto import v1
from tests.support import groups, topics
from tests.support.set_aside import in_topic
from tests.support.terminal import Terminal
from tests.support.waiting import wait_until

ORDERS, PAYMENTS, CUSTOMERS, CLICKS = TOPICS = ("shop.orders", "shop.payments", "shop.customers", "shop.clicks")
READS = {"billing": TOPICS, "analytics": (ORDERS, PAYMENTS)}

_MAX_LINES = 70
_KEYS = 400
_SESSION_MS = 10_000
_CLOSE_SECONDS = 20


class _Application:
    """Client that works in a thread until it is stopped."""

    def __init__(self, step, close):
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(step, close), daemon=True)
        self._thread.start()

    def _run(self, step, close):
        while not self._stopping.wait(0.02):
            step()
        close()

    def stop(self):
        self._stopping.set()
        # A consumer with a pending commit may not close before its broker is back.
        self._thread.join(_CLOSE_SECONDS)


class _Shop:
    """Applications of the link, with all that their clusters have acknowledged and that their groups have seen."""

    def __init__(self, stack):
        self.acknowledged = {topic: [] for topic in TOPICS}
        self.aborted = set()
        self.seen = {group: set() for group in READS}
        self._numbers = count()
        self._stack = stack

    def produce(self, cluster, topic):
        settings = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0, "reconnect.backoff.max.ms": 200}
        producer = Producer(settings | ({"transactional.id": "payments"} if topic == PAYMENTS else {}))
        if topic == PAYMENTS:
            producer.init_transactions(60)
        return self._started(partial(self._pay if topic == PAYMENTS else self._write, producer, topic), producer)

    def _started(self, step, producer):
        def close():
            producer.flush(2)
            producer.purge()

        application = _Application(step, close)
        self._stack.callback(application.stop)
        return application

    def _write(self, producer, topic):
        def note(error, message):
            if error is None:
                self.acknowledged[topic].append((message.key(), message.value()))

        number = next(self._numbers)
        key = b"%d" % (len(self.acknowledged[topic]) % _KEYS)
        producer.produce(topic, b"%d" % number, key, on_delivery=note)
        producer.flush(0.5)

    def _pay(self, producer, topic):
        values = [b"%d" % next(self._numbers) for _ in range(5)]
        producer.begin_transaction()
        for value in values:
            producer.produce(topic, value)
        producer.flush(30)
        if int(values[0]) % 10:
            producer.commit_transaction(30)
            self.acknowledged[topic] += [(None, value) for value in values]
        else:
            producer.abort_transaction(30)
            self.aborted.update(values)

    def consume(self, cluster, group, *, most=None):
        """Start the two members of a group. One that stays behind stops after `most` records, and keeps its members."""
        settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": group, "log_level": 0}
        settings |= {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 300, "session.timeout.ms": _SESSION_MS}
        settings |= {"socket.timeout.ms": 1000, "fetch.wait.max.ms": 100}
        # By default, librdkafka skips transactions, also at the source: see `test_closing.py`.
        of_payments, of_others = Consumer(settings | {"enable.auto.offset.store": False}), Consumer(settings)
        of_payments.subscribe([PAYMENTS])
        of_others.subscribe([topic for topic in READS[group] if topic != PAYMENTS])
        has_joined = set()  # A member that stops polling earlier would block the rebalance.

        def read(consumer):
            if most is not None and len(self.seen[group]) >= most and has_joined == {of_payments, of_others}:
                return
            for message in consumer.consume(most or 500, 0.05):
                if message.error() is None:
                    self.seen[group].add(message.value())
                    if consumer is of_payments:
                        with suppress(KafkaException):  # The member has lost the partition.
                            consumer.store_offsets(message)
            if consumer.assignment():
                has_joined.add(consumer)
            else:
                has_joined.discard(consumer)

        applications = [_Application(partial(read, consumer), consumer.close) for consumer in (of_payments, of_others)]
        for application in applications:
            self._stack.callback(application.stop)
        return applications

    def unseen(self, group):
        """Return the acknowledged records that a group lacks. Of a compacted topic, it needs the last of each key."""
        needed = set()
        for topic in READS[group]:
            records = self.acknowledged[topic]
            needed.update(dict(records).values() if topic == CUSTOMERS else (value for _, value in records))
        return needed - self.seen[group]


def _stop(applications):
    """Stop clients side by side, because each one waits for a cluster that is down."""
    threads = [threading.Thread(target=application.stop) for application in applications]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def _link(engine):
    return engine.status().links[0]


@pytest.fixture
def shop():
    with ExitStack() as stack:
        yield _Shop(stack)


@pytest.mark.change
def test_a_messy_disaster_fits_on_one_screen(start_cluster, start_engine, shop):
    source, standby = start_cluster(), start_cluster()
    for name in TOPICS:
        config = {"cleanup.policy": "compact"} if name == CUSTOMERS else {}
        topics.create(source.bootstrap_servers, name, 2, config=config, is_empty=True)
    engine = start_engine(standby.bootstrap_servers, settings={"local_cluster": {"name": "standby"}})
    every = [v1.Filter(name="*")]
    engine.create_link(
        "shop",
        source.bootstrap_servers,
        mode=v1.LINK_MODE_BIDIRECTIONAL,
        auto_create_mirror_topics=v1.AutoCreateMirrorTopics(enable=True, filters=every),
        consumer_offset_sync=v1.ConsumerOffsetSync(enable=True, group_filters=every, interval_ms=1000),
    )
    producers = {name: shop.produce(source, name) for name in TOPICS}
    consumers = [*shop.consume(source, "billing"), *shop.consume(source, "analytics", most=20)]
    wait_until(lambda: all(groups.offsets(standby.bootstrap_servers, group) for group in READS), "the copied offsets")
    wait_until(lambda: _link(engine).mirror_topics == {"ACTIVE": len(TOPICS)}, "all mirror topics")
    engine.run("link", "pause", "shop")
    wait_until(lambda: _link(engine).lag.records > 400, "a lag")
    forgotten = producers.pop(CLICKS)
    _stop(producers.values())
    source.nodes[0].kill()
    engine.run("link", "resume", "shop")
    wait_until(lambda: "refused" in _link(engine).disaster.cause, "the outage")  # A reset can come first.
    terminal = Terminal(engine)

    assert "SOURCE DOWN" in terminal.run("status", code=1)
    assert "what analytics and billing have read since" in terminal.paste()
    _stop(consumers)
    applications = [member for group in READS for member in shop.consume(standby, group)]
    applications += [shop.produce(standby, name) for name in (ORDERS, PAYMENTS)]
    assert "is DOWN" in terminal.run("status", code=1)

    source.nodes[0].start()
    wait_until(lambda: _link(engine).disaster.is_source_written, "the forgotten producer")
    assert f"A producer still writes to {CLICKS} there" in terminal.run("status", code=1)
    assert terminal.run("failback shop", code=1).startswith(f"Not yet: a producer still writes to {CLICKS}")
    forgotten.stop()
    # Only some of the lost keys get a newer value.
    written = len(shop.acknowledged[CUSTOMERS])
    customers = shop.produce(standby, CUSTOMERS)
    wait_until(lambda: len(shop.acknowledged[CUSTOMERS]) > written + 10, "new customers")
    customers.stop()
    applications.append(shop.produce(standby, CLICKS))
    wait_until(lambda: not _link(engine).disaster.is_source_written, "the silence of the old source")
    wait_until(lambda: "Not yet" not in engine.run("failback", "shop", "--dry-run").stdout, "the old sessions to end")
    assert f"s ago ({CLICKS})" in terminal.run("status", code=1)

    first_step = terminal.paste(code=3)
    assert "Deletes 4 topics there" in first_step
    assert "Stop the applications at standby: groups analytics and billing, producers of" in first_step
    assert "FAILING BACK, step 2 of 2" in terminal.run("status", code=1)
    _stop(applications)
    assert "No application uses standby any more" in terminal.paste()
    for group in READS:
        shop.consume(source, group)
    assert "are set aside." in terminal.run("status", code=1)
    assert f"clusterlink replay shop --topic {PAYMENTS}" in terminal.paste()
    terminal.paste()  # No application of the shop writes them again.
    wait_until(lambda: not _link(engine).not_ready_reason, "the next verdict on its readiness")
    assert "Everything is healthy." in terminal.run("status")

    print(terminal.text)  # noqa: T201 - see the module
    assert len(list(filter(None, terminal.lines))) <= _MAX_LINES, terminal.text
    wait_until(lambda: not any(map(shop.unseen, READS)), "all acknowledged records")
    assert not any(seen & shop.aborted for seen in shop.seen.values())
    newest = {each.key: each.value for each in sorted(in_topic(source, CUSTOMERS))}
    assert newest.items() >= dict(shop.acknowledged[CUSTOMERS]).items()
    wait_until(lambda: not _link(engine).lag.records, "the mirrors")
    engine.run("verify", "shop")
