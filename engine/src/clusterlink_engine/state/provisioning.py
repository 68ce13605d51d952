"""Creates the state topic on the local cluster, and corrects its settings."""

import logging

from clusterlink_engine.admin.destruction import EngineTopic
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model.numbers import whole_number
from clusterlink_engine.settings import State as StateSettings

log = logging.getLogger(__name__)

_POLICY = "cleanup.policy"
# The newest segment is never compacted, and a process that starts reads all of it. The offsets that
# the engine commits for groups are written there too, so with the default size the segment would
# grow to 1 GiB.
_SEGMENT, _SEGMENT_BYTES = "segment.bytes", 64 * 1024 * 1024
_SETTINGS = {
    _POLICY: "compact",
    "min.compaction.lag.ms": "0",
    "compression.type": "producer",
    # The state must never go back, regardless of the cluster's default. Otherwise a promoted topic
    # would become a mirror topic again.
    "unclean.leader.election.enable": "false",
    _SEGMENT: str(_SEGMENT_BYTES),
}


class StateTopicProvisioner:
    """State topic as a topic of the local cluster.

    Attributes:
        topic: Name of the topic.
        has_leader: Whether the topic had a leader when `ensure` last described it.
        is_missing: Whether the last call of `ensure` found no topic, and could not create it. An error without
            that says nothing about the topic.
    """

    def __init__(self, topics: Topics, admin: TopicAdmin, settings: StateSettings) -> None:
        """Configure the topic. Nothing is contacted yet.

        Args:
            topics: Topics of the local cluster.
            admin: Topic administration of the local cluster.
            settings: Name and replication factor of the topic.
        """
        self.topic = settings.topic
        self.has_leader = True
        self.is_missing = False
        self._replicas = settings.replication_factor
        self._topics = topics
        self._admin = admin
        self._known = ""  # Id of the topic whose settings are correct, or cannot be changed.

    async def ensure(self) -> str:
        """Create the topic if it is missing, and return its id. It gets three replicas if there are enough brokers.

        Only the controller knows reliably that a topic does not exist, because a broker may be out
        of date.

        Raises:
            BrokerRefusedError: The engine may not create or describe the topic, or the broker
                returned another error.
            KafkaError: The cluster does not respond.
        """
        self.is_missing = False
        present = await self._topics.find(self.topic)
        if present is None:
            self.is_missing = True
            is_ours = await self._topics.create_own(self.topic, self._replicas, _SETTINGS)
            self.is_missing = False
            present = await self._topics.visible(self.topic)
            if is_ours:
                self._known = present.topic_id
        self.has_leader = all(partition.leader >= 0 for partition in present.partitions.values())
        if present.topic_id != self._known:
            await self._correct_settings()
            self._known = present.topic_id
        return present.topic_id

    async def _correct_settings(self) -> None:
        """Correct the settings of a topic that another client created, so that the state does not expire."""
        try:
            present = (await self._admin.settings([self.topic]))[self.topic]
            policy = present.get(_POLICY)
            if policy != _SETTINGS[_POLICY]:
                await self._admin.alter(self.topic, {_POLICY: _SETTINGS[_POLICY]}, EngineTopic())
                log.warning("changed cleanup.policy of the state topic %s from %s to compact", self.topic, policy)
            if whole_number(present.get(_SEGMENT)) > _SEGMENT_BYTES:
                await self._admin.alter_what_is_allowed(self.topic, {_SEGMENT: _SETTINGS[_SEGMENT]})
        except KafkaError as error:
            log.warning(
                "cannot check that the state topic %s has cleanup.policy=compact; without it, the state expires: %s",
                self.topic,
                error,
            )
