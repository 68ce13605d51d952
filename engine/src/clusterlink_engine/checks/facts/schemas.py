"""Find the mirror topics whose records may be ahead of their schemas."""

import time
from collections.abc import Sequence

from clusterlink_engine.checks.facts.move import Schemas
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic, by_flow
from clusterlink_engine.replication.status import silence_of


async def poll(context: LeaderContext, link: Link, mirrors: Sequence[MirrorTopic], seconds: float) -> None:
    """Let the schema sync copy the schemas of the records that exist now, if that takes at most some seconds."""
    sync = context.local_worker.schema_sync(link.name)
    if sync is None:
        return
    for (_, direction), some in by_flow(mirrors).items():
        await sync.lacking(direction, {some[0].source_topic: time.monotonic()}, seconds)


def gather(context: LeaderContext, link: Link, mirrors: Sequence[MirrorTopic], as_of: float) -> Schemas | None:
    """Return what is known of the schemas for the records up to a time on the monotonic clock.

    Later records do not count, because on a busy topic there always are some.
    """
    owner = context.state.schema_link(link)
    sync = context.local_worker.schema_sync(link.name)
    if owner is None or sync is None:
        return None
    refused: dict[str, str] = {}
    unpolled: dict[str, str] = {}
    unselected: dict[str, str] = {}
    for (_, direction), some in by_flow(mirrors).items():
        coverage = sync.coverage(direction)
        seen_at = {mirror.source_topic: min(_last_seen(context, mirror), as_of) for mirror in some}
        impossible = coverage.refused(seen_at)
        lacking = coverage.lacking(seen_at)
        excluded = coverage.unselected(seen_at)
        for mirror in some:
            if mirror.source_topic in excluded:
                unselected[mirror.name] = "The subject filters of the link leave their subjects out."
            if why := lacking.get(mirror.source_topic):
                (refused if mirror.source_topic in impossible else unpolled)[mirror.name] = why
    return Schemas(owner.name, refused, unpolled, unselected)


def _last_seen(context: LeaderContext, mirror: MirrorTopic) -> float:
    """Return when the newest record of a source was first seen, on the monotonic clock. Now, if that is unknown."""
    since = silence_of(context.processes.statuses(mirror.name).values()).since / 1000
    return time.monotonic() - (time.time() - since if since else 0)
