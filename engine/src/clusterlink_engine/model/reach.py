"""Judge which engine processes are cut off from a remote cluster that others reach. This module is pure.

Only a difference between processes counts. If a broker is down, all of them miss it, and no work moves.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple

ALL_BROKERS = -1
"""Stands for the brokers of a cluster from which a process has never had a response."""

# Processes notice an outage, or its end, up to some seconds apart.
_STEADY_SECONDS = 8.0

# A broker that stops closes its connections, so all processes notice that within this time.
_SHOWN_SECONDS = 2.0

_MANY = 1000

# Time after which work returns to a process, so that a network that comes and goes does not move it to and fro.
_AWAY_SECONDS = 60.0


class BrokerReach(NamedTuple):
    """Brokers of a remote cluster that a process reaches and misses, unchanged for some seconds, and why it misses them."""

    reached: Collection[int] = ()
    missed: Collection[int] = ()
    seconds: float = 0.0
    error: str = ""

    def misses_any(self, other: "BrokerReach") -> bool:
        """Return whether another process reaches a broker that this one misses."""
        return any(node in self.missed or ALL_BROKERS in self.missed for node in other.reached)

    def is_worse(self, other: "BrokerReach") -> bool:
        """Return whether another process reaches all that this one reaches, and more."""
        return self.misses_any(other) and not other.misses_any(self)


Sights = Mapping[str, BrokerReach]
"""Sights of one process by link. Links that it has not tried yet are missing."""


class CutOff(NamedTuple):
    """Process that misses brokers of a link's remote cluster which another one reaches. `is_up` if that misses none."""

    host: str
    link: str
    sight: BrokerReach
    reached_from: str
    is_up: bool


def better(own: BrokerReach, link: str, others: Mapping[str, Sights], *, is_steady: bool = False) -> list[str]:
    """Return the processes that reach a remote cluster better. With `is_steady`, only if that has lasted."""
    least = _STEADY_SECONDS if is_steady else 0
    found = ((member, sights[link]) for member, sights in others.items() if link in sights)
    return [member for member, other in found if own.is_worse(other) and min(own.seconds, other.seconds) >= least]


def differences(all_sights: Mapping[str, Sights], hosts: Mapping[str, str]) -> list[CutOff]:
    """Return what `status` shows, once for each host and link. `hosts` has the host of each process."""
    found = {}
    for member, sights in all_sights.items():
        for link, sight in sights.items():
            others = [(len(all_sights[other][link].missed), hosts[other]) for other in better(sight, link, all_sights)]
            if others and sight.seconds >= _SHOWN_SECONDS:
                missed, host = min(others)
                found[hosts[member], link] = CutOff(hosts[member], link, sight, host, is_up=not missed)
    return list(found.values())


def misses(sights: Sights, *, has_looked: bool) -> int:
    """Return a number that is higher the less a process reaches. One that has not looked yet may reach nothing."""
    counts = (_MANY if ALL_BROKERS in sight.missed else len(sight.missed) for sight in sights.values())
    return sum(counts) if has_looked else _MANY**2


def is_undecided(own: Sights, links: Collection[str], all_sights: Mapping[str, Sights]) -> bool:
    """Return whether it is too early to say for which links a new process can work."""
    return any(
        link not in own
        or (better(own[link], link, all_sights) and not better(own[link], link, all_sights, is_steady=True))
        for link in links
    )


def better_leader(own: Sights, candidates: Mapping[str, Sights]) -> str:
    """Return a process that reaches one remote cluster better than the leader, and none worse. Empty if there is none."""
    found = (member for link, sight in own.items() for member in better(sight, link, candidates, is_steady=True))
    return next(
        (
            member
            for member in found
            if not any(sight.misses_any(own.get(link, BrokerReach())) for link, sight in candidates[member].items())
        ),
        "",
    )


class Reach:
    """Links for which processes get no work."""

    def __init__(self) -> None:
        self._away_until: dict[tuple[str, str], float] = {}

    def cut_off(self, all_sights: Mapping[str, Sights], local: Collection[str], now: float) -> set[tuple[str, str]]:
        """Return member id and link of each such case. `local` are the processes near the local cluster."""
        worse = {
            (member, link)
            for member, sights in all_sights.items()
            for link, sight in sights.items()
            if better(sight, link, all_sights, is_steady=True)
        }
        away = {key: until for key, until in self._away_until.items() if until > now}
        away = self._away_until = away | dict.fromkeys(worse, now + _AWAY_SECONDS)
        # One that has recovered is needed at once if no other is left.
        return worse | {(member, link) for member, link in away if any((other, link) not in away for other in local)}
