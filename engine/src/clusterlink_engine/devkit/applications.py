"""Applications of the switchover demo: ordinary Kafka clients that know only the address of the gateway.

`python -m clusterlink_engine.devkit.applications WORK NAME BOOTSTRAP TOPIC SWITCH` runs one until it is killed, and
prints its journal. A producer writes while the file SWITCH exists. A fatal error ends the process.
"""

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from enum import StrEnum
from itertools import count
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from clusterlink_engine.devkit.journal import Entry, EntryKind, placed

GROUP = "billing"
RECORDS_IN_TRANSACTION = 5
ABORTS_EVERY = 10

_RECORD_SECONDS = 0.01
_POLL_SECONDS = 0.1
_READ_SECONDS = 30.0


class Work(StrEnum):
    """Main loop of an application."""

    PRODUCE = "produce"
    TRANSACT = "transact"
    CONSUME = "consume"


class _Application:
    def __init__(self, name: str, bootstrap: str, topic: str, switch: str) -> None:
        self._name, self._topic, self._switch = name, topic, Path(switch)
        self._settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "client.id": name}
        self._numbers = count()

    def produce(self) -> None:
        producer = Producer({**self._settings, "enable.idempotence": True})
        for _ in self._turns(producer):
            self._send(producer, on_delivery=_report)
            producer.poll(0)

    def transact(self) -> None:
        producer = Producer({**self._settings, "transactional.id": self._name})
        _retried(producer.init_transactions)
        for turn in self._turns(producer):
            try:
                producer.begin_transaction()
                values = [self._send(producer) for _ in range(RECORDS_IN_TRANSACTION)]
                if turn % ABORTS_EVERY == 0:
                    producer.flush()  # Otherwise the aborted records might never reach the topic.
                    _retried(producer.abort_transaction)
                    continue
                _retried(producer.commit_transaction)
            except KafkaException as error:
                # `produce` has only the error _STATE if the transaction has failed before it.
                if not error.args[0].txn_requires_abort() and error.args[0].code() != KafkaError._STATE:  # noqa: SLF001
                    raise
                _say(EntryKind.ERROR, str(error))
                _retried(producer.abort_transaction)
            else:
                for value in values:
                    _say(EntryKind.RECORD, value)

    def consume(self) -> None:
        consumer = Consumer({**self._settings, "group.id": GROUP, "auto.offset.reset": "earliest"})
        consumer.subscribe([self._topic], on_assign=lambda _, partitions: _say(EntryKind.IDLE) if partitions else None)
        while True:
            if (message := consumer.poll(_POLL_SECONDS)) is not None:
                _report(message.error(), message)

    def _turns(self, producer: Producer) -> Iterator[int]:
        """Yield the numbers from 1 on, but only while the switch is on."""
        for turn in count(1):
            if not self._switch.exists():
                producer.flush()
                _say(EntryKind.IDLE)
                while not self._switch.exists():
                    time.sleep(_POLL_SECONDS)
            yield turn

    def _send(self, producer: Producer, **options: Any) -> str:
        value = f"{self._name}:{next(self._numbers)}"
        producer.produce(self._topic, value, key=value, **options)
        time.sleep(_RECORD_SECONDS)
        return value


def read_log(bootstrap: str, topic: str, partitions: int) -> set[str]:
    """Return the texts of all committed records of a topic.

    Raises:
        RuntimeError: The cluster did not return them.
    """
    settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0}
    texts, unfinished = set[str](), set(range(partitions))
    with closing(Consumer({"bootstrap.servers": bootstrap, **settings})) as consumer:
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
        while unfinished:
            if (message := consumer.poll(_READ_SECONDS)) is None:
                raise RuntimeError(f'the cluster did not return the topic "{topic}" within {_READ_SECONDS:.0f} s')
            if (error := message.error()) is None:
                texts.add(_text(message))
            elif error.code() == KafkaError._PARTITION_EOF:  # noqa: SLF001
                unfinished.discard(message.partition())
    return texts


def _text(message: Message) -> str:
    return placed((message.value() or b"").decode(), message.partition() or 0, message.offset() or 0)


def _report(error: KafkaError | None, message: Message) -> None:
    if error is None:
        _say(EntryKind.RECORD, _text(message))
    elif error.fatal():
        raise KafkaException(error)
    else:
        _say(EntryKind.ERROR, str(error))


def _retried(call: Callable[[], None]) -> None:
    while True:
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def _say(kind: EntryKind, text: str = "") -> None:
    print(Entry(time.time(), kind, text).line(), flush=True)


if __name__ == "__main__":
    getattr(_Application(*sys.argv[2:]), Work(sys.argv[1]))()
