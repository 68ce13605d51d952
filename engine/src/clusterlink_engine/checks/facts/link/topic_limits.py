"""Probes of the limits that the local cluster has for the settings of mirror topics."""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from clusterlink_engine.admin.topic_admin import Settings, TopicAdmin
from clusterlink_engine.admin.topic_limits import Candidate, TopicLimits
from clusterlink_engine.base.errors import BrokerRefusedError
from clusterlink_engine.checks.facts.link.cluster import ProbedCluster
from clusterlink_engine.checks.facts.link.observed import (
    TOPIC_SETTINGS,
    AllowedSettings,
    LinkFact,
    RefusedSettings,
    Unchecked,
)
from clusterlink_engine.checks.finding import Requirement
from clusterlink_engine.checks.grants import ENGINE_PREFIX
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.names import MAX_TOPIC_NAME, unused_name_like
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.seeding_settings import HEAD_SETTINGS, NEEDED_FOR_GAPS
from clusterlink_engine.model.setting_limits import MAX_BYTES, TIERED, is_tiered
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, differing, mirror_settings
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code

# Maximum number of different combinations of settings to try, because each one can take dozens of requests.
_MAX_COMBINATIONS = 20


async def try_topic_settings(
    link: Link,
    sources: Sequence[str],
    mirrors: Sequence[str],
    events_topic: str,
    local: ProbedCluster,
    remote: Cluster | None,
) -> list[LinkFact]:
    """Try the settings that the mirrors of these source topics need. No topic is changed."""
    allowed: AllowedSettings | None = None  # What is known by then remains if the time runs out.

    async def probe(cluster: Cluster, need: Requirement) -> LinkFact:
        nonlocal allowed
        limits = TopicLimits(cluster, TopicAdmin(cluster))
        new = Candidate(await _unused_name(cluster, link.topic_prefix, mirrors))
        defaults = await limits.defaults(new)
        if not defaults:
            return Unchecked(need, f"the cluster does not show the settings that a topic {new.name} would have")
        theirs = (await TopicAdmin(remote).settings_of_each(sources))[0] if remote is not None else {}
        allowed = AllowedSettings(theirs, await limits.max_bytes_of_new(new) or whole_number(defaults.get(MAX_BYTES)))
        allowed = allowed._replace(allows_gaps=await limits.allows(new, NEEDED_FOR_GAPS))
        with suppress(BrokerRefusedError):  # The events topic does not exist, or the engine may not change it.
            change = {CLEANUP_POLICY: HEAD_SETTINGS[CLEANUP_POLICY]}
            allowed = allowed._replace(allows_policy_change=await limits.allows_change(events_topic, change))
        if any(map(is_tiered, theirs.values())):
            allowed = allowed._replace(allows_tiering=await limits.allows(new, {TIERED: "true"}))
        combinations = _combinations(link, theirs, defaults)
        tried = [(needed, await limits.not_allowed(new, needed)) for needed in combinations[:_MAX_COMBINATIONS]]
        return RefusedSettings(tried, len(combinations), defaults)

    refused = await local.observe(TOPIC_SETTINGS, probe)
    return [refused] if allowed is None else [refused, allowed]


async def _unused_name(cluster: Cluster, prefix: str, names: Sequence[str]) -> str:
    """Return the name of a topic that does not exist, and that the engine is most likely allowed to create."""
    found = await cluster.topics(names) if names else {}
    unused = (name for name in names if name not in found or found[name].error == Code.UNKNOWN_TOPIC_OR_PARTITION)
    return next(unused, unused_name_like(names[0]) if names else f"{prefix}{ENGINE_PREFIX}check"[:MAX_TOPIC_NAME])


def _combinations(link: Link, theirs: Mapping[str, Settings], defaults: Settings) -> list[Settings]:
    """Return the different settings that mirror topics need beyond the defaults of the cluster."""
    found: list[Settings] = []
    for source in theirs.values() or [{}]:
        include = link.topic_config_sync.include
        wanted = mirror_settings(source, known=defaults, include=include, overrides={}, replication_factor=1)
        # The size is tried separately, and the replication factor is not known yet.
        needed = differing(
            wanted, {**defaults, **{key: wanted.get(key, "") for key in (MAX_BYTES, "min.insync.replicas")}}
        )
        if needed not in found:
            found.append(needed)
    return found
