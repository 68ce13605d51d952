"""Check of everything that a link needs, without changing anything.

Both clusters are checked at the same time, over separate connections and within a deadline. A row is
PRESENT only if this was observed. Otherwise it is UNKNOWN and contains the reason.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from clusterlink_engine.admin.brokers import topic_settings
from clusterlink_engine.admin.cluster_identity import HOW_TO_TELL, is_local_cluster
from clusterlink_engine.checks.facts.link.cluster import STEP, ClusterCheck
from clusterlink_engine.checks.facts.link.resources import ResourceNames, Routed, Subjects, subjects_of
from clusterlink_engine.checks.facts.link.topic_limits import check_topic_limits
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.permissions import WITHOUT_MARKERS, Feature, Permission, Scope, needed
from clusterlink_engine.errors import Side
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.security.connection import Security

# Maximum number of concurrent checks of existing links, and also of new ones, because each has its
# own connections. Viewers can only check existing links, so they cannot delay admins.
_AT_ONCE = 4

_MAX_MESSAGE_BYTES = "max.message.bytes"
_NOTHING = ResourceNames()


@dataclass(frozen=True, slots=True)
class EngineSettings:
    """Settings of the engine that a check needs.

    Attributes:
        bootstrap_servers: Bootstrap servers of the local cluster.
        security: Security settings of the local cluster.
        state_topic: Name of the state topic, which exists.
        events_topic: Name of the events topic.
        stores_events: Returns whether events can be written to it.
        gap_filling: Value of the setting `replication.gap_filling`.
        write_guard: Returns how foreign writes are handled, or None while this is unknown.
    """

    bootstrap_servers: Sequence[str]
    security: Security
    state_topic: str
    events_topic: str
    stores_events: Callable[[], bool] = lambda: True
    gap_filling: str = "auto"
    write_guard: Callable[[], WriteGuardMethod | None] = lambda: None


class Gathering:
    """Checks links against both clusters."""

    def __init__(self, engine: EngineSettings) -> None:
        self._engine = engine
        self._room = {is_new: asyncio.Semaphore(_AT_ONCE) for is_new in (False, True)}

    async def check(
        self,
        link: Link,
        topics: Mapping[str, str],
        *,
        seconds: float,
        is_new: bool = False,
        routed: Routed | None = None,
    ) -> list[Finding]:
        """Check everything that a link needs. The link need not exist.

        Args:
            link: Link to check. Without a cluster id, any remote cluster except the local one is
                accepted.
            topics: Source topics that are mirrored or will be, with the names of their mirror topics. An empty name
                means the default.
            seconds: Time limit. Whatever is still unknown then is reported as UNKNOWN.
            is_new: Whether the link does not exist yet.
            routed: What the routes of the link move, or None if it has no route.
        """
        async with self._room[is_new]:
            return await self._check(link, topics, routed, seconds)

    async def _check(
        self, link: Link, topics: Mapping[str, str], routed: Routed | None, seconds: float
    ) -> list[Finding]:
        engine = self._engine
        remote = ClusterCheck(Side.REMOTE, link.remote.bootstrap_servers, link.remote.security, seconds)
        local = ClusterCheck(Side.LOCAL, engine.bootstrap_servers, engine.security, seconds)
        try:
            await asyncio.gather(remote.connect(), local.connect())
            for side in (remote, local):
                side.connection += await side.unsupported(lambda feature: feature.is_used_by(link))
            subjects = await self._subjects(link, topics, routed, remote, seconds)
            rights = needed(link, has_route=routed is not None)
            sources = subjects[Side.REMOTE, Scope.SOURCE_TOPICS].names
            sides = (
                [remote.clock(), *self._rights(remote, link, rights, subjects)],
                [local.clock(), *self._rights(local, link, rights, subjects), *_settings(local, remote, sources)],
            )
            found = [await rows for rows in [asyncio.gather(*looks) for looks in sides]]
            identity = await _identity(link, local, remote, engine.state_topic)
            # Last, because it can take many requests, and other rows must not run out of time for that.
            mirrors = subjects[Side.LOCAL, Scope.MIRROR_TOPICS].names
            found[1] += await check_topic_limits(link, sources, mirrors, engine.events_topic, local, remote)
        finally:
            remote.close()
            local.close()
        guard = [_write_guard(engine.write_guard(), uses_iam=engine.security.uses_iam)]
        if engine.gap_filling == "transactions":
            row = Requirement("replication.gap_filling", Side.LOCAL, Feature.MARKERS)
            found[1].append(row.found("LINK_CHECK", Severity.WARNING, f"with this setting, {WITHOUT_MARKERS}"))
        return [*remote.connection, identity, *found[0], *local.connection, *found[1], *guard]

    async def _subjects(
        self, link: Link, topics: Mapping[str, str], routed: Routed | None, remote: ClusterCheck, seconds: float
    ) -> Subjects:
        own = self._engine.state_topic, self._engine.events_topic
        try:
            async with asyncio.timeout(seconds * STEP):
                return await subjects_of(link, topics, *own, remote.cluster, routed)
        except TimeoutError:
            return await subjects_of(link, topics, *own, None, routed)

    def _rights(
        self, inspection: ClusterCheck, link: Link, rights: Sequence[Permission], subjects: Subjects
    ) -> list[Awaitable[Finding]]:
        looks: list[Awaitable[Finding]] = [
            inspection.right(self._as_set(right), subjects.get((right.side, right.scope), _NOTHING))
            for right in rights
            if right.side is inspection.side and not self._is_moot(right)
        ]
        if link.acl_sync.enable:
            looks.append(inspection.authorizer())
            looks += [inspection.closed_by_default()] if inspection.side is Side.LOCAL else []
        return looks

    def _as_set(self, right: Permission) -> Permission:
        """Return a permission, without its substitute if the settings rule that out."""
        is_forced = right.feature is Feature.MARKERS and self._engine.gap_filling == "markers"
        return replace(right, has_substitute=False) if is_forced else right

    def _is_moot(self, right: Permission) -> bool:
        """Return whether a permission is unnecessary with this gap filling method, or because the topic exists."""
        if right.scope is Scope.STATE_TOPIC:
            return right.is_for_creation
        if right.scope is Scope.EVENTS_TOPIC:
            return right.is_for_creation and self._engine.stores_events()
        return right.feature is Feature.MARKERS and self._engine.gap_filling == "transactions"


async def _identity(link: Link, local: ClusterCheck, remote: ClusterCheck, state_topic: str) -> Finding:
    row = Requirement("cluster id", Side.REMOTE, Feature.RECORDS, is_required=True)
    if remote.metadata is None:
        return row.found("LINK_CHECK", Severity.UNKNOWN, "the remote cluster is unreachable")
    found, wanted = remote.metadata.cluster_id, link.remote.cluster_id
    if wanted and found != wanted:
        return row.found(
            "LINK_CHECK",
            Severity.ERROR,
            f"the cluster id is {found or '(none)'}, but {wanted} was expected; check the bootstrap servers",
        )
    here, there = local.cluster, remote.cluster
    if here is None or there is None or link.topic_prefix:
        return row.found("LINK_CHECK", Severity.OK, found)

    async def compare(row: Requirement) -> Finding:
        is_local = await is_local_cluster(here, there, state_topic)
        if is_local is None:
            return row.found("LINK_CHECK", Severity.ERROR, f"{found} may be the local cluster itself: {HOW_TO_TELL}")
        if is_local:
            return row.found(
                "LINK_CHECK",
                Severity.ERROR,
                f"{found} is the local cluster itself; a mirror topic would have the name of its source",
            )
        return row.found("LINK_CHECK", Severity.OK, found)

    return await remote.bounded(row, compare)


def _settings(local: ClusterCheck, remote: ClusterCheck, sources: Collection[str]) -> list[Awaitable[Finding]]:
    async def largest() -> int:
        if remote.cluster is None or not sources:
            return 0
        found = await topic_settings(remote.cluster, sources, [_MAX_MESSAGE_BYTES])
        return max((whole_number(settings.get(_MAX_MESSAGE_BYTES)) for settings in found.values()), default=0)

    async def requests(row: Requirement) -> Finding:
        most = await largest()

        def judge(value: str) -> str:
            return (
                f"a source topic allows batches of {most} bytes ({_MAX_MESSAGE_BYTES}), which this cluster rejects"
                if most > whole_number(value)
                else ""
            )

        return await local.setting(row.name, judge, Feature.RECORDS)

    def creates(value: str) -> str:
        return (
            "a client that uses a mirror topic before it exists creates a normal topic of that name, and the "
            "mirror topic cannot be created"
            if value == "true"
            else ""
        )

    def keeps(value: str) -> str:
        return "the engine cannot delete mirror topics" if value == "false" else ""

    bytes_row = Requirement("socket.request.max.bytes", Side.LOCAL, Feature.RECORDS)
    return [
        local.setting("auto.create.topics.enable", creates, Feature.RECORDS),
        local.setting("delete.topic.enable", keeps, Feature.RECORDS),
        local.bounded(bytes_row, requests),
    ]


def _write_guard(way: WriteGuardMethod | None, *, uses_iam: bool) -> Finding:
    row = Requirement("super user", Side.LOCAL, "write guard")
    if uses_iam:
        return row.found(
            "LINK_CHECK",
            Severity.WARNING,
            "foreign writes to mirror topics are detected, not prevented, because ACLs have no effect on IAM identities; "
            "to prevent them, deny kafka-cluster:WriteData on these topics in the policies of other clients",
        )
    if way is WriteGuardMethod.ACL:
        return row.found("LINK_CHECK", Severity.OK, "an ACL denies foreign writes to mirror topics")
    if way is None:
        return row.found("LINK_CHECK", Severity.UNKNOWN, "unknown until the first link exists")
    return row.found(
        "LINK_CHECK",
        Severity.WARNING,
        "foreign writes to mirror topics are detected, not prevented; to prevent them, add the engine's user to "
        "super.users",
    )
