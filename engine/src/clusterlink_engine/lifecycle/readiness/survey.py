"""Read what the readiness of a link compares, and keep the last results for the time when a cluster is down."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from math import inf
from typing import Any

from clusterlink_engine.admin import clients
from clusterlink_engine.admin.acls import describe_acls
from clusterlink_engine.admin.consumer_groups import SHARE, chunks, describe_listed
from clusterlink_engine.admin.group_offsets import fetch_offsets
from clusterlink_engine.admin.markers import may_write_markers
from clusterlink_engine.admin.open_transactions import sees_all_transactions
from clusterlink_engine.admin.permission_probe import cluster_operations
from clusterlink_engine.aio import all_of
from clusterlink_engine.errors import BrokerRefusedError, KafkaError, Side
from clusterlink_engine.lifecycle.readiness.facts import Acls, ClusterFacts, Known, SourceGroup, SourceGroups
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.printable import counted
from clusterlink_engine.runtime.link import LinkRuntime
from clusterlink_engine.sync.source_offsets import read_share_groups
from clusterlink_engine.wire.capabilities import Use
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code

log = logging.getLogger(__name__)

_PART_SECONDS = 30.0

# Maximum number of groups of one coordinator that are read. The remote cluster determines their number.
_MAX_GROUPS = 20_000

# Operation on the cluster that each part needs.
_NEEDS = {"users": "DESCRIBE", "acls": "DESCRIBE", "quotas": "DESCRIBE_CONFIGS"}

_Part = tuple[Side, str]


class Survey:
    """Last results of the requests for one link. Each part is kept alone, so one that fails hides no other.

    Attributes:
        began_at: Time at which the last reading began, on the monotonic clock.
        scope: What it has covered. The owner of the survey sets it.
        task: Task of the last reading.
    """

    def __init__(self) -> None:
        self.began_at = -inf
        self.scope: object = None
        self.task: asyncio.Task[None] | None = None
        self._values: dict[_Part, tuple[Any, float]] = {}
        self._errors: dict[_Part, str] = {}

    def known(self, side: Side, name: str) -> Known[Any]:
        """Return the last result of a part."""
        value, read_at = self._values.get((side, name), (None, -inf))
        error = self._errors.get((side, name), "")
        if not error and (value is None or read_at < self.began_at):
            error = f"The {side} cluster has not responded yet."
        return Known(value, 0.0 if value is None else time.monotonic() - read_at, error)

    def cluster(self, side: Side) -> ClusterFacts:
        """Return the last results for one cluster."""
        return ClusterFacts(*(self.known(side, name) for name in ("users", "acls", "quotas", "replicas")))

    async def read(self, runtime: LinkRuntime, mirrors: Collection[MirrorTopic]) -> None:
        """Read all parts. The remote cluster is not asked while it is known to be unavailable."""
        remote, local = runtime.inbound.source.cluster, runtime.inbound.destination.cluster
        sources = frozenset(mirror.source_topic for mirror in mirrors)
        parts: dict[_Part, Callable[[], Awaitable[object]]] = {}
        for cluster, topics in ((remote, sources), (local, frozenset(mirror.name for mirror in mirrors))):
            parts[cluster.side, "users"] = partial(clients.scram_users, cluster)
            parts[cluster.side, "acls"] = partial(_acls, cluster)
            parts[cluster.side, "quotas"] = partial(clients.quotas, cluster)
            parts[cluster.side, "replicas"] = partial(_replicas, cluster, topics)
        parts[remote.side, "groups"] = partial(_groups, remote, sources)
        if runtime.outbound is not None:
            parts[remote.side, "failback"] = partial(_failback_needs, remote, min(sources, default="topic"))
        for part in [part for part in parts if part[0] is remote.side and runtime.error is not None]:
            self._errors[part] = "The remote cluster is unavailable."
            del parts[part]
        await asyncio.gather(*(self._read_part(part, read) for part, read in parts.items()))

    async def _read_part(self, part: _Part, read: Callable[[], Awaitable[object]]) -> None:
        side, name = part
        try:
            self._values[part] = await asyncio.wait_for(read(), _PART_SECONDS), time.monotonic()
            self._errors.pop(part, None)
        except KafkaError as error:
            is_denied = isinstance(error, BrokerRefusedError) and error.code == Code.CLUSTER_AUTHORIZATION_FAILED
            denied = f"The engine lacks the permission {_NEEDS.get(name, 'DESCRIBE')} on the {side} cluster."
            self._errors[part] = denied if is_denied else str(error)
        except TimeoutError:
            self._errors[part] = f"The {side} cluster did not respond within {_PART_SECONDS:g} s."
        except Exception:
            # A remote cluster may send data that no version of Kafka sends. Other links must continue.
            log.exception("unexpected error while reading the %s of the %s cluster", name, side)
            self._errors[part] = "Unexpected error in the engine; see its log for details."


async def _acls(cluster: Cluster) -> Acls:
    try:
        return Acls(has_authorizer=True, acls=await describe_acls(cluster))
    except BrokerRefusedError as error:
        if error.code != Code.SECURITY_DISABLED:
            raise
        return Acls(has_authorizer=False)


async def _replicas(cluster: Cluster, topics: Collection[str]) -> Mapping[str, int]:
    return {name: topic.replication_factor for name, topic in (await cluster.topics(topics)).items()}


async def _groups(cluster: Cluster, topics: frozenset[str]) -> SourceGroups:
    found: list[SourceGroup] = []

    async def read(node: int) -> int:
        """Add the groups of a coordinator, and return the number of those that could not be read."""
        every = await describe_listed(cluster, node)
        listed, unread = {group.group_id: group for group in every[:_MAX_GROUPS]}, len(every[_MAX_GROUPS:])
        for some in chunks(listed):
            shared = {name for name in some if listed[name].type == SHARE}
            offsets, refusals = await fetch_offsets(cluster, node, set(some) - shared, topics, stable=False)
            starts, errors = await read_share_groups(cluster, node, shared, topics) if shared else ({}, [])
            unread += len(refusals) + len(errors)
            for name, committed in (offsets | starts).items():
                if committed and name in listed:
                    found.append(SourceGroup(name, frozenset(key[0] for key in committed), listed[name].has_members))
        return unread

    unread = sum(await all_of(map(read, (await cluster.metadata([])).brokers)))
    gap = f"The offsets of {counted(unread, 'group')} cannot be read; grant DESCRIBE on them." if unread else ""
    if not gap and await cluster_operations(cluster) is None:
        # Without it, brokers silently leave out the groups that the engine may not describe.
        gap = f"The engine lacks the permission DESCRIBE on the {cluster.side} cluster, so it may not see all groups."
    return SourceGroups(topics, found, gap)


async def _failback_needs(cluster: Cluster, topic: str) -> Sequence[str]:
    (await cluster.capabilities()).require(Use.FAILBACK)
    needs = [] if await may_write_markers(cluster, topic) else ["ALTER on the cluster"]
    return needs if await sees_all_transactions(cluster) else [*needs, "DESCRIBE on the transactional id *"]
