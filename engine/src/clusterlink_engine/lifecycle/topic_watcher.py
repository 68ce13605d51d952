"""React to changes of topics that metadata shows: deleted or re-created topics, new partitions, and new replicas."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from functools import partial

from clusterlink_engine.admin.drill_marks import sources_in_drill
from clusterlink_engine.base.aio import Tasks
from clusterlink_engine.base.errors import BrokerRefusedError, ClusterlinkError, is_retriable
from clusterlink_engine.base.printable import duration
from clusterlink_engine.base.retries import RETRYING, Trouble
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.core.batch_header import FailureReason
from clusterlink_engine.core.topic_rules import (
    MAX_LINK_PARTITIONS,
    Grow,
    Suspicion,
    TopicObservation,
    claim_about_mirror,
    claim_about_source,
)
from clusterlink_engine.model.links import Direction
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic
from clusterlink_engine.model.properties import value_of
from clusterlink_engine.model.states import EXTRA_PARTITIONS, MirrorWarning
from clusterlink_engine.state.store import StateStore
from clusterlink_engine.wire.error_codes import Code, name_of
from clusterlink_engine.wire.metadata import Metadata, TopicInfo

log = logging.getLogger(__name__)

# Time for which brokers must agree that a topic was deleted or re-created. A source topic may be missing
# for longer, see `cluster.link.retry.timeout.ms` of the link.
_CONFIRMATION_SECONDS = 10.0

# If no broker has described the topics for this time, earlier statements are ignored. The mirror topic
# may have been paused.
_LONGEST_SILENCE_SECONDS = 10.0

_SOURCE, _MIRROR = "source", "mirror"


class TopicWatcher:
    """Reacts to the metadata of topics.

    Each process marks its own partitions as failed. Only the leader adds partitions to mirror topics.
    """

    def __init__(self, local_worker: LocalWorker, state: Callable[[], StateStore | None], tasks: Tasks) -> None:
        """Configure the watcher.

        Args:
            local_worker: Links and partitions of this process.
            state: Returns the state store, or None while this process does not lead.
            tasks: Owner of the background tasks.
        """
        self._state = state
        self._local_worker = local_worker
        self._tasks = tasks
        # By mirror topic, and which of its two topics (`source` or `mirror`).
        self._suspicions: dict[tuple[str, str], Suspicion] = {}
        self._changing: set[str] = set()
        self._growing: set[str] = set()  # Mirror topics whose sources have more partitions than their records.
        self._troubles: dict[tuple[str, str], Trouble] = {}  # By mirror topic and code.

    def source_seen(self, link: str, direction: Direction, metadata: Metadata) -> None:
        """Process the metadata of the source topics of a link in one direction."""
        runtime, stored = self._local_worker.find(link), self._local_worker.view.links.get(link)
        if runtime is None or stored is None:
            return
        missing = value_of(stored.config, "cluster.link.retry.timeout.ms") / 1000
        longest_silence = _LONGEST_SILENCE_SECONDS + 2 * value_of(stored.config, "metadata.max.age.ms") / 1000
        cluster = runtime.flow(direction).source.cluster
        broker, is_doubted = cluster.last_responder, False
        for mirror in self._watched(link, direction):
            found = metadata.topics.get(mirror.source_topic)
            if found is None:
                continue  # The mirror topic was created after the request was sent.
            seen = _observation(found)
            claim = claim_about_source(mirror.source_topic_id, mirror.partition_count, seen)
            self._growing.discard(mirror.name)
            if isinstance(claim, Grow):
                self._growing.add(mirror.name)
                self._change_soon(mirror, partial(self._grow, claim.partition_count))
                claim = None
            min_seconds = missing if not seen.topic_id else min(missing, _CONFIRMATION_SECONDS)
            self._check_claim(
                mirror,
                _SOURCE,
                claim,
                seen,
                broker=broker,
                min_seconds=min_seconds,
                longest_silence=longest_silence,
                brokers=len(metadata.brokers),
            )
            is_doubted |= claim is not None or bool(seen.error)
        if is_doubted:
            cluster.ask_another()

    def mirror_seen(self, link: str | None, direction: Direction, metadata: Metadata) -> None:
        """Process metadata of the cluster that has the mirror topics of this direction. `link` None means all links."""
        broker = ""
        for mirror in self._watched(link, direction):
            found = metadata.topics.get(mirror.name)
            if found is None:
                continue
            cluster = self._local_worker.flow(mirror).destination.cluster
            broker = broker or cluster.last_responder
            seen = _observation(found)
            claim = claim_about_mirror(mirror.topic_id, seen)
            brokers = len(metadata.brokers)
            self._check_claim(
                mirror, _MIRROR, claim, seen, broker=broker, min_seconds=_CONFIRMATION_SECONDS, brokers=brokers
            )
            if claim is not None or seen.error:
                cluster.ask_another()
                continue
            text = ""
            if len(found.partitions) > mirror.partition_count and mirror.name not in self._growing:
                text = f"The topic has {len(found.partitions)} partitions, but its source has {mirror.partition_count}."
                self._trouble(mirror, EXTRA_PARTITIONS).failed(text)
            self._local_worker.doubt(mirror.name, "partitions", text)
            if found.replication_factor != mirror.replication_factor:
                self._change_soon(mirror, self._note_replicas)

    def _trouble(self, mirror: MirrorTopic, code: str) -> Trouble:
        if (mirror.name, code) not in self._troubles:
            view = self._local_worker.view
            self._troubles = {key: trouble for key, trouble in self._troubles.items() if key[0] in view.mirrors}
            interval = value_of(view.links[mirror.link].config, "metadata.max.age.ms") / 1000
            self._troubles[mirror.name, code] = Trouble(
                interval, topic=mirror.name, activity="following its partitions", code=code
            )
        return self._troubles[mirror.name, code]

    def _watched(self, link: str | None, direction: Direction) -> list[MirrorTopic]:
        """Return the running mirror topics of one direction, of one link or of all links."""
        view = self._local_worker.view
        return [
            mirror
            for mirror in view.mirrors.values()
            if mirror.phase in MIRRORED
            and link in (None, mirror.link)
            and mirror.direction is direction
            and self._local_worker.find(mirror.link) is not None
            and not mirror.paused
            and not mirror.waits_for_source_drill
            and not view.links[mirror.link].paused
        ]

    def _check_claim(
        self,
        mirror: MirrorTopic,
        which: str,
        claim: FailureReason | None,
        seen: TopicObservation,
        *,
        broker: str,
        min_seconds: float,
        longest_silence: float = _LONGEST_SILENCE_SECONDS,
        brokers: int,
    ) -> None:
        """Process the claim of a broker that a topic has changed. The partitions fail after the claim is confirmed."""
        now, key = asyncio.get_running_loop().time(), (mirror.name, which)
        suspicion = self._suspicions.get(key, Suspicion())
        suspicion.hear(claim, broker, now, longest_silence=longest_silence)
        if claim is not None:
            self._suspicions[key] = suspicion
        else:
            self._suspicions.pop(key, None)
        confirmed = suspicion.confirmed(now, min_seconds=min_seconds, brokers=brokers)
        doubt = ""
        if seen.error:
            doubt = f'the {which} topic "{seen.name}" cannot be described: {seen.error}'
        elif claim is not None and confirmed is None:
            doubt = f"{claim.message} The mirror topic fails if this lasts for {duration(min_seconds)}."
        self._local_worker.doubt(mirror.name, which, doubt)
        if seen.error:
            self._trouble(mirror, RETRYING).failed(doubt)
        if confirmed is not None:
            for cursor in self._local_worker.cursors(mirror.name):
                cursor.condemn(confirmed)

    def _change_soon(self, mirror: MirrorTopic, change: Callable[[StateStore, MirrorTopic], Awaitable[None]]) -> None:
        """Apply a change of a topic in the leader, one at a time. After an error, the next metadata triggers a retry."""
        state = self._state()
        if state is not None and mirror.name not in self._changing:
            self._changing.add(mirror.name)
            self._tasks.start(f"follow {mirror.name}", self._change(state, mirror, change))

    async def _change(
        self, state: StateStore, mirror: MirrorTopic, change: Callable[[StateStore, MirrorTopic], Awaitable[None]]
    ) -> None:
        try:
            await change(state, mirror)
        except ClusterlinkError as error:
            log.warning("a change of topic %s cannot be applied: %s", mirror.name, error)
            if mirror.link in self._local_worker.view.links:
                self._trouble(mirror, RETRYING).failed(error)
        except Exception:  # Of data that no version of Kafka sends. Other mirror topics must go on.
            log.exception("unexpected error in a change of topic %s", mirror.name)
        finally:
            self._changing.discard(mirror.name)

    async def _grow(self, partition_count: int, state: StateStore, mirror: MirrorTopic) -> None:
        """Add the new partitions of the source to a mirror topic."""
        if await sources_in_drill(self._local_worker.flow(mirror).source.cluster, [mirror]):
            return  # A test has added them, and its undo removes them.
        # One topic of a link at a time, because the others count against the limit.
        async with state.locked("growth", mirror.link), state.locked("mirror", mirror.name):
            destination = self._local_worker.flow(mirror).destination
            present = await destination.topics.find(mirror.name)
            if present is None or present.topic_id != mirror.topic_id:
                return
            if len(present.partitions) < partition_count:
                missing = (
                    f"The source topic has {partition_count} partitions, but the mirror topic has only "
                    f"{len(present.partitions)}, so the records of the others are not copied."
                )
                mirrored = sum(other.partition_count for other in state.mirrors_of(mirror.link))
                if mirrored + partition_count - mirror.partition_count > MAX_LINK_PARTITIONS:
                    text = (
                        f"{missing} The mirror topics of a link get new partitions automatically only up to "
                        f"{MAX_LINK_PARTITIONS:,} partitions together. Add the partitions to the mirror topic yourself."
                    )
                    await state.warn(mirror.name, MirrorWarning.PARTITIONS_MISSING, text)
                    return
                try:
                    await destination.admin.grow(mirror.name, partition_count)
                except BrokerRefusedError as error:
                    if (
                        not is_retriable(error) and error.code != Code.INVALID_PARTITIONS
                    ):  # The partitions exist already.
                        await state.warn(mirror.name, MirrorWarning.PARTITIONS_MISSING, f"{missing} {error}")
                    raise
            await destination.topics.visible(mirror.name, partition_count)
            grown = await state.change(
                state.mirrors,
                mirror.name,
                lambda stored: stored.changed(
                    partition_count=partition_count,
                    warnings={
                        warning: text
                        for warning, text in stored.warnings.items()
                        if warning is not MirrorWarning.PARTITIONS_MISSING
                    },
                ),
            )
            if grown is not None:
                log.info("mirror topic %s has %d partitions now, like its source", mirror.name, partition_count)

    async def _note_replicas(self, state: StateStore, mirror: MirrorTopic) -> None:
        """Store the number of replicas of a mirror topic, after an operator has changed it.

        A replica that is only moved to another broker changes nothing. Otherwise Terraform would report
        drift whenever a cluster is rebalanced.
        """
        replicas = (
            await self._local_worker.flow(mirror).destination.topics.after_moves(mirror.name)
        ).replication_factor
        if replicas == mirror.replication_factor:
            return
        await state.change(
            state.mirrors,
            mirror.name,
            lambda stored: stored.changed(replication_factor=replicas) if stored.topic_id == mirror.topic_id else None,
        )

    # Functions that the sync tasks call.

    async def store_desired(self, mirror: MirrorTopic, desired: Mapping[str, str]) -> None:
        """Store the settings that a mirror topic gets when it becomes a normal topic, and what is known of its source."""
        state = self._state()
        if state is not None:
            await state.change_mirror(
                mirror.name,
                desired=dict(desired),
                remote_config=mirror.remote_config,
                source_in_drill=mirror.source_in_drill,
            )

    async def warn(self, mirror: MirrorTopic, message: str) -> None:
        """Store why records may be missing on a mirror topic."""
        state = self._state()
        if state is not None:
            await state.warn(mirror.name, MirrorWarning.RECORDS_MAY_BE_MISSING, message)


def _observation(topic: TopicInfo) -> TopicObservation:
    if topic.error == Code.UNKNOWN_TOPIC_OR_PARTITION:
        return TopicObservation(topic.name)
    if topic.error:
        return TopicObservation(topic.name, error=name_of(topic.error))
    return TopicObservation(topic.name, topic.topic_id, len(topic.partitions))
