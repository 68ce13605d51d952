"""Gather the facts of the link check: on both clusters at the same time, over separate connections, within a deadline."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from time import time

from clusterlink_engine.admin.brokers import broker_settings, controller_time, topic_settings
from clusterlink_engine.admin.cluster_identity import is_local_cluster
from clusterlink_engine.base.errors import BrokerRefusedError, Side, UnsupportedClusterError
from clusterlink_engine.checks.facts.certificates import Certificates, of_link
from clusterlink_engine.checks.facts.link import observed
from clusterlink_engine.checks.facts.link.access import authorizer, default_access, try_permission
from clusterlink_engine.checks.facts.link.cluster import STEP, ProbedCluster
from clusterlink_engine.checks.facts.link.observed import (
    CLUSTER_ID,
    BrokerSetting,
    Clock,
    Identity,
    LinkFact,
    SetAsideReaders,
    Unchecked,
    Writing,
)
from clusterlink_engine.checks.facts.link.resources import Routed, Subjects, subjects_of
from clusterlink_engine.checks.facts.link.topic_limits import try_topic_settings
from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.checks.permissions import Feature, Permission, Scope, needed
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.setting_limits import MAX_BYTES
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.security.connection import Security
from clusterlink_engine.security.validity import Expiry
from clusterlink_engine.set_aside.readers import unwanted_readers
from clusterlink_engine.wire.cluster import Cluster

_READERS = Requirement("readers of the set-aside topic", Side.LOCAL, Feature.SET_ASIDE)


@dataclass(frozen=True, slots=True)
class EngineSettings:
    """Settings of the engine that a check needs.

    Attributes:
        bootstrap_servers: Bootstrap servers of the local cluster.
        security: Security settings of the local cluster.
        state_topic: Name of the state topic, which exists.
        events_topic: Name of the events topic.
        set_aside_topic: Name of the topic of the sets.
        stores_events: Returns whether events can be written to it.
        gap_filling: Value of the setting `replication.gap_filling`.
        write_guard: Returns how foreign writes are handled, or None while this is unknown.
        certificates: Returns the certificates of the engine, and of the gateways of a link.
    """

    bootstrap_servers: Sequence[str]
    security: Security
    state_topic: str
    events_topic: str
    set_aside_topic: str
    stores_events: Callable[[], bool] = lambda: True
    gap_filling: str = "auto"
    write_guard: Callable[[], WriteGuardMethod | None] = lambda: None
    certificates: Callable[[Link], Sequence[Expiry]] = lambda _: ()


async def gather(
    engine: EngineSettings, link: Link, topics: Mapping[str, str], routed: Routed | None, seconds: float
) -> list[LinkFact]:
    """Return the facts about a link, in the order in which users see their findings.

    Args:
        engine: Settings of the engine.
        link: The link, which need not exist. Without a cluster id, any remote cluster is expected.
        topics: Source topics that are mirrored or will be, with the names of their mirror topics. An empty name
            means the default.
        routed: What the routes of the link move, or None if it has no route.
        seconds: Time limit. Whatever is still unknown then is `Unchecked`.
    """
    remote = ProbedCluster(Side.REMOTE, link.remote.bootstrap_servers, link.remote.security, seconds)
    local = ProbedCluster(Side.LOCAL, engine.bootstrap_servers, engine.security, seconds)
    try:
        to_remote, to_local = await asyncio.gather(remote.connect(link), local.connect(link))
        look_up = partial(
            subjects_of, link, topics, engine.state_topic, engine.events_topic, engine.set_aside_topic, routed=routed
        )
        try:
            subjects = await asyncio.wait_for(look_up(remote.cluster), seconds * STEP)
        except TimeoutError:
            subjects = await look_up(None)
        sources = subjects[Side.REMOTE, Scope.SOURCE_TOPICS].names
        mirrors = subjects[Side.LOCAL, Scope.MIRROR_TOPICS].names
        permissions = list(_with_settings(needed(link, has_route=routed is not None), engine))
        settings = [_setting(name, local, remote, sources) for name in observed.BROKER_SETTINGS]
        readers = local.observe(_READERS, partial(_set_aside_readers, engine.set_aside_topic, mirrors))
        of_remote, of_local = await asyncio.gather(
            asyncio.gather(*_probes(remote, link, permissions, subjects)),
            asyncio.gather(*_probes(local, link, permissions, subjects), readers, *settings),
        )
        identity = await _identity(link, local, remote, engine.state_topic)
        # Last, because it can take many requests, and other probes must not run out of time for that.
        limits = await try_topic_settings(link, sources, mirrors, engine.events_topic, local, remote.cluster)
    finally:
        remote.close()
        local.close()
    writing = Writing(engine.gap_filling, engine.write_guard(), engine.security.uses_iam)
    to_remote.append(Certificates(of_link(link, remote.cluster), time(), Side.REMOTE))
    to_local.append(Certificates(engine.certificates(link), time()))
    return [*to_remote, identity, *of_remote, *to_local, *of_local, *limits, writing]


def _with_settings(permissions: Sequence[Permission], engine: EngineSettings) -> Iterator[Permission]:
    """Yield the permissions that are needed with the engine's gap filling method, and now that its topics exist."""
    existing = (Scope.STATE_TOPIC, Scope.EVENTS_TOPIC) if engine.stores_events() else (Scope.STATE_TOPIC,)
    for permission in permissions:
        if permission.feature is Feature.MARKERS:
            if engine.gap_filling != "transactions":
                yield replace(permission, has_substitute=engine.gap_filling != "markers")
        elif not (permission.is_for_creation and permission.scope in existing):
            yield permission


