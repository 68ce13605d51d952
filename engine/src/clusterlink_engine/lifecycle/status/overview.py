"""Overview of all links and mirror topics: states, lag and throughput, and their samples of the last hour."""

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf, nan

from clusterlink_engine.base.aio import Turns, now_ms
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.base.retries import Stall
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.bootstraps import Bootstraps
from clusterlink_engine.lifecycle.status.copies import Copies
from clusterlink_engine.lifecycle.status.evidence import Evidence
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.samples import STEP_SECONDS, Point, Samples
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.model import unselected
from clusterlink_engine.model.copy_progress import CopyProgress
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.former_source import FormerSource
from clusterlink_engine.model.ineffective import switched_off
from clusterlink_engine.model.lag import SILENT_MS, Heard, TopicLag, all_heard, combined, total
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.properties import MAX_BYTES_PER_SECOND, value_of
from clusterlink_engine.model.states import Entered, LinkState, MirrorError, MirrorTopicState
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.replication.status import CopyStatus
from clusterlink_engine.sync.task import REGISTRY_LOCKED, TaskError

# Callers share an overview for this time, so that many consoles cost as much as one. A changed link, mirror topic or
# route ends it.
_FRESH_SECONDS = 1.0

# The next one waits for this multiple of the time that it took, which is some milliseconds for a thousand mirror
# topics, but not longer than the second value.
_FRESH_FACTOR, _LONGEST_FRESH_SECONDS = 20, 2.0

# Time over which the current throughput is measured, if the engine looked often enough.
_RATE_MS = 5_000

_PAUSED = (MirrorTopicState.PAUSED, MirrorTopicState.LINK_PAUSED)
_RESTING = (MirrorTopicState.STOPPED, *_PAUSED)

ALL = ""
"""Name of the series with all links."""


def link_series(link: str) -> str:
    """Return the name of the series of a link."""
    return f"link/{link}"


def mirror_series(mirror: str) -> str:
    """Return the name of the series of a mirror topic."""
    return f"mirror/{mirror}"


@dataclass(frozen=True, slots=True)
class TopicNow:
    """Mirror topic at the time of an overview.

    Attributes:
        mirror: Stored record.
        entered: State, and the time at which it began.
        lag: Sum of its partitions.
        has_warnings: Whether it may differ from its source.
        heard: Last responses of the source, or None if it is not asked for records.
        errors: Errors of its failed partitions.
        worked_at: Time at which it was last seen to work, in milliseconds since 1970. See `evidence`.
        stalls: What has been failing for too long, the oldest first.
        lost: Number of offsets that the source deleted recently before they were mirrored.
        former_source: Records that only its former source has.
        slowed: Number of partitions whose backlog is slowed down for clients of the destination.
        quotas: Quotas of brokers that delay it.
        without_room: Number of partitions that wait because a disk is nearly full.
        is_block_lifted: Whether its former source accepts records, although the engine has left it blocked.
        has_wrong_records: See `PartitionFailure`.
        is_written_in_pause: Whether another client has written to it, which only a resume turns into a failure.
    """

    mirror: MirrorTopic
    entered: Entered[MirrorTopicState]
    lag: TopicLag
    has_warnings: bool
    heard: Heard | None
    errors: Collection[MirrorError] = ()
    worked_at: int = 0
    stalls: Sequence[Stall] = ()
    lost: int = 0
    former_source: FormerSource | None = None
    slowed: int = 0
    quotas: Collection[str] = ()
    without_room: int = 0
    is_block_lifted: bool = False
    has_wrong_records: bool = False
    is_written_in_pause: bool = False

    @property
    def is_held_by_quota(self) -> bool:
        """Whether it is throttled, and is not known to keep up."""
        return bool(self.quotas) and not 0 <= self.lag.milliseconds <= SILENT_MS

    def age_ms(self, now: int) -> float:
        """Return for how long it has had its state. `now` is in milliseconds since 1970."""
        return now - self.entered.since.timestamp() * 1000


