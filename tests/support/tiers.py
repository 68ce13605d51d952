"""When a test runs. Its own file says so with a marker, and the latest of its tiers counts.

* **fast** has no marker. `make test` runs it.
* **change** runs in CI with each change, after the fast tests.
* **nightly** runs every night. With `but=PATTERN`, the variations whose ids match keep their earlier tier. With
  `effort=N`, the test is so long that it runs only with at least that EFFORT.
"""

import re

import pytest

from tests.support import seed

TIERS = ("fast", "change", "nightly")


def tier_of(item: pytest.Item) -> str:
    """Return the tier of a test."""
    for marker in item.iter_markers("nightly"):
        exceptions = marker.kwargs.get("but")
        if exceptions is None or not re.search(exceptions, item.callspec.id):
            return "nightly"
    return "change" if item.get_closest_marker("change") else "fast"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option."""
    parser.addoption("--tier", choices=TIERS, help="run only the tests of this tier")


def pytest_configure(config: pytest.Config) -> None:
    """Explain the markers."""
    config.addinivalue_line("markers", "change: runs with each change, but not in `make test`")
    config.addinivalue_line("markers", "nightly(but, effort): runs every night; see tests/support/tiers.py")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave out the tests of other tiers, and those that need more effort."""

    def is_wanted(item: pytest.Item) -> bool:
        if any(marker.kwargs.get("effort", 1) > seed.EFFORT for marker in item.iter_markers("nightly")):
            return False
        return config.getoption("tier") in (None, tier_of(item))

    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)
