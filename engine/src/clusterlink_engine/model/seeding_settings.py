"""Settings that a mirror topic has while it contains fillers. `lifecycle.steps.seeding` and `gap_seeding` explain them."""

from collections.abc import Mapping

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

# Settings while a compacted topic has fillers in its gaps. Only its size closes a segment. A segment draws its jitter
# when it is created, and the broker subtracts it from `segment.ms`. So with ROLL_AT_ONCE, a batch closes the segment
# also if its timestamp is older than that of the segment's first batch, usually by hours.
COMPACTED_SETTINGS: Mapping[str, str] = {
    **NO_RETENTION,
    CLEANUP_POLICY: _BOTH,
    "max.compaction.lag.ms": _NEVER,
    "min.cleanable.dirty.ratio": "0.5",
    "segment.ms": _NEVER,
    "segment.bytes": str(1 << 30),
    "segment.jitter.ms": str(24 * 3600 * 1000),
}

# Settings with which the next append closes a segment. 1 MiB is the minimum that Kafka 4 allows.
ROLL_AT_ONCE: Mapping[str, str] = {"segment.ms": "1", "segment.bytes": str(1 << 20)}

# Settings with which the cleaner takes each closed segment.
CLEAN_AT_ONCE: Mapping[str, str] = {"min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0"}

# A cluster that does not allow these settings would never remove fillers from gaps.
NEEDED_FOR_GAPS: Mapping[str, str] = {**COMPACTED_SETTINGS, **ROLL_AT_ONCE, **CLEAN_AT_ONCE}

# Settings that return to the cluster's defaults after seeding, unless the link synchronizes them.
TEMPORARY = frozenset(HEAD_SETTINGS.keys() | NEEDED_FOR_GAPS.keys()) - {CLEANUP_POLICY, *NO_RETENTION}


def trimmable(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the `cleanup.policy` that is closest to that of these settings, and with which a head can be deleted."""
    return {CLEANUP_POLICY: _BOTH if has_policy(settings, "compact") else "delete"}
