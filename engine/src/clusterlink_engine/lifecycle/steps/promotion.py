"""Find the moment at which a promote or reverse loses nothing: the step of the phase PROMOTING.

One round judges all such mirror topics of a link and direction, because applications connect them. It reads the log
ends of the sources first and last. If they have not changed, everything that it has found out in between was true at
one moment: the mirrors had all records, the groups had processed them, and their offsets were copied.
"""

import asyncio
import logging
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from math import inf

from clusterlink_engine.admin.open_transactions import described, open_transactions
from clusterlink_engine.base.aio import all_of
from clusterlink_engine.base.errors import KafkaError, NotLeadingError
from clusterlink_engine.base.printable import duration, some_of
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.diverged_ranges import groups_before_range
from clusterlink_engine.lifecycle.status.group_activity import Backlogs, working_groups
from clusterlink_engine.lifecycle.status.missing_offsets import missing_offsets
from clusterlink_engine.lifecycle.step import Waits
from clusterlink_engine.lifecycle.steps.producer_blocks import ProducerBlocks
from clusterlink_engine.lifecycle.steps.rounds import Round
from clusterlink_engine.lifecycle.steps.storing import Change, store_steps
from clusterlink_engine.model import transitions
from clusterlink_engine.model.applications import GroupVerdict, GroupWatch
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, Phase
from clusterlink_engine.model.names import holds_schemas
from clusterlink_engine.model.properties import GROUP_WAIT_MS, OFFSET_WAIT_MS, value_of
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.switchovers import late_write
from clusterlink_engine.replication.status import silence_of
from clusterlink_engine.schemas.coverage import lacks_schemas
from clusterlink_engine.sync.task import task_error
from clusterlink_engine.wire.error_codes import Code, broker_error

log = logging.getLogger(__name__)

# Time for which a promote repeats the syncs of settings and offsets that a cluster rejects.
_SYNC_SECONDS = 10.0

# Time for which a round waits for a poll of the schema registries. Later rounds use its result.
_SCHEMA_SECONDS = 2.0

# Maximum number of errors of one kind that a warning quotes.
_MAX_QUOTED = 5

# Producers are blocked when the mirror lags by at most this number of offsets. While they write, the mirror may
# never have all records.
_BLOCK_OFFSETS = 10_000

# Time without new records at a blocked source, because very small batches pass the block.
_BLOCKED_QUIET_SECONDS = 1.0

# Times for a reverse, during which producers have no topic to write to: how long it waits for groups, how long it blocks
# producers if it cannot continue, and how long it releases them then.
_GROUPS_SECONDS, _LONGEST_SECONDS, _SUSPENDED_SECONDS = 10.0, 15.0, 5.0

# Producers count as stopped after a silence of this length, and as working when they have written for as long.
_SILENCE_SECONDS = 1.0

# What is known of groups is forgotten after this time without a promote.
_FORGET_SECONDS = 60.0

WITHOUT_OFFSETS = "To go on without them, repeat the command with --ignore-groups."

_BLOCKED_AT_ONCE, _TURN_SECONDS = 250, 5.0
_WAITS_FOR_TURN = f"it waits for its turn, because the producers of {_BLOCKED_AT_ONCE} topics are blocked"

_BLOCKING = "producers at the source are being blocked"
_WRITING = "producers are still writing to the source"

Ends = Mapping[str, dict[int, int]]
"""Log ends of the sources, by mirror topic and partition."""


def _now() -> float:
    return asyncio.get_running_loop().time()


