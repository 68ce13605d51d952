"""Say where a link stands whose source is down, that is in a drill, or that is failed over."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from clusterlink_engine.base.printable import byte_size, command_line, duration
from clusterlink_engine.checks.actions import UNDO
from clusterlink_engine.checks.facts.drill import DrillTraces
from clusterlink_engine.checks.recovery import Recovery
from clusterlink_engine.checks.screens import lost
from clusterlink_engine.model.former_source import FormerSource
from clusterlink_engine.model.lost_records import Part, RecordStatus, having
from clusterlink_engine.model.record_totals import RecordTotal
from clusterlink_engine.model.screens import (
    NEXT,
    NOW,
    Clusters,
    Row,
    Screen,
    ago,
    all_named,
    clock,
    deadline,
    missing_text,
    records_of,
)

SOURCE_DOWN = "SOURCE_DOWN"
DRILL = "DRILL"
FAILED_OVER = "FAILED_OVER"
REVERSED = "REVERSED"

# A test producer counts as running for this time after its last record.
_RUNNING_MS = 5_000

# An operator fails over within this time, so a later end of its retention does not matter yet.
_SOON_MS = 86_400_000


class Disaster(NamedTuple):
    """See the message of this name in the API. Times are milliseconds since 1970, or 0.

    Attributes:
        is_source_down: Whether the source is known not to respond. Otherwise it may not have been asked yet.
        former_sources: Those that have records which are not here, by mirror topic.
        parts: Account of the records at the former sources and in the sets.
        drill_since: Start of a drill, also if its source is down.
        kept_until: Time from which a source that is down may delete records that were not copied.
        is_taken: Whether another link or recovery has taken over a former source.
    """

    stage: str
    since: int
    records: RecordTotal | None = None
    cause: str = ""
    is_source_up: bool = False
    is_source_down: bool = False
    former_sources: Mapping[str, FormerSource] = {}
    has_direct_clients: bool = False
    can_fail_back: bool = False
    parts: Sequence[Part] = ()
    drill_since: int = 0
    traces: DrillTraces | None = None
    kept_until: int = 0
    is_taken: bool = False

    @property
    def set_aside(self) -> list[Part]:
        """Records that wait in sets."""
        return [part for part in self.parts if part.set_name and not part.is_settled]

    @property
    def all_records(self) -> RecordTotal | None:
        """`records`, and after a failover also those that are set aside by now."""
        if self.records is None or self.stage != FAILED_OVER:
            return self.records
        return self.records._replace(
            by_topic=Counter(self.records.by_topic) + Counter(lost.total(self.set_aside).by_topic)
        )

    @property
    def written(self) -> list[str]:
        """Topics to whose former sources a producer still writes, the latest first."""
        running = [name for name, source in self.former_sources.items() if source.is_written]
        return sorted(running, key=lambda name: (-self.former_sources[name].last_write_at, name))


def screen(link: str, disaster: Disaster, recovery: Recovery | None, clusters: Clusters, now: int) -> Screen:
    """Return the screen of a disaster. A link has a `recovery` as soon as one of its mirror topics has stopped."""
    if disaster.stage == SOURCE_DOWN or recovery is None:
        return _source_down(link, disaster, clusters, now)
    if disaster.stage == DRILL:
        return _drill(link, disaster, recovery, clusters, now)
    return _failed_over(link, disaster, recovery, clusters, now)


def reversed_link(link: str, recovery: Recovery, lag: str, clusters: Clusters) -> Screen:
    """Return the screen of a link between the two steps of a failback, if no operation runs."""
    headline = (
        f"{link}: FAILING BACK, step {1 if recovery.stage == 'RESTORING' else 2} of 2. {clusters.remote} is {lag}."
    )
    step = f"When the applications are to leave {clusters.local}:" if recovery.stage == REVERSED else ""
    return Screen(headline, [_step(recovery, step)], REVERSED)


def _source_down(link: str, disaster: Disaster, clusters: Clusters, now: int) -> Screen:
    time = f" for {duration(max(now - disaster.since, 0) / 1000)}" if disaster.since else ""
    drill = f", in a drill since {clock(disaster.drill_since, now)}" if disaster.drill_since else ""
    cause = clusters.named(disaster.cause) or f"{clusters.remote} does not respond."
    if clusters.remote not in cause:
        cause = f"{clusters.remote}: {cause}"
    rows = [Row("Not copied", missing_text(disaster.records or RecordTotal({}, is_known=False), now))]
    if disaster.traces and disaster.traces.records:
        rows.append(Row("Test data", f"{records_of(RecordTotal(disaster.traces.records))}, which a failover keeps"))
    condition = f" if it is back before its retention ends ({deadline(disaster.kept_until, now)})"
    wait = f"Wait, and lose nothing{condition if 0 < disaster.kept_until < now + _SOON_MS else ''}. Or:"
    if 0 < disaster.kept_until <= now:
        wait = "Wait, though its retention may delete them when it is back. Or:"
    rows.append(Row("", wait, command_line("failover", [link])))
    return Screen(f"{link}: SOURCE DOWN{time}{drill}. {cause}", rows, SOURCE_DOWN)


def _drill(link: str, disaster: Disaster, recovery: Recovery, clusters: Clusters, now: int) -> Screen:
    since = clock(disaster.since, now)
    headline = f"{link}: DRILL since {since}. Production runs at {clusters.remote}, and has no current copy."
    traces = disaster.traces or DrillTraces(disaster.since, {})
    rows = [Row("Test data", _cost_of_undo(traces, clusters))] if traces.records else []
    if disaster.traces is None:
        rows.append(Row("Test data", "not counted yet"))
    rows += _set_aside(disaster)
    written = traces.written if now - traces.last_write_at < _RUNNING_MS else ()
    if recovery.command != UNDO.command(link):
        rows.append(Row(NEXT, recovery.next_step, recovery.command))
    elif traces.groups or written:
        running = clients(traces.groups, written, traces.last_write_at, now)
        rows.append(Row(NEXT, f"Stop the test applications: {running}. Then:", recovery.command))
    else:
        rows.append(_step(recovery))
    return Screen(headline, rows, DRILL)


def _cost_of_undo(traces: DrillTraces, clusters: Clusters) -> str:
    is_one = len(traces.records) == 1
    text = (
        f"{records_of(RecordTotal(traces.records))}. The undo deletes {'that topic' if is_one else 'these topics'} at "
        f"{clusters.local}, and copies {'it' if is_one else 'them'} again"
    )
    cost = traces.cost.cost if traces.cost else None
    return f"{text}: {byte_size(cost.size)}, about {duration(max(cost.seconds, 1))}." if cost else f"{text}."


def clients(groups: Sequence[str], topics: Sequence[str], last_write_at: int, now: int) -> str:
    """Name the groups that have members, and the topics that have producers."""
    running = []
    if groups:
        running.append(f"{'group' if len(groups) == 1 else 'groups'} {all_named(groups)}")
    if topics:
        running.append(f"producers of {all_named(topics)} (last record {ago(last_write_at, now)})")
    return ", ".join(running)


def _failed_over(link: str, disaster: Disaster, recovery: Recovery, clusters: Clusters, now: int) -> Screen:
    unless_up = "DOWN" if disaster.is_source_down else "not checked yet"
    source = "UP" if disaster.is_source_up else unless_up
    at = f" at {clock(disaster.since, now)}" if disaster.since else ""
    headline = f"{link}: FAILED OVER to {clusters.local}{at}. No second copy. {clusters.remote} is {source}."
    rows = list(_losses(disaster, clusters, now))
    if disaster.is_taken:  # Its producers belong there.
        rows.append(Row(NEXT, recovery.next_step, recovery.command))
    elif written := disaster.written:
        last = ago(disaster.former_sources[written[0]].last_write_at, now)
        rows.append(Row(NOW, f"A producer still writes to {all_named(written)} there (last record {last}). Move it."))
    elif disaster.can_fail_back and disaster.is_source_up:
        rows.append(_step(recovery))
    elif (step := lost.next_step(link, disaster.set_aside)) and step.command:
        rows.append(step)
    elif disaster.can_fail_back:
        rows.append(_step(recovery, "When it is back:"))
    else:
        rows.append(Row(NEXT, recovery.next_step, recovery.command))
    return Screen(headline, rows, FAILED_OVER)


def _losses(disaster: Disaster, clusters: Clusters, now: int) -> Iterator[Row]:
    last_writes = {name: source.last_write_at for name, source in disaster.former_sources.items()}
    latest = max(last_writes, key=last_writes.__getitem__, default="")
    growth = ""
    if disaster.written:
        growth = ", and growing"
    elif disaster.is_source_up and last_writes.get(latest):
        growth = f", the last one {ago(last_writes[latest], now)} ({latest})"
    left = having(disaster.parts, RecordStatus.LEFT_BEHIND)
    obstacles = sorted({source.obstacle for source in disaster.former_sources.values() if source.obstacle})
    # The engine lags a producer by a few seconds, so its newest records are counted in the same row.
    is_under_way = not obstacles and any(part.status is not RecordStatus.GONE for part in disaster.set_aside)
    is_covered = is_under_way if left else bool(disaster.set_aside)
    has_left_behind = not (disaster.is_source_up and is_covered)
    if left and not has_left_behind:
        growth += f". About {sum(part.records for part in left):,} to go."
    if has_left_behind:
        yield Row("Left behind", missing_text(disaster.records or RecordTotal({}), now) + growth)
    if deleted := having(disaster.parts, RecordStatus.DELETED):
        records = records_of(lost.total(deleted)._replace(is_exact=False))
        yield Row("GONE", f"{records}, which {clusters.remote} has deleted before they were copied")
    yield from _set_aside(disaster, "" if has_left_behind else growth)
    if obstacles:
        yield Row("AT RISK", f"The engine sets no more aside, because {obstacles[0]}.")


def _set_aside(disaster: Disaster, growth: str = "") -> Iterator[Row]:
    if waiting := [part for part in disaster.set_aside if part.status is not RecordStatus.GONE]:
        yield Row("Set aside", records_of(lost.total(waiting)) + growth)
    yield from lost.gone(disaster.set_aside)


def _step(recovery: Recovery, text: str = "") -> Row:
    """Return the next step of a link. If it has no command, its own text says why."""
    return Row(NEXT, text, recovery.command) if recovery.command else Row(NEXT, recovery.next_step)
