"""Reverse a mirror topic: its source becomes the mirror.

The producers of the source must be blocked for that. Kafka has no setting that makes a topic
read-only, but a topic can reject batches by their size.
"""

import asyncio
import logging
from collections.abc import Mapping

from clusterlink_engine.admin import partitions
from clusterlink_engine.admin.markers import may_write_markers
from clusterlink_engine.admin.open_transactions import described, open_transactions
from clusterlink_engine.admin.size_limits import refuses_size
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import FailedPreconditionError, NotLeadingError
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.model.resources import Direction, LinkMode, MirrorTopic, Phase, Stop
from clusterlink_engine.model.states import ABOUT_RECORDS
from clusterlink_engine.model.topic_settings import BLOCK, desired_settings, mirror_settings, own_config
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.state.store import StateStore

log = logging.getLogger(__name__)

# Time without new records at the source before the direction is reversed, because very small batches
# pass the block.
_QUIET_SECONDS = 1.0

# Longest time for which producers are blocked if the reversal cannot continue, and the time for which
# they are released then.
_LONGEST_SECONDS, _BREAK_SECONDS = 15.0, 5.0


class ProducerBlock:
    """Block of the producers at the source of one mirror topic, as far as this process knows it.

    All times are on the clock of the event loop.

    Attributes:
        since: Time at which the block was set. None if producers are not blocked.
        not_before: Earliest time at which producers may be blocked again.
        ends: Log ends of the source when they were last read.
        quiet_since: Time of the last change of these log ends.
    """

    def __init__(self) -> None:
        self.since: float | None = None
        self.not_before = 0.0
        self.ends: Mapping[int, int] = {}
        self.quiet_since = 0.0

    @property
    def is_overdue(self) -> bool:
        """Whether producers have been blocked for too long."""
        return self.since is not None and asyncio.get_running_loop().time() - self.since > _LONGEST_SECONDS


class Reversal:
    """Steps that reverse a mirror topic, and the block of producers that they need."""

    def __init__(self, state: StateStore, local_worker: LocalWorker, coordinator: Coordinator) -> None:
        self._state = state
        self._local_worker = local_worker
        self._coordinator = coordinator
        self._blocks: dict[str, ProducerBlock] = {}

    async def block_producers(self, mirror: MirrorTopic) -> bool:
        """Block the producers at the source of a mirror topic in phase PROMOTING. Return whether the block is effective.

        Raises:
            KafkaError: The source does not respond, or rejects a request.
            StateError: The block could not be stored. Nothing was changed.
        """
        block = self._blocks.setdefault(mirror.name, ProducerBlock())
        now = asyncio.get_running_loop().time()
        if now < block.not_before:
            return False
        source = self._local_worker.flow(mirror).source
        present = (await source.admin.settings([mirror.source_topic]))[mirror.source_topic]
        if not mirror.producer_block:
            stored = await store_step(self._state, mirror, {"producer_block": {name: present[name] for name in BLOCK}})
            if stored is None or stored.phase is not Phase.PROMOTING:
                return False  # The reversal was cancelled.
        if any(present[name] != value for name, value in BLOCK.items()):
            await source.admin.alter(mirror.source_topic, BLOCK)
            block.since = now
            return False  # The next step checks the partition leaders.
        if block.since is None:
            block.since = now
        refusals = await self._refusals(source, mirror.source_topic)
        return all(refusals.values())

    def is_quiet(self, mirror: MirrorTopic, ends: Mapping[int, int]) -> bool:
        """Return whether no record has been written to the source for a while. `ends` contains its current log ends."""
        block, now = self._blocks.setdefault(mirror.name, ProducerBlock()), asyncio.get_running_loop().time()
        if ends != block.ends:
            block.ends, block.quiet_since = ends, now
        return now - block.quiet_since >= _QUIET_SECONDS

    async def open_transactions(self, mirror: MirrorTopic) -> str:
        """Return a sentence about the open transactions on the source. Empty if there are none.

        The reversal waits for them. Otherwise the marker that ends a transaction would be written to
        the new mirror.

        Raises:
            KafkaError: The source does not respond, or rejects a request.
        """
        return described(await open_transactions(self._local_worker.flow(mirror).source.cluster, mirror.source_topic))

    @staticmethod
    async def _refusals(end: ClusterHandle, topic: str) -> Mapping[int, bool]:
        """Return for each partition whether its leader rejects batches of producers."""
        found = await end.topics.find(topic)
        if found is None:
            raise NotLeadingError(f'The topic "{topic}" does not exist any more.')
        return await refuses_size(end.cluster, found, int(BLOCK["max.message.bytes"]) + 1)

    async def release_overdue_block(self, mirror: MirrorTopic) -> None:
        """Release producers for a while if they have been blocked for too long. An open transaction may need them to end.

        Raises:
            KafkaError: See `release_producers`.
            StateError: See `release_producers`.
        """
        block = self._blocks.get(mirror.name)
        if block is not None and block.is_overdue:
            await self.release_producers(mirror)

    async def release_producers(self, mirror: MirrorTopic) -> str:
        """Let producers write to the source again.

        Raises:
            KafkaError: The source does not respond, or rejects a request. Producers are still
                blocked.
            StateError: Producers were released, but that could not be stored.
        """
        source, topic = self._local_worker.flow(mirror).source, mirror.source_topic
        await source.admin.reset(
            topic, mirror.producer_block
        )  # Settings that had their default have no explicit value again.
        present, own = await source.admin.settings_and_own(topic)
        # A broker that still shows an own value has not learned of the reset, and maybe not of the block.
        changes = {
            name: value for name, value in mirror.producer_block.items() if name in own or present[name] != value
        }
        await source.admin.alter(topic, changes)
        block = self._blocks.setdefault(mirror.name, ProducerBlock())
        block.since, block.not_before, block.ends = None, asyncio.get_running_loop().time() + _BREAK_SECONDS, {}
        await self._state.change_mirror(mirror.name, {"producer_block": {}})
        return ""

    async def switch_direction(self, mirror: MirrorTopic) -> None:
        """Store that the source of a sealed mirror topic is the mirror from now on. No record is written to it yet."""
        source = self._local_worker.flow(mirror).source
        link = self._state.links[mirror.link]
        present = (await source.admin.settings([mirror.source_topic]))[mirror.source_topic]
        config = mirror.remote_config
        if mirror.direction is Direction.REMOTE_TO_LOCAL:
            config = own_config(
                {**await source.admin.own_settings(mirror.source_topic), **mirror.producer_block},
                include=link.topic_config_sync.include,
            )
        turned = mirror.turned(
            phase=Phase.REVERSING,
            paused=mirror.stop is Stop.REVERSE_AND_PAUSE,
            start_offsets=mirror.end_offsets,
            own_until=mirror.end_offsets,
            replication_factor=await source.topics.replication_factor(mirror.source_topic),
            remote_config=config,
            producer_block=mirror.producer_block,
            # Settings that the topic gets if a failover ends the reversal at this point.
            desired=desired_settings({**present, **mirror.producer_block}, include=(), overrides={}),
            # No record is copied again, so warnings about records remain valid. The others were about the other topic.
            warnings={kind: text for kind, text in self._state.warnings(mirror).items() if kind in ABOUT_RECORDS},
        )
        async with self._state.locked("mirror", mirror.name):
            if self._state.mirrors.get(mirror.name) is not mirror:
                return  # A failover has replaced the reversal.
            await self._state.write(turned, gone=self._state.partition_keys(mirror.name))
        log.info("the direction of mirror topic %s is %s now", mirror.name, turned.direction)

    async def prepare_mirror(self, mirror: MirrorTopic) -> str:
        """Apply the settings of a mirror topic to the new mirror, which also ends the block, and start mirroring.

        Raises:
            KafkaError: A cluster does not respond, or rejects a request.
        """
        await self._coordinator.wait_until_stopped(mirror.name)
        flow, include = self._local_worker.flow(mirror), self._state.links[mirror.link].topic_config_sync.include
        source = (await flow.source.admin.settings([mirror.source_topic]))[mirror.source_topic]
        present = (await flow.destination.admin.settings([mirror.name]))[mirror.name]
        desired = desired_settings(source, include=include, overrides=mirror.overrides)
        settings = mirror_settings(
            source,
            known=present,
            include=include,
            overrides=mirror.overrides,
            replication_factor=mirror.replication_factor,
        )
        if not mirror.desired:  # Version 6 of the state did not have them, but a failover needs them from now on.
            await store_step(self._state, mirror, {"desired": desired})
        await flow.destination.admin.alter(mirror.name, settings)
        if any((await self._refusals(flow.destination, mirror.name)).values()):
            return "the brokers are applying the settings of the new mirror"
        self._blocks.pop(mirror.name, None)
        await store_step(self._state, mirror, {"phase": Phase.ACTIVE, "desired": desired, "producer_block": {}})
        log.info("mirror topic %s is reversed, and mirrored %s", mirror.name, mirror.direction)
        return ""


