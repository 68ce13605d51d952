"""Commands for mirror topics: create, update, pause, resume and delete.

A command checks the request and stores the new phase. The reconciler then does the work. The commands
that stop mirroring are in `stopping`.
"""

import asyncio
import logging
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from clusterlink_engine.admin import reassignments
from clusterlink_engine.admin.registries import require_no_registry
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    FailedPreconditionError,
    InvalidArgumentError,
    LimitExceededError,
)
from clusterlink_engine.base.printable import command_line, counted
from clusterlink_engine.core.topic_rules import MAX_LINK_PARTITIONS
from clusterlink_engine.lifecycle.commands.attachment import NAME_FIELD, Attachment
from clusterlink_engine.lifecycle.commands.failback import prepare_outbound
from clusterlink_engine.lifecycle.commands.foreign_writes import ForeignWrites
from clusterlink_engine.lifecycle.commands.outcomes import Outcome, apply_one
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.reconciler import MirrorTopicReconciler
from clusterlink_engine.lifecycle.status.destroyed import DestructionHistory
from clusterlink_engine.lifecycle.status.writers import Writers
from clusterlink_engine.lifecycle.steps.creation import SOURCE_FIELD, Creation, source_of
from clusterlink_engine.lifecycle.steps.own_settings import OwnSettings
from clusterlink_engine.lifecycle.steps.producer_blocks import log_kept_block
from clusterlink_engine.lifecycle.steps.storing import link_of, removal_changes
from clusterlink_engine.model import renaming, schema_links, transition_table, transitions
from clusterlink_engine.model.active_side import has_moved, left_at
from clusterlink_engine.model.links import EARLIEST, Direction, Link
from clusterlink_engine.model.mirrors import MIRRORED, STARTING, MirrorTopic, Origin, Phase, Replacement, TopicDisposal
from clusterlink_engine.model.properties import REPLICATION_FACTOR, value_of
from clusterlink_engine.model.protection import check_not_awaited
from clusterlink_engine.model.route_rules import check_not_in_use
from clusterlink_engine.model.specs import MirrorTopicSpec
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.transition_table import Edit
from clusterlink_engine.state.records import key_of
from clusterlink_engine.wire.metadata import TopicInfo

log = logging.getLogger(__name__)

# Time limit for create to wait until the log ends of all partitions have been read. Its response then
# shows the same state as the next plan of Terraform.
_FIRST_PROBE_SECONDS = 5.0

# Time for which create waits for the comparison of an adopted topic. Callers that want more repeat the request.
_ADOPTION_SECONDS = 10.0

_RANGES_STAY = (
    "its only warning is about diverged ranges, which only retention or `mirror repair --differences trim` ends"
)
_PROTECTION = "deletion_protection"
_CHANGEABLE = ("config", "retention_ms", "auto_repair", _PROTECTION)
_SAME_SETTINGS = "it had these settings already"
_REPLICAS_FIELD = "mirror_topic.replication_factor"


