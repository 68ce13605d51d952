"""Repair: continue the failed partitions of a mirror topic at their log ends, while the others go on."""

import asyncio
import logging
from datetime import UTC, datetime
from functools import partial

from clusterlink_engine.admin.destruction import require_copies
from clusterlink_engine.base.aio import both
from clusterlink_engine.base.errors import ClusterlinkError, FailedPreconditionError
from clusterlink_engine.base.printable import command_line, counted, some_of
from clusterlink_engine.core.failures import repair_command
from clusterlink_engine.events.journal import Journal
from clusterlink_engine.lifecycle.commands.outcomes import Outcome
from clusterlink_engine.lifecycle.commands.restore import given_up_by, losses
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.last_copies import LastCopies
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, Continuations, TopicPair
from clusterlink_engine.lifecycle.status.new_sources import compare_with_new_source
from clusterlink_engine.lifecycle.status.writers import Ends, Writers
from clusterlink_engine.lifecycle.steps.continuing import repaired_records
from clusterlink_engine.model import transition_table
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.mirrors import MirrorTopic, Phase
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.properties import AUTO_REPAIR, value_of
from clusterlink_engine.model.protection import check_not_awaited
from clusterlink_engine.model.record_sets import Cause
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.model.treatment import Differences
from clusterlink_engine.wire.metadata import TopicInfo
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

TOPIC_DIFFERS = "TOPIC_DIFFERS"

_LOOK_SECONDS = 5.0

# After other errors, the partition would fail again at once.
_PARTED = frozenset({MirrorError.FOREIGN_WRITE, MirrorError.UNEXPECTED_TRUNCATION})


