"""Refuse a rebuild or deletion while another client writes to the mirror, or has done so since the preview."""

from collections.abc import Mapping

from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.log_ends import copied_ends
from clusterlink_engine.lifecycle.status.writers import Ends, Writers
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.wire.metadata import TopicInfo

_READ_SECONDS = 5.0


class ForeignWrites:
    """Records of other clients in the topics of mirrors. All methods raise KafkaError if the cluster does not respond."""

    def __init__(self, context: LeaderContext, writers: Writers) -> None:
        self._state, self._local_worker, self._writers = context.state, context.local_worker, writers

    def failed(self, mirror: MirrorTopic) -> dict[int, int]:
        """Return where foreign records begin in the partitions that have failed because of them."""
        failures = self._state.failures(mirror).items()
        return {index: why.exact_end or 0 for index, why in failures if why.error is MirrorError.FOREIGN_WRITE}

    async def preview(self, mirror: MirrorTopic, topic: TopicInfo) -> Ends:
        """Return the log ends that a user accepts with a preview."""
        return (await self._read(mirror, topic))[0]

    async def require_none(self, mirror: MirrorTopic, topic: TopicInfo, accepted: Mapping[int, int]) -> None:
        """Wait until no other client writes. See `Writers.require_stopped`."""

        async def read(_: TopicInfo) -> Ends:
            return (await self._read(mirror, topic))[0]

        known = {**(await self._read(mirror, topic))[1], **accepted} if accepted else {}
        await self._writers.require_stopped(self._local_worker.flow(mirror).destination.cluster, topic, read, known)

    async def _read(self, mirror: MirrorTopic, topic: TopicInfo) -> tuple[Ends, Ends]:
        """Return the log ends that only other clients can move, and for all partitions the end of the engine's records."""
        end = self._local_worker.flow(mirror).destination
        ends, idle = await end.topics.reachable_log_ends(topic), self._state.idle(mirror)
        # The engine may not have noticed a record in a working partition yet.
        copied = await copied_ends(self._state, end.cluster, {mirror.name: ends}, _READ_SECONDS)
        own = ends | copied.get(mirror.name, {}) | self.failed(mirror)
        return {index: at for index, at in ends.items() if index in idle or own[index] < at}, own
