"""Synchronize one context of the remote registry with one of the local registry."""

import asyncio
import logging
import secrets
from collections.abc import Mapping

from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import Side
from clusterlink_engine.base.printable import quoted_name, some_of
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.schema_sync import SchemaSync
from clusterlink_engine.schemas import ids
from clusterlink_engine.schemas.copying import Copying, Outcome, version_conflict_error
from clusterlink_engine.schemas.listing import Listing
from clusterlink_engine.schemas.modes import Modes
from clusterlink_engine.schemas.plan import Plan
from clusterlink_engine.schemas.registry import READWRITE, RegistryClient, RegistryError
from clusterlink_engine.schemas.roles import LocalUse, Roles
from clusterlink_engine.schemas.versions import MAX_ID, RESERVATIONS, is_addressable, versions_of
from clusterlink_engine.schemas.writing import Writer
from clusterlink_engine.sync.task import LEFT_ALONE, REGISTRY_UNSUITABLE, TOO_MANY, TaskError

log = logging.getLogger(__name__)

MAX_CONTEXTS = 100

_OWN_CONTEXT = "Set `context` in `schema_sync.local`"


async def paired(sync: SchemaSync, registries: Mapping[Side, RegistryClient], roles: Roles) -> list[tuple[str, str]]:
    """Return the contexts of the remote registry that a link synchronizes, each with that of the local registry."""
    if sync.remote.context or sync.local.context:
        return [(sync.remote.context, sync.local.context)]
    names: set[str] = set()
    for side in Side if roles.copies_back else (Side.REMOTE,):
        names |= {name for name in await registries[side].contexts() if not name or is_addressable(name)}
        if len(names) > MAX_CONTEXTS:
            raise registries[side].error(f"has more than {MAX_CONTEXTS} contexts; choose one with `context`", TOO_MANY)
    return [(name, name) for name in sorted(names)]


