"""Decide which versions one context needs from another. Pure.

An id is what records contain, so it is always kept. A number is kept unless the target has given it to another schema. Then
the version gets the next free number of its subject, because an import would overwrite the other schema.
"""

from collections.abc import Callable, Collection, Container, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter
from typing import NamedTuple

from clusterlink_engine.schemas.versions import (
    RESERVATIONS,
    Catalog,
    Naming,
    Reference,
    Version,
    is_addressable,
    versions_of,
)

_Key = tuple[str, int]


class Counterparts(NamedTuple):
    """Version as the source has it, and as the target has it or will get it."""

    source: Version
    target: Version


@dataclass(slots=True)
class Plan:
    """What is missing at the target.

    Attributes:
        waves: Imports. Those of one wave need only those of earlier waves.
        deletions: Versions to soft-delete after the imports, because the source has done so.
        hidden: Imports to soft-delete in subjects about which the source does not decide. No later plan has them.
        id_conflicts: Versions whose ids have another text at the target, with the version there.
        version_conflicts: For some subjects, the first number that both registries use for different schemas.
        unimportable: Versions whose name or references no registry would accept.
        withdrawn: Live versions of the target that their subject at the source does not have.
        other_references: Subjects of the source with a copy whose references differ.
        subjects: Subjects of the source that are copied.
        excluded: Its other subjects.
    """

    waves: list[list[Counterparts]] = field(default_factory=list)
    deletions: list[Counterparts] = field(default_factory=list)
    hidden: list[Counterparts] = field(default_factory=list)
    id_conflicts: list[Counterparts] = field(default_factory=list)
    version_conflicts: list[Counterparts] = field(default_factory=list)
    unimportable: list[Version] = field(default_factory=list)
    withdrawn: list[Version] = field(default_factory=list)
    other_references: set[str] = field(default_factory=set)
    subjects: set[str] = field(default_factory=set)
    excluded: set[str] = field(default_factory=set)

    @property
    def imports(self) -> list[Counterparts]:
        """All imports, in an order that is possible."""
        return [pair for wave in self.waves for pair in wave]


def plan_copy(
    source: Catalog,
    target: Catalog,
    selected: Collection[str],
    naming: Naming,
    leads: Callable[[str], bool],
    equivalent: Container[int] = (),
) -> Plan:
    """Return what makes the target hold the selected subjects of the source.

    Args:
        source: Versions to copy from.
        target: Versions that are there already.
        selected: Subjects of the source that the filters select.
        naming: Names at the target.
        leads: Returns whether the source decides about a subject. Otherwise it only adds the ids that the target lacks.
        equivalent: Ids whose schemas are known to be the same in both, although their texts differ.
    """
    plan = Plan(excluded=source.keys() - set(selected))
    by_id = {version.id: version for version in versions_of(target)}
    numbers: dict[_Key, int] = {}  # Number at the target, by subject and number at the source.
    imports: dict[_Key, Counterparts] = {}
    for subject, versions in _wanted(source, selected, naming).items():
        if not is_addressable(subject):
            plan.unimportable += versions
            continue
        plan.subjects.add(subject)
        there = target.get(naming.subject(subject), {})
        plan.version_conflicts += _version_conflict(versions, there)
        wanted_ids = {version.id for version in source[subject].values()}
        plan.withdrawn += [
            version for version in there.values() if not version.deleted and version.id not in wanted_ids
        ]
        placing = _Placing(naming.subject(subject), there, leads=leads(subject))
        for version in versions:
            other = by_id.get(version.id)
            if other is not None:
                is_same = other.has_text_of(version) or version.id in equivalent
                if not is_same or naming.uses_other_schemas(version, source, other, target):
                    plan.id_conflicts.append(Counterparts(version, other))
                    continue
                if (other.references or ()) != (version.references or ()):
                    plan.other_references.add(subject)
            placed = placing.place(version)
            numbers[version.key] = placed.version.number
            if placed.is_imported:
                imports[version.key] = Counterparts(version, placed.version)
            if placed.is_deleted and leads(subject):
                plan.deletions.append(Counterparts(version, placed.version))
            elif placed.is_deleted:
                plan.hidden.append(Counterparts(version, placed.version))
    for key, pair in imports.items():
        # An id has one content, so another subject at the target may have fixed its references already.
        known = by_id.get(pair.source.id)
        references = known.references if known is not None else _references(pair.source, numbers, naming)
        imports[key] = Counterparts(pair.source, pair.target.model_copy(update={"references": references}))
    _order(plan, imports, numbers.keys(), source, naming)
    return plan