@dataclass(frozen=True, slots=True)
class LinkNow:
    """Link at the time of an overview.

    Attributes:
        link: Stored record.
        entered: State, and the time at which it began.
        error: Reason why the remote cluster cannot be used, or None.
        task_errors: Errors of the last run of each sync task, by its name. Tasks without errors are omitted.
        topics: Mirror topics of the link.
        lag: Sum of all mirror topics that are not stopped, or None if there are none.
        records_per_second: Records that are copied at the moment.
        stalls: What has been failing for too long, apart from the work for single mirror topics.
        tasks_failing_since: Time in seconds since 1970 since which a task has had errors, by its name.
        bytes_per_second: Size of the records that are copied at the moment.
        copy: Progress of its backlog, or None if it has none.
        resting: Topics that its filters select, and whose mirror topics are paused or stopped.
        chained: Selected topics that get no mirror, because they are mirror topics themselves.
        excluded: Automatic mirror topics that its filters do not select any more.
        bootstrap_error: Why a new process could not reach the remote cluster, although this one does.
        without_effect: Sentences about what its user has configured, and what has no effect.
    """

    link: Link
    entered: Entered[LinkState]
    error: KafkaError | None
    task_errors: Mapping[str, Sequence[TaskError]]
    topics: Sequence[TopicNow]
    lag: TopicLag | None
    records_per_second: float
    stalls: Sequence[Stall] = ()
    tasks_failing_since: Mapping[str, float] = field(default_factory=dict)
    bytes_per_second: float = 0.0
    copy: CopyProgress | None = None
    resting: Sequence[str] = ()
    chained: Sequence[str] = ()
    excluded: Sequence[str] = ()
    bootstrap_error: str = ""
    without_effect: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Snapshot:
    """Overview at one time, in milliseconds since 1970. The links are sorted by name. The rest concerns no link."""

    at: int
    links: Sequence[LinkNow]
    stalls: Sequence[Stall] = ()
    bootstrap_error: str = ""


