"""`--shard 2/16`: run one part of the selected tests.

A file stays whole, because the fixtures of a module are expensive. All parts must run on the same commit, because a new
test can move files to other parts.
"""

import argparse
import re
from collections.abc import Mapping
from pathlib import Path

import pytest

from tests.support import durations


def parse(text: str) -> tuple[int, int]:
    """Return the number of the part and the number of all parts."""
    found = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(
            f'invalid shard "{text}": use PART/PARTS, such as 2/16, with PART from 1 to PARTS'
        )
    return int(found[1]), int(found[2])


def deal(weights: Mapping[Path, float], parts: int) -> dict[Path, int]:
    """Return the part of each file, counted from 1. The heaviest file that is left goes to the lightest part."""
    loads = [0] * min(parts, len(weights))
    dealt = {}
    for file in sorted(weights, key=lambda file: (-weights[file], file)):
        lightest = loads.index(min(loads))
        loads[lightest] += weights[file]
        dealt[file] = lightest + 1
    return dealt


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option."""
    parser.addoption("--shard", type=parse, metavar="PART/PARTS", help="run one part of the tests, such as 2/16")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the files of other parts. This runs last, because other hooks set markers and leave tests out."""
    if not config.getoption("shard"):
        return
    part, parts = config.getoption("shard")
    dealt = deal(durations.of_files(config, items), parts)
    config.hook.pytest_deselected(items=[item for item in items if dealt[item.path] != part])
    items[:] = [item for item in items if dealt[item.path] == part]


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Let an empty part pass, because there can be more parts than files. The first part has tests if any part has."""
    shard = session.config.getoption("shard")
    if shard and shard[0] > 1 and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
