"""Read what applications need of both clusters, and keep the last results for the time when one is down."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import closing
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
from clusterlink_engine.base.aio import all_of, both
from clusterlink_engine.base.errors import BrokerRefusedError, KafkaError, Side, UnsupportedClusterError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.checks.facts.copy.source import CommitRates, ping
from clusterlink_engine.checks.facts.known import Known
from clusterlink_engine.checks.facts.markers import MarkerSearch
from clusterlink_engine.checks.facts.move import Acls, ClusterAccess, Commits, SourceGroup, SourceGroups, SourceTopics
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic
from clusterlink_engine.model.names import SCHEMAS_TOPIC, is_internal
from clusterlink_engine.model.properties import CHAINED_WRITES, value_of
from clusterlink_engine.model.topic_settings import is_mirror
from clusterlink_engine.replication.gap_strategy import may_fill_gaps
from clusterlink_engine.runtime.flow import ReplicationFlow
from clusterlink_engine.runtime.link import LinkRuntime, open_remote
from clusterlink_engine.security.connection import Security
from clusterlink_engine.state.view import View
from clusterlink_engine.sync.discovery import copies_of_ours, is_named_after
from clusterlink_engine.sync.source_offsets import read_share_groups
from clusterlink_engine.wire.capabilities import ClusterRole
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code

log = logging.getLogger(__name__)

_PART_SECONDS = 30.0

# Samples cost megabytes, so callers share them for a while. The second value is the time for reading them.
_COMMITS_FRESH_SECONDS, _COMMITS_SECONDS = 30.0, 10.0

# Limits of what is read and kept, because the remote cluster determines the numbers: the groups of one coordinator,
# the topics of a group that are not mirrored, and the settings of selected topics without a mirror.
_MAX_GROUPS = 20_000
_MAX_OTHER_TOPICS = 20
_MAX_DESCRIBED = 10_000

_DESCRIBED_AT_ONCE = 500

_Part = tuple[Side, str]


class Survey:
    """Last results of the requests for one direction of a link. Each part is kept alone, so one that fails hides no other.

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
        self._markers = MarkerSearch()

    def known(self, side: Side, name: str) -> Known[Any]:
        """Return the last result of a part."""
        value, read_at = self._values.get((side, name), (None, -inf))
        error = self._errors.get((side, name))
        if error is None and (value is None or read_at < self.began_at):
            error = f"The {side} cluster has not responded yet."
        return Known(value, 0.0 if value is None else time.monotonic() - read_at, error)

    def access(self, side: Side) -> ClusterAccess:
        """Return the last users, ACLs and quotas of a cluster."""
        return ClusterAccess(*(self.known(side, name) for name in ClusterAccess._fields))

    async def read(
        self, view: View, link: Link, runtime: LinkRuntime, flow: ReplicationFlow, mirrors: Collection[MirrorTopic]
    ) -> None:
        """Read all parts. The remote cluster is not asked while it is known to be unavailable."""
        source, target = flow.source.cluster, flow.destination.cluster
        sources = frozenset(mirror.source_topic for mirror in mirrors)
        parts: dict[_Part, Callable[[], Awaitable[object]]] = {}
        for cluster, topics in ((source, sources), (target, frozenset(mirror.name for mirror in mirrors))):
            parts |= {(cluster.side, name): partial(read, cluster) for name, read in _ACCESS.items()}
            parts[cluster.side, "replicas"] = partial(_replicas, cluster, topics)
        parts[source.side, "topics"] = partial(read_topics, view, link, flow)
        parts[source.side, "groups"] = partial(_groups, source, sources)
        parts[target.side, "markers"] = partial(self._markers.read, view, target, mirrors)
        if runtime.outbound is not None:
            remote = runtime.inbound.source.cluster
            parts[Side.REMOTE, "failback"] = partial(_failback_needs, remote, link.link_id)
            _, measured_at = self._values.get((Side.REMOTE, "commits"), (None, -inf))
            if source.side is Side.REMOTE and time.monotonic() - measured_at > _COMMITS_FRESH_SECONDS:
                parts[Side.REMOTE, "commits"] = partial(_commits, link, sources)
        for part in [part for part in parts if part[0] is Side.REMOTE and runtime.error is not None]:
            self._errors[part] = "The remote cluster is unavailable."
            del parts[part]
        await asyncio.gather(*(self._read_part(part, read) for part, read in parts.items()))

    async def _read_part(self, part: _Part, read: Callable[[], Awaitable[object]]) -> None:
        side, name = part
        try:
            self._values[part] = await asyncio.wait_for(read(), _PART_SECONDS), time.monotonic()
            self._errors.pop(part, None)
        except KafkaError as error:
            self._errors[part] = _refusal(error, side, name) or str(error)
        except TimeoutError:
            self._errors[part] = f"The {side} cluster did not respond within {_PART_SECONDS:g} s."
        except Exception:
            # A remote cluster may send data that no version of Kafka sends. Other links must continue.
            log.exception("unexpected error while reading the %s of the %s cluster", name, side)
            self._errors[part] = "Unexpected error in the engine; see its log for details."


