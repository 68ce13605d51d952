"""Report the changes of links and mirror topics as events.

Most events come from the changes of the stored records, so none is missed however short a state
lasts. Some states are not stored, for example that a cluster does not respond. `StateTracker` finds
them by its periodic checks.
"""

import logging
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime

from clusterlink_engine.base.printable import counted
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.events.journal import Add
from clusterlink_engine.lifecycle.status.recent_losses import RecentLosses
from clusterlink_engine.model.events import Event, EventKind
from clusterlink_engine.model.lag_text import missing_records
from clusterlink_engine.model.links import Direction, Link
from clusterlink_engine.model.mirrors import MIRRORED, MirrorTopic, PartitionProgress, Phase
from clusterlink_engine.model.states import ABOUT_RECORDS, Entered, LinkState, MirrorTopicState, MirrorWarning
from clusterlink_engine.model.stored import Stored
from clusterlink_engine.runtime.link import LinkRuntime
from clusterlink_engine.state.view import View
from clusterlink_proto.operations.table import Verb

log = logging.getLogger(__name__)

# A source that does not respond for a shorter time is not an event, because the leaders of its
# partitions may only have moved.
_UNAVAILABLE_SECONDS = 3.0

# States of mirror topics that follow from the state of their link, whose event is enough.
_OF_THE_LINK = (MirrorTopicState.LINK_PAUSED, MirrorTopicState.LINK_FAILED)

# The return to ACTIVE from these states is the result of a command, whose event is enough.
_BY_COMMAND = (MirrorTopicState.CREATING, MirrorTopicState.PAUSED, MirrorTopicState.ACTIVE)


@contextmanager
def _harmless() -> Iterator[None]:
    """Log an exception of a function instead of raising it. A fault in the history must not stop the engine."""
    try:
        yield
    except Exception:
        log.exception("an event of the history is missing")


