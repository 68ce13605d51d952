"""Find, create and delete topics for the lifecycle of mirror topics."""

import asyncio
import logging
from collections.abc import Collection, Mapping
from contextlib import closing
from dataclasses import replace
from functools import partial

from clusterlink_engine.admin import destruction, topic_creation, topic_offsets
from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.joint_requests import JointRequests, shared
from clusterlink_engine.admin.loading import when_loaded
from clusterlink_engine.admin.open_transactions import open_transactions
from clusterlink_engine.admin.reassignments import after_moves
from clusterlink_engine.admin.size_limits import refuses_size
from clusterlink_engine.admin.topic_admin import TopicAdmin, apply_allowed
from clusterlink_engine.admin.topic_creation import NewTopic
from clusterlink_engine.admin.topic_limits import Candidate, TopicLimits
from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import (
    AlreadyExistsError,
    BrokerRefusedError,
    ClusterTimeoutError,
)
from clusterlink_engine.base.retries import Backoff, Delays
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.setting_limits import MAX_BYTES
from clusterlink_engine.model.topic_settings import CLEANUP_POLICY, COMMON
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.connection import Connection
from clusterlink_engine.wire.error_codes import Code, broker_error, is_about_settings
from clusterlink_engine.wire.metadata import TopicInfo

log = logging.getLogger(__name__)

# Time limit until all brokers know a new topic. They learn of it after the controller.
_VISIBLE_SECONDS = 30.0

# Time limit until the controller has forgotten a topic that it is deleting.
_DELETED_SECONDS = 10.0

# Time by which a deletion is sent before the creation that follows it.
_HEAD_START_SECONDS = 0.003

# Time to wait for the transaction coordinators of a cluster that has just returned.
_LOADING_SECONDS = 15.0

# Replication factor of the engine's own topics, if there are enough brokers.
_REPLICAS = 3

# Maximum number of partitions to create in one request. The controller rejects more than 10,000, and the
# settings of the topics count too.
_MAX_PARTITIONS = 5_000


