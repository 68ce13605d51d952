"""API methods that show the whole engine: status, history and consumer groups."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from itertools import islice
from math import isnan
from typing import NamedTuple
from weakref import WeakValueDictionary

from clusterlink_engine import __version__
from clusterlink_engine.api import convert_operations, convert_problems, convert_routes, record_sets, screens
from clusterlink_engine.api.convert_mirrors import age_ms, mirror_lag
from clusterlink_engine.api.copies import copy_progress
from clusterlink_engine.api.routes import all_routes
from clusterlink_engine.base.aio import CallerTurns, Turns
from clusterlink_engine.checks.facts.described import Described
from clusterlink_engine.checks.facts.status import EngineStatus, LinkStatus, RouteNow
from clusterlink_engine.checks.problems import Problem, by_cause, find
from clusterlink_engine.checks.recovery import idle_reason, recovery
from clusterlink_engine.checks.rules.status_links import remote_responds
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.status.overview import ALL, LinkNow, Snapshot, link_series, mirror_series
from clusterlink_engine.lifecycle.status.samples import Point
from clusterlink_engine.model.lag import combined
from clusterlink_engine.model.link_scope import LinkScope
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.screens import Screen
from clusterlink_engine.model.states import LinkState
from clusterlink_engine.model.synced import SyncedGroup
from clusterlink_engine.observability.build_info import MODULES
from clusterlink_engine.state.view import View
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb

# Limits of one response with consumer groups. The offsets take up to 5 MB.
_MAX_GROUPS = 1000
_MAX_OFFSETS = 20_000

_MAX_OPERATIONS = _MAX_RECORD_SETS = 100
_MAX_PROBLEMS = 100  # Further problems are only counted.


class _MadeStatus(NamedTuple):
    """The last response, with the overview from which it was made, and the screens of that by link."""

    snapshot: Snapshot
    message: v1.Status
    screens: Mapping[str, Screen]


class OverviewMethods:
    """Methods of the leader."""

    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._status: _MadeStatus | None = None
        self._listing = asyncio.Lock()
        # By link, so that a remote cluster that hangs does not delay the lists of other links.
        self._source_listings: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def engine(self, _: v1.GetEngineRequest) -> v1.Engine:
        """Describe the engine."""
        leader, local, limits = self._leader, self._leader.settings.local_cluster, self._leader.settings.limits
        return v1.Engine(
            version=__version__,
            local_cluster_id=leader.local.cluster_id,
            local_cluster_name=local.name,
            local_bootstrap_servers=local.servers_for_clients,
            limits=v1.Limits(max_links=limits.max_links, min_sync_interval_ms=limits.min_sync_interval_ms),
            instance_id=leader.instance_id,
            processes=[
                v1.EngineProcess(host=worker.host, pid=worker.pid, shards=shards)
                for worker, shards in leader.coordinator.processes.with_shards()
            ],
            warnings=_warnings(leader),
            modules=MODULES,
            repository_url=leader.settings.http.repository_url,
        )

    async def local_topics(self, _: v1.ListLocalTopicsRequest) -> v1.ListLocalTopicsResponse:
        """Return the names of all topics of the local cluster."""
        async with self._listing:  # The metadata of all topics can take many megabytes.
            return v1.ListLocalTopicsResponse(names=await self._leader.local.topic_names())

    async def source_topics(self, request: v1.ListSourceTopicsRequest) -> v1.ListSourceTopicsResponse:
        """Return the names of all topics of a link's remote cluster."""
        async with self._source_listings.setdefault(request.link, asyncio.Lock()):
            link = self._leader.state.link(request.link, "link")
            remote = self._leader.local_worker[link.name].inbound.source.cluster
            return v1.ListSourceTopicsResponse(names=await remote.topic_names())

    async def status(self, _: v1.GetStatusRequest) -> v1.Status:
        """Return what needs attention, and a summary of all links and routes. The caller's process adds the role."""
        snapshot = await self._leader.status.overview.look()
        made = self._status
        if made is None or made.snapshot is not snapshot:
            made = self._status = await self._make_status(snapshot)
        response = v1.Status()
        response.CopyFrom(made.message)
        response.screens.extend(await screens.of_all_links(self._leader, snapshot, made.screens))
        response.operations.extend(
            map(convert_operations.summary, self._leader.operations.unfinished()[:_MAX_OPERATIONS])
        )
        _wait_for_operations(response)
        sets = record_sets.worth_showing(self._leader)
        response.record_sets.extend(record_sets.messages(self._leader, sets[::-1][:_MAX_RECORD_SETS]))
        response.record_set_count = len(sets)
        return response

    def _describe(self, mirror: MirrorTopic) -> Described:
        return self._leader.services.descriptions.look(mirror).described

    async def _make_status(self, snapshot: Snapshot) -> _MadeStatus:
        engine = await self.engine(v1.GetEngineRequest())
        turns = Turns()
        routes = all_routes(self._leader)
        suggestions = self._leader.services.suggestions
        found = [*map(suggestions.checked, await all_problems(self._leader, snapshot, routes))]
        problems, causes = [], []
        shared = by_cause(found)
        for problem in islice(convert_problems.problems(found, self._describe), _MAX_PROBLEMS):
            await turns.share()
            problems.append(self._marked(problem))
        for problem in islice(convert_problems.causes(shared, self._describe), _MAX_PROBLEMS):
            await turns.share()
            causes.append(self._marked(problem))
        links = []
        stages = {}
        for link in snapshot.links:
            scope = suggestions.scope_of(link.link, [topic.mirror for topic in link.topics])
            summary = _summary(link, scope, snapshot.at, engine.local_bootstrap_servers)
            summary.not_ready_reason = self._leader.readiness.not_ready_reason(link.link) if link.lag else ""
            if disaster := screens.disaster_of(self._leader, link, scope, snapshot.at):
                summary.disaster.CopyFrom(screens.disaster_message(disaster))
            if screen := screens.of_stage(self._leader, link, scope, disaster, snapshot.at):
                stages[link.link.name] = screen
            links.append(summary)
        message = v1.Status(
            engine=engine,
            problems=problems,
            problem_count=len(found),
            causes=causes,
            cause_count=len(shared),
            links=links,
            routes=[convert_routes.route(now, self._leader.state.links.get(now.route.link)) for now in routes],
        )
        return _MadeStatus(snapshot, message, stages)

    def _marked(self, problem: v1.Problem) -> v1.Problem:
        state = self._leader.state
        owner = state.mirrors.get(problem.name) if problem.kind == "mirror topic" else state.links.get(problem.link)
        problem.is_managed_by_terraform = owner is not None and owner.is_managed_by_terraform
        return problem

    async def history(self, request: v1.GetHistoryRequest) -> v1.History:
        """Return the measurements of all links, of one link, or of one mirror topic."""
        if request.mirror_topic:
            name = mirror_series(self._leader.state.mirror(request.mirror_topic, request.link).name)
        elif request.link:
            name = link_series(self._leader.state.link(request.link).name)
        else:
            name = ALL
        async with self._leader.turns:
            return _history(self._leader.status.overview.samples.of(name))

    async def consumer_groups(self, request: v1.ListConsumerGroupsRequest) -> v1.ListConsumerGroupsResponse:
        """Return the consumer groups of a link, with the offsets that the engine has committed for them."""
        state = self._leader.state
        link = self._leader.state.link(request.link)
        mirrors = {mirror.name: mirror for mirror in state.mirrors_of(link.name)}
        if request.mirror_topic:
            mirrors = {request.mirror_topic: state.mirror(request.mirror_topic, link.name)}
        async with self._leader.turns as turns:
            response = await self._describe_groups(await _groups_on(state, mirrors, turns), turns)
        syncs = [flow.offset_sync for flow in self._leader.local_worker[link.name].flows]
        for group in response.groups:
            topics = {offset.mirror_topic for offset in group.offsets}
            ages = (age for sync in syncs if (age := sync.age(group.name, topics)) is not None)
            group.offsets_age_ms = age_ms(max(ages, default=None))
            group.may_skip_records = any(sync.may_skip(group.name, topics) for sync in syncs)
        return response

    async def _describe_groups(
        self, groups: Mapping[str, Sequence[tuple[str, SyncedGroup]]], turns: CallerTurns
    ) -> v1.ListConsumerGroupsResponse:
        response = v1.ListConsumerGroupsResponse(group_count=len(groups))
        ends: dict[str, Mapping[int, int]] = {}
        offsets = 0
        for name in sorted(groups)[:_MAX_GROUPS]:
            await turns.share()
            offsets += sum(len(record.written) for _, record in groups[name])
            if offsets > _MAX_OFFSETS and response.groups:
                break
            group = response.groups.add(name=name)
            for topic, record in sorted(groups[name], key=lambda found: found[0]):
                if topic not in ends:
                    statuses = self._leader.coordinator.processes.statuses(topic)
                    ends[topic] = {index: status.log_end for index, status in statuses.items()}
                for index, marks in sorted(record.written.items()):
                    committed, end = marks[-1][0], ends[topic].get(index, -1)
                    lag = max(end - committed, 0) if end >= 0 else -1
                    group.offsets.add(mirror_topic=topic, partition=index, committed_offset=committed, lag=lag)
        return response


