"""Report whether a link could be failed over now, within a bounded time whatever the state of its source."""

import asyncio
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from typing import NamedTuple

from clusterlink_engine.aio import CallerTurns, Tasks
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.errors import Side
from clusterlink_engine.lifecycle.readiness import rules
from clusterlink_engine.lifecycle.readiness.facts import Facts, Finding, Limits, Topic
from clusterlink_engine.lifecycle.readiness.survey import Survey
from clusterlink_engine.lifecycle.status.affected_groups import copied_groups
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, Phase
from clusterlink_engine.state.store import StateStore

# The clusters are also read without a caller, so that there are results when the source goes down.
_INTERVAL_SECONDS = 300.0
_LOOK_SECONDS = 30.0

# Callers within this time share one reading.
_FRESH_SECONDS = 2.0

_ENDED = (Phase.SEALING, Phase.RELEASING, Phase.STOPPED, Phase.DETACHING, Phase.DELETING)


class Report(NamedTuple):
    """Findings about a link, the worst first, and the facts behind them."""

    facts: Facts
    findings: Sequence[Finding]


class Readiness:
    """Readiness of all links for a failover."""

    def __init__(
        self,
        state: StateStore,
        local_worker: LocalWorker,
        coordinator: Coordinator,
        lags: Lags,
        missing_for_failback: Callable[[str], list[str]],
        *,
        turns: CallerTurns,
        tasks: Tasks,
    ) -> None:
        """Start without any knowledge. `tasks` continue the readings that take longer than a caller waits."""
        self._state = state
        self._local_worker = local_worker
        self._coordinator = coordinator
        self._lags = lags
        self._missing_for_failback = missing_for_failback
        self._turns = turns
        self._tasks = tasks
        self._surveys: dict[str, Survey] = {}  # By the id of the link.

    async def report(self, name: str, limits: Limits, seconds: float, only: Collection[str] | None = None) -> Report:
        """Return the readiness of a link.

        Args:
            name: Name of the link.
            limits: Largest lag that counts as ready.
            seconds: Time to wait for the clusters. After it, their last results are used.
            only: Names of the mirror topics that would be failed over. None for all.

        Raises:
            NotFoundError: The link does not exist.
        """
        survey = self._refresh(self._state.link(name, "link"), _FRESH_SECONDS)
        # The preview of a failover has just read the log ends itself.
        waits = [] if only is not None else [self._tasks.start("reading log ends", self._lags.look(self._live(name)))]
        if waits := [*waits, *filter(None, [survey.task])]:
            await asyncio.wait(waits, timeout=seconds)
        async with self._turns as turns:
            facts = await self._facts(name, survey, only, turns)
            # Comparing thousands of ACLs with thousands of topics takes too long for the event loop.
            return Report(facts, await asyncio.to_thread(rules.findings, facts, limits))

    async def run(self) -> None:
        """Read the clusters of all links that mirror something, again and again."""
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            links = {link.link_id: link for link in self._state.links.values()}
            self._surveys = {key: survey for key, survey in self._surveys.items() if key in links}
            for link in links.values():
                if not link.paused and self._live(link.name):
                    self._refresh(link, _INTERVAL_SECONDS)

    def _live(self, link: str) -> list[MirrorTopic]:
        return [mirror for mirror in self._state.mirrors_of(link) if mirror.phase not in _ENDED]

    def _refresh(self, link: Link, max_age: float) -> Survey:
        """Start to read the clusters of a link, unless that is in progress or its results still apply."""
        survey, runtime = self._surveys.setdefault(link.link_id, Survey()), self._local_worker.find(link.name)
        if runtime is None or (survey.task is not None and not survey.task.done()):
            return survey
        mirrors = [mirror for mirror in self._live(link.name) if mirror.direction is Direction.REMOTE_TO_LOCAL]
        scope = (link.mode, runtime.error is None, [mirror.topic_id for mirror in mirrors])
        if scope != survey.scope or time.monotonic() - survey.began_at > max_age:
            survey.scope, survey.began_at = scope, time.monotonic()
            survey.task = self._tasks.start(
                f"comparing the clusters of link {link.name}", survey.read(runtime, mirrors)
            )
        return survey

    async def _facts(self, name: str, survey: Survey, only: Collection[str] | None, turns: CallerTurns) -> Facts:
        state, topics, lags = self._state, [], {}
        mirrors = [mirror for mirror in state.mirrors_of(name) if only is None or mirror.name in only]
        for mirror in (mirror for mirror in mirrors if mirror.phase not in _ENDED):
            await turns.share()
            known = lags[mirror.name] = self._lags.of(mirror, self._coordinator.statuses(mirror.name))
            lag = self._lags.total(mirror, known, time.time_ns() // 1_000_000)
            topics.append(Topic(mirror, lag, bool(state.failures(mirror)), bool(state.warnings(mirror))))
        link, runtime = state.link(name, "link"), self._local_worker.find(name)
        copying = [one.mirror for one in topics if one.mirror.phase in MIRRORED and runtime is not None]
        syncs = runtime.syncs if runtime is not None else {}
        failback = survey.known(Side.REMOTE, "failback")
        if lacking := self._missing_for_failback(name):
            failback = replace(failback, value=sorted({*lacking, *(failback.value or ())}))
        return Facts(
            link,
            topics,
            stopped=[mirror.name for mirror in mirrors if mirror.phase in _ENDED],
            source_error=str(runtime.error or "") if runtime is not None else "",
            sync_errors=[
                kind for kind, tasks in syncs.items() if any(not error.is_note for one in tasks for error in one.errors)
            ],
            copied_groups=await copied_groups(state, self._local_worker, copying, lags),
            source_groups=survey.known(Side.REMOTE, "groups"),
            source=survey.cluster(Side.REMOTE),
            local=survey.cluster(Side.LOCAL),
            failback_needs=failback,
        )
