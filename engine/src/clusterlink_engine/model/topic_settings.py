"""Rules for the settings of a mirror topic: synchronized from the source, forced by mirroring, or its own.

The groups are those of Cluster Linking. `ALWAYS` settings follow the source. `CONFIGURABLE`
settings do so if the link includes them, which is the default. All others are independent. The
settings that mirroring needs override all of them.
"""

import re
from collections.abc import Collection, Mapping
from decimal import Decimal
from math import inf

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.numbers import whole_number

MAX_DECOMPRESSED = "max.decompressed.message.bytes"

ALWAYS = frozenset(
    {
        "cleanup.policy",
        MAX_DECOMPRESSED,
        "max.message.bytes",
        "message.timestamp.type",
        "message.timestamp.difference.max.ms",
    }
)

CONFIGURABLE = frozenset(
    {
        "compression.type",
        "delete.retention.ms",
        "file.delete.delay.ms",
        "flush.messages",
        "flush.ms",
        "index.interval.bytes",
        "max.compaction.lag.ms",
        "message.downconversion.enable",
        "message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms",
        "min.cleanable.dirty.ratio",
        "min.compaction.lag.ms",
        "min.insync.replicas",
        "preallocate",
        "retention.bytes",
        "retention.ms",
        "segment.bytes",
        "segment.index.bytes",
        "segment.jitter.ms",
        "segment.ms",
        "unclean.leader.election.enable",
    }
)

# Settings that every Kafka version from 3.3 to 4.3 has. The others were added in 3.6 or 4.2.2, or removed in
# 4.0.
COMMON = (ALWAYS | CONFIGURABLE) - {
    MAX_DECOMPRESSED,
    "message.downconversion.enable",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
}

# One millisecond less than the maximum, which Kafka and many tools use as "no limit". It has the
# same effect, but no other topic has this value, so it also marks mirror topics (`is_mirror`).
_UNLIMITED = "9223372036854775806"

# Settings that keep a mirror exact. Compression: batches are stored unchanged. Timestamps: old and
# new ones are accepted (the default of after.max is one hour on 4.x). Retention: the mirror would
# delete its own old records, so its log start follows the source instead. Size: the source may have
# batches from a time when larger ones were allowed. Unclean leader elections would lose
# acknowledged offsets.
FORCED: Mapping[str, str] = {
    "compression.type": "producer",
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": _UNLIMITED,
    "message.timestamp.after.max.ms": _UNLIMITED,
    "message.timestamp.difference.max.ms": _UNLIMITED,
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "max.message.bytes": "2147483647",
    MAX_DECOMPRESSED: "2147483639",  # The highest value that Kafka accepts, and its default.
    "unclean.leader.election.enable": "false",
}

# Each of these settings marks a mirror topic on its own, because a policy of the cluster may reject
# some forced settings, and Kafka versions support different ones.
_MARKS = frozenset(name for name, value in FORCED.items() if value == _UNLIMITED)

# The marks also carry the retention that the topic would have as a normal topic: each is lower by that value plus one,
# times `_STEP`, which makes it unlikely that a large number of a user looks like a mark.
# Kafka has no other place for it, and an engine that mirrors this mirror sees nothing but its settings.
_CARRIED: Mapping[str, str] = {
    "message.timestamp.difference.max.ms": "retention.ms",
    "message.timestamp.after.max.ms": "retention.ms",
    "message.timestamp.before.max.ms": "retention.bytes",
}
_STEP = 1009
_LOWEST_MARK = 2**62
_MARK_VALUES = range(int(_UNLIMITED), _LOWEST_MARK, -_STEP)

# A topic in a drill has this value in one of `_MARKS`. It limits nothing, and is none of `_MARK_VALUES`.
_IN_DRILL = "9223372036854775805"

# A mirror topic without `_MARKS` still has these, and no other topic has this combination. Retention is left out, because
# other tools tend to change it.
_TYPICAL = ("compression.type", "max.message.bytes", "message.timestamp.type")

# Without these settings, a topic is not a mirror topic, regardless of its size limit.
_OF_MIRRORS = _MARKS | {"compression.type", "message.timestamp.type"}


CLEANUP_POLICY = "cleanup.policy"
IN_SYNC = "min.insync.replicas"
RETENTION = ("retention.ms", "retention.bytes")

BLOCK: Mapping[str, str] = {"max.message.bytes": "78"}
"""Settings with which a reversal blocks the producers of a source for some seconds.

This is the size of a control batch, so that open transactions can still end. A batch with one record of a
few bytes is accepted too, and is detected like other new records of producers.
"""