class MirrorTopics:
    """Commands for the mirror topics of all links."""

    def __init__(
        self,
        context: LeaderContext,
        topics: Topics,
        reconciler: MirrorTopicReconciler,
        creation: Creation,
        history: DestructionHistory,
        writers: Writers,
        attachment: Attachment,
        set_aside_topic: str,
    ) -> None:
        """Configure the commands. `topics` belongs to the local cluster."""
        self._context = context
        self._state, self._local_worker, self._processes = context
        self._topics = topics
        self._reconciler = reconciler
        self._creation = creation
        self._own_settings = OwnSettings(context, history)
        self._attachment, self._set_aside_topic = attachment, set_aside_topic
        self._foreign = ForeignWrites(context, writers)

    def list(self, link: str = "", names: Collection[str] = ()) -> list[MirrorTopic]:
        """Return mirror topics sorted by name: all, or only those of one link, or only those with these names."""
        mirrors = self._state.mirrors
        found = sorted(set(names) & mirrors.keys() if names else mirrors)
        return [mirrors[name] for name in found if link in ("", mirrors[name].link)]

    async def create(
        self, spec: MirrorTopicSpec, client_token: str, *, validate_only: bool, waits: bool = True
    ) -> MirrorTopic:
        """Create a mirror topic, or continue an existing topic. With `validate_only`, only check the request.

        If it `waits`, it returns an adoption only after its comparison, or after some seconds of it.

        Raises:
            RequestError: The request is invalid, or the topic cannot be created. Nothing was created.
            KafkaError: A cluster did not respond. If the mirror topic was already stored, the engine
                continues to create it, and another request with the same token waits for that.
        """
        link = link_of(self._state, spec.link)
        name = spec.mirror_name(link.topic_prefix)
        spec.check(link.topic_config_sync.include)
        if name == self._set_aside_topic:
            text = (
                f'The local topic "{name}" has the records that are set aside, so it is neither a source nor a mirror.'
            )
            raise InvalidArgumentError(text, field="mirror_topic.name")
        async with self._state.locked("mirror", name, validate_only=validate_only):
            existing = self._state.mirrors.get(name)
            is_taken_over = existing is not None and _may_take_over(existing, spec)
            if existing is not None:
                if not (is_taken_over or (client_token and existing.client_token == client_token)):
                    raise _exists(existing, spec)
            else:
                self._check_link(link, spec)  # It may have changed while this request waited for the lock.
                if spec.direction is Direction.LOCAL_TO_REMOTE:
                    await prepare_outbound(self._context, link, validate_only=validate_only)
                source = await source_of(self._local_worker[link.name].flow(spec.direction).source, spec.source_topic)
                if spec.automatic:
                    self._check_partitions(link, len(source.partitions))
                # With a prefix, the registry of that cluster has a topic of its own.
                if name == spec.source_topic or not (link.topic_prefix or name.endswith("._schemas")):
                    await require_no_registry(
                        self._local_worker[link.name].flow(spec.direction).destination.cluster, name
                    )
                mirror, exists = await self._plan(spec, name, client_token, link, source)
                if validate_only:
                    if not (exists or mirror.replacement.replaces):
                        await self._creation.check(mirror)
                    return mirror
                if not exists:
                    self._creation.new.add(name)
                gone = self._outdated_keys(mirror, spec)
                await self._state.write(mirror, gone=gone, guard=lambda: self._check_link(link, spec))
        if is_taken_over:
            return await self._take_over(replace(spec, name=name), client_token, validate_only=validate_only)
        if waits and not spec.automatic and self._state.mirror(name).phase in (Phase.COMPARING, Phase.CONTINUING):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._reconciler.wait_until_left(name, *STARTING), _ADOPTION_SECONDS)
        return await self.until_created(name, settled=waits and not spec.automatic)

    def _outdated_keys(self, mirror: MirrorTopic, spec: MirrorTopicSpec) -> Sequence[str]:
        """Return the keys of the records that a new mirror topic replaces."""
        earlier = [key_of("detached", mirror.name), key_of("former", mirror.name)]
        if mirror.phase is Phase.COMPARING:  # The other records stay until the topic is adopted.
            earlier = list(self._state.partition_keys(mirror.name))
        if mirror.link in self._state.older and self._begins_again(spec):
            earlier.append(key_of("older", mirror.link))
        return [key for key in earlier if self._state.get(key) is not None]

    async def local_topics(self) -> Collection[str]:
        """Return the names of all topics of the local cluster."""
        return await self._topics.cluster.topic_names()

    def refusal(self, name: str) -> AlreadyExistsError | None:
        """Return why a topic was not adopted, if this engine leader has compared it."""
        return self._attachment.adoption.refusal(name)

    def _begins_again(self, spec: MirrorTopicSpec) -> bool:
        """Return whether a new mirror topic makes the remote cluster the active one, because all others were deleted."""
        return spec.direction is Direction.REMOTE_TO_LOCAL and not has_moved(self._state.mirrors.values(), spec.link)

    async def until_created(self, name: str, *, settled: bool = True) -> MirrorTopic:
        """Wait until the topic of a mirror exists. With `settled`, wait a few seconds until its log ends have been read.

        Raises:
            RequestError: The topic cannot be created.
            KafkaError: A cluster did not respond. The engine continues to retry.
        """
        await self._reconciler.wait_until_left(name, Phase.CLEARING, Phase.CREATING)
        mirror = self._state.mirror(name)
        if settled and mirror.phase not in STARTING:
            with suppress(TimeoutError):
                async with asyncio.timeout(_FIRST_PROBE_SECONDS):
                    await self._processes.wait_until_settled(mirror)
        return self._state.mirror(name)

    async def update(self, wanted: MirrorTopicSpec, fields: Collection[str], *, validate_only: bool) -> Outcome:
        """Change the settings of a mirror topic.

        Args:
            wanted: Its name, its link or an empty text, and the new values.
            fields: Fields of the API to change. With "replication_factor", the request is rejected unless the topic already
                has that number of replicas, because only a reassignment in Kafka can change it.
            validate_only: Only check the request.

        Raises:
            RequestError: The request is invalid.
        """
        for field in set(fields).difference(_CHANGEABLE, ["replication_factor"]):
            raise InvalidArgumentError(
                f'The field "{field}" of a mirror topic cannot be changed. Only these can: {", ".join(_CHANGEABLE)}.',
                field=f"mirror_topic.{field}",
                reason="IMMUTABLE_FIELD",
            )
        async with self._state.locked("mirror", wanted.name, validate_only=validate_only):
            outcome = Outcome(wanted.name, self._state.mirror(wanted.name, wanted.link), note=_SAME_SETTINGS)
            if set(fields) != {_PROTECTION}:  # A stopped mirror topic has no other setting.
                outcome = await self._change_settings(outcome.record(), wanted, fields, validate_only=validate_only)
            if _PROTECTION in fields and outcome.record().is_protected != wanted.is_protected and not validate_only:
                outcome = Outcome(
                    wanted.name, await self._state.change_mirror(wanted.name, is_protected=wanted.is_protected)
                )
            return outcome

    async def _change_settings(
        self, mirror: MirrorTopic, wanted: MirrorTopicSpec, fields: Collection[str], *, validate_only: bool
    ) -> Outcome:
        transition_table.outcome(mirror, Edit.UPDATE)
        name, link = mirror.name, link_of(self._state, mirror.link)
        spec = replace(
            wanted,
            config=wanted.config if "config" in fields else mirror.config,
            retention_ms=wanted.retention_ms if "retention_ms" in fields else mirror.chosen_retention_ms,
            repairs_itself=wanted.repairs_itself if "auto_repair" in fields else mirror.repairs_itself,
        )
        spec.check(link.topic_config_sync.include)
        if "replication_factor" in fields and mirror.direction is Direction.REMOTE_TO_LOCAL:
            replicas = await self._require_replicas(name, spec.replication_factor)
            if replicas != mirror.replication_factor and not validate_only:
                # The topic watcher has not seen it yet. For example, it ignores paused mirror topics.
                mirror = await self._state.change_mirror(name, replication_factor=replicas)
        update = partial(
            transitions.update,
            config=spec.config,
            chosen_ms=spec.retention_ms,
            link_ms=link.retention_ms,
            repairs_itself=spec.repairs_itself,
        )
        if validate_only or (spec.config, spec.retention_ms or link.retention_ms) == (
            mirror.config,
            mirror.retention_ms,
        ):
            return await apply_one(self._state, name, link.name, update, validate_only=validate_only)
        await self._check_settings(spec.config)
        await self._own_settings.apply(mirror, update)
        changed = await apply_one(self._state, name, link.name, update)
        self._local_worker.flow(mirror).config_sync.run_now_for(name)
        return changed

    async def _take_over(self, spec: MirrorTopicSpec, client_token: str, *, validate_only: bool) -> MirrorTopic:
        """Give an automatic mirror topic the values of a request to create it. It keeps its records."""
        if not validate_only:
            await self.until_created(spec.name, settled=False)
        self._require_harmless(self._state.mirror(spec.name), spec)
        fields = [*_CHANGEABLE, *(["replication_factor"] if spec.replication_factor else [])]
        outcome = await self.update(spec, fields, validate_only=validate_only)
        if validate_only:
            return self._state.mirror(outcome.name)
        # The token comes last, so that a repeated request does what is left.
        await self._state.change_mirror(spec.name, automatic=False, client_token=client_token)
        return await self.until_created(spec.name)

    def _require_harmless(self, mirror: MirrorTopic, spec: MirrorTopicSpec) -> None:
        """Refuse a takeover that gives something up, because a plan may have shown only a new mirror topic."""
        retention_ms = spec.retention_ms or link_of(self._state, mirror.link).retention_ms
        why = ""
        if self._state.failures(mirror):
            why = "it has failed. Repair it first"
        elif mirror.is_protected and not spec.is_protected:
            why = "it has deletion_protection. Give the request that value too, and change it afterwards"
        elif mirror.is_shortened_by(retention_ms):
            why = f"it has retention_ms = {mirror.retention_ms or 'null'}, and could delete old records. "
            why += "Give the request that value too, and change it afterwards"
        if why:
            text = f'The automatic mirror topic "{mirror.name}" was not taken over, because {why}.'
            raise FailedPreconditionError(text, field="mirror_topic.source_topic", reason="MIRROR_TOPIC_EXISTS")

    async def pause(self, name: str, link: str, *, validate_only: bool = False) -> Outcome:
        """Pause a mirror topic, and wait until nothing is written to it. With `validate_only`, only check the request."""
        async with self._state.locked("mirror", name, validate_only=validate_only):
            check_not_awaited(self._state.mirror(name, link), self._state.routes.values(), "A pause")
            outcome = await apply_one(self._state, name, link, transitions.pause, validate_only=validate_only)
            if not validate_only and not outcome.note:
                # A promote or failover can begin meanwhile, which copies again.
                await self._processes.wait_until_stopped(name, unless=lambda mirror: mirror.stop is not None)
            return outcome

    async def resume(self, name: str, link: str, *, validate_only: bool = False) -> Outcome:
        """Resume a mirror topic. With `validate_only`, only check the request."""
        async with self._state.locked("mirror", name, validate_only=validate_only):
            return await apply_one(self._state, name, link, transitions.resume, validate_only=validate_only)

    async def clear_warnings(self, name: str, link: str) -> Outcome:
        """Remove the warnings of a mirror topic, after an operator has compared it with its source. A diverged range stays.

        Raises:
            NotFoundError: The mirror topic does not exist.
            StateError: Nothing was stored.
        """
        async with self._state.locked("mirror", name):
            warnings = self._state.warnings(self._state.mirror(name, link)).keys()
            note = "" if warnings - {MirrorWarning.DIVERGED} else _RANGES_STAY if warnings else "it had no warnings"
            await self._state.clear_warnings(name)
            return Outcome(name, self._state.mirror(name, link), note=note)

    async def delete(
        self,
        name: str,
        link: str,
        disposal: TopicDisposal,
        *,
        is_forced: bool = False,
        with_link: bool = False,
        validate_only: bool = False,
    ) -> None:
        """Delete a mirror topic, and detach or delete its topic. The topic of a STOPPED one is kept by default.

        A topic that is being created or seeded is always deleted, because it contains fillers that
        consumers must not see. With KEEP_TOPIC, what its source lacks is set aside.
        If the cluster rejects the deletion, the mirror topic is not changed.
        With `validate_only`, only check the request. For `with_link`, see `DetachedMirror`.

        Raises:
            NotFoundError: The mirror topic does not exist.
            FailedPreconditionError: The state of the mirror topic does not allow this, gateways use the topic
                (unless `is_forced`), another client writes to it, or the cluster rejects the deletion.
            KafkaError: The cluster did not respond. The engine continues to retry. Until then, a
                detach can replace a deletion, and vice versa.
        """
        async with self._state.locked("mirror", name, validate_only=validate_only):
            mirror = self._state.mirror(name, link)
            check_not_protected(mirror)
            phase = transition_table.outcome(mirror, disposal)
            if not is_forced:
                check_not_in_use(mirror, self._state.routes.values())
            if validate_only:
                return
            if disposal is TopicDisposal.DELETE_TOPIC and mirror.phase in MIRRORED and self._foreign.failed(mirror):
                await self._require_unwritten(mirror)
            log_kept_block(mirror)
            if mirror.phase is Phase.STOPPED and phase is Phase.DETACHING:
                await self._state.transact(lambda: removal_changes(self._state, mirror))
                return
            if await self._give_up_adoption(mirror):
                return
            removed = await apply_one(
                self._state, name, link, partial(transitions.remove, disposal=disposal, with_link=with_link)
            )
        # Its own phase comes first, so that it does not get the error of the command that it has replaced.
        await self._reconciler.wait_until_left(name, removed.record().phase)
        if name in self._state.mirrors:
            await self._reconciler.wait_until_left(name, Phase.DETACHING, Phase.DELETING)

    async def _give_up_adoption(self, mirror: MirrorTopic) -> bool:
        """Forget a mirror topic that is still being compared, and return whether it was one. Its topic stays as it is."""

        def changes() -> dict[str, Stored | None]:
            stored = self._state.mirrors.get(mirror.name)
            return {key_of("mirror", mirror.name): None} if stored and stored.phase is Phase.COMPARING else {}

        if changes():
            await self._state.transact(changes)
        return mirror.name not in self._state.mirrors

    async def _require_unwritten(self, mirror: MirrorTopic) -> None:
        present = await self._local_worker.flow(mirror).destination.topics.find(mirror.name)
        if present is not None and present.topic_id == mirror.topic_id:
            await self._foreign.require_none(mirror, present, {})

    async def _plan(
        self, spec: MirrorTopicSpec, name: str, client_token: str, link: Link, source: TopicInfo
    ) -> tuple[MirrorTopic, bool]:
        """Return the record of a new mirror topic, and whether it continues an existing topic.

        Raises:
            RequestError: The name of the topic is taken, or a setting is unknown.
        """
        await self._check_settings(spec.config)
        is_outbound = spec.direction is Direction.LOCAL_TO_REMOTE
        mirror = MirrorTopic(
            name=name,
            link=link.name,
            source_topic=spec.source_topic,
            source_topic_id=source.topic_id,
            partition_count=len(source.partitions),
            replication_factor=spec.replication_factor or -1,
            config=dict(sorted(spec.config.items())),
            retention_ms=spec.retention_ms or link.retention_ms,
            inherits_retention=bool(link.retention_ms) and not spec.retention_ms,
            is_protected=spec.is_protected,
            paused=spec.paused,
            client_token=client_token,
            automatic=spec.automatic,
            repairs_itself=spec.repairs_itself,
            renamed=spec.is_renamed(link.topic_prefix),
            knows_groups=True,
            direction=spec.direction,
            # The link's start is meant for its first copy. A failback needs all records.
            origin=Origin(start=EARLIEST, left_at=self._left_at(spec, link, client_token)) if is_outbound else Origin(),
        )
        topics = self._local_worker.flow(mirror).destination.topics
        present = await topics.find(name)
        if present and mirror.origin.left_at and not any((await topics.log_ends(present)).values()):
            # A consumer that was left at the remote cluster has created it by asking for it.
            mirror, present = mirror.changed(replacement=Replacement(replaces=present.topic_id)), None
        if present is None:
            wanted = spec.replication_factor or (0 if is_outbound else value_of(link.config, REPLICATION_FACTOR))
            return mirror.changed(replication_factor=wanted or await topics.replicas_like(source, name)), False
        continued = await self._attachment.plan(mirror, spec, present, source)
        if not is_outbound:
            continued = continued.changed(
                replication_factor=await self._require_replicas(name, spec.replication_factor)
            )
        return continued, True

    def _left_at(self, spec: MirrorTopicSpec, link: Link, client_token: str) -> int:
        """Return `Origin.left_at` for a new mirror on the remote cluster."""
        older = self._state.older_topics(link)
        is_declared = bool(client_token) and not spec.automatic  # Terraform would turn it back.
        if older is None or older.has(spec.source_topic) or is_declared:
            return 0
        return left_at(self._state.mirrors_of(link.name))

    async def _check_settings(self, config: Mapping[str, str]) -> None:
        known = await self._topics.known_settings()
        for setting in config:
            if setting not in known:
                raise InvalidArgumentError(
                    f'The local cluster does not know the topic setting "{setting}"; correct or remove it.',
                    field=f'mirror_topic.config["{setting}"]',
                )

    async def _require_replicas(self, name: str, wanted: int) -> int:
        """Return the replication factor of an existing topic.

        Raises:
            FailedPreconditionError: Another number is wanted. 0 accepts any number.
            KafkaError: The cluster did not respond.
        """
        topic = await self._topics.after_moves(name)
        present = topic.replication_factor
        if wanted in (0, present):
            return present
        racks = await reassignments.racks(self._topics.cluster)
        if wanted > len(racks):
            raise FailedPreconditionError(
                f'The replication factor of "{name}" is {present}, and {wanted} is wanted, but the local cluster has only '
                f"{counted(len(racks), 'broker')}. Add brokers, or set replication_factor to {present}.",
                field=_REPLICAS_FIELD,
                reason="TOO_FEW_BROKERS",
            )
        replicas = reassignments.reassign(topic, racks, wanted)
        raise FailedPreconditionError(
            f'The replication factor of "{name}" is {present}, and {wanted} is wanted. The engine does not move replicas. Move '
            f"them with `kafka-reassign-partitions.sh`, or set replication_factor to {present}.",
            field=_REPLICAS_FIELD,
            reason="REASSIGNMENT_NEEDED",
            metadata={"command": reassignments.command(name, replicas, self._topics.cluster.bootstrap_servers)},
        )

    def _check_partitions(self, link: Link, added: int) -> None:
        """Raise LimitExceededError if automatic creation would give a link too many partitions."""
        present = sum(mirror.partition_count for mirror in self._state.mirrors_of(link.name))
        if present + added > MAX_LINK_PARTITIONS:
            raise LimitExceededError(
                f'The link "{link.name}" has {present:,} mirrored partitions, and this topic has {added:,} more. Links create '
                f"mirror topics automatically only up to {MAX_LINK_PARTITIONS:,} partitions. Exclude topics with the "
                "filters of the link, or create the mirror topic yourself.",
                field=SOURCE_FIELD,
                reason="TOO_MANY",
            )

    def _check_link(self, link: Link, spec: MirrorTopicSpec) -> None:
        """Raise RequestError unless the link is still the same, and can have this mirror topic."""
        current = link_of(self._state, link.name)
        if current.link_id != link.link_id:
            raise FailedPreconditionError(
                f'The link "{link.name}" was re-created during this request; try again.', reason="LINK_REPLACED"
            )
        renaming.check_new_mirror(spec, current, self._state.mirrors.values())
        schema_links.check_new_mirror(self._state.schema_link(current) or current, spec.source_topic)


