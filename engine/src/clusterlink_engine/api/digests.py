"""Convert the facts of a disaster and of its operations to messages. Clients lay them out."""

from collections import Counter
from collections.abc import Iterable, Sequence

from clusterlink_engine.checks.facts.status import LinkStatus
from clusterlink_engine.checks.rules.status_links import remote_responds
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.status.overview import LinkNow, TopicNow
from clusterlink_engine.model import spans
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import RecordSet
from clusterlink_engine.model.record_totals import RecordTotal, missing
from clusterlink_engine.model.routes import Route
from clusterlink_engine.model.topic_settings import has_policy
from clusterlink_engine.operations.plan import OperationPlan
from clusterlink_engine.operations.scope import without_route
from clusterlink_proto import v1
from clusterlink_proto.operations.table import Verb

_MAX_NAMES = 3


def of_operation(leader: Leader, wanted: Operation, plan: OperationPlan, warnings: Iterable[str]) -> v1.Digest | None:
    """Return the facts of the failover, failback or undo of a link. `warnings` are those of earlier looks."""
    link, found, local = leader.state.links.get(wanted.link), plan.digest, leader.settings.local_cluster
    if link is None or not (wanted.row.is_for_link or wanted.kind is Verb.UNDO):
        return None
    source, topics = ([plan.topics.source_text], plan.topics.remarks()) if plan.topics else ([], [])
    texts = dict.fromkeys([*source, *plan.notes, *topics, *warnings, *plan.warnings, *found.remarks])
    message = v1.Digest(
        local_cluster_name=local.name,
        local_servers=local.servers_for_clients,
        remote_servers=link.remote.bootstrap_servers,
        topic_count=found.topic_count,
        records=_total(found.records),
        copied_again=found.copied_again[:_MAX_NAMES],
        copied_again_count=len(found.copied_again),
        returned_records=_total(found.returned_records),
        returned_group_count=found.returned_group_count,
        has_direct_clients=found.has_direct_clients,
        has_routes=found.has_routes,
        is_guarded=found.is_guarded,
        remarks=[text for text in texts if text and text not in found.details],
        next_step=v1.NextStep(text=found.next_step[0], code=found.next_step[1]),
    )
    if found.set_aside_until:
        message.set_aside_until.FromMilliseconds(found.set_aside_until)
    return message


def add_sets(leader: Leader, message: v1.Digest, sets: Sequence[RecordSet]) -> None:
    """Add what an operation has set aside."""
    kept, lost = Counter[str](), Counter[str]()
    for each in sets:
        kept[each.mirror_topic] += each.tally.records
        if not _is_compacted(leader, each.mirror_topic):  # A replay refuses these, such as the topic of a registry.
            lost[each.mirror_topic] += min(spans.size(each.to_replay), each.tally.records)
    message.records.MergeFrom(_total(RecordTotal(kept)) or v1.RecordTotal())
    message.to_replay.MergeFrom(_total(RecordTotal(lost, is_exact=False)) or v1.RecordTotal())
    if until := leader.sets.expires_at(min(each.created_at for each in sets)):
        message.set_aside_until.FromMilliseconds(until)


def _is_compacted(leader: Leader, name: str) -> bool:
    mirror = leader.state.mirrors.get(name)
    return mirror is not None and has_policy(mirror.desired, "compact")


def disaster(leader: Leader, link: LinkNow, routes: Sequence[Route], now: int) -> v1.Disaster | None:
    """Return the facts of a link whose source is down, or whose topics are failed over to the local cluster."""
    inbound = [topic for topic in link.topics if topic.mirror.direction is Direction.REMOTE_TO_LOCAL]
    outage = next(iter(remote_responds.judge(LinkStatus(link, now))), None)
    lags = {topic.mirror.name: topic.lag for topic in inbound if topic.mirror.phase is not Phase.STOPPED}
    if outage is not None and outage.code == "SOURCE_DOWN" and lags:
        message = v1.Disaster(stage="SOURCE_DOWN", records=_total(missing(lags, now)), cause=str(link.error or ""))
        if since := min(filter(None, (outage.since, message.records.as_of.ToMilliseconds())), default=0):
            message.since.FromMilliseconds(round(since))
        return message
    moved = [topic for topic in inbound if topic.mirror.phase is Phase.STOPPED and topic.mirror.stop is Verb.FAILOVER]
    return _failed_over(leader, link, moved, routes) if moved else None


def _failed_over(leader: Leader, link: LinkNow, topics: Sequence[TopicNow], routes: Sequence[Route]) -> v1.Disaster:
    mirrors = [topic.mirror for topic in topics]
    at = max((found.failed_over_at for each in mirrors if (found := each.stopping.source_at_failover)), default=0)
    readings = map(leader.status.former_sources.reading, mirrors)
    is_up = link.error is None and all(
        found is not None and found.read_at is not None and not found.error for found in readings
    )
    known = {topic.mirror.name: topic.former_source for topic in topics if topic.former_source}
    records = RecordTotal({name: found.records for name, found in known.items()}, is_exact=False)
    if not is_up:
        lags = {each.name: lag for each in mirrors if (lag := leader.status.lags.at_failover(each))}
        records = missing(lags, at)
        # The former source may have responded since the failover, and then shown more.
        records = records._replace(
            by_topic={**records.by_topic, **{name: each.records for name, each in known.items()}}
        )
    message = v1.Disaster(
        stage="FAILED_OVER",
        records=_total(records),
        is_source_up=is_up,
        is_source_written=any(found.is_growing for found in known.values()),
        has_direct_clients=bool(without_route(mirrors, routes)),
        can_fail_back=not link.link.topic_prefix and not all(each.renamed for each in mirrors),
    )
    if at:
        message.since.FromMilliseconds(at)
    return message


def _total(found: RecordTotal | None) -> v1.RecordTotal | None:
    if found is None:
        return None
    topics = sorted((entry for entry in found.by_topic.items() if entry[1]), key=lambda entry: (-entry[1], entry[0]))
    message = v1.RecordTotal(
        records=min(sum(found.by_topic.values()), 2**62) if found.is_known else -1,
        is_exact=found.is_exact,
        largest=[v1.TopicRecords(mirror_topic=name, records=count) for name, count in topics[:_MAX_NAMES]],
        topic_count=len(topics),
        caveat=found.caveat,
    )
    if found.as_of:
        message.as_of.FromMilliseconds(found.as_of)
    return message
