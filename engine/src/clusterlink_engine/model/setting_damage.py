"""Find out which records a mirror topic may have lost because another client changed its settings."""

from collections.abc import Mapping

from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.topic_settings import has_policy

_LIMITS = ("retention.ms", "retention.bytes")

_TIMESTAMPS = "message.timestamp.type"

# Minimum retention of tombstones and of replaced records in a compacted topic.
_LAGS = {
    "delete.retention.ms": "tombstones may be gone before consumers have read them",
    "min.compaction.lag.ms": "records that were replaced may be gone before consumers have read them",
}


def damage_of(name: str, own: Mapping[str, str], present: Mapping[str, str], source: Mapping[str, str]) -> str | None:
    """Return why records may be missing, judged by the settings that were found, or None if none are.

    Retention of a topic that is not compacted is ignored, because it moves the log start, which the
    engine compares anyway.

    Args:
        name: Name of the mirror topic, for the messages.
        own: Last stored settings of the topic itself (`MirrorTopic.desired`). Empty if none were
            stored yet.
        present: Current settings, which another client may have changed.
        source: Current settings of the source topic.
    """
    harms = []
    policy = own.get("cleanup.policy")
    if policy is None:
        return None
    is_compacted = has_policy(present, "compact")
    if is_compacted and not has_policy(own, "compact"):
        harms.append(_found("cleanup.policy", present, policy, "Kafka may have removed records that the source has"))
    limited = [limit for limit in _LIMITS if present.get(limit, "-1") != "-1"]
    if limited and has_policy(present, "delete") and not has_policy(own, "delete"):
        harms.append(_found("cleanup.policy", present, policy, f"{limited[0]} may have removed records"))
    if is_compacted and has_policy(own, "compact"):
        harms += [_found(lag, present, own[lag], harm) for lag, harm in _LAGS.items() if _is_lower(lag, present, own)]
    if present.get(_TIMESTAMPS) == "LogAppendTime":
        harms.append(_found(_TIMESTAMPS, present, "CreateTime", "records may have the timestamp of the copy"))
    what = f"Another client changed settings of the mirror topic: {'; '.join(harms)}."
    if not harms:
        if not is_compacted or has_policy(source, "compact"):
            return None
        what = (
            "The source topic is no longer compacted. Until now, the two clusters compacted their topics "
            "independently, so they removed different records."
        )
    return (
        f"{what} Compare it with `clusterlink verify`. If records are missing, copy it again with `clusterlink "
        f"mirror rebuild {name}`."
    )


def _found(setting: str, present: Mapping[str, str], own: str, harm: str) -> str:
    return f'{setting} was "{present[setting]}" instead of "{own}", so {harm}'


def _is_lower(setting: str, present: Mapping[str, str], own: Mapping[str, str]) -> bool:
    return 0 <= whole_number(present.get(setting), -1) < whole_number(own.get(setting), -1)
