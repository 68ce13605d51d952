"""The client libraries of the comparison. Each file in `libraries/` registers some as `LIBRARIES`."""

import importlib
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from clusterlink_engine.devkit.kafka import DEFAULT_VERSION
from tests.applications import programs
from tests.support.programs import require

ADAPTERS = Path(__file__).with_name("adapters")


@dataclass(frozen=True)
class Library:
    """One version of a client library, and what its adapter can do. README.md explains the modes.

    Attributes:
        name: Name of the library, in letters, digits and hyphens.
        version: Its exact version.
        command: Function that installs or builds the adapter, and returns its command without the arguments.
        producers: Modes of `produce`.
        consumers: Modes of `consume`.
        copies: Whether the adapter has `copy`.
        needs: Programs of tests/support/programs.py without which it is skipped.
        kafka: Version of both clusters. An older one is for a library whose requests Kafka 4 refuses.
        limits: Its own entries like those of `judge.LIMITS`. The table of clients shows them.
        is_idempotent: Whether its producer is idempotent by default.
        restarts_transactions: Whether its transactional clients need a restart after a failover.
        in_failover: By role, how it breaks `judge.broken_promises`. The table of clients shows that.
    """

    name: str
    version: str
    command: Callable[[], Sequence[str | Path]]
    producers: tuple[str, ...] = ("default",)
    consumers: tuple[str, ...] = ("default",)
    copies: bool = False
    needs: tuple[str, ...] = ()
    kafka: str = DEFAULT_VERSION
    limits: Mapping[str, str] = field(default_factory=dict)
    is_idempotent: bool = False
    restarts_transactions: bool = False
    in_failover: Mapping[str, str] = field(default_factory=dict)

    @property
    def id(self):
        return f"{self.name}-{self.version}"


def python(adapter, *requirements, interpreter=""):
    """Return the command of a Python adapter.

    Args:
        adapter: Name of its file.
        requirements: Exact versions, which take precedence over the project's packages.
        interpreter: Python of tests/support/programs.py, if the project's does not do.
    """
    program = require(interpreter) if interpreter else sys.executable
    path = [f"PYTHONPATH={programs.installed(*requirements, interpreter=program)}"] if requirements else []
    return ["env", *path, program, ADAPTERS / adapter]


def registered():
    """Return all libraries."""
    files = sorted(Path(__file__).with_name("libraries").glob("*.py"))
    modules = [importlib.import_module(f"tests.comparison.libraries.{file.stem}") for file in files]
    return [library for module in modules for library in module.LIBRARIES]
