"""The engine leader of a story of recovery.

Its API, operations, commands, checks of `status` and state are real. The steps of mirror topics and the copying are
simulated with the real transitions. Estimates and the findings of the readiness check are scripted.
"""

import asyncio
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

from clusterlink_engine.api.methods import methods_of
from clusterlink_engine.base.aio import CallerTurns, now_ms
from clusterlink_engine.base.errors import Side
from clusterlink_engine.checks.certificate_watch import CertificateWatch
from clusterlink_engine.checks.copy_estimates import CopyEstimates
from clusterlink_engine.checks.readiness import Readiness, Report
from clusterlink_engine.checks.switchover import RouteChecks
from clusterlink_engine.coordination.coordinator import Coordinator
from clusterlink_engine.coordination.mirror_ends import MirrorEnds
from clusterlink_engine.core.events import LogState
from clusterlink_engine.leader.wiring import Leader
from clusterlink_engine.lifecycle.commands.links import Links
from clusterlink_engine.lifecycle.status import affected_groups
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic
from clusterlink_engine.lifecycle.status.copies import Copies
from clusterlink_engine.lifecycle.step import Step, alone
from clusterlink_engine.lifecycle.steps.storing import store_step, store_steps
from clusterlink_engine.lifecycle.steps.table import all_steps
from clusterlink_engine.lifecycle.write_guard import WriteGuard
from clusterlink_engine.model import spans, transitions
from clusterlink_engine.model.affected_group import AffectedGroup
from clusterlink_engine.model.copy_cost import CopyPath, Estimate, Limit
from clusterlink_engine.model.estimates import Estimated
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, Phase, Replacement
from clusterlink_engine.model.record_sets import Cause, RecordCount, total
from clusterlink_engine.model.routes import other_side, source_side
from clusterlink_engine.model.states import WriteGuardMethod, link_state
from clusterlink_engine.replication.status import NOTHING, PartitionStatus, copy_status_over
from clusterlink_engine.routes.clusters import RouteClusters
from clusterlink_engine.routes.stage import ClientCheck
from clusterlink_engine.runtime.flow import ClusterHandle
from clusterlink_engine.set_aside.compacted import NewestValues
from clusterlink_engine.set_aside.reading import RecordCounter
from clusterlink_engine.set_aside.replay import PageWriter
from clusterlink_engine.set_aside.topic import Contents
from clusterlink_engine.set_aside.writing import Slice
from clusterlink_engine.settings import Settings
from clusterlink_engine.state import records
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_proto.operations.table import Verb
from tests.transcript.recovery_clusters import RECORD_BYTES, responding, returning

_SETTINGS = {"local_cluster": {"bootstrap_servers": ["west:9092"], "name": "west"}}
_SET_TOPIC = TopicInfo("_sets", "sets", {}, 0)
_ZEROS = dict.fromkeys(PartitionStatus._fields, 0) | {"quota": "", "write_limit": -1, "waits_at": -1}


@dataclass
class Script:
    """Facts that a story sets."""

    is_guarded: bool = True
    is_copying: bool = True
    set_aside_obstacle: str = ""
    free_bytes: int | None = None
    bytes_per_second: float | None = 10_000
    has_markers: bool = True
    readiness: list = field(default_factory=list)
    before_failback: list = field(default_factory=list)
    switchover: list = field(default_factory=list)
    registry_doubts: dict = field(default_factory=dict)


