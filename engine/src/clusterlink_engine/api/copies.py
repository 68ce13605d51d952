"""API methods and messages about the cost and the progress of a copy."""

import asyncio
from math import isfinite

from clusterlink_engine.api import convert, convert_mirrors
from clusterlink_engine.api.previews import consequences
from clusterlink_engine.base.printable import printable
from clusterlink_engine.checks.copy_estimates import MAX_SECONDS
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.model.copy_progress import CopyProgress
from clusterlink_engine.model.copy_text import progress_text
from clusterlink_engine.model.estimates import Estimated, PlannedCopy
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.specs import check_start_offset
from clusterlink_proto import v1

# A viewer may plan these fields, because they do not change where the engine connects to.
_PLANNED = ("config", "auto_create_mirror_topics")

# A remote broker can report any offsets.
_MAX_NUMBER = 2**62


async def estimate_copy(leader: Leader, request: v1.EstimateCopyRequest) -> v1.CopyEstimate:
    """Estimate a copy on an existing link."""
    link = leader.state.link(request.link, "link")
    if is_planned := request.HasField("planned"):
        request.planned.name = link.name
        spec = convert.changed_link_spec(request.planned, _PLANNED)
        link = await leader.commands.links.update(spec, _PLANNED, validate_only=True)
    if request.start_offset:
        check_start_offset(request.start_offset, "start_offset")
    direction = convert_mirrors.direction(request.direction) or Direction.REMOTE_TO_LOCAL
    copy = PlannedCopy(link, request.source_topics, direction, request.start_offset, with_automatic=is_planned)
    return await _with_warnings(leader, copy)


async def estimate_new_link(leader: Leader, request: v1.EstimateNewLinkRequest) -> v1.CopyEstimate:
    """Estimate a copy on a link that does not exist."""
    link = await leader.commands.links.validated(convert.link_spec(request.link))
    direction = convert_mirrors.direction(request.direction) or Direction.REMOTE_TO_LOCAL
    return await _with_warnings(leader, PlannedCopy(link, request.source_topics, direction, with_automatic=True))


async def _with_warnings(leader: Leader, copy: PlannedCopy) -> v1.CopyEstimate:
    if copy.topics or not copy.with_automatic:
        return await estimated(leader, copy) or v1.CopyEstimate()
    found, warnings = await asyncio.gather(estimated(leader, copy), filter_warnings(leader, copy.link))
    found = found or v1.CopyEstimate()
    found.consequences.extend(warnings)
    return found


async def filter_warnings(leader: Leader, link: Link, seconds: float = MAX_SECONDS) -> list[v1.Consequence]:
    """Return the warnings about the topics that the filters of a link select."""
    return await asyncio.to_thread(consequences, await leader.estimates.selected(link, seconds))


async def add_estimate(
    leader: Leader,
    message: v1.MirrorTopic | v1.CheckLinkResponse,
    copy: PlannedCopy,
    seconds: float = MAX_SECONDS,
) -> None:
    """Set `copy_estimate` of a preview, unless nothing is copied."""
    if found := await estimated(leader, copy, seconds):
        message.copy_estimate.CopyFrom(found)


async def estimated(leader: Leader, copy: PlannedCopy, seconds: float = MAX_SECONDS) -> v1.CopyEstimate | None:
    """Describe the cost of a copy. None if it has no topics."""
    return copy_estimate(await leader.estimates.of(copy, seconds))


def copy_estimate(found: Estimated | None) -> v1.CopyEstimate | None:
    """Convert an estimate, if there is one."""
    if found is None:
        return None
    cost, space, caveats = found.cost, found.space, list(map(printable, found.caveats))
    if cost is None:
        return v1.CopyEstimate(text=found.text, caveats=caveats)
    return v1.CopyEstimate(
        text=found.text,
        caveats=caveats,
        topic_count=found.topics,
        record_bytes=_whole(cost.size),
        fillers=_whole(cost.fillers),
        filler_bytes=_whole(cost.filler_size),
        seconds=cost.seconds,
        cleanup_seconds=cost.cleanup_seconds,
        catch_up_seconds=cost.catch_up_seconds if isfinite(cost.catch_up_seconds) else None,
        never_catches_up=cost.never_catches_up,
        is_long=cost.is_long,
        needed_disk_bytes=_whole(space.needed) if space else 0,
        free_disk_bytes=_whole(space.room) if space and space.room is not None else None,
        lacks_disk_space=bool(space and space.is_lacking),
        limit=cost.limit,
        limiting_topic=cost.topic,
        source_round_trip_ms=found.path.source_round_trip * 1000,
        destination_round_trip_ms=found.path.destination_round_trip * 1000,
    )


def copy_progress(found: CopyProgress) -> v1.CopyProgress:
    """Describe a copy that is running."""
    return v1.CopyProgress(
        text=progress_text(found),
        mirror_topic_count=found.topics,
        offsets_copied=_whole(found.copied),
        offsets_left=_whole(found.lag),
        fillers_written=_whole(found.fillers_written),
        fillers_left=_whole(found.fillers_left),
        seconds_left=found.seconds_left,
        is_falling_behind=found.is_falling_behind,
        limit=found.limit or "",
    )


def _whole(number: float) -> int:
    return min(round(number), _MAX_NUMBER)
