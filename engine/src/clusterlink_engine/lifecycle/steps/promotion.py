"""Find the moment at which a promote or reverse loses nothing: the step of the phase PROMOTING.

One round judges all such mirror topics of a link and direction, because applications connect them. It reads the log
ends of the sources first and last. If they have not changed, everything that it has found out in between was true at
one moment: the mirrors had all records, the groups had processed them, and their offsets were copied.

No timer ends a wait for records or groups. Only an option of the request does.
"""

import asyncio
import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from math import inf

from clusterlink_engine.admin.open_transactions import described, open_transactions
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import KafkaError, NotLeadingError
from clusterlink_engine.base.printable import command_line, duration, some_of
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.diverged_ranges import groups_before_range
from clusterlink_engine.lifecycle.status.missing_offsets import missing_offsets
from clusterlink_engine.lifecycle.step import Waits
from clusterlink_engine.lifecycle.steps.cutover_groups import SILENCE_SECONDS, CutoverGroups
from clusterlink_engine.lifecycle.steps.producer_blocks import ProducerBlocks
from clusterlink_engine.lifecycle.steps.rounds import Round
from clusterlink_engine.lifecycle.steps.slow_producers import read_rhythm, slow_producer
from clusterlink_engine.lifecycle.steps.storing import Change, store_steps
from clusterlink_engine.model import transitions
from clusterlink_engine.model.group_waits import IGNORE_GROUPS, GroupVerdict, keeps_earlier_offsets
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, Phase
from clusterlink_engine.model.names import holds_schemas
from clusterlink_engine.model.silence import Rhythm
from clusterlink_engine.model.states import MirrorWarning
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.switchovers import late_write
from clusterlink_engine.schemas.coverage import lacks_schemas
from clusterlink_engine.sync.task import MirrorSyncTask, TaskError, task_error
from clusterlink_engine.wire.error_codes import Code, broker_error

log = logging.getLogger(__name__)

# Time for which a promote repeats a sync whose errors are only warnings: of settings, or of groups that it ignores.
_SYNC_SECONDS = 10.0

# Time for which a round waits for a poll of the schema registries. Later rounds use its result.
_SCHEMA_SECONDS = 2.0

# Maximum number of errors of one kind that a warning quotes.
_MAX_QUOTED = 5

# Producers are blocked when the mirror lags by at most this number of offsets. While they write, the mirror may
# never have all records.
_BLOCK_OFFSETS = 10_000

# Times for a reverse, during which producers have no topic to write to: how long it blocks them if it cannot continue,
# and how long it releases them then.
_LONGEST_SECONDS, _SUSPENDED_SECONDS = 15.0, 5.0

_BLOCKED_AT_ONCE, _TURN_SECONDS = 250, 5.0
_WAITS_FOR_TURN = f"it waits for its turn, because the producers of {_BLOCKED_AT_ONCE} topics are blocked"

