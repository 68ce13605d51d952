"""Events topic: a topic with one partition on the local cluster, which deletes old events."""

import logging
from collections.abc import Sequence
from itertools import chain

from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.admin.own_topic import OwnTopic
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import CallerTurns
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model.events import Event, decode, encode
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records.record import messages, values

log = logging.getLogger(__name__)


class EventTopic:
    """Topic that contains the events.

    Attributes:
        name: Name of the topic.
    """

    def __init__(self, topics: Topics, admin: TopicAdmin, settings: Settings, turns: CallerTurns) -> None:
        """Configure the topic. Nothing is contacted yet.

        Args:
            topics: Topics of the local cluster.
            admin: Topic administration of the local cluster.
            settings: Settings of the engine.
            turns: Used to decode events, because callers read them.
        """
        self.name, replicas = settings.events_topic, settings.state.replication_factor
        limit = {"max.message.bytes": str(1024 * 1024)}
        self._own = OwnTopic(topics, admin, self.name, replicas, settings.events.retention_ms, limit)
        self._topics = topics
        self._turns = turns
        self._writer = LogWriter(topics.cluster)
        self._found: TopicInfo | None = None
        self._corrected = ""  # Id of the topic whose settings are correct, or cannot be changed.

    async def write(self, events: Sequence[Event]) -> None:
        """Append events. If the result is unknown, repeat the call with the same events.

        Raises:
            KafkaError: The events may or may not have been written.
        """
        records = [(int(event.time.timestamp() * 1000), encode(event)) for event in events]
        topic = await self._present()
        try:
            await self._writer.append(topic, messages(records))
        except KafkaError:
            self._found = None
            raise

    async def ends(self) -> tuple[int, int]:
        """Return the first offset, and the offset after the last event.

        Raises:
            KafkaError: The topic cannot be read.
        """
        topic = await self._present()
        try:
            return await self._own.ends(topic)
        except KafkaError:
            self._found = None
            raise

    async def read(self, first: int, end: int) -> list[tuple[int, Event]]:
        """Return the events in a range of offsets, in their order. Records of other clients are omitted.

        Raises:
            KafkaError: The topic cannot be read.
        """
        topic = await self._present()
        at = LogOffset(topic.name, topic.topic_id, 0, first)
        found: list[tuple[int, Event]] = []
        try:
            async for batches in committed_batches(
                self._topics.cluster, topic.partitions[0].leader, at, end, _do_not_wait
            ):
                async with self._turns:
                    for offset, value in chain.from_iterable(map(values, batches)):
                        await self._turns.share()
                        event = decode(value) if first <= offset < end else None
                        if event is not None:
                            found.append((offset, event))
        except KafkaError:
            self._found = None
            raise
        return found

    def close(self) -> None:
        """Close the connection."""
        self._writer.close()

    async def topic_id(self) -> str:
        """Return the id of the topic.

        Raises:
            KafkaError: The topic cannot be found or created.
        """
        return (await self._present()).topic_id

    async def _present(self) -> TopicInfo:
        """Return the topic, and create it if it is missing.

        Raises:
            BrokerRefusedError: The engine may not create or describe the topic.
            KafkaError: The cluster does not respond.
        """
        if self._found is None:
            found = await self._own.present()
            if found.topic_id != self._corrected:
                try:
                    await self._own.correct_settings()
                except KafkaError as error:
                    log.warning("cannot set how long the topic %s keeps events: %s", self.name, error)
                self._corrected = found.topic_id
            self._found = found
        return self._found


async def _do_not_wait(_size: int, _throttle_ms: int) -> None:
    """Ignore the size of a response, because few events are read."""
