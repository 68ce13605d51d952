"""Copy the compatibility levels of subjects. No registry lists them, so each poll looks at a few subjects."""

from collections.abc import Collection, Mapping

from clusterlink_engine.schemas.concurrency import write_each
from clusterlink_engine.schemas.registry import RegistryClient, RegistryError

# Scopes in one poll: those that were never looked at, and those that were looked at longest ago.
_MAX_NEW, _MAX_OLD = 200, 10


class Levels:
    """Compatibility levels that were copied from one context to another."""

    def __init__(self, source: RegistryClient, target: RegistryClient) -> None:
        self._source = source
        self._target = target
        self._copied: dict[str, str | None] = {}  # By scope at the source. The next one to look at is first.
        self._refusals: dict[str, RegistryError] = {}

    def forget(self) -> None:
        """Look at the target again, because other clients may have changed it."""
        self._copied.clear()

    async def copy_some(self, scopes: Mapping[str, str]) -> Collection[RegistryError]:
        """Copy some levels, and return the refusals so far. `scopes` has the names at the target by those at the source."""
        self._copied = {scope: level for scope, level in self._copied.items() if scope in scopes}
        self._refusals = {scope: error for scope, error in self._refusals.items() if scope in scopes}
        new = [scope for scope in scopes if scope not in self._copied]
        due = [*new[:_MAX_NEW], *list(self._copied)[:_MAX_OLD]]
        await write_each(due, lambda scope: self._copy(scope, scopes[scope]))
        return self._refusals.values()

    async def _copy(self, scope: str, there: str) -> None:
        is_known = scope in self._copied and scope not in self._refusals
        level = None
        try:
            level = await self._source.compatibility(scope)
            is_copied = is_known and level == self._copied[scope]
            if not is_copied and level != await self._target.compatibility(there):
                await self._target.set_compatibility(there, level)
        except RegistryError as error:
            if not error.is_about_one_subject:
                raise
            self._refusals[scope] = error.again()
        else:
            self._refusals.pop(scope, None)
        self._copied.pop(scope, None)
        self._copied[scope] = level