FINAL_BLOCK: Mapping[str, str] = {**BLOCK, "compression.type": "gzip"}
"""Settings that block all producers of a topic that is about to be deleted.

A broker compresses each batch, and then checks its size again. With the framing of gzip, even an empty record needs more
than 78 bytes. Control batches are not compressed. A lower limit would refuse them, and leave a transaction open for good.
"""

# Values with which none of these settings can be the reason why a broker rejects a batch. A mirror
# topic gets them until the batch is written.
ALLOWING: Mapping[str, str] = {
    CLEANUP_POLICY: "delete",
    "segment.bytes": "1073741824",
    "max.message.bytes": FORCED["max.message.bytes"],
    MAX_DECOMPRESSED: FORCED[MAX_DECOMPRESSED],
    "message.timestamp.type": FORCED["message.timestamp.type"],
    "message.timestamp.before.max.ms": _UNLIMITED,
    "message.timestamp.after.max.ms": _UNLIMITED,
    "message.timestamp.difference.max.ms": _UNLIMITED,
}

# The topic's own values of these settings are stored. Mirroring overrides or delays them, or they
# show which records a mirror may have lost while another client had changed them.
_REMEMBERED = FORCED.keys() | {CLEANUP_POLICY, "delete.retention.ms", "min.compaction.lag.ms"}

# Lowest valid values of the settings whose limits changed between Kafka 3.3 and 4.3 (KIP-1030,
# Kafka 4.0).
_LOWEST_SINCE_4: Mapping[str, int] = {"segment.bytes": 1024 * 1024}

# Kafka 4.0 removed this setting (KIP-724), so a cluster that has it is older.
_UNTIL_3 = "message.downconversion.enable"

# Longest value of a synchronized setting. Kafka accepts no longer one for any of them, but a remote cluster may
# send them.
_LONGEST = 1000

_NUMBER = re.compile(r"[+-]?\d{1,30}(\.\d{0,30})?([eE][+-]?\d{1,3})?")


def same_value(value: str, other: str) -> bool:
    """Return whether Kafka treats two values of a topic setting as equal, for example `0.50` and `0.5`."""
    return value == other or _meaning(value) == _meaning(other)


def _meaning(value: str) -> object:
    if len(value) > _LONGEST:
        return value
    text = value.strip()
    if _NUMBER.fullmatch(text):
        return Decimal(text)
    if text.lower() in ("true", "false"):
        return text.lower()
    return frozenset(part.strip() for part in text.split(",")) - {""}


def differing(wanted: Mapping[str, str], present: Mapping[str, str]) -> dict[str, str]:
    """Return the wanted settings whose current values are not equivalent."""
    return {name: value for name, value in wanted.items() if not same_value(present.get(name, ""), value)}


def has_policy(settings: Mapping[str, str], policy: str) -> bool:
    """Return whether the `cleanup.policy` of a topic contains `compact` or `delete`."""
    return policy in [part.strip() for part in settings.get(CLEANUP_POLICY, "").split(",")]


def allows(settings: Mapping[str, str], names: Collection[str]) -> bool:
    """Return whether none of these settings can be the reason why a broker rejects a batch."""
    return all(name not in settings or _allows(name, settings[name]) for name in names)


def _allows(name: str, value: str) -> bool:
    if name in _MARKS:
        return whole_number(value) >= _LOWEST_MARK
    if name == "segment.bytes":
        return whole_number(value) >= int(ALLOWING[name])
    return same_value(value, ALLOWING[name])


def raised_to_legal(settings: Mapping[str, str], known: Collection[str]) -> dict[str, str]:
    """Return the settings whose values are below the minimum of a cluster, with the lowest valid values.

    Args:
        settings: Settings of a source topic, possibly from an older Kafka version.
        known: Names of the topic settings that the cluster supports.
    """
    if _UNTIL_3 in known:
        return {}
    return {
        name: str(lowest)
        for name, lowest in _LOWEST_SINCE_4.items()
        if 0 <= whole_number(settings.get(name), -1) < lowest
    }


def own_settings(desired: Mapping[str, str], known: Collection[str]) -> dict[str, str | None]:
    """Return the settings that a mirror topic gets when it becomes a normal topic. None means the default.

    Args:
        desired: Value of `MirrorTopic.desired`.
        known: Names of the topic settings that the cluster supports.
    """
    own: dict[str, str | None] = {name: None for name in sorted(FORCED) if name in known}
    return own | {name: value for name, value in desired.items() if name in known}


