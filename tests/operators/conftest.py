import pytest

from tests.operators.stage import Stage


@pytest.fixture(scope="module")
def stage(log_directory):
    with Stage(log_directory) as found:
        yield found
