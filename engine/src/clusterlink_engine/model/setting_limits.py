"""Rules for settings that the cluster of a mirror topic may not allow: which ones matter, and tiered storage."""

from collections.abc import Mapping

from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, has_policy, same_value

MAX_BYTES = "max.message.bytes"

TIERED = "remote.storage.enable"
_LOCAL_RETENTION = ("local.retention.ms", "local.retention.bytes")
TIERING = (TIERED, *_LOCAL_RETENTION)

TUNING = frozenset(
    {
        "file.delete.delay.ms",
        "flush.messages",
        "flush.ms",
        "index.interval.bytes",
        "message.downconversion.enable",
        "min.cleanable.dirty.ratio",
        "preallocate",
        "segment.bytes",
        "segment.index.bytes",
        "segment.jitter.ms",
        "segment.ms",
        *_LOCAL_RETENTION,
    }
)
"""Settings that say how brokers store records, and not which records a topic must keep."""

# With a higher value of these, compaction keeps more records.
_KEEPING = ("delete.retention.ms", "min.compaction.lag.ms")


def is_harmless(name: str, wanted: str, present: Mapping[str, str]) -> bool:
    """Return whether a topic with the `present` settings keeps all records that it would keep with a wanted value."""
    if name in TUNING or same_value(present.get(name, ""), wanted):
        return True
    is_compacted = has_policy(present, "compact")
    if name in _KEEPING:
        return not is_compacted or whole_number(present.get(name)) >= whole_number(wanted)
    if name == CLEANUP_POLICY:
        is_unlimited = present.get("retention.ms") == present.get("retention.bytes") == "-1"
        return is_compacted and is_unlimited and same_value(wanted, "compact")
    return name == "max.compaction.lag.ms" and not is_compacted


def is_tiered(settings: Mapping[str, str]) -> bool:
    """Return whether a topic uses tiered storage (KIP-405)."""
    return same_value(settings.get(TIERED, ""), "true")


def tiering(source: Mapping[str, str], overrides: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that make a mirror topic tiered like its source. Empty if its own settings decide that."""
    if not is_tiered(source) or TIERED in overrides:
        return {}
    local = {name: str(whole_number(source[name], -2)) for name in _LOCAL_RETENTION if name in source}
    return {TIERED: "true"} | {name: value for name, value in local.items() if name not in overrides}