async def prepare_reversal(
    state: StateStore, local_worker: LocalWorker, mirror: MirrorTopic, *, validate_only: bool
) -> None:
    """Check that the link can write to the topic that would become the mirror.

    Args:
        state: State store. The producer id that the link needs on the remote cluster is stored there.
        local_worker: Local worker of the leader.
        mirror: Current record of the mirror topic.
        validate_only: Only check the requirements.

    Raises:
        FailedPreconditionError: The link is not BIDIRECTIONAL, or lacks permissions on the remote
            cluster.
        KafkaError: The remote cluster does not respond.
    """
    link = state.links[mirror.link]
    if link.mode is not LinkMode.BIDIRECTIONAL:
        raise FailedPreconditionError(
            f'The mode of the link "{link.name}" is {link.mode}; only a BIDIRECTIONAL link can reverse its mirror topics.',
            field="name",
            reason="LINK_NOT_BIDIRECTIONAL",
        )
    if mirror.direction is Direction.LOCAL_TO_REMOTE:
        return  # The link was able to write to the local cluster before.
    remote: ClusterHandle = local_worker.flow(mirror).source
    if not await may_write_markers(remote.cluster, mirror.source_topic):
        raise FailedPreconditionError(
            "The link has no permission to fill gaps on the remote cluster. Grant ALTER on the cluster, and DESCRIBE, READ, "
            f'WRITE, DELETE, ALTER, ALTER_CONFIGS and DESCRIBE_CONFIGS on the topic "{mirror.source_topic}".',
            field="name",
            reason="CLUSTER_AUTHORIZATION_FAILED",
        )
    if link.remote_producer_id < 0 and not validate_only:
        producer_id = await partitions.init_producer_id(remote.cluster)
        await state.change(
            state.links,
            link.name,
            lambda stored: (
                stored.model_copy(update={"remote_producer_id": producer_id}) if stored.remote_producer_id < 0 else None
            ),
        )
