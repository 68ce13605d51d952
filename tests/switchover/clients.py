"""Applications with librdkafka: `python clients.py FILE...`. See `roles.py`."""
# ruff: noqa: T201 - the events are its output

import itertools
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

_ABORTS_EVERY = 5
_BURSTS_IN_TRANSACTION = 3
_MAX_COPIES = 10_000  # In one transaction.
_PRINT_SECONDS = 0.05


class Report:
    """Events of all members that are not printed yet, in their order."""

    def __init__(self):
        self._lock = threading.Lock()
        self._lines = []
        self._runs = {}  # By member: its last line, and the record that would continue it.
        self._unknown = {}  # By member and partition: the offset that would continue a batch without an offset.

    def add(self, member, kind, *details):
        with self._lock:
            self._runs.pop(member, None)
            self._begin(member, kind, *details)

    def add_record(self, member, kind, message):
        topic, partition, offset, value = message.topic(), message.partition(), message.offset(), message.value()
        offset = -1 if offset is None else offset
        writer, number = value.split(b":")
        with self._lock:
            # librdkafka counts the records of a batch up from its base offset, also from -1, which means unknown.
            if offset in (-1, self._unknown.pop((member, topic, partition), -1)):
                self._unknown[member, topic, partition], offset = offset + 1, -1
            line, following = self._runs.get(member, (None, None))
            if following != (topic, partition, offset, value):
                line = self._begin(member, kind, topic, partition, offset, value.decode(), 0)
            line[-1] += 1
            self._runs[member] = line, (topic, partition, offset + 1, b"%s:%d" % (writer, int(number) + 1))

    def print(self):
        with self._lock:
            lines, self._lines, self._runs = self._lines, [], {}
        print("".join(" ".join(map(str, line)) + "\n" for line in lines), end="", flush=True)

    def _begin(self, member, *words):
        self._lines.append([time.time_ns() // 1_000_000, member.role, member.task["member"], *words])
        return self._lines[-1]


class Member:
    """One client, or the consumer and the producer of a consume-transform-produce application."""

    def __init__(self, file, report):
        self.report = report
        values = dict(line.split("=", 1) for line in Path(file).read_text().splitlines())
        self.task = {key.removeprefix("test."): value for key, value in values.items() if key.startswith("test.")}
        self.settings = {key: value for key, value in values.items() if not key.startswith("test.")}
        self.role = self.task["role"]
        self.topics = self.task["topics"].split(",")
        self.places = [(topic, index) for index in range(int(self.task["partitions"])) for topic in self.topics]
        self.next_places = itertools.cycle(self.places)
        self.numbers = itertools.count()
        self.pause = int(self.task["pause.ms"]) / 1000  # Sets the rate of the load. No result depends on it.

    def run(self):
        try:
            getattr(self, self.task["work"])()
        except Exception as error:
            self.say("fatal", repr(error))

    def say(self, kind, *details):
        self.report.add(self, kind, *details)

    def say_record(self, kind, message):
        self.report.add_record(self, kind, message)

    def produce(self):
        producer = Producer(self.settings)

        def report(error, message):
            if error:
                self.say("fatal", message.value(), error)
            else:
                self.say_record("acknowledged", message)

        turns = self._turns()
        start = time.monotonic()
        for turn in turns:
            # This sets the rate of the load. After a pause the writer catches up.
            time.sleep(max(0, start + turn * self.pause - time.monotonic()))
            self._send(producer, report)
            producer.poll(0)
        producer.flush()
        self.say("done")

    def transact(self):
        producer = self._transactional()
        for turn in self._turns():
            sent = []
            try:
                producer.begin_transaction()
                for _ in range(_BURSTS_IN_TRANSACTION):
                    self._send(producer, lambda _, message, sent=sent: sent.append(message))
                    time.sleep(self.pause)  # Keeps the transaction open, so that a switchover meets one.
                if turn % _ABORTS_EVERY == _ABORTS_EVERY - 1:
                    producer.flush()
                    _retried(producer.abort_transaction)
                    continue
                _retried(producer.commit_transaction)
            except KafkaException as error:
                self._abort(producer, error)
            else:
                for message in sent:
                    self.say_record("acknowledged", message)
        self.say("done")

    def copy(self):
        producer = self._transactional()
        consumer = self._subscribed({"enable.auto.commit": False})
        while True:
            messages = [message for message in consumer.consume(_MAX_COPIES, 0.1) if self._is_record(message)]
            if not messages:
                continue
            try:
                producer.begin_transaction()
                for message in messages:
                    value = f"{self.role} {message.topic()} {message.offset()} {message.value().decode()}"
                    producer.produce(self.task["output"], value, partition=message.partition())
                ends = {(message.topic(), message.partition()): message.offset() + 1 for message in messages}
                offsets = [TopicPartition(*place, end) for place, end in ends.items()]
                _retried(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
                _retried(producer.commit_transaction)
            except KafkaException as error:
                self._abort(producer, error)
                for committed in consumer.committed(consumer.assignment()):
                    offset = committed.offset if committed.offset >= 0 else OFFSET_BEGINNING
                    consumer.seek(TopicPartition(committed.topic, committed.partition, offset))
            else:
                for message in messages:
                    self.say_record("read", message)
            time.sleep(self.pause)  # Limits the rate of transactions, which would otherwise fill the cores.

    def subscribe(self):
        self._read(self._subscribed({}))

    def assign(self):
        consumer = self._consumer({"enable.auto.commit": False})
        consumer.assign([TopicPartition(*place, OFFSET_BEGINNING) for place in self.places])
        self._read(consumer)

    def _turns(self):
        self.say("ready")
        switch = Path(self.task["switch"])
        while not switch.exists():
            time.sleep(0.05)  # Polls for the test's signal, a file, because the Java clients use the same one.
        return itertools.takewhile(lambda _: switch.exists(), itertools.count())

    def _send(self, producer, report):
        topic, partition = next(self.next_places)
        for _ in range(int(self.task["burst"])):
            producer.produce(topic, f"{self.role}:{next(self.numbers)}", partition=partition, on_delivery=report)

    def _transactional(self):
        producer = Producer({**self.settings, "transactional.id": self.task["transactional.id"]})
        _retried(producer.init_transactions)
        return producer

    def _abort(self, producer, error):
        if not error.args[0].txn_requires_abort() and error.args[0].code() != KafkaError._STATE:
            raise error
        self.say("error", error)
        _retried(producer.abort_transaction)

    def _consumer(self, more):
        return Consumer({**self.settings, "group.id": self.task["group"], "auto.offset.reset": "earliest", **more})

    def _subscribed(self, more):
        consumer = self._consumer(more)
        consumer.subscribe(
            self.topics,
            on_assign=lambda _, partitions: partitions and self.say("ready"),
            on_lost=lambda *_: self.say("error", "partitions lost"),
        )
        return consumer

    def _read(self, consumer):
        while True:
            message = consumer.poll(0.3)
            if message is not None and self._is_record(message):
                self.say_record("read", message)

    def _is_record(self, message):
        if error := message.error():
            self.say("fatal" if error.fatal() else "error", error)
        return not error


def _retried(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


if __name__ == "__main__":
    events = Report()
    for path in sys.argv[1:]:
        threading.Thread(target=Member(path, events).run).start()
    while True:
        time.sleep(_PRINT_SECONDS)  # Lets records gather into runs, because a line for each would be millions.
        events.print()
