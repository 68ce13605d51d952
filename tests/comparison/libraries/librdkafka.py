"""librdkafka, through confluent-kafka."""

from functools import partial

import confluent_kafka

from tests.comparison.library import Library, python

_librdkafka = partial(
    Library,
    "librdkafka",
    producers=("default", "idempotent", "transactional"),
    consumers=("default", "read_committed", "cooperative", "cooperative-batches", "cooperative-positions"),
    copies=True,
)

CURRENT = _librdkafka(confluent_kafka.libversion()[0], partial(python, "with_librdkafka.py"))
LIBRARIES = [CURRENT]
