"""The one account of what mirror topics lack. Descriptions, `status`, readiness, metrics, previews and results use it."""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from clusterlink_engine.admin import partitions as logs
from clusterlink_engine.base.aio import both, now_ms
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.log_ends import Offsets, copied_ends, read_offsets
from clusterlink_engine.lifecycle.status.log_heads import LogHeads
from clusterlink_engine.lifecycle.status.writers import Writers
from clusterlink_engine.model import diverged
from clusterlink_engine.model.contacts import Contact, contact_key
from clusterlink_engine.model.lag import (
    SILENT_MS,
    AskedEnds,
    PartitionLag,
    TopicLag,
    account,
    of_partitions,
)
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, by_flow
from clusterlink_engine.replication.lag import Lag
from clusterlink_engine.replication.status import PartitionStatus, silence_of
from clusterlink_engine.runtime.flow import ReplicationFlow

_READ_SECONDS = 5.0

# Time for which a caller waits for each response.
_CALLER_SECONDS = 1.0

# Time for which the log ends from `ask_sources` stay valid.
_ASKED_MS = 600_000

# Shortest and longest time over which the rate of writes to a source is measured.
_MIN_RATE_MS, _MAX_RATE_MS = 800, 30_000

_NOT_ASKED = AskedEnds({}, 0)

_Key = tuple[str, str]


@dataclass(slots=True)
class _Idle:
    """What was read of the paused or failed partitions of a mirror topic.

    Attributes:
        lags: Last lag by partition.
        samples: Log ends of the source, for the lag in time.
        ends: Log end of the mirror, and the end of the copied records below it.
    """

    lags: dict[int, PartitionLag] = field(default_factory=dict)
    samples: dict[int, Lag] = field(default_factory=dict)
    ends: dict[int, tuple[int, int]] = field(default_factory=dict)


