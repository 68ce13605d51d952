"""Kafka's own client. From 3.0 on, its default producer is idempotent."""

from functools import partial

from clusterlink_engine.devkit import jars, java, kafka
from tests.applications import programs
from tests.comparison.library import ADAPTERS, Library

_CONSUMERS = ("default", "read_committed", "cooperative")


def _command(version):
    libraries = jars.class_path(version)
    classes = programs.compiled(ADAPTERS / "WithJava.java", libraries)
    return [java.find().command, *kafka.SMALL, "-cp", f"{classes}:{libraries}", "WithJava"]


def _java(version, producers=("default", "transactional"), consumers=_CONSUMERS):
    return Library(
        "Java",
        version,
        partial(_command, version),
        producers,
        consumers,
        copies=True,
        is_idempotent="idempotent" not in producers,
    )


LIBRARIES = [
    _java("2.8.2", producers=("default", "idempotent", "transactional")),
    _java("3.9.2"),
    _java("4.4.0", consumers=(*_CONSUMERS, "kip848")),
]
