"""Engine processes as the coordinator sees them: by their reports, or directly if it is its own process."""

from collections.abc import Callable, Mapping, Sequence

from clusterlink_engine.base.retries import Stall
from clusterlink_engine.coordination.messages import Command, Key, ShardGrant, Usage, WorkerReport
from clusterlink_engine.coordination.worker import LocalWorker
from clusterlink_engine.model.mirrors import MirrorTopic
from clusterlink_engine.model.shards import ShardOwner
from clusterlink_engine.replication.status import (
    RECENTLY,
    CopyStatus,
    Glance,
    PartitionStatus,
    copy_status_at,
    copy_status_over,
    glance_at,
    glance_over,
    status_of,
)
from clusterlink_engine.security.validity import Expiry


class MemberProcess:
    """Engine process, as described by its reports.

    Attributes:
        about: Description of the process.
        site: Link at whose remote site it runs, or empty.
        sights: See `WorkerReport`.
        sent: Number of the last command that was sent.
        applied: Number of the last command that it has applied.
        grants: Newest grants that were sent to it.
        grants_sent_in: Number of the command with these grants.
    """

    def __init__(self, report: WorkerReport, send: Callable[[Command], None]) -> None:
        self.about = ShardOwner(slot=-1, host=report.host, pid=report.pid, process=report.process)
        self.member_id = report.member_id
        self.site = report.site
        self.sights = report.sights
        self.sent = 0
        self.applied = -1
        self.grants: dict[int, ShardGrant] = {}
        self.grants_sent_in = 0
        self.gap_producer_ids_sent: tuple[int, ...] = ()
        self.has_slot = False
        self.said_goodbye = False
        self.claimed: tuple[int, ...] = ()
        self.undrained: tuple[int, ...] = ()
        self.leaving = False
        self.outranked_by = 0
        self.stalls: Sequence[Stall] = ()
        self.certificates: Sequence[Expiry] = ()
        self._send = send
        self._usage = Usage()
        self._recently: Mapping[str, int] = {}
        self._statuses: dict[str, dict[int, PartitionStatus]] = {}  # By mirror topic and partition.

    def is_connected_by(self, send: Callable[[Command], None]) -> bool:
        """Return whether the process still uses this connection, and has not connected again."""
        return self._send is send

    def changes_assignment(self, report: WorkerReport) -> bool:
        """Return whether a new report has anything on which the assignment of shards depends."""
        known = self.applied, self.leaving, self.claimed, self.undrained, self.outranked_by
        new = report.number, report.leaving, report.claimed, report.undrained, report.outranked_by
        return bool(report.gone) or new != known

    def update(self, report: WorkerReport) -> None:
        """Update the description from a report."""
        for (topic, index), status in report.changed.items():
            self._statuses.setdefault(topic, {})[index] = status
        for topic, index in report.gone:
            self._statuses.get(topic, {}).pop(index, None)
        self._recently, self._usage, self.sights = report.recently, report.usage, report.sights
        self.applied, self.leaving, self.stalls = report.number, report.leaving, report.stalls
        self.certificates = [expiry._replace(holder=f"the engine on {report.host}") for expiry in report.certificates]
        self.claimed, self.undrained, self.outranked_by = report.claimed, report.undrained, report.outranked_by

    def send(self, **parts: object) -> None:
        """Send a command with these parts."""
        self.sent += 1
        self._send(Command(number=self.sent, **parts))  # type: ignore[arg-type] # the parts of a command

    def usage(self) -> Usage:
        """Return the counters of the process."""
        return self._usage

    def partitions(self) -> set[Key]:
        """Return the partitions that the process still has."""
        return {(topic, index) for topic, statuses in self._statuses.items() for index in statuses}

    def statuses(self, topic: str) -> Mapping[int, PartitionStatus]:
        """Return the status of its partitions of a topic."""
        return {
            index: status._replace(heard_at=self._recently[topic]) if status.heard_at == RECENTLY else status
            for index, status in self._statuses.get(topic, {}).items()
        }

    def settled(self, topic: str) -> set[int]:
        """Return its settled partitions of a topic. See `PartitionStatus.is_settled`."""
        return {index for index, status in self._statuses.get(topic, {}).items() if status.is_settled}

    def glance(self, topic: str) -> Glance:
        """Return the summary of its partitions of a topic."""
        return glance_over(self._statuses.get(topic, {}).values())

    def copy_status(self, mirror: MirrorTopic, now: int) -> CopyStatus:
        """Return the sum of its partitions of a mirror topic. `now` is in milliseconds since 1970."""
        statuses = self._statuses.get(mirror.name, {})
        return copy_status_over(statuses.values(), now, self._recently.get(mirror.name, 0))


class ThisProcess(MemberProcess):
    """This process. It is read directly instead of by reports, so its data is always current."""

    def __init__(self, report: WorkerReport, local_worker: LocalWorker) -> None:
        super().__init__(report, local_worker.apply)
        self._local_worker = local_worker

    def partitions(self) -> set[Key]:
        """Return the partitions that this process still has."""
        return self._local_worker.partitions()

    def statuses(self, topic: str) -> Mapping[int, PartitionStatus]:
        """Return the current status of the partitions of a topic in this process."""
        return {cursor.index: status_of(cursor) for cursor in self._local_worker.cursors(topic)}

    def settled(self, topic: str) -> set[int]:
        """Return the settled partitions of a topic in this process, without building their statuses."""
        return {cursor.index for cursor in self._local_worker.cursors(topic) if cursor.settled.is_set()}

    def glance(self, topic: str) -> Glance:
        """Return the current summary of the partitions of a topic in this process."""
        return glance_at(self._local_worker.cursors(topic))

    def copy_status(self, mirror: MirrorTopic, now: int) -> CopyStatus:
        """Return the current sum of the partitions of a mirror topic in this process."""
        runtime = self._local_worker.find(mirror.link)
        return copy_status_at(runtime.cursors(mirror.name) if runtime is not None else (), now)

    def usage(self) -> Usage:
        """Return the current counters of this process."""
        return self._local_worker.usage()

    def refresh(self) -> None:
        """Update the attributes that a report of another process would contain."""
        self.applied = self._local_worker.number
        self.sights = None if self.sights is None else self._local_worker.sights()
        self.claimed = tuple(sorted(self._local_worker.gaps.producers.claimed))
        self.undrained = self._local_worker.undrained
        self.outranked_by = self._local_worker.outranked_by
