"""Clusters with a past. A source and a destination differ in everything that a link does not copy.

Newborn twins hide faults: all their epochs are 0, all their logs start at 0, and they have the same defaults.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from clusterlink_engine.devkit.kafka import DEFAULT_VERSION, KafkaCluster
from tests.support import aging

_MIB = 1024 * 1024

# Older controllers lack requests that raise leader epochs and use up producer ids.
_AGES_SINCE = (3, 9)


@dataclass(frozen=True)
class Past:
    """What has happened to a cluster before the tests.

    Attributes:
        first_id: Id of its first broker.
        producer_ids: Thousands of producer ids that it has given out.
        client_epochs: Times that each group and transactional id of an application was started on it.
        leader_epochs: Leader changes of a topic that `topics.create` creates. Half of them precede its old records.
        settings: Defaults that its operators have chosen.
    """

    first_id: int = 1
    producer_ids: int = 0
    client_epochs: int = 0
    leader_epochs: int = 0
    settings: Mapping[str, object] = field(default_factory=dict)


NEWBORN = Past()
# It keeps records for ever, and as their producers wrote them.
SOURCE = Past(
    first_id=11,
    producer_ids=7,
    client_epochs=5,
    leader_epochs=4,
    settings={
        "log.segment.bytes": 256 * _MIB,
        "num.partitions": 3,
        # An old log start is on disk. By default a broker that is killed within a minute would forget it.
        "log.flush.start.offset.checkpoint.interval.ms": 500,
        "log.initial.task.delay.ms": 500,
    },
)
# Each of these defaults damages a mirror topic that inherits it.
DESTINATION = Past(
    first_id=21,
    producer_ids=2,
    client_epochs=2,
    settings={
        "log.retention.ms": 7 * 24 * 3600 * 1000,
        "log.segment.bytes": 64 * _MIB,
        "num.partitions": 5,
        "log.message.timestamp.type": "LogAppendTime",
        "compression.type": "gzip",
    },
)

AS_WRITTEN = {"retention.ms": "-1", "message.timestamp.type": "CreateTime", "compression.type": "producer"}
"""Settings with which a topic on a destination keeps records as they were written."""

_running = {}


class AgedCluster(KafkaCluster):
    """Cluster that has its past when it is ready. It takes the arguments of `KafkaCluster`, which override the past."""

    def __init__(self, version=DEFAULT_VERSION, nodes=1, settings=None, *, past=SOURCE, **options):
        super().__init__(
            version, nodes, {**past.settings, **(settings or {})}, **{"first_id": past.first_id, **options}
        )
        self.past = past
        self._can_age = tuple(map(int, version.split(".")[:2])) >= _AGES_SINCE

    def wait_ready(self):
        super().wait_ready()
        if self.bootstrap_servers not in _running:
            _running[self.bootstrap_servers] = self
            if self._can_age and self.past.producer_ids:
                aging.use_producer_ids(self, self.past.producer_ids)

    def close(self):
        _running.pop(self.bootstrap_servers, None)
        super().close()

    def age_topic(self, topic, *, is_empty=False):
        """Give a new topic leader changes, and old records unless it is to stay empty."""
        if self.past.leader_epochs:
            self.change_leaders(topic, self.past.leader_epochs // 2)
            if not is_empty:
                aging.write_past(self, topic)
            self.change_leaders(topic, self.past.leader_epochs // 2)

    def age_group(self, group, *, is_classic=True):
        """Give a group the epoch of one that has run here before."""
        aging.raise_group_epoch(self, group, self.past.client_epochs, is_classic=is_classic)

    def age_producer(self, transactional_id):
        """Give a transactional id the producer id and epoch of one that has run here before."""
        if self.past.client_epochs:
            aging.raise_producer_epoch(self, transactional_id, self.past.client_epochs)

    def change_leaders(self, topic, times):
        """Raise the leader epochs of a topic, as restarts of its brokers would."""
        if self._can_age:
            aging.raise_leader_epochs(self, topic, times)


def at(bootstrap):
    """Return the running cluster with these addresses, or None if it is of another kind."""
    return _running.get(bootstrap)


def pair(version=DEFAULT_VERSION, nodes=1, settings=None, *, name, **options):
    """Return a source and a destination that are not started yet."""
    return tuple(
        AgedCluster(version, nodes, settings, past=past, name=f"{name}-{role}", **options)
        for role, past in (("source", SOURCE), ("destination", DESTINATION))
    )