class Engine:
    """One life of the engine leader. It begins with the records that the last one has stored."""

    can_encrypt = True

    def __init__(self, world):
        self._world = world
        stored = {key: records.decode(key, data) for key, data in world.stored.items()}
        self.state = StateStore(self, SimpleNamespace(has_leader=True), stored, "id", world.crashes.append)
        self._began_at = now_ms()
        set_topic = SimpleNamespace(
            obstacle=responding(lambda: world.script.set_aside_obstacle),
            free_bytes=responding(lambda: world.script.free_bytes),
            contents=returning(Contents(_SET_TOPIC, 0, spans.NO_END)),
            unwanted_readers=returning(""),
        )
        membership = Mock(cluster=world.clusters[Side.LOCAL], why_no_lease=str)
        parts = _Worker(world), None, membership, Mock(problem=""), Mock(), set_topic, CallerTurns()
        self.leader = leader = Leader(
            Settings.model_validate(_SETTINGS),
            self.state,
            *parts,
            about=Mock(),
            initial=None,
            instance_id="leader",
            end=world.crashes.append,
        )
        self.methods = {name: method for some in methods_of(leader).values() for name, method in some.items()}
        tasks = leader._tasks
        leader.reconciler.start()
        leader.routing.switchovers.reconciler.start()
        leader.operations.start()
        tasks.start("former sources", leader.status.former_sources.run())
        tasks.start("lost tails", leader._lost_tails.run())
        tasks.start("drills", leader.services.drills.run())
        tasks.start("lags", leader.status.lags.run())

    async def write(self, changes):
        """Store a transaction of the state."""
        await asyncio.sleep(0.01)
        await self._world.store({key: value and records.encode(key, value) for key, value in changes.items()})


class _Worker:
    """Stands for `LocalWorker`, and for the runtime of the one link."""

    is_started = True
    discoveries = ()
    gap_filling, gap_writes = None, ""

    def __init__(self, world):
        self._world = world
        self._flows = {direction: self._flow(direction) for direction in Direction}
        self.inbound, self.flows = self._flows[Direction.REMOTE_TO_LOCAL], self._flows.values()
        self.syncs = {}

    def _flow(self, direction):
        source, destination = (self._world.clusters[side] for side in _sides(direction))
        nothing = returning([])
        return SimpleNamespace(
            direction=direction,
            source=ClusterHandle(source, source, source),
            destination=ClusterHandle(destination, destination, destination),
            replication=SimpleNamespace(
                watch=SimpleNamespace(cluster=source), destination_watch=SimpleNamespace(cluster=destination)
            ),
            offset_sync=Mock(errors=(), settle=nothing, adopt=nothing),
            config_sync=Mock(sync_last=nothing),
        )

    def __getitem__(self, _link):
        return self

    find = __getitem__

    def flow(self, which):
        return self._flows[getattr(which, "direction", which)]

    @property
    def error(self):
        return self._world.clusters[Side.REMOTE].error

    def link_state(self, link):
        return link_state(paused=link.paused, is_reachable=self.error is None, is_another_cluster=False)

    def source_is_mirror(self, _mirror):
        return False

    def schema_sync(self, _link):
        return None

    def doubts(self, _name):
        return None


def _sides(direction):
    return source_side(direction), other_side(source_side(direction))


def topics_of(world, mirror):
    """Return the source and the mirror. One that does not exist is None."""
    source, destination = (world.clusters[side].by_name for side in _sides(mirror.direction))
    return source.get(mirror.source_topic), destination.get(mirror.name)


def copy(world):
    """Copy what the mirror topics lack, and the offsets of their groups."""
    state = world.engine.state
    if not world.clusters[Side.REMOTE].is_up or any(link.paused for link in state.links.values()):
        return
    for mirror in state.mirrors.values():
        source, own = topics_of(world, mirror)
        if mirror.phase not in MIRRORED or mirror.paused or state.failures(mirror) or source is None:
            continue
        world.heard[mirror.name] = len(source.log), now_ms()
        if world.script.is_copying:
            own.log += source.log[len(own.log) :]
            own.offsets |= {group: min(offset, len(own.log)) for group, offset in source.offsets.items()}


