"""Describe the mirror topics of the engine leader as messages."""

from collections.abc import Callable, Iterable
from typing import TypeVar

from clusterlink_engine.api import convert_mirrors
from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_proto import v1

Found = TypeVar("Found")
Description = TypeVar("Description")


def mirror_message(leader: Leader, mirror: MirrorTopic, *, partitions: bool = False) -> v1.MirrorTopic:
    """Describe a mirror topic as it is now."""
    look = leader.services.descriptions.look(mirror, partitions=partitions)
    message = convert_mirrors.mirror_topic(mirror, look, partitions=partitions)
    return convert_mirrors.add_former_source(message, leader.status.former_sources, mirror) if look.now else message


async def add_usage(leader: Leader, messages: Iterable[v1.MirrorTopic]) -> None:
    """Set the size and the throughput of mirror topics, if they are known."""
    sizes = await leader.status.sizes.look()
    for message in messages:
        if (size := sizes.get(message.name)) is not None:
            message.size_bytes = size
        if (rate := leader.status.overview.bytes_per_second(message.name)) is not None:
            message.bytes_per_second = rate


async def in_turns(
    turns: CallerTurns, found: Iterable[Found], describe: Callable[[Found], Description]
) -> list[Description]:
    """Describe many objects."""
    descriptions = []
    async with turns:
        for result in found:
            await turns.share()
            descriptions.append(describe(result))
    return descriptions