_BLOCKING = "producers at the source are being blocked"
_WRITING = "producers are still writing to the source"
_RELEASED = "producers were released for a moment, because a group at the source has got new records"
_MAY_LACK_RECORDS = "it has the warning RECORDS_MAY_BE_MISSING. Cancel this with --cancel, and rebuild the mirror topic"
_SOURCE_IS_MIRROR = (
    "its source is itself a mirror, and may lack records. Promote the source first. To go on without these records, "
    "fail over instead"
)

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
        began_at: Time of the first round.
        failing_since: Time since which the last syncs have had errors. None if they have none.
        rhythm: Pauses between the writes up to `ends`. None if they were not read.
        offset_errors: Errors of the last sync of offsets.
        warnings: Errors of the last syncs that do not delay it.
        blocked_since: Time at which producers were blocked. None if they are not.
        block_after: Earliest time at which they may be blocked again.
        ends_at_block: Log ends that the groups had processed before the block. Empty if another process has set it.
    """

    ends: Mapping[int, int] = field(default_factory=dict)
    ends_seen_at: float = 0.0
    quiet_since: float = field(default_factory=_now)
    is_live: bool = False
    began_at: float = field(default_factory=_now)
    failing_since: float | None = None
    rhythm: Rhythm | None = None
    offset_errors: Sequence[TaskError] = ()
    warnings: dict[MirrorWarning, str] = field(default_factory=dict)
    blocked_since: float | None = None
    block_after: float = 0.0
    ends_at_block: Mapping[int, int] = field(default_factory=dict)

    @property
    def write_age(self) -> float:
        """Seconds since the log ends have changed. Infinite if they have not."""
        return _now() - self.quiet_since if self.is_live else inf

    def is_blocked_for(self, seconds: float) -> bool:
        """Return whether producers have been blocked for longer than this."""
        return self.blocked_since is not None and _now() - self.blocked_since > seconds

    def may_retry(self) -> bool:
        """Note that a sync has failed, and return whether to repeat it."""
        if self.failing_since is None:
            self.failing_since = _now()
        return _now() - self.failing_since < _SYNC_SECONDS


def _minds_groups(mirror: MirrorTopic) -> bool:
    return not mirror.stopping.options.ignores_groups


def _stays_blocked(mirror: MirrorTopic) -> bool:
    return mirror.needs_block and not mirror.is_being_reversed


class Promotion:
    """Step of mirror topics in the phase PROMOTING."""

    def __init__(self, context: LeaderContext, blocks: ProducerBlocks) -> None:
        self._context = context
        self._state, self._local_worker, self._processes = context
        self._blocks = blocks
        self._progress: defaultdict[str, _Progress] = defaultdict(_Progress)
        self._groups = CutoverGroups(context)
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
            if mirror.is_being_reversed or (self._progress[mirror.name].offset_errors and _minds_groups(mirror))
            if self._progress[mirror.name].is_blocked_for(_LONGEST_SECONDS)
        ]
        await this.ask(overdue, self._suspend_block)
        ends = await this.ask(mirrors, self._source_ends)
        this.delay_if(self._damaged)
        this.delay_if(
            lambda mirror: self._missing(mirror, ends, may_block=mirror.needs_block) or self._too_recent(mirror)
        )
        with_ranges = [mirror for mirror in this.ready if mirror.diverged and _minds_groups(mirror)]
        this.delay(await this.ask(with_ranges, partial(groups_before_range, self._context)))
        verdict = await self._judge_groups(this, mirrors, ends)
        await self._await_groups(this, mirrors, verdict.waits)
        await self._await_groups_not_copied(this)
        self._await_output(this, mirrors, ends)
        await self._await_schema_topic(this, mirrors[0])
        await self._await_schema_sync(this, self._registries_checked_since)
        await self._await_slow_producers(this)
        await self._prepare_block(this, mirrors, verdict)
        await self._block_producers(this, ends)
        this.delay_if(lambda mirror: self._missing(mirror, ends))
        await self._await_transactions(this)
        this.delay(await this.ask(this.ready, self._last_syncs, waits_for_all=True))
        this.delay_if(lambda mirror: late_write(self._state.routes.values(), mirror, ends[mirror.name]))
        await self._await_schema_sync(this, lambda mirror: self._progress[mirror.name].ends_seen_at)
        await self._check_unchanged(this, mirrors, ends, verdict)
        self._await_inputs(this, verdict)

        def caught_up(mirror: MirrorTopic) -> Change:
            settings = self._local_worker.flow(mirror).config_sync.source_settings(
                self._state.mirrors.get(mirror.name, mirror)
            )
            warnings = self._progress[mirror.name].warnings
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
            progress.quiet_since, progress.is_live = _now(), True
        if ends != progress.ends:
            progress.ends, progress.ends_seen_at, progress.rhythm = ends, _now(), None
        return ends

    def _damaged(self, mirror: MirrorTopic) -> str | None:
        """Return a reason to wait if records were deleted from a mirror since its command was accepted."""
        is_damaged = MirrorWarning.RECORDS_MAY_BE_MISSING in self._state.warnings(mirror)
        return _MAY_LACK_RECORDS if is_damaged and not mirror.stopping.options.is_held else None

    def _missing(self, mirror: MirrorTopic, ends: Ends, *, may_block: bool = False) -> str | None:
        """Return which records a mirror topic lacks. With `may_block`, a few do not count."""
        if self._state.links[mirror.link].paused:
            return f"the link is paused. Run `{command_line('link resume', [mirror.link])}`"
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
        read = verdict.inputs
        inputs = [mirror for mirror in mirrors if mirror.source_topic in read and mirror.name in ends]
        after = await this.ask({mirror.name: mirror for mirror in (*this.ready, *inputs)}.values(), self._source_ends)
        this.delay_if(
            lambda mirror: _WRITING if after[mirror.name] != ends[mirror.name] else self._still_written(mirror)
        )
        if fed := [mirror.source_topic for mirror in inputs if after.get(mirror.name) != ends[mirror.name]]:
            text = f"groups at the source are getting new records in {some_of(fed, 3)}"
            this.delay_if(lambda mirror: text if _minds_groups(mirror) else None)

    def _still_written(self, mirror: MirrorTopic) -> str | None:
        """Return a reason to wait if a blocked source was written a moment ago."""
        if not mirror.needs_block or mirror.stopping.options.is_held:
            return None
        # Very small batches pass the block.
        write_age = min(self._groups.write_age(mirror.name), self._progress[mirror.name].write_age)
        return _BLOCKING if write_age < SILENCE_SECONDS else None

    # Consumer groups.

    async def _judge_groups(self, this: Round, mirrors: Sequence[MirrorTopic], ends: Ends) -> GroupVerdict:
        blocked = [mirror for mirror in mirrors if mirror.producer_block]
        if not any(map(_minds_groups, (*this.ready, *blocked))):
            return GroupVerdict()
        written = {mirror.source_topic for mirror in mirrors if self._has_new_records(mirror)}
        try:
            return await self._groups.judge(mirrors, ends, written)
        except KafkaError as error:
            text = f"it is unknown whether consumer groups still work at the source. {error} {IGNORE_GROUPS}"
            return GroupVerdict({mirror.source_topic: text for mirror in mirrors})

    def _has_new_records(self, mirror: MirrorTopic) -> bool:
        """Return whether a source was written a moment ago, or between the check of its groups and its block."""
        progress = self._progress[mirror.name]
        has_slipped = bool(mirror.producer_block) and _minds_groups(mirror) and progress.ends != progress.ends_at_block
        return has_slipped or progress.write_age < SILENCE_SECONDS

    async def _await_groups(self, this: Round, mirrors: Sequence[MirrorTopic], waits: Mapping[str, str]) -> None:
        """Delay mirror topics for groups. If one is blocked already, end the blocks, so that these can write their output."""
        waiting = [mirror for mirror in mirrors if mirror.source_topic in waits and _minds_groups(mirror)]
        this.delay({mirror.name: waits[mirror.source_topic] for mirror in waiting})
        if any(mirror.producer_block for mirror in waiting):
            blocked = [mirror for mirror in mirrors if mirror.producer_block and _minds_groups(mirror)]
            await this.ask(blocked, self._suspend_block, waits_for_all=True)
            this.delay({mirror.name: _RELEASED for mirror in blocked})

    async def _await_groups_not_copied(self, this: Round) -> None:
        """Delay promotes that would leave groups behind. After a reverse, these can go on reading the former source."""
        promoted = [mirror for mirror in this.ready if _minds_groups(mirror) and not mirror.is_being_reversed]
        this.delay(await this.ask(promoted, self._groups.not_copied, waits_for_all=True))

    def _open_inputs(
        self, outputs: Sequence[MirrorTopic], closed: Sequence[MirrorTopic], verdict: GroupVerdict
    ) -> dict[str, str]:
        """Return which of `outputs` must not stay blocked, by source topic, if only `closed` get no more records."""
        staying = [mirror for mirror in outputs if _stays_blocked(mirror) and _minds_groups(mirror)]
        # With a quiet time, the user has said when all writers count as stopped. Terraform needs that, because it promotes
        # ten topics at a time, and would never come to the inputs.
        staying = [mirror for mirror in staying if not mirror.stopping.options.quiet_ms]
        return verdict.open_inputs(self._groups.silent_seconds(staying), {mirror.source_topic for mirror in closed})

    def _await_inputs(self, this: Round, verdict: GroupVerdict) -> None:
        """Let no topic stay blocked before the inputs of its writers stop, because their blocks may still be released."""
        while waits := self._open_inputs(this.ready, this.ready, verdict):
            this.delay_if(lambda mirror: _BLOCKING if mirror.source_topic in waits else None)

    def _await_output(self, this: Round, mirrors: Sequence[MirrorTopic], ends: Ends) -> None:
        """Delay topics with consumer groups while another one is stuck, because it may have their results.

        If that one is failed over in the end, offsets that were copied now would be ahead of the output.
        """
        quiet = [mirror for mirror in mirrors if _now() - self._progress[mirror.name].quiet_since > SILENCE_SECONDS]
        blocked = [
            mirror
            for mirror in mirrors
            if any(status.waits_for_transaction for status in self._processes.statuses(mirror.name).values())
        ]
        stuck = [mirror.name for mirror in (*blocked, *quiet) if mirror.name in ends and self._missing(mirror, ends)]
        if stuck and this.ready:
            read = {key.partition("/")[0] for key in self._state.groups}
            text = f'its consumer groups may have written to "{stuck[0]}", which lacks records. {IGNORE_GROUPS}'
            this.delay_if(lambda mirror: text if mirror.name in read and _minds_groups(mirror) else None)

    # Producers.

    async def _await_slow_producers(self, this: Round) -> None:
        """Delay reverses until their sources are quiet, unless a user has chosen the time, or gateways hold the producers."""

        async def reason(mirror: MirrorTopic) -> str | None:
            options, progress = mirror.stopping.options, self._progress[mirror.name]
            if options.quiet_ms or options.is_held:
                return None
            if progress.rhythm is None:
                progress.rhythm = await read_rhythm(self._local_worker.flow(mirror).source, mirror, progress.ends)
            return slow_producer(progress.rhythm, now_ms())

        unblocked = [mirror for mirror in this.ready if mirror.is_being_reversed and not mirror.producer_block]
        this.delay(await this.ask(unblocked, reason, waits_for_all=True))

    async def _prepare_block(self, this: Round, mirrors: Sequence[MirrorTopic], verdict: GroupVerdict) -> None:
        """Do whatever can be done or can fail before producers have to wait."""

        def blocking() -> list[MirrorTopic]:
            return [mirror for mirror in this.ready if mirror.needs_block]

        this.delay_if(
            lambda mirror: _BLOCKING if _now() < self._progress[mirror.name].block_after else None, blocking()
        )
        # A round takes longer the more topics it has, and their producers wait for its end. Those that have waited long
        # do not count, because they may wait for a transaction that also writes to the other topics.
        waiting = [
            each
            for each in blocking()
            if not (each.producer_block or each.joint_stop or each.stopping.options.is_held)
            if not (_stays_blocked(each) and verdict.read)  # It may have to be blocked together with any other.
        ]
        blocked = sum(map(self._has_turn, self._state.mirrors_of(waiting[0].link))) if waiting else 0
        this.delay_if(lambda _: _WAITS_FOR_TURN, waiting[max(_BLOCKED_AT_ONCE - blocked, 0) :])
        unblocked = [mirror for mirror in blocking() if not mirror.producer_block]
        this.delay(await this.ask(unblocked, self._last_syncs, waits_for_all=True))

        def closed() -> list[MirrorTopic]:
            return [mirror for mirror in mirrors if mirror.producer_block and mirror.name in this.waits] + blocking()

        judged: set[str] = set()
        while waits := self._open_inputs([each for each in closed() if each.name not in judged], closed(), verdict):
            await self._await_groups(this, mirrors, waits)
            judged.update(mirror.name for mirror in mirrors if mirror.source_topic in waits)

    async def _block_producers(self, this: Round, ends: Ends) -> None:
        def blocking() -> list[MirrorTopic]:
            return [mirror for mirror in this.ready if mirror.needs_block]

        present = await this.ask(blocking(), self._blocks.present)
        for mirror in blocking():
            if not mirror.producer_block:
                self._progress[mirror.name].ends_at_block = ends[mirror.name]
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
        """Release producers for a while. An open transaction may need them to end, or a group to write its output."""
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
        of_settings = await _errors_of(flow.config_sync, mirror)
        if flow.config_sync.source_is_mirror(mirror):  # The sync has just read its settings.
            return _SOURCE_IS_MIRROR
        if not keeps_earlier_offsets(self._state.mirrors.get(mirror.name, mirror)):
            progress.offset_errors = await _errors_of(flow.offset_sync, mirror)
        lacking = [error for error in progress.offset_errors if error.leaves_old_offsets or error.is_retriable]
        if lacking and _minds_groups(mirror):
            return f"not all offsets of consumer groups can be copied. {_quoted(lacking)} {IGNORE_GROUPS}"
        errors = {MirrorWarning.SETTINGS_REFUSED: of_settings, MirrorWarning.OFFSETS_REFUSED: progress.offset_errors}
        progress.warnings = {kind: _quoted(some) for kind, some in errors.items() if some}
        if not progress.warnings:
            progress.failing_since = None
        may_pass = any(error.is_retriable for some in errors.values() for error in some)
        return next(iter(progress.warnings.values())) if may_pass and progress.may_retry() else None


async def _errors_of(task: MirrorSyncTask, mirror: MirrorTopic) -> list[TaskError]:
    try:
        return await task.sync_last(mirror) if task.is_enabled else []
    except KafkaError as error:
        return [task_error(error)]


def _quoted(errors: Sequence[TaskError]) -> str:
    return " ".join(error.message for error in errors[:_MAX_QUOTED])
