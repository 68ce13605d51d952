"""Names of the topics and groups on which a link needs permissions, as far as they are known in advance."""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from clusterlink_engine.admin.consumer_groups import list_groups
from clusterlink_engine.admin.group_offsets import fetch_offsets
from clusterlink_engine.base.errors import KafkaError, Side
from clusterlink_engine.checks.grants import ENGINE_PREFIX
from clusterlink_engine.checks.permissions import Feature, Scope
from clusterlink_engine.model.filters import Filter, named, select
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.names import NOTES_PREFIX, is_internal, is_topic_name
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_proto.link.filters import ANY

# Maximum number of topics, and of groups, to check.
MAX_RESOURCES = 500


@dataclass(frozen=True, slots=True)
class ResourceNames:
    """Names of resources of one kind. `note` explains why there are none, or that there are more."""

    names: tuple[str, ...] = ()
    note: str = ""

    @classmethod
    def of(cls, names: Collection[str], nothing: str) -> "ResourceNames":
        """Return at most the maximum number of names. `nothing` is the note if there are none."""
        note = f"only {MAX_RESOURCES} of {len(names)} were checked" if len(names) > MAX_RESOURCES else ""
        return cls(tuple(sorted(names)[:MAX_RESOURCES]), note if names else nothing)


Subjects = Mapping[tuple[Side, Scope], ResourceNames]


@dataclass(frozen=True, slots=True)
class Routed:
    """What the routes of a link move, as far as the engine knows it without asking a cluster."""

    topics: frozenset[str] = frozenset()
    groups: frozenset[str] = frozenset()
    transactional_ids: frozenset[str] = frozenset()


@dataclass
class _Found:
    names: Collection[str] = ()  # All topics that the link may describe.
    topics: set[str] = field(default_factory=set)
    groups: set[str] = field(default_factory=set)
    # Groups with offsets on each source topic.
    readers: dict[str, set[str]] = field(default_factory=dict)
    error: str | None = None

    def readers_of(self, topics: Iterable[str]) -> set[str]:
        return {group for topic in topics for group in self.readers.get(topic, ())}


async def subjects_of(
    link: Link,
    topics: Mapping[str, str],
    state_topic: str,
    events_topic: str,
    set_aside_topic: str,
    remote: Cluster | None,
    routed: Routed | None = None,
) -> Subjects:
    """Return the names of all resources on which a link needs permissions.

    `remote` shows what the filters select, and is None if it is unreachable. See `gathering.gather` for the rest.
    """
    found = await _look(link, remote)
    sync, auto = link.consumer_offset_sync, link.auto_create_mirror_topics
    no_topics = "no source topic is mirrored or selected by a filter yet; add the topics to check with --topic"
    no_groups = "no consumer group matches the filters" + (f": {found.error}" if found.error else "")
    sources = {*topics, *(named(auto.filters) if auto.enable else ()), *found.topics}
    mirrors = {name for topic in sources if is_topic_name(name := topics.get(topic) or link.topic_prefix + topic)}
    groups = {*_by_name(sync.group_filters), *found.groups}
    prefix = link.topic_prefix if sync.group_prefix else ""
    # Without the permission the source lists no group, which must not look like a source without groups.
    hidden = {ANY} if sync.selects_all and not found.groups else set()
    group_name = f"{ENGINE_PREFIX}{state_topic}"
    return {
        (Side.LOCAL, Scope.STATE_TOPIC): ResourceNames((state_topic,)),
        (Side.LOCAL, Scope.EVENTS_TOPIC): ResourceNames((events_topic,)),
        (Side.LOCAL, Scope.SET_ASIDE_TOPIC): ResourceNames((set_aside_topic,)),
        (Side.LOCAL, Scope.ENGINE_GROUP): ResourceNames((group_name,)),
        # This id is never used, so the check cannot disturb a transaction.
        (Side.LOCAL, Scope.ENGINE_TRANSACTIONS): ResourceNames((f"{group_name}-check",)),
        (Side.LOCAL, Scope.MIRROR_TOPICS): ResourceNames.of(mirrors, no_topics),
        (Side.REMOTE, Scope.SOURCE_TOPICS): ResourceNames.of(sources, no_topics),
        (Side.LOCAL, Scope.SYNCED_GROUPS): ResourceNames.of([prefix + group for group in groups], no_groups),
        (Side.REMOTE, Scope.SYNCED_GROUPS): ResourceNames.of(groups | hidden, no_groups),
        # The producers of a topic are unknown, so the permission must cover all transactional ids.
        (Side.LOCAL, Scope.ALL_TRANSACTIONS): ResourceNames((ANY,)),
        (Side.REMOTE, Scope.ALL_TRANSACTIONS): ResourceNames((ANY,)),
        (Side.REMOTE, Scope.KEPT_GROUPS): ResourceNames.of(
            found.readers_of({*topics, *found.topics}), "no visible consumer group has offsets for these topics"
        ),
        **_of_two_sites(link, sources, found),
        **(_of_clients(routed, found) if routed else {}),
    }


