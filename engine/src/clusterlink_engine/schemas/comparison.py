"""Compare the registries of a link for `verify`. It reads them itself, and uses no plan of the copy."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from typing import NamedTuple

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import quoted_name
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.schema_sync import SchemaSync
from clusterlink_engine.schemas.concurrency import for_each
from clusterlink_engine.schemas.contexts import paired
from clusterlink_engine.schemas.copying import selected
from clusterlink_engine.schemas.equivalence import Equivalence
from clusterlink_engine.schemas.listing import Listing
from clusterlink_engine.schemas.plan import Counterparts
from clusterlink_engine.schemas.registry import RegistryClient
from clusterlink_engine.schemas.roles import Roles
from clusterlink_engine.schemas.versions import Naming, Version, is_addressable

_MAX_GRACE_SECONDS = 30.0


class SchemaReport(NamedTuple):
    """Number of compared versions, and a sentence for each difference."""

    versions: int = 0
    differences: Sequence[str] = ()


async def compare_registries(link: Link, roles: Roles) -> SchemaReport:
    """Compare the registries in the directions in which the link copies.

    Raises:
        RegistryError: A registry cannot be read.
    """
    sync = link.schema_sync
    assert sync is not None  # noqa: S101 - the callers check it
    versions = 0
    differences: list[str] = []
    async with AsyncExitStack() as stack:
        registries = {side: RegistryClient.of(link, side) for side in Side}
        for registry in registries.values():
            stack.push_async_callback(registry.close)
        for remote_context, local_context in await paired(sync, registries, roles):
            remote, local = (
                Listing(registries[Side.REMOTE], remote_context),
                Listing(registries[Side.LOCAL], local_context),
            )
            ways = (
                [(remote, local), (local, remote)] if roles.copies_back and not link.topic_prefix else [(remote, local)]
            )
            for source, target in ways:
                report = await _Comparison(source, target, link.topic_prefix, roles).run(sync)
                versions += report.versions
                differences += report.differences
    return SchemaReport(versions, differences)


class _Comparison:
    """One direction between two contexts."""

    def __init__(self, source: Listing, target: Listing, topic_prefix: str, roles: Roles) -> None:
        self._source = source
        self._target = target
        self._naming = Naming(source.context, target.context, topic_prefix)
        self._roles = roles

    async def run(self, sync: SchemaSync) -> SchemaReport:
        """Return the differences that last. The source is read first, so a new version is only late for a moment."""
        await self._source.refresh()
        subjects = selected(sync.subject_filters, self._source, self._roles)
        differences = await self._differences(subjects)
        if differences:
            await asyncio.sleep(min(2 * sync.interval_ms / 1000, _MAX_GRACE_SECONDS))
            differences = await self._differences(list(differences))
        versions = sum(len(self._source.catalog[subject]) for subject in subjects)
        return SchemaReport(versions, [text for subject in sorted(differences) for text in differences[subject]])

    async def _differences(self, subjects: Sequence[str]) -> dict[str, list[str]]:
        self._target.invalidate()
        await self._target.refresh()
        found = await for_each(subjects, self._of_subject)
        return {subject: texts for subject, texts in found if texts}

    async def _of_subject(self, subject: str) -> tuple[str, list[str]]:
        source, target, there = self._source, self._target, self._naming.subject(subject)
        leads = self._roles.owner(subject) is source.registry.side
        by_number = target.catalog.get(there, {})
        by_id = {version.id: version for version in by_number.values()}
        versions = source.catalog[subject].values()
        reworded = [
            Counterparts(each, by_id[each.id])
            for each in versions
            if each.id in by_id and each.text != by_id[each.id].text
        ]
        other_ids = {pair.source.id for pair in reworded} - await Equivalence(target).among(reworded)

        def uses_others(version: Version) -> bool:
            return self._naming.uses_other_schemas(version, source.catalog, by_id[version.id], target.catalog)

        def problems(version: Version) -> Iterator[str]:
            same = by_number.get(version.number)
            if version.id not in by_id:
                yield "is missing"
            elif version.id in other_ids or uses_others(version):
                yield "is another schema"
            elif leads and same is not None and same.id == version.id and same.deleted != version.deleted:
                yield "is deleted" if same.deleted else "is not deleted"

        name, where = quoted_name(source.name(subject)), f"in the {target.registry.side} registry"
        texts = [
            f"Version {version.number} of {name}, with the id {version.id}, {problem} {where}."
            for version in versions
            for problem in problems(version)
        ]
        if leads and is_addressable(subject) and not all(version.deleted for version in versions):
            wanted = await source.registry.compatibility(source.name(subject))
            if wanted != (level := await target.registry.compatibility(target.name(there))):
                texts.append(
                    f"The compatibility of {name} is {level or 'inherited'} {where}, not {wanted or 'inherited'}."
                )
        return subject, texts