def check_not_protected(mirror: MirrorTopic) -> None:
    """Raise FailedPreconditionError if a mirror topic may not be deleted."""
    if mirror.is_protected:
        command = command_line("mirror update", [mirror.name], deletion_protection="false")
        raise FailedPreconditionError(
            f'The mirror topic "{mirror.name}" has deletion protection, so nothing was deleted. First run `{command}`, or '
            "apply deletion_protection = false in Terraform.",
            field="name",
            reason="DELETION_PROTECTED",
        )


def _may_take_over(existing: MirrorTopic, spec: MirrorTopicSpec) -> bool:
    is_same = (existing.link, existing.source_topic, existing.direction) == (
        spec.link,
        spec.source_topic,
        spec.direction,
    )
    is_leaving = existing.stop is not None or existing.phase in (Phase.DETACHING, Phase.DELETING)
    return spec.takes_over and existing.automatic and is_same and not is_leaving


def _exists(existing: MirrorTopic, spec: MirrorTopicSpec) -> AlreadyExistsError:
    if (existing.link, existing.source_topic) != (spec.link, spec.source_topic):
        return AlreadyExistsError(
            f'The name "{existing.name}" belongs to the mirror topic of "{existing.source_topic}" on the link '
            f'"{existing.link}". Give the mirror topic of "{spec.source_topic}" on the link "{spec.link}" another name.',
            field=NAME_FIELD if spec.name else SOURCE_FIELD,
            reason="MIRROR_TOPIC_EXISTS",
        )
    return AlreadyExistsError(
        f'The mirror topic "{existing.name}" already exists on the link "{existing.link}". To manage it with Terraform, '
        f"import it as {existing.link}/{existing.name}.",
        field=SOURCE_FIELD,
        reason="MIRROR_TOPIC_EXISTS",
    )