def _coordinator(world, state, *_, **__):
    began_at = now_ms()

    def statuses(name):
        mirror = state.mirrors.get(name)
        if mirror is None or mirror.phase not in (*MIRRORED, Phase.FINISHING) or name not in world.heard:
            return {}
        source, own = topics_of(world, mirror)
        source_end, heard_at = world.heard[name]
        written_at = source.written_at if source else 0
        known = {
            "log_state": LogState.COPYING.value,
            "log_end": len(own.log),
            "source_high_watermark": source_end,
            "heard_at": heard_at,
            "behind_since": written_at if len(own.log) < source_end else 0,
            "end_since": max(written_at, began_at),
            "end_has_moved": written_at >= began_at,
        }
        return {0: PartitionStatus(**_ZEROS | dict.fromkeys(("has_source", "has_sink", "asks_source"), True) | known)}

    async def wait_until(condition, _seconds):
        await asyncio.sleep(0.1)
        return condition()

    processes = SimpleNamespace(
        **dict.fromkeys(("stalls", "with_shards"), list),
        remote_sites=set,
        statuses=statuses,
        copy_statuses=lambda mirror, now: {"leader": copy_status_over(statuses(mirror.name).values(), now)},
        glance=lambda _: NOTHING,
        wait_until=wait_until,
        wait_until_stopped=returning(None),
        mirror_ends=MirrorEnds(lambda: 2),
    )
    return SimpleNamespace(
        **dict.fromkeys(("lost_processes", "not_joined", "cut_off"), list),
        processes=processes,
        reached_by_others=set,
        is_moving=False,
        problem="",
    )


class _Steps:
    """Steps of mirror topics. Only setting aside is the engine's own code."""

    def __init__(self, world, context, continuations, last_copies):
        self._world, self._state, self._flow = world, context.state, context.local_worker.flow
        self._continuations, self._last_copies = continuations, last_copies

    def table(self):
        def together(phase, step):
            async def run(mirrors):
                results = [await step(mirror) for mirror in mirrors]
                waits = next((result for result in results if isinstance(result, str)), None)
                if waits is None:
                    await store_steps(self._state, list(zip(mirrors, results, strict=True)))
                return {mirror.name: waits for mirror in mirrors}

            return Step(phase, run, lambda mirror: (mirror.joint_stop or mirror.name, mirror.stop), 0.1)

        return (
            together(Phase.CLEARING, self._clear),
            together(Phase.CREATING, self._create),
            together(Phase.CONTINUING, self._continue),
            together(Phase.PROMOTING, self._catch_up),
            together(Phase.FINISHING, self._finish),
            together(Phase.RELEASING, self._release),
            together(Phase.REVERSING, self._continue),
            alone(lambda mirror: mirror.is_restoring and mirror.phase is Phase.ACTIVE, self._end_restore),
            alone(_has_unsecured_ranges, self._last_copies.secure_ranges),
        )

    async def _clear(self, mirror):
        site, before = self._flow(mirror).destination, mirror.before
        topic = await site.topics.find(mirror.name)
        if topic is not None:
            is_undo = before.direction is mirror.direction
            verb, cause = (Verb.UNDO, Cause.UNDO) if is_undo else (Verb.RESTORE, Cause.RESTORE)
            found = (await self._continuations.of(before, verb)).found
            own = ClusterTopic(site, topic)
            await self._last_copies.secure(before, own, cause, found, found.ends, mirror.replacement.given_up)
            self._world.delete(site.cluster, mirror.name, given_up=mirror.replacement.given_up)
        return partial(transitions.cleared, source_topic_id=mirror.source_topic_id, partition_count=1)

    async def _create(self, mirror):
        cluster = self._flow(mirror).destination.cluster
        source, _ = topics_of(self._world, mirror)
        topic = await cluster.ask(mirror.name) or cluster.create(mirror.name, source.settings)
        desired = {"cleanup.policy": source.settings["cleanup.policy"], "message.timestamp.type": "CreateTime"}
        created = {"topic_id": topic.topic_id, "replication_factor": 1, "first_offsets": {}, "desired": desired}
        return partial(transitions.created, **created, seed=None)

    async def _continue(self, mirror):
        await self._flow(mirror).destination.cluster.ask()
        await self._last_copies.try_to_secure_ranges(mirror)
        source, own = topics_of(self._world, mirror)
        if mirror.replacement.fills_source:
            source.log += [None] * (len(own.log) - len(source.log))
        return partial(
            transitions.prepared,
            desired={"cleanup.policy": source.settings["cleanup.policy"], "message.timestamp.type": "CreateTime"},
        )

    async def _catch_up(self, mirror):
        source = await self._flow(mirror).source.cluster.ask(mirror.source_topic)
        _, own = topics_of(self._world, mirror)
        if len(own.log) < len(source.log):
            return "it is behind its source"
        if source.members and not mirror.stopping.options.is_held:
            return f"the group {min(source.members)} has members"
        return partial(transitions.caught_up, ends={0: len(own.log)}, warnings={})

    async def _finish(self, mirror):
        _, own = topics_of(self._world, mirror)
        return partial(transitions.finished, ends={0: len(own.log)}, leaderless=(), warnings={})

    async def _release(self, mirror):
        if mirror.is_being_reversed:
            return partial(transitions.turned, replication_factor=1, source_config={}, desired={}, warnings={})
        return transitions.released

    async def _end_restore(self, mirror):
        _, own = topics_of(self._world, mirror)
        if len(own.log) >= mirror.end_offsets.get(0, 0):
            await store_step(self._state, mirror, lambda stored: stored.changed(replacement=Replacement()))


