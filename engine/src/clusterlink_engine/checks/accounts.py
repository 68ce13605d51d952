"""Give `model.lost_records.account` what the engine leader knows. It asks no cluster."""

from collections.abc import Iterable, Iterator, Sequence
from operator import is_
from random import uniform
from time import monotonic
from typing import NamedTuple

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.checks.facts.status import LinkAccount
from clusterlink_engine.checks.problems import Problem
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.lifecycle.status.former_sources import FormerSources
from clusterlink_engine.model import owed, spans
from clusterlink_engine.model.lost_records import LeftBehind, Part, RecordStatus, TopicLoss, account, having
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.record_sets import RecordSet, by_mirror_topic
from clusterlink_engine.model.replays import ReplayTarget
from clusterlink_engine.set_aside.sets import RecordSets
from clusterlink_engine.state.view import View

# The link does not synchronize every setting that can refuse a replay. So what its preview has seen counts for this time.
_SEEN_SECONDS = 60.0

# An account also changes with time. With thousands of sets, computing all for each `status` would take seconds.
_CACHE_MS_PER_SET = 30

# A former source that responds is read within this time after its failover.
_FIRST_READ_MS = 3000


class _Cached(NamedTuple):
    """Account of one mirror topic, and the immutable records from which it was computed."""

    inputs: tuple[object, ...]
    expires_at: float
    parts: list[Part]

    def holds(self, inputs: tuple[object, ...], now: int) -> bool:
        """Return whether it is still right."""
        return now < self.expires_at and len(inputs) == len(self.inputs) and all(map(is_, inputs, self.inputs))


class Accounts:
    """Accounts of the lost records of all links, also of deleted ones."""

    def __init__(self, view: View, sets: RecordSets, former_sources: FormerSources) -> None:
        self._view = view
        self._sets = sets
        self._former_sources = former_sources
        self._seen: dict[str, tuple[ReplayTarget, float]] = {}
        self._cache: dict[tuple[str, str], _Cached] = {}  # By link and mirror topic.

    def in_sets(self, link: str) -> list[Part]:
        """Return what has become of the records in the sets of a link."""
        by_topic = by_mirror_topic(self._sets.list(link))
        if len(self._cache) > len(self._view.sets):
            self._cache.clear()
        return [part for sets in by_topic.values() for part in self._of_sets(sets)]

    def by_set(self, wanted: Iterable[RecordSet]) -> dict[str, list[Part]]:
        """Return the parts of each of some sets, by its name."""
        parts: dict[str, list[Part]] = {}
        links = set()
        for record_set in wanted:
            parts[record_set.name] = []
            links.add(record_set.link)
        for part in (part for link in links for part in self.in_sets(link)):
            if part.set_name in parts:
                parts[part.set_name].append(part)
        return parts

    def at_former_sources(self, mirrors: Iterable[MirrorTopic]) -> list[Part]:
        """Return what has become of the records that the failover of some mirror topics has left behind."""
        now = now_ms()
        sets = by_mirror_topic(self._view.sets.values())
        left = ((mirror, self._left_behind(mirror, sets.get(mirror.name, ()))) for mirror in mirrors)
        losses = (TopicLoss(mirror.name, mirror, None, left_behind=records) for mirror, records in left)
        return [part for loss in losses for part in account(loss, now)]

    def unread(self, names: Iterable[str]) -> list[str]:
        """Return those of some mirror topics whose failover may have left records behind that are not set aside."""

        def is_unread(mirror: MirrorTopic) -> bool:
            reading, known = self._former_sources.reading(mirror), self._former_sources.of(mirror)
            if reading is None or reading.read_at is None:
                return now_ms() - mirror.failed_over_at > _FIRST_READ_MS or bool(reading and reading.error)
            return known is not None and known.unsecured > 0

        mirrors = filter(None, map(self._view.mirrors.get, names))
        return [mirror.name for mirror in mirrors if mirror.is_failed_over and is_unread(mirror)]

    def problems(self) -> Iterator[Problem]:
        """Yield a problem for each link whose lost records wait, or are gone."""
        failed_over = [mirror for mirror in self._view.mirrors.values() if mirror.is_failed_over]
        links = {mirror.link for mirror in failed_over} | {record_set.link for record_set in self._sets.list()}
        for link in sorted(links):
            at_sources = self.at_former_sources(mirror for mirror in failed_over if mirror.link == link)
            facts = LinkAccount(link, [*self.in_sets(link), *having(at_sources, RecordStatus.DELETED)])
            yield from (Problem(finding, facts, "link", link, link) for finding in judge(facts))

    def saw(self, name: str, target: ReplayTarget) -> None:
        """Note what a cluster has said about the topic that the applications of a mirror topic use."""
        now = monotonic()
        self._seen = {other: entry for other, entry in self._seen.items() if entry[1] > now}
        self._seen[name] = target, now + _SEEN_SECONDS

    def _of_sets(self, sets: Sequence[RecordSet]) -> list[Part]:
        link = sets[0].link
        name = sets[0].mirror_topic
        mirror = self._view.mirrors.get(name)
        if mirror is not None and mirror.link != link:
            mirror = None
        seen, until = self._seen.get(name, (None, 0.0))
        if until < monotonic():
            seen = None
        now = now_ms()
        inputs = (mirror, self._view.links.get(link), seen, *sets)
        cached = self._cache.get((link, name))
        if cached is None or not cached.holds(inputs, now):
            target = self._target(mirror, seen) if mirror else None
            parts = account(TopicLoss(name, mirror, target, sets), now)
            lifetime_ms = len(self._view.sets) * _CACHE_MS_PER_SET * uniform(0.5, 1)  # So they expire one by one.
            cached = self._cache[link, name] = _Cached(inputs, now + lifetime_ms, parts)
        return cached.parts

    def _target(self, mirror: MirrorTopic, seen: ReplayTarget | None) -> ReplayTarget:
        stored = ReplayTarget.as_stored(mirror, is_link_paused=self._view.links[mirror.link].paused)
        return seen if seen is not None and seen.side is stored.side else stored

    def _left_behind(self, mirror: MirrorTopic, sets: Sequence[RecordSet]) -> LeftBehind | None:
        if mirror.stopping.source_at_failover is None or mirror.phase is not Phase.STOPPED:
            return None
        kept, deleted = self._former_sources.uncopied(mirror)
        aside = owed.of_former_source(sets, mirror.source_topic_id)
        if not self._former_sources.is_replaced(mirror):
            kept = spans.without(kept, aside)
        deleted = spans.without(deleted, aside, spans.below(mirror.stopping.acknowledged()))
        return LeftBehind(spans.size(kept), spans.size(deleted))
