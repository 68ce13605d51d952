"""Versions of other programs that tests have passed with: the table in docs/reference/supported-versions.md has them.

Tests name them with the fixture `tried`. `CLUSTERLINK_TEST_WRITE_VERSIONS=1 make test-all` adds those that passed to
`docs/tried-versions.json`. Delete the file before that, to forget the versions of earlier runs.

The results of profiles (`tried_profile` in tests/profiles) go to `docs/tried-profiles/` likewise, one file for each.
Those of the comparison of clients (tests/comparison) go to `docs/tried-clients.json`.
"""

import json
import re
from collections import defaultdict
from pathlib import Path

import pytest

VARIABLE = "CLUSTERLINK_TEST_WRITE_VERSIONS"
FILE = Path(__file__).parents[2] / "docs/tried-versions.json"
PREFIX = "tried with "
PROFILE = "tried profile"
CLIENT = "tried client"


class Recorder:
    """Plugin that collects the versions of a run, and writes them at its end."""

    def __init__(self, file: Path = FILE) -> None:
        self._file = file
        self._found: defaultdict[str, set[str]] = defaultdict(set)
        self._profiles: list[dict[str, str]] = []
        self._clients: dict[str, object] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Take the versions of a test that has passed."""
        if report.when == "call" and report.passed:
            for name, version in report.user_properties:
                if name.startswith(PREFIX):
                    self._found[name.removeprefix(PREFIX)].add(str(version))
                elif name == PROFILE:
                    self._profiles.append(json.loads(str(version)))
                elif name == CLIENT:
                    row = json.loads(str(version))
                    self._clients[f"{row['name']} {row['version']} {row['move']}"] = row

    def pytest_sessionfinish(self) -> None:
        """Add the versions to the file, and write the results of profiles and clients."""
        known = json.loads(self._file.read_text()) if self._file.exists() else {}
        for program, versions in self._found.items():
            known[program] = sorted({*known.get(program, []), *versions}, key=_numbers)
        self._file.write_text(json.dumps(known, indent=1, sort_keys=True) + "\n")
        for row in self._profiles:
            name = re.sub(r"[^a-z0-9]+", "-", f"{row['name']} {row['side']}".lower())
            directory = self._file.with_name("tried-profiles")
            directory.mkdir(exist_ok=True)
            (directory / f"{name}.json").write_text(json.dumps(row, indent=1) + "\n")
        if self._clients:
            file = self._file.with_name("tried-clients.json")
            earlier = json.loads(file.read_text()) if file.exists() else {}
            file.write_text(json.dumps(earlier | self._clients, indent=1, sort_keys=True) + "\n")


def _numbers(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d+", version)]  # for example 1.16.0-rc2
