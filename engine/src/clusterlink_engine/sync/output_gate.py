"""Keep the copied offsets of groups from getting ahead of what these groups have written.

An application commits an offset after it has written the results of the records before it. So the results of all offsets
that were read are below the log ends that are read afterwards. If the mirror topics have reached these ends, a failover
makes the application process some records again, and skip none. Records of open transactions need not arrive: see
`uncommitted`.

No timer ends the wait. But a mirror that is paused, has failed or is in its first copy delays no offsets, because one such
topic would make all groups repeat for ever. Offsets that pass it are stored as ahead, and previews name their groups.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from math import inf

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.admin.joint_requests import JointRequests
from clusterlink_engine.admin.single_batches import LogOffset
from clusterlink_engine.base.aio import Turns
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.retries import Delays
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.sync.group_offsets import LogRange
from clusterlink_engine.sync.uncommitted import Uncommitted
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.error_codes import Code
from clusterlink_engine.wire.protocol.types import TopicPartition

# Time limit for the response of a leader. Its partitions are asked for again, perhaps at another broker.
_LEADER_SECONDS = 2.0

# Shortest and longest pause between two checks.
_FIRST_SECONDS, _LONGEST_SECONDS = 0.02, 0.5

# Time after which a mirror that has not moved may be waiting for a long transaction.
_HELD_SECONDS = 1.0

Ends = dict[TopicPartition, int]
"""High watermarks of the source, by mirror topic and partition."""


class OutputLostError(Exception):
    """A mirror topic, which it names, was failed over before it had the results of the offsets. They must not be copied."""


@dataclass(slots=True)
class OutputWait:
    """Wait of the offsets that were read at one moment.

    Attributes:
        behind: Mirror topics that may still lack records that were written before.
        ends: What they have to reach. An end is read once, so that a mirror that always lags still gets there.
        is_ahead: Whether a partition was not waited for, because it holds no offsets.
    """

    behind: Sequence[MirrorTopic]
    ends: Ends = field(default_factory=dict)
    is_ahead: bool = False


class OutputGate:
    """Waits for the mirror topics of one link and direction."""

    def __init__(
        self,
        source: Cluster,
        copying: Callable[[str], Collection[int] | None],
        logs_of: Callable[[str], Mapping[int, LogRange]],
    ) -> None:
        """Configure the gate.

        Args:
            source: Source cluster.
            copying: Returns the partitions of a mirror topic that are being copied. None after a real failover.
            logs_of: Returns log start and log end of the partitions of a mirror topic.
        """
        self._source = source
        self._copying = copying
        self._logs_of = logs_of
        self._reads = JointRequests(self._read_ends)
        self._uncommitted = Uncommitted(source)
        self._reading = asyncio.Lock()

    async def require_complete(self, failed_over: Sequence[MirrorTopic]) -> None:
        """Raise OutputLostError unless topics that were failed over are known to have all that their former sources have."""
        ends = await self._ends_of(failed_over)
        for mirror in failed_over:
            settled = mirror.end_offsets | mirror.stopping.settled_ends
            for index in range(mirror.partition_count):
                if ends.get((mirror.name, index), inf) > settled.get(index, 0):
                    raise OutputLostError(mirror.name)

    def holds_all(self, mirrors: Sequence[MirrorTopic]) -> bool:
        """Return whether offsets would wait for all partitions of some mirror topics."""
        return all(len(self._holding(mirror)) == mirror.partition_count for mirror in mirrors)

    def _holding(self, mirror: MirrorTopic) -> list[int]:
        """Return the partitions for which offsets wait. One whose log is unknown does, as after a restart."""
        copying, first_ends = self._copying(mirror.name) or (), mirror.origin.first_ends
        logs_now = self._logs_of(mirror.name) if copying and first_ends else {}
        return [index for index in copying if index not in logs_now or logs_now[index][1] >= first_ends.get(index, 0)]

    async def advance(self, wait: OutputWait, seconds: float) -> None:
        """Wait until no mirror topic is behind. Return after some time at the latest, so that the caller can report it.

        Raises:
            OutputLostError: See there.
        """
        clock = asyncio.get_running_loop().time
        until, look_at = clock() + seconds, clock() + min(_HELD_SECONDS, seconds / 2)
        backoff = Delays(_FIRST_SECONDS, _LONGEST_SECONDS)
        unknown = await self._compare(wait)
        while wait.behind:
            wait.ends = {**await self._ends_of(unknown), **wait.ends}
            if clock() >= look_at:
                wait.ends |= await self._before_uncommitted(wait.behind, wait.ends)
                look_at = clock() + _HELD_SECONDS
            unknown = await self._compare(wait)
            if not wait.behind or clock() >= until:
                return
            await backoff.wait()

    async def _compare(self, wait: OutputWait) -> list[MirrorTopic]:
        """Remove the mirror topics that have arrived from a wait, and return those with an end that is unknown."""
        lagging, unknown, turns = [], [], Turns()
        for mirror in wait.behind:
            await turns.share()
            if self._copying(mirror.name) is None:
                raise OutputLostError(mirror.name)
            wanted = {index: wait.ends.get((mirror.name, index)) for index in self._holding(mirror)}
            wait.is_ahead |= len(wanted) < mirror.partition_count
            present = self._logs_of(mirror.name) if any(wanted.values()) else {}
            if any(end is None or end > present.get(index, (0, 0))[1] for index, end in wanted.items()):
                lagging.append(mirror)
            if None in wanted.values():
                unknown.append(mirror)
        wait.behind = lagging
        return unknown

    async def _ends_of(self, mirrors: Sequence[MirrorTopic]) -> Ends:
        # Calls that wait for the same request share it.
        return await self._reads.ask(",".join(mirror.name for mirror in mirrors), mirrors) if mirrors else {}

    async def _before_uncommitted(self, mirrors: Sequence[MirrorTopic], ends: Ends) -> Ends:
        """Return the log ends of the mirror partitions that lack only records of open transactions."""
        names, found = {mirror.source_topic: mirror.name for mirror in mirrors}, set[LogOffset]()
        ranges = {
            LogOffset(mirror.source_topic, mirror.source_topic_id, index, log_end): ends[mirror.name, index]
            for mirror in mirrors
            for index, (_, log_end) in self._logs_of(mirror.name).items()
            if ends.get((mirror.name, index), 0) > log_end
        }
        if ranges:
            with suppress(KafkaError, TimeoutError):  # Then the groups wait, which is safe.
                async with asyncio.timeout(_LEADER_SECONDS), self._reading:
                    await self._uncommitted.among(ranges, found)
        return {(names[at.topic], at.partition): at.offset for at in found}

    async def _read_ends(self, calls: Mapping[str, Sequence[MirrorTopic]]) -> dict[str, Ends]:
        """Return the ends of the sources of mirror topics. Those whose leader does not respond are missing."""
        mirrors = {mirror.source_topic: mirror for some in calls.values() for mirror in some}
        ends: Ends = {}

        async def ask(leader: int, partitions: Collection[TopicPartition]) -> None:
            with suppress(KafkaError, TimeoutError):
                found = await asyncio.wait_for(logs.high_watermarks(self._source, leader, partitions), _LEADER_SECONDS)
                ends.update(
                    {(mirrors[topic].name, index): end.offset for (topic, index), end in found.items() if not end.error}
                )

        by_leader: dict[int, list[TopicPartition]] = {}
        with suppress(KafkaError):
            topics = await self._source.hedged(partial(self._source.topics, mirrors.keys()))
            for name, mirror in mirrors.items():
                topic = topics.get(name)
                partitions = topic.partitions if topic and topic.topic_id == mirror.source_topic_id else {}
                for index, partition in partitions.items():
                    by_leader.setdefault(partition.leader, []).append((name, index))
                is_known = topic is None or topic.error in (Code.NONE, Code.UNKNOWN_TOPIC_OR_PARTITION)
                if mirror.is_failed_over and is_known:  # No group writes to a partition that does not exist.
                    ends |= {
                        (mirror.name, index): 0 for index in range(mirror.partition_count) if index not in partitions
                    }
        await asyncio.gather(*(ask(leader, partitions) for leader, partitions in by_leader.items() if leader >= 0))
        return dict.fromkeys(calls, ends)
