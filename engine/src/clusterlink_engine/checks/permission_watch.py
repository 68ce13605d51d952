"""Find missing permissions of links before a sync, a promote or a reverse fails because of them."""

import asyncio
import logging
from collections.abc import Collection
from typing import NamedTuple

from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.checks.finding import Finding, Requirement, Severity
from clusterlink_engine.checks.link_check import DEFAULT_SECONDS, LinkCheck, Results
from clusterlink_engine.checks.permissions import AUTHENTICATION, Feature
from clusterlink_engine.model.links import Link
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

# The command line and the Terraform provider check a link before they create it, so the first check is not urgent.
_FIRST_SECONDS = 60.0

# A check takes some dozens of requests to each cluster.
_INTERVAL_SECONDS = 600.0

# First interval while a permission is missing. It doubles as long as the same ones are missing, because they may never be
# granted.
_MISSING_SECONDS = 60.0

_LOOK_SECONDS = 5.0


class _Result(NamedTuple):
    """Result of the last check of a link.

    Attributes:
        link: Link as it was checked.
        missing: Findings about missing permissions.
        next_at: Time of the next check on the clock of the event loop.
        interval: Seconds between the last check and the next one.
    """

    link: Link
    missing: Results
    next_at: float
    interval: float = 0.0


class PermissionWatch:
    """Checks the permissions of all links from time to time, and remembers which are missing."""

    def __init__(self, link_check: LinkCheck, state: StateStore) -> None:
        self._link_check = link_check
        self._state = state
        self._results: dict[str, _Result] = {}

    def missing(self, link: str) -> Results:
        """Return the permissions and logins that a link lacked at the last check."""
        result = self._results.get(link)
        return result.missing if result is not None else {}

    def missing_for_failback(self, link: str) -> list[str]:
        """Return the names of the missing permissions that a reverse or restore needs."""
        return [row.name for row in self.missing(link) if row.needed_by == Feature.FAILBACK]

    async def check(self, name: str, topics: Collection[str], seconds: float) -> Results:
        """Check a link. See `LinkCheck.check`.

        The result is remembered, unless `topics` names further topics, which can need more permissions.
        """
        link = self._state.link(name)
        results = await self._link_check.check(link, topics, seconds)
        if not topics:
            before = self.missing(name)
            unknown = {row for row, finding in results.items() if finding.severity is Severity.UNKNOWN}
            missing = {row: finding for row, finding in before.items() if row in unknown}
            missing |= {row: finding for row, finding in results.items() if _is_missing_permission(row, finding)}
            interval = _INTERVAL_SECONDS
            if missing:
                doubled = 2 * self._results[name].interval if missing.keys() == before.keys() else 0.0
                interval = min(max(doubled, _MISSING_SECONDS), _INTERVAL_SECONDS)
            self._results[name] = _Result(link, missing, _now() + interval, interval)
        return results

    async def run(self) -> None:
        """Check all links, one after the other, again and again."""
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            links = dict(self._state.links)
            for gone in self._results.keys() - links.keys():
                del self._results[gone]
            for name, link in links.items():
                result = self._results.get(name)
                if result is None or result.link.link_id != link.link_id:
                    self._results[name] = _Result(link, {}, _now() + _FIRST_SECONDS)
                elif result.link != link:
                    self._results[name] = _Result(link, result.missing, min(result.next_at, _now() + _MISSING_SECONDS))
                elif _now() >= result.next_at and not link.paused:
                    await self._try_to_check(link)

    async def _try_to_check(self, link: Link) -> None:
        try:
            await self.check(link.name, (), DEFAULT_SECONDS)
        except ClusterlinkError as error:
            log.info("cannot check the permissions of link %s: %s", link.name, error)
        except Exception:
            # A remote cluster may send data that no version of Kafka sends. The engine must not stop, because it has
            # other links.
            log.exception("unexpected error in the check of the permissions of link %s", link.name)
        else:
            return
        self._results[link.name] = _Result(link, self.missing(link.name), _now() + _INTERVAL_SECONDS)


def _is_missing_permission(row: Requirement, finding: Finding) -> bool:
    """Return whether a permission is missing or the login is refused. The state of the link shows other problems.

    It does not show a password that has expired, because existing connections continue.
    """
    return finding.severity is Severity.ERROR and (bool(finding.command) or row.name == AUTHENTICATION)


def _now() -> float:
    return asyncio.get_running_loop().time()
