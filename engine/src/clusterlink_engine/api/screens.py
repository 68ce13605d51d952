"""Find the screens of `status`: for each link, that of its operation, of its disaster, or of its lost records."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import ClusterlinkError
from clusterlink_engine.base.printable import counted
from clusterlink_engine.checks.actions import FAILBACK
from clusterlink_engine.checks.facts.status import LinkStatus
from clusterlink_engine.checks.recovery import recovery
from clusterlink_engine.checks.rules.status_links import remote_responds
from clusterlink_engine.checks.screens import disasters, lost
from clusterlink_engine.checks.screens.disasters import Disaster
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.status.overview import LinkNow, Snapshot, TopicNow
from clusterlink_engine.model.lag import TopicLag
from clusterlink_engine.model.link_scope import LinkScope, without_route
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.lost_records import RecordStatus, deleted_at, having
from clusterlink_engine.model.mirrors import MirrorTopic, Phase, SourceAtFailover
from clusterlink_engine.model.record_totals import RecordTotal, missing
from clusterlink_engine.model.screens import Clusters, Screen
from clusterlink_engine.model.states import LinkState
from clusterlink_engine.operations.findings import ClientsRunning, awaited_topic
from clusterlink_engine.operations.runs import OperationRun
from clusterlink_engine.operations.words import screens
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb

_MAX_NAMES = 3

# Topics of a waiting failback that are looked at again, for the time of their last record.
_MAX_WATCHED = 20


def clusters_of(leader: Leader, link: Link) -> Clusters:
    """Return the names and addresses of both clusters of a link."""
    local = leader.settings.local_cluster
    return Clusters(local.name, local.servers_for_clients, link.remote.bootstrap_servers)


def disaster_of(leader: Leader, link: LinkNow, scope: LinkScope, now: int) -> Disaster | None:
    """Return the facts of a link whose source is down, or whose topics are in a drill or failed over to the local cluster."""
    inbound = [topic for topic in link.topics if topic.mirror.direction is Direction.REMOTE_TO_LOCAL]
    stopped = [topic for topic in inbound if topic.mirror.phase is Phase.STOPPED]
    drilled = [topic.mirror for topic in stopped if topic.mirror.is_in_drill]
    drill_since = min((mirror.failed_over_at for mirror in drilled), default=0)
    traces = leader.services.drills.traces(link.link.name) if drilled else None
    outage = next(iter(remote_responds.judge(LinkStatus(link, now))), None)
    if outage is not None and outage.code == disasters.SOURCE_DOWN:
        lags = {topic.mirror.name: topic.lag for topic in inbound if topic.mirror.phase is not Phase.STOPPED}
        for mirror in drilled:
            lags[mirror.name] = mirror.missing_of(leader.status.former_sources.during_drill(mirror, now))
        if lags:
            records = missing(lags, now)
            since = round(min(filter(None, (outage.since, records.as_of)), default=0))
            cause = str(link.error or "")
            outage_of = Disaster(disasters.SOURCE_DOWN, since, records, cause, drill_since=drill_since, traces=traces)
            return outage_of._replace(kept_until=_kept_until([topic.mirror for topic in inbound], lags, now))
    if moved := [topic for topic in stopped if topic.mirror.is_failed_over]:
        return _failed_over(leader, link, moved, scope)
    if not drilled:
        return None
    return Disaster(disasters.DRILL, drill_since, parts=leader.services.accounts.in_sets(link.link.name), traces=traces)


def _kept_until(mirrors: Sequence[MirrorTopic], lags: Mapping[str, TopicLag], now: int) -> int:
    """Return when the source may begin to delete records that are known to be missing. 0 for never."""
    ends = []
    for mirror in mirrors:
        if (lag := lags.get(mirror.name)) and lag.records:
            source = SourceAtFailover(failed_over_at=now, lag_ms=lag.milliseconds, heard_at=lag.heard_at)
            ends.append(deleted_at(source, mirror.desired | mirror.remote_config))
    return min(filter(None, ends), default=0)


def _failed_over(leader: Leader, link: LinkNow, topics: Sequence[TopicNow], scope: LinkScope) -> Disaster:
    mirrors = [topic.mirror for topic in topics]
    at = max(mirror.failed_over_at for mirror in mirrors)
    readings = map(leader.status.former_sources.reading, mirrors)
    is_watched = all(reading is not None and reading.is_watched for reading in readings)
    former_sources = {topic.mirror.name: topic.former_source for topic in topics if topic.former_source}
    # The state of the link follows a few seconds after the first new record.
    is_up = (link.error is None and is_watched) or any(source.is_written for source in former_sources.values())
    accounts = leader.services.accounts
    parts = [*accounts.at_former_sources(mirrors), *accounts.in_sets(link.link.name)]
    by_topic = lost.total(having(parts, RecordStatus.LEFT_BEHIND)).by_topic
    records = RecordTotal(by_topic, is_exact=False)
    if not is_up:  # Then it may have more.
        lags = {each.name: lag for each in mirrors if (lag := leader.status.lags.at_failover(each))}
        records = missing(lags, at)._replace(by_topic=by_topic)
    return Disaster(
        disasters.FAILED_OVER,
        at,
        records,
        is_source_up=is_up,
        is_source_down=link.error is not None and link.entered.state is not LinkState.FAILED,
        is_taken=bool(scope.taken_sources),
        former_sources=former_sources,
        has_direct_clients=bool(without_route(mirrors, scope.routes)),
        can_fail_back=FAILBACK.is_accepted(scope) and not all(each.renamed for each in mirrors),
        parts=parts,
    )


def of_stage(leader: Leader, link: LinkNow, scope: LinkScope, disaster: Disaster | None, now: int) -> Screen | None:
    """Return the screen of a link that is between a failover and the end of its failback, or has another disaster."""
    clusters = clusters_of(leader, link.link)
    stage = recovery(scope, clusters.local_servers)
    if disaster is not None:
        return disasters.screen(link.link.name, disaster, stage, clusters, now)
    if stage is not None and stage.stage in ("RESTORING", "REVERSED"):
        return disasters.reversed_link(link.link.name, stage, _lag_text(link), clusters)
    return None


async def of_all_links(leader: Leader, snapshot: Snapshot, stages: Mapping[str, Screen]) -> list[v1.Screen]:
    """Return the screens of all links. `stages` has the results of `of_stage`, which change only with the snapshot."""
    links = {link.link.name: link for link in snapshot.links}
    runs = {
        run.operation.link: run for run in leader.operations.unfinished() if run.operation.kind in screens.WITH_SCREENS
    }
    messages = []
    for name in sorted(links.keys() | {record_set.link for record_set in leader.sets.list()}):
        link = links.get(name)
        stage = stages.get(name)
        is_source_down = stage is not None and stage.kind == disasters.SOURCE_DOWN
        if link is not None and name in runs and not is_source_down:
            screen: Screen | None = await _of_operation(leader, link, runs[name])
        elif stage is not None and stage.kind != disasters.REVERSED:
            screen = stage
        else:  # Applications may stay on the local cluster for long.
            screen = _of_lost_records(leader, name, link, is_reversed=stage is not None) or stage
        if screen is not None:
            messages.append(screen_message(screen, clusters_of(leader, link.link) if link else None, name))
    return messages


async def _of_operation(leader: Leader, link: LinkNow, run: OperationRun) -> Screen:
    plan = run.plan
    if isinstance(running := plan.status, ClientsRunning):  # It has not looked since its user left.
        topics = await leader.services.descriptions.of(running.topics[:_MAX_WATCHED])
        latest = max([running.last_write_at, *(topic.last_write_at for topic in topics.values())])
        plan = replace(plan, status=replace(running, last_write_at=latest))
    scene = screens.Scene(run.operation, plan, clusters_of(leader, link.link), now_ms())
    return screens.in_progress(scene, _lag_text(link), _standstill(leader, link, run))


def _standstill(leader: Leader, link: LinkNow, run: OperationRun) -> screens.Standstill | None:
    """Return what keeps an operation from going on. None while it makes progress."""
    if run.operation.kind in (Verb.FAILBACK, Verb.UNDO):
        paused = [topic.mirror.name for topic in link.topics if topic.mirror.paused and topic.mirror.is_restoring]
        if link.link.paused or paused:
            return screens.Standstill(link.link.paused, paused)
    topic = awaited_topic(run.plan.status)
    has_error = any(isinstance(obstacle, ClusterlinkError) for obstacle in leader.reconciler.obstacles(topic))
    return screens.Standstill(topic=topic) if has_error or run.stands_still else None


def _of_lost_records(leader: Leader, name: str, link: LinkNow | None, *, is_reversed: bool) -> Screen | None:
    state = str(link.entered.state) if link else "DELETED"
    if link and is_reversed:
        state = f"RUNS AT {clusters_of(leader, link.link).local}"
    if link and link.lag and link.lag.heard_at:
        state += f", {_lag_text(link)}"
    return lost.screen(name, state, leader.services.accounts.in_sets(name))


def _lag_text(link: LinkNow) -> str:
    if link.lag is None or not link.lag.heard_at:
        return "behind by an unknown amount"
    return f"{counted(link.lag.records, 'record')} behind"


def screen_message(screen: Screen, clusters: Clusters | None, link: str = "") -> v1.Screen:
    """Convert a screen. `clusters` is None for a link that was deleted."""
    named = clusters.named if clusters else str
    rows = (v1.ScreenRow(label=row.label, text=named(row.text), command=row.command) for row in screen.rows)
    return v1.Screen(headline=screen.headline, rows=rows, link=link, kind=screen.kind)


def disaster_message(disaster: Disaster) -> v1.Disaster:
    """Convert the facts of a disaster."""
    message = v1.Disaster(
        stage=disaster.stage,
        records=_record_total(disaster.all_records),
        cause=disaster.cause,
        is_source_up=disaster.is_source_up,
        is_source_written=bool(disaster.written),
        has_direct_clients=disaster.has_direct_clients,
        can_fail_back=disaster.can_fail_back,
    )
    if disaster.since:
        message.since.FromMilliseconds(disaster.since)
    return message


def _record_total(total: RecordTotal | None) -> v1.RecordTotal | None:
    """Convert a number of records."""
    if total is None:
        return None
    topics = sorted((entry for entry in total.by_topic.items() if entry[1]), key=lambda entry: (-entry[1], entry[0]))
    message = v1.RecordTotal(
        records=min(sum(total.by_topic.values()), 2**62) if total.is_known else -1,
        is_exact=total.is_exact,
        largest=[v1.TopicRecords(mirror_topic=name, records=count) for name, count in topics[:_MAX_NAMES]],
        topic_count=len(topics),
        caveat=total.caveat,
    )
    if total.as_of:
        message.as_of.FromMilliseconds(total.as_of)
    return message
