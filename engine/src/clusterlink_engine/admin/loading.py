"""Requests to brokers that have just started, and still load their groups and transactions."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from clusterlink_engine.base.errors import BrokerRefusedError, is_retriable
from clusterlink_engine.base.retries import Delays

Response = TypeVar("Response")


async def when_loaded(ask: Callable[[], Awaitable[Response]], seconds: float) -> Response:
    """Return the result of `ask`, and call it again while a broker refuses it for a reason that passes.

    Raises:
        BrokerRefusedError: The reason does not pass, or has lasted for `seconds`.
        KafkaError: The request failed.
    """
    backoff = Delays(0.02, 1.0)
    give_up_at = asyncio.get_running_loop().time() + seconds
    while True:
        try:
            return await ask()
        except BrokerRefusedError as error:
            if not is_retriable(error) or asyncio.get_running_loop().time() > give_up_at:
                raise
        await backoff.wait()
