"""Find missing permissions of links before a sync, a promote or a reverse fails because of them."""

import asyncio
import logging
from collections.abc import Collection, Sequence
from typing import NamedTuple

from clusterlink_engine.errors import ClusterlinkError
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.model.links import Link
from clusterlink_engine.preflight.link_check import DEFAULT_SECONDS
from clusterlink_engine.preflight.report import AUTHENTICATION, Check, Status
from clusterlink_engine.state.view import View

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
        missing: Rows of missing permissions.
        next_at: Time of the next check on the clock of the event loop.
        interval: Seconds between the last check and the next one.
    """

    link: Link
    missing: Sequence[Check]
    next_at: float
    interval: float = 0.0


class PermissionWatch:
    """Checks the permissions of all links from time to time, and remembers which are missing."""

    def __init__(self, links: Links, view: View) -> None:
        self._links = links
        self._view = view
        self._results: dict[str, _Result] = {}

    def missing(self, link: str) -> Sequence[Check]:
        """Return the permissions that a link lacked at the last check."""
        result = self._results.get(link)
        return result.missing if result is not None else ()

    async def check(self, name: str, topics: Collection[str], seconds: float) -> Sequence[Check]:
        """Check a link. See `Links.check`.

        The result is remembered, unless `topics` names further topics, which can need more permissions.
        """
        link = self._links.get(name)
        rows = await self._links.check(name, topics, seconds)
        if not topics:
            unknown = {_key(row) for row in rows if row.status is Status.UNKNOWN}
            before = [row for row in self.missing(name) if _key(row) in unknown]
            missing = [*before, *(row for row in rows if row.status is Status.MISSING and _is_permission(row))]
            interval = _INTERVAL_SECONDS
            if missing:
                is_known = set(map(_key, missing)) == set(map(_key, self.missing(name)))
                doubled = 2 * self._results[name].interval if is_known else 0.0
                interval = min(max(doubled, _MISSING_SECONDS), _INTERVAL_SECONDS)
            self._results[name] = _Result(link, missing, _now() + interval, interval)
        return rows

    async def run(self) -> None:
        """Check all links, one after the other, again and again."""
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            links = dict(self._view.links)
            for gone in self._results.keys() - links.keys():
                del self._results[gone]
            for name, link in links.items():
                result = self._results.get(name)
                if result is None or result.link.link_id != link.link_id:
                    self._results[name] = _Result(link, (), _now() + _FIRST_SECONDS)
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


def _is_permission(row: Check) -> bool:
    """Return whether a row is about a permission or the login. The state of the link shows other problems.

    It does not show a password that has expired, because existing connections continue.
    """
    return bool(row.command) or row.name == AUTHENTICATION


def _key(row: Check) -> tuple[str, str, str]:
    return row.name, row.side, row.needed_by


def _now() -> float:
    return asyncio.get_running_loop().time()