def _of_two_sites(link: Link, sources: Collection[str], found: _Found) -> Subjects:
    prefixes = {entry.remote_prefix for entry in link.consumer_offset_sync.group_filters if entry.remote_prefix}
    # The link may not see the other site's mirrors. Both sites usually have the same topics, so these names stand in.
    mirrors = {name: prefix for prefix in prefixes for name in found.names if name.startswith(prefix)}
    mirrors = mirrors or {prefix + name: prefix for prefix in prefixes for name in sources}
    mirrors = {name: prefix for name, prefix in mirrors.items() if is_topic_name(name)}
    originals = {name.removeprefix(prefix) for name, prefix in mirrors.items()} - {""}
    nothing = "no topic of this site is known to be mirrored by the other one"
    return {
        (Side.LOCAL, Scope.ORIGINALS): ResourceNames.of(originals, nothing),
        (Side.REMOTE, Scope.REMOTE_MIRRORS): ResourceNames.of(mirrors, nothing),
        **{(side, Scope.NOTES): ResourceNames((f"{NOTES_PREFIX}check",)) for side in Side},
    }


def _of_clients(routed: Routed, found: _Found) -> Subjects:
    groups = routed.groups | found.readers_of(routed.topics)
    names = {
        Scope.CLIENT_GROUPS: ResourceNames.of(groups, "no consumer group of a route is known yet"),
        Scope.CLIENT_TRANSACTIONS: ResourceNames.of(routed.transactional_ids, "no gateway has seen a transactional id"),
    }
    return {(side, scope): some for side in Side for scope, some in names.items()}


def _by_name(filters: Collection[Filter]) -> set[str]:
    """Return the names and prefixes in the filters. A group name can be equal to a prefix."""
    return named(filters).union(select(filters, (entry.name for entry in filters if entry.pattern_type == "PREFIXED")))


async def _look(link: Link, remote: Cluster | None) -> _Found:
    if remote is None:
        return _Found(error="the source cluster is unreachable")
    found = _Found()
    try:
        if link.auto_create_mirror_topics.enable or Feature.TWO_SITES.is_used_by(link):
            found.names = await remote.topic_names()
        if link.auto_create_mirror_topics.enable:
            selected = await asyncio.to_thread(select, link.auto_create_mirror_topics.filters, found.names)
            found.topics = {name for name in selected if not is_internal(name)}
        for node in (await remote.metadata([])).brokers:
            groups = await list_groups(remote, node)
            if link.consumer_offset_sync.enable:
                filters = link.consumer_offset_sync.selection
                found.groups.update(await asyncio.to_thread(select, filters, groups))
            offsets, _ = await fetch_offsets(remote, node, sorted(groups)[:MAX_RESOURCES])
            for group, at in offsets.items():
                for topic, _ in at:
                    found.readers.setdefault(topic, set()).add(group)
    except KafkaError as error:
        found.error = str(error)
    return found
