"""Topic of the engine with one partition: that of the events, and that of the sets."""

import logging
from collections.abc import Mapping

from clusterlink_engine.admin import partitions
from clusterlink_engine.admin.destruction import EngineTopic
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topic_offsets import read_offsets
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model.topic_settings import FORCED, MAX_DECOMPRESSED
from clusterlink_engine.wire.metadata import TopicInfo

log = logging.getLogger(__name__)

POLICY, RETENTION = "cleanup.policy", "retention.ms"

# The time of a record is that of the broker. Otherwise it would refuse the records of an engine whose clock is an hour
# ahead, and delete records at once, or never, after a clock was wrong.
_TIME = "message.timestamp.type"

# A broker deletes whole segments, and the newest one only after it is full or this old.
_SEGMENT_SHARE = 10

_MAX_SIZE = "max.message.bytes"

FOR_EVER = -1
_SEGMENT_MS_FOR_EVER = 86_400_000


class OwnTopic:
    """Topic on the local cluster. All methods raise KafkaError if the cluster does not respond, or refuses.

    Attributes:
        name: Name of the topic.
        settings: Settings with which it is created.
    """

    def __init__(
        self, topics: Topics, admin: TopicAdmin, name: str, replicas: int, retention_ms: int, others: Mapping[str, str]
    ) -> None:
        """Configure the topic, with `others` as further settings. Nothing is contacted yet."""
        self.name, self._topics, self._admin, self._replicas = name, topics, admin, replicas
        self.settings = {
            POLICY: "delete",
            RETENTION: str(retention_ms),
            _TIME: "LogAppendTime",
            "segment.ms": str(_SEGMENT_MS_FOR_EVER if retention_ms == FOR_EVER else retention_ms // _SEGMENT_SHARE),
            "retention.bytes": "-1",
            "compression.type": "producer",
            **others,
        }

    async def present(self) -> TopicInfo:
        """Return the topic, and create it if it is missing."""
        found = await self._topics.find(self.name)
        if found is None:
            await self._topics.create_own(self.name, self._replicas, self.settings)
            found = await self._topics.visible(self.name)
        return found

    async def ends(self, topic: TopicInfo) -> tuple[int, int]:
        """Return the first offset, and the offset after the last record."""
        first = await self._topics.log_starts(topic)
        return first[0], (await read_offsets(self._topics.cluster, topic, partitions.high_watermarks))[0]

    async def correct_settings(self) -> Mapping[str, str]:
        """Give an existing topic its settings, and return those that it has then. Another client may have created it."""
        present = (await self._admin.settings([self.name]))[self.name]
        names = [POLICY, _TIME, RETENTION, "retention.bytes"]
        if int(present.get(_MAX_SIZE, 0)) < int(self.settings[_MAX_SIZE]):
            names.append(_MAX_SIZE)
        changes = {name: self.settings[name] for name in names if present.get(name) != self.settings[name]}
        # Older clusters refuse this setting, so the topic is created without it.
        if present.get(MAX_DECOMPRESSED, FORCED[MAX_DECOMPRESSED]) != FORCED[MAX_DECOMPRESSED]:
            changes[MAX_DECOMPRESSED] = FORCED[MAX_DECOMPRESSED]
        if not changes:
            return present
        try:
            refused = await self._admin.alter_what_is_allowed(self.name, changes, EngineTopic())
        except KafkaError as error:
            log.warning("cannot set how long the topic %s keeps records: %s", self.name, error)
            return present
        for refusal in refused.values():
            log.warning("cannot set how long the topic %s keeps records: %s", self.name, refusal)
        if applied := {name: value for name, value in changes.items() if name not in refused}:
            log.info("changed settings of the topic %s: %s", self.name, applied)
        return {**present, **applied}