async def read_access(cluster: Cluster) -> ClusterAccess:
    """Return the users, ACLs and quotas that a cluster has now. What it never reveals is unknown.

    Raises:
        KafkaError: A request has failed, and may succeed later.
    """

    async def read(name: str) -> Known[Any]:
        try:
            return Known(await _ACCESS[name](cluster))
        except KafkaError as error:
            if (reason := _refusal(error, cluster.side, name)) is None:
                raise
            return Known(error=reason)

    return ClusterAccess(*await all_of(map(read, ClusterAccess._fields)))


def _refusal(error: KafkaError, side: Side, part: str) -> str | None:
    """Return why a cluster does not reveal a part at all. None if another attempt may succeed."""
    code = error.code if isinstance(error, BrokerRefusedError) else None
    if code == Code.CLUSTER_AUTHORIZATION_FAILED:
        operation = "DESCRIBE_CONFIGS" if part == "quotas" else "DESCRIBE"
        return f"The engine lacks the permission {operation} on the {side} cluster."
    is_lasting = isinstance(error, UnsupportedClusterError) or code in (
        Code.UNSUPPORTED_VERSION,
        Code.SECURITY_DISABLED,
    )
    return str(error) if is_lasting else None


def own_users(view: View, local: Security) -> set[str]:
    """Return the users of the engine and of its links."""
    logins = (local.sasl, *(link.remote.sasl for link in view.links.values()))
    return {sasl.username for sasl in logins if sasl is not None}


def mirrored_topics(view: View, link: Link, direction: Direction) -> set[str]:
    """Return the topics of a direction's source cluster that have a mirror. See `Coverage.mirrored`."""
    by_api = {SCHEMAS_TOPIC} if view.schema_link(link) is not None else set()
    if direction is Direction.LOCAL_TO_REMOTE:
        return set(view.mirrors) | by_api
    same_source = (other for other in view.links.values() if other.remote.cluster_id == link.remote.cluster_id)
    links = {other.name for other in same_source if not other.paused}

    def works(mirror: MirrorTopic) -> bool:
        return mirror.link in links and mirror.phase in MIRRORED and not (mirror.paused or view.failures(mirror))

    return by_api | {each.source_topic for each in view.mirrors.values() if each.link == link.name or works(each)}


