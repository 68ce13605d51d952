"""Give each record that a step deletes another copy first, and gather the evidence that the gate needs.

A command asks `given_up` what its request allows. Its step calls `secure` until that returns the evidence.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from hashlib import blake2b

from clusterlink_engine.admin.destruction import OtherCopies
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import FailedPreconditionError, KafkaError, Side
from clusterlink_engine.base.printable import counted
from clusterlink_engine.core.memory import newest_epoch
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, TopicPair
from clusterlink_engine.lifecycle.status.former_sources import offsets_beyond
from clusterlink_engine.model import spans
from clusterlink_engine.model.continuation import Continuation, offsets_of
from clusterlink_engine.model.lost_records import is_of_this_failover
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import AtFailover, Cause, RecordCount, RecordSet
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.set_aside.reading import RecordCounter, TopicLog
from clusterlink_engine.set_aside.sets import Occasion, RecordSets
from clusterlink_engine.set_aside.topic import CANNOT_SET_ASIDE

HOW_TO_GO_ON = "Correct that, or delete them for good with --discard (`discard` in the API and in Terraform)."


class LastCopies:
    """Records that only one topic has. All methods raise KafkaError if a cluster does not respond.

    Attributes:
        sets: Where they are set aside.
    """

    def __init__(self, context: LeaderContext, sets: RecordSets) -> None:
        self.sets, self._state, self._local_worker = sets, context.state, context.local_worker
        self._tallies = RecordCounter()
        self._handed_out: dict[str, Spans] = {}  # By topic id.

    def hand_out(self, topic_id: str, offsets: Spans) -> None:
        """Note that an admin has read the records at some offsets of a topic, in order to save them."""
        self._handed_out[topic_id] = spans.union(self._handed_out.get(topic_id, {}), offsets)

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
            request: Only `discards` gives records up. If they cannot be set aside, a copy that its user has saved counts too.
            deleted: Last copies that the command deletes.
            kept: Last copies that stay in a diverged range.

        Raises:
            FailedPreconditionError: Records would be deleted that can neither be set aside nor are given up.
        """
        offsets = spans.union(deleted, kept or {})
        if request.discards or not offsets:
            return offsets
        why = await self.sets.topic.obstacle()
        if not why:
            await self.sets.require_room((await self.tally(mirror, own, deleted)).size)
            return {}
        # Count only records that the engine handed out, or an operator could discard records by calling them saved.
        saved = spans.common(offsets_of(request.accepted.saved), self._handed_out.get(own.topic.topic_id, {}))
        if records := (await self.tally(mirror, own, spans.without(deleted, saved))).records:
            raise FailedPreconditionError(
                f'The topic "{own.topic.name}" was not changed: it has {counted(records, "record")} that the other '
                f"cluster lacks, and that cannot be set aside, because {why}. {HOW_TO_GO_ON}",
                field="name",
                reason=CANNOT_SET_ASIDE,
            )
        return deleted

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
        evidence = OtherCopies(own.topic.topic_id, found.source_id, ends, found.elsewhere, given_up=given_up)
        # A topic is deleted only once. It continues or is trimmed each time at other log ends.
        key = str(sum(log.end for log in found.logs.values())) if cause in (Cause.TRIM, Cause.OLDER) else ""
        lost = found.lost if cause is Cause.RESTORE else _kept_tails(mirror, own.topic.topic_id)
        occasion = Occasion(mirror, self._log(mirror, own), cause, key, lost, found.late_copies)
        aside = await self.sets.fill(occasion, evidence.last_copies)
        return replace(evidence, set_aside=aside)

    async def secure_tails(self, mirror: MirrorTopic, own: ClusterTopic, found: Continuation) -> bool:
        """Set the tails of a former source aside before its restore, which goes on with the same set. Return if that is done.

        Raises:
            FailedPreconditionError: They cannot be set aside.
            StateError: The progress was not stored.
        """
        if await self.sets.topic.obstacle():
            return True  # The restore says so.
        # An open transaction may still be decided by then.
        due = spans.common(found.lost, spans.below(await own.site.topics.stable_ends(own.topic)))
        occasion = Occasion(mirror, self._log(mirror, own), Cause.RESTORE, "", found.lost, found.late_copies)
        aside = await self.sets.fill(occasion, due)
        return not spans.without(due, aside)

    async def withdraw_tails(self, mirror: MirrorTopic, source_starts: Mapping[int, int]) -> None:
        """Take `secure_tails` back for an undo. The mirror gets what the source still has, so a replay would double it."""
        for record_set in [each for each in self._state.sets.values() if is_of_this_failover(each, mirror)]:
            if deleted := spans.common(record_set.lost_offsets, spans.below(source_starts)):
                loss = record_set.loss.model_copy(update={"offsets": spans.union(deleted)})
                await self._state.write(record_set.with_loss(loss))
            else:
                await self.sets.drop([record_set.name])

    def notice_of_expired(self, mirror: MirrorTopic, pair: TopicPair) -> RecordSet | None:
        """Return a set that has no records, and stands for those that a former source has deleted before its restore."""
        if not mirror.is_failed_over or pair.own is None or pair.own.topic_id != mirror.source_topic_id:
            return None
        starts = {index: log.start for index, log in pair.found.logs.items()}
        known = dict(mirror.stopping.acknowledged_ends)
        for record_set in (each for each in self._state.sets.values() if is_of_this_failover(each, mirror)):
            known |= {index: max(known.get(index, 0), some[-1][1]) for index, some in record_set.lost_offsets.items()}
        if not (count := offsets_beyond(mirror, starts, known)):
            return None
        return RecordSet(
            # A restore that is repeated replaces it.
            name=blake2b(f"{mirror.source_topic_id}/{mirror.failed_over_at}".encode(), digest_size=6).hexdigest(),
            link=mirror.link,
            mirror_topic=mirror.name,
            source_topic=mirror.source_topic,
            topic=pair.own.name,
            topic_id=pair.own.topic_id,
            side=pair.site.cluster.side,
            cause=Cause.RESTORE,
            occasion="expired",
            tally=RecordCount(count),
            created_at=now_ms(),
            gone=count,
            missed=count,
        )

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