class Topics:
    """Finds, creates and deletes topics of a cluster.

    Attributes:
        cluster: Cluster that has the topics.
        limits: What the cluster allows for their settings.
    """

    def __init__(self, cluster: Cluster, admin: TopicAdmin, example: str = "") -> None:
        """Set the cluster.

        Args:
            cluster: Cluster that has the topics.
            admin: Topic administration of the cluster.
            example: Existing topic that shows which settings the cluster supports. If it is empty,
                any topic is used.
        """
        self.cluster = cluster
        self.limits = TopicLimits(cluster, admin)
        self._admin = admin
        self._example = example
        self._known: frozenset[str] = frozenset()
        self._descriptions = JointRequests(self._describe)
        self._defaults = JointRequests(self._default_replicas)
        self._second_descriptions = JointRequests(self._describe_again)
        self._creations = JointRequests(self._create_all)
        self._checks = JointRequests(partial(self._create_all, validate_only=True))
        self._size_tests = JointRequests(partial(refuses_size, cluster))

    async def _describe(self, names: Mapping[str, None]) -> dict[str, TopicInfo | None]:
        found = await self.cluster.topics(names)
        return {name: found.get(name) for name in names}

    async def _describe_again(self, names: Mapping[str, None]) -> dict[str, TopicInfo | None]:
        self.cluster.ask_another()
        return await self._describe(names)

    async def _create_all(
        self, topics: Mapping[str, NewTopic], *, validate_only: bool = False
    ) -> dict[str, str | BrokerRefusedError]:
        """Create topics with as few requests as possible. See `topic_creation.create_topics`."""
        results: dict[str, str | BrokerRefusedError] = {}
        some: dict[str, NewTopic] = {}
        for name, topic in topics.items():
            if some and topic.partitions + sum(each.partitions for each in some.values()) > _MAX_PARTITIONS:
                results |= await topic_creation.create_topics(self.cluster, some, validate_only=validate_only)
                some = {}
            some[name] = topic
        return results | await topic_creation.create_topics(self.cluster, some, validate_only=validate_only)

    async def described(self, name: str) -> TopicInfo | None:
        """Return a topic as any broker describes it: with an error code or None if the broker does not know it.

        Raises:
            KafkaError: The request failed.
        """
        return await self._descriptions.ask(name, None)

    async def find(self, name: str) -> TopicInfo | None:
        """Return a topic, or None if it does not exist. A second broker is asked, because one may be out of date.

        Raises:
            KafkaError: The request failed, for example because the engine may not describe the
                topic.
        """
        topic = self._existing(name, await self.described(name))
        return topic if topic is not None else self._existing(name, await self._second_descriptions.ask(name, None))

    def _existing(self, name: str, topic: TopicInfo | None) -> TopicInfo | None:
        """Return a topic if it exists. Raise BrokerRefusedError if that is unknown."""
        if topic is None or topic.error == Code.UNKNOWN_TOPIC_OR_PARTITION:
            return None
        if topic.error:
            raise broker_error(topic.error, f'Describing the topic "{name}"', self.cluster.side)
        return topic

    async def create(self, mirror: MirrorTopic, settings: Mapping[str, str], *, first: bool) -> TopicInfo:
        """Create the topic of a mirror, and return it when all its partitions have leaders.

        Settings of the source that the cluster rejects are omitted, and the topic config sync
        reports them. An existing topic is adopted only if an earlier attempt may have created it
        (`first` is false) and it is empty. The topic config sync then corrects its settings.

        Raises:
            AlreadyExistsError: Another client has created a topic of that name.
            KafkaError: The request failed.
        """
        try:
            try:
                topic_id = await self._create_one(mirror.name, _new(mirror, settings))
            except BrokerRefusedError as error:
                if not is_about_settings(error.code):
                    raise
                allowed = await self._allowed(mirror, settings)
                topic_id = await self._create_one(mirror.name, _new(mirror, allowed))
        except BrokerRefusedError as error:
            if error.code != Code.TOPIC_ALREADY_EXISTS:
                raise
            present = await self.visible(mirror.name)
            ends = await self.log_ends(present)
            if first or len(present.partitions) != mirror.partition_count or any(ends.values()):
                raise AlreadyExistsError(
                    f'Another client has just created a topic "{mirror.name}" on the {self.cluster.side} cluster. '
                    "Delete it, or choose another name for the mirror topic.",
                    field="mirror_topic.source_topic",
                    reason="TOPIC_EXISTS",
                ) from error
            return present
        return replace(await self.visible(mirror.name), topic_id=topic_id)

    async def create_instead(
        self, topic_id: str, reason: destruction.Reason, mirror: MirrorTopic, settings: Mapping[str, str]
    ) -> TopicInfo:
        """Delete a topic, and create that of a mirror before another client can. It raises the errors of `create`.

        The name is free before the response to the deletion arrives. So the first attempt to create the topic is sent right
        behind the deletion, and on another connection, because a broker takes one request of a connection at a time.
        """

        async def create_right_behind(connection: Connection) -> str:
            await asyncio.sleep(_HEAD_START_SECONDS)
            return await topic_creation.try_to_create(connection, mirror.name, _new(mirror, settings))

        with closing(await self.cluster.open_any()) as connection:
            _, new_id = await both(self.delete_by_id(topic_id, reason), create_right_behind(connection))
        if not new_id:
            return await self.create(mirror, settings, first=True)
        return replace(await self.visible(mirror.name, other_than=topic_id), topic_id=new_id)

    async def _create_one(self, name: str, topic: NewTopic) -> str:
        """Create a topic, and return its id. With ZooKeeper, the name of a deleted topic stays taken for a moment."""
        backoff, clock = Backoff(0.05, 1.0), asyncio.get_running_loop().time
        give_up_at = clock() + _DELETED_SECONDS
        while True:
            try:
                return await self._creations.ask(name, topic)
            except BrokerRefusedError as error:
                if error.code != Code.TOPIC_ALREADY_EXISTS or clock() > give_up_at or await self.find(name):
                    raise
                await backoff.wait()

    async def grow_to(self, topic: TopicInfo, partition_count: int) -> TopicInfo:
        """Add the partitions that a topic lacks, and return it when they have leaders.

        Raises:
            KafkaError: The request failed.
        """
        if len(topic.partitions) >= partition_count:
            return topic
        try:
            await self._admin.grow(topic.name, partition_count)
        except BrokerRefusedError as error:
            if error.code != Code.INVALID_PARTITIONS:  # The partitions exist already.
                raise
        return await self.visible(topic.name, partition_count)

    async def replicas_like(self, source: TopicInfo, name: str) -> int:
        """Return the replication factor for a new mirror of a source. -1 if the default of the cluster is enough.

        Raises:
            KafkaError: The cluster does not respond.
        """
        floor = min(source.replication_factor, _REPLICAS)
        if floor > 1:
            floor = min(floor, len((await shared(self.cluster.metadata, ())).brokers))
        return floor if floor > 1 and await self._defaults.ask(name, None) < floor else -1

    async def _default_replicas(self, names: Mapping[str, None]) -> dict[str, int]:
        return dict.fromkeys(names, await topic_creation.default_replication_factor(self.cluster, next(iter(names))))

    async def create_own(self, name: str, replication_factor: int, settings: Mapping[str, str]) -> bool:
        """Create a topic of the engine itself, with one partition. Return False if it already exists.

        It can exist although `find` has not found it, because of another process or an outdated broker.

        Args:
            name: Name of the topic.
            replication_factor: Number of replicas. Below 1 it is three, or the number of brokers if there
                are fewer.
            settings: Topic settings by name. Only `cleanup.policy` is essential. Others are omitted if the
                cluster rejects them.

        Raises:
            KafkaError: The request failed.
        """
        replicas = replication_factor
        if replicas < 1:
            replicas = min(_REPLICAS, len((await self.cluster.metadata([])).brokers))
        topic = NewTopic(1, replicas, {**settings, "min.insync.replicas": "2" if replicas >= _REPLICAS else "1"})
        try:
            try:
                await self._creations.ask(name, topic)
            except BrokerRefusedError as error:
                if not is_about_settings(error.code):
                    raise
                allowed = await self._accepted(name, topic, required=[CLEANUP_POLICY])
                await self._creations.ask(name, topic._replace(settings=allowed))
                omitted = ", ".join(sorted(topic.settings.keys() - allowed.keys()))
                log.warning("the topic %s has the cluster's defaults for settings that it rejects: %s", name, omitted)
        except BrokerRefusedError as error:
            if error.code != Code.TOPIC_ALREADY_EXISTS:
                raise
            return False
        return True

    async def check(self, mirror: MirrorTopic, settings: Mapping[str, str]) -> None:
        """Check that the cluster would create the topic of a mirror.

        Raises:
            BrokerRefusedError: The cluster rejects the topic, for example because its metric names
                collide with those of another.
            KafkaError: The request failed.
        """
        try:
            await self._checks.ask(mirror.name, _new(mirror, settings))
        except BrokerRefusedError as error:
            if not is_about_settings(error.code):
                raise
            await self._allowed(mirror, settings)

    async def _allowed(self, mirror: MirrorTopic, settings: Mapping[str, str]) -> dict[str, str]:
        """Return the settings with which the cluster would create the topic of a mirror.

        Raises:
            BrokerRefusedError: The cluster rejects the topic, or a setting that the user requested
                for it.
            KafkaError: The request failed.
        """
        allowed = await self._accepted(mirror.name, _new(mirror, settings), required=mirror.overrides)
        new = Candidate(mirror.name, mirror.partition_count, mirror.replication_factor)
        if MAX_BYTES in settings.keys() - allowed.keys() and (size := await self.limits.max_bytes_of_new(new)):
            allowed[MAX_BYTES] = str(size)
        return allowed

    async def _accepted(self, name: str, topic: NewTopic, *, required: Collection[str]) -> dict[str, str]:
        """Return the settings of a new topic that the cluster accepts. Raise its error if it rejects a required one."""
        allowed: dict[str, str] = {}

        async def ask(part: destruction.Changes) -> None:
            wanted = {**allowed, **{key: topic.settings[key] for key in part}}
            await self._checks.ask(name, topic._replace(settings=wanted))
            allowed.update(wanted)

        await ask({})
        refusals = await apply_allowed(topic.settings, ask)
        for key in refusals.keys() & set(required):
            raise refusals[key]
        return allowed

    async def delete_if_unused(self, name: str) -> None:
        """Delete a topic whose id was never stored, unless it has had records, because another client may have created it.

        Raises:
            KafkaError: The request failed.
        """
        if (present := await self.find(name)) is not None:
            reason = destruction.NeverWritten(present.topic_id, await self.log_ends(present))
            if reason.covers_topic(present.topic_id):
                await self.delete_by_id(present.topic_id, reason)

    async def delete_by_id(self, topic_id: str, reason: destruction.Reason) -> None:
        """Delete a topic by its id, if it still exists.

        Raises:
            KafkaError: The request failed.
        """
        backoff, clock = Backoff(0.05, 1.0), asyncio.get_running_loop().time
        give_up_at = clock() + _DELETED_SECONDS
        while True:
            try:
                return await destruction.delete_topic(self.cluster, topic_id, reason)
            except BrokerRefusedError as error:
                if error.code == Code.UNKNOWN_TOPIC_ID:
                    return None
                # With ZooKeeper, the controller returns this while an earlier deletion is not complete.
                if error.code != Code.UNKNOWN_TOPIC_OR_PARTITION or clock() > give_up_at:
                    raise
                await backoff.wait()

    async def log_ends(self, topic: TopicInfo) -> dict[int, int]:
        """Return the log end offset of each partition.

        Raises:
            KafkaError: A request failed.
        """
        return await topic_offsets.read_jointly(self.cluster, topic, logs.log_ends)

    async def log_ends_at(self, node: int, topic: TopicInfo) -> dict[int, int]:
        """Return the log end offsets of the partitions that a broker leads, without those that it refuses.

        Raises:
            KafkaError: The request failed.
        """
        return await topic_offsets.log_ends_at(self.cluster, node, topic)

    async def log_starts(self, topic: TopicInfo) -> dict[int, int]:
        """Return the log start offset of each partition.

        Raises:
            KafkaError: A request failed.
        """
        return await topic_offsets.read_jointly(self.cluster, topic, logs.log_starts)

    async def offsets_at(self, topic: TopicInfo, timestamp: int) -> dict[int, int]:
        """Return the offset of the first record at or after a time in each partition, or -1 if there is none.

        Raises:
            KafkaError: A request failed.
        """
        return await topic_offsets.read_jointly(self.cluster, topic, topic_offsets.at_time(timestamp))

    async def stable_ends(self, topic: TopicInfo) -> dict[int, int]:
        """Return the last stable offset of each partition.

        Raises:
            KafkaError: A request failed.
        """
        return await topic_offsets.read_jointly(self.cluster, topic, logs.last_stable_offsets)

    async def has_open_transaction(self, name: str) -> bool:
        """Return whether an unfinished transaction includes a topic. See `open_transactions`.

        Raises:
            KafkaError: A request failed.
        """
        return name in await when_loaded(partial(open_transactions, self.cluster), _LOADING_SECONDS)

    async def refuses_size(self, topic: TopicInfo, size: int) -> Mapping[int, bool]:
        """Return for each partition whether its leader rejects batches of a size. See `size_limits`.

        Raises:
            KafkaError: A partition has no leader, or a request failed.
        """
        return await self._size_tests.ask(topic.name, (topic, size))

    async def reachable_log_ends(self, topic: TopicInfo) -> dict[int, int]:
        """Return the log end offset of each partition whose leader responds. Others are missing."""
        return await topic_offsets.reachable_log_ends(self.cluster, topic)

    async def replication_factor(self, name: str) -> int:
        """Return the lowest number of replicas of all partitions of a topic.

        Raises:
            KafkaError: See `visible`.
        """
        return (await self.visible(name)).replication_factor

    async def after_moves(self, name: str) -> TopicInfo:
        """Return a topic with the replicas that it will have when Kafka has moved all that it is moving.

        Raises:
            KafkaError: See `visible`.
        """
        return await after_moves(self.cluster, await self.visible(name))

    async def replicas_now(self, name: str) -> int:
        """Return the replication factor without waiting for leaders, or 0 if the topic is unknown.

        Raises:
            KafkaError: The request failed, for example because the engine may not describe the
                topic.
        """
        topic = self._existing(name, await self.described(name))
        return topic.replication_factor if topic is not None else 0

    async def known_settings(self) -> Collection[str]:
        """Return the names of the topic settings that the cluster supports.

        If the cluster has no topic to look at, return the settings that all Kafka versions support.

        Raises:
            KafkaError: The request failed.
        """
        if not self._known:
            names = [self._example] if self._example else (await shared(self.cluster.topic_names))[:1]
            if not names:
                return COMMON
            self._known = frozenset((await self._admin.settings(names))[names[0]])
        return self._known

    async def default_settings(self) -> dict[str, str]:
        """Return the defaults of the topic settings that the example does not set itself. Empty without an example.

        Raises:
            KafkaError: The request failed.
        """
        present, own = await self._admin.settings_and_own(self._example) if self._example else ({}, {})
        return {name: value for name, value in present.items() if name not in own}

    async def visible(self, name: str, partition_count: int = 1, *, other_than: str = "") -> TopicInfo:
        """Wait until a topic has at least this number of partitions, all with leaders, and return it.

        `other_than` is the id of a deleted topic of that name, which a broker may still know.

        Raises:
            ClusterTimeoutError: The time limit was exceeded.
            KafkaError: The request failed.
        """
        backoff, reason = Delays(0.05, 0.5), "cannot be described"
        try:
            async with asyncio.timeout(_VISIBLE_SECONDS):
                while True:
                    topic = self._existing(name, await self.described(name))
                    if topic is None or (other_than and topic.topic_id == other_than):
                        reason = "does not exist, as if CreateTopics had no effect,"
                    elif len(topic.partitions) < partition_count:
                        reason = "lacks partitions, as if CreatePartitions had no effect,"
                    elif any(partition.leader < 0 for partition in topic.partitions.values()):
                        reason = "has partitions without a leader"
                    else:
                        return topic
                    await backoff.wait()
        except TimeoutError as error:
            text = f'The topic "{name}" still {reason} after {_VISIBLE_SECONDS:g} s; check the brokers.'
            raise ClusterTimeoutError(text, side=self.cluster.side, waited=_VISIBLE_SECONDS) from error


def _new(mirror: MirrorTopic, settings: Mapping[str, str]) -> NewTopic:
    return NewTopic(mirror.partition_count, mirror.replication_factor, settings)
