"""Take the readings from which `model.copy_progress` measures the copies of links."""

from collections import defaultdict
from collections.abc import Mapping

from clusterlink_engine.coordination.engine_processes import EngineProcesses
from clusterlink_engine.model.copy_progress import CopyMeter, CopyProgress, CopyTotals
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.states import MirrorTopicState
from clusterlink_engine.replication.status import CopyStatus

# A shorter lag is not a backlog. The reports of other processes can be two seconds old.
_BACKLOG_MS = 3_000

_COPYING = frozenset(
    {
        *(MirrorTopicState.ACTIVE, MirrorTopicState.DEGRADED, MirrorTopicState.SEEDING),
        *(MirrorTopicState.PENDING_RESTORE, MirrorTopicState.PENDING_STOPPED, MirrorTopicState.PENDING_SYNCHRONIZE),
    }
)


class Copies:
    """Copies of all links. An overview calls `read` for each mirror topic, and then `progress`."""

    def __init__(self, processes: EngineProcesses) -> None:
        self._processes = processes
        self._meters: dict[str, CopyMeter] = {}
        self._readings: defaultdict[str, dict[str, CopyTotals]] = defaultdict(dict)

    def read(
        self, mirror: MirrorTopic, state: MirrorTopicState, lag: TopicLag, copies: Mapping[str, CopyStatus], now: int
    ) -> None:
        """Take a reading if a mirror topic has a backlog, or had one in the current copy. `now` is in milliseconds."""
        is_seeding, meter = mirror.phase is Phase.SEEDING, self._meters.get(mirror.link)
        is_late = lag.milliseconds > _BACKLOG_MS and lag.partitions > sum(
            copy.behind_transactions for copy in copies.values()
        )
        is_behind = is_seeding or is_late or lag.fillers > 0
        if state not in _COPYING or not lag.heard_at or not (is_behind or (meter and mirror.name in meter.topics)):
            return
        statuses = self._processes.statuses(mirror.name).values()
        busy = {name for name, copy in copies.items() if copy.lag.records}
        usages = {name: usage for name, usage in self._processes.usages().items() if name in busy}
        self._readings[mirror.link][mirror.name] = CopyTotals(
            at=now / 1000,
            copied=sum(max(each.log_end - max(each.log_start, each.fillers_until), 0) for each in statuses),
            lag=lag.records,
            fillers_written=sum(min(each.log_end, each.fillers_until) for each in statuses if each.log_end > 0),
            fillers_left=lag.fillers,
            partitions=mirror.partition_count - lag.unknown_partitions,
            is_behind=is_behind,
            is_seeding=is_seeding,
            has_head=mirror.seed.has_head,
            is_at_tail=is_seeding
            and any(each.bulk_until for each in statuses)
            and all(each.waits_at >= 0 or each.log_end >= each.bulk_until for each in statuses)
            and not mirror.seed.has_head,
            is_slowed=any(each.is_slowed for each in statuses),
            has_fetched=2 * sum(each.fetch_offset > each.log_end for each in statuses) > lag.partitions,
            records=sum(each.records_written for each in statuses),
            size=sum(each.bytes_written for each in statuses),
            markers=sum(each.offsets_filled for each in statuses),
            cpu_seconds={name: usage.cpu_seconds for name, usage in usages.items()},
            limited_seconds={name: usage.limited_seconds.get(mirror.link, 0) for name, usage in usages.items()},
        )

    def progress(self) -> dict[str, CopyProgress | None]:
        """Return the progress of the links that have readings, by name."""
        readings, self._readings = self._readings, defaultdict(dict)
        self._meters = {link: self._meters.get(link) or CopyMeter() for link in readings}
        return {link: meter.look(readings[link]) for link, meter in self._meters.items()}
