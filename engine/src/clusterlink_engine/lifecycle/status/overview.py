"""Overview of all links and mirror topics: states, lag and throughput, and their history of the last hour."""

import asyncio
import time
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import nan

from clusterlink_engine.aio import Turns
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import KafkaError
from clusterlink_engine.lifecycle.status.history import STEP_SECONDS, History, Point
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.lifecycle.status.state_tracker import StateTracker
from clusterlink_engine.model.lag import Heard, TopicLag, all_heard, combined, total
from clusterlink_engine.model.resources import Link, MirrorTopic, Stored
from clusterlink_engine.model.states import Entered, LinkState, MirrorTopicState
from clusterlink_engine.replication.status import CopyStatus
from clusterlink_engine.state.view import View
from clusterlink_engine.sync.task import TaskError

# Callers share an overview for this time, so that many consoles cost as much as one. A changed link or mirror topic
# ends it.
_FRESH_SECONDS = 1.0

# They always share it for this multiple of the time that it took, which is some milliseconds for a thousand mirror
# topics, but not longer than the second value.
_FRESH_FACTOR, _LONGEST_FRESH_SECONDS = 20, 5.0

# Time over which the current throughput is measured, if the engine looked often enough.
_RATE_MS = 5_000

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
    """

    mirror: MirrorTopic
    entered: Entered[MirrorTopicState]
    lag: TopicLag
    has_warnings: bool
    heard: Heard | None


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
    """

    link: Link
    entered: Entered[LinkState]
    error: KafkaError | None
    task_errors: Mapping[str, Sequence[TaskError]]
    topics: Sequence[TopicNow]
    lag: TopicLag | None
    records_per_second: float


@dataclass(frozen=True, slots=True)
class Snapshot:
    """Overview at one time, in milliseconds since 1970. The links are sorted by name."""

    at: int
    links: Sequence[LinkNow]