class Overview:
    """Looks at all links and mirror topics when it is asked, and every ten seconds for a sample.

    Attributes:
        samples: Lag and throughput of the last hour.
    """

    def __init__(
        self,
        context: LeaderContext,
        lags: Lags,
        states: StateTracker,
        former_sources: FormerSources,
        bootstraps: Bootstraps,
    ) -> None:
        self.samples = Samples()
        self._unselected: dict[str, tuple[object, Sequence[str]]] = {}
        self._view, self._local_worker, self._processes = context
        self._lags = lags
        self._states = states
        self._former_sources = former_sources
        self._bootstraps = bootstraps
        self._evidence = Evidence()
        self._copies = Copies(self._processes)
        self._topics: dict[str, TopicNow] = {}
        self._changed_names: set[str] = set()
        self._looking = asyncio.Lock()
        self._latest: Snapshot | None = None
        self._next_look = self._fresh_until = 0.0
        self._changed_at = inf  # Time of the first change since the last look.
        context.state.listeners.append(self._changed)
        self._records = _Copied(lambda status: status.records_written)
        self._bytes = _Copied(lambda status: status.bytes_written)

    async def look(self) -> Snapshot:
        """Return an overview that has all changes of links and mirror topics. Its other values can be a second old."""
        clock = asyncio.get_running_loop().time
        called_at = clock()
        async with self._looking:
            if self._latest is None or self._changed_at < called_at or clock() >= self._fresh_until:
                await asyncio.sleep(self._next_look - clock())
                began = clock()
                self._changed_at = inf
                self._latest = await self._look()
                self._next_look = began + min(_FRESH_FACTOR * (clock() - began), _LONGEST_FRESH_SECONDS)
                self._fresh_until = max(self._next_look, began + _FRESH_SECONDS)
            return self._latest

    def _changed(self, changes: Mapping[str, Stored | None]) -> None:
        if keys := [key for key in changes if key.startswith(("link/", "mirror/"))]:
            self._changed_names.update(key.partition("/")[2] for key in keys)
        if keys or any(key.startswith(("route/", "set/")) for key in changes):
            self.outdate()

    def outdate(self) -> None:
        """Make the next caller get a new overview."""
        self._changed_at = min(self._changed_at, asyncio.get_running_loop().time())

    def topic(self, mirror: MirrorTopic, entered: Entered[MirrorTopicState]) -> TopicNow:
        """Return a mirror topic with its current record and state, and with the measurements of the last overview."""
        last = self._topics.get(mirror.name)
        if last is None or last.entered != entered:
            last = TopicNow(mirror, entered, total((), 0), False, None)
        return replace(
            last,
            mirror=mirror,
            has_warnings=self._has_warnings(mirror, entered),
            errors=self._errors(mirror, entered),
            has_wrong_records=self._has_wrong_records(mirror, entered),
            former_source=self._former_sources.of(mirror),
            is_block_lifted=self._former_sources.is_block_lifted(mirror),
        )

    def bytes_per_second(self, name: str) -> float | None:
        """Return the throughput of a mirror topic at the last overview, or None if it is not measured yet."""
        return self._bytes.rate(mirror_series(name))

    def _has_warnings(self, mirror: MirrorTopic, entered: Entered[MirrorTopicState]) -> bool:
        return entered.state is not MirrorTopicState.ACTIVE and bool(self._view.warnings(mirror))

    def _has_wrong_records(self, mirror: MirrorTopic, entered: Entered[MirrorTopicState]) -> bool:
        has_failed = entered.state is MirrorTopicState.FAILED
        return has_failed and any(failure.has_wrong_records for failure in self._view.failures(mirror).values())

    def _errors(self, mirror: MirrorTopic, entered: Entered[MirrorTopicState]) -> Collection[MirrorError]:
        has_failed = entered.state is MirrorTopicState.FAILED
        return {failure.error for failure in self._view.failures(mirror).values()} if has_failed else ()

    async def run(self) -> None:
        """Take a sample every ten seconds."""
        clock = asyncio.get_running_loop().time
        began = clock()
        number, before, before_at = 0, (dict[str, int](), dict[str, int]()), now_ms()
        while True:
            snapshot = await self.look()
            copied = dict(self._records.totals), dict(self._bytes.totals)
            seconds = max(snapshot.at - before_at, 1) / 1000
            turns = Turns()
            for name, lag in _series(snapshot):
                await turns.share()
                records, size = (_growth(old, new, name) / seconds for old, new in zip(before, copied, strict=True))
                self.samples.put(number, name, _point(lag, records, size))
            self.samples.complete(number, snapshot.at)
            before, before_at = copied, snapshot.at
            number = int((clock() - began) / STEP_SECONDS) + 1
            await asyncio.sleep(began + number * STEP_SECONDS - clock())

    async def _look(self) -> Snapshot:
        turns, view = Turns(), self._view
        await self._lags.look_at_starts(filter(None, map(view.mirrors.get, self._changed_names)), only_continued=True)
        now = now_ms()
        topics: dict[str, list[TopicNow]] = defaultdict(list)
        mirrors, losses = self._view.mirrors, self._states.losses()
        throttled = {name for name, link in self._view.links.items() if value_of(link.config, MAX_BYTES_PER_SECOND)}
        changed, self._changed_names = self._changed_names, set()
        stalls: dict[tuple[str, str], list[Stall]] = defaultdict(list)
        for stall in self._processes.stalls():
            stalls["" if stall.topic else stall.link, stall.topic].append(stall)
        for name in sorted(mirrors):
            await turns.share()
            mirror = mirrors.get(name)
            is_changed = mirror is not None and (name in changed or mirror.link in changed)
            state_of = self._states.mirror if is_changed else self._states.latest
            entered = state_of(mirror) if mirror else None
            if mirror is None or entered is None:
                continue  # It was deleted in the meantime, or its link is starting.
            copies = self._processes.copy_statuses(mirror, now)
            lag, heard = self._lag(mirror, copies, now)
            self._copies.read(mirror, entered.state, lag, copies, now)
            topics[mirror.link].append(
                TopicNow(
                    mirror,
                    entered,
                    lag,
                    self._has_warnings(mirror, entered),
                    heard,
                    self._errors(mirror, entered),
                    self._evidence.look(
                        mirror, entered.state, lag, copies.values(), now, is_throttled=mirror.link in throttled
                    ),
                    stalls.get(("", name), ()),
                    losses[mirror.link, name],
                    self._former_sources.of(mirror),
                    sum(copy.slowed for copy in copies.values()),
                    {quota for copy in copies.values() for quota in copy.quotas},
                    sum(copy.without_room for copy in copies.values()),
                    self._former_sources.is_block_lifted(mirror),
                    self._has_wrong_records(mirror, entered),
                    entered.state in _PAUSED and bool(self._lags.foreign_from(mirror)),
                )
            )
        self._topics = {topic.mirror.name: topic for some in topics.values() for topic in some}
        self._records.forget(mirrors)
        self._bytes.forget(mirrors)
        self._evidence.keep(mirrors.keys())
        records, sizes = (copied.rates(self._view.links, now) for copied in (self._records, self._bytes))
        progress = self._copies.progress()
        links = [
            self._link(link, topics[name], (records[name], sizes[name]), stalls[name, ""], progress.get(name))
            for name, link in sorted(self._view.links.items())
        ]
        return Snapshot(now, [link for link in links if link is not None], stalls["", ""], self._bootstraps.error())

    def _lag(self, mirror: MirrorTopic, found: Mapping[str, CopyStatus], now: int) -> tuple[TopicLag, Heard | None]:
        """Return the lag of a mirror topic and the last responses of its source, and count the records that it has got."""
        self._records.update(mirror, found)
        self._bytes.update(mirror, found)
        heard = all_heard(status.heard for status in found.values())
        lag = combined(status.lag for status in found.values())
        unknown = max(mirror.partition_count - sum(status.known_partitions for status in found.values()), 0)
        return self._lags.with_fetched(mirror, lag._replace(unknown_partitions=unknown), now), heard

    def _link(
        self,
        link: Link,
        topics: Sequence[TopicNow],
        rates: tuple[float, float],
        stalls: Sequence[Stall],
        copy: CopyProgress | None,
    ) -> LinkNow | None:
        runtime, entered = self._local_worker.find(link.name), self._states.link(link)
        if runtime is None or entered is None:
            return None

        def counts(error: TaskError) -> bool:
            """Return whether an error is news. Most only follow from a link that is not ACTIVE."""
            return not error.is_note and (entered.state is LinkState.ACTIVE or error.code == REGISTRY_LOCKED)

        errors = {
            name: [error for task in tasks for error in task.errors_now if counts(error)]
            for name, tasks in runtime.syncs.items()
            if any(task.is_enabled for task in tasks)
        }
        copied = [topic.lag for topic in topics if topic.entered.state is not MirrorTopicState.STOPPED]
        automatic = link.auto_create_mirror_topics
        resting = [topic.mirror.source_topic for topic in topics if topic.entered.state in _RESTING]
        useless = (task.useless_filters for task in runtime.discoveries[:1] if task.is_enabled)
        return LinkNow(
            link,
            entered,
            runtime.error,
            {name: found for name, found in errors.items() if found},
            topics,
            combined(copied) if copied else None,
            rates[0],
            stalls,
            {
                name: min(times)
                for name, tasks in runtime.syncs.items()
                if (times := [task.failing_since for task in tasks if task.failing_since])
            },
            rates[1],
            copy,
            select(automatic.filters, resting) if automatic.enable and resting else (),
            [name for task in runtime.discoveries if task.is_enabled for name in task.chained],
            self._excluded(link, topics),
            self._bootstraps.error(runtime.inbound.source.cluster),
            [*switched_off(link), *filter(None, useless)],
        )

    def _excluded(self, link: Link, topics: Sequence[TopicNow]) -> Sequence[str]:
        """Apply the filters only after a change, because expressions for thousands of names take long."""
        key = (
            link.auto_create_mirror_topics,
            [(each.mirror.name, each.mirror.phase, each.mirror.automatic) for each in topics],
        )
        if link.name not in self._unselected or self._unselected[link.name][0] != key:
            self._unselected[link.name] = key, unselected.excluded(link, (each.mirror for each in topics))
        return self._unselected[link.name][1]


