"""How long an engine process waits for the local cluster when it starts."""

import asyncio

import pytest

from clusterlink_engine.app.start_retries import StartRetries
from clusterlink_engine.base.errors import BrokerRefusedError, Side
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.error_codes import Code


def _refusal(code: Code) -> BrokerRefusedError:
    return BrokerRefusedError("No.", side=Side.LOCAL, code=code, name=code.name, retriable=False)


@pytest.fixture
def retries() -> StartRetries:
    return StartRetries(Settings.model_validate({"local_cluster": {"bootstrap_servers": ["127.0.0.1:1"]}}))


async def test_brokers_that_have_not_registered_yet_are_waited_for(retries: StartRetries) -> None:
    """While a cluster starts, it refuses to create any topic."""
    refusals = [_refusal(Code.INVALID_REPLICATION_FACTOR)] * 2

    async def create() -> str:
        if refusals:
            raise refusals.pop()
        return "created"

    assert await asyncio.wait_for(retries.repeat(create), 30) == "created"


async def test_a_refusal_that_no_retry_can_change_is_raised(retries: StartRetries) -> None:
    async def create() -> None:
        raise _refusal(Code.POLICY_VIOLATION)

    with pytest.raises(BrokerRefusedError):
        await asyncio.wait_for(retries.repeat(create), 30)
