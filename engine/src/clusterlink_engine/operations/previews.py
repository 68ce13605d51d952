"""Gather the facts for the preview of a change of mirror topics, or of the failover of a route, and judge them."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from clusterlink_engine.admin.registries import unseen_registry
from clusterlink_engine.base.aio import CallerTurns, now_ms
from clusterlink_engine.base.errors import KafkaError, NotFoundError
from clusterlink_engine.base.printable import shown_name, some_of
from clusterlink_engine.checks.accounts import Accounts
from clusterlink_engine.checks.descriptions import Descriptions
from clusterlink_engine.checks.drills import Drills
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.drill import DrillBecomesReal
from clusterlink_engine.checks.facts.move import MaxLag
from clusterlink_engine.checks.facts.preview import (
    Applications,
    CutoverRequest,
    Links,
    LiveSource,
    RemovalRequest,
    RoutedFailover,
    SetsLeft,
    UnseenRegistry,
)
from clusterlink_engine.checks.finding import Finding, Severity
from clusterlink_engine.checks.readiness import Readiness
from clusterlink_engine.checks.selection import judge
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.affected_groups import copied_groups, groups_with_members
from clusterlink_engine.lifecycle.status.lags import Lags
from clusterlink_engine.model import failovers
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.lag import combined
from clusterlink_engine.model.lag_text import beyond_gateways, missing_records
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, TopicDisposal
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.routes import Route
from clusterlink_engine.operations.facts import Preview
from clusterlink_engine.operations.launch import Launch, Launched
from clusterlink_proto.operations.table import Verb

WAIT_SECONDS = 4.0
"""Time for which a check of the readiness waits for the clusters."""

# A failover must hardly be delayed by a source that hangs.
_FAILOVER_SECONDS = 0.7

_MAX_GROUPS = 1000


def with_texts(
    preview: Preview, change: Operation, possible: Sequence[Described], unchanged: Collection[str], links: Links
) -> Preview:
    """Add the sentences to a preview that has its groups. `unchanged` are the possible topics with nothing to do. Pure."""
    changed = [mirror for mirror in possible if mirror.name not in unchanged and mirror.link in links]
    if change.kind is Verb.DELETE:
        destroys = change.disposal is not TopicDisposal.KEEP_TOPIC
        destroyed = [mirror for mirror in changed if destroys or mirror.is_incomplete]
        return preview._replace(consequences=severe_first(RemovalRequest(changed, destroyed, links)))
    if not change.kind.is_stop:
        return preview
    if changed:
        preview = preview._replace(
            consequences=severe_first(
                CutoverRequest(change.kind, changed, links, change.options.is_drill, bool(change.options.skip_offsets))
            )
        )
    if live := [mirror for mirror in possible if not mirror.is_stopped]:
        facts = Applications(change, live, preview.groups, preview.groups_error, now_ms())
        text = missing_records(combined(mirror.lag for mirror in live), facts.at)
        preview = preview._replace(applications=judge(facts), lag_text=text)
    return preview


def severe_first(facts: object) -> list[Finding]:
    """Return what a command would cause, the most severe first."""
    return sorted(judge(facts), key=lambda finding: finding.severity is not Severity.ERROR)


@dataclass(frozen=True, slots=True)
class Previews:
    """Previews of the engine leader. They change nothing."""

    context: LeaderContext
    descriptions: Descriptions
    lags: Lags
    readiness: Readiness
    launch: Launch
    accounts: Accounts
    drills: Drills
    turns: CallerTurns

    async def of_change(self, change: Operation, outcomes: Sequence[Outcome]) -> Preview:
        """Return what a change would cause, from the outcomes of its validation."""
        mirrors, preview = [outcome.mirror for outcome in outcomes if outcome.mirror and not outcome.error], Preview()
        if not change.kind.is_stop and change.kind is not Verb.DELETE:
            return preview
        if change.kind is not Verb.DELETE:
            is_orderly = change.kind is not Verb.FAILOVER
            source, (groups, error), findings = await asyncio.gather(
                self.source_text(() if is_orderly or change.options.is_drill else mirrors),
                self._groups(mirrors, change.kind),
                self._readiness(mirrors, is_orderly=is_orderly),
            )
            preview = Preview(groups, error, findings, source)
        possible = await self.descriptions.of(mirror.name for mirror in mirrors)
        unchanged = {outcome.name for outcome in outcomes if outcome.note}
        preview = with_texts(preview, change, list(possible.values()), unchanged, self.context.state.links)
        if change.kind is Verb.FAILOVER and not change.options.is_drill:
            more = [*self._routes(possible.keys() - unchanged), *await self._ends_of_drills(mirrors)]
            preview = preview._replace(consequences=[*preview.consequences, *more])
        if change.kind is Verb.DELETE:
            preview = preview._replace(consequences=[*preview.consequences, *self._sets_left(mirrors)])
        if change.kind.is_reverse:
            preview = preview._replace(consequences=[*preview.consequences, *await self._registries(mirrors)])
        return preview

    async def _ends_of_drills(self, mirrors: Sequence[MirrorTopic]) -> list[Finding]:
        """Return what a real failover of some mirror topics gets from their drill. It asks only the local cluster."""
        stored = self.context.state.mirrors
        drilled = [
            stored[mirror.name] for mirror in mirrors if mirror.name in stored and stored[mirror.name].is_in_drill
        ]
        if not drilled:
            return []
        names = [mirror.name for mirror in drilled]
        try:
            return judge(
                DrillBecomesReal(names, await asyncio.wait_for(self.drills.test_records(drilled), WAIT_SECONDS))
            )
        except (KafkaError, TimeoutError):  # A failover must not wait for that.
            last_look = self.drills.traces(drilled[0].link)
            return judge(DrillBecomesReal(names, last_look.records if last_look else None))

    def _sets_left(self, mirrors: Sequence[MirrorTopic]) -> Iterator[Finding]:
        names = {mirror.name for mirror in mirrors}
        for link in sorted({mirror.link for mirror in mirrors}):
            parts = [part for part in self.accounts.in_sets(link) if part.topic in names]
            unread = self.accounts.unread(mirror.name for mirror in mirrors if mirror.link == link)
            yield from judge(SetsLeft(link, parts, unread))

    async def _registries(self, mirrors: Sequence[MirrorTopic]) -> list[Finding]:
        """Return a warning for each source with schemas that becomes a mirror, although its registry may be running."""
        flow = self.context.local_worker.flow
        doubts = [await unseen_registry(flow(mirror).source.cluster, mirror.source_topic) for mirror in mirrors]
        return judge(*map(UnseenRegistry, filter(None, doubts)))

    async def of_route(self, name: str, dead: Collection[str], skip_offsets: int) -> tuple[Launched, str]:
        """Check the failover of a route, and also return what it would lose. It raises the errors of `Launch.fail_over`."""
        state = self.context.state
        mirrors = state.route(name).mirrors_among(state.mirrors.values())
        await self.lags.ask_sources(mirrors)
        launched = await self.launch.fail_over(name, dead, skip_offsets, validate_only=True)
        if (loss := launched.expected_loss) is None:
            return launched, ""
        now = now_ms()
        lag = combined(self.lags.now(mirror, now) for mirror in mirrors if mirror.phase in MIRRORED)
        seen = failovers.describe_loss(loss, is_synchronous=launched.route.is_synchronous)
        text = seen + beyond_gateways(lag, loss.records, now) + await self._skipping_groups(mirrors)
        return launched, " ".join([text, *(finding.text for finding in await self._ends_of_drills(mirrors))])

    async def _skipping_groups(self, mirrors: Sequence[MirrorTopic]) -> str:
        """Return a sentence, after a space, about the groups that may skip records after a failover. Empty if none may."""
        groups, _ = await self._groups(mirrors, Verb.FAILOVER)
        names = [shown_name(group.name) for group in groups if group.may_skip]
        return f" These groups MAY SKIP RECORDS: {some_of(names)}." if names else ""

    def lost_by(self, route: Route) -> str:
        """Return what the last failover of a route has lost. Empty while that is not known."""
        if not (route.is_failover and route.switchover and (loss := failovers.failover_of(route).loss)):
            return ""
        lag = combined(
            filter(None, map(self.lags.at_failover, route.mirrors_among(self.context.state.mirrors.values())))
        )
        seen = failovers.describe_loss(loss, is_synchronous=route.is_synchronous)
        return seen + beyond_gateways(lag, loss.records, route.switchover.started_at)

    async def source_text(self, mirrors: Collection[MirrorTopic]) -> str:
        """Return what the preview of a failover says first. Empty unless a source has responded to `Lags.ask_sources`."""
        rate = await self.lags.write_rate(mirrors)
        return "" if rate is None else " ".join(finding.text for finding in judge(LiveSource(rate)))

    async def _groups(self, mirrors: Sequence[MirrorTopic], action: Verb) -> tuple[list[AffectedGroup], str]:
        state, local_worker, processes = self.context
        live, lags, error = [mirror for mirror in mirrors if mirror.phase in MIRRORED], {}, ""
        async with self.turns as turns:
            for mirror in live:
                await turns.share()
                lags[mirror.name] = self.lags.of(mirror, processes.statuses(mirror.name))
        live = [mirror for mirror in live if mirror.name in state.mirrors]
        if action is Verb.FAILOVER:
            groups = await copied_groups(state, local_worker, live, lags)
        else:
            groups, error = await groups_with_members(state, local_worker, live, lags)
        groups.sort(key=lambda group: (not group.may_skip, -group.records, group.name))
        if len(groups) > _MAX_GROUPS:
            error = f"There are {len(groups):,} groups. Those with the most records are shown."
        return groups[:_MAX_GROUPS], error

    async def _readiness(self, mirrors: Sequence[MirrorTopic], *, is_orderly: bool) -> list[tuple[str, Finding]]:
        names: defaultdict[str, set[str]] = defaultdict(set)
        for mirror in mirrors:
            names[mirror.link].add(mirror.name)

        async def of(link: str) -> list[tuple[str, Finding]]:
            try:
                seconds = WAIT_SECONDS if is_orderly else _FAILOVER_SECONDS
                report = await self.readiness.report(link, MaxLag(), seconds, names[link], is_orderly=is_orderly)
            except NotFoundError:
                return []  # The link was deleted in the meantime.
            return [(link, found) for found in report.findings if report.facts.topics]

        return [finding for some in await asyncio.gather(*map(of, sorted(names))) for finding in some]

    def _routes(self, changed: Collection[str]) -> Iterator[Finding]:
        """Yield what the failover of mirror topics does to routes."""
        state = self.context.state
        for _, route in sorted(state.routes.items()):
            mirrors = route.mirrors_among(state.mirrors.values())
            leaving = (mirror for mirror in mirrors if failovers.is_abandoning(route, mirror, state.mirrors))
            if names := [mirror.name for mirror in leaving if mirror.name in changed]:
                remaining = sorted({mirror.name for mirror in mirrors}.difference(names, route.abandoned_topics))
                yield from judge(RoutedFailover(route.name, names, remaining))