class _Copied:
    """Records or bytes that were copied since this process leads, by series. `amount` selects which."""

    def __init__(self, amount: Callable[[CopyStatus], int]) -> None:
        self.totals: defaultdict[str, int] = defaultdict(int)
        self._amount = amount
        # By mirror topic and process: the amount that the process has written.
        self._before: dict[str, dict[str, int]] = {}
        # Times and totals, for the current throughput.
        self._recent: deque[tuple[int, dict[str, int]]] = deque()

    def rates(self, links: Collection[str], now: int) -> dict[str, float]:
        """Return what each link has copied per second since the last looks."""
        for link in links:
            self.totals.setdefault(link_series(link), 0)
        while len(self._recent) > 1 and now - self._recent[1][0] >= _RATE_MS:
            self._recent.popleft()
        self._recent.append((now, dict(self.totals)))
        return {link: self.rate(link_series(link)) or 0.0 for link in links}

    def rate(self, name: str) -> float | None:
        """Return the growth of a series per second until the last call of `rates`, or None if it is too new."""
        known = [(at, totals[name]) for at, totals in self._recent if name in totals]
        if len(known) < 2:
            return None
        (began, before), (ended, after) = known[0], known[-1]
        return max(after - before, 0) * 1000 / max(ended - began, 1)

    def update(self, mirror: MirrorTopic, found: Mapping[str, CopyStatus]) -> None:
        """Add the records that a mirror topic has got since the last call.

        A process that was not seen before may have copied for days. If a process has written fewer records
        than before, partitions have moved away from it, and it counts again from now on.
        """
        counts = {member: self._amount(status) for member, status in found.items()}
        before = self._before.get(mirror.name)
        if counts != before:
            before = before or {}
            copied = sum(max(count - before.get(member, count), 0) for member, count in counts.items())
            self._before[mirror.name] = counts
            for name in (ALL, link_series(mirror.link), mirror_series(mirror.name)):
                self.totals[name] += copied

    def forget(self, mirrors: Mapping[str, MirrorTopic]) -> None:
        """Forget mirror topics that were deleted."""
        for name in self._before.keys() - mirrors.keys():
            del self._before[name]
            self.totals.pop(mirror_series(name), None)


def _series(snapshot: Snapshot) -> Iterator[tuple[str, TopicLag | None]]:
    """Yield the lag of each series. Links come first, because the number of series is limited."""
    lags = [link.lag for link in snapshot.links if link.lag is not None]
    yield ALL, combined(lags) if lags else None
    for link in snapshot.links:
        yield link_series(link.link.name), link.lag
    for link in snapshot.links:
        for topic in link.topics:
            is_stopped = topic.entered.state is MirrorTopicState.STOPPED
            yield mirror_series(topic.mirror.name), None if is_stopped else topic.lag


def _growth(before: Mapping[str, int], after: Mapping[str, int], name: str) -> int:
    count = after.get(name, 0)
    return count - before.get(name, count)


def _point(lag: TopicLag | None, records: float, size: float) -> Point:
    if lag is None or not lag.heard_at:
        return Point(nan, nan, records, size)
    return Point(lag.records, lag.milliseconds, records, size)
