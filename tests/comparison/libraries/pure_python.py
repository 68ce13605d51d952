"""The libraries for Python that do not wrap librdkafka."""

from functools import partial

import kafka

from tests.comparison.library import Library, python

_OLD_KAFKA_PYTHON, _AIOKAFKA = "2.0.2", "0.14.0"

LIBRARIES = [
    Library(
        "kafka-python",
        kafka.__version__,
        partial(python, "with_kafka_python.py"),
        producers=("default", "transactional"),
        consumers=("default", "read_committed"),
        copies=True,
        is_idempotent=True,
    ),
    Library(
        "kafka-python",
        _OLD_KAFKA_PYTHON,
        partial(python, "with_kafka_python.py", f"kafka-python=={_OLD_KAFKA_PYTHON}", "six==1.17.0"),
    ),
    Library(
        "aiokafka",
        _AIOKAFKA,
        partial(python, "with_aiokafka.py", f"aiokafka=={_AIOKAFKA}", "async-timeout==5.0.1"),
        producers=("default", "idempotent", "transactional"),
        consumers=("default", "read_committed"),
        copies=True,
    ),
]
