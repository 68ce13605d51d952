"""kafkajs, for Node.js."""

from tests.applications import programs
from tests.comparison.library import ADAPTERS, Library

_VERSION = "2.2.4"


def _adapter():
    path = programs.installed_for_node(f"kafkajs@{_VERSION}")
    return ["env", f"NODE_PATH={path}", "node", ADAPTERS / "with_kafkajs.js"]


LIBRARIES = [
    Library(
        "kafkajs",
        _VERSION,
        _adapter,
        producers=("default", "idempotent", "transactional"),
        consumers=("default", "read_committed"),
        copies=True,
        needs=("node", "npm"),
    )
]