class Lags:
    """Lag of mirror topics. It comes from the fetches, or from the log ends of both topics if nothing is fetched."""

    def __init__(self, context: LeaderContext, writers: Writers) -> None:
        self._view, self._local_worker, self._processes = context
        self._writers = writers
        self._read: dict[_Key, _Idle] = {}
        self._asked: dict[_Key, AskedEnds] = {}
        self._responding: set[_Key] = set()  # Sources that responded to the last `ask_sources`.
        self._rate_from: dict[_Key, AskedEnds] = {}
        self._heads = LogHeads()

    def of(self, mirror: MirrorTopic, statuses: Mapping[int, PartitionStatus]) -> dict[int, PartitionLag]:
        """Return the lag of each partition of a mirror topic. Partitions whose lag is unknown are missing."""
        idle = self._read.get(_key(mirror))
        fetched = {index: lag for index, status in statuses.items() if (lag := status.lag()) is not None}
        read, exact = idle.lags if idle else {}, self._view.exact_ends(mirror)
        if (contact := self._stored_contact(mirror)) is not None:
            ends = {index: status.log_end for index, status in statuses.items() if status.log_end >= 0}
            ends |= {index: min(pair) for index, pair in idle.ends.items()} if idle else {}
            read = {index: contact.lag(index, end) for index, end in ends.items()} | read
        return account(fetched, read, self.asked(mirror), exact, mirror.partition_count)

    def _stored_contact(self, mirror: MirrorTopic) -> Contact | None:
        """Return what an earlier engine leader knew of a source that does not respond."""
        contacts, runtime = self._view.contacts.get(mirror.link), self._local_worker.find(mirror.link)
        if contacts is None or runtime is None or runtime.error is None or mirror.phase not in MIRRORED:
            return None
        return contacts.topics.get(contact_key(mirror))

    def total(self, mirror: MirrorTopic, known: Mapping[int, PartitionLag], now: int) -> TopicLag:
        """Add up the lags that `of` has returned."""
        return self._completed(mirror, of_partitions(known, mirror.partition_count, now))

    def now(self, mirror: MirrorTopic, now: int) -> TopicLag:
        """Return the lag of a mirror topic."""
        return self.total(mirror, self.of(mirror, self._processes.statuses(mirror.name)), now)

    def with_fetched(self, mirror: MirrorTopic, fetched: TopicLag, now: int) -> TopicLag:
        """Return the lag of a mirror topic. `fetched` is the sum of its fetches, which is cheap, and usually all there is."""
        asked = self.asked(mirror)
        knows_more = asked.at > fetched.heard_at or len(asked.ends) > mirror.partition_count
        is_remembered = not fetched.heard_at and (_key(mirror) in self._read or self._stored_contact(mirror))
        if knows_more or is_remembered or self._is_idle(mirror):
            return self.now(mirror, now)
        return self._completed(mirror, fetched)

    def at_failover(self, mirror: MirrorTopic) -> TopicLag | None:
        """Return what a mirror topic lacked at its failover, if it had one."""
        if (source := mirror.stopping.source_at_failover) is None:
            return None
        return self._completed(mirror, mirror.missing_of(source)._replace(milliseconds=source.lag_ms))

    def _completed(self, mirror: MirrorTopic, lag: TopicLag) -> TopicLag:
        left_out, deleted = self._heads.of(mirror, self._view.links.get(mirror.link))
        return lag._replace(
            source_is_mirror=self._local_worker.source_is_mirror(mirror),
            left_out=left_out,
            deleted=deleted,
            has_failed=bool(self._view.failures(mirror)),
            diverged=diverged.size(mirror.visible_ranges) if mirror.diverged else 0,
        )

    def exact_ends(self, mirror: MirrorTopic) -> dict[int, int]:
        """Return where the copied records end, also if the source has never responded. Unknown ends are missing."""
        written = {index: max(status.log_end, 0) for index, status in self._processes.statuses(mirror.name).items()}
        read = {index: min(pair) for index, pair in self._read.get(_key(mirror), _Idle()).ends.items()}
        return written | read | self._view.exact_ends(mirror)

    def foreign_from(self, mirror: MirrorTopic) -> dict[int, int]:
        """Return the offset at which the records of other clients begin, for each paused partition that has some."""
        ends, failures = self._read.get(_key(mirror), _Idle()).ends, self._view.failures(mirror)
        return {index: copied for index, (end, copied) in ends.items() if copied < end and index not in failures}

    def asked(self, mirror: MirrorTopic) -> AskedEnds:
        """Return what `ask_sources` has found out lately."""
        return self._asked.get(_source_key(mirror), _NOT_ASKED)

    async def ask_sources(self, mirrors: Collection[MirrorTopic]) -> None:
        """Ask the sources once more for their log ends, for at most a second.

        The fetches do not show them while they are throttled, or have stopped because the engine cannot write.
        """

        async def ask(flow: ReplicationFlow, some: Collection[MirrorTopic]) -> None:
            asked_at = now_ms()
            ends = await read_offsets(flow.replication.watch, _sources(some), logs.high_watermarks, _CALLER_SECONDS)
            for mirror in some:
                self._responding.discard(_source_key(mirror))
                if found := ends.get(mirror.source_topic):
                    self._asked[_source_key(mirror)] = AskedEnds(found, asked_at)
                    self._responding.add(_source_key(mirror))

        await asyncio.gather(
            self._read_all(filter(self._is_idle, mirrors), _CALLER_SECONDS),
            self.look_at_starts(mirrors),
            *(ask(*each) for each in self._by_flow(mirrors)),
        )

    async def write_rate(self, mirrors: Collection[MirrorTopic]) -> float | None:
        """Return the offsets per second that the sources receive. None unless one has just responded to `ask_sources`."""
        now = now_ms()
        live = [mirror for mirror in mirrors if _source_key(mirror) in self._responding and mirror.phase in MIRRORED]
        if not any(self._may_be_written(mirror, now) for mirror in live):
            return 0.0 if live else None
        firsts = [self._rate_from.setdefault(_source_key(mirror), self.asked(mirror)) for mirror in live]
        if (due := max(first.at for first in firsts) + _MIN_RATE_MS) > min(self.asked(mirror).at for mirror in live):
            await asyncio.sleep((due - now) / 1000)
            await self.ask_sources(live)
        return sum(self.asked(mirror).rate_since(first) for mirror, first in zip(live, firsts, strict=True))

    def _may_be_written(self, mirror: MirrorTopic, now: int) -> bool:
        statuses = self._processes.statuses(mirror.name).values()
        is_watched = not self._is_idle(mirror) and all(now - status.heard_at < SILENT_MS for status in statuses)
        return not is_watched or now - silence_of(statuses).last_write < SILENT_MS

    def idle(self) -> dict[tuple[str, int], PartitionLag]:
        """Return the lag of all paused and failed partitions, by mirror topic and number."""
        found: dict[tuple[str, int], PartitionLag] = {}
        for mirror in filter(self._is_idle, self._view.mirrors.values()):
            lags, idle = self.of(mirror, self._processes.statuses(mirror.name)), self._view.idle(mirror)
            found |= {
                (mirror.name, index): lags[index] for index in lags if index in idle or index >= mirror.partition_count
            }
        return found

    async def run(self) -> None:
        """Read the offsets that no fetch shows, again and again."""
        while True:
            now, mirrors = now_ms(), list(self._view.mirrors.values())
            self._asked = {key: asked for key, asked in self._asked.items() if asked.at > now - _ASKED_MS}
            self._responding &= self._asked.keys()
            self._rate_from = {key: asked for key, asked in self._rate_from.items() if asked.at > now - _MAX_RATE_MS}
            idle = list(filter(self._is_idle, mirrors))
            unheard = [mirror for mirror in mirrors if _key(mirror) in self._read and self._is_unheard(mirror)]
            self._read = {key: self._read[key] for key in map(_key, (*idle, *unheard)) if key in self._read}
            await asyncio.gather(
                self._read_all(idle, _READ_SECONDS), self._read_heads(self._heads.due(mirrors), _READ_SECONDS)
            )
            await asyncio.sleep(_READ_SECONDS)

    async def look(self, mirrors: Iterable[MirrorTopic]) -> None:
        """Read the log ends of mirror topics that have just been paused or have failed."""
        unread = [mirror for mirror in mirrors if self._is_idle(mirror) and _key(mirror) not in self._read]
        self._read.update({_key(mirror): _Idle() for mirror in unread})
        await self._read_all(unread, _CALLER_SECONDS)

    async def look_at_starts(self, mirrors: Iterable[MirrorTopic], *, only_continued: bool = False) -> None:
        """Compare the log starts of mirror topics now, or only of those that have just continued in place."""
        if only_continued:
            mirrors = [each for each in mirrors if each.origin.start_offsets and self._heads.is_new(each)]
        await self._read_heads(mirrors, _CALLER_SECONDS / 2)

    async def _read_heads(self, mirrors: Iterable[MirrorTopic], seconds: float) -> None:
        await asyncio.gather(*(self._heads.read(*each, seconds) for each in self._by_flow(mirrors)))

    async def _read_all(self, mirrors: Iterable[MirrorTopic], seconds: float) -> None:
        await asyncio.gather(*(self._read_ends(*each, seconds) for each in self._by_flow(mirrors)))

    def _is_idle(self, mirror: MirrorTopic) -> bool:
        """Return whether a mirror topic has a source, but some of its partitions are not fetched."""
        return mirror.phase in MIRRORED and bool(self._view.idle(mirror))

    def _is_unheard(self, mirror: MirrorTopic) -> bool:
        """Return whether no fetch of a mirror topic has had a response, as after a resume during an outage."""
        statuses = self._processes.statuses(mirror.name).values()
        return mirror.phase in MIRRORED and all(status.lag() is None for status in statuses)

    def _by_flow(self, mirrors: Iterable[MirrorTopic]) -> Iterator[tuple[ReplicationFlow, list[MirrorTopic]]]:
        """Yield the flows of mirror topics that have a source, each with its own."""
        for (link, direction), own in by_flow(mirror for mirror in mirrors if mirror.phase in MIRRORED).items():
            runtime = self._local_worker.find(link)
            flows = runtime.flows if runtime is not None else ()
            yield from ((flow, own) for flow in flows if flow.direction is direction)

    async def _read_ends(self, flow: ReplicationFlow, mirrors: Collection[MirrorTopic], seconds: float) -> None:
        heard_at = now_ms()
        source_ends, copied = await both(
            read_offsets(flow.replication.watch, _sources(mirrors), logs.high_watermarks, seconds),
            self._copied(flow, mirrors, seconds),
        )
        for mirror in mirrors:
            idle, ends = self._read.setdefault(_key(mirror), _Idle()), copied[mirror.name]
            for index, source_end in source_ends.get(mirror.source_topic, {}).items():
                if index in ends or index >= mirror.partition_count:
                    end, lag = ends.get(index, 0), idle.samples.setdefault(index, Lag())
                    lag.seen(heard_at, source_end)
                    first = mirror.origin.first_offsets.get(index, 0)
                    idle.lags[index] = PartitionLag(end, source_end, lag.since(end), heard_at, first)

    async def _copied(self, flow: ReplicationFlow, mirrors: Collection[MirrorTopic], seconds: float) -> Offsets:
        """Return the end of the copied records in the paused and failed partitions of mirror topics."""
        watch, moved = flow.replication.destination_watch, Offsets()
        found = await read_offsets(watch, {mirror.name: mirror.topic_id for mirror in mirrors}, logs.log_ends, seconds)
        known = {mirror.name: self._read.setdefault(_key(mirror), _Idle()).ends for mirror in mirrors}
        for mirror in mirrors:
            name, idle, exact = mirror.name, self._view.idle(mirror), self._view.exact_ends(mirror)
            ends = {index: end for index, end in found.get(name, {}).items() if index in idle}
            self._writers.seen(name, mirror.topic_id, ends)
            for resumed in known[name].keys() - idle:
                del known[name][resumed]
            known[name].update({index: (ends.get(index, end), end) for index, end in exact.items()})
            moved[name] = {index: end for index, end in ends.items() if end != known[name].get(index, (-1, -1))[0]}
        for name, ends in (await copied_ends(self._view, watch.cluster, moved, seconds)).items():
            known[name].update({index: (moved[name][index], end) for index, end in ends.items()})
        return {name: {index: min(pair) for index, pair in ends.items()} for name, ends in known.items()}


def _sources(mirrors: Iterable[MirrorTopic]) -> dict[str, str]:
    return {mirror.source_topic: mirror.source_topic_id for mirror in mirrors}


def _key(mirror: MirrorTopic) -> _Key:
    return mirror.name, mirror.topic_id


def _source_key(mirror: MirrorTopic) -> _Key:
    return mirror.name, mirror.source_topic_id
