"""Topic configs that keep the cleaner away from a compacted topic during a replay. Pure.

A held value is the owner's value plus a mark, which also says whether the owner had set it explicitly. So a hold can be
taken back without a stored copy, and every reader of the configs sees those of the owner. Otherwise a sync, a failover or a
failback would take the hold for the owner's choice, and keep it for ever.
"""

from collections.abc import Mapping
from typing import NamedTuple

from clusterlink_engine.model.numbers import whole_number


class _Marks(NamedTuple):
    default: int
    explicit: int


# A broker refuses a minimum above the maximum, so both are raised.
_MARKS = {"min.compaction.lag.ms": _Marks(4001, 4002), "max.compaction.lag.ms": _Marks(4003, 4004)}

LAGS = tuple(_MARKS)

# Unit of the marks. Lags from this value on are thousands of years, and need no hold.
_LIMIT = 10**15

Settings = Mapping[str, str]


def holding(effective: Settings, explicit: Settings) -> dict[str, str]:
    """Return the changes that hold the cleaner of a topic with these configs of its owner."""
    changes = {}
    for name in LAGS:
        lag = whole_number(effective.get(name), _LIMIT)
        if lag < _LIMIT:
            mark = _MARKS[name].explicit if name in explicit else _MARKS[name].default
            changes[name] = str(mark * _LIMIT + lag)
    return changes


def releasing(stored: Settings) -> dict[str, str | None]:
    """Return the changes that end a hold. `stored` are the configs as a broker has them, and None is its default."""
    return {name: lag if is_explicit else None for name, (lag, is_explicit) in _held(stored).items()}


def without_hold(effective: dict[str, str], explicit: dict[str, str]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the effective and the explicit configs of a topic as its owner has chosen them."""
    for name, (lag, is_explicit) in _held(explicit).items():
        effective = effective | {name: lag}
        others = {other: value for other, value in explicit.items() if other != name}
        explicit = others | {name: lag} if is_explicit else others
    return effective, explicit


def _held(stored: Settings) -> dict[str, tuple[str, bool]]:
    """Return the owner's value of each held config, and whether it was explicit."""
    held = {}
    for name in LAGS:
        mark, lag = divmod(whole_number(stored.get(name), 0), _LIMIT)
        if mark in _MARKS[name]:
            held[name] = str(lag), mark == _MARKS[name].explicit
    return held