@dataclass(slots=True)
class _Progress:
    """What this process knows of one promote or reverse. Times are on the clock of the event loop.

    Attributes:
        ends: Log ends of the source when they were last read.
        ends_seen_at: Time at which they were first read with these values.
        quiet_since: Time of their last change, or of the first round.
        is_live: Whether they have changed.
        writing_since: Time since which they have changed without a longer silence.
        began_at: Time of the first round.
        failing_since: Time since which a check has failed that is only repeated for a while, by its name.
        warnings: Errors of the last syncs.
        blocked_since: Time at which producers were blocked. None if they are not.
        block_after: Earliest time at which they may be blocked again.
        lacks_offsets: Whether the last sync has left out offsets of groups.
    """

    ends: Mapping[int, int] = field(default_factory=dict)
    ends_seen_at: float = 0.0
    quiet_since: float = field(default_factory=_now)
    is_live: bool = False
    writing_since: float = 0.0
    began_at: float = field(default_factory=_now)
    failing_since: dict[str, float] = field(default_factory=dict)
    warnings: dict[MirrorWarning, str] = field(default_factory=dict)
    blocked_since: float | None = None
    block_after: float = 0.0
    lacks_offsets: bool = False

    @property
    def keeps_arriving(self) -> bool:
        """Whether producers are still at work. One late record does not show that."""
        return self.is_live and _now() - self.quiet_since < _SILENCE_SECONDS <= self.quiet_since - self.writing_since

    def is_blocked_for(self, seconds: float) -> bool:
        """Return whether producers have been blocked for longer than this."""
        return self.blocked_since is not None and _now() - self.blocked_since > seconds

    def may_retry(self, check: str) -> bool:
        """Note that a check has failed, and return whether to wait for it."""
        return _now() - self.failing_since.setdefault(check, _now()) < _SYNC_SECONDS


@dataclass(slots=True)
class _Groups:
    """What is known of the groups at one source, and the time at which they were last judged."""

    backlogs: Backlogs
    watch: GroupWatch = field(default_factory=GroupWatch)
    judged_at: float = 0.0


