"""Create the topic of a mirror: the steps of the phases CREATING and SEEDING."""

import asyncio
import logging
from collections.abc import Mapping
from functools import partial

from clusterlink_engine.admin.permission_probe import attempt, verdict
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    BrokerRefusedError,
    FailedPreconditionError,
    LimitExceededError,
    RequestError,
    Side,
    is_retriable,
)
from clusterlink_engine.core.topic_rules import MAX_PARTITIONS
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.gap_seeding import MAX_SEARCHES, GapSeeding
from clusterlink_engine.lifecycle.steps.seeded_topic import SeededTopic
from clusterlink_engine.lifecycle.steps.seeding import Seeding, hasten_deletion
from clusterlink_engine.lifecycle.steps.start_plan import plan_start, source_is_gone
from clusterlink_engine.lifecycle.steps.storing import Change, link_of, store_step
from clusterlink_engine.lifecycle.steps.stray_topics import StrayTopics
from clusterlink_engine.model import transitions
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, Replacement
from clusterlink_engine.model.seeds import GapStage, Seed
from clusterlink_engine.model.setting_limits import tiering
from clusterlink_engine.model.topic_settings import mirror_settings, retention_of
from clusterlink_engine.runtime.flow import ClusterHandle, ReplicationFlow
from clusterlink_engine.state.records import key_of
from clusterlink_engine.wire.error_codes import Code, name_of
from clusterlink_engine.wire.metadata import TopicInfo

log = logging.getLogger(__name__)

# Field of a request that contains the name of the source topic.
SOURCE_FIELD = "mirror_topic.source_topic"

# Interval at which the record of a seeded mirror topic is checked.
_POLL_SECONDS = 0.1