class EventRecorder:
    """Source of all events except those of commands. It exists only in the process that leads.

    Attributes:
        losses: Offsets that sources deleted recently before they were mirrored.
    """

    def __init__(self, view: View, local_worker: LocalWorker, add: Add) -> None:
        """Start with the stored records. `add` takes an event, and the message for several mirror topics."""
        self.losses = RecentLosses()
        self._view = view
        self._local_worker = local_worker
        self._add = add
        self._mirrors = dict(view.mirrors)
        self._partitions = dict(view.partitions)
        self._links: dict[str, LinkState] = {}
        self._active_since: dict[str, datetime] = {}  # By the name of the link.
        # State by mirror topic, without the states of its link. None if an earlier leader has reported it.
        self._states: dict[str, MirrorTopicState | None] = dict.fromkeys(view.mirrors)
        self._tasks: dict[tuple[str, str], frozenset[str]] = {}
        self._stopped_before = [mirror for mirror in view.mirrors.values() if mirror.phase is Phase.STOPPED]
        view.listeners.append(self._stored)

    @_harmless()
    def catch_up(self, events: Sequence[Event]) -> None:
        """Continue the history of an earlier leader, which may have died before it wrote its last events.

        Args:
            events: Newest events, the oldest first.
        """
        if not events:
            return
        stopped: dict[str, datetime] = {}
        links: dict[str, str] = {}
        for event in events:
            if event.kind is not EventKind.COMMAND and event.state == "STOPPED":
                stopped |= dict.fromkeys(event.mirror_topics, event.time)
            if event.kind is not EventKind.COMMAND and not event.mirror_topics and event.state in set(LinkState):
                links[event.link] = event.state
        for mirror in self._stopped_before:
            source = mirror.stopping.source_at_failover
            if source is None or mirror.stop is not Verb.FAILOVER:
                continue
            began = datetime.fromtimestamp(source.failed_over_at / 1000, UTC)
            if began >= events[0].time and stopped.get(mirror.name, events[0].time) <= began:
                self._stopped(mirror)
        for name, state in links.items():
            if state in (LinkState.UNAVAILABLE, LinkState.FAILED) and self._links.get(name) is not LinkState(state):
                self._links[name] = LinkState(state)  # So that its recovery is reported.
        self._stopped_before = []

    # Stored records.

    @_harmless()
    def _stored(self, changes: Mapping[str, Stored | None]) -> None:
        for key, record in changes.items():
            kind, _, name = key.partition("/")
            if kind == "mirror":
                before = self._mirrors.pop(name, None)
                if isinstance(record, MirrorTopic):
                    self._mirrors[name] = record
                    self._mirror_stored(before, record)
                else:
                    self._states.pop(name, None)
            elif kind == "link" and record is None:
                self._links.pop(name, None)
                self._active_since.pop(name, None)
                self._tasks = {task: codes for task, codes in self._tasks.items() if task[0] != name}
            elif kind == "partition":
                progress = self._partitions.pop(name, None)
                if isinstance(record, PartitionProgress):
                    self._partitions[name] = record
                    self._partition_stored(progress, record)

    def _mirror_stored(self, before: MirrorTopic | None, mirror: MirrorTopic) -> None:
        if before is None:
            if mirror.automatic:
                text = f"The link mirrors the source topic {mirror.source_topic} automatically."
                self._tell(
                    mirror, EventKind.STATE, "CREATING", text, "The link mirrors {topics} more topics automatically."
                )
            return
        has_become_real = before.is_in_drill and mirror.is_failed_over
        if mirror.phase is Phase.STOPPED and (before.phase is not Phase.STOPPED or has_become_real):
            self._stopped(mirror)
        if mirror.direction is not before.direction:
            side = "remote" if mirror.direction is Direction.LOCAL_TO_REMOTE else "local"
            self._tell(
                mirror,
                EventKind.STATE,
                "PENDING_MIRROR",
                f"The direction was reversed. The topic on the {side} cluster is the mirror now.",
                f"The direction of {{topics}} mirror topics was reversed. The mirrors are on the {side} cluster now.",
            )
        self._warned(mirror, before.warnings, mirror.warnings)

    def _stopped(self, mirror: MirrorTopic) -> None:
        """Report the end of a promote or failover, with the records that were lost."""
        source = mirror.stopping.source_at_failover
        if mirror.stop is not Verb.FAILOVER or source is None:
            self._tell(
                mirror,
                EventKind.STATE,
                "STOPPED",
                "The promote is complete. The topic has all records of its source, and is a normal topic now.",
                "The promote of {topics} mirror topics is complete. They are normal topics now.",
            )
            return
        if mirror.is_in_drill:
            self._tell(
                mirror,
                EventKind.STATE,
                "STOPPED",
                "The drill has begun. Test applications can write to the topic.",
                "The drill has begun for {topics} mirror topics. Test applications can write to them.",
            )
            return
        lag = mirror.missing_of(source)._replace(source_is_mirror=self._local_worker.source_is_mirror(mirror))
        text = (
            f"The failover is complete. The topic is a normal topic now. {missing_records(lag, source.failed_over_at)}"
        )
        together = (
            "It is unknown how many of their records were not mirrored: at least {records}."
            if lag.unknown_partitions
            else "{records} of their records were not mirrored, as far as is known."
        )
        is_complete = not lag.records and not lag.unknown_partitions
        self._tell(
            mirror,
            EventKind.STATE if is_complete else EventKind.DATA_LOSS,
            "STOPPED",
            text,
            f"The failover of {{topics}} mirror topics is complete. They are normal topics now. {together}",
            lag.records,
        )

    def _partition_stored(self, before: PartitionProgress | None, progress: PartitionProgress) -> None:
        name, _, index = progress.name.rpartition("/")
        mirror = self._mirrors.get(name)
        if mirror is None or mirror.topic_id != progress.topic_id:
            return
        if before is None or before.topic_id != progress.topic_id:
            before = PartitionProgress(name=progress.name, topic_id=progress.topic_id)
        failure = progress.failure
        if failure is not None and before.failure is None:
            self._tell(
                mirror,
                EventKind.FAILURE,
                failure.error,
                f"Partition {index} has failed, and nothing is written to it any more. {failure.message}",
                f"{{topics}} mirror topics have failed with {failure.error}. `clusterlink mirror list` shows them.",
            )
        lost = progress.lost_offsets - before.lost_offsets
        if lost > 0:
            self.losses.add(mirror.link, mirror.name, lost)
            self._tell(
                mirror,
                EventKind.DATA_LOSS,
                "",
                f"The source deleted {counted(lost, 'offset')} of partition {index} before they were mirrored.",
                "The sources of {topics} mirror topics deleted {records} offsets before they were mirrored.",
                lost,
            )
        self._warned(mirror, before.warnings, progress.warnings)

    def _warned(
        self, mirror: MirrorTopic, before: Mapping[MirrorWarning, str], warnings: Mapping[MirrorWarning, str]
    ) -> None:
        for warning, text in warnings.items():
            if warning not in before:
                kind = EventKind.DATA_LOSS if warning in ABOUT_RECORDS else EventKind.FAILURE
                self._tell(mirror, kind, warning, text, f"{{topics}} mirror topics have the new warning {warning}.")

    # States that are not stored.

    @_harmless()
    def link(self, link: Link, entered: Entered[LinkState], runtime: LinkRuntime) -> None:
        """Report the state of a link if it has changed. Pauses are the result of a command, which has its own event."""
        error = runtime.error
        if entered.state is LinkState.ACTIVE and runtime.inbound.replication.watch.latest is None:
            return  # The remote cluster has not responded to this process yet.
        if entered.state is LinkState.ACTIVE:
            self._active_since[link.name] = entered.since
        if entered.state is LinkState.PAUSED:
            return  # This says nothing about the remote cluster, which may still be down when the link is resumed.
        before = self._links.get(link.name)
        self._links[link.name] = entered.state
        if entered.state is before or (entered.state is LinkState.ACTIVE and before is None):
            return
        count = sum(mirror.phase in MIRRORED for mirror in self._view.mirrors_of(link.name))
        if entered.state in (LinkState.UNAVAILABLE, LinkState.FAILED):
            kind = EventKind.FAILURE if entered.state is LinkState.FAILED else EventKind.STATE
            text = (
                f"{error} {counted(count, 'mirror topic')} of the link cannot get new records."
                if error is not None
                else ""
            )
        else:
            kind, text = EventKind.STATE, "The remote cluster can be used again."
        event = Event(time=entered.since, kind=kind, link=link.name, state=entered.state, message=text)
        self._add(event, "")

    @_harmless()
    def mirror(self, mirror: MirrorTopic, entered: Entered[MirrorTopicState], link: LinkState) -> None:
        """Report the state of a mirror topic if it has changed, and neither a command nor a stored record shows it."""
        state, since = entered.state, entered.since
        if state is MirrorTopicState.SOURCE_UNAVAILABLE:
            # The time before belongs to an outage of the link, which has events of its own.
            since = max(since, self._active_since.get(mirror.link, since))
            lasted = (datetime.now(UTC) - since).total_seconds()
            if link is not LinkState.ACTIVE or lasted < _UNAVAILABLE_SECONDS:
                return
        if state in _OF_THE_LINK:
            return
        before = self._states.get(mirror.name, MirrorTopicState.CREATING)
        self._states[mirror.name] = state
        if state is before:
            return
        if state is MirrorTopicState.SOURCE_UNAVAILABLE:
            self._tell(
                mirror,
                EventKind.STATE,
                state,
                "Some partitions of the source have no leader that responds.",
                "The sources of {topics} mirror topics have partitions without a leader that responds.",
                time=since,
            )
        elif state is MirrorTopicState.ACTIVE and before is not None and before not in _BY_COMMAND:
            self._tell(
                mirror,
                EventKind.STATE,
                state,
                "Records are mirrored normally.",
                "{topics} mirror topics are mirrored normally.",
                time=since,
            )

    @_harmless()
    def tasks(self, link: Link) -> None:
        """Report the sync tasks of a link that have new errors, or that work again."""
        runtime = self._local_worker.find(link.name)
        for name, tasks in runtime.syncs.items() if runtime is not None else ():
            errors = {error.code: error for task in tasks for error in task.errors if not error.is_note}
            before = self._tasks.get((link.name, name), frozenset())
            self._tasks[link.name, name] = frozenset(errors)
            for code in sorted(errors.keys() - before):
                self._tell_link(link, EventKind.FAILURE, code, f"{name}: {errors[code].message}")
            is_running = not link.paused and any(task.is_enabled for task in tasks)
            # After a failover, a task has no errors only because it has nothing to do.
            if before and not errors and is_running and runtime is not None and runtime.error is None:
                self._tell_link(link, EventKind.STATE, "", f"{name} works again.")

    def _tell_link(self, link: Link, kind: EventKind, state: str, text: str) -> None:
        self._add(Event(time=datetime.now(UTC), kind=kind, link=link.name, state=state, message=text), "")

    def _tell(
        self,
        mirror: MirrorTopic,
        kind: EventKind,
        state: str,
        text: str,
        together: str,
        records_lost: int = 0,
        time: datetime | None = None,
    ) -> None:
        event = Event(
            time=time or datetime.now(UTC),
            kind=kind,
            link=mirror.link,
            mirror_topics=(mirror.name,),
            state=state,
            message=text,
            records_lost=records_lost,
        )
        self._add(event, together)
