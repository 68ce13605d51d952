"""Mirror topic that is being seeded: the status of its partitions, and changes of its settings and of its record."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

from clusterlink_engine.admin.brokers import TOPIC, described
from clusterlink_engine.admin.destruction import FirstCopy
from clusterlink_engine.admin.topic_admin import OWN, TopicAdmin
from clusterlink_engine.base.errors import ClusterlinkError, ClusterTimeoutError, KafkaError
from clusterlink_engine.base.retries import Backoff, Delays, Trouble
from clusterlink_engine.coordination.engine_processes import EngineProcesses
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.seeding_settings import NO_RETENTION
from clusterlink_engine.model.topic_settings import differing, has_policy
from clusterlink_engine.replication.status import PartitionStatus
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.records.batch import TornBatchError

log = logging.getLogger(__name__)

T = TypeVar("T")

POLL_SECONDS = 0.1
"""Interval at which a condition is checked."""

# A broker applies a setting shortly after it shows the new value.
_SETTING_SECONDS = 1.0

# Time limit until all brokers know a changed setting. They usually need milliseconds.
_KNOWN_SECONDS = 10.0


def are_past_heads(statuses: Mapping[int, PartitionStatus]) -> bool:
    """Return whether each partition is being copied, and has written and deleted its head if it needs one."""
    return all(each.is_copying and not each.is_seeding for each in statuses.values())


class SeededTopic:
    """Mirror topic in phase SEEDING.

    Attributes:
        cluster: Destination cluster.
        waits_for: Sentence for operators about the reason why fillers are not removed yet. None
            while seeding makes progress.
    """

    def __init__(
        self, name: str, cluster: Cluster, admin: TopicAdmin, state: StateStore, processes: EngineProcesses
    ) -> None:
        self.name = name
        self.cluster = cluster
        self.admin = admin
        self.state = state
        self.processes = processes
        self.waits_for: str | None = None
        self._trouble = Trouble(5.0, topic=name, activity="seeding")
        self._last = state.mirrors[name]

    @property
    def mirror(self) -> MirrorTopic:
        """The stored mirror topic. If it was deleted in the meantime, its last record."""
        self._last = self.state.mirrors.get(self.name, self._last)
        return self._last

    def working(self) -> dict[int, PartitionStatus] | None:
        """Return the status of all partitions that have not failed. None while a partition is not mirrored."""
        mirror = self.mirror
        failures, statuses = self.state.failures(mirror), self.processes.statuses(self.name)
        working = {index: status for index, status in statuses.items() if not status.has_failed}
        missing = set(range(mirror.partition_count)) - failures.keys() - statuses.keys()
        return working if statuses and not missing else None

    def failed(self, error: Exception) -> None:
        """Report an error of a look that is repeated."""
        log.warning("seeding of %s: %s", self.name, error)
        self._trouble.failed(error)

    async def store(self, **changes: object) -> None:
        """Change fields of its `Seed`, unless the seeding has ended in the meantime."""
        topic_id = self.mirror.topic_id

        def change(stored: MirrorTopic) -> MirrorTopic:
            if stored.phase is not Phase.SEEDING or stored.topic_id != topic_id:
                return stored
            return stored.changed(seed=stored.seed.model_copy(update=changes))

        await self.retry(lambda: self.state.change(self.state.mirrors, self.name, change))

    async def apply(self, settings: Mapping[str, str]) -> None:
        """Give the topic those of these settings that it lacks, and wait until its brokers use them."""
        present = (await self.retry(lambda: self.admin.settings([self.name])))[self.name]
        if changes := differing(settings, present):
            await self.retry(lambda: self._alter_and_wait(changes))

    async def retry(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeat a request until it succeeds, and return its result."""
        backoff = Backoff(0.2, 5.0, topic=self.name, activity="seeding")
        while True:
            try:
                result = await attempt()
            except (ClusterlinkError, TornBatchError) as error:
                log.warning("seeding of %s: %s", self.name, error)
                self.waits_for = f"seeding: {error}"
                await backoff.wait()
            else:
                self.waits_for = None
                return result

    async def _alter_and_wait(self, settings: Mapping[str, str]) -> None:
        """Apply settings. The cluster may reject those that the topic has anyway.

        It may also reject unlimited retention, unless that would delete keys which a compacted source keeps.
        """
        refused = await self.admin.alter_what_is_allowed(self.name, settings, FirstCopy(self.mirror))
        may_expire = has_policy(self.mirror.seed.seeded_settings, "delete")
        needed = {name: settings[name] for name in refused if not (may_expire and name in NO_RETENTION)}
        if needed:
            for name in differing(needed, (await self.admin.settings([self.name]))[self.name]):
                raise refused[name]
        await self.wait_until_known({name: value for name, value in settings.items() if name not in refused})

    async def wait_until_known(self, settings: Mapping[str, str], *, may_be_ignored: bool = False) -> None:
        """Wait until each broker with a replica uses these settings.

        With `may_be_ignored`, a default of the cluster is accepted too, because it is not a value of the seeding.

        Raises:
            ClusterTimeoutError: A broker does not use them. Another client may have changed them.
        """
        if not settings:
            return
        backoff = Delays(POLL_SECONDS, 1.0)
        try:
            async with asyncio.timeout(_KNOWN_SECONDS):
                while not await self._is_known(settings, may_be_ignored=may_be_ignored):
                    await backoff.wait()
        except TimeoutError:
            message = f'Some brokers do not use the new settings of the topic "{self.name}" yet; the engine retries.'
            raise ClusterTimeoutError(message, side=self.cluster.side) from None
        await asyncio.sleep(_SETTING_SECONDS)

    async def _is_known(self, settings: Mapping[str, str], *, may_be_ignored: bool) -> bool:
        """Return whether each available broker with a replica knows these settings of the topic."""
        try:
            metadata = await self.cluster.metadata([self.name])
            partitions = metadata.topics[self.name].partitions.values()
            replicas = {replica for partition in partitions for replica in partition.replicas}
            # Also check the broker that responds to general requests (-1). If it still returned an old value, that would
            # look like a change of another client.
            for node in (-1, *replicas & metadata.brokers.keys()):
                for result in await described(self.cluster, node, TOPIC, [self.name], settings.keys()):
                    found = {entry.name: entry.value for entry in result.configs if entry.value is not None}
                    own = {entry.name for entry in result.configs if entry.config_source == OWN}
                    wrong = differing(settings, found).keys()
                    if result.error_code or (wrong & own if may_be_ignored else wrong):
                        return False
        except (KafkaError, KeyError) as error:
            log.warning("seeding of %s: %s", self.name, error)
            return False
        return True
