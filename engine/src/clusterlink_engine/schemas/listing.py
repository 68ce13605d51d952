"""Keep a copy of what one context of a registry has, with few requests.

Registries have no log of changes, so they are polled. A page of `GET /schemas` has a thousand versions. A large context is
read whole only now and then. In between, the newest version of each subject shows which subjects have changed.
"""

import time
from collections.abc import Callable, Collection, Iterable

from clusterlink_engine.base.aio import both
from clusterlink_engine.schemas.concurrency import for_each
from clusterlink_engine.schemas.registry import RegistryClient, RegistryError
from clusterlink_engine.schemas.versions import Catalog, Version, qualified, split, versions_of
from clusterlink_engine.security.http import TooLargeError
from clusterlink_engine.sync.task import TOO_MANY

MAX_VERSIONS = 200_000
MAX_SIZE = 256 * 1024 * 1024

_PAGE, _MIN_PAGE = 1000, 8
_MAX_PAGES, _MAX_ATTEMPTS = 1000, 5

# The newest versions do not show that an older one was deleted.
_WHOLE_SECONDS = 60.0

# With more changed subjects, it is cheaper to read everything.
_MAX_CHANGED = 30


class Listing:
    """Versions of one context, as they were at the last `refresh`, and with the engine's own writes since.

    Attributes:
        registry: Client of the registry.
        context: Name of the context.
        catalog: The versions. A change replaces the object, so a thread can read it, and `is` shows a change.
    """

    def __init__(self, registry: RegistryClient, context: str) -> None:
        self.registry = registry
        self.context = context
        self.catalog: Catalog = {}
        self._page_size = _PAGE
        self._whole_at = float("-inf")

    def name(self, subject: str) -> str:
        """Return the name of a subject in the API."""
        return qualified(self.context, subject)

    async def refresh(self) -> None:
        """Read the changes. Afterwards the catalog has every version that existed before the call."""
        is_large = sum(map(len, self.catalog.values())) > _PAGE
        is_recent = time.monotonic() - self._whole_at < _WHOLE_SECONDS
        if is_large and is_recent and await self._read_changes():
            return
        began = time.monotonic()
        catalog = await self._read_pages()
        if catalog is None:
            catalog = await self._read_subjects(await self.registry.subjects(self.context))
        self._replace(catalog)
        self._whole_at = began

    def put(self, versions: Iterable[Version]) -> None:
        """Note versions that the engine has written."""
        catalog = dict(self.catalog)
        for subject, added in _by_subject(versions).items():
            catalog[subject] = {**catalog.get(subject, {}), **added}
        self.catalog = catalog

    def invalidate(self) -> None:
        """Let the next refresh read everything."""
        self._whole_at = float("-inf")

    def _replace(self, catalog: Catalog) -> None:
        if catalog != self.catalog:
            size = sum(version.size for version in versions_of(catalog))
            self._check_size(sum(map(len, catalog.values())), size)
            self.catalog = catalog
            self.registry.sizes[self.context] = size

    def _check_size(self, versions: int, size: int) -> None:
        of_others = sum(each for context, each in self.registry.sizes.items() if context != self.context)
        if versions > MAX_VERSIONS or size + of_others > MAX_SIZE:
            limits = f"{MAX_VERSIONS:,} versions in one context, or {MAX_SIZE // 1024**2} MiB of schemas"
            raise self.registry.error(f"has more than {limits}", TOO_MANY)

    async def _read_changes(self) -> bool:
        """Read the subjects whose newest version has changed. Return False if there is a cheaper way, or no such list."""
        newest = await self._listed({"deleted": "true", "latestOnly": "true"})
        if newest is None:
            return False
        found = {subject: _mark(versions[max(versions)]) for subject, versions in _by_subject(newest).items()}
        known = {subject: _mark(versions[max(versions)]) for subject, versions in self.catalog.items()}
        changed = {
            subject for subject in found.keys() | known.keys() if not _agree(found.get(subject), known.get(subject))
        }
        if len(changed) > _MAX_CHANGED:
            return False
        if changed:
            unchanged = {subject: versions for subject, versions in self.catalog.items() if subject not in changed}
            self._replace({**unchanged, **await self._read_subjects(changed)})
        return True

    async def _read_pages(self) -> Catalog | None:
        versions = await self._listed({"deleted": "true"})
        if versions is not None and any(version.deleted is None for version in versions):
            # Older registries show a deletion only by leaving the version out. One that is newer than the first list does
            # no harm, but in the other order it would look deleted.
            live = {version.key for version in await self._listed({}) or ()}
            versions = [version.model_copy(update={"deleted": version.key not in live}) for version in versions]
        return None if versions is None else _by_subject(versions)

    async def _listed(self, query: dict[str, str]) -> list[Version] | None:
        """Return all pages of a list, or None if the registry has no usable one.

        Each page begins with the last entry of the page before. If it does not, a deletion has moved the entries, and one
        may have slipped between the pages. Then the list is read again.
        """
        for _ in range(_MAX_ATTEMPTS):
            found: dict[tuple[str, int], Version] = {}
            offset = size = pages = 0
            previous = None
            while (page := await self._page(query, offset)) is not None:
                if offset and (not page or page[0].key not in found):
                    break
                found.update((version.key, version) for version in page)
                if len(page) <= 1 or page == previous:  # A registry may ignore `offset`.
                    return self._of_context(found.values())
                previous = page
                offset += len(page) - 1
                size += sum(version.size for version in page)
                self._check_size(offset, size)
                pages += 1
                if pages > _MAX_PAGES:
                    raise self.registry.error(f"lists its versions in more than {_MAX_PAGES:,} pages", TOO_MANY)
            else:
                return None
        raise self.registry.error("keeps deleting versions while they are listed. The next poll retries")

    async def _page(self, query: dict[str, str], offset: int) -> list[Version] | None:
        while True:
            try:
                return await self.registry.page(
                    self.context, {**query, "offset": str(offset), "limit": str(self._page_size)}
                )
            except RegistryError as error:
                if not isinstance(error.__cause__, TooLargeError) or self._page_size <= _MIN_PAGE:
                    raise
            self._page_size = max(self._page_size // 4, _MIN_PAGE)

    def _of_context(self, versions: Iterable[Version]) -> list[Version]:
        own = []
        for version in versions:
            context, subject = split(version.subject)
            if (context or "") == self.context:
                own.append(version if context is None else version.model_copy(update={"subject": subject}))
        return own

    async def _read_subjects(self, subjects: Collection[str]) -> Catalog:
        versions = size = 0

        def count(more_versions: int, more_size: int) -> None:
            nonlocal versions, size
            versions += more_versions
            size += more_size
            self._check_size(versions, size)

        count(len(subjects), 0)
        found = await for_each(subjects, lambda subject: self._read_subject(subject, count))
        return _by_subject(version for some in found for version in some)

    async def _read_subject(self, subject: str, count: Callable[[int, int], None]) -> list[Version]:
        """Read a subject with the requests that every registry has. Versions do not change, so each is fetched once."""
        name, known = self.name(subject), dict(self.catalog.get(subject, {}))
        numbers = set(await self.registry.numbers(name, with_deleted=True))
        count(max(len(numbers) - 1, 0), 0)

        async def fetch(number: int) -> Version | None:
            version = await self.registry.version(name, number)
            count(0, version.size if version is not None else 0)
            return version

        # A subject that was deleted for good and created again has the same numbers with other ids.
        newest = max(known.keys() & numbers, default=None)
        if newest is not None and ((again := await fetch(newest)) is None or again.id != known[newest].id):
            known = {}
        fetched, live = await both(for_each(numbers - known.keys(), fetch), self._live_numbers(name))
        versions = [*(known[number] for number in numbers & known.keys()), *filter(None, fetched)]
        return [each.model_copy(update={"subject": subject, "deleted": each.number not in live}) for each in versions]

    async def _live_numbers(self, name: str) -> set[int]:
        return set(await self.registry.numbers(name, with_deleted=False))


_Mark = tuple[int, int, bool | None]


def _mark(version: Version) -> _Mark:
    return version.number, version.id, version.deleted


def _agree(found: _Mark | None, known: _Mark | None) -> bool:
    if found is None or known is None:
        return False
    return found[:2] == known[:2] and found[2] in (None, known[2])


def _by_subject(versions: Iterable[Version]) -> dict[str, dict[int, Version]]:
    catalog: dict[str, dict[int, Version]] = {}
    for version in versions:
        catalog.setdefault(version.subject, {})[version.number] = version
    return catalog