class Creation:
    """Steps of mirror topics in the phases CREATING and SEEDING.

    Attributes:
        new: Mirror topics that a command has just stored. No earlier attempt can have created their
            topics.
    """

    def __init__(self, context: LeaderContext, tasks: Tasks, strays: StrayTopics) -> None:
        self.new: set[str] = set()
        self._state, self._local_worker, self._processes = context
        self._tasks = tasks
        self._strays = strays
        self._seedings: dict[str, tuple[Seeding, asyncio.Future[None]]] = {}  # By topic id.
        self._repeated: set[str] = set()  # Ids of source topics whose copy is being repeated with fillers.
        self._searches = asyncio.Semaphore(MAX_SEARCHES)
        self._uncleaned: set[str] = set()  # Ids of source topics whose next copy gets markers, because fillers stayed.

    async def create(self, mirror: MirrorTopic) -> str | None:
        """Create the topic. If the cluster rejects it, remove a new mirror topic, and try again for a rebuilt one.

        Raises:
            RequestError: The topic cannot be created.
            KafkaError: A cluster does not respond.
        """
        is_new = mirror.name in self.new
        self.new.discard(mirror.name)
        try:
            created = await self._try_to_create(mirror, is_new=is_new)
        except (BrokerRefusedError, RequestError) as error:
            if mirror.replacement.replaces and not mirror.is_restoring and error.reason == "SOURCE_TOPIC_NOT_FOUND":
                # Look again for the source, which may have been re-created.
                await store_step(self._state, mirror, transitions.source_replaced)
                return None
            if is_retriable(error) or mirror.replacement != Replacement():
                raise
            await self._state.write(gone=[key_of("mirror", mirror.name)])
            if isinstance(error, RequestError):
                raise
            raise _refusal(error) from error
        if isinstance(created, str):
            return created
        if await store_step(self._state, mirror, created):
            log.info(
                "mirror topic %s of source topic %s on link %s created", mirror.name, mirror.source_topic, mirror.link
            )
        return None

    async def check(self, mirror: MirrorTopic) -> None:
        """Check that the destination would create the topic of a mirror.

        Raises:
            FailedPreconditionError: The destination would reject the topic. A missing permission is
                ignored.
            KafkaError: A cluster does not respond.
        """
        flow = self._local_worker.flow(mirror)
        try:
            source = (await flow.source.admin.settings([mirror.source_topic]))[mirror.source_topic]
            settings = await self._settings(mirror, flow, source)
            await flow.destination.topics.check(mirror, {**settings, **tiering(source, mirror.overrides)})
        except BrokerRefusedError as error:
            if is_retriable(error):
                raise
            # Terraform may grant the permission in the same run in which it creates the mirror topic.
            if not error.name.endswith("AUTHORIZATION_FAILED"):
                raise _refusal(error) from error

    async def _try_to_create(self, mirror: MirrorTopic, *, is_new: bool) -> Change | str:
        """Create the topic, and return the change of the mirror topic, or what that waits for."""
        flow = self._local_worker.flow(mirror)
        try:
            source = (await flow.source.admin.settings([mirror.source_topic]))[mirror.source_topic]
        except BrokerRefusedError as error:
            # Kafka classifies this as retriable, but a topic that was deleted does not come back.
            is_unknown = error.code == Code.UNKNOWN_TOPIC_OR_PARTITION
            if is_unknown and await flow.source.topics.find(mirror.source_topic) is None:
                raise source_is_gone(mirror) from error
            raise
        # The default replication factor of the cluster is unknown until the topic exists. Topic config sync corrects the
        # settings that depend on it.
        settings = await self._settings(mirror, flow, source)
        link = link_of(self._state, mirror.link)
        start, older = mirror.start_on(link), self._state.started_late(mirror, link)
        topics = flow.destination.topics
        has_cleaner = mirror.source_topic_id not in self._uncleaned
        begin = await plan_start(
            flow.source.topics, topics.limits, mirror, start, settings, has_cleaner=has_cleaner, older=older
        )
        flow.config_sync.source_seen(mirror, source)
        initial = {**settings, **begin.settings, **tiering(source, mirror.overrides)}
        topic = await self._create_topic(mirror, topics, initial, is_new=is_new)
        if isinstance(topic, str):
            return topic
        self._uncleaned.discard(mirror.source_topic_id)  # A later copy tries fillers again.
        if begin.first_offsets:
            await hasten_deletion(flow.destination.admin, mirror, initial)
        can_expire = (await flow.destination.cluster.capabilities()).has_delete_horizons
        seed = Seed(
            has_head=bool(begin.first_offsets), stage=begin.stage, can_expire=can_expire, seeded_settings=settings
        )
        created = partial(
            transitions.created,
            topic_id=topic.topic_id,
            replication_factor=topic.replication_factor,
            first_offsets=begin.first_offsets,
            desired=mirror.desired_from(source, link.topic_config_sync.include),
            seed=seed if begin.settings else None,
        )
        return lambda stored: (
            created(stored).with_first_ends(begin.first_ends).with_source_retention(retention_of(source))
        )

    async def _create_topic(
        self, mirror: MirrorTopic, topics: Topics, settings: Mapping[str, str], *, is_new: bool
    ) -> TopicInfo | str:
        if mirror.replacement == Replacement():  # The name may belong to another client.
            return await topics.create(mirror, settings, first=is_new)
        try:
            return await topics.create(mirror, settings, first=True)
        except AlreadyExistsError:
            return await self._strays.make_way(mirror, settings)

    async def _settings(self, mirror: MirrorTopic, flow: ReplicationFlow, source: Mapping[str, str]) -> dict[str, str]:
        """Return the settings of a mirror topic while it is mirrored. `source` contains the settings of its source topic."""
        known = await flow.destination.topics.known_settings()
        kept = {name: value for name, value in mirror.origin.kept_settings.items() if name in known}
        wanted = mirror_settings(
            source,
            known=known,
            include=link_of(self._state, mirror.link).topic_config_sync.include,
            overrides=mirror.overrides,
            replication_factor=max(mirror.replication_factor, 1),
            retention=mirror.own_retention,
        )
        # Kept settings come last, because the later of two settings that contradict each other is left out.
        return wanted | {name: value for name, value in kept.items() if name not in wanted}

    async def seed(self, mirror: MirrorTopic) -> str | None:
        """Seed the topic. When that is complete, apply the settings of the source and make the mirror topic ACTIVE.

        Raises:
            KafkaError: A cluster does not respond.
        """
        name, flow = mirror.name, self._local_worker.flow(mirror)
        if mirror.seed.stage is GapStage.ABANDONED:
            return await self._copy_again(mirror, flow)
        if mirror.topic_id not in self._seedings:
            end = flow.destination
            topic = SeededTopic(name, end.cluster, end.admin, self._state, self._processes)
            seeding = Seeding(topic, GapSeeding(topic, flow.source.topics, self._searches))
            self._seedings[mirror.topic_id] = seeding, asyncio.ensure_future(seeding.run())
            self._tasks.start(f"seed {name}", self._watch(mirror))
        seeding, running = self._seedings[mirror.topic_id]
        if seeding.gaps.is_overdue:
            waits_for = await self._copy_again(mirror, flow)
            may_succeed = seeding.gaps.may_succeed and mirror.source_topic_id not in self._repeated
            (self._repeated if may_succeed else self._uncleaned).add(mirror.source_topic_id)
            return waits_for
        if running.done() and mirror.seed.seeded_settings:
            running.result()  # An error in the engine itself must not look as if the fillers were gone.
            source = await flow.source.admin.settings([mirror.source_topic])
            await seeding.end(await self._settings(mirror, flow, source[mirror.source_topic]))
            await store_step(self._state, mirror, transitions.seeded)
            self._repeated.discard(mirror.source_topic_id)
            flow.config_sync.run_now_for(name)
            log.info("mirror topic %s is seeded", name)
            return None
        if not mirror.seed.seeded_settings:
            await self._store_settings(mirror, flow)
        return seeding.topic.waits_for

    async def _copy_again(self, mirror: MirrorTopic, flow: ReplicationFlow) -> str | None:
        """Give up a copy whose fillers stay, and start again."""
        await require_creation(flow.destination, mirror.name)
        if (await source_of(flow.source, mirror.source_topic)).topic_id != mirror.source_topic_id:
            raise source_is_gone(mirror)  # The copy is all that is left of the records.
        if await store_step(self._state, mirror, transitions.fillers_stayed):
            log.warning("the brokers do not remove the fillers of %s, so it is copied again", mirror.name)
        return None

    async def _store_settings(self, mirror: MirrorTopic, flow: ReplicationFlow) -> None:
        """Store the settings that a failover needs without the source. A migrated record can lack them."""
        source = (await flow.source.admin.settings([mirror.source_topic]))[mirror.source_topic]
        include = link_of(self._state, mirror.link).topic_config_sync.include
        seeded = {"seeded_settings": await self._settings(mirror, flow, source)}
        desired = mirror.desired_from(source, include)
        await store_step(
            self._state,
            mirror,
            lambda stored: stored.changed(seed=stored.seed.model_copy(update=seeded), desired=desired),
        )

    async def _watch(self, mirror: MirrorTopic) -> None:
        """Cancel the seeding of a topic when its mirror topic leaves the phase, is deleted, or gets another topic."""
        _, running = self._seedings[mirror.topic_id]
        try:
            while (stored := self._state.mirrors.get(mirror.name)) is not None:
                if stored.phase is not Phase.SEEDING or stored.topic_id != mirror.topic_id:
                    return
                if running.done():
                    running.result()  # Raises the exception if there is an error in the engine itself.
                await asyncio.sleep(_POLL_SECONDS)
        finally:
            running.cancel()
            del self._seedings[mirror.topic_id]