async def all_problems(leader: Leader, snapshot: Snapshot, routes: Sequence[RouteNow]) -> list[Problem]:
    """Return all problems in an overview and on routes."""
    turns, found = (
        Turns(),
        [*leader.certificates.problems(), *leader.sides.problems(), *leader.services.accounts.problems()],
    )
    coordinator = leader.coordinator
    engine = EngineStatus(
        snapshot,
        _warnings(leader),
        coordinator.lost_processes(),
        coordinator.not_joined(),
        coordinator.cut_off(),
        leader.why_no_lease(),
        coordinator.reached_by_others(),
        coordinator.is_moving,
    )
    for problem in find(engine, leader.permissions.missing, routes):
        await turns.share()
        if problem is not None:
            found.append(problem)
    return found


def _warnings(leader: Leader) -> list[str]:
    problems = (leader.state.problem, leader.coordinator.problem, leader.events.problem, leader.guard.problem)
    unknown = sorted(leader.coordinator.processes.remote_sites() - leader.state.links.keys())
    sites = (
        f'A process has remote_site.link = "{name}", but there is no such link, so it gets no work.' for name in unknown
    )
    return [*filter(None, problems), *sites]


async def _groups_on(
    state: View, mirrors: Mapping[str, MirrorTopic], turns: CallerTurns
) -> dict[str, list[tuple[str, SyncedGroup]]]:
    """Return the stored records of all groups on mirror topics, by the name of the group."""
    groups: dict[str, list[tuple[str, SyncedGroup]]] = defaultdict(list)
    for name, record in list(state.groups.items()):
        await turns.share()
        topic, _, group = name.partition("/")
        mirror = mirrors.get(topic)
        if mirror is not None and record.topic_id == mirror.topic_id and record.written:
            groups[group].append((topic, record))
    return groups