async def read_topics(view: View, link: Link, flow: ReplicationFlow) -> SourceTopics:
    """Return the topics of a flow's source cluster.

    Raises:
        KafkaError: A cluster does not respond.
    """
    names, there = map(frozenset, await both(flow.source.cluster.topic_names(), flow.destination.cluster.topic_names()))
    is_outbound, mirrored = flow.direction is Direction.LOCAL_TO_REMOTE, mirrored_topics(view, link, flow.direction)
    others, automatic = (
        sorted(name for name in names - mirrored if not is_internal(name)),
        link.auto_create_mirror_topics,
    )
    selected = await asyncio.to_thread(select, automatic.filters, others) if automatic.enable else []
    namesakes = await asyncio.to_thread(lambda: [name for name in others if is_named_after(name, there)])
    mirrors, described = set[str](), list(dict.fromkeys([*selected, *namesakes]))[:_MAX_DESCRIBED]
    for first in range(0, len(described), _DESCRIBED_AT_ONCE):
        settings, _ = await flow.source.admin.own_settings_of_each(described[first : first + _DESCRIBED_AT_ONCE])
        mirrors.update(name for name, own in settings.items() if is_mirror(own))
    copies = frozenset(namesakes) & mirrors
    if not automatic.enable:
        # Without filters, a failback may need every topic that only the local cluster has.
        return SourceTopics(names, passed_over=frozenset(others if is_outbound else ()) - there, copies=copies)
    expected = [name for name in selected if name not in mirrors]
    if is_outbound:
        expected = older.newer(expected) if (older := view.older_topics(link)) is not None else []
    copies |= mirrors & there
    copies = copies.union(await asyncio.to_thread(copies_of_ours, selected, link.topic_prefix, [*selected, *mirrored]))
    taken = frozenset(name for name in selected if link.topic_prefix + name in there)
    return SourceTopics(
        names, frozenset(expected) - copies, frozenset(selected).difference(expected, copies), taken, copies
    )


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
    surplus: list[int] = []

    async def read(node: int) -> int:
        """Add the groups of a coordinator, and return the number of those that could not be read."""
        every = sorted(await describe_listed(cluster, node), key=lambda group: not group.has_members)
        listed, unread = {group.group_id: group for group in every[:_MAX_GROUPS]}, 0
        surplus.append(len(every) - len(listed))
        for some in chunks(listed):
            shared = {name for name in some if listed[name].type == SHARE}
            offsets, refusals = await fetch_offsets(cluster, node, set(some) - shared, stable=False)
            starts, errors = await read_share_groups(cluster, node, shared) if shared else ({}, [])
            unread += len(refusals) + len(errors)
            for name, committed in (offsets | starts).items():
                if committed and name in listed:
                    used = {topic for topic, _ in committed}
                    kept = (topics & used).union(sorted(used - topics)[:_MAX_OTHER_TOPICS])
                    found.append(SourceGroup(name, kept, listed[name].has_members))
        return unread

    unread = sum(await all_of(map(read, (await cluster.metadata([])).brokers)))
    gap = f"The offsets of {counted(unread, 'group')} cannot be read; grant DESCRIBE on them." if unread else None
    if gap is None and any(surplus):
        gap = f"The cluster has too many groups, so {sum(surplus):,} were left out. Those with members came first."
    if gap is None and await cluster_operations(cluster) is None:
        # Without it, brokers silently leave out the groups that the engine may not describe.
        gap = f"The engine lacks the permission DESCRIBE on the {cluster.side} cluster, so it may not see all groups."
    return SourceGroups(topics, found, gap)


async def _failback_needs(cluster: Cluster, link_id: str) -> Sequence[str]:
    (await cluster.capabilities()).require(ClusterRole.FAILBACK)
    needs = [] if await may_fill_gaps(cluster, link_id) else ["ALTER on the cluster"]
    return needs if await sees_all_transactions(cluster) else [*needs, "DESCRIBE on the transactional id *"]


async def _commits(link: Link, topics: Collection[str]) -> Commits:
    # On the link's connections, other requests would distort the round trip, and would wait behind the samples.
    with closing(open_remote(link.remote, link.config)) as remote:
        may_chain = bool(value_of(link.config, CHAINED_WRITES)) and await may_write_markers(remote, link.link_id)
        found = Commits((await ping(remote))[0], may_chain=may_chain)
        if found.limit == inf or not topics:
            return found
        rates = CommitRates(remote, topics, found.limit)
        await rates.read(asyncio.get_running_loop().time() + _COMMITS_SECONDS)
        return found._replace(rates=rates.rates())


_ACCESS: Mapping[str, Callable[[Cluster], Awaitable[object]]] = {
    "users": clients.scram_users,
    "acls": _acls,
    "quotas": clients.quotas,
}