async def source_of(source: ClusterHandle, topic: str) -> TopicInfo:
    """Return the description of a source topic.

    Raises:
        FailedPreconditionError: The topic does not exist.
        LimitExceededError: The topic has too many partitions.
        KafkaError: The cluster does not respond.
    """
    found = await source.topics.described(topic)
    if found is None or found.error or not found.partitions:
        raise FailedPreconditionError(
            f'The source topic "{topic}" does not exist on the {source.cluster.side} cluster, or the link has no permission to '
            "describe it. Check the name, or grant DESCRIBE on the topic.",
            field=SOURCE_FIELD,
            reason="SOURCE_TOPIC_NOT_FOUND",
        )
    if len(found.partitions) > MAX_PARTITIONS:
        raise LimitExceededError(
            f'The source topic "{topic}" has {len(found.partitions)} partitions, but the engine mirrors only topics with up to '
            f"{MAX_PARTITIONS}.",
            field=SOURCE_FIELD,
            reason="TOO_MANY_PARTITIONS",
        )
    return found


async def require_creation(site: ClusterHandle, topic: str) -> None:
    """Check, before a topic is deleted, that the engine may re-create it.

    Raises:
        FailedPreconditionError: The engine has no permission to create the topic.
        KafkaError: The cluster does not respond.
    """
    code = (await attempt(site.cluster, AclResourceType.TOPIC, AclOperation.CREATE, [topic]))[topic]
    if verdict(code) is False:
        raise FailedPreconditionError(
            f'The topic "{topic}" was not deleted, because the engine has no permission to re-create it on the '
            f"{site.cluster.side} cluster. Grant CREATE on the topic.",
            field="name",
            reason=name_of(code),
        )


def _refusal(error: BrokerRefusedError) -> FailedPreconditionError:
    """Return the error of a request whose topic the cluster has rejected."""
    text = str(error)
    if error.code == Code.INVALID_TOPIC_EXCEPTION:
        text += (
            ' Kafka uses the same metric names for "." and "_", so topic names must not differ only in these characters. '
            "Choose another name for the mirror topic."
        )
    return FailedPreconditionError(text, field=_field_of(error), reason=error.name)


def _field_of(error: BrokerRefusedError) -> str:
    """Return the field of a create request that causes the error of a cluster."""
    if error.name == "INVALID_REPLICATION_FACTOR":
        return "mirror_topic.replication_factor"
    is_of_topic = error.side is Side.REMOTE or error.name.endswith(("AUTHORIZATION_FAILED", "TOPIC_EXCEPTION"))
    return SOURCE_FIELD if is_of_topic else "mirror_topic.config"