def _history(points: Sequence[tuple[int, Point]]) -> v1.History:
    history = v1.History()
    for at, point in points:
        measurement = history.measurements.add(
            lag_records=-1 if isnan(point.lag_records) else round(point.lag_records),
            lag_ms=-1 if isnan(point.lag_ms) else round(point.lag_ms),
            records_per_second=-1 if isnan(point.records_per_second) else point.records_per_second,
            bytes_per_second=-1 if isnan(point.bytes_per_second) else point.bytes_per_second,
        )
        measurement.time.FromMilliseconds(at)
    return history


def _summary(link: LinkNow, scope: LinkScope, now: int, local_servers: Sequence[str]) -> v1.LinkSummary:
    problem = next(iter(remote_responds.judge(LinkStatus(link, now))), None)
    live = [topic for topic in link.topics if topic.mirror.phase is not Phase.STOPPED]
    mirrors = [topic.mirror for topic in link.topics]
    summary = v1.LinkSummary(
        name=link.link.name,
        state=v1.LinkState.Value(f"LINK_STATE_{link.entered.state}"),
        error_message=str(link.error or "") if link.entered.state in (LinkState.UNAVAILABLE, LinkState.FAILED) else "",
        mirror_topics=Counter(str(topic.entered.state) for topic in link.topics),
        directions=Counter(str(topic.mirror.direction) for topic in live),
        shown_state=problem.state if problem is not None else link.entered.state,
        failover=_failover(link),
        copy_progress=copy_progress(link.copy) if link.copy else None,
        idle_reason=idle_reason(link.link, mirrors),
        without_effect=link.without_effect,
        records_per_second=link.records_per_second,
        bytes_per_second=link.bytes_per_second,
        slowed_partitions=sum(topic.slowed for topic in link.topics),
        bootstrap_servers=link.link.remote.bootstrap_servers,
    )
    if found := recovery(scope, local_servers):
        step = v1.NextStep(text=found.next_step, code=found.command)
        summary.recovery.CopyFrom(
            v1.Recovery(stage=found.stage, text=found.text, next_step=step, terraform=found.terraform)
        )
    if link.lag is not None:
        summary.lag.CopyFrom(mirror_lag(link.lag, now))
    return summary


def _failover(link: LinkNow) -> v1.FailoverSummary | None:
    """Describe the topics of a link that were failed over. None if there are none."""
    stopped = [topic for topic in link.topics if topic.mirror.phase is Phase.STOPPED]
    sources = [(topic, source) for topic in stopped if (source := topic.mirror.stopping.source_at_failover)]
    if not sources:
        return None
    sources.sort(key=lambda found: -found[1].failed_over_at)
    lost = combined(topic.mirror.missing_of(source) for topic, source in sources)
    summary = v1.FailoverSummary(
        mirror_topic_count=len(sources),
        missing_records=lost.records,
        source_is_mirror=any(topic.lag.source_is_mirror for topic, _ in sources),
    )
    summary.time.FromMilliseconds(sources[0][1].failed_over_at)
    return summary


def _wait_for_operations(status: v1.Status) -> None:
    """Replace the advice for links on which an operation is running. That is true only for one of its moments."""
    moves = [each for each in status.operations if each.kind != Verb.REPLAY]  # A replay must not hide a disaster.
    for running in (each for each in moves if each.state == v1.OPERATION_STATE_RUNNING):
        step = v1.NextStep(text=f"Wait. This is running: {running.title}.")
        for link in (link for link in status.links if link.name == running.link):
            link.ClearField("disaster")
        for link in (link for link in status.links if link.name == running.link and link.HasField("recovery")):
            link.recovery.CopyFrom(v1.Recovery(stage=link.recovery.stage, text=link.recovery.text, next_step=step))
            link.not_ready_reason = ""