def _wanted(source: Catalog, selected: Collection[str], naming: Naming) -> dict[str, list[Version]]:
    """Return the versions of the selected subjects, and all that they refer to, in the order of their numbers."""
    waiting = [version for subject in selected if subject != RESERVATIONS for version in source[subject].values()]
    found = {version.key: version for version in waiting}
    while waiting:
        for referenced in naming.used(waiting.pop(), source).values():
            if referenced.key not in found:
                found[referenced.key] = referenced
                waiting.append(referenced)
    by_subject: dict[str, list[Version]] = {}
    for key in sorted(found):
        by_subject.setdefault(key[0], []).append(found[key])
    return by_subject


def _version_conflict(versions: Collection[Version], there: Mapping[int, Version]) -> list[Counterparts]:
    """Return the first number with two schemas, until a user deletes one. Later numbers differ only because of it."""
    earlier_ids = set()
    for version in versions:
        other = there.get(version.number)
        if other is not None and other.id != version.id:
            is_moved_copy = other.id in earlier_ids
            is_settled = is_moved_copy or version.deleted or other.deleted or other.has_text_of(version)
            return [] if is_settled else [Counterparts(version, other)]
        earlier_ids.add(version.id)
    return []


class _Placed(NamedTuple):
    """Version at the target, and what has to be done for it."""

    version: Version
    is_imported: bool
    is_deleted: bool


class _Placing:
    """One subject at the target, with the versions that it has and will get."""

    def __init__(self, subject: str, there: Mapping[int, Version], *, leads: bool) -> None:
        self._subject = subject
        self._leads = leads
        self._by_number = dict(there)
        self._by_id = {version.id: version for _, version in sorted(there.items())}
        self._last = max(there, default=0)

    def place(self, version: Version) -> _Placed:
        """Return where a version of the source belongs."""
        same_number, same_id = self._by_number.get(version.number), self._by_id.get(version.id)
        if same_number is not None and same_number.id == version.id:
            if self._leads and same_number.deleted and not version.deleted:
                return self._add(version, version.number, is_deleted=False)  # An import restores it.
            return self._keep(version, same_number)
        # A schema that is registered again after its deletion has its old id and a new number.
        if same_number is None and (self._leads or same_id is None):
            return self._add(version, version.number, is_deleted=bool(version.deleted))
        if same_id is not None:
            return self._keep(version, same_id)
        # The new number makes it the latest version. A schema that a failover has lost must not become that.
        return self._add(version, self._last + 1, is_deleted=bool(version.deleted) or not self._leads)

    def _keep(self, version: Version, there: Version) -> _Placed:
        # A version with a higher number than at the target is the moved copy, which the engine may have deleted itself.
        is_deleted = self._leads and bool(version.deleted) and not there.deleted and version.number <= there.number
        return _Placed(there, is_imported=False, is_deleted=is_deleted)

    def _add(self, version: Version, number: int, *, is_deleted: bool) -> _Placed:
        copy = version.model_copy(update={"subject": self._subject, "number": number, "deleted": False})
        self._by_number[number] = self._by_id[copy.id] = copy
        self._last = max(self._last, number)
        return _Placed(copy, is_imported=True, is_deleted=is_deleted)


def _references(version: Version, numbers: Mapping[_Key, int], naming: Naming) -> tuple[Reference, ...] | None:
    """Return the references of a version, with the names and numbers of the target."""
    references = []
    for reference in version.references or ():
        key = naming.referenced(reference)
        references.append(
            naming.reference(reference, numbers[key]) if key is not None and key in numbers else reference
        )
    return tuple(references) or None


def _order(
    plan: Plan, imports: Mapping[_Key, Counterparts], placed: Container[_Key], source: Catalog, naming: Naming
) -> None:
    """Put the imports into waves. `placed` are the versions of the source that the target has or gets."""
    needs = {key: [each.key for each in naming.used(pair.source, source).values()] for key, pair in imports.items()}
    sorter = TopologicalSorter(needs)
    with suppress(CycleError):  # The versions in and behind the cycle never become ready.
        sorter.prepare()
    ordered: set[_Key] = set()
    while ready := sorter.get_ready():
        # A version with an id conflict is missing at the target, where its number may belong to another schema.
        present = sorted(key for key in ready if key in placed)
        sorter.done(*present)
        ordered.update(present)
        if wave := [imports[key] for key in present if key in imports]:
            plan.waves.append(wave)
    plan.unimportable += [pair.source for key, pair in imports.items() if key not in ordered]
