"""Recorded durations of tests. They order the files for the workers, and divide them into parts.

`--record-durations` updates `tests/durations.json` with the tests that pass. Times include fixtures, and are those of four
workers on two cores. `--collect-only` prints the expected time of the selected tests.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path
from statistics import median

import pytest

from tests.support.skips import NOT_APPLICABLE

_FILE = "tests/durations.json"
_WORKERS = 4

# Seconds of a test without a record, by the first of these markers or fixtures that it has. All brokers log to that directory.
_GUESSES = {"whole_machine": 240.0, "nightly": 55.0, "log_directory": 8.0}
# Other tests are recorded only if they take longer than `_LONG`, which keeps the file small.
_SHORT, _LONG = 0.03, 0.5


def _read(config: pytest.Config) -> dict[str, float]:
    file = config.rootpath / _FILE
    return json.loads(file.read_text()) if file.exists() else {}


def _function(test: str) -> str:
    return test.partition("[")[0]


def of_files(config: pytest.Config, items: Iterable[pytest.Item]) -> Counter[Path]:
    """Return the seconds that each file adds to a run. A new variation of a long test counts like the others."""
    recorded, variations, files = _read(config), defaultdict(list), Counter()
    for test, seconds in recorded.items():
        variations[_function(test)].append(seconds)
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        guesses = [seconds for name, seconds in _GUESSES.items() if name in markers or name in item.fixturenames]
        guess = median(variations.get(_function(item.nodeid), guesses[:1])) if guesses else _SHORT
        if timeout := item.get_closest_marker("timeout"):
            guess = max(guess, timeout.args[0] / 10)  # Only long tests have one, and it is generous.
        files[item.path] += recorded.get(item.nodeid, guess) / (1 if "whole_machine" in markers else _WORKERS)
    return files


class _Recorder:
    def __init__(self) -> None:
        self._seconds: Counter[str] = Counter()
        self._least: dict[str, float] = {}  # Of the tests that have passed.

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid] += report.duration
        if report.when == "call" and (report.passed or NOT_APPLICABLE in report.longreprtext):
            self._least[report.nodeid] = 0 if _GUESSES.keys() & report.keywords else _LONG

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        root = session.config.rootpath
        known = _read(session.config) | {test: round(self._seconds[test], 1) for test in self._least}
        kept = {
            test: seconds
            for test, seconds in known.items()
            if seconds >= self._least.get(test, 0) and (root / test.partition("::")[0]).exists()
        }
        (root / _FILE).write_text(json.dumps(kept, indent=0, sort_keys=True) + "\n")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option."""
    parser.addoption("--record-durations", action="store_true", help=f"update {_FILE}")


def pytest_configure(config: pytest.Config) -> None:
    """Record in the process that gets the reports of all workers."""
    if config.getoption("record_durations") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder())


def pytest_report_collectionfinish(config: pytest.Config, items: list[pytest.Item]) -> list[str]:
    """Say how long the tests would take."""
    if not config.getoption("collectonly"):
        return []
    return [f"expected time on two cores: {of_files(config, items).total() / 60:.1f} minutes"]
