"""Consumer groups that a promote, reverse or failover concerns, for their previews."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping

from clusterlink_engine.admin.topics import Topics
from clusterlink_engine.base.aio import Turns
from clusterlink_engine.base.errors import KafkaError
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.lifecycle.status.group_activity import Backlogs, working_groups
from clusterlink_engine.model import diverged
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.filters import select
from clusterlink_engine.model.lag import PartitionLag
from clusterlink_engine.model.links import Link
from clusterlink_engine.model.mirrors import MirrorTopic, by_flow
from clusterlink_engine.state.view import View
from clusterlink_engine.sync.source_offsets import group_prefix

# Time limit for asking a source. An operator waits for the preview.
_ASK_SECONDS = 5.0

LagsByTopic = Mapping[str, Mapping[int, PartitionLag]]


async def groups_with_members(
    view: View, local_worker: LocalWorker, mirrors: Collection[MirrorTopic], lags: LagsByTopic
) -> tuple[list[AffectedGroup], str]:
    """Return the groups that have members on the sources of mirror topics, and why some may be missing."""
    found: list[AffectedGroup] = []
    error = ""
    for some in by_flow(mirrors).values():
        flow, sync = local_worker.flow(some[0]), view.links[some[0].link].consumer_offset_sync
        source, failure = flow.source, flow.replication.watch.error
        ends = {
            mirror.source_topic: {index: lag.source_end for index, lag in lags[mirror.name].items()} for mirror in some
        }
        try:
            backlogs = {} if failure else await asyncio.wait_for(_backlogs(source.topics, ends), _ASK_SECONDS)
        except KafkaError as refusal:
            error = str(refusal)
        except TimeoutError:
            error = f"The {source.cluster.side} cluster did not respond within {_ASK_SECONDS:g} s."
        else:
            error = str(failure or error)
            synced = set(select(sync.selection, backlogs) if sync.enable else ())
            found += [AffectedGroup(name, name in synced, records) for name, records in backlogs.items()]
    return found, error


async def _backlogs(source: Topics, ends: Mapping[str, Mapping[int, int]]) -> dict[str, int]:
    activities = await Backlogs(source).of(await working_groups(source.cluster, None, ends), ends, {})
    return {
        group.name: sum(group.backlog.values()) if all(map(ends.get, group.offsets)) else -1 for group in activities
    }


async def copied_groups(
    view: View, local_worker: LocalWorker, mirrors: Collection[MirrorTopic], lags: LagsByTopic
) -> list[AffectedGroup]:
    """Return the groups whose offsets were copied to mirror topics, with what they process again after a failover."""
    found: list[AffectedGroup] = []
    turns = Turns()
    for some in by_flow(mirrors).values():
        ids, sync = {mirror.name: mirror.topic_id for mirror in some}, local_worker.flow(some[0]).offset_sync
        repeated: defaultdict[str, list[int]] = defaultdict(list)
        ranges, misread = {mirror.name: mirror.visible_ranges for mirror in some if mirror.diverged}, Counter[str]()
        committed, used = Counter[str](), defaultdict[str, list[str]](list)
        link, own = view.links[some[0].link], sync.ages.with_own_offsets(ids)
        synced = _selected(link, {*own, *(key.partition("/")[2] for key in view.groups)})
        for key, record in list(view.groups.items()):
            await turns.share()
            topic, _, group = key.partition("/")
            if ids.get(topic) != record.topic_id or not record.written:
                continue
            if group in synced and sync.is_gone(group, topic):
                continue
            used[group].append(topic)
            if topic in ranges:
                stored = {index: min(marks)[0] for index, marks in record.written.items()}
                ends = {index: lag.source_end for index, lag in lags[topic].items()}
                misread[group] += diverged.ahead_of(ranges[topic], sync.ages.at_source(group, topic) or stored, ends)
            if sync.is_idle(group, topic):
                repeated[group].append(0)
            else:
                # The last stored commit may not have arrived, and a partition without one is read from its start.
                copied = sync.ages.offsets(group, topic) or {
                    index: min(marks)[0] for index, marks in record.written.items()
                }
                repeated[group] += [max(lag.mirror_end - copied.get(index, 0), 0) for index, lag in lags[topic].items()]
                committed[group] += _between(copied, sync.ages.at_source(group, topic), lags[topic])
                if copied.keys() - lags[topic].keys():
                    repeated[group].append(-1)
        for group, behind in own.items():
            repeated[group].append(behind)
            committed[group] += behind
        for group, counts in sorted(repeated.items()):
            records = -1 if -1 in counts else sum(counts)
            # What the sync has last seen of a group that it no longer copies may be out of date.
            skips = (
                (sync.may_skip(group, used[group]), sync.ages.skipped(group, ids)) if group in synced else (False, 0)
            )
            age = sync.age(group, ids)
            affected = AffectedGroup(group, group in synced, records, age, *skips, misread[group], committed[group])
            found.append(affected._replace(behind=own.get(group, 0)))
    return found


def _selected(link: Link, groups: Collection[str]) -> set[str]:
    """Return those groups on the cluster of the mirror whose offsets a link copies."""
    sync, prefix = link.consumer_offset_sync, group_prefix(link)
    names = {group.removeprefix(prefix): group for group in groups}
    return {names[name] for name in select(sync.selection, names)} if sync.enable else set()


def _between(copied: Mapping[int, int], at_source: Mapping[int, int], lags: Mapping[int, PartitionLag]) -> int:
    """Return how many offsets of a mirror lie between the copied offsets of a group and its newer ones at the source."""
    known = at_source.keys() & copied.keys() & lags.keys()
    return sum(max(min(at_source[index], lags[index].mirror_end) - copied[index], 0) for index in known)