class Promotion:
    """Step of mirror topics in the phase PROMOTING."""

    def __init__(self, context: LeaderContext, blocks: ProducerBlocks) -> None:
        self._context = context
        self._state, self._local_worker, self._processes = context
        self._blocks = blocks
        self._progress: defaultdict[str, _Progress] = defaultdict(_Progress)
        self._groups: dict[tuple[str, Direction], _Groups] = {}
        context.state.listeners.append(self._forget)

    async def catch_up(self, mirrors: Sequence[MirrorTopic]) -> Waits:
        """Start to finish those mirror topics of one link and direction that are ready, and return what the others wait for.

        Raises:
            KafkaError: The source does not respond.
            StateError: Nothing was stored.
        """
        if await self._cancel_hopeless(mirrors):
            return {}
        this = Round(mirrors)
        overdue = [
            mirror
            for mirror in mirrors
            if mirror.is_being_reversed or self._progress[mirror.name].lacks_offsets
            if self._progress[mirror.name].is_blocked_for(_LONGEST_SECONDS)
        ]
        await this.ask(overdue, self._suspend_block)
        ends = await this.ask(mirrors, self._source_ends)
        this.delay_if(
            lambda mirror: self._missing(mirror, ends, may_block=mirror.needs_block) or self._too_recent(mirror)
        )
        with_ranges = [
            mirror for mirror in this.ready if mirror.diverged and not mirror.stopping.options.ignores_groups
        ]
        this.delay(await this.ask(with_ranges, partial(groups_before_range, self._context)))
        verdict = await self._judge_groups(this, mirrors, ends)
        this.delay_if(lambda mirror: self._working_group(mirror, verdict, may_block=mirror.needs_block))
        self._await_output(this, mirrors, ends)
        await self._await_schema_topic(this, mirrors[0])
        await self._await_schema_sync(this, self._registries_checked_since)
        await self._block_producers(this)
        this.delay_if(lambda mirror: self._missing(mirror, ends) or self._working_group(mirror, verdict))
        await self._await_transactions(this)
        this.delay(await this.ask(this.ready, self._last_syncs, waits_for_all=True))
        this.delay_if(lambda mirror: late_write(self._state.routes.values(), mirror, ends[mirror.name]))
        await self._await_schema_sync(this, lambda mirror: self._progress[mirror.name].ends_seen_at)
        await self._check_unchanged(this, mirrors, ends, verdict)

        def caught_up(mirror: MirrorTopic) -> Change:
            settings = self._local_worker.flow(mirror).config_sync.source_settings(
                self._state.mirrors.get(mirror.name, mirror)
            )
            warnings = self._warnings(mirror, verdict)
            return partial(transitions.caught_up, ends=ends[mirror.name], warnings=warnings, source_settings=settings)

        if this.ready:
            await store_steps(self._state, [(mirror, caught_up(mirror)) for mirror in this.ready])
        return this.waits

    async def _cancel_hopeless(self, mirrors: Sequence[MirrorTopic]) -> bool:
        """Cancel the operations that can never be completed, and return whether there were any."""
        # A failed partition will never have all records. The state shows why, and a failover is still possible.
        failed = {mirror.name for mirror in mirrors if self._state.failures(mirror)}
        sizes = Counter(mirror.joint_stop for mirror in mirrors if mirror.name not in failed)
        hopeless = [
            mirror
            for mirror in mirrors
            if mirror.name in failed or (mirror.joint_stop and sizes[mirror.joint_stop] < mirror.joint_stop.size)
        ]
        if hopeless:
            for name in await store_steps(self._state, [(mirror, transitions.abandoned) for mirror in hopeless]):
                why = (
                    "a partition has failed" if name in failed else "a topic that was to stop together with it has left"
                )
                log.warning("the promote or reverse of mirror topic %s was cancelled, because %s", name, why)
        return bool(hopeless)

    def _forget(self, changes: Mapping[str, Stored | None]) -> None:
        for key, record in changes.items():
            if key.startswith("mirror/") and not (isinstance(record, MirrorTopic) and record.phase is Phase.PROMOTING):
                self._progress.pop(key.partition("/")[2], None)

    # Records.

    async def _source_ends(self, mirror: MirrorTopic) -> dict[int, int]:
        topics = self._local_worker.flow(mirror).source.topics
        topic = await topics.described(mirror.source_topic)
        if topic is not None and topic.error not in (Code.NONE, Code.UNKNOWN_TOPIC_OR_PARTITION):
            raise broker_error(topic.error, f'Metadata of the topic "{topic.name}"', topics.cluster.side)
        if topic is None or topic.error or topic.topic_id != mirror.source_topic_id:
            raise NotLeadingError(f'The source topic "{mirror.source_topic}" does not exist any more.')
        ends, progress = await topics.log_ends(topic), self._progress[mirror.name]
        if progress.ends and ends != progress.ends:
            if not progress.is_live or _now() - progress.quiet_since > _SILENCE_SECONDS:
                progress.writing_since = _now()
            progress.quiet_since, progress.is_live = _now(), True
        if ends != progress.ends:
            progress.ends, progress.ends_seen_at = ends, _now()
        return ends

    def _missing(self, mirror: MirrorTopic, ends: Ends, *, may_block: bool = False) -> str | None:
        """Return which records a mirror topic lacks. With `may_block`, a few do not count."""
        if self._state.links[mirror.link].paused:
            return "the link is paused"
        statuses = self._processes.statuses(mirror.name)
        text, count = missing_offsets(mirror.partition_count, statuses, ends[mirror.name])
        return None if may_block and 0 < count <= _BLOCK_OFFSETS else text

    async def _await_schema_topic(self, this: Round, example: MirrorTopic) -> None:
        """Delay all until the link has the schemas of their records. These were registered before the ends were read."""
        for schemas in self._state.mirrors_of(example.link) if this.ready else ():
            if (
                holds_schemas(schemas.source_topic)
                and schemas.direction is example.direction
                and schemas.phase in MIRRORED
            ):
                topics = self._local_worker.flow(schemas).source.topics
                if (topic := await topics.find(schemas.source_topic)) is not None:
                    statuses, ends = self._processes.statuses(schemas.name), await topics.log_ends(topic)
                    if lacking := missing_offsets(schemas.partition_count, statuses, ends)[0]:
                        text = f'"{schemas.name}" may lack the schemas of its records: {lacking}'
                        this.delay({mirror.name: text for mirror in this.ready if mirror.name != schemas.name})

    async def _await_schema_sync(self, this: Round, since: Callable[[MirrorTopic], float]) -> None:
        """Delay mirror topics until a poll of the registries has copied their schemas, and has begun after some time."""
        ready = this.ready
        sync = self._local_worker.schema_sync(ready[0].link) if ready else None
        if sync is not None:
            seen_at = {mirror.source_topic: since(mirror) for mirror in ready}
            lacking = await sync.lacking(ready[0].direction, seen_at, _SCHEMA_SECONDS)
            this.delay_if(lambda mirror: lacks_schemas(lacking.get(mirror.source_topic)))

    def _registries_checked_since(self, mirror: MirrorTopic) -> float:
        """Return the time after which the registries must have worked, so that producers are not blocked in vain."""
        # A switchover has checked them before its write stall.
        return -inf if mirror.stopping.options.is_held else self._progress[mirror.name].began_at

    def _too_recent(self, mirror: MirrorTopic) -> str | None:
        """Return why the source has not been quiet for as long as the user wants."""
        wanted, quiet = mirror.stopping.options.quiet_ms / 1000, _now() - self._progress[mirror.name].quiet_since
        if quiet >= wanted:
            return None
        return f"the source has to be quiet for {duration(wanted)}, and has been for {duration(quiet)}"

    async def _check_unchanged(
        self, this: Round, mirrors: Sequence[MirrorTopic], ends: Ends, verdict: GroupVerdict
    ) -> None:
        """Delay the mirror topics for which records have arrived during the round."""
        if not this.ready:
            return
        inputs = [mirror for mirror in mirrors if mirror.source_topic in verdict.inputs and mirror.name in ends]
        after = await this.ask({mirror.name: mirror for mirror in (*this.ready, *inputs)}.values(), self._source_ends)
        this.delay_if(
            lambda mirror: _WRITING if after[mirror.name] != ends[mirror.name] else self._still_written(mirror)
        )
        if fed := [mirror.source_topic for mirror in inputs if after.get(mirror.name) != ends[mirror.name]]:
            text = f"groups at the source are getting new records in {some_of(fed, 3)}"
            this.delay_if(lambda mirror: None if self._ignores_groups(mirror) else text)

    def _still_written(self, mirror: MirrorTopic) -> str | None:
        """Return a reason to wait if a blocked source was written a moment ago."""
        if not mirror.needs_block or mirror.stopping.options.is_held:
            return None
        progress = self._progress[mirror.name]
        _, last_write = silence_of(self._processes.statuses(mirror.name).values())
        quiet = min(
            time.time() - last_write / 1000, _now() - progress.quiet_since if progress.is_live else float("inf")
        )
        return _BLOCKING if quiet < _BLOCKED_QUIET_SECONDS else None

    # Consumer groups.

    async def _judge_groups(self, this: Round, mirrors: Sequence[MirrorTopic], ends: Ends) -> GroupVerdict:
        link, flow = self._state.links[mirrors[0].link], self._local_worker.flow(mirrors[0])
        waiting = [mirror for mirror in this.ready if not mirror.stopping.options.ignores_groups]
        if not link.consumer_offset_sync.enable or not waiting:
            return GroupVerdict()
        followed = {
            mirror.source_topic: mirror.name
            for mirror in self._state.mirrors_of(link.name)
            if mirror.direction is flow.direction and mirror.phase in MIRRORED
        }
        try:
            positions = await working_groups(flow.source.cluster, link.consumer_offset_sync.group_filters, followed)
        except KafkaError as error:
            affected = [mirror for mirror in waiting if not self._ignores_groups(mirror)]
            this.delay({mirror.name: error for mirror in affected if self._progress[mirror.name].may_retry("groups")})
            text = f"It is unknown whether consumer groups were still working at the source. {error}"
            return GroupVerdict(warnings={mirror.source_topic: text for mirror in waiting})
        for mirror in waiting:
            self._progress[mirror.name].failing_since.pop("groups", None)
        if not positions:
            return GroupVerdict()
        groups = self._groups.get((link.link_id, flow.direction))
        if (
            groups is None
            or _now() - groups.judged_at > _FORGET_SECONDS
            or groups.backlogs.topics is not flow.source.topics
        ):
            groups = self._groups[link.link_id, flow.direction] = _Groups(Backlogs(flow.source.topics))
        exact = {mirror.source_topic: ends[mirror.name] for mirror in mirrors if mirror.name in ends}
        others = list(set().union(*positions.values()) - exact.keys())
        rough = dict(zip(others, await all_of(self._rough_ends(followed[topic]) for topic in others), strict=True))
        timeout = value_of(link.config, GROUP_WAIT_MS) / 1000
        activities, groups.judged_at = await groups.backlogs.of(positions, exact, rough), _now()
        return groups.watch.judge(
            activities,
            {mirror.source_topic for mirror in mirrors},
            recent={mirror.source_topic for mirror in mirrors if self._silent_seconds(mirror) < timeout},
            live={mirror.source_topic for mirror in mirrors if self._progress[mirror.name].keeps_arriving},
            now=_now(),
            timeout=timeout,
        )

    async def _rough_ends(self, name: str) -> Mapping[int, int]:
        """Return recent log ends of the source of a mirror topic that is not being promoted."""
        mirror, statuses = self._state.mirrors.get(name), self._processes.statuses(name)
        known = {index: status.source_high_watermark for index, status in statuses.items() if status.is_copying}
        if mirror is not None and len(known) < mirror.partition_count:  # It is paused, or has failed.
            topics = self._local_worker.flow(mirror).source.topics
            with suppress(KafkaError):
                if (topic := await topics.find(mirror.source_topic)) is not None:
                    return await topics.log_ends(topic)
        return known

    def _silent_seconds(self, mirror: MirrorTopic) -> float:
        return time.time() - silence_of(self._processes.statuses(mirror.name).values()).since / 1000

    def _ignores_groups(self, mirror: MirrorTopic) -> bool:
        is_overdue = mirror.is_being_reversed and self._progress[mirror.name].is_blocked_for(_GROUPS_SECONDS)
        return mirror.stopping.options.ignores_groups or is_overdue

    def _working_group(self, mirror: MirrorTopic, verdict: GroupVerdict, *, may_block: bool = False) -> str | None:
        """Return the group that a mirror topic waits for. With `may_block`, only a group that can finish counts.

        The block would end an application that is working off a backlog, because it cannot write its results.
        """
        is_pointless = may_block and (mirror.source_topic in verdict.futile or bool(mirror.producer_block))
        return None if is_pointless or self._ignores_groups(mirror) else verdict.waits.get(mirror.source_topic)

    def _warnings(self, mirror: MirrorTopic, verdict: GroupVerdict) -> dict[MirrorWarning, str]:
        text = None if mirror.stopping.options.ignores_groups else verdict.warnings.get(mirror.source_topic)
        if (waits := verdict.waits.get(mirror.source_topic)) and not mirror.stopping.options.ignores_groups:
            text = f"The reverse went on after {duration(_GROUPS_SECONDS)}, because producers were blocked: {waits}."
        return self._progress[mirror.name].warnings | ({MirrorWarning.GROUPS_STILL_ACTIVE: text} if text else {})

    def _await_output(self, this: Round, mirrors: Sequence[MirrorTopic], ends: Ends) -> None:
        """Delay topics with consumer groups while another one is stuck, because it may have their results.

        If that one is failed over in the end, offsets that were copied now would be ahead of the output.
        """
        quiet = [mirror for mirror in mirrors if _now() - self._progress[mirror.name].quiet_since > _SILENCE_SECONDS]
        blocked = [
            mirror
            for mirror in mirrors
            if any(status.waits_for_transaction for status in self._processes.statuses(mirror.name).values())
        ]
        stuck = [mirror.name for mirror in (*blocked, *quiet) if mirror.name in ends and self._missing(mirror, ends)]
        if stuck and this.ready:
            timeout = value_of(self._state.links[mirrors[0].link].config, OFFSET_WAIT_MS) / 1000
            read = {key.partition("/")[0] for key in self._state.groups}
            inputs = [mirror for mirror in this.ready if mirror.name in read and not self._ignores_groups(mirror)]
            text = f'its consumer groups may have written to "{stuck[0]}", which lacks records'
            this.delay_if(
                lambda mirror: text if _now() - self._progress[mirror.name].began_at < timeout else None, inputs
            )

    # Producers.

    async def _block_producers(self, this: Round) -> None:
        def blocking() -> list[MirrorTopic]:
            return [mirror for mirror in this.ready if mirror.needs_block]

        this.delay_if(
            lambda mirror: _BLOCKING if _now() < self._progress[mirror.name].block_after else None, blocking()
        )
        # A round takes longer the more topics it has, and their producers wait for its end. Those that have waited long
        # do not count, because they may wait for a group that still reads the other topics.
        waiting = [
            each for each in blocking() if not (each.producer_block or each.joint_stop or each.stopping.options.is_held)
        ]
        blocked = sum(map(self._has_turn, self._state.mirrors_of(waiting[0].link))) if waiting else 0
        this.delay_if(lambda _: _WAITS_FOR_TURN, waiting[max(_BLOCKED_AT_ONCE - blocked, 0) :])
        # Whatever can be done or can fail before producers have to wait, happens before.
        unblocked = [mirror for mirror in blocking() if not mirror.producer_block]
        this.delay(await this.ask(unblocked, self._last_syncs, waits_for_all=True))
        present = await this.ask(blocking(), self._blocks.present)
        announced = await self._blocks.announce(blocking(), present)
        this.delay_if(lambda mirror: None if mirror.name in announced else _BLOCKING, blocking())

        async def block(mirror: MirrorTopic) -> str | None:
            progress = self._progress[mirror.name]
            progress.blocked_since = progress.blocked_since or _now()
            return None if await self._blocks.block(mirror, present[mirror.name]) else _BLOCKING

        this.delay(await this.ask(blocking(), block))

    def _has_turn(self, mirror: MirrorTopic) -> bool:
        if mirror.phase is Phase.PROMOTING:
            return bool(mirror.producer_block) and not self._progress[mirror.name].is_blocked_for(_TURN_SECONDS)
        return mirror.is_being_reversed or mirror.phase is Phase.REVERSING

    async def _suspend_block(self, mirror: MirrorTopic) -> None:
        """Release producers for a while. An open transaction may need them to end."""
        await self._blocks.release(mirror)
        progress = self._progress[mirror.name]
        progress.blocked_since, progress.block_after = None, _now() + _SUSPENDED_SECONDS

    async def _await_transactions(self, this: Round) -> None:
        """Delay a reverse while a transaction is open. Its marker would be written to the new mirror."""
        if reversed_ones := [mirror for mirror in this.ready if mirror.is_being_reversed]:
            try:
                found = await open_transactions(self._local_worker.flow(reversed_ones[0]).source.cluster)
            except KafkaError as error:
                this.delay({mirror.name: error for mirror in reversed_ones})
            else:
                waiting = [mirror for mirror in reversed_ones if found.get(mirror.source_topic)]
                this.delay_if(lambda mirror: described(found[mirror.source_topic]), waiting)

    # Settings and offsets.

    async def _last_syncs(self, mirror: MirrorTopic) -> str | None:
        """Synchronize settings and offsets for the last time. Return an error while offsets lack, or a retry may help."""
        if mirror.stopping.options.is_held:
            return None
        flow, progress = self._local_worker.flow(mirror), self._progress[mirror.name]
        warnings: dict[MirrorWarning, str] = {}
        may_pass = False
        for task, kind in (
            (flow.config_sync, MirrorWarning.SETTINGS_REFUSED),
            (flow.offset_sync, MirrorWarning.OFFSETS_REFUSED),
        ):
            if task.is_enabled:
                try:
                    errors = await task.sync_last(mirror)
                except KafkaError as error:
                    errors = [task_error(error)]
                lacking = [error for error in errors if task is flow.offset_sync and error.leaves_old_offsets]
                progress.lacks_offsets = bool(lacking) and not mirror.stopping.options.ignores_groups
                if progress.lacks_offsets:
                    return f"not all offsets of consumer groups can be copied. {lacking[0].message} {WITHOUT_OFFSETS}"
                may_pass = may_pass or any(error.is_retriable for error in errors)
                if errors:
                    warnings[kind] = " ".join(error.message for error in errors[:_MAX_QUOTED])
        progress.warnings = warnings
        if not warnings:
            progress.failing_since.pop("syncs", None)
        return next(iter(warnings.values())) if may_pass and progress.may_retry("syncs") else None