def _has_unsecured_ranges(mirror):
    return mirror.phase is Phase.ACTIVE and (
        mirror.unsecured(mirror.topic_id) or mirror.unsecured(mirror.source_topic_id)
    )


async def _count(log, offsets):
    found = (await log.site.cluster.ask(log.topic.name)).records(offsets)
    failover = log.failover.get(0)
    newer = [record.written_at for record in found if failover and record.written_at > failover.at]
    newest = max((record.written_at for record in found), default=0)
    return RecordCount(len(found), len(found) * RECORD_BYTES, len(newer), max(newer, default=0), True, newest)


def _links(world, context, *_):
    state = context.state

    async def update(spec, _fields, *, validate_only):
        if not validate_only:
            await state.write(spec)

    async def set_paused(name, *, paused):
        return await state.change(state.links, name, lambda link: link.model_copy(update={"paused": paused}))

    return SimpleNamespace(update=update, set_paused=set_paused)


async def _estimate(world, planned):
    if not planned.topics:
        return None
    cluster = world.clusters[source_side(planned.direction)]
    if world.script.bytes_per_second is None or not cluster.is_up:
        return Estimated(None, ["No broker has reported the size of its logs."], len(planned.topics))
    topics = [cluster.by_name[name] for name in planned.topics]
    offsets = sum(max(len(topic.log) - planned.copied.get(topic.topic_id, {0: 0})[0], 0) for topic in topics)
    size = offsets * RECORD_BYTES
    seconds = size / world.script.bytes_per_second + planned.passes
    cost = Estimate(size, 0, seconds, 0, seconds, 0, Limit.BANDWIDTH_LIMIT, "", 0)
    return Estimated(cost, [], len(topics), CopyPath(has_markers=world.script.has_markers))


def _readiness(world, *_, **__):
    return SimpleNamespace(
        report=responding(lambda: Report(Mock(), world.script.readiness)),
        before_failback=responding(lambda: world.script.before_failback),
        not_ready_reason=lambda _: "",
    )


def _route_checks(world, *_):
    newcomers = SimpleNamespace(check=returning(ClientCheck(None, ())), warnings=lambda _: [])
    return SimpleNamespace(findings=responding(lambda: world.script.switchover), newcomers=newcomers)


def _guard(world, *_, **__):
    method = WriteGuardMethod.ACL if world.script.is_guarded else WriteGuardMethod.DETECTION_ONLY
    return SimpleNamespace(method=method, obstacle=lambda _: None, problem="")


