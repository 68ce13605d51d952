"""Which retention a topic has after a failback: never a shorter one than either of its two sides had. Pure."""

from collections.abc import Collection, Mapping
from math import inf

from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.model.topic_settings import RETENTION, retention_of, synced_names


def raised_to(own: Mapping[str, str], other: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of a topic, with each limit of its retention raised to that in other settings."""
    both = [name for name in RETENTION if name in own and name in other]
    return {**own, **{name: other[name] for name in both if _limit(other[name]) > _limit(own[name])}}


def synced_retention(settings: Mapping[str, str], include: Collection[str]) -> dict[str, str]:
    """Return the retention of a topic as far as its link synchronizes it. A user wants the rest to differ."""
    return {name: value for name, value in retention_of(settings).items() if name in synced_names(include)}


def _limit(value: str) -> float:
    number = whole_number(value, -1)
    return number if number >= 0 else inf