def _probes(
    probed: ProbedCluster, link: Link, permissions: Sequence[Permission], subjects: Subjects
) -> Iterator[Awaitable[LinkFact]]:
    side = probed.side
    yield probed.observe(Requirement("clock", side, Feature.RECORDS), _clock)
    yield from (try_permission(probed, permission, subjects) for permission in permissions if permission.side is side)
    if link.acl_sync.enable:
        yield probed.observe(Requirement("an authorizer", side, Feature.ACLS), authorizer)
        if side is Side.LOCAL:
            probe = partial(default_access, uses_iam=probed.grantee.uses_iam)
            yield probed.observe(Requirement("effect of ACLs", side, Feature.ACLS), probe)


async def _set_aside_readers(topic: str, mirrors: Collection[str], cluster: Cluster, need: Requirement) -> LinkFact:
    return SetAsideReaders(need, await unwanted_readers(cluster, topic, mirrors))


async def _clock(cluster: Cluster, need: Requirement) -> LinkFact:
    try:
        return Clock(need, time(), await controller_time(cluster) / 1000, time())
    except BrokerRefusedError:
        return Unchecked(need, "unknown, because the engine has no DESCRIBE permission on the cluster")
    except UnsupportedClusterError:
        return Unchecked(need, "unknown, because only Kafka 3.3 or newer with KRaft reports its time")


async def _setting(name: str, local: ProbedCluster, remote: ProbedCluster, sources: Collection[str]) -> LinkFact:
    async def read(cluster: Cluster, need: Requirement) -> LinkFact:
        if local.broker is None:
            return Unchecked(need, "the cluster has not returned a list of its brokers")
        settings = await broker_settings(cluster, local.broker, [name])
        if settings is None:
            return Unchecked(need, "unknown, because the engine has no DESCRIBE_CONFIGS permission on the cluster")
        if (value := settings.get(name)) is None:
            return Unchecked(need, f"broker {local.broker} does not return this setting")
        if name != observed.REQUEST_BYTES or remote.cluster is None or not sources:
            return BrokerSetting(need, value)
        theirs = await topic_settings(remote.cluster, sources, [MAX_BYTES])
        sizes = [whole_number(topic.get(MAX_BYTES)) for topic in theirs.values()]
        return BrokerSetting(need, value, max(sizes, default=0))

    return await local.observe(Requirement(name, Side.LOCAL, Feature.RECORDS), read)


async def _identity(link: Link, local: ProbedCluster, remote: ProbedCluster, state_topic: str) -> LinkFact:
    need = CLUSTER_ID
    if remote.metadata is None:
        return Unchecked(need, "the remote cluster is unreachable")
    identity, here = Identity(need, remote.metadata.cluster_id, link.remote.cluster_id), local.cluster
    if here is None or identity.is_unexpected:
        return identity

    async def compare(there: Cluster, _: Requirement) -> Identity:
        return identity._replace(
            is_local=await is_local_cluster(here, there, state_topic), has_prefix=bool(link.topic_prefix)
        )

    return await remote.observe(need, compare)
