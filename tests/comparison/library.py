"""The client libraries of the comparison. Each file in `libraries/` registers some as `LIBRARIES`."""

import importlib
import sys
import tomllib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from clusterlink_engine.devkit.kafka import DEFAULT_VERSION
from tests.applications import programs
from tests.comparison.judge import RESTARTED
from tests.support.programs import require

ADAPTERS = Path(__file__).with_name("adapters")
_EXEMPTIONS = tomllib.loads((Path(__file__).parents[2] / "docs/client-exemptions.toml").read_text())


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
        is_idempotent: Whether its producer is idempotent by default.
    """

    name: str
    version: str
    command: Callable[[], Sequence[str | Path]]
    producers: tuple[str, ...] = ("default",)
    consumers: tuple[str, ...] = ("default",)
    copies: bool = False
    needs: tuple[str, ...] = ()
    kafka: str = DEFAULT_VERSION
    is_idempotent: bool = False

    def _exemptions(self, move):
        return [each for each in _EXEMPTIONS[move] if {self.name, f"{self.name} {self.version}"} & {*each["libraries"]}]

    @property
    def limits(self):
        """Its own entries like those of `judge.LIMITS`."""
        return {kind: each["reason"] for each in self._exemptions("switchover") for kind in each["faults"]}

    def excuse(self, role, kind):
        """Return the reason why a role may have this kind of `judge.broken_promises` in a failover, or None."""
        fitting = (each for each in self._exemptions("failover") if role in each["roles"] and kind in each["faults"])
        return next((each["reason"] for each in fitting), None)

    @property
    def restarts_transactions(self):
        """Whether its transactional clients need a restart after a failover."""
        return bool(self.excuse("producer-transactional", RESTARTED))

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
