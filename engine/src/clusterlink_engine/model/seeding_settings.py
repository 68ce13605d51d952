"""Settings that a mirror topic has while it contains fillers. `lifecycle.steps.seeding` and `gap_seeding` explain them."""

from collections.abc import Mapping

from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, has_policy

_NO_LIMIT = "-1"

# Brokers delete records on request only if the policy contains `delete`.
_BOTH = "compact,delete"

# Settings with which brokers delete no records because of their age or size.
NO_RETENTION: Mapping[str, str] = {"retention.ms": _NO_LIMIT, "retention.bytes": _NO_LIMIT}

# Settings with which brokers delete the files of a head soon. Its fillers are at least 50 years old, and need no
# compaction. Seeding also works without them.
HEAD_SETTINGS: Mapping[str, str] = {
    CLEANUP_POLICY: _BOTH,
    "retention.ms": str(50 * 365 * 24 * 3600 * 1000),
    "min.cleanable.dirty.ratio": "1",
}

_NEVER = str(2**63 - 1)

# Bounds of the jitter, and Kafka's default of `segment.ms`.
_MIN_JITTER_MS, _MAX_JITTER_MS = 600_000, 24 * 3600 * 1000
_SEGMENT_MS = 7 * 24 * 3600 * 1000

# Settings while a compacted topic has fillers in its gaps. Only its size closes a segment. See `filling_settings`.
COMPACTED_SETTINGS: Mapping[str, str] = {
    **NO_RETENTION,
    CLEANUP_POLICY: _BOTH,
    "max.compaction.lag.ms": _NEVER,
    "min.cleanable.dirty.ratio": "0.5",
    "segment.ms": _NEVER,
    "segment.bytes": str(1 << 30),
    "segment.jitter.ms": str(_MAX_JITTER_MS),
}

# Settings with which the next append closes a segment. A small `segment.bytes` would help too, but a follower stops
# replicating for good if one fetch brings more than that.
ROLL_AT_ONCE: Mapping[str, str] = {"segment.ms": "1"}

# Settings with which the cleaner takes each closed segment.
CLEAN_AT_ONCE: Mapping[str, str] = {"min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0"}

# A cluster that does not allow these settings would never remove fillers from gaps.
NEEDED_FOR_GAPS: Mapping[str, str] = {**COMPACTED_SETTINGS, **ROLL_AT_ONCE, **CLEAN_AT_ONCE}

# Settings that return to the cluster's defaults after seeding, unless the link synchronizes them.
TEMPORARY = frozenset(HEAD_SETTINGS.keys() | NEEDED_FOR_GAPS.keys()) - {CLEANUP_POLICY, *NO_RETENTION}


def filling_settings(settings: Mapping[str, str]) -> dict[str, str]:
    """Return COMPACTED_SETTINGS for a topic that has these settings after its seeding.

    A segment draws its jitter when it is created, and the broker subtracts that from `segment.ms`. So with ROLL_AT_ONCE,
    a batch closes the segment also if it is older than the segment's first one. A segment that stays open keeps its
    jitter after the seeding, so that must be well below the topic's own `segment.ms`.
    """
    half = whole_number(settings.get("segment.ms"), _SEGMENT_MS) // 2
    return {**COMPACTED_SETTINGS, "segment.jitter.ms": str(min(max(half, _MIN_JITTER_MS), _MAX_JITTER_MS))}


def trimmable(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the `cleanup.policy` that is closest to that of these settings, and with which a head can be deleted."""
    return {CLEANUP_POLICY: _BOTH if has_policy(settings, "compact") else "delete"}
