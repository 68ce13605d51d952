"""Checks of the limits that the local cluster has for the settings of mirror topics."""

from collections.abc import Collection, Mapping, Sequence

from clusterlink_engine.admin.topic_admin import Settings, TopicAdmin
from clusterlink_engine.admin.topic_limits import NO_CEILING, Candidate, TopicLimits
from clusterlink_engine.checks.facts.link.cluster import ClusterCheck
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.grants import ENGINE_PREFIX
from clusterlink_engine.errors import BrokerRefusedError, Side
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.names import MAX_TOPIC_NAME
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.seeding_settings import HEAD_SETTINGS, NEEDED_FOR_GAPS
from clusterlink_engine.model.setting_limits import MAX_BYTES, TIERED, is_harmless, is_tiered
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, differing, mirror_settings
from clusterlink_engine.printable import some_of
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code

# The provider recognizes these rows by this text, and shows their warnings in a plan.
_NEEDED_BY = "settings of mirror topics"

# Maximum number of different combinations of settings to try, because each one can take dozens of requests.
_MAX_COMBINATIONS = 20


async def check_topic_limits(
    link: Link,
    sources: Sequence[str],
    mirrors: Sequence[str],
    events_topic: str,
    local: ClusterCheck,
    remote: ClusterCheck,
) -> list[Finding]:
    """Return the rows about the settings that the mirrors of these source topics need. No topic is changed."""
    rows: list[Finding] = []

    async def look(row: Requirement) -> Finding:
        assert local.cluster is not None  # noqa: S101 - `bounded` looks
        limits = TopicLimits(local.cluster, TopicAdmin(local.cluster))
        new = Candidate(await _unused_name(local.cluster, link.topic_prefix, mirrors))
        defaults = await limits.defaults(new)
        if not defaults:
            return row.found(
                "LINK_CHECK",
                Severity.UNKNOWN,
                f"the cluster does not show the settings that a topic {new.name} would have",
            )
        theirs = (await TopicAdmin(remote.cluster).settings_of_each(sources))[0] if remote.cluster is not None else {}
        rows.append(_size(await limits.max_bytes_of_new(new) or whole_number(defaults.get(MAX_BYTES)), theirs))
        rows.append(_gaps(allowed=await limits.allows(new, NEEDED_FOR_GAPS)))
        rows.extend(await _policy(limits, events_topic))
        if tiered := [topic for topic, settings in theirs.items() if is_tiered(settings)]:
            rows.append(_tiering(tiered, allowed=await limits.allows(new, {TIERED: "true"})))
        return await _settings(row, limits, new, _combinations(link, theirs, defaults), defaults)

    return [await local.bounded(_row("topic settings"), look), *rows]


async def _unused_name(cluster: Cluster, prefix: str, names: Sequence[str]) -> str:
    """Return the name of a topic that does not exist, and that the engine is most likely allowed to create."""
    found = await cluster.topics(names) if names else {}
    unused = (name for name in names if name not in found or found[name].error == Code.UNKNOWN_TOPIC_OR_PARTITION)
    return next(unused, f"{names[0][:200] + '-' if names else prefix}{ENGINE_PREFIX}check"[:MAX_TOPIC_NAME])


def _combinations(link: Link, theirs: Mapping[str, Settings], defaults: Settings) -> list[Settings]:
    """Return the different settings that mirror topics need beyond the defaults of the cluster."""
    found: list[Settings] = []
    for source in theirs.values() or [{}]:
        include = link.topic_config_sync.include
        wanted = mirror_settings(source, known=defaults, include=include, overrides={}, replication_factor=1)
        # The size has a row of its own, and the replication factor is not known yet.
        needed = differing(
            wanted, {**defaults, **{key: wanted.get(key, "") for key in (MAX_BYTES, "min.insync.replicas")}}
        )
        if needed not in found:
            found.append(needed)
    return found


async def _settings(
    row: Requirement, limits: TopicLimits, new: Candidate, needs: Sequence[Settings], defaults: Settings
) -> Finding:
    harmful: set[str] = set()
    harmless: set[str] = set()
    for needed in needs[:_MAX_COMBINATIONS]:
        refused = await limits.not_allowed(new, needed)
        present = {**defaults, **{key: value for key, value in needed.items() if key not in refused}}
        for key in refused:
            (harmless if is_harmless(key, needed[key], present) else harmful).add(f"{key}={needed[key]}")
    if harmful:
        return row.found(
            "LINK_CHECK",
            Severity.ERROR,
            f"the cluster rejects or ignores {some_of(sorted(harmful))}, so mirror topics may not keep the records of "
            "their sources; change the cluster's policy, or the setting at the source",
        )
    if harmless:
        return row.found(
            "LINK_CHECK",
            Severity.WARNING,
            f"the cluster rejects or ignores {some_of(sorted(harmless))}; mirror topics get its defaults instead, and "
            "lose no records",
        )
    is_partial = len(needs) > _MAX_COMBINATIONS
    return row.found(
        "LINK_CHECK",
        Severity.OK,
        f"only {_MAX_COMBINATIONS} of {len(needs)} combinations were checked" if is_partial else "",
    )


def _size(ceiling: int, theirs: Mapping[str, Settings]) -> Finding:
    row = _row(MAX_BYTES)
    if larger := sorted(topic for topic, settings in theirs.items() if whole_number(settings.get(MAX_BYTES)) > ceiling):
        return row.found(
            "LINK_CHECK",
            Severity.ERROR,
            f"the cluster allows at most {ceiling}, which is less than {some_of(larger)} may contain; mirroring stops at a "
            f"larger batch, so lower {MAX_BYTES} at the source",
        )
    return row.found("LINK_CHECK", Severity.OK, "" if ceiling == NO_CEILING else f"at most {ceiling}")


def _gaps(*, allowed: bool) -> Finding:
    row = _row("fast copy of compacted topics")
    if allowed:
        return row.found("LINK_CHECK", Severity.OK)
    return row.found(
        "LINK_CHECK",
        Severity.WARNING,
        "the cluster does not allow the settings with which it removes fillers, so the first copy of a compacted topic "
        "fills each gap offset by offset, which is slow for millions of offsets",
    )


async def _policy(limits: TopicLimits, events_topic: str) -> list[Finding]:
    """Try a change on the events topic. Return no row if it does not exist, or the engine may not change it."""
    row = _row(f"changes of {CLEANUP_POLICY}")
    try:
        if await limits.allows_change(events_topic, {CLEANUP_POLICY: HEAD_SETTINGS[CLEANUP_POLICY]}):
            return [row.found("LINK_CHECK", Severity.OK)]
    except BrokerRefusedError:
        return []
    detail = (
        "the cluster restricts them, so a mirror topic may not follow such a change of its source, and one that starts "
        "above offset 0 is SEEDING for about a minute"
    )
    return [row.found("LINK_CHECK", Severity.WARNING, detail)]


def _tiering(topics: Collection[str], *, allowed: bool) -> Finding:
    row = _row("tiered storage")
    if allowed:
        return row.found("LINK_CHECK", Severity.OK, some_of(sorted(topics)))
    return row.found(
        "LINK_CHECK",
        Severity.WARNING,
        f"the cluster does not allow {TIERED}=true, so its brokers need disks for all records of {some_of(sorted(topics))}",
    )


def _row(name: str) -> Requirement:
    return Requirement(name, Side.LOCAL, _NEEDED_BY)
