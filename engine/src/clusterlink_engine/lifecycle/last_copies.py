"""Give each record that a step deletes another copy first, and gather the evidence that the gate needs.

A command asks `given_up` what its request allows. Its step calls `secure` until that returns the evidence.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from hashlib import blake2b
from math import inf

from clusterlink_engine.admin.destruction import OtherCopies
from clusterlink_engine.base.aio import now_ms
from clusterlink_engine.base.errors import FailedPreconditionError, KafkaError, Side
from clusterlink_engine.base.printable import counted
from clusterlink_engine.core.memory import newest_epoch
from clusterlink_engine.lifecycle.context import LeaderContext
from clusterlink_engine.lifecycle.status.continuations import ClusterTopic, TopicPair
from clusterlink_engine.model import owed, spans
from clusterlink_engine.model.continuation import Continuation
from clusterlink_engine.model.former_source import uncopied
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.operations import Operation
from clusterlink_engine.model.record_sets import AtFailover, Cause, RecordCount, RecordSet
from clusterlink_engine.model.replays import MAX_KEYS
from clusterlink_engine.model.spans import Spans
from clusterlink_engine.model.states import MirrorError
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.model.topic_settings import is_chained
from clusterlink_engine.set_aside.appending import identity
from clusterlink_engine.set_aside.encoding import as_written
from clusterlink_engine.set_aside.reading import RecordCounter, TopicLog
from clusterlink_engine.set_aside.sets import Occasion, RecordSets
from clusterlink_engine.set_aside.topic import CANNOT_SET_ASIDE
from clusterlink_engine.state.records import key_of
from clusterlink_proto.operations.table import Verb

HOW_TO_GO_ON = "Correct that, or delete them for good with --discard (`discard` in the API and in Terraform)."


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
            request: Only `discards` gives records up.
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
        if records := (await self.tally(mirror, own, deleted)).records:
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
        await self.forget_late(own.topic.topic_id, found)
        evidence = OtherCopies(own.topic.topic_id, found.source_id, ends, found.elsewhere, given_up=given_up)
        # A topic is deleted only once. It continues or is trimmed each time at other log ends.
        key = str(sum(log.end for log in found.logs.values())) if cause in (Cause.TRIM, Cause.OLDER) else ""
        aside = await self._fill(self._occasion(mirror, own, cause, found)._replace(key=key), evidence.last_copies)
        return replace(evidence, set_aside=aside)

    async def secure_tails(
        self, mirror: MirrorTopic, own: ClusterTopic, cause: Cause, found: Continuation, room: int
    ) -> dict[int, int]:
        """Set tails aside for a few seconds or `room` bytes. Return the offsets below which nothing is left to do.

        Raises:
            FailedPreconditionError: They cannot be set aside.
            StateError: The progress was not stored.
        """
        # An open transaction may still be aborted.
        stable = await own.site.topics.stable_ends(own.topic)
        ends = {index: min(end, stable[index]) for index, end in found.ends.items()}
        starts = {index: log.start for index, log in found.partitions.items()}
        due = spans.without(spans.common(found.lost, spans.below(ends)), spans.below(starts))
        aside = await self._fill(self._occasion(mirror, own, cause, found), due, room)
        return ends | {index: some[0][0] for index, some in spans.without(due, aside).items()}

    async def forget_late(self, topic_id: str, found: Continuation) -> None:
        """Store that the sets of a former source no longer owe what late batches have brought. It raises StateError."""
        if not found.late_copies:
            return

        def changes() -> dict[str, Stored | None]:
            pairs = ((each, owed.without_late(each, topic_id, found)) for each in self._state.sets.values())
            return {key_of("set", new.name): new for old, new in pairs if new is not old}

        async with self._state.locked("set", topic_id):
            await self._state.transact(changes)

    def _occasion(self, mirror: MirrorTopic, own: ClusterTopic, cause: Cause, found: Continuation) -> Occasion:
        topic_id = own.topic.topic_id
        failures = self._state.failures(mirror).items()
        truncated = [index for index, failure in failures if failure.error is MirrorError.UNEXPECTED_TRUNCATION]
        replayed = (each.loss.copies_in(topic_id) for each in self._sets_of(mirror))
        producer_id = self._state.links[mirror.link].producer_id_of(mirror.direction)
        lost, copied = owed.in_tails(mirror, cause, found, truncated)
        own_writes = owed.OwnWrites(producer_id, copied, spans.union(*replayed))
        return Occasion(mirror, self._log(mirror, own), cause, "", lost, own_writes, found.late_copies)

    async def _fill(self, occasion: Occasion, wanted: Spans, room: float = inf) -> Spans:
        """Call `RecordSets.fill`. The test records of a drill get a set of their own."""
        if wanted:
            occasion = occasion._replace(own=occasion.own._replace(known=await self._of_earlier_copies(occasion)))
        of_drill = owed.test_records(occasion.mirror, occasion.log.topic.topic_id, wanted)
        tests = await self.sets.fill(occasion._replace(lost={}, is_of_drill=True), of_drill)
        return spans.union(tests, await self.sets.fill(occasion, spans.without(wanted, of_drill), room))

    async def _of_earlier_copies(self, occasion: Occasion) -> frozenset[int]:
        """Return `OwnWrites.known`. In a chain, the link further up can copy a former source again, with its tail."""
        mirror, topic_id = occasion.mirror, occasion.log.topic.topic_id
        if occasion.cause is not Cause.RESTORE or not is_chained(mirror.desired):
            return frozenset()
        of_stop = [each for each in self._sets_of(mirror) if each.loss.at == mirror.failed_over_at]
        earlier = [each for each in of_stop if each.topic_id != topic_id and not (each.is_dropped or each.gone)]
        known: set[int] = set()
        for record_set in earlier:
            position: int | None = 0
            while position is not None and len(known) < MAX_KEYS:
                page, position = await self.sets.read(record_set.name, position)
                known.update(identity(index, as_written(record)) for index, record in page)
        return frozenset(known)

    def _sets_of(self, mirror: MirrorTopic) -> list[RecordSet]:
        return [each for each in self._state.sets.values() if each.mirror_topic == mirror.name]

    def after_start(self, verb: Verb, mirror: MirrorTopic, pair: TopicPair) -> dict[str, Stored | None]:
        """Return the changes of the sets that are stored together with the start of a restore or undo."""
        sets = self._sets_of(mirror)
        if verb is Verb.UNDO:
            starts = {index: log.source_start for index, log in pair.found.partitions.items()}
            after = [owed.after_undo(each, mirror, pair.source.topic.topic_id, starts) for each in sets]
        else:
            own_id = pair.own.topic_id if pair.own else ""
            after = [owed.without_late(owed.placed(each, mirror), own_id, pair.found) for each in sets]
        changed = [new for new, old in zip(after, sets, strict=True) if new != old]
        notice = self._notice_of_deleted(mirror, pair)
        return {key_of("set", each.name): each for each in (*changed, notice) if each is not None}

    def _notice_of_deleted(self, mirror: MirrorTopic, pair: TopicPair) -> RecordSet | None:
        """Return a set that has no records, and stands for those that a former source has deleted before they were read."""
        if not mirror.is_failed_over or pair.own is None or pair.own.topic_id != mirror.source_topic_id:
            return None
        deleted = uncopied(mirror, {index: log.start for index, log in pair.found.logs.items()})
        aside = owed.of_former_source(self._sets_of(mirror), mirror.source_topic_id)
        if not (count := spans.size(spans.without(deleted, aside, spans.below(mirror.stopping.acknowledged())))):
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
                occasion = self._occasion(mirror, ClusterTopic(end, topic), Cause.DIVERGED, Continuation({}))
                is_source = topic_id == mirror.source_topic_id
                aside = await self._fill(occasion._replace(key=key, is_in_place=is_source), due)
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


def progress_of(evidence: OtherCopies) -> str:
    """Say what a step waits for while records are set aside."""
    done = spans.size(evidence.set_aside)
    return f"setting records aside: {done:,} of {counted(done + spans.size(evidence.last_copies), 'offset')}"
