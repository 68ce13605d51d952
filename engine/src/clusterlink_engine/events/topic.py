"""Events topic: a topic with one partition on the local cluster, which deletes old events."""

import logging
from collections.abc import Sequence
from itertools import chain

from clusterlink_engine.admin import partitions
from clusterlink_engine.admin.destruction import EngineTopic
from clusterlink_engine.admin.log_reader import committed_batches
from clusterlink_engine.admin.log_writer import LogWriter
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics, read_offsets
from clusterlink_engine.aio import CallerTurns
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.model.events import Event, decode, encode
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_engine.wire.records.record import values

log = logging.getLogger(__name__)

# The time of a record is that of the broker. Otherwise it would refuse the events of an engine whose clock is an hour
# ahead, and delete events at once, or never, after a clock was wrong.
_POLICY, _RETENTION, _TIME = "cleanup.policy", "retention.ms", "message.timestamp.type"

# A broker deletes whole segments, and the newest one only after it is full or this old.
_SEGMENT_SHARE = 10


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
        self.name, retention_ms = settings.events_topic, settings.events.retention_ms
        self._topics = topics
        self._turns = turns
        self._admin = admin
        self._settings = {
            _POLICY: "delete",
            _RETENTION: str(retention_ms),
            _TIME: "LogAppendTime",
            "segment.ms": str(retention_ms // _SEGMENT_SHARE),
            "retention.bytes": "-1",
            "max.message.bytes": str(1024 * 1024),
            "compression.type": "producer",
        }
        self._replication_factor = settings.state.replication_factor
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
            await self._writer.append(topic, records)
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
            first = await read_offsets(self._topics.cluster, topic, partitions.log_starts)
            end = await read_offsets(self._topics.cluster, topic, partitions.high_watermarks)
        except KafkaError:
            self._found = None
            raise
        return first[0], end[0]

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
            found = await self._topics.find(self.name)
            if found is None:
                await self._topics.create_own(self.name, self._replication_factor, self._settings)
                found = await self._topics.visible(self.name)
            if found.topic_id != self._corrected:
                await self._correct_settings()
                self._corrected = found.topic_id
            self._found = found
        return self._found

    async def _correct_settings(self) -> None:
        """Give an existing topic these settings. The retention may have changed, and another client may have created it."""
        try:
            present = (await self._admin.settings([self.name]))[self.name]
            changes = {
                key: self._settings[key]
                for key in (_POLICY, _RETENTION, _TIME)
                if present.get(key) != self._settings[key]
            }
            if changes:
                await self._admin.alter(self.name, changes, EngineTopic())
                log.info("changed settings of the events topic %s: %s", self.name, changes)
        except KafkaError as error:
            log.warning("cannot set how long the topic %s keeps events: %s", self.name, error)


async def _do_not_wait(_size: int, _throttle_ms: int) -> None:
    """Ignore the size of a response, because few events are read."""
