"""Estimate copies within a time limit. Nothing is changed, and no failure of a cluster is an error.

An estimate has connections of its own. So it delays no request of a link, and none of these distorts its round trips.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import closing, suppress
from weakref import WeakValueDictionary

from clusterlink_engine.admin.log_dirs import disks
from clusterlink_engine.admin.markers import may_write_markers
from clusterlink_engine.admin.topic_admin import TopicAdmin
from clusterlink_engine.admin.topic_creation import default_replication_factor
from clusterlink_engine.admin.topic_limits import Candidate, TopicLimits
from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError, Side
from clusterlink_engine.checks.facts.copy.source import SourceFacts, ping
from clusterlink_engine.checks.facts.preview import SelectedTopics
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.steps.start_plan import removes_fillers
from clusterlink_engine.model.copy_cost import CopyPath, estimate
from clusterlink_engine.model.disks import Space
from clusterlink_engine.model.estimates import Estimated, PlannedCopy
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.links import EARLIEST, Direction, Link
from clusterlink_engine.model.names import is_internal
from clusterlink_engine.model.properties import CHAINED_WRITES, MAX_BYTES_PER_SECOND, REPLICATION_FACTOR, value_of
from clusterlink_engine.model.topic_settings import is_mirror
from clusterlink_engine.replication.gap_strategy import GapFillingMethod, GapStrategy
from clusterlink_engine.runtime.link import open_remote
from clusterlink_engine.settings import Settings
from clusterlink_engine.wire.cluster import Cluster
from clusterlink_engine.wire.metadata import TopicInfo

log = logging.getLogger(__name__)

MAX_SECONDS = 10.0

# Only many topics need all the time. A cluster that does not respond delays a preview for less.
_CONNECT_SECONDS = 4.0

# Share of the time for reading the source. The rest is for the calculation.
_READING = 0.8

_SPACE_SECONDS = 1.5

# Brokers reveal their default for replicas in the validation of a new topic.
_UNUSED_NAME = "clusterlink-check"

# Maximum number of topics whose settings an estimate reads.
_MAX_DESCRIBED = 2000

# Maximum number of concurrent estimates for each link, and for all new ones. So a cluster that hangs delays no other link.
_AT_ONCE = 4


class CopyEstimates:
    """Estimates for the links of this engine, and for new ones."""

    def __init__(self, context: LeaderContext, settings: Settings) -> None:
        self._state, self._local_worker, self._processes = context
        self._settings = settings
        self._slots: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()  # By link id.

    async def of(self, copy: PlannedCopy, seconds: float = MAX_SECONDS) -> Estimated | None:
        """Return the estimate of a copy, or None if it has no topics."""
        link, here, seconds = copy.link, self._settings.local_cluster, min(seconds, MAX_SECONDS)
        copy = copy._replace(with_automatic=copy.with_automatic and link.auto_create_mirror_topics.enable)
        if not (copy.topics or copy.with_automatic):
            return None
        there, deadline = link.remote, asyncio.get_running_loop().time() + seconds * _READING
        try:
            async with asyncio.timeout(seconds), self._slots.setdefault(link.link_id, asyncio.Semaphore(_AT_ONCE)):
                remote = Cluster(Side.REMOTE, there.bootstrap_servers, there.security, cluster_id=there.cluster_id)
                with closing(remote), closing(Cluster(Side.LOCAL, here.bootstrap_servers, here)) as local:
                    ends = (remote, local) if copy.direction is Direction.REMOTE_TO_LOCAL else (local, remote)
                    return await self._estimate(copy, *ends, deadline)
        except KafkaError as error:
            return Estimated(None, [str(error)])
        except TimeoutError:
            return Estimated(None, ["A cluster did not respond in time, or the engine is busy with other estimates."])
        except Exception:
            # A remote cluster may send data that no version of Kafka sends.
            log.exception("unexpected error in the estimate of a copy on link %s", link.name)
            return Estimated(None, ["The engine's log has the reason."])

    async def _estimate(
        self, copy: PlannedCopy, source: Cluster, destination: Cluster, deadline: float
    ) -> Estimated | None:
        link, is_inbound = copy.link, copy.direction is Direction.REMOTE_TO_LOCAL
        path = await asyncio.wait_for(self._path(link, source, destination), _CONNECT_SECONDS)
        path = path._replace(passes=copy.passes)
        names = {*copy.topics, *(await self._automatic(link, source) if copy.with_automatic and is_inbound else ())}
        if not names:
            return None
        detached = (self._state.detached.get(link.topic_prefix + name) for name in names if is_inbound)
        copied = {found.source_topic_id: found.log_ends for found in detached if found} | dict(copy.copied)
        start = copy.start or (link.mirror_start_offset if is_inbound else EARLIEST)
        facts = SourceFacts(source, names, start, copied, None if copy.start else self._state.older_sources(link))
        await facts.read(deadline)
        logs = await asyncio.to_thread(lambda: list(facts.logs()))
        if compacted := next((each.topic for each in logs if each.bulk), ""):
            limits = TopicLimits(destination, TopicAdmin(destination))
            with suppress(KafkaError):
                if not await removes_fillers(limits, Candidate(link.topic_prefix + compacted)):
                    logs = [each._replace(bulk=0) for each in logs]
        cost = await asyncio.to_thread(estimate, logs, path) if logs else None
        space = None
        if cost is not None and cost.size:
            space = Space(cost.size, None, 1)
            with suppress(KafkaError, TimeoutError):
                async with asyncio.timeout(_SPACE_SECONDS):
                    # -1 stands for the broker's default, so the number must be looked up.
                    replicas = max(copy.replicas, 0) or await _replicas(link, facts.most_replicated, destination)
                    space = Space.of(cost.size, len(logs), max(replicas, 1), await self._rooms(destination))
        return Estimated(cost, list(facts.caveats()), len(facts.topics), path, space)

    async def _rooms(self, cluster: Cluster) -> list[int]:
        found = await all_of(disks(cluster, node) for node in (await cluster.metadata([])).brokers)
        return [disk.room(self._settings.replication.min_free_disk_bytes) for some in found for disk in some]

    async def _automatic(self, link: Link, source: Cluster) -> set[str]:
        selected = await _selected(link, source)
        mirrored = {mirror.source_topic for mirror in self._state.mirrors_of(link.name)}
        taken = self._state.mirrors.keys() | {name for name, left in self._state.detached.items() if not left.with_link}
        return {name for name in selected if link.topic_prefix + name not in taken} - mirrored

    async def selected(self, link: Link, seconds: float = MAX_SECONDS) -> SelectedTopics:
        """Return the topics of the remote cluster that the filters of a link select. Empty if it does not respond."""
        found = SelectedTopics((), filters=link.auto_create_mirror_topics.filters)
        if link.auto_create_mirror_topics.enable:
            slots = self._slots.setdefault(link.link_id, asyncio.Semaphore(_AT_ONCE))
            with suppress(KafkaError, TimeoutError):
                async with asyncio.timeout(min(seconds, _CONNECT_SECONDS)), slots:
                    with closing(open_remote(link.remote, link.config)) as remote:
                        found = found._replace(topics=await _selected(link, remote))
                        found = found._replace(mirrors=await self._unmirrored_mirrors(link, remote, found.topics))
        return found

    async def _unmirrored_mirrors(self, link: Link, remote: Cluster, topics: Sequence[str]) -> list[str]:
        mirrored = {mirror.source_topic for mirror in self._state.mirrors_of(link.name)}
        others = [name for name in topics if name not in mirrored]
        settings, _ = await TopicAdmin(remote).own_settings_of_each(others[:_MAX_DESCRIBED])
        return [name for name, own in settings.items() if is_mirror(own)]

    async def _path(self, link: Link, source: Cluster, destination: Cluster) -> CopyPath:
        (to_source, _), (to_destination, brokers) = await all_of(map(ping, (source, destination)))
        settings = self._settings.replication
        limits = settings.max_bytes_per_second, value_of(link.config, MAX_BYTES_PER_SECOND)
        gaps: GapStrategy | None = self._local_worker.gaps
        has_markers = self._local_worker.gaps.method is not GapFillingMethod.TRANSACTIONS
        if destination.side is Side.REMOTE:
            gaps = runtime.remote_gaps if (runtime := self._local_worker.find(link.name)) else None
            has_markers = await may_write_markers(destination, "topic")
        return CopyPath(
            source_round_trip=to_source,
            destination_round_trip=to_destination,
            destination_brokers=max(brokers, 1),
            processes=max(sum(shards > 0 for _, shards in self._processes.with_shards()), 1),
            buffer_bytes=settings.buffer_bytes,
            seed_connections=settings.seed_connections,
            bandwidth=min(filter(None, limits), default=0),
            merges=settings.merge_batches != "off",
            has_markers=has_markers,
            may_chain=bool(value_of(link.config, CHAINED_WRITES)) and not (gaps and gaps.chain_obstacle),
        )


async def _selected(link: Link, source: Cluster) -> list[str]:
    names = (name for name in await source.topic_names() if not is_internal(name))
    return await asyncio.to_thread(select, link.auto_create_mirror_topics.filters, names)


async def _replicas(link: Link, source: TopicInfo, destination: Cluster) -> int:
    """Return the replication factor that a new mirror of a source would get."""
    if chosen := value_of(link.config, REPLICATION_FACTOR):
        return chosen
    like = await Topics(destination, TopicAdmin(destination)).replicas_like(source, _UNUSED_NAME)
    return (
        like if like > 0 else await default_replication_factor(destination, _UNUSED_NAME) or source.replication_factor
    )
