"""A rig for each file, and an engine for each test."""

from contextlib import ExitStack

import pytest

from tests.hosts.rig import Rig, Scenario


@pytest.fixture(scope="module")
def rig(request, log_directory):
    """Provide a rig whose local cluster has one broker, or as many as `BROKERS` of the file says."""
    with ExitStack() as stack:
        yield Rig(getattr(request.module, "BROKERS", 1), log_directory, stack)


@pytest.fixture
def scenario(rig, log_directory):
    """Provide a scenario whose engines are not started yet."""
    with ExitStack() as stack:
        yield Scenario(rig, log_directory, stack)
