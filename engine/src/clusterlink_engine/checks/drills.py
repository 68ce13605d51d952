"""Watch what test applications do during a drill, so that `status` can say what its end will cost."""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from time import monotonic

from clusterlink_engine.base.aio import all_of, now_ms
from clusterlink_engine.base.errors import ClusterlinkError, KafkaError
from clusterlink_engine.checks.copy_estimates import CopyEstimates
from clusterlink_engine.checks.facts.drill import DrillTraces
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.lifecycle.status.group_activity import working_groups
from clusterlink_engine.model import spans
from clusterlink_engine.model.estimates import Estimated, PlannedCopy
from clusterlink_engine.model.mirrors import MirrorTopic, Phase

log = logging.getLogger(__name__)

# The delay between two looks grows with the number of topics.
_PAUSE_SECONDS = 1.0
_PAUSE_SECONDS_PER_TOPIC = 0.02

# An estimate asks both clusters, and the topics grow slowly.
_ESTIMATE_SECONDS = 30.0

# An undo compares each topic, and starts it.
_PASSES = 2


class Drills:
    """Watch of all mirror topics that are in a drill. It only asks the local cluster, except for the estimate."""

    def __init__(
        self, context: LeaderContext, last_copies: LastCopies, estimates: CopyEstimates, former_sources: FormerSources
    ) -> None:
        self._state = context.state
        self._local_worker = context.local_worker
        self._last_copies = last_copies
        self._estimates = estimates
        self._former_sources = former_sources
        self._traces: dict[str, DrillTraces] = {}
        self._counts: dict[tuple[str, int], tuple[Mapping[int, int], int]] = {}  # Log ends, and the test records below.
        self._estimated_at: dict[str, float] = {}

    def traces(self, link: str) -> DrillTraces | None:
        """Return the result of the last look at the drill of a link. None before the first."""
        traces, mirrors = self._traces.get(link), self._mirrors_of(link)
        if traces is None or traces.began_at != _began_at(mirrors):
            return None
        names = {mirror.name for mirror in mirrors}  # An undo may have ended the drill of others since.
        return traces._replace(records={name: count for name, count in traces.records.items() if name in names})

    async def run(self) -> None:
        """Look at all drills, again and again."""
        while True:
            mirrors = [mirror for mirror in self._state.mirrors.values() if _is_writable(mirror)]
            links = {mirror.link for mirror in mirrors}
            self._traces = {link: traces for link, traces in self._traces.items() if link in links}
            self._counts = {key: self._counts[key] for key in map(_key, mirrors) if key in self._counts}
            await all_of(map(self._look_safely, links))
            await asyncio.sleep(_PAUSE_SECONDS + _PAUSE_SECONDS_PER_TOPIC * len(mirrors))

    async def test_records(self, mirrors: Sequence[MirrorTopic]) -> dict[str, int]:
        """Count the records that clients have written to topics since their drill began. It raises KafkaError."""
        writable = [mirror for mirror in mirrors if _is_writable(mirror)]
        counts = await all_of(map(self._count, writable))
        return {mirror.name: count for mirror, count in zip(writable, counts, strict=True) if count}

    def _mirrors_of(self, link: str) -> list[MirrorTopic]:
        return [mirror for mirror in self._state.mirrors_of(link) if _is_writable(mirror)]

    async def _look_safely(self, link: str) -> None:
        try:
            await self._look(link)
        except ClusterlinkError:  # The last look counts.
            return
        except Exception:  # The link may have been deleted meanwhile. Other links must continue.
            log.exception("unexpected error in the watch of the drill of link %s", link)

    async def _look(self, link: str) -> None:
        mirrors = self._mirrors_of(link)
        if not mirrors or self._local_worker.find(link) is None:
            return
        before = self.traces(link)
        records = await self.test_records(mirrors)
        traces = DrillTraces(_began_at(mirrors), records, await self._working_groups(mirrors))
        if before is not None:
            written = tuple(name for name, count in records.items() if count > before.records.get(name, 0))
            last_write = (written, now_ms()) if written else (before.written, before.last_write_at)
            is_same = records.keys() == before.records.keys()
            traces = traces._replace(written=last_write[0], last_write_at=last_write[1])
            traces = traces._replace(cost=before.cost if is_same else None)
        self._traces[link] = traces
        if records and (traces.cost is None or monotonic() - self._estimated_at[link] > _ESTIMATE_SECONDS):
            self._estimated_at[link] = monotonic()
            self._traces[link] = traces._replace(cost=await self._cost(link, mirrors, records))

    async def _working_groups(self, mirrors: Sequence[MirrorTopic]) -> list[str]:
        cluster = self._local_worker.flow(mirrors[0]).destination.cluster
        with suppress(KafkaError):  # The engine may not be allowed to describe groups.
            return sorted(await working_groups(cluster, None, {mirror.name for mirror in mirrors}))
        return []

    async def _cost(self, link: str, mirrors: Sequence[MirrorTopic], records: Mapping[str, int]) -> Estimated | None:
        if link not in self._state.links or self._local_worker[link].error is not None:
            return None
        names = [mirror.source_topic for mirror in mirrors if mirror.name in records]
        return await self._estimates.of(PlannedCopy(self._state.links[link], names, passes=_PASSES))

    async def _count(self, mirror: MirrorTopic) -> int:
        site = self._local_worker.flow(mirror).destination
        topic = await site.topics.find(mirror.name)
        if topic is None:
            return 0
        ends = await site.topics.log_ends(topic)
        self._former_sources.note_drill(mirror, ends)
        counted_ends, records = self._counts.get(_key(mirror), (mirror.end_offsets, 0))
        if ends != counted_ends:
            # Offsets behind an open transaction are counted again, so all are.
            tail = spans.without(spans.below(ends), spans.below(mirror.end_offsets))
            records = (await self._last_copies.tally(mirror, ClusterTopic(site, topic), tail)).records
            self._counts[_key(mirror)] = ends, records
        return records


def _is_writable(mirror: MirrorTopic) -> bool:
    return mirror.is_in_drill and mirror.phase is Phase.STOPPED


def _began_at(mirrors: Sequence[MirrorTopic]) -> int:
    return min((mirror.failed_over_at for mirror in mirrors), default=0)


def _key(mirror: MirrorTopic) -> tuple[str, int]:
    return mirror.name, mirror.failed_over_at