def _slice_of(world, _topic, log, record_set, *_):
    async def write(wanted):
        tally = await _count(log, wanted)
        world.set_aside.setdefault(record_set.name, {}).update(
            (offset, log.site.cluster.by_name[log.topic.name].log[offset])
            for first, end in wanted[0]
            for offset in range(first, end)
        )
        written = {"kept_in": _SET_TOPIC.topic_id, "extents": ((0, 1),), "updated_at": now_ms()}
        written["created_at"] = record_set.created_at or now_ms()
        written["spans"] = spans.union(record_set.spans, wanted)
        if census := record_set.loss.census:
            lost = log.site.cluster.by_name[log.topic.name].records(spans.common(wanted, record_set.loss.offsets))
            transactional = census.transactional + sum(record.is_transactional for record in lost)
            census = census.model_copy(update={"records": census.records + len(lost), "transactional": transactional})
            written["loss"] = record_set.loss.model_copy(update={"census": census})
        return record_set.model_copy(update=written | {"tally": total([record_set.tally, tally])})

    return SimpleNamespace(write=write)


def _page_writer(world, state, sets, replay):
    """Append all lost records at once. They have no keys here, so a compacted topic gets all of them."""

    async def write():
        before = sets.get(replay.set_name)
        topic = await replay.target.site.cluster.ask(replay.target.topic.name)
        skips = replay.skips_transactions
        done = before.due(skips_transactions=skips)
        kept = world.set_aside[before.name]
        due = [kept[offset] for first, end in done[0] for offset in range(first, end) if kept[offset]]
        if skips or before.loss.plain_replayed:
            due = [record for record in due if record.is_transactional != skips]
        topic.log += [record for record in due if record not in topic.log]
        changes = {"skips_transactions": skips, "records": before.loss.records + len(due)}
        await state.write(before.with_loss(before.loss.model_copy(update=changes).after_page(done, 0, None)))

    return SimpleNamespace(write=write)


def _groups_of(world, mirrors, side, is_wanted):
    backlogs = {}
    for mirror in mirrors:
        topic = topics_of(world, mirror)[side]
        for group, offset in topic.offsets.items() if topic else ():
            if is_wanted(topic, group):
                backlogs[group] = backlogs.get(group, 0) + len(topic.log) - offset
    return [AffectedGroup(group, True, backlog, 1.0) for group, backlog in backlogs.items()]


async def _groups_with_members(world, _state, _worker, mirrors, _lags):
    return _groups_of(world, mirrors, 0, lambda topic, group: group in topic.members), ""


async def _copied_groups(world, _state, _worker, mirrors, _lags):
    return _groups_of(world, mirrors, 1, lambda *_: True)


def stand_ins(world):
    """Return the replacement of each part of the leader that needs brokers."""
    return {
        Coordinator: partial(_coordinator, world),
        all_steps: lambda context, *parts: _Steps(world, context, *parts[-2:]).table(),
        Links: partial(_links, world),
        Copies: lambda _: Mock(progress=dict),
        CopyEstimates: lambda *_: SimpleNamespace(of=partial(_estimate, world)),
        Readiness: partial(_readiness, world),
        RouteChecks: partial(_route_checks, world),
        RouteClusters: lambda *_: SimpleNamespace(refresh=returning(None)),
        CertificateWatch: lambda *_: Mock(problems=list),
        WriteGuard: partial(_guard, world),
        RecordCounter: lambda: SimpleNamespace(of=_count),
        Slice: partial(_slice_of, world),
        PageWriter: partial(_page_writer, world),
        NewestValues: lambda _sets, _set, topic_id, _: SimpleNamespace(topic_id=topic_id, catch_up=returning(True)),
        affected_groups.groups_with_members: partial(_groups_with_members, world),
        affected_groups.copied_groups: partial(_copied_groups, world),
    }