class ContextPair:
    """Two contexts that have the same schemas. Its methods raise RegistryError if a registry cannot be used.

    Attributes:
        remote: What the remote context has.
        local: What the local context has.
    """

    def __init__(self, link: Link, remote: Listing, local: Listing, modes: Modes, local_cluster: str) -> None:
        assert link.schema_sync is not None  # noqa: S101 - the task runs only with one
        self.remote = remote
        self.local = local
        self._link = link
        self._modes = modes
        self._local_cluster = local_cluster
        filters = link.schema_sync.subject_filters
        self._inward = Copying(remote, local, link.topic_prefix, filters)
        # A link with a prefix cannot be reversed.
        self._outward = None if link.topic_prefix else Copying(local, remote, "", filters)
        self._plans: dict[Copying, Plan] = {}
        self._is_one_context = False

    async def refresh(self) -> None:
        """Read both contexts."""
        await both(self.remote.refresh(), self.local.refresh())

    def forget_levels(self) -> None:
        """Compare all compatibility levels again, because the roles have changed."""
        for copying in filter(None, (self._inward, self._outward)):
            copying.levels.forget()

    async def copy_inward(self, roles: Roles) -> Outcome:
        """Copy the remote context to the local one."""
        await self._check_distinct()
        if roles.local_use is LocalUse.STANDBY and self.local.context in self._modes.stored.drill_above:
            await self._end_drill(roles)
        plan = self._plans[self._inward] = await self._inward.plan(roles)
        if plan.id_conflicts and RESERVATIONS not in self.local.catalog:
            # Half of the schemas would be of no use, and the registry belongs to others.
            example = plan.id_conflicts[0].source.id
            raise self._unsuitable(f"has other schemas with the same ids, such as {example}. {_OWN_CONTEXT}")
        await self._reserve(self._inward, plan, roles)
        if roles.local_use is LocalUse.STANDBY:
            await self._lock()
        outcome = await self._inward.carry_out(plan, self._writer(self.local))
        outcome.errors += map(version_conflict_error, plan.version_conflicts)
        if self._is_locked:  # Otherwise they may be the new versions of local applications.
            await self._writer(self.local).delete_all(plan.withdrawn)
        if plan.other_references:
            text = (
                f"The copies of {some_of(sorted(map(quoted_name, plan.other_references)))} have other GUIDs, because their "
                "references differ. Records with an id are readable, but those with a GUID in a header are not."
            )
            outcome.errors.append(TaskError(LEFT_ALONE, text))
        if roles.local_use is LocalUse.STANDBY and not self._is_locked:
            why = "others seem to use it" if self._is_used_by_others() else "the link may not change its mode"
            text = f"The local schema registry stays writable, because {why}. New schemas get ids above the reserved range."
            outcome.errors.append(TaskError(LEFT_ALONE, text))
        return outcome

    async def copy_outward(self, roles: Roles) -> Outcome:
        """Copy the local context to the remote one."""
        if self._outward is None:
            return Outcome()
        plan = self._plans[self._outward] = await self._outward.plan(roles)
        if plan.waves:
            await self._reserve(self._outward, plan, roles)
        return await self._outward.carry_out(plan, self._writer(self.remote))

    async def copy_levels(self, roles: Roles) -> list[TaskError]:
        """Copy some compatibility levels of the subjects of this poll."""
        errors: list[TaskError] = []
        while self._plans:
            copying, plan = self._plans.popitem()
            errors += await copying.copy_levels(plan, roles, is_locked=copying is self._inward and self._is_locked)
        return errors

    @property
    def _is_locked(self) -> bool:
        return self.local.context in self._modes.stored.locked

    def _writer(self, target: Listing) -> Writer:
        return Writer(target, self._modes, is_locked=target is self.local and self._is_locked)

    def _unsuitable(self, text: str) -> RegistryError:
        where = f"in its context {quoted_name(self.local.context)} " if self.local.context else ""
        return self.local.registry.error(where + text, REGISTRY_UNSUITABLE)

    async def _check_distinct(self) -> None:
        """Raise RegistryError if locking the local context would lock out the applications of production."""
        if self._is_one_context or ids.share_a_placeholder(self.remote.catalog, self.local.catalog):
            why = "is the remote registry, or reads a mirror of its topic. Correct the URL, or remove `schema_sync`"
        elif ids.receives_from(self.remote.catalog, self._local_cluster):
            why = (
                f"is itself copied to the remote one. Two active sites need a context for each other's schemas. {_OWN_CONTEXT} "
                f"at both sites. If that link is gone, delete the subject {RESERVATIONS} in the remote registry"
            )
        else:
            return
        if self._is_locked:
            await self._modes.unlock(self.local.registry, [self.local.context])
        raise self._unsuitable(why)

    async def _reserve(self, copying: Copying, plan: Plan, roles: Roles) -> None:
        source, target = copying.source, copying.target
        is_standby = target is self.local and roles.local_use is not LocalUse.ACTIVE
        margin = ids.STANDBY_MARGIN if is_standby else ids.ACTIVE_MARGIN
        imports = [pair.target for pair in plan.imports]
        reserved = await asyncio.to_thread(ids.reservation, target.catalog, source.catalog, imports, margin)
        if reserved is None:
            return
        if is_standby:
            reserved += ids.stagger(self._local_cluster)
        if reserved > MAX_ID - margin:
            raise target.registry.error(f"would need ids above {MAX_ID:,}", REGISTRY_UNSUITABLE)
        is_first = RESERVATIONS not in target.catalog
        if is_first:
            await target.registry.check_modes()
        origin = self._link.remote.cluster_id if target is self.local else ""
        facts = ids.Reservation(link_id=self._link.link_id, nonce=secrets.token_hex(8), source_cluster=origin)
        placeholder = ids.placeholder(target.catalog, reserved, facts)
        await self._writer(target).reserve(placeholder)
        if is_first:  # The placeholder shows whether two URLs lead to the same registry.
            await source.refresh()
            self._is_one_context = ids.share_a_placeholder(source.catalog, target.catalog)
            if self._is_one_context:
                await self._writer(target).delete_all([placeholder], is_permanent=True)
            await self._check_distinct()

    async def _lock(self) -> None:
        """Lock the local context, unless applications that are not the link's own seem to use it."""
        if self._is_locked or not self._is_used_by_others() or not await self._accepts_writes():
            await self._modes.lock(self.local.registry, self.local.context)

    def _is_used_by_others(self) -> bool:
        if (
            self._link.topic_prefix and not self.local.context
        ):  # The prefix keeps the topics apart from those of others.
            return True
        if ids.is_of_another_link(self.local.catalog, self._link.link_id):
            return True
        copied = {(self._inward.naming.subject(each.subject), each.id) for each in versions_of(self.remote.catalog)}
        live = (each for each in versions_of(self.local.catalog) if not each.deleted and each.subject != RESERVATIONS)
        return any((version.subject, version.id) not in copied for version in live)

    async def _accepts_writes(self) -> bool:
        """Return False if a user has closed the context. Then the failover must open it."""
        return await self.local.registry.mode(self.local.name("")) in (None, READWRITE)

    async def _end_drill(self, roles: Roles) -> None:
        """Lock the context again, and soft-delete the schemas of the test applications, unless their records were kept.

        A hard deletion would free their numbers. But the engine cannot know that no record of another team has their ids.
        """
        context, drills = self.local.context, self._modes.stored.drill_above
        await self._modes.lock(self.local.registry, context)
        self.local.invalidate()
        await self.local.refresh()
        real = {version.id for version in versions_of(self.remote.catalog)}
        live = (each for each in versions_of(self.local.catalog) if not each.deleted and each.subject != RESERVATIONS)
        tests = [version for version in live if version.id > drills[context] and version.id not in real]
        refusals = {} if roles.has_diverged_records else await self._writer(self.local).delete_all(tests)
        for (subject, number), error in refusals.items():
            log.warning("version %d of the drill's subject %s stays: %s", number, quoted_name(subject), error)
        await self._modes.note_drill({name: top for name, top in drills.items() if name != context})
