"""The registries of one link, as long as its settings stay the same: one poll after the other."""

import time
from collections.abc import Awaitable, Callable
from dataclasses import replace

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.schemas import ids
from clusterlink_engine.schemas.concurrency import for_each
from clusterlink_engine.schemas.contexts import ContextPair, paired
from clusterlink_engine.schemas.copying import Outcome
from clusterlink_engine.schemas.coverage import Coverage
from clusterlink_engine.schemas.listing import Listing
from clusterlink_engine.schemas.modes import Modes
from clusterlink_engine.schemas.registry import RegistryClient, RegistryError
from clusterlink_engine.schemas.roles import LocalUse, Roles
from clusterlink_engine.sync.task import REGISTRY_UNAVAILABLE, REGISTRY_UNSUITABLE, TaskError


class Session:
    """Clients and caches for both registries.

    Attributes:
        link: The link at the start of the session.
        coverage: What each direction has copied.
        listing_requests: Number of requests with which the last poll has read the registries.
    """

    def __init__(self, link: Link, modes: Modes, local_cluster: str, may_write: Callable[[], Awaitable[bool]]) -> None:
        assert link.schema_sync is not None  # noqa: S101 - the task runs only with one
        self.link = link
        self.coverage = {direction: Coverage() for direction in Direction}
        self.listing_requests = 0
        self._sync = link.schema_sync
        self._modes = modes
        self._local_cluster = local_cluster
        self._registries = {side: RegistryClient.of(link, side, may_write) for side in Side}
        self._pairs: dict[tuple[str, str], ContextPair] = {}
        self._local_use: LocalUse | None = None

    async def close(self) -> None:
        """Close the connections."""
        for registry in self._registries.values():
            await registry.close()

    async def open_local(self, use: LocalUse) -> None:
        """Give the local registry the modes that its applications need. This does not depend on the remote one."""
        local, modes = self._registries[Side.LOCAL], self._modes
        if use is not self._local_use:
            self._local_use = use
            local.end_pause()
            for pair in self._pairs.values():
                pair.forget_levels()
        if use is LocalUse.DRILL and modes.stored.locked:
            highest = {context: await self._highest_id(context) for context in modes.stored.locked}
            await modes.note_drill({**highest, **modes.stored.drill_above})
        if use is not LocalUse.STANDBY:
            await modes.unlock(local, modes.stored.locked)
        if use is LocalUse.ACTIVE:  # The drill has become real, so its schemas stay.
            await modes.note_drill({})
        await modes.give_back(local)

    async def open_remote(self) -> None:
        """Give the subjects of the remote registry their modes back."""
        await self._modes.give_back(self._registries[Side.REMOTE])

    async def release(self) -> None:
        """Give both registries their modes back."""
        await self.open_local(LocalUse.ACTIVE)
        await self.open_remote()

    async def poll(self, roles: Roles, on_copied: Callable[[], None]) -> list[TaskError]:
        """Read both registries, and copy what is missing. Call `on_copied` as soon as `coverage` is current."""
        began, errors = time.monotonic(), []
        directions = [Direction.REMOTE_TO_LOCAL, *([Direction.LOCAL_TO_REMOTE] if roles.copies_back else [])]
        await self._refresh(roles)
        # The schemas that a failover has lost come first, so that a failback covers what a replay needs.
        for direction in directions:
            missing: dict[str, str] = {}
            excluded: set[str] = set()
            for pair in self._pairs.values():
                outcome = await self._copy(pair, direction, roles)
                missing |= outcome.missing
                excluded.update(outcome.excluded)
                errors += outcome.errors
            self.coverage[direction] = Coverage(began, missing, excluded)
        on_copied()
        for pair in self._pairs.values():
            errors += await pair.copy_levels(roles)
        return errors

    def note_failure(self, text: str) -> None:
        """Note why a poll has ended early."""
        self.coverage = {direction: replace(each, failure=text) for direction, each in self.coverage.items()}

    async def _copy(self, pair: ContextPair, direction: Direction, roles: Roles) -> Outcome:
        """Copy one context. If that one cannot be copied, the others still are."""
        try:
            if direction is Direction.REMOTE_TO_LOCAL:
                return await pair.copy_inward(roles)
            return await pair.copy_outward(roles)
        except RegistryError as error:
            if error.reason != REGISTRY_UNSUITABLE and not error.is_about_one_subject:
                raise
            return Outcome({"": str(error)}, [error_of(error)])

    async def _refresh(self, roles: Roles) -> None:
        before = self._requests()
        names = await paired(self._sync, self._registries, roles)
        self._pairs = {name: self._pairs.get(name) or self._new_pair(*name) for name in names}
        await for_each(self._pairs.values(), ContextPair.refresh)
        self.listing_requests = self._requests() - before

    def _new_pair(self, remote: str, local: str) -> ContextPair:
        listings = Listing(self._registries[Side.REMOTE], remote), Listing(self._registries[Side.LOCAL], local)
        return ContextPair(self.link, *listings, self._modes, self._local_cluster)

    def _requests(self) -> int:
        return sum(registry.requests for registry in self._registries.values())

    async def _highest_id(self, context: str) -> int:
        known = (pair.local for pair in self._pairs.values() if pair.local.context == context)
        listing = next(known, None) or Listing(self._registries[Side.LOCAL], context)
        await listing.refresh()
        return ids.highest(listing.catalog)


def error_of(error: RegistryError) -> TaskError:
    """Convert an error of a registry into an error of the task."""
    return TaskError(error.reason, str(error), is_retriable=error.reason == REGISTRY_UNAVAILABLE)
