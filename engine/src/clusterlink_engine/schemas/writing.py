"""Write versions to one context: imports, placeholders and deletions."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from clusterlink_engine.schemas.concurrency import for_each, write_each
from clusterlink_engine.schemas.listing import Listing
from clusterlink_engine.schemas.modes import Modes
from clusterlink_engine.schemas.registry import RegistryError
from clusterlink_engine.schemas.versions import Version, split
from clusterlink_engine.sync.task import REGISTRY_UNSUITABLE

# Subjects that are in the mode IMPORT at the same time, so that applications cannot register new schemas in them.
_MAX_BORROWED = 64

Refusals = dict[tuple[str, int], RegistryError]
"""Why versions were not written, by subject and number."""


class Writer:
    """Writes to one context. An error that is not about one subject is raised, and ends the poll."""

    def __init__(self, target: Listing, modes: Modes, *, is_locked: bool) -> None:
        """Configure the writer. `is_locked` says whether the whole context has the mode IMPORT."""
        self._target = target
        self._registry = target.registry
        self._modes = modes
        self._is_locked = is_locked

    async def import_all(self, waves: Sequence[Sequence[Version]]) -> Refusals:
        """Import versions, wave after wave."""
        refusals: Refusals = {}
        for planned in waves:
            # The number of a refused version may belong to another schema, which a reference would then mean.
            for version in planned:
                needed = ((split(each.subject)[1], each.version) for each in version.references or ())
                if refusal := next(filter(None, map(refusals.get, needed)), None):
                    refusals[version.key] = refusal
            wave = [version for version in planned if version.key not in refusals]
            if self._is_locked:
                refusals |= await self._import(wave)
                continue
            for versions in _by_subjects(wave):
                refusals |= await self._import_borrowing(versions)
        return refusals

    async def promise_to_hide(self, versions: Collection[Version]) -> None:
        """Store versions that `hide_promised` soft-deletes. After their import, no plan could tell them from others."""
        entries = {(self._registry.side, self._target.name(each.subject), each.number, each.id) for each in versions}
        await self._modes.note_hiding(entries.union(self._modes.stored.hiding))

    async def hide_promised(self) -> Refusals:
        """Soft-delete the promised versions of this context, also those of an earlier process."""
        open_entries, due = [], {}
        for entry in self._modes.stored.hiding:
            side, name, number, schema_id = entry
            context, subject = split(name)
            there = self._target.catalog.get(subject, {}).get(number)
            if side is not self._registry.side or (context or "") != self._target.context:
                open_entries.append(entry)
            elif there is not None and there.id == schema_id and not there.deleted:
                due[entry] = there
        refusals = await self.delete_all(due.values())
        await self._modes.note_hiding(
            [*open_entries, *(entry for entry, there in due.items() if there.key in refusals)]
        )
        return refusals

    async def reserve(self, placeholder: Version) -> None:
        """Import a placeholder. If the registry gives it another id, remove it again."""
        self._registry.check_keeps_ids()
        try:
            refusals = await self.import_all([[placeholder]])
        except RegistryError as error:
            if error.reason == REGISTRY_UNSUITABLE:
                with suppress(RegistryError):
                    await self._remove_probe(placeholder)
            raise
        for refusal in refusals.values():
            raise refusal

    async def delete_all(self, versions: Collection[Version], *, is_permanent: bool = False) -> Refusals:
        """Delete versions. A referenced one is refused until its referrers are deleted, so refusals are repeated."""
        refusals: Refusals = {}
        deleted: list[Version] = []

        async def delete(version: Version) -> None:
            name = self._target.name(version.subject)
            try:
                await self._registry.delete_version(name, version.number)
                if is_permanent:
                    await self._registry.delete_version(name, version.number, is_permanent=True)
            except RegistryError as error:
                refusals[version.key] = _of_one_subject(error)
            else:
                deleted.append(version.model_copy(update={"deleted": True}))

        waiting = list(versions)
        while waiting:
            refusals.clear()
            await write_each(waiting, delete)
            waiting = (
                [version for version in waiting if version.key in refusals] if len(refusals) < len(waiting) else []
            )
        if deleted:
            self._target.put(deleted)
        return refusals

    async def _import_borrowing(self, versions: Sequence[Version]) -> Refusals:
        """Import into subjects that applications use. After a cancellation, the next poll gives the modes back."""
        names = {version.key: self._target.name(version.subject) for version in versions}
        try:
            refused = await self._modes.borrow(self._registry, set(names.values()))
            refusals = await self._import([version for version in versions if names[version.key] not in refused])
        except RegistryError:
            with suppress(RegistryError):
                await self._modes.give_back(self._registry)
            raise
        await self._modes.give_back(self._registry)
        return refusals | {key: refused[name] for key, name in names.items() if name in refused}

    async def _import(self, versions: Sequence[Version]) -> Refusals:
        changed = dict(filter(None, await for_each({version.subject for version in versions}, self._change_of)))
        refusals = {version.key: changed[version.subject] for version in versions if version.subject in changed}
        imported: list[Version] = []

        async def write(version: Version) -> None:
            try:
                await self._registry.import_version(self._target.name(version.subject), version)
            except RegistryError as error:
                refusals[version.key] = _of_one_subject(error)
            else:
                imported.append(version)

        await write_each([version for version in versions if version.key not in refusals], write)
        self._target.put(imported)
        return refusals

    async def _change_of(self, subject: str) -> tuple[str, RegistryError] | None:
        """Return an error if a subject has got versions since it was listed. An import could overwrite them."""
        try:
            numbers = await self._registry.numbers(self._target.name(subject), with_deleted=True)
        except RegistryError as error:
            return subject, _of_one_subject(error)
        if self._target.catalog.get(subject, {}).keys() >= set(numbers):
            return None
        self._target.invalidate()
        return subject, self._registry.error(
            "received a new version of this subject during the import. The next poll retries"
        )

    async def _remove_probe(self, placeholder: Version) -> None:
        name = self._target.name(placeholder.subject)
        known = self._target.catalog.get(placeholder.subject, {})
        for number in set(await self._registry.numbers(name, with_deleted=True)) - known.keys():
            await self._registry.delete_version(name, number)
            await self._registry.delete_version(name, number, is_permanent=True)


def _of_one_subject(error: RegistryError) -> RegistryError:
    if not error.is_about_one_subject:
        raise error
    return error.again()


def _by_subjects(versions: Sequence[Version]) -> Iterator[list[Version]]:
    """Yield the versions of `_MAX_BORROWED` subjects at a time."""
    by_subject: dict[str, list[Version]] = {}
    for version in versions:
        by_subject.setdefault(version.subject, []).append(version)
    groups = list(by_subject.values())
    for first in range(0, len(groups), _MAX_BORROWED):
        yield [version for group in groups[first : first + _MAX_BORROWED] for version in group]
