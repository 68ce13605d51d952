"""Gather the facts of each stage of an operation. Nothing is changed.

Each method reads only what its stage needs. Those of a failover ask no cluster once it is confirmed, and the preview waits
for the source for about a second. So the lost cluster causes no delay. The methods of the other stages raise KafkaError if a
cluster does not respond.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from clusterlink_engine.admin.registries import unseen_registry
from clusterlink_engine.admin.topic_groups import committed_offsets
from clusterlink_engine.base.aio import all_of, both, now_ms
from clusterlink_engine.base.errors import FailedPreconditionError, KafkaError
from clusterlink_engine.base.printable import printable
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.selection import refuses
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.diverged_ranges import all_before_ranges
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, TopicPair
from clusterlink_engine.lifecycle.status.writers import STILL_WRITTEN
from clusterlink_engine.model import diverged, spans
from clusterlink_engine.model.continuation import offsets_of
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.link_scope import FailbackScope, LinkScope, names_of
from clusterlink_engine.model.links import Link, LinkMode
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import RecordCount, total
from clusterlink_engine.model.replays import ReplayTarget
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.states import WriteGuardMethod
from clusterlink_engine.model.topic_settings import is_mirror
from clusterlink_engine.operations.decisions import restore_preview, restores
from clusterlink_engine.operations.facts import (
    ComparedTopic,
    Costs,
    DirectClients,
    FailoverOutlook,
    FailoverResult,
    LastCopyFacts,
    NewWork,
    RestoreFacts,
    ReverseFacts,
    RouteCheck,
    RouteLoss,
    TopicsAtWork,
    Validation,
)
from clusterlink_engine.operations.plan import TopicResult
from clusterlink_engine.operations.previews import WAIT_SECONDS
from clusterlink_engine.operations.services import LeaderServices
from clusterlink_engine.operations.steps import FailRouteOver, SwitchOver
from clusterlink_engine.set_aside.reading import TopicLog
from clusterlink_proto.operations.table import Verb

# Mirror topics that are asked what they wait for.
_ASKED = 50

_Pairs = Sequence[tuple[MirrorTopic, TopicPair]]


class _LastCopyCounts(NamedTuple):
    """Records that are deleted, the older part of them, and those that stay in a new diverged range."""

    deleted: RecordCount = RecordCount()
    older: RecordCount = RecordCount()
    kept: RecordCount = RecordCount()


def result_of(outcome: Outcome) -> TopicResult:
    """Return the result of a command, or of its dry run."""
    if (error := outcome.error) is not None:
        return TopicResult(error.reason, str(error), is_pending=error.is_pending)
    return TopicResult(note=outcome.note, truncations=outcome.truncations or (), trimmed=outcome.trimmed)


def compared_in(outcomes: Iterable[Outcome]) -> list[ComparedTopic]:
    """Return the topics that dry runs have compared with their sources."""
    return [
        ComparedTopic(mirror, pair.site.cluster.side, pair.found, outcome.truncations or (), pair.grows_source(mirror))
        for outcome in outcomes
        if (mirror := outcome.mirror) and (pair := outcome.pair)
    ]


def _pairs_in(outcomes: Iterable[Outcome]) -> _Pairs:
    return [(outcome.mirror, outcome.pair) for outcome in outcomes if outcome.mirror and outcome.pair]


class Gatherer:
    """Source of the facts for one request."""

    def __init__(self, services: LeaderServices, request: Operation) -> None:
        self._services = services
        self._request = request

    # What the engine leader knows.

    def scope(self) -> LinkScope:
        """Return the link of the request, or raise NotFoundError."""
        return self._services.suggestions.scope(self._request.link)

    async def described(self, mirrors: Sequence[MirrorTopic]) -> list[Described]:
        """Describe those of some mirror topics that still exist."""
        return list((await self._services.descriptions.of(names_of(mirrors))).values())

    async def at_work(self, mirrors: Sequence[MirrorTopic]) -> TopicsAtWork:
        """Count mirror topics, and find one that says what it waits for."""
        for topic in await self.described(mirrors[:_ASKED]):
            if topic.state_detail:
                return TopicsAtWork(len(mirrors), topic.name, topic.state_detail)
        return TopicsAtWork(len(mirrors))

    # Failover of a link.

    async def failover_outlook(
        self,
        scope: LinkScope,
        *,
        routes: Iterable[FailRouteOver],
        live: Sequence[MirrorTopic],
        possible: Sequence[str],
        running: Sequence[MirrorTopic],
    ) -> FailoverOutlook:
        """Find what a failover would lose.

        Args:
            scope: The link.
            routes: Steps for its routes. One that is refused raises its error.
            live: Mirror topics whose sources are asked whether they respond, if a route moves.
            possible: Mirror topics without a route that can fail over.
            running: Those whose failover has begun.
        """
        previews = self._services.previews
        losses = []
        for step in routes:
            launched, text = await previews.of_route(*step)
            if launched.expected_loss is not None:
                losses.append(RouteLoss(step, names_of(launched.route.mirrors_among(scope.mirrors)), text))
        source_text = await previews.source_text(live) if losses and live else ""
        lags = {name: topic.lag for name, topic in (await self._services.descriptions.of(possible)).items()}
        for mirror in (mirror for mirror in scope.mirrors if mirror.is_in_drill and mirror.name in lags):
            lags[mirror.name] = mirror.missing_of(self._services.changes.stop_commands.source_now(mirror))
        return FailoverOutlook(now_ms(), losses, source_text, lags, await self.at_work(running))

    async def failover_result(self, routes: Sequence[Route], mirrors: Sequence[MirrorTopic]) -> FailoverResult:
        """Find what routes, and mirror topics without one, have lost by their failover."""
        services = self._services
        return FailoverResult(
            route_losses={route.name: services.previews.lost_by(route) for route in routes},
            topics=await self.described(mirrors),
            lags={mirror.name: lag for mirror in mirrors if (lag := services.lags.at_failover(mirror))},
            local_servers=services.local_servers,
        )

    # Restores, undos and repairs.

    async def validations(self, commands: Mapping[str, Operation]) -> list[Validation]:
        """Make a dry run of a command for each of some mirror topics."""
        runs = await all_of(self._services.changes.run(command, validate_only=True) for command in commands.values())
        return [Validation(outcome.name, outcome.error, tuple(outcome.truncations or ())) for (outcome,) in runs]

    async def require_unused(self, mirrors: Iterable[MirrorTopic]) -> None:
        """Check all topics before the first becomes a mirror. If applications use one, their quiet topics stay too.

        Raises:
            FailedPreconditionError: One has received records since the preview, or still receives them.
        """
        request = self._request

        async def require_stopped(mirror: MirrorTopic) -> None:
            ends = request.confirmation.accepted_ends(mirror)
            await self._services.changes.restores.require_stopped(mirror, request.topic_verb, ends)

        with suppress(KafkaError):  # Each restore checks its own topic again.
            await all_of(map(require_stopped, mirrors))

    async def restore_facts(self, outcomes: Sequence[Outcome]) -> RestoreFacts:
        """Count and estimate what the topics of some dry runs would lose and get. It raises the errors of `last_copies`."""
        topics = compared_in(outcomes)
        last_copies, still_written = await both(self.last_copies(outcomes), self._still_written(topics))
        if not topics:
            return RestoreFacts(topics, last_copies)
        link = self._services.state.link(topics[0].mirror.link)
        copies = restore_preview.copies_to_estimate(self._request, link, topics)
        costs = Costs(*await all_of(map(self._services.estimates.of, copies)))
        pairs = _pairs_in(outcomes)
        doubts = [await unseen_registry(pair.site.cluster, mirror.name) for mirror, pair in pairs]
        is_restore = self._request.topic_verb is Verb.RESTORE
        links = sorted({mirror.link for mirror, _ in pairs}) if is_restore else []
        new_work = [await self._new_work(name, [each for each in pairs if each[0].link == name]) for name in links]
        one_way_link = "" if link.mode is LinkMode.BIDIRECTIONAL else link.name
        registry_doubts = list(filter(None, doubts))
        return RestoreFacts(topics, last_copies, costs, registry_doubts, new_work, one_way_link, still_written)

    async def _still_written(self, topics: Sequence[ComparedTopic]) -> dict[str, int]:
        """Make the check for running producers with which a restore or undo begins, so that its preview can say it."""
        verb = self._request.topic_verb
        last_writes = {}

        async def check(mirror: MirrorTopic) -> None:
            try:
                await self._services.changes.restores.require_stopped(mirror, verb, {})
            except (FailedPreconditionError, KafkaError) as error:  # The command reports any other.
                if error.reason == STILL_WRITTEN:
                    last_writes[mirror.name] = now_ms()

        if verb in (Verb.RESTORE, Verb.UNDO) and not self._request.is_unseen:
            await all_of(check(topic.mirror) for topic in topics if topic.logs.tail)
        return last_writes

    async def last_copies(self, outcomes: Sequence[Outcome]) -> LastCopyFacts:
        """Count the records that only the topics of some dry runs have, and see whether they can be set aside.

        Raises:
            FailedPreconditionError: Those that are deleted do not fit on the disks of the local cluster.
        """
        pairs = _pairs_in(outcomes)
        counts = await all_of(self._count_last_copies(*each) for each in pairs)
        deleted = {mirror.name: count.deleted for (mirror, _), count in zip(pairs, counts, strict=True)}
        kept = {mirror.name: count.kept for (mirror, _), count in zip(pairs, counts, strict=True)}
        names = [name for name in deleted if deleted[name].records or kept[name].records]
        if not names:
            return LastCopyFacts(now_ms())
        sets = self._services.last_copies.sets
        facts = LastCopyFacts(now_ms(), deleted, kept)
        facts = facts._replace(older=sum(count.older.records for count in counts))
        if self._request.discards:
            return facts
        if obstacle := await sets.topic.obstacle():
            return facts._replace(obstacle=obstacle)
        await sets.require_room(total(deleted.values()).size)
        return facts._replace(unwanted_readers=await sets.topic.unwanted_readers(names))

    async def _count_last_copies(self, mirror: MirrorTopic, pair: TopicPair) -> _LastCopyCounts:
        if pair.own is None:
            return _LastCopyCounts()
        topic = ClusterTopic(pair.site, pair.own)
        deleted = spans.without(offsets_of(self._request.treatment(pair.found).losses), pair.found.late)
        tails = spans.union(pair.found.lost, spans.common(deleted, diverged.offsets(pair.found.ranges)))
        parts = (spans.common(deleted, tails), spans.without(deleted, tails), spans.without(tails, deleted))
        newer, older, kept = await all_of(self._services.last_copies.tally(mirror, topic, part) for part in parts)
        return _LastCopyCounts(total([newer, older]), older, kept)

    async def _new_work(self, name: str, pairs: _Pairs) -> NewWork:
        link = self._services.state.link(name)
        counts = await all_of(self._count_new_records(*each) for each in pairs)
        groups: set[str] = set()
        with suppress(KafkaError):  # The restore itself waits until a cluster that has returned knows its groups.
            groups = groups.union(*await all_of(_moved_groups(link, *each) for each in pairs))
        records = {mirror.name: count for (mirror, _), count in zip(pairs, counts, strict=True)}
        return NewWork(name, records, sorted(groups))

    async def _count_new_records(self, mirror: MirrorTopic, pair: TopicPair) -> RecordCount:
        ends = await pair.source.site.topics.stable_ends(pair.source.topic)
        if pair.found.obstacle:  # The former source may be empty, and get all records. Only the new ones are news.
            firsts = mirror.end_offsets
        else:
            firsts = {index: log.common.end for index, log in pair.found.partitions.items()}
        return await self._services.last_copies.tally(
            mirror, pair.source, spans.without(spans.below(ends), spans.below(firsts))
        )

    # Failback.

    async def look_at_owners(self) -> None:
        """Look again at the former sources that had another owner, because a user may just have ended that."""
        scope = self.scope()
        await self._services.owners.look(mirror for mirror in scope.mirrors if mirror.name in scope.taken_sources)

    async def former_sources(self, scope: FailbackScope) -> list[Outcome]:
        """Compare the former sources of a link with the topics that were failed over.

        Raises:
            FailedPreconditionError: A topic was replaced, or a cluster does not respond.
        """

        async def compare(mirror: MirrorTopic) -> Outcome:
            return await self._services.changes.restores.preview(
                mirror, self._request.step(Verb.RESTORE, [mirror.name])
            )

        outcomes: list[Outcome] = []
        try:
            for start in range(0, len(scope.stopped), restores.AT_ONCE):
                outcomes += await all_of(map(compare, scope.stopped[start : start + restores.AT_ONCE]))
        except KafkaError as error:
            raise FailedPreconditionError(
                f'The failback of the link "{scope.link.name}" needs both clusters, so nothing was changed. Try again '
                f"when they respond. {error}",
                field="link",
                reason="CLUSTER_UNAVAILABLE",
            ) from error
        return outcomes

    async def direct_clients(self, scope: FailbackScope) -> DirectClients:
        """Find what the applications without a gateway will meet on both clusters."""
        services = self._services
        if not (mirrors := scope.direct):
            return DirectClients()
        lacking = await services.previews.readiness.before_failback(scope.link, mirrors, WAIT_SECONDS)
        return DirectClients(lacking, self.is_guarded())

    def is_guarded(self) -> bool:
        """Return whether the local cluster refuses the writes of clients to its mirrors."""
        return self._services.descriptions.guard.method is WriteGuardMethod.ACL

    async def route_check(self, step: SwitchOver) -> RouteCheck:
        """Make a dry run of a switchover."""
        findings = (await self._services.launch.run(step.route, step.options, validate_only=True)).findings
        return RouteCheck(
            [each for each in findings if refuses(each)], [each for each in findings if not refuses(each)]
        )

    async def reverse_facts(self, step: Operation, mirrors: Sequence[MirrorTopic]) -> ReverseFacts:
        """Make a dry run of the reverse of some mirror topics, and look at their clients."""
        services = self._services
        outcomes = await services.changes.run(step, validate_only=True)
        preview = await services.previews.of_change(step, outcomes)
        errors = [outcome.error for outcome in outcomes if outcome.error]
        # After an error, a cluster may not respond. That must not hide the refusal.
        before_range = [] if errors else await all_before_ranges(services.previews.context, mirrors)
        readiness = [finding for _, finding in preview.readiness]
        return ReverseFacts(now_ms(), await self.described(mirrors), errors, preview.groups, before_range, readiness)

    # Adoption and replay.

    async def adoptable(self) -> set[str]:
        """Return the local topics that the link's filters select, and that are not mirror topics."""
        services = self._services
        link = services.state.link(self._request.link)
        selected = {link.topic_prefix + name for name in (await services.estimates.selected(link)).topics}
        present = selected.intersection(await services.changes.mirror_topics.local_topics())
        return present - services.state.managed_topics()

    async def replay_target(self, mirror: MirrorTopic) -> tuple[ReplayTarget, TopicLog | None]:
        """Return the topic that the applications of a mirror topic use now, and its log if it exists."""
        stored = ReplayTarget.as_stored(mirror)
        flow = self._services.previews.context.local_worker.flow(mirror)
        site = flow.destination if mirror.phase is Phase.STOPPED else flow.source
        topic = await site.topics.find(stored.name)
        if topic is None:
            return ReplayTarget(stored.name, stored.side), None
        settings, explicit = await site.admin.settings_and_own(stored.name)
        target = ReplayTarget(
            stored.name, stored.side, topic.topic_id, topic.partitions.keys(), settings, is_mirror(explicit)
        )
        return target, TopicLog(site, topic)


async def _moved_groups(link: Link, mirror: MirrorTopic, pair: TopicPair) -> list[str]:
    """Return the copied groups that are further on the new source than the failover has left them."""
    sync = link.consumer_offset_sync
    if not sync.enable:
        return []
    at_former_source, at_new_source = await both(
        committed_offsets(pair.site.cluster, mirror.name, with_undecided=False),
        committed_offsets(pair.source.site.cluster, mirror.name, with_undecided=False),
    )

    def has_moved(group: str) -> bool:
        before = at_former_source.get(group, {})
        return any(
            index not in before or before[index].offset < now.offset for index, now in at_new_source[group].items()
        )

    return [printable(group) for group in select(sync.selection, at_new_source) if has_moved(group)]
