"""Block all producers of a topic before it is deleted, because a record that arrived in between would be lost."""

from collections.abc import Iterator
from contextlib import contextmanager

from clusterlink_engine.base.errors import BrokerRefusedError, FailedPreconditionError, is_retriable
from clusterlink_engine.lifecycle.steps.producer_blocks import is_applied, leaders_have
from clusterlink_engine.model.topic_settings import FINAL_BLOCK
from clusterlink_engine.runtime.flow import ClusterHandle

WAITS_FOR_BLOCK = "the brokers have not applied the producer block yet, and only --discard goes on without it"


async def block_for_deletion(site: ClusterHandle, topic: str) -> str | None:
    """Block the producers of a topic, and return what its final end still waits for.

    Raises:
        FailedPreconditionError: The cluster allows no block.
        KafkaError: The cluster does not respond.
    """
    with _explained(topic):
        await site.admin.alter(topic, FINAL_BLOCK)
        if not (await is_applied(site, topic, blocked=True) and await leaders_have(site, topic, FINAL_BLOCK)):
            return WAITS_FOR_BLOCK
    if await site.topics.has_open_transaction(topic):
        return "a transaction on the topic has not ended"
    return None


async def require_block(site: ClusterHandle, topic: str) -> None:
    """Check that the cluster would block the producers of a topic. It raises the errors of `block_for_deletion`."""
    with _explained(topic):
        await site.admin.validate(topic, FINAL_BLOCK)


@contextmanager
def _explained(topic: str) -> Iterator[None]:
    try:
        yield
    except BrokerRefusedError as error:
        if is_retriable(error):
            raise
        settings = " and ".join(f"{name}={value}" for name, value in FINAL_BLOCK.items())
        raise FailedPreconditionError(
            f'The topic "{topic}" was not deleted, because its producers cannot be blocked first. {error} Allow '
            f"{settings}. Or stop its producers, and give up what only this topic has with --discard.",
            field="discard",
            reason=error.name,
        ) from error
