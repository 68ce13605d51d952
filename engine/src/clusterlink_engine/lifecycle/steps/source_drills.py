"""Go on copying when the drill of a source has ended, as in the last link of a chain of clusters."""

import logging
from functools import partial

from clusterlink_engine.admin.drill_marks import marks_of
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations
from clusterlink_engine.lifecycle.status.new_sources import compare_with_new_source
from clusterlink_engine.lifecycle.steps.continuing import repaired_records
from clusterlink_engine.lifecycle.steps.storing import store_step
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.topic_settings import has_drill_mark, is_mirror
from clusterlink_engine.model.treatment import Treatment

log = logging.getLogger(__name__)


class SourceDrills:
    """Step of mirror topics whose sources are in a drill of another engine."""

    def __init__(self, context: LeaderContext, continuations: Continuations) -> None:
        self._state, self._local_worker, self._processes = context
        self._continuations = continuations

    def is_due(self, mirror: MirrorTopic) -> bool:
        """Return whether a mirror topic waits for nothing but that drill."""
        return mirror.waits_for_source_drill and not (mirror.paused or self._state.links[mirror.link].paused)

    async def follow(self, mirror: MirrorTopic) -> str | None:
        """Continue if the drill has ended. Its undo may have deleted the source, and copied it again.

        Raises:
            KafkaError: A cluster does not respond.
        """
        flow = self._local_worker.flow(mirror)
        if flow.replication.watch.error is not None:
            return None  # The state of the link shows it.
        marks = await marks_of(flow.source.cluster, mirror.source_topic)
        if has_drill_mark(marks):
            return "its source is in a drill"
        source = await flow.source.topics.find(mirror.source_topic)
        if source is None or not marks:
            return "its source was deleted during a drill, and is not copied again yet"
        own = await flow.destination.topics.find(mirror.name)
        if source.topic_id != mirror.source_topic_id and own is not None and own.topic_id == mirror.topic_id:
            await self._processes.wait_until_stopped(mirror.name)
            topics = ClusterTopic(flow.destination, own), ClusterTopic(flow.source, source)
            found = await compare_with_new_source(self._continuations, mirror, *topics)
            if is_mirror(marks) and any(pair.source_end < pair.end for pair in found.partitions.values()):
                return "its source is being copied again after a drill"
            if (treatment := Treatment.exact(found)).continues:
                await self._state.transact(partial(repaired_records, self._state, mirror, treatment, {}))
                log.info("mirror topic %s continues with the new copy of its source", mirror.name)
                return None
        # If one of the topics has other records now, its partitions fail as usual.
        await store_step(self._state, mirror, lambda stored: stored.changed(source_in_drill=False))
        return None
