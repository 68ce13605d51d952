"""Open registries for imports, and give them their modes back.

A standby context stays in the mode IMPORT, which also refuses the new schemas of applications. A context that applications
use keeps its mode, and only single subjects have IMPORT for a moment.

A request for IMPORT that got no response can take effect after the request that undoes it. So the mode of such a subject or
context is watched: each poll restores it again, until the first request can no longer be under way.
"""

import math
import time
from collections.abc import Awaitable, Callable, Collection, Mapping

from clusterlink_engine.base.errors import Side
from clusterlink_engine.model.schema_sync import RegistryModes
from clusterlink_engine.schemas.concurrency import for_each, write_each
from clusterlink_engine.schemas.registry import IMPORT, READWRITE, RegistryClient, RegistryError
from clusterlink_engine.schemas.versions import qualified

# How long a registry that responds again may need for the requests that it received before.
_LATE_SECONDS = 60.0


class Modes:
    """Changes of modes by one link. The callers take turns. Methods raise RegistryError and StateUnavailableError."""

    def __init__(self, stored: Callable[[], RegistryModes], store: Callable[[RegistryModes], Awaitable[None]]) -> None:
        self._stored = stored
        self._store = store
        self._refused: set[str] = set()  # Contexts that the link may not lock.
        # The end of each watch, on the monotonic clock. An earlier process may have died with requests in flight.
        self._watched = {(side, scope): math.inf for side, scopes in stored().borrowed.items() for scope in scopes}
        self._watched |= {(Side.LOCAL, qualified(context, "")): math.inf for context in stored().locked}

    @property
    def stored(self) -> RegistryModes:
        """What the link has changed."""
        return self._stored()

    async def lock(self, local: RegistryClient, context: str) -> None:
        """Let a context accept only imports, or do so again if another client has changed its mode.

        A login may have rights for single subjects only. Then the context stays open, and `stored` shows that.
        """
        scope, was_locked = qualified(context, ""), context in self.stored.locked
        if context in self._refused:
            return
        try:
            mode = await local.mode(scope)
            await self._change(locked=tuple(sorted({*self.stored.locked, context})))
            await self._forget_borrowed(local, [scope])
            if mode != IMPORT:
                await self._set_import(local, scope)
            self._limit_watches(local, [scope])
        except RegistryError as error:
            if was_locked or not error.is_about_one_subject:
                raise
            self._refused.add(context)
            await self._forget_locks([context])

    async def unlock(self, local: RegistryClient, contexts: Collection[str]) -> None:
        """Let applications register schemas in some contexts."""
        scopes = [qualified(context, "") for context in contexts]
        await write_each(scopes, lambda scope: local.set_mode(scope, READWRITE))
        watched = {scope: READWRITE for scope in scopes if (local.side, scope) in self._watched}
        await self._remember(local, {**self._borrowed(local), **watched})
        await self._forget_locks(contexts)

    async def _forget_locks(self, contexts: Collection[str]) -> None:
        await self._change(locked=tuple(context for context in self.stored.locked if context not in contexts))

    async def note_drill(self, highest_ids: Mapping[str, int]) -> None:
        """Store the highest ids of the contexts that a drill unlocks, or that no drill is left to clean up."""
        await self._change(drill_above=dict(highest_ids))

    async def note_hiding(self, entries: Collection[tuple[Side, str, int, int]]) -> None:
        """Store the versions that must be soft-deleted if their import has happened."""
        await self._change(hiding=tuple(sorted(entries)))

    async def borrow(self, registry: RegistryClient, subjects: Collection[str]) -> dict[str, RegistryError]:
        """Give subjects the mode IMPORT until `give_back`. Return why the registry refuses that for some."""
        refused: dict[str, RegistryError] = {}

        async def attempt(subject: str, request: Awaitable[str | None]) -> tuple[str, str]:
            try:
                return subject, await request or ""
            except RegistryError as error:
                if not error.is_about_one_subject:
                    raise
                refused[subject] = error
                return subject, ""

        before = dict(await for_each(subjects, lambda subject: attempt(subject, registry.mode(subject))))
        before = {subject: mode for subject, mode in before.items() if subject not in refused}
        await self._remember(registry, {**before, **self._borrowed(registry)})
        await write_each(before, lambda subject: attempt(subject, self._set_import(registry, subject)))
        await self._forget_borrowed(registry, refused)  # It would refuse to restore them as well.
        return refused

    async def give_back(self, registry: RegistryClient) -> None:
        """Restore the borrowed modes, also those of an earlier process. Forget those that are not watched any more."""
        borrowed, began = self._borrowed(registry), time.monotonic()
        await write_each(borrowed, lambda scope: _restore(registry, scope, borrowed[scope] or None))
        self._limit_watches(registry, borrowed)
        self._watched = {key: end for key, end in self._watched.items() if end > began}
        await self._forget_borrowed(registry, {name for name in borrowed if (registry.side, name) not in self._watched})

    async def _set_import(self, registry: RegistryClient, scope: str) -> None:
        repeated, is_settled = registry.repeated, False
        try:
            await registry.set_mode(scope, IMPORT)
            is_settled = registry.repeated == repeated
        finally:
            if not is_settled:
                self._watched[registry.side, scope] = math.inf

    def _limit_watches(self, registry: RegistryClient, scopes: Collection[str]) -> None:
        """Give watches their end, because the registry responds again."""
        for key in self._watched.keys() & {(registry.side, scope) for scope in scopes}:
            self._watched[key] = min(self._watched[key], time.monotonic() + _LATE_SECONDS)

    def _borrowed(self, registry: RegistryClient) -> Mapping[str, str]:
        return self.stored.borrowed.get(registry.side, {})

    async def _forget_borrowed(self, registry: RegistryClient, scopes: Collection[str]) -> None:
        kept = {scope: mode for scope, mode in self._borrowed(registry).items() if scope not in scopes}
        await self._remember(registry, kept)

    async def _remember(self, registry: RegistryClient, borrowed: Mapping[str, str]) -> None:
        both = {**self.stored.borrowed, registry.side: dict(borrowed)}
        await self._change(borrowed={side: modes for side, modes in both.items() if modes})

    async def _change(self, **changes: object) -> None:
        changed = self.stored.model_copy(update=changes)
        if changed != self.stored:
            await self._store(changed)


async def _restore(registry: RegistryClient, scope: str, mode: str | None) -> None:
    """Set a mode. A login that may not do so could not borrow it either, so then it is enough that the mode is right."""
    try:
        await registry.set_mode(scope, mode)
    except RegistryError as error:
        if not error.is_about_one_subject or await registry.mode(scope) != mode:
            raise
