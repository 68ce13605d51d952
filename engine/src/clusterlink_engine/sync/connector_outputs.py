"""Wait until the mirror topics of a link have what source connectors have written.

Kafka Connect stores the position of such a connector in a topic, after its output was acknowledged. So the records of
that topic wait like the offsets of groups: see `output_gate`. Any process can mirror it, and only the engine leader
knows the progress of all partitions, so their log ends are read from the brokers.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress

from clusterlink_engine.admin.joint_requests import JointRequests
from clusterlink_engine.admin.partitions import high_watermarks
from clusterlink_engine.admin.topic_offsets import read_jointly
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.model.applications import has_connector_offsets
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.sync.group_offsets import LogRange
from clusterlink_engine.sync.output_gate import OutputGate, OutputWait
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import TopicInfo

# Time between two reads of the mirror topics. An exactly-once connector stores its position many times a second.
_LOOK_SECONDS = 0.5

_ADVANCE_SECONDS = 30.0


class ConnectorOutputs:
    """Waits of one link and direction, in one process."""

    def __init__(
        self,
        source: Cluster,
        destination: Cluster,
        outputs: Callable[[], Sequence[MirrorTopic]],
        copying: Callable[[str], Collection[int] | None],
    ) -> None:
        """Configure the waits. See `offset_writer.Mirrors` for both functions."""
        self._destination, self._outputs = destination, outputs
        self._logs: dict[str, Mapping[int, LogRange]] = {}
        # A topic that was failed over never catches up. Its records are set aside instead.
        self._gate = OutputGate(source, lambda name: copying(name) or (), lambda name: self._logs.get(name, {}))
        self._wait = OutputWait(())
        self._waits = JointRequests(self._wait_for_all)

    @property
    def behind(self) -> list[str]:
        """Mirror topics that are being waited for."""
        return [mirror.name for mirror in self._wait.behind]

    async def arrived(self) -> None:
        """Return when the mirror topics have all records that their sources have now."""
        await self._waits.ask("", None)

    async def _wait_for_all(self, calls: Mapping[str, None]) -> Mapping[str, None]:
        # Two topics of offsets would wait for each other.
        self._wait = OutputWait([mirror for mirror in self._outputs() if not has_connector_offsets(mirror.name)])
        self._logs = {}
        async with asyncio.TaskGroup() as tasks:
            watching = tasks.create_task(self._watch())
            while self._wait.behind:
                await self._gate.advance(self._wait, _ADVANCE_SECONDS)
            watching.cancel()
        return calls

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            with suppress(KafkaError):  # Then they count as behind.
                topics = await self._destination.topics(self.behind)
                await all_of(map(self._read, topics.values()))

    async def _read(self, topic: TopicInfo) -> None:
        with suppress(KafkaError):
            ends = await read_jointly(self._destination, topic, high_watermarks)
            self._logs[topic.name] = {index: (0, end) for index, end in ends.items()}