class Repairs:
    """Command repair, and the loop that gives it for mirror topics that repair themselves."""

    def __init__(
        self,
        context: LeaderContext,
        writers: Writers,
        continuations: Continuations,
        last_copies: LastCopies,
        journal: Journal,
    ) -> None:
        self._last_copies, self._local_worker = last_copies, context.local_worker
        self._state, self._writers, self._continuations, self._journal = context.state, writers, continuations, journal

    async def run(self, wanted: Operation, name: str, *, validate_only: bool) -> Outcome:
        """Repair a mirror topic. It has the arguments and errors of `Restores.run`."""
        state = self._state
        async with state.locked("mirror", name, validate_only=validate_only):
            mirror = state.mirror(name, wanted.link)
            if mirror.phase is Phase.SEEDING and state.failures(mirror):
                raise _differs(mirror, "its first copy is not complete")
            transition_table.outcome(mirror, Verb.REPAIR)
            if not state.failures(mirror) and not (wanted.trims and mirror.visible_ranges):
                return Outcome(name, mirror, note="no partition has failed", truncations=())
            pair = await self._compare(mirror)
            found = pair.found
            assert pair.own is not None  # noqa: S101 - a repair is refused without its topic
            treatment = wanted.treatment(found)
            if not treatment.continues:
                raise _differs(mirror, treatment.obstacle)
            if found.tail:  # Waiting clients would get acknowledgements for records in the range.
                check_not_awaited(mirror, state.routes.values(), "A repair")
            truncations = losses(wanted, found)
            if validate_only:
                return Outcome(name, mirror, truncations=truncations, trimmed=treatment.trim_sizes, pair=pair)
            await self._require_final(pair, pair.own, wanted)
            given_up = await given_up_by(wanted, self._last_copies, mirror, pair)
            await self._secure(wanted, mirror, ClusterTopic(pair.site, pair.own), found, given_up)
            if wanted.trims:
                starts = some_of([f"{end} in partition {index}" for index, end in found.trimmed().items()], 25)
                self._report(
                    mirror, "TRIMMING", f"The records of the mirror are being deleted below the offsets {starts}."
                )
            await state.transact(lambda: repaired_records(state, mirror, treatment, given_up))
            log.info("mirror topic %s continues in the partitions %s", name, some_of(sorted(found.partitions)))
            return Outcome(name, state.mirror(name), truncations=truncations, trimmed=treatment.trim_sizes)

    async def _compare(self, mirror: MirrorTopic) -> TopicPair:
        flow = self._local_worker.flow(mirror)
        own, source = await both(
            flow.destination.topics.find(mirror.name), flow.source.topics.find(mirror.source_topic)
        )
        if source is None:
            raise FailedPreconditionError(
                f'The mirror topic "{mirror.name}" was not repaired, because its source "{mirror.source_topic}" was deleted. '
                f"`{command_line('mirror failover', [mirror.name])}` keeps it as a normal topic.",
                field="name",
                reason="TOPIC_REPLACED",
            )
        if own is None or own.topic_id != mirror.topic_id:
            raise _differs(mirror, "another client has deleted its topic")
        if source.topic_id == mirror.topic_id:
            raise _differs(mirror, "it is its own source")
        if source.topic_id == mirror.source_topic_id:
            return await self._continuations.of(mirror, Verb.REPAIR)
        ours, theirs = ClusterTopic(flow.destination, own), ClusterTopic(flow.source, source)
        return TopicPair(*ours, theirs, await compare_with_new_source(self._continuations, mirror, ours, theirs))

    async def _secure(
        self, wanted: Operation, mirror: MirrorTopic, own: ClusterTopic, found: Continuation, given_up: Spans
    ) -> None:
        """Set aside the last copies that a trim deletes, and those that the source has deleted since the failure."""
        cause = Cause.TRIM if wanted.trims else Cause.OLDER
        secure = partial(self._last_copies.secure, mirror, own, cause, found, wanted.treatment(found).removed, given_up)
        evidence, before = await secure(), None
        while evidence.last_copies and evidence != before:
            evidence, before = await secure(), evidence
        require_copies(own.site.cluster, mirror.name, evidence)

    async def _require_final(self, pair: TopicPair, topic: TopicInfo, wanted: Operation) -> None:
        """Wait until no other client writes to the failed partitions. Only a trim is bound to the ends of its preview."""

        async def read(_: TopicInfo) -> Ends:
            return {
                index: end
                for index, end in (await pair.site.topics.log_ends(topic)).items()
                if index in pair.found.ends
            }

        accepted = wanted.accepted.ends if wanted.trims else None
        if accepted and (
            more := [index for index, end in pair.found.trimmed().items() if end > accepted.get(index, 0)]
        ):
            text = (
                f'A trim of "{topic.name}" would delete more than its preview has said (partition {some_of(more)}). Repeat '
                "the command to see what it does now."
            )
            raise FailedPreconditionError(text, field="name", reason="NOT_CONFIRMED")
        ends = await self._writers.require_stopped(pair.site.cluster, topic, read, accepted or pair.found.ends)
        if pair.found.is_open or ends != pair.found.ends:
            text = (
                f'A transaction of another client on "{topic.name}" has not ended; try again after its '
                "transaction.timeout.ms."
            )
            raise FailedPreconditionError(text, field="name", reason="MIRROR_TOPIC_NOT_READY")

    async def keep(self) -> None:
        """Repair the mirror topics that have asked for it, again and again. One that is refused stays FAILED."""
        refusals: dict[str, str] = {}
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            due = [mirror for mirror in self._state.mirrors.values() if self._is_due(mirror)]
            refusals = {mirror.name: refusals.get(mirror.name, "") for mirror in due}
            for mirror in due:
                partitions = counted(len(self._state.failures(mirror)), "failed partition")
                try:
                    await self.run(
                        Operation(kind=Verb.REPAIR, differences=Differences.KEEP), mirror.name, validate_only=False
                    )
                except ClusterlinkError as error:
                    if refusals[mirror.name] != error.reason:
                        self._report(mirror, "NOT_REPAIRED", f"The automatic repair is not possible now: {error}")
                    refusals[mirror.name] = error.reason
                else:
                    self._report(mirror, "REPAIRED", f"The engine has repaired {partitions}, and has lost no record.")

    def _is_due(self, mirror: MirrorTopic) -> bool:
        link = self._state.links[mirror.link]
        if not (mirror.repairs_itself or value_of(link.config, AUTO_REPAIR)) or mirror.phase is not Phase.ACTIVE:
            return False
        errors = {failure.error for failure in self._state.failures(mirror).values()}
        return bool(errors) and errors <= _PARTED and not (mirror.paused or link.paused)

    def _report(self, mirror: MirrorTopic, state: str, text: str) -> None:
        event = Event(
            time=datetime.now(UTC),
            kind=EventKind.STATE,
            link=mirror.link,
            mirror_topics=(mirror.name,),
            state=state,
            message=text,
        )
        self._journal.add(event)


def _differs(mirror: MirrorTopic, obstacle: str) -> FailedPreconditionError:
    text = (
        f'The mirror topic "{mirror.name}" was not repaired, because {obstacle}. `{repair_command(mirror.name)}` sets aside '
        "what only it has, and copies it again."
    )
    return FailedPreconditionError(text, field="name", reason=TOPIC_DIFFERS)
