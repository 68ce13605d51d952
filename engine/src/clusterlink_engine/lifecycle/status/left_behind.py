"""Find the topics that would stay behind if applications left a cluster, because they have no mirror."""

import asyncio

from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.names import is_internal
from clusterlink_engine.printable import command_line, some_of
from clusterlink_engine.state.view import View

CODE = "TOPICS_STAY_BEHIND"

# The preview of a failover must not wait for a source that is gone.
_LIST_SECONDS = 2.0

_MAX_NAMES = 50


async def topics_left_behind(
    view: View, local_worker: LocalWorker, link: Link, direction: Direction, *, is_failback: bool = False
) -> str:
    """Return sentences about the topics of a direction's source cluster that would stay behind. Empty if none are known.

    These are the topics that the link's filters select. For the failback of a link without filters, they are all
    topics that only the local cluster has.
    """
    runtime, automatic = local_worker.find(link.name), link.auto_create_mirror_topics
    if runtime is None or runtime.error is not None or not (automatic.enable or is_failback):
        return ""
    flow, is_outbound = runtime.flow(direction), direction is Direction.LOCAL_TO_REMOTE
    try:
        async with asyncio.timeout(_LIST_SECONDS):
            names = set(await flow.source.cluster.topic_names())
            if not automatic.enable:
                names -= set(await flow.destination.cluster.topic_names())
    except (KafkaError, TimeoutError):
        return ""
    mirrors = view.mirrors.values()
    names -= view.mirrors.keys() if is_outbound else {one.source_topic for one in mirrors if one.link == link.name}
    selected = await asyncio.to_thread(select, automatic.filters, names) if automatic.enable else names
    if not (found := sorted(name for name in selected if not is_internal(name))):
        return ""
    options = {"direction": direction.value} if is_outbound else {}
    create = command_line("mirror create", found[:1], link=link.name, **options)
    return (
        f"These topics of the {flow.source.cluster.side} cluster have no mirror, so they stay behind: "
        f"{some_of(found, _MAX_NAMES)}. If the applications need one, first run a command like `{create}`."
    )
