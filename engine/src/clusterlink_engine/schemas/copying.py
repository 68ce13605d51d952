"""Copy one context to the other registry, in one direction."""

import asyncio
from collections.abc import Collection
from dataclasses import dataclass, field
from functools import partial

from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import quoted_name
from clusterlink_engine.model.filters import Filter, select
from clusterlink_engine.schemas.compatibility import Levels
from clusterlink_engine.schemas.equivalence import Equivalence
from clusterlink_engine.schemas.listing import Listing
from clusterlink_engine.schemas.plan import Counterparts, Plan, plan_copy
from clusterlink_engine.schemas.roles import Roles
from clusterlink_engine.schemas.versions import RESERVATIONS, Catalog, Naming, Version, topic_of
from clusterlink_engine.schemas.writing import Writer
from clusterlink_engine.sync.task import REGISTRY_REFUSED, SCHEMA_ID_TAKEN, SCHEMA_VERSIONS_DIFFER, TaskError


@dataclass(slots=True)
class Outcome:
    """Result of a poll in one direction.

    Attributes:
        missing: Why the target lacks a schema, by the subject at the source.
        errors: Everything that users should know.
        excluded: Subjects that the filters leave out.
    """

    missing: dict[str, str] = field(default_factory=dict)
    errors: list[TaskError] = field(default_factory=list)
    excluded: Collection[str] = ()

    def lacks(self, version: Version, code: str, why: str, *, is_retriable: bool = False) -> None:
        """Note a version that was not copied. Only the first one of a subject is reported."""
        if version.subject not in self.missing:
            text = f"Version {version.number} of the subject {quoted_name(version.subject)} is not copied. {why}"
            self.missing[version.subject] = text
            self.errors.append(TaskError(code, text, is_retriable))


def selected(filters: Collection[Filter], source: Listing, roles: Roles) -> list[str]:
    """Return the subjects of a context that a link copies."""
    subjects = [subject for subject in source.catalog if subject != RESERVATIONS]
    if source.registry.side is Side.LOCAL:  # So the schemas of a drill never reach production.
        subjects = [subject for subject in subjects if topic_of(subject) not in roles.staying]
    return select(filters, subjects) if filters else subjects


class Copying:
    """One direction between two contexts. Its methods raise RegistryError if a registry cannot be used."""

    def __init__(self, source: Listing, target: Listing, topic_prefix: str, filters: Collection[Filter]) -> None:
        self.source = source
        self.target = target
        self.naming = Naming(source.context, target.context, topic_prefix)
        self.levels = Levels(source.registry, target.registry)
        self._filters = filters
        self._equivalence = Equivalence(target)
        self._planned: tuple[Catalog, Catalog, Roles, Plan] | None = None

    async def plan(self, roles: Roles) -> Plan:
        """Return what the target lacks. While nothing has changed, it is the same object."""
        source, target = self.source.catalog, self.target.catalog
        if self._planned is not None:
            planned_source, planned_target, planned_roles, plan = self._planned
            if planned_source is source and planned_target is target and planned_roles == roles:
                return plan
        subjects = await asyncio.to_thread(selected, self._filters, self.source, roles)
        decide = partial(plan_copy, source, target, subjects, self.naming, partial(self._leads, roles))
        plan = await asyncio.to_thread(decide, ())
        if equivalent := await self._equivalence.among(plan.id_conflicts):
            plan = await asyncio.to_thread(decide, equivalent)
        self._planned = source, target, roles, plan
        return plan

    async def carry_out(self, plan: Plan, writer: Writer) -> Outcome:
        """Import and delete what a plan says."""
        outcome = Outcome(excluded=plan.excluded)
        for pair in plan.id_conflicts:
            outcome.lacks(pair.source, SCHEMA_ID_TAKEN, self._id_conflict_text(pair))
        for version in plan.unimportable:
            why = "Its name cannot be used in a URL, or it refers to a version that is not copied."
            outcome.lacks(version, REGISTRY_REFUSED, why)
        await writer.promise_to_hide([pair.target for pair in plan.hidden])
        refused = await writer.import_all([[pair.target for pair in wave] for wave in plan.waves])
        for pair in plan.imports:
            if (error := refused.get(pair.target.key)) is not None:
                outcome.lacks(pair.source, error.reason, str(error), is_retriable=not error.is_about_one_subject)
        # Only what the target has is deleted. After a refusal, that number may belong to another schema.
        present = [pair.target for pair in plan.deletions if self._has(pair.target)]
        kept = await writer.hide_promised() | await writer.delete_all(present)
        for (subject, _), error in kept.items():
            outcome.errors.append(TaskError(error.reason, f"The subject {quoted_name(subject)} differs. {error}"))
        return outcome

    async def copy_levels(self, plan: Plan, roles: Roles, *, is_locked: bool) -> list[TaskError]:
        """Copy some compatibility levels. That of the context is copied only if no other application uses the target."""
        scopes = {self.source.name(""): self.target.name("")} if is_locked else {}
        for subject in plan.subjects:
            if self._leads(roles, subject):
                scopes[self.source.name(subject)] = self.target.name(self.naming.subject(subject))
        return [
            TaskError(error.reason, str(error), is_retriable=False) for error in await self.levels.copy_some(scopes)
        ]

    def _id_conflict_text(self, pair: Counterparts) -> str:
        """Return the sentence about an id that the target has for another schema."""
        there = quoted_name(self.target.name(pair.target.subject))
        return f"The {self.target.registry.side} registry has its id {pair.source.id} for another schema, in {there}."

    def _leads(self, roles: Roles, subject: str) -> bool:
        return roles.owner(subject) is self.source.registry.side

    def _has(self, version: Version) -> bool:
        there = self.target.catalog.get(version.subject, {}).get(version.number)
        return there is not None and there.id == version.id


def version_conflict_error(pair: Counterparts) -> TaskError:
    """Return the error for a number with two schemas. The source of the pair is the remote registry."""
    return TaskError(
        SCHEMA_VERSIONS_DIFFER,
        f"Version {pair.source.number} of the subject {quoted_name(pair.source.subject)} has the id {pair.source.id} in the "
        f"{Side.REMOTE} registry, and {pair.target.id} in the {Side.LOCAL} one. Records of both stay readable, because each "
        "copy gets another number. Soft-delete this version in the registry whose schema you do not need any more.",
        is_retriable=False,
    )
