"""Tell whether mirror topics follow their sources, so that a drill may begin, or an undo may end."""

from collections.abc import Iterable

from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.model import drills
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.replication.status import PartitionStatus

# After a restart of the engine or a change of a leader, partitions are current again within this time.
_SETTLE_SECONDS = 10.0


def is_current(context: LeaderContext, mirror: MirrorTopic) -> bool:
    """Return whether each partition that has not failed has caught up once, and has no write in doubt."""
    statuses = context.processes.statuses(mirror.name)
    working = set(range(mirror.partition_count)) - context.state.failures(mirror).keys()
    return all(index in statuses and _follows(statuses[index]) for index in working)


def _follows(status: PartitionStatus) -> bool:
    has_heard_source = status.source_high_watermark >= 0
    lacks_old_records = status.is_catching_up and not status.waits_for_transaction
    return status.is_copying and has_heard_source and not (lacks_old_records or status.is_seeding)


async def wait_until_current(context: LeaderContext, names: Iterable[str]) -> None:
    """Give the mirror topics that are being copied some seconds to become current."""
    state = context.state
    mirrors = [state.mirrors[name] for name in names if name in state.mirrors]
    active = [mirror for mirror in mirrors if mirror.phase is Phase.ACTIVE and not mirror.paused]
    links = {name for name, link in state.links.items() if not link.paused and not context.local_worker[name].error}
    copied = [mirror for mirror in active if mirror.link in links]
    await context.processes.wait_until(lambda: all(is_current(context, mirror) for mirror in copied), _SETTLE_SECONDS)


def require_copying(context: LeaderContext, mirror: MirrorTopic) -> None:
    """Raise FailedPreconditionError if a mirror topic is not being copied, so that it cannot have a drill."""
    link, has_failed = context.state.links[mirror.link], bool(context.state.failures(mirror))
    drills.check_copying(mirror, link, has_failed=has_failed, is_current=is_current(context, mirror))