def is_mirror(own: Mapping[str, str]) -> bool:
    """Return whether a topic is a mirror topic of any engine, judged by its own settings.

    The settings are replaced when the topic is promoted or failed over.
    """
    return _is_marked(own) or all(own.get(name) == FORCED[name] for name in _TYPICAL)


def drill_mark(known: Collection[str]) -> dict[str, str]:
    """Return the setting by which other engines see that a topic is in a drill. `known` are those of its cluster."""
    names = [
        name for name in ("message.timestamp.before.max.ms", "message.timestamp.difference.max.ms") if name in known
    ]
    return dict.fromkeys(names[:1], _IN_DRILL)


def has_drill_mark(settings: Mapping[str, str]) -> bool:
    """Return whether a topic is in a drill of any engine, so that its new records and offsets are test data."""
    return any(settings.get(name) == _IN_DRILL for name in _MARKS)


def belongs_to_a_link(own: Mapping[str, str]) -> bool:
    """Return whether a topic is a mirror of any engine, or will be one again after its drill."""
    return is_mirror(own) or has_drill_mark(own)


def is_chained(desired: Mapping[str, str]) -> bool:
    """Return whether a mirror topic's source is a mirror itself, or in a drill. See `desired_settings` for the argument."""
    # The mirror of a normal topic always gets this setting from its source.
    return bool(desired) and "message.timestamp.type" not in desired


def _is_marked(settings: Mapping[str, str]) -> bool:
    return bool(_carried(settings))


