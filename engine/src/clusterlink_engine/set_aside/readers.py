"""Find the users who could read records in the set-aside topic that the ACLs of their own topics hide from them."""

import asyncio
from collections.abc import Collection

from clusterlink_engine.admin.acls import describe_acls
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.base.printable import shown_name, some_of
from clusterlink_engine.model.acls import read_more
from clusterlink_engine.wire.cluster import Cluster


async def unwanted_readers(local: Cluster, set_aside_topic: str, topics: Collection[str]) -> str:
    """Return a warning that names them. It is empty if there are none, or if the cluster does not show its ACLs.

    Raises:
        KafkaError: The cluster does not respond.
    """
    try:
        acls = await describe_acls(local)
    except BrokerRefusedError:
        return ""
    principals = await asyncio.to_thread(read_more, acls, set_aside_topic, topics)
    if not principals:
        return ""
    return (
        f'These users may read "{set_aside_topic}", which gets records of topics that they may not read: '
        f"{some_of(list(map(shown_name, principals)))}. Deny them READ on it."
    )
