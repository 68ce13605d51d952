"""Fixtures for the tests of the API's server."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.api_server import Pki


@pytest.fixture
def directory() -> Iterator[Path]:
    """Not below pytest's directory, whose name may be too long for a socket."""
    with tempfile.TemporaryDirectory(prefix="cl-") as path:
        yield Path(path)


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)
