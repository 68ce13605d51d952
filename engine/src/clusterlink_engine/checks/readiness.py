"""Report whether applications could move to the mirrors now, within a bounded time whatever the state of the source."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from math import inf
from typing import NamedTuple

from clusterlink_engine.base.aio import CallerTurns, Tasks, now_ms
from clusterlink_engine.base.errors import KafkaError, NotFoundError, Side
from clusterlink_engine.base.printable import printable
from clusterlink_engine.checks.facts import schemas
from clusterlink_engine.checks.facts.certificates import Certificates
from clusterlink_engine.checks.facts.move import Commits, Coverage, Cutover, Failover, MaxLag, Principals, Topic
from clusterlink_engine.checks.facts.status import Sides
from clusterlink_engine.checks.facts.survey import Survey, mirrored_topics, own_users
from clusterlink_engine.checks.finding import MAX_TEXT, Finding, Severity, one_for_each_code
from clusterlink_engine.checks.rules.access import authorizers
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.affected_groups import copied_groups
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model.active_side import following
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic
from clusterlink_engine.model.protection import Protection
from clusterlink_engine.model.routes import Route, other_side, source_side
from clusterlink_engine.security.connection import Security
from clusterlink_engine.sync.source_offsets import group_prefix

# The clusters are also read without a caller, so that there are results when the source goes down.
_INTERVAL_SECONDS = 300.0
_LOOK_SECONDS = 30.0

# Shortest pause between two verdicts for `status`, and the same as a multiple of the time that they take.
_VERDICT_SECONDS, _VERDICT_FACTOR = 5.0, 50

# An operator waits for a link that is not ready, as after a failback.
_NOT_READY_SECONDS = 1.0

# Callers within this time share one reading.
_FRESH_SECONDS = 2.0


class Report(NamedTuple):
    """Findings about a link, the worst first, and the facts behind them."""

    facts: Failover
    findings: Sequence[Finding]


class Readiness:
    """Readiness of all links for a failover, promote or reverse."""

    def __init__(
        self,
        context: LeaderContext,
        lags: Lags,
        missing_for_failback: Callable[[str], list[str]],
        local_security: Security,
        *,
        turns: CallerTurns,
        tasks: Tasks,
        protection: Callable[[Route], Protection] = lambda _: Protection(),
        certificates: Callable[[Link], Certificates] = lambda _: Certificates((), 0),
        sides: Callable[[Link], Sides] = lambda link: Sides(link, is_one_cluster=False),
        set_aside_obstacle: Callable[[], Awaitable[str]] | None = None,
    ) -> None:
        """Start without any knowledge. `tasks` continue the readings that take longer than a caller waits."""
        self._context = context
        self._state, self._local_worker, self._processes = context
        self._lags = lags
        self._protection = protection
        self._certificates = certificates
        self._sides = sides
        self._set_aside_obstacle, self._cannot_set_aside = set_aside_obstacle, ""
        self._missing_for_failback = missing_for_failback
        self._local_security = local_security
        self._turns = turns
        self._tasks = tasks
        self._surveys: dict[tuple[str, Direction], Survey] = {}  # By the id of the link.
        self._reasons: dict[str, str] = {}

    async def report(
        self,
        name: str,
        max_lag: MaxLag,
        seconds: float,
        only: Collection[str] | None = None,
        *,
        is_orderly: bool = False,
    ) -> Report:
        """Return the readiness of a link.

        Args:
            name: Name of the link.
            max_lag: Largest lag that counts as ready.
            seconds: Time to wait for the clusters. After it, their last results are used.
            only: Names of the mirror topics to which applications would move. None for all.
            is_orderly: Whether it is for a promote or reverse, which waits for the last records and offsets.

        Raises:
            NotFoundError: The link does not exist.
        """
        link = self._state.link(name, "link")
        directions = [direction for direction in Direction if self._following(name, direction, only)]
        surveys = {way: self._refresh(link, way, _FRESH_SECONDS) for way in directions or [Direction.REMOTE_TO_LOCAL]}
        waits = [survey.task for survey in surveys.values() if survey.task is not None]
        if only is None:  # A preview has just read the log ends itself.
            mirrors = [mirror for direction in directions for mirror in self._following(name, direction)]
            waits.append(self._tasks.start("reading log ends", self._lags.look(mirrors)))
            waits.append(self._tasks.start("reading log starts", self._lags.look_at_starts(mirrors)))
            waits.append(self._tasks.start("checking the set-aside topic", self._check_set_aside()))
        asked_at = time.monotonic()
        if not is_orderly and self._state.schema_link(link) is not None:
            chosen = [mirror for direction in directions for mirror in self._following(name, direction, only)]
            waits.append(self._tasks.start("polling registries", schemas.poll(self._context, link, chosen, seconds)))
        if waits:
            await asyncio.wait(waits, timeout=seconds)
        report = await self._judge(name, max_lag, only, surveys, is_orderly=is_orderly, asked_at=asked_at)
        if only is None and max_lag == MaxLag():
            self._keep_verdict(report)
        return report

    async def before_failback(self, link: Link, mirrors: Sequence[MirrorTopic], seconds: float) -> list[Finding]:
        """Return what the applications of these topics would lack on the remote cluster: users, ACLs and quotas."""
        survey = self._refresh(link, Direction.REMOTE_TO_LOCAL, _FRESH_SECONDS)
        if survey.task is not None:
            await asyncio.wait([survey.task], timeout=seconds)
        cutover = self._cutover(link, Direction.LOCAL_TO_REMOTE, survey, mirrors, ())
        found = await asyncio.to_thread(lambda: [*judge(cutover.access), *authorizers.judge(cutover)])
        return [each for each in one_for_each_code(found) if each.severity in (Severity.WARNING, Severity.ERROR)]

    async def _check_set_aside(self) -> None:
        with suppress(KafkaError):  # The last result counts.
            self._cannot_set_aside = await self._set_aside_obstacle() if self._set_aside_obstacle else ""

    def not_ready_reason(self, link: Link) -> str:
        """Return why a link was not ready for a failover at the last look. Empty if it was, or mirrors nothing."""
        return self._reasons.get(link.link_id, "")

    def _keep_verdict(self, report: Report) -> None:
        errors = (found.text for found in report.findings if found.severity is Severity.ERROR and report.facts.topics)
        self._reasons[report.facts.link.link_id] = printable(next(errors, ""), MAX_TEXT)

    async def _judge(
        self,
        name: str,
        max_lag: MaxLag,
        only: Collection[str] | None,
        surveys: Mapping[Direction, Survey],
        *,
        is_orderly: bool,
        asked_at: float = -inf,
    ) -> Report:
        async with self._turns as turns:
            failover = await self._failover(name, max_lag, only, next(iter(surveys.values())), turns)
            chosen = [topic.mirror for topic in failover.topics]
            failover = replace(failover, schemas=schemas.gather(self._context, failover.link, chosen, asked_at))
            facts: list[object] = [] if is_orderly else [failover]
            for direction, survey in surveys.items():
                mirrors = [topic.mirror for topic in failover.topics if topic.mirror.direction is direction]
                cutover = self._cutover(failover.link, direction, survey, mirrors, failover.copied_groups)
                facts += [cutover.coverage, cutover, *([cutover.access] if mirrors else [])]
            facts += [self._certificates(failover.link), self._sides(failover.link)] if only is None else []
            # Comparing thousands of ACLs with thousands of topics takes too long for the event loop.
            return Report(failover, one_for_each_code(await asyncio.to_thread(judge, *facts)))

    async def run(self) -> None:
        """Judge all links, and read the clusters of those that mirror something, again and again."""
        seconds = 0.0
        while True:
            shortest = _NOT_READY_SECONDS if any(self._reasons.values()) else _VERDICT_SECONDS
            await asyncio.sleep(min(max(shortest, _VERDICT_FACTOR * seconds), _LOOK_SECONDS))
            began, links = time.monotonic(), {link.link_id: link for link in self._state.links.values()}
            self._surveys = {key: survey for key, survey in self._surveys.items() if key[0] in links}
            self._reasons = {key: reason for key, reason in self._reasons.items() if key in links}
            for link in links.values():
                with suppress(NotFoundError, KeyError):  # It was deleted meanwhile.
                    await self._look(link)
            seconds = time.monotonic() - began

    async def _look(self, link: Link) -> None:
        directions = [direction for direction in Direction if self._following(link.name, direction)]
        surveys = {way: self._surveys.setdefault((link.link_id, way), Survey()) for way in directions}
        for direction, survey in surveys.items():
            if not link.paused and time.monotonic() - survey.began_at > _LOOK_SECONDS:
                self._refresh(link, direction, _INTERVAL_SECONDS)
        if surveys:
            self._keep_verdict(await self._judge(link.name, MaxLag(), None, surveys, is_orderly=False))
        else:
            self._reasons.pop(link.link_id, None)

    def _following(self, link: str, direction: Direction, only: Collection[str] | None = None) -> list[MirrorTopic]:
        mirrors = following(self._state.mirrors_of(link), link, direction)
        return [mirror for mirror in mirrors if only is None or mirror.name in only]

    def _refresh(self, link: Link, direction: Direction, max_age: float) -> Survey:
        """Start to read the clusters of a link, unless that is in progress or its results still apply."""
        survey = self._surveys.setdefault((link.link_id, direction), Survey())
        runtime = self._local_worker.find(link.name)
        if runtime is None or (survey.task is not None and not survey.task.done()):
            return survey
        mirrors = self._following(link.name, direction)
        scope = (
            link.mode,
            link.auto_create_mirror_topics,
            runtime.error is None,
            [mirror.topic_id for mirror in mirrors],
        )
        if scope != survey.scope or time.monotonic() - survey.began_at > max_age:
            survey.scope, survey.began_at = scope, time.monotonic()
            reading = survey.read(self._state, link, runtime, runtime.flow(direction), mirrors)
            survey.task = self._tasks.start(f"comparing the clusters of link {link.name}", reading)
        return survey

    def _cutover(
        self,
        link: Link,
        direction: Direction,
        survey: Survey,
        mirrors: Sequence[MirrorTopic],
        groups: Sequence[AffectedGroup],
    ) -> Cutover:
        side = source_side(direction)
        to, names = other_side(side), {"TOPIC": {mirror.source_topic: mirror.name for mirror in mirrors}}
        users = own_users(self._state, self._local_security)
        return Cutover(
            Principals(to, survey.access(side), survey.access(to), names, users, group_prefix(link)),
            Coverage(link, to, survey.known(side, "topics"), mirrored_topics(self._state, link, direction), groups),
            mirrors,
            survey.known(side, "groups"),
            survey.known(side, "replicas"),
            survey.known(to, "replicas"),
            survey.known(to, "markers"),
        )

    def _is_resuming(self, mirror: MirrorTopic, known: Collection[int]) -> bool:
        """Return whether the lag of a partition is still that of its pause, although the source can be asked."""
        runtime, statuses = self._local_worker.find(mirror.link), self._processes.statuses(mirror.name)
        if runtime is None or runtime.error is not None or self._state.idle(mirror):
            return False
        return any(
            index not in statuses or statuses[index].lag() is None for index in known if index < mirror.partition_count
        )

    async def _failover(
        self, name: str, max_lag: MaxLag, only: Collection[str] | None, survey: Survey, turns: CallerTurns
    ) -> Failover:
        state, topics, lags = self._state, [], {}
        for mirror in [mirror for direction in Direction for mirror in self._following(name, direction, only)]:
            await turns.share()
            statuses = self._processes.statuses(mirror.name)
            known = lags[mirror.name] = self._lags.of(mirror, statuses)
            lag = self._lags.total(mirror, known, now_ms())
            is_new = any(status.is_catching_up for status in statuses.values()) or self._is_resuming(mirror, known)
            topics.append(Topic(mirror, lag, bool(state.failures(mirror)), bool(state.warnings(mirror)), is_new))
        link, runtime = state.link(name, "link"), self._local_worker.find(name)
        copying = [topic.mirror for topic in topics if topic.mirror.phase in MIRRORED and runtime is not None]
        syncs = runtime.syncs if runtime is not None else {}
        failback = survey.known(Side.REMOTE, "failback")
        if lacking := self._missing_for_failback(name):
            failback = replace(failback, value=sorted({*lacking, *(failback.value or ())}))
        others = (mirror for mirror in state.mirrors_of(name) if mirror.name not in lags)
        routes = [route for route in state.routes.values() if route.link == name and only is None]
        return Failover(
            link,
            topics,
            max_lag,
            stopped=[other for other in others if only is None or other.name in only],
            source_error=str(runtime.error) if runtime is not None and runtime.error is not None else None,
            sync_errors=[
                kind
                for kind, tasks in syncs.items()
                if any(not error.is_note for task in tasks for error in task.errors)
            ],
            copied_groups=await copied_groups(state, self._local_worker, copying, lags),
            failback_needs=failback,
            cannot_set_aside=self._cannot_set_aside,
            routes=routes,
            protections={route.name: self._protection(route) for route in routes},
            commits=survey.known(Side.REMOTE, "commits").value or Commits(),
            has_remote_site=name in self._processes.remote_sites(),
        )
