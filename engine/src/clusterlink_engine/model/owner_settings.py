"""Which settings a mirror topic keeps as explicit ones when it becomes a normal topic. Pure.

A mirror has an explicit value for each synchronized setting. If these stayed, later changes of the brokers' defaults would
miss the topic, and the tool that manages it would show drift. So a setting stays explicit only if the topic's owner has set
it, or if the default of the cluster would change the topic.
"""

from collections.abc import Collection, Mapping

from pydantic import Field

from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.topic_settings import (
    ALWAYS,
    CONFIGURABLE,
    IN_SYNC,
    in_sync_while_mirrored,
    is_mirror,
    raised_to_legal,
    same_value,
)

_SYNCED = ALWAYS | CONFIGURABLE

# A mirror may have other values for these than its source, because of its replicas or its version of Kafka.
_ADAPTED = (IN_SYNC, "segment.bytes")


class SourceSettings(Stored):
    """Settings of a source at the end of a promote or reverse."""

    explicit: tuple[str, ...]
    adapted: dict[str, str]
    """Its values of the settings that a mirror may have adapted."""

    @classmethod
    def of(cls, effective: Mapping[str, str], explicit: Mapping[str, str]) -> "SourceSettings":
        """Describe a source. If it is a mirror itself, an engine has made all its settings explicit."""
        names = () if is_mirror(explicit) else sorted(explicit.keys() & _SYNCED)
        return cls(explicit=tuple(names), adapted={name: effective[name] for name in _ADAPTED if name in effective})


class FormerSettings(Stored):
    """Settings that a topic had as a source, before a restore or a reverse made it the mirror."""

    defaults: dict[str, str] = Field(default_factory=dict)
    """Values of the settings that its owner had not set. Empty for one that is unknown."""
    adapted: dict[str, tuple[str, str]] = Field(default_factory=dict)
    """Value that mirroring has given the other topic, and its own one, where they differ."""

    @classmethod
    def of(
        cls,
        effective: Mapping[str, str],
        explicit: Collection[str],
        *,
        other: Mapping[str, str],
        other_replicas: int,
        names: Collection[str],
    ) -> "FormerSettings":
        """Describe a topic, whose former mirror has the settings `other`. Only the defaults of `names` are kept."""
        given = raised_to_legal(effective, other)
        if IN_SYNC in effective:
            given[IN_SYNC] = in_sync_while_mirrored(effective[IN_SYNC], other_replicas)
        adapted = {
            name: (value, effective[name])
            for name, value in given.items()
            if value == other.get(name) and value != effective[name]
        }
        unset = sorted(_SYNCED.intersection(names).difference(explicit))
        return cls(defaults={name: effective.get(name, "") for name in unset}, adapted=adapted)


def unadapted(source: SourceSettings, former: FormerSettings, replicas: int) -> dict[str, str]:
    """Return the values that the owner has chosen for the settings that mirroring has adapted, on either way.

    For example, production has min.insync.replicas=2, and its standby has 1, because it has one replica. Unless the owner
    has changed that value there, production gets 2 back.
    """
    values = {IN_SYNC: source.adapted[IN_SYNC]} if IN_SYNC in source.adapted else {}
    values |= {name: own for name, (given, own) in former.adapted.items() if source.adapted.get(name) == given}
    if IN_SYNC in values:
        values[IN_SYNC] = str(min(whole_number(values[IN_SYNC], 1), replicas))
    return values


def only_repeating(
    settings: Mapping[str, str | None], defaults: Mapping[str, str], chosen: Collection[str]
) -> set[str]:
    """Return the settings that repeat a default, although no owner has chosen them."""
    return {
        name
        for name, value in settings.items()
        if value is not None and name not in chosen and name in defaults and same_value(value, defaults[name])
    }
