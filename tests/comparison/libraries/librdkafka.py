"""librdkafka, through confluent-kafka."""

from functools import partial

import confluent_kafka

from tests.comparison.library import Library, python

_ADAPTER = "with_librdkafka.py"
_PRODUCERS = ("default", "idempotent", "transactional")
_CONSUMERS = ("default", "read_committed", "cooperative", "cooperative-batches", "cooperative-positions")
_OLD_PYTHON = "python3.10"  # confluent-kafka 1.9 has no wheels for a newer one.

CURRENT = Library(
    "librdkafka",
    confluent_kafka.libversion()[0],
    partial(python, _ADAPTER),
    _PRODUCERS,
    (*_CONSUMERS, "kip848"),
    copies=True,
)
_old_command = partial(python, _ADAPTER, "confluent-kafka==1.9.2", interpreter=_OLD_PYTHON)
LIBRARIES = [
    Library(
        "librdkafka",
        "1.9.2",
        _old_command,
        _PRODUCERS,
        _CONSUMERS,
        copies=True,
        needs=(_OLD_PYTHON,),
    ),
    CURRENT,
]
