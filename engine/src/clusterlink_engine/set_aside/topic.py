"""Topic of the sets: a topic with one partition on the local cluster. All methods raise KafkaError."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from itertools import islice
from typing import NamedTuple

from clusterlink_engine.admin import destruction
from clusterlink_engine.admin.joint_requests import jointly, shared
from clusterlink_engine.admin.log_dirs import free_bytes
from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.admin.own_topic import FOR_EVER, POLICY, RETENTION, OwnTopic
from clusterlink_engine.admin.permission_probe import attempt, verdict
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import BrokerRefusedError, FailedPreconditionError, KafkaError
from clusterlink_engine.model.acls import AclOperation, AclResourceType
from clusterlink_engine.model.spans import Span
from clusterlink_engine.model.topic_settings import FORCED
from clusterlink_engine.set_aside.readers import unwanted_readers
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.error_codes import Code, broker_error
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records.batch import Batch

CANNOT_SET_ASIDE = "CANNOT_SET_ASIDE"

_NEEDED = (AclOperation.WRITE, AclOperation.READ, AclOperation.DESCRIBE_CONFIGS)

# If a cluster insists on a time limit, that is better than no copy, provided that users have the time for a replay.
_MIN_RETENTION_MS = 86_400_000


class Contents(NamedTuple):
    """The topic as it is now, with its first offset and the offset after its last record."""

    topic: TopicInfo
    start: int
    end: int


class SetTopic:
    """Topic that has the records of all sets.

    Attributes:
        name: Name of the topic.
    """

    def __init__(self, topics: Topics, admin: TopicAdmin, settings: Settings) -> None:
        """Configure the topic. It is created when the first record is set aside."""
        self.name = settings.set_aside_topic
        # It must take every record that a mirror takes, and must not lose acknowledged ones.
        others = {name: FORCED[name] for name in ("max.message.bytes", "unclean.leader.election.enable")}
        self._own = OwnTopic(topics, admin, self.name, settings.state.replication_factor, FOR_EVER, others)
        self._topics, self._cluster = topics, topics.cluster
        self._writer, self._writing = LogWriter(topics.cluster), asyncio.Lock()

    async def obstacle(self) -> str:
        """Return why no record can be set aside, as a clause. Empty if no reason is known."""
        lacking = [operation for operation in _NEEDED if not await self._may(operation)]
        try:
            contents = await self.contents()
            if contents is not None and not lacking:
                return await self._wrong_settings()
        except BrokerRefusedError as error:
            if error.code != Code.TOPIC_AUTHORIZATION_FAILED:
                raise
            contents = None
        if contents is None and not await self._may(AclOperation.CREATE):
            lacking.insert(0, AclOperation.CREATE)
        return (
            f'the engine lacks {", ".join(each.name for each in lacking)} on the local topic "{self.name}"'
            if lacking
            else ""
        )

    async def unwanted_readers(self, topics: Collection[str]) -> str:
        """Return a warning if users could read records of these topics here, but not there."""
        return await unwanted_readers(self._cluster, self.name, topics)

    async def _may(self, operation: AclOperation) -> bool:
        codes = await shared(attempt, self._cluster, AclResourceType.TOPIC, operation, (self.name,))
        return verdict(codes[self.name]) is not False

    async def _wrong_settings(self) -> str:
        """Correct the settings, and return those that would delete records early. A changed default must not do that."""
        present = await self._own.correct_settings()
        wrong = [name for name in (POLICY, "retention.bytes") if present.get(name) != self._own.settings[name]]
        if 0 <= int(present[RETENTION]) < _MIN_RETENTION_MS:
            wrong.append(RETENTION)
        needed = " and ".join(f"{name}={self._own.settings[name]}" for name in wrong)
        return f'the local topic "{self.name}" needs {needed}' if wrong else ""

    async def contents(self) -> Contents | None:
        """Return what the topic has now, or None if it does not exist."""
        return await shared(self._contents)

    async def _contents(self) -> Contents | None:
        topic = await self._topics.find(self.name)
        return None if topic is None else Contents(topic, *await self._own.ends(topic))

    async def prepared(self) -> Contents:
        """Return the topic after creating it or correcting its settings, if necessary.

        Raises:
            FailedPreconditionError: It would delete records early.
        """
        return await shared(self._prepared)

    async def _prepared(self) -> Contents:
        topic = await self._own.present()
        contents = Contents(topic, *await self._own.ends(topic))
        if why := await self._wrong_settings():
            raise FailedPreconditionError(f"Records cannot be set aside, because {why}.", reason=CANNOT_SET_ASIDE)
        return contents

    async def free_bytes(self) -> int | None:
        """Return the free disk space of the fullest broker that has or may get a replica. None if no broker reports it."""
        topic = await self._topics.find(self.name)
        nodes = topic.partitions[0].replicas if topic else (await shared(self._cluster.metadata, ())).brokers

        async def of(node: int) -> int | None:
            with suppress(KafkaError):  # A broker that is down is not written to.
                return await shared(free_bytes, self._cluster, node, (self.name, 0))
            return None

        return min((free for free in await all_of(map(of, nodes)) if free is not None), default=None)

    async def append(self, topic: TopicInfo, batches: Sequence[Batch]) -> Span:
        """Append batches, and return their offsets when all in-sync replicas have them. Callers share round trips."""
        # Each call needs a name of its own. An error fails all of them, because a broker refuses what follows a refusal.
        name = str(id(batches))
        found: Span = await jointly(self._append_all, topic.topic_id).ask(name, (topic, batches))
        return found

    async def _append_all(
        self, _topic_id: str, calls: Mapping[str, tuple[TopicInfo, Sequence[Batch]]]
    ) -> dict[str, Span]:
        topic, _ = [*calls.values()][-1]  # The latest caller knows the leader best.
        offsets = iter(await self._write(topic, [batch for _, batches in calls.values() for batch in batches]))
        spans = {}
        for name, (_, batches) in calls.items():
            own = list(islice(offsets, len(batches)))
            spans[name] = own[0], own[-1] + batches[-1].header.records
        return spans

    async def _write(self, topic: TopicInfo, batches: Sequence[Batch]) -> list[int]:
        """Append batches, and return the first offset of each."""
        async with self._writing:
            try:
                offsets = await self._writer.append_all(topic, batches)
                if min(offsets) < 0:
                    raise broker_error(Code.REQUEST_TIMED_OUT, f"Writing to {self.name}", self._cluster.side)
            except BaseException:
                # The broker would take the next batch of this producer for a repetition.
                self._writer.close()
                self._writer = LogWriter(self._cluster)
                raise
        return offsets

    def batches(self, topic: TopicInfo, first: int, end: int) -> aclosing[AsyncGenerator[list[Batch], None]]:
        """Return the batches between two offsets, several at a time."""
        at = LogOffset(topic.name, topic.topic_id, 0, first)
        return aclosing(committed_batches(self._cluster, topic.partitions[0].leader, at, end, _do_not_wait))

    async def delete_below(self, topic: TopicInfo, end: int) -> None:
        """Delete the records of dropped sets."""
        wanted = {(self.name, 0): (end, destruction.Dropped(end))}
        (result,) = (await destruction.delete_records(self._cluster, topic.partitions[0].leader, wanted)).values()
        if isinstance(result, BrokerRefusedError):
            raise result
        if result.error:
            raise broker_error(result.error, f"Deleting records of {self.name}", self._cluster.side)

    def close(self) -> None:
        """Close the connection."""
        self._writer.close()


async def _do_not_wait(_size: int, _throttle_ms: int) -> None:
    """Ignore a throttle time, because the broker delays the next request itself."""