def _carried(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the retention in the marks of a mirror topic. Empty for a normal topic."""
    values = [(limit, whole_number(settings.get(mark))) for mark, limit in _CARRIED.items()]
    return {limit: str(_MARK_VALUES.index(value) - 1) for limit, value in values if value in _MARK_VALUES}


def _marks(desired: Mapping[str, str]) -> dict[str, str]:
    """Return the marks of a mirror topic that gets these settings when it becomes a normal topic."""
    places = {mark: whole_number(desired.get(limit), -1) + 1 for mark, limit in _CARRIED.items()}
    return {mark: str(_MARK_VALUES[at if 0 <= at < len(_MARK_VALUES) else 0]) for mark, at in places.items()}


def check_include(include: Collection[str], field: str) -> None:
    """Raise InvalidArgumentError if a name is not a setting that can be synchronized."""
    for name in sorted(include):
        if name not in ALWAYS | CONFIGURABLE:
            raise InvalidArgumentError(
                f'The topic setting "{name}" cannot be synchronized; use {", ".join(sorted(ALWAYS | CONFIGURABLE))}.',
                field=field,
            )


def synced_names(include: Collection[str]) -> frozenset[str]:
    """Return the synchronized settings: `ALWAYS`, and those that the link includes (all if the list is empty)."""
    return ALWAYS | (frozenset(include) or CONFIGURABLE)


def check_overrides(config: Mapping[str, str], include: Collection[str], field: str) -> None:
    """Raise InvalidArgumentError if the link already synchronizes a setting of a mirror topic."""
    for name in config:
        if name in synced_names(include):
            way_out = "remove it here" if name in ALWAYS else "to set it here, remove it from the link's include list"
            raise InvalidArgumentError(
                f'The setting "{name}" is synchronized from the source topic (topic_config_sync of the link); '
                f"{way_out}.",
                field=f'{field}["{name}"]',
            )


def own_config(own: Mapping[str, str], *, include: Collection[str]) -> dict[str, str]:
    """Return the own settings of a topic that the link does not synchronize. The topic keeps them as a mirror."""
    return {name: value for name, value in sorted(own.items()) if name not in synced_names(include)}


def desired_settings(
    source: Mapping[str, str], *, include: Collection[str], overrides: Mapping[str, str]
) -> dict[str, str]:
    """Return the topic's own values of the settings that are stored. See `mirror_settings` for the arguments."""
    wanted = _synced(source, include)
    if _is_marked(source) or has_drill_mark(source):
        # The source is a mirror topic itself. If its marks were copied, the topic would be treated
        # as a mirror topic forever.
        wanted = {name: value for name, value in wanted.items() if name not in _OF_MIRRORS}
        # One that has a retention of its own shows it.
        wanted |= {name: value for name, value in _carried(source).items() if wanted.get(name) == FORCED[name]}
    return {name: value for name, value in sorted({**wanted, **overrides}.items()) if name in _REMEMBERED}


def retention_of(source: Mapping[str, str]) -> dict[str, str]:
    """Return the retention that the owner of a source topic has chosen, also if that topic is a mirror itself."""
    own = desired_settings(source, include=(), overrides={})
    return {name: own[name] for name in RETENTION if name in own}


def _synced(source: Mapping[str, str], include: Collection[str]) -> dict[str, str]:
    """Return the synchronized settings of a source topic, without impossible values."""
    return {name: source[name] for name in synced_names(include) if name in source and len(source[name]) <= _LONGEST}


def kept_retention(
    own: Mapping[str, str], source: Mapping[str, str], *, has_older_records: bool, retention_ms: int = 0
) -> dict[str, str]:
    """Return the retention that a topic keeps when it becomes the mirror of its former mirror. Empty to follow that one.

    Following would replace the retention that its owner chose, and delete the records that the other topic lacks. If the
    retention has had no effect, the result also has the policy that explains it.

    Args:
        own: Settings of the topic.
        source: Settings of its new source.
        has_older_records: Whether a partition starts before that of the new source.
        retention_ms: Retention that its user has chosen for it as a mirror, or 0. It applies unless it is shorter.
    """
    retention = {name: own[name] for name in RETENTION if name in own}
    kept = retention | ({CLEANUP_POLICY: "compact"} if is_only_compacted(own) else {})
    if retention_ms:
        present = whole_number(own.get("retention.ms"), -1)
        return kept if retention_ms > 0 and not 0 <= present <= retention_ms else {}
    return kept if has_older_records or differing(retention, source) else {}


def longer_than_default(
    names: Collection[str], source: Mapping[str, str], defaults: Mapping[str, str]
) -> dict[str, str]:
    """Return those of some retention settings of a source that keep more than the defaults. Unknown ones have no limit.

    After a failover the mirror may be the only copy, and no owner has chosen that a default deletes its records.
    """

    def limit(value: str | None) -> float:
        return number if (number := whole_number(value, -1)) >= 0 else inf

    longer = (name for name in names if name not in defaults or limit(source.get(name)) > limit(defaults[name]))
    return {name: source.get(name, FORCED[name]) for name in longer}


def is_only_compacted(settings: Mapping[str, str]) -> bool:
    """Return whether the retention of a topic has no effect."""
    return has_policy(settings, "compact") and not has_policy(settings, "delete")


def shortens_retention(before: Mapping[str, str], after: Mapping[str, str], desired: Mapping[str, str]) -> bool:
    """Return whether a mirror may delete records because its own retention changes.

    An empty retention means that of the source, which `desired` has as long as the mirror follows it.
    """
    old, new = (whole_number(own.get("retention.ms"), 0) for own in (before or desired, after))
    return before != after and new != -1 and not 0 < old <= new


def retention_while_mirrored(retention: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return the retention settings for a mirror with this own retention, if any, and these settings of its own.

    The mirror of a compacted topic may be `compact,delete` on a cluster that never changes a policy, and must keep its keys.
    """
    return {name: FORCED[name] for name in RETENTION} | ({} if is_only_compacted(own) else dict(retention))


def in_sync_while_mirrored(chosen: str | None, replication_factor: int) -> str:
    """Return `min.insync.replicas` of a mirror. With three replicas, a batch must survive the loss of a broker."""
    lowest = 2 if replication_factor >= 3 else 1
    return str(min(max(whole_number(chosen, 1), lowest), replication_factor))


def mirror_settings(
    source: Mapping[str, str],
    *,
    known: Collection[str],
    include: Collection[str],
    overrides: Mapping[str, str],
    replication_factor: int,
    retention: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Return the settings that a mirror topic must have while it is mirrored.

    Args:
        source: Effective settings of the source topic, including defaults.
        known: Names of the settings that the local cluster supports. Others are omitted, because
            versions differ.
        include: Names of the settings that the link synchronizes. Empty for the default.
        overrides: Settings of the mirror topic itself.
        replication_factor: Replication factor of the mirror topic, at least 1. It limits
            `min.insync.replicas`, which the topic could never satisfy otherwise.
        retention: Own retention of the mirror topic, if it has one.
    """
    wanted = _synced(source, include)
    wanted.update(raised_to_legal(wanted, known))
    wanted.update(overrides)
    wanted.update(FORCED)
    # Without a policy, the retention of the source has no effect, and brokers refuse to move the log start of the mirror.
    keeps_all = not wanted.get(CLEANUP_POLICY, "delete").strip()
    wanted.update(_marks({} if keeps_all else desired_settings(source, include=include, overrides=overrides)))
    if keeps_all and not retention:
        wanted[CLEANUP_POLICY] = "delete"
    wanted.update(retention_while_mirrored(retention or {}, wanted))
    wanted[IN_SYNC] = in_sync_while_mirrored(wanted.get(IN_SYNC), replication_factor)
    return {name: value for name, value in sorted(wanted.items()) if name in known}