class Overview:
    """Looks at all links and mirror topics when it is asked, and every ten seconds for the history.

    Attributes:
        history: Lag and throughput of the last hour.
    """

    def __init__(
        self, view: View, local_worker: LocalWorker, coordinator: Coordinator, lags: Lags, states: StateTracker
    ) -> None:
        self.history = History()
        self._view = view
        self._local_worker = local_worker
        self._coordinator = coordinator
        self._lags = lags
        self._states = states
        self._looking = asyncio.Lock()
        self._latest: Snapshot | None = None
        self._next_look = self._fresh_until = 0.0
        self._has_changed = False
        view.listeners.append(self._changed)
        self._copied = _Copied()
        # Times and totals of copied records by link, for the current throughput.
        self._totals: deque[tuple[int, dict[str, int]]] = deque()

    async def look(self) -> Snapshot:
        """Return an overview that is about a second old at most. With very many mirror topics it can be 5 s old."""
        clock = asyncio.get_running_loop().time
        async with self._looking:
            began = clock()
            if self._latest is None or began >= (self._next_look if self._has_changed else self._fresh_until):
                self._has_changed = False
                self._latest = await self._look()
                self._next_look = began + min(_FRESH_FACTOR * (clock() - began), _LONGEST_FRESH_SECONDS)
                self._fresh_until = max(self._next_look, began + _FRESH_SECONDS)
            return self._latest

    def _changed(self, changes: Mapping[str, Stored | None]) -> None:
        self._has_changed |= any(key.startswith(("link/", "mirror/")) for key in changes)

    async def run(self) -> None:
        """Take a measurement for the history every ten seconds."""
        clock = asyncio.get_running_loop().time
        began = clock()
        number, before, before_at = 0, dict[str, int](), _now()
        while True:
            snapshot = await self.look()
            copied = dict(self._copied.totals)
            seconds = max(snapshot.at - before_at, 1) / 1000
            turns = Turns()
            for name, lag in _series(snapshot):
                await turns.share()
                count = copied.get(name, 0)
                self.history.put(number, name, _point(lag, (count - before.get(name, count)) / seconds))
            self.history.complete(number, snapshot.at)
            before, before_at = copied, snapshot.at
            number = int((clock() - began) / STEP_SECONDS) + 1
            await asyncio.sleep(began + number * STEP_SECONDS - clock())

    async def _look(self) -> Snapshot:
        turns = Turns()
        now = _now()
        topics: dict[str, list[TopicNow]] = defaultdict(list)
        mirrors = self._view.mirrors
        for name in sorted(mirrors):
            await turns.share()
            mirror = mirrors.get(name)
            entered = self._states.latest(mirror) if mirror is not None else None
            if mirror is None or entered is None:
                continue  # It was deleted in the meantime, or its link is starting.
            has_warnings = entered.state is not MirrorTopicState.ACTIVE and bool(self._view.warnings(mirror))
            lag, heard = self._lag(mirror, now)
            topics[mirror.link].append(TopicNow(mirror, entered, lag, has_warnings, heard))
        self._copied.forget(mirrors)
        rates = self._rates(now)
        links = [
            self._link(link, topics[name], rates.get(name, 0.0)) for name, link in sorted(self._view.links.items())
        ]
        return Snapshot(now, [link for link in links if link is not None])

    def _lag(self, mirror: MirrorTopic, now: int) -> tuple[TopicLag, Heard | None]:
        """Return the lag of a mirror topic and the last responses of its source, and count the records that it has got."""
        found = self._coordinator.copy_statuses(mirror, now)
        self._copied.update(mirror, found)
        heard = all_heard(status.heard for status in found.values())
        if self._lags.is_read(mirror):
            known = self._lags.of(mirror, self._coordinator.statuses(mirror.name))
            return total(map(known.get, range(mirror.partition_count)), now), heard
        lag = combined(status.lag for status in found.values())
        known_partitions = sum(status.known_partitions for status in found.values())
        return lag._replace(unknown_partitions=max(mirror.partition_count - known_partitions, 0)), heard

    def _link(self, link: Link, topics: Sequence[TopicNow], rate: float) -> LinkNow | None:
        runtime, entered = self._local_worker.find(link.name), self._states.link(link)
        if runtime is None or entered is None:
            return None
        errors = {
            name: [error for task in tasks for error in task.errors if not error.is_note]
            for name, tasks in runtime.syncs.items()
            if any(task.is_enabled for task in tasks)
        }
        copied = [topic.lag for topic in topics if topic.entered.state is not MirrorTopicState.STOPPED]
        return LinkNow(
            link,
            entered,
            runtime.error,
            {name: found for name, found in errors.items() if found and entered.state is LinkState.ACTIVE},
            topics,
            combined(copied) if copied else None,
            rate,
        )

    def _rates(self, now: int) -> dict[str, float]:
        """Return the records that each link has copied per second since the last looks."""
        totals = {link: self._copied.totals[link_series(link)] for link in self._view.links}
        while len(self._totals) > 1 and now - self._totals[1][0] >= _RATE_MS:
            self._totals.popleft()
        self._totals.append((now, totals))
        began, before = self._totals[0]
        seconds = max(now - began, 1) / 1000
        return {link: (count - before.get(link, count)) / seconds for link, count in totals.items()}


class _Copied:
    """Records that were copied since this process leads, by series."""

    def __init__(self) -> None:
        self.totals: defaultdict[str, int] = defaultdict(int)
        # By mirror topic and process: the records that the process has written.
        self._before: dict[str, dict[str, int]] = {}

    def update(self, mirror: MirrorTopic, found: Mapping[str, CopyStatus]) -> None:
        """Add the records that a mirror topic has got since the last call.

        A process that was not seen before may have copied for days. If a process has written fewer records
        than before, partitions have moved away from it, and it counts again from now on.
        """
        counts = {member: status.records_written for member, status in found.items()}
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


def _point(lag: TopicLag | None, rate: float) -> Point:
    return Point(nan, nan, rate) if lag is None or not lag.heard_at else Point(lag.records, lag.milliseconds, rate)


def _now() -> int:
    return time.time_ns() // 1_000_000
