"""Give each record that a step deletes another copy first, and gather the evidence that the gate needs.

A command asks `given_up` what its request allows. Its step calls `secure` until that returns the evidence.
"""

from collections.abc import Mapping
from contextlib import suppress

from clusterlink_engine.admin.destruction import OtherCopies
from clusterlink_engine.base.errors import FailedPreconditionError, KafkaError, Side
from clusterlink_engine.base.printable import counted
from clusterlink_engine.core.memory import newest_epoch
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic
from clusterlink_engine.model import spans
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import AtFailover, Cause, RecordCount
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.set_aside.reading import RecordCounter, TopicLog
from clusterlink_engine.set_aside.sets import Occasion, RecordSets
from clusterlink_engine.set_aside.topic import CANNOT_SET_ASIDE


class LastCopies:
    """Records that only one topic has. All methods raise KafkaError if a cluster does not respond.

    Attributes:
        sets: Where they are set aside.
    """

    def __init__(self, context: LeaderContext, sets: RecordSets) -> None:
        self.sets, self._state, self._local_worker = sets, context.state, context.local_worker
        self._tallies = RecordCounter()

    async def tally(self, mirror: MirrorTopic, own: ClusterTopic, offsets: Spans) -> RecordCount:
        """Return the amount of the records at some offsets of one of the topics of a mirror topic."""
        return await self._tallies.of(self._log(mirror, own), offsets)

    async def given_up(
        self, mirror: MirrorTopic, own: ClusterTopic, request: Operation, *, deleted: Spans, kept: Spans | None = None
    ) -> Spans:
        """Return those of the last copies of a topic that a request gives up. The others are set aside.

        Args:
            mirror: Its record before the command.
            own: The topic.
            request: It gives records up with `discards`. If they cannot be set aside, it also does so if its user has seen
                that in a preview, or has saved them.
            deleted: Last copies that the command deletes.
            kept: Last copies that stay in a diverged range.

        Raises:
            FailedPreconditionError: Records would be deleted that can neither be set aside nor are given up.
        """
        offsets = spans.union(deleted, kept or {})
        if request.discards or not offsets:
            return offsets
        why = await self.sets.topic.obstacle()
        if why and (request.discards_shown or request.saves_records):
            return offsets
        tally = await self.tally(mirror, own, deleted)
        if why and tally.records:
            raise FailedPreconditionError(
                f'The topic "{own.topic.name}" was not changed: it has {counted(tally.records, "record")} that the other '
                f"cluster lacks, and that cannot be set aside, because {why}. Correct that, or delete them for good with "
                "--discard (`discard` in the API and in Terraform).",
                field="name",
                reason=CANNOT_SET_ASIDE,
            )
        await self.sets.require_room(tally.size)
        return {}

    async def secure(
        self,
        mirror: MirrorTopic,
        own: ClusterTopic,
        cause: Cause,
        found: Continuation,
        ends: Mapping[int, int],
        given_up: Spans,
    ) -> OtherCopies:
        """Set the last copies below some offsets aside for a few seconds, and return the evidence so far.

        Raises:
            FailedPreconditionError: They cannot be set aside.
            StateError: The progress was not stored.
        """
        evidence = OtherCopies(own.topic.topic_id, ends, found.elsewhere, given_up=given_up)
        # A topic is deleted only once. It continues or is trimmed each time at other log ends.
        key = str(sum(log.end for log in found.logs.values())) if cause in (Cause.TRIM, Cause.OLDER) else ""
        lost = found.tails if cause is Cause.RESTORE else _kept_tails(mirror, own.topic.topic_id)
        aside = await self.sets.fill(Occasion(mirror, self._log(mirror, own), cause, key, lost), evidence.last_copies)
        return OtherCopies(own.topic.topic_id, ends, found.elsewhere, aside, given_up)

    async def secure_ranges(self, mirror: MirrorTopic) -> None:
        """Set both sides of the diverged ranges aside, as far as the logs have reached: the step of such a mirror topic.

        Raises:
            FailedPreconditionError: They cannot be set aside.
            StateError: The progress was not stored.
        """
        if self._state.links[mirror.link].paused:
            return
        flow = self._local_worker.flow(mirror)
        sides = (
            (flow.destination, mirror.name, mirror.topic_id),
            (flow.source, mirror.source_topic, mirror.source_topic_id),
        )
        for end, name, topic_id in sides:
            if not (wanted := mirror.unsecured(topic_id)):
                continue
            try:
                topic = await end.topics.find(name)
                if topic is None or topic.topic_id != topic_id:
                    continue
                due = spans.common(wanted, spans.below(await end.topics.stable_ends(topic)))
                key = str(sum(each.end for some in mirror.diverged.values() for each in some))
                occasion = Occasion(mirror, TopicLog(end, topic), Cause.DIVERGED, key, _kept_tails(mirror, topic_id))
                aside = await self.sets.fill(occasion, due)
            except KafkaError as error:
                if error.side is Side.LOCAL:
                    raise
                continue  # The state of the link shows it.
            if secured := spans.common(aside, due):
                await self._store_secured(mirror, topic_id, secured)

    async def try_to_secure_ranges(self, mirror: MirrorTopic) -> None:
        """Begin `secure_ranges` at once. Copying does not depend on it, and its step reports what fails."""
        with suppress(FailedPreconditionError, KafkaError):
            await self.secure_ranges(mirror)

    async def _store_secured(self, mirror: MirrorTopic, topic_id: str, secured: Spans) -> None:
        def changed(stored: MirrorTopic) -> MirrorTopic | None:
            return stored.with_secured({topic_id: secured}) if stored.origin == mirror.origin else None

        await self._state.change(self._state.mirrors, mirror.name, changed)

    def _log(self, mirror: MirrorTopic, own: ClusterTopic) -> TopicLog:
        source = mirror.stopping.source_at_failover
        if source is None or own.topic.topic_id != mirror.source_topic_id:
            return TopicLog(*own)
        known = {
            index: AtFailover(
                source.failed_over_at,
                source.heard_at if index in source.ends else 0,
                source.ends.get(index, 0),
                newest_epoch(self._state.progress(mirror.name, mirror.topic_id, index).source_epochs),
            )
            for index in own.topic.partitions
        }
        return TopicLog(*own, known)


def _kept_tails(mirror: MirrorTopic, topic_id: str) -> Spans:
    """Return the tails of a former source that a restore has kept or trimmed, unless they are secured already."""
    if topic_id != mirror.topic_id or not mirror.origin.is_restored:
        return {}
    ends = mirror.origin.own_until
    tails = {
        index: [(each.first, each.end) for each in ranges if each.end == ends.get(index)]
        for index, ranges in mirror.diverged.items()
    }
    return spans.without(tails, mirror.secured.get(topic_id, {}))


def progress_of(evidence: OtherCopies) -> str:
    """Say what a step waits for while records are set aside."""
    done = spans.size(evidence.set_aside)
    return f"setting records aside: {done:,} of {counted(done + spans.size(evidence.last_copies), 'offset')}"
